//! `/users`, `/groups`, `/keys`, and with whom a bucket is shared.

use std::str::FromStr;

use admin_json::Dialect;
use axum::Json;
use dfs_proto::v1;
use dfs_types::limits::MAX_PRINCIPAL_NAME_BYTES;
use dfs_types::{BucketName, CredentialId, DfsError, ErrorCode};
use http::StatusCode;
use server_kit::Problem;

use super::asked::{Asked, Body, InPath, Plain};
use super::problems::{
    OfBucketShare, OfKeyCreate, OfKeyLook, OfKeyRevoke, OfLook, OfUserChange, OfUserCreate, OfUserLook,
    OfUserRemove,
};
use super::shapes::{
    Bucket, CreateGroup, CreateKey, CreateUser, Key, KeyList, KeyRevoked, NewKey, NewUser, SetMember,
    SetUser, ShareBucket, User, UserList, UserRemoved,
};
use super::{Answer, Secret, next_cursor, secret};

/// The name of a user or group in a path.
pub struct Name(pub String);

impl FromStr for Name {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        if text.is_empty() || text.len() > MAX_PRINCIPAL_NAME_BYTES {
            let message = format!("a name of a user or group has 1 to {MAX_PRINCIPAL_NAME_BYTES} bytes");
            return Err(DfsError::new(ErrorCode::InvalidName, message));
        }
        Ok(Self(text.to_owned()))
    }
}

/// List users and groups
///
/// Only for administrators.
#[utoipa::path(get, path = "/users", tag = "users", operation_id = "list_users",
    params(
        ("limit" = Option<u32>, Query, description = "entries of a page, 1 to 1,000; default 1,000", minimum = 1, maximum = 1000),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the last page"),
    ),
    responses((status = 200, description = "A page.", body = UserList), OfLook))]
pub async fn list_users(asked: Asked) -> Answer<UserList> {
    let query = asked.query(&["limit", "cursor"])?;
    let page =
        asked.call(v1::ListPrincipalsRequest { cursor: query.cursor(), limit: query.limit()? }).await?;
    Ok(Json(UserList {
        users: page.principals.into_iter().map(User::from).collect(),
        next_cursor: next_cursor(page.next_cursor),
        position: page.position,
    }))
}

/// Make a user
///
/// Only for administrators. Only this answer has the user's API key.
#[utoipa::path(post, path = "/users", tag = "users", operation_id = "create_user", request_body = CreateUser,
    responses((status = 201, description = "Made.", body = NewUser), OfUserCreate))]
pub async fn create_user(
    Plain(asked): Plain,
    Body(wanted): Body<CreateUser>,
) -> Result<(StatusCode, Secret<NewUser>), Problem> {
    let request = v1::CreatePrincipalRequest {
        mutation: asked.new_mutation(),
        name: wanted.name,
        role: wanted.role.map_or(v1::Role::User, v1::Role::from).into(),
    };
    let mut user = asked.call(request).await?;
    if wanted.managed == Some(true) {
        if let Err(error) = set_managed(&asked, &user.name, true).await {
            // So the request can be repeated. A user who stays does no harm, because nobody has seen the API key.
            let _ = asked
                .call(v1::RemovePrincipalRequest { mutation: asked.new_mutation(), name: user.name })
                .await;
            return Err(error.into());
        }
        user.managed = true;
    }
    Ok((StatusCode::CREATED, secret(user.into())))
}

async fn set_managed(asked: &Asked, user: &str, managed: bool) -> Result<v1::PrincipalInfo, DfsError> {
    let (mutation, user) = (asked.new_mutation(), user.to_owned());
    asked.call(v1::SetManagedUserRequest { mutation, user, managed, aws_username: None }).await
}

/// Show a user or group
///
/// Users may look at themselves, and administrators at everybody.
#[utoipa::path(get, path = "/users/{name}", tag = "users", operation_id = "get_user",
    params(("name" = String, Path, description = "name of a user or group")),
    responses((status = 200, description = "The user or group.", body = User), OfUserLook))]
pub async fn get_user(Plain(asked): Plain, InPath(name): InPath<Name>) -> Answer<User> {
    Ok(Json(asked.call(v1::GetPrincipalRequest { name: name.0 }).await?.into()))
}

/// Change a user
///
/// Only for administrators. A disabled user is refused from the next call on. `managed` is a change of its own, so one part of
/// a request can take effect although the other is refused.
#[utoipa::path(patch, path = "/users/{name}", tag = "users", operation_id = "set_user", request_body = SetUser,
    params(("name" = String, Path, description = "name of the user")),
    responses((status = 200, description = "The user as it is now.", body = User), OfUserChange))]
pub async fn set_user(
    Plain(asked): Plain,
    InPath(name): InPath<Name>,
    Body(wanted): Body<SetUser>,
) -> Answer<User> {
    // No administrator is managed, so the order depends on the direction.
    let mut user = v1::PrincipalInfo::default();
    if wanted.managed == Some(false) {
        user = set_managed(&asked, &name.0, false).await?;
    }
    if wanted.role.is_some() || wanted.disabled.is_some() || wanted.managed.is_none() {
        let request = v1::SetPrincipalRequest {
            mutation: asked.new_mutation(),
            name: name.0.clone(),
            role: wanted.role.map_or(v1::Role::Unspecified, v1::Role::from).into(),
            disabled: wanted.disabled,
        };
        user = asked.call(request).await?;
    }
    if wanted.managed == Some(true) {
        user = set_managed(&asked, &name.0, true).await?;
    }
    Ok(Json(user.into()))
}

