//! Whether a server may stop now. The status comes from the best source that there is:
//!
//! 1. the leader, if it has the service `Restarts`;
//! 2. the leader of release 0.9, if dfsctl has an API key for this cluster;
//! 3. a follower that has the service.
//!
//! Without any of them only a member may stop, and only if all others are ready.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_health::machines::machines;
use dfs_client::v1;
use dfs_types::{Clock as _, ClusterId, SystemClock};
use tokio::time::{Instant, sleep, timeout};
use transport::{Role, Tls};

use super::members::{MemberCaller, MemberProbe};
use super::units::ServerUnit;
use crate::machine::local::LocalServer;
use crate::machine::renew;
use crate::{CliError, Context, text_file};

/// Members of release 0.9 have no leases. Their machines take turns by the clock: each has a slot, and decides in its first half.
const SLOT_MS: u64 = 6_000;
/// Less than a lease lasts, so no other machine has restarted a server since the status was made.
const CHECK_LIMIT: Duration = Duration::from_secs(18);
const KEY_STATUS_LIMIT: Duration = Duration::from_secs(10);

pub(super) struct SafetyCheck<'a> {
    pub members: MemberCaller,
    /// The server whose certificate is shown.
    caller: &'a ServerUnit,
    cluster: ClusterId,
    accepted: Vec<String>,
    context: &'a Context,
    warned: BTreeSet<&'static str>,
}

impl<'a> SafetyCheck<'a> {
    pub fn new(
        caller: &'a ServerUnit,
        all: &[ServerUnit],
        accepted: Vec<String>,
        context: &'a Context,
    ) -> Result<Self, CliError> {
        let files = &caller.settings;
        let (ca, cert) = (text_file::read(&files.ca)?, text_file::read(&files.cert)?);
        let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), text_file::read(&files.key)?.as_bytes())?;
        let addresses = all.iter().flat_map(|server| server.settings.metadata_addresses()).collect();
        let cluster = tls.cluster();
        let members = MemberCaller::new(tls, addresses);
        Ok(Self { members, caller, cluster, accepted, context, warned: BTreeSet::new() })
    }

    /// Whether no other machine could serve meanwhile. False if the cluster does not tell.
    pub async fn is_only_machine(&mut self) -> bool {
        let probes = self.members.probe().await;
        let (Ok(Some(status)), Ok(local)) = (self.status(&probes).await, LocalServer::all()) else {
            return false;
        };
        let mut servers = machines(&status).into_iter().flat_map(|machine| machine.servers);
        servers.all(|server| {
            local.iter().any(|own| own.name() == server.name)
                || (server.role == v1::ServerRole::Gateway && !server.is_up)
        })
    }

    /// Takes the leases and checks. The error says why `server` may not stop now.
    pub async fn acquire(&mut self, server: &ServerUnit) -> Result<(), String> {
        let began = Instant::now();
        let status = self.leased_status().await?;
        let probes = self.members.probe().await;
        if probes.iter().any(|probe| probe.has_leases) {
            // A member may have come back since the leases were taken.
            self.members.acquire(&probes).await?;
            if began.elapsed() > CHECK_LIMIT {
                return Err("the metadata servers responded too slowly".to_owned());
            }
            return self.judge(server, status, &probes);
        }
        let Some(slot) = probes.iter().position(|probe| probe.name == server.name) else {
            if status.is_some() {
                self.warn_once(
                    "release 0.9 cannot make machines take turns: run this on one machine at a time",
                );
            }
            return self.judge(server, status, &probes);
        };
        sleep(until_slot(SystemClock::new().unix_millis(), slot, probes.len())).await;
        let began = Instant::now();
        let probes = self.members.probe().await;
        if probes.iter().any(|probe| probe.has_leases) || began.elapsed() > Duration::from_millis(SLOT_MS / 2)
        {
            return Err("this machine's turn has passed".to_owned());
        }
        // The status is older than the slot, and tells nothing that the probes do not.
        self.judge(server, None, &probes)
    }

    /// The status as of when the leases were held. It also learns who the members are.
    async fn leased_status(&mut self) -> Result<Option<v1::ClusterStatusResponse>, String> {
        for _ in 0..2 {
            let probes = self.members.probe().await;
            self.members.acquire(&probes).await?;
            let status = self.status(&probes).await?;
            let addresses: BTreeSet<_> = match &status {
                Some(status) => status.members.iter().map(|member| member.address.clone()).collect(),
                None => renew::member_addresses(&self.caller.settings)
                    .await
                    .map_err(|error| error.message)?
                    .into_iter()
                    .collect(),
            };
            if addresses == self.members.addresses {
                return Ok(status);
            }
            self.members.release().await;
            self.members.addresses = addresses;
        }
        Err("the members are changing".to_owned())
    }

    async fn status(&mut self, probes: &[MemberProbe]) -> Result<Option<v1::ClusterStatusResponse>, String> {
        if !probes.iter().any(|probe| probe.is_ready) {
            return Err("no metadata server is ready".to_owned());
        }
        let mut of_follower = None;
        for probe in probes.iter().filter(|probe| probe.has_leases && probe.is_ready) {
            match self.members.status(&probe.address).await {
                Ok(response)
                    if response.status.as_ref().is_some_and(|status| status.leader == probe.name) =>
                {
                    return Ok(response.status);
                }
                Ok(response) => of_follower = Some(response),
                Err(error) => return Err(format!("{}: {}", probe.name, error.message)),
            }
        }
        if let Ok(Some(status)) = timeout(KEY_STATUS_LIMIT, self.status_by_key()).await {
            return Ok(Some(status));
        }
        let Some(response) = of_follower else { return Ok(None) };
        if response.is_sampled {
            self.warn_once(
                "the leader is of release 0.9, so only the chunks that lack copies and a sample of the others are \
                 checked. With an API key (--config), all are",
            );
        }
        Ok(response.status)
    }

    async fn status_by_key(&self) -> Option<v1::ClusterStatusResponse> {
        let client = self.context.client().await.ok()?;
        if client.config().cluster_id == self.cluster { client.status().await.ok() } else { None }
    }

    fn judge(
        &self,
        server: &ServerUnit,
        status: Option<v1::ClusterStatusResponse>,
        probes: &[MemberProbe],
    ) -> Result<(), String> {
        let mut findings = match status {
            Some(mut status) => {
                // A member that drains or catches up still answers the leader.
                for member in status.members.iter_mut().filter(|member| member.name != server.name) {
                    member.reachable &=
                        probes.iter().any(|probe| probe.name == member.name && probe.is_ready);
                }
                cluster_health::ok_to_stop(&status, std::slice::from_ref(&server.name))
            }
            None if server.role == Role::MetadataServer => {
                quorum_finding(&server.name, probes).into_iter().collect()
            }
            None => {
                return Err("no metadata server of release 0.10 is ready: upgrade a machine that has one first, or name \
                            in --config a dfsctl.toml with which `dfsctl cluster status` works"
                    .to_owned());
            }
        };
        findings.retain(|finding| !self.accepted.iter().any(|code| code == finding.code));
        let lines: Vec<_> =
            findings.iter().map(|finding| format!("{} [{}]", finding.message, finding.code)).collect();
        if lines.is_empty() { Ok(()) } else { Err(lines.join("; ")) }
    }

    fn warn_once(&mut self, warning: &'static str) {
        if self.warned.insert(warning) {
            self.context.output.warning(warning);
        }
    }
}

