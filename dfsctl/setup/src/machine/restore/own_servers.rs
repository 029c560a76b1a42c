//! Which servers of the machine that restores are there already.

use dfs_client::v1::ServerRole;
use transport::ServerKey;

use crate::machine::installed::{self, InstalledServer};
use crate::machine::plan::MachineArgs;
use crate::machine::staging::StagedKeys;
use crate::{CliError, text_file};

/// Takes the servers that have outlived the metadata out of `machine` and `roles`. They stay as they are.
pub(super) fn leave_out_survivors(
    machine: &mut MachineArgs,
    roles: &mut Vec<ServerRole>,
    staged: &StagedKeys,
) -> Result<(), CliError> {
    let key_in =
        |file: &std::path::Path| Some(ServerKey::from_pem(&text_file::read(file).ok()?).ok()?.public());
    let entries =
        std::fs::read_dir(staged.dir()).map_err(|error| CliError::io(staged.dir().display(), error))?;
    let of_this_run: Vec<_> = entries.flatten().filter_map(|entry| key_in(&entry.path())).collect();
    let mut has_disks = false;
    for file in installed::settings_files()? {
        let server = InstalledServer::read(&file)?;
        if key_in(&server.key).is_some_and(|key| of_this_run.contains(&key)) {
            continue;
        }
        roles.retain(|role| {
            *role == ServerRole::Chunk || server.unit != format!("dfs-{}.service", role.word())
        });
        if server.unit.starts_with("dfs-chunk-server") {
            has_disks = true;
            let own = server.data_dir.and_then(|dir| dir.canonicalize().ok());
            machine.disks.0.retain(|disk| own.is_none() || disk.canonicalize().ok() != own);
        }
    }
    roles.retain(|role| *role != ServerRole::Chunk || !has_disks || !machine.disks.is_empty());
    Ok(())
}
