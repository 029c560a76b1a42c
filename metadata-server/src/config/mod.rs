//! Settings of a metadata server: flags before `DFS_*` environment before the settings file.

mod setup;

use std::path::PathBuf;
use std::sync::Arc;

use dfs_types::{DfsError, ErrorCode, NodeId, OsEntropy, limits};
use serde::{Deserialize, Serialize};
use server_kit::certificates::CertificateFiles;
use server_kit::config::required;
use server_kit::metrics::Metric;
use server_kit::{ConfigError, LogFormat, LogSettings, MasterKeySource, ServerSettings, preflight};
use transport::{Role, Tls};

pub use self::setup::Setup;
use crate::handlers::cluster::needed_keys;
use crate::keyring::Keyring;

/// There are twice as many threads for async work as cores, but at most this many more than cores.
const MAX_EXTRA_THREADS: usize = 8;

/// One server of the replicated metadata service: the namespace, the planner, REST and gRPC.
#[derive(clap::Parser, Serialize, Deserialize, Clone, Debug)]
#[command(name = "metadata-server", version = dfs_types::build::VERSION)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// This member's name (1-63 of a-z 0-9 . -); the id in its certificate
    #[arg(long)]
    pub id: Option<String>,
    /// Directory for log and state; no other server may use it
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address to listen at [default: 0.0.0.0:8080]
    #[arg(long, value_name = "IP:PORT")]
    pub listen: Option<String>,
    /// Address at which other servers and clients reach this one; default: the address at which it listens
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Certificate of the cluster's authority (PEM)
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// This server's certificate (PEM)
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Its private key (PEM)
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// File with the master keys, one in a line as GENERATION:64-hex; only its owner may be able to read it
    #[arg(long, value_name = "FILE")]
    pub master_key_file: Option<PathBuf>,
    /// In place of that file: a shell command that prints it. It runs at the start and at SIGHUP
    #[arg(long, value_name = "COMMAND")]
    pub master_key_command: Option<String>,
    /// File with the API key of the first admin; it is read when the cluster is made
    #[arg(long, value_name = "FILE")]
    pub admin_key_file: Option<PathBuf>,
    /// TOML file with the OpenID Connect providers for single sign-on and STS; the same on all members
    #[arg(long, value_name = "FILE")]
    pub oidc_providers_file: Option<PathBuf>,
    /// The members with which a new cluster begins, as m1=HOST:PORT,m2=HOST:PORT,.. Not for a server that joins a cluster
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub initial_members: Vec<String>,
    /// Also answer /metrics at this address, over plain HTTP and without a credential
    #[arg(long, value_name = "IP:PORT")]
    pub metrics_listen: Option<String>,
    /// So many connections without a credential may come from one address. If there are more, the oldest one is closed.
    /// Clients that have shown a key do not count, also if they share a proxy [default: 256]
    #[arg(long, value_name = "COUNT")]
    pub strangers_per_address: Option<usize>,
    /// If the disk with this server's log and state has less free space than this, the cluster takes no new data. 0
    /// turns this off. Default: 2 % of the disk, between 512 MiB and 1 GiB, but at most an eighth of the disk
    #[arg(long, value_name = "BYTES")]
    pub reserve_bytes: Option<u64>,
    /// Length of the file `ballast` in the data directory. It is deleted when the disk is nearly full, so that the
    /// server has some space left. 0: no such file. Default: 64 MiB, or a sixteenth of a smaller disk
    #[arg(long, value_name = "BYTES")]
    pub ballast_bytes: Option<u64>,
    /// Memory for blocks of the metadata's tables. Raise it with the number of files, so that indexes and filters stay
    /// in memory. Default: 128 MiB
    #[arg(long, value_name = "BYTES")]
    pub block_cache_bytes: Option<u64>,
    /// How much of the log is kept for a member that catches up. It must hold what is written while a snapshot is sent;
    /// 0: none. Default: the size of the state, and at least 4 GiB
    #[arg(long, value_name = "BYTES")]
    pub log_retention_bytes: Option<u64>,
    /// While this server leads, serve reads under a leader lease, without asking a quorum each time. Reads can be stale
    /// after a hypervisor has frozen this machine's clocks [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    pub read_lease: Option<bool>,
    /// Bytes a second that repair and other background work may move to and from one chunk server; 0: no limit.
    /// Default: its capacity in 48 hours, and at least 64 MiB
    #[arg(long, value_name = "BYTES")]
    pub repair_bytes_per_second: Option<u64>,
    /// Drain a chunk server whose disk is read-only for so long, or keeps damaging chunks; 0: never. Default: 600000
    #[arg(long, value_name = "MS")]
    pub auto_drain_ms: Option<u64>,
    /// Bytes of the audit log that this server keeps. Older records are deleted. Default: 1 GiB, or a sixteenth of a
    /// smaller disk
    #[arg(long, value_name = "BYTES")]
    pub audit_bytes: Option<u64>,
    /// How many of something within a minute are a security event, as NAME=COUNT,..; 0 turns one off [default:
    /// refused_logins=30,mass_delete=1000,mass_overwrite=1000,unusual_reads=5000]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub alarms: Vec<String>,
    /// TOML file with the webhooks to which buckets may send notifications; nobody else may read it
    #[arg(long, value_name = "FILE")]
    pub notification_targets_file: Option<PathBuf>,
    /// Send security events to this https:// address, as JSON. It must be on the public internet, or in the next list
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
    /// Hosts that webhooks may reach although they have a private or local address
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub webhook_internal_hosts: Vec<String>,
    /// PEM file with the authorities of the webhook's certificate [default: /etc/ssl/certs/ca-certificates.crt]
    #[arg(long, value_name = "FILE")]
    pub webhook_ca: Option<PathBuf>,
    /// error, warn, info, debug or trace, or a tracing filter
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// json or plain
    #[arg(long, value_enum)]
    pub log_format: Option<LogFormat>,
    /// Append logs to this file instead of standard error
    #[arg(long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,
    /// Settings file (TOML) with the same names
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,

    /// none, lz4 or zstd
    #[arg(long, hide = true)]
    pub state_compression: Option<String>,
    #[arg(long, hide = true)]
    pub heartbeat_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub election_min_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub election_max_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub node_heartbeat_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub node_suspect_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub node_down_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub repair_delay_ms: Option<u64>,
    /// Rebalancing starts when the same chunk servers have been uneven for this long
    #[arg(long, hide = true)]
    pub rebalance_delay_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub trash_period_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub floor_lag_ms: Option<u64>,
    /// How long a key signs the tokens of sessions
    #[arg(long, hide = true)]
    pub signing_key_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub upload_expiry_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub tick_ms: Option<u64>,
    /// For tests: how long a day of a lifecycle rule is. It counts only when the cluster is founded
    #[arg(long, hide = true)]
    pub lifecycle_day_ms: Option<u64>,
    /// Pause of a background worker that found nothing to do
    #[arg(long, hide = true)]
    pub background_ms: Option<u64>,
    #[arg(long, hide = true)]
    pub repair_parallel: Option<usize>,
    #[arg(long, hide = true)]
    pub repair_per_node: Option<usize>,
    /// The pause between two walks over all that a chunk server has
    #[arg(long, hide = true)]
    pub inventory_interval_ms: Option<u64>,
    /// How often each chunk server must prove that it has a random sample of its copies; 0: never. Default: 86400000
    #[arg(long, value_name = "MS")]
    pub challenge_interval_ms: Option<u64>,
    /// The pause between two passes in which the members hash all rows of their state
    #[arg(long, hide = true)]
    pub state_scrub_interval_ms: Option<u64>,
    /// Tests: delete tickets are held back while this file exists
    #[arg(long, hide = true)]
    pub ticket_gate: Option<PathBuf>,
    /// Deleted keys are erased from logs and older files after this time
    #[arg(long, hide = true)]
    pub erase_delay_ms: Option<u64>,
    /// How many rows one step of a rotation of the master key looks at
    #[arg(long, hide = true)]
    pub rewrap_rows: Option<usize>,
    #[arg(long, hide = true)]
    pub snapshot_entries: Option<u64>,
    #[arg(long, hide = true)]
    pub keep_entries: Option<u64>,
    /// How long a server without data waits for a call of a cluster that may be there already, before it forms one
    #[arg(long, hide = true)]
    pub founding_pause_ms: Option<u64>,
    /// For one member of a cluster, whose disk is slower than the others': it leads only while they are no quorum
    #[arg(long, hide = true)]
    pub avoid_leading: Option<bool>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            id: None,
            data_dir: None,
            listen: Some("0.0.0.0:8080".to_owned()),
            advertise: None,
            ca: None,
            cert: None,
            key: None,
            master_key_file: None,
            master_key_command: None,
            admin_key_file: None,
            oidc_providers_file: None,
            initial_members: Vec::new(),
            metrics_listen: None,
            strangers_per_address: Some(limits::STRANGERS_PER_ADDRESS),
            reserve_bytes: None,
            ballast_bytes: None,
            block_cache_bytes: Some(limits::BLOCK_CACHE_BYTES),
            log_retention_bytes: None,
            read_lease: Some(false),
            audit_bytes: None,
            alarms: Vec::new(),
            notification_targets_file: None,
            webhook: None,
            webhook_internal_hosts: Vec::new(),
            webhook_ca: None,
            log_level: Some("info".to_owned()),
            log_format: Some(LogFormat::Json),
            log_file: None,
            config: None,
            state_compression: None,
            heartbeat_ms: Some(limits::RAFT_HEARTBEAT_MS),
            election_min_ms: Some(limits::ELECTION_MIN_MS),
            election_max_ms: Some(limits::ELECTION_MAX_MS),
            node_heartbeat_ms: Some(limits::NODE_HEARTBEAT_MS),
            node_suspect_ms: Some(limits::NODE_SUSPECT_MS),
            node_down_ms: Some(limits::NODE_DOWN_MS),
            repair_delay_ms: Some(limits::REPAIR_DELAY_MS),
            rebalance_delay_ms: Some(limits::REBALANCE_DELAY_MS),
            trash_period_ms: Some(limits::TRASH_PERIOD_MS),
            auto_drain_ms: Some(replica_manager::AUTO_DRAIN_MS),
            floor_lag_ms: Some(limits::EPOCH_FLOOR_LAG_MS),
            signing_key_ms: Some(limits::SIGNING_KEY_MS),
            upload_expiry_ms: Some(limits::UPLOAD_EXPIRY_MS),
            tick_ms: Some(limits::TICK_MS),
            lifecycle_day_ms: None,
            background_ms: None,
            repair_parallel: None,
            repair_per_node: None,
            repair_bytes_per_second: None,
            inventory_interval_ms: Some(limits::INVENTORY_INTERVAL_MS),
            challenge_interval_ms: Some(replica_manager::CHALLENGE_INTERVAL_MS),
            state_scrub_interval_ms: Some(crate::leader::STATE_SCRUB_INTERVAL_MS),
            ticket_gate: None,
            erase_delay_ms: Some(limits::ERASE_DELAY_MS),
            rewrap_rows: None,
            snapshot_entries: None,
            keep_entries: None,
            founding_pause_ms: Some(limits::FOUNDING_PAUSE_MS),
            avoid_leading: None,
        }
    }
}

