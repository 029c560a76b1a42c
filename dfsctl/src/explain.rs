//! `dfsctl explain`: what an error code means and what to do, without any server.

use dfs_client::ErrorCode;
use dfs_types::troubleshooting;
use serde_json::json;

use crate::{CliError, Context};

const GUIDE: &str = include_str!("../../docs/troubleshooting.md");

/// The codes that only dfsctl has, in its own errors, and what they mean. [`ErrorCode`] has all others.
const OF_DFSCTL: &[(&str, &str)] = &[
    ("usage", "The command line is wrong. The message says why, and --help has examples."),
    ("failed", "The command failed for a reason that has no code. The message names it."),
    ("partial", "Some files were done and others not. The report says why for each that was not."),
    ("interrupted", "Ctrl-C or another signal ended the command. The message says how to go on."),
    (
        "conflict",
        "The cluster of `dfsctl dev` is in another state than the command needs: see `dfsctl dev status`.",
    ),
    ("http", "The server answered `dfsctl curl` with an error that has no code. Its answer was printed."),
    (
        "copies_missing",
        "Some files have fewer copies than they should have. The cluster makes the others by itself if enough chunk servers \
         are up, and if a good copy is left: see `dfsctl node ls`.",
    ),
    (
        "content_lost",
        "Some files have a chunk without any copy on a chunk server that is up. Start those that are down: see `dfsctl node \
         ls`. If `dfsctl cluster fsck --verify` found all its copies damaged, the cluster tries to merge their good parts.",
    ),
];

/// Say what an error code means and what to do
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl explain not_enough_nodes\n  dfsctl explain            # all codes"
)]
pub(crate) struct ExplainArgs {
    /// The code, as an error shows it [default: list all codes]
    code: Option<String>,
}

pub(crate) fn run(args: ExplainArgs, context: &Context) -> Result<(), CliError> {
    let of_all = ErrorCode::ALL.iter().map(|code| (code.as_str(), code.meaning()));
    let mut codes = of_all.chain(OF_DFSCTL.iter().copied());
    let Some(word) = args.code else {
        let all: Vec<_> = codes.collect();
        let value = json!({
            "codes": all.iter().map(|(code, meaning)| json!({"code": code, "meaning": meaning})).collect::<Vec<_>>()
        });
        return context.output.result(&value, || {
            let lines: Vec<_> = all.iter().map(|(code, meaning)| format!("{code:<20} {meaning}")).collect();
            lines.join("\n")
        });
    };
    let (code, meaning) = codes.find(|(code, _)| *code == word).ok_or_else(|| {
        CliError::usage(format!("{word:?} is not an error code")).with_hint("`dfsctl explain` lists them all")
    })?;
    let entry =
        ErrorCode::from_word(code).map_or(meaning, |code| troubleshooting::entry_in(GUIDE, code).trim_end());
    context.output.result(&json!({"code": code, "meaning": meaning, "entry": entry}), || entry.to_owned())
}
