//! A file, or a folder with all that is below it, for `tar`. It is made while it is sent. `header` has the format.

mod header;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::limits::MIB;
use futures::{StreamExt as _, stream};
use http::header::{ACCEPT_RANGES, CONTENT_TYPE, ETAG};
use http::request::Parts;
use http::{Method, StatusCode};
use ipfs_content::{Reserved, entries};
use ipfs_format::Cid;
use server_kit::Problem;
use tokio::sync::mpsc;

use self::header::{BLOCK, Entry};
use super::part::{put, unchanged};
use super::source::{File, Source, Thing};
use crate::web::written;

/// What may have to be remembered of one folder: folders that were not looked into yet, and symbolic links.
const MOST_WAITING: u64 = 2 * MIB;

/// `name` is what the file or folder is called in the archive.
///
/// # Errors
/// If nobody has it, or it is neither a file nor a folder.
pub async fn answer(head: &Parts, source: Source, cid: Cid, name: String) -> Result<Response, Problem> {
    if let Thing::Other = source.open(&cid).await? {
        let problem = Problem::new(ErrorCode::InvalidArgument, "this is neither a file nor a folder");
        return Err(problem.with_status(StatusCode::NOT_ACCEPTABLE));
    }
    let etag = format!("W/\"{cid}.x-tar\"");
    if let Some(unchanged) = unchanged(&head.headers, &etag) {
        return Ok(unchanged);
    }
    let body = if head.method == Method::HEAD {
        // An empty body would get the length 0.
        Body::from_stream(stream::empty::<Result<Bytes, DfsError>>())
    } else {
        let for_waiting = Reserved::of(&source);
        let archive = Archive { source, folders: Vec::new(), links: Vec::new(), waiting: 0, for_waiting };
        written::body("tar", move |out| archive.write(name, cid, out))
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    put(headers, CONTENT_TYPE, "application/x-tar");
    put(headers, ETAG, &etag);
    put(headers, ACCEPT_RANGES, "none");
    Ok(response)
}

struct Archive {
    source: Source,
    /// Folders that still have to be looked into.
    folders: Vec<(String, Cid)>,
    /// Symbolic links, each with the path to which it leads. They come last. So nothing is written through them when
    /// somebody unpacks the archive, even if a folder has two entries with one name.
    links: Vec<(String, String)>,
    /// The bytes of both.
    waiting: u64,
    for_waiting: Reserved,
}

impl Archive {
    async fn write(mut self, name: String, cid: Cid, out: mpsc::Sender<Bytes>) -> Result<(), DfsError> {
        self.add(name, cid, &out).await?;
        while let Some((folder, cid)) = self.folders.pop() {
            self.waiting -= bytes_of(&folder);
            let mut found = entries(self.source.clone(), cid);
            while let Some(entry) = found.next().await {
                let entry = entry?;
                self.add(format!("{folder}/{}", entry.name), entry.cid, &out).await?;
            }
        }
        // The last one first: so a link in a folder comes before one that has the name of this folder.
        while let Some((name, path)) = self.links.pop() {
            written::send(&out, header::of(&name, Entry::Symlink(&path)).into()).await?;
        }
        written::send(&out, Bytes::from_static(&[0; 2 * BLOCK])).await
    }

    fn remember(&mut self, bytes: u64) -> Result<(), DfsError> {
        self.waiting += bytes;
        if self.waiting > MOST_WAITING {
            let message = "there are too many folders and symbolic links in this one";
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        self.for_waiting.resize(self.waiting)
    }

    async fn add(&mut self, name: String, cid: Cid, out: &mpsc::Sender<Bytes>) -> Result<(), DfsError> {
        match self.source.open(&cid).await? {
            Thing::File(file) => add_file(&name, &file, out).await,
            Thing::Folder => {
                written::send(out, header::of(&name, Entry::Folder).into()).await?;
                self.remember(bytes_of(&name))?;
                self.folders.push((name, cid));
                Ok(())
            }
            Thing::Symlink(path) if stays_inside(&name, &path) => {
                self.remember(bytes_of(&name) + path.len() as u64)?;
                self.links.push((name, path));
                Ok(())
            }
            // A link out of the folder is left out. It would lead to other files of the person who unpacks the archive.
            Thing::Symlink(_) => Ok(()),
            Thing::Other => {
                Err(DfsError::new(ErrorCode::InvalidArgument, "there is more than files in this folder"))
            }
        }
    }
}

/// What an entry takes that has to be remembered.
fn bytes_of(name: &str) -> u64 {
    (name.len() + size_of::<(String, Cid)>()) as u64
}

async fn add_file(name: &str, file: &File, out: &mpsc::Sender<Bytes>) -> Result<(), DfsError> {
    let size = file.size();
    written::send(out, header::of(name, Entry::File(size)).into()).await?;
    let (mut content, mut left) = (file.read(0..size).await?, size);
    while let Some(bytes) = content.next().await {
        let bytes = bytes?;
        left = left.checked_sub(bytes.len() as u64).ok_or_else(other_size)?;
        written::send(out, bytes).await?;
    }
    if left > 0 {
        return Err(other_size());
    }
    match header::padding(size) {
        0 => Ok(()),
        length => written::send(out, vec![0_u8; length].into()).await,
    }
}

fn other_size() -> DfsError {
    DfsError::new(ErrorCode::Integrity, "a file has another size than its first block says")
}

/// Whether a symbolic link with this name leads to something in the same archive. The first part of the name is the folder that
/// everything is in. The path may only go up at its beginning: behind a name it would go up from wherever another link leads.
fn stays_inside(name: &str, path: &str) -> bool {
    let folders = name.split('/').count().saturating_sub(2);
    let mut parts = path.split('/').filter(|part| !["", "."].contains(part));
    let up = parts.by_ref().take_while(|part| *part == "..").count();
    up <= folders && parts.all(|part| part != "..") && !path.starts_with('/') && !path.contains('\0')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_stay_in_the_archive() {
        for (name, path, want) in [
            ("root/a", "b", true),
            ("root/a", "./b/./c", true),
            // If `b` is a link to `.`, this is the folder in which `root` is.
            ("root/a", "b/..", false),
            ("root/x/a", "..\0", false),
            ("root/d/a", "../b", true),
            ("root/a", "../b", false),
            ("root/d/a", "../../b/c", false),
            ("root/a", "/etc/passwd", false),
            ("root", "a", true),
            ("root", "..", false),
        ] {
            assert_eq!(stays_inside(name, path), want, "{name} {path}");
        }
    }
}
