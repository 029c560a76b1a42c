//! The credentials that lie on a machine or disk which is removed.
//!
//! The `admin.key` of `dfsctl serve` is revoked with its machine, unless this command uses it. Operators and clients hold copies
//! of the others, so for those it prints the commands.

use std::collections::BTreeSet;
use std::path::Path;

use cluster_health::machines::{machine_of, machines};
use cluster_health::{Setup, Supervisor};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};

use super::removal_plan::RemovalPlan;
use crate::interrupted::quoted;
use crate::pki::kit_client::{CONFIG, LABEL_OF_SERVE};
use crate::serve::{ADMIN_KEY_LABEL, ServedDisks};
use crate::{CliError, Context, format};

const FIRST_ADMIN: &str = "admin";
const LABEL_OF_INIT: &str = "made by dfsctl cluster init";
const REPLACE_MASTER_KEY: &str =
    "If the master key was there, replace it too (docs/operations/keys-and-certificates.md).";

#[derive(Default)]
pub(super) struct LeftKeys {
    /// None: nothing is known to lie there.
    holder: Option<Holder>,
    /// Ids of API keys that the removal revokes.
    due: Vec<bytes::Bytes>,
    admin_keys: Vec<String>,
    kit_keys: Vec<String>,
    s3_keys: Vec<String>,
}

enum Holder {
    ServedMachine(String),
    /// Its machine goes on with the same keys.
    ServedDisk(Vec<String>),
    /// The cluster does not know on which machine `cluster init` has run.
    PossiblyFirstMachine(String),
}

impl LeftKeys {
    /// `revoked`: the servers whose certificates the removal revokes.
    pub async fn find(
        plan: &RemovalPlan,
        revoked: &[String],
        status: &v1::ClusterStatusResponse,
        client: &Client,
    ) -> Result<Self, CliError> {
        let Ok(admin) = client.principal(FIRST_ADMIN).await else { return Ok(Self::default()) };
        let keys = client.api_keys(FIRST_ADMIN).await?;
        let with_label = |label: &str| keys.iter().filter(|key| key.label == label).collect::<Vec<_>>();
        let kit_keys = |machine: &str| with_label(&format!("{LABEL_OF_SERVE}{machine}"));
        let is_served = |machine: &str| {
            !kit_keys(machine).is_empty() || Setup::of(status).supervisor_of(machine) == Supervisor::Serve
        };
        let servers = machines(status).into_iter().flat_map(|machine| machine.servers);
        let staying: Vec<_> = servers
            .filter(|server| !plan.servers.contains(server) && !plan.adopted.contains(&server.name))
            .collect();
        let names = plan.servers.iter().map(|server| &server.name).chain(revoked);
        let mut gone: BTreeSet<&str> = names.filter_map(|name| machine_of(name)).collect();
        gone.retain(|machine| staying.iter().all(|server| machine_of(&server.name) != Some(*machine)));
        let disks = plan.with_role(ServerRole::Chunk).map(|node| node.name.as_str());
        let disks: Vec<_> = disks.filter(|name| machine_of(name).is_some_and(is_served)).collect();

        let ids =
            |keys: Vec<&v1::ApiKeyInfo>| keys.iter().map(|key| format::id(&key.credential_id)).collect();
        let s3_keys = client.s3_keys(FIRST_ADMIN).await?;
        let s3_ids = |is_meant: fn(&v1::S3KeyInfo) -> bool| {
            s3_keys.iter().filter(|key| is_meant(key)).map(|key| format::id(&key.credential_id)).collect()
        };
        let mut admin_keys = with_label(ADMIN_KEY_LABEL);
        if admin_keys.is_empty() {
            admin_keys.extend(keys.iter().find(|key| key.credential_id == admin.principal_id));
        }
        let mut left = Self::default();
        if let Some(machine) = gone.iter().find(|machine| is_served(machine)) {
            let in_use = client.who_am_i().await?.credential_id;
            let due = admin_keys.extract_if(.., |key| key.credential_id != in_use);
            left.due = due.map(|key| key.credential_id.clone()).collect();
            (left.holder, left.kit_keys) =
                (Some(Holder::ServedMachine((*machine).to_owned())), ids(kit_keys(machine)));
        } else if let Some(machine) = disks.first().and_then(|disk| machine_of(disk)) {
            (left.holder, left.kit_keys) = (
                Some(Holder::ServedDisk(disks.iter().map(|&disk| disk.to_owned()).collect())),
                ids(kit_keys(machine)),
            );
        } else {
            left.admin_keys = ids(with_label(LABEL_OF_INIT));
            left.s3_keys = s3_ids(|key| key.label == LABEL_OF_INIT);
            let names = Vec::from_iter(gone).join(" or ");
            left.holder = (!names.is_empty()).then_some(Holder::PossiblyFirstMachine(names));
            return Ok(left);
        }
        Ok(Self { admin_keys: ids(admin_keys), s3_keys: s3_ids(|key| key.root), ..left })
    }

