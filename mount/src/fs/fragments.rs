//! Files that are still being written when their bytes must leave the spool: at a stop, and when it is full. Half a file
//! never replaces a whole one, so they get a name of their own, which ends in `.partial` and matches no pattern of the file's.

use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::ErrorCode;
use dfs_client::attributes::{MODE, MTIME, needs_new_version, outlives_content};

use super::calls::Failure;
use super::commit::{Destination, Patience, version_of};
use super::send::{Attempt, Published};
use super::{FileState, FileSystem};
use crate::attr::Attr;
use crate::cache::Node;
use crate::draft::{Draft, Record};
use crate::error::{Result, of_spool};
use crate::path;
use crate::store::{Committed, Labels, Mutation, Object, StoreResult};

/// An outage must not hold up a stop or a start for longer.
pub(super) const STAT_LIMIT: Duration = Duration::from_secs(2);

/// The file in the cluster that has what a draft has written so far. The draft is an edit of it, so its commit sends no chunk
/// again, and is conditional like any other.
#[derive(Clone)]
pub(super) struct StagedFragment {
    key: String,
    /// None before its first commit.
    object: Option<Arc<Object>>,
}

impl FileState {
    /// The file has this key now. Its fragment has come along if their folder has moved, and else the next one is staged here.
    pub(super) fn relocate_fragment(&mut self, key: &str) {
        let Some(staged) = &mut self.staged else { return };
        let moved = path::join(path::split(key).0, path::split(&staged.key).1);
        if moved != staged.key {
            self.left_fragments.push(staged.clone());
            staged.key = moved;
        }
    }
}

impl FileSystem {
    /// A new name for a part of this file.
    pub(super) fn fragment_key(&self, key: &str) -> String {
        self.beside(&format!("{key}.partial"))
    }

