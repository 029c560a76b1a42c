//! Which gateways run: soft state, which no command writes. A gateway's readiness probe is its heartbeat. Each member
//! remembers those that it got, and the leader collects them for the status, so the list outlives an election.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::v1::{self, GatewayInfo, GatewayState};
use dfs_types::{DfsError, Fingerprint, MonotonicMillis};
use futures::future::join_all;
use metadata_core::query;
use tokio::time::Instant;
use transport::{Certificate, Role, require_peer};

use super::certificates::fingerprints;
use crate::audit::origin;
use crate::pipeline::Operations;

/// What the leader asks of another member, by its name in `ForwardRequest.method`.
pub(super) const REPORT_GATEWAYS: &str = "member.ReportGateways";
const GATEWAY_REPORT_LIMIT: Duration = Duration::from_secs(1);
const MAX_SEEN_GATEWAYS: usize = 1024;
const MAX_GATEWAY_VERSION_CHARS: usize = 64;
/// Long enough for a daily `dfsctl cluster check` to see a gateway that is down.
const FORGET_GATEWAY_MS: u64 = 25 * 3_600_000;

/// By name and address, because replicas may share a certificate.
#[derive(Default)]
pub(super) struct SeenGateways(BTreeMap<(String, String), SeenGateway>);

struct SeenGateway {
    info: GatewayInfo,
    certificate: Fingerprint,
    at: MonotonicMillis,
}

impl SeenGateways {
    fn note(&mut self, seen: SeenGateway) {
        self.0.insert((seen.info.name.clone(), seen.info.address.clone()), seen);
        if self.0.len() > MAX_SEEN_GATEWAYS
            && let Some(oldest) = self.0.iter().min_by_key(|(_, seen)| seen.at).map(|(key, _)| key.clone())
        {
            self.0.remove(&oldest);
        }
    }
}

impl Operations {
    /// Gateways of release 0.8 probe without a heartbeat.
    pub(crate) fn note_gateway(
        &self,
        extensions: &http::Extensions,
        heartbeat: Option<&v1::GatewayHeartbeat>,
    ) {
        let (Ok(peer), Some(certificate), Some(from)) =
            (require_peer(extensions, Role::Gateway), extensions.get::<Certificate>(), origin::address())
        else {
            return;
        };
        let heartbeat = heartbeat.cloned().unwrap_or_default();
        let info = GatewayInfo {
            name: peer.id.to_string(),
            address: address(&heartbeat.s3_listen, from, || self.parts.consensus.me().address),
            version: heartbeat.version.chars().take(MAX_GATEWAY_VERSION_CHARS).collect(),
            state: if heartbeat.stopping { GatewayState::Stopped } else { GatewayState::Up }.into(),
            last_seen_unix_ms: self.parts.clock.unix_millis(),
            silent_ms: 0,
            quick_build: heartbeat.quick_build,
            program_replaced: heartbeat.program_replaced,
            memory_bytes: heartbeat.memory_bytes,
            cut_for_memory: heartbeat.cut_for_memory,
        };
        self.note_traffic(v1::TrafficSource::Gateway, heartbeat.traffic.as_deref());
        // A gateway that moves chunks calls the leader.
        if self.leads() {
            self.parts.registry.gateway_observed(&info.name, &heartbeat.transfers, self.now());
        }
        self.seen_gateways().note(SeenGateway { info, certificate: certificate.fingerprint, at: self.now() });
    }

    /// Without those whose certificate is revoked: that is how an operator writes off a lost one.
    pub(super) fn gateway_report(&self) -> Result<v1::GatewayReport, DfsError> {
        let row = query::revoked_certificates(&self.parts.consensus.local_view()?)?;
        let revoked: BTreeSet<_> =
            fingerprints(&row).filter_map(|bytes| Fingerprint::from_slice(bytes).ok()).collect();
        let (all, now) = (self.seen_gateways(), self.now());
        let valid = all.0.values().filter(|seen| !revoked.contains(&seen.certificate));
        let gateways =
            valid.map(|seen| GatewayInfo { silent_ms: now.saturating_sub(seen.at), ..seen.info.clone() });
        Ok(v1::GatewayReport { gateways: gateways.collect() })
    }

