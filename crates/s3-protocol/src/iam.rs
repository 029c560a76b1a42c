//! What IAM demands of a request: the actions, each with its resource. A session policy must allow all of them.

use std::collections::BTreeSet;

use dfs_types::percent;

use crate::operation::{COPY_SOURCE, VERSION_ID};
use crate::scope::copied_object;
use crate::{Operation, S3Request, Target};

const BYPASS: &str = "s3:BypassGovernanceRetention";
/// Only MinIO has these names. No request needs them, and a Deny of one stops its operation.
const OF_MINIO: [(Operation, &str); 2] =
    [(Operation::HeadBucket, "s3:HeadBucket"), (Operation::DeleteBucketCors, "s3:DeleteBucketCors")];

/// One action on one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    pub action: &'static str,
    /// Empty for the list of buckets.
    pub bucket: String,
    /// The key of an object, or the prefix of a list. Otherwise empty.
    pub key: String,
    /// The request continues a multipart upload, and has none of the headers with which that began.
    pub continues_upload: bool,
}

/// Every action of [`permissions`] and [`deniable_actions`], with what its resource names. Some stand several times.
pub fn actions() -> impl Iterator<Item = (&'static str, Target)> {
    // `DeleteObjects` is sent to a bucket, and has the actions of `DeleteObject` for each key.
    let of_aws = Operation::all()
        .filter(|operation| *operation != Operation::DeleteObjects)
        .flat_map(|operation| [false, true].map(|named| (operation, action(operation, named))));
    of_aws
        .chain(OF_MINIO)
        .map(|(operation, name)| (name, operation.row().target))
        .chain([(BYPASS, Target::Object)])
}

/// The names by which a Deny stops a request, although the calls that serve it are authorized by other actions. `subresources` are
/// those that the gateway has seen, of which SigV2 signs only some.
pub fn deniable_actions(request: &S3Request, subresources: &[String]) -> Vec<&'static str> {
    use Operation::*;
    let unsigned = subresources.iter().filter(|name| request.parameter(name).is_none());
    let unsigned: Vec<_> = unsigned.map(|name| (name.clone(), String::new())).collect();
    let whole = (!unsigned.is_empty())
        .then(|| S3Request { query: [&request.query[..], &unsigned[..]].concat(), ..request.clone() });
    let Some(operation) = whole.and_then(|whole| whole.operation()).or_else(|| request.operation()) else {
        return Vec::new();
    };
    let names_version = request.parameter(VERSION_ID).is_some_and(|version| !version.is_empty());
    let own = action(operation, names_version);
    // These are authorized by their own names. No Deny of a bucket's policy keeps its owner from repairing it.
    let is_exact = matches!(own, "s3:GetObject" | "s3:PutObject" | "s3:DeleteObject")
        || matches!(
            operation,
            ListBuckets
                | CreateBucket
                | ListObjects
                | ListObjectsV2
                | ListObjectVersions
                | ListMultipartUploads
                | DeleteObjects
                | GetBucketPolicy
                | PutBucketPolicy
                | DeleteBucketPolicy
        );
    let of_minio = OF_MINIO.into_iter().filter(|(known, _)| *known == operation).map(|(_, name)| name);
    let of_content = (operation == GetObjectAttributes && names_version).then(|| action(GetObject, true));
    (!is_exact).then_some(own).into_iter().chain(of_content).chain(of_minio).collect()
}

/// The subresources in a query that is not decoded yet.
pub fn subresources(query: &str) -> Vec<String> {
    let query = percent::query(query).unwrap_or_default();
    let known: BTreeSet<&str> = Operation::all().map(Operation::subresource).collect();
    known.into_iter().filter(|known| query.iter().any(|(name, _)| name == known)).map(str::to_owned).collect()
}

