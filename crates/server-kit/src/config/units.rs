//! Settings whose names say their unit also take it written out: `capacity = "500G"`, `--auto-drain-ms 10m`. A plain
//! number keeps the unit of the name. Counts take `10k`.

use std::any::TypeId;

use clap::{Arg, Command};
use dfs_types::input::{is_bare_number, parse_count, parse_duration_ms, parse_size};

#[derive(Clone, Copy)]
enum Unit {
    Bytes,
    Count,
    /// So many milliseconds.
    Time(u64),
}

impl Unit {
    fn of(flag: &Arg) -> Option<Self> {
        if is_usize(flag) {
            return Some(if flag.get_id().as_str().ends_with("_bytes") { Self::Bytes } else { Self::Count });
        }
        if flag.get_value_parser().type_id() != TypeId::of::<u64>() {
            return None;
        }
        let name = flag.get_id().as_str();
        match name.rsplit('_').next()? {
            "bytes" | "capacity" => Some(Self::Bytes),
            _ if name.contains("_bytes_per_") => Some(Self::Bytes),
            "entries" => Some(Self::Count),
            "ms" => Some(Self::Time(1)),
            "seconds" => Some(Self::Time(1000)),
            "days" => Some(Self::Time(86_400_000)),
            _ => None,
        }
    }

    fn parse(self, text: &str) -> Result<u64, String> {
        match self {
            Self::Bytes => parse_size(text),
            Self::Count => parse_count(text),
            Self::Time(_) if is_bare_number(text) => text.parse().map_err(|_| "that is too long".to_owned()),
            Self::Time(unit_ms) => match parse_duration_ms(text)? {
                ms if ms % unit_ms == 0 => Ok(ms / unit_ms),
                _ => Err("it must be a whole number of the unit in the setting's name".to_owned()),
            },
        }
    }
}

fn is_usize(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<usize>()
}

/// Lets flags, and with them variables, take units.
pub(super) fn in_flags(command: Command) -> Command {
    command.mut_args(|flag| match Unit::of(&flag) {
        Some(unit) if is_usize(&flag) => flag.value_parser(move |text: &str| {
            usize::try_from(unit.parse(text)?).map_err(|_| "that is too large".to_owned())
        }),
        Some(unit) => flag.value_parser(move |text: &str| unit.parse(text)),
        None => flag,
    })
}

/// Replaces the values with units in a settings file by numbers.
pub(super) fn in_file(command: &Command, file: &mut toml::Table) -> Result<(), String> {
    for flag in command.get_arguments() {
        let name = flag.get_id().as_str();
        let (Some(unit), Some(toml::Value::String(text))) = (Unit::of(flag), file.get(name)) else {
            continue;
        };
        let number = unit
            .parse(text)
            .and_then(|number| i64::try_from(number).map_err(|_| "that is too large".to_owned()));
        let number = number.map_err(|why| format!("{name} = {text:?}: {why}"))?;
        file.insert(name.to_owned(), number.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use crate::config::load_from;

    #[derive(clap::Parser, Serialize, Deserialize, Default, Debug)]
    #[serde(default)]
    struct Settings {
        #[arg(long)]
        capacity: Option<u64>,
        #[arg(long)]
        scrub_bytes_per_sec: Option<u64>,
        #[arg(long)]
        auto_drain_ms: Option<u64>,
        #[arg(long)]
        period_days: Option<u64>,
        #[arg(long)]
        connections: Option<usize>,
        #[arg(long)]
        #[serde(skip)]
        config: Option<std::path::PathBuf>,
    }

    fn load(file: &str, flags: &[&str]) -> Result<[Option<u64>; 4], String> {
        let written = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(written.path(), file).unwrap();
        let config = ["server", "--config", written.path().to_str().unwrap()];
        let environment = |name: &str| (name == "DFS_SCRUB_BYTES_PER_SEC").then(|| "16 MiB".into());
        let loaded =
            load_from::<Settings, Settings>(config.iter().chain(flags).map(Into::into), &environment);
        let all = loaded.map_err(|error| error.to_string())?;
        Ok([all.capacity, all.scrub_bytes_per_sec, all.auto_drain_ms, all.period_days])
    }

    #[test]
    fn units_are_read_in_files_flags_and_variables() {
        let wanted = Ok([500 << 30, 16 << 20, 600_000, 14].map(Some));
        assert_eq!(
            load("\u{feff}capacity = \"500G\"\nauto_drain_ms = \"10m\"\nperiod_days = \"2w\"", &[]),
            wanted
        );
        assert_eq!(load("period_days = 14", &["--capacity", "500 GiB", "--auto-drain-ms", "600000"]), wanted);
    }

    #[test]
    fn counts_take_a_unit() {
        let line = ["server", "--connections", "10k"].into_iter().map(Into::into);
        assert_eq!(load_from::<Settings, Settings>(line, &|_| None).unwrap().connections, Some(10_000));
        assert!(load("connections = \"10k\"", &[]).is_ok());
    }

    #[test]
    fn a_wrong_value_is_named() {
        let error = load("capacity = \"1,5G\"", &[]).unwrap_err();
        assert!(error.contains("capacity") && error.contains("comma"), "{error}");
        let error = load("", &["--period-days", "36h"]).unwrap_err();
        assert!(error.contains("--period-days") && error.contains("whole number"), "{error}");
    }
}
