//! What an operator can set: by file, `DFS_*` environment and flag, one name for all three.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use dfs_types::limits::{
    GIB, MAX_ADDRESS_BYTES, MAX_DOMAIN_BYTES, MAX_STRANGERS, MIB, STRANGERS_PER_ADDRESS,
};
use dfs_types::{DfsError, ErrorCode, NodeId};
use serde::{Deserialize, Serialize};
use server_kit::certificates::CertificateFiles;
use server_kit::config::required;
use server_kit::metrics::Metric;
use server_kit::sizing::{
    ASSUMED_CHUNK_SERVERS, MAX_TRANSFER_MEMORY_BYTES, MIN_TRANSFER_MEMORY_BYTES, transfer_memory_bytes,
};
use server_kit::{ConfigError, LogFormat, LogSettings, Resources, ServerSettings, preflight};
use transport::{Role, Tls};

use crate::node::domain::default_domain;
use crate::node::identity::DataDir;
use crate::server::Setup;
use crate::sizing::Sizing;
use crate::store::StoreKind;
use crate::upkeep::{Pace, SCRUB_PERIOD_DAYS};

/// Bounds for the size of a segment file. With less, each chunk would be a file of its own. With more, more
/// space must be kept free, because compaction writes a whole segment again.
const MIN_SEGMENT_BYTES: u64 = 4 * MIB;
const MAX_SEGMENT_BYTES: u64 = 64 * GIB;

const MAX_SCRUB_PERIOD_DAYS: u64 = 365;

/// A chunk server: keeps sealed chunks for a cluster.
#[derive(clap::Parser, Serialize, Deserialize, Clone, Debug)]
#[command(name = "chunk-server", version = dfs_types::build::VERSION)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Name of this node, as in its certificate: 1-63 of a-z 0-9 . -
    #[arg(long)]
    pub id: Option<String>,
    /// Where chunks are kept; one process at a time.
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    /// The store that an empty data directory is formatted with; a formatted one keeps its store [default: that of the
    /// directory, or segment]
    #[arg(long, value_enum)]
    pub store: Option<StoreKind>,
    /// Whether to format an empty data directory; never while the cluster has chunks on another one of this node
    /// [default: yes, except during a recovery or beneath an fstab entry that is not mounted]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    pub format_empty: Option<bool>,
    /// IP:PORT to listen on; port 0 picks a free one [default: 0.0.0.0:3001]
    #[arg(long)]
    pub listen: Option<String>,
    /// HOST:PORT under which others reach this node [default: the listen address]
    #[arg(long)]
    pub advertise: Option<String>,
    /// Directory for a Unix socket, on which gateways of this machine put and get chunks without TLS [default: none]
    #[arg(long)]
    pub socket_dir: Option<PathBuf>,
    /// Failure domain; copies are spread over domains [default: the machine's host name]
    #[arg(long)]
    pub domain: Option<String>,
    /// Zone of the failure domain, such as a site; copies are spread over zones first [default: none]
    #[arg(long)]
    pub zone: Option<String>,
    /// Certificate of the cluster's authority, PEM.
    #[arg(long)]
    pub ca: Option<PathBuf>,
    /// This node's certificate, PEM; reread at SIGHUP.
    #[arg(long)]
    pub cert: Option<PathBuf>,
    /// Its private key, PEM; nobody else may read the file.
    #[arg(long)]
    pub key: Option<PathBuf>,
    /// HOST:PORT of metadata servers; any one of them is enough.
    #[arg(long, value_delimiter = ',')]
    pub metadata: Vec<String>,
    /// Bytes of disk to use at most; 0 means the whole disk [default: 0]
    #[arg(long)]
    pub capacity: Option<u64>,
    /// Length of a segment file in bytes, 4 MiB to 64 GiB [default: 1 GiB]
    #[arg(long)]
    pub segment_bytes: Option<u64>,
    /// Write chunks of 1 MiB or more past the page cache (O_DIRECT); their first read then comes from the disk. A flat
    /// store ignores it [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    pub direct_writes: Option<bool>,
    /// Bytes of memory for puts and gets under way, 1 GiB to 64 GiB; the limits on them grow in proportion [default: 1/32 of
    /// the machine's or the cgroup's memory, and at least 1 GiB]
    #[arg(long)]
    pub transfer_memory_bytes: Option<u64>,
    /// IP:PORT for /metrics in plain HTTP, without a credential [default: none]
    #[arg(long)]
    pub metrics_listen: Option<String>,
    /// Connections that may come from one address without having shown a credential; when there are more, the oldest of
    /// them is closed. Clients with a key do not count, whatever proxy they come through [default: 256]
    #[arg(long)]
    pub strangers_per_address: Option<usize>,
    /// A level or directives, such as info or info,h2=warn [default: info]
    #[arg(long)]
    pub log_level: Option<String>,
    /// json or plain [default: json]
    #[arg(long, value_enum)]
    pub log_format: Option<LogFormat>,
    /// Append logs here instead of writing them to standard error.
    #[arg(long)]
    pub log_file: Option<PathBuf>,
    /// Days within which the scrub reads every chunk, 1 to 365 [default: 14]
    #[arg(long)]
    pub scrub_period_days: Option<u64>,
    /// Bytes per second that the scrub reads, whatever its period [default: what the period needs]
    #[arg(long)]
    pub scrub_bytes_per_sec: Option<u64>,
    /// Milliseconds between two scrubs of everything.
    #[arg(long, hide = true)]
    pub scrub_idle_ms: Option<u64>,
    /// Milliseconds between two looks for something to compact.
    #[arg(long, hide = true)]
    pub compact_idle_ms: Option<u64>,
    /// Settings file (TOML).
    #[arg(long)]
    #[serde(skip)]
    pub config: Option<PathBuf>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            id: None,
            data_dir: None,
            store: None,
            format_empty: None,
            listen: Some("0.0.0.0:3001".to_owned()),
            advertise: None,
            socket_dir: None,
            domain: None,
            zone: None,
            ca: None,
            cert: None,
            key: None,
            metadata: Vec::new(),
            capacity: Some(0),
            segment_bytes: Some(GIB),
            direct_writes: Some(false),
            transfer_memory_bytes: None,
            metrics_listen: None,
            strangers_per_address: Some(STRANGERS_PER_ADDRESS),
            log_level: Some("info".to_owned()),
            log_format: Some(LogFormat::Json),
            log_file: None,
            scrub_period_days: Some(SCRUB_PERIOD_DAYS),
            scrub_bytes_per_sec: None,
            scrub_idle_ms: None,
            compact_idle_ms: None,
            config: None,
        }
    }
}

