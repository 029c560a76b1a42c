//! When rebalancing runs. Only the operator's pause is in the state. The rest is in the leader's memory, so a new leader
//! decides again from the byte counts.

use dfs_proto::v1::BalanceState;
use dfs_types::{DfsError, MonotonicMillis};

use super::shares::{BalancePlan, START_DEVIATION, STOP_DEVIATION};
use crate::kv::KvRead;
use crate::query;
use crate::rules::features::RELEASE_0_9;

/// A run that found nothing to move is repeated after so many start delays. It reads all rows of the nodes that are too full.
const STALL_DELAYS: u64 = 6;

/// What in the state forbids all moves. Below feature level 9 an operator could not pause them.
pub fn hold(kv: &dyn KvRead) -> Result<Option<BalanceState>, DfsError> {
    let cluster = query::cluster(kv)?.unwrap_or_default();
    Ok(if query::open_recovery(kv)?.is_some() {
        Some(BalanceState::Recovery)
    } else if cluster.feature_level < RELEASE_0_9 {
        Some(BalanceState::NeedsFeatureLevel)
    } else {
        cluster.rebalancing_paused.then_some(BalanceState::Paused)
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    Balanced,
    Scheduled {
        due: MonotonicMillis,
    },
    Running,
    /// The nodes are uneven, and no chunk can move.
    Stalled {
        due: MonotonicMillis,
    },
}

#[derive(Clone, Debug)]
pub struct Schedule {
    delay_ms: u64,
    phase: Phase,
    /// Name and domain of the nodes that had a share in the last plan.
    nodes: Vec<(String, String)>,
    generation: u64,
}

impl Schedule {
    /// A run starts when the same nodes have been uneven for `delay_ms`. So nodes that are added one after another are filled
    /// in one run.
    pub fn new(delay_ms: u64) -> Self {
        Self { delay_ms, phase: Phase::Balanced, nodes: Vec::new(), generation: 0 }
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Changes when a run starts or the nodes change. What a pass has found out holds for one generation.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Follows the current plan.
    pub fn observe(&mut self, plan: &BalancePlan, now: MonotonicMillis) {
        let staying = plan.nodes.iter().map(|node| &node.usage).filter(|node| !node.draining);
        let nodes: Vec<_> = staying.map(|node| (node.node.clone(), node.domain.clone())).collect();
        let changed = nodes != self.nodes;
        self.nodes = nodes;
        self.generation += u64::from(changed);
        match self.phase {
            Phase::Running if plan.deviation() > STOP_DEVIATION => {}
            _ if plan.deviation() <= START_DEVIATION => self.phase = Phase::Balanced,
            Phase::Scheduled { due } | Phase::Stalled { due } if !changed => {
                if due <= now {
                    self.start();
                }
            }
            _ => self.phase = Phase::Scheduled { due: now.saturating_add(self.delay_ms) },
        }
    }

    /// Starts a run without the delay and without the threshold for a start.
    pub fn start(&mut self) {
        self.phase = Phase::Running;
        self.generation += 1;
    }

    /// A whole pass of this generation found nothing to move.
    pub fn stall(&mut self, generation: u64, now: MonotonicMillis) {
        if self.phase == Phase::Running && generation == self.generation {
            self.phase =
                Phase::Stalled { due: now.saturating_add(self.delay_ms.saturating_mul(STALL_DELAYS)) };
        }
    }
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::{self, command::Kind};
    use dfs_types::ErrorCode;

    use super::*;
    use crate::balance::{NodeShare, NodeUsage};
    use crate::rules::features::RELEASE_0_8;
    use crate::testing::{CLUSTER, World};

    /// So many nodes, each so many points from its share.
    fn uneven(nodes: usize, points: u64) -> BalancePlan {
        let node = |n| NodeShare {
            usage: NodeUsage { node: format!("n{n}"), capacity: 100, ..Default::default() },
            share: points,
        };
        BalancePlan { nodes: (0..nodes).map(node).collect(), unplaced: 0 }
    }

    fn after(schedule: &mut Schedule, nodes: usize, points: u64, now: u64) -> Phase {
        schedule.observe(&uneven(nodes, points), now);
        schedule.phase()
    }

    #[test]
    fn a_run_starts_late_above_five_points_and_ends_at_one() {
        let schedule = &mut Schedule::new(600);
        assert_eq!(after(schedule, 3, 5, 0), Phase::Balanced);
        assert_eq!(after(schedule, 3, 6, 100), Phase::Scheduled { due: 700 });
        assert_eq!(after(schedule, 4, 6, 699), Phase::Scheduled { due: 1299 }, "another node has joined");
        assert_eq!(after(schedule, 4, 6, 1298), Phase::Scheduled { due: 1299 });
        assert_eq!(after(schedule, 4, 6, 1299), Phase::Running);
        assert_eq!(after(schedule, 5, 2, 1300), Phase::Running);
        assert_eq!(after(schedule, 5, 1, 1301), Phase::Balanced);
        schedule.start();
        assert_eq!(after(schedule, 5, 2, 1302), Phase::Running);
    }

    #[test]
    fn a_stalled_run_is_repeated_later_or_when_the_nodes_change() {
        let schedule = &mut Schedule::new(10);
        schedule.start();
        let outdated = schedule.generation();
        assert_eq!(after(schedule, 3, 9, 0), Phase::Running);
        schedule.stall(outdated, 0);
        assert_eq!(schedule.phase(), Phase::Running);
        schedule.stall(schedule.generation(), 0);
        assert_eq!(after(schedule, 3, 9, 59), Phase::Stalled { due: 60 });
        assert_eq!(after(&mut schedule.clone(), 4, 9, 1), Phase::Scheduled { due: 11 });
        assert_eq!(after(schedule, 3, 9, 60), Phase::Running);
    }

    #[test]
    fn an_old_feature_level_a_pause_and_a_recovery_hold_all_moves() {
        let pause = |paused| Kind::PauseRebalancing(v1::PauseRebalancing { paused });
        let mut world = World::at_level(RELEASE_0_8);
        assert_eq!(hold(&world.kv).unwrap(), Some(BalanceState::NeedsFeatureLevel));
        world.fails(world.admin, pause(true), ErrorCode::FailedPrecondition);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_9 }));
        let ann = world.user("ann");
        world.fails(ann, pause(true), ErrorCode::PermissionDenied);
        assert_eq!(hold(&world.kv).unwrap(), None);
        world.ok(world.admin, pause(true));
        assert_eq!(hold(&world.kv).unwrap(), Some(BalanceState::Paused));
        world.ok(world.admin, pause(false));
        assert_eq!(hold(&world.kv).unwrap(), None);
        world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: false }));
        assert_eq!(hold(&world.kv).unwrap(), Some(BalanceState::Recovery));
    }
}
