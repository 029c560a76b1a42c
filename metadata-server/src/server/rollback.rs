//! Starts the server again in a new group when its metadata went back in time (`handlers/cluster/rollback.rs`). This is no worker of
//! the leader, because those are cancelled, and a new group must not be left half way.

use std::time::Duration;

use dfs_types::DfsError;
use server_kit::Shutdown;

use crate::pipeline::Operations;
use crate::start_again::StartAgain;

/// While some node is ahead.
const POLL: Duration = Duration::from_millis(100);
const AFTER_FAILURE: Duration = Duration::from_secs(5);

pub(super) async fn watch(
    operations: Operations,
    again: StartAgain,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    let mut removed = Vec::new();
    loop {
        let pause = match operations.recover_if_rolled_back(&mut removed).await {
            Ok(true) => {
                again.and_add(removed);
                return Ok(());
            }
            Ok(false) => POLL,
            Err(error) => {
                tracing::error!(code = %error.code, %error, "chunk servers are ahead of the metadata, and it cannot be recovered yet");
                AFTER_FAILURE
            }
        };
        let due = async {
            tokio::time::sleep(pause).await;
            operations.until_a_node_is_ahead().await;
        };
        tokio::select! {
            () = shutdown.wait() => return Ok(()),
            () = due => {}
        }
    }
}
