//! What has started this server. Remedies differ by it: `dfsctl machine restart` needs systemd, for example.

use std::time::Duration;

use dfs_types::limits::DRAIN_DEADLINE_MS;

/// `dfsctl serve` and `dfsctl dev` set it for their servers.
pub const VARIABLE: &str = "DFSCTL_SUPERVISOR";

/// `serve`, `dev` or `kubernetes`; empty for anything else.
pub fn name() -> &'static str {
    match std::env::var(VARIABLE).as_deref() {
        Ok("serve") => "serve",
        Ok("dev") => "dev",
        _ if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() => "kubernetes",
        _ => "",
    }
}

/// How long the open requests of a metadata server or a chunk server may go on at a stop. `dfsctl serve` has drained its gateway
/// by then, and stops all its servers in the ten seconds that Docker waits.
pub fn drain() -> Duration {
    Duration::from_millis(if name() == "serve" { 500 } else { DRAIN_DEADLINE_MS })
}
