//! Commands that root runs on a machine of a cluster: `cluster init`, `join` and `pki renew` (docs/operations/joining.md).
//! Beside them are `disk` and `leave`, and `machine`, which an administrator runs anywhere (docs/operations/nodes.md).
//!
//! ```text
//! /etc/dfs/
//!   metadata-server.toml  gateway.toml  chunk-server-NAME.toml     each written last, when its server is complete
//!   metadata-server-NAME.toml      of a further member on a disk, while the cluster is one machine
//!   NAME/          ca.pem cert.pem key.pem, and master.key         root's; the group dfs reads. No master.key with a command
//!   setup/ID/      the keys of a set-up that is under way, so that the same command goes on after an interruption
//!   dfsctl.toml    the cluster, without a key                      every user reads it
//!   admin/         dfsctl.toml ca.pem api.key s3.env               on the first machine
//!   backups/NAME/  the settings and keys of a backup schedule     root's alone
//!   recovery-kit/  as `dfsctl pki init` makes it                   on the first machine, until the operator moves it
//! ```

pub(crate) mod backup_timer;
pub mod client_config;
pub mod command;
pub mod disk_command;
pub(crate) mod disk_layout;
pub(crate) mod disks;
pub(crate) mod enrollment;
pub(crate) mod growth;
pub mod init;
pub mod installed;
pub mod join;
pub mod leave;
pub(crate) mod member_list;
pub(crate) mod network;
pub mod offer;
pub(crate) mod protection;
pub(crate) mod removal_checks;
pub mod removal_plan;
pub mod remove;
pub mod renew;
pub mod restart;
pub(crate) mod restore;

mod admin;
pub(crate) mod adoption;
mod disk_members;
mod install;
mod key_command;
mod leave_checks;
mod left_keys;
mod local;
mod member_label;
mod plan;
mod removal_risks;
mod select;
mod self_join;
mod staging;
mod stop;
mod system;

pub(crate) use dfsctl_kit::machine_config::SETTINGS_DIR;
pub(crate) const RECOVERY_KIT: &str = cluster_health::RECOVERY_KIT;
/// The unit's `StateDirectory`.
const METADATA_DIR: &str = "/var/lib/dfs/metadata-server";
