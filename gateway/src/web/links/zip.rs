//! A folder, or a selection in it, as one zip that is made while it is sent. Only one file is open at a time, and only the list of
//! files that stands at the end is in memory. So the files are counted first, and a folder with too many is refused before
//! anything was sent.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dfs_client::attributes::{Attributes, directory_mode};
use dfs_client::v1::FileInfo;
use dfs_client::v1::list_entry::Kind;
use dfs_client::{Client, DfsError, ErrorCode, Listing, ReadRange, ReadStream};
use dfs_types::limits::{GATEWAY_FREE_BYTES, MIB};
use dfs_types::{Clock as _, SystemClock};
use futures::{StreamExt as _, stream};
use http::header::{ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_TYPE};
use http::{HeaderValue, Method};
use tokio::sync::mpsc;

use super::archive::Archive;
use super::listed::Listed;
use super::names::Names;
use super::omissions::Omissions;
use super::pages::ErrorPage;
use super::visitor::Visitor;
use crate::s3::list::key_of;
use crate::web::strangers::SharedMemory;
use crate::web::written;
use crate::{percent, telemetry};

/// The longest list of files at the end of a zip. It is in memory until the end.
const MAX_ZIP_LIST_BYTES: usize = 4 * MIB as usize;
const MOST: u64 = MAX_ZIP_LIST_BYTES as u64;
/// Any writer chooses a stored mode, and `unzip` applies it without the umask.
const MOST_PERMISSIONS: u32 = 0o755;

/// The files below a folder, and how they are called in the zip.
pub struct Folder {
    pub client: Client,
    pub bucket: String,
    pub prefix: String,
    pub name: String,
    /// Sorted names of files, and of subfolders with their slash. None: all.
    pub selection: Option<Vec<String>>,
}

/// Answers with the zip. `prefix` is the key of the folder.
///
/// # Errors
/// If there are too many files, or too many people who want a zip now.
pub async fn answer(
    visitor: &Visitor,
    memory: &SharedMemory,
    method: &Method,
    prefix: &str,
) -> Result<Response, ErrorPage> {
    let folder = Folder {
        client: visitor.client.clone(),
        bucket: visitor.bucket.clone(),
        prefix: prefix.to_owned(),
        name: visitor.name_of(prefix).to_owned(),
        selection: None,
    };
    let response = respond(folder, memory, method).await.map_err(|error| match error.code {
        ErrorCode::LimitExceeded => ErrorPage::too_many_files(),
        _ => ErrorPage::from(error),
    })?;
    if method != Method::HEAD {
        visitor.count("zip").await?;
    }
    Ok(response)
}

/// The same for any folder. No content is read until the body is.
///
/// # Errors
/// `limit_exceeded` if there are too many files, `overloaded` if there is no memory for their list.
pub async fn respond(folder: Folder, memory: &SharedMemory, method: &Method) -> Result<Response, DfsError> {
    let disposition = format!("attachment; filename*=UTF-8''{}.zip", percent::encode(&folder.name, true));
    let body = if method == Method::HEAD {
        // An empty body would get the length 0, and nobody knows how long the zip is.
        Body::from_stream(stream::empty::<Result<Bytes, DfsError>>())
    } else {
        if folder.selection.is_some() {
            // Selected files are counted without a listing, which would have refused the caller.
            folder.require_access(None).await?;
        }
        // Files may come in while the zip is sent.
        let wanted = folder.list_bytes().await? * 9 / 8 + GATEWAY_FREE_BYTES;
        if wanted > MOST {
            let message = "too many files for one zip (about 40,000, fewer with long names): select fewer";
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let held = wanted + folder.selection_bytes();
        let permit = memory.content.try_take(held).or_else(|| memory.reserve.try_take(held));
        let permit = permit.ok_or_else(|| {
            telemetry::refused("memory");
            DfsError::new(ErrorCode::Overloaded, "this gateway has no memory for another zip: retry later")
        })?;
        written::body("zip", move |out| async move {
            let _permit = permit;
            folder.write(wanted, &out).await
        })
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    if let Ok(disposition) = HeaderValue::from_str(&disposition) {
        headers.insert(CONTENT_DISPOSITION, disposition);
    }
    Ok(response)
}

/// A file of a zip, or a folder that has a marker.
struct Member {
    /// Below the folder.
    path: String,
    marker: Option<FileInfo>,
}

impl Member {
    fn name(&self, names: &mut Names) -> String {
        if self.marker.is_some() { names.next_folder(&self.path) } else { names.next(&self.path) }
    }
}

/// The files of a zip in the order of their keys, a page at a time.
struct Walk<'f> {
    folder: &'f Folder,
    selected: std::slice::Iter<'f, String>,
    listed: Option<Listed>,
}

impl Walk<'_> {
    /// None at the end.
    async fn next(&mut self) -> Result<Option<Vec<Member>>, DfsError> {
        let folder = self.folder;
        loop {
            if let Some(listed) = &mut self.listed {
                let entries = listed.next().await?;
                if !entries.is_empty() {
                    return Ok(Some(entries.into_iter().filter_map(|entry| folder.member(entry)).collect()));
                }
                self.listed = None;
            }
            match self.selected.next() {
                Some(name) if name.ends_with('/') => self.listed = Some(folder.listed(name)),
                Some(name) => return Ok(Some(vec![Member { path: name.clone(), marker: None }])),
                None => return Ok(None),
            }
        }
    }
}

