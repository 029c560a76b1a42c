//! Published files and folders: users publish, list and unpublish them. Readers come through a gateway
//! (`gateway/published.rs`).

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::file_selector::By;
use dfs_types::limits::{DIGEST_BYTES, MAX_CURSOR_BYTES, MAX_UNPUBLISHED_AT_ONCE};
use dfs_types::path::split_path;
use dfs_types::{BucketId, DfsError, ErrorCode};
use metadata_core::authz::{AccessRequest, Action, Authorized, S3Action, ScopeRequest, Target, authorize};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, FileView, LinkCursor, Numbered, PlaceOfRoot};

use crate::handlers::buckets::manage::list_limit;
use crate::handlers::users::principals::name_of;
use crate::pipeline::session::{Session, path_of};
use crate::raft::StateView;

/// So many pages of publications with the same root are looked at for those that a caller may end.
const MOST_LOOKS: usize = 16;

/// A SHA-256 digest in a request.
pub(crate) fn digest(bytes: &[u8]) -> Result<[u8; DIGEST_BYTES], DfsError> {
    <[u8; DIGEST_BYTES]>::try_from(bytes)
        .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "a digest has 32 bytes: it is one of SHA-256"))
}

/// What the keys in a folder begin with. People name a folder with a slash at its end or without one.
fn folder_key(key: &str) -> String {
    if key.is_empty() || key.ends_with('/') { key.to_owned() } else { format!("{key}/") }
}

fn by_path(path: &str, version: u64) -> Option<v1::FileSelector> {
    let version = (version != 0).then_some(version);
    Some(v1::FileSelector { by: Some(By::Path(path.to_owned())), version })
}

/// `/bucket/key` of what was published.
fn path_in(kv: &dyn KvRead, row: &v1::PublicationRow) -> Result<String, DfsError> {
    let bucket = query::system::bucket_by_id(kv, BucketId::from_slice(&row.bucket_id)?)?;
    Ok(format!("/{}/{}", bucket.map_or_else(|| "(removed)".to_owned(), |bucket| bucket.name), row.key))
}

fn info(kv: &dyn KvRead, found: Numbered, position: u64) -> Result<v1::PublicationInfo, DfsError> {
    let deleted = !query::has_name(kv, &found)?;
    let (publication, row) = found;
    Ok(v1::PublicationInfo {
        publication,
        path: path_in(kv, &row)?,
        version: row.version,
        folder: row.folder,
        profile: row.profile,
        size: row.size,
        dag_size: row.dag_size,
        data_bytes: row.data_bytes,
        stored_bytes: row.stored_bytes,
        user: name_of(kv, &row.principal_id)?,
        unix_ms: row.unix_ms,
        current: !deleted && query::is_current(kv, &row)?,
        root: row.root,
        position,
        deleted,
        standalone: row.standalone,
        published_as: String::new(),
        renewed_position: row.renewed_position,
    })
}

/// Where a page of publications with the same root begins, as the page before says it.
fn place_in(page: &str) -> Option<PlaceOfRoot> {
    let (publisher, publication) = page.split_once('-')?;
    Some((publisher.parse().ok()?, publication.parse().ok()?))
}

/// What one command ends.
struct ToEnd {
    command: v1::Unpublish,
    /// All but the count, which only the command knows.
    response: v1::UnpublishResponse,
}

impl Session {
    pub async fn publish(&self, request: v1::PublishRequest) -> Result<v1::PublicationInfo, DfsError> {
        let (command, _) = self.look_to_write(|view| self.to_publish(view, &request)).await?;
        let result = self.propose(&request.mutation, Kind::Publish(command)).await?;
        self.published_info(&result)
    }

    fn to_publish(&self, view: &StateView, request: &v1::PublishRequest) -> Result<v1::Publish, DfsError> {
        let command = v1::Publish {
            folder: request.folder,
            profile: request.profile,
            root: request.root.clone(),
            size: request.size,
            dag_size: request.dag_size,
            data_bytes: request.data_bytes,
            data: request.data.clone(),
            blocks: request.blocks.clone(),
            standalone: request.standalone,
            ..Default::default()
        };
        if request.folder {
            let (name, key) = split_path(&request.path)?;
            let called = S3Action::PutBucketAcl;
            let bucket = query::bucket_for_setting(view, self.viewer()?, name.as_str(), called)?.into_inner();
            return Ok(v1::Publish { bucket_id: bucket.bucket_id, key: folder_key(key), ..command });
        }
        let selector = by_path(&request.path, request.version);
        let found = self.find(view, &selector, S3Action::PutObjectAcl)?.into_inner();
        if found.row.is_none() {
            return Err(DfsError::new(ErrorCode::NotFound, format!("{} was deleted", path_of(&found))));
        }
        Ok(v1::Publish {
            bucket_id: found.bucket.bucket_id,
            file_id: found.file_id.to_vec().into(),
            version: found.version,
            key: found.file.key,
            ..command
        })
    }

