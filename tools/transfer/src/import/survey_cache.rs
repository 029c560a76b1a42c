//! Remembers in a local file which versions were surveyed, so that `finish` need not ask the source about each.
//!
//! It is only a cache: a record that is lost, damaged, of another bucket or of a version that the listing shows changed does
//! not match its checksum, and the version is surveyed again.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_client::v1;
use tool_kit::{CliError, blocking};

use super::page::SourceVersion;

/// The version's number here (8 bytes, big-endian), the end of its retention (8), its mode (1), flags (1), a checksum (6).
type Record = [u8; RECORD_BYTES];
const RECORD_BYTES: usize = 24;
const CHECKSUM_AT: usize = 18;
const MAGIC: &Record = b"dfs import survey v1   \n";
const FLUSH_BYTES: usize = 1024 * RECORD_BYTES;
const LOCK_READ: u8 = 1;
const LEGAL_HOLD: u8 = 2;
const PRIVATE: u8 = 4;

/// What the source said of a version whose tags have arrived.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(super) struct SurveyEntry {
    /// None: it was not read.
    pub lock: Option<v1::Lock>,
    /// Its ACL was read, and grants nothing to groups. Grants are not cached, so nothing is exposed on old information.
    pub is_private: bool,
}

pub(super) struct SurveyCache {
    path: PathBuf,
    bucket_id: Vec<u8>,
    /// Of earlier runs: sorted, and one for each version.
    records: Vec<Record>,
    file: Arc<File>,
    unwritten: RefCell<Vec<u8>>,
}

impl SurveyCache {
    /// The one beside this map of version ids.
    pub async fn open(map: &Path, bucket_id: &[u8]) -> Result<Self, CliError> {
        let mut name = map.as_os_str().to_owned();
        name.push(".cache");
        let (path, opened) = (PathBuf::from(&name), PathBuf::from(name));
        let (file, records) =
            blocking(move || load(&opened)).await?.map_err(|error| unusable(&path, error))?;
        let (bucket_id, file) = (bucket_id.to_vec(), Arc::new(file));
        Ok(Self { path, bucket_id, records, file, unwritten: RefCell::default() })
    }

    pub fn get(&self, version: &SourceVersion, number: u64) -> Option<SurveyEntry> {
        let record =
            &self.records[self.records.binary_search_by_key(&number, |record| word(record, 0)).ok()?];
        let (mode, flags) = (i32::from(record[16]), record[17]);
        let retention = v1::Retention { mode, until_unix_ms: word(record, 8), ..Default::default() };
        let lock =
            v1::Lock { retention: (mode != 0).then_some(retention), legal_hold: flags & LEGAL_HOLD != 0 };
        let entry =
            SurveyEntry { lock: (flags & LOCK_READ != 0).then_some(lock), is_private: flags & PRIVATE != 0 };
        (self.encode(version, number, entry) == *record).then_some(entry)
    }

    pub async fn put(
        &self,
        version: &SourceVersion,
        number: u64,
        entry: SurveyEntry,
    ) -> Result<(), CliError> {
        self.unwritten.borrow_mut().extend(self.encode(version, number, entry));
        let is_full = self.unwritten.borrow().len() >= FLUSH_BYTES;
        if is_full { self.flush().await } else { Ok(()) }
    }

    pub async fn flush(&self) -> Result<(), CliError> {
        let (file, bytes) = (Arc::clone(&self.file), self.unwritten.take());
        blocking(move || (&*file).write_all(&bytes)).await?.map_err(|error| unusable(&self.path, error))
    }

    pub async fn remove(self) {
        // One that stays does no harm.
        let _ = tokio::fs::remove_file(&self.path).await;
    }

    fn encode(&self, version: &SourceVersion, number: u64, entry: SurveyEntry) -> Record {
        let lock = entry.lock.unwrap_or_default();
        let retention = lock.retention.unwrap_or_default();
        let mut record = [0; RECORD_BYTES];
        record[..8].copy_from_slice(&number.to_be_bytes());
        record[8..16].copy_from_slice(&retention.until_unix_ms.to_be_bytes());
        record[16] = retention.mode as u8;
        record[17] = (u8::from(entry.lock.is_some()) * LOCK_READ)
            | (u8::from(lock.legal_hold) * LEGAL_HOLD)
            | (u8::from(entry.is_private) * PRIVATE);
        let mut hash = blake3::Hasher::new();
        hash.update(&record).update(&self.bucket_id).update(&version.unix_ms.to_be_bytes());
        hash.update(version.attributes.as_deref().unwrap_or_default().as_bytes());
        record[CHECKSUM_AT..].copy_from_slice(&hash.finalize().as_bytes()[..RECORD_BYTES - CHECKSUM_AT]);
        record
    }
}

fn word(record: &Record, at: usize) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|index| record[at + index]))
}

fn load(path: &Path) -> io::Result<(File, Vec<Record>)> {
    let mut file = File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
    let length = file.metadata()?.len() as usize;
    if length == 0 {
        file.write_all(MAGIC)?;
        return Ok((file, Vec::new()));
    }
    let mut records = vec![[0; RECORD_BYTES]; length / RECORD_BYTES];
    BufReader::new(&file).read_exact(records.as_flattened_mut())?;
    if records.first() != Some(MAGIC) {
        return Err(io::Error::other("it is not the cache of an import"));
    }
    // A crash may have left half a record.
    file.set_len((records.len() * RECORD_BYTES) as u64)?;
    // The last record of a version counts.
    records.reverse();
    records.pop();
    records.sort_by_key(|record| word(record, 0));
    records.dedup_by_key(|record| word(record, 0));
    Ok((file, records))
}

fn unusable(path: &Path, error: io::Error) -> CliError {
    CliError::io(format_args!("using {}", path.display()), error).with_hint("name another place with --map")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_last_record_of_an_unchanged_version_counts() {
        let folder = tempfile::tempdir().unwrap();
        let (map, version) = (folder.path().join("map"), SourceVersion::default());
        let retention = Some(v1::Retention { mode: 2, until_unix_ms: 9, ..Default::default() });
        let held = SurveyEntry { lock: Some(v1::Lock { retention, legal_hold: true }), is_private: true };
        for entry in [SurveyEntry::default(), held] {
            let cache = SurveyCache::open(&map, b"one").await.unwrap();
            cache.put(&version, 7, entry).await.unwrap();
            cache.flush().await.unwrap();
            (&*cache.file).write_all(b"torn").unwrap();
        }
        let cache = SurveyCache::open(&map, b"one").await.unwrap();
        assert_eq!((cache.get(&version, 7), cache.get(&version, 8)), (Some(held), None));
        assert_eq!(cache.get(&SourceVersion { unix_ms: 1, ..version.clone() }, 7), None);
        assert_eq!(cache.get(&SourceVersion { attributes: Some("a=b".into()), ..version.clone() }, 7), None);
        assert_eq!(SurveyCache::open(&map, b"two").await.unwrap().get(&version, 7), None);

        std::fs::write(folder.path().join("other.cache"), "a file of the user").unwrap();
        assert!(SurveyCache::open(&folder.path().join("other"), b"one").await.is_err());
    }
}
