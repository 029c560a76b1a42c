//! The attributes of a file as entries of its user metadata, in the form that rclone gives them: `mtime` in decimal seconds,
//! `mode` in octal, `uid` and `gid` in decimal. Clients and the leader share it.

pub const MTIME: &str = "mtime";
pub const MODE: &str = "mode";
pub const UID: &str = "uid";
pub const GID: &str = "gid";
/// The entries that can change in place.
pub const NAMES: [&str; 4] = [MODE, UID, GID, MTIME];
pub const REGULAR_FILE: u32 = 0o100_000;
pub const DIRECTORY: u32 = 0o040_000;
/// The content of such a file is the link's target.
pub const SYMLINK: u32 = 0o120_000;
const FILE_TYPE: u32 = 0o170_000;
const NANOS: i128 = 1_000_000_000;

impl crate::v1::Edit {
    /// The mark of a write that inherits only the tags by which a policy hides the file that it derives from.
    pub fn protected() -> Self {
        Self { only_protection: true, ..Self::default() }
    }
}

/// Whether this entry of the metadata still holds when the content changes. Names with one colon are stored headers, or the
/// gateway's notes on parts, checksums and keys. Other tools keep a hash of the content.
pub fn outlives_content(name: &str) -> bool {
    const HEADERS: [&str; 5] =
        ["cache-control", "content-disposition", "content-encoding", "content-language", "expires"];
    const HASHES: [&str; 7] = ["md5", "sha1", "sha256", "sha512", "crc32", "checksum", "s3cmd-attrs"];
    match name.strip_prefix(':') {
        Some(header) => header.starts_with(':') || HEADERS.contains(&header),
        None => !HASHES.iter().any(|hash| name.to_ascii_lowercase().contains(hash)),
    }
}

pub fn format_time(unix_ns: i128) -> String {
    let (sign, ns) = (if unix_ns < 0 { "-" } else { "" }, unix_ns.abs());
    format!("{sign}{}.{:09}", ns / NANOS, ns % NANOS)
}

/// In nanoseconds since 1970.
pub fn parse_time(text: &str) -> Option<i128> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ns = i128::from(format!("{fraction:0<9.9}").parse::<u32>().ok()?);
    Some(i128::from(seconds.parse::<i64>().ok()?) * NANOS + if text.starts_with('-') { -ns } else { ns })
}

/// s3fs writes it in decimal. Read as octal, that is not of this `kind`.
pub fn parse_mode(text: &str, kind: u32) -> Option<u32> {
    let is_of_kind = |mode: &u32| mode & FILE_TYPE == kind;
    let octal = u32::from_str_radix(text, 8).ok();
    let decimal = text.parse::<u32>().ok().filter(is_of_kind);
    octal
        .filter(is_of_kind)
        .or(decimal)
        .or(octal.filter(|mode| mode & FILE_TYPE == 0))
        .map(|mode| mode & 0o7777)
}

/// A bare `644` parses as any type, and is no link.
pub fn is_symlink(mode: &str) -> bool {
    parse_mode(mode, SYMLINK).is_some() && parse_mode(mode, REGULAR_FILE).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_drops_only_what_describes_the_old_content() {
        assert!(["author", ":cache-control", "::own"].into_iter().all(outlives_content));
        assert!(![":part-sizes", "md5chksum", "s3cmd-attrs"].into_iter().any(outlives_content));
    }
}
