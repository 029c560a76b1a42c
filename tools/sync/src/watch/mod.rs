//! `dfsctl sync --watch`: keeps a folder and a prefix equal in both directions.
//!
//! `hints` from `inotify` and the change feed say where to look. A `pass` reads those keys in the `folder` (`scan`) and in the
//! cluster, `merge` decides, and `action` hands each task to the transfers of the one-way sync. `directory_merge` and `directories`
//! do the same for directories. What fails waits in `retries`, and so does a file that `pacing` holds back.
//!
//! Only a baseline entry lets a file be deleted or overwritten. So when a side may have lost files that no user deleted, entries
//! are dropped (`checkpoint`), and the merge keeps everything.

mod action;
mod checkpoint;
mod directories;
mod directory_merge;
mod folder;
mod hints;
mod inotify;
mod merge;
#[cfg(test)]
mod merge_tests;
mod pacing;
mod pass;
mod retries;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::{Client, Progress};
use tokio_util::task::AbortOnDropHandle;
use tool_kit::address::Address;
use tool_kit::resume::notes_folder;
use tool_kit::{CliError, Exit, Reporter, blocking, format};

use self::checkpoint::load_baseline;
use self::folder::WatchedFolder;
use self::hints::HintQueue;
use self::pacing::UploadPacing;
use self::retries::RetryQueue;
use crate::baseline::Baseline;
use crate::history::{is_gap, is_suspected};
use crate::plan::Direction;
use crate::sides::RemoteTree;
use crate::sources::PendingSources;
use crate::transfer::{SyncedFile, Transfers};
use crate::{Excludes, is_excluded, mounts};

/// How often retries and the folder's presence are looked at without a hint.
const TICK: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The baseline's cursor must not expire while nothing changes below the prefix.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// inotify misses writes through mmap, through other hard links, and from other machines.
const RESCAN: Duration = Duration::from_secs(300);
const RESCAN_WITHOUT_INOTIFY: Duration = Duration::from_secs(10);

pub struct WatchOptions {
    pub excludes: Excludes,
    pub delete: bool,
    pub force: bool,
    /// Files of other users are replaced and deleted, although a program may have them open.
    pub overwrite: bool,
    /// Mounts inside the folder that are missing at the start are gone for good.
    pub forget_mounts: bool,
    pub cut_by_content: bool,
}

/// Is told each change that was made. The path of a directory ends with a slash. An error counts as one of that file.
pub type ActionHandler = dyn Fn(Direction, &SyncedFile) -> Result<(), CliError> + Send + Sync;

