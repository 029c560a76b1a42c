//! `dfsctl audit`: reads and checks the audit log.
//!
//! The changes are one log. Each metadata server has another one with reads, refusals and security events. `sources.rs` reads
//! all of them at once, in the order of time.

mod record;
mod sources;
mod verify;

use std::time::Duration;

use dfs_client::v1;
use dfs_types::{Clock as _, SystemClock};

use crate::moment::Moment;
use crate::{CliError, Context};
use record::print;
use sources::Sources;

/// The pause between two looks of `tail --follow`.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Show who did what, when and from where. For administrators
#[derive(clap::Args, Debug)]
pub(crate) struct AuditArgs {
    #[command(subcommand)]
    command: AuditCommand,
}

#[derive(clap::Subcommand, Debug)]
enum AuditCommand {
    /// Show the newest records
    #[command(
        after_help = "Examples:\n  dfsctl audit tail\n  dfsctl audit tail --follow --events\n  dfsctl audit tail --follow --output json >> audit.jsonl    keeps them for longer than the cluster"
    )]
    Tail {
        /// Look at so many records of each log
        #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 20, value_parser = crate::flag_values::count(0..=u64::MAX))]
        count: u64,
        /// Go on with new records, until Ctrl-C
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        filter: Filter,
    },
    /// Find records, the oldest first
    #[command(
        after_help = "Examples:\n  dfsctl audit search --since 1h --user ann\n  dfsctl audit search --path dfs://photos/2026/\n  dfsctl audit search --since 1d --refused\n  dfsctl audit search --output json > audit.jsonl            exports all, a JSON document in each line"
    )]
    Search {
        /// Only records from then on: an age such as 30min or 7d, a date in UTC such as 2026-12-26, or RFC 3339
        #[arg(long, value_name = "MOMENT", value_parser = Moment::parse)]
        since: Option<Moment>,
        /// Only records that are older
        #[arg(long, value_name = "MOMENT", value_parser = Moment::parse)]
        until: Option<Moment>,
        #[command(flatten)]
        filter: Filter,
    },
    /// Check that nobody has changed, deleted or moved a record. The exit code is 7 if somebody has
    #[command(
        after_help = "Examples:\n  dfsctl audit verify\n  dfsctl audit verify --output json | jq '.logs[].faults[]'"
    )]
    Verify,
}

#[derive(clap::Args, Debug)]
struct Filter {
    /// Only what this user did
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only what concerned this file, or the files below it if it ends with a slash
    #[arg(long, value_name = "ADDRESS")]
    path: Option<String>,
    /// Only this operation, such as Delete or OpenRead
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only the request with this id
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only what came from this address
    #[arg(long, value_name = "IP")]
    from: Option<std::net::IpAddr>,
    /// Only what was refused
    #[arg(long)]
    refused: bool,
    /// Only security events
    #[arg(long)]
    events: bool,
}

impl Filter {
    fn message(self) -> v1::AuditFilter {
        let path = self.path.unwrap_or_default();
        v1::AuditFilter {
            user: self.user.unwrap_or_default(),
            path: tool_kit::address::url_path(&path).unwrap_or(&path).to_owned(),
            operation: self.operation.unwrap_or_default(),
            request_id: self.request_id.unwrap_or_default(),
            address: self.from.map_or_else(String::new, |address| address.to_string()),
            refused: self.refused,
            events: self.events,
            ..Default::default()
        }
    }
}

pub(crate) async fn run(args: AuditArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        AuditCommand::Tail { count, follow, filter } => {
            let mut sources = Sources::new(client, filter.message(), count, context.output).await?;
            let mut newest = Vec::new();
            while let Some(found) = sources.next().await? {
                newest.push(found);
            }
            let skip = newest.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
            newest.iter().skip(skip).try_for_each(|found| print(context.output, found))?;
            if follow {
                loop {
                    tokio::time::sleep(LOOK_AGAIN).await;
                    sources.look_again();
                    while let Some(found) = sources.next().await? {
                        print(context.output, &found)?;
                    }
                }
            }
            sources.finish()
        }
        AuditCommand::Search { since, until, filter } => {
            let now = SystemClock::new().unix_millis();
            let at = |moment: Option<Moment>| moment.map_or(0, |moment| moment.unix_ms(now));
            let filter =
                v1::AuditFilter { from_unix_ms: at(since), to_unix_ms: at(until), ..filter.message() };
            let mut sources = Sources::new(client, filter, 0, context.output).await?;
            while let Some(found) = sources.next().await? {
                sources.aside(|| print(context.output, &found))?;
            }
            sources.finish()
        }
        AuditCommand::Verify => verify::run(&client, context.output).await,
    }
}
