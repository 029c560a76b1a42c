//! Reads the first message of a call before its handler sees the call. That message holds the grant, so until it is there
//! the caller is a stranger, and strangers must neither fill the memory nor keep others out.
//!
//! Callers send this message in one piece, and then it costs nothing to wait for it. Only messages that come in several
//! pieces have to be kept, and those share a fixed number of places. If strangers take all of these places, a caller whose
//! message comes whole does not notice.
//!
//! A call takes memory while it waits, even if nothing has come. Strangers have few connections, but a user can have
//! thousands. So the calls on the connections of users share a room until their first message is there.

use std::time::Duration;

use admission::ConcurrencyLimiter;
use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::Request;
use bytes::{Buf as _, BufMut as _, BytesMut};
use dfs_types::limits::{BODY_DEADLINE_MS, KIB};
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use futures::StreamExt as _;
use transport::BodyLimits;

use crate::peers::within;

/// The first message of a put or get, which holds its grant.
pub(crate) const MAX_FIRST_MESSAGE_BYTES: usize = 16 * KIB as usize;
/// First messages that have come in part, at one chunk server. Almost all come whole.
const MAX_PARTIAL_FIRST_MESSAGES: usize = 1024;
/// The head of a call to a chunk server, without its path.
const MAX_CALL_HEADERS_BYTES: usize = 4 * KIB as usize;

/// gRPC puts this before each message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// A cheap handle; clones share the places.
#[derive(Clone)]
pub(super) struct FirstMessages {
    partial: ConcurrencyLimiter,
    waiting: BodyLimits,
}

impl Default for FirstMessages {
    fn default() -> Self {
        let refusal = "too many calls begin at the same time: retry later";
        Self {
            partial: ConcurrencyLimiter::new(MAX_PARTIAL_FIRST_MESSAGES, refusal),
            waiting: BodyLimits::default(),
        }
    }
}

impl FirstMessages {
    /// Waits for the first message, and gives the request with it and, if the call sends `more`, with all that follows.
    /// `user`: to whom the connection belongs.
    ///
    /// # Errors
    /// `invalid_argument` if the message or the head is too long, `timeout` if it does not come, `overloaded` if it comes in
    /// pieces and there is no place for them, or if too many calls of this user wait.
    pub async fn read(
        &self,
        request: Request,
        more: bool,
        user: Option<PrincipalId>,
    ) -> Result<Request, DfsError> {
        let headers: usize =
            request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        if headers > MAX_CALL_HEADERS_BYTES {
            return Err(too_long("the headers", headers, MAX_CALL_HEADERS_BYTES));
        }
        let _room = user.map(|user| self.waiting.hold(&request, Some(user))).transpose()?;
        let (head, body) = request.into_parts();
        let mut body = body.into_data_stream();
        let limit = Duration::from_millis(BODY_DEADLINE_MS);
        let mut first = within(limit, "the first message", self.first(&mut body)).await?;
        let body = if more {
            Body::from_stream(futures::stream::iter([Ok(first)]).chain(body))
        } else {
            if let Some(length) = length(&first)? {
                first.truncate(length);
            }
            Body::from(first)
        };
        Ok(Request::from_parts(head, body))
    }

    /// The first message whole, with its prefix and with what came in the same piece. Less if the body ends before.
    async fn first(&self, body: &mut BodyDataStream) -> Result<Bytes, DfsError> {
        let Some(piece) = next(body).await? else { return Ok(Bytes::new()) };
        if is_whole(&piece)? {
            return Ok(piece);
        }
        let _permit = self.partial.try_acquire()?;
        // Copied, because a piece of a few bytes may hold on to the whole buffer that it was received in.
        let mut message = BytesMut::from(&piece[..]);
        drop(piece);
        while !is_whole(&message)? {
            let Some(piece) = next(body).await? else { break };
            message.put(piece);
        }
        Ok(message.freeze())
    }
}

async fn next(body: &mut BodyDataStream) -> Result<Option<Bytes>, DfsError> {
    let broken = |error| DfsError::new(ErrorCode::Unavailable, format!("the call ended early: {error}"));
    body.next().await.transpose().map_err(broken)
}

fn is_whole(bytes: &[u8]) -> Result<bool, DfsError> {
    Ok(length(bytes)?.is_some_and(|length| bytes.len() >= length))
}

