//! The real replicated state, as immutable snapshots that many states of the model share.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use dfs_proto::v1::{self, command::Kind};
use dfs_types::DfsError;
use metadata_core::apply::ENTRY_FORMAT;
use metadata_core::kv::KvPair;
use metadata_core::recheck::{RecheckPlanner, RecheckStep};
use metadata_core::rows::purged::PendingPurges;
use metadata_core::rows::{self, Pair, Row};
use metadata_core::{KvError, KvRead, Space, WriteSet, apply_entry, query, validate};

use crate::commands::{Proposal, command};
use crate::configurations::Configuration;
use crate::fingerprint::Summary;
use crate::guards::Guard;
use crate::jobs::Job;
use crate::plans;

/// Rows in key order. Unlike a `MemoryKv`, a clone shares them.
#[derive(Clone, Default)]
pub struct SharedRows(Vec<Arc<KvPair>>);

impl KvRead for SharedRows {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        Ok(self.find(key).ok().filter(|_| space == Space::State).map(|at| self.0[at].1.clone()))
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        let (Ok(first) | Err(first)) = self.find(from);
        let inside = self.0[first..].iter().take_while(|row| space == Space::State && row.0[..] < *to);
        Ok(inside.take(limit).map(|row| KvPair::clone(row)).collect())
    }
}

impl SharedRows {
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.0.binary_search_by(|row| row.0[..].cmp(key))
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        match (self.find(&key), value) {
            (Ok(at), Some(value)) => self.0[at] = Arc::new((self.0[at].0.clone(), value)),
            (Err(at), Some(value)) => self.0.insert(at, Arc::new((key.into(), value))),
            (Ok(at), None) => drop(self.0.remove(at)),
            (Err(_), None) => {}
        }
    }

    pub fn all<R: Row>(&self) -> Vec<Pair<R>> {
        rows::scan::<R>(self, &(), None, self.0.len()).expect("rows decode")
    }

    pub fn row<R: Row>(&self, key: &R::Key) -> Option<R::Value> {
        rows::get::<R>(self, key).expect("rows decode")
    }

    /// Writes past apply, which only the removal of a guard does.
    pub fn forge<R: Row>(&mut self, key: &R::Key, value: Option<R::Value>) {
        self.write(rows::key_bytes::<R>(key), value.as_ref().map(rows::encode));
    }

    /// Applies one command as the next log entry.
    pub fn apply(&mut self, kind: Kind) -> v1::CommandResult {
        self.apply_at(query::applied(self).expect("rows decode").log_index() + 1, kind)
    }

    fn apply_at(&mut self, index: u64, kind: Kind) -> v1::CommandResult {
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command(kind)] };
        validate(&entry.commands[0]).expect("the model sends well-formed commands");
        let mut applied = apply_entry(self, index, &entry).expect("apply does not stop the member");
        assert!(applied.inconsistent.is_empty(), "{entry:?} met {:?}", applied.inconsistent);
        self.commit(applied.writes);
        applied.results.remove(0)
    }

    pub fn commit(&mut self, writes: WriteSet) {
        for ((space, key), value) in writes.map {
            assert!(space == Space::State || value.is_none(), "the model has no inline files");
            self.write(key, value);
        }
    }

    /// Works off the queues that involve no chunk server: changes of policy, and references to release.
    fn drain_queues(&mut self) -> Result<(), DfsError> {
        while let Some((id, row)) = query::next_conversion(self)? {
            let bucket = query::system::bucket_by_id(self, id)?.expect("the bucket stays");
            let versions = query::ConversionWalk::new(&bucket)?.step(self)?.versions;
            self.apply(Kind::ConvertVersions(v1::ConvertVersions {
                bucket_id: bucket.bucket_id,
                position: row.position,
                done: versions.is_empty(),
                versions,
                ..Default::default()
            }));
        }
        while !self.all::<rows::conversions::ManifestConversions>().is_empty() {
            self.apply(Kind::ConvertReferences(v1::ConvertReferences { count: 16 }));
        }
        while query::dropping_head(self)?.is_some() {
            self.apply(Kind::ReleaseReferences(v1::ReleaseReferences { count: 16 }));
        }
        Ok(())
    }

    fn recheck(&mut self) -> Result<(), DfsError> {
        let mut planner = RecheckPlanner::new(0);
        for second in 0..1000 {
            match planner.step(self, second * 1000)? {
                RecheckStep::Propose(kind) => planner.applied(self.apply(*kind).position),
                RecheckStep::Scanned | RecheckStep::Throttled => {}
                RecheckStep::Idle => return Ok(()),
            }
        }
        panic!("the recheck does not end");
    }
}

pub struct Snapshot {
    pub rows: SharedRows,
    pub summary: Summary,
    plans: OnceLock<Vec<Job>>,
    outcomes: Mutex<HashMap<Proposal, Outcome>>,
}

#[derive(Clone)]
pub struct Outcome {
    pub is_refused: bool,
    /// None: nothing changed but the position.
    pub next: Option<Arc<Snapshot>>,
}

impl Snapshot {
    pub fn new(rows: SharedRows) -> Self {
        Self { summary: Summary::of(&rows), rows, plans: OnceLock::new(), outcomes: Mutex::default() }
    }

    /// The jobs that a leader with this view can start.
    pub fn plans(&self, configuration: &Configuration) -> &[Job] {
        self.plans.get_or_init(|| plans::jobs(self, configuration).expect("rows decode"))
    }

    /// Apply is pure, so it runs once for each snapshot and proposal.
    pub fn after(&self, proposal: Proposal, removed: Option<Guard>) -> Outcome {
        let mut outcomes = self.outcomes.lock().expect("a panic ends the exploration");
        outcomes
            .entry(proposal)
            .or_insert_with(|| self.apply(proposal, removed).expect("rows decode"))
            .clone()
    }

    fn apply(&self, proposal: Proposal, removed: Option<Guard>) -> Result<Outcome, DfsError> {
        let mut rows = self.rows.clone();
        // A pending ticket only makes PurgeOrphans do nothing, which a lost proposal covers. The network keeps the ticket.
        if let Proposal::PurgeOrphans { slot, .. } = proposal
            && let Some(v1::PositionRow { position }) =
                rows.row::<PendingPurges>(&(slot.node.0.into(), slot.key()))
        {
            let done =
                v1::PurgedAt { chunk: Some(slot.key().into()), node_id: slot.node.name().into(), position };
            rows.apply(Kind::PurgeDone(v1::PurgeDone { done: vec![done] }));
        }
        let result = match (proposal, removed) {
            (Proposal::BeginRecovery { log_index }, _) => rows.apply_at(log_index, proposal.kind()),
            (_, None) => rows.apply(proposal.kind()),
            (_, Some(guard)) => guard.bypass(&mut rows, &self.summary, proposal),
        };
        rows.drain_queues()?;
        if matches!(proposal, Proposal::SetNodeState(..)) {
            rows.recheck()?;
        }
        rows.0.shrink_to_fit();
        let next = Self::new(rows);
        let has_changed = match proposal {
            Proposal::PurgeOrphans { .. } => result.count > 0,
            _ => next.summary.differs(&self.summary),
        };
        Ok(Outcome { is_refused: result.error.is_some(), next: has_changed.then(|| Arc::new(next)) })
    }
}
