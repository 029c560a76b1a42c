//! `dfsctl quota`, and how other commands show what buckets and users have.

use clap::Subcommand;
use dfs_client::{Client, QuotaOf, v1};
use serde_json::{Value, json};

use crate::{CliError, Context, format, table};

/// Show what buckets and users have, and limit it
///
/// A bucket counts for the user to whom it belongs, no matter who writes there. All bytes of a file count, also if the
/// cluster has equal content already. Older versions and deleted files that are kept for a while do not use up the
/// quota. They have an allowance of the same size, and when it is used up, the oldest of them are deleted early.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl quota set --user ann --bytes 100G\n  dfsctl quota set --bucket photos --bytes 10G --files 50000\n  dfsctl quota show"
)]
pub(crate) struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Subcommand, Debug)]
enum QuotaCommand {
    /// Show one bucket or user, or all that you may see
    Show {
        #[command(flatten)]
        of: Of,
    },
    /// Set limits (administrators only). What is not given stays, and so does what is stored already
    Set {
        #[command(flatten)]
        of: Of,
        /// Bytes of all current files together: 500M, 10G, 2T
        #[arg(long, value_name = "SIZE", value_parser = format::parse_size)]
        bytes: Option<u64>,
        /// Current files: 5000, 10k, 2M
        #[arg(long, value_name = "N", value_parser = crate::flag_values::count(0..=u64::MAX))]
        files: Option<u64>,
    },
    /// End both limits (administrators only)
    Clear {
        #[command(flatten)]
        of: Of,
    },
}

#[derive(clap::Args, Debug)]
#[group(id = "whose", required = false, multiple = false)]
struct Of {
    /// All buckets of this user together
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// This bucket
    #[arg(long, value_name = "NAME", value_parser = crate::flag_values::bucket)]
    bucket: Option<String>,
}

impl Of {
    fn named(self) -> Option<QuotaOf> {
        self.user.map(QuotaOf::User).or(self.bucket.map(QuotaOf::Bucket))
    }

    fn must(self) -> Result<QuotaOf, CliError> {
        self.named().ok_or_else(|| CliError::usage("say whose: --user NAME or --bucket NAME"))
    }
}

pub(crate) async fn run(args: QuotaArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (of, limits, clear) = match args.command {
        QuotaCommand::Show { of } => return show(&client, of.named(), context).await,
        QuotaCommand::Set { of, bytes, files } => {
            if bytes.is_none() && files.is_none() {
                return Err(CliError::usage("nothing to set: give --bytes or --files"));
            }
            (of.must()?, v1::Quota { bytes, files }, false)
        }
        QuotaCommand::Clear { of } => (of.must()?, v1::Quota::default(), true),
    };
    let usage = client.set_quota(&of, limits, clear).await?;
    context.output.result(&quota_json(&of, &usage), || drawn(&[(of, usage)]))
}

async fn show(client: &Client, of: Option<QuotaOf>, context: &Context) -> Result<(), CliError> {
    let found = match of {
        Some(QuotaOf::Bucket(name)) => vec![of_bucket(client.bucket(&name).await?)],
        Some(QuotaOf::User(name)) => vec![of_user(client.principal(&name).await?)],
        None => {
            let caller = client.who_am_i().await?;
            let users = match v1::Role::try_from(caller.role) {
                Ok(v1::Role::Admin) => client.principals().await?,
                _ => vec![caller],
            };
            let buckets = client.buckets().await?;
            users.into_iter().map(of_user).chain(buckets.into_iter().map(of_bucket)).collect()
        }
    };
    let found: Vec<(QuotaOf, v1::Usage)> =
        found.into_iter().filter_map(|(of, usage)| Some((of, usage?))).collect();
    let value =
        json!({ "quotas": found.iter().map(|(of, usage)| quota_json(of, usage)).collect::<Vec<_>>() });
    context.output.result(&value, || {
        if found.is_empty() {
            context.output.note("nothing that you may see: usage is for those who manage a bucket");
            return String::new();
        }
        drawn(&found)
    })
}

fn of_bucket(bucket: v1::Bucket) -> (QuotaOf, Option<v1::Usage>) {
    (QuotaOf::Bucket(bucket.name), bucket.usage)
}

fn of_user(user: v1::PrincipalInfo) -> (QuotaOf, Option<v1::Usage>) {
    (QuotaOf::User(user.name), user.usage)
}

fn drawn(rows: &[(QuotaOf, v1::Usage)]) -> String {
    let row = |(of, usage): &(QuotaOf, v1::Usage)| {
        let name = match of {
            QuotaOf::Bucket(name) => format!("bucket {name}"),
            QuotaOf::User(name) => format!("user {name}"),
        };
        let (kept, uploads) = (usage.kept.unwrap_or_default(), usage.uploads.unwrap_or_default());
        [name, size(usage), files(usage), format::size(kept.bytes), format::size(uploads.bytes)]
    };
    let drawn = table::table(
        ["BUCKET OR USER", "SIZE", "FILES", "KEPT", "UPLOADS"],
        &["UPLOADS", "KEPT"],
        rows.iter().map(row),
    );
    match rows.iter().any(|(_, usage)| usage.counting) {
        true => format!("{drawn}\n{COUNTING}"),
        false => drawn,
    }
}

const COUNTING: &str = "stored files are still being counted after an upgrade: until then no quota holds";

/// `1.50 GiB of 10.00 GiB`, or without a limit only the first.
pub(crate) fn size(usage: &v1::Usage) -> String {
    let bytes = usage.stored.unwrap_or_default().bytes;
    out_of(format::size(bytes), usage.quota.and_then(|quota| quota.bytes).map(format::size))
}

pub(crate) fn files(usage: &v1::Usage) -> String {
    let files = usage.stored.unwrap_or_default().files;
    out_of(files.to_string(), usage.quota.and_then(|quota| quota.files).map(|most| most.to_string()))
}

fn out_of(has: String, most: Option<String>) -> String {
    match most {
        Some(most) => format!("{has} of {most}"),
        None => has,
    }
}

/// Lines for the commands that show one bucket or user.
pub(crate) fn fields(usage: Option<&v1::Usage>) -> Vec<[String; 2]> {
    let Some(usage) = usage else { return Vec::new() };
    let mut lines = vec![["size".to_owned(), size(usage)], ["files".to_owned(), files(usage)]];
    let (kept, uploads) = (usage.kept.unwrap_or_default(), usage.uploads.unwrap_or_default());
    if usage.saved_bytes > 0 {
        let bytes = usage.stored.unwrap_or_default().bytes.saturating_sub(usage.saved_bytes);
        lines.insert(1, ["compressed".to_owned(), format::size(bytes)]);
    }
    if kept.files > 0 {
        let text = format!("{} in {} older or deleted versions", format::size(kept.bytes), kept.files);
        lines.push(["kept".to_owned(), text]);
    }
    if uploads.files > 0 {
        lines
            .push(["uploads".to_owned(), format!("{}, {} open", format::size(uploads.bytes), uploads.files)]);
    }
    if usage.counting {
        lines.push(["counting".to_owned(), COUNTING.to_owned()]);
    }
    lines
}

pub(crate) fn usage_json(usage: &v1::Usage) -> Value {
    json!(admin_json::Usage::from(*usage))
}

fn quota_json(of: &QuotaOf, usage: &v1::Usage) -> Value {
    let mut value = usage_json(usage);
    let (bucket, user) = match of {
        QuotaOf::Bucket(name) => (Some(name), None),
        QuotaOf::User(name) => (None, Some(name)),
    };
    value["bucket"] = json!(bucket);
    value["user"] = json!(user);
    value
}
