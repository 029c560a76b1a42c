//! What a folder answers: its page `index.html`, or a list of what is in it.

use axum::response::Response;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::limits::KIB;
use futures::{Stream, TryStreamExt as _};
use http::header::{CACHE_CONTROL, ETAG};
use http::request::Parts;
use ipfs_content::{entries, resolve};
use ipfs_format::uri::IpfsPath;
use ipfs_format::{Cid, Entry};

use super::address::Address;
use super::part::{put, unchanged};
use super::source::Source;
use crate::percent;
use crate::web::html::{self, Line};

pub const PAGE: &str = "index.html";
/// Entries that a list shows. Large folders have millions.
const MOST_SHOWN: usize = 1000;
/// What their names may take. A page has each name several times, and strangers choose how long names are.
const MOST_SHOWN_BYTES: usize = 128 * KIB as usize;
/// What the folder's own URL may take, which stands in each line.
const MOST_URL_BYTES: usize = 1024 * KIB as usize;
/// Lists may look different with a later version of this program, so caches keep them only for a while.
const FOR_A_WHILE: &str = "public, max-age=604800, stale-while-revalidate=2678400";
/// Goes up when the list of the same folder changes.
const LOOK: u32 = 1;

/// The page of the folder, if it has one. It may also be a folder with this name.
///
/// # Errors
/// If the folder cannot be read.
pub async fn page(source: &Source, folder: &Cid) -> Result<Option<Cid>, DfsError> {
    let path = IpfsPath { cid: *folder, path: vec![PAGE.to_owned()] };
    match resolve(source, &path).await {
        Ok(found) => Ok(Some(*found.cid())),
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A page with the names in the folder.
///
/// # Errors
/// If it cannot be read.
pub async fn list(
    head: &Parts,
    source: &Source,
    folder: &Cid,
    address: &Address,
) -> Result<Response, DfsError> {
    let etag = format!("\"DirIndex-{LOOK}_CID-{folder}\"");
    let mut response = if let Some(unchanged) = unchanged(&head.headers, &etag) {
        unchanged
    } else {
        let here = address.folder_url();
        let (found, has_more) = shown(entries(source.clone(), *folder), &here).await?;
        let line = |entry: Entry| Line {
            href: format!("{here}{}", percent::encode(&entry.name, true)),
            size: Some(entry.dag_size),
            name: entry.name,
        };
        let above = Line { name: "..".to_owned(), href: format!("{here}.."), size: None };
        let above = (!address.path.is_empty()).then_some(above);
        let lines: Vec<_> = above.into_iter().chain(found.into_iter().map(line)).collect();
        let more = if has_more {
            "\n<p>The folder has more files. Get all of them with <code>?format=tar</code>.</p>"
        } else {
            ""
        };
        let title = format!("Index of {}", percent::decode(&address.text).unwrap_or_default());
        html::page(&title, &format!("{}{more}", html::list(&lines)))
    };
    put(response.headers_mut(), ETAG, &etag);
    put(response.headers_mut(), CACHE_CONTROL, FOR_A_WHILE);
    Ok(response)
}

/// As many entries as a list shows, by name, and whether there are others. `url` is that of the folder.
async fn shown(
    mut all: impl Stream<Item = Result<Entry, DfsError>> + Unpin,
    url: &str,
) -> Result<(Vec<Entry>, bool), DfsError> {
    let (mut found, mut bytes, mut has_more) = (Vec::new(), 0, false);
    while let Some(entry) = all.try_next().await? {
        bytes += entry.name.len();
        has_more = found.len() == MOST_SHOWN
            || bytes > MOST_SHOWN_BYTES
            || found.len() * url.len() >= MOST_URL_BYTES;
        if has_more {
            break;
        }
        found.push(entry);
    }
    found.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok((found, has_more))
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use ipfs_format::parse_cid;

    use super::*;

    #[tokio::test]
    async fn a_list_has_a_bound() {
        let cid = parse_cid("bafkqaaa").unwrap();
        for (count, length, want) in [
            (3, 10, (3, false)),
            (MOST_SHOWN, 10, (MOST_SHOWN, false)),
            (MOST_SHOWN + 1, 10, (MOST_SHOWN, true)),
            (MOST_SHOWN, 4096, (MOST_SHOWN_BYTES / 4096, true)),
        ] {
            let names = (0..count).rev().map(|number| format!("{number:0length$}"));
            let all = names.map(|name| Ok(Entry { name, cid, dag_size: 0 }));
            let (found, has_more) = shown(stream::iter(all), "/").await.unwrap();
            assert_eq!((found.len(), has_more), want, "{count} names of {length} bytes");
            assert!(found.is_sorted_by_key(|entry| &entry.name));
        }
        // With a path of 48 KB a page had 48 MB.
        let all = stream::repeat_with(|| Ok(Entry { name: "a".to_owned(), cid, dag_size: 0 }));
        assert_eq!(shown(all, &"/".repeat(MOST_URL_BYTES / 16)).await.unwrap().0.len(), 16);
    }
}
