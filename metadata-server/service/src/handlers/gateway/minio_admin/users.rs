//! `mc admin user`. One of MinIO's users is a managed user here, with an imported S3 key whose access key is its name at MinIO.
//!
//! An equal name proves nothing. A user counts only if `${aws:username}` is that access key for it, and the key has the label
//! that these commands or an import give it. Only administrators can import a key. All other users are out of reach.

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::s3_pair::{check_access_key, check_secret_key};
use dfs_types::{DfsError, PrincipalId};
use metadata_core::authz::{ALL_USERS_NAME, EVERYONE_NAME, has_expired};
use metadata_core::query;
use s3_protocol::minio_admin::valid_name;
use serde::Deserialize;
use serde_json::{Value, json};
use server_kit::credentials::equal;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::AdminContext;
use super::outcome::{Failure, Outcome, invalid, too_long};
use crate::handlers::gateway::decide::secret_of;
use crate::handlers::gateway::signing_row;
use crate::handlers::users::s3_keys::credential_id;
use crate::pipeline::Call;

/// Rows of users and groups that a list looks at.
const MAX_SCANNED_PRINCIPALS: usize = 20_000;
const PAGE: usize = 1000;
/// Of `app`, `app-2`, `app-3` and so on, the first free name is taken.
const MAX_NAME_NUMBER: u32 = 999;
/// For removing a half-made user. The deadline of the command may be why it failed.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    status: String,
}

/// Of the keys of a user, in the form of an import's: `NAME at SERVER`.
pub(super) fn label(user: &str) -> String {
    format!("{user} at mc admin")
}

/// What MinIO calls this user.
pub(super) fn minio_name(user: &v1::PrincipalRow) -> &str {
    if user.aws_username.is_empty() { &user.name } else { &user.aws_username }
}

pub(super) fn check_pair(access_key: &str, secret_key: &str) -> Outcome<()> {
    check_access_key(access_key).and(check_secret_key(secret_key)).map_err(invalid)
}

fn policy_names(holder: &v1::PrincipalRow) -> String {
    holder.attachments.iter().map(|attached| attached.name.as_str()).collect::<Vec<_>>().join(",")
}

