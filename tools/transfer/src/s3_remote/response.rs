//! A response of an S3 server, whose body is read as it arrives.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use http_client::Incoming;

use super::S3Error;
use super::limiter::Permit;
use super::resume::Remainder;

/// How long a server may send nothing.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_ERROR_BYTES: usize = 64 << 10;

/// Its connection returns to the pool once the body is read to its end.
pub struct S3Response {
    pub headers: HeaderMap,
    pub status: StatusCode,
    pub(super) request: String,
    pub(super) body: Incoming,
    pub(super) permit: Option<Permit>,
    /// None if the body cannot be resumed.
    pub(super) remainder: Option<Box<Remainder>>,
}

impl S3Response {
    /// None also if the value is not UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    pub(super) fn length(&self) -> Option<u64> {
        self.header("content-length")?.parse().ok()
    }

    /// The next piece of the body, or None at its end. An object that breaks off or stalls is resumed where it stopped. If
    /// that is impossible, a body that ends early is an error.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, S3Error> {
        loop {
            let received = self.receive().await;
            let Some(remainder) = &mut self.remainder else { return received };
            let error = match received {
                Ok(Some(piece)) => {
                    remainder.arrived(piece.len());
                    return Ok(Some(piece));
                }
                _ if remainder.is_empty() => return Ok(None),
                Ok(None) => S3Error::transient(&self.request, "the response ended early"),
                Err(error) => error,
            };
            self.permit = None;
            let message = error.message.clone();
            // Boxed, so that the futures of callers do not carry a whole request.
            let rest = Box::pin(remainder.fetch(error)).await?;
            match rest {
                Some(rest) => self.body = rest.body,
                None => {
                    self.remainder = None;
                    return Err(S3Error::transient(&self.request, message));
                }
            }
        }
    }

    /// The whole body, or an error if it has more than `limit` bytes.
    pub async fn bytes(mut self, limit: usize) -> Result<Bytes, S3Error> {
        self.collect(limit).await
    }

    pub(super) async fn collect(&mut self, limit: usize) -> Result<Bytes, S3Error> {
        let announced = self.length().and_then(|length| usize::try_from(length).ok()).unwrap_or(0);
        let mut body = BytesMut::with_capacity(limit.min(announced));
        while let Some(piece) = self.next_piece().await? {
            if body.len() + piece.len() > limit {
                return Err(S3Error::permanent(&self.request, format!("the response exceeds {limit} bytes")));
            }
            body.extend_from_slice(&piece);
        }
        Ok(body.freeze())
    }

    /// The error that this response stands for. If its document breaks off, the request is worth a retry: without the code, a
    /// missing bucket would pass for a missing object.
    pub(super) async fn refusal(&mut self) -> S3Error {
        let mut document = Vec::new();
        while document.len() < MAX_ERROR_BYTES {
            match self.receive().await {
                Ok(Some(piece)) => document.extend_from_slice(&piece),
                Ok(None) => break,
                Err(error) => return error,
            }
        }
        S3Error::refusal(&self.request, self.status, &document)
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, S3Error> {
        loop {
            let frame = tokio::time::timeout(IDLE_TIMEOUT, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| S3Error::timed_out(&self.request))? else { return Ok(None) };
            if let Ok(piece) = frame.map_err(|error| S3Error::connection(&self.request, &error))?.into_data()
            {
                return Ok(Some(piece));
            }
        }
    }
}
