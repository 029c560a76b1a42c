//! The stand-in for Raft: one log, applied by the real state machine. A proposal can be lost, late, overtaken by others, or
//! applied after its leader has gone. A leader that was replaced keeps its last view, and commits nothing.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use dfs_proto::v1::{self, command::Kind};
use dfs_types::{ChunkKey, DfsError, ErrorCode, Position, PrincipalId};
use metadata_core::apply::ENTRY_FORMAT;
use metadata_core::chunk_journal::ChunkJournal;
use metadata_core::query::{self, ChunkView, CopyView};
use metadata_core::{Applied, apply_entry, command_name, validate};
use model_check::{ADMIN, SharedRows};
use replica_manager::{GroupStatus, MetadataLog, StateCheck, View};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::catalog;
use crate::history::{ALL_CHUNKS, Branch};
use crate::leader::UNIX_START_MS;
use crate::world::{State, World, shown, sleep_ms, unavailable};

/// Beyond the deadline of a proposal.
const LATEST_PROPOSAL_MS: u64 = 12_000;

type Outcome = Result<v1::CommandResult, DfsError>;

pub struct Log {
    pub rows: SharedRows,
    pub view: View,
    pub index: u64,
    pub term: u64,
    /// The last view of each earlier term.
    stale_views: BTreeMap<u64, View>,
    pending: BTreeMap<u64, (Kind, oneshot::Sender<Outcome>)>,
    proposals: u64,
    /// Of this term.
    journal: ChunkJournal,
}

impl Log {
    pub fn new() -> Self {
        Self {
            rows: SharedRows::default(),
            view: View::new(SharedRows::default(), Position::ZERO),
            index: 0,
            term: 0,
            stale_views: BTreeMap::new(),
            pending: BTreeMap::new(),
            proposals: 0,
            journal: ChunkJournal::default(),
        }
    }
}

impl State {
    /// Applies a command of the cluster itself, at once.
    pub fn apply(&mut self, kind: Kind) -> Outcome {
        self.apply_as(PrincipalId::default(), kind)
    }

    /// Applies a command of a user or of the operator, at once.
    pub fn administer(&mut self, kind: Kind) -> Outcome {
        self.apply_as(ADMIN, kind)
    }

    /// Each proposal that is under way is applied now or never, and its proposer does not learn which.
    pub fn end_term(&mut self) {
        self.log.stale_views.insert(self.log.term, self.log.view.clone());
        self.leader = None;
        self.log.term += 1;
        for (kind, _) in std::mem::take(&mut self.log.pending).into_values() {
            if self.random.percent(50) {
                self.reach(Branch::AppliedAfterLeader);
                _ = self.apply(kind);
            }
        }
        self.log.journal = ChunkJournal::default();
    }

    fn apply_as(&mut self, principal: PrincipalId, kind: Kind) -> Outcome {
        let Applied { writes, mut results, .. } = match self.next_entry(principal, &kind) {
            Ok(applied) => applied,
            Err(why) => {
                self.fail(None, format!("{} cannot be applied: {why}", command_name(&kind)));
                return Err(DfsError::new(ErrorCode::Internal, why));
            }
        };
        let changed: BTreeSet<_> =
            writes.map.keys().filter_map(|(_, row)| catalog::chunk_of_row(row)).collect();
        self.log.journal.record(&writes);
        self.log.rows.commit(writes);
        self.log.index += 1;
        self.log.view = View::new(self.log.rows.clone(), query::applied(&self.log.rows)?);
        let mut result = results.remove(0);
        let outcome = result.error.take().map_or(Ok(result), |error| Err(DfsError::from(error)));
        self.note_command(&kind, &outcome, &changed);
        for chunk in changed {
            self.check_chunk(chunk);
        }
        outcome
    }

    fn next_entry(&self, principal: PrincipalId, kind: &Kind) -> Result<Applied, String> {
        let command = v1::Command {
            principal_id: principal.to_vec().into(),
            unix_ms: UNIX_START_MS + self.now_ms(),
            kind: Some(kind.clone()),
            ..Default::default()
        };
        validate(&command).map_err(|error| error.to_string())?;
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
        let applied =
            apply_entry(&self.log.rows, self.log.index + 1, &entry).map_err(|error| error.to_string())?;
        if applied.inconsistent.is_empty() { Ok(applied) } else { Err(applied.inconsistent.join("; ")) }
    }

    fn note_command(&mut self, kind: &Kind, outcome: &Outcome, changed: &BTreeSet<usize>) {
        if let Some(branch) = branch_of(kind, outcome) {
            self.reach(branch);
        }
        let (subjects, detail) = match kind {
            Kind::Tick(_) | Kind::RaiseEpochFloor(_) | Kind::HashRows(_) => return,
            Kind::SetNodeState(c) => (ALL_CHUNKS, format!(" {} {:?}", c.node_id, c.state())),
            Kind::RegisterNode(c) => (ALL_CHUNKS, format!(" {}", c.node_id)),
            Kind::PurgeOrphans(c) => {
                let keys = c.chunks.iter().filter_map(|key| ChunkKey::try_from(key).ok());
                let pieces: Vec<_> = keys.map(catalog::piece).collect();
                let names: Vec<_> = pieces.iter().map(|piece| piece.to_string()).collect();
                let subjects = pieces.iter().fold(0, |all: u32, piece| all | (1 << piece.chunk));
                (subjects, format!(" {} [{}]", c.node_id, names.join(" ")))
            }
            _ => (0, String::new()),
        };
        let command = format!("@{} {}{detail}", self.log.index, command_name(kind));
        match outcome {
            Ok(_) if !changed.is_empty() => {}
            Ok(result) => self.note(subjects, format!("{command}: count {}", result.count)),
            Err(error) => self.note(subjects, format!("{command}: refused, {}", error.message)),
        }
        for &chunk in changed {
            let view = self.chunk(chunk);
            if view.as_ref().is_none_or(|view| view.wanted == 0) {
                self.chunks[chunk].unreferenced_at = self.log.index;
            }
            let listing = view.as_ref().map_or_else(|| "has no row".to_owned(), listing);
            self.note(1 << chunk, format!("{command}: c{chunk} {listing}"));
        }
    }

