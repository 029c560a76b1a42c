//! The metadata server that takes the backup: a new one, or one that this machine has and that has lost its data. It first
//! founds an empty cluster with an API key that is made for this, and that the restore ends.

use std::collections::BTreeSet;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_client::Client;
use dfs_types::{NodeId, SystemClock};
use futures::future::join_all;
use tokio::time::{Instant, sleep};
use transport::{Certificate, Dialer, Expect, Role, ServerKey, Tls};

use crate::machine::install::setting;
use crate::machine::installed::{InstalledServer, METADATA_UNIT, metadata_settings};
use crate::machine::system::{self, RENEWAL_TIMER, ServiceUser, systemctl, write_public};
use crate::pki::kit::RecoveryKit;
use crate::{CliError, Exit, format, private_file, text_file};

/// Ends the lines that the settings have only until the backup is restored.
const FOUNDING_MARK: &str = "# until `dfsctl cluster init --restore` has finished";
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Condition {
    /// It has no metadata, and waits to be added.
    Blank,
    Ready,
    /// It has not looked at its data directory yet.
    Starting,
    /// It has metadata and no leader, or cannot tell.
    Unready,
}

/// A metadata server of the cluster that answers.
pub(super) struct RunningServer {
    pub name: NodeId,
    pub address: String,
    pub condition: Condition,
    /// The body of its `/ready`.
    said: String,
}

fn condition(status: Option<u16>, body: &str) -> Condition {
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    match crate::readiness::code(&body, "cluster") {
        _ if status == Some(200) => Condition::Ready,
        Some("no_cluster_yet" | "member_waits") => Condition::Blank,
        Some("starting") => Condition::Starting,
        _ => Condition::Unready,
    }
}

async fn probe(dialer: &Dialer, address: &str) -> Option<RunningServer> {
    let name = dialer.identity_at(address, Role::MetadataServer).await.ok()?.id;
    let expect = Expect::server(Role::MetadataServer, name.clone());
    let (condition, said) = match transport::probe(dialer, address, &expect, "/ready").await {
        Ok(response) => (condition(response.status, &response.body), response.body),
        Err(error) => (Condition::Unready, error.to_string()),
    };
    Some(RunningServer { name, address: address.to_owned(), condition, said })
}

pub(super) async fn survey(dialer: &Dialer, addresses: &[String]) -> Vec<RunningServer> {
    let distinct: BTreeSet<&String> = addresses.iter().collect();
    join_all(distinct.into_iter().map(|address| probe(dialer, address))).await.into_iter().flatten().collect()
}

/// What a metadata server still has is newer than any backup, and a restore beside it would make a second cluster.
pub(super) fn must_all_be_blank(servers: &[RunningServer]) -> Result<(), CliError> {
    let with_data = servers.iter().filter(|server| server.condition != Condition::Blank);
    let Some(server) = with_data.max_by_key(|server| server.condition == Condition::Ready) else {
        return Ok(());
    };
    let (state, hint) = match server.condition {
        Condition::Ready => (
            "serves this cluster".to_owned(),
            "`dfsctl apikey recover` gives you an admin key for it, and `dfsctl cluster restore` with --chunks-only puts lost \
             chunks back",
        ),
        _ => (
            format!("may have metadata that is newer than the backup: {}", server.said.trim()),
            "`dfsctl cluster recover` goes on from it. To restore all the same, stop that server and move its data directory aside",
        ),
    };
    let message = format!("nothing was restored, because {} at {} {state}", server.name, server.address);
    Err(CliError { exit: Exit::Conflict, ..CliError::failed(format::printable(&message)) }.with_hint(hint))
}

pub(super) struct Founder {
    server: InstalledServer,
    pub name: NodeId,
    pub address: String,
}

impl Founder {
    /// `address` counts if its settings advertise none.
    pub fn installed(address: &str) -> Result<Self, CliError> {
        Self::of(InstalledServer::read(&metadata_settings())?, address)
    }

    pub fn of(server: InstalledServer, address: &str) -> Result<Self, CliError> {
        let (identity, _) = Certificate::read(text_file::read(&server.cert)?.as_bytes())?;
        let address = server.advertise.clone().unwrap_or_else(|| address.to_owned());
        Ok(Self { server, name: identity.id, address })
    }

    /// Starts a server that was here before as it is, so that it can say whether it has data.
    pub async fn wake(&self, kit: &RecoveryKit, dialer: &Dialer) -> Result<(), CliError> {
        let (file, conflict) =
            (&self.server.file, |error: CliError| CliError { exit: Exit::Conflict, ..error });
        if text_file::read(file)?.lines().any(is_founding_setting) {
            return Err(conflict(CliError::failed(format!(
                "{} has the settings to found a cluster",
                file.display()
            )))
            .with_hint(
                "take initial_members and admin_key_file out, or restore with `dfsctl cluster restore`",
            ));
        }
        if let Some(damaged) =
            self.server.data_dir.as_ref().map(|dir| dir.join("damaged")).filter(|dir| dir.exists())
        {
            return Err(conflict(CliError::failed(format!(
                "{} keeps {} from founding a cluster",
                damaged.display(),
                self.name
            )))
            .with_hint("it has what that server has lost: move it to another place"));
        }
        // Without its state, the server cannot renew its own certificate.
        let (chain, key) = (text_file::read(&self.server.cert)?, text_file::read(&self.server.key)?);
        if Tls::server(kit.root.cert_pem().as_bytes(), chain.as_bytes(), key.as_bytes()).is_err() {
            let (identity, hosts) =
                (Certificate::read(chain.as_bytes())?.0, transport::ca::host_names(chain.as_bytes())?);
            let public = ServerKey::from_pem(&key)?.public();
            write_public(
                &self.server.cert,
                &kit.root.sign(&identity, &hosts, &public, &SystemClock::new())?,
            )?;
            systemctl(&["stop", &self.server.unit]).await?;
        }
        systemctl(&["start", &self.server.unit]).await?;
        self.await_until(dialer, |condition| condition != Condition::Starting).await
    }

