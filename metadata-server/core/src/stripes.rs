//! How many failures the shards of a chunk survive, where they may go, and when a chunk can do without one of its forms.
//! Apply, the planners and the reports all count with these functions.
//!
//! Redundancy is given in copies: a stripe counts as so many as it takes failures to lose it. With s shards on s nodes that
//! is s - k + 1.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::{ErasureCode, NodeId};

use crate::placement::{Candidate, place_healthy};
use crate::query::{ChunkView, CopyView, StripeView};
use crate::rows::ChunkKey;
use crate::spread::Spread;

/// How a chunk is kept. While it is converted it has both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    Replicas,
    Stripe,
}

/// How many nodes or domains must fail, the worst ones first, until fewer than `needed` pieces are left. `pieces` says for
/// each where its copies are. A piece with several copies counts at one of them, so the result is never too high.
pub fn failures_to_lose<L: Ord>(needed: usize, pieces: impl Iterator<Item = Vec<L>>) -> u32 {
    let mut pieces: Vec<Vec<L>> = pieces.collect();
    pieces.sort_by_key(Vec::len);
    let mut loads = BTreeMap::<L, usize>::new();
    for places in pieces {
        if let Some(lightest) = places.into_iter().min_by_key(|place| loads.get(place).copied()) {
            *loads.entry(lightest).or_default() += 1;
        }
    }
    let mut loads: Vec<usize> = loads.into_values().collect();
    loads.sort_unstable();
    let mut failures = 0;
    while loads.iter().sum::<usize>() >= needed && loads.pop().is_some() {
        failures += 1;
    }
    failures
}

/// How many domains must fail to lose pieces that are spread as evenly as these nodes allow, one on each. `domains` has the
/// domain of each node. 0: there are fewer nodes than pieces.
pub fn best_spread<'a>(needed: usize, pieces: usize, domains: impl Iterator<Item = &'a str>) -> u32 {
    let mut seen = BTreeMap::<&str, usize>::new();
    let turn = |domain| (*seen.entry(domain).and_modify(|turn| *turn += 1).or_default(), domain);
    let mut turns: Vec<(usize, &str)> = domains.map(turn).collect();
    turns.sort_unstable();
    turns
        .get(..pieces)
        .map_or(0, |taken| failures_to_lose(needed, taken.iter().map(|(_, domain)| vec![*domain])))
}

/// The spread that a new stripe needs: it must survive any one domain, unless the cluster has only one.
fn least_spread(domains_in_cluster: usize) -> u32 {
    domains_in_cluster.clamp(1, 2) as u32
}

/// Whether nodes in these domains can take a whole stripe.
pub fn fits<'a>(
    code: ErasureCode,
    domains: impl Iterator<Item = &'a str>,
    domains_in_cluster: usize,
) -> bool {
    best_spread(code.data_shards(), code.shards(), domains) >= least_spread(domains_in_cluster)
}

/// One node for each shard. None if the candidates cannot take a stripe that is spread enough.
pub fn place_stripe(
    code: ErasureCode,
    candidates: &[Candidate],
    exclude: &BTreeSet<NodeId>,
    domains_in_cluster: usize,
    seed: &[u8],
) -> Option<Vec<NodeId>> {
    place_healthy_stripe(code, candidates, exclude, &BTreeSet::new(), domains_in_cluster, seed)
}

/// The same with as few `degraded` nodes as the spread allows.
pub fn place_healthy_stripe(
    code: ErasureCode,
    candidates: &[Candidate],
    exclude: &BTreeSet<NodeId>,
    degraded: &BTreeSet<NodeId>,
    domains_in_cluster: usize,
    seed: &[u8],
) -> Option<Vec<NodeId>> {
    let nodes = place_healthy(candidates, code.shards(), exclude, &Spread::default(), degraded, seed);
    let chosen = candidates.iter().filter(|candidate| nodes.contains(&candidate.node));
    fits(code, chosen.map(|candidate| candidate.domain.as_str()), domains_in_cluster).then_some(nodes)
}

