//! Times as HTTP and S3 write them. Numbers are milliseconds since 1970, and earlier times are not read.

use std::ops::Range;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, Timelike as _};

const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// The end of the year 9999. None of these formats has room for a later time.
const LATEST_MS: u64 = 253_402_300_799_999;

fn at(unix_ms: u64) -> NaiveDateTime {
    DateTime::from_timestamp_millis(unix_ms.min(LATEST_MS).cast_signed()).unwrap_or_default().naive_utc()
}

/// Appends `template` with numbers at these places. chrono would parse a format for each time, and a list has a thousand.
fn fill<const N: usize>(text: &mut String, mut template: [u8; N], numbers: &[(Range<usize>, u32)]) {
    for (place, number) in numbers {
        let mut rest = *number;
        for digit in template[place.clone()].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
    }
    text.push_str(std::str::from_utf8(&template).expect("invariant: templates and digits are ASCII"));
}

fn read(text: &str, format: &str) -> Option<u64> {
    u64::try_from(NaiveDateTime::parse_from_str(text, format).ok()?.and_utc().timestamp_millis()).ok()
}

/// `Fri, 02 Jan 2026 03:04:05 GMT`, as in RFC 9110 and the header `last-modified`.
pub fn http(unix_ms: u64) -> String {
    let (time, mut template) = (at(unix_ms), *b"Www, DD Mmm YYYY hh:mm:ss GMT");
    template[..3].copy_from_slice(WEEKDAYS[time.weekday().num_days_from_monday() as usize].as_bytes());
    template[8..11].copy_from_slice(MONTHS[time.month0() as usize].as_bytes());
    let numbers = [
        (5..7, time.day()),
        (12..16, time.year().cast_unsigned()),
        (17..19, time.hour()),
        (20..22, time.minute()),
        (23..25, time.second()),
    ];
    let mut text = String::new();
    fill(&mut text, template, &numbers);
    text
}

/// `2026-01-02T03:04:05.000Z`, as in RFC 3339 and the documents of S3.
pub fn iso(unix_ms: u64) -> String {
    let mut text = String::new();
    push_iso(&mut text, unix_ms);
    text
}

fn push_iso(text: &mut String, unix_ms: u64) {
    let time = at(unix_ms);
    let numbers = [
        (0..4, time.year().cast_unsigned()),
        (5..7, time.month()),
        (8..10, time.day()),
        (11..13, time.hour()),
        (14..16, time.minute()),
        (17..19, time.second()),
        (20..23, time.nanosecond() / 1_000_000),
    ];
    fill(text, *b"YYYY-MM-DDThh:mm:ss.fffZ", &numbers);
}

/// The same in whole seconds, as [`http`] has them. Tools compare the time in a list with that in a header.
pub fn last_modified(unix_ms: u64) -> String {
    iso(unix_ms / 1000 * 1000)
}

/// The time of a version in a list. An imported one keeps the precision with which its source listed it.
pub fn listed(info: &dfs_proto::v1::FileInfo) -> String {
    let mut text = String::new();
    push_listed(&mut text, info);
    text
}

/// Appends what [`listed`] gives.
pub fn push_listed(text: &mut String, info: &dfs_proto::v1::FileInfo) {
    push_iso(text, info.origin.as_ref().map_or(info.updated_unix_ms / 1000 * 1000, |origin| origin.unix_ms));
}

/// `20260102T030405Z`: ISO 8601 without separators, as in `x-amz-date`.
pub fn basic(unix_ms: u64) -> String {
    let time = at(unix_ms);
    let numbers = [
        (0..4, time.year().cast_unsigned()),
        (4..6, time.month()),
        (6..8, time.day()),
        (9..11, time.hour()),
        (11..13, time.minute()),
        (13..15, time.second()),
    ];
    let mut text = String::new();
    fill(&mut text, *b"YYYYMMDDThhmmssZ", &numbers);
    text
}

/// What [`basic`] writes. A leap second is the first second of the next minute.
pub fn read_basic(text: &str) -> Option<u64> {
    let text: &[u8; 16] = text.as_bytes().try_into().ok()?;
    if (text[8], text[15]) != (b'T', b'Z') {
        return None;
    }
    let number = |place: Range<usize>| {
        text[place].iter().try_fold(0, |sum: u32, digit| Some(sum * 10 + char::from(*digit).to_digit(10)?))
    };
    let day = NaiveDate::from_ymd_opt(number(0..4)?.cast_signed(), number(4..6)?, number(6..8)?)?;
    let minute = day.and_hms_opt(number(9..11)?, number(11..13)?, 0)?;
    let second = number(13..15).filter(|second| *second <= 60)?;
    u64::try_from((minute.and_utc().timestamp() + i64::from(second)) * 1000).ok()
}

/// When a request was signed with SigV2: as [`http`] or [`basic`] writes it. Some clients invent the weekday.
pub fn read_signed(text: &str) -> Option<u64> {
    let date = text.split_once(',').map_or(text, |(_, rest)| rest).trim();
    match date.rsplit_once(char::is_whitespace) {
        Some((time, "GMT" | "UTC" | "+0000" | "-0000")) => read(time.trim_end(), "%d %b %Y %H:%M:%S"),
        _ => read_basic(text),
    }
}

