//! The names that a folder had. A rename leaves the trash, and with versioning the history, under the old name.

use dfs_proto::v1;
use dfs_types::DfsError;

use super::Listing;
use crate::authz::{AccessRequest, Authorized, Horizon, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rules::folder_shares;

const MAX_FORMER_NAMES: usize = 16;

impl Authorized<Listing> {
    /// The renames that have brought the listed folder to its name, newest first, each with the prefix that it had before in
    /// `from`. Names whose history the viewer does not see are left out.
    pub fn former_folders(
        &self,
        kv: &dyn KvRead,
        viewer: &Viewer,
    ) -> Result<Vec<v1::FormerNameRow>, DfsError> {
        let (mut name, mut found) = (self.prefix.clone(), Vec::<v1::FormerNameRow>::new());
        if !name.ends_with('/') {
            return Ok(found);
        }
        for (_, rename) in folder_shares::noted(kv, self.bucket_id)? {
            // What had the name before that was another folder.
            if name.starts_with(&rename.from) || found.len() == MAX_FORMER_NAMES {
                break;
            }
            let Some(rest) = name.strip_prefix(&rename.to) else { continue };
            name = format!("{}{rest}", rename.from);
            let (target, called) = (Target::file(&self.bucket, &name), S3Action::ListBucketVersions);
            if name != self.prefix
                && found.iter().all(|newer| newer.from != name)
                && authorize(kv, viewer, AccessRequest::Target(target, called))?.is_allowed()
                && let horizon = Horizon::of(kv, viewer, target, called)?
                && horizon.shows(rename.position)
                && !horizon.hides_trash()
            {
                found.push(v1::FormerNameRow { from: name.clone(), ..rename });
            }
        }
        Ok(found)
    }
}
