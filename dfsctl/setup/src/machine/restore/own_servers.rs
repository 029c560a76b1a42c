//! The gateway and the chunk servers of the machine that restores. They join the restored cluster like those of any other
//! machine, so that one mechanism gives names and adopts disks.

use chunk_format::join::approval_mac;
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};
use dfs_proto::join::MAX_TOKEN_LIFETIME_MS;
use transport::ServerKey;

use crate::cluster::token;
use crate::join_token::JoinToken;
use crate::machine::install::Installation;
use crate::machine::installed::{self, InstalledServer};
use crate::machine::join::enroll;
use crate::machine::plan::{MachineArgs, MachinePlan};
use crate::machine::staging::StagedKeys;
use crate::pki::kit::{MasterKeyFile, RecoveryKit};
use crate::{CliError, Output, private_file, text_file};

/// In the folder of the set-up. A second token would give the same keys other names.
pub(super) const TOKEN_FILE: &str = "own-token";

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

/// Makes a token for `plan`, spends it and approves the join.
pub(super) async fn join(
    plan: MachinePlan,
    offer: &v1::JoinOffer,
    client: &Client,
    kit: &RecoveryKit,
    staged: &StagedKeys,
    output: Output,
) -> Result<Installation, CliError> {
    let file = staged.dir().join(TOKEN_FILE);
    if !file.exists() {
        let count =
            |role: ServerRole| plan.servers.iter().filter(|server| server.role == role).count() as u32;
        let offer = v1::JoinOffer {
            metadata_port: 0,
            gateway: count(ServerRole::Gateway) > 0,
            disks: count(ServerRole::Chunk),
            ..offer.clone()
        };
        let created = token::create(client, kit.root.cert_pem(), &offer, MAX_TOKEN_LIFETIME_MS).await?;
        private_file::replace(&file, created.token.as_bytes(), private_file::OWNER)?;
    }
    let token = JoinToken::parse(&text_file::read(&file)?)?;
    let master = MasterKeyFile::read(&kit.master_key_file(), &client.enrollment().await?)?.current;
    let approve = async |fingerprint: [u8; 16], _: bool| {
        let mut request =
            v1::ApproveJoinRequest { fingerprint: fingerprint.to_vec().into(), ..Default::default() };
        request.mac = approval_mac(&master, &request.transcript()).to_vec().into();
        client
            .approve_join(&request)
            .await
            .map(drop)
            .map_err(|error| CliError::from(error).with_hint("the same command goes on"))
    };
    enroll(&token, plan, &staged.envelope_key()?, approve, output).await
}
