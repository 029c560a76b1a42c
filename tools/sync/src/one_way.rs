//! One run in one direction.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use dfs_client::{Client, Progress};
use serde::Serialize;
use tool_kit::address::{Address, without_empty_names};
use tool_kit::batch::{Failure, LARGE_BYTES, Report, files, longest_call_ms, run_all};
use tool_kit::not_found::nothing_under;
use tool_kit::resume::notes_folder;
use tool_kit::safe_write::Root;
use tool_kit::{CliError, Exit, Reporter, blocking};

use crate::baseline::{self, Baseline, DirectoryEntry, FileStamp};
use crate::directories::{USUAL_MODE, ancestors};
use crate::directory_plan::{Directories, DirectoryPlan, DirectoryStep};
use crate::exclude::Excludes;
use crate::file_system::FileSystems;
use crate::last_copies::{ClusterHistory, allow_only_new_files};
use crate::mounts;
use crate::pairing::{Sides, local_names, warn_of_clashes};
use crate::plan::{Direction, Pair, Plan, Rules, Step};
use crate::sides::{RemoteTree, check_local, list, scan};
use crate::sources::PendingSources;
use crate::transfer::{Action, SharesHandler, SyncedFile, Transfers};

pub struct SyncOptions {
    pub direction: Direction,
    pub local: PathBuf,
    pub remote: Address,
    pub excludes: Excludes,
    pub delete: bool,
    pub force: bool,
    /// SRC wins where the sync cannot tell whether DST has the only copy.
    pub overwrite: bool,
    /// Mounts that the baseline has and the folder lacks are gone for good.
    pub forget_mounts: bool,
    pub checksum: bool,
    pub dry_run: bool,
    pub cut_by_content: bool,
}

#[derive(Serialize)]
pub struct SyncReport {
    #[serde(flatten)]
    pub report: Report<SyncedFile>,
    /// What uploads have really sent.
    pub sent_bytes: u64,
    pub unchanged: usize,
    /// They are in none of the counts.
    pub directories: Vec<SyncedFile>,
    pub dry_run: bool,
    /// The paths that count as edited because the cluster went back in time.
    #[serde(skip)]
    pub unmatched: BTreeSet<String>,
    /// The paths that `--delete` has kept because no download has brought them into SRC.
    #[serde(skip)]
    pub unfetched: BTreeSet<String>,
}

