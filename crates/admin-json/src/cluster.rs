//! The status of the cluster. Four figures have two names, because REST and dfsctl were released with different ones.

use cluster_health::machines::distinct_file_systems;
use dfs_proto::v1;
use dfs_types::ClusterId;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Dialect, EndedFinding, FailuresSurvived, Finding, Gateway, Member, Node, StorableSpace};

/// The state of the cluster.
#[derive(Serialize, ToSchema)]
pub struct ClusterStatus {
    pub cluster_id: String,
    /// The member that leads.
    pub leader: String,
    /// Raft's term: grows with every election.
    pub term: u64,
    pub position: u64,
    pub cluster_time_ms: u64,
    pub epoch_floor: u64,
    /// What needs an operator, problems first.
    pub findings: Vec<Finding>,
    /// Those that ended in the last day, the latest first.
    pub ended_findings: Vec<EndedFinding>,
    /// `ended_findings` is complete from this time on: a new leader begins the list anew. Null if the leader is of release 0.10.
    #[schema(format = DateTime)]
    pub findings_observed_since: Option<String>,
    /// Null while a new leader has not looked at all chunks.
    pub failures_survived: Option<FailuresSurvived>,
    pub members: Vec<Member>,
    pub nodes: Vec<Node>,
    /// Those that a running member has heard from in the last 25 hours.
    pub gateways: Vec<Gateway>,
    pub files: u64,
    pub chunks: u64,
    /// Chunks with fewer copies than their target.
    pub chunks_under_target: u64,
    /// The same as `chunks_under_target`.
    pub deficits: u64,
    /// The chunks under target, those with the fewest copies first.
    pub chunks_by_copies: Vec<CopiesCount>,
    /// `chunks_by_copies` counts only the first of very many.
    pub chunks_by_copies_partial: bool,
    pub coded_chunks: u64,
    /// Chunks that wait to be encoded or decoded.
    pub chunks_to_recode: u64,
    pub coding_obstacles: Vec<CodingObstacle>,
    pub uploads_open: u64,
    /// The same as `uploads_open`.
    pub uploads: u64,
    /// Chunks that no file needs any more and that are kept for the trash period.
    pub chunks_in_trash: u64,
    /// The same as `chunks_in_trash`.
    pub trash_chunks: u64,
    /// Of one copy of each chunk in the trash.
    pub trash_bytes: u64,
    /// An estimate of the bytes on all disks that no file or upload refers to yet. They belong to puts under way, or to puts whose
    /// client has died. Garbage collection frees the latter after a day.
    pub unlisted_bytes: u64,
    /// Plaintext bytes of the older versions and deleted files that buckets keep for a while. Null if they are not counted.
    pub kept_bytes: Option<u64>,
    /// What new chunks may take on the nodes that are up. Null if no node has a current figure.
    pub free_bytes: Option<u64>,
    /// What a new bucket gets if it names no policy. Null if the leader's release does not say.
    pub default_redundancy: Option<DefaultRedundancy>,
    /// How much can still be stored under that default. Null while the leader lacks the free space of a running chunk server.
    pub storable: Option<StorableSpace>,
    /// The same under the erasure code that suits the disks. Null unless that is as safe as the default, and stores more.
    pub storable_with_code: Option<StorableSpace>,
    /// What compaction can reclaim.
    pub reclaimable_bytes: u64,
    /// Null if there are no chunks, or a new leader has not looked at all of them yet.
    pub fault_tolerance: Option<FaultTolerance>,
    /// Deletions that a node has not confirmed.
    pub purges_pending: u64,
    /// The same as `purges_pending`.
    pub pending_purges: u64,
    pub feature_level: u32,
    /// The highest that every member knows; 0 if one did not answer.
    pub feature_level_supported: u32,
    /// Owners may make buckets public.
    pub public_access: bool,
    pub paused_workers: Vec<WorkerPause>,
    pub inconsistent_rows: u64,
    /// The first of the inconsistent rows. Only administrators get them.
    pub inconsistent: Vec<InconsistentRow>,
    /// Null if no recovery is open.
    pub recovery: Option<OpenRecovery>,
}

/// The copies or the erasure code of new buckets.
#[derive(Serialize, ToSchema)]
pub struct DefaultRedundancy {
    /// Copies. With an erasure code, those of small files.
    pub target: u32,
    pub min_ack: u32,
    /// Such as `4+2`. Null: copies.
    pub erasure: Option<String>,
    /// False: one copy for each disk, up to three. Such buckets get more copies when disks join.
    pub chosen: bool,
}

/// How many disks, or machines, or zones may fail at once with every chunk still readable. Metadata servers are left out.
#[derive(Serialize, ToSchema)]
pub struct FaultTolerance {
    /// Chunk servers, of which several may share a disk.
    pub nodes: u32,
    pub disks: u32,
    pub machines: u32,
    pub zones: u32,
    /// Of the last count of all chunks. Copies that were added since may be left out.
    pub age_ms: u64,
}

/// How many chunks have so many of their copies.
#[derive(Serialize, ToSchema)]
pub struct CopiesCount {
    pub present: u32,
    pub wanted: u32,
    pub chunks: u64,
}

/// Why erasure coding stands still.
#[derive(Serialize, ToSchema)]
pub struct CodingObstacle {
    pub code: String,
    pub message: String,
    pub remedy: String,
}

/// An operator has paused this worker.
#[derive(Serialize, ToSchema)]
pub struct WorkerPause {
    pub name: String,
    /// Null: wherever it runs.
    pub node_id: Option<String>,
}

/// A row of the metadata that contradicts others, or work that was set aside because of one.
#[derive(Serialize, ToSchema)]
pub struct InconsistentRow {
    pub row: String,
    /// The row that stood in the way of this work; empty if this row is inconsistent itself.
    pub because_of: String,
    pub missing: bool,
    /// How many commands met it.
    pub commands: u64,
    /// The position of the first of them.
    pub first: u64,
    pub last: u64,
}

