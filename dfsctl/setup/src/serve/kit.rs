//! The recovery kit: in the folder of `--kit`, or else a copy on each disk.
//!
//! Operators change its files, with `dfsctl key add` and `dfsctl pki renew-root`. The newest spreads to the other copies.
//! With [`key_command`], no master.key is read, written or deleted.

use std::path::{Path, PathBuf};

use chunk_format::keys::Masters;
use dfs_types::ClusterId;
use transport::{Authority, ChainSummary};
use zeroize::Zeroizing;

use super::files::{Durability, make_folder, write};
use crate::dev::conflict;
use crate::pki::Secrets;
use crate::pki::kit::RecoveryKit;
use crate::{CliError, text_file};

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
    /// Empty with a command.
    master_key: Zeroizing<String>,
}

fn generation(master_key: &str) -> Option<u32> {
    Masters::parse(master_key).ok().map(|masters| masters.newest().generation)
}

fn expiry(root: &Authority) -> u64 {
    ChainSummary::read(root.cert_pem()).map_or(0, |root| root.expires_unix_ms)
}

impl Kit {
    /// With the API key of the first admin.
    pub fn draw() -> Result<(Self, String), CliError> {
        let Secrets { authority, master_key, admin_key } = Secrets::draw()?;
        Ok((Self { cluster: authority.cluster(), root: authority, master_key }, admin_key.trim().to_owned()))
    }

    /// The newest that these folders have. One whole copy is enough.
    pub fn read(dirs: &[PathBuf], cluster_id: &str) -> Result<Self, CliError> {
        let copies = dirs.iter().map(|dir| Self::read_copy(dir, cluster_id));
        let newest = copies.reduce(|one, other| match (one, other) {
            (Ok(one), Ok(other)) => Ok(Self {
                cluster: one.cluster,
                root: std::cmp::max_by_key(other.root, one.root, expiry),
                master_key: std::cmp::max_by_key(other.master_key, one.master_key, |key| generation(key)),
            }),
            (one, other) => other.or(one),
        });
        newest.unwrap_or_else(|| Err(conflict("no disk is left"))).map_err(|error| {
            error.with_hint(
                "name a copy of this server's recovery kit with --kit: master.key, ca.pem and ca.key",
            )
        })
    }

    fn read_copy(dir: &Path, cluster_id: &str) -> Result<Self, CliError> {
        let (command, mut master_key) = (key_command(), Zeroizing::<String>::default());
        if command.is_none() {
            master_key = text_file::read(&dir.join(MASTER_KEY))?;
            Masters::parse(&master_key)
                .map_err(|error| CliError::failed(format!("{}: {error}", dir.join(MASTER_KEY).display())))?;
        }
        let root = RecoveryKit::open_with(dir, command.as_deref())?.root;
        if root.cluster().to_string() != cluster_id {
            return Err(conflict(format!("{} is the recovery kit of another cluster", dir.display())));
        }
        Ok(Self { cluster: root.cluster(), root, master_key })
    }

    /// Whether this kit has every master key of that in `dir`.
    pub fn covers(&self, dir: &Path) -> bool {
        let has = |line: &str| self.master_key.contains(line.trim());
        text_file::read(&dir.join(MASTER_KEY)).is_ok_and(|keys| keys.lines().all(has))
    }

    /// In hex. Unknown with a command.
    pub fn newest_key_id(&self) -> Option<String> {
        Masters::parse(&self.master_key).ok().map(|masters| dfs_types::ids::hex(&masters.newest().id()))
    }

    pub fn equals(&self, other: &Self) -> bool {
        self.master_key == other.master_key && self.root.cert_pem() == other.root.cert_pem()
    }

    /// A master key file that is as new as this one keeps its content.
    pub fn write(&self, dir: &Path) -> Result<(), CliError> {
        make_folder(dir, 0o700)?;
        let own = text_file::read(&dir.join(MASTER_KEY)).ok();
        let root = text_file::read(&dir.join("ca.pem")).ok().and_then(|pem| ChainSummary::read(&pem).ok());
        let key = ChainSummary::read(self.root.cert_pem())?.key;
        if root.is_some_and(|root| root.key != key)
            || own.as_ref().is_some_and(|own| generation(own).is_none())
        {
            return Err(conflict(format!("{} is damaged, or of another cluster", dir.display()))
                .with_hint("move it away, and it is written anew"));
        }
        let own = own.filter(|own| generation(own) >= generation(&self.master_key));
        write(&dir.join("ca.pem"), self.root.cert_pem(), Durability::Synced)?;
        write(&dir.join("ca.key"), &Zeroizing::new(self.root.key_pem()), Durability::Synced)?;
        if self.master_key.is_empty() {
            return Ok(());
        }
        write(&dir.join(MASTER_KEY), own.as_ref().unwrap_or(&self.master_key), Durability::Synced)
    }
}
