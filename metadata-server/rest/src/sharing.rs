//! `/folders/grants`, `/upload_links` and `/invitations`.

use admin_json::Dialect;
use axum::Json;
use dfs_proto::v1;
use http::StatusCode;
use server_kit::Problem;

use super::asked::{Asked, Body, Plain};
use super::input::invalid;
use super::problems::{OfBucketShare, OfGrantLook, OfInvite, OfUploadLinkCreate};
use super::shapes::{
    Access, CreateUploadLink, FolderGrant, FolderGrantList, FolderShared, InviteUser, Link, NewInvitation,
    NewLink, ShareFolder,
};
use super::{Answer, Secret, secret};

/// List folder grants
///
/// Those of a folder and of the folders below it. Managers of the bucket get all, and others those that they may end.
#[utoipa::path(get, path = "/folders/grants", tag = "files", operation_id = "list_folder_grants",
    params(("path" = String, Query, description = "`/bucket/` or a folder, with a slash at its end")),
    responses((status = 200, description = "By path and name. A bucket has at most 1,000.", body = FolderGrantList), OfGrantLook))]
pub async fn list_folder_grants(asked: Asked) -> Answer<FolderGrantList> {
    let query = asked.query(&["path"])?;
    let path = query.text("path").ok_or_else(|| invalid("path=/BUCKET/FOLDER/ is needed"))?.to_owned();
    let list = asked.call(v1::ListFolderGrantsRequest { path }).await?;
    let grants = list.grants.iter().map(|one| FolderGrant::new(one, Dialect::Rest)).collect();
    Ok(Json(FolderGrantList { grants, position: list.position }))
}

/// Share a folder
///
/// Sets or ends the grant of one user or group. For managers of the bucket.
#[utoipa::path(put, path = "/folders/grants", tag = "files", operation_id = "share_folder", request_body = ShareFolder,
    responses((status = 200, description = "Set or ended.", body = FolderShared), OfBucketShare))]
pub async fn share_folder(Plain(asked): Plain, Body(wanted): Body<ShareFolder>) -> Answer<FolderShared> {
    let ShareFolder { path, with, access, allow_shared } = wanted;
    let actions = access.map_or(0, Access::actions);
    let done = asked
        .call(v1::ShareFolderRequest { mutation: asked.sharing_mutation(allow_shared), path, with, actions })
        .await?;
    Ok(Json(FolderShared { changed: done.changed, position: done.position }))
}

/// Make an upload link
///
/// Its visitors add files to a folder, and read nothing. Only this answer has the link. `/links` lists and
/// removes it.
#[utoipa::path(post, path = "/upload_links", tag = "links", operation_id = "create_upload_link", request_body = CreateUploadLink,
    responses((status = 201, description = "Made.", body = NewLink), OfUploadLinkCreate))]
pub async fn create_upload_link(
    Plain(asked): Plain,
    Body(wanted): Body<CreateUploadLink>,
) -> Result<(StatusCode, Secret<NewLink>), Problem> {
    let link = asked.draw_link();
    let request = v1::CreateUploadLinkRequest {
        mutation: asked.sharing_mutation(wanted.allow_shared),
        link_id: link.id().to_vec().into(),
        path: wanted.path,
        lifetime_ms: lifetime(wanted.lifetime_ms)?,
        password: wanted.password.unwrap_or_default(),
        details: None,
        upload: Some(v1::UploadLimits {
            max_bytes: int64("max_bytes", wanted.max_bytes)?,
            max_files: int64("max_files", wanted.max_files)?,
        }),
    };
    let made = Link::new(&asked.call(request).await?, Dialect::Rest);
    let url_path = link.url_path().to_string();
    Ok((StatusCode::CREATED, secret(NewLink { url_path, link: made })))
}

/// Invite a user
///
/// Only for administrators. With the link a person chooses a password in the console, once. It replaces the
/// user's earlier invitation. Only this answer has the link.
#[utoipa::path(post, path = "/invitations", tag = "users", operation_id = "invite_user", request_body = InviteUser,
    responses((status = 201, description = "Made.", body = NewInvitation), OfInvite))]
pub async fn invite_user(
    Plain(asked): Plain,
    Body(wanted): Body<InviteUser>,
) -> Result<(StatusCode, Secret<NewInvitation>), Problem> {
    let request = v1::InviteUserRequest {
        mutation: asked.new_mutation(),
        user: wanted.user,
        role: wanted.role.map_or(v1::Role::Unspecified, v1::Role::from).into(),
        home_bucket: wanted.home_bucket == Some(true),
        reset: wanted.reset == Some(true),
        lifetime_ms: lifetime(wanted.lifetime_ms)?,
    };
    Ok((StatusCode::CREATED, secret(asked.call(request).await?.into())))
}

/// In a request, zero stands for the default.
fn lifetime(given: Option<u64>) -> Result<u64, Problem> {
    match given {
        Some(0) => Err(invalid("lifetime_ms is at least 1; leave it out for the default")),
        given => int64("lifetime_ms", given.unwrap_or(0)),
    }
}

/// OpenAPI's integers are signed, so a generated client could not read a larger one back.
fn int64(field: &str, value: u64) -> Result<u64, Problem> {
    match i64::try_from(value) {
        Ok(_) => Ok(value),
        Err(_) => Err(invalid(format!("{field} is at most {}", i64::MAX))),
    }
}
