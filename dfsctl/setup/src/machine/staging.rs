//! The keys of a set-up that is under way. They are durable before the cluster hears of them, because a token is spent on the
//! first keys that it sees, and only a retry with the same keys succeeds.

use std::fs::File;
use std::path::{Path, PathBuf};

use dfs_types::ids::{from_hex, hex};
use transport::envelope::EnvelopeKey;
use transport::{ServerKey, TransportError};
use zeroize::Zeroizing;

use super::SETTINGS_DIR;
use super::system::make_dir;
use crate::{CliError, private_file, text_file};

pub(super) struct StagedKeys {
    dir: PathBuf,
    /// One set-up at a time chooses ports and disks on a machine.
    _lock: File,
}

impl StagedKeys {
    /// `name` tells this set-up from others: the id of its token.
    pub fn open(name: &str) -> Result<Self, CliError> {
        let all = Path::new(SETTINGS_DIR).join("setup");
        make_dir(&all, 0o700)?;
        let lock =
            File::open(&all).map_err(|error| CliError::io(format!("opening {}", all.display()), error))?;
        lock.try_lock().map_err(|_| {
            CliError::failed("another `dfsctl join` or `dfsctl cluster init` runs on this machine")
                .with_hint("let it finish, or end it")
        })?;
        let dir = all.join(name);
        make_dir(&dir, 0o700)?;
        Ok(Self { dir, _lock: lock })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn server_key(&self, slot: &str) -> Result<ServerKey, CliError> {
        Ok(ServerKey::from_pem(&self.once(slot, || Ok(ServerKey::generate()?.pem()))?)?)
    }

    pub fn envelope_key(&self) -> Result<EnvelopeKey, CliError> {
        let text = self.once("envelope", || Ok(hex(&Zeroizing::new(EnvelopeKey::generate()?.to_bytes()))))?;
        let bytes = from_hex(&text)
            .ok_or_else(|| CliError::failed(format!("a key in {} is damaged", self.dir.display())))?;
        Ok(EnvelopeKey::from_bytes(&Zeroizing::new(bytes)))
    }

    fn once(
        &self,
        slot: &str,
        generate: impl FnOnce() -> Result<String, TransportError>,
    ) -> Result<Zeroizing<String>, CliError> {
        let file = self.dir.join(format!("{slot}.key"));
        if !file.exists() {
            private_file::replace(&file, Zeroizing::new(generate()?).as_bytes(), private_file::OWNER)?;
        }
        text_file::read(&file)
    }

    /// The servers have their keys. Without the envelope key, a recorded envelope is of no use either.
    pub fn finish(self) -> Result<(), CliError> {
        std::fs::remove_dir_all(&self.dir)
            .map_err(|error| CliError::io(format!("removing {}", self.dir.display()), error))
    }
}
