//! What the content of a file is, so that browsers show it: by its name, or by its first bytes.

use dfs_types::media_types::PLAIN;
pub use dfs_types::media_types::by_name;
use serde::de::IgnoredAny;

/// So many bytes are enough for [`by_content`].
pub const LOOKED_AT: u64 = 512;
/// Of a file of which nothing is known.
pub const UNKNOWN: &str = "application/octet-stream";

/// How content of these types begins, and from which byte on.
const BY_CONTENT: &[(usize, &[u8], &str)] = &[
    (0, b"\x89PNG\r\n\x1a\n", "image/png"),
    (0, b"\xff\xd8\xff", "image/jpeg"),
    (0, b"GIF8", "image/gif"),
    (8, b"WEBP", "image/webp"),
    (8, b"WAVE", "audio/wav"),
    (4, b"ftypavif", "image/avif"),
    (4, b"ftypqt", "video/quicktime"),
    (4, b"ftypM4A", "audio/mp4"),
    (4, b"ftyp", "video/mp4"),
    (0, b"\x1a\x45\xdf\xa3", "video/webm"),
    (0, b"OggS", "audio/ogg"),
    (0, b"fLaC", "audio/flac"),
    (0, b"ID3", "audio/mpeg"),
    (0, b"%PDF-", "application/pdf"),
    (0, b"glTF", "model/gltf-binary"),
    (0, b"\0asm", "application/wasm"),
    (0, b"PK\x03\x04", "application/zip"),
    (0, b"\x1f\x8b", "application/gzip"),
];

/// By the first bytes, of which there should be [`LOOKED_AT`] if the file has so many.
pub fn by_content(begin: &[u8]) -> &'static str {
    let known =
        BY_CONTENT.iter().find(|(at, mark, _)| begin.get(*at..).is_some_and(|rest| rest.starts_with(mark)));
    if let Some((_, _, kind)) = known {
        return kind;
    }
    let text = match std::str::from_utf8(begin) {
        Ok(text) => text,
        // The last character may go on behind these bytes.
        Err(error) if error.error_len().is_none() => {
            std::str::from_utf8(&begin[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => return UNKNOWN,
    };
    if text.chars().any(|c| c.is_control() && !c.is_whitespace()) {
        return UNKNOWN;
    }
    let text = text.trim_start_matches('\u{feff}').trim_start();
    let begins = |mark: &str| text.get(..mark.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(mark));
    if begins("<!doctype html") || begins("<html") {
        "text/html; charset=utf-8"
    } else if begins("<svg") || (begins("<?xml") && text.contains("<svg")) {
        "image/svg+xml"
    } else if text.starts_with(['{', '[']) && is_json(text, begin.len() as u64 >= LOOKED_AT) {
        "application/json"
    } else {
        PLAIN
    }
}

/// Whether a text is a JSON document, or the beginning of one. The metadata of many NFTs has nothing but a CID.
fn is_json(text: &str, is_cut: bool) -> bool {
    match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => true,
        Err(error) => is_cut && error.is_eof(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_bytes_tell_it_too() {
        let cut = "ä".repeat(300);
        let long = format!("[{{\"name\": \"{cut}");
        for (begin, want) in [
            (&b"\x89PNG\r\n\x1a\n\0\0"[..], "image/png"),
            (b"RIFF\x10\0\0\0WEBPVP8 ", "image/webp"),
            (b"\0\0\0\x20ftypisom", "video/mp4"),
            (b"", PLAIN),
            (b" {\"name\":\"\xc3\xa4\"}\n", "application/json"),
            (&long.as_bytes()[..512], "application/json"),
            (b"[{\"name\": \"", PLAIN),
            (b"[main]\nname = a", PLAIN),
            // The first half of a character is at the end.
            (&cut.as_bytes()[..511], PLAIN),
            (b"\n <!DOCTYPE html><p>", "text/html; charset=utf-8"),
            (b"<?xml version=\"1.0\"?>\n<svg xmlns=", "image/svg+xml"),
            (b"\xff\xfe\0", UNKNOWN),
            (b"text\0", UNKNOWN),
        ] {
            assert_eq!(by_content(begin), want, "{begin:?}");
        }
    }
}
