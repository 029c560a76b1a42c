//! The staging area: what has arrived of a snapshot that this member fetches. It outlives the connection, the leader and the
//! process.
//!
//! ```text
//! incoming/staging/offer        which export of which member is being fetched
//! incoming/staging/HASH         a whole file, by its BLAKE3
//! incoming/staging/HASH.part    the beginning of one
//! ```
//! Files are named by content, so they also serve a later snapshot that has them.
//!
//! Crash promise: a file gets its name when it is checked and synced. A part may have any content; the hash finds that out.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_proto::v1::{SnapshotFile, SnapshotOffer};
use dfs_types::ids::hex;
use prost::Message;

use super::files;

/// Below `incoming/`.
pub const FOLDER: &str = "staging";
const OFFER: &str = "offer";
const PART: &str = "part";

pub struct Staging {
    dir: PathBuf,
    offer: Option<SnapshotOffer>,
    /// The source of `offer` is given up. Its files stay for the next one.
    abandoned: bool,
    /// How long this process has worked on `offer`.
    pub invested: Duration,
    /// Since when the source of `offer` fails.
    pub failing_since: Option<tokio::time::Instant>,
}

impl Staging {
    /// Finds what an earlier process has fetched.
    pub fn open(incoming: &Path) -> io::Result<Self> {
        let dir = incoming.join(FOLDER);
        let offer = fs::read(dir.join(OFFER)).ok().and_then(|bytes| SnapshotOffer::decode(&bytes[..]).ok());
        if offer.is_none() {
            files::remove_entry(&dir)?;
        }
        Ok(Self { dir, offer, abandoned: false, invested: Duration::ZERO, failing_since: None })
    }

    /// The offer to go on with, if it reaches `min_index`.
    pub fn resumable(&self, min_index: u64) -> Option<SnapshotOffer> {
        self.offer.clone().filter(|offer| !self.abandoned && offer.index >= min_index)
    }

