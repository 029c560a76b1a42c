//! Refuses an upload that the disks cannot take, before any of its content is sent. Every figure errs in favour of the upload,
//! because the plan of each chunk checks again.

use cluster_health::text;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::chunk_bytes_at;
use dfs_types::{BucketId, DfsError};
use metadata_core::apply::dry_run;
use metadata_core::query;
use replica_manager::NodeTable;

use crate::pipeline::session::Session;
use crate::raft::StateView;

impl Session {
    /// # Errors
    /// `no_space` if the announced size cannot be stored even with the fewest copies that a commit accepts.
    pub(super) fn must_fit(
        &self,
        view: &StateView,
        mutation: &Option<v1::Mutation>,
        bucket: &v1::BucketRow,
        begin: &v1::BeginUpload,
    ) -> Result<(), DfsError> {
        let size = begin.size.unwrap_or(begin.expected_size);
        if size == 0 || begin.multipart || begin.edit || bucket.compression() != v1::Compression::None {
            return Ok(());
        }
        let (table, policy) = (NodeTable::load(self.replicas(), view)?, begin.policy.unwrap_or_default());
        let min_ack = policy.min_ack.max(1) as usize;
        let mut free = Vec::new();
        for at in table.iter() {
            match self.parts().registry.life(&at.node).filter(|_| at.takes_chunks()) {
                Some(life) if life.heard.is_none() || life.index_rebuilding => return Ok(()),
                Some(life) if life.free > 0 || life.is_too_full_for(1) => {
                    free.push(life.free.saturating_add(life.reclaimable));
                }
                None if self.is_awaited(at) => return Ok(()),
                _ => {}
            }
            // So a large cluster looks at a few nodes only.
            if fits(size, &policy, &free) {
                return Ok(());
            }
        }
        // It may share all chunks of the version that it replaces.
        let replaced = query::system::head(view, BucketId::from_slice(&bucket.bucket_id)?, &begin.key)?;
        let new_bytes = size.saturating_sub(replaced.map_or(0, |head| head.size));
        if free.len() < min_ack || fits(new_bytes, &policy, &free) || self.answered(mutation)?.is_some() {
            return Ok(());
        }
        // A missing right or a quota comes first.
        if dry_run(view, view.position(), self.command(mutation, Kind::BeginUpload(begin.clone()))?).is_err()
        {
            return Ok(());
        }
        self.must_have_space(&table, min_ack, new_bytes.min(chunk_bytes_at(0)))?;
        let message = format!(
            "a file of {} does not fit with {}: the disks have {} free in all",
            text::size(size),
            text::redundancy(&policy),
            text::size(free.iter().fold(0, |sum: u64, bytes| sum.saturating_add(*bytes))),
        );
        Err(self.no_space(message, &table, min_ack, table.domains_in_cluster())?)
    }
}

/// Whether nodes with so much free space may take `size` bytes, as `min_ack` replicas or as shards.
fn fits(size: u64, policy: &v1::Policy, free: &[u64]) -> bool {
    let as_replicas = u128::from(size) * u128::from(policy.min_ack.max(1));
    let as_shards =
        policy.erasure().map(|code| u128::from(size) * code.shards() as u128 / code.data_shards() as u128);
    // No node holds a byte twice.
    let usable: u128 = free.iter().map(|bytes| u128::from(size.min(*bytes))).sum();
    usable >= as_replicas.min(as_shards.unwrap_or(as_replicas))
}

#[cfg(test)]
mod tests {
    use dfs_types::ErasureCode;

    use super::*;

    #[test]
    fn a_file_fits_if_its_cheapest_form_does() {
        let copies = v1::Policy { target: 3, min_ack: 2, ..Default::default() };
        assert!(fits(150, &copies, &[100, 100, 100]) && !fits(151, &copies, &[100, 100, 100]));
        assert!(fits(20, &copies, &[1000, 10, 10]) && !fits(21, &copies, &[1000, 10, 10]));
        let coded = v1::Policy { min_ack: 2, ..v1::Policy::coded(ErasureCode::new(2, 1).unwrap()) };
        assert!(fits(200, &coded, &[100, 100, 100]) && !fits(202, &coded, &[100, 100, 100]));
    }
}
