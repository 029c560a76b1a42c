//! Headers that are kept with a file and given back with its content. They are user metadata whose names begin with a
//! colon, as in the `object_store` adapter, so a file shows the same whichever way it is read. If a user's own name begins
//! with a colon, it gets another one.

use std::collections::BTreeMap;

use dfs_proto::v1::FileInfo;
use http::{HeaderMap, HeaderValue};

use crate::canonical::text;
use crate::encoded_words;

/// Headers with user metadata begin with this.
pub const OWN: &str = "x-amz-meta-";
/// The name under which [`part_sizes`] is kept.
pub const PART_SIZES: &str = ":part-sizes";
/// The most that is kept of the sizes of parts, and of their checksums.
pub const MAX_PART_LIST_BYTES: usize = 1536;
/// The header that makes a file a redirect on its bucket's website.
pub const REDIRECT: &str = "x-amz-website-redirect-location";
const CONTENT_TYPE: &str = "content-type";
const UNKNOWN_TYPE: &str = "application/octet-stream";
const KEPT: &[&str] =
    &["cache-control", "content-disposition", "content-encoding", "content-language", "expires", REDIRECT];

/// The content type and the headers to keep.
pub fn keep(headers: &HeaderMap) -> (String, BTreeMap<String, String>) {
    let all = |name: &str| headers.get_all(name).iter().map(text).collect::<Vec<_>>().join(", ");
    let given = KEPT.iter().filter(|name| headers.contains_key(**name));
    let kept = given.map(|name| (format!(":{name}"), all(name)));
    (headers.get(CONTENT_TYPE).map(text).unwrap_or_default(), kept.collect())
}

/// The same with the user metadata of S3.
pub fn of_object(given: &HeaderMap) -> (String, BTreeMap<String, String>) {
    let (content_type, mut kept) = keep(given);
    if let Some(codings) = kept.remove(":content-encoding") {
        // This one only says how the body was sent.
        let real = codings.split(',').map(str::trim).filter(|coding| !["", "aws-chunked"].contains(coding));
        let real = real.collect::<Vec<_>>().join(", ");
        if !real.is_empty() {
            kept.insert(":content-encoding".to_owned(), real);
        }
    }
    for name in given.keys() {
        let Some(own) = name.as_str().strip_prefix(OWN).filter(|own| !own.is_empty()) else { continue };
        let values = given.get_all(name).iter().map(|value| encoded_words::decode(&text(value)));
        let value = values.collect::<Vec<_>>().join(",");
        kept.insert(self::own(own), value);
    }
    (content_type, kept)
}

/// The sizes of an object's parts as they are kept: `5242880*12,1048576`. Empty parts are left out.
pub fn part_sizes(sizes: &[u64]) -> String {
    let runs = sizes.chunk_by(|a, b| a == b).filter(|run| run[0] > 0).map(|run| match run {
        [one] => one.to_string(),
        more => format!("{}*{}", more[0], more.len()),
    });
    runs.collect::<Vec<_>>().join(",")
}

/// Puts the content type and the headers that were kept into an answer.
pub fn show(info: &FileInfo, headers: &mut HeaderMap) {
    if info.content_type.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(UNKNOWN_TYPE));
    } else if let Ok(value) = HeaderValue::from_bytes(info.content_type.as_bytes()) {
        headers.insert(CONTENT_TYPE, value);
    }
    for name in KEPT {
        if let Some(Ok(value)) = kept(info, name).map(|text| HeaderValue::from_bytes(text.as_bytes())) {
            headers.insert(*name, value);
        }
    }
}

/// Most files have no metadata or little, so a scan costs less than writing the name with its colon.
fn kept<'i>(info: &'i FileInfo, header: &str) -> Option<&'i str> {
    let found = info.user_metadata.iter().find(|(name, _)| name.strip_prefix(':') == Some(header));
    found.map(|(_, value)| value.as_str())
}

/// The value of [`REDIRECT`]. Only S3 checks it when it is written.
pub fn redirect(info: &FileInfo) -> Option<&str> {
    kept(info, REDIRECT)
}

/// The content type and all that was kept, by the names of their headers.
pub fn all(content_type: &str, user_metadata: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let header = |name: &str| match shown(name) {
        Some(own) => Some(format!("{OWN}{own}")),
        None => name.strip_prefix(':').filter(|name| KEPT.contains(name)).map(str::to_owned),
    };
    let kept = user_metadata.iter().filter_map(|(name, value)| Some((header(name)?, value.clone())));
    let content_type = if content_type.is_empty() { UNKNOWN_TYPE } else { content_type };
    kept.chain([(CONTENT_TYPE.to_owned(), content_type.to_owned())]).collect()
}

/// The name under which a user's own metadata is kept.
pub fn own(name: &str) -> String {
    if name.starts_with(':') { format!(":{name}") } else { name.to_owned() }
}

/// The opposite. None for what is not the user's own.
pub fn shown(name: &str) -> Option<&str> {
    match name.strip_prefix(':') {
        Some(rest) => rest.starts_with(':').then_some(rest),
        None => Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_is_shown() {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html"));
        headers.insert("cache-control", HeaderValue::from_static("no-cache"));
        headers.insert("x-other", HeaderValue::from_static("1"));
        let (content_type, kept) = keep(&headers);
        assert_eq!(kept, BTreeMap::from([(":cache-control".to_owned(), "no-cache".to_owned())]));
        let info = FileInfo { content_type, user_metadata: kept.into_iter().collect(), ..Default::default() };
        let mut answer = HeaderMap::new();
        show(&info, &mut answer);
        headers.remove("x-other");
        assert_eq!(answer, headers);
        for name in ["colour", ":cache-control", "::x"] {
            assert_eq!(shown(&own(name)), Some(name));
        }
        assert_eq!(shown(":cache-control"), None);
    }
}
