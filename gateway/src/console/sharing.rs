//! Share links and publications. The SDK computes a part of each, so they cannot be relayed.

use std::cmp::Reverse;
use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, LinkDetails, ListPublicationsRequest, PublicationInfo, UploadLimits};
use dfs_client::{Client, DfsError, ErrorCode, FileRef, LinkOptions, Listing, Result};
use dfs_types::Step;
use dfs_types::limits::{GIB, PUBLISHING_BYTES};
use dfs_types::path::split_path;
use futures::{StreamExt as _, TryStreamExt as _};
use ipfs_content::{HiddenFiles, LeftOut, Profile, publish_file, publish_folder_with};
use ipfs_format::hidden_part;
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

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PublishForm {
    path: String,
    #[serde(default)]
    hidden: bool,
    #[serde(default)]
    keep_old: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UnpublishForm {
    path: String,
    /// The newest CID stays.
    #[serde(default)]
    only_old: bool,
}

pub async fn new_link(client: &Client, form: LinkForm) -> Result<Value> {
    let LinkForm { path, lifetime_ms, password, max_uses, upload, allow_shared, details } = form;
    let DetailsForm { label, title, shows_maker, asks_name } = details;
    let details = LinkDetails { label, title, shows_maker, asks_name };
    let upload = upload.map(|UploadForm { max_bytes, max_files }| UploadLimits { max_bytes, max_files });
    let options =
        LinkOptions { lifetime_ms, password: password.into(), max_uses, upload, allow_shared, details };
    let link = client.create_link(&path, &options).await?;
    Ok(json!({
        "linkId": STANDARD.encode(&link.info.link_id),
        "urlPath": link.url_path.as_str(),
        "expiresUnixMs": link.info.expires_unix_ms,
    }))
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

pub async fn publish(turn: &Semaphore, client: &Client, form: PublishForm) -> Result<Value> {
    let PublishForm { path, hidden, keep_old } = form;
    let hidden = if hidden { HiddenFiles::Publish } else { HiddenFiles::LeaveOut };
    let busy =
        |_| DfsError::new(ErrorCode::Overloaded, "this gateway is publishing something else: retry later");
    let _turn = turn.try_acquire().map_err(busy)?;
    let client = client.with_memory_bytes(PUBLISHING_BYTES);
    let files = files(&client, &path, hidden).await?;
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
    let (published, left_out) = match path.ends_with('/') {
        true => publish_folder_with(&client, &path, Profile::default(), hidden, |_, _| {}).await?,
        false => (
            publish_file(&client, FileRef::from(path), Profile::default(), |_| {}).await?,
            LeftOut::default(),
        ),
    };
    let replaced = if keep_old { Vec::new() } else { client.unpublish_replaced(&published).await? };
    Ok(json!({
        "cid": cid(&published),
        "replaced": replaced.iter().filter_map(cid).collect::<Vec<_>>(),
        "leftOut": { "count": left_out.count, "paths": left_out.paths },
    }))
}

pub async fn unpublish(client: &Client, UnpublishForm { path, only_old }: UnpublishForm) -> Result<Value> {
    let (ended, still) = if only_old {
        let replaced = match served_at(client, &path).await?.0.first() {
            Some(newest) => client.unpublish_replaced(newest).await?,
            None => Vec::new(),
        };
        let roots = replaced.iter().map(|old| old.root.to_vec()).collect();
        (replaced.len() as u64, client.still_published(roots).await)
    } else {
        client.unpublish_path(&path, path.ends_with('/')).await?
    };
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
async fn files(client: &Client, path: &str, hidden: HiddenFiles) -> Result<Vec<FileInfo>> {
    if !path.ends_with('/') {
        return Ok(vec![client.stat(path).await?]);
    }
    let (bucket, prefix) = split_path(path)?;
    let (mut listed, mut files) =
        (client.list_all(Listing::under(bucket.as_str(), prefix)).boxed(), Vec::new());
    while files.len() <= MAX_CONSOLE_PUBLISH_FILES
        && let Some(entry) = listed.try_next().await?
    {
        let Some(Kind::File(file)) = entry.kind else { continue };
        if hidden == HiddenFiles::Publish || file.path.strip_prefix(path).and_then(hidden_part).is_none() {
            files.push(file);
        }
    }
    Ok(files)
}

pub async fn find_cid(client: &Client, PathForm { path }: PathForm) -> Result<Value> {
    let (served, has_published_files) = served_at(client, &path).await?;
    let (newest, mut named) = (served.first(), HashSet::new());
    let is_old = |one: &&PublicationInfo| {
        let is_replaced =
            |new: &PublicationInfo| one.root != new.root && (one.folder || one.version < new.version);
        newest.is_some_and(is_replaced) && named.insert(one.root.clone())
    };
    let old = served.iter().filter(is_old).map(|one| json!({ "cid": cid(one), "unixMs": one.unix_ms }));
    Ok(json!({
        "cid": newest.and_then(cid),
        "current": newest.is_some_and(|one| one.current),
        "old": old.collect::<Vec<_>>(),
        "hasPublishedFiles": has_published_files,
    }))
}

/// The served publications of exactly this path, which come first under it, with the newest content first. Also returns whether the
/// path is a folder with others in it.
async fn served_at(client: &Client, path: &str) -> Result<(Vec<PublicationInfo>, bool)> {
    let request =
        ListPublicationsRequest { prefix: path.to_owned(), follow_renames: true, ..Default::default() };
    let page = client.list_publications(request).await?;
    let served =
        page.publications.into_iter().filter(|one| !one.deleted && one.stored_bytes == one.data_bytes);
    let (mut found, below): (Vec<_>, Vec<_>) = served.partition(|one| one.path == path);
    found.sort_by_key(|one| Reverse((one.version, one.renewed_position.max(one.publication))));
    Ok((found, path.ends_with('/') && !below.is_empty()))
}

fn cid(info: &PublicationInfo) -> Option<String> {
    let (profile, root) = (Profile::from_number(info.profile)?, info.root[..].try_into().ok()?);
    Some(if info.folder { profile.folder_cid(&root) } else { profile.file_cid(&root, info.size) }.to_string())
}
