//! The gRPC service `Restarts`, for `dfsctl machine restart`. Its callers show the certificate of any server.
//!
//! The member that is called answers, also as a follower: during an upgrade the leader may be of release 0.9, which tells only
//! users its status. Leases are in memory on every member, because the restart that they guard may end the leader.

use std::sync::{Arc, PoisonError};

use dfs_proto::status::to_status;
use dfs_proto::v1::restarts_server::Restarts;
use dfs_proto::v1::{self, DiskState, NodeState};
use dfs_types::limits::MAX_DEFICITS_LOOKED_AT;
use dfs_types::{DfsError, ErrorCode, MonotonicMillis};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::tolerance::{DiskLabels, ReadableDisks, Tolerance};
use tonic::{Request, Response, Status};

use super::certificates;
use crate::pipeline::Operations;
use crate::pipeline::session::cluster_row;

/// Longer than a node is silent before it counts as down. So after a holder has died, the status shows what it left stopped.
const LEASE_MS: u64 = 20_000;
/// A follower has no census, and looks at so many pages of chunks.
const SAMPLED_PAGES: usize = 32;

#[derive(Default)]
pub(super) struct RestartLease {
    holder: u64,
    server: String,
    expires: MonotonicMillis,
}

impl RestartLease {
    /// The server of another holder; empty if the request was granted.
    fn set(&mut self, request: &v1::SetRestartLeaseRequest, server: String, now: MonotonicMillis) -> String {
        if now < self.expires && self.holder != request.holder {
            return self.server.clone();
        }
        *self = Self {
            holder: request.holder,
            server,
            expires: if request.release { 0 } else { now + LEASE_MS },
        };
        String::new()
    }
}

#[derive(Clone)]
pub struct RestartService(pub Operations);

#[tonic::async_trait]
impl Restarts for RestartService {
    async fn set_restart_lease(
        &self,
        request: Request<v1::SetRestartLeaseRequest>,
    ) -> Result<Response<v1::SetRestartLeaseResponse>, Status> {
        let server = certificates::shown(request.extensions()).unwrap_or_default().server;
        let mut lease = self.0.parts.admin.restart_lease.lock().unwrap_or_else(PoisonError::into_inner);
        let held_by = lease.set(request.get_ref(), server, self.0.now());
        Ok(Response::new(v1::SetRestartLeaseResponse { held_by }))
    }

    async fn get_restart_status(
        &self,
        _: Request<v1::GetRestartStatusRequest>,
    ) -> Result<Response<v1::GetRestartStatusResponse>, Status> {
        self.0.restart_status().await.map(Response::new).map_err(|error| to_status(&error))
    }
}

