//! The [`Store`] of a real cluster, over the SDK.

mod content;
mod feed;
mod locks;
mod upload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use dfs_client::{
    ChunkCache, Client, Condition, CopyOptions, DfsError, DfsPath, ErrorCode, FileId, FileRef, Listing,
    Memory, MovedFolder, Progress, PutOptions, RenameOptions, RenamedPrefix, serials, v1,
};

use self::content::ClusterContent;
pub(crate) use self::feed::follow;
use self::upload::ClusterUpload;
use crate::options::MountOptions;
use crate::sources::Sources;
use crate::store::{
    Committed, Content, EditMark, FeedPage, Labels, Lease, Mutation, Object, Page, Store, StoreResult,
    Upload, Usage,
};

#[derive(Clone)]
pub(crate) struct Cluster {
    client: Client,
    bucket: String,
    /// Empty, or with a closing slash.
    prefix: String,
    /// For chunks that are being sent. Reads have their own, so that idle readers cannot stop a commit.
    upload_memory: Memory,
    /// The last one that was begun.
    lease: Arc<Mutex<Option<dfs_client::Lease>>>,
    pub sources: Arc<Sources>,
}

impl Cluster {
    pub fn new(client: &Client, options: &MountOptions) -> Self {
        const LEAST_BYTES: u64 = 16 << 20;
        let half = (options.cache_bytes / 2).max(LEAST_BYTES);
        let cache = ChunkCache::new(options.cache_bytes, |_| {});
        Self {
            client: client.with_shared_memory(&Memory::new(half)).with_cache(&cache),
            bucket: options.bucket.clone(),
            prefix: options.key_prefix(),
            upload_memory: Memory::new(half),
            lease: Arc::default(),
            sources: Arc::new(Sources::new(options.key_prefix())),
        }
    }

    fn path(&self, key: &str) -> String {
        format!("/{}/{}{key}", self.bucket, self.prefix)
    }

    fn put_options(
        &self,
        (key, size): (&str, u64),
        labels: &Labels,
        if_version: Option<u64>,
        mark: Option<EditMark>,
    ) -> PutOptions {
        let mut edit = edit_of(mark);
        self.sources.name_in(&mut edit, key, size);
        PutOptions {
            edit: Some(edit),
            if_version,
            content_type: labels.content_type.clone(),
            user_metadata: labels.metadata.clone(),
            tags: labels.tags.clone(),
            ..PutOptions::default()
        }
    }
}

/// A directory outlasts its last file.
const RENAME: RenameOptions = RenameOptions { keep_links: false, keep_shares: true };

#[async_trait]
impl Store for Cluster {
    async fn stat(&self, key: &str) -> StoreResult<Option<Object>> {
        let info = unless_missing(self.client.stat(self.path(key)).await)?;
        Ok(info.filter(|info| !info.deleted).map(object_of))
    }

    async fn list(&self, prefix: &str, cursor: &str, limit: u32) -> StoreResult<Page> {
        let listing = Listing {
            delimiter: "/".to_owned(),
            cursor: cursor.to_owned(),
            limit,
            with_metadata: true,
            ..Listing::under(self.bucket.as_str(), format!("{}{prefix}", self.prefix))
        };
        let (page, root) = (self.client.list(listing).await?, self.path(""));
        let markers = page.entries.iter().filter_map(|entry| match &entry.kind {
            Some(v1::list_entry::Kind::CommonPrefix(key)) if entry.marker_serial != 0 => {
                Some((key.strip_prefix(&self.prefix)?.to_owned(), entry.marker_serial))
            }
            _ => None,
        });
        let markers = markers.collect();
        let entries = page.entries.into_iter().filter_map(|entry| match entry.kind? {
            v1::list_entry::Kind::File(info) => {
                Some((info.path.strip_prefix(&root)?.to_owned(), Some(object_of(info))))
            }
            v1::list_entry::Kind::CommonPrefix(key) => {
                Some((key.strip_prefix(&self.prefix)?.to_owned(), None))
            }
        });
        Ok(Page { entries: entries.collect(), markers, cursor: page.next_cursor })
    }

