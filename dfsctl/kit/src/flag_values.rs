//! Parsers for the values that many commands take, so that what one of them accepts, all do.

use std::fmt::Display;
use std::ops::RangeInclusive;

use dfs_types::input::{parse_count, parse_duration_ms};
use dfs_types::limits::MAX_TIMEOUT_SECONDS;
use tool_kit::address::url_path;

const DAY_MS: u64 = 24 * 3600 * 1000;

/// A bucket by its name or its address. An address with a key is refused, because the command would act on all of the bucket.
/// The cluster says whether the name is a valid one.
pub fn bucket(text: &str) -> Result<String, String> {
    let text = text.trim();
    let path = url_path(text).unwrap_or(text);
    match path.strip_prefix('/').unwrap_or(path).trim_end_matches('/') {
        name if name.is_empty() || name.contains('/') => {
            Err("name a whole bucket, as BUCKET or dfs://BUCKET/".to_owned())
        }
        name => Ok(name.to_owned()),
    }
}

/// A parser for a number of things in this range: `500`, `10k`, `1.5M`.
pub fn count<T>(range: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone
where
    T: TryFrom<u64> + PartialOrd + Display + Clone,
{
    move |text| match T::try_from(parse_count(text)?) {
        Ok(count) if range.contains(&count) => Ok(count),
        Ok(count) if count < *range.start() => Err(format!("it must be at least {}", range.start())),
        _ => Err(format!("it must be at most {}", range.end())),
    }
}

/// `30`, `30d`, `2w`. Months and years are rounded up, so that a lifecycle rule never deletes early.
pub fn days(text: &str) -> Result<u32, String> {
    if let Ok(days) = text.trim().parse() {
        return Ok(days);
    }
    let ms = parse_duration_ms(text)?;
    let lower = text.to_lowercase();
    let mut units = lower.split(|c: char| !c.is_alphabetic());
    let is_calendar = units.any(|unit| unit.starts_with('y') || unit.starts_with("mo"));
    if !lower.contains(char::is_alphabetic) || !(is_calendar || ms.is_multiple_of(DAY_MS)) {
        return Err("write whole days, such as 30, 30d, 2w, 6months or 1y; m means minutes".to_owned());
    }
    u32::try_from(ms.div_ceil(DAY_MS)).map_err(|_| "that is too long".to_owned())
}

/// What to say of a duration such as `6m` or `1y6m`, whose writer may mean months. Beside hours or seconds, `m` is clear.
pub fn minutes_warning(text: &str) -> Option<String> {
    let text = text.to_lowercase();
    let is_whole_unit = |at: &usize| !text[at + 1..].starts_with(char::is_alphabetic);
    let at = text.match_indices('m').map(|(at, _)| at).find(is_whole_unit)?;
    let count = text[..at].trim_end().rsplit(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    let is_clear = text.split(|c: char| !c.is_alphabetic()).any(|unit| unit.starts_with(['h', 's']));
    (!is_clear && count != "0").then(|| {
        format!("counts {count} minutes, not months: write {count}months, or {count}min if you mean minutes")
    })
}

/// `60`, `90s`, `5m`.
pub fn seconds(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| match parse_duration_ms(text)? {
        ms if ms.is_multiple_of(1000) => Ok(ms / 1000),
        _ => Err("write whole seconds, such as 60, 90s or 5m".to_owned()),
    })
}

/// The seconds of `--timeout`.
pub fn timeout(text: &str) -> Result<u64, String> {
    match seconds(text)? {
        seconds @ 1..=MAX_TIMEOUT_SECONDS => Ok(seconds),
        _ => Err(format!("it must be from 1 to {MAX_TIMEOUT_SECONDS} seconds")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_a_name_or_an_address_without_a_key() {
        for text in ["photos", " photos/ ", "/photos", "dfs://photos", "dfs://photos/", "S3://photos/"] {
            assert_eq!(bucket(text).as_deref(), Ok("photos"), "{text}");
        }
        for text in ["", "/", "dfs://", "dfs:///photos", "dfs://photos/2026/", "photos/a", "gs://photos"] {
            assert!(bucket(text).is_err(), "{text}");
        }
    }

    #[test]
    fn days_are_never_fewer_than_typed() {
        for (text, count) in
            [("30", 30), ("30d", 30), ("30 Days", 30), ("2w", 14), ("48h", 2), ("1 month", 31), ("1y", 366)]
        {
            assert_eq!(days(text), Ok(count), "{text}");
        }
        for text in ["", "6m", "6M", "36h", "1.5d", "1.5 days", "1,5", "-1", "8640000000"] {
            assert!(days(text).is_err(), "{text}");
        }
    }

    #[test]
    fn seconds_may_have_a_unit() {
        assert_eq!(["60", "60s", "1m"].map(timeout), [Ok(60), Ok(60), Ok(60)]);
        assert!(["0", "500ms", "2h", "soon"].iter().all(|text| timeout(text).is_err()));
    }
}
