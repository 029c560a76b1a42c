//! Fault tolerance: how many disks, machines or zones may fail with a chunk still readable. It counts pieces, so that
//! replicas (one is needed) and the shards of a k+m code (k are needed) are the same case.

use std::collections::{BTreeMap, BTreeSet};

/// What a disk fails together with.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DiskLabels {
    /// Several nodes may have their directories on one.
    pub device: String,
    pub machine: String,
    pub domain: String,
    pub zone: String,
}

/// The disks that can be read now, by incarnation number.
pub type ReadableDisks = BTreeMap<u32, DiskLabels>;

/// So many of one kind may fail at once, whichever they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tolerance {
    pub nodes: u32,
    /// By devices.
    pub disks: u32,
    /// By host names or by failure domains, whichever gives less. Containers on one machine have different host names,
    /// and an operator may have given each disk a domain.
    pub machines: u32,
    pub zones: u32,
}

impl Tolerance {
    /// Of a chunk with one piece on each of the `placed` disks, of which any `needed` give its content. All zero if it has
    /// too few already.
    pub fn of(placed: &[&DiskLabels], needed: usize) -> Self {
        let spare = placed.len().saturating_sub(needed);
        let by = |label: fn(&DiskLabels) -> &str| groups_within(placed.iter().map(|disk| label(disk)), spare);
        Self {
            nodes: spare as u32,
            disks: by(|disk| &disk.device),
            machines: by(|disk| &disk.machine).min(by(|disk| &disk.domain)),
            zones: by(|disk| &disk.zone),
        }
    }

    /// What holds for all of these.
    pub fn least(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().reduce(|a, b| Self {
            nodes: a.nodes.min(b.nodes),
            disks: a.disks.min(b.disks),
            machines: a.machines.min(b.machines),
            zones: a.zones.min(b.zones),
        })
    }

    /// What is sure to be left once these disks have failed.
    pub fn after_losing(self, lost: &[&DiskLabels]) -> Self {
        let distinct = |label: fn(&DiskLabels) -> &str| {
            lost.iter().map(|disk| label(disk)).collect::<BTreeSet<_>>().len() as u32
        };
        let machines = distinct(|disk| &disk.machine).max(distinct(|disk| &disk.domain));
        Self {
            nodes: self.nodes.saturating_sub(lost.len() as u32),
            disks: self.disks.saturating_sub(distinct(|disk| &disk.device)),
            machines: self.machines.saturating_sub(machines),
            zones: self.zones.saturating_sub(distinct(|disk| &disk.zone)),
        }
    }
}

/// How many of the largest groups of equal labels have at most `spare` members together.
fn groups_within<'a>(labels: impl Iterator<Item = &'a str>, spare: usize) -> u32 {
    let mut labels: Vec<&str> = labels.collect();
    labels.sort_unstable();
    let mut sizes: Vec<usize> = labels.chunk_by(|a, b| a == b).map(<[_]>::len).collect();
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    let (mut lost, mut groups) = (0, 0);
    for size in sizes {
        lost += size;
        groups += u32::from(lost <= spare);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A word for each piece, with a letter each for its machine, domain and zone.
    fn disks(words: &str) -> Vec<DiskLabels> {
        let disk = |(number, word): (usize, &str)| DiskLabels {
            device: number.to_string(),
            machine: word[..1].into(),
            domain: word[1..2].into(),
            zone: word[2..].into(),
        };
        words.split_whitespace().enumerate().map(disk).collect()
    }

    fn figures(tolerance: Tolerance) -> [u32; 3] {
        [tolerance.disks, tolerance.machines, tolerance.zones]
    }

    #[test]
    fn the_fullest_machines_and_zones_fail_first() {
        for (pieces, needed, expected) in [
            ("aax bby ccz", 1, [2, 2, 2]),
            ("aa bb cc", 1, [2, 2, 0]),
            ("aax aax bby", 1, [2, 1, 1]),
            // One machine whose disks have a domain each, and containers of one machine.
            ("aa ab ac", 1, [2, 0, 0]),
            ("aa ba ca", 1, [2, 0, 0]),
            // 4+2 on six machines in three zones, on three machines, and with three shards on one.
            ("aax bbx ccy ddy eez ffz", 4, [2, 2, 1]),
            ("aa aa bb bb cc cc", 4, [2, 1, 0]),
            ("aa aa aa bb cc dd", 4, [2, 0, 0]),
            ("aax bby ccz", 4, [0, 0, 0]),
            ("", 1, [0, 0, 0]),
        ] {
            let disks = disks(pieces);
            let placed: Vec<&DiskLabels> = disks.iter().collect();
            assert_eq!(figures(Tolerance::of(&placed, needed)), expected, "{needed} of {pieces:?}");
        }
    }

    #[test]
    fn nodes_on_one_device_are_one_disk() {
        let mut disks = disks("aa aa bb");
        disks[1].device = "0".to_owned();
        let tolerance = Tolerance::of(&disks.iter().collect::<Vec<_>>(), 1);
        assert_eq!((tolerance.nodes, tolerance.disks), (2, 1));
    }

    #[test]
    fn what_is_promised_after_a_loss_is_there() {
        let disks = disks("aax aax bbx cdy ddy eez ffz");
        for needed in 1..=disks.len() {
            let before = Tolerance::of(&disks.iter().collect::<Vec<_>>(), needed);
            for mask in 0..1u32 << disks.len() {
                let some =
                    |bit| (0..disks.len()).filter(|n| (mask >> n) & 1 == bit).map(|n| &disks[n]).collect();
                let (lost, left): (Vec<_>, Vec<_>) = (some(1), some(0));
                let promised = before.after_losing(&lost);
                let least = Tolerance::least([promised, Tolerance::of(&left, needed)]);
                assert_eq!(least, Some(promised), "{needed} needed, {mask:b} lost");
            }
        }
    }
}
