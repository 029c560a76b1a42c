//! Which bytes of a file a request wants (RFC 9110, section 14).

use http::HeaderMap;
use http::header::{CONTENT_RANGE, RANGE};

use crate::fault::Fault;

/// One range of bytes, from the header `range`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ByteRange {
    /// From this byte to that one, or to the end of the file.
    From(u64, Option<u64>),
    /// So many bytes at the end of the file.
    Last(u64),
}

impl ByteRange {
    /// None if nothing was asked for, or something that we do not understand, such as several ranges. The caller gets the
    /// whole file then, as from S3.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        Self::read(text(headers)?)
    }

    /// The same, but of several ranges the first one counts. Programs of IPFS expect that.
    pub fn first_of(headers: &HeaderMap) -> Option<Self> {
        Self::read(text(headers)?.split(',').next()?)
    }

    fn read(text: &str) -> Option<Self> {
        let (unit, range) = text.split_once('=')?;
        let (first, last) = range.trim().split_once('-')?;
        if !unit.trim().eq_ignore_ascii_case("bytes") {
            return None;
        }
        match (first.trim(), last.trim()) {
            ("", last) => Some(Self::Last(number(last)?)),
            (first, "") => Some(Self::From(number(first)?, None)),
            (first, last) => {
                let (first, last) = (number(first)?, number(last)?);
                (first <= last).then_some(Self::From(first, Some(last)))
            }
        }
    }

    /// Offset and length in a file of this size. None if the file has none of these bytes.
    pub fn within(self, size: u64) -> Option<(u64, u64)> {
        let (first, length) = match self {
            Self::From(first, last) => {
                let end = last.map_or(size, |last| last.saturating_add(1).min(size));
                (first, end.saturating_sub(first))
            }
            Self::Last(count) => (size.saturating_sub(count), count.min(size)),
        };
        (length > 0).then_some((first, length))
    }
}

/// Refuses a body that says that it is only a part of its file, as when curl continues an upload. That part would replace the
/// whole file. `length` is that of the body.
///
/// # Errors
/// [`Fault::Malformed`].
pub fn check_whole(headers: &HeaderMap, length: Option<u64>) -> Result<(), Fault> {
    let whole = || length.and_then(|length| Some(format!("bytes 0-{}/{length}", length.checked_sub(1)?)));
    if headers.get_all(CONTENT_RANGE).iter().all(|range| whole().is_some_and(|whole| *range == whole)) {
        return Ok(());
    }
    Err(Fault::malformed("an upload cannot be continued with content-range: send the whole file"))
}

fn text(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(RANGE).iter();
    let (Some(value), None) = (values.next(), values.next()) else { return None };
    value.to_str().ok()
}

/// A number that is too large for us is larger than any file.
fn number(text: &str) -> Option<u64> {
    let all = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    all.then(|| text.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_names_bytes_of_the_file_or_the_whole_file_is_meant() {
        let huge = "99999999999999999999999";
        let (far, behind) = (format!("Bytes = 5 - {huge}"), format!("bytes={huge}-"));
        for (text, size, want) in [
            ("bytes=0-0", 10, Some(Some((0, 1)))),
            ("bytes=2-5", 10, Some(Some((2, 4)))),
            ("bytes=2-", 10, Some(Some((2, 8)))),
            ("bytes=9-9", 10, Some(Some((9, 1)))),
            ("bytes=5-100", 10, Some(Some((5, 5)))),
            (far.as_str(), 10, Some(Some((5, 5)))),
            ("bytes=-3", 10, Some(Some((7, 3)))),
            ("bytes=-30", 10, Some(Some((0, 10)))),
            ("bytes=10-", 10, Some(None)),
            ("bytes=10-20", 10, Some(None)),
            (behind.as_str(), 10, Some(None)),
            ("bytes=-0", 10, Some(None)),
            ("bytes=0-", 0, Some(None)),
            ("bytes=-5", 0, Some(None)),
            ("bytes=5-2", 10, None),
            ("bytes=0-1,4-5", 10, None),
            ("bytes=", 10, None),
            ("bytes=-", 10, None),
            ("bytes=+1-2", 10, None),
            ("bytes=a-b", 10, None),
            ("lines=0-1", 10, None),
            ("0-1", 10, None),
        ] {
            let headers = HeaderMap::from_iter([(RANGE, text.parse().unwrap())]);
            assert_eq!(ByteRange::of(&headers).map(|range| range.within(size)), want, "{text} of {size}");
        }
        assert_eq!(ByteRange::of(&HeaderMap::new()), None);
    }
}
