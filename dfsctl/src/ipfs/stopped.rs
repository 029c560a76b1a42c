//! The CIDs that a restore stops, or could bring back. Deleting a file stops its CIDs, and a restore publishes nothing by itself.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, ErrorCode};
use dfsctl_kit::interrupted::quoted;
use ipfs_content::Profile;

use super::published_cid;
use crate::{Output, format};

/// So many CIDs of folders are printed, and so many of files. The rest are only counted.
const MOST_PRINTED: usize = 20;
/// The newest publications of a folder above what is restored.
const OF_ONE_FOLDER: u32 = 16;

#[derive(Default)]
pub(crate) struct StoppedCids {
    /// Each with the version that has to be named, if that is not the restored one.
    files: Vec<(PublicationInfo, Option<u64>)>,
    /// Of the files that the restore itself deletes. One of them may be a restored file under a later name.
    deleted: Vec<PublicationInfo>,
    folders: Vec<PublicationInfo>,
    is_partial: bool,
}

impl StoppedCids {
    /// Comes before the restore, which ends these publications. `prefixes` are the paths that were named, and `versions` says which
    /// version each file gets, or None if it is deleted. An error does not hold up the restore.
    pub(crate) async fn find(
        client: &Client,
        prefixes: &[String],
        versions: &BTreeMap<String, Option<u64>>,
    ) -> Self {
        let (mut stopped, mut found) = (Self::default(), BTreeMap::new());
        for prefix in prefixes.iter().filter(|_| !versions.is_empty()) {
            match publications_around(client, prefix, versions).await {
                Ok(some) => found.extend(some.into_iter().map(|one| (one.publication, one))),
                // Who may not list a bucket learns nothing about its publications.
                Err(error) if error.code == ErrorCode::PermissionDenied || error.code.is_not_found() => {}
                Err(_) => stopped.is_partial = true,
            }
        }
        for one in found.into_values().rev().filter(|one| one.stored_bytes == one.data_bytes) {
            match versions.get(&one.path) {
                _ if one.folder => stopped.folders.push(one),
                Some(Some(restored)) if one.deleted => {
                    let other = (one.version != *restored).then_some(one.version);
                    stopped.files.push((one, other));
                }
                Some(None) if !one.deleted => stopped.deleted.push(one),
                _ => {}
            }
        }
        stopped
    }

    /// `changed` are the paths that have come back or were deleted.
    pub(crate) fn print(mut self, changed: &BTreeSet<&str>, output: Output) {
        self.deleted.retain(|file| changed.contains(file.path.as_str()));
        self.deleted.sort_by(|a, b| a.path.cmp(&b.path));
        self.files.retain(|(file, _)| changed.contains(file.path.as_str()));
        self.files.sort_by(|a, b| a.0.path.cmp(&b.0.path));
        let has_lost = |folder: &str| self.files.iter().any(|(file, _)| file.path.starts_with(folder));
        // A folder's files can have other names by now, so any of the deleted ones may be among them.
        let may_lose =
            |folder: &str| !self.deleted.is_empty() && changed.iter().any(|path| path.starts_with(folder));
        self.folders.retain(|folder| has_lost(&folder.path) || may_lose(&folder.path));
        let mut folders = BTreeSet::new();
        // Only the newest publication of a folder can have its present content.
        self.folders.retain(|folder| folders.insert((folder.path.clone(), folder.profile)));
        for folder in self.folders.iter().take(MOST_PRINTED) {
            let (cid, command) = (cid_of(folder), command(folder, None));
            let loss = match has_lost(&folder.path) {
                true => "lost files when they were deleted",
                false => "may lose files that this restore deletes",
            };
            output.note(format!(
                "the folder {cid} {loss}: `{command}` publishes all that it has now, under that CID if \
                 it has the same files"
            ));
        }
        for (file, version) in self.files.iter().take(MOST_PRINTED) {
            let (cid, command) = (cid_of(file), command(file, *version));
            output.note(format!("{cid} stopped when its file was deleted: `{command}` brings it back"));
        }
        for file in self.deleted.iter().take(MOST_PRINTED) {
            let (cid, path) = (cid_of(file), format::printable(&file.path));
            output.note(format!(
                "{cid} stops, because this restore deletes dfs:/{path}: publishing a file with the same content brings it back"
            ));
        }
        let counts = [self.folders.len(), self.files.len(), self.deleted.len()];
        let more: usize = counts.iter().map(|count| count.saturating_sub(MOST_PRINTED)).sum();
        if more > 0 {
            output.note(format!("{more} more CIDs stay stopped in the same way"));
        }
        if self.is_partial {
            output.warning(
                "cannot tell whether these files were published: `dfsctl ipfs publish` brings a CID back",
            );
        }
    }
}

/// The published folders at, below and above a path, and the publications of the files in `versions`.
async fn publications_around(
    client: &Client,
    path: &str,
    versions: &BTreeMap<String, Option<u64>>,
) -> dfs_client::Result<Vec<PublicationInfo>> {
    let request = |prefix: &str| ListPublicationsRequest { prefix: prefix.to_owned(), ..Default::default() };
    let mut found = client.all_publications(request(path)).await?;
    found.retain(|one| one.folder || versions.contains_key(&one.path));
    if found.is_empty() {
        return Ok(found);
    }
    for (slash, _) in path.trim_end_matches('/').match_indices('/').skip(1) {
        let above = ListPublicationsRequest { limit: OF_ONE_FOLDER, ..request(&path[..=slash]) };
        // A grant may cover only the folder that was named.
        let page = client.list_publications(above).await.unwrap_or_default();
        found.extend(page.publications.into_iter().filter(|one| one.folder));
    }
    Ok(found)
}

fn cid_of(publication: &PublicationInfo) -> String {
    published_cid(publication).map(|cid| cid.to_string()).unwrap_or_default()
}

fn command(publication: &PublicationInfo, version: Option<u64>) -> String {
    let profile = Profile::from_number(publication.profile).filter(|profile| *profile != Profile::default());
    let profile = profile.map(|profile| format!("--profile {} ", profile.name())).unwrap_or_default();
    // Either option spares the CIDs that the other commands bring back.
    let version = version.map_or_else(|| "--keep-old ".to_owned(), |version| format!("--version {version} "));
    let path = format::printable(&quoted(&format!("dfs:/{}", publication.path)));
    format!("dfsctl ipfs publish {profile}{version}{path}")
}