    /// Returns when it leads a cluster: an empty one, or the one that an earlier run has restored.
    pub async fn found(&self, admin_key: &str, user: ServiceUser, dialer: &Dialer) -> Result<(), CliError> {
        user.write_secret(&self.key_file(), admin_key)?;
        let lines = [
            setting("initial_members", vec![format!("{}={}", self.name, self.address)]),
            setting("admin_key_file", self.key_file().display().to_string()),
        ];
        self.rewrite(&lines.map(|line| format!("{} {FOUNDING_MARK}\n", line.trim_end())).concat())?;
        systemctl(&["stop", METADATA_UNIT]).await?;
        systemctl(&["enable", "--now", RENEWAL_TIMER, METADATA_UNIT]).await?;
        self.await_until(dialer, |condition| condition == Condition::Ready).await
    }

    /// The server starts again with the backup, and until then its `/ready` may be that of the empty cluster. `founding` has the
    /// key of that cluster.
    pub async fn await_restored(&self, founding: &Client, dialer: &Dialer) -> Result<(), CliError> {
        let end = Instant::now() + START_LIMIT;
        while !founding.status().await.is_err_and(|error| Exit::from(error.code) == Exit::Denied) {
            if Instant::now() >= end {
                let error = CliError::failed(format!(
                    "{} has taken the backup, and does not start with it",
                    self.name
                ));
                return Err(error.with_hint(format!(
                    "`journalctl -u {METADATA_UNIT}` has its log. The same command goes on"
                )));
            }
            sleep(POLL).await;
        }
        self.await_until(dialer, |condition| condition == Condition::Ready).await
    }

    /// A server that finds its disk empty later must not begin anew.
    pub fn end_founding(&self) -> Result<(), CliError> {
        self.rewrite("")?;
        system::remove_file(&self.key_file())
    }

    fn key_file(&self) -> PathBuf {
        self.server.key.with_file_name("founding.key")
    }

    fn rewrite(&self, founding: &str) -> Result<(), CliError> {
        let file: &Path = &self.server.file;
        let failed = |error| CliError::io(format!("changing {}", file.display()), error);
        let old = file.metadata().map_err(failed)?;
        let text = with_founding(&text_file::read(file)?, founding);
        private_file::replace(file, text.as_bytes(), old.mode() & 0o777)?;
        chown(file, Some(old.uid()), Some(old.gid())).map_err(failed)
    }

    async fn await_until(
        &self,
        dialer: &Dialer,
        is_reached: impl Fn(Condition) -> bool,
    ) -> Result<(), CliError> {
        let end = Instant::now() + START_LIMIT;
        loop {
            let why = match probe(dialer, &self.address).await {
                Some(server) if server.name == self.name && is_reached(server.condition) => return Ok(()),
                Some(server) => server.said,
                None => format!("it does not respond at {}", self.address),
            };
            if Instant::now() >= end {
                let error = CliError::failed(format!("{} is not ready: {}", self.name, why.trim()));
                return Err(CliError { exit: Exit::Unavailable, ..error }.with_hint(format!(
                    "`journalctl -u {}` has its log. The same command goes on",
                    self.server.unit
                )));
            }
            sleep(POLL).await;
        }
    }
}

fn is_founding_setting(line: &str) -> bool {
    !line.trim_end().ends_with(FOUNDING_MARK)
        && ["initial_members", "admin_key_file"].iter().any(|name| line.trim_start().starts_with(name))
}

/// The lines come first, because the operator's own may end in a table.
fn with_founding(settings: &str, founding: &str) -> String {
    let own = settings.split_inclusive('\n').filter(|line| !line.trim_end().ends_with(FOUNDING_MARK));
    std::iter::once(founding).chain(own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_without_metadata_is_blank() {
        let body = |why: &str| serde_json::json!({ "reasons": { "cluster": why } }).to_string();
        for (status, body, expected) in [
            (503, body("waiting for a cluster"), Condition::Blank),
            (503, body("waits for `dfsctl cluster members add b-meta`"), Condition::Blank),
            (503, body("no leader"), Condition::Unready),
            (503, body("starting"), Condition::Starting),
            (503, "no JSON".to_owned(), Condition::Unready),
            (200, String::new(), Condition::Ready),
        ] {
            let condition = condition(Some(status), &body);
            assert_eq!(condition, expected, "{body}");
            let name = NodeId::new("b-meta").unwrap();
            let server = RunningServer { name, address: "b:8080".into(), condition, said: body };
            assert_eq!(must_all_be_blank(&[server]).is_ok(), expected == Condition::Blank);
        }
    }

    #[test]
    fn founding_leaves_the_settings_as_they_were() {
        let (own, line) =
            ("# mine\r\nid = \"a\"\n[table]", format!("initial_members = [] {FOUNDING_MARK}\n"));
        let founding = with_founding(&with_founding(own, &line), &line);
        assert_eq!(founding, format!("{line}{own}"));
        assert!(!founding.lines().any(is_founding_setting) && is_founding_setting(" initial_members = []"));
        assert_eq!(with_founding(&founding, ""), own);
    }
}
