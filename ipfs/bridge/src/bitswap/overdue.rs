//! When a peer is asked once more for a block that should come from it. Its answer can be lost, and some programs forget a
//! question.

use std::time::Duration;

/// A peer that has sent other blocks since it was asked gets so long after the last of them.
const QUIET: Duration = Duration::from_secs(2);
/// One that has sent nothing at all, or sends others without a pause, gets so long after the question.
const LONG: Duration = Duration::from_secs(8);

/// Whether the block is overdue. `asked` is how often the peer was asked for it, and `waited` how long ago the last time was.
/// `quiet` is how long nothing has come from it; none if nothing has come since then. It gets more patience each time, because a
/// block that comes twice takes the place of others.
pub fn is_overdue(asked: u32, waited: Duration, quiet: Option<Duration>) -> bool {
    waited >= LONG * asked || quiet.is_some_and(|quiet| quiet >= QUIET * asked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_has_answered_others_is_asked_again_soon() {
        let seconds = Duration::from_secs;
        for (asked, waited, quiet, overdue) in [
            (1, 7, None, false),
            (1, 8, None, true),
            (1, 3, Some(1), false),
            (1, 3, Some(2), true),
            (1, 8, Some(0), true),
            (2, 8, None, false),
            (2, 8, Some(3), false),
            (2, 8, Some(4), true),
            (2, 16, None, true),
        ] {
            let is_overdue = is_overdue(asked, seconds(waited), quiet.map(seconds));
            assert_eq!(is_overdue, overdue, "{asked} {waited} {quiet:?}");
        }
    }
}