/// The end of a POST policy: `2026-01-02T03:04:05Z`, also with parts of a second, which do not count.
pub fn read_expiration(text: &str) -> Option<u64> {
    let time = text.strip_suffix('Z')?.split('.').next()?;
    read_basic(&format!("{}Z", time.replace(['-', ':'], "")))
}

/// What [`http`] writes. Python's library for mails writes the zone as a number.
pub fn read_http(text: &str) -> Option<u64> {
    let (time, zone) = text.trim().rsplit_once(' ')?;
    read(time, "%a, %d %b %Y %H:%M:%S").filter(|_| ["GMT", "+0000", "-0000"].contains(&zone))
}

/// What S3 accepts as a time in documents.
pub fn read_iso(text: &str) -> Option<u64> {
    let time = DateTime::parse_from_rfc3339(text.trim()).ok()?;
    u64::try_from(time.timestamp_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_and_read() {
        let time = 1_767_323_045_678;
        assert_eq!(http(time), "Fri, 02 Jan 2026 03:04:05 GMT");
        assert_eq!(iso(time), "2026-01-02T03:04:05.678Z");
        assert_eq!(read_iso(&iso(time)), Some(time));
        assert_eq!(read_iso("2026-01-02T04:04:05.678901+01:00"), Some(time));
        assert_eq!((read_iso("2026-01-02"), read_iso("1969-12-31T00:00:00Z")), (None, None));
        assert_eq!(read_http(&http(time)), Some(1_767_323_045_000));
        assert_eq!(read_http("Fri, 02 Jan 2026 03:04:05 -0000"), Some(1_767_323_045_000));
        for bad in [
            "",
            "yesterday",
            "Fri, 02 Jan 2026",
            "Fri, 02 Jan 2026 03:04:05 +0100",
            "Thu, 01 Jan 1969 00:00:00 GMT",
        ] {
            assert_eq!(read_http(bad), None, "{bad}");
        }
        assert_eq!(iso(u64::MAX), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn times_are_read_in_both_forms() {
        for (one, other, seconds) in [
            ("19700101T000000Z", "Thu, 01 Jan 1970 00:00:00 GMT", 0),
            ("20000229T000000Z", "Tue, 29 Feb 2000 00:00:00 GMT", 951_782_400),
            ("20240301T000000Z", "1 Mar 2024 00:00:00 UTC", 1_709_251_200),
            ("20260102T030405Z", "Fri, 02 Jan 2026 03:04:05 -0000", 1_767_323_045),
            ("21000301T000000Z", "Sun, 01 Mar 2100 00:00:00 +0000", 4_107_542_400),
        ] {
            assert_eq!(
                (read_basic(one), read_signed(other)),
                (Some(seconds * 1000), Some(seconds * 1000)),
                "{one}"
            );
            assert_eq!((basic(seconds * 1000).as_str(), read_signed(one)), (one, Some(seconds * 1000)));
        }
        assert_eq!(read_basic("20161231T235960Z"), read_basic("20170101T000000Z"), "a leap second");
        assert_eq!(read_expiration("2026-01-02T03:04:05.678Z"), Some(1_767_323_045_000));
        assert_eq!(read_expiration("2026-01-02 03:04:05+00:00"), None);
        for bad in [
            "",
            "20260102T030405",
            "20261302T030405Z",
            "20260100T030405Z",
            "20260230T030405Z",
            "2026012T030405Z",
            "202601 2T030405Z",
            "19691231T235959Z",
            "2026010T0304050Z",
            "+0260102T030405Z",
            "20260102T240000Z",
            "20260102T036005Z",
            "20260102T030461Z",
            "20260102t030405z",
        ] {
            assert_eq!(read_basic(bad), None, "{bad}");
        }
        for bad in [
            "",
            "yesterday",
            "Tue, 07 Jul 1950 21:53:04 GMT",
            "07 Jul 2026 21:53 GMT",
            "07 Jul 2026 21:53:04 +0100",
            "07 Jul 2026 21:53:04 CET",
        ] {
            assert_eq!(read_signed(bad), None, "{bad}");
        }
    }

    #[test]
    fn times_are_written_as_chrono_writes_them() {
        for unix_ms in (0..LATEST_MS).step_by(99_999_999_977).chain([LATEST_MS]) {
            let by_chrono = |format| at(unix_ms).format(format).to_string();
            assert_eq!(http(unix_ms), by_chrono("%a, %d %b %Y %H:%M:%S GMT"));
            assert_eq!(iso(unix_ms), by_chrono("%Y-%m-%dT%H:%M:%S%.3fZ"));
            assert_eq!(basic(unix_ms), by_chrono("%Y%m%dT%H%M%SZ"));
            assert_eq!(read_basic(&basic(unix_ms)), Some(unix_ms / 1000 * 1000));
        }
    }

    #[test]
    fn known_days() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_251_200_000, "2024-03-01T00:00:00.000Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(iso(millis), text);
        }
    }
}
