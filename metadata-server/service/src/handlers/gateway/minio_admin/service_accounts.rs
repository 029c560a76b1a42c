//! `mc admin user svcacct`. A service account is a further imported S3 key of its user, which a policy may narrow. Those of the
//! root user are keys of `admin`.

use dfs_proto::v1;
use dfs_types::ids::hex;
use s3_protocol::dates;
use serde::Deserialize;
use serde_json::{Value, json};

use super::AdminContext;
use super::outcome::{Failure, Outcome, invalid};
use super::policies::translated;
use super::users::{check_pair, label, minio_name};

/// Go's and MinIO's ways to say that a key does not expire.
const NEVER: [&str; 2] = ["0001-01-01T00:00:00Z", "1970-01-01T00:00:00Z"];
/// In a label, before the name of the service account.
const NAME_SEPARATOR: &str = ": ";

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct NewServiceAccount {
    policy: Value,
    target_user: String,
    access_key: String,
    secret_key: String,
    name: String,
    expiration: Option<String>,
}

impl AdminContext<'_> {
    /// An access key that exists is refused, as at MinIO.
    pub(super) async fn add_service_account(&self) -> Outcome<Value> {
        let asked: NewServiceAccount = self.open().await?;
        let (parent, user) = match asked.target_user.as_str() {
            name if name.is_empty() || name == self.signed.access_key => {
                (self.signed.access_key.as_str(), self.signed.root.row().name.clone())
            }
            name => (name, self.user(name)?.name),
        };
        let random = || hex(&self.operations.draw16());
        let or_else = |given: &str, drawn: String| if given.is_empty() { drawn } else { given.to_owned() };
        let imported_access_key = or_else(&asked.access_key, random()[..20].to_uppercase());
        let imported_secret_key = or_else(&asked.secret_key, random());
        check_pair(&imported_access_key, &imported_secret_key)?;
        if self.key(&imported_access_key)?.is_some() {
            let why = format!("the access key {imported_access_key:?} is already taken");
            return Err(Failure::minio(400, "XMinioIAMServiceAccountNotAllowed", why));
        }
        let expiration = asked.expiration.as_deref().filter(|time| !NEVER.contains(time));
        let lifetime_ms = expiration.map_or(Ok(0), |time| self.lifetime_ms(time))?;
        let label = match asked.name.as_str() {
            "" => label(parent),
            name => format!("{}{NAME_SEPARATOR}{name}", label(parent)),
        };
        let credentials = json!({ "accessKey": imported_access_key, "secretKey": imported_secret_key, "expiration": expiration });
        if asked.policy.is_null() {
            self.change(|mutation| v1::CreateS3KeyRequest {
                mutation,
                user,
                label,
                lifetime_ms,
                imported_access_key,
                imported_secret_key,
                ..Default::default()
            })
            .await?;
        } else {
            let document = translated(&asked.policy.to_string())?;
            self.change(|mutation| v1::CreateS3KeyWithPolicyRequest {
                mutation,
                user,
                label,
                lifetime_ms,
                imported_access_key,
                imported_secret_key,
                document,
                ..Default::default()
            })
            .await?;
        }
        Ok(json!({ "credentials": credentials }))
    }

    fn lifetime_ms(&self, expiration: &str) -> Outcome<u64> {
        let left = dates::read_iso(expiration).and_then(|end| end.checked_sub(self.operations.unix_millis()));
        left.filter(|left| *left > 0).ok_or_else(|| invalid("the expiry must be a time in the future"))
    }

    pub(super) fn service_account_info(&self) -> Outcome<Value> {
        let access_key = self.parameter("accessKey")?;
        let not_found = || {
            let why = format!("the service account {access_key:?} does not exist");
            Failure::minio(404, "XMinioInvalidIAMCredentials", why)
        };
        let (key, user) = self.key(access_key)?.ok_or_else(not_found)?;
        let parent = if user.principal_id == self.signed.root.row().principal_id {
            self.signed.access_key.as_str()
        } else if self.is_minio_user(&user)? {
            minio_name(&user)
        } else {
            return Err(not_found());
        };
        if key.imported.is_none() || parent == access_key {
            return Err(not_found());
        }
        let policy = key.restriction.as_ref().and_then(|only| only.iam_policy.as_ref());
        Ok(json!({
            "parentUser": parent,
            "accountStatus": "on",
            "impliedPolicy": policy.is_none(),
            "policy": policy.map(|policy| String::from_utf8_lossy(&policy.json)).unwrap_or_default(),
            "name": key.label.split_once(NAME_SEPARATOR).map_or("", |(_, name)| name),
            "expiration": (key.expires_unix_ms != 0).then(|| dates::iso(key.expires_unix_ms)),
        }))
    }
}
