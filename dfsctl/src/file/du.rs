//! `dfsctl du`.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use serde::Serialize;
use serde_json::json;

use super::address::{Address, is_folder_marker};
use super::listing::{Deleted, files_under};
use super::not_found::nothing_under;
use crate::{CliError, Context, format, table};

/// Show how much is stored below directories
///
/// This adds up the current versions. `dfsctl bucket show` also counts older versions and deleted files.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl du dfs://docs/                 each directory in it, and all together\n  dfsctl du --depth 0 dfs://docs/2026/  only the sum"
)]
pub(crate) struct DuArgs {
    /// dfs://BUCKET/PREFIX
    #[arg(required = true, value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Show directories down to this level
    #[arg(long, short, value_name = "N", default_value_t = 1)]
    depth: usize,
}

#[derive(Serialize)]
struct DirectoryUsage {
    path: String,
    bytes: u64,
    files: u64,
}

pub(crate) async fn run(args: DuArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let mut directories = Vec::new();
    for address in &args.addresses {
        let address = Address::parse(address)?;
        // Bytes and files, by the directory's key below the address.
        let mut sums: BTreeMap<String, (u64, u64)> = BTreeMap::new();
        let mut listed = std::pin::pin!(files_under(&client, &address, Deleted::Hidden));
        while let Some((key, info)) = listed.try_next().await? {
            let ends = key.match_indices('/').map(|(slash, _)| slash + 1).take(args.depth);
            for end in std::iter::once(0).chain(ends) {
                let (bytes, files) = sums.entry(key[..end].to_owned()).or_default();
                *bytes += info.size;
                *files += u64::from(!is_folder_marker(&info));
            }
        }
        let (path, (bytes, files)) = match sums.remove("") {
            Some(all) => (address.join(""), all),
            None if address.key.is_empty() => (address.clone(), (0, 0)),
            None if address.is_directory() => return Err(nothing_under(&address)),
            None => match client.stat(&address.file()?).await? {
                info if info.deleted => return Err(nothing_under(&address)),
                info => (address.clone(), (info.size, 1)),
            },
        };
        let inner = sums.into_iter().map(|(key, (bytes, files))| (address.join(&key), bytes, files));
        let rows = inner.chain([(path, bytes, files)]);
        directories.extend(rows.map(|(path, bytes, files)| DirectoryUsage {
            path: path.to_string(),
            bytes,
            files,
        }));
    }
    context.output.result(&json!({ "directories": directories }), || {
        let row = |one: &DirectoryUsage| {
            [format::size(one.bytes), one.files.to_string(), format::printable(&one.path)]
        };
        table::table(["SIZE", "FILES", "PATH"], &[], directories.iter().map(row))
    })
}
