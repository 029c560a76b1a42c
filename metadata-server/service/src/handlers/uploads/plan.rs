//! PlanChunks. For a chunk that is about to be sealed it answers the secret. For a sealed one it answers "stored
//! already" or the nodes that shall store it, with grants. It proposes nothing. The room that it reserves is noted in
//! the leader's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chunk_format::seal::{content_secret, plain_length};
use dfs_proto::v1;
use dfs_types::limits::{GRANT_LIFETIME_MS, MAX_PLAN_CHUNKS, MAX_TICK_MS};
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, NodeId, PrincipalId, RealmId, Step, UploadId};
use metadata_core::authz::{Authorized, Viewer};
use metadata_core::kv::KvRead;
use metadata_core::placement::{Candidate, NodeOrder, WriteLoad, place_in_order};
use metadata_core::query::{self, UploadView};
use metadata_core::rows::ChunkKey;
use replica_manager::node_registry::heartbeats::Verdict;
use replica_manager::{GrantFor, NodeAt, NodeTable};

use super::full_nodes::spread_over_domains;
use super::sampled_placement::PlacementRequest;
use super::stripes::{StripePlanning, direct_code};
use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Most nodes a caller may exclude.
const MAX_EXCLUDED: usize = 64;
/// For chunks that are placed before they are sealed, which are small and many. A node keeps each grant until it expires, and
/// only so many of one user, so the lifetime bounds the rate of such puts.
pub(super) const SHORT_GRANT_LIFETIME_MS: u64 = 3 * MAX_TICK_MS;

/// Where one chunk is to be stored.
struct Chosen {
    index: u32,
    id: ChunkId,
    /// None: as replicas.
    code: Option<ErasureCode>,
    nodes: Vec<NodeId>,
    /// The bytes that each node gets.
    each: u64,
}

/// What the cluster has of the chunks of a plan.
#[derive(Default)]
struct ListedChunks {
    /// With their lengths. Enough nodes surely have a good copy now.
    stored: BTreeSet<(ChunkId, u64)>,
    /// A chunk has only one stripe, so apply would ignore new shards and count on the old ones. These are written as replicas.
    with_other_code: BTreeSet<ChunkId>,
}