impl Operations {
    async fn restart_status(&self) -> Result<v1::GetRestartStatusResponse, DfsError> {
        let consensus = &self.parts.consensus;
        let leader = consensus.leader().filter(|_| consensus.leader_is_well() && consensus.is_caught_up());
        let leader = leader.ok_or_else(|| {
            DfsError::new(ErrorCode::Unavailable, "this member has no leader, or has not caught up with it")
        })?;
        let turn = Arc::clone(&self.parts.admin.restart_status_turn).lock_owned().await;
        let mut members = self.members_message().await;
        for member in &mut members {
            member.keys = None;
        }
        let gateways = self.gateways(&members).await;
        let (operations, view) = (self.clone(), consensus.local_view()?);
        let scanned = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            operations.redundancy_status(&view)
        })
        .await;
        let (status, is_sampled) =
            scanned.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))??;
        let status = v1::ClusterStatusResponse { leader: leader.name, members, gateways, ..status };
        Ok(v1::GetRestartStatusResponse { status: Some(status), is_sampled })
    }

    /// Nodes and chunks, and whether the fault tolerance is that of a sample.
    fn redundancy_status(&self, kv: &dyn KvRead) -> Result<(v1::ClusterStatusResponse, bool), DfsError> {
        let lead = *self.parts.consensus.leadership().borrow();
        if lead.leading {
            // Until then every node would seem down, and so free to stop.
            self.begin_leading(lead.term)?;
        }
        let (leads, cluster, counters) = (lead.leading, cluster_row(kv)?, query::counters(kv)?);
        let (mut nodes, mut disks) = (Vec::new(), ReadableDisks::new());
        let now = self.moment(kv)?;
        for found in query::nodes_in_cluster(kv)? {
            let at = self.replicas().node_at(found.row.clone())?;
            let row = &at.row;
            // A follower hears no heartbeats, but the leader writes into the state which nodes are silent.
            let is_alive =
                if leads { at.alive } else { matches!(row.state(), NodeState::Up | NodeState::Draining) };
            let life = self.parts.registry.life(&at.node).filter(|_| leads);
            let (free, disk_state) = match &life {
                Some(life) => (life.free, life.disk_state),
                None => {
                    let free = row.capacity.saturating_sub(found.incarnation.bytes);
                    (free, DiskState::with_free(free))
                }
            };
            let is_current = is_alive && disk_state != DiskState::Unspecified;
            // The state does not say whether a draining node is silent, so a follower does not count on its copies.
            if row.state() == NodeState::Up {
                let (domain, zone) = (row.domain.clone(), row.zone.clone());
                let (device, machine) = (row.node_id.clone(), domain.clone());
                disks.insert(row.incarnation_number, DiskLabels { device, machine, domain, zone });
            }
            let maintenance = row.maintenance_until.filter(|_| query::is_in_maintenance(row, now));
            nodes.push(v1::NodeInfo {
                node_id: row.node_id.clone(),
                address: row.address.clone(),
                domain: row.domain.clone(),
                zone: row.zone.clone(),
                state: row.state,
                is_alive,
                capacity: row.capacity,
                used: found.incarnation.bytes,
                chunks: found.incarnation.chunks,
                free: is_current.then_some(free),
                disk_state: if is_current { disk_state } else { DiskState::Unspecified }.into(),
                distrusted: row.distrusted,
                write_stalled_ms: life.filter(|_| is_alive).map_or(0, |life| life.write_stalled_ms),
                maintenance_until_unix_ms: maintenance.map_or(0, |end| end.unix_ms),
                ..Default::default()
            });
        }
        let (fault_tolerance, is_sampled) = if leads {
            (self.replicas().fault_tolerance(kv)?, false)
        } else {
            sampled_tolerance(kv, &disks)?
        };
        let deficits = query::deficit_totals(kv, MAX_DEFICITS_LOOKED_AT)?;
        let status = v1::ClusterStatusResponse {
            copies_rising_to: query::copies_rising_to(&cluster),
            maintenances: query::server_maintenances(&cluster, now),
            cluster_id: cluster.cluster_id,
            feature_level: cluster.feature_level,
            highest_min_ack: Some(query::highest_min_ack(kv, nodes.len())?),
            nodes,
            chunks: counters.chunks,
            coded_chunks: counters.stripes,
            trash_chunks: counters.trash_chunks,
            deficits: deficits.chunks,
            lacking: deficits.by_copies,
            lacking_partial: deficits.partial,
            fault_tolerance,
            ..Default::default()
        };
        Ok((status, is_sampled))
    }
}

/// Of the chunks that lack the most copies, and of the first ones. Also whether any were left out.
fn sampled_tolerance(
    kv: &dyn KvRead,
    disks: &ReadableDisks,
) -> Result<(Option<v1::FaultTolerance>, bool), DfsError> {
    let (mut least, mut after) = (query::tolerance_of_deficits(kv, disks)?, None);
    for _ in 0..SAMPLED_PAGES {
        let page = query::tolerance_page(kv, disks, after)?;
        (least, after) = (Tolerance::least(least.into_iter().chain(page.least)), page.next);
        if after.is_none() {
            break;
        }
    }
    let message = |Tolerance { nodes, disks, machines, zones }| v1::FaultTolerance {
        nodes: Some(nodes),
        disks,
        machines,
        zones,
        age_ms: 0,
    };
    Ok((least.map(message), after.is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_has_one_holder_until_it_is_released_or_expires() {
        let mut lease = RestartLease::default();
        let mut set = |holder: u64, release, now| {
            lease.set(&v1::SetRestartLeaseRequest { holder, release }, format!("s{holder}"), now)
        };
        assert_eq!([set(1, false, 0), set(2, false, 1), set(2, true, 2)], ["", "s1", "s1"]);
        assert_eq!([set(1, false, 10), set(2, false, LEASE_MS + 9)], ["", "s1"]);
        assert_eq!([set(2, false, LEASE_MS + 10), set(1, false, LEASE_MS + 11)], ["", "s2"]);
        assert_eq!([set(2, true, LEASE_MS + 12), set(1, false, LEASE_MS + 13)], ["", ""]);
    }
}
