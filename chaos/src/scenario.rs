//! What the runner knows of a scenario: when it runs, beside which others, and for how long.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::ValueEnum;

use crate::Context;
use crate::faults::needs::FORMER_PROGRAMS;

/// One row of [`crate::SCENARIOS`]. The fields that a scenario does not set come from [`Scenario::DEFAULT`].
pub struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    pub run: fn(&Context) -> Result<()>,
    /// The smallest set that has it.
    pub tier: Tier,
    pub weight: Weight,
    /// At small size, a scenario that takes longer hangs. Those with the highest limit start first, because a suite lasts
    /// until its last scenario ends.
    pub time_limit: Duration,
    pub needs: &'static [Need],
}

impl Scenario {
    pub const DEFAULT: Self = Self {
        name: "",
        about: "",
        run: |_| bail!("the scenario does not set `run`"),
        tier: Tier::All,
        weight: Weight::Light,
        time_limit: Duration::from_secs(900),
        needs: &[],
    };

    /// For the longest scenarios. They start together and share the processors, so each can take a quarter of an hour.
    pub const LONG_TIME_LIMIT: Duration = Duration::from_secs(1800);

    /// Whether a run that names no scenarios has this one.
    pub fn is_usual(&self) -> bool {
        !self.needs.contains(&Need::FormerPrograms) || std::env::var_os(FORMER_PROGRAMS).is_some()
    }
}

/// A fixed set of scenarios. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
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
    pub fn has(self, scenario: &Scenario) -> bool {
        scenario.tier <= self
    }
}

/// How much of the machine a scenario takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Weight {
    /// It mostly waits, for example for an election.
    Light,
    /// It keeps the processors busy.
    Busy,
    /// Nothing runs beside it, because it measures memory or time, or needs what it starts to be undisturbed.
    Alone,
}

/// What the runner must know before it starts a scenario. For root and tools, a scenario calls [`crate::faults::needs`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// One runs at a time, because two would change the same rules of the kernel's firewall.
    ContainerEngine,
    /// The programs of a former release, which `make test-upgrade` builds.
    FormerPrograms,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tier_has_the_one_below() {
        let sets = [Tier::Mandatory, Tier::Ci, Tier::All];
        let found = sets.map(|tier| sets.map(|set| set.has(&Scenario { tier, ..Scenario::DEFAULT })));
        assert_eq!(found, [[true, true, true], [false, true, true], [false, false, true]]);
    }

    #[test]
    fn the_values_of_released_commits_are_accepted() {
        assert_eq!(Tier::from_str("mandatory", false), Ok(Tier::Mandatory));
        assert_eq!(Tier::from_str("affected", false), Ok(Tier::Ci));
    }
}