    fn seen_gateways(&self) -> MutexGuard<'_, SeenGateways> {
        self.parts.admin.gateways.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Members that are late or of an older release add nothing.
    pub(super) async fn gateways(&self, members: &[v1::Member]) -> Vec<GatewayInfo> {
        let deadline = Instant::now() + GATEWAY_REPORT_LIMIT;
        let reports = members
            .iter()
            .filter(|member| member.reachable)
            .map(|member| self.ask_member::<v1::GatewayReport>(&member.name, REPORT_GATEWAYS, (), deadline));
        let all = join_all(reports).await.into_iter().flatten().flat_map(|report| report.gateways);
        merged(all.collect(), self.parts.replicas.liveness.down_ms)
    }
}

/// A gateway that does not listen on an address of its own is named by the one from which it calls. If it listens on all and
/// calls over loopback, it is on this member's machine, and is named by the host of `member_address`.
fn address(listen: &str, from: IpAddr, member_address: impl FnOnce() -> String) -> String {
    match listen.parse::<SocketAddr>() {
        Ok(listen) if listen.ip().is_unspecified() && from.to_canonical().is_loopback() => {
            match member_address().rsplit_once(':') {
                Some((host, _)) => format!("{host}:{}", listen.port()),
                None => SocketAddr::new(from, listen.port()).to_string(),
            }
        }
        Ok(listen) if listen.ip().is_unspecified() || listen.ip().is_loopback() => {
            SocketAddr::new(from, listen.port()).to_string()
        }
        Ok(listen) => listen.to_string(),
        Err(_) => from.to_string(),
    }
}

/// The newest report of each gateway. One that is not up is left out if its name was seen elsewhere later: it has moved.
fn merged(mut all: Vec<GatewayInfo>, down_ms: u64) -> Vec<GatewayInfo> {
    all.sort_by_key(|info| info.silent_ms);
    let (mut names, mut instances) = (BTreeSet::new(), BTreeSet::new());
    all.retain_mut(|info| {
        if info.state() == GatewayState::Up && info.silent_ms > down_ms {
            info.set_state(GatewayState::Down);
        }
        instances.insert((info.name.clone(), info.address.clone()))
            && (names.insert(info.name.clone()) || info.state() == GatewayState::Up)
            && info.silent_ms < FORGET_GATEWAY_MS
    });
    all.truncate(MAX_SEEN_GATEWAYS);
    all.sort_by(|a, b| (&a.name, &a.address).cmp(&(&b.name, &b.address)));
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use GatewayState::{Down, Stopped, Up};

    fn info(name: &str, address: &str, state: GatewayState, silent_ms: u64) -> GatewayInfo {
        GatewayInfo {
            name: name.into(),
            address: address.into(),
            state: state.into(),
            silent_ms,
            ..Default::default()
        }
    }

    #[test]
    fn the_newest_report_of_each_gateway_counts() {
        let current = [info("pods", "a", Up, 2), info("pods", "b", Up, 1), info("retired", "c", Stopped, 50)];
        let older = [
            info("pods", "a", Up, 5),
            info("pods", "replaced", Up, 99),
            info("retired", "c", Up, 60),
            info("forgotten", "d", Up, FORGET_GATEWAY_MS),
            info("crashed", "e", Up, 11),
        ];
        let all = merged([&older[..], &current].concat(), 10);
        assert_eq!(all, [&[info("crashed", "e", Down, 11)][..], &current].concat());
    }

    #[test]
    fn the_longest_silent_gateway_is_evicted() {
        let mut all = SeenGateways::default();
        for at in 0..MAX_SEEN_GATEWAYS as u64 + 3 {
            let certificate = Fingerprint::from_slice(&[1; 32]).unwrap();
            all.note(SeenGateway { info: info("g", &at.to_string(), Up, 0), certificate, at });
        }
        assert_eq!((all.0.len(), all.0.values().map(|seen| seen.at).min()), (MAX_SEEN_GATEWAYS, Some(3)));
    }

    #[test]
    fn a_wildcard_address_becomes_that_of_the_connection() {
        let shown =
            ["[::]:9000", "10.0.0.2:1", ""].map(|listen| address(listen, [10, 0, 0, 1].into(), String::new));
        assert_eq!(shown, ["10.0.0.1:9000", "10.0.0.2:1", "10.0.0.1"]);
    }

    /// Debian resolves a machine's own name to 127.0.1.1.
    #[test]
    fn a_gateway_on_the_machine_of_a_member_has_its_host() {
        let shown = |listen| address(listen, [127, 0, 0, 1].into(), || "a.example:8080".to_owned());
        assert_eq!(["0.0.0.0:9000", "127.0.0.1:9000"].map(shown), ["a.example:9000", "127.0.0.1:9000"]);
    }
}
