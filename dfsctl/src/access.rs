//! `dfsctl access`: who can read and write a path, and why.

use admin_json::AccessEntry;
use dfs_client::v1::ReaderKind;
use dfs_client::{AccessReport, v1};
use serde_json::json;

use crate::file::address::Address;
use crate::file::not_found::is_directory;
use crate::{CliError, Context, format, table};

/// Show who can read and write a bucket, a folder or a file, and why
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  dfsctl access dfs://photos/
  dfsctl access dfs://photos/2026/cat.jpg
  dfsctl access dfs://photos/ --output json | jq '.entries[] | select(.write != \"no\")'

You must manage the bucket. `some` means only some files of the folder. `conditional` means that it depends on the request,
for example on its address. Users who have just what all users have are not named. A user's key can allow less than is shown.")]
pub(crate) struct AccessArgs {
    /// dfs://BUCKET/, a folder, or a file, which need not exist
    path: String,
}

pub(crate) async fn run(args: AccessArgs, context: &Context) -> Result<(), CliError> {
    let mut address = Address::parse(&args.path)?;
    let client = context.client().await?;
    let mut report = client.explain_access(&address.path()).await?;
    if report.missing && is_directory(&client, &address).await.unwrap_or(false) {
        address.key = address.prefix();
        report = client.explain_access(&address.path()).await?;
    }
    let entries: Vec<_> = report.entries.iter().map(AccessEntry::from).collect();
    let value = json!({
        "path": address.path(),
        "missing": report.missing,
        "file_acls": report.file_acls,
        "entries": entries,
    });
    context.output.result(&value, || text(&report, address.is_directory()))?;
    if report.missing {
        let note = format!("there is no file {address}: this holds for a new file of that name");
        context.output.note(format::printable(&note));
    }
    if report.file_acls {
        context.output.note("files in this folder can have ACLs of their own: name a file to see those");
    }
    Ok(())
}

/// Each reason has a line of its own.
fn text(report: &AccessReport, is_folder: bool) -> String {
    let mut rows = Vec::new();
    for entry in &report.entries {
        let AccessEntry { read, list, write, delete, reasons, more_reasons, .. } = entry.into();
        let reasons = reasons.iter().map(|reason| format::printable(&reason.summary));
        let mut reasons = reasons.chain(more_reasons.then(|| "and more".to_owned()));
        let list = if is_folder { list } else { "-".to_owned() };
        rows.push([who(entry), read, list, write, delete, reasons.next().unwrap_or_default()]);
        rows.extend(reasons.map(|reason| ["", "", "", "", "", &reason].map(str::to_owned)));
    }
    table::table(["WHO", "READ", "LIST", "WRITE", "DELETE", "WHY"], &[], rows)
}

pub(crate) fn who(entry: &v1::AccessEntry) -> String {
    let name = &entry.name;
    match entry.kind() {
        ReaderKind::Public => "the public".to_owned(),
        ReaderKind::Ipfs => "IPFS".to_owned(),
        ReaderKind::AllUsers => "all users".to_owned(),
        ReaderKind::Group => format!("{name} (group)"),
        ReaderKind::Link => format!("link of {name}"),
        ReaderKind::User | ReaderKind::Unspecified => name.clone(),
    }
}
