//! The calls about uploads: begin, look at and commit. They check the request and propose a command.
//! What the command changes in the state is in `metadata_core::ops`, for a commit in `ops/commit_upload.rs`.

use std::collections::BTreeMap;

use chunk_format::customer_key;
use chunk_format::keys::VersionBinding;
use chunk_format::root::{Root, seal_root};
use dfs_proto::v1;
use dfs_proto::v1::begin_deferred::End;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{
    MAX_CONTENT_TYPE_BYTES, MAX_MULTIPARTS_OF_USER, MAX_USER_METADATA_BYTES, MAX_VERSION_BYTES,
    chunk_bytes_at,
};
use dfs_types::{BucketId, DfsError, DfsPath, ErrorCode, FileId, RequestId, Tags, UploadId};
use metadata_core::apply::{RELEASE_0_12, require_level};
use metadata_core::authz::{Action, Authorized, Viewer};
use metadata_core::kv::KvRead;
use metadata_core::query::UploadView;
use metadata_core::{policy, query};

use super::chunk_list::{ManifestDigest, named_by};
use super::deferred::{UploadTarget, content_of};
use super::multipart::check_level;
use crate::handlers::files::labels::seal_etag;
use crate::handlers::files::read::compression_unsupported;
use crate::pipeline::session::{Session, UploadKeys};
use crate::raft::StateView;

/// The length of the time at the beginning of an id, as in a UUIDv7.
const TIME_BYTES: usize = 6;

/// What a writer says about a version, beside its content.
pub(super) struct Facts {
    /// BLAKE3 of all content, if the writer has computed it.
    pub content_hash: Option<[u8; 32]>,
    pub content_type: String,
    pub user_metadata: BTreeMap<String, String>,
    pub etag: Option<v1::EntityTag>,
}

/// Bounds of the metadata that is sealed beside the content.
pub(crate) fn check_metadata(
    content_type: &str,
    user_metadata: &std::collections::HashMap<String, String>,
) -> Result<BTreeMap<String, String>, DfsError> {
    if content_type.len() > MAX_CONTENT_TYPE_BYTES || content_type.chars().any(char::is_control) {
        return Err(DfsError::new(
            ErrorCode::InvalidArgument,
            format!(
                "the content type must be at most {MAX_CONTENT_TYPE_BYTES} bytes without control characters"
            ),
        ));
    }
    let user_metadata = user_metadata.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    check_metadata_bytes(&user_metadata)?;
    Ok(user_metadata)
}

pub(crate) fn check_metadata_bytes(user_metadata: &BTreeMap<String, String>) -> Result<(), DfsError> {
    let total: usize = user_metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    if total > MAX_USER_METADATA_BYTES {
        return Err(DfsError::new(
            ErrorCode::LimitExceeded,
            format!("the user metadata has {total} bytes, at most {MAX_USER_METADATA_BYTES} are allowed"),
        ));
    }
    Ok(())
}

/// The lengths of compressed chunks tell of their content, which the holder of a customer's key wants to keep from the cluster.
pub(crate) fn check_compression(
    saved_bytes: u64,
    user_metadata: &BTreeMap<String, String>,
) -> Result<(), DfsError> {
    if saved_bytes == 0 || !user_metadata.contains_key(customer_key::METADATA_NAME) {
        return Ok(());
    }
    let message =
        "a file with a customer's key (SSE-C) cannot have compressed chunks: write it again with raw ones";
    Err(DfsError::new(ErrorCode::InvalidArgument, message))
}

impl Session {
    /// The id of the file that a write makes if the name is free. A new id is drawn even if the name has a file now,
    /// because that file may be purged before the write is applied, and its id must never be used for another file.
    pub(crate) fn new_file_id(&self) -> FileId {
        FileId::generate(&*self.parts().clock, &*self.parts().entropy)
    }

