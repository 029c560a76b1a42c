//! `serve --check`: has the gateway's program probe the running gateway, and looks for a chunk server that responds.
//! It needs no key, and leaves no audit record.

use std::path::{Path, PathBuf};
use std::process::Command;

use dfs_client::v1::ServerRole;
use dfs_types::NodeId;
use dfsctl_kit::machine_config::ServeNote;
use futures::future::select_ok;
use serde_json::json;
use transport::{Dialer, Expect, Role, Tls};

use super::instance::Instance;
use super::manifest::Label;
use crate::dev::spawn::find_program;
use crate::machine::disk_layout::FOLDER;
use crate::{CliError, Context, text_file};

/// Beside dfsctl.toml: the gateway's arguments, one in a line.
pub(super) const PROBE_FILE: &str = "servers/probe";

impl Instance {
    pub fn probe_arguments(&self) -> String {
        format!("--id\n{}\n{}\n", self.manifest.gateway_name(), self.endpoint.gateway_arguments().join("\n"))
    }
}

/// Every failure has exit code 1, which is what container engines expect.
pub(super) async fn check(dirs: &[PathBuf], context: &Context) -> Result<(), CliError> {
    probe(dirs, context).await.map_err(|error| CliError::failed(format!("not ready: {}", error.message)))?;
    context.output.result(&json!({ "ready": true }), || "ready".to_owned())
}

async fn probe(dirs: &[PathBuf], context: &Context) -> Result<(), CliError> {
    let config = match dirs {
        [] if context.names_cluster() => Some(context.config_file()?),
        [] => ServeNote::config().or_else(|| context.config_file().ok()),
        _ => dirs.iter().map(|dir| dir.join(FOLDER).join("dfsctl.toml")).find(|file| file.exists()),
    };
    let config = config.ok_or_else(|| CliError::failed("no server was found: name one of its folders"))?;
    let mut command = Command::new(find_program("gateway")?);
    command.args(text_file::read(&config.with_file_name(PROBE_FILE))?.lines());
    command.args(["--probe", "ready", "--ca"]).arg(config.with_file_name("ca.pem"));
    let said = command.output().map_err(|error| CliError::io("starting gateway", error))?;
    if said.status.success() {
        return probe_chunk_servers(&config).await;
    }
    Err(CliError::failed(String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).trim()))
}

/// One is enough: a restart does not mend a dead disk.
async fn probe_chunk_servers(config: &Path) -> Result<(), CliError> {
    let Label { manifest, .. } = Label::read(&config.with_file_name(""))?;
    let dialer =
        &Dialer::new(Tls::client(text_file::read(&config.with_file_name("ca.pem"))?.as_bytes(), None)?);
    let mut probes = Vec::new();
    for node in manifest.servers().into_iter().filter(|server| server.role == ServerRole::Chunk) {
        let (address, expect) =
            (manifest.address(node.port), Expect::server(Role::ChunkServer, NodeId::new(node.name)?));
        probes.push(Box::pin(async move { transport::probe(dialer, &address, &expect, "/health").await }));
    }
    if probes.is_empty() || select_ok(probes).await.is_ok() {
        return Ok(());
    }
    Err(CliError::failed("no chunk server responds"))
}
