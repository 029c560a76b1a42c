//! The files of this member's own audit log.
//!
//! ```text
//! audit/00000000000000001041.log    the blocks from record 1041 on
//! ```
//! A block is its length as u32 big-endian, a format byte (1) and the message `AuditBlock`. A file takes new blocks until it
//! has 16 MiB, or a quarter of all that the log may take. Then the next one begins, and the oldest are deleted when all
//! together would have too many bytes.
//!
//! Crash promise: what was appended is with the system when `append` returns, so it outlives the process. It outlives a power
//! loss after the next sync, at most a second later. A block of which only a part was written does not count, and nothing is
//! ever appended behind one.
//!
//! A file that cannot be read stays as it is, because its disk may answer later. The log goes on in another one without it,
//! and a check names the records that are missing.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::{AUDIT_FILE_BYTES, AUDIT_PAGE_LOOKS, MAX_GRPC_MESSAGE_BYTES};
use metadata_core::audit::chain::{add_faults, look, time_of};
use metadata_core::audit::page::CLOCKS_APART_MS;
use metadata_core::audit::{Check, End, Page};
use metadata_core::rows;
use prost::Message as _;

const ENDING: &str = "log";
/// A longer block was never written.
const MOST_BLOCK_BYTES: usize = 2 * MAX_GRPC_MESSAGE_BYTES;

/// The writing end. One thread owns it.
pub struct Log {
    folder: PathBuf,
    most_bytes: u64,
    /// A file with so many bytes takes no further block.
    file_bytes: u64,
    end: End,
    /// The file that takes the next block.
    open: Option<Open>,
}

struct Open {
    file: Arc<File>,
    bytes: u64,
}

/// A file, as the folder lists it.
#[derive(Clone, Debug)]
struct Part {
    /// The number of its first record.
    first: u64,
    path: PathBuf,
    bytes: u64,
}

impl Log {
    /// Opens the log behind its last whole block. `noted` is the end that the cluster knows. The flag is false if the log does
    /// not have that: records were lost, or somebody has written them again. Then the numbers go on behind the noted end, so
    /// that a check always finds this place. It is also false if the last records cannot be read.
    pub fn open(folder: &Path, most_bytes: u64, noted: Option<End>) -> io::Result<(Self, bool)> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let parts = parts(folder)?;
        let file_bytes = AUDIT_FILE_BYTES.min(most_bytes / 4);
        let mut log = Self { folder: folder.to_owned(), most_bytes, file_bytes, end: End::START, open: None };
        // The newest file that cannot be read.
        let mut unreadable: Option<u64> = None;
        for part in parts.iter().rev() {
            let mut blocks = Blocks::open(part, 0);
            let mut last = None;
            while let Some(block) = blocks.next() {
                last = Some(End::after(&block));
            }
            if blocks.failed {
                unreadable = unreadable.max(Some(part.first));
            }
            if let Some(end) = last {
                log.end = end;
                // Behind a part of a block nothing could be read, so such a file gets no further one.
                if blocks.at == part.bytes && part.first == parts.last().map_or(0, |last| last.first) {
                    log.open =
                        Some(Open { file: Arc::new(appending(&part.path, false)?), bytes: part.bytes });
                }
                break;
            }
        }
        if let Some(first) = unreadable {
            // One number is left out. So a check finds the place, and no new file gets the name of this one.
            log.end.next = log.end.next.max(first) + 1;
            log.open = None;
        }
        let Some(noted) = noted else { return Ok((log, unreadable.is_none())) };
        let fits = noted == End::START || end_at(&parts, noted.next) == Some(noted);
        if !fits {
            log.end = End { next: log.end.next.max(noted.next), hash: noted.hash };
            log.open = None;
        }
        Ok((log, fits && unreadable.is_none()))
    }

    pub fn end(&self) -> End {
        self.end
    }

    /// The file that has the last block. It has to be synced.
    pub fn file(&self) -> Option<Arc<File>> {
        self.open.as_ref().map(|open| Arc::clone(&open.file))
    }

    /// Writes the records as one block.
    ///
    /// # Errors
    /// Nothing of the block counts then, and the next try can succeed.
    pub fn append(&mut self, records: Vec<Bytes>) -> io::Result<()> {
        let mut end = self.end;
        let block = end.append(records);
        let length = 1 + block.encoded_len();
        let mut bytes = Vec::with_capacity(4 + length);
        bytes.extend_from_slice(&(length as u32).to_be_bytes());
        bytes.push(rows::FORMAT);
        block.encode(&mut bytes).expect("a Vec grows");
        let open = self.writable()?;
        if let Err(error) = (&*open.file).write_all(&bytes) {
            if open.file.set_len(open.bytes).is_err() {
                self.open = None;
            }
            return Err(error);
        }
        open.bytes += bytes.len() as u64;
        self.end = end;
        Ok(())
    }

    fn writable(&mut self) -> io::Result<&mut Open> {
        if self.open.as_ref().is_none_or(|open| open.bytes >= self.file_bytes) {
            let path = self.folder.join(format!("{:020}.{ENDING}", self.end.next));
            // A file of this name has no whole block, because its first record would have this number.
            let file = appending(&path, true)?;
            File::open(&self.folder)?.sync_all()?;
            self.open = Some(Open { file: Arc::new(file), bytes: 0 });
            self.delete_old()?;
        }
        Ok(self.open.as_mut().expect("it was opened above"))
    }

    fn delete_old(&self) -> io::Result<()> {
        let parts = parts(&self.folder)?;
        let mut bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        for part in parts.iter().take(parts.len().saturating_sub(1)) {
            if bytes + self.file_bytes <= self.most_bytes {
                break;
            }
            fs::remove_file(&part.path)?;
            bytes -= part.bytes;
        }
        Ok(())
    }
}

