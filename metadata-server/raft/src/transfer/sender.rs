//! The leader's side of a snapshot.
//!
//! openraft names its latest snapshot, and takes success to mean that the member has everything up to that entry. The
//! member may install another one: a fresh export, or that of an earlier leader. So an attempt either has a snapshot
//! installed and reports no success, or finds that the member's log joins this one, and appends what lies between.

use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::Backoff;
use openraft::raft::AppendError;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::must_fit;
use crate::members::forks::fork_with;
use crate::network::append::Appender;
use crate::network::client::Failed;
use crate::network::peers::Peers;
use crate::network::state_files::{self, STALL};
use crate::storage::exports::Export;
use crate::storage::log_store::LogStore;
use crate::storage::state_store::StateStore;
use crate::types::{AppendRequest, Entry, LogId, Node, Vote, encode};

/// After a failed transfer.
const BACKOFF: Backoff = Backoff::from_millis(250, 8_000);
/// Time between two warnings about one member.
const WARN_AGAIN: Duration = Duration::from_secs(30);

/// What sending a snapshot needs of this member.
#[derive(Clone)]
pub struct Stores {
    pub log: LogStore,
    pub state: Arc<StateStore>,
}

/// Brings one member up to date.
pub struct SnapshotSender {
    stores: Stores,
    peers: Peers,
    target: u64,
    node: Node,
    failures: u32,
    warned: Option<Instant>,
}

impl SnapshotSender {
    pub fn new(stores: Stores, peers: Peers, target: u64, node: Node) -> Self {
        Self { stores, peers, target, node, failures: 0, warned: None }
    }

    /// One attempt. Returns the member's vote; if that is `vote`, the member has everything up to `upto`.
    pub async fn attempt(
        &mut self,
        appender: &mut Appender,
        vote: Vote,
        upto: LogId,
    ) -> Result<Vote, Failed> {
        let member = self.probe().await?;
        if let Some(vote) = self.append(appender, vote, member.last_log_index, upto).await? {
            return Ok(vote);
        }
        let began = Instant::now();
        let Err(error) = self.transfer(vote, &member).await else {
            tracing::info!(member = self.node.name, "a member has installed a snapshot");
            self.failures = 0;
            return Err(Failed::new(
                "the snapshot is installed; the next attempt goes on from its last entry",
            ));
        };
        if self.warned.is_none_or(|at| at.elapsed() > WARN_AGAIN) {
            tracing::warn!(member = self.node.name, %error, "a member needs a snapshot, and has not got it yet");
            self.warned = Some(Instant::now());
        }
        self.failures = if began.elapsed() > BACKOFF.longest { 0 } else { self.failures };
        sleep(BACKOFF.delay(self.failures)).await;
        self.failures = self.failures.saturating_add(1);
        Err(error)
    }

    /// Nothing is read from the disk for a member that is down, or whose address has another raft id now.
    async fn probe(&self) -> Result<v1::HelloResponse, Failed> {
        let mut client = self.peers.client(&self.node.name, &self.node.address).map_err(Failed::new)?;
        let answer = timeout(STALL, client.hello(v1::HelloRequest::default())).await;
        let answer = answer.map_err(Failed::new)?.map_err(Failed::new)?.into_inner();
        if answer.raft_id != self.target {
            return Err(Failed::new("its data directory was formatted again"));
        }
        if fork_with(&self.stores.state, &answer).is_some() {
            return Err(Failed::new("it has applied entries that this leader lacks"));
        }
        Ok(answer)
    }

