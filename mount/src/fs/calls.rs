//! Calls whose caller stops waiting.

use crate::error::{Errno, Result};

tokio::task_local! {
    static INTERRUPTED: ();
}

/// How the wait for a call has ended.
pub(crate) enum Ending<T> {
    Finished(T),
    /// The caller gets `EINTR`.
    Interrupted,
}

/// Waits for a call until `interrupt` resolves. One that has not finished must go on in [`finish_interrupted`].
pub(crate) async fn run_until<F: Future + Unpin>(
    call: &mut F,
    interrupt: impl Future<Output = ()>,
) -> Ending<F::Output> {
    tokio::select! {
        biased;
        outcome = call => Ending::Finished(outcome),
        () = interrupt => Ending::Interrupted,
    }
}

/// Runs the rest of a call whose caller has got `EINTR`. It finishes a commit, but begins no change and repeats no request:
/// the caller has gone on, and a late truncation or write would destroy what came after it.
pub(crate) async fn finish_interrupted<F: Future>(call: F) -> F::Output {
    INTERRUPTED.scope((), call).await
}

pub(super) fn check_not_interrupted() -> Result<()> {
    if INTERRUPTED.try_with(|_| ()).is_ok() { Err(Errno(libc::EINTR)) } else { Ok(()) }
}
