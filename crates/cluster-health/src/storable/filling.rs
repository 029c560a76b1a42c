//! Fills the disks on paper. Placement spreads the pieces of a chunk (its replicas or shards) over zones, failure domains and
//! devices, and prefers the emptier ones among equals. This takes the same from all equals. So it runs out of small disks sooner
//! than placement does, and errs on the low side.

/// Placement avoids a disk with less than this share free, even if pieces then share a domain.
const NEARLY_FULL_SHARE: f64 = 1.0 / 64.0;
/// A file system that would be full within this share of the result counts as full at once. That bounds the rounds.
const RESOLUTION: f64 = 1.0 / 64.0;
const DOMAIN: usize = 1;

/// A chunk server that takes chunks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Disk<'s> {
    /// Zone, failure domain and device.
    pub labels: [&'s str; 3],
    /// Its index in the file systems.
    pub file_system: usize,
    /// Bytes of one piece of each chunk that it has none of. Repair can send it no more.
    pub lacks: u64,
}

#[derive(Clone, Copy)]
pub(super) struct FileSystem {
    pub free: f64,
    pub capacity: f64,
}

/// What a chunk needs of the disks.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub pieces: usize,
    pub most_in_domain: usize,
    pub least_domains: usize,
}

#[derive(Clone)]
pub(super) struct Filling<'s> {
    /// Sorted.
    disks: Vec<Disk<'s>>,
    file_systems: Vec<FileSystem>,
}

impl<'s> Filling<'s> {
    pub fn new(mut disks: Vec<Disk<'s>>, file_systems: Vec<FileSystem>) -> Self {
        disks.sort_unstable();
        Self { disks, file_systems }
    }

    /// Takes the space of pieces that repair has yet to make. With no more domains than `pieces`, one domain may get them all.
    pub fn set_aside(&mut self, bytes: f64, pieces: usize) {
        let mut groups: Vec<&[Disk<'_>]> = groups(&self.disks, DOMAIN).collect();
        if groups.len() > pieces {
            groups = vec![&self.disks];
        }
        let before = self.file_systems.clone();
        let can_take = |disk: &Disk<'_>| before[disk.file_system].free.min(disk.lacks as f64);
        for group in groups {
            let share = (bytes / group.iter().map(can_take).sum::<f64>().max(1.0)).min(1.0);
            for disk in group {
                let free = &mut self.file_systems[disk.file_system].free;
                *free = (*free - share * can_take(disk)).max(0.0);
            }
        }
    }

    pub fn can_place(&self, shape: Shape) -> bool {
        let has_space = |disk: &&Disk<'_>| self.file_systems[disk.file_system].free > 0.0;
        shape.most_needed(&self.disks.iter().filter(has_space).copied().collect::<Vec<_>>()).is_some()
    }

    /// Stores chunks until too many disks are nearly full. Returns the bytes of one piece of each.
    pub fn fill_evenly(&mut self, shape: Shape) -> f64 {
        self.fill(shape, NEARLY_FULL_SHARE, |disks, most, rates| {
            split(disks, 0, shape.pieces as f64, most, rates);
        })
    }

    /// The same to the last byte, as if each disk got a piece of each chunk. So much fits wherever the pieces go.
    pub fn fill_at_worst(&mut self, shape: Shape) -> f64 {
        self.fill(shape, 0.0, |disks, _, rates| disks.iter().for_each(|disk| rates[disk.file_system] += 1.0))
    }

    /// `distribute` adds to each file system the pieces that it gets of one chunk.
    fn fill(
        &mut self,
        shape: Shape,
        share_left: f64,
        distribute: impl Fn(&[Disk<'_>], usize, &mut [f64]),
    ) -> f64 {
        let usable = |file_system: &FileSystem| file_system.free - file_system.capacity * share_left;
        let (mut open, mut stored) = (self.disks.clone(), 0.0);
        open.retain(|disk| usable(&self.file_systems[disk.file_system]) > 0.0);
        while let Some(most) = shape.most_needed(&open) {
            let mut rates = vec![0.0; self.file_systems.len()];
            distribute(&open, most, &mut rates);
            let lasts: Vec<f64> =
                self.file_systems.iter().zip(&rates).map(|(one, rate)| usable(one) / rate).collect();
            let step = open.iter().map(|disk| lasts[disk.file_system]).fold(f64::INFINITY, f64::min);
            stored += step;
            self.file_systems.iter_mut().zip(&rates).for_each(|(one, rate)| one.free -= step * rate);
            open.retain(|disk| lasts[disk.file_system] - step > stored * RESOLUTION);
        }
        stored
    }
}

impl Shape {
    /// The most pieces that a domain must take of a chunk. None: these disks cannot take one.
    fn most_needed(self, disks: &[Disk<'_>]) -> Option<usize> {
        let is_spread = !disks.is_empty() && groups(disks, DOMAIN).count() >= self.least_domains;
        (1..=self.most_in_domain).find(|most| is_spread && slots(disks, *most) >= self.pieces)
    }
}

fn groups<'d, 's>(disks: &'d [Disk<'s>], level: usize) -> impl Iterator<Item = &'d [Disk<'s>]> {
    disks.chunk_by(move |a, b| a.labels[level] == b.labels[level])
}

/// The pieces of one chunk that these disks can take, with at most `most` in a domain.
fn slots(disks: &[Disk<'_>], most: usize) -> usize {
    groups(disks, DOMAIN).map(|domain| domain.len().min(most)).sum()
}

/// Divides `pieces` evenly among the groups of this level, as far as each has slots, and then within each group.
fn split(disks: &[Disk<'_>], level: usize, mut pieces: f64, most: usize, rates: &mut [f64]) {
    if level == disks[0].labels.len() {
        disks.iter().for_each(|disk| rates[disk.file_system] += pieces / disks.len() as f64);
        return;
    }
    let mut all: Vec<_> = groups(disks, level).map(|group| (slots(group, most), group)).collect();
    all.sort_by_key(|(slots, _)| *slots);
    for (done, (slots, group)) in all.iter().enumerate() {
        let share = (pieces / (all.len() - done) as f64).min(*slots as f64);
        split(group, level + 1, share, most, rates);
        pieces -= share;
    }
}
