//! A cluster in memory, with versions, chunks, conditions, a feed, faults and counters. Its user lacks the History right.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode, serials};
use tokio::sync::oneshot;

use super::model_locks::ModelLocks;
use crate::store::{
    Change, Committed, Content, Edit, EditMark, FeedPage, Labels, Lease, Mutation, Object, Page, Store,
    StoreResult, Upload, Usage,
};

const PAGE: usize = 3;
const MAX_FOLDER_KEYS: usize = 4;

pub struct Model {
    this: Weak<Model>,
    state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    current: BTreeMap<String, Object>,
    /// The id of each name's history, which outlasts a delete.
    file_ids: BTreeMap<String, Vec<u8>>,
    /// The chunks of each version that is kept.
    pub versions: BTreeMap<u64, Vec<Bytes>>,
    feed: Vec<Change>,
    pub position: u64,
    pub locks: ModelLocks,
    /// Each request for a lease or a lock fails with this.
    pub lock_refusal: Option<ErrorCode>,
    /// A version is dropped when it is replaced or deleted.
    pub lacks_trash: bool,
    /// Attributes change in place, and edits inherit.
    pub has_level_11: bool,
    /// As below feature level 12: each serial derives from the file id, and the feed names no folder.
    pub lacks_serials: bool,
    /// A file that is renamed gets a new version.
    pub has_versioning: bool,
    /// A pin reads its version only while that is current.
    pub has_expired_tokens: bool,
    /// No upload begins.
    pub is_read_only: bool,
    /// Each mutation fails with this.
    pub refusal: Option<ErrorCode>,
    /// The next mutation is applied, and its response is lost.
    pub loses_response: bool,
    /// Another client puts this key while that response is lost.
    pub put_meanwhile: Option<&'static str>,
    pub sent_bytes: usize,
    pub lookups: usize,
    pub feed_reads: usize,
    /// The prefixes whose share links were ended.
    pub ended_links: Vec<String>,
    /// Ending them fails, as in an outage.
    pub keeps_links: bool,
    stall: Option<(Request, oneshot::Receiver<()>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Stat,
    Mutate,
    Push,
    EndLinks,
    /// The second half of a folder that moves in pages.
    LastPages,
}

impl Model {
    pub fn new() -> Arc<Self> {
        Arc::new_cyclic(|this| Self { this: this.clone(), state: Mutex::default() })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn keys(&self) -> Vec<String> {
        self.state().current.keys().cloned().collect()
    }

    pub fn object(&self, key: &str) -> Object {
        self.state().current[key].clone()
    }

    pub fn content(&self, key: &str) -> Vec<u8> {
        let version = self.object(key).version;
        self.state().versions[&version].concat()
    }

    /// As another client.
    pub fn put(&self, key: &str, content: &[u8], labels: &Labels) {
        self.change(|state| state.put(key, vec![Bytes::copy_from_slice(content)], labels, None, None))
            .unwrap();
    }

    /// As another mount's rewrite, which keeps the serial.
    pub fn edit(&self, key: &str, content: &[u8]) {
        let (chunks, edit) = (vec![Bytes::copy_from_slice(content)], Some(EditMark::default()));
        self.change(|state| state.put(key, chunks, &Labels::default(), None, edit)).unwrap();
    }

    /// As another client, which leaves no marker in a folder that it empties.
    pub fn delete(&self, key: &str) {
        let if_version = self.object(key).version;
        self.change(|state| state.apply(Mutation::Delete { key, if_version })).unwrap();
    }

    pub fn changes(&self) -> Vec<Change> {
        self.state().feed.clone()
    }

    /// The next request of this kind arrives only when the result is dropped. Later ones overtake it.
    pub fn stall(&self, request: Request) -> oneshot::Sender<()> {
        let (send, receive) = oneshot::channel();
        self.state().stall = Some((request, receive));
        send
    }

    async fn arrive(&self, request: Request) {
        let stall = self.state().stall.take_if(|(stalled, _)| *stalled == request);
        if let Some((_, released)) = stall {
            let _ = released.await;
        }
    }

    fn change(&self, change: impl FnOnce(&mut State) -> StoreResult<Committed>) -> StoreResult<Committed> {
        let mut state = self.state();
        if let Some(code) = state.refusal {
            return fail(code);
        }
        state.position += 1;
        let committed = Committed { position: state.position, ..change(&mut state)? };
        if state.lacks_trash {
            let State { current, versions, .. } = &mut *state;
            versions.retain(|version, _| current.values().any(|object| object.version == *version));
        }
        if std::mem::take(&mut state.loses_response) {
            if let Some(key) = state.put_meanwhile.take() {
                state.position += 1;
                state.put(key, vec![Bytes::from_static(b"theirs")], &Labels::default(), None, None)?;
            }
            fail(ErrorCode::UnknownOutcome)
        } else {
            Ok(committed)
        }
    }

    /// A page is one key.
    async fn move_in_pages(&self, from: &str, to: &str) -> StoreResult<Committed> {
        let (keys, mut last) = (self.state().under(&format!("{from}/")), Committed::default());
        for (index, key) in keys.iter().enumerate() {
            if index == keys.len() / 2 {
                self.arrive(Request::LastPages).await;
            }
            last = self.change(|state| state.rename_in_folder(key, from, to))?;
        }
        Ok(last)
    }

    fn pinned(&self, version: u64) -> Arc<dyn Content> {
        Arc::new(Pinned { model: self.this.upgrade().unwrap(), version })
    }

    fn begin(&self, key: &str, old: Vec<Bytes>) -> Box<dyn Upload> {
        Box::new(Pushed { model: self.this.upgrade().unwrap(), key: key.to_owned(), old, chunks: Vec::new() })
    }
}

impl State {
    fn check(&self, key: &str, if_version: Option<u64>) -> StoreResult<()> {
        let current = self.current.get(key).map_or(0, |object| object.version);
        if if_version.is_some_and(|wanted| wanted != current) {
            fail(ErrorCode::VersionMismatch)
        } else {
            Ok(())
        }
    }