    /// Appends the entries behind `from` up to `upto`. None: the member's log does not join this one at `from`.
    async fn append(
        &self,
        appender: &mut Appender,
        vote: Vote,
        from: u64,
        upto: LogId,
    ) -> Result<Option<Vote>, Failed> {
        let Some(mut prev) = self.log_id(from, upto).await? else { return Ok(None) };
        loop {
            let entries = self.entries(prev.index + 1, upto.index).await?;
            if prev != upto && entries.is_empty() {
                return Ok(None);
            }
            // Heartbeats go on meanwhile, and say what is committed.
            let request = AppendRequest { vote, prev_log_id: Some(prev), entries, leader_commit: None };
            prev = match appender.append(request).await? {
                Ok(matching) => matching.unwrap_or(prev),
                Err(AppendError::Conflict { .. }) => return Ok(None),
                Err(AppendError::HigherVote(higher)) => return Ok(Some(higher)),
            };
            if prev == upto {
                return Ok(Some(vote));
            }
        }
    }

    /// The id of this member's entry `index`, but no later one than `upto`. None: it is purged.
    async fn log_id(&self, index: u64, upto: LogId) -> Result<Option<LogId>, Failed> {
        match self.stores.log.bounds().purged {
            _ if index >= upto.index => Ok(Some(upto)),
            Some(purged) if index <= purged.index => Ok(Some(purged).filter(|purged| purged.index == index)),
            _ => Ok(self.entries(index, index).await?.first().map(|entry| entry.log_id)),
        }
    }

    /// One batch of the entries from `first` to `last`. Empty if `first` is purged.
    async fn entries(&self, first: u64, last: u64) -> Result<Vec<Entry>, Failed> {
        let log = self.stores.log.clone();
        let read = tokio::task::spawn_blocking(move || log.read_from(first)).await;
        let entries = read.map_err(Failed::new)?.map_err(Failed::new)?.into_iter().zip(first..=last);
        Ok(entries.map_while(|(entry, index)| (entry.log_id.index == index).then_some(entry)).collect())
    }

    /// Returns when the member has installed a snapshot from which this log goes on.
    async fn transfer(&self, vote: Vote, member: &v1::HelloResponse) -> Result<(), Failed> {
        let min_index = self.stores.log.bounds().purged.map_or(0, |purged| purged.index);
        let mut client =
            self.peers.dedicated_client(&self.node.name, &self.node.address).map_err(Failed::new)?;
        let request = |offer| v1::FetchSnapshotRequest {
            target_raft_id: self.target,
            vote: encode(&vote).into(),
            min_index,
            offer,
        };
        let failed = |status: Status| Failed::new(status.message());
        let pulls = match client.fetch_snapshot(request(None)).await {
            Ok(resumed) if resumed.get_ref().installed => return Ok(()),
            Ok(_) => true,
            Err(status) if status.code() == Code::Unimplemented => false,
            Err(status) => return Err(failed(status)),
        };
        let (state, target) = (Arc::clone(&self.stores.state), self.target);
        let export = tokio::task::spawn_blocking(move || state.export(target, min_index)).await;
        let export = export.map_err(Failed::new)?.map_err(Failed::new)?;
        if !pulls {
            must_fit(export.total_bytes, member.disk).map_err(Failed)?;
            state_files::send(client, &self.stores.state, vote, export).await?;
        } else {
            let answer = client.fetch_snapshot(request(Some(self.offer(&export)?))).await.map_err(failed)?;
            if !answer.get_ref().installed {
                return Err(Failed::new("it did not take the offer"));
            }
        }
        // If this snapshot was not enough, the next one must be a newer one.
        let state = Arc::clone(&self.stores.state);
        let remove = move || state.exports.remove(|export| export.reader == target);
        tokio::task::spawn_blocking(remove).await.map_err(Failed::new)?.map_err(Failed::new)
    }

    fn offer(&self, export: &Export) -> Result<v1::SnapshotOffer, Failed> {
        let state = &self.stores.state;
        let (_, members) = state.applied_state().map_err(Failed::new)?;
        let own = members.membership().get_node(&state.raft_id());
        let own = own.ok_or_else(|| Failed::new("this server is no member any more"))?;
        Ok(v1::SnapshotOffer {
            source_raft_id: state.raft_id(),
            source_name: own.name.clone(),
            source_address: own.address.clone(),
            index: export.index,
            total_bytes: export.total_bytes,
        })
    }
}
