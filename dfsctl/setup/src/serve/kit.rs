//! The recovery kit: in the folder of `--kit`, or else a copy on each disk.
//!
//! Operators change its files, with `dfsctl key add` and `dfsctl pki renew-root`. What is new spreads to the other copies.
//! With [`key_command`], no master.key is read, written or deleted.

mod master_keys;

use std::cmp::Reverse;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use dfs_types::ClusterId;
use transport::{Authority, ChainSummary};
use zeroize::Zeroizing;

use super::files::{Durability, make_folder, write};
use super::upkeep::clock;
use crate::dev::conflict;
use crate::pki::Secrets;
use crate::pki::kit::RecoveryKit;
use crate::{CliError, text_file};
use master_keys::MasterKeys;

pub(super) const FOLDER: &str = "recovery-kit";
pub(super) const MASTER_KEY: &str = "master.key";
pub(super) const KEY_COMMAND_VARIABLE: &str = "DFS_MASTER_KEY_COMMAND";

/// The metadata servers inherit the variable.
pub(crate) fn key_command() -> Option<String> {
    super::variable(KEY_COMMAND_VARIABLE)
}

pub(super) struct Kit {
    pub cluster: ClusterId,
    pub root: Authority,
    master_keys: MasterKeys,
    /// For the folder `client`, once the cluster has listed it. It differs from admin.key, which ends with this machine.
    pub api_key: Option<Zeroizing<String>>,
}

/// Of two certificates of the root, that with the greater one counts.
fn lifetime(root_pem: &str) -> Option<(u64, Reverse<u64>)> {
    ChainSummary::read(root_pem).ok().map(|root| (root.expires_unix_ms, Reverse(root.begins_unix_ms)))
}

impl Kit {
    /// With the API key of the first admin.
    pub fn draw() -> Result<(Self, String), CliError> {
        let Secrets { authority, master_key, admin_key } = Secrets::draw()?;
        let (root, master_keys) =
            (clock::lasting(&authority)?, MasterKeys::parse(Path::new(""), master_key)?);
        Ok((Self { cluster: root.cluster(), root, master_keys, api_key: None }, admin_key.trim().to_owned()))
    }

    /// All that these folders have. One whole copy is enough.
    pub fn read(dirs: &[PathBuf], cluster_id: &str) -> Result<Self, CliError> {
        let (mut roots, mut keys, mut failure) = (Vec::new(), Vec::new(), conflict("no disk is left"));
        for dir in dirs {
            match Self::read_copy(dir, cluster_id) {
                Ok((root, master_keys)) => {
                    roots.push(root);
                    keys.push(master_keys);
                }
                Err(error) => failure = error,
            }
        }
        let root = roots.into_iter().max_by_key(|root| lifetime(root.cert_pem())).ok_or_else(|| {
            failure.with_hint(
                "name a copy of this server's recovery kit with --kit: master.key, ca.pem and ca.key",
            )
        })?;
        Ok(Self { cluster: root.cluster(), root, master_keys: MasterKeys::merge(keys), api_key: None })
    }

    fn read_copy(dir: &Path, cluster_id: &str) -> Result<(Authority, MasterKeys), CliError> {
        let command = key_command();
        let master_keys = if command.is_none() { MasterKeys::read(dir)? } else { MasterKeys::default() };
        let root = RecoveryKit::open_with(dir, command.as_deref())?.root;
        if root.cluster().to_string() != cluster_id {
            return Err(conflict(format!("{} is the recovery kit of another cluster", dir.display())));
        }
        Ok((root, master_keys))
    }

    /// Takes over what was read again. Returns whether it has changed.
    pub fn follow(&mut self, read: Self) -> bool {
        let has_new_root = lifetime(read.root.cert_pem()) > lifetime(self.root.cert_pem());
        if has_new_root {
            self.root = read.root;
        }
        !std::mem::replace(&mut self.master_keys, read.master_keys).equals(&self.master_keys) || has_new_root
    }

    /// Whether this kit has every master key of that in `dir`.
    pub fn covers(&self, dir: &Path) -> bool {
        let keys = text_file::read(&dir.join(MASTER_KEY));
        keys.is_ok_and(|keys| keys.lines().all(|line| self.master_keys.has_line(line)))
    }

    /// In hex. Unknown with a command.
    pub fn newest_key_id(&self) -> Option<String> {
        self.master_keys.newest_id()
    }

    /// Returns the generations of which `dir` had another key.
    pub fn write(&self, dir: &Path) -> Result<Vec<u32>, CliError> {
        make_folder(dir, 0o700)?;
        let lock = File::open(dir).map_err(|error| CliError::io(dir.display(), error))?;
        // `dfsctl key` is changing the file, and that change leads to another write.
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Ok(Vec::new());
        }
        self.write_root(dir)?;
        write(&dir.join("ca.key"), &Zeroizing::new(self.root.key_pem()), Durability::Synced)?;
        let file = dir.join(MASTER_KEY);
        let own = (key_command().is_none() && file.exists()).then(|| text_file::read(&file)).transpose();
        let own = own.map_err(|error| error.with_hint("move that file away, and it is written anew"))?;
        let Some(update) = self.master_keys.update(dir, own)? else { return Ok(Vec::new()) };
        write(&file, &update.text, Durability::Synced).map(|()| update.set_aside)
    }

    /// A certificate that was renewed since this kit was read stays.
    pub fn write_root(&self, dir: &Path) -> Result<(), CliError> {
        let (file, pem) = (dir.join("ca.pem"), self.root.cert_pem());
        let (old, key) = (text_file::read(&file).unwrap_or_default(), ChainSummary::read(pem)?.key);
        if ChainSummary::read(&old).is_ok_and(|old| old.key != key) {
            return Err(conflict(format!("{} is damaged, or of another cluster", dir.display()))
                .with_hint("move it away, and it is written anew"));
        }
        write(&file, if lifetime(&old) > lifetime(pem) { &old } else { pem }, Durability::Synced)
    }
}