    fn chunks(&self, version: u64, has_token: bool) -> StoreResult<Vec<Bytes>> {
        let Some(chunks) = self.versions.get(&version) else { return fail(ErrorCode::NotFound) };
        let is_current = self.current.values().any(|object| object.version == version);
        if is_current || (has_token && !self.has_expired_tokens) {
            Ok(chunks.clone())
        } else {
            fail(ErrorCode::PermissionDenied)
        }
    }

    fn put(
        &mut self,
        key: &str,
        chunks: Vec<Bytes>,
        labels: &Labels,
        if_version: Option<u64>,
        edit: Option<EditMark>,
    ) -> StoreResult<Committed> {
        self.check(key, if_version)?;
        let (version, size) = (self.position, chunks.iter().map(Bytes::len).sum::<usize>() as u64);
        self.versions.insert(version, chunks);
        let seeded = edit.and_then(|edit| edit.seed).map(|seed| serials::of_seed(&seed));
        let kept = edit.and(self.current.get(key)).map(|old| old.serial);
        let serial = seeded.or(kept).unwrap_or(serials::of_birth(key.as_bytes(), version, 0));
        let object = Object {
            version,
            size,
            labels: labels.clone(),
            serial,
            arrived_at: version,
            ..Object::default()
        };
        // The response of a commit has no serial.
        Ok(Committed { serial: seeded.unwrap_or(0), ..self.install(key, object) })
    }

    fn install(&mut self, key: &str, mut object: Object) -> Committed {
        let new_id = format!("{} {key}", self.position).into_bytes();
        object.file_id = self.file_ids.entry(key.to_owned()).or_insert(new_id).clone();
        if self.lacks_serials {
            object.serial = serials::of_history(&object.file_id);
        }
        let committed = Committed {
            file_id: object.file_id.clone(),
            serial: object.serial,
            version: object.version,
            is_permanent: self.has_versioning,
            is_versioned: self.has_versioning,
            ..Committed::default()
        };
        self.feed.push(Change {
            key: key.to_owned(),
            position: self.position,
            file_id: object.file_id.clone(),
            serial: object.serial,
            version: object.version,
            ..Change::default()
        });
        self.current.insert(key.to_owned(), object);
        committed
    }

    fn take(&mut self, key: &str) -> StoreResult<Object> {
        let Some(object) = self.current.remove(key) else { return fail(ErrorCode::NotFound) };
        self.feed.push(Change {
            key: key.to_owned(),
            position: self.position,
            is_delete: true,
            file_id: object.file_id.clone(),
            serial: object.serial,
            ..Change::default()
        });
        Ok(object)
    }

    fn rename(&mut self, from: &str, to: &str) -> StoreResult<Committed> {
        self.locks.rename(from, to);
        let mut object = self.take(from)?;
        // The model has one content for each version number, which is enough for one file that is no marker.
        if self.has_versioning && object.size > 0 {
            self.versions.insert(self.position, self.versions[&object.version].clone());
            object.version = self.position;
        } else if let Some(file_id) = self.file_ids.remove(from) {
            self.file_ids.insert(to.to_owned(), file_id);
        }
        object.arrived_at = self.position;
        let committed = self.install(to, object);
        self.feed.iter_mut().rev().take(2).for_each(|change| change.is_rename = true);
        Ok(committed)
    }

