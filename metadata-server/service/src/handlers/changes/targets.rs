//! The webhooks to which buckets can send notifications. Only the operator's file has their URLs and secrets. Users name a
//! target, so they cannot make a server call an address of their choice.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_types::{DfsError, ErrorCode};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, Uri};
use http_client::HttpClient;
use metadata_core::authz::Viewer;
use metadata_core::kv::KvRead;
use metadata_core::query;
use s3_protocol::event_record::RecordFormat;
use serde::Deserialize;
use server_kit::secret_file;
use tokio::sync::Semaphore;

const MAX_NOTIFICATION_TARGETS: usize = 64;
/// Buckets that deliver to one target at once.
const DELIVERIES_PER_TARGET: usize = 8;
const MAX_NOTIFICATION_BATCH: usize = 1000;
const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The least that Standard Webhooks allows.
const MIN_WEBHOOK_SECRET_BYTES: usize = 24;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TargetSettings {
    url: String,
    secret: String,
    auth_token: Option<String>,
    ca: Option<PathBuf>,
    #[serde(default)]
    groups: Vec<String>,
    batch: Option<usize>,
    format: Option<String>,
    region: Option<String>,
}

pub(crate) struct NotificationTarget {
    url: Uri,
    key: hmac::Key,
    authorization: Option<HeaderValue>,
    groups: Vec<String>,
    client: HttpClient,
    /// Changes in one request, at most.
    pub batch: usize,
    pub format: RecordFormat,
    pub slots: Semaphore,
}

/// By name.
#[derive(Clone, Default)]
pub struct NotificationTargets(Arc<BTreeMap<String, NotificationTarget>>);

impl fmt::Debug for NotificationTargets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

