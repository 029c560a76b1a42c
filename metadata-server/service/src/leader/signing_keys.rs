//! Makes the key that signs the tokens of sessions, and another one from time to time. The one before stays as long as a
//! session needs it, so nobody is logged out.

use std::time::Duration;

use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, SigningKeyId};
use metadata_core::query;
use server_kit::Next;

use super::{Timing, propose};
use crate::handlers::users::login::signing_keys::generate;
use crate::pipeline::Operations;

/// Nothing waits for it but the first login.
const LEAST_PAUSE: Duration = Duration::from_secs(1);

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let view = operations.parts.consensus.local_view()?;
    let pause = timing.pause_at_least(LEAST_PAUSE);
    if !query::wants_signing_key(&view, timing.signing_key_ms)? {
        return Ok(pause);
    }
    drop(view);
    let id = SigningKeyId(operations.draw16());
    let keyring = operations.parts.keyring.clone();
    let making = tokio::task::spawn_blocking(move || generate(&keyring, id)).await;
    let key = making.map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))??;
    propose(operations, Kind::PutSigningKey(key)).await?;
    tracing::info!(key = %id, "a new key signs the tokens of sessions");
    Ok(pause)
}