/// `is_sigv2`: the request may have more in its query than was signed. `DeleteObjects` needs nothing here, because its keys
/// are in the body.
///
/// # Errors
/// A sentence for the caller, if the signed text does not settle what the request does.
pub fn permissions(request: &S3Request, is_sigv2: bool) -> Result<Vec<Permission>, &'static str> {
    let operation = request.operation().ok_or("this is no operation of S3")?;
    if is_sigv2 && request.key.is_empty() {
        return Err("SigV2 does not sign all that a request asks of a bucket: sign with SigV4");
    }
    // The signed query is sorted, so it does not say which of two values the gateway sees first.
    let mut seen = BTreeSet::new();
    if !request.query.iter().all(|(name, _)| name == "events" || seen.insert(name.to_ascii_lowercase())) {
        return Err("a name stands twice in the query");
    }
    if operation == Operation::DeleteObjects {
        return Ok(Vec::new());
    }
    let lists = !request.bucket.is_empty() && operation.row().parameters.contains(&"prefix");
    let key = if lists { request.parameter("prefix").unwrap_or_default() } else { request.key.as_str() };
    let continues_upload = operation.subresource() == "uploadId";
    let names_version = request.parameter(VERSION_ID).is_some_and(|version| !version.is_empty());
    let mut actions = vec![action(operation, names_version)];
    if operation == Operation::GetObjectAttributes {
        actions.push(action(Operation::GetObject, names_version));
    }
    actions.extend(of_headers(request, operation, is_sigv2));
    let own =
        |action| Permission { action, bucket: request.bucket.clone(), key: key.to_owned(), continues_upload };
    let mut permissions: Vec<_> = actions.into_iter().map(own).collect();
    if let Some(source) = request.copy_source() {
        let (bucket, key) = copied_object(source).ok_or("the source of the copy is not BUCKET/KEY")?;
        let query = request.header(COPY_SOURCE).and_then(|text| text.split_once('?')).unwrap_or_default().1;
        // Repeated headers are signed with commas between them, and the gateway takes the first.
        let query = percent::query(query).filter(|_| !query.contains(','));
        let query =
            query.ok_or("the source of the copy must stand once, with a query that can be decoded")?;
        let version = query.into_iter().find(|(name, _)| name == VERSION_ID);
        let action = action(Operation::GetObject, version.is_some_and(|(_, id)| !id.is_empty()));
        permissions.push(Permission { action, bucket, key, continues_upload: false });
    }
    Ok(permissions)
}

/// The action of an operation that the metadata service could not tell from another: a gateway answers it from the bucket's row, or
/// it lists versions where there may be none. The tickets of callers with an IAM policy name it.
pub fn ticket_action(operation: Operation) -> Option<&'static str> {
    use Operation::*;
    let is_ambiguous = matches!(
        operation,
        ListBuckets
            | CreateBucket
            | HeadBucket
            | ListObjectVersions
            | GetBucketLocation
            | GetBucketVersioning
            | GetObjectLockConfiguration
            | GetBucketAccelerateConfiguration
            | GetBucketEncryption
            | PutBucketEncryption
            | DeleteBucketEncryption
            | GetBucketLogging
            | GetBucketReplication
            | DeleteBucketReplication
            | GetBucketRequestPayment
    );
    is_ambiguous.then(|| action(operation, false))
}

/// What the headers of a request do beside its operation. A URL can have them in its query.
fn of_headers(request: &S3Request, operation: Operation, is_sigv2: bool) -> Vec<&'static str> {
    use Operation::{CopyObject, CreateBucket, CreateMultipartUpload, PutObject};
    let writes = matches!(operation, PutObject | CopyObject | CreateMultipartUpload);
    let mut actions = Vec::new();
    for (name, value) in request.headers.iter().chain(&request.query) {
        let name = name.to_ascii_lowercase();
        let is_true = value.eq_ignore_ascii_case("true");
        // Many clients send one of these ACLs by default, and they let nobody else in.
        let is_private =
            ["", "private", "bucket-owner-read", "bucket-owner-full-control"].contains(&value.as_str());
        let shares = name.starts_with("x-amz-grant-") || (name == "x-amz-acl" && !is_private);
        let needed: &[&'static str] = match name.as_str() {
            "x-amz-bypass-governance-retention" if is_true => &[BYPASS],
            // SigV2 signs neither `?retention` nor `?legal-hold`, and the ticket is good for both with such a name.
            name if is_sigv2 && name.contains("object-lock") => {
                &["s3:PutObjectRetention", "s3:PutObjectLegalHold"]
            }
            "x-amz-object-lock-legal-hold" if writes => &["s3:PutObjectLegalHold"],
            name if writes && name.starts_with("x-amz-object-lock-") => &["s3:PutObjectRetention"],
            "x-amz-tagging" if writes && !value.is_empty() => &["s3:PutObjectTagging"],
            _ if writes && shares => &["s3:PutObjectAcl"],
            _ if operation != CreateBucket => &[],
            "x-amz-bucket-object-lock-enabled" if is_true => {
                &["s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning"]
            }
            "x-amz-object-ownership" => &["s3:PutBucketOwnershipControls"],
            _ if shares => &["s3:PutBucketAcl"],
            _ => &[],
        };
        actions.extend_from_slice(needed);
    }
    actions.sort_unstable();
    actions.dedup();
    actions
}

