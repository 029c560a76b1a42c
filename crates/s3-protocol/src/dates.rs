//! Times as HTTP and S3 write them.

use chrono::{DateTime, NaiveDateTime, Utc};

/// RFC 9110, as in the header `last-modified`.
const HTTP: &str = "%a, %d %b %Y %H:%M:%S GMT";

fn at(unix_ms: u64) -> DateTime<Utc> {
    i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default()
}

/// `Fri, 02 Jan 2026 03:04:05 GMT`
pub fn http(unix_ms: u64) -> String {
    at(unix_ms).format(HTTP).to_string()
}

/// `2026-01-02T03:04:05.000Z`, as in the documents of S3.
pub fn iso(unix_ms: u64) -> String {
    at(unix_ms).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

/// The same in whole seconds, as [`http`] has them. Tools compare the time in a list with that in a header.
pub fn last_modified(unix_ms: u64) -> String {
    iso(unix_ms / 1000 * 1000)
}

/// What [`http`] writes, in milliseconds since 1970. Python's library for mails writes the zone as a number.
pub fn read_http(text: &str) -> Option<u64> {
    let (time, zone) = text.trim().rsplit_once(' ')?;
    if !["GMT", "+0000", "-0000"].contains(&zone) {
        return None;
    }
    let time = NaiveDateTime::parse_from_str(time, "%a, %d %b %Y %H:%M:%S").ok()?;
    u64::try_from(time.and_utc().timestamp_millis()).ok()
}

/// What S3 accepts as a time in documents, in milliseconds since 1970.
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
        assert_eq!(http(u64::MAX), "Thu, 01 Jan 1970 00:00:00 GMT");
    }
}
