//! The settings checked, with their defaults filled in.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use dfs_types::{ClusterId, DfsError, ErrorCode, NodeId, limits};
use replica_manager::LivenessTimes;
use server_kit::config::required;

use super::Settings;
use crate::audit::AuditSettings;
use crate::audit::webhook::Webhook;
use crate::handlers::changes::targets::NotificationTargets;
use crate::handlers::users::oidc::Providers;
use crate::kv::Compression;
use crate::leader::{STATE_SCRUB_INTERVAL_MS, Timing};
use crate::space::SpaceSettings;

/// Where Debian, Ubuntu and Alpine keep the authorities that programs trust.
const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Checked settings.
#[derive(Clone, Debug)]
pub struct Setup {
    pub name: NodeId,
    pub data_dir: PathBuf,
    pub listen: String,
    pub advertise: String,
    pub admin_key_file: Option<PathBuf>,
    pub oidc_providers: Providers,
    /// Name -> address; empty: wait to be added to a cluster.
    pub initial_members: BTreeMap<String, String>,
    /// No setting: the members to add, when the server starts again on a restored backup.
    pub rejoin: Vec<dfs_proto::v1::RejoiningMember>,
    pub metrics_listen: Option<String>,
    pub strangers_per_address: usize,
    pub space: SpaceSettings,
    pub notification_targets: NotificationTargets,
    pub audit: AuditSettings,
    pub compression: Compression,
    pub block_cache_bytes: usize,
    pub log_retention_bytes: Option<u64>,
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    pub read_lease: bool,
    pub avoid_leading: bool,
    pub snapshot_entries: Option<u64>,
    pub keep_entries: Option<u64>,
    pub founding_pause: Duration,
    pub erase_delay_ms: u64,
    pub node_heartbeat_ms: u64,
    pub liveness: LivenessTimes,
    pub timing: Timing,
    /// Delete tickets wait while this file exists.
    pub ticket_gate: Option<PathBuf>,
}

impl Setup {
    /// Whether this member could open its data directory, and make the cluster if that is new. Changes nothing.
    pub(super) fn check_data_dir(&self, cluster: ClusterId) -> Result<(), DfsError> {
        // What a start as root has left behind is not writable, although the directory is.
        for path in ["", "LOCK", "log", "state"].map(|part| self.data_dir.join(part)) {
            server_kit::preflight::writable(&path)
                .map_err(|error| wrong(format!("data_dir: {}: {error}", path.display())))?;
        }
        let is_formatted = crate::raft::check_directory(&self.data_dir, self.name.as_str(), cluster)
            .map_err(|error| wrong(error.to_string()))?;
        if !is_formatted
            && !self.initial_members.is_empty()
            && let Err(error) = crate::bootstrap::admin_key(self.admin_key_file.as_ref())
        {
            if self.initial_members.len() == 1 {
                return Err(error);
            }
            // The others may have made the cluster long ago.
            eprintln!("warning: this member cannot make a new cluster: {error}");
        }
        Ok(())
    }

    /// Port 0 stands for the one the system picked: in the advertised address, and among the initial
    /// members for this server.
    pub fn use_port(&mut self, address: SocketAddr) {
        let picked = |text: &mut String| {
            if text.ends_with(":0") {
                *text = address.to_string();
            }
        };
        picked(&mut self.advertise);
        if let Some(own) = self.initial_members.get_mut(self.name.as_str()) {
            picked(own);
        }
    }
}

fn wrong(what: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, what)
}