pub async fn sync(
    client: Client,
    options: SyncOptions,
    reporter: Arc<dyn Reporter>,
    on_ended_shares: SharesHandler<'_>,
) -> Result<SyncReport, CliError> {
    let SyncOptions { direction, local, remote, delete, overwrite, checksum, dry_run, .. } = options;
    let exists = check_local(&local, direction)?;
    let excludes = Arc::new(options.excludes);
    let (folder, listed) =
        tokio::try_join!(scan(&local, exists, &excludes), list(&client, &remote, &excludes))?;
    if direction == Direction::Download && listed.is_none() && !remote.key.is_empty() {
        return Err(
            nothing_under(&remote).with_hint("SRC must be a directory; `dfsctl get` fetches one file")
        );
    }
    let RemoteTree { files: mut listed, markers, with_excluded } = listed.unwrap_or_default();
    let remote_keys =
        if direction == Direction::Download { local_names(&mut listed, &excludes) } else { BTreeMap::new() };

    let opening = |error| CliError::io(format_args!("opening {}", local.display()), error);
    if !exists && !dry_run {
        DirBuilder::new().recursive(true).mode(USUAL_MODE).create(&local).map_err(opening)?;
    }
    let root = (exists || !dry_run).then(|| Root::open(&local)).transpose().map_err(opening)?;
    let file = local.canonicalize().ok().and_then(|local| baseline::file_for(&client, &local, &remote));
    let watch_file = file.as_deref().filter(|_| exists).map(baseline::watch_file);
    // The baseline of a directory that is gone says nothing about the new one.
    let baseline = Baseline::load(file, &local, Arc::clone(&reporter), exists, dry_run);
    mounts::check(&baseline, &local, &excludes, options.forget_mounts)?;
    excludes.warn_unused(&*reporter);
    let (path, mounted, will_write) =
        (local.clone(), folder.mounts.clone(), direction == Direction::Download && !dry_run);
    let file_systems = blocking(move || FileSystems::probe(&path, &mounted, will_write)).await?;
    let mounted = folder.mounts.clone();

    let (no_progress, sources) = (Progress::default(), PendingSources::default());
    let transfers = Transfers {
        client: &client,
        direction,
        local: &local,
        root: root.map(Arc::new),
        remote: &remote,
        remote_keys,
        baseline: &baseline,
        file_systems: &file_systems,
        notes: None,
        progress: &no_progress,
        dry_run,
        cut_by_content: options.cut_by_content,
        is_two_way: false,
        overwrite,
        sources: &sources,
        on_ended_shares,
    };
    let history = transfers.guard_last_copies(&folder, (&listed, &markers), watch_file, &reporter).await?;
    let mut markers = transfers.read_markers(markers).await?;
    if direction == Direction::Download {
        // Of `a/` and `a//`, the first one counts.
        markers =
            markers.into_iter().rev().map(|(key, marker)| (without_empty_names(&key), marker)).collect();
        markers.retain(|key, _| !excludes.covers(key));
    }
    let Sides { mut pairs, directories, markers, renames, unknown, left_out } =
        Sides::of(&transfers, folder, listed, markers, delete);
    let keeps_unsynced = direction == Direction::Upload && baseline.was_downloaded() && !overwrite;
    let rules = Rules { direction, delete, checksum, keeps_unsynced, unknown: &unknown };
    let plan_files = |pairs: &BTreeMap<String, Pair>| {
        baseline.read(|entries| {
            Plan::of(pairs, (baseline.was_stored || !entries.is_empty()).then_some(entries), &rules)
        })
    };
    let mut plan = plan_files(&pairs);
    let now = match history {
        ClusterHistory::At(now) => now,
        ClusterHistory::Suspected(error) => allow_only_new_files(&plan, error, &*reporter).map(|()| None)?,
    };
    if plan.deletes_over_half() && !options.force {
        let (count, all) = (plan.deletions(), files(plan.destination_files as u64));
        return Err(too_many_deletes(&format!("{count} of the {all} in DST")));
    }
    if let Some(key) =
        plan.emptied(&pairs, &mounted).filter(|_| direction == Direction::Upload && !options.force)
    {
        return Err(too_many_deletes(&format!("all files of the mount {}", local.join(key).display())));
    }
    if direction == Direction::Download && !baseline.was_stored && !options.force {
        transfers.check_first_deletes(&plan)?;
    }
    if direction == Direction::Upload && !delete {
        warn_of_clashes(&transfers, &pairs, &directories, &*reporter);
    }

    now.iter().for_each(|now| transfers.set_checkpoint(now));
    mounted.iter().for_each(|key| baseline.set_mount(key, true));
    let renamed = respell(&transfers, &renames, &mut pairs).await?;
    if !renamed.is_empty() {
        plan = plan_files(&pairs);
    }
    // If a download fails to bring a file back, its absence is no delete any more.
    let counts = |pair: &Pair| direction == Direction::Upload || pair.local.is_some();
    baseline.retain(|key, _| pairs.get(key).is_some_and(counts) || excludes.covers(key));
    if direction == Direction::Download {
        baseline.begin_download();
    } else {
        transfers.find_sources(plan.updates.iter().collect(), &pairs).await?;
        plan.late_deletes.extend(sources.all());
    }
    let both = Directories {
        local: &directories,
        markers: &markers,
        pairs: &pairs,
        with_excluded: &with_excluded,
        file_systems: &file_systems,
    };
    let directory_plan = match direction {
        Direction::Upload => both.upload(&rules, !remote.key.is_empty(), &plan),
        Direction::Download => both.download(delete, &baseline.directories(), &plan),
    };
    if direction == Direction::Upload {
        record_markers(&baseline, &markers, &excludes);
    }
    let unmatched = transfers.unmatched(&pairs);
    let kept =
        plan.deletes.iter().filter(|task| task.step == Step::Keep && baseline.get(&task.key).is_none());
    let unfetched = kept.map(|task| transfers.destination(&task.key)).collect();
    let has_losses = transfers.hazards().await?.has_lost_chunks;
    let mut all = SyncReport {
        unmatched,
        unfetched,
        ..carry_out(transfers.clone(), plan, directory_plan, &*reporter).await
    };
    if has_losses {
        mend_unchanged(&transfers, &pairs, &mut all).await;
    }
    // Until the modes are set, the old markers tell which of them a sync may change.
    if direction == Direction::Download {
        record_markers(&baseline, &markers, &excludes);
    }
    if now.is_some() {
        transfers.vouch_for_transfers().await?;
    }
    for entry in renamed {
        let list = if entry.path.ends_with('/') { &mut all.directories } else { &mut all.report.files };
        list.push(entry);
    }
    all.report.failed.extend(left_out);
    all.report.files.sort_by(|a, b| a.path.cmp(&b.path));
    all.report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    all.directories.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(all)
}

/// For the files whose content this run has neither copied nor failed to copy.
async fn mend_unchanged(transfers: &Transfers<'_>, pairs: &BTreeMap<String, Pair>, all: &mut SyncReport) {
    let report = &mut all.report;
    let copied = report.files.iter().filter(|file| file.action == Action::Copy).map(|file| &file.path);
    let done: BTreeSet<&String> = copied.chain(report.failed.iter().map(|failure| &failure.path)).collect();
    let on_both = pairs.iter().filter(|(_, pair)| pair.local.is_some() && pair.remote.is_some());
    let keys: Vec<String> = on_both
        .map(|(key, _)| key.clone())
        .filter(|key| !done.contains(&transfers.destination(key)))
        .collect();
    let mended = transfers.mend_lost(keys).await;
    let lost: BTreeSet<&String> = mended
        .files
        .iter()
        .map(|file| &file.path)
        .chain(mended.failed.iter().map(|failure| &failure.path))
        .collect();
    // One that was given its mode is not among the unchanged ones.
    let touched = report.files.extract_if(.., |file| lost.contains(&file.path)).count();
    all.unchanged = (all.unchanged + touched).saturating_sub(lost.len());
    all.sent_bytes += transfers.progress.all_sent_bytes();
    report.bytes += mended.files.iter().map(|file| file.size).sum::<u64>();
    report.files.extend(mended.files);
    report.failed.extend(mended.failed);
}

