//! Share links and publications. The SDK computes a part of each, so they cannot be relayed.

use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, LinkDetails, ListPublicationsRequest, PublicationInfo, UploadLimits};
use dfs_client::{Client, DfsError, ErrorCode, FileRef, LinkOptions, Listing, Result};
use dfs_types::Step;
use dfs_types::limits::{GIB, PUBLISHING_BYTES};
use dfs_types::path::split_path;
use futures::{StreamExt as _, TryStreamExt as _};
use ipfs_content::{Profile, publish_file, publish_folder};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

/// One request reads all of it.
const MAX_CONSOLE_PUBLISH_BYTES: u64 = 4 * GIB;
const MAX_CONSOLE_PUBLISH_FILES: usize = 1000;
/// Of the paths that keep content public after an unpublish. The others are counted.
const MAX_PATHS_NAMED: usize = 3;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LinkForm {
    path: String,
    lifetime_ms: u64,
    password: String,
    max_uses: u64,
    upload: Option<UploadForm>,
    #[serde(default)]
    allow_shared: bool,
    #[serde(default)]
    details: DetailsForm,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct DetailsForm {
    label: String,
    title: String,
    shows_maker: bool,
    asks_name: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct UploadForm {
    max_bytes: u64,
    max_files: u64,
}

/// The path of a folder ends with a slash.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathForm {
    path: String,
}

pub async fn new_link(client: &Client, form: LinkForm) -> Result<Value> {
    let LinkForm { path, lifetime_ms, password, max_uses, upload, allow_shared, details } = form;
    let DetailsForm { label, title, shows_maker, asks_name } = details;
    let details = LinkDetails { label, title, shows_maker, asks_name };
    let upload = upload.map(|UploadForm { max_bytes, max_files }| UploadLimits { max_bytes, max_files });
    let options =
        LinkOptions { lifetime_ms, password: password.into(), max_uses, upload, allow_shared, details };
    let link = client.create_link(&path, &options).await?;
    Ok(json!({ "urlPath": link.url_path.as_str(), "expiresUnixMs": link.info.expires_unix_ms }))
}

pub async fn end_folder_links(client: &Client, PathForm { path }: PathForm) -> Result<Value> {
    let links = client.end_folder_links(&path).await?;
    let kept = links
        .kept
        .iter()
        .map(|(link, why)| json!({ "path": link.path, "user": link.user, "why": why.message }));
    let kept_grants = links
        .kept_grants
        .iter()
        .map(|(grant, why)| json!({ "path": grant.path, "name": grant.name, "why": why.message }));
    let ended = links.ended.iter().map(|link| json!({ "path": link.path, "user": link.user }));
    let ended_grants =
        links.ended_grants.iter().map(|grant| json!({ "path": grant.path, "name": grant.name }));
    Ok(json!({
        "ended": ended.collect::<Vec<_>>(),
        "endedGrants": ended_grants.collect::<Vec<_>>(),
        "keptGrants": kept_grants.collect::<Vec<_>>(),
        "kept": kept.collect::<Vec<_>>(),
        "incomplete": links.incomplete.map(|why| why.message),
    }))
}

pub async fn publish(turn: &Semaphore, client: &Client, PathForm { path }: PathForm) -> Result<Value> {
    let busy =
        |_| DfsError::new(ErrorCode::Overloaded, "this gateway is publishing something else: retry later");
    let _turn = turn.try_acquire().map_err(busy)?;
    let client = client.with_memory_bytes(PUBLISHING_BYTES);
    let files = files(&client, &path).await?;
    if files.len() > MAX_CONSOLE_PUBLISH_FILES
        || files.iter().map(|file| file.size).sum::<u64>() > MAX_CONSOLE_PUBLISH_BYTES
    {
        let message = format!(
            "the console publishes at most {MAX_CONSOLE_PUBLISH_FILES} files and {} GiB at once",
            MAX_CONSOLE_PUBLISH_BYTES / GIB
        );
        let remedy = ": use `dfsctl ipfs publish`";
        let error = DfsError::new(ErrorCode::LimitExceeded, message).with_reason("too_large_for_console");
        return Err(error.with_remedy(remedy, [Step::new("use_dfsctl", &[])]));
    }
    // The client reads within the memory that all callers of the gateway share.
    let published = match path.ends_with('/') {
        true => publish_folder(&client, &path, Profile::default(), |_, _| {}).await?,
        false => publish_file(&client, FileRef::from(path), Profile::default(), |_| {}).await?,
    };
    Ok(json!({ "cid": cid(&published) }))
}

pub async fn unpublish(client: &Client, PathForm { path }: PathForm) -> Result<Value> {
    let (ended, still) = client.unpublish_path(&path, path.ends_with('/')).await?;
    if ended == 0 {
        return Err(DfsError::new(ErrorCode::NotFound, format!("nothing is published as {path}")));
    }
    let mut paths: Vec<&str> = still.publications.iter().map(|found| found.path.as_str()).collect();
    paths.dedup();
    let more = paths.len().saturating_sub(MAX_PATHS_NAMED);
    paths.truncate(MAX_PATHS_NAMED);
    Ok(json!({ "stillPublished": paths, "more": more, "partial": still.is_partial }))
}

/// At most one more than may be published.
async fn files(client: &Client, path: &str) -> Result<Vec<FileInfo>> {
    if !path.ends_with('/') {
        return Ok(vec![client.stat(path).await?]);
    }
    let (bucket, prefix) = split_path(path)?;
    let listed = client.list_all(Listing::under(bucket.as_str(), prefix)).take(MAX_CONSOLE_PUBLISH_FILES + 1);
    let entries: Vec<_> = listed.try_collect().await?;
    let file = |kind| if let Kind::File(info) = kind { Some(info) } else { None };
    Ok(entries.into_iter().filter_map(|entry| file(entry.kind?)).collect())
}

/// Of the newest publication of exactly this path, which is the first one under it.
pub async fn find_cid(client: &Client, PathForm { path }: PathForm) -> Result<Value> {
    let request = ListPublicationsRequest { prefix: path.clone(), limit: 10, ..Default::default() };
    let page = client.list_publications(request).await?;
    let is_served = |one: &&PublicationInfo| !one.deleted && one.stored_bytes == one.data_bytes;
    let found = page.publications.iter().filter(is_served).find(|one| one.path == path);
    Ok(json!({ "cid": found.and_then(cid), "current": found.is_some_and(|one| one.current) }))
}

fn cid(info: &PublicationInfo) -> Option<String> {
    let (profile, root) = (Profile::from_number(info.profile)?, info.root[..].try_into().ok()?);
    Some(if info.folder { profile.folder_cid(&root) } else { profile.file_cid(&root, info.size) }.to_string())
}
