//! Calls about users, groups and API keys. Users and groups are *principals* in messages.

use dfs_proto::v1;

use crate::options::ApiKeyOptions;
use crate::{Client, Result};

/// What [`Client::invite_user`] makes.
#[derive(Clone, Debug, Default)]
pub struct InvitationOptions {
    /// Makes the user, with this role and without an API key. None: the user exists.
    pub new_user: Option<v1::Role>,
    /// Also makes a bucket that the new user owns.
    pub home_bucket: bool,
    /// The invitation may replace a password that the user has.
    pub reset: bool,
    /// How long it is good, in milliseconds. 0: seven days.
    pub lifetime_ms: u64,
}

impl Client {
    /// Admin: makes a user. Only this answer holds the API key.
    pub async fn create_principal(&self, name: &str, role: v1::Role) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::CreatePrincipalRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            role: role as i32,
        };
        self.change(build).await
    }

    /// Admin: makes a single-use token with which a user chooses a password. Only this response holds it. It replaces the
    /// user's last invitation, and [`revoke_api_key`](Self::revoke_api_key) ends it. Needs feature level 10.
    pub async fn invite_user(&self, name: &str, options: &InvitationOptions) -> Result<v1::Invitation> {
        let build = |mutation| v1::InviteUserRequest {
            mutation: Some(mutation),
            user: name.to_owned(),
            role: options.new_user.unwrap_or_default() as i32,
            home_bucket: options.home_bucket,
            reset: options.reset,
            lifetime_ms: options.lifetime_ms,
        };
        self.change(build).await
    }

    pub async fn principals(&self) -> Result<Vec<v1::PrincipalInfo>> {
        let mut all = Vec::new();
        let mut cursor = String::new();
        loop {
            let request = v1::ListPrincipalsRequest { cursor: cursor.clone(), limit: 0 };
            let page = self.ask(request).await?;
            all.extend(page.principals);
            cursor = page.next_cursor;
            if cursor.is_empty() {
                return Ok(all);
            }
        }
    }

    /// The user to whom the API key of this client belongs.
    pub async fn who_am_i(&self) -> Result<v1::PrincipalInfo> {
        self.ask(v1::WhoAmIRequest {}).await
    }

    /// A user or a group. Users may look at themselves, and administrators at everybody.
    pub async fn principal(&self, name: &str) -> Result<v1::PrincipalInfo> {
        self.ask(v1::GetPrincipalRequest { name: name.to_owned() }).await
    }

    /// Admin: changes the role of a user, or disables or enables the user. What is `None` stays.
    pub async fn set_principal(
        &self,
        name: &str,
        role: Option<v1::Role>,
        disabled: Option<bool>,
    ) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::SetPrincipalRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            role: role.unwrap_or_default() as i32,
            disabled,
        };
        self.change(build).await
    }

    /// Admin: removes a user or a group. `failed_precondition` while a user still owns buckets.
    pub async fn remove_principal(&self, name: &str) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::RemovePrincipalRequest { mutation: Some(mutation), name: name.to_owned() };
        self.change(build).await
    }

    /// Admin: makes a group, with which buckets can be shared as with a user.
    pub async fn create_group(&self, name: &str) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::CreateGroupRequest { mutation: Some(mutation), name: name.to_owned() };
        self.change(build).await
    }

    /// Admin: puts a user into a group, or takes the user out of it.
    pub async fn set_membership(&self, group: &str, user: &str, member: bool) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::SetMembershipRequest {
            mutation: Some(mutation),
            group: group.to_owned(),
            user: user.to_owned(),
            member,
        };
        self.change(build).await
    }

    /// Makes another API key. Only this answer holds it. If this client uses an API key with an expiry date, the
    /// new one does not last longer. `current` is the password of the caller. It is needed if this client uses a
    /// session, and the key is for the same user.
    pub async fn create_api_key(&self, options: &ApiKeyOptions, current: &str) -> Result<v1::ApiKeyInfo> {
        let build = |mutation| v1::CreateApiKeyRequest {
            mutation: Some(mutation),
            user: options.user.clone(),
            label: options.label.clone(),
            lifetime_ms: options.lifetime_ms,
            buckets: options.buckets.clone(),
            actions: options.actions,
            current: current.to_owned(),
        };
        self.change(build).await
    }

    /// The API keys of a user; an empty name means the caller.
    pub async fn api_keys(&self, user: &str) -> Result<Vec<v1::ApiKeyInfo>> {
        Ok(self.ask(v1::ListApiKeysRequest { user: user.to_owned() }).await?.keys)
    }

    /// Ends an API key at once, on all servers.
    pub async fn revoke_api_key(&self, credential_id: &[u8]) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::RevokeApiKeyRequest {
            mutation: Some(mutation),
            credential_id: credential_id.to_vec().into(),
        };
        self.change(build).await
    }
}
