//! A file as the count of losses sees it: digests of its path, its name, its series and its content.

use serde::{Deserialize, Serialize};

/// So many hex digits and hyphens in a row are an id, such as a hash or a UUID.
const MIN_ID_CHARS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::mirror) struct Entry {
    pub path: u64,
    /// Without the folder.
    name: u64,
    /// Equal for paths that differ only in numbers and ids.
    pub series: u64,
    /// None: its writer gave neither an ETag nor a hash.
    pub content: Option<u64>,
    pub size: u64,
    /// At the source.
    pub version: u64,
    pub written_ms: u64,
}

impl Entry {
    pub fn new(path: &str, content_id: &[u8], size: u64, version: u64, written_ms: u64) -> Self {
        Self {
            path: digest(path),
            name: digest(path.rsplit('/').next().unwrap_or_default()),
            series: digest(series(path)),
            content: (!content_id.is_empty()).then(|| digest(content_id)),
            size,
            version,
            written_ms,
        }
    }

    /// Whether a move to `new` changes only the folder or a number, which leaves the file recognizable.
    pub fn is_named_like(&self, new: &Self) -> bool {
        self.name == new.name || self.series == new.series
    }
}

pub(in crate::mirror) fn digest(bytes: impl AsRef<[u8]>) -> u64 {
    let mut first = [0; 8];
    blake3::Hasher::new().update(bytes.as_ref()).finalize_xof().fill(&mut first);
    u64::from_le_bytes(first)
}

/// The path with a zero for each number and id.
fn series(path: &str) -> Vec<u8> {
    let is_of_id = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b'-';
    let mut series = Vec::with_capacity(path.len());
    for run in path.as_bytes().chunk_by(|a, b| is_of_id(a) && is_of_id(b)) {
        match run.len() >= MIN_ID_CHARS {
            true => series.push(b'0'),
            false => series.extend(run.iter().map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte })),
        }
    }
    series.dedup_by(|a, b| (*a, *b) == (b'0', b'0'));
    series
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_differs_only_in_numbers_and_ids() {
        for (a, b, is_one) in [
            ("/b/app.log.9", "/b/app.log.10", true),
            ("/b/2026/12/db-31.sql", "/b/2027/01/db-01.sql", true),
            ("/b/wal/0000000100000000000000FF", "/b/wal/000000010000000100000000", true),
            ("/b/t/0e8f7c1a-55aa-4c0d-9b1e-7d2f3a4b5c6d", "/b/t/f1d2c3b4-0a9e-4f77-8c21-aa00bb11cc22", true),
            ("/b/ü1.jpg", "/b/ü1.jpg.locked", false),
            ("/b/ü1.jpg", "/b/ü1.jpg.1", false),
            ("/b/ü1.jpg", "/b/locked/ü1.jpg", false),
            ("/b/1.jpg", "/b/0e8f7c1a55aa4c0d", false),
        ] {
            assert_eq!(series(a) == series(b), is_one, "{a} {b}");
        }
    }
}
