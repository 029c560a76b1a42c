//! `dfsctl status`: short for `dfsctl cluster status`. With a CID it is the released name of `dfsctl ipfs status`.

use clap::{Args as _, FromArgMatches as _};

use crate::cluster::{self, ClusterArgs};
use crate::{CliError, Context, ipfs};

/// Show the cluster: its health, its servers, and what is stored
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl status\n  dfsctl status --output json | jq .findings\n\nThis is short for `dfsctl cluster status`. `dfsctl stat` shows a file."
)]
pub(crate) struct StatusArgs {
    /// Show this content of IPFS instead, as `dfsctl ipfs status` does
    #[arg(value_name = "CID")]
    content: Option<String>,
}

pub(crate) async fn run(args: StatusArgs, context: &Context) -> Result<(), CliError> {
    if let Some(content) = args.content {
        ipfs::must_be_content(&content).map_err(|mut error| {
            let others = "`dfsctl status` alone shows the cluster, `dfsctl stat` a file, and `dfsctl bucket show` a bucket";
            let hint = error.hint.take().map_or_else(|| others.to_owned(), |hint| format!("{hint}. {others}"));
            error.with_hint(hint)
        })?;
        return ipfs::status::run(&content, context).await;
    }
    let parsed = ClusterArgs::augment_args(clap::Command::new("cluster"))
        .try_get_matches_from(["cluster", "status"])
        .and_then(|matches| ClusterArgs::from_arg_matches(&matches));
    Box::pin(cluster::run(parsed.expect("`cluster status` needs no argument"), context)).await
}
