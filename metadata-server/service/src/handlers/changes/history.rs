//! Whether a feed continues the history that its reader has seen. A cursor alone cannot tell: metadata that went back in time
//! reaches it again with other changes.

use std::time::Duration;

use dfs_proto::history::Standing;
use dfs_proto::v1::{HistoryMark, LineageSpan};
use dfs_types::{DfsError, ErrorCode, Step};

use crate::raft::{Consensus, StateView};

/// A view can have the entries of a batch a moment before the lineage does.
const LINEAGE_POLL: Duration = Duration::from_millis(1);

/// The lineage up to the view at least. The deadline of the call bounds the wait.
pub(super) async fn lineage_of(consensus: &Consensus, view: &StateView) -> Vec<LineageSpan> {
    loop {
        let spans = consensus.lineage().spans;
        if spans.last().is_some_and(|last| last.last >= view.position().log_index()) {
            return spans;
        }
        tokio::time::sleep(LINEAGE_POLL).await;
    }
}

/// No feed is served while it is open which history stays. To released clients it must look like an outage: they take
/// `cursor_expired` for a final verdict on the cursor, and `failed_precondition` for a server without feeds.
pub(super) fn ensure_not_suspected(consensus: &Consensus) -> Result<(), DfsError> {
    consensus.ensure_no_rollback().map_err(|_| {
        let why = "the metadata went back in time, so no change feed is served until that is resolved";
        DfsError::new(ErrorCode::Unavailable, why)
            .with_reason("rollback_suspected")
            .with_remedy(": `dfsctl cluster check` shows the way out", [Step::new("check_cluster", &[])])
    })
}

pub(super) fn ensure_contained(seen: &HistoryMark, lineage: &[LineageSpan]) -> Result<(), DfsError> {
    let (reason, why) = match seen.standing(lineage) {
        Standing::Contained => return Ok(()),
        Standing::Lost => ("history_lost", "the cluster went back in time"),
        Standing::Superseded => ("cluster_recovered", "the cluster was recovered from an older state"),
        Standing::Unknown => ("history_unknown", "the cluster cannot tell whether it went back in time"),
    };
    let message = format!("{why} since the cursor was taken");
    Err(DfsError::new(ErrorCode::CursorExpired, message).with_reason(reason).with_remedy(
        ": take a new cursor, then list the files again. A missing file was not necessarily deleted",
        [Step::new("list_again", &[])],
    ))
}