struct SyncSession<'a> {
    /// Each task sets its own direction.
    transfers: Transfers<'a>,
    folder: Arc<WatchedFolder>,
    baseline: Arc<Baseline>,
    hints: Arc<HintQueue>,
    retries: RetryQueue,
    pacing: UploadPacing,
    deletes: bool,
    force: bool,
    /// When a pass last deleted, and how many files there were before that run of deletes.
    last_delete: Option<(Instant, usize)>,
    /// Paths that were reported as left out.
    skipped: BTreeSet<String>,
    clash_lock: tokio::sync::Mutex<()>,
    is_offline: bool,
    /// The cluster suspects a rollback, and that was reported.
    is_paused: bool,
    has_merged: bool,
    /// This run has made the folder, and has not written into it yet.
    is_new_folder: bool,
    /// inotify has failed, and that was reported.
    is_polling: bool,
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
    on_ended_shares: crate::SharesHandler<'_>,
) -> Result<(), CliError> {
    let hints = Arc::new(HintQueue::default());
    let open = {
        let (client, local, remote, hints) =
            (client.clone(), local.to_owned(), remote.clone(), Arc::clone(&hints));
        let reporter = Arc::clone(&reporter);
        move || -> Result<_, CliError> {
            let is_new = !local.exists();
            let folder = Arc::new(WatchedFolder::lock(&local, Arc::new(options.excludes), hints)?);
            let baseline = Arc::new(load_baseline(&client, &folder, &remote, &reporter)?);
            mounts::check(&baseline, &folder.path, &folder.excludes, options.forget_mounts)?;
            Ok((folder, baseline, is_new))
        }
    };
    let (folder, baseline, is_new_folder) = blocking(open).await??;
    if !options.delete {
        reporter.note("without --delete, a file that is deleted on one side is copied back from the other");
    }
    let (progress, sources) = (Progress::default(), PendingSources::default());
    let transfers = Transfers {
        client: &client,
        direction: Direction::Download,
        local: &folder.path,
        root: Some(Arc::clone(&folder.root)),
        remote,
        remote_keys: BTreeMap::new(),
        baseline: &baseline,
        file_systems: &folder.file_systems,
        notes: notes_folder(&*reporter),
        progress: &progress,
        dry_run: false,
        cut_by_content: options.cut_by_content,
        is_two_way: true,
        overwrite: options.overwrite,
        sources: &sources,
        on_ended_shares,
    };
    let mut session = SyncSession {
        transfers,
        folder: Arc::clone(&folder),
        baseline: Arc::clone(&baseline),
        hints,
        retries: RetryQueue::default(),
        pacing: UploadPacing::default(),
        deletes: options.delete,
        force: options.force,
        last_delete: None,
        skipped: BTreeSet::new(),
        clash_lock: tokio::sync::Mutex::new(()),
        is_offline: false,
        is_paused: false,
        has_merged: false,
        is_new_folder,
        is_polling: false,
        reporter: &*reporter,
        on_action,
    };
    loop {
        match Box::pin(session.follow()).await {
            Err(error) if is_suspected(&error) => {
                if !session.is_paused {
                    reporter.warning(&format!("the sync is paused, and changes no file: {}", error.message));
                }
                session.is_paused = true;
            }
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

impl SyncSession<'_> {
    /// Merges everything, and then what the hints name. Returns when the prefix must be listed again.
    async fn follow(&mut self) -> Result<(), CliError> {
        let (feed, listing) = self.list_remote().await?;
        (self.is_offline, self.is_paused) = (false, false);
        let Transfers { local, remote, .. } = self.transfers;
        let _feed =
            AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self.hints).follow_feed(feed, remote.prefix())));
        if self.is_new_folder {
            self.inherit_root_mode(&listing).await?;
            self.is_new_folder = false;
        }
        let keys = self.remote_changes(&listing);
        self.pass(BTreeSet::from([String::new()]), keys, Some(&listing)).await?;
        drop(listing);
        if !std::mem::replace(&mut self.has_merged, true) {
            self.folder.excludes.warn_unused(self.reporter);
            self.complete_hashes().await?;
        }
        self.store_lost_files().await?;
        self.reporter
            .note(&format::printable(&format!("watching {} and {remote}; Ctrl-C stops", local.display())));
        let [mut scanned, mut checked, mut audited] = [Instant::now(); 3];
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
            if audited.elapsed() > RESCAN {
                self.store_lost_files().await?;
                audited = Instant::now();
            }
            let rescans = scanned.elapsed() > self.rescan_interval();
            hints.local.extend(rescans.then(String::new));
            // Our own writes come back with the version that the baseline has.
            hints.remote.retain(|(key, version)| {
                *version != self.synced_version(key) && !is_excluded(&self.folder.excludes, key)
            });
            // A key that waits for the old spelling of its name to go must count against that delete.
            if self.folder.folds_names() && hints.remote.iter().any(|(_, version)| version.is_none()) {
                self.retries.make_all_due(Instant::now());
            }
            self.pass(hints.local, hints.remote.into_iter().map(|(key, _)| key).collect(), None).await?;
            if rescans {
                scanned = Instant::now();
            }
        }
    }

    fn synced_version(&self, key: &str) -> Option<u64> {
        if key.ends_with('/') {
            self.baseline.directory(key).map(|entry| entry.version)
        } else {
            self.baseline.get(key).map(|entry| entry.version)
        }
    }

    /// The keys whose version or attributes are not those of the baseline.
    fn remote_changes(&self, listing: &RemoteTree) -> BTreeSet<String> {
        let files = listing
            .files
            .iter()
            .filter(|(key, file)| self.baseline.get(key).is_none_or(|entry| !file.is_as_left(&entry)));
        let markers =
            listing.markers.iter().filter(|(key, revision)| self.synced_version(key) != Some(**revision));
        let changed = files.map(|(key, _)| key).chain(markers.map(|(key, _)| key));
        let mut keys: BTreeSet<String> = changed.filter(|key| !key.is_empty()).cloned().collect();
        keys.extend(self.baseline.directories().into_keys().filter(|key| !listing.markers.contains_key(key)));
        self.baseline.read(|entries| {
            keys.extend(entries.keys().filter(|key| !listing.files.contains_key(*key)).cloned())
        });
        keys
    }

    fn rescan_interval(&mut self) -> Duration {
        let Some(error) = self.folder.watches.failure() else { return RESCAN };
        if !std::mem::replace(&mut self.is_polling, true) {
            let seconds = RESCAN_WITHOUT_INOTIFY.as_secs();
            self.reporter.warning(&format!(
                "scanning every {seconds} s, because inotify failed (`sysctl fs.inotify` shows its limits): {error}"
            ));
        }
        RESCAN_WITHOUT_INOTIFY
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

fn refusal(code: &'static str, message: String) -> CliError {
    CliError { exit: Exit::Conflict, code, ..CliError::failed(message) }
}
