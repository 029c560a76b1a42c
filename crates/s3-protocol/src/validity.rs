//! Times in signed requests, and for how long such a request is good.

use dfs_proto::v1::AdmitRefusal;
use dfs_types::limits::{MAX_PRESIGNED_MS, SIGNATURE_LEEWAY_MS};

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// From when to when a signed request is good, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    /// Version 2 does not say it for a URL.
    signed_ms: Option<u64>,
    ends_ms: u64,
    is_url: bool,
}

impl Validity {
    /// A request whose header says when it was signed.
    pub fn of_request(signed_ms: u64) -> Self {
        let ends_ms = signed_ms.saturating_add(SIGNATURE_LEEWAY_MS);
        Self { signed_ms: Some(signed_ms), ends_ms, is_url: false }
    }

    /// A URL that others may use until its end.
    pub fn of_url(signed_ms: Option<u64>, ends_ms: u64) -> Self {
        Self { signed_ms, ends_ms, is_url: true }
    }

    /// Whether the request is good at this time.
    pub fn check(&self, now_ms: u64) -> Result<(), AdmitRefusal> {
        let signed_ms = self.signed_ms.unwrap_or(now_ms);
        // S3 allows a week, and has no refusal of its own for more.
        let lives_too_long = self.is_url && self.ends_ms.saturating_sub(signed_ms) > MAX_PRESIGNED_MS;
        if signed_ms > now_ms.saturating_add(SIGNATURE_LEEWAY_MS) || lives_too_long {
            return Err(AdmitRefusal::WrongTime);
        }
        match (now_ms.max(signed_ms) < self.ends_ms, self.is_url) {
            (true, _) => Ok(()),
            (false, true) => Err(AdmitRefusal::Expired),
            (false, false) => Err(AdmitRefusal::WrongTime),
        }
    }
}

/// Reads `20260102T030405Z`, in milliseconds since 1970.
pub fn basic(text: &str) -> Option<u64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let (date, time) = (number(date, 8)?, number(time, 6)?);
    millis([date / 10_000, date / 100 % 100, date % 100], [time / 10_000, time / 100 % 100, time % 100])
}

/// Reads `2026-01-02T03:04:05Z`, also with parts of a second, which do not count.
pub fn iso(text: &str) -> Option<u64> {
    let text = text.strip_suffix('Z')?;
    let text = text.split_once('.').map_or(text, |(time, _)| time);
    basic(&format!("{}Z", text.replace(['-', ':'], "")))
}

/// Reads `Tue, 27 Mar 2007 19:36:42 +0000`, also with `GMT`. The weekday does not count.
pub fn http(text: &str) -> Option<u64> {
    let text = text.split_once(',').map_or(text, |(_, rest)| rest);
    let parts: Vec<&str> = text.split_whitespace().collect();
    let &[day, month, year, time, "GMT" | "UTC" | "+0000" | "-0000"] = parts.as_slice() else { return None };
    let month = MONTHS.iter().position(|name| *name == month)? as u64 + 1;
    let time: Vec<u64> = time.split(':').map(|part| number(part, 2)).collect::<Option<_>>()?;
    let &[hour, minute, second] = time.as_slice() else { return None };
    millis([number(year, 4)?, month, number(day, day.len().clamp(1, 2))?], [hour, minute, second])
}

/// A number of exactly so many digits.
fn number(text: &str, digits: usize) -> Option<u64> {
    let fits = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    if fits { text.parse().ok() } else { None }
}

/// A day and a time of that day. Years are counted from March on, so that the leap day is the last of its year.
fn millis([year, month, day]: [u64; 3], [hour, minute, second]: [u64; 3]) -> Option<u64> {
    let is_time = hour < 24 && minute < 60 && second <= 60;
    if year < 1970 || !(1..=12).contains(&month) || !(1..=31).contains(&day) || !is_time {
        return None;
    }
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let (era, year_of_era) = (year / 400, year % 400);
    let day_of_year = (153 * month + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    let days = era * 146_097 + day_of_era - 719_468;
    Some((((days * 24 + hour) * 60 + minute) * 60 + second) * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_both_forms() {
        for (one, other, seconds) in [
            ("19700101T000000Z", "Thu, 01 Jan 1970 00:00:00 GMT", 0),
            ("20000229T000000Z", "Tue, 29 Feb 2000 00:00:00 GMT", 951_782_400),
            ("20240301T000000Z", "1 Mar 2024 00:00:00 UTC", 1_709_251_200),
            ("20260102T030405Z", "Fri, 02 Jan 2026 03:04:05 -0000", 1_767_323_045),
            ("21000301T000000Z", "Sun, 01 Mar 2100 00:00:00 +0000", 4_107_542_400),
        ] {
            assert_eq!((basic(one), http(other)), (Some(seconds * 1000), Some(seconds * 1000)), "{one}");
        }
        assert_eq!(iso("2026-01-02T03:04:05.678Z"), Some(1_767_323_045_000));
        assert_eq!(iso("2026-01-02 03:04:05+00:00"), None);
        for bad in [
            "",
            "20260102T030405",
            "20261302T030405Z",
            "20260100T030405Z",
            "2026010T0304050Z",
            "+0260102T030405Z",
        ] {
            assert_eq!(basic(bad), None, "{bad}");
        }
        for bad in [
            "",
            "yesterday",
            "Tue, 07 Jul 1950 21:53:04 GMT",
            "07 Jul 2026 21:53 GMT",
            "07 Jul 2026 21:53:04 CET",
        ] {
            assert_eq!(http(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_request_is_good_for_minutes_and_a_url_until_its_end() {
        const NOW: u64 = 1_800_000_000_000;
        let request = |signed: u64| Validity::of_request(signed).check(NOW);
        assert_eq!(request(NOW), Ok(()));
        assert_eq!(request(NOW + SIGNATURE_LEEWAY_MS), Ok(()));
        assert_eq!(request(NOW + SIGNATURE_LEEWAY_MS + 1), Err(AdmitRefusal::WrongTime));
        assert_eq!(request(NOW - SIGNATURE_LEEWAY_MS + 1), Ok(()));
        assert_eq!(request(NOW - SIGNATURE_LEEWAY_MS), Err(AdmitRefusal::WrongTime));

        let url = |signed: Option<u64>, ends: u64| Validity::of_url(signed, ends).check(NOW);
        for signed in [Some(NOW), None] {
            assert_eq!(url(signed, NOW + 1), Ok(()));
            assert_eq!(url(signed, NOW + MAX_PRESIGNED_MS), Ok(()));
            assert_eq!(url(signed, NOW + MAX_PRESIGNED_MS + 1), Err(AdmitRefusal::WrongTime));
            assert_eq!(url(signed, NOW), Err(AdmitRefusal::Expired));
            assert_eq!(url(signed, 0), Err(AdmitRefusal::Expired));
        }
        // The clock of the signer is a little ahead, and the URL lives for no time at all.
        assert_eq!(url(Some(NOW + 500), NOW + 500), Err(AdmitRefusal::Expired));
    }
}
