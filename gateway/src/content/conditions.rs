//! Conditions of requests, such as `if-match` (RFC 9110, section 13). S3 and plain HTTP have the same ones.

use dfs_client::v1::FileInfo;
use dfs_client::{Client, DfsError, ErrorCode};
use http::HeaderMap;

use crate::fault::Fault;
use crate::{dates, etag, signed};

/// The header with the date after which the file must not have changed.
pub const UNCHANGED: &str = "if-unmodified-since";

/// What a read is to answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Content,
    /// 304: the caller has this version already.
    NotModified,
    /// 412
    Failed,
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

/// All ETags of a header. It can stand there more than once, and its list has all of them. No value is left out because nobody
/// can read it: a write would have no condition then.
fn tags(headers: &HeaderMap, name: &str) -> Option<String> {
    let values: Vec<String> = headers.get_all(name).iter().map(signed::text).collect();
    let any = values.iter().find(|value| value.trim() == "*").cloned();
    any.or_else(|| (!values.is_empty()).then(|| values.join(",")))
}

/// Whether a list of ETags, or `*`, has the one of this version.
pub fn names(list: &str, info: &FileInfo) -> bool {
    let own = etag::of(info);
    let is_own = |tag: &str| etag::read(tag.trim().trim_start_matches("W/")).is_some_and(|tag| tag == own);
    list.trim() == "*" || list.split(',').any(is_own)
}

/// Whether this version is newer than the date in a header. None: there is no such date.
fn changed_after(headers: &HeaderMap, name: &str, info: &FileInfo) -> Option<bool> {
    let date = text(headers, name).and_then(dates::read_http)?;
    // Dates in headers have whole seconds.
    Some(info.last_modified_ms() / 1000 > date / 1000)
}

/// Whether this is the version that the caller expects, by its ETag or else by a date.
fn is_expected(headers: &HeaderMap, info: &FileInfo) -> bool {
    match tags(headers, "if-match") {
        Some(list) => names(&list, info),
        None => changed_after(headers, UNCHANGED, info) != Some(true),
    }
}

/// For a read of this version. ETags count before dates.
pub fn for_read(headers: &HeaderMap, info: &FileInfo) -> Verdict {
    if !is_expected(headers, info) {
        return Verdict::Failed;
    }
    let known = match tags(headers, "if-none-match") {
        Some(list) => names(&list, info),
        None => changed_after(headers, "if-modified-since", info) == Some(false),
    };
    if known { Verdict::NotModified } else { Verdict::Content }
}

/// Whether a part of the file is an answer to a request with a range. The header `if-range` names the version of which the
/// caller has the other parts. If that is not this one, the caller needs the whole file.
pub fn allow_part(headers: &HeaderMap, info: &FileInfo) -> bool {
    match text(headers, "if-range") {
        None => true,
        Some(tag) if tag.starts_with('"') => etag::read(tag) == Some(etag::of(info)),
        Some(date) => {
            dates::read_http(date).is_some_and(|date| date / 1000 == info.last_modified_ms() / 1000)
        }
    }
}

/// The header to which a 412 is due. `reads`: then `If-None-Match` gives 304 instead.
pub fn failed(headers: &HeaderMap, reads: bool) -> Option<&'static str> {
    const ALL: [&str; 6] = [
        "If-Match",
        "If-Unmodified-Since",
        "If-None-Match",
        "If-Modified-Since",
        "x-amz-if-match-last-modified-time",
        "x-amz-if-match-size",
    ];
    ALL[..if reads { 2 } else { ALL.len() }].iter().copied().find(|name| headers.contains_key(*name))
}

/// Whether [`for_read`] or [`allow_part`] have anything to look at.
pub fn has_any(headers: &HeaderMap) -> bool {
    const ALL: [&str; 5] = ["if-match", "if-none-match", "if-modified-since", UNCHANGED, "if-range"];
    ALL.iter().any(|name| headers.contains_key(*name))
}

