//! `dfsctl lock`, and how locks are written and shown.

use clap::ValueEnum;
use dfs_client::v1::{LockMode, ObjectLock, Retention, SetLockRequest};
use dfs_client::{FileRef, v1};
use dfs_types::input::is_bare_number;
use dfs_types::{Clock as _, SystemClock};
use dfsctl_kit::countdown::Countdown;
use dfsctl_kit::expiry::Expiry;
use serde_json::json;

use super::address::Address;
use super::not_found::explained;
use crate::{CliError, Context, format};

/// Lock a version of a file, so that nobody can delete it early
///
/// The bucket needs locks: `dfsctl bucket set BUCKET --lock on`.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl lock dfs://docs/contract.pdf --for 365d\n  dfsctl lock dfs://docs/contract.pdf --for 365d --mode compliance   nobody can lift it\n  dfsctl lock dfs://docs/contract.pdf --for 0 --bypass               end it now\n  dfsctl lock dfs://docs/contract.pdf --hold on\n\n`dfsctl stat` shows the lock. The file can still be written over and deleted, and the locked version stays."
)]
pub(crate) struct LockArgs {
    /// dfs://BUCKET/KEY
    #[arg(value_name = "FILE")]
    file: String,
    /// How long the lock lasts from now on: 24h, 365d, or until a date such as 2030-03-01. 0 ends it
    #[arg(long = "for", value_name = "TIME", value_parser = Expiry::parse)]
    time: Option<Expiry>,
    /// governance: those who manage the bucket can lift the lock. compliance: nobody can
    #[arg(long, value_enum, default_value_t = Mode::Governance)]
    mode: Mode,
    /// Begin or lift a legal hold, which lasts until somebody lifts it
    #[arg(long, value_enum, required_unless_present = "time")]
    hold: Option<Hold>,
    /// Shorten or end a lock that is there already, if you may lift it
    #[arg(long, requires = "time")]
    bypass: bool,
    /// Lock this version instead of the current one
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
    #[command(flatten)]
    countdown: Countdown,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    Governance,
    Compliance,
}

#[derive(Clone, Copy, PartialEq, Debug, ValueEnum)]
enum Hold {
    On,
    Off,
}

pub(crate) async fn run(args: LockArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let address = Address::parse(&args.file)?;
    let mut file = FileRef::from(&address.file()?);
    if let Some(version) = args.version {
        file = file.at_version(version);
    }
    let mode = match args.mode {
        Mode::Governance => LockMode::Governance,
        Mode::Compliance => LockMode::Compliance,
    };
    let now = SystemClock::new().unix_millis();
    let request = SetLockRequest {
        retention: args.time.map(|time| match time {
            Expiry::NOW => Retention::default(),
            time => Retention {
                mode: mode.into(),
                until_unix_ms: match time {
                    Expiry::At { unix_ms } => unix_ms,
                    _ => now.saturating_add(time.lifetime_ms()),
                },
                ..Retention::default()
            },
        }),
        legal_hold: args.hold.map(|hold| hold == Hold::On),
        bypass_retention: args.bypass,
        ..Default::default()
    };
    if let Some(retention) = request.retention.filter(|retention| retention.mode() == LockMode::Compliance) {
        let end = format::time(retention.until_unix_ms);
        let plan = format!(
            "This will lock a version of {address} until {end}. Not even an administrator can delete it earlier."
        );
        args.countdown.announce(context, &plan).await?;
    }
    let set = client.set_lock(file, request).await;
    let set = explained(&client, &address, set, "locks belong to files, and not to directories").await?;
    let value = json!({ "path": address.to_string(), "version": set.version });
    context.output.result(&value, || format!("version {}", set.version))
}

/// Reads the option `--lock` of a bucket: `on`, or a lock for each new version, such as `governance=30d` or `compliance=7y`.
pub(crate) fn parse_rule(text: &str) -> Result<ObjectLock, String> {
    if text == "on" {
        return Ok(ObjectLock::default());
    }
    let wrong = || {
        "this must be on, or a mode and whole days or years, such as governance=30d or compliance=7y"
            .to_owned()
    };
    let (mode, time) = text.split_once('=').ok_or_else(wrong)?;
    let mode = match mode {
        "governance" => LockMode::Governance,
        "compliance" => LockMode::Compliance,
        _ => return Err(wrong()),
    };
    // S3 knows these locks only in whole days or whole years.
    let is_years = time.trim_start_matches(|c: char| !c.is_alphabetic()).starts_with(['y', 'Y']);
    let unit_ms = format::parse_duration_ms(if is_years { "1y" } else { "1d" })?;
    let ms = format::parse_duration_ms(time).ok().filter(|ms| ms % unit_ms == 0 && !is_bare_number(time));
    let count = ms.and_then(|ms| u32::try_from(ms / unit_ms).ok()).ok_or_else(wrong)?;
    let (days, years) = if is_years { (0, count) } else { (count, 0) };
    Ok(ObjectLock { mode: mode.into(), days, years })
}

/// The lock of a version in words, for `dfsctl stat`.
pub(crate) fn lock_text(info: &v1::FileInfo) -> Option<String> {
    if info.retention_hidden || info.legal_hold_hidden {
        return Some("hidden by a policy".to_owned());
    }
    let lock = info.lock?;
    let retention = lock.retention.map(|retention| {
        format!("{} until {}", retention.mode().word(), format::time(retention.until_unix_ms))
    });
    let hold = lock.legal_hold.then(|| "legal hold".to_owned());
    Some(retention.into_iter().chain(hold).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_shown_as_they_are_written() {
        for text in ["on", "governance=30d", "compliance=7y"] {
            assert_eq!(admin_json::lock_rule_text(Some(&parse_rule(text).unwrap())), text);
        }
        for (typed, shown) in [
            ("governance=2w", "governance=14d"),
            ("governance=30 days", "governance=30d"),
            ("compliance=7 years", "compliance=7y"),
        ] {
            assert_eq!(admin_json::lock_rule_text(Some(&parse_rule(typed).unwrap())), shown);
        }
        assert_eq!(admin_json::lock_rule_text(None), "off");
        for bad in ["off", "", "governance", "governance=30", "governance=36h", "hold=1d", "compliance=-1y"] {
            assert!(parse_rule(bad).is_err(), "{bad}");
        }
    }
}
