//! Times as HTTP and S3 write them. Numbers are milliseconds since 1970, and earlier times are not read.

use chrono::{DateTime, NaiveDateTime, Utc};

/// RFC 9110, as in the header `last-modified`.
const HTTP: &str = "%a, %d %b %Y %H:%M:%S GMT";
/// ISO 8601 without separators, as in `x-amz-date`.
const BASIC: &str = "%Y%m%dT%H%M%SZ";
/// The end of the year 9999. None of these formats has room for a later time.
const LATEST_MS: u64 = 253_402_300_799_999;

fn at(unix_ms: u64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(unix_ms.min(LATEST_MS).cast_signed()).unwrap_or_default()
}

fn read(text: &str, format: &str) -> Option<u64> {
    u64::try_from(NaiveDateTime::parse_from_str(text, format).ok()?.and_utc().timestamp_millis()).ok()
}

/// `Fri, 02 Jan 2026 03:04:05 GMT`
pub fn http(unix_ms: u64) -> String {
    at(unix_ms).format(HTTP).to_string()
}

/// `2026-01-02T03:04:05.000Z`, as in RFC 3339 and the documents of S3.
pub fn iso(unix_ms: u64) -> String {
    at(unix_ms).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

/// The same in whole seconds, as [`http`] has them. Tools compare the time in a list with that in a header.
pub fn last_modified(unix_ms: u64) -> String {
    iso(unix_ms / 1000 * 1000)
}

/// The time of a version in a list. An imported one keeps the precision with which its source listed it.
pub fn listed(info: &dfs_proto::v1::FileInfo) -> String {
    info.origin.as_ref().map_or_else(|| last_modified(info.updated_unix_ms), |origin| iso(origin.unix_ms))
}

/// `20260102T030405Z`
pub fn basic(unix_ms: u64) -> String {
    at(unix_ms).format(BASIC).to_string()
}

/// What [`basic`] writes.
pub fn read_basic(text: &str) -> Option<u64> {
    // chrono would also take signs, spaces and fewer digits.
    let is_whole = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    read(text, BASIC).filter(|_| is_whole)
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