impl AdminContext<'_> {
    /// A live S3 key and its user.
    pub(super) fn key(&self, access_key: &str) -> Outcome<Option<(v1::CredentialRow, v1::PrincipalRow)>> {
        let Some(id) = credential_id(access_key) else { return Ok(None) };
        let clock = query::clock(&self.view)?;
        let Some(key) = signing_row(&self.view, id)?.filter(|key| !has_expired(key, &clock)) else {
            return Ok(None);
        };
        let user = query::principal(&self.view, PrincipalId::from_slice(&key.principal_id)?)?;
        Ok(user.map(|user| (key, user)))
    }

    /// The user whom MinIO calls so, with its own key.
    fn find_user(&self, name: &str) -> Outcome<Option<(v1::CredentialRow, v1::PrincipalRow)>> {
        Ok(self.key(name)?.filter(|(key, user)| {
            key.imported.as_ref().is_some_and(|pair| !pair.root)
                && key.label.starts_with(&format!("{name} at "))
                && minio_name(user) == name
                && user.principal_id != self.signed.root.row().principal_id
        }))
    }

    pub(super) fn is_minio_user(&self, row: &v1::PrincipalRow) -> Outcome<bool> {
        Ok(self.find_user(minio_name(row))?.is_some_and(|(_, user)| user.principal_id == row.principal_id))
    }

    pub(super) fn user(&self, name: &str) -> Outcome<v1::PrincipalRow> {
        self.find_user(name)?.map(|(_, user)| user).ok_or_else(|| {
            let why = format!(
                "the user {name:?} does not exist, or was made neither by `mc admin` nor by an import: see `dfsctl user ls`"
            );
            Failure::minio(404, "XMinioAdminNoSuchUser", why)
        })
    }

    pub(super) fn group(&self, name: &str) -> Outcome<v1::PrincipalRow> {
        let found = match query::principal_by_name(&self.view, name)? {
            None => query::principal_by_name(&self.view, &valid_name(name))?,
            exact => exact,
        };
        found.filter(|row| row.group).ok_or_else(|| {
            let why = format!("the group {name:?} does not exist: make it with `dfsctl group`");
            Failure::minio(404, "XMinioAdminNoSuchGroup", why)
        })
    }

    pub(super) fn users_where(
        &self,
        wanted: impl Fn(&v1::PrincipalRow) -> bool,
    ) -> Outcome<Vec<v1::PrincipalRow>> {
        let (mut users, mut after) = (Vec::new(), None);
        for _ in 0..MAX_SCANNED_PRINCIPALS / PAGE {
            let (page, next) = query::principals_page(&self.view, after, PAGE)?;
            users.extend(page.into_iter().filter(|row| !row.group && wanted(row)));
            if next.is_none() {
                return Ok(users);
            }
            after = next;
        }
        Err(too_long())
    }

    /// For a user that exists, it replaces the secret and the status, as MinIO does.
    pub(super) async fn add_user(&self) -> Outcome<()> {
        let name = self.parameter("accessKey")?;
        let NewUser { secret_key, status } = self.open().await?;
        let secret_key = Zeroizing::new(secret_key);
        check_pair(name, &secret_key)?;
        let disabled = !["enabled", "on"].contains(&status.as_str());
        if let Some((key, user)) = self.find_user(name)? {
            self.replace_secret(&key, &user, &secret_key).await?;
            return Ok(self.set_disabled(&user.name, user.disabled, disabled).await?);
        }
        if self.key(name)?.is_some() {
            let why = format!(
                "{name:?} is the root key, a service account or a key that dfsctl has made: choose another name"
            );
            return Err(Failure::minio(403, "XMinioInvalidIAMCredentials", why));
        }
        let (free_name, role) = (self.free_name(name)?, v1::Role::User.into());
        let user =
            self.change(|mutation| v1::CreatePrincipalRequest { mutation, name: free_name, role }).await?;
        let equipped = self.equip(&user, name, &secret_key, disabled).await;
        if equipped.is_err() {
            // If this fails too, a user without rights stays, of whom nobody has a credential.
            let call = Call { deadline: Instant::now() + CLEANUP_TIMEOUT, ..self.call.clone() };
            let mutation = Some(self.operations.new_mutation());
            let _ =
                self.operations.call(&call, v1::RemovePrincipalRequest { mutation, name: user.name }).await;
        }
        Ok(equipped?)
    }

    fn free_name(&self, source: &str) -> Outcome<String> {
        let wanted = valid_name(source);
        for number in 1..=MAX_NAME_NUMBER {
            let name = if number == 1 { wanted.clone() } else { format!("{wanted}-{number}") };
            let is_reserved = [ALL_USERS_NAME, EVERYONE_NAME].contains(&name.as_str());
            if !is_reserved && query::principal_by_name(&self.view, &name)?.is_none() {
                return Ok(name);
            }
        }
        Err(invalid(format!("too many users are called {wanted:?} with a number: choose another name")))
    }

    /// The key comes last, so it never works for a user who is not managed yet.
    async fn equip(
        &self,
        user: &v1::PrincipalInfo,
        access_key: &str,
        secret_key: &str,
        disabled: bool,
    ) -> Result<(), DfsError> {
        // The first API key has the id of its user.
        let credential_id = user.principal_id.clone();
        self.change(|mutation| v1::RevokeApiKeyRequest { mutation, credential_id }).await?;
        self.change(|mutation| v1::SetManagedUserRequest {
            mutation,
            user: user.name.clone(),
            managed: true,
            aws_username: Some(access_key.to_owned()),
        })
        .await?;
        self.set_disabled(&user.name, false, disabled).await?;
        let key = self.change(|mutation| v1::CreateS3KeyRequest {
            mutation,
            user: user.name.clone(),
            label: label(access_key),
            imported_access_key: access_key.to_owned(),
            imported_secret_key: secret_key.to_owned(),
            ..Default::default()
        });
        key.await.map(drop)
    }

    /// An equal secret changes nothing, so a restart of the set-up ends no session of AssumeRole.
    async fn replace_secret(
        &self,
        key: &v1::CredentialRow,
        user: &v1::PrincipalRow,
        secret_key: &str,
    ) -> Outcome<()> {
        let access_key = minio_name(user);
        if equal(
            secret_of(&self.operations.parts.keyring, key, access_key)?.as_bytes(),
            secret_key.as_bytes(),
        ) {
            return Ok(());
        }
        if key.restriction.is_some() || key.expires_ms != 0 {
            let why =
                format!("the key {access_key:?} has limits that a new secret would lift: use `dfsctl s3key`");
            return Err(invalid(why));
        }
        self.change(|mutation| v1::ReplaceS3KeyRequest {
            mutation,
            user: user.name.clone(),
            imported_access_key: access_key.to_owned(),
            imported_secret_key: secret_key.to_owned(),
            ..Default::default()
        })
        .await?;
        Ok(())
    }

    async fn set_disabled(&self, name: &str, before: bool, disabled: bool) -> Result<(), DfsError> {
        if before != disabled {
            let (name, disabled) = (name.to_owned(), Some(disabled));
            self.change(|mutation| v1::SetPrincipalRequest { mutation, name, disabled, role: 0 }).await?;
        }
        Ok(())
    }

    /// The service accounts of a disabled user stop working too.
    pub(super) async fn set_user_status(&self) -> Outcome<()> {
        let user = self.user(self.parameter("accessKey")?)?;
        let disabled = match self.parameter("status")? {
            "enabled" => false,
            "disabled" => true,
            _ => return Err(invalid("the status of a user is enabled or disabled")),
        };
        Ok(self.set_disabled(&user.name, user.disabled, disabled).await?)
    }

    pub(super) async fn remove_user(&self) -> Outcome<()> {
        let name = self.user(self.parameter("accessKey")?)?.name;
        self.change(|mutation| v1::RemovePrincipalRequest { mutation, name }).await?;
        Ok(())
    }

    pub(super) fn user_info(&self) -> Outcome<Value> {
        self.describe_user(&self.user(self.parameter("accessKey")?)?)
    }

    pub(super) fn list_users(&self) -> Outcome<Value> {
        let mut users = BTreeMap::new();
        for user in self.users_where(|_| true)? {
            if self.is_minio_user(&user)? {
                users.insert(minio_name(&user).to_owned(), self.describe_user(&user)?);
            }
        }
        Ok(json!(users))
    }

    fn describe_user(&self, user: &v1::PrincipalRow) -> Outcome<Value> {
        let mut groups = Vec::new();
        for id in &user.groups {
            let group = query::principal(&self.view, PrincipalId::from_slice(id)?)?;
            groups.extend(group.filter(|group| !group.removed).map(|group| group.name));
        }
        let status = if user.disabled { "disabled" } else { "enabled" };
        Ok(json!({ "status": status, "policyName": policy_names(user), "memberOf": groups }))
    }

    pub(super) fn group_info(&self) -> Outcome<Value> {
        let group = self.group(self.parameter("group")?)?;
        let members = self.users_where(|user| user.groups.contains(&group.principal_id))?;
        let members: Vec<_> = members.iter().map(minio_name).collect();
        Ok(
            json!({ "name": group.name, "status": "enabled", "members": members, "policy": policy_names(&group) }),
        )
    }
}