/// An upper bound of the length of a shard: its rows, and a trailer of less than one row.
pub fn shard_bytes(code: ErasureCode, sealed_length: u64) -> u64 {
    sealed_length.div_ceil(code.data_shards() as u64) + 2 * dfs_types::limits::FRAME_BYTES as u64
}

impl StripeView {
    /// Every copy of every shard, with the shard's key.
    pub fn pieces(&self) -> impl Iterator<Item = (ChunkKey, &CopyView)> {
        self.shards.iter().flat_map(|shard| shard.copies.iter().map(|copy| (shard.key, copy)))
    }

    /// How many nodes must fail to lose the chunk, if only the copies count that `keep` takes.
    pub fn copies_where(&self, keep: impl Fn(ChunkKey, &CopyView) -> bool) -> u32 {
        self.failures(keep, |copy| copy.holder.number)
    }

    /// The same for failure domains.
    pub fn domains_where(&self, keep: impl Fn(ChunkKey, &CopyView) -> bool) -> u32 {
        self.failures(keep, |copy| copy.holder.domain.as_str())
    }

    fn failures<'a, L: Ord>(
        &'a self,
        keep: impl Fn(ChunkKey, &CopyView) -> bool,
        label: impl Fn(&'a CopyView) -> L,
    ) -> u32 {
        let places = self
            .shards
            .iter()
            .map(|shard| shard.copies.iter().filter(|copy| keep(shard.key, copy)).map(&label).collect());
        failures_to_lose(self.code.data_shards(), places)
    }

    /// Whether every shard is on a node of its own, and the stripe is spread as a new one must be.
    pub fn is_sound(&self, domains_in_cluster: usize, keep: impl Fn(ChunkKey, &CopyView) -> bool) -> bool {
        self.copies_where(&keep) as usize > self.code.parity_shards()
            && self.domains_where(&keep) >= least_spread(domains_in_cluster)
    }
}

impl ChunkView {
    /// Its shards. None for a chunk that has only replicas, and for a shard.
    pub fn own_stripe(&self) -> Option<&StripeView> {
        self.stripe.as_deref().filter(|stripe| stripe.chunk == self.key)
    }

    /// For a shard: the stripe of which it is a part.
    pub fn parent_stripe(&self) -> Option<&StripeView> {
        self.stripe.as_deref().filter(|stripe| stripe.chunk != self.key)
    }

    /// Every replica and every copy of a shard, with the key under which its node has it.
    pub fn pieces(&self) -> impl Iterator<Item = (ChunkKey, &CopyView)> {
        let replicas = self.copies.iter().map(|copy| (self.key, copy));
        replicas.chain(self.own_stripe().into_iter().flat_map(StripeView::pieces))
    }

    /// Forgets the replicas and the copies of shards that `keep` does not take. `present` stays as it is.
    pub fn retain_pieces(&mut self, keep: impl Fn(&CopyView) -> bool) {
        self.copies.retain(&keep);
        self.stripe
            .iter_mut()
            .flat_map(|stripe| &mut stripe.shards)
            .for_each(|shard| shard.copies.retain(&keep));
    }

    /// How many copies the better of its forms counts as, if only the pieces count that `keep` takes.
    pub fn copies_where(&self, keep: impl Fn(ChunkKey, &CopyView) -> bool) -> u32 {
        let replicas = self.copies.iter().filter(|copy| keep(self.key, copy)).count() as u32;
        replicas.max(self.own_stripe().map_or(0, |stripe| stripe.copies_where(&keep)))
    }

    /// How many more copies it would count as with those on nodes that drain.
    pub fn leaving(&self) -> u32 {
        self.copies_where(|_, copy| copy.is_usable()).saturating_sub(self.present)
    }

    /// Each of its shards, as a query for the shard's key gives it.
    pub fn shard_views(&self) -> impl Iterator<Item = ChunkView> {
        self.own_stripe().into_iter().flat_map(|stripe| &stripe.shards).map(|shard| ChunkView {
            key: shard.key,
            sealed_length: shard.sealed_length,
            wanted: self.wanted.min(1),
            present: shard.copies.iter().filter(|copy| copy.counts()).count() as u32,
            trash_since: self.trash_since,
            copies: shard.copies.clone(),
            erasure: None,
            stripe: self.stripe.clone(),
        })
    }

