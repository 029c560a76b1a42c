//! The offline secrets of a cluster, as `dfsctl cluster init` and `dfsctl pki init` write them, and what only they can do:
//! replace the issuing CA, and renew the root.

use std::path::{Path, PathBuf};

use chunk_format::join::{issuer_key_id, issuer_mac};
use chunk_format::keys::{self, WrapKind};
use dfs_client::{Client, v1};
use dfs_types::ids::hex;
use dfs_types::{OsEntropy, SystemClock};
use serde_json::json;
use server_kit::MasterKeySource;
use transport::ca::root_of_key;
use transport::{Authority, ChainSummary, IssuingCa, ServerKey};
use zeroize::Zeroizing;

use super::folder::{Folder, read};
use super::key_source::ClusterKeys;
use super::{make, names};
use crate::{CliError, Context, Exit, format};

/// In a master key file, it turns the line of a key into a comment.
pub const SET_ASIDE: &str = "# set aside, because another disk had another key as this generation: ";

pub struct RecoveryKit {
    folder: Folder,
    pub root: Authority,
    /// Its own file, except under `dfsctl serve` with a command.
    pub(crate) master_key: MasterKeySource,
}

impl RecoveryKit {
    fn new(folder: Folder, root: Authority) -> Self {
        let master_key = MasterKeySource::File(folder.authority_dir().join("master.key"));
        Self { folder, root, master_key }
    }

    pub fn is_in(dir: &Path) -> bool {
        dir.join("authority/ca.key").exists()
    }

    /// Keeps what is there. `metadata`: HOST:PORT of the first members.
    pub fn create(dir: &Path, metadata: &[String]) -> Result<Self, CliError> {
        let folder = Folder::new(dir, false)?;
        let root = folder.authority()?.map_or_else(|| make::authority(&folder), Ok)?;
        let members: Vec<_> =
            metadata.iter().enumerate().map(|(number, address)| format!("m{number}={address}")).collect();
        make::client(&folder, &root, &names::parse(&members, &[], &[])?)?;
        Ok(Self::new(folder, root))
    }

    pub fn open(dir: &Path) -> Result<Self, CliError> {
        if !Self::is_in(dir) && dir.join("ca.key").exists() {
            return Self::open_keys(dir);
        }
        if !Self::is_in(dir) {
            let error = CliError::failed(format!("{} has no authority/ca.key", dir.display()));
            return Err(CliError { exit: Exit::NotFound, ..error }
                .with_hint("name the recovery kit, or the folder of `dfsctl pki init`"));
        }
        let folder = Folder::new(dir, false)?;
        let root = folder.authority()?.ok_or_else(|| make::no_authority(&folder))?;
        Ok(Self::new(folder, root))
    }

    /// Also takes a folder that has only master.key, ca.pem and ca.key.
    pub fn open_keys(dir: &Path) -> Result<Self, CliError> {
        Self::open_with(dir, None)
    }

    /// With a `command` that prints the master key, the folder needs no master.key.
    pub(crate) fn open_with(dir: &Path, command: Option<&str>) -> Result<Self, CliError> {
        let keys = if Self::is_in(dir) { dir.join("authority") } else { dir.to_owned() };
        for name in ["ca.key", "ca.pem"].into_iter().chain(command.is_none().then_some("master.key")) {
            let file = keys.join(name);
            std::fs::metadata(&file).map_err(|error| {
                CliError::io(format!("reading {}", file.display()), error)
                    .with_hint("name the recovery kit, or a folder with master.key, ca.pem and ca.key")
            })?;
        }
        let folder = if keys == dir { Folder::flat(dir)? } else { Folder::new(dir, false)? };
        let root = folder.authority()?.ok_or_else(|| make::no_authority(&folder))?;
        let mut kit = Self::new(folder, root);
        if let Some(line) = command {
            kit.master_key = MasterKeySource::Command(MasterKeySource::command(line));
        }
        if root_of_key(kit.root.cert_pem(), &kit.root_key()?.public()).is_none() {
            return Err(CliError::usage(format!(
                "ca.key and ca.pem in {} are of different CAs",
                keys.display()
            )));
        }
        Ok(kit)
    }

    pub fn root_key(&self) -> Result<ServerKey, CliError> {
        Ok(ServerKey::from_pem(&Zeroizing::new(self.root.key_pem()))?)
    }

    pub fn master_key_file(&self) -> PathBuf {
        self.folder.authority_dir().join("master.key")
    }

    pub fn admin_key(&self) -> Result<Zeroizing<String>, CliError> {
        read(&self.folder.authority_dir().join("admin.key"))
    }

