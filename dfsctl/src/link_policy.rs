//! `dfsctl share policy`: who may make links, and what a link must have.

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use dfs_client::Client;
use dfs_client::v1::{LinkMakers, LinkPolicy};
use serde_json::json;

use crate::{CliError, Context, flag_values, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl share policy photos
  dfsctl share policy photos --makers owner
  dfsctl share policy --cluster --max-lifetime 30d --password required

A new link must meet the policies of both its bucket and the cluster. Links that exist stay. What you do not name is unchanged.";

/// Show or change who may make links in a bucket or in the cluster, and what a link must have
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PolicyArgs {
    #[arg(value_parser = flag_values::bucket, required_unless_present = "cluster")]
    bucket: Option<String>,
    /// The policy for all buckets, which only administrators change
    #[arg(long, conflicts_with = "bucket")]
    cluster: bool,
    /// Who may make links. Administrators count as owners
    #[arg(long, value_name = "WHO", value_parser = PossibleValuesParser::new(LinkMakers::ALL.map(LinkMakers::word)).map(makers))]
    makers: Option<LinkMakers>,
    /// A link must expire within this time: 12h, 30d, or `none`
    #[arg(long, value_name = "TIME", value_parser = parse_lifetime)]
    max_lifetime: Option<u64>,
    /// Whether a link needs a password
    #[arg(long, value_enum)]
    password: Option<Password>,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Password {
    Required,
    Optional,
}

fn makers(word: String) -> LinkMakers {
    LinkMakers::ALL.into_iter().find(|makers| makers.word() == word).unwrap_or(LinkMakers::Nobody)
}

/// 0 is no limit.
fn parse_lifetime(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    match format::parse_duration_ms(text)? {
        0 => Err("`none` sets no limit, and `--makers nobody` allows no links".to_owned()),
        ms => Ok(ms),
    }
}

pub(crate) async fn run(args: PolicyArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let before = match &args.bucket {
        Some(name) => client.bucket(name).await?.link_policy,
        None => client.status().await?.link_policy,
    };
    let before = before.unwrap_or_default();
    let policy = LinkPolicy {
        makers: args.makers.map_or(before.makers, Into::into),
        max_lifetime_ms: args.max_lifetime.unwrap_or(before.max_lifetime_ms),
        needs_password: args.password.map_or(before.needs_password, |wanted| wanted == Password::Required),
    };
    if args.makers.is_some() || args.max_lifetime.is_some() || args.password.is_some() {
        client.set_link_policy(args.bucket.as_deref().unwrap_or_default(), policy).await?;
    }
    let mut value = json!(admin_json::LinkPolicy::from(policy));
    value["bucket"] = json!(args.bucket);
    context.output.result(&value, || text(policy))
}

pub(crate) fn text(policy: LinkPolicy) -> String {
    let lifetime = match policy.max_lifetime_ms {
        0 => "without a limit of time".to_owned(),
        ms => format!("for at most {}", format::exact_duration(ms)),
    };
    let password = if policy.needs_password { "required" } else { "optional" };
    format!("made by {}, {lifetime}, password {password}", policy.makers().word())
}
