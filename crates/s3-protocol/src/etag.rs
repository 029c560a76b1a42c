//! ETags: each names the content of a version. Caches and S3 clients compare them.

use std::fmt::Write as _;

use dfs_proto::v1::{EntityTag, FileInfo};
use dfs_types::ids::from_hex;

use crate::hex;

/// As in headers and lists, with its quotes.
pub fn quoted(tag: &EntityTag) -> String {
    // The exact length, so that a header takes the text as it is.
    let suffix = tag.parts.checked_ilog10().map_or(0, |log| log as usize + 2);
    let mut text = String::with_capacity(2 * tag.digest.len() + suffix + 2);
    text.push('"');
    push_unquoted(&mut text, tag);
    text.push('"');
    text
}

/// Appends what stands between the quotes: hex digits, and perhaps a dash and the number of parts.
pub fn push_unquoted(text: &mut String, tag: &EntityTag) {
    text.extend(hex::digits(&tag.digest).map(char::from));
    if tag.parts != 0 {
        write!(text, "-{}", tag.parts).expect("invariant: a String takes all text");
    }
}

/// The ETag of a version. Files that did not come through a gateway have none of their own, and get one that follows from
/// their id and version. It has the form of a multipart upload, so nobody takes it for an MD5 hash.
pub fn of(info: &FileInfo) -> EntityTag {
    info.etag.clone().unwrap_or_else(|| derived(&info.file_id, info.version))
}

/// That of a version without one of its own.
pub fn derived(file_id: &[u8], version: u64) -> EntityTag {
    let mut digest = Vec::with_capacity(16);
    digest.extend(version.to_be_bytes());
    digest.extend(file_id.iter().rev().take(8));
    EntityTag { digest: digest.into(), parts: 1 }
}

/// An ETag as a caller writes it, with or without quotes.
pub fn read(text: &str) -> Option<EntityTag> {
    let text = text.trim();
    let text = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    let (digest, parts) = match text.split_once('-') {
        Some((digest, parts)) => (digest, parts.parse().ok().filter(|parts| *parts > 0)?),
        None => (text, 0),
    };
    Some(EntityTag { digest: from_hex::<16>(digest)?.to_vec().into(), parts })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etags_read_back() {
        for parts in [0, 1, 10_000] {
            let tag = EntityTag { digest: vec![0xab; 16].into(), parts };
            assert_eq!(read(&quoted(&tag)), Some(tag.clone()));
            assert_eq!(read(quoted(&tag).trim_matches('"')), Some(tag));
        }
        for bad in
            ["", "*", "\"\"", "abc", &format!("{}-0", "ab".repeat(16)), &format!("{}-x", "ab".repeat(16))]
        {
            assert_eq!(read(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_file_without_one_gets_one_for_each_version() {
        let info = |version| FileInfo { file_id: vec![7; 16].into(), version, ..Default::default() };
        assert_eq!((of(&info(1)).digest.len(), of(&info(1)).parts), (16, 1));
        assert_ne!(of(&info(1)), of(&info(2)));
    }
}
