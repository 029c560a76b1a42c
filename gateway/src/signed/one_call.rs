//! Most requests need one call to the cluster. What was signed goes along with it, because a call for a ticket would cost as
//! much again.
//!
//! Until that call is answered, nobody has proved whose request it is. So only few requests may do this at once, and only if
//! their body is short and comes at once. A body of one short chunk counts as several requests, and is taken only on a
//! connection that has shown a good signature before. For all others the gateway asks for a ticket first.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::BytesMut;
use dfs_types::PrincipalId;
use dfs_types::limits::{KIB, MAX_INLINE_BYTES};
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use http::header::EXPECT;
use http::request::Parts;
use tokio::time::timeout;

use super::{Caller, admit, is_signed, proven, question};
use crate::Gateway;
use crate::fault::Fault;

/// The whole body must come within this time.
const AT_ONCE: Duration = Duration::from_millis(200);
/// A small object, with the frames of aws-chunked around it.
const MOST_BYTES: usize = MAX_INLINE_BYTES + 2 * KIB as usize;
/// The same on a connection of a known user.
const MOST_BYTES_OF_USER: usize = 258 * KIB as usize;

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
    let is_known = is_signed(&request) && transport::Caller::of(&head.extensions).user().is_some();
    let permits = permits_for(&head.headers, &body, is_known);
    let place =
        permits.and_then(|permits| Arc::clone(&gateway.unproven).try_acquire_many_owned(permits).ok());
    let (body, is_here) = match &place {
        Some(place) => at_once(body, place.num_permits() * MOST_BYTES).await,
        None => (body, false),
    };
    let client = if is_here { gateway.client_for(head).acting_for_signer(&request) } else { None };
    let Some(client) = client else {
        // Others may have the place meanwhile.
        drop(place);
        return Ok((Box::pin(admit(gateway, head, request, signature)).await?.0, body));
    };
    let user = if is_signed(&request) {
        None
    } else {
        transport::serve_for(&head.extensions, PrincipalId::EVERYONE);
        Some(PrincipalId::EVERYONE)
    };
    Ok((Caller { client, user, body: signature, slashes: Default::default(), _place: place }, body))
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

/// One for each [`MOST_BYTES`] of the body. None if it is too long, or nobody has said how long it is.
fn permits_for(headers: &HeaderMap, body: &Body, is_known: bool) -> Option<u32> {
    if body.is_end_stream() {
        return Some(1);
    }
    let number = |name: &str| headers.get(name)?.to_str().ok()?.parse::<usize>().ok();
    // The SDKs of AWS do not say how long the frames are.
    let length = number("content-length").or_else(|| number("x-amz-decoded-content-length"))?;
    // A caller who waits for `100 Continue` wants to be refused before it sends much.
    let most = if is_known && !headers.contains_key(EXPECT) { MOST_BYTES_OF_USER } else { MOST_BYTES };
    (length <= most).then(|| length.div_ceil(MOST_BYTES).max(1) as u32)
}

/// Reads a body of at most so many bytes that comes at once. Says whether all of it is here. What has come stands at the
/// beginning of the body that this returns.
async fn at_once(body: Body, most: usize) -> (Body, bool) {
    if body.is_end_stream() {
        return (body, true);
    }
    // Copied together, because many small pieces take much more memory than what is in them.
    let expected = body.size_hint().exact().map_or(most, |length| most.min(length as usize));
    let (mut rest, mut came, mut failure) =
        (body.into_data_stream(), BytesMut::with_capacity(expected), None);
    let read = async {
        while let Some(part) = rest.next().await {
            match part {
                Ok(bytes) => came.extend_from_slice(&bytes),
                Err(error) => {
                    failure = Some(Err(error));
                    return true;
                }
            }
            if came.len() > most {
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

    #[test]
    fn a_longer_body_needs_a_known_connection_and_more_permits() {
        const AWS: &str = "x-amz-decoded-content-length";
        const LENGTH: &str = "content-length";
        for (given, is_known, permits) in [
            (&[(LENGTH, 10)][..], false, Some(1)),
            (&[(AWS, 10), ("expect", 100)], false, Some(1)),
            (&[(LENGTH, 64 << 10)], false, None),
            (&[(LENGTH, 64 << 10)], true, Some(4)),
            (&[(LENGTH, 64 << 10), ("expect", 100)], true, None),
            (&[(LENGTH, MOST_BYTES_OF_USER + 1)], true, None),
            (&[("host", 10)], true, None),
        ] {
            let header = |(name, value): &(&'static str, usize)| {
                (HeaderName::from_static(name), HeaderValue::from(*value))
            };
            let headers = given.iter().map(header).collect();
            assert_eq!(permits_for(&headers, &body(5, Duration::ZERO), is_known), permits, "{given:?}");
        }
        assert_eq!(permits_for(&HeaderMap::new(), &Body::empty(), false), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn only_short_bodies_that_come_at_once_are_waited_for() {
        for (length, pause, is_here) in [
            (5, Duration::ZERO, true),
            (5, AT_ONCE / 2, true),
            (5, 2 * AT_ONCE, false),
            // It sends more than it says.
            (MOST_BYTES, Duration::ZERO, false),
        ] {
            let begun = Instant::now();
            let (body, found) = at_once(body(length, pause), MOST_BYTES).await;
            assert_eq!(found, is_here, "{length} {pause:?}");
            assert!(begun.elapsed() < 2 * AT_ONCE);
            // Nothing is lost.
            assert_eq!(axum::body::to_bytes(body, usize::MAX).await.unwrap().len(), 2 * length);
        }
        assert!(at_once(Body::empty(), MOST_BYTES).await.1);
    }
}
