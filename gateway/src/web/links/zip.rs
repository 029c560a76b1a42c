//! All files of a folder as one zip, which is made while it is sent. Only one file is open at a time, and only the list of files
//! that stands at the end is in memory. So the files are counted first, and a folder with too many is refused before anything
//! was sent.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dfs_client::v1::FileInfo;
use dfs_client::v1::list_entry::Kind;
use dfs_client::{Client, DfsError, ErrorCode, ReadRange};
use dfs_types::limits::{GATEWAY_FREE_BYTES, MIB};
use futures::{StreamExt as _, stream};
use http::header::{ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_TYPE};
use http::{HeaderValue, Method};
use tokio::sync::mpsc;

use super::archive::Archive;
use super::listed::Listed;
use super::names::Names;
use super::pages::ErrorPage;
use super::visitor::Visitor;
use crate::s3::list::key_of;
use crate::web::strangers::SharedMemory;
use crate::web::written;
use crate::{percent, telemetry};

/// The longest list of files at the end of a zip. It is in memory until the end.
const MAX_ZIP_LIST_BYTES: usize = 4 * MIB as usize;
const MOST: u64 = MAX_ZIP_LIST_BYTES as u64;

/// The files below a folder, and how they are called in the zip.
pub struct Folder {
    pub client: Client,
    pub bucket: String,
    pub prefix: String,
    pub name: String,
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
    };
    respond(folder, memory, method, Some(visitor)).await
}

/// The same for any folder. The download of a visitor is counted.
pub async fn respond(
    folder: Folder,
    memory: &SharedMemory,
    method: &Method,
    visitor: Option<&Visitor>,
) -> Result<Response, ErrorPage> {
    let disposition = format!("attachment; filename*=UTF-8''{}.zip", percent::encode(&folder.name, true));
    let body = if method == Method::HEAD {
        // An empty body would get the length 0, and nobody knows how long the zip is.
        Body::from_stream(stream::empty::<Result<Bytes, DfsError>>())
    } else {
        // Files may come in while the zip is sent.
        let wanted = folder.list_bytes().await? * 9 / 8 + GATEWAY_FREE_BYTES;
        if wanted > MOST {
            return Err(ErrorPage::too_many_files());
        }
        let permit = memory.content.try_take(wanted).or_else(|| memory.reserve.try_take(wanted));
        let permit = permit.ok_or_else(|| {
            telemetry::refused("memory");
            ErrorPage::busy()
        })?;
        if let Some(visitor) = visitor {
            visitor.count("zip").await?;
        }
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

impl Folder {
    fn all(&self) -> Listed {
        Listed::all(&self.client, &self.bucket, &self.prefix)
    }

    /// How a file is called in the zip. None: it is the mark of an empty folder, as some S3 tools make it.
    fn name_of(&self, names: &mut Names, info: &FileInfo) -> Option<String> {
        let path = key_of(&info.path).strip_prefix(self.prefix.as_str())?;
        let is_mark = info.size == 0 && (path.is_empty() || path.ends_with('/'));
        (!is_mark).then(|| names.next(path))
    }

    /// What the list at the end will need. Stops counting when that is too much.
    async fn list_bytes(&self) -> Result<u64, DfsError> {
        let (mut listed, mut names, mut bytes) = (self.all(), Names::of(&self.name), 0);
        while bytes <= MOST {
            let entries = listed.next().await?;
            if entries.is_empty() {
                break;
            }
            let found = files(entries).filter_map(|info| self.name_of(&mut names, &info));
            bytes += found.map(|name| Archive::bytes_in_list(&name)).sum::<u64>();
        }
        Ok(bytes)
    }

    async fn write(&self, most: u64, out: &mpsc::Sender<Bytes>) -> Result<(), DfsError> {
        let (mut listed, mut names, mut archive) = (self.all(), Names::of(&self.name), Archive::default());
        loop {
            let entries = listed.next().await?;
            if entries.is_empty() {
                break;
            }
            for info in files(entries) {
                let Some(name) = self.name_of(&mut names, &info) else { continue };
                if archive.list_bytes() + Archive::bytes_in_list(&name) > most {
                    let message = "too many files came into the folder meanwhile";
                    return Err(DfsError::new(ErrorCode::LimitExceeded, message));
                }
                self.write_file(&info.path, name, &mut archive, out).await?;
            }
        }
        let mut list = archive.finish();
        while !list.is_empty() {
            let part = list.split_to(list.len().min(GATEWAY_FREE_BYTES as usize));
            written::send(out, part).await?;
        }
        Ok(())
    }

    async fn write_file(
        &self,
        path: &str,
        name: String,
        archive: &mut Archive,
        out: &mpsc::Sender<Bytes>,
    ) -> Result<(), DfsError> {
        let mut content = match self.client.open_read(path, ReadRange::default()).await {
            Ok(content) => content,
            // It was deleted after it was listed, or a policy keeps it from the user who made the link.
            Err(error) if [ErrorCode::NotFound, ErrorCode::PermissionDenied].contains(&error.code) => {
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let (mut entry, head) = archive.begin(name, content.info.size, content.info.last_modified_ms());
        written::send(out, head).await?;
        while let Some(bytes) = content.next().await {
            for block in entry.blocks(bytes?) {
                written::send(out, block).await?;
            }
        }
        let cut = || DfsError::new(ErrorCode::Integrity, "a file is shorter than it was");
        written::send(out, archive.end(entry).ok_or_else(cut)?).await
    }
}

fn files(entries: Vec<Kind>) -> impl Iterator<Item = FileInfo> {
    entries.into_iter().filter_map(|kind| match kind {
        Kind::File(info) => Some(info),
        Kind::CommonPrefix(_) => None,
    })
}