    /// After a change of the mode or the owner of a file with a draft, so that no fragment has the old ones.
    pub(super) async fn note_access(&self, number: u64, state: &mut FileState) -> Result<()> {
        let attr = self.attr(number)?;
        let Some(draft) = &mut state.draft else { return Ok(()) };
        draft.relabel(attr.label(&draft.journal.labels)).map_err(of_spool)?;
        if state.staged.is_none() {
            return Ok(());
        }
        let mut attributes = attr.label(&Labels::default()).metadata;
        attributes.remove(MTIME);
        attributes.extend(self.labels_beside(&draft.journal).await.metadata.remove_entry(MODE));
        for fragment in state.staged.iter().chain(&state.left_fragments).cloned().collect::<Vec<_>>() {
            let Some(version) = self.version_of_fragment(&fragment).await? else { continue };
            let key = &fragment.key;
            let change = Mutation::SetAttributes { key, attributes: &attributes, if_version: Some(version) };
            let outcome = self.mutate(change).await?;
            self.tree().cache.doubt(key, Instant::now());
            match outcome.map_err(|Failure { error, .. }| error) {
                Ok(_) => {}
                Err(error) if needs_new_version(&error) => return self.stage(number, state).await,
                // The name has another file by now, or none.
                Err(error) if matches!(error.code, ErrorCode::VersionMismatch | ErrorCode::NotFound) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// For an unfinished file at a stop. The inode follows its draft, so that later writes spare the old file too.
    pub(super) async fn set_aside(&self, number: u64, state: &mut FileState) -> StoreResult<()> {
        let Some(draft) = state.draft.as_mut().filter(|_| !state.is_set_aside) else { return Ok(()) };
        let key = draft.journal.key.clone();
        let copy = self.fragment_key(&key);
        if draft.journal.size == 0 {
            tracing::warn!(?key, "the mount stops while the file is open and empty: it stays as it was");
            self.discard(number, state);
            (state.base, state.pin) = (None, None);
            if let Ok(inode) = self.tree().inodes.get(number) {
                inode.version = 0;
            }
        } else {
            let labels = self.labels_beside(&draft.journal).await;
            if let Ok(inode) = self.tree().inodes.get(number) {
                inode.attr.mode &= self.attr_of(&labels).mode;
            }
            draft.relabel(labels).and_then(|()| draft.divert(&copy)).map_err(of_spool)?;
            tracing::warn!(
                ?key,
                ?copy,
                "the mount stops while the file is being written: it stays as it was, and the fragment is saved beside it"
            );
        }
        (state.stream, state.is_set_aside) = (None, true);
        self.follow_copy(number, state, &key, &copy);
        Ok(())
    }

    /// Moves the bytes of an unfinished draft from the spool into its fragment. After a failure the draft is unchanged.
    pub(super) async fn stage(&self, number: u64, state: &mut FileState) -> Result<()> {
        // An upload is bound to its key.
        state.stream = None;
        let (committed, _) = self.publish(number, state, Patience::Caller, Destination::Fragment).await?;
        let (Some(draft), Some(staged)) = (&state.draft, &mut state.staged) else { return Ok(()) };
        let journal = &draft.journal;
        let object =
            version_of(&committed, journal.size, committed.labels.as_ref().unwrap_or(&journal.labels));
        let replaced = staged.object.replace(Arc::clone(&object));
        let (base, mut labels) = (Some((*object).clone()), journal.labels.clone());
        // The commit of a plain copy would keep the checksums of the old content.
        labels.metadata.retain(|name, _| outlives_content(name));
        let pin = self.open_object(&staged.key, &object).await?;
        let records =
            [Record::Target(journal.target()), Record::Inherit { base, bytes: journal.size, labels }];
        let rest = Draft::create(&self.spool, records).map_err(of_spool)?;
        match replaced {
            None => tracing::info!(
                key = ?journal.key, copy = ?staged.key,
                "the spool is full: until the file is closed, its beginning is kept beside it"
            ),
            Some(replaced) if !committed.is_permanent => self.drop_version(replaced, None),
            Some(_) => {}
        }
        {
            let mut tree = self.tree();
            tree.record(&staged.key, Node::File(object), committed.position);
            tree.inodes.dirty.entry(number).or_default().spool_bytes = rest.cost;
        }
        state.pin = Some(pin);
        if let Some(full) = state.draft.replace(rest) {
            full.remove();
        }
        Ok(())
    }

    /// One attempt of [`Self::stage`]. None: the fragment's name is taken, and the next attempt has another.
    pub(super) async fn send_fragment(
        &self,
        state: &mut FileState,
        rewrites: bool,
        limit: Duration,
    ) -> StoreResult<Option<Published>> {
        let own_key = state.draft.as_ref().expect("only drafts are staged").journal.key.clone();
        let pin = self.pin(&own_key, state).await?;
        let draft = state.draft.as_ref().expect("pinning keeps the draft");
        let staged = state
            .staged
            .get_or_insert_with(|| StagedFragment { key: self.fragment_key(&own_key), object: None });
        let (key, if_version) =
            (staged.key.as_str(), staged.object.as_ref().map_or(0, |object| object.version));
        let mut labels = self.labels_beside(&draft.journal).await;
        labels.metadata.retain(|name, _| outlives_content(name));
        let attempt =
            Attempt { key, if_version, rewrites, labels: &labels, ..Attempt::of(draft, pin.as_ref(), limit) };
        let committed = match self.send(attempt, None).await {
            Err(error) if error.code == ErrorCode::VersionMismatch => {
                self.find_own(attempt).await?.map(Committed::found)
            }
            outcome => Some(outcome?.0),
        };
        if committed.is_none() {
            state.left_fragments.extend(state.staged.take());
        }
        Ok(committed.map(|committed| (Committed { labels: Some(labels), ..committed }, None)))
    }

    /// The cluster has all of the file, or it is deleted. If this fails, the fragment stays.
    pub(super) async fn remove_fragment(&self, state: &mut FileState) {
        let mut fragments = std::mem::take(&mut state.left_fragments);
        fragments.extend(state.staged.take());
        // A salvaged draft has zeros for what the fragment has.
        if state.is_partial {
            return;
        }
        for fragment in fragments {
            if let Err(error) = self.delete_fragment(&fragment).await {
                let key = fragment.key;
                tracing::warn!(?key, error = ?error.message, "this fragment is not needed any more, and was not deleted");
            }
        }
    }

    async fn delete_fragment(&self, fragment: &StagedFragment) -> StoreResult<()> {
        let Some(if_version) = self.version_of_fragment(fragment).await? else { return Ok(()) };
        let delete = Mutation::Delete { key: &fragment.key, if_version };
        let outcome = self.patiently(|| self.store.mutate(delete, None)).await;
        self.tree().cache.doubt(&fragment.key, Instant::now());
        outcome.map(drop)
    }

    /// None if it is not under that key. With versioning a rename gives it a new version, but keeps the mtime, which has nanoseconds.
    async fn version_of_fragment(&self, fragment: &StagedFragment) -> StoreResult<Option<u64>> {
        let Some(own) = &fragment.object else { return Ok(None) };
        let there = self.patiently(|| self.store.stat(&fragment.key)).await?;
        let mtime = |object: &Object| self.attr_of(&object.labels).mtime_ns;
        let is_own = |there: &Object| {
            there.version == own.version || (there.size, mtime(there)) == (own.size, mtime(own))
        };
        Ok(there.filter(is_own).map(|there| there.version))
    }

    pub(super) fn attr_of(&self, labels: &Labels) -> Attr {
        Attr::of_file(&Object { labels: labels.clone(), ..Object::default() }, &self.options)
    }
}