    async fn open(&self, key: &str) -> StoreResult<Option<(Object, Arc<dyn Content>)>> {
        let Some(file) = unless_missing(self.client.pin_file(self.path(key)).await)? else { return Ok(None) };
        let object = object_of(file.info().clone());
        let content: Arc<dyn Content> = Arc::new(ClusterContent::new(self.clone(), file));
        Ok(Some((object, content)))
    }

    async fn open_version(&self, object: &Object) -> StoreResult<Arc<dyn Content>> {
        let file = self.client.pin_file(reference_to(object)?).await?;
        Ok(Arc::new(ClusterContent::new(self.clone(), file)))
    }

    async fn mutate(&self, mutation: Mutation<'_>, lease: Option<Lease>) -> StoreResult<Committed> {
        let fenced = lease.map(|lease| self.client.fenced_by(locks::id_of(lease)));
        let client = fenced.as_ref().unwrap_or(&self.client);
        let at = |position| Committed { position, ..Committed::default() };
        match mutation {
            Mutation::Put { key, content, labels, if_version, edit } => {
                let path = self.path(key).parse::<DfsPath>()?;
                let options = self.put_options((key, content.len() as u64), labels, if_version, edit);
                let done = client.put_small(&path, content.clone(), &options).await?;
                self.sources.forget(key);
                Ok(committed(done, edit))
            }
            Mutation::Copy { from, key, labels, if_version, edit } => {
                let metadata = Some((labels.content_type.clone(), labels.metadata.clone()));
                let tags = (edit.is_some() && from.version != if_version).then(|| labels.tags.clone());
                let mut edit = edit_of(edit);
                self.sources.name_in(&mut edit, key, 0);
                let options = CopyOptions { metadata, tags, edit: Some(edit), ..CopyOptions::default() };
                let condition = Condition { if_to_version: Some(if_version), ..Condition::default() };
                let info =
                    client.copy_with(reference_to(from)?, &self.path(key), condition, &options).await?;
                self.sources.forget(key);
                Ok(committed_as(info))
            }
            Mutation::SetAttributes { key, attributes, if_version } => {
                let set = client.set_attributes(&self.path(key), attributes, if_version).await?;
                Ok(Committed { file_id: set.file_id.to_vec(), version: set.version, ..at(set.position) })
            }
            Mutation::Delete { key, if_version } => {
                // A directory outlasts its last file, and its shares end with `rmdir`.
                let request = v1::DeleteRequest {
                    if_version: Some(if_version),
                    keep_shares: true,
                    ..Default::default()
                };
                Ok(at(client.delete_as(self.path(key), request).await?.position))
            }
            Mutation::Drop { object } => {
                Ok(at(client.delete(reference_to(object)?, Condition::default(), false).await?.position))
            }
            Mutation::Rename { from, to, if_version, if_to_version, save } => {
                let condition =
                    Condition { if_version: Some(if_version), if_to_version: Some(if_to_version) };
                let (from, to) = (self.path(from), self.path(to));
                let Some(save) = save else {
                    let renamed =
                        client.rename_as_edit(&from, &to, condition, edit_of(None), &BTreeMap::new()).await;
                    return renamed.map(committed_as);
                };
                let edit = edit_of(Some(EditMark { writer_id: save.writer_id, ..EditMark::default() }));
                let info = client.rename_as_edit(&from, &to, condition, edit, save.attributes).await?;
                let labels =
                    Some(object_of(info.clone()).labels).filter(|labels| !labels.metadata.is_empty());
                Ok(Committed { labels, ..committed_as(info) })
            }
            Mutation::RenameFolder { from, to } => {
                match client.rename_prefix_with(&self.path(from), &self.path(to), RENAME).await? {
                    RenamedPrefix::Moved(moved) => Ok(at(moved.position)),
                    RenamedPrefix::NotAtomic(reason) => Err(DfsError::new(ErrorCode::Unimplemented, reason)),
                }
            }
            Mutation::MoveFolder { from, to } => {
                match client
                    .move_folder(&self.path(from), &self.path(to), RENAME, &Progress::default())
                    .await?
                {
                    MovedFolder::Atomic(moved) => Ok(at(moved.position)),
                    MovedFolder::Paged(moved) => Ok(at(moved.position)),
                    MovedFolder::Stopped(moved, cause) => Err(stopped(moved.files, &cause)),
                    MovedFolder::Unsupported(reason) => Err(DfsError::new(ErrorCode::Unimplemented, reason)),
                }
            }
        }
    }

