//! `dfsctl find`.

use std::io::{IsTerminal as _, Write as _};

use dfs_client::v1::list_entry::Kind;
use dfs_client::{Client, v1};
use dfs_types::limits::MAX_LIST_ENTRIES;
use serde_json::json;

use super::address::Address;
use super::ls::file_json;
use super::not_found::nothing_under;
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl find dfs://docs/ invoice                  also Invoice-7.pdf and the folder INVOICES/
  dfsctl find --limit 20 dfs://docs/2026/ .pdf     prints a cursor if the search is not at its end
  dfsctl find --output json dfs://docs/ .pdf | jq -r '.entries[].path // empty'

TEXT is no pattern: * and ? stand for themselves. The exit code is 0 also if nothing matches.";

/// Find files and folders by a part of their name, in any case
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FindArgs {
    /// dfs://BUCKET/PREFIX
    #[arg(value_name = "ADDRESS")]
    address: String,
    /// A part of a name
    #[arg(value_name = "TEXT")]
    text: String,
    /// Stop after about so many matches
    #[arg(long, value_name = "N", value_parser = crate::flag_values::count(1..=u32::MAX))]
    limit: Option<u32>,
    /// Go on where a search of this address has stopped
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    cursor: Option<String>,
    /// End each match with NUL instead of a newline, and escape nothing: for `xargs -0`
    #[arg(long, short = '0')]
    zero: bool,
}

pub(crate) async fn run(args: FindArgs, context: &Context) -> Result<(), CliError> {
    let address = Address::parse(&args.address)?;
    let client = context.client().await?;
    let mut search = Search { cursor: args.cursor.clone().unwrap_or_default(), matches: 0, searched: 0 };
    let outcome = search.run(&client, &address, &args, context).await;
    let rest = Some(search.cursor.as_str()).filter(|cursor| !cursor.is_empty());
    let is_missing = search.searched == 0 && args.cursor.is_none() && !address.key.is_empty();
    if outcome.is_ok() && is_missing {
        return Err(nothing_under(&address));
    }
    if context.output.is_json() && (outcome.is_ok() || search.searched > 0) {
        let start = if search.matches == 0 { "{\"entries\":[" } else { "\n" };
        write_out(&format!("{start}],\"next_cursor\":{}}}\n", json!(rest)))?;
    }
    match rest {
        Some(cursor) if search.searched > 0 => context.output.note(how_to_go_on(cursor)),
        None if outcome.is_ok() && search.matches == 0 => context.output.note("no name matches"),
        _ => {}
    }
    outcome
}

/// How far a search has come. Matches are printed as they arrive, because they may not fit into memory.
struct Search {
    /// Behind the last page that was printed.
    cursor: String,
    matches: u64,
    searched: u64,
}

impl Search {
    async fn run(
        &mut self,
        client: &Client,
        address: &Address,
        args: &FindArgs,
        context: &Context,
    ) -> Result<(), CliError> {
        let most = args.limit.map_or(u64::MAX, u64::from);
        let escapes = std::io::stdout().is_terminal() && !args.zero;
        while self.matches < most {
            let request = v1::FindNamesRequest {
                bucket: address.bucket.clone(),
                prefix: address.prefix(),
                text: args.text.clone(),
                cursor: self.cursor.clone(),
                limit: (most - self.matches).min(MAX_LIST_ENTRIES.into()) as u32,
            };
            let page = client.find(request).await?;
            let mut lines = String::new();
            for kind in page.entries.into_iter().filter_map(|entry| entry.kind) {
                let (path, value) = match kind {
                    Kind::File(info) => (format!("dfs:/{}", info.path), file_json(&info)),
                    Kind::CommonPrefix(key) => {
                        let path = format!("dfs://{}/{key}", address.bucket);
                        (path.clone(), json!({ "prefix": path }))
                    }
                };
                if context.output.is_json() {
                    lines += if self.matches == 0 { "{\"entries\":[\n" } else { ",\n" };
                    lines += &value.to_string();
                } else {
                    lines += &if escapes { format::printable(&path) } else { path };
                    lines.push(if args.zero { '\0' } else { '\n' });
                }
                self.matches += 1;
            }
            write_out(&lines)?;
            self.searched += u64::from(page.searched);
            self.cursor = page.next_cursor;
            if self.cursor.is_empty() {
                break;
            }
            context.set_interrupt_message(format!("interrupted; {}", how_to_go_on(&self.cursor)));
        }
        Ok(())
    }
}

fn how_to_go_on(cursor: &str) -> String {
    format!("there is more to search: add --cursor {cursor}")
}

fn write_out(text: &str) -> Result<(), CliError> {
    let mut stdout = std::io::stdout().lock();
    let written = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
    written.map_err(|error| CliError::io("writing to standard output", error))
}
