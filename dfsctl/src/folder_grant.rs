//! `dfsctl share grant`, `revoke` and `grants`: folders that are shared with users and groups.

use admin_json::Dialect;
use dfs_client::v1::preview_change_request::Change;
use dfs_client::{Client, DfsError, ErrorCode, v1};
use dfs_types::Actions;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};

use crate::access_level::actions_name;
use crate::file::address::Address;
use crate::file::interrupted::quoted;
use crate::file::not_found::is_directory;
use crate::lost_links::SideEffects;
use crate::{CliError, Context, format, table};

#[derive(clap::Subcommand, Debug)]
pub(crate) enum GrantCommand {
    /// Share a folder with a user, a group, or all users of the cluster (`authenticated`)
    #[command(
        after_help = "Examples:\n  dfsctl share grant dfs://photos/2026/ ann --read\n  dfsctl share grant dfs://docs/team/ editors --write\n\nThey find the folder with `dfsctl ls`, and see nothing else of the bucket. A second grant replaces the first. The grant\nfollows its folder when `mv -r` renames it, and ends if that has to move it file by file."
    )]
    Grant {
        /// dfs://BUCKET/FOLDER/
        folder: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
        #[command(flatten)]
        level: Level,
        /// Share it even if that opens what visitors send through an upload link
        #[arg(long)]
        allow_shared: bool,
    },
    /// Stop sharing a folder with a user or group
    #[command(after_help = "Examples:\n  dfsctl share revoke dfs://photos/2026/ ann")]
    Revoke {
        /// dfs://BUCKET/FOLDER/
        folder: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
    },
    /// List with whom folders are shared
    #[command(
        after_help = "Examples:\n  dfsctl share grants dfs://photos/\n  dfsctl share grants dfs://photos/2026/\n\nIf you do not manage the bucket, you see only the grants of folders that you may delete. `dfsctl bucket show` lists\nwith whom the whole bucket is shared."
    )]
    Grants {
        /// dfs://BUCKET/, or a folder: its grants and those below it
        folder: String,
    },
}

#[derive(clap::Args, Clone, Copy, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct Level {
    /// List and read files
    #[arg(long)]
    read: bool,
    /// Also write and delete files
    #[arg(long)]
    write: bool,
    /// Also see and restore old versions and deleted files
    #[arg(long)]
    edit: bool,
}

impl Level {
    fn actions(self) -> Actions {
        match self {
            Self { edit: true, .. } => Actions::EDIT,
            Self { write: true, .. } => Actions::WRITE,
            Self { read: true, .. } => Actions::READ,
            _ => Actions::NONE,
        }
    }
}

async fn side_effects(client: &Client, folder: &Address, with: &str, actions: Actions) -> SideEffects {
    let request = v1::ShareFolderRequest {
        path: folder.folder(),
        with: with.to_owned(),
        actions: actions.bits(),
        ..Default::default()
    };
    SideEffects::of(client, Change::ShareFolder(request)).await
}

pub(crate) async fn run(command: GrantCommand, client: &Client, context: &Context) -> Result<(), CliError> {
    match command {
        GrantCommand::Grant { folder, with, level, allow_shared } => {
            let folder = Address::parse(&folder)?;
            let effects = side_effects(client, &folder, &with, level.actions()).await;
            let response = client
                .allowing_shared(allow_shared)
                .share_folder(&folder.folder(), &with, level.actions().bits())
                .await?;
            let grant = response.grant.unwrap_or_default();
            let mut value = grant_json(&grant);
            value["ended_links"] = effects.name_ended(context.output)?;
            if !is_directory(client, &folder).await.unwrap_or(true) {
                let note = format!("no file is in dfs:/{} yet: what is put there will be shared", grant.path);
                context.output.note(format::printable(&note));
            }
            context.output.result(&value, || {
                let level = actions_name(grant.actions);
                format::printable(&format!("shared dfs:/{} with {}: {level}", grant.path, grant.name))
            })
        }
        GrantCommand::Revoke { folder, with } => {
            let folder = Address::parse(&folder)?;
            let effects = side_effects(client, &folder, &with, Actions::NONE).await;
            let response = client.share_folder(&folder.folder(), &with, 0).await?;
            let grant = response.grant.unwrap_or_default();
            if !response.changed {
                let message = format!("{} has no grant of dfs:/{}", grant.name, grant.path);
                return Err(CliError::from(DfsError::new(ErrorCode::NotFound, message)).with_hint(format!(
                    "access can also come from a group, a folder above or the bucket: see `dfsctl share grants dfs://{0}/` and \
                     `dfsctl bucket show {0}`",
                    folder.bucket
                )));
            }
            held_revocation::warn(response.position, context.output);
            let mut value = grant_json(&grant);
            value["ended_links"] = effects.name_ended(context.output)?;
            context.output.result(&value, || format::printable(&format!("ended {}", describe(&grant))))
        }
        GrantCommand::Grants { folder } => {
            let grants = client.folder_grants(&Address::parse(&folder)?.folder()).await?;
            context.output.result(&json!({ "grants": grants_json(&grants) }), || {
                let row = |grant: &v1::FolderGrant| {
                    [
                        format::printable(&format!("dfs:/{}", grant.path)),
                        format!("{}{}", grant.name, if grant.group { " (group)" } else { "" }),
                        actions_name(grant.actions).to_owned(),
                        grant.given_by.clone(),
                        format::time(grant.given_unix_ms),
                    ]
                };
                table::table(
                    ["FOLDER", "WITH", "ACCESS", "BY", "SINCE"],
                    &["SINCE", "BY"],
                    grants.iter().map(row),
                )
            })
        }
    }
}

pub(crate) fn describe(grant: &v1::FolderGrant) -> String {
    format!("the grant of dfs:/{} to {}", grant.path, grant.name)
}

pub(crate) fn revoking_command(grant: &v1::FolderGrant) -> String {
    format!("dfsctl share revoke {} {}", quoted(&format!("dfs:/{}", grant.path)), grant.name)
}

pub(crate) fn grants_json(grants: &[v1::FolderGrant]) -> Vec<Value> {
    grants.iter().map(grant_json).collect()
}

fn grant_json(grant: &v1::FolderGrant) -> Value {
    json!(admin_json::FolderGrant::new(grant, Dialect::Dfsctl))
}

/// The highest access level that the caller has in a folder that is shared with it.
pub(crate) fn access_name(folder: &v1::SharedFolder) -> &'static str {
    let rights = folder.rights.unwrap_or_default();
    match rights {
        v1::Rights { manage: true, .. } => Actions::ALL,
        v1::Rights { write: true, versions: true, .. } => Actions::EDIT,
        v1::Rights { write: true, .. } => Actions::WRITE,
        _ => Actions::READ,
    }
    .name()
}
