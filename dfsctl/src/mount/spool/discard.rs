//! `dfsctl spool discard`: drops uncommitted files for good. Only what the plan has shown goes, and never from under a mount.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_mount::PendingFile;
use dfsctl_kit::countdown::Countdown;
use serde_json::json;

use super::Spool;
use crate::file::address::Address;
use crate::format::{printable, size};
use crate::{CliError, Context, Exit};

const EXAMPLES: &str = "\
Examples:
  dfsctl spool discard --dry-run /mnt/photos
  dfsctl spool discard /mnt/photos dfs://photos/2026/conf     only this file
  dfsctl spool discard --from-spool /state/ID/spool

The cluster keeps its versions. What the spool holds is nowhere else: `dfsctl spool export` makes a copy.";

#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct DiscardArgs {
    /// The mount point
    #[arg(value_name = "DIR")]
    mount_point: PathBuf,
    /// dfs://BUCKET/KEY, as `spool ls` shows it [default: all]
    #[arg(value_name = "FILE", conflicts_with = "from_spool")]
    files: Vec<String>,
    /// DIR is the spool itself, such as that of a mount with --fd
    #[arg(long)]
    from_spool: bool,
    /// Show what would be dropped, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    #[command(flatten)]
    countdown: Countdown,
}

/// What goes from one spool.
struct Selection {
    folder: PathBuf,
    /// What stands before a key when it is shown. Empty if the bucket is unknown.
    bucket_address: String,
    files: Vec<PendingFile>,
}

pub(super) async fn run(args: &DiscardArgs, context: &Context) -> Result<(), CliError> {
    if args.from_spool {
        let folder = args.mount_point.clone();
        super::check_is_spool(&folder)?;
        let files = dfs_mount::pending_in(&folder)
            .map_err(|error| CliError::io(format!("reading {}", folder.display()), error))?;
        return discard(args, &[Selection { folder, bucket_address: String::new(), files }], context).await;
    }
    let (mut spools, errors) = super::find(Some(&args.mount_point))?;
    // A spool that cannot be read would stay, with files that no plan has shown.
    super::report_errors(context, errors)?;
    keep_named(&mut spools, &args.files)?;
    let (mut selections, mut locks) = (Vec::new(), Vec::new());
    for Spool { state, files } in spools.into_iter().filter(|spool| !spool.files.is_empty()) {
        if state.is_running() {
            return Err(in_use(&state.spool_dir()));
        }
        // No mount starts, and commits these files, during the countdown.
        locks.push(state.lock(Duration::ZERO).await?);
        let bucket_address = format!("dfs://{}/", state.record.bucket);
        selections.push(Selection { folder: state.spool_dir(), bucket_address, files });
    }
    discard(args, &selections, context).await
}

/// Without names all files stay selected. A name that no spool has is an error, so a typing mistake drops nothing.
fn keep_named(spools: &mut [Spool], names: &[String]) -> Result<(), CliError> {
    let wanted = names.iter().map(|name| Address::parse(name)).collect::<Result<Vec<_>, _>>()?;
    let is = |address: &Address, bucket: &str, file: &PendingFile| {
        address.bucket == bucket && address.key == file.key
    };
    for address in &wanted {
        let has =
            |spool: &Spool| spool.files.iter().any(|file| is(address, &spool.state.record.bucket, file));
        if !spools.iter().any(has) {
            let error = CliError::failed(format!("{address} does not wait in the spool of this mount"));
            return Err(CliError { exit: Exit::NotFound, ..error }
                .with_hint("nothing was dropped; `dfsctl spool ls` shows what waits"));
        }
    }
    if !wanted.is_empty() {
        for Spool { state, files } in spools {
            files.retain(|file| wanted.iter().any(|address| is(address, &state.record.bucket, file)));
        }
    }
    Ok(())
}

async fn discard(args: &DiscardArgs, selections: &[Selection], context: &Context) -> Result<(), CliError> {
    for selection in selections {
        // This only tries the spool's own lock, which is all that a mount with --fd holds.
        remove(&selection.folder, &[])?;
    }
    let files: Vec<&PendingFile> = selections.iter().flat_map(|selection| &selection.files).collect();
    if !files.is_empty() && !args.dry_run {
        args.countdown.announce(context, &plan(selections)).await?;
        for selection in selections {
            remove(&selection.folder, &selection.files)?;
        }
    }
    context.output.result(&json!({ "files": files, "dry_run": args.dry_run }), || match files.len() {
        0 => "no file waits in the spool of this mount".to_owned(),
        _ if args.dry_run => plan(selections),
        count => format!("discarded files: {count}"),
    })
}

fn plan(selections: &[Selection]) -> String {
    let mut lines =
        vec!["These uncommitted changes are dropped, and the cluster never gets them:".to_owned()];
    for Selection { bucket_address, files, .. } in selections {
        let line = |file: &PendingFile| format!("  {bucket_address}{} ({})", file.key, size(file.bytes));
        lines.extend(files.iter().map(|file| printable(&line(file))));
    }
    lines.join("\n")
}

fn remove(spool: &Path, files: &[PendingFile]) -> Result<(), CliError> {
    dfs_mount::discard_spool(spool, files).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => in_use(spool),
        _ => CliError::io(format!("discarding files of {}", spool.display()), error),
    })
}

fn in_use(spool: &Path) -> CliError {
    let error = CliError::failed(format!("a running mount uses the spool {}", spool.display()));
    CliError { exit: Exit::Conflict, ..error }
        .with_hint("unmount it, and wait until `dfsctl spool ls` shows it as stopped")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mount::state::{MountRecord, MountState};

    fn file(key: &str) -> PendingFile {
        PendingFile { key: key.to_owned(), bytes: 5, error: None }
    }

    fn kept(names: &[&str]) -> Result<Vec<String>, Exit> {
        let record = MountRecord {
            cluster_id: "c".to_owned(),
            bucket: "photos".to_owned(),
            prefix: "2026".to_owned(),
            mount_point: "/mnt/a".into(),
            config: "/etc/a.toml".into(),
            spool: None,
        };
        let state = MountState::new(Path::new("/s"), record);
        let mut spools = [Spool { state, files: vec![file("2026/a"), file("2026/ab")] }];
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        keep_named(&mut spools, &names).map_err(|error| error.exit)?;
        Ok(spools[0].files.iter().map(|file| file.key.clone()).collect())
    }

    #[test]
    fn only_a_whole_address_selects_a_file() {
        assert_eq!(kept(&[]).unwrap(), ["2026/a", "2026/ab"]);
        assert_eq!(kept(&["dfs://photos/2026/a"]).unwrap(), ["2026/a"]);
        for wrong in ["dfs://photos/2026/", "dfs://films/2026/a", "dfs://photos/a"] {
            assert_eq!(kept(&["dfs://photos/2026/a", wrong]), Err(Exit::NotFound), "{wrong}");
        }
    }

    #[test]
    fn a_key_cannot_add_lines_to_the_plan() {
        let files = vec![file("a\n  b\u{1b}[2J")];
        let plan = plan(&[Selection { folder: PathBuf::new(), bucket_address: String::new(), files }]);
        assert!(plan.lines().count() == 2 && !plan.contains('\u{1b}'), "{plan}");
    }
}
