//! Input as people type and save it. All programs read sizes, durations and text files through these functions, so that
//! what one of them accepts, all do.

use std::borrow::Cow;

const BOM: &[u8] = "\u{feff}".as_bytes();

/// A size in bytes: `4096`, `64K`, `10 GiB`, `10gb`, `1.5T`. Every unit is a power of 1,024, with or without the `i`.
///
/// # Errors
/// A sentence that says how to write it.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    refuse_comma(text)?;
    let spaced = text.replace(char::is_whitespace, " ");
    parse_size::Config::new().with_binary().parse_size(spaced).map_err(|error| match error {
        parse_size::Error::PosOverflow => "that is too large".to_owned(),
        _ => "write a size such as 4096, 64K, 10 GiB or 1.5T".to_owned(),
    })
}

/// A duration in milliseconds: `90s`, `1h30m`, `24 hours`, `1w`, `7y`. A number alone counts seconds, and a year has
/// 365.25 days.
///
/// # Errors
/// A sentence that says how to write it.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let text = text.trim();
    refuse_comma(text)?;
    if text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M could be minutes or months: write m or months".to_owned());
    }
    let unit = if is_bare_number(text) { "s" } else { "" };
    let too_long = || "that is too long".to_owned();
    match humantime::parse_duration(&format!("{}{unit}", text.to_lowercase())) {
        Ok(duration) => u64::try_from(duration.as_millis()).map_err(|_| too_long()),
        Err(humantime::DurationError::NumberOverflow) => Err(too_long()),
        Err(_) => Err("write a duration such as 90s, 1h30m, 24 hours, 7d, 1w or 1y".to_owned()),
    }
}

/// Whether this is digits without a unit.
pub fn is_bare_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `1,500` is one and a half in some countries, and a thousand times that in others.
fn refuse_comma(text: &str) -> Result<(), String> {
    if text.contains(',') {
        return Err(
            "a comma is ambiguous: write a fraction as 1.5, and thousands without a separator".to_owned()
        );
    }
    Ok(())
}

/// A text file as UTF-8 without byte order marks. Editors of Windows begin a file with one, or save it as UTF-16, and
/// `cat` leaves them at the start of later lines. Any other content is returned as it is.
pub fn plain_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    if let Some(text) = from_utf16(bytes) {
        return Cow::Owned(text.into_bytes());
    }
    let lines = || bytes.split_inclusive(|byte| *byte == b'\n');
    if !lines().any(|line| line.starts_with(BOM)) {
        return Cow::Borrowed(bytes);
    }
    Cow::Owned(lines().map(|line| line.strip_prefix(BOM).unwrap_or(line)).collect::<Vec<_>>().concat())
}

fn from_utf16(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.as_chunks::<2>() else { return None };
    let (mark, units) = units.split_first()?;
    let unit = match mark {
        [0xff, 0xfe] => u16::from_le_bytes,
        [0xfe, 0xff] => u16::from_be_bytes,
        _ => return None,
    };
    char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("5 B", 5),
            ("64k", 64 << 10),
            ("4.00 MiB", 4 << 20),
            (" 10 GiB ", 10 << 30),
            ("10\u{a0}GiB", 10 << 30),
            ("10gb", 10 << 30),
            ("10GB", 10 << 30),
            ("10Gi", 10 << 30),
            ("1.5T", 3 << 39),
            ("2 PiB", 2 << 50),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text:?}");
        }
        for (text, why) in [
            ("1,5G", "comma"),
            ("99999999999T", "too large"),
            ("", "such as"),
            ("G", "such as"),
            ("-1", "such as"),
        ] {
            assert!(parse_size(text).unwrap_err().contains(why), "{text:?}");
        }
    }

    #[test]
    fn durations() {
        const HOUR: u64 = 3_600_000;
        for (text, ms) in [
            ("0", 0),
            ("365", 365_000),
            ("500ms", 500),
            ("90m", HOUR * 3 / 2),
            ("1h30m", HOUR * 3 / 2),
            ("1.5h", HOUR * 3 / 2),
            ("2h05m", 2 * HOUR + 300_000),
            ("24 hours", 24 * HOUR),
            ("1 Day", 24 * HOUR),
            ("0 seconds", 0),
            ("1w", 168 * HOUR),
            ("7y", 7 * 8766 * HOUR),
        ] {
            assert_eq!(parse_duration_ms(text), Ok(ms), "{text:?}");
        }
        for (text, why) in [
            ("1,5h", "comma"),
            ("30M", "months"),
            ("9999999999999999999", "too long"),
            ("99999999999999y", "too long"),
            ("h", "such as"),
            ("", "such as"),
            ("-1d", "such as"),
        ] {
            assert!(parse_duration_ms(text).unwrap_err().contains(why), "{text:?}");
        }
    }

    #[test]
    fn text_files() {
        let utf16 =
            |unit: fn(u16) -> [u8; 2]| "\u{feff}kü\r\n".encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        for saved in
            ["kü\r\n".into(), "\u{feff}kü\r\n".into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            assert_eq!(plain_text(&saved), "kü\r\n".as_bytes(), "{saved:?}");
        }
        assert_eq!(plain_text("\u{feff}a\n\u{feff}b\u{feff}".as_bytes()), "a\nb\u{feff}".as_bytes());
        for other in [&b""[..], b"\xff\xfe\x00", b"\xff\xfe\x00\xd8", b"\x08\x01"] {
            assert_eq!(plain_text(other), other);
        }
    }
}
