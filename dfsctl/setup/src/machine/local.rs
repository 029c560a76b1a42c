//! This machine as `dfsctl disk` and `dfsctl leave` see it: its servers with their identities, and an admin key if one is at hand.

use std::path::{Path, PathBuf};

use dfs_client::{Client, ErrorCode};
use transport::{Certificate, Identity, Role};

use super::installed::{self, InstalledServer};
use super::{SETTINGS_DIR, system};
use crate::{CliError, Context, Exit, text_file};

pub(super) struct LocalServer {
    pub settings: InstalledServer,
    pub identity: Identity,
    pub certificate: Certificate,
}

impl LocalServer {
    /// At least one. Needs root.
    pub fn all() -> Result<Vec<Self>, CliError> {
        system::must_be_root()?;
        let files = if Path::new(SETTINGS_DIR).exists() { installed::settings_files()? } else { Vec::new() };
        let mut all = Vec::new();
        for file in files {
            let settings = InstalledServer::read(&file)?;
            let (identity, certificate) = Certificate::read(text_file::read(&settings.cert)?.as_bytes())?;
            all.push(Self { settings, identity, certificate });
        }
        if all.is_empty() {
            let error = CliError::failed(format!(
                "this machine is in no cluster: {SETTINGS_DIR} has no settings of a server"
            ));
            let hint = "run this on a machine of the cluster. `dfsctl cluster token create` prints the line with which one joins. \
                        `dfsctl serve` needs no such command: its disks are the folders that its start names";
            return Err(CliError { exit: Exit::NotFound, ..error }.with_hint(hint));
        }
        Ok(all)
    }

    pub fn name(&self) -> &str {
        self.identity.id.as_str()
    }

    /// Empty if its settings advertise none.
    pub fn address(&self) -> &str {
        self.settings.advertise.as_deref().unwrap_or_default()
    }

    /// Of a chunk server. Without the setting, its unit names the directory.
    pub fn disk(&self) -> Option<PathBuf> {
        let of_unit = || self.settings.unit.contains('@').then(|| Path::new("/srv/dfs").join(self.name()));
        self.settings.data_dir.clone().or_else(of_unit).filter(|_| self.identity.role == Role::ChunkServer)
    }

    /// None unless dfsctl is set up for this server's cluster, with the key of an administrator.
    pub async fn admin(&self, context: &Context) -> Result<Option<Client>, CliError> {
        let Ok(file) = context.config_file() else { return Ok(None) };
        let client = match context.read_config(&file) {
            Ok(config) if config.cluster_id == self.identity.cluster => context.client().await,
            Ok(_) => Err(CliError::failed("it is of another cluster")),
            Err(error) => Err(error),
        };
        let refused = match client {
            Ok(client) => match client.certificates().await {
                Ok(_) => return Ok(Some(client)),
                Err(error)
                    if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unauthenticated) =>
                {
                    error.message
                }
                Err(error) => return Err(error.into()),
            },
            Err(error) => error.message,
        };
        context
            .output
            .note(crate::format::printable(&format!("{} gives no admin key: {refused}", file.display())));
        Ok(None)
    }
}

/// What is left for an administrator to do.
pub(super) fn needs_admin(message: String, line: &str) -> CliError {
    CliError { exit: Exit::Denied, ..CliError::failed(message) }
        .with_hint(format!("on the first machine, or wherever an admin key is, run:\n\n  {line}"))
}
