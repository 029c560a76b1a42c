//! Input as people type and save it. All programs read sizes, counts, durations and text files through these functions,
//! so that what one of them accepts, all do.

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

/// A rate in bytes per second: a size with or without `/s`, such as `500K` or `10 MiB/s`. Or bits, whose units are powers of
/// 1,000: `100Mbit`, `100 Mbps`. `0` and `off` give 0, which is no limit.
///
/// # Errors
/// A sentence that says how to write it, also for a unit that could be bits or bytes, and below 1 KiB/s.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    refuse_comma(text)?;
    let (text, lower) = (text.trim(), text.trim().to_ascii_lowercase());
    if ["off", "none", "unlimited"].contains(&lower.as_str()) {
        return Ok(0);
    }
    let per = ["/s", "/sec", "ps"].into_iter().find(|per| lower.ends_with(per)).unwrap_or_default();
    let (size, per) = text.split_at(text.len() - per.len());
    let (size, lower) = (size.trim_end(), size.trim_end().to_ascii_lowercase());
    let bits = lower.strip_suffix("bits").or_else(|| lower.strip_suffix("bit"));
    let bits = bits.or_else(|| size.strip_suffix('b').filter(|_| per == "ps"));
    let is_unclear = per == "PS" || (size.ends_with('b') && (!per.is_empty() || size != lower));
    let rate = match bits {
        Some(bits) => parse_count(bits).map(|bits| bits.div_ceil(8)),
        None if is_unclear => return Err("that could be bits or bytes: write 10MiB/s or 10Mbit".to_owned()),
        None => parse_size(size),
    };
    match rate.map_err(|_| "write a rate such as 500K, 10MiB/s or 100Mbit, or off")? {
        // A fraction of a byte must not turn the limit off.
        0 if !size.contains(|c| ('1'..='9').contains(&c)) => Ok(0),
        0..1024 => Err("it must be at least 1K, and a number without a unit counts bytes".to_owned()),
        rate => Ok(rate),
    }
}

/// A number of things: `10000`, `10,000`, `10 000`, `10k`, `1.5M`, `2 million`, `1e6`. Every unit is a power of 1,000.
///
/// # Errors
/// A sentence that says how to write it.
pub fn parse_count(text: &str) -> Result<u64, String> {
    let how = || "write a whole number such as 500, 10000, 10k or 1.5M".to_owned();
    let text = text.trim().to_lowercase();
    let text = text.strip_prefix('+').unwrap_or(&text);
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let zeros: u8 = match unit {
        "" => 0,
        "k" | "thousand" => 3,
        "m" | "million" => 6,
        "g" | "billion" => 9,
        _ => unit.strip_prefix('e').and_then(|exponent| exponent.parse().ok()).ok_or_else(how)?,
    };
    if zeros > 0 {
        refuse_comma(number)?;
    }
    let (whole, fraction) = number.trim_end().split_once('.').unwrap_or((number.trim_end(), ""));
    let groups: Vec<&str> = whole.split(|c: char| c.is_whitespace() || ",_'".contains(c)).collect();
    let is_grouped = is_bare_number(groups[0]) && groups[1..].iter().all(|group| group.len() == 3);
    // This also refuses `10.000`, which is ten or ten thousand.
    let padding = usize::from(zeros).checked_sub(fraction.len()).ok_or_else(how)?;
    let digits = format!("{}{fraction}{}", groups.concat(), "0".repeat(padding));
    if !is_grouped || !is_bare_number(&digits) {
        return Err(how());
    }
    digits.parse().map_err(|_| "that is too large".to_owned())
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
        return Err("M could be minutes or months: write min or months".to_owned());
    }
    let unit = if is_bare_number(text) { "s" } else { "" };
    let too_long = || "that is too long".to_owned();
    let text = text.to_lowercase();
    let text =
        text.strip_suffix("mo").map_or_else(|| format!("{text}{unit}"), |count| format!("{count}months"));
    match humantime::parse_duration(&text) {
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
/// `cat` leaves them at the start of later lines. A line that ends with CR alone gets LF instead. Any other content is
/// returned as it is.
pub fn plain_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut text = as_utf8(bytes);
    if std::str::from_utf8(&text).is_ok() {
        for at in 0..text.len() {
            if text[at] == b'\r' && text.get(at + 1) != Some(&b'\n') {
                text.to_mut()[at] = b'\n';
            }
        }
    }
    let lines = || text.split_inclusive(|byte| *byte == b'\n');
    if !lines().any(|line| line.starts_with(BOM)) {
        return text;
    }
    Cow::Owned(lines().map(|line| line.strip_prefix(BOM).unwrap_or(line)).collect::<Vec<_>>().concat())
}

/// Converts a file that begins with the byte order mark of UTF-16, and changes nothing else. It is for formats in which a CR
/// can be content.
pub fn as_utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    from_utf16(bytes).map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()))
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
    fn rates() {
        for text in ["10M", "10m", "10MB", "10mb", "10MiB/s", " 10 MB/s ", "10MBps"] {
            assert_eq!(parse_rate(text), Ok(10 << 20), "{text:?}");
        }
        for text in ["100Mbit", "100 Mbit/s", "100MBit/s", "100mbits", "100Mbps", "100mbps", "0.1Gbit"] {
            assert_eq!(parse_rate(text), Ok(12_500_000), "{text:?}");
        }
        assert_eq!(["1.5m", "1k/sec", "4096"].map(parse_rate), [Ok(3 << 19), Ok(1024), Ok(4096)]);
        assert_eq!(["0", "OFF", "0M"].map(parse_rate), [Ok(0), Ok(0), Ok(0)]);
        for (texts, why) in [
            (&["10Mb", "10Mb/s", "10mb/s", "10MBPS"][..], "bits or bytes"),
            (&["500", "1bit", "0.0001K"][..], "at least"),
            (&["1,5M"][..], "comma"),
            (&["", "/s", "bit", "fast", "-1", "10M/h", "é/s", "99999999999T"][..], "such as"),
        ] {
            for text in texts {
                assert!(parse_rate(text).unwrap_err().contains(why), "{text:?}");
            }
        }
    }

    #[test]
    fn counts() {
        for text in ["10000", "+10000", " 10k ", "10 K", "10,000", "10_000", "10\u{202f}000", "0.01M", "1e4"]
        {
            assert_eq!(parse_count(text), Ok(10_000), "{text:?}");
        }
        assert_eq!(["0", "1.5 million", "2G"].map(parse_count), [Ok(0), Ok(1_500_000), Ok(2_000_000_000)]);
        for text in ["", "k", "-1", "1.5", "10.000", "1,5", "1,500k", "1 2", "1.0005k", "10KiB", "7d", "1e20"]
        {
            assert!(parse_count(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_cr_alone_ends_a_line() {
        assert_eq!(plain_text("a\r\u{feff}b\r\nc\nd\r".as_bytes()), &b"a\nb\r\nc\nd\n"[..]);
        assert_eq!(plain_text(b"\xff\xfea\0\r\0b\0"), &b"a\nb"[..]);
        assert_eq!(plain_text(b"\x80\r\x01"), &b"\x80\r\x01"[..]);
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
            ("1mo", 2_630_016_000),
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
