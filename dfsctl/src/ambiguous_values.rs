//! Values on the command line that may be meant otherwise than they are read: a number without a unit, `6m`, a time without a zone,
//! and the empty text of a shell variable that is not set. Where the wrong reading can destroy, the value is refused. Elsewhere a
//! warning says how it was read.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use dfs_types::input::{is_bare_number, parse_duration_ms, parse_size};
use tool_kit::date::Date;

use crate::{CliError, flag_values, format};

/// Commands whose durations are too short for anyone to mean months.
const SHORT_LIVED: [&str; 6] = ["cors", "dev", "init", "machine", "mirror", "token"];
/// In these an empty value could stand for "all", "the newest" or "the default cluster".
const DESTRUCTIVE: [&str; 19] = [
    "backup",
    "confirm-loss",
    "discard",
    "drain",
    "end-recovery",
    "finish",
    "init",
    "leave",
    "mirror",
    "mv",
    "prune",
    "recover",
    "remove",
    "replace",
    "restore",
    "revoke",
    "rm",
    "sync",
    "unpublish",
];
/// The same in any command.
const NEVER_EMPTY: [&str; 3] = ["owner", "remove", "user"];
/// A smaller number of bytes is a size whose unit was forgotten.
const MIN_BARE_QUOTA: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ambiguity {
    NoUnit,
    /// Minutes or months.
    LoneM,
    DayWithoutZone,
    TimeWithoutZone,
}

/// Returns the warnings.
pub(crate) fn check(command: &Command, matches: &ArgMatches, now_ms: u64) -> Result<Vec<String>, CliError> {
    let mut levels = vec![(command, matches)];
    while let Some(&(command, matches)) = levels.last()
        && let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        levels.push((subcommand, inner));
    }
    let is_among = |names: &[&str]| levels.iter().any(|(command, _)| names.contains(&command.get_name()));
    let mut warnings = Vec::new();
    for &(command, matches) in &levels {
        for option in command.get_arguments() {
            let long = option.get_long().unwrap_or_default();
            for given in typed(option, matches) {
                if given.is_empty() && (is_among(&DESTRUCTIVE) || NEVER_EMPTY.contains(&long)) {
                    let what = option.get_long().map_or("an argument".to_owned(), |long| format!("--{long}"));
                    return Err(CliError::usage(format!(
                        "{what} is empty, as from a variable that is not set"
                    ))
                    .with_hint("nothing was changed. Give it a value, or leave it out"));
                }
                let Some((ambiguity, reading)) = reading(option, given, now_ms) else { continue };
                let message = format!("--{long} {given} {reading}");
                if can_destroy(command.get_name(), option, ambiguity, matches) {
                    return Err(CliError::usage(message)
                        .with_hint("nothing was changed, because the wrong reading could lose data"));
                }
                if ambiguity != Ambiguity::LoneM || !is_among(&SHORT_LIVED) {
                    warnings.push(message);
                }
            }
        }
    }
    Ok(warnings)
}

fn typed<'m>(option: &Arg, matches: &'m ArgMatches) -> impl Iterator<Item = &'m str> + use<'m> {
    let id = option.get_id().as_str();
    let values = matches.try_get_raw(id).ok().flatten();
    let values = values.filter(|_| matches.value_source(id) == Some(ValueSource::CommandLine));
    values.into_iter().flatten().filter_map(|value| value.to_str()).map(str::trim)
}

fn kind(option: &Arg) -> &str {
    option.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str())
}

fn can_destroy(command: &str, option: &Arg, ambiguity: Ambiguity, matches: &ArgMatches) -> bool {
    let has = |flag: &str| matches!(matches.try_get_one::<bool>(flag), Ok(Some(true)));
    let lacks_zone = matches!(ambiguity, Ambiguity::DayWithoutZone | Ambiguity::TimeWithoutZone);
    match (command, option.get_long().unwrap_or_default()) {
        // A quota that is too small evicts the trash.
        (_, "trash-retention" | "larger-than" | "bytes") => true,
        ("lock", "for") => ambiguity != Ambiguity::DayWithoutZone,
        // These end links that are in use.
        ("set", "expires") | (_, "max-lifetime") => ambiguity == Ambiguity::NoUnit,
        ("restore", "as-of") => lacks_zone && (has("delete") || !has("dry_run")),
        ("fail-back", _) => kind(option) == "MOMENT" && ambiguity != Ambiguity::LoneM,
        _ => false,
    }
}

