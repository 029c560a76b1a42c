//! One run in one direction.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use dfs_client::{Client, Progress};
use serde::Serialize;
use tool_kit::address::{Address, drop_empty_names, without_empty_names};
use tool_kit::batch::{Failure, LARGE_BYTES, Report, files, longest_call_ms, run_all};
use tool_kit::not_found::nothing_under;
use tool_kit::resume::notes_folder;
use tool_kit::safe_write::Root;
use tool_kit::{CliError, Exit, Reporter, blocking};

use crate::baseline::{self, Baseline, DirectoryEntry, FileStamp};
use crate::directory_plan::{Directories, DirectoryPlan};
use crate::exclude::Excludes;
use crate::file_system::FileSystems;
use crate::mounts;
use crate::names::Spelling;
use crate::plan::{Direction, Pair, Plan, RemoteFile, Rules};
use crate::sides::{FolderScan, RemoteTree, check_local, list, scan};
use crate::transfer::{Action, SyncedFile, Transfers};

pub struct SyncOptions {
    pub direction: Direction,
    pub local: PathBuf,
    pub remote: Address,
    pub excludes: Excludes,
    pub delete: bool,
    pub force: bool,
    /// Mounts that the baseline has and the folder lacks are gone for good.
    pub forget_mounts: bool,
    pub checksum: bool,
    pub dry_run: bool,
}

#[derive(Serialize)]
pub struct SyncReport {
    #[serde(flatten)]
    pub report: Report<SyncedFile>,
    pub unchanged: usize,
    /// They are in none of the counts.
    pub directories: Vec<SyncedFile>,
    pub dry_run: bool,
}

/// Both sides, under the keys that are compared.
struct Sides {
    pairs: BTreeMap<String, Pair>,
    /// The local ones, with their modes.
    directories: BTreeMap<String, u32>,
    markers: BTreeMap<String, DirectoryEntry>,
    /// The local renames after which these keys hold.
    renames: Vec<(String, String)>,
    /// See [`Rules::unknown`].
    unknown: BTreeSet<String>,
    /// What cannot be made equal.
    left_out: Vec<Failure>,
}

