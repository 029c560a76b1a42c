//! The first step of a start: the list of segments, from the names of the files and the header of each.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use chunk_format::record::Poison;

use super::ballast::find_ballast;
use super::open::each_row;
use super::report::OpenReport;
use super::scan::{foreign_format, read_identity};
use super::state::{Phase, Segment, parse_name, poison_name, segment_name};
use super::{Core, io_error};
use crate::store::StoreError;
use crate::store::disk::{Disk, DiskFile, read_exact_at};
use crate::store::index::rows;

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
    let mut state = core.lock();
    state.ballast = find_ballast(core.disk.as_ref());
    state.last_segment = segments.last().copied().unwrap_or(0);
    for id in segments {
        let phase = match !poisons.contains_key(&id) && sealed.contains(&id) {
            true => Phase::Sealed,
            false => Phase::Recovering,
        };
        state.segments.insert(id, load_segment(core, id, phase, report)?);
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

fn load_segment(core: &Core, id: u32, phase: Phase, report: &mut OpenReport) -> Result<Segment, StoreError> {
    let file = open_file(core, id)?;
    if let Some(format) = foreign_format(file.as_ref()) {
        return Err(StoreError::Refused(format!(
            "segment {id} is of format {format}, which this release does not know: start the one that wrote it"
        )));
    }
    let identity = read_identity(file.as_ref());
    match identity {
        Some((_, Some(header)))
            if header.segment != id || header.incarnation != core.settings.incarnation =>
        {
            let why = format!(
                "segment {id} is segment {} of another data directory: move it back to where it came from",
                header.segment
            );
            return Err(StoreError::Refused(why));
        }
        Some((_, Some(_))) => {}
        Some((_, None)) | None => report.damaged += 1,
    }
    let length = file.length().map_err(|error| io_error(id, &error))?;
    let taken = file.taken().map_err(|error| io_error(id, &error))?;
    let tag = identity.map_or([0; 16], |(tag, _)| tag);
    let headless = matches!(identity, Some((_, None)));
    let holes = length.saturating_sub(taken);
    let file = (phase == Phase::Recovering).then_some(file);
    Ok(Segment { headless, holes, ..Segment::new(file, tag, phase, length) })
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
