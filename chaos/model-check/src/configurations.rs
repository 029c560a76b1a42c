//! The clusters that are explored. Each lets a few activities interleave, because all at once have too many states.

use dfs_proto::v1::NodeState::{self, Down, Draining};

use crate::commands::Redundancy::{self, Coded, Replicas};
use crate::properties::Mechanism as M;
use crate::slots::{Node, PIECES, Slot, SlotSet};
use Activity::*;

#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// In one history: jobs, commands of users, changes of a node's state or of the floor, repetitions and disk faults.
    pub operations: u8,
    /// Under way at once. Delete tickets do not count.
    pub jobs: u8,
}

#[derive(Clone, Copy)]
pub(crate) enum Activity {
    /// At most so many, all with the same content.
    Put(u8),
    /// A put may end with an abort that hands in its receipts.
    Abort,
    Delete,
    /// An open upload expires.
    Expire,
    SetPolicy(Redundancy),
    Purge,
    RaiseFloor,
    Inventory,
    Repair,
    Probe,
    Trim,
    Rebalance,
    Recode,
    /// One node at a time gets this state, and may come back. It can still handle requests.
    Outage(NodeState),
    /// The remaining messages of a job are sent twice.
    Repeat,
    /// One node silently loses what it has, at any moment. Only for policies that promise to survive that.
    DiskLoss,
    /// Any number of nodes do, while no job is under way and as long as the chunk stays readable.
    LatentLoss,
    /// Once, the metadata goes back to what it was at the start. Not with `Put` or `Delete`, whose effects a recovery may lose.
    GoBack,
}

pub struct Configuration {
    pub name: &'static str,
    pub nodes: u8,
    pub(crate) redundancy: Redundancy,
    /// How the file is stored that exists at the start, on the first nodes. With neither, there is no file.
    replicas: u8,
    has_stripe: bool,
    pub(crate) activities: &'static [Activity],
    /// Within the small bounds already.
    pub(crate) must_reach: &'static [M],
    pub small: Bounds,
    pub large: Bounds,
}

impl Configuration {
    pub fn named(name: &str) -> Option<&'static Self> {
        CONFIGURATIONS.iter().find(|configuration| configuration.name == name)
    }

    pub(crate) fn node_ids(&self) -> impl Iterator<Item = Node> + Clone + use<> {
        (1..=self.nodes).map(Node)
    }

    pub(crate) fn stored(&self) -> SlotSet {
        let shards = (1..PIECES).filter(|_| self.has_stripe).map(|piece| Slot { node: Node(piece), piece });
        (1..=self.replicas).map(|number| Slot { node: Node(number), piece: 0 }).chain(shards).collect()
    }
}

