//! The result of a walk over all chunks for their fault tolerance (`workers/census.rs`), and what of it still holds.

use std::collections::BTreeSet;

use dfs_types::MonotonicMillis;
use metadata_core::tolerance::{DiskLabels, ReadableDisks, Tolerance};

use super::registry::NodeRegistry;

#[derive(Clone, Debug, Default)]
pub struct Census {
    pub began: MonotonicMillis,
    least: Option<Tolerance>,
    /// Every disk on which the walk counted.
    counted_on: BTreeSet<(u32, DiskLabels)>,
}

impl Census {
    pub fn new(began: MonotonicMillis) -> Self {
        Self { began, ..Self::default() }
    }

    /// Adds the figures of a page, and the disks that were readable then.
    pub fn add(&mut self, least: Option<Tolerance>, disks: &ReadableDisks) {
        self.least = Tolerance::least(self.least.into_iter().chain(least));
        self.counted_on.extend(disks.clone());
    }

    /// Disks that went away since are taken off at once, because the next walk may take hours.
    pub fn still_holds(&self, disks: &ReadableDisks) -> Option<Tolerance> {
        let gone = self.counted_on.iter().filter(|(number, labels)| disks.get(number) != Some(labels));
        let gone: Vec<&DiskLabels> = gone.map(|(_, labels)| labels).collect();
        self.least.map(|least| least.after_losing(&gone))
    }
}

impl NodeRegistry {
    /// The last complete one under this leadership.
    pub fn census(&self) -> Option<Census> {
        self.lock().census.clone()
    }

    pub fn set_census(&self, census: Option<Census>) {
        self.lock().census = census;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_went_away_counts_before_the_next_walk() {
        let disk = |n: u32| {
            (
                n,
                DiskLabels {
                    device: n.to_string(),
                    machine: n.to_string(),
                    domain: n.to_string(),
                    zone: String::new(),
                },
            )
        };
        let figures = |n| Some(Tolerance { nodes: n, disks: n, machines: n, zones: 0 });
        let mut census = Census::new(0);
        census.add(figures(2), &[1, 2, 3].map(disk).into());
        census.add(figures(3), &[1, 2, 3, 4].map(disk).into());
        assert_eq!(census.still_holds(&[1, 2, 3, 4, 5].map(disk).into()), figures(2));
        assert_eq!(census.still_holds(&[1, 2, 3, 5].map(disk).into()), figures(1));
    }
}
