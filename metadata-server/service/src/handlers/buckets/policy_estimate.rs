//! What a change of a bucket's policy would take and give, and the refusal of an erasure code that the cluster cannot
//! carry out. Both come before anything moves.

use dfs_proto::v1;
use dfs_types::erasure::MIN_CODED_BYTES;
use dfs_types::limits::{CHUNK_BYTES_FIRST, MIB};
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::authz::Authorized;
use metadata_core::coding_obstacles::{Layout, NO_SPACE, TOO_FEW_NODES};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, NodeView};
use metadata_core::repair::room_for_decoding;
use metadata_core::stripes::best_spread;

use crate::pipeline::session::Session;

/// How many pieces a large file needs, and how many it has.
fn pieces(policy: &v1::Policy) -> (usize, usize) {
    policy.erasure().map_or((1, policy.target as usize), |code| (code.data_shards(), code.shards()))
}

fn on_disk(policy: &v1::Policy, bytes: u64) -> u64 {
    let (needed, all) = pieces(policy);
    (bytes / needed as u64).saturating_mul(all as u64)
}

impl Session {
    /// What `after` means for this bucket. None: it is new.
    ///
    /// # Errors
    /// `failed_precondition` below feature level 9 and if the code cannot be placed; `no_space` if the converted files would
    /// not fit, or the nodes are too full to convert a chunk.
    pub(super) fn estimate(
        &self,
        kv: &dyn KvRead,
        bucket: Option<&Authorized<v1::BucketRow>>,
        after: v1::Policy,
    ) -> Result<v1::PolicyEstimate, DfsError> {
        let mut nodes = query::nodes_in_cluster(kv)?;
        let stored: u64 = nodes.iter().map(|node| node.incarnation.bytes).sum();
        nodes.retain(|node| node.row.state() != v1::NodeState::Draining);
        let domains = || nodes.iter().map(|node| node.row.domain.as_str());
        let mut warnings = Vec::new();
        if let Some(code) = after.erasure() {
            require_level(kv, RELEASE_0_9)?;
            warnings.extend(code.warning(nodes.len()));
        }
        let before = bucket.and_then(|bucket| bucket.policy).unwrap_or(after);
        let bytes = bucket.map_or(Ok(0), |bucket| bytes_of(kv, bucket))?;
        // Duplicates are stored once, so the bucket may count more than all disks have.
        let (needed, all) = pieces(&before);
        let bytes = bytes.min((stored / all.max(1) as u64).saturating_mul(needed as u64));
        let (bytes_now, bytes_after) = (on_disk(&before, bytes), on_disk(&after, bytes));
        let converts = before.erasure() != after.erasure() && bytes >= MIN_CODED_BYTES;
        // One code becomes another by way of copies.
        let decoding = before
            .erasure()
            .filter(|_| converts)
            .map(|_| Layout::Replicas { copies: before.target.min(after.target), domains: 1 });
        let coding_nodes = self.replicas().coding_nodes(kv)?;
        for layout in after.erasure().map(Layout::Stripe).into_iter().chain(decoding) {
            let Some(found) = layout.obstacle(CHUNK_BYTES_FIRST, &coding_nodes) else { continue };
            let text = format!("{}: {}", found.message, found.remedy);
            match found.code.as_str() {
                TOO_FEW_NODES => return Err(DfsError::new(ErrorCode::FailedPrecondition, text)),
                NO_SPACE if converts => return Err(DfsError::new(ErrorCode::NoSpace, text)),
                _ => warnings.push(text),
            }
        }
        if before.erasure() != after.erasure() {
            self.must_have_room(&nodes, bytes_after.saturating_sub(bytes_now))?;
        }
        let (needed, all) = pieces(&after);
        let placed = all.min(nodes.len());
        Ok(v1::PolicyEstimate {
            policy: Some(after),
            bytes_now,
            bytes_after,
            nodes_may_fail: placed.saturating_sub(needed) as u32,
            domains_may_fail: best_spread(needed, placed, domains()).saturating_sub(1),
            warnings,
        })
    }

    fn must_have_room(&self, nodes: &[NodeView], growth: u64) -> Result<(), DfsError> {
        let mut room = 0;
        for node in nodes {
            let life = self.parts().registry.life(&NodeId::new(node.row.node_id.as_str())?);
            room += life.map_or(0, |life| room_for_decoding(life.free, life.used));
        }
        if growth <= room {
            return Ok(());
        }
        let message = format!(
            "the converted files need about {} MiB more, and {} MiB are free before the nodes are 90 % full: add chunk \
             servers, delete files, or choose a policy that takes less space",
            growth.div_ceil(MIB),
            room / MIB
        );
        Err(DfsError::new(ErrorCode::NoSpace, message))
    }
}

/// Of all versions that the bucket has or keeps. What compression saves is known only of the former.
fn bytes_of(kv: &dyn KvRead, bucket: &Authorized<v1::BucketRow>) -> Result<u64, DfsError> {
    let usage = query::bucket_usage(kv, bucket.id()?)?.unwrap_or_default();
    let content: u64 = [usage.stored, usage.kept].into_iter().flatten().map(|amount| amount.bytes).sum();
    Ok(content.saturating_sub(usage.saved_bytes))
}
