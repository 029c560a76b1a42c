//! How long to wait before the next attempt.

use std::time::Duration;

use dfs_types::Backoff;
use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};
use s3_protocol::dates;

const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);
/// A server that asks for more is asked again after this.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// Exponential, and never less than `retry_after`. `random` spreads requests that failed together.
pub(super) fn backoff(retry: u32, retry_after: Option<Duration>, random: u8) -> Duration {
    let asked = retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
    BACKOFF.jittered(retry, random).max(asked + asked / 4 * u32::from(random) / u32::from(u8::MAX))
}

/// `Retry-After` is seconds or a date. A date counts from the response's own, because the server's clock may differ.
pub(super) fn retry_after(headers: &HeaderMap, unix_ms: u64) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now = headers.get(DATE).and_then(|date| dates::read_http(date.to_str().ok()?)).unwrap_or(unix_ms);
    Some(Duration::from_millis(dates::read_http(text)?.saturating_sub(now)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_to_its_bound_with_jitter() {
        let range = |retry| [0, u8::MAX].map(|random| backoff(retry, None, random).as_millis());
        assert_eq!([0, 3, 7, u32::MAX].map(range), [[50, 100], [400, 800], [5000, 10_000], [5000, 10_000]]);
    }

    #[test]
    fn retry_after_is_a_floor_and_is_bounded() {
        let range = |seconds| {
            [0, u8::MAX].map(|random| backoff(0, Some(Duration::from_secs(seconds)), random).as_millis())
        };
        assert_eq!([0, 4, u64::MAX].map(range), [[50, 100], [4000, 5000], [60_000, 75_000]]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        const NOW: u64 = 1_700_000_000_000;
        let read = |value: &str, date: Option<u64>| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, value.parse().unwrap());
            if let Some(date) = date {
                headers.insert(DATE, dates::http(date).parse().unwrap());
            }
            retry_after(&headers, NOW).map(|wait| wait.as_millis())
        };
        assert_eq!([read("15", None), read("0.5", None)], [Some(15_000), Some(500)]);
        assert_eq!(read(&dates::http(NOW + 7000), None), Some(7000));
        assert_eq!(read(&dates::http(NOW - 7000), None), Some(0));
        assert_eq!(read(&dates::http(NOW - 7000), Some(NOW - 9000)), Some(2000));
        for bad in ["", "soon", "-1", "NaN", "inf"] {
            assert_eq!(read(bad, None), None, "{bad}");
        }
    }
}
