//! Decides when a call that waits for the cluster ends with `EINTR`.
//!
//! The kernel interrupts a call for any signal with a handler, and does not restart it. But programs do not expect `EINTR`
//! from a file: git's progress timer would fail a clone. And FUSE never interrupts `close`. So the mount looks at the
//! caller's pending signals, and gives up only for one that ends it. A program with a handler goes on, and SQLite would
//! report an I/O error.

use std::time::{Duration, Instant};

use fuser::asynchronous::RequestContext;

const POLL: Duration = Duration::from_millis(200);
/// If the caller is in another PID namespace, any interrupt ends a call that has waited so long.
const GRACE: Duration = Duration::from_secs(5);
const TERMINATING: [i32; 5] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGKILL, libc::SIGTERM];

/// Resolves when the caller should wait no longer. `sees_callers`: its thread ids are those of our `/proc`.
pub(crate) async fn requested(context: &RequestContext, sees_callers: bool) {
    let start = Instant::now();
    loop {
        tokio::time::sleep(POLL).await;
        let status = sees_callers.then(|| std::fs::read_to_string(format!("/proc/{}/status", context.pid())));
        let is_ending = match status.and_then(|status| is_terminating(&status.ok()?)) {
            Some(is_ending) => is_ending,
            None => start.elapsed() > GRACE && context.interruptible(std::future::ready(())).await.is_err(),
        };
        if is_ending {
            return;
        }
    }
}

/// None if this status of a thread does not tell.
fn is_terminating(status: &str) -> Option<bool> {
    let set = |name: &str| {
        let digits = status.lines().find_map(|line| line.strip_prefix(name))?;
        u64::from_str_radix(digits.trim(), 16).ok()
    };
    let pending = (set("SigPnd:")? | set("ShdPnd:")?) & !(set("SigBlk:")? | set("SigCgt:")?);
    Some(TERMINATING.iter().any(|signal| pending & (1 << (signal - 1)) != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unblocked_signals_that_end_a_program_interrupt() {
        let hangup = 1;
        let status = |own: u64, shared: u64, blocked: u64| {
            is_terminating(&format!(
                "Name:\tgit\nSigPnd:\t{own:016x}\nShdPnd:\t{shared:016x}\nSigBlk:\t{blocked:016x}\nSigCgt:\t{hangup:016x}\n"
            ))
        };
        let (interrupt, kill, alarm) = (1 << 1, 1 << 8, 1 << 13);
        assert_eq!([status(kill, 0, 0), status(0, interrupt, 0)], [Some(true); 2]);
        assert_eq!([status(0, alarm, 0), status(0, interrupt, interrupt)], [Some(false); 2]);
        assert_eq!(status(0, hangup, 0), Some(false), "it has a handler");
        assert_eq!(is_terminating("Name:\tgit\n"), None);
    }
}
