//! When two states count as one.
//!
//! The protocol only compares log positions, so a fingerprint has their order and not their values. It also leaves out rows
//! that follow from others, and records of history such as the audit log. States themselves are never rewritten, so every
//! trace is one that the real state machine has run.

use std::hash::{DefaultHasher, Hash, Hasher};

use dfs_proto::v1;
use dfs_types::UploadId;
use metadata_core::query;
use metadata_core::rows::purged::{PendingPurges, Purged};
use metadata_core::rows::{
    self, chunks::Chunks, nodes::Nodes, pages::Pages, uploads::Uploads, versions::Versions,
};

use crate::cluster::Cluster;
use crate::metadata::SharedRows;
use crate::slots::{CHUNK, Slot, SlotSet};

/// What the model reads from a snapshot in every state.
#[derive(Default)]
pub struct Summary {
    /// Hash of the rows that matter, without their positions.
    pub shape: u64,
    /// Those positions, in the order of the rows.
    positions: Vec<u64>,
    pub applied: u64,
    pub floor: u64,
    pub listed: SlotSet,
    pub is_referenced: bool,
    /// Files with a version whose manifest names the chunk.
    pub files: Vec<u8>,
    pub open_uploads: Vec<u8>,
    pub node_states: Vec<v1::NodeState>,
    pub tickets: Vec<(Slot, u64)>,
    /// Some: the state has gone back.
    pub recovery: Option<v1::RecoveryRow>,
}

impl Summary {
    pub fn of(kv: &SharedRows) -> Self {
        let floor = query::clock(kv).expect("rows decode").epoch_floor;
        let applied = query::applied(kv).expect("rows decode").0;
        let mut summary = Self { applied, floor, positions: vec![floor], ..Self::default() };
        let shape = &mut DefaultHasher::new();
        for (key, mut row) in kv.all::<Chunks>() {
            summary.is_referenced |= key == CHUNK && !row.refs.is_empty();
            summary.positions.push(std::mem::take(&mut row.trash_since));
            for location in &mut row.locations {
                summary.listed = summary.listed.with(Slot::numbered(location.incarnation_number, key));
                summary.positions.push(std::mem::take(&mut location.epoch));
            }
            ("chunk", key.chunk.0[0], rows::encode(&row)).hash(shape);
        }
        for ((key, number), fact) in kv.all::<Purged>() {
            ("purged", Slot::numbered(number, key)).hash(shape);
            summary.positions.push(fact.position);
        }
        for ((file, _), row) in kv.all::<Versions>() {
            ("version", file.0[0], row.policy).hash(shape);
            let page = UploadId::from_slice(&row.manifest_id).ok().and_then(|id| kv.row::<Pages>(&(id, 0)));
            let entries = page.and_then(|page| rows::pages::entries(&page.clear)).unwrap_or_default();
            summary.files.extend(entries.iter().any(|entry| entry.chunk == CHUNK.chunk).then_some(file.0[0]));
        }
        for (id, row) in kv.all::<Uploads>().iter().filter(|(_, row)| row.state() == v1::UploadState::Open) {
            ("upload", id.0[0], row.chunks, row.policy).hash(shape);
            summary.open_uploads.push(id.0[0]);
        }
        kv.all::<rows::buckets::Buckets>().iter().for_each(|(_, row)| row.policy.hash(shape));
        summary.node_states = kv.all::<Nodes>().iter().map(|(_, row)| row.state()).collect();
        (&summary.node_states, &summary.files).hash(shape);
        summary.recovery = kv.row::<rows::recovery::Recovery>(&rows::meta::Field);
        if let Some(recovery) = &summary.recovery {
            ("recovery", recovery.ended).hash(shape);
            summary.positions.push(recovery.position);
        }
        summary.shape = shape.finish();
        for ((number, key), row) in kv.all::<PendingPurges>() {
            summary.tickets.push((Slot::numbered(number, key), row.position));
        }
        summary
    }

    pub fn differs(&self, other: &Self) -> bool {
        (self.shape, &self.positions, &self.tickets) != (other.shape, &other.positions, &other.tickets)
    }
}

impl Hash for Cluster {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let summary = &self.metadata.summary;
        (summary.shape, self.started, self.uploads, self.acknowledged, self.redundancy, self.wiped)
            .hash(hasher);
        let mut positions = Vec::with_capacity(64);
        positions.push(summary.applied);
        for more in [&summary.positions[..], &self.disks, &self.tickets] {
            positions.extend_from_slice(more);
        }
        for job in &self.jobs {
            (job.task, job.asked, job.answered).hash(hasher);
            positions.push(job.epoch);
        }
        let mut order = positions.clone();
        order.retain(|position| *position != 0);
        order.sort_unstable();
        order.dedup();
        let rank = |position: &u64| match position {
            0 => 0,
            _ => order.partition_point(|other| other <= position) as u8,
        };
        positions.iter().map(rank).collect::<Vec<u8>>().hash(hasher);
    }
}

impl Cluster {
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

impl PartialEq for Cluster {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint() == other.fingerprint()
    }
}