pub async fn sync(
    client: Client,
    options: SyncOptions,
    reporter: Arc<dyn Reporter>,
) -> Result<SyncReport, CliError> {
    let SyncOptions { direction, local, remote, delete, checksum, dry_run, .. } = options;
    let exists = check_local(&local, direction)?;
    let excludes = Arc::new(options.excludes);
    let (folder, listed) =
        tokio::try_join!(scan(&local, exists, &excludes), list(&client, &remote, &excludes))?;
    if direction == Direction::Download && listed.is_none() && !remote.key.is_empty() {
        return Err(
            nothing_under(&remote).with_hint("SRC must be a directory; `dfsctl get` fetches one file")
        );
    }
    let RemoteTree { files: mut listed, markers } = listed.unwrap_or_default();
    let remote_keys =
        if direction == Direction::Download { local_names(&mut listed, &excludes) } else { BTreeMap::new() };

    let opening = |error| CliError::io(format_args!("opening {}", local.display()), error);
    let root = (exists || !dry_run).then(|| Root::open(&local)).transpose().map_err(opening)?;
    let file = local.canonicalize().ok().and_then(|local| baseline::file_for(&client, &local, &remote));
    // The baseline of a directory that is gone says nothing about the new one.
    let baseline = Baseline::load(file, &local, Arc::clone(&reporter), exists, dry_run);
    mounts::check(&baseline, &local, &excludes, options.forget_mounts)?;
    excludes.warn_unused(&*reporter);
    let (path, mounted, will_write) =
        (local.clone(), folder.mounts.clone(), direction == Direction::Download && !dry_run);
    let file_systems = blocking(move || FileSystems::probe(&path, &mounted, will_write)).await?;
    let mounted = folder.mounts.clone();

    let no_progress = Progress::default();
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
        is_two_way: false,
    };
    let mut markers = transfers.read_markers(markers).await?;
    if direction == Direction::Download {
        // Of `a/` and `a//`, the first one counts.
        markers =
            markers.into_iter().rev().map(|(key, marker)| (without_empty_names(&key), marker)).collect();
    }
    let Sides { mut pairs, directories, markers, renames, unknown, left_out } =
        Sides::of(&transfers, folder, listed, markers, delete);
    let rules = Rules { direction, delete, checksum, unknown: &unknown };
    let plan_files = |pairs: &BTreeMap<String, Pair>| {
        baseline.read(|entries| Plan::of(pairs, baseline.was_stored.then_some(entries), &rules))
    };
    let mut plan = plan_files(&pairs);
    if plan.deletes_over_half() && !options.force {
        return Err(too_many_deletes(&plan));
    }

    mounted.iter().for_each(|key| baseline.set_mount(key, true));
    let renamed = respell(&transfers, &renames, &mut pairs).await?;
    if !renamed.is_empty() {
        plan = plan_files(&pairs);
    }
    baseline.retain(|key, _| pairs.contains_key(key) || excludes.covers(key));
    let both =
        Directories { local: &directories, markers: &markers, pairs: &pairs, file_systems: &file_systems };
    let directory_plan = match direction {
        Direction::Upload => both.upload(&rules, !remote.key.is_empty()),
        Direction::Download => both.download(delete, &baseline.directories(), &plan),
    };
    if direction == Direction::Upload {
        record_markers(&baseline, &markers, &excludes);
    }
    let mut all = carry_out(transfers, plan, directory_plan, &*reporter).await;
    // Until the modes are set, the old markers tell which of them a sync may change.
    if direction == Direction::Download {
        record_markers(&baseline, &markers, &excludes);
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

impl Sides {
    fn of(
        transfers: &Transfers<'_>,
        folder: FolderScan,
        mut listed: BTreeMap<String, RemoteFile>,
        mut markers: BTreeMap<String, DirectoryEntry>,
        delete: bool,
    ) -> Self {
        let FolderScan { files, directories, mut skipped, .. } = folder;
        let local = files.keys().chain(directories.keys()).map(String::as_str);
        let remote = listed.keys().chain(markers.keys()).map(String::as_str);
        let mut spelling = Spelling::of(transfers.file_systems, local, remote);
        let mut unknown = BTreeSet::new();
        if transfers.direction == Direction::Upload {
            unknown.extend(skipped.iter().map(|(key, _)| key.clone()));
            spelling.renames.clear();
            // A key that could never be fetched into this folder was not deleted in it.
            let was_here = |key: &str| {
                let is_known =
                    transfers.baseline.get(key).is_some() || transfers.baseline.directory(key).is_some();
                is_known || files.contains_key(key) || directories.contains_key(key)
            };
            spelling.refused.retain(|key, _| delete && !was_here(key));
        } else {
            // A file takes the place of a link. Others stay, though `--delete` would make DST equal to SRC.
            skipped.retain(|(key, _)| delete && !listed.contains_key(key));
        }
        let mut left_out: Vec<Failure> = skipped.into_iter().map(|(_, failure)| failure).collect();
        for (key, why) in &spelling.refused {
            listed.remove(key);
            markers.remove(key);
            let error = CliError::failed(format!("{why}, so it is left alone"));
            left_out.push(Failure::new(transfers.remote.join(key).to_string(), error));
        }
        let mut pairs: BTreeMap<String, Pair> = BTreeMap::new();
        for (key, file) in listed {
            pairs.entry(key).or_default().remote = Some(file);
        }
        for (key, stamp) in spelling.apply(files) {
            pairs.entry(key).or_default().local = Some(stamp);
        }
        let directories = spelling.apply(directories);
        Self { pairs, directories, markers, renames: spelling.renames, unknown, left_out }
    }
}

/// Lists `a//b` as `a/b`. Returns the key in the cluster of each that was changed.
fn local_names(listed: &mut BTreeMap<String, RemoteFile>, excludes: &Excludes) -> BTreeMap<String, String> {
    let mut all: Vec<(String, RemoteFile)> = std::mem::take(listed).into_iter().collect();
    let former = drop_empty_names(all.iter_mut().map(|(key, _)| key).collect());
    *listed =
        all.into_iter().filter(|(key, _)| !(former.contains_key(key) && excludes.covers(key))).collect();
    former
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
    directory_plan: DirectoryPlan,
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
    let deleted = run_all(plan.deletes, |_| 0, |task| transfers.run(task)).await;
    transfers.run_directories(directory_plan.before_copies, &mut directories).await;
    let mut report = run_all(plan.updates, |task| task.bytes, |task| transfers.run(task)).await;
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
    SyncReport { report, unchanged, directories: directories.files, dry_run: transfers.dry_run }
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
