//! What to say if a file does not exist: whether there is a directory of this name, and where to look.

use dfs_client::{Client, Listing};
use dfs_types::{DfsError, ErrorCode};

use super::address::Address;
use crate::{CliError, format};

/// Passes on the outcome of a command on the file at `address`. If the file does not exist, the error says what to do
/// next. `instead` says how to do the same with a directory.
pub async fn explained<T>(
    client: &Client,
    address: &Address,
    outcome: dfs_client::Result<T>,
    instead: &str,
) -> Result<T, CliError> {
    match outcome {
        Ok(value) => Ok(value),
        Err(error) if error.code == ErrorCode::NotFound => {
            Err(not_found(client, address, error, instead).await)
        }
        Err(error) => Err(error.into()),
    }
}

/// The error of a command on everything under `address` if there is nothing.
pub fn nothing_under(address: &Address) -> CliError {
    DfsError::new(ErrorCode::NotFound, format!("nothing is under {address}")).into()
}

async fn not_found(client: &Client, address: &Address, error: DfsError, instead: &str) -> CliError {
    let shown = format::printable(&address.to_string());
    // If this look fails too, the first error is reported.
    if is_directory(client, address).await.unwrap_or(false) {
        let error = DfsError::new(ErrorCode::NotFound, format!("{shown} is a directory, not a file"));
        return CliError::from(error).with_hint(instead);
    }
    let parent = address.key.rfind('/').map_or("", |slash| &address.key[..=slash]);
    let parent = format::printable(&format!("dfs://{}/{parent}", address.bucket));
    let reason = error.reason();
    let message = if reason == "file_deleted" { error.message } else { format!("there is no file {shown}") };
    CliError::from(DfsError::new(ErrorCode::NotFound, message).with_reason(&reason)).with_hint(format!(
        "`dfsctl ls {parent}` lists the files there; --deleted adds those that were deleted and are still kept"
    ))
}

/// Adds to the error that a bucket does not exist how to make it.
pub fn of_bucket(error: DfsError, bucket: &str) -> CliError {
    CliError::hinted(error, ErrorCode::BucketNotFound, || {
        format!("`dfsctl bucket create {bucket}` makes it; `dfsctl bucket ls` lists all buckets")
    })
}

/// Whether there are files under `address`.
pub async fn is_directory(client: &Client, address: &Address) -> dfs_client::Result<bool> {
    if address.key.is_empty() {
        return client.bucket(&address.bucket).await.map(|_| true);
    }
    let mut listing = Listing::under(&address.bucket, address.prefix());
    listing.limit = 1;
    loop {
        let page = client.list(listing.clone()).await?;
        if !page.entries.is_empty() {
            return Ok(true);
        }
        if page.next_cursor.is_empty() {
            return Ok(false);
        }
        listing.cursor = page.next_cursor;
    }
}
