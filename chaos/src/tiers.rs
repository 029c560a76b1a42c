//! The fixed sets of scenarios that are smaller than all. A name that ends in `*` stands for all that begin like it.

use clap::ValueEnum;

/// Consensus, durability and compatibility with the releases.
const MANDATORY: &[&str] = &[
    "absent-shards",
    "admitted-rot",
    "all-copies-damaged",
    "backup-and-restore",
    "combined",
    "content-backup*",
    "crash-at-each-sync",
    "cut-log",
    "diverged-*",
    "erasure-*",
    "five-voters",
    "flat-store",
    "flipped-*",
    "follower-reads",
    "fsync-fails",
    "isolated-member-returns",
    "kill-*",
    "large-packets-vanish",
    "late-delete-tickets",
    "leader-cut-off*",
    "lost-majority",
    "members-change",
    "nodes-follow-the-leader",
    "older-disks",
    "lying-node",
    "one-way-partition",
    "paused-leader",
    "power-loss",
    "released-*",
    "request-costs",
    "restore-with-replaced-key",
    "rolled-back-*",
    "rolling-restart",
    "rotten-margin",
    "slow-follower",
    "snapshot-*",
    "state-goes-back",
    "unmounted-disks",
    "wiped-member*",
];

/// One scenario for each way in which users meet a cluster.
const INTERFACES: &[(&str, &str)] = &[
    ("REST", "rest-walk"),
    ("SDK", "examples"),
    ("dfsctl", "command-line"),
    ("S3", "s3-real-clients"),
    ("web console", "console-files"),
    ("share links", "share-links"),
    ("IPFS", "ipfs-gateway"),
    ("packages", "packages"),
    ("Kubernetes", "kubernetes-walk"),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Tier {
    /// Consensus, durability and compatibility with the releases.
    Mandatory,
    /// What CI runs: the mandatory ones, and one for each interface. Also called `affected`.
    #[value(alias = "affected")]
    Ci,
    /// Every scenario.
    All,
}

impl Tier {
    pub fn has(self, name: &str) -> bool {
        match self {
            Self::Mandatory => MANDATORY.iter().any(|pattern| matches(name, pattern)),
            Self::Ci => Self::Mandatory.has(name) || INTERFACES.iter().any(|(_, one)| *one == name),
            Self::All => true,
        }
    }
}

fn matches(name: &str, pattern: &str) -> bool {
    pattern.strip_suffix('*').map_or(name == pattern, |stem| name.starts_with(stem))
}

#[cfg(test)]
mod tests {
    use chaos::SCENARIOS;

    use super::*;

    #[test]
    fn the_lists_name_only_what_exists() {
        for pattern in MANDATORY.iter().chain(INTERFACES.iter().map(|(_, name)| name)) {
            assert!(SCENARIOS.iter().any(|one| matches(one.name, pattern)), "no scenario is named {pattern}");
        }
    }

    #[test]
    fn each_tier_has_the_one_below() {
        let tiers = |name| [Tier::Mandatory, Tier::Ci, Tier::All].map(|tier| tier.has(name));
        assert_eq!(tiers("kill-leader-mid-put"), [true, true, true]);
        assert_eq!(tiers("rest-walk"), [false, true, true]);
        assert_eq!(tiers("growth"), [false, false, true]);
    }

    #[test]
    fn the_values_of_released_commits_are_accepted() {
        assert_eq!(Tier::from_str("mandatory", false), Ok(Tier::Mandatory));
        assert_eq!(Tier::from_str("affected", false), Ok(Tier::Ci));
    }
}