    async fn upload(&self, key: &str, expected: u64) -> StoreResult<Box<dyn Upload>> {
        let writer = self.client.write(&self.path(key), expected, None).await?;
        Ok(Box::new(ClusterUpload::new(self.clone(), key, writer, Vec::new())))
    }

    async fn changes(&self, after: u64) -> StoreResult<FeedPage> {
        let page = self.client.watch(&self.bucket, &self.prefix, Some(after)).read().await?;
        Ok(FeedPage { changes: feed::changes_in(self, &page), cursor: page.cursor, has_more: page.more })
    }

    async fn end_links(&self, prefix: &str) -> StoreResult<()> {
        let links = self.client.end_folder_links(&self.path(prefix)).await?;
        if let Some(error) = links.incomplete {
            tracing::debug!(?prefix, error = ?error.message, "the links of other users were not searched");
        }
        let of_grants = links.kept_grants.into_iter().map(|(_, error)| error);
        links.kept.into_iter().map(|(_, error)| error).chain(of_grants).next().map_or(Ok(()), Err)
    }

    /// Those who may not write to the whole bucket get zeros.
    async fn usage(&self) -> StoreResult<Usage> {
        let bucket = self.client.bucket(&self.bucket).await?;
        let usage = bucket.space.or(bucket.usage).unwrap_or_default();
        let (stored, quota) = (usage.stored.unwrap_or_default(), usage.quota.unwrap_or_default());
        Ok(Usage { bytes: stored.bytes, files: stored.files, max_bytes: quota.bytes, max_files: quota.files })
    }
}

/// Not the code of the cause, which a caller would take to mean that nothing has moved.
fn stopped(files: impl std::fmt::Display, cause: &DfsError) -> DfsError {
    let message = format!(
        "the folder's rename has stopped after {files} files, and the others have their old names: {}",
        cause.message
    );
    DfsError::new(ErrorCode::Io, message)
}

fn unless_missing<T>(outcome: StoreResult<T>) -> StoreResult<Option<T>> {
    match outcome {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn reference_to(object: &Object) -> StoreResult<FileRef> {
    Ok(FileRef::from(FileId::from_slice(&object.file_id)?).at_version(object.version))
}

fn object_of(info: v1::FileInfo) -> Object {
    let serial = info.serial();
    let labels = Labels {
        content_type: info.content_type,
        metadata: info.user_metadata.into_iter().collect(),
        tags: info.tags.into_iter().collect(),
    };
    Object {
        file_id: info.file_id.to_vec(),
        version: info.version,
        size: info.size,
        updated_ms: info.updated_unix_ms,
        labels,
        serial,
        arrived_at: info.version.max(info.arrived_position),
    }
}

/// Any file may be a conflict copy, or the backup of an editor.
fn edit_of(mark: Option<EditMark>) -> v1::Edit {
    let Some(mark) = mark else { return v1::Edit::protected() };
    let writer_id = mark.writer_id.map(Vec::from).unwrap_or_default().into();
    let seed = mark.seed.map(Vec::from).unwrap_or_default().into();
    v1::Edit { writer_id, keeps_attributes: mark.keeps_attributes, seed, ..v1::Edit::default() }
}

fn committed(done: v1::CommitUploadResponse, edit: Option<EditMark>) -> Committed {
    let position = done.position.max(done.version);
    Committed {
        file_id: done.file_id.to_vec(),
        version: done.version,
        position,
        serial: edit.and_then(|edit| edit.seed).map_or(0, |seed| serials::of_seed(&seed)),
        is_permanent: done.own_id,
        is_versioned: done.own_id,
        labels: None,
    }
}

fn committed_as(info: v1::FileInfo) -> Committed {
    let (position, is_permanent) = (info.position.max(info.version), !info.version_id.is_empty());
    Committed {
        file_id: info.file_id.to_vec(),
        version: info.version,
        position,
        serial: info.serial(),
        is_permanent,
        is_versioned: is_permanent,
        labels: None,
    }
}
