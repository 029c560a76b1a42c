//! Values as people read them.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use dfs_types::ids::hex;

/// `2026-11-21T10:20:30Z`; a dash for 0.
pub(crate) fn time(unix_ms: u64) -> String {
    if unix_ms == 0 {
        return "-".to_owned();
    }
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// A 16-byte id as a UUID; any other length as hex.
pub(crate) fn id(bytes: &[u8]) -> String {
    match uuid::Uuid::from_slice(bytes) {
        Ok(id) => id.hyphenated().to_string(),
        Err(_) => hex(bytes),
    }
}

/// `4.00 MiB`.
pub(crate) fn size(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}

/// `37%`; a dash if `whole` is 0.
pub(crate) fn percent(part: u64, whole: u64) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.0}%", part as f64 / whole as f64 * 100.0) }
}

/// `123.4 MB/s`, decimal as disks and networks are sold.
pub(crate) fn rate(bytes: u64, time: Duration) -> String {
    format!("{:.1} MB/s", megabytes_per_second(bytes, time))
}

pub(crate) fn megabytes_per_second(bytes: u64, time: Duration) -> f64 {
    bytes as f64 / 1e6 / time.as_secs_f64().max(1e-9)
}

/// `24h`, `7d`, `90m`, `30s`, `500ms`, or a count of seconds; in milliseconds.
pub(crate) fn parse_keep(text: &str) -> Result<u64, String> {
    let split = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let factor = match unit {
        "" | "s" => 1000,
        "ms" => 1,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err("write a number with ms, s, m, h or d, such as 24h".to_owned()),
    };
    let number: u64 = number.parse().map_err(|_| "write a number with a unit, such as 24h".to_owned())?;
    number.checked_mul(factor).ok_or_else(|| "that is too long".to_owned())
}

/// A byte count with an optional K, M, G or T (powers of 1,024).
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let trimmed = text.trim_end_matches("iB").trim_end_matches('B');
    let (number, factor) = match trimmed.as_bytes().last() {
        Some(b'K' | b'k') => (&trimmed[..trimmed.len() - 1], 1 << 10),
        Some(b'M' | b'm') => (&trimmed[..trimmed.len() - 1], 1 << 20),
        Some(b'G' | b'g') => (&trimmed[..trimmed.len() - 1], 1 << 30),
        Some(b'T' | b't') => (&trimmed[..trimmed.len() - 1], 1u64 << 40),
        _ => (trimmed, 1),
    };
    let number: u64 = number.parse().map_err(|_| "write a size such as 4096, 64K, 256M or 1G".to_owned())?;
    number.checked_mul(factor).ok_or_else(|| "that is too large".to_owned())
}

/// A name that is safe to print: control characters in it could move the cursor of a terminal.
pub(crate) fn printable(name: &str) -> String {
    name.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        assert_eq!(time(1), "1970-01-01T00:00:00Z");
        assert_eq!(time(951_782_400_000), "2000-02-29T00:00:00Z");
        assert_eq!(time(1_795_256_430_123), "2026-11-21T10:20:30Z");
    }

    #[test]
    fn lengths_of_time_and_bytes() {
        assert_eq!(parse_keep("24h"), Ok(86_400_000));
        assert_eq!(parse_keep("0"), Ok(0));
        assert!(parse_keep("1w").is_err() && parse_keep("h").is_err());
        assert_eq!(parse_size("64K"), Ok(65_536));
        assert_eq!(parse_size("1GiB"), Ok(1 << 30));
        assert!(parse_size("x").is_err() && parse_size("99999999999T").is_err());
    }
}
