//! The file of a baseline: a line with the format's version, then one JSON record a line. Changes are appended, so saving costs
//! what has changed. A crash leaves a prefix of the records, which is an older baseline.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::baseline::{BaselineEntry, Checkpoint, DirectoryEntry};

const HEADER: &[u8] = b"{\"format\":1}\n";
/// The file is compacted when it has doubled, but not for fewer records than this.
const MIN_APPENDS: usize = 1000;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Record {
    File(String, Option<BaselineEntry>),
    Checkpoint(Checkpoint),
    Directory(String, Option<DirectoryEntry>),
    Mount(String, bool),
    Umasked(String, Option<u32>),
    Downloaded(bool),
}

pub(crate) struct Journal {
    path: PathBuf,
    /// Until the next compaction. 0 at first and after an error, so nothing is appended behind a torn record.
    appends_left: usize,
}

impl Journal {
    pub fn new(path: PathBuf) -> Self {
        Self { path, appends_left: 0 }
    }

    /// None: there is no such file.
    pub fn read(path: &Path) -> io::Result<Option<Vec<Record>>> {
        let bytes = match std::fs::read(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            read => read?,
        };
        let records = bytes.strip_prefix(HEADER).ok_or_else(|| io::Error::other("its format is unknown"))?;
        let whole = records.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        Ok(Some(whole.map(serde_json::from_slice).collect::<Result<_, _>>()?))
    }

    /// Appends `changes`, or replaces the file by `snapshot`, which includes them.
    pub fn write(&mut self, changes: &[Record], snapshot: impl FnOnce() -> Vec<Record>) -> io::Result<()> {
        self.appends_left = match std::mem::take(&mut self.appends_left).checked_sub(changes.len()) {
            Some(left) if self.append(changes).is_ok() => left,
            _ => {
                let records = snapshot();
                self.replace(&records).map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("{} cannot be written: {error}", self.path.display()),
                    )
                })?;
                records.len().max(MIN_APPENDS)
            }
        };
        Ok(())
    }

    fn append(&self, records: &[Record]) -> io::Result<()> {
        let mut file = File::options().append(true).open(&self.path)?;
        file.write_all(&encode(b"", records)?)?;
        file.sync_data()
    }

    fn replace(&self, records: &[Record]) -> io::Result<()> {
        std::fs::create_dir_all(self.path.parent().unwrap_or(&self.path))?;
        // Two one-way syncs of one pair may end together.
        let suffix = format!(".{}", std::process::id());
        let options = atomic_file::Options { suffix: &suffix, mode: Some(0o600), sync_dir: true };
        atomic_file::replace(&self.path, &encode(HEADER, records)?, options)
    }
}

fn encode(header: &[u8], records: &[Record]) -> io::Result<Vec<u8>> {
    let mut bytes = header.to_vec();
    for record in records {
        serde_json::to_writer(&mut bytes, record)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = r#"{"format":1}
{"file":["a\nb",{"version":7,"local":{"size":1,"mtime_ns":-2,"ctime_ns":3,"mode":420},"hash":340282366920938463463374607431768211455}]}
{"checkpoint":{"folder":{"inode":2,"created_ns":5},"bucket_id":"0a","cursor":9}}
{"file":["a\nb",null]}
{"checkpoint":{"folder":{"inode":0,"created_ns":null},"bucket_id":"0a","cursor":9,"history":"1-2-a-b"}}
{"directory":["a/",{"version":8,"mode":448}]}
{"mount":["a/usb/",true]}
{"file":["c",{"version":7,"local":{"size":1,"mtime_ns":2,"ctime_ns":3,"mode":420,"inode":4},"hash":null}]}
{"downloaded":true}
"#;

    #[test]
    fn a_file_that_is_cut_anywhere_gives_its_whole_records() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("baseline");
        for end in HEADER.len()..=GOLDEN.len() {
            std::fs::write(&path, &GOLDEN[..end]).unwrap();
            let whole = &GOLDEN[..=GOLDEN[..end].rfind('\n').unwrap()];
            assert_eq!(encode(HEADER, &Journal::read(&path).unwrap().unwrap()).unwrap(), whole.as_bytes());
        }
        for unreadable in [GOLDEN.replace("\"format\":1", "\"format\":2"), GOLDEN.replace("cursor", "\0")] {
            std::fs::write(&path, unreadable).unwrap();
            assert!(Journal::read(&path).is_err());
        }
    }

    #[test]
    fn changes_are_appended_until_the_file_has_doubled() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(dir.path().join("baseline"));
        let records = |count| vec![Record::File("a".to_owned(), None); count];
        for (changes, stored) in [(1, 2000), (1, 2001), (1999, 4000), (1, 2000)] {
            journal.write(&records(changes), || records(2000)).unwrap();
            assert_eq!(Journal::read(&journal.path).unwrap().unwrap().len(), stored);
        }
    }
}