/// Probes do not tell voters from learners, so all other members must be ready.
fn quorum_finding(own: &str, probes: &[MemberProbe]) -> Option<cluster_health::Finding> {
    let message = match probes.iter().find(|probe| probe.name != own && !probe.is_ready) {
        Some(other) => format!("the metadata server at {} is not ready", other.address),
        None if probes.len() < 3 => {
            "fewer than three metadata servers have no quorum while one restarts".to_owned()
        }
        None => return None,
    };
    Some(cluster_health::Finding::problem("stop_loses_quorum", message, "see `dfsctl cluster members ls`"))
}

fn until_slot(now_ms: u64, slot: usize, slots: usize) -> Duration {
    let round = slots as u64 * SLOT_MS;
    Duration::from_millis((slot as u64 * SLOT_MS + round - now_ms % round) % round)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_status_a_member_stops_only_beside_two_or_more_that_are_all_ready() {
        let may_stop = |ready: &[bool]| {
            let probe = |(number, is_ready): (usize, &bool)| MemberProbe {
                name: format!("m{number}"),
                is_ready: *is_ready,
                ..Default::default()
            };
            quorum_finding("m0", &ready.iter().enumerate().map(probe).collect::<Vec<_>>()).is_none()
        };
        assert!(may_stop(&[true; 3]) && may_stop(&[false, true, true]));
        assert!(!may_stop(&[true; 2]) && !may_stop(&[true, true, false]));
        assert!(!may_stop(&[true, true, true, true, false]));
    }

    #[test]
    fn two_machines_never_decide_in_the_same_slot() {
        let begin = |now: u64, slot| now + until_slot(now, slot, 3).as_millis() as u64;
        for (one, other) in (0..40).flat_map(|one| (0..40).map(move |other| (one * 997, other * 1009))) {
            assert!(begin(one, 0).abs_diff(begin(other, 2)) >= SLOT_MS);
            assert!(begin(one, 1) - one < 3 * SLOT_MS);
        }
    }
}
