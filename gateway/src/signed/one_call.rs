//! Most requests need one call to the cluster. What was signed goes along with it, because a call for a ticket would cost as
//! much again.
//!
//! Until that call is answered, nobody has proved whose request it is. So only few requests may do this at once, and only if
//! their body is short and comes at once. For all others the gateway asks for a ticket first.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::BytesMut;
use dfs_types::PrincipalId;
use dfs_types::limits::{KIB, MAX_INLINE_BYTES};
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use http::request::Parts;
use tokio::time::timeout;

use super::{Caller, admit, is_signed, proven, question};
use crate::Gateway;
use crate::fault::Fault;

/// The whole body must come within this time.
const AT_ONCE: Duration = Duration::from_millis(200);
/// A small object, with the frames of aws-chunked around it.
const MOST_BYTES: usize = MAX_INLINE_BYTES + 2 * KIB as usize;

/// As [`caller`](super::caller), for a request that needs one call to the cluster. After it, [`Caller::check`] says whether
/// the signature was good. The body is the same as before, and a part of it may be in memory.
///
/// # Errors
/// As [`caller`](super::caller).
pub async fn caller_of_one_call(
    gateway: &Gateway,
    head: &Parts,
    body: Body,
) -> Result<(Caller, Body), Fault> {
    let (request, signature) = question(gateway, head)?;
    let place = Arc::clone(&gateway.unproven).try_acquire_owned().ok();
    let (body, is_here) = if place.is_some() { at_once(&head.headers, body).await } else { (body, false) };
    let client = if is_here { gateway.client_for(head).acting_for_signer(&request) } else { None };
    let Some(client) = client else {
        // Others may have the place meanwhile.
        drop(place);
        return Ok((admit(gateway, head, request, signature).await?.0, body));
    };
    let user = if is_signed(&request) {
        None
    } else {
        transport::serve_for(&head.extensions, PrincipalId::EVERYONE);
        Some(PrincipalId::EVERYONE)
    };
    Ok((Caller { client, user, body: signature, _place: place }, body))
}

impl Caller {
    /// Call this when the request is done, and before its answer goes out. The cluster may have answered that the signature
    /// is not good.
    ///
    /// # Errors
    /// As [`caller`](super::caller).
    pub fn check(&self, head: &Parts) -> Result<(), Fault> {
        match self.client.admitted() {
            Some(answer) => proven(head, answer, self.user.is_none()).map(drop),
            // The signature was checked before, or there was no need to ask the cluster anything.
            None => Ok(()),
        }
    }
}

/// Reads a short body that comes at once. Says whether all of it is here. What has come stands at the beginning of the body
/// that this returns.
async fn at_once(headers: &HeaderMap, body: Body) -> (Body, bool) {
    if body.is_end_stream() {
        return (body, true);
    }
    let number = |name: &str| headers.get(name)?.to_str().ok()?.parse::<usize>().ok();
    // The SDKs of AWS do not say how long the frames are.
    let length = number("content-length").or_else(|| number("x-amz-decoded-content-length"));
    if length.is_none_or(|length| length > MOST_BYTES) {
        return (body, false);
    }
    // Copied together, because many small pieces take much more memory than what is in them.
    let (mut rest, mut came, mut failure) = (body.into_data_stream(), BytesMut::new(), None);
    let read = async {
        while let Some(part) = rest.next().await {
            match part {
                Ok(bytes) => came.extend_from_slice(&bytes),
                Err(error) => {
                    failure = Some(Err(error));
                    return true;
                }
            }
            if came.len() > MOST_BYTES {
                return false;
            }
        }
        true
    };
    let is_here = timeout(AT_ONCE, read).await.unwrap_or(false);
    let came = (!came.is_empty()).then(|| Ok(came.freeze()));
    (Body::from_stream(stream::iter(came.into_iter().chain(failure)).chain(rest)), is_here)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use bytes::Bytes;
    use http::{HeaderName, HeaderValue};
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Two pieces of this length, with a pause between them.
    fn body(length: usize, pause: Duration) -> Body {
        let pieces = stream::iter([Duration::ZERO, pause]).then(move |pause| async move {
            sleep(pause).await;
            Ok::<_, Infallible>(Bytes::from(vec![b'a'; length]))
        });
        Body::from_stream(pieces)
    }

    #[tokio::test(start_paused = true)]
    async fn only_short_bodies_that_come_at_once_are_waited_for() {
        const AWS: &str = "x-amz-decoded-content-length";
        for (name, announced, length, pause, is_here) in [
            ("content-length", 10, 5, Duration::ZERO, true),
            (AWS, 10, 9, Duration::ZERO, true),
            ("content-length", 10, 5, AT_ONCE / 2, true),
            ("content-length", 10, 5, 2 * AT_ONCE, false),
            ("content-length", 2 * MOST_BYTES, MOST_BYTES, Duration::ZERO, false),
            // It sends more than it says.
            (AWS, 10, MOST_BYTES, Duration::ZERO, false),
            ("host", 10, 5, Duration::ZERO, false),
        ] {
            let header = (HeaderName::from_static(name), HeaderValue::from(announced));
            let begun = Instant::now();
            let (body, found) = at_once(&HeaderMap::from_iter([header]), body(length, pause)).await;
            assert_eq!(found, is_here, "{name} {announced} {length} {pause:?}");
            assert!(begun.elapsed() < 2 * AT_ONCE);
            // Nothing is lost.
            assert_eq!(axum::body::to_bytes(body, usize::MAX).await.unwrap().len(), 2 * length);
        }
        assert!(at_once(&HeaderMap::new(), Body::empty()).await.1);
    }
}
