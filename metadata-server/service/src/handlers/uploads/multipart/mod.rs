//! Multipart uploads: putting parts, and lists of uploads and parts. What the commands change is in `metadata_core::ops`, in
//! `put_part.rs` and in the files of other uploads.
//!
//! - [`complete`]: makes a file of parts, a step in each call.
//! - [`chosen`]: the parts of which it is made, and their chunks.

mod chosen;
mod complete;

use bytes::Bytes;
use chunk_format::root::open_root;
use dfs_proto::v1;
use dfs_proto::v1::begin_deferred::End;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{BucketId, BucketName, DfsError, ErrorCode, UploadId};
use metadata_core::authz::{S3Action, Target, require_not_denied};
use metadata_core::kv::KvRead;
use metadata_core::query;

use super::chunk_list::hash_of_chunks;
use super::deferred::{UploadTarget, content_of};
use crate::handlers::buckets::access::owner_of_all;
use crate::handlers::buckets::manage::list_limit;
use crate::handlers::files::labels::{part_label, shown_part};
use crate::handlers::files::namespace::OwnerNames;
use crate::pipeline::session::{Session, UploadKeys};
use crate::raft::StateView;

/// No id of an upload is higher.
const LAST_UPLOAD: UploadId = UploadId([0xff; 16]);

/// Refuses parts below feature level 4: there members ignore what says that an upload takes parts, or is one.
pub fn check_level(kv: &dyn KvRead) -> Result<(), DfsError> {
    let command = v1::Command { kind: Some(Kind::PutPart(v1::PutPart::default())), ..Default::default() };
    metadata_core::apply::permit(kv, &command)
}

/// Refuses an upload that takes no parts, or none any more.
fn takes_parts(id: UploadId, row: &v1::UploadRow) -> Result<(), DfsError> {
    if row.state() != v1::UploadState::Open {
        let message = format!("upload {id} was completed already");
        return Err(DfsError::new(ErrorCode::UploadNotFound, message));
    }
    if !row.multipart {
        let message = format!("upload {id} is no multipart upload");
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
    }
    Ok(())
}

/// `owner_of_all`: to whom all files of the bucket belong, if it is not to those who write them.
fn shown(
    bucket: &str,
    id: UploadId,
    row: &v1::UploadRow,
    owner_of_all: Option<&Bytes>,
    names: &mut OwnerNames<'_>,
) -> Result<v1::MultipartInfo, DfsError> {
    let by_list = row.access_list.as_ref().map(|list| &list.owner).filter(|owner| !owner.is_empty());
    let owner = owner_of_all.or(by_list).unwrap_or(&row.owner);
    Ok(v1::MultipartInfo {
        upload_id: id.to_vec().into(),
        path: format!("/{bucket}/{}", row.key),
        created_unix_ms: row.created_unix_ms,
        owner: owner.clone(),
        owner_name: names.of(owner)?,
        ..Default::default()
    })
}

impl Session {
    /// The multipart upload to which a part is to be added.
    pub(super) async fn whole_of(&self, id: &[u8]) -> Result<(UploadId, v1::UploadRow), DfsError> {
        let id = UploadId::from_slice(id)?;
        let viewer = self.viewer()?;
        let (row, _) = self.look_to_write(|view| query::upload_for(view, viewer, id)).await?;
        takes_parts(id, &row)?;
        self.must_have_begun(id, &row)?;
        Ok((id, row.into_inner().row))
    }

