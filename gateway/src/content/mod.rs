//! Bodies into the cluster and out of it. Both faces use this, so that a file is the same whichever way it came.
//!
//! - [`store`]: a body becomes a file, or a part of a multipart upload. [`cut`]: its chunks. [`upload_memory`]: the memory for them.
//! - [`read`]: a file becomes an answer. [`ranges`]: which bytes of it.
//! - [`conditions`]: whether a request is to be done at all.
//! - [`claims`]: what a caller says that the content is. [`digests`]: the hashes that tell whether it is. [`checksums`]: their
//!   names, and those that are kept with a file.
//! - [`md5`]: the hash of ETags, which has threads of its own.
//! - [`headers`]: which headers are kept with a file.

pub mod checksums;
pub mod claims;
pub mod conditions;
pub mod cut;
pub mod digests;
pub mod md5;
pub mod ranges;
pub mod read;
pub mod store;
pub mod upload_memory;

pub use s3_protocol::stored_headers as headers;

use std::sync::LazyLock;
use std::time::Duration;

use admission::{FairLimiter, Permit};
use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode};
use dfs_types::PrincipalId;
use dfs_types::limits::{BODY_DEADLINE_MS, GATEWAY_FREE_BYTES, KIB, MAX_DOCUMENT_BYTES};
use tokio::time::{Instant, timeout_at};

use crate::fault::Fault;
use crate::signed::Incoming;
use crate::telemetry;

const MOST: u64 = MAX_DOCUMENT_BYTES as u64;
/// Memory for eight of the longest documents. Users share it, and one cannot take all of it.
pub const DOCUMENTS_BYTES: u64 = 8 * MOST;
/// In KiB.
static DOCUMENTS: LazyLock<FairLimiter> =
    LazyLock::new(|| FairLimiter::new(DOCUMENTS_BYTES / KIB, "memory for long documents at this gateway"));

/// A body that was read as a whole.
pub struct Document {
    pub bytes: Bytes,
    /// The memory that it takes, if it is long. Keep this as long as you keep anything that was made of the document.
    pub place: Option<Permit>,
}

/// Waits for so much of the memory for long documents.
///
/// # Errors
/// `overloaded`.
pub async fn memory_for(user: PrincipalId, bytes: u64) -> Result<Permit, DfsError> {
    let ends = Instant::now() + Duration::from_millis(BODY_DEADLINE_MS);
    DOCUMENTS.acquire(user, bytes / KIB, ends).await.inspect_err(|_| telemetry::refused("memory"))
}

/// A body that is read as a whole, such as a list of parts.
///
/// # Errors
/// [`Fault::TooLarge`], [`Fault::TooSlow`], `overloaded`, or what keeps it from being read.
pub async fn document(user: PrincipalId, incoming: &mut Incoming) -> Result<Document, Fault> {
    let ends = Instant::now() + Duration::from_millis(BODY_DEADLINE_MS);
    let length = incoming.length().unwrap_or(MOST);
    if length > MOST {
        return Err(Fault::TooLarge(MOST));
    }
    let place = if length > GATEWAY_FREE_BYTES { Some(memory_for(user, length).await?) } else { None };
    let read = async {
        let mut all = BytesMut::new();
        while let Some(bytes) = incoming.next().await? {
            if all.len() + bytes.len() > MAX_DOCUMENT_BYTES {
                return Err(Fault::TooLarge(MOST));
            }
            all.extend_from_slice(&bytes);
        }
        Ok(all.freeze())
    };
    let recalled = async {
        match &place {
            Some(place) => place.recalled().await,
            None => std::future::pending().await,
        }
    };
    let bytes = tokio::select! {
        read = timeout_at(ends, read) => read.map_err(|_| {
            telemetry::refused("time");
            Fault::TooSlow
        })??,
        () = recalled => {
            telemetry::refused("memory");
            let message = "request canceled to free its memory for other callers: retry later";
            return Err(DfsError::new(ErrorCode::Overloaded, message).into());
        }
    };
    Ok(Document { bytes, place })
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::body::Body;
    use futures::{StreamExt as _, stream};
    use http::header::CONTENT_LENGTH;
    use http::{HeaderMap, HeaderValue};

    use super::*;

    const GREEDY: PrincipalId = PrincipalId([1; 16]);
    const ANN: PrincipalId = PrincipalId([2; 16]);

    /// A document of the greatest length, of which only the beginning comes, or all.
    fn incoming(all: bool) -> Incoming {
        let headers = HeaderMap::from_iter([(CONTENT_LENGTH, HeaderValue::from(MOST))]);
        let body = match all {
            true => Body::from(vec![b' '; MAX_DOCUMENT_BYTES]),
            false => Body::from_stream(stream::iter([Ok::<_, Infallible>("<")]).chain(stream::pending())),
        };
        Incoming::plain(&headers, body).unwrap()
    }

    /// With 16 slow documents one user kept all others from completing uploads.
    #[tokio::test(start_paused = true)]
    async fn slow_documents_of_one_user_do_not_stop_others() {
        let slow: Vec<_> =
            (0..20).map(|_| tokio::spawn(async { document(GREEDY, &mut incoming(false)).await })).collect();
        while DOCUMENTS.try_acquire(GREEDY, MOST / KIB).is_ok() {
            tokio::task::yield_now().await;
        }
        let begun = Instant::now();
        let document = document(ANN, &mut incoming(true)).await.unwrap();
        assert_eq!((document.bytes.len(), begun.elapsed()), (MAX_DOCUMENT_BYTES, Duration::ZERO));
        for slow in slow {
            assert!(slow.await.unwrap().is_err());
        }
    }
}
