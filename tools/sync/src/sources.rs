//! Finds the stored files from which an upload derives: the one that had its inode, and those that have its content. The upload
//! names them, and the server passes on the tags by which a policy hides them. Without such a policy, no file is read for this.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::derived_names::MAX_NAMED_SOURCES;
use futures::{StreamExt as _, TryStreamExt as _};
use tool_kit::CliError;

use crate::baseline::{BaselineEntry, FileStamp, short_hash};
use crate::local_file;
use crate::plan::{Pair, Task};
use crate::transfer::Transfers;

const CONCURRENT_HASHES: usize = 16;

/// The keys of the sources, by the key of each file that is not uploaded yet.
#[derive(Default)]
pub(crate) struct PendingSources(Mutex<BTreeMap<String, BTreeSet<String>>>);

impl PendingSources {
    pub fn of(&self, key: &str) -> BTreeSet<String> {
        self.lock().get(key).cloned().unwrap_or_default()
    }

    /// These must not be deleted yet, because their tags would go with them.
    pub fn all(&self) -> BTreeSet<String> {
        self.lock().values().flatten().cloned().collect()
    }

    pub fn forget(&self, key: &str) {
        self.lock().remove(key);
    }

    fn add<'k>(&self, key: &str, sources: impl IntoIterator<Item = &'k String>) {
        let mut pending = self.lock();
        for source in sources.into_iter().filter(|source| *source != key) {
            let known = pending.entry(key.to_owned()).or_default();
            if known.len() == MAX_NAMED_SOURCES {
                return;
            }
            known.insert(source.clone());
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, BTreeSet<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What is known of the content of a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Fingerprint {
    Hash(u128),
    /// Of a file that this user may not read. A rename keeps it.
    Time(i128),
    /// Of an object that was uploaded in parts, which has no hash.
    OnlySize,
}

impl Transfers<'_> {
    /// Call it before anything is uploaded or deleted. `listed` may have stored files that the baseline lacks.
    pub async fn find_sources(
        &self,
        uploads: Vec<&Task>,
        listed: &BTreeMap<String, Pair>,
    ) -> Result<(), CliError> {
        let uploads: Vec<(String, FileStamp)> =
            uploads.into_iter().filter_map(|task| Some((task.key.clone(), task.pair.local?))).collect();
        if self.dry_run || uploads.is_empty() || !self.hazards().await?.compares_tags {
            return Ok(());
        }
        let sizes: BTreeSet<u64> =
            uploads.iter().map(|(_, stamp)| stamp.size).filter(|size| *size > 0).collect();
        let mut alike = Vec::new();
        self.baseline.read(|entries| {
            // A file that was synced under its present name has the tags that it needs.
            let moved: HashMap<u64, &String> = uploads
                .iter()
                .filter(|(key, stamp)| entries.get(key).is_none_or(|own| own.local.inode.0 != stamp.inode.0))
                .map(|(key, stamp)| (stamp.inode.0, key))
                .collect();
            for (source, entry) in entries {
                if let Some(key) = moved.get(&entry.local.inode.0).filter(|_| !entry.local.inode.is_unknown())
                {
                    self.sources.add(key, [source]);
                }
                if sizes.contains(&entry.local.size) {
                    alike.push((source.clone(), entry.local.size, Some(*entry)));
                }
            }
            for (source, pair) in listed {
                if let Some(file) = pair.remote.filter(|file| sizes.contains(&file.size))
                    && entries.get(source).is_none_or(|entry| entry.version != file.version)
                {
                    alike.push((source.clone(), file.size, None));
                }
            }
        });
        let sizes: BTreeSet<u64> = alike.iter().map(|(_, size, _)| *size).collect();
        let mut by_content: HashMap<(u64, Fingerprint), Vec<String>> = HashMap::new();
        let mut prints = futures::stream::iter(alike)
            .map(|(source, size, entry)| async move {
                self.fingerprint(&source, entry).await.map(|print| (source, size, print))
            })
            .buffer_unordered(CONCURRENT_HASHES);
        while let Some((source, size, print)) = prints.try_next().await? {
            if let Some(print) = print {
                by_content.entry((size, print)).or_default().push(source);
            }
        }
        for (key, stamp) in uploads.into_iter().filter(|(_, stamp)| sizes.contains(&stamp.size)) {
            let hashed = self.locally(&key, |root, parts| {
                Ok(blake3::Hasher::new().update_reader(root.open_file(parts)?)?.finalize())
            });
            // The upload reports a file that cannot be read.
            let hash = hashed.await.ok().and_then(|hash| short_hash(hash.as_bytes())).map(Fingerprint::Hash);
            for print in hash.into_iter().chain([Fingerprint::Time(stamp.mtime_ns), Fingerprint::OnlySize]) {
                self.sources.add(&key, by_content.get(&(stamp.size, print)).into_iter().flatten());
            }
        }
        Ok(())
    }

    /// Of the content that `entry` records, or else of the current version.
    async fn fingerprint(
        &self,
        key: &str,
        entry: Option<BaselineEntry>,
    ) -> Result<Option<Fingerprint>, CliError> {
        if let Some(hash) = entry.and_then(|entry| entry.hash) {
            return Ok(Some(Fingerprint::Hash(hash)));
        }
        let info = match self.client.stat(self.remote.join(key).path()).await {
            Err(error) if error.is_retryable() => return Err(error.into()),
            found => found.ok().filter(|info| entry.is_none_or(|entry| entry.version == info.version)),
        };
        let mut hash = info.as_ref().and_then(|info| short_hash(&info.content_hash));
        if let Some(entry) = entry {
            if hash.is_none() {
                let hashed = self.locally(key, move |root, parts| local_file::hash(root, parts, entry.local));
                hash = hashed.await.ok().and_then(|hash| short_hash(hash.as_bytes()));
            }
            self.baseline.set(key, Some(BaselineEntry { hash, ..entry }));
        }
        let time = entry.map(|entry| Fingerprint::Time(entry.local.mtime_ns));
        Ok(hash.map(Fingerprint::Hash).or(info.map(|_| Fingerprint::OnlySize)).or(time))
    }
}
