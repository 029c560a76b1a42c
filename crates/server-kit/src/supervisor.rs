//! What has started this server. Remedies differ by it: `dfsctl machine restart` needs systemd, for example.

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
