//! The same content can be published at several paths, also by a pin. Its CID works as long as one of them is left, so
//! `dfsctl unpublish` looks for the others. The cluster shows only those that the user may list.

use std::collections::BTreeSet;

use dfs_client::Client;
use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use futures::{StreamExt as _, stream};
use ipfs_content::Cid;
use ipfs_format::digest_of;

use super::publications::all;
use super::published_cid;
use crate::{Output, format};

/// Calls at once.
const TOGETHER: usize = 16;
/// So many paths are printed one by one. The rest are only counted.
const MOST_PRINTED: usize = 20;

/// The roots of what is about to be unpublished. An error in the search must not keep anybody from unpublishing, so it is only
/// noted.
pub(super) struct Roots {
    digests: BTreeSet<Vec<u8>>,
    is_partial: bool,
}

/// Where they are still published.
pub(super) struct StillPublished {
    pub publications: Vec<PublicationInfo>,
    /// The search did not cover everything.
    pub is_partial: bool,
}

impl Roots {
    pub fn of(cid: &Cid) -> Self {
        Self { digests: digest_of(cid).iter().map(|digest| digest.to_vec()).collect(), is_partial: false }
    }

    /// Those of a file, or of a folder and of one page of what is in it.
    pub async fn at(client: &Client, path: &str) -> Self {
        let mut roots = Self { digests: BTreeSet::new(), is_partial: false };
        let folder = format!("{}/", path.trim_end_matches('/'));
        // The file has a list of its own, because many other names can stand between it and the folder.
        for prefix in BTreeSet::from([path, folder.as_str()]) {
            let request = ListPublicationsRequest { prefix: prefix.to_owned(), ..Default::default() };
            let Ok(page) = client.list_publications(request).await else {
                roots.is_partial = true;
                continue;
            };
            roots.is_partial |= prefix == folder && !page.next_page.is_empty();
            let is_meant = |found: &&PublicationInfo| found.path == path || found.path.starts_with(&folder);
            roots.digests.extend(page.publications.iter().filter(is_meant).map(|found| found.root.to_vec()));
        }
        roots
    }

    pub async fn search(self, client: &Client) -> StillPublished {
        let mut still = StillPublished { publications: Vec::new(), is_partial: self.is_partial };
        let ask =
            |root: Vec<u8>| all(client, ListPublicationsRequest { root: root.into(), ..Default::default() });
        let mut answers = stream::iter(self.digests).map(ask).buffered(TOGETHER);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(found) => still.publications.extend(found),
                Err(_) => still.is_partial = true,
            }
        }
        still.publications.retain(|found| !found.deleted && found.stored_bytes == found.data_bytes);
        still.publications.sort_by(|a, b| a.path.cmp(&b.path));
        still
    }
}

impl StillPublished {
    pub fn print(&self, output: Output) {
        for found in self.publications.iter().take(MOST_PRINTED) {
            let cid = published_cid(found).as_ref().map(Cid::to_string).unwrap_or_default();
            let path = format::printable(&format!("dfs:/{}", found.path));
            output.note(format!("{cid} is still published as {path}"));
        }
        if self.publications.len() > MOST_PRINTED {
            output.note(format!("there are {} more such paths", self.publications.len() - MOST_PRINTED));
        }
        if !self.publications.is_empty() {
            output.note("`dfsctl unpublish CID` ends a CID in all buckets that you manage");
        }
        if self.is_partial {
            output.note("the search for other paths with the same content was not complete: `dfsctl status CID` shows those of one CID");
        }
    }
}
