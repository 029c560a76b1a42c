//! The copies or the erasure code of new buckets that name no policy.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::apply::{RELEASE_0_12, require_level};
use metadata_core::{policy, query};

use crate::pipeline::session::{Session, cluster_row};

impl Session {
    pub(crate) async fn set_default_redundancy(
        &self,
        request: v1::SetDefaultRedundancyRequest,
    ) -> Result<v1::SetDefaultRedundancyResponse, DfsError> {
        let named = request.policy.filter(|given| !policy::is_unnamed(Some(given)));
        let wanted = named.map(|given| policy::complete(Some(&given), &policy::DEFAULT)).transpose()?;
        let view = self.view().await?;
        require_level(&view, RELEASE_0_12)?;
        let warnings = match wanted.filter(|wanted| wanted.erasure().is_some()) {
            None => Vec::new(),
            // A founding chooses its code before the first node registers, so that no bucket can come earlier.
            Some(_) if query::nodes_in_cluster(&view)?.is_empty() => {
                vec!["the cluster has no chunk server yet, so the code was not checked".to_owned()]
            }
            Some(coded) => self.estimate(&view, None, coded)?.warnings,
        };
        let kind = Kind::SetDefaultRedundancy(v1::SetDefaultRedundancy { policy: wanted });
        let position = self.propose(&request.mutation, kind).await?.position;
        let policy = Some(query::default_redundancy(&cluster_row(&self.local()?)?).policy);
        Ok(v1::SetDefaultRedundancyResponse { position, policy, warnings })
    }
}
