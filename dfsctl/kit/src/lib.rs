//! What the commands of dfsctl share: the cluster to talk to, output, tables, progress, and values of flags.

pub mod bucket_conversion;
pub mod context;
pub mod countdown;
pub mod erasure_choice;
pub mod expiry;
pub mod flag_values;
pub mod held_revocation;
pub mod interrupted;
pub mod key_file;
pub mod known_servers;
pub mod machine_config;
pub mod output;
pub mod private_file;
pub mod progress;
pub mod quick_builds;
pub mod rest_connection;
pub mod s3_environment;
pub mod s3_flags;
pub mod signals;
pub mod table;

use tool_kit::{CliError, Exit, error, format, text_file};

pub use context::Context;
pub use output::Output;