    /// The id that this caller's mutation gives to what it makes: the same on every try.
    pub(crate) fn id_of_mutation(
        &self,
        mutation: &Option<v1::Mutation>,
        what: &str,
    ) -> Result<[u8; 16], DfsError> {
        let request = match mutation {
            Some(mutation) => RequestId::from_slice(&mutation.request_id)?,
            None => {
                return Err(DfsError::new(
                    ErrorCode::InvalidArgument,
                    "a mutation needs a request id of 16 bytes",
                ));
            }
        };
        let mut hasher = blake3::Hasher::new_derive_key("dfs id of a mutation v1");
        hasher
            .update(what.as_bytes())
            .update(&[0])
            .update(self.principal_id()?.as_bytes())
            .update(request.as_bytes());
        let mut id = [0u8; 16];
        hasher.finalize_xof().fill(&mut id);
        Ok(id)
    }

    /// The same, but it begins as the request id does, which is the time in the ids of our clients. So new rows lie
    /// together, and RocksDB rewrites fewer old ones to take them in.
    fn ordered_id_of(&self, mutation: &Option<v1::Mutation>, what: &str) -> Result<[u8; 16], DfsError> {
        let mut id = self.id_of_mutation(mutation, what)?;
        if let Some(mutation) = mutation {
            id[..TIME_BYTES].copy_from_slice(&mutation.request_id[..TIME_BYTES]);
        }
        Ok(id)
    }

    pub(super) fn upload_id_of(&self, mutation: &Option<v1::Mutation>) -> Result<UploadId, DfsError> {
        self.ordered_id_of(mutation, "upload").map(UploadId)
    }

    /// A mutation that is one step of the caller's. Its id follows from the caller's, so a repeated call repeats it too.
    pub(super) fn step_of(
        &self,
        mutation: &Option<v1::Mutation>,
        what: &str,
    ) -> Result<Option<v1::Mutation>, DfsError> {
        let request_id = self.ordered_id_of(mutation, what)?.to_vec().into();
        Ok(Some(v1::Mutation { request_id, ..mutation.clone().unwrap_or_default() }))
    }

