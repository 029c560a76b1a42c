//! Share links: users make, list and remove them, and each download is counted. Who opens one comes through a gateway
//! (`gateway/links.rs`).

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use chunk_format::link::password_hash;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::file_selector::By;
use dfs_types::limits::{MAX_LINK_NOTES, MAX_PASSWORD_BYTES};
use dfs_types::path::split_path;
use dfs_types::{BucketId, CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::apply::{RELEASE_0_10, RELEASE_0_11, require_level};
use metadata_core::authz::S3Action;
use metadata_core::kv::KvRead;
use metadata_core::query;
use zeroize::Zeroizing;

use crate::audit::link_uses::LinkUse;
use crate::handlers::users::principals::name_of;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Links whose uses wait for a tick. Those of further links are not counted.
const MOST_WAITING: usize = 16 * MAX_LINK_NOTES;

/// Uses of links that the next ticks count. Only the leader collects them. If it dies, those of its last second are not
/// counted. Links with a limit do not wait for a tick.
#[derive(Default)]
pub struct UsesForTick(Mutex<UncountedUses>);

#[derive(Default)]
struct UncountedUses {
    waiting: BTreeMap<CredentialId, u64>,
    /// The links of the newest tick, which may not be applied yet.
    in_flight: Vec<CredentialId>,
}

impl UsesForTick {
    fn add(&self, link: CredentialId) {
        let waiting = &mut self.0.lock().unwrap_or_else(PoisonError::into_inner).waiting;
        if waiting.len() < MOST_WAITING || waiting.contains_key(&link) {
            *waiting.entry(link).or_default() += 1;
        }
    }

    /// Counts a use unless one waits, is in flight or is in the state. `is_unused` reads the state under the lock, so
    /// no use can pass from one to the next unseen.
    fn add_first(&self, link: CredentialId, is_unused: impl FnOnce() -> bool) {
        let mut uses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if uses.waiting.len() < MOST_WAITING && !uses.in_flight.contains(&link) && is_unused() {
            uses.waiting.entry(link).or_insert(1);
        }
    }

    /// What one tick counts. The tick before it is over.
    pub fn take(&self) -> Vec<v1::LinkUses> {
        let mut uses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        uses.in_flight.clear();
        let mut taken = Vec::new();
        while taken.len() < MAX_LINK_NOTES
            && let Some((link, count)) = uses.waiting.pop_first()
        {
            uses.in_flight.push(link);
            taken.push(v1::LinkUses { link_id: link.to_vec().into(), count });
        }
        taken
    }
}

pub(super) fn info(
    kv: &dyn KvRead,
    id: CredentialId,
    row: &v1::LinkRow,
    position: u64,
) -> Result<v1::LinkInfo, DfsError> {
    Ok(v1::LinkInfo {
        link_id: id.to_vec().into(),
        path: path_of(kv, row)?,
        user: name_of(kv, &row.principal_id)?,
        created_unix_ms: row.created_unix_ms,
        expires_unix_ms: expiry(row, &query::clock(kv)?),
        has_password: !row.password_hash.is_empty(),
        max_uses: row.max_uses,
        uses: row.uses,
        used_unix_ms: row.used_unix_ms,
        ended: query::link_has_ended(kv, id, row)?,
        position,
        upload: row.upload,
        ends_with: query::link_binding(kv, row)?.into(),
        details: row.details.clone(),
        bound: row.bound,
        suspended: query::link_is_suspended(kv, id, row)?,
    })
}

/// When a link expires, for people to read; 0: never. One that was made in the first second of a cluster knows only the cluster
/// time of that, because the wall clocks were not known yet.
pub(crate) fn expiry(row: &v1::LinkRow, clock: &v1::ClockRow) -> u64 {
    if row.expires_unix_ms != 0 || row.expires_ms == 0 {
        return row.expires_unix_ms;
    }
    (clock.unix_ms.max(row.created_unix_ms) + row.expires_ms).saturating_sub(clock.cluster_ms)
}

/// `/bucket/key` of what was shared.
fn path_of(kv: &dyn KvRead, row: &v1::LinkRow) -> Result<String, DfsError> {
    let bucket = query::system::bucket_by_id(kv, BucketId::from_slice(&row.bucket_id)?)?;
    let bucket = bucket.map_or_else(|| "(removed)".to_owned(), |bucket| bucket.name);
    Ok(format!("/{bucket}/{}", row.key))
}

impl Session {
    pub async fn create_link(&self, request: v1::CreateLinkRequest) -> Result<v1::LinkInfo, DfsError> {
        self.make_link(request, None).await
    }

    pub async fn create_upload_link(
        &self,
        request: v1::CreateUploadLinkRequest,
    ) -> Result<v1::LinkInfo, DfsError> {
        require_level(&self.local()?, RELEASE_0_10)?;
        let v1::CreateUploadLinkRequest { mutation, link_id, path, lifetime_ms, password, upload, details } =
            request;
        let request =
            v1::CreateLinkRequest { mutation, link_id, path, lifetime_ms, password, max_uses: 0, details };
        self.make_link(request, Some(upload.unwrap_or_default())).await
    }

    /// With `limits` it is an upload link.
    async fn make_link(
        &self,
        mut request: v1::CreateLinkRequest,
        limits: Option<v1::UploadLimits>,
    ) -> Result<v1::LinkInfo, DfsError> {
        let password = Zeroizing::new(std::mem::take(&mut request.password));
        if password.len() > MAX_PASSWORD_BYTES {
            let message = format!("a password has at most {MAX_PASSWORD_BYTES} bytes");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let (is_wanted, password) = (!password.is_empty(), crate::password_forms::canonical(&password));
        if is_wanted && password.is_empty() {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "the password has only blank lines"));
        }
        let id = CredentialId::from_slice(&request.link_id)?;
        let find = |view: &StateView| -> Result<(v1::BucketRow, Bytes), DfsError> {
            if limits.is_none() {
                return self.to_share(view, &request.path);
            }
            let (bucket, key) = split_path(&request.path)?;
            Ok((
                query::bucket_for_key(view, self.viewer()?, bucket.as_str(), key, S3Action::PutObject)?,
                Bytes::new(),
            ))
        };
        let ((bucket, file_id), view) = self.look_to_write(find).await?;
        let password_hash = match password.is_empty() {
            true => Bytes::new(),
            false => password_hash(&self.operations.pepper(&view)?, &id, &password).to_vec().into(),
        };
        let details = request.details.filter(|details| *details != v1::LinkDetails::default());
        if details.is_some() {
            require_level(&view, RELEASE_0_11)
                .map_err(|error| error.context("a link with a label, title or name"))?;
        }
        let link = v1::PutLink {
            details: details.map(Box::new),
            link_id: request.link_id,
            bucket_id: bucket.bucket_id,
            key: split_path(&request.path)?.1.to_owned(),
            file_id,
            lifetime_ms: request.lifetime_ms,
            password_hash,
            max_uses: request.max_uses,
        };
        let kind = match limits {
            Some(_) => Kind::PutUploadLink(v1::PutUploadLink { link: Some(link), limits }),
            None => Kind::PutLink(link),
        };
        let result = self.propose(&request.mutation, kind).await?;
        let view = self.local()?;
        // An id that was used below feature level 9 gets its first answer, whatever the request is now. So the link can be
        // another's.
        let maker = &self.principal()?.principal_id;
        let row = query::link(&view, id)?
            .filter(|row| row.principal_id == *maker)
            .ok_or_else(|| DfsError::new(ErrorCode::NotFound, "the link was removed again"))?;
        info(&view, id, &row, result.position)
    }

    /// The bucket and the file that a path means, if the caller may read them. A folder has no id, and a slash at its end.
    fn to_share(&self, view: &StateView, path: &str) -> Result<(v1::BucketRow, Bytes), DfsError> {
        let (bucket, key) = split_path(path)?;
        if key.is_empty() || key.ends_with('/') {
            let viewer = self.viewer()?;
            query::bucket_for_key(view, viewer, bucket.as_str(), key, S3Action::ListBucket)?;
            let bucket = query::bucket_for_key(view, viewer, bucket.as_str(), key, S3Action::GetObject)?;
            return Ok((bucket, Bytes::new()));
        }
        let file = v1::FileSelector { by: Some(By::Path(path.to_owned())), version: None };
        let found = self.find_content(view, &Some(file))?.0.into_inner();
        Ok((found.bucket, found.file_id.to_vec().into()))
    }

    pub async fn list_links(&self, request: v1::ListLinksRequest) -> Result<v1::ListLinksResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let position = view.position().0;
            let owner = session.credentials_owner(&view, &request.user)?;
            let rows = query::links_of(&view, PrincipalId::from_slice(&owner.principal_id)?)?;
            let links = rows.iter().map(|(id, row)| info(&view, *id, row, position));
            let longest = query::longest_link(&view, session.viewer()?)?;
            let place = (!request.path.is_empty()).then(|| split_path(&request.path)).transpose()?;
            let viewer = session.viewer()?;
            let bucket = place
                .as_ref()
                .map(|(name, _)| query::bucket_seen(&view, viewer, name.as_str()))
                .transpose()?;
            let readers = match (&bucket, place) {
                (Some(bucket), Some((_, key))) => query::upload_readers(&view, viewer, bucket, key)?,
                _ => v1::UploadReaders::Unspecified,
            };
            let new_links = Some(v1::NewLinkTerms {
                policy: Some(query::link_policy(&view, bucket.as_ref())?),
                upload_readers: readers.into(),
                ends_with: query::link_binding(&view, &longest)?.into(),
                latest_expiry_unix_ms: expiry(&longest, &query::clock(&view)?),
            });
            Ok(v1::ListLinksResponse { links: links.collect::<Result<_, _>>()?, position, new_links })
        })
        .await
    }

    pub async fn remove_link(&self, request: v1::RemoveLinkRequest) -> Result<v1::CommitPosition, DfsError> {
        self.note_link(&request.link_id)?;
        let kind = Kind::RemoveLink(v1::RemoveLink { link_id: request.link_id });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn list_folder_links(
        &self,
        request: v1::ListFolderLinksRequest,
    ) -> Result<v1::ListFolderLinksResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let position = view.position().0;
            let after = (!request.cursor.is_empty()).then(|| CredentialId::from_slice(&request.cursor));
            let (viewer, after) = (session.viewer()?, after.transpose()?);
            let page = if request.everywhere && request.path.is_empty() {
                query::visible_links(&view, viewer, request.with_files, after)?
            } else {
                let (bucket, folder) = split_path(&request.path)?;
                query::folder_links(&view, viewer, bucket.as_str(), folder, request.with_files, after)?
            };
            let links = page.links.into_iter().map(|(id, mut row)| {
                // A label is its maker's own note.
                if let Some(details) = row.details.as_mut().filter(|_| !viewer.acts_as(&row.principal_id)) {
                    details.label.clear();
                }
                info(&view, id, &row, position)
            });
            Ok(v1::ListFolderLinksResponse {
                links: links.collect::<Result<_, _>>()?,
                next_cursor: page.next.map(|id| id.to_vec().into()).unwrap_or_default(),
                position,
            })
        })
        .await
    }

    pub(crate) async fn end_folder_link(
        &self,
        request: v1::EndFolderLinkRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        self.note_link(&request.link_id)?;
        let kind = Kind::EndFolderLink(v1::EndFolderLink { link_id: request.link_id });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    /// The audit log names what the link is for.
    pub(super) fn note_link(&self, link_id: &[u8]) -> Result<(), DfsError> {
        let view = self.local()?;
        if let Some(row) = query::link(&view, CredentialId::from_slice(link_id)?)? {
            let path = path_of(&view, &row)?;
            self.noted.is_about(|| path);
        }
        Ok(())
    }

    /// Counts a download with the link that the caller shows.
    pub(crate) async fn use_link(&self, request: v1::UseLinkRequest) -> Result<v1::CommitPosition, DfsError> {
        let (viewer, view) = (self.viewer()?, self.local()?);
        let (maker, id) = (viewer.id(), viewer.credential());
        let row = query::link(&view, id)?.filter(|_| viewer.has_link());
        let row =
            row.ok_or_else(|| DfsError::new(ErrorCode::NotFound, "this call was not made with a link"))?;
        let path = path_of(&view, &row)?;
        if row.max_uses != 0 {
            self.noted.is_about(|| path);
            let result = self.propose(&request.mutation, Kind::UseLink(v1::UseLink {})).await?;
            return Ok(v1::CommitPosition { position: result.position });
        }
        // Strangers can do this as often as they like, so it must not cost a log entry each time.
        // A program may fetch one file in many parts. But a link that was used must not look as if it was not.
        if !request.later_part {
            self.parts().sharing.link_uses.add(id);
        } else if row.uses == 0 {
            let row = || query::link(&self.local().ok()?, id).ok()?;
            self.parts().sharing.link_uses.add_first(id, || row().is_some_and(|row| row.uses == 0));
        }
        self.parts().audit.link_used(LinkUse { address: self.noted.address(), maker, link: id, path });
        Ok(v1::CommitPosition { position: view.position().0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such a link was listed as one that never expires.
    #[test]
    fn a_link_of_the_first_second_says_when_it_expires() {
        let clock = |cluster_ms, unix_ms| v1::ClockRow { cluster_ms, unix_ms, ..Default::default() };
        let link = v1::LinkRow { created_unix_ms: 9000, expires_ms: 500, ..Default::default() };
        assert_eq!([expiry(&link, &clock(0, 0)), expiry(&link, &clock(700, 9700))], [9500; 2]);
        assert_eq!(expiry(&v1::LinkRow { expires_ms: 0, ..link }, &clock(700, 9700)), 0);
    }

    /// The rest of a download was counted as a second one if it began while the tick was being committed.
    #[test]
    fn a_later_part_is_not_counted_beside_a_use_in_flight() {
        let (uses, link) = (UsesForTick::default(), CredentialId([1; 16]));
        uses.add(link);
        assert_eq!(uses.take().len(), 1);
        uses.add_first(link, || true);
        assert_eq!(uses.take(), []);
        uses.add_first(link, || false);
        assert_eq!(uses.take(), []);
        // The tick was lost.
        uses.add_first(link, || true);
        assert_eq!(uses.take().len(), 1);
    }

    #[test]
    fn ticks_count_all_uses_in_bounded_steps() {
        let uses = UsesForTick::default();
        let id = |number: usize| {
            let mut id = [0; 16];
            id[..8].copy_from_slice(&(number as u64).to_be_bytes());
            CredentialId(id)
        };
        for number in 0..MOST_WAITING + 5 {
            uses.add(id(number));
            uses.add(id(0));
        }
        let first = uses.take();
        assert_eq!((first.len(), first[0].count), (MAX_LINK_NOTES, MOST_WAITING as u64 + 6));
        let mut count = first.len();
        while let taken @ 1.. = uses.take().len() {
            count += taken;
        }
        assert_eq!(count, MOST_WAITING);
    }
}
