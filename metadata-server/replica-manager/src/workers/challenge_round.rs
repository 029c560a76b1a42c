//! One round of challenges to one node, made page by page during the walk over its inventory.
//!
//! A trusted node is challenged for a uniform sample of the copies that the state lists on it. A distrusted one is challenged
//! for all of them, and those that fail count as absent. So the walk holds or strikes them off like any other loss.
//!
//! Only a node that denies a fault becomes distrusted. Faults that it admits are repaired, however many they are.

use dfs_types::{DfsError, ErrorCode};
use futures::future::try_join_all;
use metadata_core::inventory::{Compared, ListedCopy};
use metadata_core::query::{self, NodeView};
use metadata_core::rows::ChunkKey;

use super::confirm::doubt;
use crate::challenge::{ChallengeExtent, ChallengeOutcome};
use crate::probe::ProbeOutcome;
use crate::{NodeAt, ReplicaManager};

/// The expected size of a sample. It misses a loss of 1 % with a probability of at most e^-4.6, which is 1 %.
const SAMPLES: u64 = 460;
const CHALLENGES_AT_ONCE: usize = 4;
/// A sample with so many faults stands for many more, which the scrub may not reach for days.
const FAULTS_TO_WIDEN: u64 = 2;
/// A round ends after so many, so that a node that hangs does not hold up its inventory.
const MAX_UNANSWERED: u64 = 32;

/// When rounds are due, and the randomness from which one leader draws them.
#[derive(Clone, Copy)]
pub(super) struct ChallengeSchedule {
    interval_ms: u64,
    secret: [u8; 16],
}

impl ChallengeSchedule {
    pub fn new(interval_ms: u64, secret: [u8; 16]) -> Self {
        Self { interval_ms, secret }
    }

    pub fn is_due(&self, proved_ms: u64, cluster_ms: u64) -> bool {
        self.interval_ms > 0 && cluster_ms >= proved_ms.saturating_add(self.interval_ms)
    }

    /// The draws stay the same until a round is recorded. So a node gains no new sample by keeping silent, and the walk after
    /// an operator's confirmation finds the loss that was confirmed.
    pub fn round(&self, node: &NodeView, cluster_ms: u64) -> Option<ChallengeRound> {
        let row = &node.row;
        let seed = blake3::hash(&[&self.secret[..], &row.incarnation, &row.proved_ms.to_le_bytes()].concat());
        let population = if row.distrusted { 0 } else { node.incarnation.chunks };
        (row.distrusted || self.is_due(row.proved_ms, cluster_ms)).then(|| ChallengeRound {
            seed: seed.into(),
            population,
            ..Default::default()
        })
    }
}

#[derive(Default)]
pub(super) struct ChallengeRound {
    seed: [u8; 32],
    /// Each copy is drawn with a probability of `SAMPLES / population`.
    population: u64,
    /// Faults that the node has admitted, and that its inventory did not show.
    admitted: u64,
    pub unanswered: u64,
    /// This round has made the node distrusted.
    pub has_convicted: bool,
}

impl ChallengeRound {
    /// What to challenge of this copy, if it is in the sample.
    fn draw(&self, key: ChunkKey) -> Option<ChallengeExtent> {
        let mut draw = [0; 16];
        blake3::Hasher::new_keyed(&self.seed)
            .update(&key.realm.0)
            .update(&key.chunk.0)
            .finalize_xof()
            .fill(&mut draw);
        let draw = u128::from_le_bytes(draw);
        (draw as u64 % self.population.max(1) < SAMPLES)
            .then_some(ChallengeExtent::Group((draw >> 64) as u32))
    }

    /// Makes all copies the sample, if the node has admitted several faults in a smaller one. True: the walk must begin again.
    pub fn widen(&mut self) -> bool {
        let widens = self.admitted >= FAULTS_TO_WIDEN && self.population > SAMPLES;
        if widens {
            self.population = 0;
        }
        widens
    }

