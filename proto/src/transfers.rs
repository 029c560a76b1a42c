//! Collects what a chunk server or a gateway observes of its transfers with chunk servers, until its next heartbeat.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::v1::{NodeAddress, ObservedTransfers, TransferKind};

/// The payload of a probe. There and back it takes a second at 1 Mbit/s.
pub const PROBE_BYTES: usize = 64 * 1024;
/// A transfer that is both smaller and quicker than this says nothing about bandwidth. That includes a refused
/// connection: heartbeats show whether a node is down.
const MIN_BYTES: u64 = 64 * 1024;
const MIN_DURATION: Duration = Duration::from_secs(1);

/// Cheap to clone; all clones share the entries.
#[derive(Clone, Debug)]
pub struct TransferLog {
    entries: Arc<Mutex<Vec<ObservedTransfers>>>,
    max_entries: usize,
}

impl TransferLog {
    /// An entry is for one node and one kind. Transfers that would need more entries are left out.
    pub fn new(max_entries: usize) -> Self {
        Self { entries: Arc::default(), max_entries }
    }

    /// Begins to time a transfer. It is recorded when the result is dropped, so also if it fails or is cancelled.
    pub fn begin(&self, kind: TransferKind, node: NodeAddress) -> TimedTransfer {
        TimedTransfer { log: self.clone(), kind, node, began: Instant::now(), bytes: 0 }
    }

    /// Records a transfer that moved so many bytes, whether it succeeded or not.
    pub fn record(&self, kind: TransferKind, node: NodeAddress, bytes: u64, waited: Duration) {
        if bytes < MIN_BYTES && waited < MIN_DURATION {
            return;
        }
        let (mut entries, millis) = (self.lock(), waited.as_millis() as u64);
        let same = entries.iter().position(|sum| sum.kind() == kind && sum.node.as_ref() == Some(&node));
        if let Some(index) = same {
            let sum = &mut entries[index];
            sum.transfers = sum.transfers.saturating_add(1);
            sum.bytes = sum.bytes.saturating_add(bytes);
            sum.millis = sum.millis.saturating_add(millis);
            return;
        }
        let sum = ObservedTransfers { node: Some(node), kind: kind.into(), transfers: 1, bytes, millis };
        if entries.len() < self.max_entries {
            entries.push(sum);
        } else if kind == TransferKind::Probe {
            // Probes are rare, and users' traffic must not crowd them out.
            entries.pop();
            entries.push(sum);
        }
    }

    /// All that was recorded since the last call.
    pub fn take(&self) -> Vec<ObservedTransfers> {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<ObservedTransfers>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transfer under way.
#[derive(Debug)]
pub struct TimedTransfer {
    log: TransferLog,
    kind: TransferKind,
    node: NodeAddress,
    began: Instant,
    bytes: u64,
}

impl TimedTransfer {
    pub fn moved(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }
}

impl Drop for TimedTransfer {
    fn drop(&mut self) {
        self.log.record(self.kind, std::mem::take(&mut self.node), self.bytes, self.began.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeAddress {
        NodeAddress { node_id: name.into(), address: format!("{name}:1") }
    }

    fn sums(log: &TransferLog) -> Vec<(TransferKind, u32, u64, u64)> {
        log.take().iter().map(|sum| (sum.kind(), sum.transfers, sum.bytes, sum.millis)).collect()
    }

    #[test]
    fn large_or_long_transfers_are_summed_until_they_are_taken() {
        let log = TransferLog::new(8);
        log.record(TransferKind::Get, node("n1"), 1 << 20, Duration::from_millis(10));
        log.record(TransferKind::Get, node("n1"), 0, Duration::from_secs(6));
        log.record(TransferKind::Get, node("n1"), 100, Duration::from_millis(10));
        assert_eq!(sums(&log), [(TransferKind::Get, 2, 1 << 20, 6_010)]);
        assert!(log.take().is_empty());
    }

    #[test]
    fn a_full_log_takes_only_probes() {
        let log = TransferLog::new(1);
        log.record(TransferKind::Put, node("n1"), 1 << 20, Duration::ZERO);
        log.record(TransferKind::Probe, node("n2"), 1 << 17, Duration::ZERO);
        log.record(TransferKind::Put, node("n3"), 1 << 20, Duration::ZERO);
        assert_eq!(sums(&log), [(TransferKind::Probe, 1, 1 << 17, 0)]);
    }
}