/// For a write: the version that it may replace, 0 if there must be none. None: there is no condition. The commit checks it
/// again.
///
/// # Errors
/// `version_mismatch` if the condition does not hold already.
pub async fn for_write(client: &Client, path: &str, headers: &HeaderMap) -> Result<Option<u64>, Fault> {
    let (wanted, unwanted) = (tags(headers, "if-match"), tags(headers, "if-none-match"));
    if wanted.is_none() && unwanted.is_none() && !headers.contains_key(UNCHANGED) {
        return Ok(None);
    }
    // A read ignores such a date. A write would replace what the caller wants to keep.
    if headers.contains_key(UNCHANGED) && text(headers, UNCHANGED).and_then(dates::read_http).is_none() {
        return Err(Fault::malformed(format!("{UNCHANGED} must be a time such as {:?}", dates::http(0))));
    }
    let wants_free_name = wanted.is_none() && unwanted.as_deref().is_some_and(|list| list.trim() == "*");
    let current = match client.stat(path).await {
        // A delete marker has a version too, but conditions are only about versions with content.
        Ok(info) => (!info.deleted).then_some(info),
        Err(error) if error.code == ErrorCode::NotFound => None,
        // To write only if the name is free needs no right to read. The write says whether it is allowed.
        Err(error)
            if wants_free_name
                && matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::BucketNotFound) =>
        {
            None
        }
        Err(error) => return Err(error.into()),
    };
    let holds = match &current {
        Some(info) => is_expected(headers, info) && !unwanted.is_some_and(|list| names(&list, info)),
        None => wanted.is_none(),
    };
    if holds {
        return Ok(Some(current.map_or(0, |info| info.version)));
    }
    let message = "the file is not the one that the condition of this request names";
    Err(DfsError::new(ErrorCode::VersionMismatch, message).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn etags_count_before_dates() {
        let info = FileInfo {
            file_id: vec![7; 16].into(),
            version: 7,
            updated_unix_ms: 1_767_323_045_678,
            ..Default::default()
        };
        let (own, other) = (etag::quoted(&etag::of(&info)), format!("\"{}\"", "ab".repeat(16)));
        let (same, earlier) = (dates::http(1_767_323_045_000), dates::http(1_767_323_044_000));
        let verdict = |given: &[(&'static str, &str)]| {
            let header = |&(name, value): &(&'static str, &str)| {
                (http::HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
            };
            for_read(&given.iter().map(header).collect(), &info)
        };
        let both = format!("{other}, W/{own}");
        for (given, want) in [
            (vec![], Verdict::Content),
            (vec![("if-match", own.as_str())], Verdict::Content),
            (vec![("if-match", "*")], Verdict::Content),
            (vec![("if-match", other.as_str())], Verdict::Failed),
            (vec![("if-match", other.as_str()), ("if-match", own.as_str())], Verdict::Content),
            (vec![("if-match", "\"ü\"")], Verdict::Failed),
            (vec![("if-match", own.as_str()), ("if-unmodified-since", earlier.as_str())], Verdict::Content),
            (vec![("if-unmodified-since", earlier.as_str())], Verdict::Failed),
            (vec![("if-unmodified-since", same.as_str())], Verdict::Content),
            (vec![("if-none-match", both.as_str())], Verdict::NotModified),
            (vec![("if-none-match", other.as_str()), ("if-none-match", "*")], Verdict::NotModified),
            (vec![("if-none-match", other.as_str()), ("if-modified-since", same.as_str())], Verdict::Content),
            (vec![("if-modified-since", same.as_str())], Verdict::NotModified),
            (vec![("if-modified-since", earlier.as_str())], Verdict::Content),
            (vec![("if-modified-since", "yesterday")], Verdict::Content),
        ] {
            assert_eq!(verdict(&given), want, "{given:?}");
        }
        let allows = |value: &str| {
            allow_part(&HeaderMap::from_iter([(http::header::IF_RANGE, value.parse().unwrap())]), &info)
        };
        assert!(allows(&own) && allows(&same));
        for another in [other, earlier, format!("W/{own}"), "yesterday".to_owned()] {
            assert!(!allows(&another), "{another}");
        }
    }
}
