//! The files that ACLs, the policy or a share with everyone open to anonymous callers, for those who manage the bucket. It asks
//! `authorize` as such a caller, so it agrees with what a request gets.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::{CredentialId, DfsError, ErrorCode};

use super::list::cursor_behind;
use super::{ListParams, Listed, bucket_for, listing, system};
use crate::authz::{AccessRequest, Action, EVERYONE, OpenTags, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rules::forms;
use crate::rules::versions::file_of;

/// So many levels are searched for a folder that is public as a whole. Each costs one evaluation of the policy for each file.
const MAX_DEPTH: usize = 8;
/// A name that no policy has. If a file of this name would be public, the policy means all of the folder.
pub(crate) const ANY_NAME: char = '\u{1}';

#[derive(Debug, Default, PartialEq)]
pub struct PublicPage {
    /// An empty key, or one with a slash at its end, stands for all files below it.
    pub keys: Vec<String>,
    /// Empty: this is the last page.
    pub next_cursor: String,
}

/// Examines one page of a listing. A request that meets a condition of the policy, such as an address, can read more.
pub fn public_files(
    kv: &dyn KvRead,
    viewer: &Viewer,
    tags: Arc<impl OpenTags + 'static>,
    (bucket, folder): (&str, &str),
    recursive: bool,
    cursor: &str,
) -> Result<PublicPage, DfsError> {
    forms::folder(folder)?;
    if !bucket_for(kv, viewer, bucket, Action::Manage)?.has_access_row {
        return Ok(PublicPage::default());
    }
    let listing = listing(kv, viewer, bucket, folder, Action::List)?;
    let anonymous = match Viewer::load(kv, EVERYONE, CredentialId(EVERYONE.0)) {
        // An administrator has forbidden anonymous access.
        Err(error) if error.code == ErrorCode::PermissionDenied => return Ok(PublicPage::default()),
        anonymous => anonymous?.with_tags(tags),
    };
    let reads = |key: &str, version: Option<&v1::VersionRow>| -> Result<bool, DfsError> {
        let target = Target { version, ..Target::file(&listing.bucket, key) };
        Ok(authorize(kv, &anonymous, AccessRequest::Target(target, S3Action::GetObject))?.is_allowed())
    };
    let reads_all = |folder: &str| reads(&format!("{folder}{ANY_NAME}"), None);
    if reads_all(folder)? {
        return Ok(PublicPage { keys: vec![folder.to_owned()], next_cursor: String::new() });
    }

    let delimiter = if recursive { "" } else { "/" };
    let page = listing.files(kv, ListParams { delimiter, cursor, ..Default::default() })?;
    let mut keys = Vec::new();
    for entry in page.entries {
        let (key, head) = match entry {
            Listed::File { key, head } => (key, head),
            Listed::CommonPrefix { prefix: below, .. } => {
                keys.extend(reads_all(&below)?.then_some(below));
                continue;
            }
        };
        // The listing has an empty head for a row that cannot be read, and then nobody reads the file.
        let Ok(file) = file_of(&head) else { continue };
        if !reads(&key, system::version(kv, file, head.version)?.as_ref())? {
            continue;
        }
        for (slash, _) in key[folder.len()..].match_indices('/').take(MAX_DEPTH) {
            let below = &key[..=folder.len() + slash];
            if reads_all(below)? {
                keys.push(below.to_owned());
                return Ok(PublicPage { keys, next_cursor: cursor_behind(below) });
            }
        }
        // The public marker of a folder has no content, and would stand for the files below it.
        keys.extend((!key.ends_with('/')).then_some(key));
    }
    Ok(PublicPage { keys, next_cursor: page.next_cursor })
}