impl Settings {
    /// Certificates and private key.
    pub fn certificates(&self) -> Result<CertificateFiles, ConfigError> {
        CertificateFiles::from_settings(&self.ca, &self.cert, &self.key)
    }

    /// This server's identity and the cluster's keys.
    ///
    /// # Errors
    /// What is wrong with a file or the command; a certificate of another server.
    pub async fn load_keys(&self) -> Result<(Tls, Keyring), DfsError> {
        let pem = self.certificates()?.read()?;
        let tls = Tls::server(&pem.ca, &pem.cert, &pem.key)?;
        let source =
            MasterKeySource::from_settings(self.master_key_file.clone(), self.master_key_command.as_deref())?;
        Ok((tls, Keyring::open(source, Arc::new(OsEntropy)).await?))
    }
}

impl ServerSettings for Settings {
    const METRICS: &'static [Metric] = crate::telemetry::METRICS;

    fn logs(&self) -> LogSettings {
        LogSettings {
            format: self.log_format.unwrap_or_default(),
            level: log_level(self.log_level.as_deref()),
            file: self.log_file.clone(),
            server: format!("metadata-server/{}", self.id.as_deref().unwrap_or("?")),
        }
    }

    /// A look-up of rows that are not in memory waits for the disk, and its thread does nothing else meanwhile. With
    /// one thread for each core, Raft and calls that need no disk would wait too.
    fn threads(cores: usize) -> usize {
        cores + cores.min(MAX_EXTRA_THREADS)
    }