/// The length of the message that begins here, prefix included, once that is known.
fn length(bytes: &[u8]) -> Result<Option<usize>, DfsError> {
    let Some(mut prefix) = bytes.get(1..PREFIX_BYTES) else { return Ok(None) };
    let length = prefix.get_u32() as usize;
    if length > MAX_FIRST_MESSAGE_BYTES {
        return Err(too_long("the fields before its data", length, MAX_FIRST_MESSAGE_BYTES));
    }
    Ok(Some(PREFIX_BYTES + length))
}

fn too_long(what: &str, bytes: usize, most: usize) -> DfsError {
    let message = format!("{what} of this call take {bytes} bytes, at most {most} are allowed");
    DfsError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream::{iter, pending};

    const GRANT: &[u8] = b"\0\0\0\0\x05grant";

    /// A call that sends these pieces and then nothing more, although the caller stays connected.
    fn call(pieces: &[&'static [u8]]) -> Request {
        let pieces: Vec<_> =
            pieces.iter().map(|piece| Ok::<_, std::io::Error>(Bytes::from_static(piece))).collect();
        Request::new(Body::from_stream(iter(pieces).chain(pending())))
    }

    async fn code(messages: &FirstMessages, request: Request) -> Option<ErrorCode> {
        messages.read(request, false, None).await.err().map(|error| error.code)
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_in_one_piece_needs_no_place() {
        let messages = FirstMessages { partial: ConcurrencyLimiter::new(1, "busy"), ..Default::default() };
        let stalled = tokio::spawn({
            let messages = messages.clone();
            async move { code(&messages, call(&[&GRANT[..7]])).await }
        });
        while messages.partial.available() == 1 {
            tokio::task::yield_now().await;
        }
        assert_eq!(code(&messages, call(&[&GRANT[..9], &GRANT[9..]])).await, Some(ErrorCode::Overloaded));
        let request = messages.read(call(&[GRANT]), false, None).await.unwrap();
        assert_eq!(axum::body::to_bytes(request.into_body(), 100).await.unwrap(), GRANT);
        assert_eq!(stalled.await.unwrap(), Some(ErrorCode::Timeout));
        assert_eq!(code(&messages, call(&[&GRANT[..2], &GRANT[2..9], &GRANT[9..]])).await, None);
    }

    /// A call that had sent nothing needed no place, so one user could keep a quarter of a million of them waiting.
    #[tokio::test(start_paused = true)]
    async fn calls_that_send_nothing_count_for_the_user_of_their_connection() {
        let waiting = BodyLimits::with_room(5 * dfs_types::limits::REQUEST_BYTES);
        let messages = FirstMessages { waiting, ..Default::default() };
        let calls = [(1, call(&[])), (1, call(&[])), (1, call(&[])), (2, call(&[GRANT]))];
        let reads = calls.map(|(user, request)| messages.read(request, false, Some(PrincipalId([user; 16]))));
        let answers = futures::future::join_all(reads).await;
        let codes: Vec<_> = answers.into_iter().map(|answer| answer.err().map(|error| error.code)).collect();
        assert_eq!(
            codes,
            [Some(ErrorCode::Timeout), Some(ErrorCode::Timeout), Some(ErrorCode::Overloaded), None]
        );
    }

    #[tokio::test]
    async fn what_follows_the_message_is_for_puts_alone() {
        let messages = FirstMessages::default();
        for (more, expected) in [(false, GRANT.to_vec()), (true, [GRANT, b"bytes"].concat())] {
            for at in 1..expected.len().min(GRANT.len()) {
                let all = [GRANT, b"bytes"].concat();
                let pieces = [&all[..at], &all[at..]].map(|piece| Ok::<_, std::io::Error>(piece.to_vec()));
                let request = Request::new(Body::from_stream(iter(pieces)));
                let body = messages.read(request, more, None).await.unwrap().into_body();
                assert_eq!(axum::body::to_bytes(body, 100).await.unwrap(), expected);
            }
        }
    }

    #[tokio::test]
    async fn nothing_long_is_waited_for() {
        let messages = FirstMessages::default();
        assert_eq!(code(&messages, call(&[b"\0\0\x01\0\0"])).await, Some(ErrorCode::InvalidArgument));
        let mut request = call(&[GRANT]);
        request.headers_mut().insert("x", "y".repeat(MAX_CALL_HEADERS_BYTES).parse().unwrap());
        assert_eq!(code(&messages, request).await, Some(ErrorCode::InvalidArgument));
    }
}