    fn rename_in_folder(&mut self, key: &str, from: &str, to: &str) -> StoreResult<Committed> {
        let committed = self.rename(key, &key.replacen(from, to, 1))?;
        for (change, folder) in self.feed.iter_mut().rev().zip([to, from]) {
            change.folder = Some(folder.to_owned()).filter(|_| !self.lacks_serials);
        }
        Ok(committed)
    }

    fn inherit(&self, key: &str, labels: &Labels, edit: Option<EditMark>) -> Labels {
        let Some((edit, old)) = edit.zip(self.current.get(key)).filter(|_| self.has_level_11) else {
            return labels.clone();
        };
        let mut metadata = labels.metadata.clone();
        metadata.extend(
            old.labels
                .metadata
                .clone()
                .into_iter()
                .filter(|(name, _)| edit.keeps_attributes && name == "mode"),
        );
        Labels { metadata, ..old.labels.clone() }
    }

    fn under(&self, prefix: &str) -> Vec<String> {
        self.current.keys().filter(|key| key.starts_with(prefix)).cloned().collect()
    }

    fn apply(&mut self, mutation: Mutation<'_>) -> StoreResult<Committed> {
        match mutation {
            Mutation::Put { key, content, labels, if_version, edit } => {
                let labels = &self.inherit(key, labels, edit);
                self.sent_bytes += content.len();
                return self.put(key, vec![content.clone()], labels, if_version, edit);
            }
            Mutation::Copy { from, key, labels, if_version, edit } => {
                let labels = &self.inherit(key, labels, edit);
                let chunks = self.chunks(from.version, false)?;
                let committed = self.put(key, chunks, labels, Some(if_version), edit)?;
                return Ok(Committed { serial: self.current[key].serial, ..committed });
            }
            Mutation::SetAttributes { key, attributes, if_version } => {
                if !self.has_level_11 {
                    return fail(ErrorCode::Unimplemented);
                }
                if attributes.is_empty() {
                    return Ok(Committed::default());
                }
                self.check(key, if_version)?;
                let mut object = self.current[key].clone();
                object.labels.metadata.extend(attributes.clone());
                return Ok(self.install(key, object));
            }
            Mutation::Delete { key, if_version } => {
                self.check(key, Some(if_version))?;
                self.take(key)?;
                self.locks.end(key);
            }
            Mutation::Drop { object } => {
                assert!(self.current.values().all(|current| current.version != object.version));
                self.versions.remove(&object.version);
            }
            Mutation::Rename { from, to, if_version, if_to_version, save } => {
                if !self.current.contains_key(from) {
                    return fail(ErrorCode::NotFound);
                }
                self.check(from, Some(if_version))?;
                self.check(to, Some(if_to_version))?;
                let mut labels =
                    self.inherit(to, &self.current[from].labels, save.map(|_| EditMark::default()));
                if let Some(save) = save.filter(|save| !save.attributes.is_empty()) {
                    if !self.has_level_11 {
                        return fail(ErrorCode::Unimplemented);
                    }
                    labels.metadata.extend(save.attributes.clone());
                }
                let committed = self.rename(from, to)?;
                self.current.get_mut(to).unwrap().labels = labels.clone();
                return Ok(Committed { labels: Some(labels), ..committed });
            }
            Mutation::MoveFolder { .. } => return fail(ErrorCode::Unimplemented),
            Mutation::RenameFolder { from, to } => {
                let (keys, marker) = (self.under(&format!("{from}/")), format!("{to}/"));
                if keys.len() > MAX_FOLDER_KEYS {
                    return fail(ErrorCode::Unimplemented);
                }
                if self.under(&marker).iter().any(|key| *key != marker) {
                    return fail(ErrorCode::AlreadyExists);
                }
                for key in keys {
                    self.rename_in_folder(&key, from, to)?;
                }
            }
        }
        Ok(Committed::default())
    }
}

#[async_trait]
impl Store for Model {
    async fn stat(&self, key: &str) -> StoreResult<Option<Object>> {
        self.arrive(Request::Stat).await;
        let mut state = self.state();
        state.lookups += 1;
        Ok(state.current.get(key).cloned())
    }