    /// The ids of the API keys that the removal revokes.
    pub fn ids(&self) -> Vec<String> {
        self.due.iter().map(|id| format::id(id)).collect()
    }

    pub fn step(&self) -> Option<String> {
        let Some(Holder::ServedMachine(machine)) = &self.holder else { return None };
        let step =
            format!("revoke the admin.key of {machine}, and end the share links that were made with it");
        (!self.due.is_empty()).then_some(step)
    }

    pub async fn revoke(&self, client: &Client) -> Result<(), CliError> {
        for id in &self.due {
            client.revoke_api_key(id).await?;
        }
        Ok(())
    }

    /// Of the keys that stay valid.
    pub fn warn(&self, context: &Context) {
        let is_empty = self.admin_keys.is_empty() && self.kit_keys.is_empty() && self.s3_keys.is_empty();
        let Some(holder) = self.holder.as_ref().filter(|_| !is_empty) else { return };
        let in_use = context.config_file().ok();
        let disks = in_use.as_deref().and_then(ServedDisks::of);
        let program = |config: Option<&Path>| match config {
            Some(config) => format!("dfsctl --config {}", quoted(&config.to_string_lossy())),
            None => "dfsctl".to_owned(),
        };
        let revoke = |program: &str, kind: &str, ids: &[String]| -> Vec<String> {
            ids.iter().map(|id| format!("{program} {kind} revoke {id} --user {FIRST_ADMIN}")).collect()
        };
        // A command that fails must stop those behind it, which may revoke the last key.
        let chain = |commands: &[Vec<String>]| format!("\n\n  {}", commands.concat().join(" &&\n  "));
        let kit =
            disks.as_ref().filter(|_| matches!(holder, Holder::ServedDisk(_))).and_then(ServedDisks::kit_dir);
        let with_kit = program(Some(&kit.unwrap_or_else(|| "recovery-kit".into()).join(CONFIG)));
        let (admin, s3) =
            (revoke(&with_kit, "apikey", &self.admin_keys), revoke(&with_kit, "s3key", &self.s3_keys));
        let text = match holder {
            Holder::ServedMachine(machine) => {
                let (dfsctl, new) = (program(in_use.as_deref()), "recovery-kit/client/new.key");
                let new_key = vec![
                    format!("{dfsctl} pki check-kit recovery-kit --update"),
                    format!("{dfsctl} apikey create operator --user {FIRST_ADMIN} --key-file {new}"),
                    format!("mv {new} recovery-kit/client/admin.key"),
                ];
                format!(
                    "the disks of {machine} have keys that still read all files. Wipe the disks. If you cannot, give S3 clients \
                     other keys than that of s3.env, and run this beside your copy of the recovery kit. It ends the share links \
                     that were made with those keys:{}\n\nFrom then on use `--config recovery-kit/{CONFIG}`. {REPLACE_MASTER_KEY}",
                    chain(&[new_key, admin, revoke(&with_kit, "apikey", &self.kit_keys), s3])
                )
            }
            Holder::ServedDisk(names) => {
                let staying = program(disks.and_then(|disks| disks.config_beside(names)).as_deref());
                format!(
                    "the folder of {} has keys that still read all files, and that the other disks share. Wipe it. If you cannot, \
                     revoke them, which ends the share links that were made with them:{}\n\nWhen the log of `dfsctl serve` says \
                     that it has made a new admin.key:{}\n\nThen restart `dfsctl serve` with a new DFS_ROOT_PASSWORD or with none, \
                     give S3 clients the new s3.env, and copy the recovery kit again. {REPLACE_MASTER_KEY}",
                    names.join(", "),
                    chain(&[s3, admin]),
                    chain(&[revoke(&staying, "apikey", &self.kit_keys)])
                )
            }
            Holder::PossiblyFirstMachine(names) => format!(
                "if `dfsctl cluster init` has run on {names}, the keys in /etc/dfs/admin there still read all files. Then run this \
                 beside your copy of the recovery kit, and from then on use the same --config:{}",
                chain(&[admin, s3])
            ),
        };
        // As text, a warning is one line.
        match text.split_once('\n').filter(|_| !context.output.is_json()) {
            Some((warning, commands)) => {
                context.output.warning(warning);
                context.output.note(format!("{commands}\n"));
            }
            None => context.output.warning(text),
        }
    }
}