    pub(crate) async fn put_part(&self, request: v1::PutPartRequest) -> Result<v1::CommitPosition, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        let (deferral, chunks) = content_of(&request.deferred);
        let mut target = self.upload_target(id, deferral).await?;
        let label = part_label(&request)?;
        let kek = self.kek_of(&target.view, BucketId::from_slice(&target.row.bucket_id)?)?;
        let part = v1::PutPart {
            upload_id: id.to_vec().into(),
            number: request.number,
            chunks: request.chunks,
            size: request.size,
            sealed: label.seal(&kek, self.parts().keyring.entropy()).into(),
        };
        let kind = match target.deferred.take() {
            Some(deferred) => {
                let (page, end) = (self.last_page(&target, chunks)?, Some(End::Part(part)));
                Kind::BeginDeferred(v1::BeginDeferred { page, end, ..deferred })
            }
            None => {
                // The caller takes the upload for deferred, but another request has appended a page.
                let UploadTarget { row, view, .. } = &target;
                if !chunks.is_empty() && row.state() == v1::UploadState::Open {
                    let keys = self.keys_of(&target)?;
                    self.digest_of(view, row, &keys.key).await?.must_be(&hash_of_chunks(chunks))?;
                }
                Kind::PutPart(part)
            }
        };
        let result = self.propose(&request.mutation, kind).await?;
        self.parts().registry.upload_over(id);
        Ok(v1::CommitPosition { position: result.position })
    }

    /// Refuses an action on a multipart upload that a policy denies. A gateway also lists parts to complete an upload, so for its
    /// callers the ticket names the action.
    pub(super) fn require_not_denied(
        &self,
        kv: &dyn KvRead,
        upload: &query::UploadView,
        action: &str,
    ) -> Result<(), DfsError> {
        let viewer = self.viewer()?;
        match &upload.bucket {
            Some(bucket) if upload.multipart && !upload.key.is_empty() && !viewer.has_ticket() => {
                require_not_denied(
                    kv,
                    viewer,
                    Target { goes_on: true, ..Target::file(bucket, &upload.key) },
                    action,
                )
            }
            _ => Ok(()),
        }
    }

    pub(crate) async fn list_parts(
        &self,
        request: v1::ListPartsRequest,
    ) -> Result<v1::ListPartsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.parts_in(&view, &request)).await
    }

    fn parts_in(
        &self,
        view: &StateView,
        request: &v1::ListPartsRequest,
    ) -> Result<v1::ListPartsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let id = UploadId::from_slice(&request.upload_id)?;
        let row = query::upload_for(view, self.viewer()?, id)?;
        self.require_not_denied(view, &row, "s3:ListMultipartUploadParts")?;
        takes_parts(id, &row)?;
        let bucket = row
            .bucket
            .as_ref()
            .ok_or_else(|| DfsError::new(ErrorCode::BucketNotFound, "the upload's bucket is gone"))?;
        let kek = self.kek(bucket)?;
        let mut page = query::parts_page(view, &row, request.after, limit + 1)?;
        let more = page.len() > limit;
        page.truncate(limit);
        let owner = owner_of_all(view, bucket)?;
        let UploadKeys { key, bound, .. } = self.upload_keys(view, id, &row)?;
        let mut upload = v1::MultipartInfo {
            expiration: query::upload_expiration(view, &row)?,
            user_metadata: open_root(&key, &bound, &row.sealed_root)?.user_metadata.into_iter().collect(),
            ..shown(&bucket.name, id, &row, owner.as_ref(), &mut OwnerNames::new(view))?
        };
        if self.viewer()?.is_stranger() {
            upload.owner_name.clear();
        }
        Ok(v1::ListPartsResponse {
            upload: Some(upload),
            parts: page.iter().map(|(number, part)| shown_part(&kek, *number, part)).collect(),
            more,
            position: view.position().0,
        })
    }

    pub(crate) async fn list_multiparts(
        &self,
        request: v1::ListMultipartsRequest,
    ) -> Result<v1::ListMultipartsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.multiparts_in(&view, &request)).await
    }

    fn multiparts_in(
        &self,
        view: &StateView,
        request: &v1::ListMultipartsRequest,
    ) -> Result<v1::ListMultipartsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let name = BucketName::new(request.bucket.as_str())?;
        let called = S3Action::ListBucketMultipartUploads;
        let listing = query::listing(view, self.viewer()?, name.as_str(), &request.prefix, called)?;
        if request.prefix.len().max(request.after_key.len()) > MAX_KEY_BYTES {
            let message = format!("a key has at most {MAX_KEY_BYTES} bytes");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let after_upload = match request.after_upload.is_empty() {
            true => LAST_UPLOAD,
            false => UploadId::from_slice(&request.after_upload)?,
        };
        let after = (!request.after_key.is_empty()).then_some((request.after_key.as_str(), after_upload));
        let (page, more) = listing.multiparts(view, after, limit)?;
        let (mut uploads, mut names) = (Vec::with_capacity(page.len()), OwnerNames::new(view));
        let owner = owner_of_all(view, &listing.bucket)?;
        for (id, row) in page {
            uploads.push(shown(name.as_str(), id, &row, owner.as_ref(), &mut names)?);
        }
        Ok(v1::ListMultipartsResponse { uploads, more, position: view.position().0 })
    }
}

#[cfg(test)]
mod tests {
    use metadata_core::rows::meta::{ClusterMeta, Field};
    use metadata_core::{MemoryKv, Overlay, rows};

    use super::*;

    #[test]
    fn below_feature_level_4_there_are_no_parts() {
        let store = MemoryKv::new();
        let at_level = |feature_level| {
            let mut state = Overlay::new(&store);
            let cluster = v1::ClusterRow { feature_level, ..Default::default() };
            rows::put::<ClusterMeta>(&mut state, &Field, &cluster);
            check_level(&state).map_err(|error| error.code)
        };
        assert_eq!(at_level(3), Err(ErrorCode::FailedPrecondition));
        assert_eq!(at_level(4), Ok(()));
    }
}
