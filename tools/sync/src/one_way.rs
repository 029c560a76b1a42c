//! One run in one direction.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use dfs_client::{Client, Progress};
use serde::Serialize;
use tool_kit::address::{Address, drop_empty_names};
use tool_kit::batch::{Failure, LARGE_BYTES, Report, files, longest_call_ms, run_all};
use tool_kit::not_found::nothing_under;
use tool_kit::resume::notes_folder;
use tool_kit::safe_write::Root;
use tool_kit::{CliError, Exit, Reporter};

use crate::baseline::{self, Baseline, FileStamp};
use crate::exclude::Exclude;
use crate::plan::{Direction, Pair, Plan, Rules};
use crate::sides::{check_local, list, scan};
use crate::transfer::{Action, SyncedFile, Transfers};

pub struct SyncOptions {
    pub direction: Direction,
    pub local: PathBuf,
    pub remote: Address,
    pub excludes: Vec<Exclude>,
    pub delete: bool,
    pub force: bool,
    pub checksum: bool,
    pub dry_run: bool,
}

#[derive(Serialize)]
pub struct SyncReport {
    #[serde(flatten)]
    pub report: Report<SyncedFile>,
    pub unchanged: usize,
    pub dry_run: bool,
}

pub async fn sync(
    client: Client,
    options: SyncOptions,
    reporter: Arc<dyn Reporter>,
) -> Result<SyncReport, CliError> {
    let SyncOptions { direction, local, remote, .. } = options;
    let exists = check_local(&local, direction)?;
    let excludes = Arc::new(options.excludes);
    let (tree, listed) =
        tokio::try_join!(scan(&local, exists, &excludes), list(&client, &remote, &excludes))?;
    if direction == Direction::Download && listed.is_none() && !remote.key.is_empty() {
        return Err(
            nothing_under(&remote).with_hint("SRC must be a directory; `dfsctl get` fetches one file")
        );
    }
    let (mut listed, mut remote_keys) = (listed.unwrap_or_default(), BTreeMap::new());
    if direction == Direction::Download {
        remote_keys = drop_empty_names(listed.iter_mut().map(|(key, _)| key).collect());
        listed.retain(|(key, _)| {
            !(remote_keys.contains_key(key) && excludes.iter().any(|exclude| exclude.covers(key)))
        });
    }
    let mut pairs: BTreeMap<String, Pair> = BTreeMap::new();
    for (key, file) in listed {
        pairs.entry(key).or_default().remote = Some(file);
    }
    for file in tree.files {
        pairs.entry(file.key).or_default().local = Some(FileStamp::of(&file.meta));
    }
    let skipped = if direction == Direction::Upload { tree.skipped } else { Vec::new() };
    let (unknown, skipped): (Vec<String>, Vec<Failure>) =
        skipped.into_iter().map(|one| (one.key, one.failure)).unzip();

    let opening = |error| CliError::io(format_args!("opening {}", local.display()), error);
    let root = (exists || !options.dry_run).then(|| Root::open(&local)).transpose().map_err(opening)?;
    let file = local.canonicalize().ok().and_then(|local| baseline::file_for(&client, &local, &remote));
    // The baseline of a directory that is gone says nothing about the new one.
    let baseline = Baseline::load(file, &local, Arc::clone(&reporter), exists, options.dry_run);
    let rules = Rules { direction, delete: options.delete, checksum: options.checksum, unknown: &unknown };
    let plan = baseline.read(|entries| Plan::of(&pairs, baseline.was_stored.then_some(entries), &rules));
    if plan.deletes_over_half() && !options.force {
        return Err(too_many_deletes(&plan));
    }
    baseline.retain(|key, _| pairs.contains_key(key) || excludes.iter().any(|exclude| exclude.covers(key)));

    let is_large = plan.updates.iter().any(|task| task.bytes > LARGE_BYTES);
    let resumes = direction == Direction::Upload && is_large && !options.dry_run;
    let progress = Progress::with_total(plan.updates.iter().map(|task| task.bytes).sum());
    let bar = reporter.follow(&progress, Some((plan.deletes.len() + plan.updates.len()) as u64));
    let transfers = Transfers {
        client: &client,
        direction,
        local: &local,
        root: root.map(Arc::new),
        remote: &remote,
        remote_keys,
        baseline: &baseline,
        notes: resumes.then(|| notes_folder(&*reporter)).flatten(),
        progress: &progress,
        dry_run: options.dry_run,
        is_two_way: false,
    };
    // Deletes come first, because a file may stand where a directory is to be.
    let deleted = run_all(plan.deletes, |_| 0, |task| transfers.run(task)).await;
    let mut report = run_all(plan.updates, |task| task.bytes, |task| transfers.run(task)).await;
    drop(bar);
    report.files.extend(deleted.files);
    report.failed.extend(deleted.failed.into_iter().chain(skipped));
    report.seconds += deleted.seconds;
    report.longest_call_ms = Some(longest_call_ms(&client));
    Ok(finish(report, plan.unchanged, options.dry_run))
}

fn too_many_deletes(plan: &Plan) -> CliError {
    let message = format!(
        "--delete would remove {} of the {} in DST, so nothing was changed",
        plan.deletions(),
        files(plan.destination_files as u64)
    );
    let error = CliError { exit: Exit::Conflict, code: "too_many_deletes", ..CliError::failed(message) };
    error.with_hint(
        "is SRC the right directory, and mounted? --force allows it, and with --dry-run lists them",
    )
}

fn finish(mut report: Report<SyncedFile>, unchanged: usize, dry_run: bool) -> SyncReport {
    let looked_at = report.files.len();
    report.files.retain(|file| file.action != Action::Unchanged);
    report.files.sort_by(|a, b| a.path.cmp(&b.path));
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    report.bytes = report.files.iter().filter(|file| file.action == Action::Copy).map(|file| file.size).sum();
    SyncReport { unchanged: unchanged + looked_at - report.files.len(), report, dry_run }
}
