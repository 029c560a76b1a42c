//! The alerts of docs/alerts.yml in a real Prometheus that watches a real cluster. They are silent while all is well, and the
//! right one fires for each loss.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chunk_format::record::RECORD_HEADER_BYTES;
use dfs_types::{Clock, DfsError, NodeId, SystemClock};
use serde_json::{Value, json};
use transport::{Authority, Identity, Role};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::wait::{throughout, until};
use crate::{content, disks};

pub const ALERTS_WALK: Scenario = Scenario {
    name: "alerts-walk",
    about: "A real Prometheus with our rules is silent while the cluster is healthy, and reports a dead \
            member, a dead node, and a leader whose followers are both dead.",
    run: alerts_walk,
    ..Scenario::DEFAULT
};

pub const ALERTS_OF_SERVERS: Scenario = Scenario {
    name: "alerts-of-servers",
    about: "A real Prometheus reports certificates that expire soon, the first damaged chunk after a start, and a node \
            that lacks many chunks. Each alert but that of the chunk ends when the operator has acted.",
    run: alerts_of_servers,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(60);
const QUIET: Duration = Duration::from_secs(10);
/// Alerts about the disk of this machine, which say nothing about the cluster. The disk is slow while other scenarios write
/// to it, and that alert then stays for five minutes.
const OF_THE_DISK: [&str; 3] = ["DfsChunkServerFull", "DfsMetadataDiskLow", "DfsRaftSlowDisk"];

/// They repeat what other alerts say, and this cluster has no backup. So they are asked for by their code.
const OF_FINDINGS: [&str; 2] = ["DfsProblem", "DfsWarning"];

struct Prometheus {
    child: Child,
    promtool: PathBuf,
    url: String,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Prometheus {
    /// Looks at the rules every second. All servers are scraped every three seconds, because an answer may take as long as the
    /// pause, and a busy machine needs more than one.
    fn start(cluster: &Cluster) -> Result<Self> {
        let program = needs::file(&["/usr/bin/prometheus", "/usr/local/bin/prometheus"], "prometheus")?;
        let promtool = needs::file(&["/usr/bin/promtool", "/usr/local/bin/promtool"], "prometheus")?;
        let folder = cluster.scratch();
        let key = folder.join("admin.key");
        std::fs::write(&key, cluster.admin_key()?)?;
        let settings = folder.join("prometheus.yml");
        std::fs::write(&settings, configuration(cluster, &key)?.to_string())?;
        // This port was free a moment ago. If another Prometheus has taken it, its targets show that.
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let log = std::fs::File::create(folder.join("prometheus.log"))?;
        let child = Command::new(program)
            .arg(format!("--config.file={}", settings.display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("prometheus").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;
        Ok(Self { child, promtool, url: format!("http://{address}") })
    }

    /// What a query gives, a line for each series.
    fn query(&self, query: &str) -> Result<String> {
        let output = Command::new(&self.promtool).args(["query", "instant", &self.url, query]).output()?;
        Ok(String::from_utf8(checked(query, output)?)?)
    }

    /// Names of the alerts that are firing, or will be if nothing changes.
    fn alerts(&self) -> Result<BTreeSet<String>> {
        let said = self.query("ALERTS")?;
        let names = said.split("alertname=\"").skip(1).filter_map(|rest| rest.split('"').next());
        Ok(names
            .filter(|name| !OF_THE_DISK.contains(name) && !OF_FINDINGS.contains(name))
            .map(str::to_owned)
            .collect())
    }

    /// Waits until a query gives so many series.
    fn has(&self, query: &str, series: usize) -> Result<()> {
        until(&format!("{series} series of {query}"), PATIENCE, || {
            let found = self.query(query)?;
            ensure!(found.matches("=>").count() == series, "{found}");
            Ok(())
        })
    }

    /// Waits until exactly these alerts fire. Others may fire before.
    fn says(&self, wanted: &[&str]) -> Result<()> {
        let wanted: BTreeSet<String> = wanted.iter().map(|name| (*name).to_owned()).collect();
        until(&format!("the alerts {wanted:?}"), PATIENCE, || {
            let alerts = self.alerts()?;
            ensure!(alerts == wanted, "{alerts:?}");
            Ok(())
        })
    }
}

/// Reads metrics as docs/operations/monitoring.md says: with an API key from metadata servers, and with a server's certificate
/// from chunk servers.
fn configuration(cluster: &Cluster, key: &Path) -> Result<Value> {
    let targets = |role: &str| -> Result<Vec<String>> {
        Ok(cluster.role(role)?.into_iter().map(|process| process.addresses["api"].clone()).collect())
    };
    let ca = cluster.ca()?;
    let own = cluster.data_dir().join("m1");
    Ok(json!({
        "global": { "scrape_interval": "3s", "evaluation_interval": "1s" },
        "rule_files": [Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/alerts.yml")],
        "scrape_configs": [
            {
                "job_name": "metadata-server",
                "scheme": "https",
                "authorization": { "credentials_file": key },
                "tls_config": { "ca_file": ca },
                "static_configs": [{ "targets": targets("metadata-server")? }],
            },
            {
                "job_name": "chunk-server",
                "scheme": "https",
                "tls_config": { "ca_file": ca, "cert_file": own.join("cert.pem"), "key_file": own.join("key.pem") },
                "static_configs": [{ "targets": targets("chunk-server")? }],
            },
        ],
    }))
}

/// Every panel of the dashboard shows data, except those about errors.
fn panels(prometheus: &Prometheus) -> Result<()> {
    const OF_FAILURES: [&str; 2] = ["Refused and failed", "gRPC errors"];
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/grafana-dashboard.json");
    let dashboard: Value = serde_json::from_slice(&std::fs::read(path)?)?;
    let panels = dashboard["panels"].as_array().context("panels")?;
    ensure!(panels.len() > 20, "{} panels", panels.len());
    for panel in panels {
        let title = panel["title"].as_str().context("a panel has a title")?;
        for target in panel["targets"].as_array().context(title.to_owned())? {
            let query = target["expr"].as_str().context(title.to_owned())?;
            let query = query.replace("$__rate_interval", "1m");
            let failures = OF_FAILURES.contains(&title);
            // There is nothing to show for a moment if a server was not scraped in time.
            until(&format!("the panel {title} to show something"), PATIENCE, || {
                let shown = prometheus.query(&query)?;
                ensure!(failures || shown.contains("=>"), "nothing for {query}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn alerts_walk(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().patient_members())?;
    cluster.dfsctl(["bucket", "create", "alerts"])?;
    let source = cluster.scratch().join("file");
    content::write_file(&source, context.seed, "file", 6 << 20)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://alerts/")])?;

    let prometheus = Prometheus::start(&cluster)?;
    prometheus.has("up == 1", 6)?;
    // An answer that is late for one scrape can begin an alert, which ends with the next one before anybody hears of it. So
    // this waits for a time in which none begins.
    let silence = || {
        until("some time without an alert", PATIENCE, || {
            throughout("all is well", QUIET, || {
                let alerts = prometheus.alerts()?;
                ensure!(alerts.is_empty(), "{alerts:?}");
                Ok(())
            })
        })
    };
    silence()?;
    panels(&prometheus)?;

    let leader = cluster.leader()?;
    let members = cluster.names("metadata-server")?;
    let dead = members.iter().find(|name| **name != leader).context("a follower")?;
    cluster.kill_and_wait(dead)?;
    prometheus.says(&["DfsMemberMissing"])?;
    cluster.start_process(dead)?;
    prometheus.says(&[])?;

    cluster.kill_and_wait("n1")?;
    prometheus.says(&["DfsChunksUnderTarget", "DfsServerNotReady"])?;
    let node_down = "ALERTS{alertname='DfsProblem',code='node_down'}";
    prometheus.has(node_down, 1)?;
    cluster.start_process("n1")?;
    prometheus.has(node_down, 0)?;
    silence()?;

    // The leader keeps its role, although it can commit nothing.
    let leader = cluster.leader()?;
    let followers: Vec<String> = members.into_iter().filter(|name| *name != leader).collect();
    cluster.kill_these(&followers)?;
    // One late scrape makes the alert pending too, so the leader itself has to say it.
    prometheus.has(
        &format!("ALERTS{{alertname='DfsNoLeader'}} and on () fs_raft_is_leader{{node='{leader}'}} == 0"),
        1,
    )
}

fn alerts_of_servers(context: &Context) -> Result<()> {
    let options = ClusterOptions::default().metadata(1).set("DFS_BACKGROUND_MS", 100);
    let cluster = Cluster::start(&options.set("DFS_SCRUB_BYTES_PER_SEC", 16 << 20))?;
    cluster.dfsctl(["bucket", "create", "alerts"])?;
    let (data, empty) = (cluster.process("n2")?.data_dir, cluster.scratch().join("empty"));
    cluster.stop_process("n2")?;
    disks::copy_tree(&data, &empty)?;
    cluster.start_process("n2")?;
    let source = cluster.scratch().join("file");
    content::write_file(&source, context.seed, "file", 9 << 20)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://alerts/")])?;
    disks::three_copies(&cluster)?;
    let prometheus = Prometheus::start(&cluster)?;
    prometheus.has("up == 1", 4)?;
    let firing =
        |alert: &str, node: &str| format!("ALERTS{{alertname='{alert}',alertstate='firing',node='{node}'}}");

    // The scrub finds it right after the start, usually before the first scrape.
    cluster.stop_process("n1")?;
    let records = disks::data_records(&cluster.process("n1")?.data_dir)?;
    let record = records.first().context("n1 has no chunk")?;
    disks::flip(&record.file, record.offset + RECORD_HEADER_BYTES as u64)?;
    cluster.start_process("n1")?;
    prometheus.has(&firing("DfsBadChunks", "n1"), 1)?;

    cluster.stop_process("n2")?;
    std::fs::remove_dir_all(&data)?;
    disks::copy_tree(&empty, &data)?;
    cluster.start_process("n2")?;
    prometheus.has(&firing("DfsAbsenceHeld", "n2"), 1)?;
    cluster.dfsctl(["node", "confirm-loss", "n2"])?;
    prometheus.has(&firing("DfsAbsenceHeld", "n2"), 0)?;

    prometheus.has("fs_certificate_expiry_timestamp_seconds - time() > 1000 * 86400", 2 * 4)?;
    for (id, role, days) in [("m1", Role::MetadataServer, 20), ("n3", Role::ChunkServer, 3)] {
        reissue(&cluster, id, role, days)?;
    }
    for id in ["m1", "n3"] {
        prometheus.has(&firing("DfsCertificateExpiresSoon", id), 1)?;
        until(&format!("{id} to log that its certificate expires"), PATIENCE, || {
            ensure!(
                std::fs::read_to_string(cluster.process(id)?.log)?.contains("a certificate expires soon")
            );
            Ok(())
        })?;
    }
    prometheus.has(&firing("DfsCertificateExpiresThisWeek", "n3"), 1)?;
    prometheus.has(&firing("DfsCertificateExpiresThisWeek", "m1"), 0)?;
    reissue(&cluster, "n3", Role::ChunkServer, SERVER_DAYS)?;
    prometheus.has(&firing("DfsCertificateExpiresSoon", "n3"), 0)
}

/// How long the certificate of a server lasts.
const SERVER_DAYS: u64 = 1825;

/// A wall clock that is so many days behind.
struct DaysAgo(u64);

impl Clock for DaysAgo {
    fn monotonic_millis(&self) -> u64 {
        0
    }

    fn unix_millis(&self) -> u64 {
        SystemClock::new().unix_millis() - self.0 * 86_400_000
    }
}

/// Makes a running server use a new certificate, which expires in about so many days.
fn reissue(cluster: &Cluster, id: &str, role: Role, days: u64) -> Result<()> {
    let (ca, key) = (
        std::fs::read_to_string(cluster.ca()?)?,
        std::fs::read_to_string(cluster.data_dir().join("ca.key"))?,
    );
    let authority = Authority::load(&ca, &key).map_err(DfsError::from)?;
    let identity = Identity::new(authority.cluster(), role, NodeId::new(id)?);
    let issued = authority.issue(&identity, &[], &DaysAgo(SERVER_DAYS - days)).map_err(DfsError::from)?;
    let folder = cluster.data_dir().join(id);
    std::fs::write(folder.join("cert.pem"), issued.cert_pem)?;
    std::fs::write(folder.join("key.pem"), issued.key_pem)?;
    cluster.hang_up(id)
}