impl Settings {
    /// Certificates and private key.
    pub fn certificates(&self) -> Result<CertificateFiles, ConfigError> {
        CertificateFiles::from_settings(&self.ca, &self.cert, &self.key)
    }

    /// The settings checked, with their defaults filled in.
    ///
    /// # Errors
    /// `invalid_argument` that names the setting.
    pub fn setup(&self) -> Result<Setup, DfsError> {
        let node = NodeId::new(required(self.id.clone(), "id")?)?;
        if self.metadata.is_empty() {
            return Err(ConfigError::Missing("metadata".to_owned()).into());
        }
        for address in &self.metadata {
            check_address("metadata", address)?;
        }
        let listen = required(self.listen.clone(), "listen")?;
        if listen.parse::<SocketAddr>().is_err() {
            return Err(wrong(format!("listen: {listen:?} is not IP:PORT")));
        }
        if let Some(address) = &self.advertise {
            check_address("advertise", address)?;
        }
        let reached_at = self.advertise.as_ref().unwrap_or(&listen);
        if reached_at.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
            return Err(wrong(format!(
                "advertise: others cannot reach this node at {reached_at}, so give the address at which they can"
            )));
        }
        let domain = self.domain.clone().unwrap_or_else(|| default_domain(&node));
        if domain.is_empty() || domain.len() > MAX_DOMAIN_BYTES {
            return Err(wrong(format!("domain: 1 to {MAX_DOMAIN_BYTES} bytes are allowed")));
        }
        let zone = self.zone.clone().unwrap_or_default();
        if zone.len() > MAX_DOMAIN_BYTES || zone.contains(char::is_control) {
            return Err(wrong(format!(
                "zone: at most {MAX_DOMAIN_BYTES} bytes and no control characters are allowed"
            )));
        }
        if let Some(bytes) = self.segment_bytes
            && !(MIN_SEGMENT_BYTES..=MAX_SEGMENT_BYTES).contains(&bytes)
        {
            return Err(wrong(format!(
                "segment_bytes: {bytes} is not from {MIN_SEGMENT_BYTES} (4 MiB) to {MAX_SEGMENT_BYTES} (64 GiB)"
            )));
        }
        let strangers_per_address = self.strangers_per_address.unwrap_or(STRANGERS_PER_ADDRESS);
        if !(1..=MAX_STRANGERS).contains(&strangers_per_address) {
            return Err(wrong(format!(
                "strangers_per_address: {strangers_per_address} is not 1 to {MAX_STRANGERS}"
            )));
        }
        let socket_dir =
            transport::local::checked_dir(self.socket_dir.as_deref(), Some(&node)).map_err(wrong)?;
        Ok(Setup {
            node,
            data_dir: required(self.data_dir.clone(), "data_dir")?,
            store: self.store,
            format_empty: self.format_empty,
            fstab: PathBuf::from("/etc/fstab"),
            has_own_capacity: self.capacity.is_some_and(|bytes| bytes > 0),
            listen,
            advertise: self.advertise.clone(),
            socket_dir,
            domain,
            zone,
            metadata: self.metadata.clone(),
            metrics_listen: self.metrics_listen.clone(),
            strangers_per_address,
            sizing: self.sizing()?,
            pace: self.pace()?,
        })
    }

    /// This node's identity, from its files.
    ///
    /// # Errors
    /// What is wrong with a file; a certificate of another server.
    pub fn load_tls(&self) -> Result<Tls, DfsError> {
        let pem = self.certificates()?.read()?;
        Ok(Tls::server(&pem.ca, &pem.cert, &pem.key)?)
    }

    fn sizing(&self) -> Result<Sizing, DfsError> {
        let machine = Resources::detect();
        let bytes = self
            .transfer_memory_bytes
            .unwrap_or_else(|| transfer_memory_bytes(machine, ASSUMED_CHUNK_SERVERS));
        if !(MIN_TRANSFER_MEMORY_BYTES..=MAX_TRANSFER_MEMORY_BYTES).contains(&bytes) {
            return Err(wrong(format!(
                "transfer_memory_bytes: {bytes} is not from {MIN_TRANSFER_MEMORY_BYTES} (1 GiB) to \
                 {MAX_TRANSFER_MEMORY_BYTES} (64 GiB)"
            )));
        }
        Ok(Sizing(Resources { memory_bytes: bytes, ..machine }))
    }

    fn pace(&self) -> Result<Pace, DfsError> {
        let days = self.scrub_period_days.unwrap_or(SCRUB_PERIOD_DAYS);
        if !(1..=MAX_SCRUB_PERIOD_DAYS).contains(&days) {
            return Err(wrong(format!("scrub_period_days: {days} is not 1 to {MAX_SCRUB_PERIOD_DAYS}")));
        }
        let default = Pace::default();
        Ok(Pace {
            scrub_period: Duration::from_secs(days * 86_400),
            scrub_bytes_per_sec: self.scrub_bytes_per_sec,
            scrub_idle: self.scrub_idle_ms.map_or(default.scrub_idle, Duration::from_millis),
            compact_idle: self.compact_idle_ms.map_or(default.compact_idle, Duration::from_millis),
            ..default
        })
    }
}

