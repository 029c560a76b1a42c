//! The names in serve.env that a program reads, and those that are a slip for one of them.

use std::collections::BTreeSet;

use clap::Args as _;
use server_kit::config::meant_variable;

use super::DISKS;
use crate::dev::spawn::find_program;
use crate::serve::kit::KEY_COMMAND_VARIABLE;
use crate::serve::{ServeArgs, metadata_disks, variables};

const SERVE_PREFIX: &str = "DFS_SERVE_";
/// `serve` itself names the variables of MinIO that have no effect. Libraries and key commands read the others.
const FOREIGN_PREFIXES: [&str; 6] = ["MINIO_", "AWS_", "VAULT_", "OTEL_", "SSL_CERT_", "DFSCTL_"];
/// Settings of the servers that `serve` chooses for each of them, or withholds.
pub(super) const OVERRIDDEN: [&str; 15] = [
    "DFS_ADMIN_KEY_FILE",
    "DFS_ADVERTISE",
    "DFS_CA",
    "DFS_CERT",
    "DFS_CONFIG",
    "DFS_CONSOLE_LISTEN",
    "DFS_DATA_DIR",
    "DFS_ID",
    "DFS_INITIAL_MEMBERS",
    "DFS_KEY",
    "DFS_MASTER_KEY_FILE",
    "DFS_METADATA",
    "DFS_METRICS_LISTEN",
    "DFS_S3_LISTEN",
    "DFS_WEB_LISTEN",
];
/// A setting of the gateway, and no slip for DFS_SERVE_PLAIN_HTTP.
const GATEWAY_PLAIN_HTTP: &str = "DFS_PLAIN_HTTP";

/// Those of `serve` and its unit.
fn own() -> BTreeSet<String> {
    let command = ServeArgs::augment_args(clap::Command::new("serve"));
    let of_flags = command.get_arguments().filter_map(|flag| flag.get_env()?.to_str());
    let others = [DISKS, "DFS_SERVE_HOST", "DFS_SERVE_KIT", metadata_disks::VARIABLE, KEY_COMMAND_VARIABLE];
    of_flags.chain(others).map(str::to_owned).chain(variables::names()).collect()
}

pub(super) fn is_ours(name: &str) -> bool {
    name == DISKS || name.starts_with("DFS_") || name.starts_with("MINIO_")
}

/// Apart from the settings of the servers.
pub(super) fn is_known(name: &str) -> bool {
    own().contains(name)
        || FOREIGN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.to_ascii_uppercase().ends_with("_PROXY")
}

/// Each flag of a server is also a variable. Only the servers know their flags.
pub(super) fn server_settings() -> BTreeSet<String> {
    let help_of = |name| std::process::Command::new(find_program(name).ok()?).arg("--help").output().ok();
    let mut names = BTreeSet::new();
    for help in ["metadata-server", "chunk-server", "gateway"].into_iter().filter_map(help_of) {
        let text = String::from_utf8_lossy(&help.stdout);
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        let flags = words.filter_map(|word| word.strip_prefix("--"));
        names.extend(flags.map(|flag| format!("DFS_{}", flag.to_ascii_uppercase().replace('-', "_"))));
    }
    names
}

/// The variable for which this line is a slip. Without it, `serve` would take its default folder, kit or password.
pub(super) fn meant_by(name: &str, value: &str) -> Option<String> {
    let own = own();
    if own.contains(name) || name == GATEWAY_PLAIN_HTTP {
        return None;
    }
    if name == "Environment" {
        let inner = value.trim_start_matches([' ', '"', '\'']).split('=').next().unwrap_or_default();
        return Some(if own.contains(inner) { inner } else { "NAME" }.to_owned());
    }
    let upper = name.to_ascii_uppercase();
    let stem = upper.trim_start_matches("DFS_").trim_start_matches("SERVE_");
    let respelled = [upper.clone(), format!("{SERVE_PREFIX}{stem}"), format!("DFS_{stem}")];
    respelled
        .into_iter()
        .find(|other| own.contains(other))
        .or_else(|| meant_variable(&upper, &own))
        .or_else(|| ["DISK", DISKS].contains(&stem.trim_start_matches("DATA_")).then(|| DISKS.to_owned()))
        .or_else(|| (upper != name && is_ours(&upper)).then_some(upper))
}
