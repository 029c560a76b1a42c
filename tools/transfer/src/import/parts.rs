//! Finds where the parts of a multipart object end, which its ETag depends on.
//!
//! AWS answers `partNumber`. MinIO refuses numbers that the upload left out, and has GetObjectAttributes. Ceph 16 has neither,
//! so there the part sizes of common tools are tried.

use std::collections::BTreeSet;

use dfs_types::limits::MAX_PARTS;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::page::SourceVersion;
use super::source::SourceBucket;
use crate::s3_remote::S3Error;

const REQUESTS_TOGETHER: usize = 4;
/// Each costs an MD5 hash of the content.
const MAX_GUESSES: usize = 4;
const MIB: u64 = 1 << 20;
const COMMON_PART_MIB: [u64; 12] = [8, 5, 16, 15, 10, 64, 100, 32, 50, 128, 256, 512];

/// Ways to cut an object into parts, each as their sizes. No sizes: it was put as a whole.
pub(super) struct PartLayouts {
    pub candidates: Vec<Vec<u64>>,
    /// The source has told it, so content with another ETag is damaged.
    pub is_certain: bool,
}

impl SourceBucket {
    pub async fn part_layouts(&self, version: &SourceVersion) -> Result<PartLayouts, S3Error> {
        let certain = |sizes| PartLayouts { candidates: vec![sizes], is_certain: true };
        let size = version.size;
        let count = match version.etag.as_ref().map(|etag| etag.parts) {
            Some(0) => return Ok(certain(Vec::new())),
            Some(1) => return Ok(certain(vec![size])),
            Some(count @ 2..=MAX_PARTS) => count,
            _ => return Ok(PartLayouts { candidates: vec![Vec::new()], is_certain: false }),
        };
        let mut cuts = BTreeSet::new();
        // A server that ignores the number describes the whole object.
        if let Some(first) = self.part(version, 1).await?.filter(|(_, length)| *length < size) {
            let requests = stream::iter(2..=count).map(|number| self.part(version, number));
            let others: Vec<_> = requests.buffered(REQUESTS_TOGETHER).try_collect().await?;
            cuts = cuts_of([Some(first)].into_iter().chain(others), size);
            if cuts.len() + 1 == count as usize {
                return Ok(certain(sizes_between(&cuts, size)));
            }
            let listed = self.listed_part_sizes(version).await?;
            // Of an encrypted object, MinIO lists the sizes on its disks.
            let total = listed.iter().try_fold(0_u64, |sum, part| sum.checked_add(*part));
            if listed.len() == count as usize && total == Some(size) {
                return Ok(certain(listed));
            }
        }
        Ok(PartLayouts { candidates: guesses(size, count, &cuts), is_certain: false })
    }
}

/// The offsets inside an object at which parts meet. `parts`: the start and length of each, as far as they are known.
fn cuts_of(parts: impl Iterator<Item = Option<(Option<u64>, u64)>>, size: u64) -> BTreeSet<u64> {
    let (mut cuts, mut end) = (BTreeSet::new(), Some(0));
    for part in parts {
        let start = part.and_then(|(start, _)| start.or(end));
        end = start.zip(part).and_then(|(start, (_, length))| start.checked_add(length));
        cuts.extend(start.into_iter().chain(end).filter(|cut| (1..size).contains(cut)));
    }
    cuts
}

fn sizes_between(cuts: &BTreeSet<u64>, size: u64) -> Vec<u64> {
    let ends = cuts.iter().copied().chain([size]);
    ends.scan(0, |start, end| Some(end - std::mem::replace(start, end))).collect()
}

/// Parts of equal size and a rest. Never empty.
fn guesses(size: u64, count: u32, cuts: &BTreeSet<u64>) -> Vec<Vec<u64>> {
    let (count, mut layouts) = (u64::from(count), Vec::new());
    let even = size.div_ceil(count);
    let usual = COMMON_PART_MIB.map(|mib| mib * MIB);
    for part in
        cuts.first().copied().into_iter().chain(usual).chain([even.div_ceil(MIB).saturating_mul(MIB), even])
    {
        let rest = part.checked_mul(count - 1).and_then(|full| size.checked_sub(full));
        let Some(rest) = rest.filter(|rest| *rest <= part) else { continue };
        let layout = [vec![part; count as usize - 1], vec![rest]].concat();
        if layouts.len() < MAX_GUESSES && !layouts.contains(&layout) {
            layouts.push(layout);
        }
    }
    if layouts.is_empty() { vec![Vec::new()] } else { layouts }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_found_from_what_a_server_tells() {
        let sizes =
            |parts: [Option<(Option<u64>, u64)>; 3]| sizes_between(&cuts_of(parts.into_iter(), 20), 20);
        // MinIO, after an upload of the parts 1, 3 and 7.
        assert_eq!(sizes([Some((Some(0), 8)), None, Some((Some(17), 3))]), [8, 9, 3]);
        assert_eq!(sizes([Some((None, 8)), Some((None, 9)), None]), [8, 9, 3]);
        assert_eq!(sizes([Some((None, 8)), None, Some((None, 3))]), [8, 12]);
        assert_eq!(sizes([Some((Some(u64::MAX), 8)), Some((None, 99)), None]), [20]);
    }

    #[test]
    fn the_parts_of_common_tools_are_guessed() {
        for part in [5, 8, 15, 16, 64].map(|mib| mib * MIB) {
            for (full, rest) in [(1, 1), (1, part), (2, 77), (30, part - 1), (3, 0)] {
                let layout = [vec![part; full], vec![rest]].concat();
                let guessed = guesses(layout.iter().sum(), full as u32 + 1, &BTreeSet::new());
                assert!(guessed.contains(&layout), "{full} of {part}, and {rest}");
            }
        }
    }
}
