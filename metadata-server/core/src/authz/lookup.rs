//! Finds the bucket, list, file or upload that a caller names, and authorizes the request for it. What a caller may not see
//! gets the same error as what does not exist. `query` exports these functions.

use std::ops::Deref;

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, DfsPath, ErrorCode, FileId, UploadId};

use super::{
    AccessRequest, Action, Authorized, BucketChange, Decision, Horizon, S3Action, ScopeRequest, Target,
    Viewer, authorize, denied, folders, require, scope,
};
use crate::kv::KvRead;
use crate::query::system::{bucket_by_id, bucket_by_name, head, upload};
use crate::query::{FileFacts, FileView, file_view, has_versions, system};
use crate::rows;
use crate::rows::files::Files;
use crate::rules::uploads;

/// The bucket of this name, with which the viewer wants to do this as a whole. Errors of all look-ups of a bucket:
/// `bucket_not_found`, `permission_denied`.
pub fn bucket_for(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    action: Action,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    find_bucket(kv, viewer, name, |bucket| AccessRequest::Bucket(bucket, action))
}

/// The same for a viewer who wants to change these settings.
pub fn bucket_to_change(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    changes: &[BucketChange],
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    let mut bucket = None;
    for change in changes {
        bucket = Some(bucket_to_set(kv, viewer, name, *change)?);
        require(kv, viewer, AccessRequest::Scope(ScopeRequest::ChangeBucket(name, *change)))?;
    }
    bucket.map_or_else(|| bucket_for(kv, viewer, name, Action::Manage), Ok)
}

/// The same for one setting. The caller must still check for which change the ticket was given.
pub fn bucket_to_set(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    change: BucketChange,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    find_bucket(kv, viewer, name, |bucket| AccessRequest::Manage(Target::of(bucket), change.iam_action()))
}

/// The same for a viewer who wants to see settings that are only for managers. A ticket for reading them is not good for
/// changing them, so it does not count here whether the ticket allows that. `action` is what IAM calls reading them.
pub fn managed_bucket(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    action: &'static str,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    let lists = authorize(kv, viewer, AccessRequest::Permission(&bucket, Action::List))?;
    // An IAM policy names the setting, and need not allow listing too.
    let is_within = lists.is_allowed() || (viewer.has_policies() && viewer.most(&bucket).has(Action::List));
    // A ticket for the list of buckets says nothing about this one.
    let is_covered = scope::refusal(viewer, AccessRequest::Bucket(&bucket, Action::List)).is_none();
    match authorize(kv, &viewer.unscoped(), AccessRequest::Manage(Target::of(&bucket), action))? {
        Decision::Allow(proof) if is_within && is_covered => Ok(proof.of(bucket)),
        _ => {
            lists.or_hidden(|| not_seen(viewer, name, true))?;
            Err(denied(format!("only who may manage the bucket {name} sees its settings")))
        }
    }
}

/// The same for a setting that policies have a name for, such as the ACL.
pub fn bucket_for_setting(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    called: S3Action,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    find_bucket(kv, viewer, name, |bucket| AccessRequest::Target(Target::of(bucket), called))
}

/// The bucket, if the viewer may do this with one key in it. That proves nothing about the rest of the bucket.
pub fn bucket_for_key(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
    called: S3Action,
) -> Result<v1::BucketRow, DfsError> {
    Ok(find_key(kv, viewer, name, key, called, false)?.into_inner())
}

/// The same for a viewer who goes on with an upload to this key.
pub fn bucket_to_go_on(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
) -> Result<v1::BucketRow, DfsError> {
    Ok(find_key(kv, viewer, name, key, S3Action::PutObject, true)?.into_inner())
}

/// The bucket, if the viewer may set a grant of this folder to these actions.
pub fn bucket_for_grant(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    prefix: &str,
    actions: u32,
) -> Result<v1::BucketRow, DfsError> {
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    folders::may_set(|request| authorize(kv, viewer, request), &bucket, prefix, actions)?
        .or_hidden(|| not_seen(viewer, name, true))?;
    Ok(bucket)
}

/// The bucket, if the viewer may do anything in it. Errors: `bucket_not_found`, and `permission_denied` for viewers with a
/// ticket.
pub fn bucket_seen(kv: &dyn KvRead, viewer: &Viewer, name: &str) -> Result<v1::BucketRow, DfsError> {
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    let is_seen = authorize(kv, viewer, AccessRequest::SeeBucket(&bucket))?.is_allowed();
    if is_seen { Ok(bucket) } else { Err(not_seen(viewer, name, true)) }
}