impl NotificationTargets {
    /// # Errors
    /// What is wrong with the file. No message quotes it, because it has secrets.
    pub fn load(file: &Path) -> Result<Self, DfsError> {
        let invalid = |why| {
            DfsError::new(
                ErrorCode::InvalidArgument,
                format!("notification_targets_file {}: {why}", file.display()),
            )
        };
        let bytes = secret_file::read(file).map_err(|error| error.context("notification_targets_file"))?;
        Self::parse(&String::from_utf8_lossy(&bytes)).map_err(invalid)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let tables: BTreeMap<String, TargetSettings> = toml::from_str(text).map_err(|error| {
            let line = 1 + text
                .bytes()
                .take(error.span().map_or(0, |span| span.start))
                .filter(|byte| *byte == b'\n')
                .count();
            let why = error.message().split('"').next().unwrap_or_default().trim();
            format!("line {line}: {why} (each target is a table [NAME] with url and secret)")
        })?;
        if tables.len() > MAX_NOTIFICATION_TARGETS {
            return Err(format!("there can be at most {MAX_NOTIFICATION_TARGETS} targets"));
        }
        let mut targets = BTreeMap::new();
        for (name, settings) in tables {
            if !(1..=64).contains(&name.len())
                || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            {
                return Err(format!("the name {name:?} must have 1 to 64 letters, digits, - or _"));
            }
            let target = NotificationTarget::new(settings).map_err(|why| format!("[{name}]: {why}"))?;
            targets.insert(name, target);
        }
        Ok(Self(Arc::new(targets)))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&NotificationTarget> {
        self.0.get(name)
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(crate) fn usable_by(&self, kv: &dyn KvRead, user: &Viewer) -> Result<Vec<String>, DfsError> {
        let mut groups = vec![metadata_core::authz::ALL_USERS_NAME.to_owned()];
        for id in &user.row().groups {
            let group = query::principal(kv, dfs_types::PrincipalId::from_slice(id)?)?;
            groups.extend(group.filter(|row| !row.removed).map(|row| row.name));
        }
        let admits = |target: &NotificationTarget| {
            user.is_admin() || target.groups.iter().any(|group| groups.contains(group))
        };
        Ok(self.0.iter().filter(|(_, target)| admits(target)).map(|(name, _)| name.clone()).collect())
    }
}

impl NotificationTarget {
    fn new(settings: TargetSettings) -> Result<Self, String> {
        let is_usable = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.authority().is_some_and(|host| !host.as_str().contains('@'))
        };
        let url: Uri = settings
            .url
            .trim()
            .parse()
            .ok()
            .filter(is_usable)
            .ok_or("url must begin with https:// or http://, and have no user or password")?;
        let secret = STANDARD
            .decode(settings.secret.trim().trim_start_matches("whsec_"))
            .ok()
            .filter(|secret| secret.len() >= MIN_WEBHOOK_SECRET_BYTES);
        let secret = secret
            .ok_or("secret must be at least 24 bytes in base64: `openssl rand -base64 32` makes one")?;
        let batch = settings.batch.unwrap_or(1);
        if !(1..=MAX_NOTIFICATION_BATCH).contains(&batch) {
            return Err(format!("batch must be 1 to {MAX_NOTIFICATION_BATCH}"));
        }
        let format = settings.format.map(|format| format.trim().to_ascii_lowercase());
        let format = match (format.as_deref(), settings.region.as_deref().map(str::trim)) {
            (Some("aws"), region) => RecordFormat::Aws { region: region.unwrap_or("us-east-1").to_owned() },
            (None | Some("minio"), None) => RecordFormat::Webhook,
            (None | Some("minio"), Some(_)) => return Err("region needs format = \"aws\"".to_owned()),
            _ => return Err("format must be \"minio\" or \"aws\"".to_owned()),
        };
        let header = |token: &str| {
            HeaderValue::try_from(if token.contains(' ') {
                token.to_owned()
            } else {
                format!("Bearer {token}")
            })
        };
        let authorization = settings.auth_token.map(|token| header(token.trim())).transpose();
        Ok(Self {
            client: HttpClient::new(&url, settings.ca.as_deref()).map_err(|why| format!("ca: {why}"))?,
            url,
            key: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            authorization: authorization.map_err(|_| "auth_token has a character that no header can have")?,
            groups: settings.groups.iter().map(|group| group.trim().to_owned()).collect(),
            batch,
            format,
            slots: Semaphore::new(DELIVERIES_PER_TARGET),
        })
    }

    /// One try, signed as Standard Webhooks specifies. The error is shown to users, and does not have the URL.
    pub async fn post(&self, id: &str, unix_ms: u64, body: String) -> Result<(), DfsError> {
        let failed = |why: String| DfsError::new(ErrorCode::Unavailable, why);
        let seconds = unix_ms / 1000;
        let signature = STANDARD.encode(hmac::sign(&self.key, format!("{id}.{seconds}.{body}").as_bytes()));
        let mut request = Request::post(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", format!("v1,{signature}"));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(body).map_err(|error| failed(error.to_string()))?;
        match self.client.send(request, NOTIFICATION_TIMEOUT).await {
            Ok((status, _)) if status.is_success() => Ok(()),
            Ok((status, _)) => Err(failed(format!("the webhook answered {status}"))),
            Err(why) => Err(failed(format!("the webhook: {why}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0";

    #[test]
    fn a_mistake_in_the_file_is_named_and_no_secret_is() {
        let good = format!("[hook]\r\nurl = ' http://127.0.0.1:1/in '\r\nsecret = 'whsec_{SECRET}'\r\n");
        assert_eq!(NotificationTargets::parse(&good).unwrap().get("hook").unwrap().batch, 1);
        for (bad, words) in [
            (good.replace("http://", ""), "url must"),
            (good.replace("http://", "http://ann:pw@"), "url must"),
            (good.replace(SECRET, "c2VjcmV0"), "24 bytes"),
            (good.replace("[hook]", "['a:b']"), "the name"),
            (good.replace("secret =", "secrets ="), "line 3"),
            (format!("secret = '{SECRET}'"), "[NAME]"),
            (format!("{good}batch = 0"), "batch must"),
            (format!("{good}format = 'sqs'"), "format must"),
            (format!("{good}region = 'eu-west-1'"), "region needs"),
        ] {
            let error = NotificationTargets::parse(&bad).unwrap_err();
            assert!(error.contains(words) && !error.contains(SECRET), "{error}");
        }
    }
}
