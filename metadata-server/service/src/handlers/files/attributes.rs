//! SetAttributes: mode, owner and mtime are entries of the sealed root, so the leader opens it, changes them and seals it again.

use std::collections::HashMap;

use chunk_format::root::{Root, open_root, seal_root};
use dfs_proto::attributes::{
    DIRECTORY, GID, MODE, MTIME, REGULAR_FILE, UID, is_symlink, parse_mode, parse_time,
};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, DfsPath, ErrorCode};
use metadata_core::apply::{RELEASE_0_11, require_level};
use metadata_core::authz::S3Action;
use metadata_core::query::{self, FileView};

use crate::handlers::uploads::transaction::check_metadata_bytes;
use crate::pipeline::session::{Session, deleted};
use crate::raft::StateView;

/// The longest `mtime` has 30.
const MAX_VALUE_BYTES: usize = 32;

impl Session {
    pub(crate) async fn set_attributes(
        &self,
        request: v1::SetAttributesRequest,
    ) -> Result<v1::SetAttributesResponse, DfsError> {
        let path: DfsPath = request.path.parse()?;
        check_all(&request.attributes, &path)?;
        let (_, view) = self.file_to_write(&path, S3Action::PutObject).await?;
        require_level(&view, RELEASE_0_11).map_err(|error| error.context("changing attributes in place"))?;
        if request.attributes.is_empty() {
            return Ok(v1::SetAttributesResponse { position: view.position().0, ..Default::default() });
        }
        // A repeated request gets its first response, also if the file is gone by now.
        let result = match self.first_result(&request.mutation)? {
            Some(result) => result,
            None => self.propose_attributes(&path, request).await?,
        };
        Ok(v1::SetAttributesResponse {
            file_id: result.file_id,
            version: result.version,
            position: result.position,
        })
    }

    async fn propose_attributes(
        &self,
        path: &DfsPath,
        request: v1::SetAttributesRequest,
    ) -> Result<v1::CommandResult, DfsError> {
        let viewer = self.viewer()?;
        let (found, view) = self
            .look_to_write(|view| query::find_by_path(view, viewer, path, None, S3Action::PutObject))
            .await?;
        let root = self.reseal(&view, &found, |root| set_all(root, &request.attributes))?;
        let command = v1::SetAttributes { root: Some(root), if_version: request.if_version };
        self.propose(&request.mutation, Kind::SetAttributes(command)).await
    }

    /// The root of a file that is current in `view`, after a change.
    pub(super) fn reseal(
        &self,
        view: &StateView,
        found: &FileView,
        change: impl FnOnce(&mut Root) -> Result<(), DfsError>,
    ) -> Result<v1::ResealedRoot, DfsError> {
        let row = found.row.as_ref().ok_or_else(|| deleted(found))?;
        let (key, bound) = self.version_key(view, row)?;
        let mut root = open_root(&key, &bound, &row.sealed_root)?;
        change(&mut root)?;
        let bucket = BucketId::from_slice(&found.bucket.bucket_id)?;
        Ok(v1::ResealedRoot {
            of: Some(query::system::opened_version(view, bucket, &found.file.key)?),
            sealed_root: seal_root(&key, &bound, &root, self.parts().keyring.entropy())?.into(),
            sealed_tags: None,
        })
    }
}

pub(super) fn check_all(attributes: &HashMap<String, String>, path: &DfsPath) -> Result<(), DfsError> {
    let is_folder = path.key.as_str().ends_with('/');
    attributes.iter().try_for_each(|(name, value)| check(name, value, is_folder))
}

pub(super) fn set_all(root: &mut Root, attributes: &HashMap<String, String>) -> Result<(), DfsError> {
    let was_link = root.user_metadata.get(MODE).is_some_and(|mode| is_symlink(mode));
    if attributes.get(MODE).is_some_and(|mode| is_symlink(mode) != was_link) {
        let message = "the type of a file cannot change in place: write the file again";
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("needs_new_version"));
    }
    root.user_metadata.extend(attributes.clone());
    check_metadata_bytes(&root.user_metadata)
}

fn check(name: &str, value: &str, is_folder: bool) -> Result<(), DfsError> {
    let invalid = |message: String| Err(DfsError::new(ErrorCode::InvalidArgument, message));
    let (is_valid, form) = match name {
        MODE if is_folder => {
            (parse_mode(value, DIRECTORY).is_some(), "that of a directory in octal, such as 40755")
        }
        MODE => (
            parse_mode(value, REGULAR_FILE).is_some() || is_symlink(value),
            "that of a file or symbolic link in octal, such as 100644",
        ),
        UID | GID => (value.parse::<u32>().is_ok(), "a number of 32 bits"),
        MTIME => (parse_time(value).is_some(), "seconds since 1970, such as 1798329600.5"),
        _ => {
            return invalid(
                "only mode, uid, gid and mtime can change in place: copy the file for other metadata".into(),
            );
        }
    };
    let is_plain =
        value.len() <= MAX_VALUE_BYTES && value.bytes().all(|byte| b"0123456789.-".contains(&byte));
    if is_valid && is_plain { Ok(()) } else { invalid(format!("{name} must be {form}")) }
}