/// The id of a bucket that was found already, for what only its managers see. None: the viewer is not one.
pub fn as_manager(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Option<Authorized<BucketId>>, DfsError> {
    Ok(match authorize(kv, viewer, AccessRequest::Bucket(bucket, Action::Manage))? {
        Decision::Allow(proof) => Some(proof.of(BucketId::from_slice(&bucket.bucket_id)?)),
        _ => None,
    })
}

/// The same for what a user sees who may write and list the whole bucket.
pub fn as_writer(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Option<Authorized<BucketId>>, DfsError> {
    let ask = |action| authorize(kv, viewer, AccessRequest::Bucket(bucket, action));
    Ok(match ask(Action::Write)? {
        Decision::Allow(proof) if !viewer.is_stranger() && ask(Action::List)?.is_allowed() => {
            Some(proof.of(BucketId::from_slice(&bucket.bucket_id)?))
        }
        _ => None,
    })
}

/// The keys of a bucket that begin with a prefix.
#[derive(Clone, Debug)]
pub struct Listing {
    pub bucket: v1::BucketRow,
    pub bucket_id: BucketId,
    pub prefix: String,
    /// For deleted files and older versions, if the list was asked for with them.
    pub(crate) horizon: Horizon,
}

/// The names that the viewer wants to list. A ticket for one file is not enough.
pub fn listing(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    prefix: &str,
    called: impl Into<S3Action>,
) -> Result<Authorized<Listing>, DfsError> {
    let called = called.into();
    let found = find_key(kv, viewer, name, prefix, called, false)?;
    let horizon = match called {
        S3Action::ListBucketVersions => Horizon::of(kv, viewer, Target::file(&found, prefix), called)?,
        _ => Horizon::default(),
    };
    let bucket_id = BucketId::from_slice(&found.bucket_id)?;
    Ok(found.of(Listing { bucket: (*found).clone(), bucket_id, prefix: prefix.to_owned(), horizon }))
}

fn find_key(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    key: &str,
    called: S3Action,
    goes_on: bool,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    let request = AccessRequest::Target(Target { goes_on, ..Target::file(&bucket, key) }, called);
    Ok(authorize(kv, viewer, request)?.or_hidden(|| not_seen(viewer, name, true))?.of(bucket))
}

fn find_bucket(
    kv: &dyn KvRead,
    viewer: &Viewer,
    name: &str,
    request: impl FnOnce(&v1::BucketRow) -> AccessRequest<'_>,
) -> Result<Authorized<v1::BucketRow>, DfsError> {
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    Ok(authorize(kv, viewer, request(&bucket))?.or_hidden(|| not_seen(viewer, name, true))?.of(bucket))
}

/// Clients of S3 ask whether a name is free before they make a bucket, and S3 tells them. Names of buckets are no secret,
/// because making one tells it too. All others get the same answer for both.
fn not_seen(viewer: &Viewer, name: &str, exists: bool) -> DfsError {
    if exists && viewer.has_ticket() {
        return denied(format!("bucket {name:?} belongs to somebody else"));
    }
    DfsError::new(ErrorCode::BucketNotFound, format!("there is no bucket {name:?}"))
}

/// Whether the viewer manages the bucket, whatever the ticket was given for.
fn manages(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<bool, DfsError> {
    Ok(authorize(kv, &viewer.unscoped(), AccessRequest::Permission(bucket, Action::Manage))?.is_allowed())
}

/// The file that a selector names, with which the viewer wants to do this. Versions that are not current also need
/// [`Action::History`]. For a deleted file `row` is None. Errors: `bucket_not_found`, `not_found`,
/// `permission_denied`, `invalid_name`, `invalid_argument`.
pub fn find_file(
    kv: &dyn KvRead,
    viewer: &Viewer,
    selector: &v1::FileSelector,
    called: impl Into<S3Action>,
) -> Result<Authorized<FileView>, DfsError> {
    match &selector.by {
        Some(v1::file_selector::By::Path(path)) => {
            find_by_path(kv, viewer, &path.parse()?, selector.version, called)
        }
        Some(v1::file_selector::By::FileId(id)) => {
            find_by_id(kv, viewer, FileId::from_slice(id)?, selector.version, called)
        }
        None => Err(DfsError::new(ErrorCode::InvalidArgument, "name the file by path or file_id")),
    }
}

pub fn find_by_path(
    kv: &dyn KvRead,
    viewer: &Viewer,
    path: &DfsPath,
    version: Option<u64>,
    called: impl Into<S3Action>,
) -> Result<Authorized<FileView>, DfsError> {
    let (name, key) = (path.bucket.as_str(), path.key.as_str());
    let missing = || DfsError::new(ErrorCode::NotFound, format!("there is no file {path}"));
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    let read = || {
        let head = head(kv, BucketId::from_slice(&bucket.bucket_id)?, key)?.ok_or_else(missing)?;
        let file_id = FileId::from_slice(&head.file_id)?;
        let file = FileFacts { key: key.to_owned(), created_unix_ms: head.created_unix_ms, detached: false };
        file_view(kv, bucket.clone(), file_id, file, Some(head), version)
    };
    let hidden = || not_seen(viewer, name, true);
    authorize_file(kv, viewer, Target::file(&bucket, key), called.into(), &read, &missing, &hidden)
}

pub fn find_by_id(
    kv: &dyn KvRead,
    viewer: &Viewer,
    file_id: FileId,
    version: Option<u64>,
    called: impl Into<S3Action>,
) -> Result<Authorized<FileView>, DfsError> {
    let missing = || DfsError::new(ErrorCode::NotFound, format!("there is no file {file_id}"));
    let file = rows::get::<Files>(kv, &file_id)?.filter(|file| !file.purged).ok_or_else(missing)?;
    let bucket_id = BucketId::from_slice(&file.bucket_id)?;
    let bucket = bucket_by_id(kv, bucket_id)?.ok_or_else(missing)?;
    let read = || {
        let head = if file.detached { None } else { head(kv, bucket_id, &file.key)? };
        file_view(kv, bucket.clone(), file_id, file.clone().into(), head, version)
    };
    authorize_file(kv, viewer, Target::file(&bucket, &file.key), called.into(), &read, &missing, &missing)
}

/// Viewers who may not do this do not learn whether there is such a file, unless they may list the bucket. `missing` is the
/// error for a file that is not there, and `hidden` that for a bucket.
fn authorize_file(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: Target<'_>,
    called: S3Action,
    read: &dyn Fn() -> Result<FileView, DfsError>,
    missing: &dyn Fn() -> DfsError,
    hidden: &dyn Fn() -> DfsError,
) -> Result<Authorized<FileView>, DfsError> {
    let bucket = target.bucket;
    let ask = |request: AccessRequest<'_>| authorize(kv, viewer, request);
    // ACLs and policies can differ from version to version, so with them only the scope is known before the file is read.
    let has_rules = viewer.has_rules_in(bucket);
    let before = match (has_rules, called.action()) {
        (false, _) => ask(AccessRequest::Target(target, called))?,
        (true, Some(action)) => {
            ask(AccessRequest::Scope(ScopeRequest::Key(&bucket.name, target.key, action)))?
        }
        (true, None) => Decision::ALLOW,
    };
    if let Decision::OutOfScope(_) | Decision::OutsideFolders(_) = before {
        return Err(missing());
    }
    let mut decision = Decision::Allow(before.or_hidden(hidden)?);

    let mut found = read();
    if let Ok(file) = &found {
        // A deleted file exists only for those who may see the history. A delete finds it too: a repeated one must get its
        // first response again, and a delete marker can be a version.
        let deletes = matches!(called, S3Action::DeleteObject | S3Action::DeleteObjectVersion);
        let is_seen = file.row.is_some()
            || deletes
            || ask(AccessRequest::PermissionAt(target, Action::History))?.is_allowed()
            || (viewer.has_policies()
                && ask(AccessRequest::Target(target, S3Action::GetObjectVersion))?.is_allowed());
        if !is_seen
            || !ask(AccessRequest::Scope(ScopeRequest::Version(file.file_id, file.version)))?.is_allowed()
        {
            found = Err(missing());
        }
    }
    let with_version = Target { version: found.as_ref().ok().and_then(|file| file.row.as_ref()), ..target };
    if has_rules {
        decision = ask(AccessRequest::Target(with_version, called))?;
    }
    if let Decision::OutsideFolders(_) = decision {
        return Err(missing());
    }
    if decision.is_allowed() && found.as_ref().is_ok_and(|file| !file.current) {
        decision = ask(AccessRequest::Target(with_version, S3Action::GetObjectVersion))?;
    }
    if decision.is_allowed()
        && let Ok(file) = &found
        && is_behind_horizon(kv, viewer, with_version, file, called)?
    {
        return Err(missing());
    }
    match found {
        Ok(file) => Ok(decision.or_hidden(hidden)?.of(file)),
        Err(error) if decision.is_allowed() || may_list(kv, viewer, target)? => Err(error),
        Err(error) => decision.or_hidden(hidden).and(Err(error)),
    }
}

/// Whether this is an older version, or a deleted file, from before what a bound share shows, or in a trash that no policy opens.
pub(super) fn is_behind_horizon(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: Target<'_>,
    file: &FileView,
    called: S3Action,
) -> Result<bool, DfsError> {
    let horizon = |called| Horizon::of(kv, viewer, target, called)?.for_file(kv, file.file_id);
    Ok(match &file.row {
        Some(_) if file.current => false,
        Some(row) => !horizon(S3Action::GetObjectVersion)?.shows_version(file.version, row),
        None if matches!(called, S3Action::DeleteObject | S3Action::DeleteObjectVersion) => false,
        None => {
            let horizon = horizon(S3Action::ListBucketVersions)?;
            !file.marker.as_ref().map_or(horizon.shows(file.version), |head| horizon.shows_deleted(head))
        }
    })
}

/// Refuses a session with a policy that deletes what S3 does not list. Apply does that for all other policies, but sees no ticket.
/// `version` is None for a purge.
pub fn check_trash_delete(
    kv: &dyn KvRead,
    viewer: &Viewer,
    file: Target<'_>,
    file_id: &[u8],
    version: Option<u64>,
) -> Result<(), DfsError> {
    if !viewer.in_session {
        return Ok(());
    }
    let is_kept = match (version.filter(|_| has_versions(file.bucket)), FileId::from_slice(file_id)) {
        (None, _) => true,
        (Some(version), Ok(id)) => system::version(kv, id, version)?.is_some_and(|row| row.expires_ms != 0),
        (Some(_), Err(_)) => false,
    };
    if is_kept {
        require(kv, viewer, AccessRequest::Trash(file, S3Action::DeleteObjectVersion))
    } else {
        Ok(())
    }
}

/// Whether the principal may list the names that begin with this key, whatever the ticket or link was given for.
fn may_list(kv: &dyn KvRead, viewer: &Viewer, target: Target<'_>) -> Result<bool, DfsError> {
    let decision = authorize(kv, &viewer.unscoped(), AccessRequest::Target(target, S3Action::ListBucket))?;
    Ok(matches!(decision, Decision::Allow(_) | Decision::OutOfScope(_)))
}

/// An upload that is open or committed.
#[derive(Clone, Debug)]
pub struct UploadView {
    pub id: UploadId,
    pub row: v1::UploadRow,
    /// None: it was removed.
    pub bucket: Option<v1::BucketRow>,
}

impl Deref for UploadView {
    type Target = v1::UploadRow;

    fn deref(&self) -> &v1::UploadRow {
        &self.row
    }
}

/// The upload must belong to the viewer, unless that is an administrator, and the viewer must still be allowed to write its
/// file. Those who manage the bucket see all multipart uploads there. Errors: `upload_not_found`, `permission_denied`.
pub fn upload_for(
    kv: &dyn KvRead,
    viewer: &Viewer,
    id: UploadId,
) -> Result<Authorized<UploadView>, DfsError> {
    let row = upload(kv, id)?.filter(|row| row.state() != v1::UploadState::Ended);
    authorize_upload(kv, viewer, id, row.ok_or_else(|| no_upload(id))?)
}

/// The same for an upload of the viewer that `begin` has not brought into the state yet.
pub fn deferred_upload(
    kv: &dyn KvRead,
    viewer: &Viewer,
    begin: &v1::BeginUpload,
    unix_ms: u64,
) -> Result<Authorized<UploadView>, DfsError> {
    let row = uploads::opened(begin, viewer.id(), unix_ms);
    let row = v1::UploadRow { part_of: begin.part_of.clone(), ..row };
    authorize_upload(kv, viewer, UploadId::from_slice(&begin.upload_id)?, row)
}

fn no_upload(id: UploadId) -> DfsError {
    DfsError::new(ErrorCode::UploadNotFound, format!("there is no upload {id}"))
}

fn authorize_upload(
    kv: &dyn KvRead,
    viewer: &Viewer,
    id: UploadId,
    row: v1::UploadRow,
) -> Result<Authorized<UploadView>, DfsError> {
    let missing = || no_upload(id);
    let bucket = bucket_by_id(kv, BucketId::from_slice(&row.bucket_id)?)?;
    if !viewer.acts_as(&row.owner) {
        match &bucket {
            Some(bucket) if row.multipart && manages(kv, viewer, bucket)? => {}
            _ => return Err(missing()),
        }
    }
    let decision = match &bucket {
        Some(bucket) if !row.key.is_empty() => {
            let target = Target { goes_on: true, ..Target::file(bucket, &row.key) };
            authorize(kv, viewer, AccessRequest::Target(target, S3Action::PutObject))?
        }
        // The row of a committed upload has no key any more, and only says what the commit answered.
        Some(bucket) if !viewer.has_rules_in(bucket) => {
            let target = Target { goes_on: true, ..Target::of(bucket) };
            authorize(kv, viewer, AccessRequest::PermissionAt(target, Action::Write))?
        }
        _ => Decision::ALLOW,
    };
    if let Decision::OutOfScope(_) = decision {
        return Err(missing());
    }
    Ok(decision.or_hidden(missing)?.of(UploadView { id, row, bucket }))
}
