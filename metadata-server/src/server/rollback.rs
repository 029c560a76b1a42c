//! Starts the server again in a new group when its metadata went back in time (`handlers/cluster/rollback.rs`). This is no worker of
//! the leader, because those are cancelled, and a new group must not be left half way.

use std::time::Duration;

use dfs_types::DfsError;
use server_kit::Shutdown;

use crate::pipeline::Operations;
use crate::start_again::StartAgain;

/// While some node is ahead.
const POLL: Duration = Duration::from_millis(100);
/// Otherwise. Members compare their histories as often.
const IDLE: Duration = Duration::from_secs(1);
/// Failures in a row for each line in the log.
const LOG_EVERY: u32 = 30;

pub(super) async fn watch(
    operations: Operations,
    again: StartAgain,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    let (mut removed, mut failures) = (Vec::new(), 0u32);
    loop {
        let pause = match operations.recover_if_rolled_back(&mut removed).await {
            Ok(true) => {
                again.and_add(removed);
                return Ok(());
            }
            Ok(false) => {
                failures = 0;
                POLL
            }
            Err(error) => {
                if failures.is_multiple_of(LOG_EVERY) {
                    tracing::error!(code = %error.code, %error, "the metadata may have gone back in time, and cannot be recovered yet");
                }
                failures += 1;
                IDLE
            }
        };
        let due = async {
            tokio::time::sleep(pause).await;
            let _ = tokio::time::timeout(IDLE, operations.until_a_node_is_ahead()).await;
        };
        tokio::select! {
            () = shutdown.wait() => return Ok(()),
            () = due => {}
        }
    }
}
