//! Files by name: list, versions, delete, rename, copy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chunk_format::customer_key;
use chunk_format::keys::VersionBinding;
use chunk_format::root::{open_root, seal_root};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, BucketName, DfsError, DfsPath, ErrorCode, NULL_VERSION};
use metadata_core::apply::{RELEASE_0_10, require_level};
use metadata_core::authz::Target;
use metadata_core::authz::{Action, Authorized, S3Action, ScopeRequest};
use metadata_core::query::{self, FileView, ListParams, RowBudget};

use super::labels::{Etags, seal_etag};
use super::listed_metadata::page_limit;
use super::read::history_info;
use super::trash::ListedMarker;
use crate::handlers::buckets::manage::list_limit;
use crate::handlers::uploads::transaction::{check_compression, check_metadata};
use crate::handlers::users::principals::name_of;
use crate::pipeline::session::{Session, path_of};
use crate::raft::StateView;

/// How long the chunks of a file are looked at before it is copied. That is enough for some terabytes.
const LOOK_FOR_LOST: Duration = Duration::from_secs(2);

/// Names of users for a list. Most of its entries belong to the same few.
pub(crate) struct OwnerNames<'v> {
    view: &'v StateView,
    known: BTreeMap<Bytes, String>,
}

impl<'v> OwnerNames<'v> {
    pub fn new(view: &'v StateView) -> Self {
        Self { view, known: BTreeMap::new() }
    }

    pub fn of(&mut self, owner: &Bytes) -> Result<String, DfsError> {
        if let Some(name) = self.known.get(owner) {
            return Ok(name.clone());
        }
        let name = name_of(self.view, owner)?;
        self.known.insert(owner.clone(), name.clone());
        Ok(name)
    }
}

pub(super) fn delete_response(result: v1::CommandResult) -> v1::DeleteResponse {
    v1::DeleteResponse {
        file_id: result.file_id,
        version: result.version,
        position: result.position,
        own_id: result.own_id,
        marker: result.marker,
        ended_shares: result.ended_shares.map(|ended| *ended),
    }
}

fn hidden_tags() -> DfsError {
    let message =
        "the file has tags that you may not see, so they cannot be copied: give the copy tags of its own";
    DfsError::new(ErrorCode::PermissionDenied, message)
}