    /// For a shard: the copies of the other shards of its stripe.
    pub fn sibling_copies(&self) -> impl Iterator<Item = &CopyView> {
        let pieces = self.parent_stripe().into_iter().flat_map(StripeView::pieces);
        pieces.filter(|(key, _)| *key != self.key).map(|(_, copy)| copy)
    }

    /// For a shard: whether its stripe survives as many nodes, domains and zones without the copy on this incarnation.
    pub fn stripe_can_spare(&self, number: u32) -> bool {
        let Some(stripe) = self.parent_stripe().filter(|_| self.wanted > 0) else { return true };
        let all = |_, copy: &CopyView| copy.counts();
        let others = |key, copy: &CopyView| copy.counts() && (key, copy.holder.number) != (self.key, number);
        stripe.copies_where(others) >= stripe.copies_where(all)
            && stripe.domains_where(others) >= stripe.domains_where(all)
            && stripe.failures(others, |copy| &copy.holder.zone)
                >= stripe.failures(all, |copy| &copy.holder.zone)
    }

    /// How many replicas, in how many domains, must exist before its stripe goes: what its references want, but no more
    /// than the stripe gave. Repair makes the rest.
    pub fn replicas_to_replace_stripe(&self, domains_in_cluster: usize) -> (u32, u32) {
        let Some(stripe) = self.own_stripe() else { return (0, 0) };
        let copies = self.wanted.min(stripe.code.parity_shards() as u32 + 1);
        let spread = stripe.domains_where(|_, copy| copy.counts()).min(domains_in_cluster as u32);
        (copies, spread.min(copies))
    }

    /// Whether a chunk that has both forms can lose this one, if only the pieces count that `keep` takes.
    pub fn can_spare(
        &self,
        form: Form,
        domains_in_cluster: usize,
        keep: impl Fn(ChunkKey, &CopyView) -> bool,
    ) -> bool {
        let Some(stripe) = self.own_stripe().filter(|_| self.wanted > 0) else { return false };
        match form {
            Form::Replicas => self.erasure == Some(stripe.code) && stripe.is_sound(domains_in_cluster, keep),
            Form::Stripe => {
                let kept = || self.copies.iter().filter(|copy| keep(self.key, copy));
                let domains: BTreeSet<&str> = kept().map(|copy| copy.holder.domain.as_str()).collect();
                let (copies, spread) = self.replicas_to_replace_stripe(domains_in_cluster);
                kept().count() >= copies as usize && domains.len() >= spread as usize
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lose(needed: usize, pieces: &[&str]) -> u32 {
        failures_to_lose(needed, pieces.iter().map(|places| places.chars().collect()))
    }

    #[test]
    fn a_stripe_counts_as_the_failures_that_lose_it() {
        assert_eq!(lose(4, &["a", "b", "c", "d", "e", "f"]), 3);
        assert_eq!(lose(4, &["a", "b", "c", "d", "", ""]), 1);
        assert_eq!(lose(4, &["a", "b", "c", "", "", ""]), 0);
        assert_eq!(lose(4, &["a", "a", "c", "d", "e", "f"]), 2, "two shards fail together");
        assert_eq!(lose(4, &["a", "ab", "c", "d", "e", "f"]), 3, "the second one has been moved");
        assert_eq!(lose(4, &["abcdef", "", "", "", "", ""]), 0, "copies of one shard are not added up");
        assert_eq!(lose(1, &["a", "b", "c"]), 3, "replicas");
    }

    #[test]
    fn a_code_fits_if_any_one_domain_may_fail() {
        for (code, domains, in_cluster, fit) in [
            ("4+2", "a a b b c c", 3, true),
            ("4+2", "a b c d e", 5, false),
            ("4+2", "a a a b b b", 2, false),
            ("2+2", "a a a b b b", 2, true),
            ("4+2", "a a a a b c", 3, false),
            ("4+2", "a a a a a a", 1, true),
            ("4+2", "a a a a a a", 3, false),
        ] {
            assert_eq!(
                fits(code.parse().unwrap(), domains.split(' '), in_cluster),
                fit,
                "{code} on {domains}"
            );
        }
    }
}