impl ServerSettings for Settings {
    const METRICS: &'static [Metric] = crate::telemetry::METRICS;

    fn logs(&self) -> LogSettings {
        LogSettings {
            format: self.log_format.unwrap_or_default(),
            level: self.log_level.clone().unwrap_or_else(|| "info".to_owned()),
            file: self.log_file.clone(),
            server: format!("chunk-server/{}", self.id.as_deref().unwrap_or("?")),
        }
    }

    fn size_process(&self) {
        // The start reports a wrong setting.
        crate::program::size_process(self.sizing().unwrap_or_default());
    }

    fn check(&self) -> Result<(), DfsError> {
        let setup = self.setup()?;
        let tls = self.load_tls()?;
        tls.must_be(Role::ChunkServer, setup.node.as_str())?;
        let found =
            DataDir::check(&setup.data_dir, &setup.node).map_err(|error| error.context("data_dir"))?;
        if let Some(identity) = found {
            identity.must_have_store(&setup.data_dir, setup.store.unwrap_or(identity.store))?;
            identity.must_be_of(&setup.data_dir, tls.cluster())?;
        }
        preflight::ports(&[
            ("listen", Some(&setup.listen)),
            ("metrics_listen", setup.metrics_listen.as_deref()),
        ])
    }

    async fn ask(&self, path: &str) -> Result<(Option<u16>, String), DfsError> {
        let ca = required(self.ca.clone(), "ca")?;
        let listen = required(self.listen.clone(), "listen")?;
        let id = NodeId::new(required(self.id.clone(), "id")?)?;
        let answer = transport::probe::probe_own(&ca, Role::ChunkServer, id, &listen, path).await?;
        Ok((answer.status, answer.body))
    }
}

fn check_address(name: &str, address: &str) -> Result<(), DfsError> {
    let fits = address.len() <= MAX_ADDRESS_BYTES
        && address
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0));
    if fits { Ok(()) } else { Err(wrong(format!("{name}: {address:?} is not HOST:PORT"))) }
}

