//! `/links`: share links, for people without an account.

use admin_json::Dialect;
use axum::Json;
use dfs_proto::v1;
use dfs_types::CredentialId;
use http::StatusCode;
use server_kit::Problem;

use super::asked::{Asked, Body, InPath, Plain};
use super::input::invalid;
use super::problems::{OfKeyLook, OfLinkCreate, OfLinkRemove};
use super::shapes::{CreateLink, Link, LinkList, LinkRemoved, MAX_DOWNLOADS, NewLink};
use super::{Answer, Secret, secret};

/// List share links
///
/// Your own, or as an administrator those of another user.
#[utoipa::path(get, path = "/links", tag = "links", operation_id = "list_links",
    params(("user" = Option<String>, Query, description = "whose links; absent: yours")),
    responses((status = 200, description = "All links of the user.", body = LinkList), OfKeyLook))]
pub async fn list_links(asked: Asked) -> Answer<LinkList> {
    let query = asked.query(&["user"])?;
    let user = query.text("user").unwrap_or_default().to_owned();
    let list = asked.call(v1::ListLinksRequest { user, ..Default::default() }).await?;
    Ok(Json(LinkList {
        links: list.links.iter().map(|one| Link::new(one, Dialect::Rest)).collect(),
        position: list.position,
    }))
}

/// In a command, zero stands for no limit. Who writes a zero did not mean that.
fn not_zero(name: &str, given: Option<u64>, most: u64) -> Result<u64, Problem> {
    match given {
        None => Ok(0),
        Some(value) if (1..=most).contains(&value) => Ok(value),
        Some(0) => Err(invalid(format!("{name} is at least 1; leave it out for no limit"))),
        Some(_) => Err(invalid(format!("{name} is at most {most}; leave it out for no limit"))),
    }
}

/// Make a share link
///
/// For a file, or for a folder with all files in it. Anybody with the link can read that as long as you can. Only this answer
/// has the link.
#[utoipa::path(post, path = "/links", tag = "links", operation_id = "create_link", request_body = CreateLink,
    responses((status = 201, description = "Made.", body = NewLink), OfLinkCreate))]
pub async fn create_link(
    Plain(asked): Plain,
    Body(wanted): Body<CreateLink>,
) -> Result<(StatusCode, Secret<NewLink>), Problem> {
    let lifetime_ms = not_zero("lifetime_ms", wanted.lifetime_ms, u64::MAX)?;
    let max_uses = not_zero("max_downloads", wanted.max_downloads, MAX_DOWNLOADS)?;
    let link = asked.draw_link();
    let request = v1::CreateLinkRequest {
        mutation: asked.sharing_mutation(wanted.allow_shared),
        link_id: link.id().to_vec().into(),
        path: wanted.path,
        lifetime_ms,
        password: wanted.password.unwrap_or_default(),
        max_uses,
        details: None,
    };
    let made = Link::new(&asked.call(request).await?, Dialect::Rest);
    let url_path = link.url_path().to_string();
    Ok((StatusCode::CREATED, secret(NewLink { url_path, link: made })))
}

/// Remove a share link
///
/// Your own, or any in a bucket that you manage. From then on nobody can use it.
#[utoipa::path(delete, path = "/links/{id}", tag = "links", operation_id = "remove_link",
    params(("id" = String, Path, description = "id of the link")),
    responses((status = 200, description = "Removed.", body = LinkRemoved), OfLinkRemove))]
pub async fn remove_link(Plain(asked): Plain, InPath(id): InPath<CredentialId>) -> Answer<LinkRemoved> {
    let request = v1::RemoveLinkRequest { mutation: asked.new_mutation(), link_id: id.to_vec().into() };
    let done = asked.call(request).await?;
    Ok(Json(LinkRemoved { link_id: id.to_string(), position: done.position }))
}
