//! A file as an object, and an object as the planner sees a copy.
//!
//! The object's metadata has a stamp: `ORIGIN:VERSION SIZE TIME TAGS ATTRIBUTES CONTENT`. The first part is the marker, and the
//! others describe the source's file, because servers differ in what they keep of ETags, times and headers.

use std::collections::BTreeMap;

use dfs_client::attributes::NAMES;
use dfs_client::v1::FileInfo;
use dfs_types::ids::{from_hex, hex};
use dfs_types::percent;
use s3_protocol::encoded_words;
use s3_protocol::stored_headers::{self, OWN};
use tool_kit::{CliError, Exit};

use crate::mirror::marker::MARKER;
use crate::s3_remote::S3Response;

/// The name of the stamp in the user metadata.
pub(super) const STAMP: &str = "dfs-mirror";
/// Entries in the metadata of what [`read`] returns.
const ETAG: &str = ":etag";
const TAGS: &str = ":tags";
const ATTRIBUTES: &str = ":attributes";
/// In the stamp, in place of the digest of tags that the server did not take.
const REFUSED: &str = "refused";
pub(in crate::mirror) const TAGS_REFUSED: &str = "tags_refused";

pub(super) fn has_dot_name(key: &str) -> bool {
    key.split('/').any(|name| name == "." || name == "..")
}

/// Servers and proxies may tidy the path of a request. The object would then land under another key, or in another bucket.
pub(super) fn check_key(key: &str) -> Result<(), CliError> {
    if has_dot_name(key) || key.starts_with('/') || key.contains("//") {
        return Err(CliError::failed(
            "its key has a name that is empty, . or .., which S3 servers may take for another key: rename it",
        ));
    }
    Ok(())
}

/// The headers of `PutObject` for this file. `content` is the id of its content. `tags_hidden`: its tags were taken off.
pub(super) fn headers(file: &FileInfo, marker: &str, content: &[u8]) -> Vec<(String, String)> {
    let metadata: BTreeMap<_, _> = file.user_metadata.clone().into_iter().collect();
    let mut headers = stored_headers::all(&file.content_type, &metadata);
    for (_, value) in headers.iter_mut().filter(|(name, _)| name.starts_with(OWN)) {
        *value = encoded_words::encode(value);
    }
    let name = format!("{OWN}{STAMP}");
    headers.retain(|other, _| !other.eq_ignore_ascii_case(&name));
    headers.insert(name, stamp(file, marker, content));
    if !file.tags.is_empty() {
        headers.insert("x-amz-tagging".to_owned(), tagging(file));
    }
    headers.into_iter().collect()
}

pub(super) fn stamp(file: &FileInfo, marker: &str, content: &[u8]) -> String {
    let (size, time, content) = (file.size, file.updated_unix_ms, hex(content));
    let tags = if file.tags_hidden { REFUSED.to_owned() } else { digest(&tagging(file)) };
    let attributes = attributes_digest(file);
    format!("{marker} {size} {time} {tags} {attributes} {content}").trim_end().to_owned()
}

pub(super) fn read(path: &str, response: &S3Response) -> FileInfo {
    let size = response.header("content-length").and_then(|text| text.parse().ok());
    let stamp = response.header(&format!("{OWN}{STAMP}")).unwrap_or_default();
    let mut copy = of_stamp(stamp, size).unwrap_or_default();
    path.clone_into(&mut copy.path);
    copy.user_metadata.insert(ETAG.to_owned(), response.header("etag").unwrap_or_default().to_owned());
    copy.user_metadata.insert(STAMP.to_owned(), stamp.to_owned());
    copy
}

/// None also if the object has another size than the stamp says: a program has edited it, and has kept the metadata.
fn of_stamp(stamp: &str, real_size: Option<u64>) -> Option<FileInfo> {
    let parts: Vec<&str> = stamp.split(' ').collect();
    let [marker, size, time, tags, attributes, content @ ..] = &parts[..] else { return None };
    let size = size.parse().ok().filter(|size| real_size.is_none_or(|real| real == *size))?;
    let content = content.first().copied().unwrap_or_default();
    let content = from_hex::<16>(content).map(Vec::from).or_else(|| from_hex::<32>(content).map(Vec::from));
    let entries = [(MARKER, marker), (TAGS, tags), (ATTRIBUTES, attributes)];
    Some(FileInfo {
        size,
        updated_unix_ms: time.parse().ok()?,
        content_hash: content.unwrap_or_default().into(),
        user_metadata: entries
            .into_iter()
            .map(|(name, value)| (name.to_owned(), (*value).to_owned()))
            .collect(),
        ..FileInfo::default()
    })
}