impl Session {
    pub(crate) async fn plan_chunks(
        &self,
        request: v1::PlanChunksRequest,
    ) -> Result<v1::PlanChunksResponse, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        self.still_admitted().await?;
        let target = self.upload_target(id, &request.deferral).await?;
        let planned = self.plan_for(&target.row, &target.view, &request).await;
        let lacks_nodes = planned.as_ref().is_err_and(|error| error.code == ErrorCode::NotEnoughNodes);
        if lacks_nodes && self.parts().registry.end_stored_reservations(id, self.operations.now()) {
            return Box::pin(self.plan_for(&target.row, &target.view, &request)).await;
        }
        planned
    }

    pub(super) async fn plan_for(
        &self,
        row: &Authorized<UploadView>,
        view: &StateView,
        request: &v1::PlanChunksRequest,
    ) -> Result<v1::PlanChunksResponse, DfsError> {
        let id = row.id;
        if request.hashes.len().max(request.sealed.len() + request.unsealed.len()) > MAX_PLAN_CHUNKS {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                format!("a plan has at most {MAX_PLAN_CHUNKS} chunks"),
            ));
        }
        let mut exclude = excluded(&request.exclude_nodes)?;
        if row.state() != v1::UploadState::Open {
            return Err(DfsError::new(
                ErrorCode::UploadNotFound,
                format!("upload {id} is not open any more"),
            ));
        }
        self.must_have_begun(id, row)?;
        let secrets = self.content_secrets(view, id, row, &request.hashes)?;
        let mut plans = Vec::with_capacity(request.sealed.len());
        let unsealed = with_stand_in_ids(&request.unsealed, &secrets)?;
        if !request.sealed.is_empty() || !unsealed.is_empty() {
            let table = Arc::new(NodeTable::load(self.replicas(), view)?);
            let realm = RealmId::from_slice(&row.realm_id)?;
            let policy = row.policy.unwrap_or_default();
            let probed = if self.may_deduplicate(row)? { &request.sealed[..] } else { &[] };
            let ListedChunks { stored, with_other_code } =
                self.look_up(&table, view, realm, &policy, probed).await?;
            self.exclude_stalled(&table, &policy, &mut exclude);
            let striping = match direct_code(row) {
                Some(code) => {
                    let domains_in_cluster = table.domains_in_cluster();
                    Some(StripePlanning { code, table: &table, exclude: &exclude, domains_in_cluster })
                }
                None => None,
            };
            let mut chosen: Vec<Chosen> = Vec::new();
            let mut bytes: BTreeMap<NodeId, u64> = BTreeMap::new();
            let (registry, user, now) = (&self.parts().registry, self.principal_id()?, self.operations.now());
            let mut in_flight = follows_load(request).then(|| registry.bytes_in_flight(user, now));
            for chunk in request.sealed.iter().chain(&unsealed) {
                let chunk_id = ChunkId::from_slice(&chunk.chunk_id)?;
                if !chunk.must_send && stored.contains(&(chunk_id, chunk.sealed_length)) {
                    plans.push(v1::ChunkPlan { index: chunk.index, stored: true, ..Default::default() });
                    continue;
                }
                let same_chunk = match chosen.iter().find(|earlier| earlier.id == chunk_id) {
                    Some(earlier) => earlier.nodes.clone(),
                    None => registry.nodes_in_flight(user, chunk_id),
                };
                registry.plan_again(id, chunk_id);
                let seed = [&realm.0[..], &chunk_id.0[..]].concat();
                let load = in_flight.as_ref().map(|in_flight| WriteLoad {
                    in_flight,
                    same_chunk: &same_chunk,
                    piece_bytes: chunk.sealed_length,
                });
                let order = NodeOrder { seed: &seed, load };
                let stripe = striping
                    .as_ref()
                    .filter(|_| !with_other_code.contains(&chunk_id))
                    .map(|planning| self.choose_stripe(planning, chunk, &bytes, order));
                let replicas = || self.choose(&table, &policy, chunk.sealed_length, &exclude, &bytes, order);
                let (code, nodes, each) = match stripe.transpose()?.flatten() {
                    Some((nodes, each)) if self.are_healthy(&nodes) => (policy.erasure(), nodes, each),
                    Some((nodes, each)) => match replicas() {
                        Ok(all) if self.may_stand_in(&table, &policy, chunk.sealed_length, &nodes, &all) => {
                            (None, all, chunk.sealed_length)
                        }
                        _ => (policy.erasure(), nodes, each),
                    },
                    None => (None, replicas()?, chunk.sealed_length),
                };
                for node in &nodes {
                    *bytes.entry(node.clone()).or_default() += each;
                    if let Some(in_flight) = &mut in_flight {
                        *in_flight.entry(node.clone()).or_default() += each;
                    }
                }
                chosen.push(Chosen { index: chunk.index, id: chunk_id, code, nodes, each });
            }
            let lifetime_ms =
                if request.sealed.is_empty() { SHORT_GRANT_LIFETIME_MS } else { GRANT_LIFETIME_MS };
            // A grant is for one realm, so replicas and shards get different ones.
            let grant_for =
                GrantFor::caller(self.principal()?, id.0, realm, &view_of(view))?.lasting(lifetime_ms);
            let grants_for = |shards: bool, grant_for: &GrantFor| {
                let mut bytes = BTreeMap::new();
                for chunk in chosen.iter().filter(|chunk| chunk.code.is_some() == shards) {
                    chunk.nodes.iter().for_each(|node| *bytes.entry(node.clone()).or_default() += chunk.each);
                }
                self.put_grants(&table, grant_for, &bytes)
            };
            let (for_replicas, for_shards) =
                (grants_for(false, &grant_for)?, grants_for(true, &grant_for.for_shards())?);
            for Chosen { index, id: chunk_id, code, nodes, each } in chosen {
                registry.reserve((id, user), chunk_id, &nodes, each, now);
                if in_flight.is_some() {
                    registry.count_in_flight(id, chunk_id);
                }
                let grants = if code.is_some() { &for_shards } else { &for_replicas };
                let nodes = nodes.iter().filter_map(|node| grants.get(node).cloned()).collect();
                let (data_shards, parity_shards) = code.map_or((0, 0), ErasureCode::numbers);
                plans.push(v1::ChunkPlan { index, stored: false, nodes, data_shards, parity_shards });
            }
            plans.sort_by_key(|plan| plan.index);
        }
        Ok(v1::PlanChunksResponse { secrets, plans, position: view.position().0 })
    }

    async fn look_up(
        &self,
        table: &Arc<NodeTable>,
        view: &StateView,
        realm: RealmId,
        policy: &v1::Policy,
        sealed: &[v1::SealedChunk],
    ) -> Result<ListedChunks, DfsError> {
        if sealed.is_empty() {
            return Ok(ListedChunks::default());
        }
        let min_ack = policy.min_ack as usize;
        let recovered_at = query::recovered_at(view)?;
        let (mut listed, mut with_other_code) = (Vec::with_capacity(sealed.len()), BTreeSet::new());
        for chunk in sealed {
            plain_length(chunk.sealed_length)?;
            let key = ChunkKey { realm, chunk: ChunkId::from_slice(&chunk.chunk_id)? };
            let Some(mut have) = query::chunk(view, key)? else { continue };
            if have.own_stripe().is_some_and(|stripe| Some(stripe.code) != policy.erasure()) {
                with_other_code.insert(key.chunk);
            }
            // A chunk in trash may be deleted before a page references it.
            if have.wanted == 0 {
                self.parts().registry.note_put_again(have.trash_since, key, self.operations.now());
            }
            if chunk.must_send || have.wanted == 0 {
                continue;
            }
            // After a recovery, copies that only the older state knows may be gone. Apply does not count them either.
            have.retain_pieces(|copy| copy.epoch >= recovered_at);
            // A file that wants replicas may be for readers that know no shards.
            if policy.erasure().is_none() {
                have.stripe = None;
            }
            listed.push(have);
        }
        let stored = self.replicas().safe_to_deduplicate(table, &view_of(view), &listed, min_ack).await;
        let stored = stored.into_iter().map(|have| (have.key.chunk, have.sealed_length)).collect();
        Ok(ListedChunks { stored, with_other_code })
    }

    /// Checks the caller again if no majority has heard this leader lately. Then another one may lead, and may have revoked
    /// the caller's key. For other calls a majority finds that out, but a plan needs none.
    pub(super) async fn still_admitted(&self) -> Result<(), DfsError> {
        if self.parts().consensus.leader_is_well() {
            return Ok(());
        }
        let view = self.view().await?;
        Viewer::load(&view, self.principal_id()?, self.viewer()?.credential()).map(drop)
    }

    fn content_secrets(
        &self,
        kv: &dyn KvRead,
        id: UploadId,
        row: &v1::UploadRow,
        hashes: &[v1::PlainChunk],
    ) -> Result<Vec<v1::ChunkSecret>, DfsError> {
        if hashes.is_empty() {
            return Ok(Vec::new());
        }
        let realm_secret = self.upload_realm_secret(kv, id, row)?;
        hashes
            .iter()
            .map(|chunk| {
                let hash: [u8; 32] =
                    chunk.plain_hash.as_ref().try_into().map_err(|_| {
                        DfsError::new(ErrorCode::InvalidArgument, "plain_hash must be 32 bytes")
                    })?;
                let secret = content_secret(&realm_secret, &hash);
                Ok(v1::ChunkSecret {
                    index: chunk.index,
                    secret: bytes::Bytes::copy_from_slice(secret.expose()),
                })
            })
            .collect()
    }

    /// The nodes that shall store one chunk: as many as the policy wants if there are enough, and at least min_ack.
    ///
    /// # Errors
    /// `no_space` if enough nodes are up and some of them are full. Otherwise `not_enough_nodes`, with the number of nodes of
    /// each kind. `unavailable` if there would be enough nodes, and some of them are still opening their stores, as after a
    /// power loss, or have not found a new leader yet: then waiting helps.
    pub(crate) fn choose(
        &self,
        table: &NodeTable,
        policy: &v1::Policy,
        sealed_length: u64,
        exclude: &BTreeSet<NodeId>,
        planned: &BTreeMap<NodeId, u64>,
        order: NodeOrder<'_>,
    ) -> Result<Vec<NodeId>, DfsError> {
        let (user, seed) = (self.principal_id()?, order.seed);
        let pieces = policy.target as usize;
        let request = PlacementRequest { pieces, bytes: sealed_length, user, planned, seed };
        let degraded = self.parts().registry.degraded();
        let place = |candidates: &[Candidate]| place_in_order(candidates, pieces, exclude, &degraded, order);
        let sampled = self.place_in_sample(table, request, |sample| Some(place(sample)));
        if let Some(nodes) = sampled {
            return Ok(nodes);
        }
        let (mut live, mut opening, mut roomy) = (0, 0, Vec::new());
        for at in table.iter().filter(|at| at.takes_chunks()) {
            live += 1;
            let Some(life) = self.parts().registry.life(&at.node) else { continue };
            if life.index_rebuilding {
                opening += 1;
                continue;
            }
            roomy.extend(self.candidate(at, user, sealed_length, planned));
        }
        let mut nodes = place(&roomy);
        let min_ack = policy.min_ack.max(1) as usize;
        if nodes.len() >= min_ack {
            if !spread_over_domains(&mut nodes, &roomy, min_ack, exclude, seed) {
                self.must_have_space(table, min_ack, sealed_length)?;
            }
            return Ok(nodes);
        }
        if roomy.len() < min_ack && roomy.len() + opening >= min_ack {
            return Err(DfsError::new(
                ErrorCode::Unavailable,
                format!(
                    "{min_ack} nodes must have the chunk before a commit: {live} are up, {opening} of them still open \
                     their stores"
                ),
            ));
        }
        let awaited = table.iter().filter(|at| !exclude.contains(&at.node) && self.is_awaited(at)).count();
        if roomy.len() < min_ack && roomy.len() + opening + awaited >= min_ack {
            return Err(DfsError::new(
                ErrorCode::Unavailable,
                format!(
                    "{min_ack} nodes must have the chunk before a commit: {live} are up, and the leader waits to hear \
                     from {awaited} more: try again"
                ),
            ));
        }
        self.must_have_space(table, min_ack, sealed_length)?;
        if let Some(at) = table.iter().find(|at| live < min_ack && at.alive && at.row.distrusted) {
            let message = format!(
                "{min_ack} nodes must have the chunk before a commit and {live} can: {} has failed a proof of possession",
                at.node
            );
            let remedy = " (see `dfsctl node ls`)";
            let error = DfsError::new(ErrorCode::NotEnoughNodes, message).with_reason("node_distrusted");
            return Err(error.with_remedy(remedy, [Step::new("show_node", &[at.node.as_str()])]));
        }
        let excluded = roomy.iter().filter(|candidate| exclude.contains(&candidate.node)).count();
        Err(DfsError::new(
            ErrorCode::NotEnoughNodes,
            format!(
                "{} nodes must have the chunk before a commit and {} can: {live} are up, {} have room, {excluded} of those are excluded by the caller",
                policy.min_ack,
                nodes.len(),
                roomy.len(),
            ),
        ))
    }

    /// The node as placement sees it, if this user can store so many bytes there beside those `planned`.
    pub(super) fn candidate(
        &self,
        at: &NodeAt,
        user: PrincipalId,
        bytes: u64,
        planned: &BTreeMap<NodeId, u64>,
    ) -> Option<Candidate> {
        let registry = &self.parts().registry;
        let life = registry.life(&at.node).filter(|life| at.takes_chunks() && !life.index_rebuilding)?;
        let planned = planned.get(&at.node).copied().unwrap_or(0);
        let free = registry.plannable(&at.node, user, self.operations.now()).saturating_sub(planned);
        let (node, domain, zone) = (at.node.clone(), at.row.domain.clone(), at.row.zone.clone());
        (free >= bytes).then_some(Candidate {
            node,
            domain,
            zone,
            device: at.row.device,
            free,
            capacity: life.capacity,
        })
    }

    /// Whether a node that takes no chunks now may do so in a moment: it has not found this leader yet and is not overdue,
    /// or it has just been heard again.
    pub(super) fn is_awaited(&self, at: &NodeAt) -> bool {
        let (registry, times, now) =
            (&self.parts().registry, self.replicas().liveness, self.operations.now());
        !at.takes_chunks()
            && !at.row.distrusted
            && matches!(at.row.state(), v1::NodeState::Up | v1::NodeState::Suspect)
            && (at.alive || !registry.was_heard(&at.node, at.incarnation))
            && registry.verdict(&at.node, at.incarnation, times, now) != Verdict::Down
    }

    /// One grant per node for the bytes planned there.
    pub(super) fn put_grants(
        &self,
        table: &NodeTable,
        grant_for: &GrantFor,
        bytes: &BTreeMap<NodeId, u64>,
    ) -> Result<BTreeMap<NodeId, v1::PlannedNode>, DfsError> {
        let mut grants = BTreeMap::new();
        for (node, bytes) in bytes {
            let at = table.get(node).expect("placement chose it from the table");
            let grant = self.replicas().put_grant(at, grant_for, *bytes)?;
            let address = v1::NodeAddress { node_id: node.to_string(), address: at.row.address.clone() };
            grants.insert(node.clone(), v1::PlannedNode { node: Some(address), grant: grant.into() });
        }
        Ok(grants)
    }
}

