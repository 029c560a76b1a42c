//! Calls whose caller stops waiting, at an interrupt or at the timeout.
//!
//! The kernel then believes that the call has failed. It keeps its entries, and sends later calls to the inodes that had those
//! names, while the request may still reach the cluster. Three rules make that safe:
//!
//! - Inodes follow only a change of which the kernel hears. Any other is like one by another client: opens get `ESTALE`, and
//!   what old handles write becomes a conflict copy.
//! - A write, delete or rename that has changed the inodes succeeds, even if it is interrupted afterwards.
//! - An interrupted call begins no mutation, and each mutation names the versions of files that it destroys. So a late one
//!   spares what was written after it.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use dfs_client::{DfsError, ErrorCode};

use super::FileSystem;
use crate::error::{Errno, Result, is_revoked};
use crate::store::{Committed, Mutation, StoreResult};

tokio::task_local! {
    static INTERRUPTED: ();
    static HAS_TAKEN_EFFECT: Cell<bool>;
}

/// How the wait for a call has ended.
pub(crate) enum Ending<T> {
    Finished(T),
    /// It was interrupted after its change had taken effect, and the caller must hear of that.
    Effective,
    /// The caller gets `EINTR`.
    Interrupted,
}

/// Of a mutation.
pub(super) struct Failure {
    pub error: DfsError,
    /// An earlier attempt may have worked.
    pub is_repeated: bool,
}

pub(super) type Outcome = std::result::Result<Committed, Failure>;

/// Waits for a call until `interrupt` resolves. One that has not finished must go on in [`finish_interrupted`].
pub(crate) async fn run_until<F: Future + Unpin>(
    call: &mut F,
    interrupt: impl Future<Output = ()>,
) -> Ending<F::Output> {
    let wait = async move {
        tokio::select! {
            biased;
            outcome = call => Ending::Finished(outcome),
            () = interrupt => {
                if HAS_TAKEN_EFFECT.with(Cell::get) { Ending::Effective } else { Ending::Interrupted }
            }
        }
    };
    HAS_TAKEN_EFFECT.scope(Cell::new(false), wait).await
}

/// Runs the rest of a call whose caller has gone on. It finishes a commit, but begins no change and repeats no request: a late
/// truncation or write would destroy what came after it.
pub(crate) async fn finish_interrupted<F: Future>(call: F) -> F::Output {
    INTERRUPTED.scope((), call).await
}

pub(super) fn check_not_interrupted() -> Result<()> {
    if INTERRUPTED.try_with(|_| ()).is_ok() { Err(Errno(libc::EINTR)) } else { Ok(()) }
}

/// Comes right before a call changes an inode, with no wait between them.
pub(super) fn take_effect() -> Result<()> {
    check_not_interrupted()?;
    // Some calls cannot be interrupted, and have no flag.
    let _ = HAS_TAKEN_EFFECT.try_with(|flag| flag.set(true));
    Ok(())
}

impl FileSystem {
    /// Sends a mutation that is no commit, and repeats it through an outage.
    ///
    /// # Errors
    /// `EINTR`: nothing was sent.
    pub(super) async fn mutate(&self, mutation: Mutation<'_>) -> Result<Outcome> {
        check_not_interrupted()?;
        let is_repeated = AtomicBool::new(false);
        let outcome = self.patiently(|| self.try_mutation(mutation, &is_repeated)).await;
        Ok(outcome.map_err(|error| Failure { error, is_repeated: is_repeated.load(Ordering::Relaxed) }))
    }

    /// Sets `is_unknown` if it fails and may have been applied.
    pub(super) async fn try_mutation(
        &self,
        mutation: Mutation<'_>,
        is_unknown: &AtomicBool,
    ) -> StoreResult<Committed> {
        let lease = self.tree().locks.fence(&mutation.keys())?;
        self.store.mutate(mutation, lease).await.inspect_err(|error| {
            if let Some(lease) = lease.filter(|_| is_revoked(error)) {
                self.note_revoked(lease);
            }
            if matches!(error.code, ErrorCode::UnknownOutcome | ErrorCode::Timeout) {
                is_unknown.store(true, Ordering::Relaxed);
            }
        })
    }

    /// [`take_effect`] for names that have changed in the cluster, each with the inode that had it.
    ///
    /// # Errors
    /// `EINTR`: the inodes must not follow. They have lost their names, as if another client had made the change.
    pub(super) fn follow_names(&self, names: &[(&str, Option<u64>)]) -> Result<()> {
        take_effect().inspect_err(|_| {
            let mut tree = self.tree();
            for &(path, number) in names {
                tree.cache.doubt(path, Instant::now());
                tree.cache.forget_below(path);
                if let Some(number) = number {
                    tree.inodes.detach(number);
                }
            }
        })
    }
}
