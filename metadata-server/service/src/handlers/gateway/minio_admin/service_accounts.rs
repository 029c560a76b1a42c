//! `mc admin user svcacct`. A service account is a further imported S3 key of its user, which a policy may narrow. Those of the
//! root user are keys of `admin`.

use dfs_proto::v1;
use dfs_types::PrincipalId;
use dfs_types::ids::hex;
use metadata_core::authz::has_expired;
use metadata_core::query;
use s3_protocol::dates;
use serde::Deserialize;
use serde_json::{Map, Value, json};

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
        let (parent, user) = self.parent(&asked.target_user)?;
        let user = user.name;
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

    /// The user whom MinIO calls so, with that name. An empty one means the caller.
    fn parent<'a>(&'a self, name: &'a str) -> Outcome<(&'a str, v1::PrincipalRow)> {
        if name.is_empty() || name == self.signed.access_key {
            return Ok((self.signed.access_key.as_str(), self.signed.root.row().clone()));
        }
        Ok((name, self.user(name)?))
    }

    /// The service account that the request names, and what MinIO calls its user.
    fn service_account(&self) -> Outcome<(v1::CredentialRow, String)> {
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
        if is_service_account(&key, parent) { Ok((key, parent.to_owned())) } else { Err(not_found()) }
    }

    pub(super) fn service_account_info(&self) -> Outcome<Value> {
        let (key, parent) = self.service_account()?;
        let mut info = describe(&key, &parent);
        info["policy"] =
            json!(policy(&key).map(|policy| String::from_utf8_lossy(&policy.json)).unwrap_or_default());
        if key.expires_unix_ms == 0 {
            info["expiration"] = Value::Null;
        }
        Ok(info)
    }

    pub(super) async fn remove_service_account(&self) -> Outcome<()> {
        let credential_id = self.service_account()?.0.credential_id;
        self.change(|mutation| v1::RevokeApiKeyRequest { mutation, credential_id }).await?;
        Ok(())
    }

    pub(super) fn list_service_accounts(&self) -> Outcome<Value> {
        let (parent, user) = self.parent(self.signed.request.parameter("user").unwrap_or_default())?;
        Ok(json!({ "accounts": self.service_accounts_of(parent, &user)? }))
    }

    /// Temporary credentials are not stored, so none are listed.
    pub(super) fn list_access_keys(&self) -> Outcome<Value> {
        let request = &self.signed.request;
        let named = request.query.iter().filter(|(name, _)| name == "users");
        let mut names: Vec<_> = named.map(|(_, user)| user.clone()).collect();
        if names.is_empty() {
            names.push(self.signed.access_key.clone());
        }
        if request.parameter("all") == Some("true") {
            for user in self.users_where(|_| true)? {
                if self.is_minio_user(&user)? {
                    names.push(minio_name(&user).to_owned());
                }
            }
        }
        let mut lists = Map::new();
        for name in names.iter().filter(|_| request.parameter("listType") != Some("sts-only")) {
            let (parent, user) = self.parent(name)?;
            lists.insert(
                parent.to_owned(),
                json!({ "serviceAccounts": self.service_accounts_of(parent, &user)? }),
            );
        }
        Ok(lists.into())
    }

    fn service_accounts_of(&self, parent: &str, user: &v1::PrincipalRow) -> Outcome<Vec<Value>> {
        let clock = query::clock(&self.view)?;
        let keys = query::credentials_of(&self.view, PrincipalId::from_slice(&user.principal_id)?)?;
        let live = keys.iter().filter(|key| is_service_account(key, parent) && !has_expired(key, &clock));
        Ok(live.map(|key| describe(key, parent)).collect())
    }
}

/// The key with the name of its user is the user's own.
fn is_service_account(key: &v1::CredentialRow, parent: &str) -> bool {
    key.imported.as_ref().is_some_and(|pair| pair.access_key != parent)
}

fn policy(key: &v1::CredentialRow) -> Option<&v1::IamDocument> {
    key.restriction.as_ref()?.iam_policy.as_deref()
}

fn describe(key: &v1::CredentialRow, parent: &str) -> Value {
    json!({
        "accessKey": key.imported.as_ref().map(|pair| &pair.access_key),
        "parentUser": parent,
        "accountStatus": "on",
        "impliedPolicy": policy(key).is_none(),
        "name": key.label.split_once(NAME_SEPARATOR).map_or("", |(_, name)| name),
        // mc crashes on a list without it.
        "expiration": if key.expires_unix_ms == 0 { NEVER[1].to_owned() } else { dates::iso(key.expires_unix_ms) },
    })
}