    /// The new key leaves this process only wrapped by the master key.
    pub async fn install_issuer(
        &self,
        client: &Client,
        status: &v1::EnrollmentStatus,
    ) -> Result<ChainSummary, CliError> {
        let root_key = ChainSummary::read(self.root.cert_pem())?.key;
        let root_pem = root_of_key(self.root.cert_pem(), &root_key).ok_or_else(|| {
            let file = self.folder.authority_dir().join("ca.pem");
            CliError::failed(format!("{} does not begin with a self-signed root CA", file.display()))
        })?;
        if !ChainSummary::read(&root_pem)?.allows_issuer {
            let error = CliError::failed(
                "this root's certificate allows no issuing CA, so curl and S3 tools would refuse the servers",
            );
            let hint =
                "run `dfsctl pki renew-root` on this folder, and give the new ca.pem to all clients first";
            return Err(CliError { exit: Exit::Conflict, ..error }.with_hint(hint));
        }
        let master = ClusterKeys::read(&self.master_key, status).await?.current;
        let (issuer, key) = IssuingCa::create(&self.root, &SystemClock::new())?;
        let summary = ChainSummary::read(issuer.cert_pem())?;
        let id = issuer_key_id(&summary.key.fingerprint().0);
        let mut request = v1::SetIssuerRequest {
            certificate_pem: issuer.cert_pem().to_owned(),
            wrapped_key: keys::wrap(&master, WrapKind::IssuerKey, &id, &key, &OsEntropy).into(),
            root_pem,
            ..Default::default()
        };
        request.mac = issuer_mac(&master, &request.transcript()).to_vec().into();
        client.set_issuer(&request).await?;
        Ok(summary)
    }
}

pub(super) async fn rotate_issuer(dir: &Path, context: &Context) -> Result<(), CliError> {
    let (kit, client) = (RecoveryKit::open(dir)?, context.client().await?);
    let status = client.enrollment().await?;
    let issuer = kit.install_issuer(&client, &status).await?;
    let (fingerprint, expires_at) = (hex(&issuer.key.fingerprint().0), format::time(issuer.expires_unix_ms));
    let former = status.issuer.map(|former| hex(&former.fingerprint));
    context.output.result(&json!({ "fingerprint": fingerprint, "expires_at": expires_at, "former": former }), || {
        let next = match &former {
            Some(former) => format!(
                "Each machine renews within five minutes, or at once with `dfsctl pki renew`. When `dfsctl cluster check` says \
                 that all have:\n\n  dfsctl cluster certificates revoke {former}"
            ),
            None => "On each machine, as root:\n\n  systemctl enable --now dfs-renew.timer".to_owned(),
        };
        format!("The cluster signs with a new issuing CA, which lasts until {expires_at}.\n{next}")
    })
}

pub(super) fn renew_root(dir: &Path, context: &Context) -> Result<(), CliError> {
    let RecoveryKit { folder, root, .. } = RecoveryKit::open(dir)?;
    let pem = root.renewed_cert_pem(&SystemClock::new())?;
    let renewed = ChainSummary::read(&pem)?;
    let has_same_key =
        |pem: &str| ChainSummary::read(pem).is_ok_and(|old| old.length == 1 && old.key == renewed.key);
    let ca = folder.authority_dir().join("ca.pem");
    if !has_same_key(root.cert_pem()) {
        return Err(CliError::failed(format!(
            "{} is not the one certificate of the ca.key beside it",
            ca.display()
        )));
    }
    let reading = |error| CliError::io(format!("reading {}", dir.display()), error);
    for entry in std::fs::read_dir(folder.root()).map_err(reading)? {
        let copy = entry.map_err(reading)?.path().join("ca.pem");
        if read(&copy).is_ok_and(|old| has_same_key(&old)) {
            folder.write(&copy, pem.as_bytes())?;
        }
    }
    // A kit of three files has it in no folder.
    folder.write(&ca, pem.as_bytes())?;
    let expires_at = format::time(renewed.expires_unix_ms);
    context.output.result(&json!({ "ca": ca, "expires_at": expires_at }), || {
        format!(
            "{} lasts until {expires_at}. All certificates stay valid.\nGive it to all clients. Servers get it through `dfsctl pki \
             rotate-issuer`, or from you.",
            ca.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_three_files_that_a_restore_needs_are_a_kit_for_every_command() {
        let tmp = tempfile::tempdir().unwrap();
        let whole = RecoveryKit::create(&tmp.path().join("whole"), &["a.example:8080".to_owned()]).unwrap();
        assert!(RecoveryKit::open(tmp.path()).is_err());
        for name in ["master.key", "ca.pem", "ca.key"] {
            std::fs::copy(whole.folder.authority_dir().join(name), tmp.path().join(name)).unwrap();
        }
        let flat = RecoveryKit::open(tmp.path()).unwrap();
        assert_eq!(flat.root.cert_pem(), whole.root.cert_pem());
        assert_eq!(flat.master_key_file(), tmp.path().join("master.key"));
    }
}
