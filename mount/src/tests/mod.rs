//! The file system against a model of the cluster, without FUSE. The helpers here make the calls that the kernel would.

mod directories;
mod drafts;
mod edits;
mod failures;
mod files;
mod fragments;
mod identity;
mod interrupts;
mod large_moves;
mod leases;
mod links;
mod locks;
mod model;
mod model_locks;
mod moves;
mod names;
mod random;
mod random_renames;
mod repeats;
mod superseded;
mod versions;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use tempfile::TempDir;

use self::model::Model;
use crate::error::{Errno, Result};
use crate::fs::{Access, FileSystem, Invalidation, NewNode};
use crate::inodes::ROOT;
use crate::options::MountOptions;
use crate::spool::{Identity, Spool};
use crate::store::Store;

const NEW: NewNode = NewNode { mode: 0o644, uid: 1000, gid: 1000 };
const LONG: Duration = Duration::from_secs(3600);

/// Draws numbers below a bound.
pub(crate) fn seeded(seed: u64) -> impl FnMut(usize) -> usize {
    let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move |bound| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        (random % bound as u64) as usize
    }
}

struct Mounted {
    fs: FileSystem,
    model: Arc<Model>,
    spool: TempDir,
    invalidations: Receiver<Invalidation>,
}

/// An inode and a handle.
#[derive(Clone, Copy)]
struct Open(u64, u64);

impl Mounted {
    async fn new(model: &Arc<Model>) -> Self {
        Self::with(model, |_| {}).await
    }

    async fn with(model: &Arc<Model>, adjust: impl FnOnce(&mut MountOptions)) -> Self {
        let spool = tempfile::tempdir().unwrap();
        let mut options = MountOptions { timeout: LONG, ..MountOptions::new("bucket", "", spool.path()) };
        adjust(&mut options);
        Self::start(Arc::clone(model), options, spool).await
    }

    async fn start(model: Arc<Model>, options: MountOptions, spool: TempDir) -> Self {
        let identity = Identity::new("cluster".into(), "bucket".into(), String::new());
        let (opened, drafts) = Spool::open(spool.path(), &identity).unwrap();
        let (send, invalidations) = sync_channel(1000);
        let fs = FileSystem::new(options, Arc::clone(&model) as Arc<dyn Store>, opened, send);
        fs.set_feed_live(true);
        fs.adopt(drafts).await.unwrap();
        Self { fs, model, spool, invalidations }
    }

    /// Kills the mount, and starts the next one on its spool.
    async fn restart(self) -> Self {
        let options = self.fs.options.clone();
        drop(self.fs);
        Self::start(self.model, options, self.spool).await
    }

    /// Delivers the whole feed.
    fn follow(&self) {
        let changes = self.model.changes();
        self.fs.apply_changes(&changes, changes.last().map_or(0, |change| change.position));
    }

    async fn find(&self, path: &str) -> Result<u64> {
        let mut number = ROOT;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            number = self.fs.lookup(number, name).await?.number;
        }
        Ok(number)
    }

    async fn create(&self, path: &str, is_exclusive: bool) -> Result<Open> {
        let (parent, name) = crate::path::split(path);
        let parent = self.find(parent).await?;
        let _ = self.fs.lookup(parent, name).await;
        let (stat, handle) = self.fs.create(parent, name, NEW, is_exclusive).await?;
        Ok(Open(stat.number, handle))
    }

    /// Once more after `ESTALE`.
    async fn open(&self, path: &str, access: Access) -> Result<Open> {
        let number = self.find(path).await?;
        match self.fs.open(number, access, 1).await {
            Err(Errno(libc::ESTALE)) => {
                let number = self.find(path).await?;
                Ok(Open(number, self.fs.open(number, access, 1).await?))
            }
            handle => Ok(Open(number, handle?)),
        }
    }

    async fn write(&self, file: Open, offset: u64, data: &[u8]) {
        self.fs.write(file.0, file.1, offset, data).await.unwrap();
    }

    async fn read(&self, file: Open) -> Vec<u8> {
        self.fs.read(file.0, 0, u64::MAX).await.unwrap().to_vec()
    }

    /// The last `close` that the mount can tell.
    async fn flush(&self, file: Open) -> Result<()> {
        self.fs.flush(file.0, file.1, std::future::ready(true)).await
    }

    async fn close(&self, file: Open) -> Result<()> {
        let outcome = self.flush(file).await;
        self.fs.release(file.0, file.1).await;
        outcome
    }

    async fn put(&self, path: &str, data: &[u8]) -> Result<()> {
        let file = self.create(path, false).await?;
        self.write(file, 0, data).await;
        self.close(file).await
    }

    /// `copy_file_range` of a whole file.
    async fn copy(&self, from: Open, to: Open) {
        self.fs.begin_copy(from.0, to.0, to.1).await.unwrap();
        self.write(to, 0, &self.read(from).await).await;
    }

    /// Two at a time, as a small buffer would.
    async fn names(&self, path: &str) -> Vec<String> {
        let (number, handle) = (self.find(path).await.unwrap(), self.fs.opendir());
        let (mut names, mut index) = (Vec::new(), 0);
        loop {
            let (_, entries) = self.fs.readdir(number, handle, index, 2).await.unwrap();
            let Some(last) = entries.last() else { break };
            index = last.next;
            names.extend(entries.into_iter().map(|entry| entry.name));
        }
        self.fs.releasedir(handle);
        names
    }

    fn spooled(&self) -> Vec<String> {
        crate::pending_in(self.spool.path()).unwrap().into_iter().map(|file| file.key).collect()
    }
}
