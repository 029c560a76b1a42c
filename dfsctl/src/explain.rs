//! `dfsctl explain`: what the code of an error or a finding means, and what to do, without any server.

use dfs_client::ErrorCode;
use dfs_types::troubleshooting;
use serde_json::json;

use crate::markdown::plain_text;
use crate::{CliError, Context};

const GUIDE: &str = include_str!("../../docs/troubleshooting.md");
/// Each row of their tables begins with a word, and ends with its meaning and what to do.
const FINDINGS: &str = include_str!("../../docs/reference/findings.md");
const REASONS: &str = include_str!("../../docs/reference/reasons.md");
const GUIDE_PATH: &str = "docs/troubleshooting.md";
const TABLES: [(&str, &str); 2] =
    [(FINDINGS, "docs/reference/findings.md"), (REASONS, "docs/reference/reasons.md")];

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

/// Say what the code or reason of an error or a finding means, and what to do
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl explain not_enough_nodes\n  dfsctl explain node_down\n  dfsctl explain            # all codes"
)]
pub(crate) struct ExplainArgs {
    /// The code, as an error, a finding or an alert shows it [default: list all codes]
    code: Option<String>,
}

struct Explanation {
    code: &'static str,
    meaning: String,
    entry: String,
}

pub(crate) fn run(args: ExplainArgs, context: &Context) -> Result<(), CliError> {
    let all = explanations();
    let Some(typed) = args.code else {
        let codes: Vec<_> = all.iter().map(|one| json!({"code": one.code, "meaning": one.meaning})).collect();
        return context.output.result(&json!({ "codes": codes }), || {
            let lines: Vec<_> = all.iter().map(|one| format!("{:<24} {}", one.code, one.meaning)).collect();
            lines.join("\n")
        });
    };
    // As it is copied out of JSON or an alert, or typed from memory.
    let word = typed.trim_matches(|c: char| !c.is_alphanumeric()).to_lowercase().replace(['-', ' '], "_");
    let Explanation { code, meaning, entry } = all.iter().find(|one| one.code == word).ok_or_else(|| {
        CliError::usage(format!("{typed:?} is not the code of an error or a finding"))
            .with_hint("`dfsctl explain` lists them all")
    })?;
    context.output.result(&json!({"code": code, "meaning": meaning, "entry": entry}), || entry.clone())
}

fn explanations() -> Vec<Explanation> {
    let of_servers = ErrorCode::ALL.iter().map(|code| Explanation {
        code: code.as_str(),
        meaning: plain_text(code.meaning(), GUIDE_PATH),
        entry: plain_text(troubleshooting::entry_in(GUIDE, *code).trim_end(), GUIDE_PATH),
    });
    let of_dfsctl = OF_DFSCTL.iter().map(|&(code, meaning)| {
        let meaning = plain_text(meaning, GUIDE_PATH);
        Explanation { code, entry: meaning.clone(), meaning }
    });
    let mut all: Vec<_> = of_servers.chain(of_dfsctl).collect();
    let rows =
        TABLES.iter().flat_map(|&(table, page)| table.lines().filter_map(move |line| of_row(line, page)));
    for row in rows {
        match all.iter_mut().find(|known| known.code == row.code) {
            Some(known) => known.entry += &format!("\n\n{}", row.entry),
            None => all.push(row),
        }
    }
    all
}

fn of_row(line: &'static str, page: &str) -> Option<Explanation> {
    let cells: Vec<&str> = line.strip_prefix("| `")?.strip_suffix(" |")?.split(" | ").collect();
    let [code, kind, meaning, remedy] = cells[..] else { return None };
    let code = code.strip_suffix('`')?;
    let entry = plain_text(&format!("{code} ({kind}): {meaning}.\n\n{remedy}."), page);
    Some(Explanation { code, meaning: plain_text(meaning, page), entry })
}
