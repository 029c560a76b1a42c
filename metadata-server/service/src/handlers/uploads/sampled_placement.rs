//! Placement in a large cluster. To rank 1,000 nodes for each chunk would cost more than all the rest of a put, so a sample is
//! ranked first. Its result counts only if no choice among all nodes could spread the chunk better.

use std::collections::BTreeMap;

use dfs_types::{NodeId, PrincipalId};
use metadata_core::placement::{Candidate, nearly_full};
use metadata_core::spread::Spread;
use replica_manager::NodeTable;

use crate::pipeline::session::Session;

/// Up to so many nodes, all are ranked.
const MAX_UNSAMPLED_NODES: usize = 64;
const MIN_SAMPLE: usize = 32;
const SAMPLE_PER_PIECE: usize = 4;

/// The replicas or shards of one chunk that need nodes.
pub(super) struct PlacementRequest<'a> {
    pub pieces: usize,
    /// Of each piece.
    pub bytes: u64,
    pub user: PrincipalId,
    pub planned: &'a BTreeMap<NodeId, u64>,
    pub seed: &'a [u8],
}

impl Session {
    /// What `place` chooses among a sample of the healthy nodes. None: all nodes must be ranked.
    pub(super) fn place_in_sample(
        &self,
        table: &NodeTable,
        request: PlacementRequest<'_>,
        place: impl FnOnce(&[Candidate]) -> Option<Vec<NodeId>>,
    ) -> Option<Vec<NodeId>> {
        if table.node_count() <= MAX_UNSAMPLED_NODES {
            return None;
        }
        let PlacementRequest { pieces, bytes, user, planned, seed } = request;
        let degraded = self.parts().registry.degraded();
        let candidates: Vec<Candidate> = table
            .sample(MIN_SAMPLE.max(SAMPLE_PER_PIECE * pieces), seed)
            .filter_map(|at| self.candidate(at, user, bytes, planned))
            .filter(|candidate| !nearly_full(candidate) && !degraded.contains(&candidate.node))
            .collect();
        let nodes = place(&candidates).filter(|nodes| pieces > 0 && nodes.len() == pieces)?;
        let chosen = candidates.iter().filter(|candidate| nodes.contains(&candidate.node));
        let labels: Vec<_> = chosen.map(|one| (one.domain.as_str(), one.zone.as_str())).collect();
        is_even(&labels, table.widest_spread()).then_some(nodes)
    }
}

/// Whether pieces in these domains and zones use as many of each as they can, none has more than its share, and no domain
/// has less.
fn is_even(labels: &[(&str, &str)], widest: &Spread) -> bool {
    let spread = Spread::of(labels.iter().copied());
    let share = |among: usize| labels.len().div_ceil(among.max(1));
    let has_its_share = |(domain, zone): &(&str, &str)| {
        let (in_domain, in_zone) = spread.crowding(domain, zone);
        (labels.len() / widest.domains().max(1)..=share(widest.domains())).contains(&in_domain)
            && in_zone <= share(widest.zones())
    };
    spread.is_as_wide_as(widest, labels.len() as u32) && labels.iter().all(has_its_share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_counts_only_if_it_costs_no_domain_and_no_zone() {
        let (a, b, c, d) = (("a", "east"), ("b", "east"), ("c", "east"), ("d", "west"));
        assert!(is_even(&[a, b, c], &Spread::of([a, b, c])));
        assert!(is_even(&[a, b, d], &Spread::of([a, b, c, d])));
        assert!(is_even(&[a, a, b, b], &Spread::of([a, b])));
        assert!(!is_even(&[a, a, b], &Spread::of([a, b, c])), "a domain is left out");
        assert!(!is_even(&[a, b, c], &Spread::of([a, b, c, d])), "a zone is left out");
        assert!(!is_even(&[a, a, a, b], &Spread::of([a, b])), "one domain has too many");
        assert!(!is_even(&[a, a, a, b, b, b, c], &Spread::of([a, b, c])), "one domain has too few");
    }
}
