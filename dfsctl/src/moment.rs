//! Points in time on the command line, and the warning for a duration without a unit.

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use clap::{ArgMatches, Command};
use dfs_types::input::{is_bare_number, parse_duration_ms};

use crate::format;

/// The `value_name` of options that take a duration.
const DURATION: &str = "TIME";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    At { unix_ms: u64 },
    Ago { ms: u64 },
}

impl Moment {
    /// RFC 3339, a date with or without a time of day in UTC, or an age such as `2h` or `2 days ago`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let looks_like_date = text.get(..4).is_some_and(is_bare_number) && text.get(4..5) == Some("-");
        if !looks_like_date {
            let age = parse_duration_ms(text.strip_suffix("ago").unwrap_or(text));
            return age
                .map(|ms| Self::Ago { ms })
                .map_err(|why| format!("{why}; or a date such as 2026-12-26"));
        }
        let unix_ms = date_ms(text)
            .ok_or("write a date as 2026-12-26, 2026-12-26 14:30 or 2026-12-26T14:30:00+01:00")?;
        // In requests 0 stands for no time at all.
        Ok(Self::At { unix_ms: u64::try_from(unix_ms).unwrap_or(0).max(1) })
    }

    /// The same where files are changed: `20261226` must not pass for an age in seconds.
    pub fn parse_with_unit(text: &str) -> Result<Self, String> {
        if is_bare_number(text.trim()) {
            return Err("write an age with its unit, such as 2h, or a date such as 2026-12-26".to_owned());
        }
        Self::parse(text)
    }

    pub fn unix_ms(self, now_ms: u64) -> u64 {
        match self {
            Self::At { unix_ms } => unix_ms,
            Self::Ago { ms } => now_ms.saturating_sub(ms).max(1),
        }
    }
}

fn date_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase().replacen(' ', "T", 1);
    let times = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
    let zoned = times.iter().find_map(|time| DateTime::parse_from_str(&text, &format!("{time} %#z")).ok());
    let utc = || {
        let timed = times.iter().find_map(|time| NaiveDateTime::parse_from_str(&text, time).ok());
        timed.or_else(|| Some(NaiveDate::parse_from_str(&text, "%Y-%m-%d").ok()?.and_time(NaiveTime::MIN)))
    };
    zoned.map(|time| time.timestamp_millis()).or_else(|| Some(utc()?.and_utc().timestamp_millis()))
}

/// A warning for each duration that was given without a unit. It counts seconds, and people mean days.
pub(crate) fn unitless_durations(command: &Command, matches: &ArgMatches, now_ms: u64) -> Vec<String> {
    let warning = |option: &clap::Arg| {
        option.get_value_names().filter(|names| names.first().is_some_and(|name| name == DURATION))?;
        let given = matches.try_get_raw(option.get_id().as_str()).ok()??.next()?.to_str()?.trim();
        let ms = parse_duration_ms(given).ok().filter(|ms| *ms > 0 && is_bare_number(given))?;
        let (name, end) = (option.get_long()?, format::time(now_ms.saturating_add(ms)));
        Some(format!(
            "--{name} {given} means {given} seconds, which from now is until {end}; for days write {given}d"
        ))
    };
    let mut warnings: Vec<String> = command.get_arguments().filter_map(warning).collect();
    if let Some((name, matches)) = matches.subcommand()
        && let Some(command) = command.find_subcommand(name)
    {
        warnings.extend(unitless_durations(command, matches, now_ms));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_798_329_600_000;

    #[test]
    fn dates_and_ages() {
        for (text, time) in [
            ("2026-12-26", "2026-12-26T00:00:00Z"),
            ("2026-12-26 14:30", "2026-12-26T14:30:00Z"),
            ("2026-12-26T14:30:05Z", "2026-12-26T14:30:05Z"),
            ("2026-12-26t14:30:05.250z", "2026-12-26T14:30:05Z"),
            ("2026-12-26T14:30:05+01:00", "2026-12-26T13:30:05Z"),
            ("2026-12-26 14:30:05 -0500", "2026-12-26T19:30:05Z"),
            ("1969-01-01", "1970-01-01T00:00:00Z"),
            ("1d", "2026-12-26T00:00:00Z"),
            ("2 hours ago", "2026-12-26T22:00:00Z"),
            ("60", "2026-12-26T23:59:00Z"),
        ] {
            assert_eq!(format::time(Moment::parse(text).expect(text).unix_ms(NOW_MS)), time, "{text}");
        }
        assert_eq!(Moment::parse("1970-01-01T00:00:01.250Z"), Ok(Moment::At { unix_ms: 1250 }));
        for bad in ["2026-13-01", "26.12.2026", "2026-12-26 25:00", "yesterday", "ü"] {
            assert!(Moment::parse(bad).unwrap_err().contains("2026-12-26"), "{bad}");
        }
        assert!(Moment::parse_with_unit("20261226").is_err());
    }

    #[test]
    fn a_duration_without_a_unit_gets_a_warning() {
        let warnings = |line: &str| {
            let matches = crate::command().try_get_matches_from(line.split(' ')).unwrap();
            unitless_durations(&crate::command(), &matches, NOW_MS)
        };
        assert_eq!(
            warnings("dfsctl lock dfs://abc/d --for 365"),
            [
                "--for 365 means 365 seconds, which from now is until 2026-12-27T00:06:05Z; for days write 365d"
            ]
        );
        for line in
            ["bucket set abc --keep 30", "share dfs://abc/d --expires 7", "apikey create ci --expires 90"]
        {
            assert_eq!(warnings(&format!("dfsctl {line}")).len(), 1, "{line}");
        }
        for line in ["bucket set abc --keep 30d", "bucket set abc --keep 0", "--timeout 60 ls"] {
            assert_eq!(warnings(&format!("dfsctl {line}")), [""; 0], "{line}");
        }
    }
}
