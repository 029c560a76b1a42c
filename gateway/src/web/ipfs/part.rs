//! Which bytes a request gets of a file or a block. Nothing that a CID stands for ever changes, so an ETag is all that has to be
//! compared.

use std::ops::Range;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dfs_client::DfsError;
use futures::{Stream, StreamExt as _};
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, ETAG, IF_NONE_MATCH, IF_RANGE,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use crate::content::ranges::ByteRange;
use crate::telemetry;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Part {
    All(u64),
    Slice {
        range: Range<u64>,
        size: u64,
    },
    /// The caller has it already.
    Nothing,
    /// It is not so long.
    OutOfRange(u64),
}

/// Whether the caller has an answer with this ETag already.
fn is_known(headers: &HeaderMap, etag: &str) -> bool {
    let text = |value: &HeaderValue| value.to_str().unwrap_or_default().to_owned();
    let is_same = |tag: &str| tag == "*" || tag.trim_start_matches("W/") == etag.trim_start_matches("W/");
    headers.get_all(IF_NONE_MATCH).iter().map(text).any(|tags| tags.split(',').any(|tag| is_same(tag.trim())))
}

/// The answer, if the caller has it already.
pub fn unchanged(headers: &HeaderMap, etag: &str) -> Option<Response> {
    is_known(headers, etag).then(|| {
        let mut answer = Response::new(Body::empty());
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
        put(answer.headers_mut(), ETAG, etag);
        answer
    })
}

impl Part {
    /// `size`: of all of it.
    pub fn of(headers: &HeaderMap, etag: &str, size: u64) -> Self {
        if is_known(headers, etag) {
            return Self::Nothing;
        }
        let is_same = headers.get(IF_RANGE).is_none_or(|known| known.as_bytes() == etag.as_bytes());
        // Some programs always say `bytes=0-`, also for what is empty.
        match ByteRange::first_of(headers).filter(|_| is_same && size > 0).map(|range| range.within(size)) {
            None => Self::All(size),
            Some(Some((offset, length))) => Self::Slice { range: offset..offset + length, size },
            Some(None) => Self::OutOfRange(size),
        }
    }

    /// The bytes to send.
    pub fn range(&self) -> Range<u64> {
        match self {
            Self::All(size) => 0..*size,
            Self::Slice { range, .. } => range.clone(),
            Self::Nothing | Self::OutOfRange(_) => 0..0,
        }
    }

    /// The answer with these bytes.
    pub fn respond(&self, etag: &str, body: Body) -> Response {
        let mut answer = Response::new(body);
        let range = self.range();
        let (status, of_what) = match self {
            Self::All(_) => (StatusCode::OK, None),
            Self::Slice { size, .. } => {
                let of_what = format!("bytes {}-{}/{size}", range.start, range.end - 1);
                (StatusCode::PARTIAL_CONTENT, Some(of_what))
            }
            Self::Nothing => (StatusCode::NOT_MODIFIED, None),
            Self::OutOfRange(size) => (StatusCode::RANGE_NOT_SATISFIABLE, Some(format!("bytes */{size}"))),
        };
        *answer.status_mut() = status;
        let shown = answer.headers_mut();
        put(shown, ETAG, etag);
        put(shown, ACCEPT_RANGES, "bytes");
        if let Some(of_what) = of_what {
            put(shown, CONTENT_RANGE, &of_what);
        }
        if matches!(self, Self::OutOfRange(_)) {
            put(shown, CACHE_CONTROL, "no-store");
        }
        if status.is_success() {
            shown.insert(CONTENT_LENGTH, (range.end - range.start).into());
        }
        answer
    }
}

/// Adds a header, unless its value has characters that no header can have.
pub fn put(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}

/// Content on its way out. If it ends too early, the connection is cut. Strangers could cause that as often as they like, so
/// it is in the log only at the level `debug`.
pub fn sent(content: impl Stream<Item = Result<Bytes, DfsError>> + Send + 'static) -> Body {
    Body::from_stream(content.inspect(|part| match part {
        Ok(bytes) => telemetry::went_out(bytes.len() as u64),
        Err(error) => {
            tracing::debug!(code = %error.code, error = %error.message, "published content ends in the middle");
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_count_before_ranges() {
        const TAG: &str = "\"bafy\"";
        let all = Part::All(100);
        for (given, want) in [
            (vec![], all.clone()),
            (vec![(IF_NONE_MATCH, "\"a\", W/\"bafy\"")], Part::Nothing),
            (vec![(IF_NONE_MATCH, "*")], Part::Nothing),
            (vec![(IF_NONE_MATCH, "\"bafy.raw\"")], all.clone()),
            (vec![(http::header::RANGE, "bytes=6-16")], Part::Slice { range: 6..17, size: 100 }),
            (
                vec![(http::header::RANGE, "bytes=-3"), (IF_RANGE, TAG)],
                Part::Slice { range: 97..100, size: 100 },
            ),
            (vec![(http::header::RANGE, "bytes=-3"), (IF_RANGE, "\"a\"")], all),
            (vec![(http::header::RANGE, "bytes=100-")], Part::OutOfRange(100)),
            (vec![(http::header::RANGE, "bytes=6-16,0-4")], Part::Slice { range: 6..17, size: 100 }),
        ] {
            let headers: HeaderMap =
                given.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect();
            assert_eq!(Part::of(&headers, TAG, 100), want, "{given:?}");
        }
        let headers = HeaderMap::from_iter([(http::header::RANGE, HeaderValue::from_static("bytes=0-"))]);
        assert_eq!(Part::of(&headers, TAG, 0), Part::All(0));
        let answer = Part::Slice { range: 6..17, size: 100 }.respond(TAG, Body::empty());
        assert_eq!(answer.status(), 206);
        assert_eq!(answer.headers()[CONTENT_RANGE], "bytes 6-16/100");
        assert_eq!(answer.headers()[CONTENT_LENGTH], "11");
        let answer = Part::OutOfRange(100).respond(TAG, Body::empty());
        assert_eq!(answer.status(), 416);
        assert_eq!(answer.headers()[CONTENT_RANGE], "bytes */100");
    }
}