pub(super) fn entry<'c>(copy: &'c FileInfo, name: &str) -> &'c str {
    copy.user_metadata.get(name).map_or("", String::as_str)
}

/// As the server has written it. Empty if it sends none.
pub(super) fn etag(copy: &FileInfo) -> &str {
    entry(copy, ETAG)
}

pub(super) fn tags_differ(file: &FileInfo, copy: &FileInfo) -> bool {
    entry(copy, TAGS) != digest(&tagging(file))
}

pub(in crate::mirror) fn labels_differ(file: &FileInfo, copy: &FileInfo) -> bool {
    tags_differ(file, copy) || entry(copy, ATTRIBUTES) != attributes_digest(file)
}

/// The same, except for tags that the server has refused.
pub(in crate::mirror) fn accepted_labels_differ(file: &FileInfo, copy: &FileInfo) -> bool {
    (tags_differ(file, copy) && entry(copy, TAGS) != REFUSED)
        || entry(copy, ATTRIBUTES) != attributes_digest(file)
}

/// R2 refuses `x-amz-tagging` with 501, and B2 with 400. A 403 may be a policy about these tags, which must hold.
pub(in crate::mirror) fn may_refuse_tags(file: &FileInfo, error: &CliError) -> bool {
    !file.tags.is_empty() && error.code == "s3" && error.exit == Exit::Failed
}

pub(in crate::mirror) fn tags_refused(file: &FileInfo) -> CliError {
    let message = format!(
        "its content has arrived, but the S3 server refuses its tags ({}). --allow-lost-tags accepts copies without them",
        tagging(file)
    );
    CliError { code: TAGS_REFUSED, ..CliError::failed(message) }
}

fn tagging(file: &FileInfo) -> String {
    let sorted: BTreeMap<_, _> = file.tags.iter().collect();
    let pairs = sorted
        .into_iter()
        .map(|(name, value)| format!("{}={}", percent::encode(name, true), percent::encode(value, true)));
    pairs.collect::<Vec<_>>().join("&")
}

fn attributes_digest(file: &FileInfo) -> String {
    digest(&NAMES.map(|name| percent::encode(entry(file, name), true)).join("&"))
}

fn digest(text: &str) -> String {
    hex(&blake3::hash(text.as_bytes()).as_bytes()[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_reads_back_and_notices_tags_attributes_and_edits() {
        let file = FileInfo { size: 3, updated_unix_ms: 9, ..FileInfo::default() };
        for content in [&[][..], &[7; 16], &[7; 32]] {
            let copy = of_stamp(&stamp(&file, "ab:5", content), Some(3)).unwrap();
            assert_eq!(
                (entry(&copy, MARKER), copy.updated_unix_ms, &copy.content_hash[..]),
                ("ab:5", 9, content)
            );
            assert!(!labels_differ(&file, &copy));
            let pair = || [("mode".to_owned(), "100755".to_owned())];
            assert!(labels_differ(&FileInfo { tags: pair().into(), ..file.clone() }, &copy));
            assert!(labels_differ(&FileInfo { user_metadata: pair().into(), ..file.clone() }, &copy));
        }
        assert_eq!(of_stamp(&stamp(&file, "ab:5", &[]), Some(4)), None);
        assert_eq!(of_stamp("ab:5", Some(3)), None);
    }

    #[test]
    fn keys_that_a_server_may_tidy_are_refused() {
        for key in ["../other/a", "a/./b", "a/..", "/a", "a//b"] {
            assert!(check_key(key).is_err(), "{key}");
        }
        assert!(["a/", "...", ".a/b.", " "].into_iter().all(|key| check_key(key).is_ok()));
    }
}
