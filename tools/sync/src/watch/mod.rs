//! `dfsctl sync --watch`: keeps a folder and a prefix equal in both directions.
//!
//! [`hints`] say where to look. A [`pass`] reads those keys in the [`folder`] and in the cluster, [`merge`] decides, and [`action`]
//! hands each task to the transfers of the one-way sync. What fails waits in [`retries`].
//!
//! Only a baseline entry lets a file be deleted or overwritten. So when a side may have lost files that no user deleted, entries
//! are dropped, and the merge keeps everything.

mod action;
mod folder;
mod hints;
mod merge;
#[cfg(test)]
mod merge_tests;
mod pass;
mod retries;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::{Client, Progress, Watcher};
use dfs_types::ids::hex;
use dfs_types::{DfsError, ErrorCode};
use tokio_util::task::AbortOnDropHandle;

use self::folder::WatchedFolder;
use self::hints::HintQueue;
use self::pass::RemoteListing;
use self::retries::RetryQueue;
use super::baseline::{Baseline, Checkpoint, Entries, file_for};
use super::plan::Direction;
use super::transfer::{SyncedFile, Transfers};
use super::{Exclude, is_excluded, list};
use tool_kit::address::Address;
use tool_kit::not_found::of_bucket;
use tool_kit::resume::notes_folder;
use tool_kit::{CliError, Exit, Reporter, blocking, format};

/// How often retries and the folder's presence are looked at without a hint.
const TICK: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The baseline's cursor must not expire while nothing changes below the prefix.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

pub struct WatchOptions {
    pub excludes: Vec<Exclude>,
    pub delete: bool,
    pub force: bool,
}

/// Is told each change that was made. An error counts as one of that file.
pub type ActionHandler = dyn Fn(Direction, &SyncedFile) -> Result<(), CliError> + Send + Sync;

struct SyncSession<'a> {
    /// Each task sets its own direction.
    transfers: Transfers<'a>,
    folder: Arc<WatchedFolder>,
    baseline: Arc<Baseline>,
    hints: Arc<HintQueue>,
    retries: RetryQueue,
    deletes: bool,
    force: bool,
    /// When a pass last deleted, and how many files there were before that run of deletes.
    last_delete: Option<(Instant, usize)>,
    /// Paths that were reported as left out.
    skipped: BTreeSet<String>,
    clash_lock: tokio::sync::Mutex<()>,
    is_offline: bool,
    reporter: &'a dyn Reporter,
    on_action: &'a ActionHandler,
}

