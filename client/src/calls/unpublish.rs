//! Ends publications, and finds what keeps their content public. The same content can be published at several paths, also by a
//! pin, and its CID works as long as one of them is left.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::ErrorCode;
use futures::{StreamExt as _, stream};

use crate::{Client, Result};

const CONCURRENT_SEARCHES: usize = 16;
/// Of the publications because of which files of an ended folder stay published.
const MAX_REMAINING: usize = 256;

/// Where some content is still published, as far as the caller may list.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct StillPublished {
    /// In the order of their paths.
    pub publications: Vec<v1::PublicationInfo>,
    /// The search did not cover everything.
    pub is_partial: bool,
    /// The server is older, and has left the files of an ended folder published, except for those below a path that was named.
    pub has_left_files: bool,
}

impl Client {
    /// Ends the publications of a file in all its versions, or of a folder; with `below` also of all that is in the folder.
    /// Returns how many have ended, and the other paths with the same content. That search covers one page of a folder, and its
    /// errors only make it partial, because they must not keep anybody from unpublishing.
    pub async fn unpublish_path(&self, path: &str, below: bool) -> Result<(u64, StillPublished)> {
        let (roots, is_cut) = self.published_roots(path, below).await;
        let request = v1::UnpublishRequest { path: path.to_owned(), below, ..Default::default() };
        let (ended, mut still) = self.unpublish_and_search(request, roots).await?;
        still.is_partial |= is_cut;
        Ok((ended, still))
    }

    /// Ends the publications with this root that the caller may end. A folder takes the files along that its blocks name, unless
    /// they were published by themselves or another folder names them. Returns how many have ended, and some of those others.
    pub async fn unpublish_root(&self, root: &[u8]) -> Result<(u64, StillPublished)> {
        let request = v1::UnpublishRequest { root: root.to_vec().into(), ..Default::default() };
        self.unpublish_and_search(request, [root.to_vec()].into()).await
    }

    /// Ends the earlier publications of the path of `new`, so that their CIDs no longer serve the replaced content. Returns those
    /// whose CIDs have stopped here, as far as the caller may list them.
    pub async fn unpublish_replaced(&self, new: &v1::PublicationInfo) -> Result<Vec<v1::PublicationInfo>> {
        let mut request = v1::UnpublishRequest { replaced_by: new.publication, ..Default::default() };
        let mut replaced = BTreeMap::new();
        loop {
            let done = self.unpublish(request.clone()).await?;
            let others = done.replaced.into_iter().filter(|old| old.root != new.root);
            replaced.extend(others.map(|old| (old.root.clone(), old)));
            if !done.more {
                return Ok(replaced.into_values().collect());
            }
            request.after = done.searched_to;
        }
    }

    async fn unpublish_and_search(
        &self,
        request: v1::UnpublishRequest,
        mut roots: BTreeSet<Vec<u8>>,
    ) -> Result<(u64, StillPublished)> {
        let (mut remaining, mut has_left_files) = (BTreeSet::new(), false);
        let note = |done: v1::UnpublishResponse| {
            has_left_files |= !done.follows_blocks;
            let room = MAX_REMAINING.saturating_sub(remaining.len());
            remaining.extend(done.remaining.iter().take(room).map(|found| found.root.to_vec()));
        };
        let ended = self.unpublish_each(request, note).await?;
        // A later call may have ended what an earlier one has spared, so they are looked up again.
        roots.append(&mut remaining);
        Ok((ended, StillPublished { has_left_files, ..self.still_published(roots).await }))
    }

    /// Repeats [`unpublish`](Self::unpublish) until nothing is left, and returns how many publications have ended.
    pub async fn unpublish_all(&self, request: v1::UnpublishRequest) -> Result<u64> {
        self.unpublish_each(request, drop).await
    }

    async fn unpublish_each(
        &self,
        mut request: v1::UnpublishRequest,
        mut note: impl FnMut(v1::UnpublishResponse),
    ) -> Result<u64> {
        let mut ended = 0;
        loop {
            let done = match self.unpublish(request.clone()).await {
                Err(error) if error.code == ErrorCode::NotFound => return Ok(ended),
                done => done?,
            };
            let more = done.more;
            (ended, request.after) = (ended + done.count, done.searched_to);
            note(done);
            if !more {
                return Ok(ended);
            }
        }
    }

    /// The readable publications that have one of these roots.
    pub async fn still_published(&self, roots: BTreeSet<Vec<u8>>) -> StillPublished {
        let mut still = StillPublished::default();
        let search = |root: Vec<u8>| {
            self.all_publications(v1::ListPublicationsRequest {
                root: root.into(),
                follow_renames: true,
                ..Default::default()
            })
        };
        let mut responses = stream::iter(roots).map(search).buffered(CONCURRENT_SEARCHES);
        while let Some(response) = responses.next().await {
            match response {
                Ok(found) => still.publications.extend(found),
                // The other calls could each take as long to fail.
                Err(_) => {
                    still.is_partial = true;
                    break;
                }
            }
        }
        still.publications.retain(|found| !found.deleted && found.stored_bytes == found.data_bytes);
        still.publications.sort_by(|a, b| a.path.cmp(&b.path));
        still
    }

    /// Also returns whether some may be missing.
    async fn published_roots(&self, path: &str, below: bool) -> (BTreeSet<Vec<u8>>, bool) {
        let (mut roots, mut is_cut) = (BTreeSet::new(), false);
        let folder = below.then(|| format!("{}/", path.trim_end_matches('/')));
        // The file has a list of its own, because many other names can stand between it and the folder.
        let prefixes: BTreeSet<String> = [path.to_owned()].into_iter().chain(folder.clone()).collect();
        for prefix in prefixes {
            let is_folder = Some(&prefix) == folder.as_ref();
            let request = v1::ListPublicationsRequest { prefix, ..Default::default() };
            let Ok(page) = self.list_publications(request).await else {
                is_cut = true;
                continue;
            };
            let meant = page.publications.iter().filter(|found| is_folder || found.path == path);
            let meant: Vec<Vec<u8>> = meant.map(|found| found.root.to_vec()).collect();
            // A file comes before the longer names that begin like it.
            is_cut |= !page.next_page.is_empty() && meant.len() == page.publications.len();
            roots.extend(meant);
        }
        (roots, is_cut)
    }
}
