//! From which files of the mount a written file derives: those that its writer reads while it has that file open, as `cp`, `sed -i`
//! and `sort a >b` do, and those of its size that were read lately. The commit names both. The server compares the content of the
//! latter, and passes on the tags by which a policy hides a source.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_client::v1;
use dfs_types::derived_names::{MAX_NAMED_SOURCES, conflict_sources};

const MAX_RECENT_READS: usize = 1024;
const MAX_LOOKALIKES: usize = 16;
/// Only files that were deleted before their commit add up to this.
const MAX_WRITTEN_FILES: usize = 16_384;

pub(crate) struct Sources {
    /// Of the mount's keys in the bucket.
    prefix: String,
    state: Mutex<SourceTable>,
}

#[derive(Default)]
struct SourceTable {
    /// The keys that are open for reading, by thread and handle.
    reading: BTreeMap<(u32, u64), String>,
    /// The thread of each of these handles.
    readers: BTreeMap<u64, u32>,
    /// The newest first.
    recent: VecDeque<RecentRead>,
    /// By the key of a file that is not committed yet.
    written: BTreeMap<String, BTreeSet<String>>,
}

struct RecentRead {
    key: String,
    size: u64,
    thread: u32,
    /// A later open has a greater one.
    handle: u64,
}

impl Sources {
    pub fn new(prefix: String) -> Self {
        Self { prefix, state: Mutex::default() }
    }

    /// The thread 0 stands for all callers outside the PID namespace.
    pub fn opened_for_reading(&self, thread: u32, handle: u64, key: String, size: u64) {
        let mut state = self.state();
        if thread != 0 {
            state.reading.insert((thread, handle), key.clone());
            state.readers.insert(handle, thread);
        }
        state.recent.retain(|read| read.key != key);
        state.recent.push_front(RecentRead { key, size, thread, handle });
        state.recent.truncate(MAX_RECENT_READS);
    }

    /// The release comes too late: by then `cp -r` writes its next file.
    pub fn closed(&self, thread: u32, handle: u64) {
        self.state().reading.remove(&(thread, handle));
    }

    pub fn released(&self, handle: u64) {
        let mut state = self.state();
        if let Some(thread) = state.readers.remove(&handle) {
            state.reading.remove(&(thread, handle));
        }
    }

    /// The thread writes through `handle`. `key` is called only if it has read a file.
    pub fn writes(&self, thread: u32, handle: u64, key: impl FnOnce() -> Option<String>) {
        let read: Vec<String> = {
            let state = self.state();
            let open = state.reading.range((thread, 0)..=(thread, u64::MAX)).rev().map(|(_, key)| key);
            let since = state.recent.iter().take_while(|read| read.handle > handle);
            let since = since.filter(|read| read.thread == thread && thread != 0).map(|read| &read.key);
            open.chain(since).take(MAX_NAMED_SOURCES).cloned().collect()
        };
        let Some(key) = (!read.is_empty()).then(key).flatten() else { return };
        let mut state = self.state();
        if state.written.len() >= MAX_WRITTEN_FILES {
            state.written.pop_first();
        }
        let known = state.written.entry(key).or_default();
        for source in read {
            if known.len() < MAX_NAMED_SOURCES {
                known.insert(source);
            }
        }
    }

    /// The file is committed, and has its tags. Or a new file has its name.
    pub fn forget(&self, key: &str) {
        self.state().written.remove(key);
    }

    /// Adds the sources of a commit of `size` bytes, which may be a conflict copy or a fragment of what was written.
    pub fn name_in(&self, edit: &mut v1::Edit, key: &str, size: u64) {
        let (state, originals) = (self.state(), conflict_sources(key));
        let names = originals.iter().map(String::as_str).chain([key]);
        let sources = names.filter_map(|name| state.written.get(name)).flatten();
        let in_bucket = |key: &String| format!("{}{key}", self.prefix);
        edit.sources = sources.take(MAX_NAMED_SOURCES).map(in_bucket).collect();
        let alike = state.recent.iter().filter(|read| read.size == size && size > 0 && read.key != key);
        edit.lookalikes = alike.take(MAX_LOOKALIKES).map(|read| in_bucket(&read.key)).collect();
    }

    fn state(&self) -> MutexGuard<'_, SourceTable> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_derives_from_what_its_writer_has_open() {
        let sources = Sources::new("p/".to_owned());
        let named = |thread, key: &str, size| {
            let mut edit = v1::Edit::default();
            sources.writes(thread, 3, || Some(key.to_owned()));
            sources.name_in(&mut edit, key, size);
            [edit.sources.join(" "), edit.lookalikes.join(" ")]
        };
        sources.opened_for_reading(7, 2, "plan".to_owned(), 5);
        assert_eq!(named(7, "copy", 9), ["p/plan", ""]);
        assert_eq!(named(8, "other", 9), ["", ""]);
        sources.closed(7, 2);
        assert_eq!(named(7, "next", 5), ["", "p/plan"]);
        sources.forget("copy");
        assert_eq!(named(7, "copy", 9), ["", ""]);
        sources.opened_for_reading(7, 4, "input".to_owned(), 1);
        sources.closed(7, 4);
        assert_eq!(named(7, "sorted", 9), ["p/input", ""]);
    }
}