    async fn list(&self, prefix: &str, cursor: &str, limit: u32) -> StoreResult<Page> {
        let (state, mut all) = (self.state(), BTreeMap::new());
        for key in state.under(prefix) {
            match key[prefix.len()..].find('/') {
                Some(slash) => all.insert(key[..=prefix.len() + slash].to_owned(), None),
                None => all.insert(key.clone(), state.current.get(&key).cloned()),
            };
        }
        let most = if limit == 0 { PAGE } else { limit as usize };
        let entries: Vec<_> = all.into_iter().filter(|(key, _)| key.as_str() > cursor).take(most).collect();
        let cursor = entries.get(most - 1).map(|(key, _)| key.clone()).unwrap_or_default();
        let markers =
            entries.iter().filter_map(|(key, _)| Some((key.clone(), state.current.get(key)?.serial)));
        Ok(Page { markers: markers.collect(), entries, cursor })
    }

    async fn open(&self, key: &str) -> StoreResult<Option<(Object, Arc<dyn Content>)>> {
        let object = self.state().current.get(key).cloned();
        Ok(object.map(|object| (object.clone(), self.pinned(object.version))))
    }

    async fn open_version(&self, object: &Object) -> StoreResult<Arc<dyn Content>> {
        self.state().chunks(object.version, false)?;
        Ok(self.pinned(object.version))
    }

    async fn mutate(&self, mutation: Mutation<'_>, lease: Option<Lease>) -> StoreResult<Committed> {
        self.arrive(Request::Mutate).await;
        self.state().locks.check(lease)?;
        let has_level_11 = self.state().has_level_11;
        if let (Mutation::MoveFolder { from, to }, true) = (mutation, has_level_11) {
            return self.move_in_pages(from, to).await;
        }
        self.change(|state| state.apply(mutation))
    }

    async fn upload(&self, key: &str, _: u64) -> StoreResult<Box<dyn Upload>> {
        if self.state().is_read_only {
            return fail(ErrorCode::PermissionDenied);
        }
        Ok(self.begin(key, Vec::new()))
    }

    async fn changes(&self, after: u64) -> StoreResult<FeedPage> {
        let mut state = self.state();
        state.feed_reads += 1;
        let changes = state.feed.iter().filter(|change| change.position > after).cloned().collect();
        Ok(FeedPage { changes, cursor: state.position, has_more: false })
    }

    async fn usage(&self) -> StoreResult<Usage> {
        Ok(Usage::default())
    }

    async fn end_links(&self, prefix: &str) -> StoreResult<()> {
        self.arrive(Request::EndLinks).await;
        if self.state().keeps_links {
            return fail(ErrorCode::Unavailable);
        }
        self.state().ended_links.push(prefix.to_owned());
        Ok(())
    }
}

struct Pinned {
    model: Arc<Model>,
    version: u64,
}

#[async_trait]
impl Content for Pinned {
    async fn read(&self, offset: u64, length: u64) -> StoreResult<Bytes> {
        let all = Bytes::from(self.model.state().chunks(self.version, true)?.concat());
        Ok(all.slice(offset as usize..(offset + length) as usize))
    }

    async fn edit(&self, key: &str, _: u64) -> StoreResult<Option<Edit>> {
        let old = self.model.state().chunks(self.version, true)?;
        let chunks = old.iter().map(|chunk| chunk.len() as u64).collect();
        Ok(Some(Edit { upload: self.model.begin(key, old), chunks }))
    }
}

struct Pushed {
    model: Arc<Model>,
    key: String,
    old: Vec<Bytes>,
    chunks: Vec<Bytes>,
}

#[async_trait]
impl Upload for Pushed {
    async fn push(&mut self, chunk: BytesMut) -> StoreResult<()> {
        self.model.arrive(Request::Push).await;
        self.model.state().sent_bytes += chunk.len();
        self.chunks.push(chunk.freeze());
        Ok(())
    }

    async fn keep(&mut self, index: usize) -> StoreResult<()> {
        self.chunks.push(self.old[index].clone());
        Ok(())
    }

    async fn commit(
        self: Box<Self>,
        labels: &Labels,
        if_version: u64,
        edit: Option<EditMark>,
        lease: Option<Lease>,
    ) -> StoreResult<Committed> {
        self.model.state().locks.check(lease)?;
        let labels = &self.model.state().inherit(&self.key, labels, edit);
        self.model.change(|state| state.put(&self.key, self.chunks.clone(), labels, Some(if_version), edit))
    }
}

pub fn fail<T>(code: ErrorCode) -> StoreResult<T> {
    Err(DfsError::new(code, code.as_str()))
}