fn wrong(message: String) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str) -> Result<Setup, DfsError> {
        let arguments = std::iter::once("chunk-server").chain(line.split_whitespace()).map(Into::into);
        server_kit::config::load_from::<Settings, Settings>(arguments, &|_| None)?.setup()
    }

    #[test]
    fn defaults_are_filled_in() {
        let setup = check("--id n1 --data-dir /d --advertise n1:3001 --metadata m1:1,m2:2 --scrub-idle-ms 5")
            .unwrap();
        assert_eq!(setup.listen, "0.0.0.0:3001");
        assert_eq!(setup.metadata, ["m1:1", "m2:2"]);
        assert_eq!(setup.pace.scrub_idle, Duration::from_millis(5));
        assert_eq!((setup.pace.scrub_period.as_secs(), setup.pace.scrub_bytes_per_sec), (14 * 86_400, None));
    }

    /// With a domain for each node, the disks of one machine could get all replicas of a chunk.
    #[test]
    fn the_nodes_of_one_machine_share_a_domain() {
        let domain = |id: &str| {
            check(&format!("--id {id} --data-dir /d --advertise h:1 --metadata m1:1")).unwrap().domain
        };
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim().to_ascii_lowercase();
        let is_named = !["", "localhost", "(none)"].contains(&host.split('.').next().unwrap());
        let expected = if is_named { [host.as_str(); 2] } else { ["n1", "n2"] };
        assert_eq!([domain("n1"), domain("n2")], expected);
    }

    #[test]
    fn format_empty_is_true_false_or_not_set_in_every_layer() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (in_file, variable, flag, expected) in [
            ("", "", "", None),
            ("", "", "--format-empty", Some(true)),
            ("", "", "--format-empty=false", Some(false)),
            ("", "1", "", Some(true)),
            ("", "no", "", Some(false)),
            ("format_empty = false", "", "", Some(false)),
            ("format_empty = true", "false", "", Some(false)),
            ("format_empty = false", "0", "--format-empty", Some(true)),
        ] {
            std::fs::write(file.path(), in_file).unwrap();
            let line = format!("chunk-server {flag} --config {}", file.path().display());
            let environment = |name: &str| (name == "DFS_FORMAT_EMPTY").then(|| variable.into());
            let arguments = line.split_whitespace().map(Into::into);
            let settings = server_kit::config::load_from::<Settings, Settings>(arguments, &environment);
            assert_eq!(settings.unwrap().format_empty, expected, "{in_file:?} {variable:?} {flag:?}");
        }
    }

    #[test]
    fn direct_writes_are_off_unless_a_variable_or_flag_asks() {
        for (variable, flag, expected) in [
            ("", "", false),
            ("true", "", true),
            ("", "--direct-writes", true),
            ("1", "--direct-writes=false", false),
        ] {
            let environment = |name: &str| (name == "DFS_DIRECT_WRITES").then(|| variable.into());
            let arguments = ["chunk-server"].into_iter().chain(flag.split_whitespace()).map(Into::into);
            let settings = server_kit::config::load_from::<Settings, Settings>(arguments, &environment);
            assert_eq!(settings.unwrap().direct_writes, Some(expected), "{variable:?} {flag:?}");
        }
    }

    #[test]
    fn the_settings_file_of_the_documents_will_do() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/systemd/chunk-server.toml");
        assert_eq!(check(&format!("--config {file}")).unwrap().domain, "rack-a");
    }

    #[test]
    fn each_wrong_setting_is_named() {
        check("--data-dir /d --id n1 --listen 127.0.0.1:0 --metadata m1:1").unwrap();
        for (line, name) in [
            ("--data-dir /d --metadata m1:1", "id"),
            ("--data-dir /d --metadata m1:1 --id N", "node id"),
            ("--data-dir /d --id n1 --listen 127.0.0.1:0", "metadata"),
            ("--data-dir /d --id n1 --listen 127.0.0.1:0 --metadata m1", "metadata"),
            ("--data-dir /d --id n1 --listen here --metadata m1:1", "listen"),
            ("--data-dir /d --id n1 --listen 0.0.0.0:1 --metadata m1:1", "advertise"),
            ("--data-dir /d --id n1 --advertise :1 --metadata m1:1", "advertise"),
            ("--data-dir /d --id n1 --advertise 0.0.0.0:3001 --metadata m1:1", "advertise"),
            ("--data-dir /d --id n1 --advertise [::]:3001 --metadata m1:1", "advertise"),
            ("--data-dir /d --id n1 --advertise n1:1 --metadata m1:1 --socket-dir here", "socket_dir"),
            ("--id n1 --listen 127.0.0.1:0 --metadata m1:1", "data_dir"),
            ("--data-dir /d --id n1 --advertise n1:1 --metadata m1:1 --zone a\u{7}", "zone"),
            (
                "--data-dir /d --id n1 --advertise n1:1 --metadata m1:1 --scrub-period-days 0",
                "scrub_period_days",
            ),
            (
                "--data-dir /d --id n1 --listen 127.0.0.1:0 --metadata m1:1 --strangers-per-address 0",
                "strangers_per_address",
            ),
        ] {
            let error = check(line).err().map(|error| error.message).unwrap_or_default();
            assert!(error.contains(name), "{line}: {error:?}");
        }
    }
}
