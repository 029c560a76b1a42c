//! Values as people read them.

use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use dfs_types::ids::hex;
pub use dfs_types::input::{parse_duration_ms, parse_size};

/// `2026-11-21T10:20:30Z`; a dash for 0.
pub fn time(unix_ms: u64) -> String {
    if unix_ms == 0 { "-".to_owned() } else { rfc_3339(unix_ms, SecondsFormat::Secs) }
}

/// `2026-11-21T10:20:30.123Z`.
pub fn exact_time(unix_ms: u64) -> String {
    rfc_3339(unix_ms, SecondsFormat::Millis)
}

fn rfc_3339(unix_ms: u64, seconds: SecondsFormat) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(seconds, true)
}

/// A duration that somebody has set, so it is never rounded: `2 weeks`, `1 day 12 hours`.
pub fn exact_duration(ms: u64) -> String {
    const UNITS: [(u64, &str); 5] =
        [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second"), (1, "ms")];
    let rounded = indicatif::HumanDuration(Duration::from_millis(ms)).to_string();
    if parse_duration_ms(&rounded) == Ok(ms) {
        return rounded;
    }
    let calendar = [(31_557_600_000, "year"), (2_630_016_000, "month")];
    let (mut rest, mut parts) = (ms, Vec::new());
    for (unit_ms, name) in
        calendar.into_iter().filter(|(unit_ms, _)| ms.is_multiple_of(*unit_ms)).chain(UNITS)
    {
        match rest / unit_ms {
            0 => {}
            count => parts.push(format!("{count} {name}{}", if count > 1 && unit_ms > 1 { "s" } else { "" })),
        }
        rest %= unit_ms;
    }
    parts.join(" ")
}

/// A 16-byte id as a UUID; any other length as hex.
pub fn id(bytes: &[u8]) -> String {
    match uuid::Uuid::from_slice(bytes) {
        Ok(id) => id.hyphenated().to_string(),
        Err(_) => hex(bytes),
    }
}

/// `4.00 MiB`.
pub fn size(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}

/// `37%`; a dash if `whole` is 0.
pub fn percent(part: u64, whole: u64) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.0}%", part as f64 / whole as f64 * 100.0) }
}

/// `123.4 MB/s`, decimal as disks and networks are sold.
pub fn rate(bytes: u64, time: Duration) -> String {
    format!("{:.1} MB/s", megabytes_per_second(bytes, time))
}

pub fn megabytes_per_second(bytes: u64, time: Duration) -> f64 {
    bytes as f64 / 1e6 / time.as_secs_f64().max(1e-9)
}

/// A name that is safe to print, with escapes such as `\n` and `\u{202e}`. Control characters could move the cursor or
/// forge a line, and bidirectional controls make `gpj.exe` read as `exe.jpg`.
pub fn printable(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for letter in name.chars() {
        let is_invisible = matches!(
            letter,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}'
        );
        match letter.is_control() || is_invisible {
            true => text.extend(letter.escape_default()),
            false => text.push(letter),
        }
    }
    text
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
    fn names_cannot_steer_a_terminal() {
        assert_eq!(printable("a\nb\u{1b}[2J\u{202e}gpj.exe"), r"a\nb\u{1b}[2J\u{202e}gpj.exe");
        assert_eq!(printable("نامه\u{200c}ها 👩\u{200d}💻"), "نامه\u{200c}ها 👩\u{200d}💻");
        assert_eq!(printable("Grüße \\ 'שלום'"), "Grüße \\ 'שלום'");
    }

    #[test]
    fn a_duration_is_shown_as_it_was_set() {
        for text in
            ["0 seconds", "1 second 500 ms", "1 day 12 hours", "2 weeks", "30 days", "6 months", "1 year"]
        {
            assert_eq!(exact_duration(parse_duration_ms(text).unwrap()), text);
        }
    }

    #[test]
    fn printed_sizes_can_be_typed() {
        for bytes in [0, 5, 1 << 10, 3 << 19, 10 << 30, 1 << 40, 1 << 50] {
            assert_eq!(parse_size(&size(bytes)), Ok(bytes));
        }
    }
}
