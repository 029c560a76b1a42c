//! What a caller may do in a folder, for programs that offer only that. It allows nothing: each request is authorized by itself.

use dfs_proto::v1;
use dfs_types::DfsError;

use super::rights::Operation;
use super::{AccessRequest, Action, S3Action, Target, Viewer, authorize, link_makers};
use crate::kv::KvRead;
use crate::query::{link_policy, publishing_refusal};
use crate::rules::features::{self, RELEASE_0_6, RELEASE_0_10};

/// The viewer's rights below a prefix.
pub fn rights_in(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    prefix: &str,
) -> Result<v1::Rights, DfsError> {
    let may = |operation: Operation, request: AccessRequest<'_>| -> Result<bool, DfsError> {
        Ok(authorize(kv, viewer, AccessRequest::Operation(operation))?.is_allowed()
            && authorize(kv, viewer, request)?.is_allowed())
    };
    let here = |called| AccessRequest::Target(Target::file(bucket, prefix), called);
    let level = features::level(kv)?;
    let manage = may(Operation::SetBucket, AccessRequest::Bucket(bucket, Action::Manage))?;
    let makers = link_policy(kv, Some(bucket))?.makers();
    let ask = |request: AccessRequest<'_>| authorize(kv, viewer, request);
    Ok(v1::Rights {
        read: may(Operation::OpenRead, here(S3Action::GetObject))?,
        write: may(Operation::PutInline, here(S3Action::PutObject))?,
        delete: may(Operation::Delete, here(S3Action::DeleteObject))?,
        versions: may(Operation::ListVersions, here(S3Action::ListBucketVersions))?,
        // Offered with a list of deleted files, and `PurgeDeleted` needs this level.
        purge: level >= RELEASE_0_10
            && may(Operation::Delete, here(S3Action::DeleteObjectVersion))?
            && ask(AccessRequest::Trash(Target::file(bucket, prefix), S3Action::DeleteObjectVersion))?
                .is_allowed(),
        share: manage && (prefix.is_empty() || level >= RELEASE_0_10),
        link: may(Operation::CreateLink, here(S3Action::GetObject))?
            && link_makers::includes(makers, ask, viewer.acts_as(&bucket.owner), bucket, prefix)?,
        publish: level >= RELEASE_0_6
            && may(Operation::Publish, here(S3Action::PutObjectAcl))?
            && publishing_refusal(kv, viewer, bucket)?.is_none(),
        manage,
    })
}