fn appending(path: &Path, empty: bool) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    if empty {
        file.set_len(0)?;
    }
    Ok(file)
}

/// All files, the oldest first.
fn parts(folder: &Path) -> io::Result<Vec<Part>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        let Some(first) = number.filter(|_| path.extension().is_some_and(|kind| kind == ENDING)) else {
            continue;
        };
        // The oldest may be deleted at this moment.
        if let Ok(about) = fs::metadata(&path) {
            found.push(Part { first, bytes: about.len(), path });
        }
    }
    found.sort_by_key(|part| part.first);
    Ok(found)
}

/// Reads the blocks of one file.
struct Blocks {
    path: PathBuf,
    /// None: the file cannot be opened.
    reader: Option<BufReader<File>>,
    /// Behind the last block that was read.
    at: u64,
    /// The disk gave an error, so records may be missing from here on.
    failed: bool,
}

impl Blocks {
    fn open(part: &Part, at: u64) -> Self {
        let mut blocks = Self { path: part.path.clone(), reader: None, at, failed: false };
        let opened = File::open(&part.path).and_then(|mut file| file.seek(SeekFrom::Start(at)).map(|_| file));
        match opened {
            Ok(file) => blocks.reader = Some(BufReader::with_capacity(256 * 1024, file)),
            // The oldest may be deleted at this moment.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => blocks.fail(&error),
        }
        blocks
    }

    fn fail(&mut self, error: &io::Error) {
        self.failed = true;
        tracing::error!(path = %self.path.display(), at = self.at, %error, "records of the audit log cannot be read");
    }

    /// None: there is no further whole block, or it cannot be read.
    fn next(&mut self) -> Option<v1::AuditBlock> {
        self.read().unwrap_or_else(|error| {
            self.fail(&error);
            None
        })
    }

    /// A block that does not decode is left out, and its records are missing.
    fn read(&mut self) -> io::Result<Option<v1::AuditBlock>> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        loop {
            let mut length = [0; 4];
            if !whole(reader.read_exact(&mut length))? {
                return Ok(None);
            }
            let length = u32::from_be_bytes(length) as usize;
            if length == 0 || length > MOST_BLOCK_BYTES {
                return Ok(None);
            }
            let mut value = vec![0; length];
            if !whole(reader.read_exact(&mut value))? {
                return Ok(None);
            }
            self.at += 4 + length as u64;
            let value = Bytes::from(value);
            let decoded = (value[0] == rows::FORMAT).then(|| v1::AuditBlock::decode(value.slice(1..)));
            if let Some(Ok(block)) = decoded {
                return Ok(Some(block));
            }
        }
    }
}