/// A failure ends the run, because the plan counts on the new names.
async fn respell(
    transfers: &Transfers<'_>,
    renames: &[(String, String)],
    pairs: &mut BTreeMap<String, Pair>,
) -> Result<Vec<SyncedFile>, CliError> {
    let mut renamed = Vec::new();
    for (from, to) in renames {
        transfers.respell(from, to).await?;
        let mut path = transfers.destination(to);
        match pairs.get_mut(to).and_then(|pair| pair.local.as_mut()) {
            // The rename has changed the ctime.
            Some(stamp) => {
                let now = transfers.locally(to, |root, parts| root.metadata(parts)).await?;
                *stamp = now.as_ref().map_or(*stamp, FileStamp::of);
            }
            None => path.push('/'),
        }
        renamed.push(SyncedFile { path, action: Action::Rename, size: 0, conflict_copy: None });
    }
    Ok(renamed)
}

fn record_markers(baseline: &Baseline, markers: &BTreeMap<String, DirectoryEntry>, excludes: &Excludes) {
    for key in baseline.directories().keys().chain(markers.keys()).filter(|key| !excludes.covers(key)) {
        baseline.set_directory(key, markers.get(key).copied());
    }
}

async fn carry_out(
    transfers: Transfers<'_>,
    plan: Plan,
    mut directory_plan: DirectoryPlan,
    reporter: &dyn Reporter,
) -> SyncReport {
    let is_large = plan.updates.iter().any(|task| task.bytes > LARGE_BYTES);
    let resumes = transfers.direction == Direction::Upload && is_large && !transfers.dry_run;
    let notes = resumes.then(|| notes_folder(reporter)).flatten();
    let progress = Progress::with_total(plan.updates.iter().map(|task| task.bytes).sum());
    let _bar = reporter.follow(&progress, Some((plan.deletes.len() + plan.updates.len()) as u64));
    let transfers = Transfers { notes, progress: &progress, ..transfers };
    let mut directories = Report::default();
    transfers.run_directories(directory_plan.before_deletes, &mut directories).await;
    // Deletes come first, because a file may stand where a directory is to be.
    let (late, early): (Vec<_>, _) =
        plan.deletes.into_iter().partition(|task| plan.late_deletes.contains(&task.key));
    let mut deleted = run_all(early, |_| 0, |task| transfers.run(task)).await;
    transfers.run_directories(directory_plan.before_copies, &mut directories).await;
    let mut report = run_all(plan.updates, |task| task.bytes, |task| transfers.run(task)).await;
    let awaited = transfers.sources.all();
    let (waiting, late): (Vec<_>, Vec<_>) =
        late.into_iter().partition(|task| task.step == Step::Delete && awaited.contains(&task.key));
    deleted.failed.extend(waiting.iter().map(|task| {
        let error = CliError::failed("it is not deleted until the file that was made from it is uploaded");
        Failure::new(transfers.destination(&task.key), error)
    }));
    let mut late = run_all(late, |_| 0, |task| transfers.run(task)).await;
    deleted.files.append(&mut late.files);
    deleted.failed.append(&mut late.failed);
    // A directory in which a file has failed still needs its marker.
    let failed: BTreeSet<&str> =
        deleted.failed.iter().chain(&report.failed).flat_map(|failure| ancestors(&failure.path)).collect();
    directory_plan.after_copies.retain(|(key, step)| {
        matches!(step, DirectoryStep::Prepare(_)) || !failed.contains(transfers.destination(key).as_str())
    });
    transfers.run_directories(directory_plan.after_copies, &mut directories).await;

    report.files.extend(deleted.files);
    report.failed.extend(deleted.failed.into_iter().chain(directories.failed));
    report.seconds += deleted.seconds;
    report.longest_call_ms = Some(longest_call_ms(transfers.client));
    let looked_at = report.files.len();
    report.files.retain(|file| file.action != Action::Unchanged);
    report.bytes = report.files.iter().filter(|file| file.action == Action::Copy).map(|file| file.size).sum();
    directories.files.retain(|directory| directory.action != Action::Unchanged);
    let unchanged = plan.unchanged + looked_at - report.files.len();
    SyncReport {
        report,
        sent_bytes: progress.all_sent_bytes(),
        unchanged,
        directories: directories.files,
        dry_run: transfers.dry_run,
        unmatched: BTreeSet::new(),
        unfetched: BTreeSet::new(),
    }
}

fn too_many_deletes(what: &str) -> CliError {
    let message = format!("--delete would remove {what}, so nothing was changed");
    let error = CliError { exit: Exit::Conflict, code: "too_many_deletes", ..CliError::failed(message) };
    error.with_hint(
        "is SRC the right directory, and mounted? --force allows it, and with --dry-run lists them",
    )
}