    /// Challenges the sample among the listed copies of one page.
    pub async fn page(
        &mut self,
        manager: &ReplicaManager,
        at: &NodeAt,
        listed: &[ListedCopy],
        compared: &mut Compared,
    ) -> Result<(), DfsError> {
        let claimed = listed.iter().filter(|copy| compared.absent.binary_search(&copy.key).is_err());
        let sample: Vec<_> = claimed.filter_map(|copy| Some((copy, self.draw(copy.key)?))).collect();
        for batch in sample.chunks(CHALLENGES_AT_ONCE) {
            if self.unanswered >= MAX_UNANSWERED && at.row.distrusted {
                return Err(DfsError::new(ErrorCode::Unavailable, "the node does not respond to challenges"));
            }
            if self.unanswered >= MAX_UNANSWERED || self.has_convicted {
                break;
            }
            let challenges = batch.iter().map(|(copy, extent)| manager.challenge(at, copy.key, *extent));
            let outcomes = try_join_all(challenges.collect::<Vec<_>>()).await?;
            for ((copy, extent), outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    ChallengeOutcome::Unanswered => self.unanswered += 1,
                    ChallengeOutcome::Failed if !self.has_convicted && is_listed(manager, at, copy)? => {
                        if at.row.distrusted {
                            compared.absent.push(copy.key);
                        } else {
                            self.examine(manager, at, copy, *extent, compared).await?;
                        }
                    }
                    _ => {}
                }
            }
        }
        compared.absent.sort_unstable();
        let failed = compared.newly_absent(sample.iter().map(|(copy, _)| *copy));
        doubt(manager, at, &failed).await
    }

    /// Decides whether a failed challenge counts against a trusted node. It does if the node reads its copy, calls it good,
    /// and fails again.
    async fn examine(
        &mut self,
        manager: &ReplicaManager,
        at: &NodeAt,
        copy: &ListedCopy,
        extent: ChallengeExtent,
        compared: &mut Compared,
    ) -> Result<(), DfsError> {
        let outcome = match manager.probe(at, &copy.key).await {
            // A client may have stored it again since the first challenge.
            Ok(ProbeOutcome::Present) => manager.challenge(at, copy.key, extent).await?,
            Ok(ProbeOutcome::Unknown) | Err(_) => ChallengeOutcome::Unanswered,
            Ok(ProbeOutcome::Quarantined) if compared.suspicious.contains(&copy.key) => return Ok(()),
            Ok(found @ (ProbeOutcome::Absent | ProbeOutcome::Quarantined)) => {
                let faults = if found == ProbeOutcome::Absent {
                    &mut compared.absent
                } else {
                    &mut compared.suspicious
                };
                faults.push(copy.key);
                self.admitted += 1;
                return Ok(());
            }
        };
        match outcome {
            ChallengeOutcome::Failed => {
                self.has_convicted = manager.distrust(at, copy.key, copy.epoch).await?
            }
            ChallengeOutcome::Unanswered => self.unanswered += 1,
            ChallengeOutcome::Proved | ChallengeOutcome::Obsolete => {}
        }
        Ok(())
    }
}

/// Whether the state of now still has the copy as it was before the challenge.
fn is_listed(manager: &ReplicaManager, at: &NodeAt, listed: &ListedCopy) -> Result<bool, DfsError> {
    let chunk = query::chunk(&manager.view()?, listed.key)?;
    let mut copies = chunk.into_iter().flat_map(|chunk| chunk.copies);
    Ok(copies.any(|copy| copy.holder.number == at.row.incarnation_number && copy.epoch == listed.epoch))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use dfs_types::{ChunkId, RealmId};

    use super::*;

    /// The groups, out of 65, that a round draws from the first `count` copies of a node.
    fn drawn(seed: u8, population: u64, count: u64) -> Vec<u32> {
        let round = ChallengeRound { seed: [seed; 32], population, ..Default::default() };
        let key = |n: u64| ChunkKey {
            realm: RealmId([1; 16]),
            chunk: ChunkId(blake3::hash(&n.to_le_bytes()).into()),
        };
        let group = |extent| match extent {
            ChallengeExtent::Group(draw) => draw % 65,
            ChallengeExtent::Whole => panic!("a sample reads one group"),
        };
        (0..count).filter_map(|n| round.draw(key(n))).map(group).collect()
    }

    #[test]
    fn a_sample_has_about_460_copies_and_reaches_every_group() {
        for seed in 0..3 {
            assert!((390..530).contains(&drawn(seed, 10_000, 10_000).len()));
        }
        assert_eq!(drawn(0, 460, 460).len(), 460);
        assert_eq!(drawn(0, 0, 2_000).into_iter().collect::<BTreeSet<_>>().len(), 65);
    }

    #[test]
    fn a_second_admitted_fault_widens_a_sample_to_all_copies_once() {
        let mut round = ChallengeRound { population: 1 << 40, admitted: 1, ..Default::default() };
        let key = ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([2; 32]) };
        assert!(!round.widen() && round.draw(key).is_none());
        round.admitted += 1;
        assert!(round.widen() && round.draw(key).is_some());
        assert!(!round.widen());
    }

    #[test]
    fn one_round_finds_a_loss_of_five_percent_and_nearly_always_one_of_one_percent() {
        let misses = |lost| (0..200).filter(|seed| drawn(*seed, 10_000, lost).is_empty()).count();
        assert_eq!(misses(500), 0);
        assert!(misses(100) <= 6, "{} of 200", misses(100));
    }
}
