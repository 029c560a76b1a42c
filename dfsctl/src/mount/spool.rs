//! `dfsctl spool`: what mounts on this machine have not committed yet.

mod discard;

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use dfs_mount::{ExportedFile, Mount, MountOptions, MountTarget, PendingFile};
use serde_json::{Value, json};

use super::state::{self, MountState};
use crate::format::{printable, size};
use crate::{CliError, Context, Exit, table};

/// How long `spool commit` retries unless `--timeout` is given.
const COMMIT_PATIENCE: Duration = Duration::from_secs(60);

/// See, commit, export or discard what mounts have written and the cluster does not have yet
#[derive(clap::Args, Debug)]
pub(crate) struct SpoolArgs {
    #[command(subcommand)]
    command: SpoolCommand,
}

#[derive(Subcommand, Debug)]
enum SpoolCommand {
    /// List the files that wait in the spools of your mounts. It needs no cluster
    #[command(after_help = "Examples:\n  dfsctl spool ls\n  sudo dfsctl spool ls /mnt/photos")]
    Ls {
        /// A mount point [default: all]
        #[arg(value_name = "DIR")]
        mount_point: Option<PathBuf>,
    },
    /// Commit what mounts that have ended left behind. A running mount retries by itself
    #[command(after_help = "Examples:\n  dfsctl spool commit\n  \
        dfsctl spool commit /mnt/photos --config new.toml     with another key than the mount had")]
    Commit {
        /// A mount point [default: all]
        #[arg(value_name = "DIR")]
        mount_point: Option<PathBuf>,
    },
    /// Copy the waiting files of a mount into a local folder. It needs no cluster, and leaves the spool as it is
    #[command(after_help = "Examples:\n  dfsctl spool export /mnt/photos ./rescued\n  \
        dfsctl spool export --from-spool /state/ID/spool /state/rescued")]
    Export {
        /// The mount point
        #[arg(value_name = "DIR")]
        mount_point: PathBuf,
        /// A folder that does not exist yet
        #[arg(value_name = "TO")]
        to: PathBuf,
        /// DIR is the spool itself, such as that of a mount with --fd
        #[arg(long)]
        from_spool: bool,
    },
    /// Drop the waiting files of a mount that has ended, for good. It needs no cluster
    Discard(discard::DiscardArgs),
}

/// A mount that runs or has left files behind.
struct Spool {
    state: MountState,
    files: Vec<PendingFile>,
}

pub(crate) async fn run(args: SpoolArgs, context: &Context) -> Result<(), CliError> {
    let errors = match &args.command {
        SpoolCommand::Ls { mount_point } => {
            let (spools, errors) = find(mount_point.as_deref())?;
            list(context, &spools)?;
            errors
        }
        SpoolCommand::Commit { mount_point } => {
            let (spools, mut errors) = find(mount_point.as_deref())?;
            let mut committed = 0;
            for Spool { state, files } in waiting(&spools) {
                match commit(context, state).await {
                    Ok(left) => {
                        committed += files.len().saturating_sub(left.len());
                        errors.extend(super::report_uncommitted(context, &left, &state.spool_dir()).err());
                    }
                    Err(error) => errors.push(error),
                }
            }
            context
                .output
                .result(&json!({ "committed": committed }), || format!("committed files: {committed}"))?;
            errors
        }
        SpoolCommand::Export { mount_point: spool, to, from_spool: true } => {
            return export_folder(context, spool, to);
        }
        SpoolCommand::Export { mount_point, to, .. } => {
            let (spools, mut errors) = find(Some(mount_point))?;
            errors.extend(export(context, waiting(&spools), to).err());
            errors
        }
        SpoolCommand::Discard(args) => return discard::run(args, context).await,
    };
    report_errors(context, errors)
}

fn waiting(spools: &[Spool]) -> Vec<&Spool> {
    spools.iter().filter(|spool| !spool.files.is_empty()).collect()
}

/// Prints all but the last, which it returns.
fn report_errors(context: &Context, mut errors: Vec<CliError>) -> Result<(), CliError> {
    let last = errors.pop();
    errors.iter().for_each(|error| context.output.error(error));
    last.map_or(Ok(()), Err)
}

/// A mount with another source or mount point than before has another spool, and leaves the former one alone.
pub(super) fn warn_of_others(context: &Context, own: &MountState) {
    let (spools, _) = find(None).unwrap_or_default();
    for Spool { state, .. } in &spools {
        if state.spool_dir() != own.spool_dir() && !state.is_running() {
            context.output.warning(format!(
                "a former mount of {} at {} has uncommitted files: see `dfsctl spool ls`",
                state.source(),
                state.record.mount_point.display()
            ));
        }
    }
}

/// One spool that cannot be read does not hide the others.
fn find(mount_point: Option<&Path>) -> Result<(Vec<Spool>, Vec<CliError>), CliError> {
    let (root, wanted) = (state::root()?, mount_point.map(state::resolve).transpose()?);
    let (mut spools, mut errors, mut is_known) = (Vec::new(), Vec::new(), false);
    for state in MountState::all(&root)? {
        match state {
            Ok(state) if wanted.as_ref().is_some_and(|wanted| *wanted != state.record.mount_point) => {}
            Ok(state) => {
                is_known = true;
                match state.pending() {
                    Ok(files) if files.is_empty() && !state.is_running() => {}
                    Ok(files) => spools.push(Spool { state, files }),
                    Err(error) => errors.push(error),
                }
            }
            Err(error) => errors.push(error),
        }
    }
    if let Some(wanted) = wanted.filter(|_| !is_known) {
        let error = CliError::failed(format!("{} has no mount at {}", root.display(), wanted.display()));
        return Err(CliError { exit: Exit::NotFound, ..error }
            .with_hint("run this as the user who mounted it, which for fstab is root"));
    }
    Ok((spools, errors))
}

