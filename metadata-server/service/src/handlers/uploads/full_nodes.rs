//! Plans on a cluster that is nearly full: tells it from one with too few nodes, and keeps the failure domains that a commit
//! demands.

use std::collections::BTreeSet;

use cluster_health::more_space::SpaceOptions;
use cluster_health::{Remedy, Setup, text};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId, Step};
use metadata_core::placement::{Candidate, place};
use metadata_core::query;
use replica_manager::{NodeAt, NodeTable};

use crate::pipeline::session::Session;

/// Full nodes that an error names.
const MAX_NAMED: usize = 16;

impl Session {
    /// Reservations do not count here: they end by themselves, and clients wait for that after `not_enough_nodes`.
    ///
    /// # Errors
    /// `no_space` if fewer than `needed` nodes or domains have space for the chunk, and the full ones would make up for that.
    pub(super) fn must_have_space(
        &self,
        table: &NodeTable,
        needed: usize,
        sealed_length: u64,
    ) -> Result<(), DfsError> {
        let (mut with_space, mut full) = (Vec::new(), Vec::new());
        for at in table.iter().filter(|at| at.takes_chunks()) {
            match self.parts().registry.life(&at.node) {
                Some(life) if life.is_too_full_for(sealed_length) => full.push(at),
                Some(life) if life.free >= sealed_length => with_space.push(at),
                _ => {}
            }
        }
        let domains =
            |nodes: &[&NodeAt]| nodes.iter().map(|at| &at.row.domain).collect::<BTreeSet<_>>().len();
        let all = [&with_space[..], &full[..]].concat();
        let (spread, found) = (needed.min(domains(&all)), domains(&with_space));
        let lack = if with_space.len() < needed && all.len() >= needed {
            format!("on {needed} nodes and finds it on {}", with_space.len())
        } else if with_space.len() >= needed && found < spread {
            format!("in {spread} failure domains and finds it in {found}")
        } else {
            return Ok(());
        };
        let named: Vec<_> = full.iter().take(MAX_NAMED).map(|at| at.node.as_str()).collect();
        let mut names = named.join(", ");
        if full.len() > MAX_NAMED {
            names += &format!(" and {} more", full.len() - MAX_NAMED);
        }
        let message = format!("a chunk of {sealed_length} bytes needs space {lack} (full: {names})");
        Err(self.no_space(message, table, needed, domains(&all))?)
    }

    /// The refusal with this cause, and with the ways out.
    pub(super) fn no_space(
        &self,
        mut message: String,
        table: &NodeTable,
        min_ack: usize,
        domains: usize,
    ) -> Result<DfsError, DfsError> {
        let garbage = query::counters(&self.local()?)?.trash_bytes;
        if garbage > 0 {
            message += &format!(
                ". Garbage collection is about to free {} for each copy, so a retry in a few minutes may succeed",
                text::size(garbage)
            );
        }
        let steps = self.ways_to_space(table, min_ack, domains)?;
        let wording = format!(
            "{} {}. Deleted files keep their space until the trash is purged",
            if garbage > 0 { ". Otherwise," } else { ":" },
            Setup::default().word(&steps)
        );
        Ok(DfsError::new(ErrorCode::NoSpace, message).with_remedy(wording, steps))
    }

    fn ways_to_space(
        &self,
        table: &NodeTable,
        min_ack: usize,
        domains: usize,
    ) -> Result<Vec<Step>, DfsError> {
        let default = query::default_redundancy(&query::cluster(&self.local()?)?.unwrap_or_default());
        let nodes = || table.iter().filter(|at| at.row.state() != v1::NodeState::Removed);
        let takes_writes = |at: &NodeAt| {
            self.parts()
                .registry
                .life(&at.node)
                .is_some_and(|life| life.disk_state != v1::DiskState::ReadOnly)
        };
        let options = SpaceOptions {
            default_policy: default.policy,
            is_default_chosen: default.is_chosen,
            highest_min_ack: min_ack as u32,
            nodes: nodes().count(),
            domains,
            are_all_sound: nodes().all(|at| at.takes_chunks() && takes_writes(at)),
        };
        // How a disk is added depends on the set-up, which only the status knows.
        Ok(options.steps(Remedy::AddDisk.step().worded("add a disk (`dfsctl cluster check` says how)")))
    }
}

/// Placement avoids a nearly full node even if copies then share a domain, but a commit demands `min_ack` domains. So this
/// exchanges nodes that share a domain for the best of other domains. False if that gives too few.
pub(super) fn spread_over_domains(
    nodes: &mut [NodeId],
    candidates: &[Candidate],
    min_ack: usize,
    exclude: &BTreeSet<NodeId>,
    seed: &[u8],
) -> bool {
    let domain_of = |node: &NodeId| candidates.iter().find(|one| one.node == *node).map(|one| &one.domain);
    loop {
        let domains: Vec<_> = nodes.iter().map(domain_of).collect();
        if domains.iter().collect::<BTreeSet<_>>().len() >= min_ack {
            return true;
        }
        let elsewhere: Vec<_> =
            candidates.iter().filter(|one| !domains.contains(&Some(&one.domain))).cloned().collect();
        let shared = (0..nodes.len()).rfind(|index| domains[..*index].contains(&domains[*index]));
        let (Some(shared), Some(other)) = (shared, place(&elsewhere, 1, exclude, seed).pop()) else {
            return false;
        };
        nodes[shared] = other;
    }
}

#[cfg(test)]
mod storable_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nearly_full_node_is_taken_if_a_commit_needs_its_domain() {
        let candidate = |name: &str, free| Candidate {
            node: NodeId::new(name).unwrap(),
            domain: name[..1].to_owned(),
            zone: String::new(),
            free,
            capacity: 1 << 40,
            device: 0,
        };
        let all = [("a1", 1 << 39), ("a2", 1 << 39), ("a3", 1 << 39), ("b1", 1 << 30)]
            .map(|(name, free)| candidate(name, free));
        let (none, b1) = (BTreeSet::new(), all[3].node.clone());
        let placed = place(&all, 3, &none, b"seed");
        assert!(!placed.contains(&b1));

        let mut nodes = placed.clone();
        assert!(spread_over_domains(&mut nodes, &all, 1, &none, b"seed"));
        assert!(!spread_over_domains(&mut nodes, &all, 2, &BTreeSet::from([b1.clone()]), b"seed"));
        assert_eq!(nodes, placed);
        assert!(spread_over_domains(&mut nodes, &all, 2, &none, b"seed"));
        assert_eq!(nodes, [placed[0].clone(), placed[1].clone(), b1]);
    }
}
