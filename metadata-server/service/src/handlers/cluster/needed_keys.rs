//! The file `needed-keys` in the data directory: the public ids of the master keys that the state needs. With it
//! `--check-config` judges a master key file without opening the databases, which a running server holds.
//!
//! Crash promise: the file is replaced whole. Nothing but the check reads it, and each start writes it again.

use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use dfs_types::DfsError;
use serde::{Deserialize, Serialize};
use server_kit::Shutdown;

use crate::keyring::Keyring;
use crate::pipeline::Operations;
use crate::raft::{DirectoryLock, replace_file};

const FILE: &str = "needed-keys";
const MAX_FILE_BYTES: u64 = 4096;
/// Without a change of the state, so that a write that failed is tried again.
const INTERVAL: Duration = Duration::from_secs(2);

/// The content of the file, as JSON. All empty while there is no cluster.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyRequirement {
    /// Two during a rotation, the new one first.
    pub key_ids: Vec<Vec<u8>>,
    /// The one of them that wraps the secret of the shared realm.
    pub generation: u32,
    pub key_id: Vec<u8>,
    /// Whether other members could send a newer state.
    pub has_peers: bool,
}

/// Keeps the file up to date until the server stops.
pub async fn record(
    operations: Operations,
    data_dir: std::path::PathBuf,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    let (mut written, mut warned) = (None, false);
    let mut changes = operations.parts.consensus.watch_changes();
    loop {
        let is_last = shutdown.is_triggered();
        if let Ok(now) = operations.key_requirement()
            && written.as_ref() != Some(&now)
        {
            let (dir, content) = (data_dir.clone(), now.clone());
            let write = tokio::task::spawn_blocking(move || content.write(&dir)).await;
            match write.map_err(io::Error::other).and_then(|done| done) {
                Ok(()) => (written, warned) = (Some(now), false),
                Err(error) if !warned => {
                    tracing::warn!(%error, "{FILE} is not written, so --check-config cannot judge the master key file");
                    warned = true;
                }
                Err(_) => {}
            }
        }
        if is_last {
            return Ok(());
        }
        tokio::select! {
            () = shutdown.wait() => {}
            () = changes.wait(INTERVAL) => {}
        }
    }
}

/// Whether a server on `data_dir` could start with these keys. Returns a warning if that cannot be said.
///
/// # Errors
/// The one with which the server would end.
pub fn check(data_dir: &Path, keyring: &Keyring) -> Result<Option<String>, DfsError> {
    match KeyRequirement::read(data_dir) {
        Ok(required) => required.judge(keyring, || DirectoryLock::is_held(data_dir)),
        Err(error) if error.kind() == io::ErrorKind::NotFound && !data_dir.join("state").exists() => Ok(None),
        Err(error) => Ok(Some(format!(
            "the master key file was not compared with the state ({}: {error}); the next start writes that file",
            data_dir.join(FILE).display()
        ))),
    }
}

impl KeyRequirement {
    fn read(data_dir: &Path) -> io::Result<Self> {
        let file = std::fs::File::open(data_dir.join(FILE))?;
        Ok(serde_json::from_reader(io::BufReader::new(file.take(MAX_FILE_BYTES)))?)
    }

    fn write(&self, data_dir: &Path) -> io::Result<()> {
        replace_file(data_dir, FILE, &serde_json::to_vec(self)?).inspect_err(|_| {
            // An outdated file could make the check refuse the right key, and a supervisor would not start the server.
            drop(std::fs::remove_file(data_dir.join(FILE)));
        })
    }

    fn judge(&self, keyring: &Keyring, is_running: impl Fn() -> bool) -> Result<Option<String>, DfsError> {
        let ids = self.key_ids.iter().cloned().map(Bytes::from).collect();
        let Err(error) = keyring.follow(ids, (self.generation, &self.key_id)) else { return Ok(None) };
        // A member that was down while a rotation ended starts with the new key alone, and gets the newer state.
        let masters = keyring.report().masters;
        let is_recent = masters.iter().any(|master| master.generation >= self.generation);
        let agrees = masters
            .iter()
            .all(|master| (master.generation == self.generation) == (master.key_id == self.key_id));
        if is_recent && agrees && self.has_peers && !is_running() {
            let warning = "the master key file lacks a key that this server needed when it last ran: it starts only if the \
                           other members have finished a rotation since (`dfsctl key status`)";
            return Ok(Some(warning.to_owned()));
        }
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use chunk_format::keys::Masters;

    use super::*;

    /// Each key is a generation and the byte that its secret repeats.
    fn masters(keys: &[(u32, u8)]) -> Masters {
        let line =
            |(generation, byte): &(u32, u8)| format!("{generation}:{}\n", format!("{byte:02x}").repeat(32));
        Masters::parse(&keys.iter().map(line).collect::<String>()).unwrap()
    }

    #[test]
    fn only_a_stopped_member_with_peers_may_have_missed_a_rotation() {
        let id = masters(&[(2, 2)]).newest().id().to_vec();
        for (file, has_peers, is_running, expected) in [
            (&[(2, 2)][..], true, true, "passes"),
            (&[(1, 1), (2, 2), (3, 3)], false, false, "passes"),
            (&[(1, 1)], true, false, "refused"),
            (&[(2, 9), (3, 3)], true, false, "refused"),
            (&[(3, 2)], true, false, "refused"),
            (&[(3, 3)], true, false, "warns"),
            (&[(3, 3)], true, true, "refused"),
            (&[(3, 3)], false, false, "refused"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let required =
                KeyRequirement { key_ids: vec![id.clone()], generation: 2, key_id: id.clone(), has_peers };
            required.write(dir.path()).unwrap();
            let _lock = is_running.then(|| DirectoryLock::take(dir.path()).unwrap().unwrap());
            let keyring = Keyring::new(masters(file), std::sync::Arc::new(dfs_types::OsEntropy));
            let verdict = check(dir.path(), &keyring)
                .map_or("refused", |warning| warning.map_or("passes", |_| "warns"));
            assert_eq!(verdict, expected, "{file:?}, peers: {has_peers}, running: {is_running}");
        }
    }

    #[test]
    fn during_a_rotation_a_running_member_needs_both_keys() {
        let id = |generation: u8| masters(&[(generation.into(), generation)]).newest().id().to_vec();
        let required =
            KeyRequirement { key_ids: vec![id(2), id(1)], generation: 2, key_id: id(2), has_peers: true };
        let judge = |file: &[(u32, u8)], is_running| {
            let keyring = Keyring::new(masters(file), std::sync::Arc::new(dfs_types::OsEntropy));
            required.judge(&keyring, || is_running)
        };
        assert_eq!(judge(&[(1, 1), (2, 2)], true).unwrap(), None);
        assert!(judge(&[(2, 2)], true).is_err() && judge(&[(1, 1)], false).is_err());
        assert!(judge(&[(2, 2)], false).unwrap().is_some());
    }
}
