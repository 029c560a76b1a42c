//! Which history of the cluster the heartbeat worker follows: it keeps the node, the file and the marks of `histories.rs` in step.
//!
//! A node prefers its own history. If a leader lacks that and some of its members, they may still run at another address. So the node
//! tries all its addresses once, before that leader takes it in.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_proto::v1::{FollowedHistory, HistoryMark};
use dfs_types::Position;

use super::histories::Histories;
use super::history_file::HistoryFile;
use super::{Deletes, Node};

/// The reason with which a leader sends a node on.
pub(super) const OUTLIVED: &str = "history_outlived";

pub(super) struct Following {
    node: Arc<Node>,
    file: HistoryFile,
    histories: Histories,
    /// Addresses that are still to be tried, once a leader has sent the node on.
    left_to_try: Option<usize>,
}

impl Following {
    pub fn new(node: Arc<Node>, file: HistoryFile) -> Self {
        let following = Self { histories: Histories::new(file.histories()), node, file, left_to_try: None };
        following.tell_node();
        following
    }

    /// For a registration.
    pub fn histories(&mut self) -> Vec<FollowedHistory> {
        self.look_for_receipts();
        self.histories.all().to_vec()
    }

    /// For leaders up to release 1.0.0-rc.1.
    pub fn highest_position(&self) -> Position {
        Position::new(self.histories.highest_index(), 0)
    }

    pub fn seeks(&self, addresses: usize) -> bool {
        addresses > 1 && self.left_to_try != Some(0)
    }

    pub fn call_failed(&mut self, is_outlived: bool, addresses: usize) {
        let left = self.left_to_try.or(is_outlived.then_some(addresses));
        self.left_to_try = left.map(|left| left.saturating_sub(1));
    }

    /// Returns whether the node must register again, because the leader takes a mark for lost that the node has dropped.
    /// The marks of a cluster without a founding are not kept.
    pub async fn registered(
        &mut self,
        leader: Option<FollowedHistory>,
        lost: &[HistoryMark],
        is_founded: bool,
    ) -> bool {
        self.left_to_try = None;
        let Some(leader) = leader else { return false };
        self.look_for_receipts();
        let had_lost = self.histories.has_lost();
        if self.histories.registered(leader, lost) {
            self.node.leave_history();
        }
        self.tell_node();
        match (had_lost, self.histories.has_lost()) {
            (false, true) => tracing::warn!(
                ?lost,
                "the metadata is older than this node's chunks: it deletes nothing until `dfsctl cluster end-recovery`"
            ),
            (true, false) => tracing::info!("this node deletes again what no file refers to"),
            _ => {}
        }
        if is_founded {
            self.note(Position::ZERO).await;
        }
        lost.iter().any(|mark| self.histories.all().iter().all(|history| history.mark != Some(*mark)))
    }

    /// Takes the time of every response to a heartbeat, also of one that asks for a registration.
    pub fn hear_time(&mut self, leader: Option<&FollowedHistory>, cluster_ms: u64) {
        if let Some(mark) = leader.and_then(|leader| leader.mark) {
            self.histories.hear_time(mark, cluster_ms);
        }
    }

    /// Takes the response to a heartbeat. False if the node must register first.
    pub fn heard(&mut self, leader: Option<FollowedHistory>, position: Position) -> bool {
        self.look_for_receipts();
        let Some(leader) = leader else {
            self.histories.advance_without_author(position.log_index());
            return true;
        };
        let is_followed = self.histories.advance(leader);
        self.tell_node();
        is_followed
    }

    pub async fn note(&self, idle_since: Position) {
        self.file.note(self.histories.lasting(), idle_since).await;
    }

    /// An empty list stays empty: it comes from a leader that names no members.
    pub fn add_lost_addresses(&self, members: &mut Vec<String>) {
        for address in self.histories.lost_addresses() {
            if !members.is_empty() && !members.contains(address) {
                members.push(address.clone());
            }
        }
    }

    fn look_for_receipts(&mut self) {
        if self.node.has_signed.swap(false, Ordering::Relaxed) {
            self.histories.has_stored();
        }
    }

    fn tell_node(&self) {
        self.node.take_deletes(match self.histories.has_lost() {
            true => Deletes::Refused,
            false => Deletes::OfLeader(self.histories.current()),
        });
    }
}