    pub async fn init_upload(
        &self,
        request: v1::InitUploadRequest,
    ) -> Result<v1::InitUploadResponse, DfsError> {
        let path: DfsPath = request.path.parse()?;
        if request.size.unwrap_or(0).max(request.expected_size) > MAX_VERSION_BYTES {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                format!("a file may have at most {MAX_VERSION_BYTES} bytes"),
            ));
        }
        self.locks_are_there(request.lock.as_ref())?;
        if request.lock.is_some() && !request.multipart {
            let message = "the lock of a file comes with the commit of its upload";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let (bucket, view) = match request.part_of.is_empty() {
            true => self.file_to_write(&path, Action::Write).await?,
            false => self.file_to_go_on(&path).await?,
        };
        let bucket_id = BucketId::from_slice(&bucket.bucket_id)?;
        if request.multipart || !request.part_of.is_empty() {
            check_level(&view)?;
        }
        // A repeated request gets its first answer.
        if request.multipart && self.answered(&request.mutation)?.is_none() {
            query::may_begin_multipart(&view, &bucket, self.principal_id()?, MAX_MULTIPARTS_OF_USER)?;
        }
        let whole = match request.part_of.is_empty() {
            true => None,
            false => Some(self.whole_of(&request.part_of).await?),
        };
        if request.policy.is_some_and(|policy| (policy.data_shards, policy.parity_shards) != (0, 0)) {
            let message =
                "a file cannot name an erasure code: give it to the bucket, and name no policy here";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let upload = self.upload_id_of(&request.mutation)?;
        let (realm, wanted, own_policy) = match &whole {
            Some((id, whole)) => {
                // The default may have risen since the whole began.
                let [begun, now] = [whole.policy, bucket.policy].map(Option::unwrap_or_default);
                let has_risen = bucket.default_policy && !whole.own_policy && now.target > begun.target;
                (
                    self.realm_for_part(*id, whole, upload)?,
                    if has_risen { now } else { begun },
                    whole.own_policy,
                )
            }
            None => (
                self.realm_for(&view, &bucket, path.key.as_str(), upload)?,
                policy::complete(request.policy.as_ref(), &bucket.policy.unwrap_or(policy::DEFAULT))?,
                request.policy.is_some_and(|policy| policy.target != 0),
            ),
        };
        let keyring = &self.parts().keyring;
        let (file, key) = (self.new_file_id(), keyring.draw());
        let bound = VersionBinding { bucket: bucket_id, file, upload };
        let sealed_root = match request.multipart {
            true => {
                // The commit comes much later, and maybe from another program. It needs this and the parts.
                let user_metadata = check_metadata(&request.content_type, &request.user_metadata)?;
                let content_type = request.content_type;
                let root = Root { pages_upload: upload, content_type, user_metadata, ..Root::default() };
                seal_root(&key, &bound, &root, keyring.entropy())?
            }
            false => Vec::new(),
        };
        let sealed_tags = match request.multipart {
            true => {
                let tags = request.tags.into_iter().collect();
                let edit = request.edit.then(v1::Edit::protected);
                self.seal_tags(
                    &bucket,
                    &self.tags_of_write(&view, edit.as_ref(), (&bucket, path.key.as_str()), None, tags)?,
                )?
            }
            false => bytes::Bytes::new(),
        };
        let begin = v1::BeginUpload {
            upload_id: upload.to_vec().into(),
            bucket_id: bucket.bucket_id.clone(),
            key: path.key.to_string(),
            file_id: file.to_vec().into(),
            realm_id: realm.id.to_vec().into(),
            realm: realm.kind.into(),
            wrapped_realm_secret: realm.wrapped_secret.into(),
            wrapped_version_key: keyring.wrap_version_key(&self.kek(&bucket)?, &bound, &key).into(),
            policy: Some(wanted),
            size: request.size.filter(|_| !request.multipart),
            own_policy,
            expected_size: request.expected_size,
            multipart: request.multipart,
            part_of: request.part_of,
            sealed_root: sealed_root.into(),
            lock: request.lock,
            sealed_tags,
            edit: request.edit && !request.multipart,
        };
        // The first plan refuses a file of one chunk.
        let size = begin.size.unwrap_or(begin.expected_size);
        if !request.shares_chunks && (request.first_plan.is_none() || size > chunk_bytes_at(0)) {
            self.must_fit(&view, &request.mutation, &bucket, &begin)?;
        }
        let deferral = match request.may_defer {
            true => self.defer(&view, &request.mutation, &begin).await?,
            false => None,
        };
        let (position, deferral, (row, view)) = match deferral {
            Some((deferral, signed)) => {
                (view.position().0, signed, self.just_deferred(upload, deferral).await?)
            }
            None => {
                let result = self.propose(&request.mutation, Kind::BeginUpload(begin)).await?;
                // If this is a repeated request, the state has what the first try wrote. Another build may have handled it,
                // and may have made another id from the same request.
                let upload = UploadId::from_slice(&result.created_id)?;
                (result.position, bytes::Bytes::new(), self.upload_to_write(upload).await?)
            }
        };
        // A caller who gets no plan asks for it, and learns the reason then.
        let first_plan = match &request.first_plan {
            Some(plan) => self.plan_for(&row, &view, plan).await.ok(),
            None => None,
        };
        Ok(v1::InitUploadResponse {
            upload_id: row.id.to_vec().into(),
            file_id: file_written_to(&view, self.viewer()?, &row)?,
            realm_id: row.realm_id.clone(),
            policy: row.policy,
            position,
            chunk_size: chunk_bytes_at(0),
            deferral,
            first_plan,
            compression: bucket.compression,
        })
    }

    pub async fn get_upload(&self, request: v1::GetUploadRequest) -> Result<v1::UploadInfo, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        let view = self.view().await?;
        let row = query::upload_for(&view, self.viewer()?, id)?;
        if row.state() != v1::UploadState::Open {
            return Err(DfsError::new(
                ErrorCode::UploadNotFound,
                format!("upload {id} is not open any more"),
            ));
        }
        let bucket = row
            .bucket
            .as_ref()
            .ok_or_else(|| DfsError::new(ErrorCode::UploadNotFound, "the upload's bucket was removed"))?;
        // The last page shows a client that crashed what it has already sent.
        let last = match row.chunks.checked_sub(1) {
            Some(index) => {
                query::upload_entries(&view, &row, index)?.map_or(Vec::new(), |(_, entries)| entries)
            }
            None => Vec::new(),
        };
        // Such a client would take the ids of compressed chunks for a sign that its source has changed.
        if !request.reads_compressed && last.iter().any(|entry| entry.block_index().is_some()) {
            return Err(compression_unsupported("the upload"));
        }
        Ok(v1::UploadInfo {
            compression: bucket.compression,
            upload_id: id.to_vec().into(),
            file_id: file_written_to(&view, self.viewer()?, &row)?,
            realm_id: row.realm_id.clone(),
            path: format!("/{}/{}", bucket.name, row.key),
            policy: row.policy,
            chunks: row.chunks,
            bytes: row.bytes,
            pages: row.pages,
            size: row.size,
            entries: last
                .iter()
                .map(|entry| v1::PageEntry {
                    chunk_id: entry.chunk.to_vec().into(),
                    size: entry.content_size(),
                    compressed: entry.block_index().map(Into::into),
                })
                .collect(),
            created_unix_ms: row.created_unix_ms,
            takes_last_page: require_level(&view, RELEASE_0_12).is_ok(),
            position: view.position().0,
        })
    }

    pub async fn commit_upload(
        &self,
        request: v1::CommitUploadRequest,
    ) -> Result<v1::CommitUploadResponse, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        let user_metadata = check_metadata(&request.content_type, &request.user_metadata)?;
        let content_hash = match request.content_hash.len() {
            0 => None,
            32 => Some(request.content_hash.as_ref().try_into().expect("32 bytes")),
            _ => {
                return Err(DfsError::new(
                    ErrorCode::InvalidArgument,
                    "content_hash must be empty or 32 bytes",
                ));
            }
        };
        self.locks_are_there(request.lock.as_ref())?;
        let named = named_by(&request)?;
        let (deferral, deferred_chunks) = content_of(&request.deferred);
        let mut target = self.upload_target(id, deferral).await?;
        let deferred = target.deferred.take();
        let UploadTarget { row, view, .. } = &target;
        // Once it is completed, only the hash of its parts tells such an upload from others.
        if row.multipart || !row.parts_hash.is_empty() {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!("upload {id} is completed with a list of its parts"),
            ));
        }
        let open = row.state() == v1::UploadState::Open;
        let metadata_hash = self.metadata_hash(view, &request)?;
        let chunks = if deferred.is_some() { deferred_chunks } else { &request.last_page[..] };
        let page = if open { self.last_page(&target, chunks)? } else { None };
        let commit = if open {
            let keys = self.keys_of(&target)?;
            let mut digest = self.digest_of(view, row, &keys.key).await?;
            page.iter().for_each(|page| digest.add_new(page, chunks));
            if (digest.chunks, digest.size) != (request.chunks, request.size) {
                return Err(DfsError::new(
                    ErrorCode::ManifestMismatch,
                    format!(
                        "the pages hold {} chunks of {} bytes, the commit says {} of {}",
                        digest.chunks, digest.size, request.chunks, request.size
                    ),
                ));
            }
            named.iter().try_for_each(|named| digest.must_be(named))?;
            let (content_type, etag) = (request.content_type, request.etag);
            let (mut tags, mut may_inherit): (Tags, bool) = (request.tags.into_iter().collect(), true);
            if let Some(bucket) = &row.bucket {
                (tags, may_inherit) = self.tags_of_commit(
                    view,
                    request.edit.as_ref(),
                    (bucket, row.key.as_str()),
                    content_hash,
                    tags,
                )?;
            }
            let sealed_tags = self.seal_tags_of_upload(row, &tags)?;
            let mut facts = Facts { content_hash, content_type, user_metadata, etag };
            let mut edit = self.edit_of(&target, page.as_ref(), request.edit.as_ref(), &mut facts).await?;
            if let Some(edit) = &mut edit {
                edit.inherits &= may_inherit;
            }
            let saved_bytes: u64 = chunks.iter().map(|chunk| chunk.size - chunk.stored_size()).sum();
            check_compression(row.saved_bytes + saved_bytes, &facts.user_metadata)?;
            if deferred.is_none() {
                self.must_have_its_chunks(id, row, view).await?;
                if let Some(page) = &page {
                    self.check_secrets(&target, page, chunks).await?;
                }
            }
            v1::CommitUpload { sealed_tags, edit, ..self.seal_commit(keys, digest, facts)? }
        } else {
            self.must_repeat_version(view, row, (request.chunks, request.size), named).await?;
            // The upload has ended. Apply answers as it did the first time, or says that the upload has ended.
            v1::CommitUpload {
                chunks: request.chunks,
                size: request.size,
                chunk_list_hash: named.map(|hash| hash.to_vec().into()).unwrap_or_default(),
                sealed_root: vec![0; 64].into(),
                ..Default::default()
            }
        };
        let commit = v1::CommitUpload {
            upload_id: id.to_vec().into(),
            if_version: request.if_version,
            origin: self.permitted_origin(request.origin)?,
            lock: request.lock,
            metadata_hash,
            ..commit
        };
        let kind = match deferred {
            Some(deferred) => {
                Kind::BeginDeferred(v1::BeginDeferred { page, end: Some(End::Commit(commit)), ..deferred })
            }
            None => Kind::CommitUpload(v1::CommitUpload { last_page: page.map(Box::new), ..commit }),
        };
        self.must_have_copies(&request.mutation, &target, &kind).await?;
        let result = self.propose(&request.mutation, kind).await?;
        if open {
            crate::telemetry::upload_committed(row.created_unix_ms, self.operations.unix_millis());
        }
        self.parts().registry.upload_over(id);
        Ok(self.commit_response(&row.bucket_id, &row.key, result))
    }

    /// What a repetition of this commit must name again. It is keyed, because the metadata is stored only sealed. The SDK's
    /// deferred commits go without it: they are many, and are repeated only under their request id.
    fn metadata_hash(
        &self,
        view: &StateView,
        request: &v1::CommitUploadRequest,
    ) -> Result<bytes::Bytes, DfsError> {
        if request.deferred.is_some() {
            return Ok(bytes::Bytes::new());
        }
        let mut named = Vec::new();
        for map in [&request.user_metadata, &request.tags] {
            named.extend((map.len() as u64).to_be_bytes());
            for text in BTreeMap::from_iter(map).into_iter().flat_map(|(name, value)| [name, value]) {
                named.extend((text.len() as u64).to_be_bytes());
                named.extend(text.as_bytes());
            }
        }
        named.extend(prost::Message::encode_length_delimited_to_vec(&request.lock.unwrap_or_default()));
        let hash = self.keyed_hash(
            view,
            "dfs metadata of a commit v1",
            &[&named[..], request.content_type.as_bytes()],
        )?;
        Ok(hash.as_bytes().to_vec().into())
    }

    /// If the commit is an edit, `facts` get what it inherits. `page` comes with the commit.
    async fn edit_of(
        &self,
        UploadTarget { row, view, .. }: &UploadTarget,
        page: Option<&v1::AppendPage>,
        edit: Option<&v1::Edit>,
        facts: &mut Facts,
    ) -> Result<Option<Box<v1::EditFacts>>, DfsError> {
        let Some(bucket) = row.bucket.as_ref().filter(|_| edit.is_some()) else { return Ok(None) };
        let path: DfsPath = format!("/{}/{}", bucket.name, row.key).parse()?;
        let Some(inheritance) = self.inheritance(view, edit, BucketId::from_slice(&row.bucket_id)?, &path)?
        else {
            return Ok(None);
        };
        inheritance.pass_on(&mut facts.content_type, &mut facts.user_metadata)?;
        let mut edit = inheritance.facts;
        if let Some(old) = inheritance.replaced.filter(|old| !old.inline) {
            let (view, upload) = (view.clone(), row.clone());
            let unwritten = page.map(|page| page.clear.clone()).unwrap_or_default();
            edit.shared_bytes =
                self.scan(move |_| query::shared_bytes(&view, &old, &upload, &unwritten)).await?;
        }
        Ok(Some(edit))
    }

    pub(super) fn commit_response(
        &self,
        bucket: &[u8],
        key: &str,
        result: v1::CommandResult,
    ) -> v1::CommitUploadResponse {
        v1::CommitUploadResponse {
            expiration: self.new_expiration(bucket, key, &result.file_id, result.version),
            own_id: result.own_id,
            file_id: result.file_id,
            version: result.version,
            copies: result.copies,
            target: result.target,
            position: result.position,
        }
    }

    /// The command that makes an open upload a version. All its pages are hashed, and there can be 4,096 of them.
    pub(super) async fn commit_of(
        &self,
        view: StateView,
        id: UploadId,
        row: &Authorized<UploadView>,
        facts: Facts,
    ) -> Result<v1::CommitUpload, DfsError> {
        self.must_have_its_chunks(id, row, &view).await?;
        let keys = self.upload_keys(&view, id, row)?;
        let digest = self.digest_of(&view, row, &keys.key).await?;
        self.seal_commit(keys, digest, facts)
    }

    fn seal_commit(
        &self,
        UploadKeys { kek, key, bound }: UploadKeys,
        manifest: ManifestDigest,
        facts: Facts,
    ) -> Result<v1::CommitUpload, DfsError> {
        let id = bound.upload;
        let root = Root {
            size: manifest.size,
            chunks: manifest.chunks,
            pages: manifest.pages,
            pages_upload: id,
            pages_hash: manifest.pages_hash.finish(),
            content_hash: facts.content_hash,
            content_type: facts.content_type,
            user_metadata: facts.user_metadata,
        };
        let entropy = self.parts().keyring.entropy();
        self.keep_headers(&kek, bound.bucket, &root);
        Ok(v1::CommitUpload {
            upload_id: id.to_vec().into(),
            chunks: manifest.chunks,
            size: manifest.size,
            sealed_root: seal_root(&key, &bound, &root, entropy)?.into(),
            if_version: None,
            sealed_etag: seal_etag(&kek, facts.etag.as_ref(), entropy)?,
            lock: None,
            sealed_tags: bytes::Bytes::new(),
            parts_hash: bytes::Bytes::new(),
            parts_replaced: 0,
            origin: None,
            edit: None,
            chunk_list_hash: manifest.chunk_list.finish().to_vec().into(),
            last_page: None,
            metadata_hash: bytes::Bytes::new(),
        })
    }
}

/// The file that got a new version with the upload's commit, or that would get it if the commit came now.
fn file_written_to(
    kv: &dyn KvRead,
    viewer: &Viewer,
    row: &Authorized<UploadView>,
) -> Result<bytes::Bytes, DfsError> {
    if let Some(result) = &row.result {
        return Ok(result.file_id.clone());
    }
    // An upload link always makes a new file.
    let head = query::upload_head(kv, row)?.filter(|_| !viewer.has_link());
    Ok(head.map_or_else(|| row.file_id.clone(), |head| head.file_id))
}