/// Remove a user or group
///
/// Only for administrators. A user who still owns buckets is not removed.
#[utoipa::path(delete, path = "/users/{name}", tag = "users", operation_id = "remove_user",
    params(("name" = String, Path, description = "name of the user or group")),
    responses((status = 200, description = "Removed.", body = UserRemoved), OfUserRemove))]
pub async fn remove_user(Plain(asked): Plain, InPath(name): InPath<Name>) -> Answer<UserRemoved> {
    let request = v1::RemovePrincipalRequest { mutation: asked.new_mutation(), name: name.0.clone() };
    let done = asked.call(request).await?;
    Ok(Json(UserRemoved { name: name.0, position: done.position }))
}

/// Make a group
///
/// Only for administrators. A bucket is shared with a group as with a user.
#[utoipa::path(post, path = "/groups", tag = "users", operation_id = "create_group", request_body = CreateGroup,
    responses((status = 201, description = "Made.", body = User), OfUserCreate))]
pub async fn create_group(
    Plain(asked): Plain,
    Body(wanted): Body<CreateGroup>,
) -> Result<(StatusCode, Json<User>), Problem> {
    let request = v1::CreateGroupRequest { mutation: asked.new_mutation(), name: wanted.name };
    Ok((StatusCode::CREATED, Json(asked.call(request).await?.into())))
}

/// Put a user into a group, or take the user out of it
///
/// Only for administrators.
#[utoipa::path(put, path = "/groups/{name}/members", tag = "users", operation_id = "set_member", request_body = SetMember,
    params(("name" = String, Path, description = "name of the group")),
    responses((status = 200, description = "The user as it is now.", body = User), OfUserChange))]
pub async fn set_member(
    Plain(asked): Plain,
    InPath(name): InPath<Name>,
    Body(wanted): Body<SetMember>,
) -> Answer<User> {
    let request = v1::SetMembershipRequest {
        mutation: asked.new_mutation(),
        group: name.0,
        user: wanted.user,
        member: wanted.member,
    };
    Ok(Json(asked.call(request).await?.into()))
}

/// List API keys
///
/// Your own, or as an administrator those of another user.
#[utoipa::path(get, path = "/keys", tag = "users", operation_id = "list_keys",
    params(("user" = Option<String>, Query, description = "whose keys; absent: yours")),
    responses((status = 200, description = "All keys of the user.", body = KeyList), OfKeyLook))]
pub async fn list_keys(asked: Asked) -> Answer<KeyList> {
    let query = asked.query(&["user"])?;
    let user = query.text("user").unwrap_or_default().to_owned();
    let list = asked.call(v1::ListApiKeysRequest { user }).await?;
    Ok(Json(KeyList { keys: list.keys.into_iter().map(Key::from).collect(), position: list.position }))
}

/// Make an API key
///
/// For yourself, or as an administrator for another user. Only this answer has the key.
#[utoipa::path(post, path = "/keys", tag = "users", operation_id = "create_key", request_body = CreateKey,
    responses((status = 201, description = "Made.", body = NewKey), OfKeyCreate))]
pub async fn create_key(
    Plain(asked): Plain,
    Body(wanted): Body<CreateKey>,
) -> Result<(StatusCode, Secret<NewKey>), Problem> {
    let request = v1::CreateApiKeyRequest {
        mutation: asked.new_mutation(),
        user: wanted.user.unwrap_or_default(),
        label: wanted.label,
        lifetime_ms: wanted.lifetime_ms.unwrap_or(0),
        buckets: wanted.buckets.unwrap_or_default(),
        actions: wanted.access.map_or(0, |access| access.actions()),
        current: wanted.current_password.unwrap_or_default(),
    };
    Ok((StatusCode::CREATED, secret(asked.call(request).await?.into())))
}

/// Revoke an API key
///
/// All servers refuse it from the next call on. A key cannot revoke itself.
#[utoipa::path(delete, path = "/keys/{id}", tag = "users", operation_id = "revoke_key",
    params(("id" = String, Path, description = "id of the key")),
    responses((status = 200, description = "Revoked.", body = KeyRevoked), OfKeyRevoke))]
pub async fn revoke_key(Plain(asked): Plain, InPath(id): InPath<CredentialId>) -> Answer<KeyRevoked> {
    let request =
        v1::RevokeApiKeyRequest { mutation: asked.new_mutation(), credential_id: id.to_vec().into() };
    let done = asked.call(request).await?;
    Ok(Json(KeyRevoked { key_id: id.to_string(), position: done.position }))
}

/// Share a bucket
///
/// For those who may manage the bucket.
#[utoipa::path(put, path = "/buckets/{name}/permissions", tag = "buckets", operation_id = "share_bucket", request_body = ShareBucket,
    params(("name" = String, Path, description = "bucket name")),
    responses((status = 200, description = "The bucket as it is now.", body = Bucket), OfBucketShare))]
pub async fn share_bucket(
    Plain(asked): Plain,
    InPath(name): InPath<BucketName>,
    Body(wanted): Body<ShareBucket>,
) -> Answer<Bucket> {
    let request = v1::ShareBucketRequest {
        mutation: asked.sharing_mutation(wanted.allow_shared),
        bucket: name.to_string(),
        with: wanted.with,
        actions: wanted.access.map_or(0, |access| access.actions()),
    };
    Ok(Json(Bucket::new(&asked.call(request).await?, Dialect::Rest)))
}
