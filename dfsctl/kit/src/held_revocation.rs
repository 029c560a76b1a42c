//! What a command says that has taken access away during a rollback. No log has that change yet, so its position is 0.

use dfs_client::Client;

use crate::Output;

const WARNING: &str = "the metadata went back in time, so this change is held outside its log. It is in force now, and most metadata \
                       servers have it on disk. The state that is kept takes it over from them, if it accepts your credential then, so \
                       check it again after the recovery. `dfsctl cluster check` shows the way out";

pub fn warn(position: u64, output: Output) {
    if position == 0 {
        output.warning(WARNING);
    }
}

/// The same after changes whose positions are not known.
pub async fn warn_during_rollback(client: &Client, output: Output) {
    if client.status().await.is_ok_and(|status| status.rollback.is_some()) {
        output.warning(WARNING);
    }
}