    pub fn begin(&mut self, offer: SnapshotOffer) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        files::replace(&self.dir, OFFER, &offer.encode_to_vec())?;
        (self.offer, self.abandoned) = (Some(offer), false);
        (self.invested, self.failing_since) = (Duration::ZERO, None);
        Ok(())
    }

    pub fn abandon(&mut self) {
        self.abandoned = true;
    }

    /// Removes everything, unless it belongs to a snapshot that is newer than entry `index`.
    pub fn clear_up_to(&mut self, index: u64) -> io::Result<()> {
        if self.offer.as_ref().is_some_and(|offer| offer.index <= index) {
            files::remove_tree(&self.dir)?;
            self.offer = None;
        }
        Ok(())
    }

    /// The length of all files that are here.
    pub fn bytes(&self) -> io::Result<u64> {
        Ok(files::list_if_present(&self.dir)?.1)
    }

    fn path_of(&self, file: &SnapshotFile) -> PathBuf {
        self.dir.join(hex(&file.blake3))
    }

    /// Removes the files that `manifest` does not name.
    pub fn retain(&self, manifest: &[SnapshotFile]) -> io::Result<()> {
        let wanted: HashSet<PathBuf> = manifest.iter().map(|file| self.path_of(file)).collect();
        for (name, path) in files::list(&self.dir)?.0 {
            let whole = self.dir.join(name.strip_suffix(".part").unwrap_or(&name));
            if name != OFFER && !wanted.contains(&whole) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub fn has(&self, file: &SnapshotFile) -> bool {
        fs::metadata(self.path_of(file)).is_ok_and(|there| there.len() == file.length)
    }

    /// How many bytes of `file` are here.
    pub fn present_bytes(&self, file: &SnapshotFile) -> u64 {
        if self.has(file) {
            return file.length;
        }
        fs::metadata(self.path_of(file).with_extension(PART)).map_or(0, |part| part.len().min(file.length))
    }

    /// Takes `file` from the database in `state` if that has it. A member that got its state from the same source shares
    /// all tables and blob files that neither has rewritten, and under the same names.
    pub fn adopt(&self, file: &SnapshotFile, state: &Path) -> io::Result<()> {
        let (own, link) = (state.join(&file.name), self.path_of(file).with_extension("link"));
        let may_be =
            files::is_immutable(&own) && fs::metadata(&own).is_ok_and(|own| own.len() == file.length);
        // The link comes before the hash, because a compaction may delete the file at any time.
        if self.has(file) || !may_be || fs::hard_link(&own, &link).is_err() {
            return Ok(());
        }
        match files::hash(&link) {
            Ok((_, hash)) if hash.as_bytes()[..] == file.blake3[..] => {
                File::open(&link)?.sync_all()?;
                fs::rename(link, self.path_of(file))
            }
            _ => fs::remove_file(link),
        }
    }

    /// Opens `file` for writing, behind what has arrived of it.
    pub fn append(&self, file: &SnapshotFile) -> io::Result<FileWriter> {
        FileWriter::open(self.path_of(file).with_extension(PART), self.path_of(file), file)
    }

    /// Puts the files into the empty folder `to` under their real names.
    pub fn assemble(&self, manifest: &[SnapshotFile], to: &Path) -> io::Result<()> {
        for file in manifest {
            let (from, target) = (self.path_of(file), to.join(&file.name));
            if fs::hard_link(&from, &target).is_err() {
                let mut copy = File::create_new(&target)?;
                io::copy(&mut File::open(&from)?, &mut copy)?;
                copy.sync_all()?;
            }
        }
        files::sync_dir(to)
    }
}

/// Writes one file of a snapshot, and checks it against its length and hash.
pub struct FileWriter {
    file: File,
    part: PathBuf,
    whole: PathBuf,
    expected: SnapshotFile,
    hasher: blake3::Hasher,
}

impl FileWriter {
    /// Appends to `part`, which becomes `whole` at the end.
    pub fn open(part: PathBuf, whole: PathBuf, expected: &SnapshotFile) -> io::Result<Self> {
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(&part)?;
        if file.metadata()?.len() > expected.length {
            file.set_len(0)?;
        }
        let mut hasher = blake3::Hasher::new();
        io::copy(&mut file, &mut hasher)?;
        Ok(Self { file, part, whole, expected: expected.clone(), hasher })
    }

    /// How many bytes it has.
    pub fn offset(&self) -> u64 {
        self.hasher.count()
    }

    fn invalid(&self, what: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("{} is {what}", self.expected.name))
    }

    pub fn write(&mut self, data: &[u8]) -> io::Result<()> {
        if self.offset() + data.len() as u64 > self.expected.length {
            return Err(self.invalid("too long"));
        }
        self.hasher.update(data);
        self.file.write_all(data)
    }

    /// A file that is short stays, to be resumed. One with wrong content is removed.
    pub fn finish(self) -> io::Result<()> {
        if self.offset() < self.expected.length {
            return Err(self.invalid("short"));
        }
        if self.hasher.finalize().as_bytes()[..] != self.expected.blake3[..] {
            fs::remove_file(&self.part)?;
            return Err(self.invalid("damaged"));
        }
        self.file.sync_all()?;
        fs::rename(&self.part, &self.whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, content: &[u8]) -> SnapshotFile {
        let blake3 = blake3::hash(content).as_bytes().to_vec().into();
        SnapshotFile { name: name.into(), length: content.len() as u64, blake3 }
    }

    fn begun(incoming: &Path) -> Staging {
        let mut staging = Staging::open(incoming).unwrap();
        staging.begin(SnapshotOffer { index: 7, ..Default::default() }).unwrap();
        staging
    }

    #[test]
    fn a_file_resumes_at_its_byte_after_a_restart() {
        let (dir, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let table = file("1.sst", b"hello");
        let mut writer = begun(dir.path()).append(&table).unwrap();
        writer.write(b"hel").unwrap();
        assert!(writer.finish().is_err());

        let mut staging = Staging::open(dir.path()).unwrap();
        assert!(staging.resumable(7).is_some() && staging.resumable(8).is_none());
        staging.retain(std::slice::from_ref(&table)).unwrap();
        let mut writer = staging.append(&table).unwrap();
        assert_eq!((writer.offset(), staging.present_bytes(&table)), (3, 3));
        writer.write(b"lo").unwrap();
        writer.finish().unwrap();
        staging.assemble(std::slice::from_ref(&table), to.path()).unwrap();
        assert_eq!(fs::read(to.path().join("1.sst")).unwrap(), b"hello");
        staging.clear_up_to(6).unwrap();
        assert!(staging.has(&table));
        staging.clear_up_to(7).unwrap();
        assert_eq!(staging.bytes().unwrap(), 0);
    }

    /// A power loss can leave anything in a file that was not synced.
    #[test]
    fn a_damaged_beginning_is_fetched_again() {
        let dir = tempfile::tempdir().unwrap();
        let (staging, table) = (begun(dir.path()), file("1.sst", b"hello"));
        staging.append(&table).unwrap().write(b"\0\0\0").unwrap();
        let mut writer = staging.append(&table).unwrap();
        writer.write(b"lo").unwrap();
        assert!(writer.finish().is_err() && !staging.has(&table));
        assert_eq!(staging.append(&table).unwrap().offset(), 0);
    }

    #[test]
    fn only_equal_files_are_adopted_and_only_wanted_ones_kept() {
        let (dir, state) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let staging = begun(dir.path());
        let manifest = [file("1.sst", b"same"), file("2.sst", b"ours"), file("MANIFEST-3", b"grows")];
        for (name, content) in [("1.sst", "same"), ("2.sst", "mine"), ("MANIFEST-3", "grows")] {
            fs::write(state.path().join(name), content).unwrap();
        }
        manifest.iter().for_each(|file| staging.adopt(file, state.path()).unwrap());
        assert_eq!(manifest.each_ref().map(|file| staging.has(file)), [true, false, false]);
        staging.retain(&manifest[1..]).unwrap();
        assert!(!staging.has(&manifest[0]) && state.path().join("1.sst").exists());
    }
}