/// How an ambiguous value is read, and how to write it clearly.
fn reading(option: &Arg, given: &str, now_ms: u64) -> Option<(Ambiguity, String)> {
    let kind = kind(option);
    if kind == "SIZE" && !given.ends_with(char::is_alphabetic) {
        let bytes = parse_size(given).ok().filter(|bytes| *bytes > 0)?;
        let long = option.get_long()?;
        let is_ambiguous = long == "larger-than" || (long == "bytes" && bytes < MIN_BARE_QUOTA);
        return is_ambiguous.then(|| {
            (Ambiguity::NoUnit, format!("has no unit: write {given}B for bytes, or {given}M or {given}G"))
        });
    }
    if !["TIME", "DURATION", "PERIOD", "MOMENT"].contains(&kind) {
        return None;
    }
    Some(match Date::parse(given).ok()? {
        Some(Date { has_zone: true, .. }) => return None,
        Some(date) => (
            if given.contains(':') { Ambiguity::TimeWithoutZone } else { Ambiguity::DayWithoutZone },
            format!(
                "has no time zone, and is read as UTC: {}. Add UTC, or your offset such as +01:00",
                format::time(date.unix_ms)
            ),
        ),
        None if is_bare_number(given) => {
            let ms = parse_duration_ms(given).ok().filter(|ms| *ms > 0)?;
            let end = match kind {
                "TIME" => format!(", which from now is until {}", format::time(now_ms.saturating_add(ms))),
                "MOMENT" => " ago".to_owned(),
                _ => String::new(),
            };
            (
                Ambiguity::NoUnit,
                format!("means {given} seconds{end}; write the unit, as {given}d or {given}s"),
            )
        }
        None => (Ambiguity::LoneM, flag_values::minutes_warning(given)?),
    })
}

#[cfg(test)]
mod tests {
    /// `_` stands for an empty argument.
    fn check(line: &str) -> Result<String, String> {
        let words =
            ["dfsctl"].into_iter().chain(line.split(' ')).map(|word| if word == "_" { "" } else { word });
        let mut command = crate::command();
        let matches = command.try_get_matches_from_mut(words).expect(line);
        let checked = super::check(&command, &matches, 1_798_329_600_000);
        checked.map(|warnings| warnings.concat()).map_err(|error| error.message)
    }

    #[test]
    fn what_can_destroy_is_refused() {
        for (line, says) in [
            ("bucket set abc --trash-retention 7", "7d"),
            ("bucket set abc --keep 7 --yes", "7d"),
            ("bucket create abc --trash-retention 6m", "6months"),
            ("lock dfs://abc/d --for 365", "until 2026-12-27T00:06:05Z"),
            ("lock dfs://abc/d --for 1y6m", "6months"),
            ("lock dfs://abc/d --for 2100-03-01T12:00", "no time zone"),
            ("restore dfs://abc/d --as-of 2026-12-31T17:40", "no time zone"),
            ("restore dfs://abc/d --as-of 2026-12-31 --delete --dry-run", "no time zone"),
            ("bucket lifecycle abc --set big --files 1 --larger-than 100", "100M"),
            ("quota set --bucket abc --bytes 100", "100G"),
            ("share policy abc --max-lifetime 30", "30d"),
            ("--context _ rm -r dfs://abc/", "--context is empty"),
            ("rm -r dfs://abc/ --context _", "--context is empty"),
            ("cluster restore s3://abc --snapshot _", "--snapshot is empty"),
            ("apikey create ci --user _", "--user is empty"),
        ] {
            assert!(check(line).expect_err(line).contains(says), "{line}");
        }
    }

    #[test]
    fn elsewhere_a_warning_says_the_reading() {
        for (line, says) in [
            ("share dfs://abc/d --expires 7", "7 seconds"),
            ("s3key create ci --expires 3m", "3months"),
            ("restore dfs://abc/d --deleted-since 2m", "2months"),
            ("restore dfs://abc/d --as-of 2026-12-31T17:40 --dry-run", "UTC: 2026-12-31T17:40:00Z"),
            ("lock dfs://abc/d --for 2100-03-01", "UTC: 2100-03-01T00:00:00Z"),
            ("audit search --since 7", "7 seconds ago"),
        ] {
            assert!(check(line).expect(line).contains(says), "{line}");
        }
    }

    #[test]
    fn clear_values_pass() {
        for line in [
            "bucket set abc --trash-retention 30d",
            "bucket set abc --trash-retention 0",
            "bucket set abc --trash-retention 6min",
            "bucket set abc --trash-retention 1h30m",
            "bucket lifecycle abc --set big --files 1 --larger-than 100B",
            "quota set --bucket abc --bytes 200000",
            "--timeout 60 ls",
            "machine maintenance a --for 30m",
            "restore dfs://abc/d --delete --as-of 2026-12-31T17:40Z",
        ] {
            assert_eq!(check(line), Ok(String::new()), "{line}");
        }
    }
}