fn whole(read: io::Result<()>) -> io::Result<bool> {
    match read {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

/// The end that the log had when its next record was `next`.
fn end_at(parts: &[Part], next: u64) -> Option<End> {
    let mut blocks = Blocks::open(parts.iter().rev().find(|part| part.first < next)?, 0);
    while let Some(block) = blocks.next() {
        let end = End::after(&block);
        if end.next >= next {
            return (end.next == next).then_some(end);
        }
    }
    None
}

/// The place in `parts` of the file with this record, or of the first file behind it.
fn part_with(parts: &[Part], number: u64) -> usize {
    parts.iter().rposition(|part| part.first <= number).unwrap_or(0)
}

/// One page of a search. `end` is the number of the record that comes next.
pub fn read(folder: &Path, end: u64, request: &v1::ReadAuditRequest) -> io::Result<v1::ReadAuditResponse> {
    let filter = request.filter.clone().unwrap_or_default();
    let parts = parts(folder)?;
    let next = match request.last {
        0 => request.next,
        last => end.saturating_sub(last).max(1),
    };
    let begin = match next {
        0 => part_from(&parts, filter.from_unix_ms.saturating_sub(CLOCKS_APART_MS)),
        _ => part_with(&parts, next),
    };
    let mut page = Page::new(&filter, next, end);
    for (number, part) in parts.iter().enumerate().skip(begin) {
        let hint = if number == begin { request.place } else { 0 };
        let mut blocks = begin_at(part, hint, next);
        loop {
            let place = blocks.at;
            let Some(block) = blocks.next() else { break };
            if !page.block(&block) {
                return Ok(page.finish(place));
            }
        }
    }
    page.ended();
    Ok(page.finish(0))
}

/// Begins at the place that an earlier answer named, if the record `next` is there.
fn begin_at(part: &Part, place: u64, next: u64) -> Blocks {
    if place > 0 {
        let found = Blocks::open(part, place).next();
        let has = |block: &v1::AuditBlock| (block.first..End::after(block).next).contains(&next);
        if found.as_ref().is_some_and(has) {
            return Blocks::open(part, place);
        }
    }
    Blocks::open(part, 0)
}

/// The last file that begins before this time.
fn part_from(parts: &[Part], unix_ms: u64) -> usize {
    let begins_before = |part: &Part| {
        let first = Blocks::open(part, 0).next();
        first.is_some_and(|block| time_of(&block) < unix_ms)
    };
    parts.iter().rposition(begins_before).unwrap_or(0)
}

/// Checks a part of the log, behind what an earlier call has checked.
pub fn verify(
    folder: &Path,
    end: u64,
    request: &v1::VerifyAuditRequest,
) -> io::Result<v1::VerifyAuditResponse> {
    let checked = request.after.as_ref().and_then(End::read);
    let noted = request.noted.as_ref().and_then(End::read).filter(|noted| *noted != End::START);
    let mut check = Check::new(checked, noted);
    let mut answer = v1::VerifyAuditResponse { end, ..Default::default() };
    let parts = parts(folder)?;
    let begin = checked.map_or(0, |checked| part_with(&parts, checked.next));
    for part in parts.iter().skip(begin) {
        let mut blocks = Blocks::open(part, 0);
        while let Some(block) = blocks.next() {
            if checked.is_some_and(|checked| End::after(&block).next <= checked.next) {
                continue;
            }
            look(&mut check, &block, &mut answer);
            if answer.records >= AUDIT_PAGE_LOOKS {
                answer.after = check.end().map(Into::into);
                return Ok(answer);
            }
        }
        if blocks.failed && check.end().is_none() {
            // Where the first records are missing, only the name of their file says where they begin.
            check = Check::new(Some(End { next: part.first, ..End::START }), noted);
        }
    }
    check.ended();
    add_faults(&mut answer, check.faults());
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_proto::v1::audit_fault::Kind;

    fn record(unix_ms: u64) -> Bytes {
        v1::AuditRecord { unix_ms, ..Default::default() }.encode_to_vec().into()
    }

    /// A log with blocks of one record each, at these times.
    fn written(folder: &Path, times: std::ops::Range<u64>) -> Log {
        let (mut log, fits) = Log::open(folder, u64::MAX, None).unwrap();
        assert!(fits);
        times.for_each(|time| log.append(vec![record(time)]).unwrap());
        log
    }

    fn check(folder: &Path, noted: Option<End>) -> Vec<(Kind, u64, u64)> {
        let request = v1::VerifyAuditRequest { noted: noted.map(Into::into), ..Default::default() };
        let answer = verify(folder, 0, &request).unwrap();
        assert_eq!(answer.after, None);
        answer.faults.iter().map(|fault| (fault.kind(), fault.first, fault.last)).collect()
    }

    fn only_file(folder: &Path) -> PathBuf {
        let parts = parts(folder).unwrap();
        assert_eq!(parts.len(), 1);
        parts[0].path.clone()
    }

    #[test]
    fn what_was_written_is_read_and_goes_on_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let end = written(dir.path(), 1..11).end();
        let (mut log, fits) = Log::open(dir.path(), u64::MAX, Some(end)).unwrap();
        assert!(fits && log.end() == end);
        log.append(vec![record(11), record(12)]).unwrap();
        only_file(dir.path());
        assert_eq!(check(dir.path(), Some(log.end())), []);
        let filter = v1::AuditFilter { from_unix_ms: 5, to_unix_ms: 11, ..Default::default() };
        let request = v1::ReadAuditRequest { filter: Some(filter), ..Default::default() };
        let answer = read(dir.path(), 13, &request).unwrap();
        let numbers: Vec<u64> = answer.entries.iter().map(|entry| entry.number).collect();
        assert_eq!((numbers, answer.next), ((5..12).collect(), 13));
        let last = v1::ReadAuditRequest { last: 2, ..Default::default() };
        assert_eq!(read(dir.path(), 13, &last).unwrap().entries[0].number, 11);
    }

    #[test]
    fn part_of_a_block_does_not_count_and_hides_nothing() {
        let dir = tempfile::tempdir().unwrap();
        written(dir.path(), 1..4);
        let path = only_file(dir.path());
        let bytes = fs::read(&path).unwrap();
        // A crash while the third block was written, at each byte.
        let second = bytes.len() / 3 * 2;
        for length in second..bytes.len() {
            for part in parts(dir.path()).unwrap() {
                fs::remove_file(part.path).unwrap();
            }
            fs::write(&path, &bytes[..length]).unwrap();
            let (mut log, _) = Log::open(dir.path(), u64::MAX, None).unwrap();
            assert_eq!(log.end().next, 3, "{length}");
            log.append(vec![record(9)]).unwrap();
            assert_eq!(check(dir.path(), Some(log.end())), [], "{length}");
        }
    }

    #[test]
    fn damage_is_named_with_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = written(dir.path(), 1..7);
        let noted = log.end();
        log.append(vec![record(7)]).unwrap();
        let path = only_file(dir.path());
        let good = fs::read(&path).unwrap();
        let size = good.len() / 7;
        let block = |number: usize| &good[(number - 1) * size..number * size];
        let mut edited = good.clone();
        // The last byte of a block is the time of its record.
        edited[3 * size - 1] ^= 1;
        let mut no_message = good.clone();
        no_message[2 * size + 4] = 9;
        type Fault = (Kind, u64, u64);
        let cases: &[(&str, Vec<u8>, Fault)] = &[
            ("edited", edited, (Kind::Changed, 3, 3)),
            ("one record deleted", [&good[..size], &good[2 * size..]].concat(), (Kind::Missing, 2, 2)),
            (
                "two records exchanged",
                [&good[..size], block(3), block(2), &good[3 * size..]].concat(),
                (Kind::OutOfOrder, 2, 2),
            ),
            ("cut", good[..4 * size + 3].to_vec(), (Kind::Missing, 5, 6)),
            ("no message", no_message, (Kind::Missing, 3, 3)),
            ("a length that is too long", [&good[..size], &[0xff; 9]].concat(), (Kind::Missing, 2, 6)),
            ("empty", Vec::new(), (Kind::Missing, 1, 6)),
        ];
        for (name, bytes, expected) in cases {
            fs::write(&path, bytes).unwrap();
            let found = check(dir.path(), Some(noted));
            assert!(found.contains(expected), "{name}: {found:?}");
        }
        fs::remove_file(path).unwrap();
        assert_eq!(check(dir.path(), Some(noted)), [(Kind::Missing, 1, 6)]);
    }

    /// Somebody stops the server, changes the log together with all hashes, and starts the server again.
    #[test]
    fn a_log_that_was_written_again_leaves_a_trace() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let noted = written(dir.path(), 1..7).end();
        for times in [11..17, 11..20, 11..13] {
            let folder = other.path().join(format!("{}", times.end));
            written(&folder, times.clone());
            let (mut log, fits) = Log::open(&folder, u64::MAX, Some(noted)).unwrap();
            assert!(!fits);
            log.append(vec![record(20)]).unwrap();
            // Also when the cluster has noted a newer end since.
            assert!(!check(&folder, Some(log.end())).is_empty(), "{times:?}");
        }
    }

    /// With one such file, each start of the server ended with an error.
    #[test]
    fn a_file_that_cannot_be_read_stays_and_the_log_goes_on() {
        let long = v1::AuditRecord { event: "x".repeat(60_000), ..Default::default() }.encode_to_vec();
        let long = Bytes::from(long);
        for number in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            let (mut log, _) = Log::open(dir.path(), 1 << 20, None).unwrap();
            (0..12).for_each(|_| log.append(vec![long.clone()]).unwrap());
            let noted = log.end();
            let files = parts(dir.path()).unwrap();
            assert_eq!(files.len(), 3);
            let lost = &files[number];
            // A folder can be opened, and reading it is an error.
            fs::remove_file(&lost.path).unwrap();
            fs::create_dir(&lost.path).unwrap();

            let (mut log, fits) = Log::open(dir.path(), 1 << 20, Some(noted)).unwrap();
            assert_eq!(fits, number < 2, "only the last file has the noted end");
            log.append(vec![long.clone()]).unwrap();
            assert!(lost.path.is_dir(), "it was replaced");
            let last = files.get(number + 1).map_or(noted.next, |next| next.first) - 1;
            assert_eq!(check(dir.path(), Some(log.end())), [(Kind::Missing, lost.first, last)]);
            let found = read(dir.path(), log.end().next, &v1::ReadAuditRequest::default()).unwrap();
            assert_eq!(found.entries.len() as u64, 13 - (last + 1 - lost.first));
        }
    }

    #[test]
    fn old_files_are_deleted_and_the_rest_still_fits() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, _) = Log::open(dir.path(), 1 << 20, None).unwrap();
        let long = v1::AuditRecord { event: "x".repeat(60_000), ..Default::default() }.encode_to_vec();
        for _ in 0..50 {
            log.append(vec![long.clone().into()]).unwrap();
        }
        let bytes: u64 = parts(dir.path()).unwrap().iter().map(|part| part.bytes).sum();
        assert!((700_000..=1_100_000).contains(&bytes), "{bytes}");
        assert_eq!(check(dir.path(), Some(log.end())), []);
        // Pages go on where the last one stopped.
        let mut request = v1::ReadAuditRequest::default();
        let (end, mut found) = (log.end().next, Vec::new());
        while request.next != end {
            let answer = read(dir.path(), end, &request).unwrap();
            found.extend(answer.entries.iter().map(|entry| entry.number));
            (request.next, request.place) = (answer.next, answer.place);
        }
        let first = parts(dir.path()).unwrap()[0].first;
        assert!(first > 1 && found.into_iter().eq(first..end));
    }
}
