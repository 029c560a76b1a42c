//! Publishes files for buckets that publish all they get. The leader of the metadata service knows what still has to be published,
//! and hands out one file at a time. It comes with a ticket that is good for reading and publishing this version. If a gateway
//! dies in the middle, another one gets the file after a while.
//!
//! One file after the other is enough, and its content never takes more memory than [`PUBLISHING_BYTES`]. Its digests come on top,
//! so files of more than [`MAX_FILE_TO_PUBLISH_BYTES`] are left to `dfsctl ipfs publish`.

use std::time::Duration;

use dfs_client::v1::ToPublish;
use dfs_client::{Client, DfsError, ErrorCode, FileRef, customer_key};
use dfs_types::limits::{MAX_FILE_TO_PUBLISH_BYTES, PUBLISHING_BYTES};
use ipfs_content::publish_file;
use ipfs_format::Profile;
use server_kit::{Backoff, Next, Work};

/// How often a gateway asks if there was nothing to do.
const LOOK: Duration = Duration::from_secs(2);

/// One unit publishes one file.
pub struct Publisher(Client);

impl Publisher {
    pub fn new(client: &Client) -> Self {
        Self(client.with_memory_bytes(PUBLISHING_BYTES))
    }
}

impl Work for Publisher {
    /// Long, because a failed try may have read a large file.
    const BACKOFF: Backoff = Backoff { first: Duration::from_secs(4), longest: Duration::from_secs(60) };

    async fn step(&mut self) -> Result<Next, DfsError> {
        Ok(if publish_next(&self.0).await? { Next::Now } else { Next::After(LOOK) })
    }
}

/// Returns false if there is nothing to publish now.
async fn publish_next(client: &Client) -> Result<bool, DfsError> {
    let Some(ToPublish { path, version, profile, ticket, size }) = client.next_to_publish().await? else {
        return Ok(false);
    };
    if size > MAX_FILE_TO_PUBLISH_BYTES {
        // No gateway gets it again for hours.
        tracing::warn!(
            version,
            size,
            "a file is too large for a gateway: publish it with `dfsctl ipfs publish`"
        );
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
        Err(error) if error.reason() == customer_key::missing().reason() => {
            tracing::warn!(version, "a file is not published, because it is encrypted with a customer's key");
            Ok(true)
        }
        Err(error) => Err(error),
    }
}
