//! Says how a duration or date was read where it may have been meant otherwise. Released scripts have such values, so they are
//! not refused.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use dfs_types::input::{is_bare_number, parse_duration_ms};
use tool_kit::date::Date;

use crate::{flag_values, format};

/// Commands whose durations are too short for anyone to mean months.
const SHORT_LIVED: [&str; 6] = ["cors", "dev", "init", "machine", "mirror", "token"];

pub(crate) fn of(mut command: &Command, mut matches: &ArgMatches, now_ms: u64) -> Vec<String> {
    let (mut warnings, mut is_short) = (Vec::new(), false);
    while let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        (command, matches) = (subcommand, inner);
        is_short |= SHORT_LIVED.contains(&name);
        warnings
            .extend(command.get_arguments().filter_map(|option| warning(option, matches, is_short, now_ms)));
    }
    warnings
}

/// A trash retention that is shorter than it was meant purges files, so `--quiet` does not hide its warning.
pub(crate) fn outlasts_quiet(warning: &str) -> bool {
    warning.starts_with("--trash-retention ")
}

fn warning(option: &Arg, matches: &ArgMatches, is_short: bool, now_ms: u64) -> Option<String> {
    let (id, kind) = (option.get_id().as_str(), option.get_value_names()?.first()?.as_str());
    if !["TIME", "DURATION", "PERIOD", "MOMENT"].contains(&kind) {
        return None;
    }
    let given = matches.try_get_raw(id).ok()??.next()?.to_str()?.trim();
    matches.value_source(id).filter(|source| *source != ValueSource::DefaultValue)?;
    let reading = match Date::parse(given).ok()? {
        Some(Date { has_zone: true, .. }) => return None,
        Some(date) => format!(
            "has no time zone, and is read as UTC: {}. Add UTC, or your offset such as +01:00",
            format::time(date.unix_ms)
        ),
        None if is_bare_number(given) => {
            let ms = parse_duration_ms(given).ok().filter(|ms| *ms > 0)?;
            let end = match kind {
                "TIME" => format!(", which from now is until {}", format::time(now_ms.saturating_add(ms))),
                "MOMENT" => " ago".to_owned(),
                _ => String::new(),
            };
            format!("means {given} seconds{end}; for days write {given}d")
        }
        None => flag_values::minutes_warning(given).filter(|_| !is_short)?,
    };
    Some(format!("--{} {given} {reading}", option.get_long()?))
}

#[cfg(test)]
mod tests {
    fn warnings(line: &str) -> Vec<String> {
        let matches = crate::command().try_get_matches_from(line.split(' ')).unwrap();
        super::of(&crate::command(), &matches, 1_798_329_600_000)
    }

    #[test]
    fn a_duration_without_a_unit_gets_a_warning() {
        assert_eq!(
            warnings("dfsctl lock dfs://abc/d --for 365"),
            [
                "--for 365 means 365 seconds, which from now is until 2026-12-27T00:06:05Z; for days write 365d"
            ]
        );
        for line in [
            "bucket set abc --trash-retention 30",
            "share dfs://abc/d --expires 7",
            "apikey create ci --expires 90",
        ] {
            assert_eq!(warnings(&format!("dfsctl {line}")).len(), 1, "{line}");
        }
        for line in
            ["bucket set abc --trash-retention 30d", "bucket set abc --trash-retention 0", "--timeout 60 ls"]
        {
            assert_eq!(warnings(&format!("dfsctl {line}")), [""; 0], "{line}");
        }
    }

    #[test]
    fn a_lone_m_and_a_missing_zone_get_a_warning() {
        for (line, says) in [
            ("bucket create abc --trash-retention 6m", "6months"),
            ("lock dfs://abc/d --for 1y6m", "6months"),
            ("s3key create ci --expires 3m", "3months"),
            ("restore dfs://abc/d --deleted-since 2m", "2months"),
            ("restore dfs://abc/d --as-of 2026-12-31T17:40", "UTC: 2026-12-31T17:40:00Z"),
            ("share dfs://abc/d --expires 2100-03-01", "UTC: 2100-03-01T00:00:00Z"),
            ("audit search --since 7", "7 seconds ago"),
        ] {
            assert!(warnings(&format!("dfsctl {line}")).concat().contains(says), "{line}");
        }
        for line in [
            "bucket set abc --trash-retention 6min",
            "bucket set abc --trash-retention 1h30m",
            "machine maintenance a --for 30m",
            "restore dfs://abc/d --as-of 2026-12-31T17:40Z",
        ] {
            assert_eq!(warnings(&format!("dfsctl {line}")), [""; 0], "{line}");
        }
    }
}
