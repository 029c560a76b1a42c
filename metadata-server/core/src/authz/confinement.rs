//! Bounds that no role, permission or policy lifts: an open import reserves the files of its bucket for one credential, a bucket
//! from MinIO takes no key with a leading slash, and a credential with a key prefix reaches nothing outside of that folder.

use dfs_types::{DfsError, Step};

use super::{AccessRequest, S3Action, Target, Viewer, denied};
use crate::kv::KvRead;
use crate::rows::RowError;
use crate::rules::features::{self, RELEASE_0_13};

/// Why a request is refused that is otherwise allowed.
pub(super) fn refusal(
    kv: &dyn KvRead,
    viewer: &Viewer,
    request: AccessRequest<'_>,
) -> Result<Option<DfsError>, RowError> {
    let prefix = viewer.restriction.as_ref().map_or("", |only| only.key_prefix.as_str());
    // `app` is the folder `app/`. Apply sees no ticket, and must take it as plain text below level 13.
    let lacks_slash = !prefix.is_empty()
        && !prefix.ends_with('/')
        && (viewer.has_ticket() || features::level(kv)? >= RELEASE_0_13);
    Ok(by_import(viewer, request).or_else(|| by_slash(request)).or_else(|| match lacks_slash {
        true => by_prefix(&format!("{prefix}/"), request),
        false => by_prefix(prefix, request),
    }))
}

fn by_import(viewer: &Viewer, request: AccessRequest<'_>) -> Option<DfsError> {
    let (target, called) = match request {
        AccessRequest::Target(target, called) => (target, called),
        AccessRequest::PurgeTrash(bucket) => (Target::of(bucket), S3Action::DeleteObjectVersion),
        _ => return None,
    };
    let import = target.bucket.open_import()?;
    let is_importer = import.credential_id.as_ref() == viewer.credential().as_bytes() && !viewer.has_ticket();
    (called.is_of_file() && !called.reads() && !is_importer).then(|| {
        let name = &target.bucket.name;
        denied(format!("bucket {name:?} is being imported, and is read-only"))
            .with_reason("import_open")
            .with_remedy(" until `dfsctl import finish`", [Step::new("finish_import", &[name])])
    })
}

/// S3 would list such a key, and then read or delete its namesake without the slash.
fn by_slash(request: AccessRequest<'_>) -> Option<DfsError> {
    let AccessRequest::Target(target, S3Action::PutObject) = request else { return None };
    (target.key.starts_with('/') && target.bucket.import.as_ref()?.drops_slashes).then(|| {
        let name = &target.bucket.name;
        denied(format!(
            "bucket {name:?} was imported from MinIO, so no key begins with a slash: leave it out"
        ))
    })
}

fn by_prefix(prefix: &str, request: AccessRequest<'_>) -> Option<DfsError> {
    let key = match request {
        // The row of a committed upload has no key any more, and only answers a repeated commit.
        AccessRequest::Target(target, _) if target.goes_on && target.key.is_empty() => return None,
        AccessRequest::Target(target, _) => target.key,
        AccessRequest::Publication(_, row, _) => &row.key,
        AccessRequest::Bucket(..)
        | AccessRequest::PurgeTrash(_)
        | AccessRequest::Manage(..)
        | AccessRequest::Permission(_, super::Action::Manage) => "",
        AccessRequest::Operation(_)
        | AccessRequest::SeeBucket(_)
        | AccessRequest::Permission(..)
        | AccessRequest::PermissionAt(..)
        | AccessRequest::ChangeHistory(..)
        | AccessRequest::Trash(..)
        | AccessRequest::Scope(_) => return None,
    };
    (!key.starts_with(prefix))
        .then(|| denied(format!("this S3 key is only for keys that begin with {prefix:?}")))
}
