//! Proposals, and the real commands that they stand for.

use bytes::Bytes;
use dfs_proto::v1::{self, command::Kind};
use dfs_types::{BucketId, ClusterId, PrincipalId, RealmId};
use metadata_core::apply::LATEST_FEATURE_LEVEL;
use metadata_core::policy;
use metadata_core::rows::pages::{Entry, clear_list};

use crate::slots::{CHUNK, Node, PIECES, Slot, SlotSet, code, piece_key};

pub const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
pub const ADMIN: PrincipalId = PrincipalId([USER; 16]);
/// The administrator's.
pub const REALM: RealmId = CHUNK.realm;
pub const BUCKET: BucketId = BucketId([0xb0; 16]);
pub const CAPACITY: u64 = 1 << 40;
const BUCKET_NAME: &str = "model";
const USER: u8 = 0xad;
const CHUNK_BYTES: u32 = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Redundancy {
    Replicas(u32),
    Coded,
}

impl Redundancy {
    pub fn policy(self) -> Option<v1::Policy> {
        let asked = match self {
            Self::Replicas(target) => v1::Policy { target, ..Default::default() },
            Self::Coded => v1::Policy::coded(code()),
        };
        policy::complete(Some(&asked), &policy::DEFAULT).ok()
    }
}

/// A command without the fields that never vary. Each file has one upload, with the same number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Proposal {
    BeginUpload { file: u8, redundancy: Redundancy },
    AppendPage { file: u8, receipts: SlotSet, epoch: u64 },
    CommitUpload { file: u8 },
    EndUpload { file: u8 },
    DiscardChunks { receipts: SlotSet, epoch: u64 },
    DeleteFile { file: u8 },
    SetBucket(Redundancy),
    SetNodeState(Node, v1::NodeState),
    RaiseEpochFloor(u64),
    PurgeChunks { since: u64 },
    PurgeOrphans { slot: Slot, touched_since: u64 },
    AddLocations { receipts: SlotSet, epoch: u64 },
    TrimLocations { slot: Slot, touched_since: u64 },
    StrikeLocations { slot: Slot, epoch: u64 },
    DoubtLocations(Slot),
    AddStripes { receipts: SlotSet, epoch: u64 },
    DropForms { replicas: bool, touched_since: u64 },
    // The first entry of a new history, behind the last one of the lost history.
    BeginRecovery { log_index: u64 },
    EndRecovery { position: u64 },
}

impl Proposal {
    pub fn kind(self) -> Kind {
        let chunk = Some(CHUNK.into());
        match self {
            Self::BeginUpload { file, redundancy } => Kind::BeginUpload(v1::BeginUpload {
                upload_id: id(file),
                bucket_id: BUCKET.to_vec().into(),
                key: format!("f{file}"),
                file_id: id(file),
                realm_id: CHUNK.realm.to_vec().into(),
                realm: v1::RealmKind::Private.into(),
                wrapped_version_key: sealed(66),
                policy: redundancy.policy(),
                ..Default::default()
            }),
            Self::AppendPage { file, receipts, epoch } => Kind::AppendPage(v1::AppendPage {
                upload_id: id(file),
                clear: clear_list(&[entry()]).into(),
                sealed: sealed(60),
                locations: vec![locations(receipts, epoch)],
                ..Default::default()
            }),
            Self::CommitUpload { file } => Kind::CommitUpload(v1::CommitUpload {
                upload_id: id(file),
                chunks: 1,
                size: CHUNK_BYTES.into(),
                sealed_root: sealed(50),
                ..Default::default()
            }),
            Self::EndUpload { file } => {
                Kind::EndUpload(v1::EndUpload { upload_ids: vec![id(file)], expired: true, idle_since_ms: 0 })
            }
            Self::DiscardChunks { receipts, epoch } => Kind::DiscardChunks(v1::DiscardChunks {
                chunks: vec![v1::DiscardedChunk {
                    chunk,
                    sealed_length: entry().sealed_length(),
                    locations: Some(locations(receipts, epoch)),
                }],
            }),
            Self::DeleteFile { file } => Kind::DeleteFile(v1::DeleteFile {
                bucket_id: BUCKET.to_vec().into(),
                key: format!("f{file}"),
                purge: true,
                ..Default::default()
            }),
            Self::SetBucket(to) => Kind::SetBucket(v1::SetBucket {
                name: BUCKET_NAME.into(),
                policy: to.policy(),
                ..Default::default()
            }),
            Self::SetNodeState(node, state) => Kind::SetNodeState(v1::SetNodeState {
                node_id: node.name().into(),
                incarnation: node.incarnation(),
                state: state.into(),
            }),
            Self::RaiseEpochFloor(position) => Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position }),
            Self::PurgeChunks { since } => {
                Kind::PurgeChunks(v1::PurgeChunks { chunks: vec![v1::TrashedChunk { chunk, since }] })
            }
            Self::PurgeOrphans { slot, touched_since } => Kind::PurgeOrphans(v1::PurgeOrphans {
                node_id: slot.node.name().into(),
                incarnation: slot.node.incarnation(),
                chunks: vec![slot.key().into()],
                touched_since,
            }),
            Self::AddLocations { receipts, epoch } => {
                Kind::AddLocations(v1::AddLocations { changes: changes(receipts, epoch) })
            }
            Self::TrimLocations { slot, touched_since } => {
                Kind::TrimLocations(v1::TrimLocations { changes: changes(slot.into(), touched_since) })
            }
            Self::StrikeLocations { slot, epoch } => {
                Kind::StrikeLocations(v1::StrikeLocations { changes: changes(slot.into(), epoch) })
            }
            Self::DoubtLocations(slot) => {
                Kind::DoubtLocations(v1::DoubtLocations { changes: changes(slot.into(), 0) })
            }
            Self::AddStripes { receipts, epoch } => Kind::AddStripes(v1::AddStripes {
                stripes: vec![v1::ChunkStripe { chunk, stripe: stripe(receipts, epoch) }],
            }),
            Self::DropForms { replicas, touched_since } => {
                let (replicas_of, stripe_of) = chunk.into_iter().partition(|_| replicas);
                Kind::DropForms(v1::DropForms { replicas_of, stripe_of, touched_since })
            }
            Self::BeginRecovery { .. } => Kind::BeginRecovery(v1::BeginRecovery { from_backup: true }),
            Self::EndRecovery { position } => Kind::EndRecovery(v1::EndRecovery { position }),
        }
    }
}

