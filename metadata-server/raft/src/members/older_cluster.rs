//! Whether an older cluster goes on beside the one of which this server is a member.
//!
//! Metadata servers that have lost their disks form a second cluster if nobody of the first one can reach them for a while
//! (`left_out.rs`). When the first leader reaches them again, it calls them. Then the second cluster takes no new data
//! (`pipeline/second_cluster.rs`), because that would be lost when an operator ends it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1::Founding;
use dfs_types::NodeId;
use tokio::time::Instant;

/// Clones share what they know.
#[derive(Clone)]
pub struct OlderCluster {
    last: Arc<Mutex<Option<(Call, Instant)>>>,
    call_counts_for: Duration,
}

/// A call from the leader of another cluster to a server that is or was a member there.
#[derive(Clone)]
pub struct Call {
    pub leader: NodeId,
    pub founding: Founding,
}

impl Call {
    /// Whether the caller's cluster is older than ours, and has something to lose. The id of a founding begins with its time.
    /// This can change: after a restore, new servers leave their first cluster for that of the caller.
    ///
    /// A newer cluster changes nothing here. Its leader also calls servers that were added to the older one again, and one of
    /// these may lead there.
    pub fn is_from_older(&self, own: Option<&Founding>) -> bool {
        self.founding.has_buckets && own.is_some_and(|own| self.founding.id < own.id)
    }
}

impl OlderCluster {
    pub fn new(call_counts_for: Duration) -> Self {
        Self { last: Arc::default(), call_counts_for }
    }

    pub fn called(&self, call: Call) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some((call, Instant::now()));
    }

    /// The last call, if it came a short time ago.
    pub fn last_call(&self) -> Option<Call> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let (call, at) = last.as_ref()?;
        (at.elapsed() < self.call_counts_for).then(|| call.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A second cluster still ran while its servers went back to the first one, one by one. Its leader called one that led the
    /// first cluster again, and that refused all writes.
    #[test]
    fn only_an_older_cluster_with_buckets_counts() {
        let founding = |time: u8, has_buckets| Founding { id: vec![time; 16].into(), has_buckets };
        let call = |founding| Call { leader: NodeId::new("m1").unwrap(), founding };
        let own = founding(2, true);
        assert!(call(founding(1, true)).is_from_older(Some(&own)));
        assert!(!call(founding(1, false)).is_from_older(Some(&own)));
        assert!(!call(founding(2, true)).is_from_older(Some(&own)), "it is the same cluster");
        assert!(!call(founding(3, true)).is_from_older(Some(&own)));
        assert!(!call(founding(1, true)).is_from_older(None), "this server is part of no cluster yet");
    }
}
