//! `/folders`.

use axum::Json;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use super::Answer;
use super::asked::{Asked, Body, Plain};
use super::problems::OfFolderRename;
use super::shapes::{RenameFolder, RenamedFolder};

/// Rename a folder
///
/// All its files move in one step, or none does. No file may be under the new name. Its share links end, unless `keep_links` is set.
/// 403 also if the files would come under the grants of a folder that does not exist.
/// After 413 or `failed_precondition`, rename the files one by one: one step takes up to 1,024, and no published ones.
#[utoipa::path(post, path = "/folders/rename", tag = "files", operation_id = "rename_folder", request_body = RenameFolder,
    responses((status = 200, description = "Renamed.", body = RenamedFolder), OfFolderRename))]
pub async fn rename_folder(Plain(asked): Plain, Body(wanted): Body<RenameFolder>) -> Answer<RenamedFolder> {
    let RenameFolder { from, to, keep_links } = wanted;
    let folder = format!("{}/", from.strip_suffix('/').unwrap_or(&from));
    let request = v1::RenamePrefixRequest {
        mutation: asked.new_mutation(),
        from,
        to,
        keep_links: keep_links == Some(true),
        ..Default::default()
    };
    let v1::RenamePrefixResponse { files, ended_shares, .. } = asked.call(request).await?;
    let mut ended_links = ended_shares.map_or(0, |ended| ended.links.len() as u32 + ended.more);
    let links_incomplete = end_links(&asked, folder, &mut ended_links).await.is_err();
    Ok(Json(RenamedFolder { files, ended_links, links_incomplete }))
}

/// A link from below feature level 11 names only a prefix, so it would give the files of a later folder with that name.
async fn end_links(asked: &Asked, path: String, ended: &mut u32) -> Result<(), DfsError> {
    let mut request = v1::ListFolderLinksRequest { path, ..Default::default() };
    let mut outcome = Ok(());
    loop {
        let page = asked.call(request.clone()).await?;
        for link in page.links {
            let end = v1::EndFolderLinkRequest { mutation: asked.new_mutation(), link_id: link.link_id };
            match asked.call(end).await {
                Ok(_) => *ended += u32::from(!link.ended),
                Err(error) if error.code == ErrorCode::NotFound => {}
                Err(error) => outcome = Err(error),
            }
        }
        if page.next_cursor.is_empty() {
            return outcome;
        }
        request.cursor = page.next_cursor;
    }
}