/// The command as the user or the leader sends it. It has no request id, so a repetition runs again.
pub fn command(kind: Kind) -> v1::Command {
    let by_user = matches!(
        kind,
        Kind::PutBucket(_)
            | Kind::SetBucket(_)
            | Kind::BeginUpload(_)
            | Kind::AppendPage(_)
            | Kind::CommitUpload(_)
            | Kind::DeleteFile(_)
            | Kind::EndRecovery(_)
            | Kind::SetNodeState(_)
    );
    v1::Command { principal_id: id(if by_user { USER } else { 0 }), kind: Some(kind), ..Default::default() }
}

/// The first command of [`CLUSTER`], at the latest feature level.
pub fn bootstrap() -> Kind {
    Kind::Bootstrap(v1::Bootstrap {
        cluster_id: CLUSTER.to_vec().into(),
        admin_id: id(USER),
        admin_name: "admin".into(),
        admin_key_hash: sealed(32),
        master_key_id: id(0x3a),
        admin_realm_id: CHUNK.realm.to_vec().into(),
        wrapped_admin_realm_secret: sealed(66),
        shared_realm_id: id(0x5a),
        wrapped_shared_realm_secret: sealed(66),
        feature_level: LATEST_FEATURE_LEVEL,
        ..Default::default()
    })
}

/// Founds a cluster with one bucket, and these nodes in a failure domain each.
pub fn founding(nodes: impl Iterator<Item = Node>, redundancy: Redundancy) -> Vec<Kind> {
    let bucket = Kind::PutBucket(v1::PutBucket {
        bucket_id: BUCKET.to_vec().into(),
        name: BUCKET_NAME.into(),
        policy: redundancy.policy(),
        realm: v1::RealmKind::Private.into(),
        wrapped_kek: sealed(66),
        kek_generation: 1,
        ..Default::default()
    });
    let register = |node: Node| {
        Kind::RegisterNode(v1::RegisterNode {
            node_id: node.name().into(),
            incarnation: node.incarnation(),
            address: format!("{}:3001", node.name()),
            domain: node.name().into(),
            capacity: CAPACITY,
            wrapped_secret: sealed(66),
            ..Default::default()
        })
    };
    [bootstrap(), bucket].into_iter().chain(nodes.map(register)).collect()
}

pub fn entry() -> Entry {
    Entry::raw(CHUNK.chunk, CHUNK_BYTES)
}

fn locations(receipts: SlotSet, epoch: u64) -> v1::StoredAtList {
    v1::StoredAtList {
        stored: receipts.and(SlotSet::REPLICAS).iter().map(|slot| slot.stored(epoch)).collect(),
        stripe: stripe(receipts, epoch),
    }
}

fn stripe(receipts: SlotSet, epoch: u64) -> Option<v1::NewStripe> {
    let shards = receipts.without(SlotSet::REPLICAS);
    let stored =
        |slot: Slot| v1::StoredShard { index: u32::from(slot.piece - 1), stored: Some(slot.stored(epoch)) };
    (!shards.is_empty()).then(|| v1::NewStripe {
        shape: Some(v1::StripeShape::new(code(), (1..PIECES).map(|piece| piece_key(piece).chunk))),
        shard_lengths: vec![u64::from(CHUNK_BYTES) / 2; code().shards()],
        stored: shards.iter().map(stored).collect(),
    })
}

fn changes(slots: SlotSet, epoch: u64) -> Vec<v1::LocationChange> {
    let change =
        |slot: Slot| v1::LocationChange { chunk: Some(slot.key().into()), stored: Some(slot.stored(epoch)) };
    slots.iter().map(change).collect()
}

fn id(byte: u8) -> Bytes {
    vec![byte; 16].into()
}

/// Apply never opens these.
fn sealed(length: usize) -> Bytes {
    vec![1; length].into()
}