    pub(crate) async fn add_published(
        &self,
        request: v1::AddPublishedRequest,
    ) -> Result<v1::PublicationInfo, DfsError> {
        let view = self.local()?;
        if let Some(row) = query::publication(&view, request.publication)? {
            let path = path_in(&view, &row)?;
            self.noted.is_about(|| path);
        }
        let kind = Kind::AddPublished(v1::AddPublished {
            publication: request.publication,
            offset: request.offset,
            data: request.data,
            blocks: request.blocks,
        });
        let result = self.propose(&request.mutation, kind).await?;
        self.published_info(&result)
    }

    /// The publication that a command has begun or continued.
    fn published_info(&self, result: &v1::CommandResult) -> Result<v1::PublicationInfo, DfsError> {
        let view = self.local()?;
        let row = query::publication(&view, result.publication)?;
        let row = row.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the publication was ended again"))?;
        if row.stored_bytes == row.data_bytes {
            self.parts().sharing.to_publish.take_back(row.version);
        }
        info(&view, (result.publication, row), result.position)
    }

    pub(crate) async fn unpublish(
        &self,
        request: v1::UnpublishRequest,
    ) -> Result<v1::UnpublishResponse, DfsError> {
        let view = self.view().await?;
        let asked = request.clone();
        let ToEnd { command, response } =
            self.scan(move |session| session.to_unpublish(&view, &asked)).await?;
        let is_empty = command.publications.is_empty() && command.waiting.is_empty();
        let is_repeated = self.answered(&request.mutation)?.is_some();
        if is_empty && !is_repeated {
            return Ok(response);
        }
        let result = self.propose(&request.mutation, Kind::Unpublish(command)).await?;
        let answer = v1::UnpublishResponse { count: result.count, position: result.position, ..response };
        if !is_repeated {
            return Ok(answer);
        }
        // A repeated request gets its first answer, and what was found now is still there.
        Ok(v1::UnpublishResponse { more: answer.more || !is_empty, searched_to: request.after, ..answer })
    }

    fn to_unpublish(&self, view: &StateView, request: &v1::UnpublishRequest) -> Result<ToEnd, DfsError> {
        if request.replaced_by != 0 {
            return self.to_replace(view, request);
        }
        if request.root.is_empty() {
            return self.to_unpublish_at(view, request);
        }
        let (root, most) = (digest(&request.root)?, MAX_UNPUBLISHED_AT_ONCE);
        let (found, more) = query::to_unpublish(view, self.viewer()?, &root, most, MOST_LOOKS)?;
        let after = LinkCursor::from_number(request.after);
        let ending = query::with_files_of_folders(view, self.viewer()?, found, None, after, most)?;
        self.to_end(view, ending, Vec::new(), more, 0)
    }

    fn to_replace(&self, view: &StateView, request: &v1::UnpublishRequest) -> Result<ToEnd, DfsError> {
        let (most, mut replaced) = (MAX_UNPUBLISHED_AT_ONCE, Vec::new());
        let found = query::replaced_publications(view, self.viewer()?, request.replaced_by, most)?;
        for old in &found {
            if old.1.stored_bytes == old.1.data_bytes
                && query::has_name(view, old)?
                && self.may_list(view, old)?
            {
                replaced.push(info(view, old.clone(), view.position().0)?);
            }
        }
        if let Some(row) = query::publication(view, request.replaced_by)? {
            let path = path_in(view, &row)?;
            self.noted.is_about(|| path);
        }
        let (more, after) = (found.len() == most, LinkCursor::from_number(request.after));
        let ending = query::with_files_of_folders(view, self.viewer()?, found, None, after, most)?;
        let ToEnd { command, response } = self.to_end(view, ending, Vec::new(), more, 0)?;
        Ok(ToEnd { command, response: v1::UnpublishResponse { replaced, ..response } })
    }