    fn check(&self) -> Result<(), DfsError> {
        let setup = self.setup()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| DfsError::new(ErrorCode::Io, format!("threads: {error}")))?;
        let (tls, keyring) = runtime.block_on(self.load_keys())?;
        tls.must_be(Role::MetadataServer, setup.name.as_str())?;
        preflight::ports(&[
            ("listen", Some(&setup.listen)),
            ("metrics_listen", setup.metrics_listen.as_deref()),
        ])?;
        setup.check_data_dir(tls.cluster())?;
        if let Some(warning) = needed_keys::check(&setup.data_dir, &keyring)? {
            eprintln!("warning: {warning}");
        }
        Ok(())
    }

    async fn ask(&self, path: &str) -> Result<(Option<u16>, String), DfsError> {
        let ca = required(self.ca.clone(), "ca")?;
        let listen = required(self.listen.clone(), "listen")?;
        let id = NodeId::new(required(self.id.clone(), "id")?)?;
        let answer = transport::probe::probe_own(&ca, Role::MetadataServer, id, &listen, path).await?;
        Ok((answer.status, answer.body))
    }
}

/// openraft logs every unreachable member as an ERROR, and we log it ourselves when it stops. So its own messages are
/// left out unless somebody asks for them.
fn log_level(given: Option<&str>) -> String {
    let given = given.unwrap_or("info");
    // Of two directives for one target the later one counts, so those that name a crate themselves win.
    let mut directives: Vec<&str> = given.split(',').collect();
    // For the same reason `metadata_server::raft` must follow `metadata_server`.
    directives.sort_by_key(|directive| directive.starts_with("metadata_server::"));
    let implied = directives
        .into_iter()
        .flat_map(|one| [for_raft_crate(one), for_replica_manager(one), for_service_crates(one)]);
    let implied: String = implied.flatten().map(|one| one + ",").collect();
    let openraft = if given.contains("openraft") { "" } else { ",openraft=off" };
    format!("{implied}{given}{openraft}")
}

