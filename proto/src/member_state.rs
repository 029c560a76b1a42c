//! What the status of a member means.

use crate::v1::Member;

impl Member {
    /// Whether it takes entries now, so that a quorum may rely on it if it is a voter. That it answers is not enough.
    pub fn counts_for_quorum(&self) -> bool {
        self.reachable
            && self.write_stalled_ms == 0
            && !self.lagging
            && !self.waits_to_be_added
            && self.state_transfer.is_none()
    }
}
