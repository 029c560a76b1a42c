//! Publishes files for buckets that publish all they get. The leader of the metadata service knows what still has to be published,
//! and hands out one file at a time. It comes with a ticket that is good for reading and publishing this version. If a gateway
//! dies in the middle, another one gets the file after a while.
//!
//! One file after the other is enough, and its content never takes more memory than [`PUBLISHING_BYTES`]. Its digests come on top,
//! so files of more than [`MAX_FILE_TO_PUBLISH_BYTES`] are left to `dfsctl publish`.

use std::time::Duration;

use dfs_client::v1::ToPublish;
use dfs_client::{Client, DfsError, ErrorCode, FileRef, customer_key};
use dfs_types::limits::{MAX_FILE_TO_PUBLISH_BYTES, PUBLISHING_BYTES};
use ipfs_content::publish_file;
use ipfs_format::Profile;
use server_kit::Shutdown;

/// How often a gateway asks if there was nothing to do.
const LOOK: Duration = Duration::from_secs(2);
/// The longest pause after failures in a row.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Runs until the gateway stops. What is broken off then comes again.
pub async fn run(client: Client, shutdown: Shutdown) {
    let client = client.with_memory_bytes(PUBLISHING_BYTES);
    let mut failures = 0u32;
    loop {
        let pause = tokio::select! {
            () = shutdown.wait() => return,
            done = publish_next(&client) => match done {
                Ok(true) => {
                    failures = 0;
                    continue;
                }
                Ok(false) => {
                    failures = 0;
                    LOOK
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    // An old cluster does not know the question, and a cluster that is away is in the log already.
                    if failures == 1 && !error.is_retryable() && error.code != ErrorCode::Unimplemented {
                        tracing::warn!(code = %error.code, error = %error.message, "a file was not published");
                    }
                    LOOK.saturating_mul(1 << failures.min(5)).min(LONGEST_PAUSE)
                }
            },
        };
        tokio::select! {
            () = shutdown.wait() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Returns false if there is nothing to publish now.
async fn publish_next(client: &Client) -> Result<bool, DfsError> {
    let Some(ToPublish { path, version, profile, ticket, size }) = client.next_to_publish().await? else {
        return Ok(false);
    };
    if size > MAX_FILE_TO_PUBLISH_BYTES {
        // No gateway gets it again for hours.
        tracing::warn!(version, size, "a file is too large for a gateway: publish it with `dfsctl publish`");
        return Ok(true);
    }
    let unknown =
        || DfsError::new(ErrorCode::Unimplemented, "this gateway is too old for the profile of a bucket");
    let profile = Profile::from_number(profile).ok_or_else(unknown)?;
    let file = FileRef::from(path).at_version(version);
    match publish_file(&client.acting_for(&ticket)?, file, profile, |_| {}).await {
        Ok(_) => Ok(true),
        // The file was deleted or published meanwhile, and the ticket ended with that.
        Err(error) if error.code.is_not_found() || error.code == ErrorCode::Unauthenticated => Ok(true),
        // Another try would not help, and a pause would hold up the files behind it.
        Err(error) if error.message == customer_key::missing().message => {
            tracing::warn!(version, "a file is not published, because it is encrypted with a customer's key");
            Ok(true)
        }
        Err(error) => Err(error),
    }
}
