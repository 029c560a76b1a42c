//! The record of one run: a file with a line of JSON for each scenario that has ended, and a last one for the verdict. A record
//! without a verdict is of a run that was cut off. Each line is synced before its result is printed, and a torn one is dropped.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

const RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub name: String,
    pub seed: u64,
    pub seconds: u64,
    /// Its last lines, if it failed.
    pub failure: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Entry {
    Scenario(Outcome),
    Verdict(String),
}

/// Holds the lock of its file.
pub struct Record(File);

impl Record {
    /// Also returns the outcomes of a run that was cut off, by name. The record of a finished run is emptied.
    pub fn open(path: &Path) -> Result<(Self, BTreeMap<String, Outcome>)> {
        let folder = path.parent().context("a record needs a folder")?;
        fs::create_dir_all(folder)?;
        expire(folder)?;
        let mut file = File::options().read(true).append(true).create(true).open(path)?;
        file.try_lock().context("the same command may be running already")?;
        let mut text = Vec::new();
        file.read_to_end(&mut text)?;
        let (mut outcomes, mut valid_bytes) = (BTreeMap::new(), 0);
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            match serde_json::from_slice(line) {
                Ok(Entry::Scenario(outcome)) if line.ends_with(b"\n") => {
                    outcomes.insert(outcome.name.clone(), outcome);
                    valid_bytes += line.len() as u64;
                }
                Ok(Entry::Verdict(_)) => {
                    (outcomes, valid_bytes) = (BTreeMap::new(), 0);
                    break;
                }
                _ => break,
            }
        }
        file.set_len(valid_bytes)?;
        Ok((Self(file), outcomes))
    }

    pub fn append(&mut self, entry: &Entry) -> Result<()> {
        self.0.write_all((serde_json::to_string(entry)? + "\n").as_bytes())?;
        Ok(self.0.sync_data()?)
    }
}

fn expire(folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        let age =
            entry.metadata().and_then(|found| found.modified()).ok().and_then(|time| time.elapsed().ok());
        if age.is_some_and(|age| age > RETENTION) {
            // Another run may have removed it.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(name: &str) -> Outcome {
        Outcome { name: name.to_owned(), seed: 7, seconds: 3, failure: Some("two\nlines".to_owned()) }
    }

    fn append(path: &Path, entry: Entry) {
        Record::open(path).unwrap().0.append(&entry).unwrap();
    }

    fn outcomes(path: &Path) -> Vec<Outcome> {
        Record::open(path).unwrap().1.into_values().collect()
    }

    #[test]
    fn a_torn_line_costs_only_its_own_outcome() {
        for lost_bytes in [1, 20] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("run");
            append(&path, Entry::Scenario(failed("a")));
            append(&path, Entry::Scenario(failed("b")));
            let whole = fs::read(&path).unwrap();
            fs::write(&path, &whole[..whole.len() - lost_bytes]).unwrap();
            append(&path, Entry::Scenario(failed("c")));
            assert_eq!(outcomes(&path), [failed("a"), failed("c")]);
        }
    }

    #[test]
    fn a_finished_run_begins_anew() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("run");
        append(&path, Entry::Scenario(failed("a")));
        append(&path, Entry::Verdict("FAILED".to_owned()));
        append(&path, Entry::Scenario(failed("b")));
        assert_eq!(outcomes(&path), [failed("b")]);
    }

    #[test]
    fn two_runs_never_share_a_record() {
        let folder = tempfile::tempdir().unwrap();
        let _first = Record::open(&folder.path().join("run")).unwrap();
        assert!(Record::open(&folder.path().join("run")).is_err());
    }
}