impl Folder {
    fn walk(&self) -> Walk<'_> {
        let selected = self.selection.as_deref().unwrap_or_default().iter();
        Walk { folder: self, selected, listed: self.selection.is_none().then(|| self.listed("")) }
    }

    fn listed(&self, subfolder: &str) -> Listed {
        Listed::all(&self.client, &self.bucket, &format!("{}{subfolder}", self.prefix))
    }

    fn member(&self, entry: Kind) -> Option<Member> {
        let Kind::File(info) = entry else { return None };
        let path = key_of(&info.path).strip_prefix(self.prefix.as_str())?.to_owned();
        let is_marker = info.size == 0 && (path.is_empty() || path.ends_with('/'));
        Some(Member { path, marker: is_marker.then_some(info) })
    }

    fn selection_bytes(&self) -> u64 {
        self.selection.iter().flatten().map(|name| (size_of::<String>() + name.len()) as u64).sum()
    }

    /// What the list at the end will need. Stops counting when that is too much.
    async fn list_bytes(&self) -> Result<u64, DfsError> {
        let (mut walk, mut names, mut bytes) = (self.walk(), Names::of(&self.name), 0);
        while bytes <= MOST {
            let Some(members) = walk.next().await? else { break };
            bytes +=
                members.iter().map(|member| Archive::bytes_in_list(&member.name(&mut names))).sum::<u64>();
        }
        Ok(bytes)
    }

    async fn write(&self, most: u64, out: &mpsc::Sender<Bytes>) -> Result<(), DfsError> {
        let (mut walk, mut names, mut archive) = (self.walk(), Names::of(&self.name), Archive::default());
        let (mut last_read, mut omissions) = (None, Omissions::default());
        while let Some(members) = walk.next().await? {
            for member in members {
                let name = member.name(&mut names);
                if archive.list_bytes() + Archive::bytes_in_list(&name) > most {
                    let message = "too many files came into the folder meanwhile";
                    return Err(DfsError::new(ErrorCode::LimitExceeded, message));
                }
                let path = format!("/{}/{}{}", self.bucket, self.prefix, member.path);
                if let Some(listed) = member.marker {
                    // A listing has no attributes. Without them the folder still belongs into the zip.
                    let marker = self.client.stat(&path).await.unwrap_or(listed);
                    // Whoever unpacks it must be able to put its files there.
                    let permissions =
                        directory_mode(&marker).map_or(0o755, |mode| (mode & MOST_PERMISSIONS) | 0o700);
                    written::send(out, archive.folder(name, mtime_seconds(&marker), permissions)).await?;
                    continue;
                }
                match self.client.open_read(&path, ReadRange::default()).await {
                    Ok(content) => {
                        write_file(content, name, &mut archive, out).await?;
                        last_read = Some(path);
                    }
                    // It was deleted after it was listed, or a policy keeps it from the caller.
                    Err(error)
                        if [ErrorCode::NotFound, ErrorCode::PermissionDenied].contains(&error.code) =>
                    {
                        self.require_access(last_read.as_deref()).await?;
                        omissions.add(&member.path);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        if let Some(text) = omissions.text() {
            let now = i64::try_from(SystemClock::new().unix_millis() / 1000).unwrap_or_default();
            let (mut entry, head) = archive.begin(names.of_omissions(), text.len() as u64, now, 0o644);
            let blocks = entry.blocks(text.into());
            for bytes in [head].into_iter().chain(blocks).chain(archive.end(entry)) {
                written::send(out, bytes).await?;
            }
        }
        let mut list = archive.finish();
        while !list.is_empty() {
            let part = list.split_to(list.len().min(GATEWAY_FREE_BYTES as usize));
            written::send(out, part).await?;
        }
        Ok(())
    }

    /// Fails if the caller has lost the right to list the folder, or to read what it could read before. Otherwise all further files
    /// would be skipped, and the zip would look complete.
    async fn require_access(&self, last_read: Option<&str>) -> Result<(), DfsError> {
        self.client.list(Listing { limit: 1, ..Listing::under(&self.bucket, &self.prefix) }).await?;
        let Some(path) = last_read else { return Ok(()) };
        match self.client.pin_file(path).await {
            Err(error) if error.code != ErrorCode::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// The time that `dfsctl sync`, the mount or rclone has stored, and else that of the upload.
fn mtime_seconds(info: &FileInfo) -> i64 {
    let stored =
        Attributes::of(info).mtime_ns.and_then(|ns| i64::try_from(ns.div_euclid(1_000_000_000)).ok());
    stored.unwrap_or_else(|| i64::try_from(info.last_modified_ms() / 1000).unwrap_or_default())
}

async fn write_file(
    mut content: ReadStream,
    name: String,
    archive: &mut Archive,
    out: &mpsc::Sender<Bytes>,
) -> Result<(), DfsError> {
    let info = &content.info;
    let permissions = Attributes::of(info).mode.map_or(0o644, |mode| (mode & MOST_PERMISSIONS) | 0o600);
    let (mut entry, head) = archive.begin(name, info.size, mtime_seconds(info), permissions);
    written::send(out, head).await?;
    while let Some(bytes) = content.next().await {
        for block in entry.blocks(bytes?) {
            written::send(out, block).await?;
        }
    }
    let cut = || DfsError::new(ErrorCode::Integrity, "a file is shorter than it was");
    written::send(out, archive.end(entry).ok_or_else(cut)?).await
}
