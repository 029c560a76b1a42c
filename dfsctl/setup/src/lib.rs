//! The commands of dfsctl that set a cluster up and keep it running.
//!
//! - [`machine`]: init, join and leave under systemd; [`dev`]: the supervisor, and clusters for development
//! - [`serve`]: all servers of one machine, under that supervisor
//! - [`pki`]: keys and certificates; [`cluster`], [`node`]: members, backups, recovery and chunk servers

pub mod admin_recovery;
pub mod cluster;
pub mod dev;
mod http_environment;
mod join_token;
pub mod machine;
pub mod node;
pub mod pki;
mod readiness;
pub mod serve;

use dfsctl_kit::{
    Context, Output, bucket_conversion, flag_values, interrupted, key_file, private_file, progress,
    quick_builds, s3_flags, signals, table,
};
use tool_kit::{CliError, Exit, blocking, format, text_file};