    /// `searched_to`: how far the queue of versions that are to be published was searched.
    fn to_end(
        &self,
        view: &StateView,
        ending: query::Ending,
        waiting: Vec<u64>,
        more: bool,
        searched_to: u64,
    ) -> Result<ToEnd, DfsError> {
        let (position, mut remaining) = (view.position().0, Vec::new());
        for found in ending.remaining {
            if self.may_list(view, &found)? {
                remaining.push(info(view, found, position)?);
            }
        }
        let response = v1::UnpublishResponse {
            count: 0,
            position,
            more: more || ending.next.is_some(),
            searched_to: ending.next.map_or(searched_to, LinkCursor::number),
            remaining,
            follows_blocks: true,
            replaced: Vec::new(),
        };
        Ok(ToEnd { command: v1::Unpublish { publications: ending.publications, waiting }, response })
    }

    /// The same for a path, which can be that of a file and that of a folder.
    fn to_unpublish_at(&self, view: &StateView, request: &v1::UnpublishRequest) -> Result<ToEnd, DfsError> {
        let (name, key) = split_path(&request.path)?;
        // One more can be a version that is to be published.
        let most = MAX_UNPUBLISHED_AT_ONCE - 1;
        let (mut queued, mut found) = (Vec::new(), Vec::new());
        // Folders come after the queue.
        let after = LinkCursor::from_number(request.after);
        let (mut searched_to, mut is_waiting) = (if after.is_some() { 0 } else { request.after }, false);
        let folder = folder_key(key);
        let file = match folder == key {
            true => None,
            false => self.file_to_unpublish(view, &request.path)?,
        };
        if let Some(file) = &file {
            found.extend(query::publications_of_file(view, file, most)?);
            if query::is_to_publish(view, file.version)? {
                queued.push(file.version);
            }
        }
        let managed = query::bucket_for_setting(view, self.viewer()?, name.as_str(), S3Action::PutBucketAcl);
        // In the middle of a save, only the backup may exist.
        let bucket_id = file.as_ref().map(|file| &file.bucket.bucket_id);
        let bucket_id = bucket_id.or(managed.as_ref().ok().map(|bucket| &bucket.bucket_id));
        let mut left = most - found.len();
        if let Some(id) = bucket_id.filter(|_| folder != key) {
            let id = BucketId::from_slice(id)?;
            let (taken, waiting) = query::publications_of_backups(view, self.viewer()?, id, key, left)?;
            left -= taken.len() + waiting.len();
            found.extend(taken);
            queued.extend(waiting);
        }
        match managed {
            Ok(bucket) => {
                let id = bucket.id()?;
                if request.below && after.is_none() {
                    // They come first. Otherwise a gateway could publish one of them after its publications have ended.
                    let (waiting, last, more) = query::waiting_below(view, id, &folder, request.after, left)?;
                    left -= waiting.len();
                    queued.extend(waiting);
                    (searched_to, is_waiting) = (last, more);
                }
                if !is_waiting {
                    // No key has a NUL, and what is listed has one behind its key.
                    let prefix = if request.below { folder.clone() } else { format!("{folder}\0") };
                    let moved_in = if prefix.is_empty() {
                        Vec::new()
                    } else {
                        query::folders_moved_below(view, id, &folder)?
                    };
                    for (moved, key) in moved_in {
                        let is_meant = request.below || key == folder;
                        let is_listed = format!("{}\0", moved.1.key).starts_with(&prefix);
                        found.extend((is_meant && !is_listed).then_some(moved));
                    }
                    found.extend(query::publications_below(view, id, &prefix, None, left)?.0);
                }
            }
            // Who decides about one file need not decide about the bucket.
            Err(_) if file.is_some() => {}
            Err(error) => return Err(error),
        }
        let more = is_waiting || found.len() + queued.len() >= most;
        let (below, left) =
            (request.below.then_some(folder.as_str()), MAX_UNPUBLISHED_AT_ONCE - queued.len());
        let ending = query::with_files_of_folders(view, self.viewer()?, found, below, after, left)?;
        self.to_end(view, ending, queued, more, searched_to)
    }

    /// None: there is no such file.
    fn file_to_unpublish(
        &self,
        view: &StateView,
        path: &str,
    ) -> Result<Option<Authorized<FileView>>, DfsError> {
        match self.find(view, &by_path(path, 0), S3Action::PutObjectAcl) {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn list_publications(
        &self,
        request: v1::ListPublicationsRequest,
    ) -> Result<v1::ListPublicationsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.publications_in(&view, &request)).await
    }