fn ensure(holds: bool, what: &str) -> Result<(), DfsError> {
    if holds { Ok(()) } else { Err(wrong(what)) }
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

impl Settings {
    /// # Errors
    /// `invalid_argument` for what is missing or contradicts itself, before anything is touched.
    pub fn setup(&self) -> Result<Setup, DfsError> {
        let name = NodeId::new(required(self.id.clone(), "id")?)?;
        let listen = required(self.listen.clone(), "listen")?;
        let advertise = self.advertise.clone().unwrap_or_else(|| listen.clone());
        ensure(is_address(&advertise), "advertise must be HOST:PORT")?;
        if advertise.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
            return Err(wrong(format!(
                "advertise: others cannot reach this server at {advertise}, so give the address at which they can"
            )));
        }
        let ms = |given: Option<u64>, default: u64| given.unwrap_or(default);
        let heartbeat = ms(self.heartbeat_ms, limits::RAFT_HEARTBEAT_MS);
        let election_min = ms(self.election_min_ms, limits::ELECTION_MIN_MS);
        let election_max = ms(self.election_max_ms, limits::ELECTION_MAX_MS);
        ensure(
            0 < heartbeat && heartbeat * 2 < election_min && election_min < election_max,
            "election times must be ordered: 2 * heartbeat_ms < election_min_ms < election_max_ms",
        )?;
        let node_heartbeat_ms = ms(self.node_heartbeat_ms, limits::NODE_HEARTBEAT_MS);
        let liveness = LivenessTimes {
            suspect_ms: ms(self.node_suspect_ms, limits::NODE_SUSPECT_MS),
            down_ms: ms(self.node_down_ms, limits::NODE_DOWN_MS),
        };
        ensure(
            0 < node_heartbeat_ms
                && node_heartbeat_ms < liveness.suspect_ms
                && liveness.suspect_ms < liveness.down_ms,
            "node times must be ordered: node_heartbeat_ms < node_suspect_ms < node_down_ms",
        )?;
        let timing = Timing {
            replicas: replica_manager::Timing {
                background_ms: ms(self.background_ms, 1_000),
                repair_delay_ms: ms(self.repair_delay_ms, limits::REPAIR_DELAY_MS),
                rebalance_delay_ms: ms(self.rebalance_delay_ms, limits::REBALANCE_DELAY_MS),
                trash_period_ms: ms(self.trash_period_ms, limits::TRASH_PERIOD_MS),
                auto_drain_ms: ms(self.auto_drain_ms, replica_manager::AUTO_DRAIN_MS),
                floor_lag_ms: ms(self.floor_lag_ms, limits::EPOCH_FLOOR_LAG_MS),
                upload_expiry_ms: ms(self.upload_expiry_ms, limits::UPLOAD_EXPIRY_MS),
                repair_parallel: self.repair_parallel.unwrap_or(limits::MAX_COPIES_UNDER_WAY),
                repair_per_node: self.repair_per_node.unwrap_or(4),
                repair_bytes_per_second: self.repair_bytes_per_second,
                inventory_interval_ms: ms(self.inventory_interval_ms, limits::INVENTORY_INTERVAL_MS),
                challenge_interval_ms: ms(self.challenge_interval_ms, replica_manager::CHALLENGE_INTERVAL_MS),
                max_page_rows: usize::MAX,
            },
            tick_ms: ms(self.tick_ms, limits::TICK_MS),
            signing_key_ms: ms(self.signing_key_ms, limits::SIGNING_KEY_MS),
            lifecycle_day_ms: ms(self.lifecycle_day_ms, 0),
            state_scrub_interval_ms: ms(self.state_scrub_interval_ms, STATE_SCRUB_INTERVAL_MS),
            rewrap_rows: self.rewrap_rows.unwrap_or(limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND),
        };
        ensure(
            self.lifecycle_day_ms.is_none_or(|ms| (1_000..=86_400_000).contains(&ms)),
            "lifecycle_day_ms must be a second to a day",
        )?;
        ensure((1..=limits::MAX_TICK_MS).contains(&timing.tick_ms), "tick_ms must be 1 to 5000")?;
        ensure(
            self.ballast_bytes.is_none_or(|bytes| bytes <= limits::MAX_BALLAST_BYTES),
            "ballast_bytes must be at most 16 GiB",
        )?;
        let block_cache_bytes = self.block_cache_bytes.unwrap_or(limits::BLOCK_CACHE_BYTES);
        ensure(
            (limits::MIN_BLOCK_CACHE_BYTES..=limits::MAX_BLOCK_CACHE_BYTES).contains(&block_cache_bytes),
            "block_cache_bytes must be 8 MiB to 1 TiB",
        )?;
        ensure(timing.replicas.background_ms >= 10, "background_ms must be at least 10")?;
        let strangers_per_address = self.strangers_per_address.unwrap_or(limits::STRANGERS_PER_ADDRESS);
        ensure(
            (1..=limits::MAX_STRANGERS).contains(&strangers_per_address),
            "strangers_per_address must be 1 to 512",
        )?;
        ensure(
            (1..=limits::MAX_COPIES_UNDER_WAY).contains(&timing.replicas.repair_parallel),
            "repair_parallel must be 1 to 4096",
        )?;
        ensure(
            (1..=limits::MAX_COPIES).contains(&timing.replicas.repair_per_node),
            "repair_per_node must be 1 to 8",
        )?;
        ensure(
            (1..=limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND).contains(&timing.rewrap_rows),
            "rewrap_rows must be 1 to 256",
        )?;
        ensure(timing.replicas.inventory_interval_ms >= 10, "inventory_interval_ms must be at least 10")?;
        Ok(Setup {
            data_dir: required(self.data_dir.clone(), "data_dir")?,
            advertise,
            admin_key_file: self.admin_key_file.clone(),
            oidc_providers: self
                .oidc_providers_file
                .as_deref()
                .map(Providers::load)
                .transpose()?
                .unwrap_or_default(),
            initial_members: self.members(&name)?,
            rejoin: Vec::new(),
            metrics_listen: self.metrics_listen.clone(),
            strangers_per_address,
            notification_targets: self
                .notification_targets_file
                .as_deref()
                .map(NotificationTargets::load)
                .transpose()?
                .unwrap_or_default(),
            audit: self.audit()?,
            space: SpaceSettings { reserve_bytes: self.reserve_bytes, ballast_bytes: self.ballast_bytes },
            compression: self.compression()?,
            block_cache_bytes: usize::try_from(block_cache_bytes).unwrap_or(usize::MAX),
            log_retention_bytes: self.log_retention_bytes,
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(election_min),
            election_max: Duration::from_millis(election_max),
            read_lease: self.read_lease.unwrap_or(false),
            avoid_leading: self.avoid_leading.unwrap_or(false),
            snapshot_entries: self.snapshot_entries,
            keep_entries: self.keep_entries,
            founding_pause: Duration::from_millis(ms(self.founding_pause_ms, limits::FOUNDING_PAUSE_MS)),
            erase_delay_ms: ms(self.erase_delay_ms, limits::ERASE_DELAY_MS),
            node_heartbeat_ms,
            liveness,
            timing,
            ticket_gate: self.ticket_gate.clone(),
            name,
            listen,
        })
    }

    fn audit(&self) -> Result<AuditSettings, DfsError> {
        ensure(
            self.audit_bytes.is_none_or(|bytes| bytes >= limits::MIN_AUDIT_BYTES),
            "audit_bytes must be at least 4 MiB",
        )?;
        let usual = PathBuf::from(AUTHORITIES);
        let authorities = self.webhook_ca.as_ref().unwrap_or(&usual);
        Ok(AuditSettings {
            bytes: self.audit_bytes,
            alarms: self.alarms.iter().map(|text| AuditSettings::alarm(text)).collect::<Result<_, _>>()?,
            webhook: self
                .webhook
                .as_ref()
                .map(|url| Webhook::new(url, authorities, &self.webhook_internal_hosts))
                .transpose()?,
        })
    }

    fn compression(&self) -> Result<Compression, DfsError> {
        match self.state_compression.as_deref() {
            None => Ok(Compression::default()),
            Some("none") => Ok(Compression::None),
            Some("lz4") => Ok(Compression::Lz4),
            Some("zstd") => Ok(Compression::Zstd),
            Some(other) => Err(wrong(format!("state_compression {other:?} is not none, lz4 or zstd"))),
        }
    }

    fn members(&self, own: &NodeId) -> Result<BTreeMap<String, String>, DfsError> {
        let mut members = BTreeMap::new();
        for part in self.initial_members.iter().map(|part| part.trim()).filter(|part| !part.is_empty()) {
            let (name, address) = part
                .split_once('=')
                .filter(|(_, address)| is_address(address))
                .ok_or_else(|| wrong(format!("initial_members: {part:?} is not NAME=HOST:PORT")))?;
            let name = NodeId::new(name)?;
            if members.insert(name.to_string(), address.to_owned()).is_some() {
                return Err(wrong(format!("initial_members names {name} twice")));
            }
        }
        if members.is_empty() || members.contains_key(own.as_str()) {
            Ok(members)
        } else {
            Err(wrong(format!("initial_members does not name this server, {own}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(change: impl FnOnce(&mut Settings)) -> Result<Setup, DfsError> {
        let mut settings = Settings {
            id: Some("m1".into()),
            data_dir: Some("/data".into()),
            listen: Some("127.0.0.1:8080".into()),
            initial_members: vec!["m1=a:1".into(), "m2=b:2".into()],
            ..Default::default()
        };
        change(&mut settings);
        settings.setup()
    }

    #[test]
    fn the_settings_file_of_the_documents_will_do() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/systemd/metadata-server.toml");
        let line = ["metadata-server", "--config", file].map(Into::into);
        let settings = server_kit::config::load_from::<Settings, Settings>(line, &|_| None).unwrap();
        assert_eq!(settings.setup().unwrap().initial_members.len(), 3);
    }

    #[test]
    fn the_block_cache_can_be_set_within_bounds() {
        let cache =
            |bytes| settings(|s| s.block_cache_bytes = Some(bytes)).map(|setup| setup.block_cache_bytes);
        assert_eq!(cache(64 * limits::GIB).unwrap(), 64 << 30);
        assert!(cache(0).is_err() && cache(u64::MAX).is_err());
    }

    #[test]
    fn what_contradicts_itself_is_refused() {
        let setup = settings(|_| {}).unwrap();
        assert_eq!(setup.initial_members["m2"], "b:2");
        assert_eq!(setup.advertise, "127.0.0.1:8080");
        let alarms = settings(|s| s.alarms = vec!["mass_delete=5".into(), "refused_logins=0".into()]);
        let alarms: Vec<u64> = alarms.unwrap().audit.alarms.into_values().collect();
        assert_eq!(alarms, [0, 5]);
        let bad: [fn(&mut Settings); 15] = [
            |s| s.alarms = vec!["mass_delete".into()],
            |s| s.webhook = Some("https://127.0.0.1/".into()),
            |s| s.audit_bytes = Some(1),
            |s| s.listen = Some("0.0.0.0:8080".into()),
            |s| s.id = None,
            |s| s.id = Some("M 1".into()),
            |s| s.data_dir = None,
            |s| s.advertise = Some("nowhere".into()),
            |s| s.advertise = Some("0.0.0.0:8080".into()),
            |s| s.initial_members = vec!["m2=b:2".into()],
            |s| s.initial_members = vec!["m1=a:1".into(), "m1=b:1".into()],
            |s| s.state_compression = Some("gzip".into()),
            |s| s.node_down_ms = Some(1),
            |s| s.heartbeat_ms = Some(5_000),
            |s| s.ballast_bytes = Some(limits::MAX_BALLAST_BYTES + 1),
        ];
        for (place, change) in bad.into_iter().enumerate() {
            assert!(settings(change).is_err(), "case {place}");
        }
    }
}