/// A directive for the server holds for its consensus too, whose lines have the targets of the crate `metadata_raft`.
fn for_raft_crate(directive: &str) -> Option<String> {
    let rest = directive.strip_prefix("metadata_server")?;
    let keeps_its_path = ["=", "[", "::kv", "::space"].iter().any(|start| rest.starts_with(start));
    let rest = if keeps_its_path { rest } else { rest.strip_prefix("::raft")? };
    Some(format!("metadata_raft{rest}"))
}

/// The same for the crate `replica_manager`. A directive for the leader's workers holds for its workers.
fn for_replica_manager(directive: &str) -> Option<String> {
    let rest = directive.strip_prefix("metadata_server")?;
    if let Some(rest) = rest.strip_prefix("::leader") {
        return Some(format!("replica_manager::workers{rest}"));
    }
    let keeps_its_path = ["=", "[", "::node_registry"].iter().any(|start| rest.starts_with(start));
    keeps_its_path.then(|| format!("replica_manager{rest}"))
}

/// A directive for one module of the server holds for it in the crates `service/` and `rest/` too.
fn for_service_crates(directive: &str) -> Option<String> {
    const SERVICE: [&str; 9] = [
        "audit",
        "gauges",
        "handlers",
        "keyring",
        "leader",
        "pipeline",
        "start_again",
        "telemetry",
        "workers",
    ];
    let path = directive.strip_prefix("metadata_server::")?;
    if path.starts_with("rest") {
        return Some(format!("metadata_server_{path}"));
    }
    SERVICE.iter().any(|module| path.starts_with(module)).then(|| format!("metadata_server_service::{path}"))
}

#[cfg(test)]
mod tests {
    use super::log_level;

    #[test]
    fn a_log_filter_for_the_server_covers_its_consensus_and_its_replica_manager() {
        for (given, implied) in [
            ("info", ""),
            ("info,metadata_server=debug", "metadata_raft=debug,replica_manager=debug,"),
            (
                "metadata_server[request]=debug",
                "metadata_raft[request]=debug,replica_manager[request]=debug,",
            ),
            ("metadata_server::raft=debug", "metadata_raft=debug,"),
            ("metadata_server::raft::members=trace", "metadata_raft::members=trace,"),
            (
                "metadata_server::raft=off,metadata_server=debug",
                "metadata_raft=debug,replica_manager=debug,metadata_raft=off,",
            ),
            ("metadata_server::kv=warn", "metadata_raft::kv=warn,"),
            (
                "metadata_server::leader=debug",
                "replica_manager::workers=debug,metadata_server_service::leader=debug,",
            ),
            (
                "metadata_server::leader::repair=debug",
                "replica_manager::workers::repair=debug,metadata_server_service::leader::repair=debug,",
            ),
            ("metadata_server::rest=debug", "metadata_server_rest=debug,"),
            ("metadata_raft=warn,metadata_server=debug", "metadata_raft=debug,replica_manager=debug,"),
        ] {
            let filter = log_level(Some(given));
            assert_eq!(filter, format!("{implied}{given},openraft=off"));
            server_kit::logging::check_level(&filter).unwrap();
        }
        assert_eq!(log_level(Some("info,openraft=warn")), "info,openraft=warn");
    }
}
