//! Changes the attributes of a file. [`attributes`](crate::attributes) has their form.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::DfsPath;

use crate::{Client, Result};

impl Client {
    /// Sets some of the metadata entries `mode`, `uid`, `gid` and `mtime` of the current version, in place. Its number, ETag, time,
    /// tags and ACL stay. It needs the right to write, and feature level 11. Without `attributes` it only checks these two.
    ///
    /// # Errors
    /// `not_found`; `version_mismatch`; `invalid_argument` for another entry or a malformed value; one for which
    /// [`needs_new_version`](crate::attributes::needs_new_version) is true.
    pub async fn set_attributes(
        &self,
        path: &str,
        attributes: &BTreeMap<String, String>,
        if_version: Option<u64>,
    ) -> Result<v1::SetAttributesResponse> {
        let path: DfsPath = path.parse()?;
        let build = |mutation| v1::SetAttributesRequest {
            mutation: Some(mutation),
            path: path.to_string(),
            attributes: attributes.clone().into_iter().collect(),
            if_version,
        };
        self.change(build).await
    }
}
