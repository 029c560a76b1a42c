//! How the machine that restores gets into the restored cluster, whatever became of the API keys in the backup.

use std::path::Path;

use dfs_client::{Client, Config, v1};
use dfs_types::ClusterId;
use zeroize::Zeroizing;

use crate::machine::admin::{self, AdminFiles};
use crate::machine::install::Installation;
use crate::machine::staging::StagedKeys;
use crate::pki::kit::RecoveryKit;
use crate::{CliError, Context, admin_recovery, private_file, text_file};

/// The user that a cluster begins with.
const FIRST_ADMIN: &str = "admin";

pub(super) async fn connect(kit: &RecoveryKit, address: &str, api_key: &str) -> Result<Client, CliError> {
    let root = kit.root.cert_pem().as_bytes().to_vec();
    Ok(Client::connect(Config::new(
        kit.root.cluster(),
        vec![address.to_owned()],
        root,
        api_key.trim().to_owned(),
    ))
    .await?)
}

/// For the empty cluster that takes the backup. No backup has it, so its refusal shows that the restore is done.
pub(super) fn founding_key(staged: &StagedKeys) -> Result<Zeroizing<String>, CliError> {
    let file = staged.dir().join("founding-key");
    if !file.exists() {
        private_file::replace(&file, crate::pki::draw_admin_key().as_bytes(), private_file::OWNER)?;
    }
    text_file::read(&file)
}

/// A client of an administrator that is made for this restore.
pub(super) async fn recovered_admin(
    kit: &RecoveryKit,
    address: &str,
    staged: &StagedKeys,
) -> Result<Client, CliError> {
    let file = staged.dir().join("recovered-key");
    if let Ok(earlier) = text_file::read(&file) {
        let client = connect(kit, address, &earlier).await?;
        if client.who_am_i().await.is_ok() {
            return Ok(client);
        }
    }
    let made = admin_recovery::recover(kit, vec![address.to_owned()]).await?;
    private_file::replace(&file, made.api_key.as_bytes(), private_file::OWNER)?;
    connect(kit, address, &made.api_key).await
}

async fn admin_client(config: &Path, context: &Context) -> Result<Client, CliError> {
    let client = Client::connect(context.read_config(config)?).await?;
    client.enrollment().await?;
    Ok(client)
}

/// Leaves a working `/etc/dfs/admin` as it is. A new one gets keys of the first admin, if that user can still act.
pub(super) async fn set_up_admin(
    recovered: &Client,
    cluster: ClusterId,
    installation: &Installation,
    context: &Context,
) -> Result<AdminFiles, CliError> {
    let config = admin::root_file().with_file_name("dfsctl.toml");
    if admin_client(&config, context).await.is_ok_and(|client| client.config().cluster_id == cluster) {
        let s3_env = Some(config.with_file_name("s3.env")).filter(|file| file.exists());
        return Ok(AdminFiles { config, s3_env });
    }
    if recovered
        .principal(FIRST_ADMIN)
        .await
        .is_ok_and(|user| user.role() == v1::Role::Admin && !user.disabled)
    {
        match admin::set_up(recovered, FIRST_ADMIN, cluster, installation, context.output).await {
            Ok(files) => return Ok(files),
            Err(error) => context.output.warning(format!("{FIRST_ADMIN} has got no keys: {}", error.message)),
        }
    }
    admin::set_up(recovered, "", cluster, installation, context.output).await
}

/// Removes the administrator of this restore, unless `/etc/dfs/admin` has its keys. Returns a client with the key of that folder.
pub(super) async fn retire(
    recovered: &Client,
    files: &AdminFiles,
    context: &Context,
) -> Result<Client, CliError> {
    let (name, client) = (recovered.who_am_i().await?.name, admin_client(&files.config, context).await?);
    if client.who_am_i().await?.name != name {
        client.remove_principal(&name).await?;
    }
    Ok(client)
}
