//! Registration of chunk servers: which server the cluster takes in under a node's name, and which one has to wait.

use std::time::Duration;

use chunk_format::keys::random_secret;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_ADDRESS_BYTES, MAX_DOMAIN_BYTES};
use dfs_types::{ClusterId, DfsError, ErrorCode, Incarnation, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use tokio::time::Instant;

use crate::removal::must_not_hide_last_copies;
use crate::{LivenessTimes, NodeTarget, ReplicaManager};

/// Of a path that a node names, so much is shown to operators.
const MAX_MOUNT_POINT_CHARS: usize = 255;
/// How long a node may take to answer at the address that it seems to have left. The server that registers waits meanwhile.
const OLD_ADDRESS_LIMIT: Duration = Duration::from_secs(1);

/// The founding of this cluster, which nodes note for good. Empty while there is no bucket, because a new cluster may be
/// about to be restored from a backup.
pub(crate) fn founding_to_note(kv: &dyn KvRead) -> Result<bytes::Bytes, DfsError> {
    match query::counters(kv)?.buckets {
        0 => Ok(bytes::Bytes::new()),
        _ => Ok(cluster_row(kv)?.shared_realm_id),
    }
}

pub(crate) fn cluster_row(kv: &dyn KvRead) -> Result<v1::ClusterRow, DfsError> {
    query::cluster(kv)?.ok_or_else(|| DfsError::new(ErrorCode::Unavailable, "the cluster is being made"))
}

/// Why a node on which the cluster lists no chunks has to wait with its empty data directory: the end of a sentence.
fn why_not_format(empty: &v1::EmptyDirectory, given_up: bool, in_recovery: bool) -> Option<String> {
    if empty.format {
        return None;
    }
    if !empty.unmounted.is_empty() {
        let point: String = empty.unmounted.chars().take(MAX_MOUNT_POINT_CHARS).collect();
        return Some(format!(
            ", and {point:?} of its /etc/fstab is not mounted: mount it and start the server again; to use the \
             directory without that disk, start the server with --format-empty"
        ));
    }
    let reason = match (empty.by_default, in_recovery) {
        _ if given_up => return None,
        (true, false) => return None,
        // The recovered state does not know what the node stored after it.
        (true, true) => {
            ", and until `dfsctl cluster end-recovery` the cluster cannot tell whether it has chunks"
        }
        (false, _) => "",
    };
    Some(format!(
        "{reason}: if its disk is not mounted, mount it and start the server again; if it is new, start the server \
         with --format-empty"
    ))
}

impl ReplicaManager {
    /// A chunk server has started, or speaks to this leader for the first time. If it is refused, it goes on asking,
    /// and operators see why. The server adds its history and the revoked certificates to the response.
    pub async fn register_node(
        &self,
        request: v1::RegisterNodeRequest,
        deadline: Instant,
    ) -> Result<v1::RegisterNodeResponse, DfsError> {
        let node = NodeId::new(request.node_id.as_str())?;
        self.must_not_be_removed(&node, &request)?;
        let address = request.address.clone();
        let answer = match &request.empty_directory {
            Some(empty) => self.may_format(&node, empty, deadline).await,
            None => self.take_in(&node, request, deadline).await,
        };
        match &answer {
            Ok(_) => self.waiting.taken_in(&node),
            Err(refused) if refused.code == ErrorCode::NodeConflict => {
                self.waiting.refused(&node, &address, refused, self.now());
            }
            Err(_) => {}
        }
        answer
    }

    /// The server of a removed node waits for nothing. It should be stopped, and `dfsctl node ls` does not show it.
    fn must_not_be_removed(&self, node: &NodeId, request: &v1::RegisterNodeRequest) -> Result<(), DfsError> {
        let known = query::node(&self.view()?, node.as_str())?;
        let removed = known.is_some_and(|known| {
            known.row.state() == v1::NodeState::Removed && known.row.incarnation == request.incarnation
        });
        if !removed {
            return Ok(());
        }
        Err(DfsError::new(
            ErrorCode::NodeConflict,
            format!(
                "node {node} was removed from the cluster with `dfsctl node remove`, and this is its old data directory: \
                 stop this server. To use it again, run `dfsctl node allow {node}`, and start it with an empty data \
                 directory"
            ),
        ))
    }

    /// Whether a node may format its empty data directory. An empty directory may be the mount point of a disk that
    /// is not mounted, so the cluster agrees only if the node has no chunks anywhere else, or an operator gave
    /// them up.
    async fn may_format(
        &self,
        node: &NodeId,
        empty: &v1::EmptyDirectory,
        deadline: Instant,
    ) -> Result<v1::RegisterNodeResponse, DfsError> {
        let view = self.log.linearizable_view(deadline).await?;
        let known = query::node(&view, node.as_str())?;
        if let Some(known) = &known {
            query::may_return(&known.row, cluster_row(&view)?.feature_level)?;
            query::may_be_replaced(&known.row, known.incarnation.chunks)?;
            must_not_hide_last_copies(&view, &known.row)?;
        }
        let may_have_chunks = query::open_recovery(&view)?.is_some()
            && (known.is_some() || !query::has_joined_anew(&view, node.as_str())?);
        let given_up = known.is_some_and(|known| known.row.given_up);
        if let Some(why) = why_not_format(empty, given_up, may_have_chunks) {
            let message = format!("the data directory of node {node} is empty{why}");
            return Err(DfsError::new(ErrorCode::NodeConflict, message));
        }
        let cluster_id = self.cluster.to_vec().into();
        Ok(v1::RegisterNodeResponse { cluster_id, position: view.position().0, ..Default::default() })
    }

    /// Whether an operator may give up the node's data directory: another server must wait under its name, and it must be silent.
    pub fn may_replace(&self, id: &NodeId, row: &v1::NodeRow) -> Result<(), DfsError> {
        let conflict = |message| Err(DfsError::new(ErrorCode::NodeConflict, message));
        let Some(waiting) = self.waiting.get(id, self.now()) else {
            return conflict(format!(
                "no server waits to take the place of node {id}: start {id} with its new, empty disk first, and run \
                 this again when `dfsctl node ls` shows that it waits"
            ));
        };
        let life = self.registry.life(id).filter(|life| life.incarnation.to_vec() == row.incarnation);
        if life.and_then(|life| life.heard).is_some_and(|heard| heard > waiting.since) {
            return conflict(format!(
                "node {id} is up and serves its chunks, and a second server runs under the same name at {}: stop that one",
                waiting.address
            ));
        }
        Ok(())
    }

    /// Refuses a server at a new address while the node still runs at the address where it is listed. Then two servers run on
    /// copies of one data directory. If each could take the place of the other, new chunks would be split between them.
    async fn must_run_alone(
        &self,
        node: &NodeId,
        incarnation: Incarnation,
        listed: &str,
        address: &str,
    ) -> Result<(), DfsError> {
        let now = self.now();
        let is_alive = self.registry.is_alive(node, incarnation, self.liveness, now);
        if listed == address || !is_alive || self.has_left(node, incarnation, listed).await {
            return Ok(());
        }
        if self.waiting.get(node, now).is_none() {
            tracing::warn!(%node, address, listed, "a server is refused, because its node was just heard at another address");
        }
        Err(DfsError::new(
            ErrorCode::NodeConflict,
            format!(
                "node {node} was just heard at {listed}, so the server at {address} has to wait: if it has moved, it is \
                 taken in within seconds. If not, two servers run on copies of one data directory: stop the one at \
                 {address}, and start it again with an empty directory and a name of its own"
            ),
        ))
    }

    /// Whether the node has moved away from this address: two of its heartbeats are missing, and it does not answer there. Each of
    /// these alone can be a fault of the network.
    async fn has_left(&self, node: &NodeId, incarnation: Incarnation, address: &str) -> bool {
        let now = self.now();
        let times = LivenessTimes { suspect_ms: 2 * self.heartbeat_ms, ..self.liveness };
        if self.registry.is_alive(node, incarnation, times, now) {
            return false;
        }
        // The new server asked already while the node was heard. So there are two, and the node may just be starting again.
        let heard = self.registry.life(node).and_then(|life| life.heard);
        if self.waiting.get(node, now).zip(heard).is_some_and(|(waiting, heard)| heard >= waiting.since) {
            return false;
        }
        let target = NodeTarget { node: node.clone(), address: address.to_owned() };
        // The question names no chunk, so a slow disk does not delay the answer.
        let question = v1::ProbeRequest { incarnation: incarnation.to_vec().into(), ..Default::default() };
        let answer = self.nodes.probe(&target, question, OLD_ADDRESS_LIMIT).await;
        // A conflict says that another data directory is served there now.
        answer.is_err_and(|error| matches!(error.code, ErrorCode::Unavailable | ErrorCode::NodeConflict))
    }

    /// Proposes what changed. The node gets the secret with which its grants and receipts are made.
    async fn take_in(
        &self,
        node: &NodeId,
        request: v1::RegisterNodeRequest,
        deadline: Instant,
    ) -> Result<v1::RegisterNodeResponse, DfsError> {
        let incarnation = Incarnation::from_slice(&request.incarnation)?;
        let bounded = request.address.len() <= MAX_ADDRESS_BYTES
            && [&request.domain, &request.zone, &request.machine, &request.device, &request.file_system]
                .iter()
                .all(|label| label.len() <= MAX_DOMAIN_BYTES);
        if !bounded || request.address.is_empty() || incarnation == Incarnation::default() {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "a node registers with its incarnation, its address, and labels (domain, zone, machine) of at most 255 bytes",
            ));
        }
        let cluster = self.cluster;
        if !request.cluster_id.is_empty() && ClusterId::from_slice(&request.cluster_id)? != cluster {
            return Err(DfsError::new(
                ErrorCode::NodeConflict,
                "the node's directory belongs to another cluster",
            ));
        }
        let view = self.log.linearizable_view(deadline).await?;
        let v1::ClusterRow { shared_realm_id: founding_id, feature_level, .. } = cluster_row(&view)?;
        if !request.founding_id.is_empty() && request.founding_id != founding_id {
            // The id of a founding begins with its time.
            if request.founding_id < founding_id {
                self.waiting.has_older_chunks(node, self.now());
            }
            return Err(DfsError::new(
                ErrorCode::NodeConflict,
                format!(
                    "node {node} has the chunks of an earlier cluster of the same id, which this one does not know: were \
                     the metadata servers started without their disks? Then stop them, mount the disks and start them again. \
                     If the old cluster is given up, start {node} with an empty data directory"
                ),
            ));
        }
        let lost = self.compare_history(node, &request, &view)?;
        let found = query::node(&view, node.as_str())?;
        let (known, chunks) = found.map(|found| (found.row, found.incarnation.chunks)).unzip();
        let same = known.as_ref().filter(|row| row.incarnation == request.incarnation);
        // A disk that is refused below is evidence too, but must not speak for the one that runs under its name.
        let listed = known.as_ref().and_then(|row| Incarnation::from_slice(&row.incarnation).ok());
        if listed.is_none_or(|listed| !self.registry.was_heard(node, listed)) {
            self.note_history(node, &lost);
        }
        // Checked here too, so that a server that asks every second does not fill the log.
        if let (Some(known), None) = (&known, same) {
            query::may_return(known, feature_level)?;
            // At level 1, and for a directory that the state knows, apply has other rules.
            if feature_level > 1 && query::node_by_incarnation(&view, incarnation)?.is_none() {
                query::may_be_replaced(known, chunks.unwrap_or(0))?;
            }
        }
        if let Some(same) = same {
            self.must_run_alone(node, incarnation, &same.address, &request.address).await?;
        }
        // 0 means that the node is still opening its store. The state keeps the last size, because a new leader plans
        // by it.
        let capacity = match request.capacity {
            0 => same.map_or(0, |row| row.capacity),
            capacity => capacity,
        };
        let zone = query::zone_to_store(&view, &request.zone)?;
        let device = query::device_to_store(&view, &request.domain, &request.device)?;
        let unchanged = same.is_some_and(|row| {
            row.address == request.address
                && row.domain == request.domain
                && row.zone == zone
                && row.device == device
                && row.capacity == capacity
                && row.state() != v1::NodeState::Removed
                // An operator gave this directory up, and it is back. So it is no longer given up.
                && !row.given_up
        });
        if !unchanged {
            let wrapped_secret = match same {
                // Wrapped again, because a rotation of the master key may have begun.
                Some(row) => {
                    let secret = self.secrets.unwrap(&incarnation, &row.wrapped_secret)?;
                    self.secrets.wrap(&incarnation, &secret).into()
                }
                None => {
                    let secret = random_secret(&*self.entropy);
                    self.secrets.wrap(&incarnation, &secret).into()
                }
            };
            let kind = Kind::RegisterNode(v1::RegisterNode {
                node_id: node.to_string(),
                incarnation: request.incarnation.clone(),
                address: request.address.clone(),
                domain: request.domain.clone(),
                zone: zone.to_owned(),
                device,
                capacity,
                wrapped_secret,
            });
            self.log.propose(kind, deadline).await?;
            tracing::info!(node = %node, address = request.address, "node registered");
        }
        // Two registrations may have come at the same time. The row says which one counts.
        let view = if unchanged { view } else { self.view()? };
        let row = query::node(&view, node.as_str())?
            .map(|found| found.row)
            .filter(|row| row.incarnation == request.incarnation)
            .ok_or_else(|| {
                DfsError::new(ErrorCode::NodeConflict, "another incarnation of the node registered")
            })?;
        let secret = self.secrets.unwrap(&incarnation, &row.wrapped_secret)?;
        let clock = query::clock(&view)?;
        let now = (self.now(), self.clock.unix_millis());
        self.note_history(node, &lost);
        self.registry.registered(node, &request, incarnation, now);
        self.registry.sure_after(node, incarnation, view.position());
        Ok(v1::RegisterNodeResponse {
            cluster_id: cluster.to_vec().into(),
            node_secret: bytes::Bytes::copy_from_slice(secret.expose()),
            cluster_time_ms: clock.cluster_ms,
            epoch_floor: clock.epoch_floor,
            position: view.position().0,
            founding_id: founding_to_note(&view)?,
            lost: lost.marks,
            history: None,
            revoked: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_formats_except_in_a_recovery_or_without_the_disk() {
        let set = |format| v1::EmptyDirectory { format, ..Default::default() };
        let default = |unmounted: &str| v1::EmptyDirectory {
            by_default: true,
            unmounted: unmounted.into(),
            ..set(false)
        };
        for (empty, given_up, in_recovery, waits_for) in [
            (default(""), false, false, None),
            (default(""), false, true, Some("end-recovery")),
            (default(""), true, true, None),
            (default("/srv"), false, false, Some("/srv")),
            (default("/srv"), true, false, Some("/srv")),
            (set(true), false, true, None),
            (set(false), false, false, Some("--format-empty")),
            (set(false), true, false, None),
        ] {
            let why = why_not_format(&empty, given_up, in_recovery);
            let case = format!("{empty:?} {given_up} {in_recovery}: {why:?}");
            assert_eq!(why.is_some(), waits_for.is_some(), "{case}");
            assert!(why.unwrap_or_default().contains(waits_for.unwrap_or_default()), "{case}");
        }
    }
}
