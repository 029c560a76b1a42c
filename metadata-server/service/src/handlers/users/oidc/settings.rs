//! The file that the setting `oidc_providers_file` names: one TOML table for each provider.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use dfs_types::input::{parse_duration_ms, parse_size, plain_text};
use dfs_types::limits::SESSION_MS;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::http::checked_url;

/// How a client that has a secret shows it.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum ClientAuth {
    Auto,
    #[serde(alias = "client_secret_basic")]
    Basic,
    #[serde(alias = "client_secret_post")]
    Post,
}

#[derive(Deserialize, Debug)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ProviderSettings {
    pub issuer: String,
    /// Empty: the provider serves only STS.
    pub client_id: String,
    pub client_secret_file: Option<PathBuf>,
    pub client_auth: ClientAuth,
    /// None: the device flow uses the client above. Google and Okta offer it only to clients of another type.
    pub device_client_id: Option<String>,
    pub device_client_secret_file: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    /// None: no code flow.
    pub redirect_uri: Option<String>,
    pub scopes: Vec<String>,
    pub name_claim: String,
    pub groups_claim: String,
    pub new_user_groups: Vec<String>,
    #[serde(deserialize_with = "quota")]
    pub new_user_quota: Option<u64>,
    pub admin_groups: Vec<String>,
    /// The provider's group -> ours.
    pub groups: BTreeMap<String, String>,
    #[serde(rename = "session_lifetime", deserialize_with = "duration")]
    pub session_lifetime_ms: u64,
    pub device_flow: bool,
    pub device_flow_for_admins: bool,
    /// A login whose token does not say when the user authenticated counts as recent. None: only if it has asked the provider to
    /// authenticate the user again, in a way that the user cannot have changed.
    pub keys_without_auth_time: Option<bool>,
    /// Empty: no STS.
    pub sts_audiences: Vec<String>,
    /// Subject -> local user.
    pub workloads: BTreeMap<String, String>,
}

impl Default for ProviderSettings {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client_id: String::new(),
            client_secret_file: None,
            client_auth: ClientAuth::Auto,
            device_client_id: None,
            device_client_secret_file: None,
            ca: None,
            redirect_uri: None,
            scopes: vec!["profile".to_owned()],
            name_claim: "preferred_username".to_owned(),
            groups_claim: "groups".to_owned(),
            new_user_groups: Vec::new(),
            new_user_quota: Some(10 << 30),
            admin_groups: Vec::new(),
            groups: BTreeMap::new(),
            session_lifetime_ms: 12 * 3_600_000,
            device_flow: true,
            device_flow_for_admins: false,
            keys_without_auth_time: None,
            sts_audiences: Vec::new(),
            workloads: BTreeMap::new(),
        }
    }
}

fn text_or_number<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let value = toml::Value::deserialize(from)?;
    Ok(value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned()))
}

fn quota<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let text = text_or_number(from)?;
    (!text.eq_ignore_ascii_case("none")).then(|| parse_size(&text)).transpose().map_err(D::Error::custom)
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    parse_duration_ms(&text_or_number(from)?).map_err(D::Error::custom)
}

pub(super) fn parse(bytes: &[u8]) -> Result<BTreeMap<String, ProviderSettings>, String> {
    let text = String::from_utf8(plain_text(bytes).into_owned()).map_err(|_| "it is not text")?;
    // The parser's whole message would quote the line, which may hold a misplaced secret.
    let mut providers: BTreeMap<String, ProviderSettings> = toml::from_str(&text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
        match error.message() {
            why if why.contains("ProviderSettings") => {
                format!("line {line}: begin each provider with a line [NAME]")
            }
            why => format!("line {line}: {why}"),
        }
    })?;
    let (mut issuers, mut redirects) = (BTreeSet::new(), BTreeSet::new());
    for (name, settings) in &mut providers {
        for value in [&mut settings.issuer, &mut settings.client_id]
            .into_iter()
            .chain(&mut settings.redirect_uri)
            .chain(&mut settings.device_client_id)
        {
            *value = value.trim().to_owned();
        }
        settings.check().map_err(|why| format!("[{name}]: {why}"))?;
        if !issuers.insert(settings.issuer_id().to_owned()) {
            return Err(format!("[{name}]: another provider has this issuer"));
        }
        if settings.redirect_uri.clone().is_some_and(|uri| !redirects.insert(uri)) {
            return Err(format!("[{name}]: each provider needs a redirect_uri of its own"));
        }
    }
    Ok(providers)
}

impl ProviderSettings {
    fn check(&self) -> Result<(), String> {
        for (name, url) in [("issuer", Some(&self.issuer)), ("redirect_uri", self.redirect_uri.as_ref())] {
            if url.is_some_and(|url| checked_url(url, true).is_none_or(|url| url.query().is_some())) {
                return Err(format!(
                    "{name} must be an https:// URL without a query (http:// only on loopback)"
                ));
            }
        }
        let why = if self.client_id.is_empty() && self.sts_audiences.is_empty() {
            "give client_id for logins, or sts_audiences for STS"
        } else if self.device_client_id.as_ref().is_some_and(|id| id.is_empty() || self.client_id.is_empty())
        {
            "device_client_id needs a value, and client_id beside it"
        } else if self.device_client_secret_file.is_some() && self.device_client_id.is_none() {
            "device_client_secret_file needs device_client_id"
        } else if !(60_000..=SESSION_MS).contains(&self.session_lifetime_ms) {
            "session_lifetime must be a minute to 14 days"
        } else if self.new_user_quota > Some(i64::MAX as u64) {
            "new_user_quota is too large: write \"none\" for no quota"
        } else if self.workloads.values().any(String::is_empty) {
            "each of the workloads needs the name of a user"
        } else {
            return Ok(());
        };
        Err(why.to_owned())
    }

    /// The issuer as identities store it. With and without a trailing slash it has the same discovery document, and that says
    /// which spelling tokens must have.
    pub fn issuer_id(&self) -> &str {
        self.issuer.trim_end_matches('/')
    }

    pub fn uses_groups(&self) -> bool {
        !(self.groups.is_empty() && self.admin_groups.is_empty() && self.new_user_groups.is_empty())
    }

    pub fn scope(&self) -> String {
        let more = self.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        std::iter::once("openid").chain(more).collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named_and_secrets_are_not() {
        let good =
            "[a]\nissuer = 'https://a.example'\nclient_id = 'x'\nredirect_uri = 'https://b.example/a'\n";
        let second = good.replace("[a]", "[b]");
        for (text, why) in [
            (good.replace("https://a", "http://a"), "issuer must be"),
            (good.replace("[a]", ""), "[NAME]"),
            (good.replace("'x'", "''"), "client_id"),
            (format!("{good}client_secret = 'hunter2'"), "line 5: unknown field"),
            (format!("{good}client_auth = 'jwt'"), "line 5: unknown variant"),
            (format!("{good}device_client_id = ' '"), "needs a value"),
            (format!("{good}device_client_secret_file = 'a'"), "needs device_client_id"),
            (format!("{good}session_lifetime = '15d'"), "14 days"),
            (format!("{good}{}", second.replace("a.example", "a.example/")), "has this issuer"),
            (format!("{good}{}", second.replace("a.example", "c.example")), "of its own"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(why) && !error.contains("hunter2"), "{error}");
        }
    }
}