pub const CONFIGURATIONS: &[Configuration] = &[
    Configuration {
        name: "gc-dedup",
        nodes: 2,
        redundancy: Replicas(2),
        replicas: 2,
        has_stripe: false,
        activities: &[Put(2), Delete, Expire, Purge, Repeat],
        must_reach: &[
            M::Commit,
            M::Dedup,
            M::Revival,
            M::RefusedPage,
            M::RefusedCommit,
            M::Purge,
            M::StalePurge,
            M::Deletion,
            M::LateTicket,
        ],
        small: Bounds { operations: 4, jobs: 2 },
        large: Bounds { operations: 7, jobs: 3 },
    },
    Configuration {
        name: "orphans",
        nodes: 1,
        redundancy: Replicas(1),
        replicas: 0,
        has_stripe: false,
        activities: &[Put(2), Delete, Purge, RaiseFloor, Inventory, Repeat],
        must_reach: &[M::Commit, M::Purge, M::Orphan, M::StaleOrphan, M::Deletion, M::LateTicket],
        small: Bounds { operations: 5, jobs: 2 },
        large: Bounds { operations: 9, jobs: 3 },
    },
    Configuration {
        name: "aborts",
        nodes: 2,
        redundancy: Replicas(2),
        replicas: 0,
        has_stripe: false,
        activities: &[Put(2), Abort, Delete, Purge, RaiseFloor, Inventory, Repeat],
        must_reach: &[
            M::Discard,
            M::StaleDiscard,
            M::Revival,
            M::RefusedPage,
            M::Purge,
            M::Deletion,
            M::LateTicket,
        ],
        small: Bounds { operations: 4, jobs: 2 },
        large: Bounds { operations: 5, jobs: 3 },
    },
    Configuration {
        name: "aborts-coded",
        nodes: 3,
        redundancy: Coded,
        replicas: 0,
        has_stripe: false,
        activities: &[Put(2), Abort, Purge],
        must_reach: &[M::Discard, M::DirectStripe, M::Commit, M::Purge, M::Deletion],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 4, jobs: 3 },
    },
    Configuration {
        name: "gc-repair",
        nodes: 3,
        redundancy: Replicas(3),
        replicas: 2,
        has_stripe: false,
        activities: &[Put(1), Delete, Purge, Repair, DiskLoss, Outage(Down)],
        must_reach: &[M::Commit, M::Purge, M::NewReplica, M::StaleReceipt, M::LateTicket],
        small: Bounds { operations: 4, jobs: 2 },
        large: Bounds { operations: 6, jobs: 2 },
    },
    Configuration {
        name: "trim-repair",
        nodes: 3,
        redundancy: Replicas(2),
        replicas: 3,
        has_stripe: false,
        activities: &[Repair, Trim, Probe, DiskLoss, Outage(Down), Outage(Draining)],
        must_reach: &[M::NewReplica, M::Trim, M::StaleTrim, M::Strike, M::StaleReceipt, M::LateTicket],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 4, jobs: 2 },
    },
    Configuration {
        name: "trim-latent-loss",
        nodes: 3,
        redundancy: Replicas(1),
        replicas: 3,
        has_stripe: false,
        activities: &[Trim, LatentLoss, Repeat],
        must_reach: &[M::Trim, M::StaleTrim],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 4, jobs: 3 },
    },
    Configuration {
        name: "rebalance",
        nodes: 2,
        redundancy: Replicas(1),
        replicas: 1,
        has_stripe: false,
        activities: &[Rebalance, Trim, Probe, Put(1), Delete, Purge, Repeat],
        must_reach: &[
            M::Move,
            M::Trim,
            M::StaleTrim,
            M::StaleStrike,
            M::StaleReceipt,
            M::Purge,
            M::LateTicket,
        ],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 5, jobs: 2 },
    },
    Configuration {
        name: "back-moves",
        nodes: 2,
        redundancy: Replicas(1),
        replicas: 1,
        has_stripe: false,
        activities: &[Rebalance, Trim, Probe, Inventory, GoBack],
        must_reach: &[M::Move, M::Recovery, M::Orphan, M::StaleOrphan, M::Strike],
        small: Bounds { operations: 4, jobs: 1 },
        large: Bounds { operations: 5, jobs: 1 },
    },
    Configuration {
        name: "back-repair",
        nodes: 2,
        redundancy: Replicas(1),
        replicas: 1,
        has_stripe: false,
        activities: &[Repair, Trim, Outage(Draining), Inventory, GoBack],
        must_reach: &[M::NewReplica, M::Trim, M::Recovery, M::Orphan, M::StaleOrphan],
        small: Bounds { operations: 5, jobs: 1 },
        large: Bounds { operations: 6, jobs: 2 },
    },
    Configuration {
        name: "back-split",
        nodes: 3,
        redundancy: Coded,
        replicas: 2,
        has_stripe: false,
        activities: &[Recode, Inventory, GoBack],
        must_reach: &[M::Split, M::Recovery, M::Orphan],
        small: Bounds { operations: 4, jobs: 1 },
        large: Bounds { operations: 5, jobs: 1 },
    },
    Configuration {
        name: "back-stripe",
        nodes: 3,
        redundancy: Coded,
        replicas: 0,
        has_stripe: true,
        activities: &[Recode, SetPolicy(Replicas(1)), Inventory, GoBack],
        must_reach: &[M::DropStripe, M::Recovery, M::Orphan, M::StaleOrphan],
        small: Bounds { operations: 5, jobs: 1 },
        large: Bounds { operations: 6, jobs: 1 },
    },
    Configuration {
        name: "split-gc",
        nodes: 3,
        redundancy: Coded,
        replicas: 2,
        has_stripe: false,
        activities: &[Recode, Put(1), Delete, Purge],
        must_reach: &[
            M::Split,
            M::StaleSplit,
            M::DirectStripe,
            M::DropReplicas,
            M::Dedup,
            M::Purge,
            M::LateTicket,
        ],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 5, jobs: 2 },
    },
    Configuration {
        name: "split-orphans",
        nodes: 3,
        redundancy: Coded,
        replicas: 2,
        has_stripe: false,
        activities: &[Recode, RaiseFloor, Inventory, Repeat],
        must_reach: &[M::Split, M::StaleSplit, M::Orphan, M::Deletion],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 5, jobs: 2 },
    },
    Configuration {
        name: "split-repair",
        nodes: 4,
        redundancy: Coded,
        replicas: 2,
        has_stripe: false,
        activities: &[Recode, Repair, Trim, DiskLoss, Outage(Down)],
        must_reach: &[M::Split, M::StaleSplit, M::NewReplica, M::NewShard],
        small: Bounds { operations: 4, jobs: 2 },
        large: Bounds { operations: 5, jobs: 2 },
    },
    Configuration {
        name: "shard-moves",
        nodes: 4,
        redundancy: Coded,
        replicas: 0,
        has_stripe: true,
        activities: &[Rebalance, Repair, Trim, DiskLoss, Outage(Down)],
        must_reach: &[M::NewShard, M::Move, M::Trim, M::StaleTrim],
        small: Bounds { operations: 2, jobs: 2 },
        large: Bounds { operations: 3, jobs: 2 },
    },
    Configuration {
        name: "policy-change",
        nodes: 3,
        redundancy: Replicas(1),
        replicas: 1,
        has_stripe: true,
        activities: &[Recode, SetPolicy(Replicas(1)), SetPolicy(Coded), Delete, Purge],
        must_reach: &[M::DropReplicas, M::DropStripe, M::StaleDrop, M::NewReplica, M::Split, M::Purge],
        small: Bounds { operations: 4, jobs: 2 },
        large: Bounds { operations: 6, jobs: 2 },
    },
    Configuration {
        name: "drop-latent-loss",
        nodes: 3,
        redundancy: Coded,
        replicas: 1,
        has_stripe: true,
        activities: &[Recode, SetPolicy(Replicas(1)), LatentLoss, Repeat],
        must_reach: &[M::DropReplicas, M::DropStripe, M::StaleDrop, M::NewReplica],
        small: Bounds { operations: 3, jobs: 2 },
        large: Bounds { operations: 5, jobs: 2 },
    },
];