    fn publications_in(
        &self,
        view: &StateView,
        request: &v1::ListPublicationsRequest,
    ) -> Result<v1::ListPublicationsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let position = view.position().0;
        if self.viewer()?.has_link() {
            // A gateway that publishes what a bucket gets asks whether this was done before. It only gets what was not. A refusal
            // would stand in the audit log for each file.
            return Ok(v1::ListPublicationsResponse { position, ..Default::default() });
        }
        self.require_scope(ScopeRequest::ListPublications)?;
        let bad_page = || DfsError::new(ErrorCode::InvalidArgument, "this page was not made by this service");
        if request.page.len() > MAX_CURSOR_BYTES {
            return Err(bad_page());
        }
        let after = Some(request.page.as_str()).filter(|page| !page.is_empty());
        let (mut listed_prefix, mut moved_in) = (String::new(), Vec::new());
        let (found, next) = if request.root.is_empty() {
            let (name, prefix) = split_path(&request.prefix)?;
            let listing = query::listing(view, self.viewer()?, name.as_str(), prefix, Action::List)?;
            if request.follow_renames {
                listed_prefix = format!("/{}/{prefix}", name.as_str());
                if after.is_none() {
                    moved_in = listing.folders_moved_in(view)?;
                }
            }
            let after = match after {
                Some(page) => Some(self.opened_publications_cursor(&listing, page)?.ok_or_else(bad_page)?),
                None => None,
            };
            if self.sees_deleted(view, &listing.bucket)? {
                listing.publications(view, after.as_deref(), limit)?
            } else {
                let (page, next) =
                    listing.live_publications(view, after.as_deref(), limit, self.random_budget())?;
                let is_full = page.len() == limit;
                (page, next.map(|next| self.publications_cursor(view, &listing, next, is_full)).transpose()?)
            }
        } else {
            let after =
                after.map_or(Ok(PlaceOfRoot::default()), |page| place_in(page).ok_or_else(bad_page))?;
            let (found, next) = query::publications_of_root(view, &digest(&request.root)?, after, limit)?;
            let mut seen = Vec::new();
            for found in found {
                if self.may_list(view, &found)? {
                    seen.push(found);
                }
            }
            (seen, next.map(|(publisher, publication)| format!("{publisher}-{publication}")))
        };
        let publications = moved_in.into_iter().chain(found).map(|found| match request.follow_renames {
            true => self.info_at_present_path(view, found, position),
            false => info(view, found, position),
        });
        let mut publications = publications.collect::<Result<Vec<_>, _>>()?;
        publications.retain(|one| one.path.starts_with(&listed_prefix));
        Ok(v1::ListPublicationsResponse { publications, next_page: next.unwrap_or_default(), position })
    }

    /// Names only paths that the caller may list.
    fn info_at_present_path(
        &self,
        view: &StateView,
        found: Numbered,
        position: u64,
    ) -> Result<v1::PublicationInfo, DfsError> {
        let moved = query::moved_key(view, &found)?;
        match moved.map(|key| (found.0, v1::PublicationRow { key, ..found.1.clone() })) {
            Some(moved) if self.may_list(view, &moved)? => {
                let published_as =
                    if self.may_list(view, &found)? { path_in(view, &found.1)? } else { String::new() };
                Ok(v1::PublicationInfo { published_as, ..info(view, moved, position)? })
            }
            _ => info(view, found, position),
        }
    }

    fn may_list(&self, view: &StateView, found: &Numbered) -> Result<bool, DfsError> {
        let bucket = query::system::bucket_by_id(view, BucketId::from_slice(&found.1.bucket_id)?)?;
        let Some(bucket) = bucket else { return Ok(false) };
        let request = AccessRequest::Target(Target::file(&bucket, &found.1.key), S3Action::ListBucket);
        Ok(authorize(view, self.viewer()?, request)?.is_allowed()
            && (query::has_name(view, found)? || self.sees_deleted(view, &bucket)?))
    }

    fn sees_deleted(&self, view: &StateView, bucket: &v1::BucketRow) -> Result<bool, DfsError> {
        Ok(authorize(view, self.viewer()?, AccessRequest::Permission(bucket, Action::History))?.is_allowed())
    }
}