/// Whether these chunks avoid busy nodes, and count as load. Those of a deferred upload do, because it is short, so its reservations
/// end soon after its transfers. Other chunks must find the nodes that have them again by the hash: a long upload may be resumed,
/// and nobody looks up a chunk that is not sealed yet.
fn follows_load(request: &v1::PlanChunksRequest) -> bool {
    !request.deferral.is_empty() && request.unsealed.is_empty()
}

/// Gives chunks that are not sealed yet an id for placement and reservations. It follows from the secret, so equal content
/// is sent to the nodes that have it.
fn with_stand_in_ids(
    unsealed: &[v1::SealedChunk],
    secrets: &[v1::ChunkSecret],
) -> Result<Vec<v1::SealedChunk>, DfsError> {
    let with_id = |chunk: &v1::SealedChunk| {
        plain_length(chunk.sealed_length)?;
        let found = secrets.iter().find(|secret| secret.index == chunk.index).ok_or_else(|| {
            DfsError::new(ErrorCode::InvalidArgument, "an unsealed chunk needs a hash with its index")
        })?;
        let chunk_id =
            blake3::derive_key("dfs placement of an unsealed chunk v1", &found.secret).to_vec().into();
        Ok(v1::SealedChunk { chunk_id, ..chunk.clone() })
    };
    unsealed.iter().map(with_id).collect()
}

pub(super) fn excluded(names: &[String]) -> Result<BTreeSet<NodeId>, DfsError> {
    if names.len() > MAX_EXCLUDED {
        return Err(DfsError::new(
            ErrorCode::LimitExceeded,
            format!("at most {MAX_EXCLUDED} nodes can be excluded"),
        ));
    }
    names.iter().map(|name| NodeId::new(name.as_str())).collect()
}