/// A recovery that no operator has ended.
#[derive(Serialize, ToSchema)]
pub struct OpenRecovery {
    /// Where the new history begins.
    pub position: u64,
    /// How far the older state went.
    pub from_position: u64,
    pub from_backup: bool,
    #[schema(format = DateTime)]
    pub begun: String,
    /// On chunk servers, of chunks that no file refers to.
    pub kept_copies: u64,
    pub kept_bytes: u64,
    pub nodes_counted: u32,
}

/// What new chunks may take on the nodes that are up. None if no node has a current figure.
pub fn free_bytes(status: &v1::ClusterStatusResponse) -> Option<u64> {
    let up = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Up);
    distinct_file_systems(up).into_iter().filter_map(|node| node.free).reduce(u64::saturating_add)
}

pub fn reclaimable_bytes(status: &v1::ClusterStatusResponse) -> u64 {
    status.nodes.iter().map(|node| node.reclaimable).fold(0, u64::saturating_add)
}

impl ClusterStatus {
    pub fn new(status: &v1::ClusterStatusResponse, health: &v1::HealthReport, dialect: Dialect) -> Self {
        Self {
            cluster_id: ClusterId::from_slice(&status.cluster_id)
                .map(|id| id.to_string())
                .unwrap_or_default(),
            leader: status.leader.clone(),
            term: status.term,
            position: status.position,
            cluster_time_ms: status.cluster_time_ms,
            epoch_floor: status.epoch_floor,
            findings: health.findings.iter().map(Finding::from).collect(),
            ended_findings: health.ended.iter().map(EndedFinding::from).collect(),
            findings_observed_since: Dialect::Rest.time_if_any(health.observed_since_unix_ms),
            failures_survived: health.failures_survived.map(FailuresSurvived::from),
            members: status.members.iter().map(|member| Member::new(member, dialect)).collect(),
            nodes: status.nodes.iter().map(|node| Node::new(node, dialect)).collect(),
            gateways: status.gateways.iter().map(|gateway| Gateway::new(gateway, dialect)).collect(),
            files: status.files,
            chunks: status.chunks,
            chunks_under_target: status.deficits,
            deficits: status.deficits,
            chunks_by_copies: status
                .lacking
                .iter()
                .map(|count| CopiesCount {
                    present: count.present,
                    wanted: count.wanted,
                    chunks: count.chunks,
                })
                .collect(),
            chunks_by_copies_partial: status.lacking_partial,
            coded_chunks: status.coded_chunks,
            chunks_to_recode: status.chunks_to_recode,
            coding_obstacles: status.coding_obstacles.iter().map(CodingObstacle::from).collect(),
            uploads_open: status.uploads,
            uploads: status.uploads,
            chunks_in_trash: status.trash_chunks,
            trash_chunks: status.trash_chunks,
            trash_bytes: status.trash_bytes,
            unlisted_bytes: status.unlisted_bytes,
            kept_bytes: status.kept_bytes,
            free_bytes: free_bytes(status),
            default_redundancy: status.default_redundancy.map(|policy| DefaultRedundancy {
                target: policy.target,
                min_ack: policy.min_ack,
                erasure: policy.erasure().map(|code| code.to_string()),
                chosen: status.default_redundancy_chosen,
            }),
            storable: health.storable.map(StorableSpace::from),
            storable_with_code: health.storable_with_code.map(StorableSpace::from),
            reclaimable_bytes: reclaimable_bytes(status),
            fault_tolerance: status.fault_tolerance.as_ref().map(|may| FaultTolerance {
                nodes: may.nodes.unwrap_or(may.disks),
                disks: may.disks,
                machines: may.machines,
                zones: may.zones,
                age_ms: may.age_ms,
            }),
            purges_pending: status.pending_purges,
            pending_purges: status.pending_purges,
            feature_level: status.feature_level,
            feature_level_supported: status.feature_level_supported,
            public_access: !status.strangers_forbidden,
            paused_workers: status.paused_workers.iter().map(WorkerPause::from).collect(),
            inconsistent_rows: status.inconsistent_count,
            inconsistent: status.inconsistent.iter().map(InconsistentRow::from).collect(),
            recovery: status.recovery.as_ref().map(|open| OpenRecovery::new(open, dialect)),
        }
    }
}

impl From<&v1::CodingObstacle> for CodingObstacle {
    fn from(obstacle: &v1::CodingObstacle) -> Self {
        Self {
            code: obstacle.code.clone(),
            message: obstacle.message.clone(),
            remedy: obstacle.remedy.clone(),
        }
    }
}

impl From<&v1::WorkerPause> for WorkerPause {
    fn from(pause: &v1::WorkerPause) -> Self {
        Self {
            name: pause.name.clone(),
            node_id: Some(pause.node_id.clone()).filter(|node| !node.is_empty()),
        }
    }
}

impl From<&v1::InconsistentRow> for InconsistentRow {
    fn from(found: &v1::InconsistentRow) -> Self {
        Self {
            row: found.row.clone(),
            because_of: found.because_of.clone(),
            missing: found.missing,
            commands: found.commands,
            first: found.first,
            last: found.last,
        }
    }
}

impl OpenRecovery {
    fn new(open: &v1::OpenRecovery, dialect: Dialect) -> Self {
        Self {
            position: open.position,
            from_position: open.from_position,
            from_backup: open.from_backup,
            begun: dialect.time(open.unix_ms),
            kept_copies: open.kept_copies,
            kept_bytes: open.kept_bytes,
            nodes_counted: open.nodes_counted,
        }
    }
}
