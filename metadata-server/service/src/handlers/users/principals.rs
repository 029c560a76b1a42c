//! Users and groups: make, show, change and remove them, and who the caller is.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_PRINCIPAL_NAME_BYTES;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId, RealmId, RequestId, Step};
use metadata_core::authz::{ALL_USERS, ALL_USERS_NAME, EVERYONE, EVERYONE_NAME, STRANGER_NAME, Viewer};
use metadata_core::kv::KvRead;
use metadata_core::query;
use server_kit::credentials::{ApiKey, equal};

use super::api_keys::hide_request;
use super::login::with_login_state;
use crate::handlers::buckets::manage::list_limit;
use crate::handlers::buckets::quotas::usage_of;
use crate::pipeline::auth::key_hash;
use crate::pipeline::session::Session;
use crate::raft::StateView;

pub fn info(row: &v1::PrincipalRow, position: u64) -> v1::PrincipalInfo {
    v1::PrincipalInfo {
        principal_id: row.principal_id.clone(),
        name: row.name.clone(),
        role: row.role,
        created_unix_ms: row.created_unix_ms,
        position,
        group: row.group,
        disabled: row.disabled,
        policies: row.attachments.iter().map(|attachment| attachment.name.clone()).collect(),
        managed: row.managed,
        aws_username: row.aws_username.clone(),
        ..Default::default()
    }
}

/// The same with the identity of a federated user.
fn info_with_identity(
    kv: &dyn KvRead,
    row: &v1::PrincipalRow,
    position: u64,
) -> Result<v1::PrincipalInfo, DfsError> {
    let identity = query::identity_of(kv, row)?.unwrap_or_default();
    Ok(v1::PrincipalInfo {
        oidc_issuer: identity.issuer,
        oidc_subject: identity.subject,
        ..info(row, position)
    })
}

/// The names of the groups in which a user is. Groups that were removed can still stand in the row.
fn group_names(kv: &dyn KvRead, row: &v1::PrincipalRow) -> Result<Vec<String>, DfsError> {
    let mut names = Vec::with_capacity(row.groups.len());
    for id in &row.groups {
        let group = query::principal(kv, PrincipalId::from_slice(id)?)?;
        names.extend(group.filter(|group| !group.removed).map(|group| group.name));
    }
    names.sort_unstable();
    Ok(names)
}

/// The name of a principal, for people. The name of one that was removed stays readable.
pub(crate) fn name_of(kv: &dyn KvRead, id: &[u8]) -> Result<String, DfsError> {
    let Ok(id) = PrincipalId::from_slice(id) else { return Ok(String::new()) };
    if id == ALL_USERS {
        return Ok(ALL_USERS_NAME.to_owned());
    }
    if id == EVERYONE {
        return Ok(STRANGER_NAME.to_owned());
    }
    Ok(match query::principal(kv, id)? {
        Some(row) if row.removed => format!("{} (removed)", row.name),
        Some(row) => row.name,
        None => String::new(),
    })
}

/// The user or group of this name.
pub(crate) fn named(kv: &dyn KvRead, name: &str) -> Result<v1::PrincipalRow, DfsError> {
    query::principal_by_name(kv, name)?.ok_or_else(|| {
        DfsError::new(ErrorCode::PrincipalNotFound, format!("there is no user or group {name:?}"))
    })
}

/// None stays None.
pub(super) fn group_ids(
    kv: &dyn KvRead,
    groups: Option<&v1::NameList>,
) -> Result<Option<v1::GroupIds>, DfsError> {
    let Some(groups) = groups else { return Ok(None) };
    let ids = groups.names.iter().map(|name| named(kv, name).map(|row| row.principal_id));
    Ok(Some(v1::GroupIds { group_ids: ids.collect::<Result<_, _>>()? }))
}

/// With whom something is shared. Names have no capitals, so `Jonas` can only mean `jonas`. But `Everyone` may be meant as a group,
/// and would make a bucket public.
pub(crate) fn grantee(kv: &dyn KvRead, typed: &str) -> Result<PrincipalId, DfsError> {
    let name = typed.trim().to_ascii_lowercase();
    let (many, meaning) = match name.as_str() {
        ALL_USERS_NAME => (ALL_USERS, "all users of the cluster"),
        EVERYONE_NAME => (EVERYONE, "anybody, also without a credential"),
        _ => return PrincipalId::from_slice(&named(kv, &name)?.principal_id),
    };
    if name != typed {
        let message = format!("no user or group is called {typed:?}: write {name:?} if you mean {meaning}");
        return Err(DfsError::new(ErrorCode::PrincipalNotFound, message));
    }
    Ok(many)
}