fn list(context: &Context, spools: &[Spool]) -> Result<(), CliError> {
    let shown = |Spool { state, files }: &Spool| {
        json!({
            "source": state.source(), "mount_point": state.record.mount_point.display().to_string(),
            "spool": state.spool_dir().display().to_string(), "running": state.is_running(), "files": files,
        })
    };
    let mounts: Vec<Value> = spools.iter().map(shown).collect();
    context.output.result(&json!({ "mounts": mounts }), || {
        let mut rows = Vec::new();
        for Spool { state, files } in spools {
            let running = if state.is_running() { "running" } else { "stopped" };
            for file in files {
                rows.push([
                    printable(&state.record.mount_point.display().to_string()),
                    running.to_owned(),
                    printable(&format!("dfs://{}/{}", state.record.bucket, file.key)),
                    size(file.bytes),
                    printable(file.error.as_deref().unwrap_or("-")),
                ]);
            }
        }
        match rows.is_empty() {
            true => "no file waits in a spool of this user".to_owned(),
            false => table::table(["MOUNT", "STATE", "FILE", "SIZE", "ERROR"], &["SIZE"], rows),
        }
    })
}

/// Returns what is left. The mount point may be in other use by now, so the file system starts on a private one.
async fn commit(context: &Context, state: &MountState) -> Result<Vec<PendingFile>, CliError> {
    let record = &state.record;
    if state.is_running() {
        return Err(CliError::failed(format!(
            "the mount at {} runs, and retries by itself",
            record.mount_point.display()
        ))
        .with_hint("if it needs another key, unmount it first"));
    }
    let _lock = state.lock(Duration::ZERO).await?;
    // The default cluster's key may have rights that the mount did not have.
    let config = if context.names_cluster() { context.config_file()? } else { record.config.clone() };
    let client = context.of_cluster(Some(config), None).client().await?;
    if client.config().cluster_id.to_string() != record.cluster_id {
        return Err(CliError::usage(format!(
            "the files of {} are for the cluster {}: name a dfsctl.toml of it with --config",
            record.mount_point.display(),
            record.cluster_id
        )));
    }
    let private = state.folder.join("mount");
    // It may exist, even as a dead mount. Any other cause is named when the mount fails.
    let _ = std::fs::create_dir(&private);
    let options = MountOptions::new(&record.bucket, &record.prefix, state.spool_dir());
    let mount = Mount::start(client, options, MountTarget::Path(private)).await.map_err(super::cli_error)?;
    let detached = mount.unmount().await;
    let left = mount.drain(context.timeout().unwrap_or(COMMIT_PATIENCE)).await;
    detached.map_err(super::cli_error)?;
    Ok(left)
}

/// A mount point that has had several sources gets a folder below `to` for each.
fn export(context: &Context, spools: Vec<&Spool>, to: &Path) -> Result<(), CliError> {
    let failed = |error| CliError::io(format!("exporting to {}", to.display()), error);
    let has_several = spools.len() > 1;
    if has_several {
        std::fs::DirBuilder::new().mode(0o700).create(to).map_err(failed)?;
    }
    let mut files = Vec::new();
    for Spool { state, .. } in spools {
        let folder = match state.folder.file_name() {
            Some(name) if has_several => to.join(name),
            _ => to.to_owned(),
        };
        files.extend(dfs_mount::export_spool(&state.spool_dir(), &folder).map_err(failed)?);
    }
    report_exported(context, &files)
}

/// A wrong path must not pass for an empty spool, which its owner may then delete.
fn check_is_spool(spool: &Path) -> Result<(), CliError> {
    if !dfs_mount::is_spool(spool) {
        let error = CliError::failed(format!("{} is not a spool that this user can read", spool.display()));
        return Err(CliError { exit: Exit::NotFound, ..error });
    }
    Ok(())
}

fn export_folder(context: &Context, spool: &Path, to: &Path) -> Result<(), CliError> {
    check_is_spool(spool)?;
    let files = dfs_mount::export_spool(spool, to)
        .map_err(|error| CliError::io(format!("exporting to {}", to.display()), error))?;
    report_exported(context, &files)
}

fn report_exported(context: &Context, files: &[ExportedFile]) -> Result<(), CliError> {
    let path = |file: &ExportedFile| file.path.display().to_string();
    let shown: Vec<Value> =
        files.iter().map(|file| json!({ "path": path(file), "whole": file.is_whole })).collect();
    context.output.result(&json!({ "files": shown }), || {
        files.iter().map(|file| printable(&path(file))).collect::<Vec<_>>().join("\n")
    })?;
    if files.is_empty() {
        context.output.note("no file waits in the spool of this mount");
    }
    match files.iter().filter(|file| !file.is_whole).count() {
        0 => Ok(()),
        partial => Err(CliError::failed(format!("files that are not whole, and end in .partial: {partial}")).with_hint(
            "they were never closed, may have been cut by a power loss, or are edits with zeros where only the cluster has the \
             bytes. Keep the spool: a commit needs it",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_is_no_spool_is_not_reported_as_empty() {
        let folder = tempfile::tempdir().unwrap();
        let context = Context::new(None, None, None, crate::Output::default());
        for wrong in [folder.path().to_owned(), folder.path().join("missing")] {
            let error = export_folder(&context, &wrong, &folder.path().join("out")).unwrap_err();
            assert_eq!(error.exit, Exit::NotFound);
        }
    }
}