/// Returns only with an error. The caller has checked `local` with [`crate::check_local`].
pub async fn run(
    client: Client,
    local: &Path,
    remote: &Address,
    options: WatchOptions,
    reporter: Arc<dyn Reporter>,
    on_action: &ActionHandler,
) -> Result<(), CliError> {
    let hints = Arc::new(HintQueue::default());
    let open = {
        let (client, local, remote, hints) =
            (client.clone(), local.to_owned(), remote.clone(), Arc::clone(&hints));
        let reporter = Arc::clone(&reporter);
        move || -> Result<_, CliError> {
            let folder = Arc::new(WatchedFolder::lock(&local, options.excludes)?);
            let baseline = Arc::new(load_baseline(&client, &folder, &remote, &reporter)?);
            Ok((hints.follow_folder(Arc::clone(&folder), reporter), folder, baseline))
        }
    };
    let (_inotify, folder, baseline) = blocking(open).await??;
    if !options.delete {
        reporter.note("without --delete, a file that is deleted on one side is copied back from the other");
    }
    let progress = Progress::default();
    let transfers = Transfers {
        client: &client,
        direction: Direction::Download,
        local: &folder.path,
        root: Some(Arc::clone(&folder.root)),
        remote,
        remote_keys: BTreeMap::new(),
        baseline: &baseline,
        notes: notes_folder(&*reporter),
        progress: &progress,
        dry_run: false,
        is_two_way: true,
    };
    let mut session = SyncSession {
        transfers,
        folder: Arc::clone(&folder),
        baseline: Arc::clone(&baseline),
        hints,
        retries: RetryQueue::default(),
        deletes: options.delete,
        force: options.force,
        last_delete: None,
        skipped: BTreeSet::new(),
        clash_lock: tokio::sync::Mutex::new(()),
        is_offline: false,
        reporter: &*reporter,
        on_action,
    };
    loop {
        match Box::pin(session.follow()).await {
            Err(error) if error.exit == Exit::Unavailable => {
                if !session.is_offline {
                    reporter.warning(&format!("waiting for the cluster: {}", error.message));
                }
                session.is_offline = true;
            }
            Err(error) if !is_gap(&error) => return Err(error),
            _ => {}
        }
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

/// Blocks.
fn load_baseline(
    client: &Client,
    folder: &WatchedFolder,
    remote: &Address,
    reporter: &Arc<dyn Reporter>,
) -> Result<Baseline, CliError> {
    let file = file_for(client, &folder.path, remote).map(|file| file.with_extension("watch.jsonl"));
    let file =
        file.ok_or_else(|| CliError::usage("--watch needs a state directory: set HOME or XDG_STATE_HOME"))?;
    let shown = folder.path.display();
    // Each save would be a change to sync, and the directory has login sessions in it.
    if let Ok(inside) = file.strip_prefix(&folder.path)
        && !is_excluded(&folder.excludes, &inside.to_string_lossy())
    {
        let state = inside.ancestors().nth(2).unwrap_or(inside).display();
        return Err(CliError::usage(format!("dfsctl's state directory is inside {shown}"))
            .with_hint(format!("add --exclude '/{state}/'")));
    }
    let baseline = Baseline::load(Some(file.clone()), &folder.path, Arc::clone(reporter), true, false);
    if baseline.checkpoint().is_none_or(|last| last.folder != folder.id) && !baseline.read(Entries::is_empty)
    {
        if std::fs::read_dir(&folder.path).is_ok_and(|mut entries| entries.next().is_none()) {
            let message =
                format!("{shown} is empty and not the directory that was synced, so nothing was changed");
            return Err(refusal("folder_gone", message).with_hint(format!(
                "is it mounted? To fill it from the cluster, remove {}",
                file.display()
            )));
        }
        reporter.warning(&format!("{shown} is not the directory that was synced: merging without deleting"));
        baseline.retain(|_, _| false);
    }
    baseline.retain(|key, _| !is_excluded(&folder.excludes, key));
    Ok(baseline)
}

impl SyncSession<'_> {
    /// Merges everything, and then what the hints name. Returns when the prefix must be listed again.
    async fn follow(&mut self) -> Result<(), CliError> {
        let (feed, listing) = self.list_remote().await?;
        self.is_offline = false;
        let Transfers { local, remote, .. } = self.transfers;
        let _feed =
            AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self.hints).follow_feed(feed, remote.prefix())));
        let keys = self.baseline.read(|entries| {
            let differs = |key: &&String| {
                entries.get(*key).map(|entry| entry.version) != listing.get(*key).map(|file| file.version)
            };
            entries.keys().chain(listing.keys()).filter(differs).cloned().collect()
        });
        self.pass(BTreeSet::from([String::new()]), keys, Some(&listing)).await?;
        drop(listing);
        self.reporter
            .note(&format::printable(&format!("watching {} and {remote}; Ctrl-C stops", local.display())));
        let (mut scanned, mut checked) = (Instant::now(), Instant::now());
        loop {
            let mut hints = self.hints.take(TICK).await;
            if hints.needs_listing {
                return Ok(());
            }
            if hints.feed_failed || checked.elapsed() > CHECKPOINT_INTERVAL {
                self.check_sides().await?;
                self.save().await?;
                checked = Instant::now();
            }
            let rescans = scanned.elapsed() > self.hints.rescan_interval();
            hints.local.extend(rescans.then(String::new));
            // Our own writes come back with the version that the baseline has.
            hints.remote.retain(|(key, version)| {
                *version != self.baseline.get(key).map(|entry| entry.version)
                    && !is_excluded(&self.folder.excludes, key)
            });
            self.pass(hints.local, hints.remote.into_iter().map(|(key, _)| key).collect(), None).await?;
            if rescans {
                scanned = Instant::now();
            }
        }
    }

    /// The files of the prefix, and the feed from before they were listed. Drops the entries that cannot be trusted any more.
    async fn list_remote(&self) -> Result<(Watcher, RemoteListing), CliError> {
        let Transfers { client, remote, .. } = self.transfers;
        let mut feed = client.watch(&remote.bucket, &remote.prefix(), None);
        let start = feed.next().await.map_err(|error| of_bucket(error, &remote.bucket))?;
        let listing: RemoteListing =
            list(client, remote, &self.folder.excludes).await?.into_iter().flatten().collect();
        let bucket_id = hex(&start.bucket_id);
        match self.check_sides().await {
            Err(error) if is_gap(&error) => {
                self.reporter.warning(&format!("the changes of {remote} since the last sync are unknown: merging without deleting local files"));
                let is_same_bucket =
                    self.baseline.checkpoint().is_some_and(|last| last.bucket_id == bucket_id);
                self.baseline.retain(|key, entry| {
                    is_same_bucket && listing.get(key).is_some_and(|file| file.version == entry.version)
                });
            }
            checked => checked?,
        }
        self.baseline.set_checkpoint(Checkpoint { folder: self.folder.id, bucket_id, cursor: start.cursor });
        self.save().await?;
        Ok((feed, listing))
    }

    /// Fails unless the folder is still there and the bucket's history is unbroken since the checkpoint, which it advances. A
    /// recovery of the cluster and a new bucket of the same name both expire the cursor.
    async fn check_sides(&self) -> Result<(), CliError> {
        self.in_folder(WatchedFolder::check_present).await??;
        let Some(last) = self.baseline.checkpoint() else { return Ok(()) };
        let Transfers { client, remote, .. } = self.transfers;
        let read =
            async |after| client.watch(&remote.bucket, &remote.prefix(), after).with_limit(1).next().await;
        // In this order, the old cursor vouches for the new one.
        let cursor = read(None).await?.cursor;
        if hex(&read(Some(last.cursor)).await?.bucket_id) != last.bucket_id {
            return Err(DfsError::new(ErrorCode::CursorExpired, "the bucket was made again").into());
        }
        self.baseline.set_checkpoint(Checkpoint { cursor, ..last });
        Ok(())
    }

    async fn save(&self) -> Result<(), CliError> {
        let baseline = Arc::clone(&self.baseline);
        blocking(move || baseline.save()).await?.map_err(|error| CliError::io("saving the baseline", error))
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        work: impl FnOnce(&WatchedFolder) -> T + Send + 'static,
    ) -> Result<T, CliError> {
        let folder = Arc::clone(&self.folder);
        blocking(move || work(&folder)).await
    }
}

fn is_gap(error: &CliError) -> bool {
    error.code == ErrorCode::CursorExpired.as_str()
}

fn refusal(code: &'static str, message: String) -> CliError {
    CliError { exit: Exit::Conflict, code, ..CliError::failed(message) }
}