/// A newer program may know more roles. If this one were ignored, the user would keep the old role, and the answer would say that
/// all went well.
fn check_role(role: i32) -> Result<(), DfsError> {
    let unknown = |_| DfsError::new(ErrorCode::InvalidArgument, "this server does not know that role");
    v1::Role::try_from(role).map(drop).map_err(unknown)
}

impl Session {
    /// Makes a principal and its API key. The key is computed from the master key and the request's id, and is stored
    /// nowhere. So if the first answer was lost, a repeated request gets the same key.
    pub(crate) async fn create_principal(
        &self,
        request: v1::CreatePrincipalRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let role = v1::Role::try_from(request.role).unwrap_or_default();
        let name = &request.name;
        let plain = |b: u8| b.is_ascii_alphanumeric() || b"._-@+".contains(&b);
        if role == v1::Role::Unspecified
            || name.is_empty()
            || name.len() > MAX_PRINCIPAL_NAME_BYTES
            || !name.bytes().all(plain)
        {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "a user needs a role and a name of 1-63 letters, digits or . _ - @ +",
            ));
        }
        let keyring = &self.parts().keyring;
        let id = PrincipalId(self.id_of_mutation(&request.mutation, "principal")?);
        let realm = RealmId::generate(&*self.parts().clock, &*self.parts().entropy);
        let request_id = request.mutation.as_ref().map_or(&[][..], |mutation| mutation.request_id.as_ref());
        let keys = keyring.api_key_secrets(RequestId::from_slice(request_id)?, id);
        let mut keys = keys.map(|secret| ApiKey { id: CredentialId(id.0), secret }).peekable();
        let newest = keys.peek().expect("there is at least one master key");
        let kind = Kind::PutPrincipal(v1::PutPrincipal {
            principal_id: id.to_vec().into(),
            name: name.clone(),
            role: role.into(),
            key_hash: key_hash(newest).to_vec().into(),
            realm_id: realm.to_vec().into(),
            wrapped_realm_secret: keyring.wrap_realm_secret(&realm, &keyring.draw()).into(),
        });
        let result = self.propose(&hide_request(&request.mutation)?, kind).await?;
        let row = query::principal(&self.local()?, id)?
            .ok_or_else(|| DfsError::new(ErrorCode::PrincipalNotFound, "the user was removed again"))?;
        let key = keys.find(|key| equal(&row.key_hash, &key_hash(key))).ok_or_else(|| {
            // An earlier try made the key with a master key that is no longer in the file.
            DfsError::new(
                ErrorCode::AlreadyExists,
                format!("an earlier try made the user {name}, and its answer with the API key was lost: remove the user and try again"),
            )
        })?;
        Ok(v1::PrincipalInfo { api_key: key.to_text().to_string(), ..info(&row, result.position) })
    }

    pub(crate) async fn list_principals(
        &self,
        request: v1::ListPrincipalsRequest,
    ) -> Result<v1::ListPrincipalsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let after = match request.cursor.as_str() {
            "" => None,
            text => Some(text.parse::<PrincipalId>()?),
        };
        let view = self.view().await?;
        let (page, next) = query::principals_page(&view, after, limit)?;
        let next_cursor = next.map_or_else(String::new, |next| next.to_string());
        let position = view.position().0;
        Ok(v1::ListPrincipalsResponse {
            principals: page
                .iter()
                .map(|row| {
                    let (groups, usage) = (group_names(&view, row)?, usage_of(&view, row)?);
                    let user = with_login_state(&view, info_with_identity(&view, row, position)?)?;
                    Ok(v1::PrincipalInfo { groups, usage, ..user })
                })
                .collect::<Result<_, DfsError>>()?,
            next_cursor,
            position,
        })
    }

    pub(crate) async fn who_am_i(&self, _: v1::WhoAmIRequest) -> Result<v1::PrincipalInfo, DfsError> {
        let view = self.view().await?;
        let viewer = Viewer::load(&view, self.principal_id()?, self.viewer()?.credential())?;
        // A user's first API key has no row of its own.
        let used = query::credential(&view, viewer.credential())?.unwrap_or_default();
        Ok(v1::PrincipalInfo {
            groups: group_names(&view, viewer.row())?,
            credential_id: viewer.credential().to_vec().into(),
            by_login: viewer.credential_kind() == v1::CredentialKind::Session,
            credential_label: used.label,
            credential_expires_unix_ms: used.expires_unix_ms,
            // A restricted credential is not told about buckets that it does not cover, and a ticket is not either.
            usage: if viewer.is_restricted() || self.viewer()?.is_restricted() {
                None
            } else {
                usage_of(&view, viewer.row())?
            },
            ..info_with_identity(&view, viewer.row(), view.position().0)?
        })
    }

    pub(crate) async fn get_principal(
        &self,
        request: v1::GetPrincipalRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let view = self.view().await?;
        let own = self.principal()?.name == request.name;
        if !own && !self.viewer()?.is_admin() {
            let message = "only administrators may look at other users";
            let remedy = ": `dfsctl user whoami` shows you";
            let error = DfsError::new(ErrorCode::PermissionDenied, message).with_reason("admins_only");
            return Err(error.with_remedy(remedy, [Step::new("manual", &[])]));
        }
        self.principal_info(&view, &request.name, view.position().0)
    }

    pub(super) fn principal_info(
        &self,
        kv: &dyn KvRead,
        name: &str,
        position: u64,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let row = named(kv, name)?;
        let (groups, usage) = (group_names(kv, &row)?, usage_of(kv, &row)?);
        with_login_state(kv, v1::PrincipalInfo { groups, usage, ..info_with_identity(kv, &row, position)? })
    }

    pub(crate) async fn set_principal(
        &self,
        request: v1::SetPrincipalRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        check_role(request.role)?;
        let (row, _) = self.look_to_write(|view| named(view, &request.name)).await?;
        let kind = Kind::SetPrincipal(v1::SetPrincipal {
            principal_id: row.principal_id,
            role: request.role,
            disabled: request.disabled,
        });
        let result = self.propose(&request.mutation, kind).await?;
        self.principal_info(&self.local()?, &request.name, result.position)
    }

    pub(crate) async fn set_rights(
        &self,
        request: v1::SetRightsRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        check_role(request.role)?;
        let find =
            |view: &StateView| Ok((named(view, &request.name)?, group_ids(view, request.groups.as_ref())?));
        let ((row, groups), _) = self.look_to_write(find).await?;
        let kind = Kind::SetRights(v1::SetRights {
            principal_id: row.principal_id,
            role: request.role,
            disabled: request.disabled,
            managed: request.managed,
            aws_username: request.aws_username,
            groups,
            policies: request.policies,
        });
        let result = self.propose(&request.mutation, kind).await?;
        self.principal_info(&self.local()?, &request.name, result.position)
    }

    pub(crate) async fn remove_principal(
        &self,
        request: v1::RemovePrincipalRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let view = self.view().await?;
        if let Some(answer) = self.answered(&request.mutation)? {
            return Ok(v1::CommitPosition { position: answer });
        }
        let row = named(&view, &request.name)?;
        let id = PrincipalId::from_slice(&row.principal_id)?;
        // The removal frees the identity, and a new user has neither the Denies of this one nor its being disabled.
        let providers = &self.parts().users.providers;
        if query::identity_of(&view, &row)?.is_some_and(|identity| providers.creates_users(&identity.issuer))
        {
            let name = request.name.as_str();
            let message = format!("{name} has single sign-on, and would get a new user at the next login");
            let remedy = format!(
                ": `dfsctl user disable {name}` locks the user out. If the provider no longer admits the user, run `dfsctl user \
                 unlink {name}` first"
            );
            let error =
                DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("user_would_return");
            return Err(error.with_remedy(remedy, [Step::new("manual", &[])]));
        }
        // This can go through all buckets, so it does not run on a thread that other tasks wait for.
        let looking = tokio::task::spawn_blocking(move || query::first_bucket_of(&view, id));
        let owned = looking
            .await
            .map_err(|error| DfsError::new(ErrorCode::Internal, format!("looking for buckets: {error}")))??;
        if let Some(bucket) = owned {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!(
                    "{name} still owns buckets, such as {bucket:?}: give them to somebody with `dfsctl bucket set \
                     {bucket} --owner USER`, or only lock the user out with `dfsctl user disable {name}`",
                    name = request.name
                ),
            ));
        }
        let kind = Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: row.principal_id });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub async fn create_group(&self, request: v1::CreateGroupRequest) -> Result<v1::PrincipalInfo, DfsError> {
        let id = self.id_of_mutation(&request.mutation, "group")?;
        let kind =
            Kind::PutGroup(v1::PutGroup { principal_id: id.to_vec().into(), name: request.name.clone() });
        let result = self.propose(&request.mutation, kind).await?;
        self.principal_info(&self.local()?, &request.name, result.position)
    }

    pub(crate) async fn set_membership(
        &self,
        request: v1::SetMembershipRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let both = |view: &StateView| Ok((named(view, &request.group)?, named(view, &request.user)?));
        let ((group, user), _) = self.look_to_write(both).await?;
        let kind = Kind::SetMembership(v1::SetMembership {
            group_id: group.principal_id,
            principal_id: user.principal_id,
            member: request.member,
        });
        let result = self.propose(&request.mutation, kind).await?;
        self.principal_info(&self.local()?, &request.user, result.position)
    }
}
