//! A response of an S3 server, whose body is read as it arrives.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::S3Error;

/// How long a server may send nothing.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Its connection returns to the pool once the body is read to its end.
pub struct S3Response {
    pub headers: HeaderMap,
    pub(super) request: String,
    pub(super) body: Incoming,
}

impl S3Response {
    /// None also if the value is not UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// The next piece of the body, or None at its end. A body that ends early is an error.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, S3Error> {
        loop {
            let frame = tokio::time::timeout(IDLE_TIMEOUT, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| S3Error::timed_out(&self.request))? else { return Ok(None) };
            if let Ok(piece) = frame.map_err(|error| S3Error::connection(&self.request, &error))?.into_data()
            {
                return Ok(Some(piece));
            }
        }
    }

    /// The whole body, or an error if it has more than `limit` bytes.
    pub async fn bytes(mut self, limit: usize) -> Result<Bytes, S3Error> {
        let announced = self.header("content-length").and_then(|text| text.parse().ok()).unwrap_or(0);
        let mut body = BytesMut::with_capacity(limit.min(announced));
        while let Some(piece) = self.next_piece().await? {
            if body.len() + piece.len() > limit {
                return Err(S3Error::permanent(&self.request, format!("the response exceeds {limit} bytes")));
            }
            body.extend_from_slice(&piece);
        }
        Ok(body.freeze())
    }
}
