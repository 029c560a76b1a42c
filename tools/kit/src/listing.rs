//! The files below a directory in the cluster, for commands that work on each of them.

use dfs_client::{Client, Listing, v1};
use futures::{Stream, TryStreamExt};

use super::address::Address;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    Hidden,
    Included,
}

/// In the order of their keys, each with its key relative to the directory.
pub fn files_under(
    client: &Client,
    directory: &Address,
    deleted: Deleted,
) -> impl Stream<Item = dfs_client::Result<(String, v1::FileInfo)>> + use<> {
    let mut listing = Listing::under(&directory.bucket, directory.prefix());
    listing.include_deleted = deleted == Deleted::Included;
    let folder = directory.folder();
    client.list_all(listing).try_filter_map(move |entry| {
        std::future::ready(Ok(match entry.kind {
            Some(v1::list_entry::Kind::File(info)) => {
                info.path.strip_prefix(&folder).map(str::to_owned).map(|rest| (rest, info))
            }
            _ => None,
        }))
    })
}
