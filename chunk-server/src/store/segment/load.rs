//! The first step of a start: the list of segments, from the names of the files and the header of each.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use chunk_format::record::Poison;

use super::ballast::find_ballast;
use super::open::each_row;
use super::report::OpenReport;
use super::scan::{Identity, read_identity};
use super::state::{Phase, Segment, parse_name, poison_name, segment_name};
use super::{Core, io_error};
use crate::store::StoreError;
use crate::store::disk::{Disk, DiskFile, read_exact_at};
use crate::store::index::rows;

/// Headers that are read at once. A SATA disk reorders up to 32 requests, which shortens its seeks.
pub const HEADER_READERS: usize = 32;
/// Fewer are not worth a thread.
const SEGMENTS_PER_READER: usize = 8;

/// The marks beside segments that failed.
#[derive(Default)]
pub struct Marks {
    /// Those that are to be believed.
    pub poisons: BTreeMap<u32, Poison>,
    /// Segments whose mark cannot be read while the index, which would know as much, is lost.
    pub unknown: BTreeSet<u32>,
}

/// Fills the list of segments.
///
/// # Errors
/// `Refused` for segments of another data directory or another release; what the disk or the index says.
pub fn load(core: &Core, report: &mut OpenReport) -> Result<Marks, StoreError> {
    let names = core.disk.list().map_err(disk_error)?;
    let (marks, files): (Vec<_>, Vec<_>) =
        names.iter().filter_map(|name| parse_name(name)).partition(|(_, poison)| *poison);
    let segments: BTreeSet<u32> = files.into_iter().map(|(id, _)| id).collect();
    let (mut poisons, mut unknown) = (BTreeMap::new(), BTreeSet::new());
    for (id, _) in marks {
        match read_poison(core.disk.as_ref(), id).filter(|_| segments.contains(&id)) {
            Some(Mark::Whole(poison)) => drop(poisons.insert(id, poison)),
            Some(Mark::Unreadable) if report.rebuilt => drop(unknown.insert(id)),
            // The index knows which records count.
            Some(Mark::Unreadable) => drop(poisons.insert(id, Poison { segment: id, durable_sequence: 0 })),
            None => core.disk.remove(&poison_name(id)).map_err(disk_error)?,
        }
    }
    let sealed = sealed_segments(core, &segments)?;
    let loaded = in_parallel(&Vec::from_iter(segments.iter().copied()), |id| {
        let is_sealed = !poisons.contains_key(&id) && sealed.contains(&id);
        load_segment(core, id, if is_sealed { Phase::Sealed } else { Phase::Recovering })
    });
    let mut state = core.lock();
    state.ballast = find_ballast(core.disk.as_ref());
    state.last_segment = segments.last().copied().unwrap_or(0);
    for (id, loaded) in loaded {
        let (segment, is_damaged) = loaded?;
        report.damaged += u64::from(is_damaged);
        state.segments.insert(id, segment);
    }
    Ok(Marks { poisons, unknown })
}

enum Mark {
    Whole(Poison),
    /// It is there, and what it says must not be forgotten.
    Unreadable,
}

/// The mark beside a segment. None if it is not whole: then the segment failed while the mark was written, and no call
/// was answered after that.
fn read_poison(disk: &dyn Disk, id: u32) -> Option<Mark> {
    let mut bytes = [0u8; Poison::BYTES];
    match disk.open(&poison_name(id)).and_then(|file| read_exact_at(file.as_ref(), &mut bytes, 0)) {
        Ok(()) => Poison::decode(&bytes).ok().filter(|poison| poison.segment == id).map(Mark::Whole),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
        Err(error) => {
            tracing::error!(segment = id, %error, "the mark of a segment that failed cannot be read");
            Some(Mark::Unreadable)
        }
    }
}

/// The segments that the index calls sealed. Rows of missing ones are removed.
fn sealed_segments(core: &Core, existing: &BTreeSet<u32>) -> Result<BTreeSet<u32>, StoreError> {
    let mut sealed = BTreeSet::new();
    let (from, to) = rows::kind_bounds(b's');
    each_row(core.index.as_ref(), &from, &to, |key, _, batch| {
        let id = rows::sealed_row_segment(key)?;
        if existing.contains(&id) {
            sealed.insert(id);
        } else {
            batch.remove(key.to_vec());
        }
        Ok(())
    })?;
    Ok(sealed)
}

/// The results of `work` for all `ids`, in their order. Each thread takes the next id, so the disk gets requests that lie close
/// together.
fn in_parallel<T: Send>(ids: &[u32], work: impl Fn(u32) -> T + Sync) -> BTreeMap<u32, T> {
    let (next, done) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let run = || {
        while let Some(id) = ids.get(next.fetch_add(1, Ordering::Relaxed)) {
            let result = work(*id);
            done.lock().unwrap_or_else(PoisonError::into_inner).insert(*id, result);
        }
    };
    thread::scope(|scope| {
        for _ in 1..HEADER_READERS.min(ids.len() / SEGMENTS_PER_READER) {
            // If there are no more threads, fewer do the work.
            let _ = thread::Builder::new().spawn_scoped(scope, run);
        }
        run();
    });
    done.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Also says whether its header is damaged.
fn load_segment(core: &Core, id: u32, phase: Phase) -> Result<(Segment, bool), StoreError> {
    let file = open_file(core, id)?;
    let (tag, is_damaged) = match read_identity(file.as_ref()) {
        Identity::ForeignFormat(format) => {
            return Err(StoreError::Refused(format!(
                "segment {id} is of format {format}, which this release does not know: start the one that wrote it"
            )));
        }
        Identity::Header(header)
            if header.segment != id || header.incarnation != core.settings.incarnation =>
        {
            let why = format!(
                "segment {id} is segment {} of another data directory: move it back to where it came from",
                header.segment
            );
            return Err(StoreError::Refused(why));
        }
        Identity::Header(header) => (Some(header.tag), false),
        Identity::Damaged(tag) => (tag, true),
    };
    let length = file.length().map_err(|error| io_error(id, &error))?;
    let taken = file.taken().map_err(|error| io_error(id, &error))?;
    let headless = is_damaged && tag.is_some();
    let holes = length.saturating_sub(taken);
    let file = (phase == Phase::Recovering).then_some(file);
    Ok((
        Segment { headless, holes, ..Segment::new(file, tag.unwrap_or_default(), phase, length) },
        is_damaged,
    ))
}

fn open_file(core: &Core, id: u32) -> Result<Arc<dyn DiskFile>, StoreError> {
    core.disk.open(&segment_name(id)).map_err(|error| {
        let link = error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error());
        if link || matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::IsADirectory) {
            let why = "is not a regular file: put back the file that was here, or let the node be \
                       removed and start it on an empty directory";
            return StoreError::Refused(format!("segment {id} {why}"));
        }
        io_error(id, &error)
    })
}

fn disk_error(error: io::Error) -> StoreError {
    StoreError::Io(error.to_string())
}
