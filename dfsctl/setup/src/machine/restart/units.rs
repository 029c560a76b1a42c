//! A server of this machine, as systemd runs it.

use std::path::Path;

use serde_json::Value;
use tokio::process::Command;
use transport::{Certificate, Role};

use crate::machine::installed::InstalledServer;
use crate::machine::system;
use crate::{CliError, text_file};

pub(super) struct ServerUnit {
    /// In its certificate, and so in the status.
    pub name: String,
    pub role: Role,
    pub settings: InstalledServer,
}

/// By an operator. A unit that fails and is started again and again is `activating`.
pub(super) async fn is_stopped(unit: &str) -> Result<bool, CliError> {
    Ok(system::active_state(unit).await? == "inactive")
}

impl ServerUnit {
    pub fn read(file: &Path) -> Result<Self, CliError> {
        let settings = InstalledServer::read(file)?;
        let (identity, _) = Certificate::read(text_file::read(&settings.cert)?.as_bytes())?;
        Ok(Self { name: identity.id.to_string(), role: identity.role, settings })
    }

    /// Its version, or why it is not ready. The server's own program asks, because it knows the defaults of all settings.
    pub async fn ready_version(&self) -> Result<String, String> {
        let program = program_of(&self.settings.unit);
        let mut command = Command::new(program);
        command.arg("--config").arg(&self.settings.file).args(["--id", &self.name, "--probe", "ready"]);
        let done =
            command.kill_on_drop(true).output().await.map_err(|error| format!("{program}: {error}"))?;
        let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
        read_probe(done.status.success(), &said)
    }
}

fn program_of(unit: &str) -> &str {
    unit.trim_start_matches("dfs-").split(['@', '.']).next().unwrap_or_default()
}

fn read_probe(is_ready: bool, said: &str) -> Result<String, String> {
    let body = said.find('{').and_then(|start| serde_json::from_str::<Value>(&said[start..]).ok());
    let body = body.unwrap_or_default();
    match body["reasons"].as_object() {
        _ if is_ready => Ok(body["version"].as_str().unwrap_or("unknown").to_owned()),
        Some(reasons) => Err(reasons.values().filter_map(Value::as_str).collect::<Vec<_>>().join("; ")),
        None => Err(said.trim().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_gives_the_version_or_the_reasons() {
        assert_eq!(read_probe(true, "{\"version\":\"0.10.0\"}\n"), Ok("0.10.0".into()));
        assert_eq!(
            read_probe(false, "503 {\"reasons\":{\"cluster\":\"no leader\"}}\n"),
            Err("no leader".into())
        );
        assert_eq!(read_probe(false, "connection refused\n"), Err("connection refused".into()));
        let programs = ["dfs-chunk-server@a.b-disk1.service", "dfs-ipfs-bridge.service"].map(program_of);
        assert_eq!(programs, ["chunk-server", "ipfs-bridge"]);
    }
}
