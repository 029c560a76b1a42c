//! Opens a flat store: counts its files, removes temporary files and empty folders, and syncs every folder.
//!
//! Crash promise: no chunk file changes here.
//!
//! Cost: every folder and inode is read, and no content.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use dfs_types::Incarnation;
use dfs_types::limits::MAX_FAULTS_WAITING;

use super::layout::{self, CHUNKS};
use super::locks::NameLocks;
use super::state::State;
use super::{Core, FlatSettings, FlatStore, inaccessible};
use crate::store::StoreError;
use crate::store::disk::{DiskTree, FsDisk, TOP, is_media_error, read_exact_at, write_all_at};
use crate::store::read_buffers::ReadBuffers;
use crate::store::segment::{Fault, OpenReport};

/// In the store's folder: the incarnation that it belongs to.
const OWNER: &str = "OWNER";
const NEW_OWNER: &str = "OWNER.new";
/// Beside the store's folder, once that has its owner. It tells a new store from one whose disk is not mounted.
const CREATED: &str = "chunks.created";

impl FlatStore {
    /// Opens the chunk files in `path/chunks`, which is created the first time. The caller holds the directory's lock and
    /// has checked its identity.
    ///
    /// If the disk takes no writes, the store can only be read. The caller opens it again when the disk is well.
    pub fn open_directory(path: &Path, settings: FlatSettings) -> Result<(Self, OpenReport), StoreError> {
        let (chunks, created) = (path.join(CHUNKS), path.join(CREATED));
        let failed = |error: io::Error| StoreError::Io(format!("{}: {error}", chunks.display()));
        let is_new = !created.try_exists().map_err(failed)?;
        if is_new {
            fs::create_dir_all(&chunks).and_then(|()| File::open(path)?.sync_all()).map_err(failed)?;
        } else if is_missing_or_empty(&chunks).map_err(failed)? {
            return Err(StoreError::Refused(format!(
                "{} is missing or empty, but there was a store in it: mount its disk again. If the chunks are lost for \
                 good, delete the file {CREATED} beside it, and the cluster makes new copies",
                chunks.display()
            )));
        }
        let opened = Self::open(Arc::new(FsDisk::open(&chunks).map_err(failed)?), settings)?;
        if is_new && let Err(error) = File::create_new(&created).and_then(|_| File::open(path)?.sync_all()) {
            tracing::warn!(%error, "{CREATED} cannot be written: the next start tries again");
        }
        Ok(opened)
    }

    /// Opens what is on `disk`.
    ///
    /// # Errors
    /// `Refused` for the chunks of another data directory. `Inaccessible` if a chunk or folder cannot be opened.
    pub fn open(disk: Arc<dyn DiskTree>, settings: FlatSettings) -> Result<(Self, OpenReport), StoreError> {
        let core = Core {
            disk,
            state: Mutex::new(State::new(settings.capacity_bytes, settings.headroom_bytes)),
            locks: NameLocks::default(),
            read_buffers: ReadBuffers::default(),
        };
        let mut opening = Opening { core: &core, report: OpenReport::default() };
        opening.run(settings.incarnation).map_err(|error| match error {
            StoreError::Inaccessible(why) => StoreError::Inaccessible(format!(
                "{why}: check the disk, and that this is a plain file or folder which the server may read and write"
            )),
            error => error,
        })?;
        let report = OpenReport { chunks: core.lock().chunks, ..opening.report };
        if report.chunks == 0 {
            // There is nothing to read, and the operator must look at the disk of a new node.
            core.lock().check_taking_changes()?;
        }
        Ok((Self { core: Arc::new(core) }, report))
    }
}

fn is_missing_or_empty(folder: &Path) -> io::Result<bool> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        entries => Ok(entries?.next().is_none()),
    }
}

struct Opening<'a> {
    core: &'a Core,
    report: OpenReport,
}

impl Opening<'_> {
    fn run(&mut self, incarnation: Incarnation) -> Result<(), StoreError> {
        let core = self.core;
        self.claim(incarnation)?;
        for realm in layout::realm_folders(core.names(TOP)?) {
            let mut empty = true;
            for leaf in layout::leaf_folders(&realm, core.names(&realm)?) {
                let leaf_is_empty = self.count(&leaf)?;
                empty &= leaf_is_empty && core.disk.remove_folder(&leaf).is_ok();
            }
            self.must_write(&realm, core.disk.sync_folder(&realm));
            if empty {
                // It stays if it holds files that are not the store's.
                let _ = core.disk.remove_folder(&realm);
            }
        }
        self.must_write(TOP, core.disk.sync_folder(TOP));
        Ok(())
    }

    fn claim(&self, incarnation: Incarnation) -> Result<(), StoreError> {
        let disk = self.core.disk.as_ref();
        let ours = format!("{incarnation}\n").into_bytes();
        let mut found = vec![0u8; ours.len()];
        match disk.open(OWNER).and_then(|file| read_exact_at(file.as_ref(), &mut found, 0)) {
            Ok(()) if found == ours => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let _ = disk.remove(NEW_OWNER);
                let written = disk.create(NEW_OWNER).and_then(|file| {
                    write_all_at(file.as_ref(), &ours, 0)?;
                    file.sync()?;
                    disk.rename(NEW_OWNER, OWNER)
                });
                self.must_write(OWNER, written);
                Ok(())
            }
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(inaccessible(OWNER, &error)),
            _ => Err(StoreError::Refused(format!(
                "{CHUNKS}/{OWNER} does not name this data directory ({incarnation}): put the right folder there. If it \
                 is the right one and the file is damaged, delete the file"
            ))),
        }
    }

    /// Counts the chunks of a leaf folder, and makes its names durable. True if there is none.
    fn count(&mut self, leaf: &str) -> Result<bool, StoreError> {
        let disk = self.core.disk.as_ref();
        let Some(names) = self.core.leaf_names(leaf)? else {
            self.report.damaged += 1;
            return Ok(false);
        };
        let keys = layout::keys(leaf, &names);
        for key in &keys {
            let path = layout::path(key);
            let length = match disk.open(&path).and_then(|file| file.length()) {
                Ok(length) => length,
                Err(error) if is_media_error(&error) => {
                    self.report.damaged += 1;
                    if self.report.faults.len() < MAX_FAULTS_WAITING {
                        self.report.faults.push(Fault { key: *key, damaged: true });
                    }
                    0
                }
                Err(error) => return Err(inaccessible(&path, &error)),
            };
            self.core.lock().add_file(length);
        }
        for name in names.iter().filter(|name| layout::is_temporary(name)) {
            let path = format!("{leaf}/{name}");
            self.must_write(&path, disk.remove(&path));
        }
        self.must_write(leaf, disk.sync_folder(leaf));
        Ok(keys.is_empty())
    }

    /// After a failure the store opens for reading only.
    fn must_write(&self, path: &str, result: io::Result<()>) {
        if let Err(error) = result {
            self.core.lock().stop(format!("it was opened for reading only: {CHUNKS}/{path}: {error}"));
        }
    }
}