    /// The number of the proposal and the time until it is applied. None: it is lost.
    fn accept(&mut self, term: u64, kind: Kind, reply: oneshot::Sender<Outcome>) -> Option<(u64, u64)> {
        let is_bad = self.is_stormy && self.random.percent(self.profile.bad_proposals);
        if term != self.log.term || (is_bad && self.random.percent(40)) {
            return None;
        }
        self.log.proposals += 1;
        self.log.pending.insert(self.log.proposals, (kind, reply));
        Some((self.log.proposals, self.random.within(if is_bad { 100..=LATEST_PROPOSAL_MS } else { 1..=10 })))
    }

    fn commit(&mut self, proposal: u64) {
        if let Some((kind, reply)) = self.log.pending.remove(&proposal) {
            _ = reply.send(self.apply(kind));
        }
    }
}

/// Such as `has 2 of 3: c4@17 on n1, c4@21 on n2 (doubted)`.
pub fn listing(chunk: &ChunkView) -> String {
    let place = |(key, copy): (ChunkKey, &CopyView)| {
        let doubted = if copy.doubted { " (doubted)" } else { "" };
        format!("{}{} on {}{doubted}", catalog::piece(key), shown(copy.epoch), copy.holder.node_id)
    };
    let places: Vec<_> = chunk.pieces().map(place).collect();
    format!("has {} of {}: {}", chunk.present, chunk.wanted, places.join(", "))
}

fn branch_of(kind: &Kind, outcome: &Outcome) -> Option<Branch> {
    let has_effect = outcome.as_ref().is_ok_and(|result| result.count > 0);
    let either = |applied, skipped| if has_effect { applied } else { skipped };
    Some(match kind {
        Kind::AppendPage(_) if outcome.is_err() => Branch::RefusedPage,
        Kind::CommitUpload(_) if outcome.is_ok() => Branch::Commit,
        Kind::DropNode(_) if outcome.is_ok() => Branch::NodeRemoved,
        Kind::ReplaceNode(_) if outcome.is_ok() => Branch::NodeReplaced,
        Kind::PurgeChunks(_) if has_effect => Branch::Purge,
        Kind::PurgeOrphans(_) if has_effect => Branch::Orphan,
        Kind::DoubtLocations(_) if has_effect => Branch::Doubt,
        Kind::EndRecovery(_) if has_effect => Branch::RecoveryEnded,
        Kind::AddLocations(_) => either(Branch::NewLocation, Branch::StaleReceipt),
        Kind::TrimLocations(_) => either(Branch::Trim, Branch::RefusedTrim),
        Kind::StrikeLocations(_) => either(Branch::Strike, Branch::RefusedStrike),
        Kind::AddStripes(_) => either(Branch::Split, Branch::RefusedSplit),
        Kind::DropForms(_) => either(Branch::DropForm, Branch::RefusedDrop),
        _ => return None,
    })
}

/// The log as the leader of one term sees it.
pub struct MemberLog {
    pub world: World,
    pub term: u64,
}

impl MemberLog {
    fn leads(&self) -> bool {
        self.world.with(|state| state.log.term == self.term)
    }

    async fn view_after_round_trip(&self) -> Result<View, DfsError> {
        self.world.pause(1..=10).await;
        if self.leads() { self.view() } else { Err(unavailable("this member does not lead")) }
    }
}

#[async_trait]
impl MetadataLog for MemberLog {
    fn view(&self) -> Result<View, DfsError> {
        self.world.with(|state| {
            state.must_not_spin();
            Ok(state.log.stale_views.get(&self.term).unwrap_or(&state.log.view).clone())
        })
    }

    async fn linearizable_view(&self, _: Instant) -> Result<View, DfsError> {
        self.view_after_round_trip().await
    }

    async fn propose(&self, kind: Kind, deadline: Instant) -> Result<v1::CommandResult, DfsError> {
        let (reply, outcome) = oneshot::channel();
        if let Some((proposal, delay_ms)) = self.world.with(|state| state.accept(self.term, kind, reply)) {
            let world = self.world.clone();
            self.world.spawn(async move {
                sleep_ms(delay_ms).await;
                world.with(|state| state.commit(proposal));
            });
        }
        if let Ok(Ok(outcome)) = timeout_at(deadline, outcome).await {
            return outcome;
        }
        // It may be the one that was to act on an inventory.
        self.world.with(|state| state.leader.iter_mut().for_each(|leader| leader.missed.clear()));
        self.world.pause(10..=500).await;
        Err(DfsError::new(ErrorCode::UnknownOutcome, "the proposal was not committed in time"))
    }

    fn chunks_written(&self, older: Position, newer: Position) -> Option<BTreeSet<ChunkKey>> {
        self.world.with(|state| state.log.journal.between(older, newer))
    }

    fn state_check(&self) -> Result<StateCheck, DfsError> {
        Ok(StateCheck::Confirmed)
    }

    async fn confirmed_view(&self) -> Result<View, DfsError> {
        self.view_after_round_trip().await
    }

    fn status(&self) -> GroupStatus {
        GroupStatus { has_quorum: self.leads(), member_out_of_space: None, median_unix_ms: None }
    }

    fn term(&self) -> u64 {
        self.term
    }
}