impl Session {
    pub async fn list(&self, request: v1::ListRequest) -> Result<v1::ListResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.list_in(&view, &request)).await
    }

    fn list_in(&self, view: &StateView, request: &v1::ListRequest) -> Result<v1::ListResponse, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let limit = page_limit(request.limit, request.with_metadata)?;
        let action = if request.include_deleted { Action::History } else { Action::List };
        let listing = query::listing(view, self.viewer()?, name.as_str(), &request.prefix, action)?;
        let bucket = &listing.bucket;
        let sees_trash = request.include_deleted && !listing.hides_trash();
        let cursor = self.opened_cursor(&listing, &request.cursor)?;
        let params = ListParams {
            delimiter: &request.delimiter,
            cursor: &cursor,
            limit: limit as u32,
            include_deleted: request.include_deleted,
            only_deleted: request.only_deleted,
            start_after: &request.start_after,
            budget: if sees_trash { RowBudget::default() } else { self.random_budget() },
            ..Default::default()
        };
        let page = listing.files(view, params)?;
        let next_cursor = match sees_trash {
            true => page.next_cursor,
            false => self.list_cursor(view, &listing, page.next_cursor, page.entries.len() == limit)?,
        };
        let position = view.position().0;
        let mut entries = self.list_entries(view, bucket, page.entries)?;
        if request.with_metadata {
            self.add_metadata(view, &listing, &mut entries, false)?;
        }
        let earlier = request.restore_point.map(|point| self.earlier_versions(view, point, &entries));
        let earlier = earlier.transpose()?.unwrap_or_default();
        let viewer = self.viewer()?;
        let rights = match viewer.is_stranger() || viewer.has_link() || viewer.has_ticket() {
            true => None,
            false => Some(query::rights_in(view, viewer, bucket, &request.prefix)?),
        };
        let mut former_folders = Vec::new();
        if request.include_deleted && request.cursor.is_empty() && rights.is_some() {
            for rename in listing.former_folders(view, viewer)? {
                let (path, user) = (format!("/{name}/{}", rename.from), name_of(view, &rename.moved_by)?);
                former_folders.push(v1::FormerFolder { path, unix_ms: rename.unix_ms, user });
            }
        }
        let with_hazards = request.with_hazards && rights.is_some();
        let compares_tags = with_hazards && query::system::compares_tags(view, bucket)?;
        // The chunks of a node that is down enter the list of deficits only as its recheck reaches them.
        let has_lost_chunks = with_hazards
            && (query::has_lost_chunks(view)?
                || query::nodes_to_recheck(view)?.iter().any(|node| node.chunks > 0));
        Ok(v1::ListResponse {
            entries,
            earlier,
            next_cursor,
            position,
            rights,
            former_folders,
            compares_tags,
            has_lost_chunks,
        })
    }

    pub async fn list_versions(
        &self,
        request: v1::ListVersionsRequest,
    ) -> Result<v1::ListVersionsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.versions_in(&view, &request)).await
    }

    fn versions_in(
        &self,
        view: &StateView,
        request: &v1::ListVersionsRequest,
    ) -> Result<v1::ListVersionsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let before = match request.cursor.as_str() {
            "" => None,
            text => Some(text.parse::<u64>().map_err(|_| {
                DfsError::new(ErrorCode::InvalidArgument, "this cursor was not made by this service")
            })?),
        };
        let found = self.find(view, &request.file, Action::History)?;
        let page = query::history(view, self.viewer()?, &found, before, limit)?;
        let next_cursor = match page.last() {
            Some(last) if page.len() == limit => last.version.to_string(),
            _ => String::new(),
        };
        let position = view.position().0;
        let mut etags = Etags::of(self, &found.bucket);
        let hides_users = self.viewer()?.is_stranger() || self.viewer()?.has_link();
        let mut names = OwnerNames::new(view);
        let mut versions = Vec::with_capacity(page.len());
        let mut next = before;
        for version in &page {
            let succession = Some(query::succession(view, &found, version.version, next)?);
            next = Some(version.version);
            let sealed = version.row.as_ref().map_or(&[][..], |row| &row.sealed_etag[..]);
            let info = self.without_hidden_lock(view, version, history_info(version, position))?;
            let owner_name = if hides_users { String::new() } else { names.of(&info.owner)? };
            versions.push(v1::FileInfo { etag: etags.open(sealed)?, succession, owner_name, ..info });
        }
        Ok(v1::ListVersionsResponse { versions, next_cursor, position })
    }

    pub async fn delete(&self, request: v1::DeleteRequest) -> Result<v1::DeleteResponse, DfsError> {
        Ok(delete_response(self.delete_file(request, None).await?))
    }

    pub(super) async fn delete_file(
        &self,
        request: v1::DeleteRequest,
        listed: Option<ListedMarker>,
    ) -> Result<v1::CommandResult, DfsError> {
        let selector = request.file.clone().unwrap_or_default();
        let whole = Some(v1::FileSelector { version: None, ..selector.clone() });
        // In a bucket without versioning this is the file itself.
        let is_null = selector.version == Some(NULL_VERSION);
        let for_good = request.purge || (selector.version.is_some() && !is_null);
        let called = if for_good { S3Action::DeleteObjectVersion } else { S3Action::DeleteObject };
        let by_id = matches!(selector.by, Some(v1::file_selector::By::FileId(_)));
        let found = self.look_to_write(|view| self.find(view, &whole, called)).await;
        let (bucket, key, file_id) = match found {
            Ok((found, _)) => (
                found.bucket.clone(),
                found.file.key.clone(),
                // By path: the file that has this name when the command is applied.
                if by_id || selector.version.is_some() { found.file_id.to_vec() } else { Vec::new() },
            ),
            // A repeated purge by path finds no file, and must still get the answer of the first try.
            Err(error) if error.code == ErrorCode::NotFound && !by_id => {
                let Some(v1::file_selector::By::Path(path)) = &selector.by else { return Err(error) };
                let path: DfsPath = path.parse()?;
                let (bucket, _) = self.file_to_write(&path, called).await?;
                (bucket, path.key.to_string(), Vec::new())
            }
            Err(error) => return Err(error),
        };
        if is_null && query::has_versions(&bucket) {
            let called = S3Action::DeleteObjectVersion;
            query::bucket_for_key(&self.local()?, self.viewer()?, &bucket.name, &key, called)?;
        }
        if for_good && self.viewer()?.has_ticket() {
            let version = selector.version.filter(|_| !request.purge);
            query::check_trash_delete(
                &self.local()?,
                self.viewer()?,
                Target::file(&bucket, &key),
                &file_id,
                version,
            )?;
        }
        // A ticket for reading covers older versions too, so that a read goes on if the file is written over meanwhile.
        self.require_scope(ScopeRequest::Key(&bucket.name, &key, Action::Delete))?;
        if request.bypass_retention {
            self.require_scope(ScopeRequest::LiftLock(&bucket.name, &key))?;
        }
        // Older members would apply the command without this condition.
        if listed.is_some() {
            require_level(&self.local()?, RELEASE_0_10)
                .map_err(|error| error.context("purging only what was listed"))?;
        }
        // Without versioning the command names no version, because below feature level 5 apply would look for one with this
        // number. It would find none, and S3 clients would believe that the file is gone.
        let version = selector.version.filter(|_| !is_null || query::has_versions(&bucket));
        let kind = Kind::DeleteFile(v1::DeleteFile {
            bucket_id: bucket.bucket_id,
            key,
            file_id: file_id.into(),
            version,
            if_version: request.if_version,
            purge: request.purge,
            if_marker: listed.map(|listed| listed.version),
            moved_marker: listed.map_or(0, |listed| listed.moved_marker),
            mark_missing: request.mark_missing,
            only_kept: request.only_kept,
            origin: self.permitted_origin(request.origin)?,
            bypass_retention: request.bypass_retention,
            keep_shares: request.keep_shares,
        });
        self.propose(&request.mutation, kind).await
    }

    pub async fn rename(&self, request: v1::RenameRequest) -> Result<v1::FileInfo, DfsError> {
        let (from, to): (DfsPath, DfsPath) = (request.from.parse()?, request.to.parse()?);
        if from.bucket != to.bucket {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "a rename stays in its bucket; copy and delete to move to another",
            ));
        }
        self.file_to_write(&from, Action::Write).await?;
        let (bucket, view) = self.file_to_write(&to, Action::Write).await?;
        // Apply checks this too, but it cannot read tags. A repeated request gets its first answer.
        if bucket.has_access_row && self.answered(&request.mutation)?.is_none() {
            query::find_by_path(&view, self.viewer()?, &from, None, S3Action::GetObject)?;
        }
        let (edit, root) = self.renamed_edit(&request, &bucket, (&from, &to)).await?.unzip();
        let kind = Kind::RenameFile(v1::RenameFile {
            bucket_id: bucket.bucket_id,
            from: from.key.to_string(),
            to: to.key.to_string(),
            if_version: request.if_version,
            if_to_version: request.if_to_version,
            edit: edit.flatten(),
            root,
            keep_links: request.keep_links,
            keep_shares: request.keep_shares,
        });
        let mut result = self.propose(&request.mutation, kind).await?;
        let ended_shares = result.ended_shares.take();
        Ok(v1::FileInfo { ended_shares, ..self.info_after(&to, result)? })
    }

    pub async fn copy(&self, request: v1::CopyRequest) -> Result<v1::FileInfo, DfsError> {
        let to: DfsPath = request.to.parse()?;
        let result = self.propose_copy(request).await?;
        self.info_after(&to, result)
    }

    pub(crate) async fn propose_copy(&self, request: v1::CopyRequest) -> Result<v1::CommandResult, DfsError> {
        let to: DfsPath = request.to.parse()?;
        let own_metadata = check_metadata(&request.content_type, &request.user_metadata)?;
        self.locks_are_there(request.lock.as_ref())?;
        let (target, _) = self.file_to_write(&to, Action::Write).await?;
        // A repeated request gets its first answer. Its source may be gone by now, because the copy has replaced it.
        if let Some(result) = self.first_result(&request.mutation)? {
            return Ok(result);
        }
        let ((found, row), view) = self.look_to_write(|view| self.find_content(view, &request.from)).await?;
        self.must_be_readable(&view, &found, &row).await?;
        // A copy that expects its source to be current gets `version_mismatch`. S3 has no way to consent.
        let restores =
            !found.current && request.if_version != Some(found.version) && path_of(&found) == to.to_string();
        if restores && !request.allow_shared && !self.viewer()?.has_ticket() {
            self.refuse_new_readers(vec![(to.to_string(), found.version)]).await?;
        }
        let target_id = BucketId::from_slice(&target.bucket_id)?;
        let file = self.new_file_id();
        // The key stays the same and is wrapped for the new file, so the pages need not change.
        let (key, bound) = self.version_key(&view, &row)?;
        let mut root = open_root(&key, &bound, &row.sealed_root)?;
        if request.replace_metadata {
            // Without this entry nobody could open the copy.
            let salt = root.user_metadata.remove_entry(customer_key::METADATA_NAME);
            (root.content_type, root.user_metadata) = (request.content_type, own_metadata);
            root.user_metadata.extend(salt);
            check_compression(row.saved_bytes, &root.user_metadata)?;
        }
        let inheritance = self.inheritance(&view, request.edit.as_ref(), target_id, &to)?;
        if let Some(inheritance) = &inheritance {
            inheritance.pass_on(&mut root.content_type, &mut root.user_metadata)?;
        }
        let new_bound = VersionBinding { bucket: target_id, file, upload: bound.upload };
        let keyring = &self.parts().keyring;
        let kek = self.kek(&target)?;
        let etag = Etags::of(self, &found.bucket).open(&row.sealed_etag)?;
        let tags = match request.replace_tags {
            true => request.tags.into_iter().collect(),
            false => self.copied_tags(&view, &found, &row)?.ok_or_else(hidden_tags)?,
        };
        let (tags, may_inherit) = self.tags_of_commit(
            &view,
            request.edit.as_ref(),
            (&target, to.key.as_str()),
            root.content_hash,
            tags,
        )?;
        self.keep_headers(&kek, new_bound.bucket, &root);
        let kind = Kind::CopyFile(v1::CopyFile {
            from_file_id: found.file_id.to_vec().into(),
            from_version: found.version,
            bucket_id: target.bucket_id.clone(),
            key: to.key.to_string(),
            file_id: file.to_vec().into(),
            wrapped_version_key: keyring.wrap_version_key(&kek, &new_bound, &key).into(),
            sealed_root: seal_root(&key, &new_bound, &root, keyring.entropy())?.into(),
            if_version: request.if_version,
            policy: row.policy,
            sealed_etag: seal_etag(&kek, etag.as_ref(), keyring.entropy())?,
            lock: request.lock,
            sealed_tags: self.seal_tags(&target, &tags)?,
            edit: inheritance.map(|inheritance| inheritance.into_facts(may_inherit)),
        });
        self.propose(&request.mutation, kind).await
    }

    /// Refuses to copy content of which a part is lost. The copy could never be read, and it may replace something good.
    /// While nothing in the cluster is lost, this is one look-up. Otherwise it looks at the chunks of the file for a while.
    async fn must_be_readable(
        &self,
        view: &StateView,
        found: &FileView,
        row: &Authorized<v1::VersionRow>,
    ) -> Result<(), DfsError> {
        if row.inline || !query::has_lost_chunks(view)? {
            return Ok(());
        }
        let (view, row) = (view.clone(), row.clone());
        let looking = self.scan(move |_| {
            let (began, mut next) = (Instant::now(), Some(0));
            while let Some(first) = next.filter(|_| began.elapsed() < LOOK_FOR_LOST) {
                match query::lost_chunk(&view, &row, first)? {
                    (Some(lost), _) => return Ok(Some(lost)),
                    (None, after) => next = after,
                }
            }
            Ok(None)
        });
        let Some(lost) = looking.await? else { return Ok(()) };
        // Not `unavailable`: the call would be tried again, here and by the client, until its deadline.
        Err(DfsError::new(
            ErrorCode::NotEnoughNodes,
            format!(
                "no live node has chunk {lost} of {}, so a copy could not be read either: start the chunk servers that are \
                 down. If they are lost, so is this file",
                path_of(found)
            ),
        ))
    }

    /// The file at `path` after a mutation. If another mutation has changed it already, the answer has only what the
    /// command itself returned.
    fn info_after(&self, path: &DfsPath, result: v1::CommandResult) -> Result<v1::FileInfo, DfsError> {
        let view = self.local()?;
        let version_id = if result.own_id { result.version.to_string() } else { String::new() };
        let serial = dfs_proto::serials::or_derived(result.serial, &result.file_id);
        match query::find_by_path(&view, self.viewer()?, path, None, Action::Read) {
            Ok(found) if found.version == result.version && found.row.is_some() => {
                self.full_info(&view, &found, result.position)
            }
            Ok(found) => Ok(v1::FileInfo {
                path: path_of(&found),
                file_id: result.file_id,
                version: result.version,
                position: result.position,
                version_id,
                serial,
                ..Default::default()
            }),
            Err(_) => Ok(v1::FileInfo {
                path: path.to_string(),
                file_id: result.file_id,
                version: result.version,
                position: result.position,
                version_id,
                serial,
                ..Default::default()
            }),
        }
    }
}