fn action(operation: Operation, names_version: bool) -> &'static str {
    use Operation::*;
    let either = |current, version| if names_version { version } else { current };
    match operation {
        ListBuckets => "s3:ListAllMyBuckets",
        CreateBucket => "s3:CreateBucket",
        DeleteBucket => "s3:DeleteBucket",
        HeadBucket | ListObjects | ListObjectsV2 => "s3:ListBucket",
        ListObjectVersions => "s3:ListBucketVersions",
        ListMultipartUploads => "s3:ListBucketMultipartUploads",
        // MinIO's name.
        ListenBucketNotification => "s3:ListenBucketNotification",

        GetBucketAcl => "s3:GetBucketAcl",
        PutBucketAcl => "s3:PutBucketAcl",
        GetBucketOwnershipControls => "s3:GetBucketOwnershipControls",
        PutBucketOwnershipControls | DeleteBucketOwnershipControls => "s3:PutBucketOwnershipControls",
        GetBucketPolicy => "s3:GetBucketPolicy",
        PutBucketPolicy => "s3:PutBucketPolicy",
        DeleteBucketPolicy => "s3:DeleteBucketPolicy",
        GetBucketPolicyStatus => "s3:GetBucketPolicyStatus",
        GetPublicAccessBlock => "s3:GetBucketPublicAccessBlock",
        PutPublicAccessBlock | DeletePublicAccessBlock => "s3:PutBucketPublicAccessBlock",
        GetBucketLocation => "s3:GetBucketLocation",
        GetBucketTagging => "s3:GetBucketTagging",
        PutBucketTagging | DeleteBucketTagging => "s3:PutBucketTagging",
        GetBucketCors => "s3:GetBucketCORS",
        PutBucketCors | DeleteBucketCors => "s3:PutBucketCORS",
        GetBucketVersioning => "s3:GetBucketVersioning",
        PutBucketVersioning => "s3:PutBucketVersioning",
        GetObjectLockConfiguration => "s3:GetBucketObjectLockConfiguration",
        PutObjectLockConfiguration => "s3:PutBucketObjectLockConfiguration",
        GetBucketLifecycleConfiguration => "s3:GetLifecycleConfiguration",
        PutBucketLifecycleConfiguration | DeleteBucketLifecycle => "s3:PutLifecycleConfiguration",
        GetBucketNotificationConfiguration => "s3:GetBucketNotification",
        PutBucketNotificationConfiguration => "s3:PutBucketNotification",
        GetBucketAccelerateConfiguration => "s3:GetAccelerateConfiguration",
        GetBucketEncryption => "s3:GetEncryptionConfiguration",
        PutBucketEncryption | DeleteBucketEncryption => "s3:PutEncryptionConfiguration",
        GetBucketLogging => "s3:GetBucketLogging",
        GetBucketReplication => "s3:GetReplicationConfiguration",
        DeleteBucketReplication => "s3:PutReplicationConfiguration",
        GetBucketRequestPayment => "s3:GetBucketRequestPayment",
        GetBucketWebsite => "s3:GetBucketWebsite",
        PutBucketWebsite => "s3:PutBucketWebsite",
        DeleteBucketWebsite => "s3:DeleteBucketWebsite",

        GetObject | HeadObject => either("s3:GetObject", "s3:GetObjectVersion"),
        DeleteObject | DeleteObjects => either("s3:DeleteObject", "s3:DeleteObjectVersion"),
        PutObject | CopyObject => "s3:PutObject",
        CreateMultipartUpload | UploadPart | UploadPartCopy | CompleteMultipartUpload => "s3:PutObject",
        ListParts => "s3:ListMultipartUploadParts",
        AbortMultipartUpload => "s3:AbortMultipartUpload",
        GetObjectAcl => either("s3:GetObjectAcl", "s3:GetObjectVersionAcl"),
        PutObjectAcl => either("s3:PutObjectAcl", "s3:PutObjectVersionAcl"),
        GetObjectTagging => either("s3:GetObjectTagging", "s3:GetObjectVersionTagging"),
        PutObjectTagging => either("s3:PutObjectTagging", "s3:PutObjectVersionTagging"),
        DeleteObjectTagging => either("s3:DeleteObjectTagging", "s3:DeleteObjectVersionTagging"),
        GetObjectAttributes => either("s3:GetObjectAttributes", "s3:GetObjectVersionAttributes"),
        GetObjectRetention => "s3:GetObjectRetention",
        PutObjectRetention => "s3:PutObjectRetention",
        GetObjectLegalHold => "s3:GetObjectLegalHold",
        PutObjectLegalHold => "s3:PutObjectLegalHold",
    }
}
