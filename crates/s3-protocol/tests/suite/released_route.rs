//! A copy of the router of 0d2b0de1.
#![allow(dead_code)]

use dfs_proto::v1::AccessSetting;
use http::{HeaderName, Method};
use s3_protocol::Target as Place;

#[derive(Clone, Copy, Debug)]
pub struct S3Error(pub &'static str);

impl S3Error {
    fn new(code: &'static str, _: impl Into<String>) -> Self {
        Self(code)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    ListBuckets,
    CreateBucket,
    HeadBucket,
    DeleteBucket,
    GetLocation,
    ListObjects,
    ListObjectsV2,
    ListVersions,
    GetVersioning,
    PutVersioning,
    GetLockRule,
    PutLockRule,
    GetLifecycle,
    PutLifecycle,
    DeleteLifecycle,
    DeleteMany,
    PutEncryption,
    /// Also HEAD.
    GetObject,
    GetAttributes,
    PutObject,
    CopyObject,
    DeleteObject,
    /// Access lists, policies, and what limits both.
    Access(Access),
    GetRetention,
    PutRetention,
    GetLegalHold,
    PutLegalHold,
    CreateMultipart,
    ListMultiparts,
    PutPart,
    CopyPart,
    ListParts,
    CompleteMultipart,
    AbortMultipart,
    GetTags,
    PutTags,
    DeleteTags,
    GetBucketTags,
    PutBucketTags,
    DeleteBucketTags,
    GetCors,
    PutCors,
    DeleteCors,
    /// Asks for something that nobody can set here.
    GetSetting(&'static Setting),
    /// Wants to delete it.
    DeleteSetting,
}

impl Operation {
    /// Whether most requests for this need one call to the cluster, and no long body.
    pub fn needs_one_call(self) -> bool {
        matches!(
            self,
            Self::GetObject
                | Self::PutObject
                | Self::DeleteObject
                | Self::HeadBucket
                | Self::ListObjects
                | Self::ListObjectsV2
        )
    }

    /// As S3 calls it, for metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::ListBuckets => "ListBuckets",
            Self::CreateBucket => "CreateBucket",
            Self::HeadBucket => "HeadBucket",
            Self::DeleteBucket => "DeleteBucket",
            Self::GetLocation => "GetBucketLocation",
            Self::ListObjects => "ListObjects",
            Self::ListObjectsV2 => "ListObjectsV2",
            Self::ListVersions => "ListObjectVersions",
            Self::GetVersioning => "GetBucketVersioning",
            Self::PutVersioning => "PutBucketVersioning",
            Self::GetLockRule => "GetObjectLockConfiguration",
            Self::PutLockRule => "PutObjectLockConfiguration",
            Self::GetLifecycle => "GetBucketLifecycleConfiguration",
            Self::PutLifecycle => "PutBucketLifecycleConfiguration",
            Self::DeleteLifecycle => "DeleteBucketLifecycle",
            Self::DeleteMany => "DeleteObjects",
            Self::PutEncryption => "PutBucketEncryption",
            Self::GetObject => "GetObject",
            Self::GetAttributes => "GetObjectAttributes",
            Self::PutObject => "PutObject",
            Self::CopyObject => "CopyObject",
            Self::DeleteObject => "DeleteObject",
            Self::Access(access) => access.name(),
            Self::GetRetention => "GetObjectRetention",
            Self::PutRetention => "PutObjectRetention",
            Self::GetLegalHold => "GetObjectLegalHold",
            Self::PutLegalHold => "PutObjectLegalHold",
            Self::CreateMultipart => "CreateMultipartUpload",
            Self::ListMultiparts => "ListMultipartUploads",
            Self::PutPart => "UploadPart",
            Self::CopyPart => "UploadPartCopy",
            Self::ListParts => "ListParts",
            Self::CompleteMultipart => "CompleteMultipartUpload",
            Self::AbortMultipart => "AbortMultipartUpload",
            Self::GetTags => "GetObjectTagging",
            Self::PutTags => "PutObjectTagging",
            Self::DeleteTags => "DeleteObjectTagging",
            Self::GetBucketTags => "GetBucketTagging",
            Self::PutBucketTags => "PutBucketTagging",
            Self::DeleteBucketTags => "DeleteBucketTagging",
            Self::GetCors => "GetBucketCors",
            Self::PutCors => "PutBucketCors",
            Self::DeleteCors => "DeleteBucketCors",
            Self::GetSetting(_) => "GetSetting",
            Self::DeleteSetting => "DeleteSetting",
        }
    }
}

struct Row {
    method: &'static str,
    place: Place,
    /// The query must have all of these names.
    needs: &'static [&'static str],
    /// It may have these too.
    takes: &'static [&'static str],
    operation: Operation,
}

const fn row(
    method: &'static str,
    place: Place,
    needs: &'static [&'static str],
    takes: &'static [&'static str],
    operation: Operation,
) -> Row {
    Row { method, place, needs, takes, operation }
}

// With `bucket`, `key` and `etag` a browser comes here from a form. `metadata` is a wish of MinIO's client for more than S3
// has in lists. S3 takes it too, and lists what it always does.
const LIST: &[&str] =
    &["prefix", "delimiter", "marker", "max-keys", "encoding-type", "bucket", "key", "etag", "metadata"];
const LIST_V2: &[&str] = &[
    "prefix",
    "delimiter",
    "continuation-token",
    "start-after",
    "max-keys",
    "encoding-type",
    "fetch-owner",
    "metadata",
];
const LIST_VERSIONS: &[&str] =
    &["prefix", "delimiter", "key-marker", "version-id-marker", "max-keys", "encoding-type", "metadata"];
const LIST_MULTIPARTS: &[&str] =
    &["prefix", "delimiter", "key-marker", "upload-id-marker", "max-uploads", "encoding-type"];
const READ: &[&str] = &[
    "versionId",
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    // With these a browser comes here from a form.
    "bucket",
    "key",
    "etag",
];

/// The first row that fits counts, so rows that need more names stand first.
#[rustfmt::skip]
const ROWS: &[Row] = &[
    row("GET", Place::Service, &[], &["max-buckets", "continuation-token", "prefix"], Operation::ListBuckets),

    row("GET", Place::Bucket, &["acl"], &[], Operation::Access(Access::Get(AccessSetting::List))),
    row("GET", Place::Bucket, &["ownershipControls"], &[], Operation::Access(Access::Get(AccessSetting::ObjectOwnership))),
    row("GET", Place::Bucket, &["policy"], &[], Operation::Access(Access::Get(AccessSetting::Policy))),
    row("GET", Place::Bucket, &["policyStatus"], &[], Operation::Access(Access::Get(AccessSetting::PolicyStatus))),
    row("GET", Place::Bucket, &["publicAccessBlock"], &[], Operation::Access(Access::Get(AccessSetting::PublicAccessBlock))),
    row("GET", Place::Bucket, &["location"], &[], Operation::GetLocation),
    row("GET", Place::Bucket, &["tagging"], &[], Operation::GetBucketTags),
    row("PUT", Place::Bucket, &["tagging"], &[], Operation::PutBucketTags),
    row("DELETE", Place::Bucket, &["tagging"], &[], Operation::DeleteBucketTags),
    row("GET", Place::Bucket, &["cors"], &[], Operation::GetCors),
    row("PUT", Place::Bucket, &["cors"], &[], Operation::PutCors),
    row("DELETE", Place::Bucket, &["cors"], &[], Operation::DeleteCors),
    row("GET", Place::Bucket, &["uploads"], LIST_MULTIPARTS, Operation::ListMultiparts),
    row("GET", Place::Bucket, &["versions"], LIST_VERSIONS, Operation::ListVersions),
    row("GET", Place::Bucket, &["versioning"], &[], Operation::GetVersioning),
    row("GET", Place::Bucket, &["object-lock"], &[], Operation::GetLockRule),
    row("GET", Place::Bucket, &["lifecycle"], &[], Operation::GetLifecycle),
    row("GET", Place::Bucket, &["list-type"], LIST_V2, Operation::ListObjectsV2),
    row("GET", Place::Bucket, &[], LIST, Operation::ListObjects),
    row("HEAD", Place::Bucket, &[], &[], Operation::HeadBucket),
    row("PUT", Place::Bucket, &["acl"], &[], Operation::Access(Access::Put(AccessSetting::List))),
    row("PUT", Place::Bucket, &["ownershipControls"], &[], Operation::Access(Access::Put(AccessSetting::ObjectOwnership))),
    row("PUT", Place::Bucket, &["policy"], &[], Operation::Access(Access::Put(AccessSetting::Policy))),
    row("PUT", Place::Bucket, &["publicAccessBlock"], &[], Operation::Access(Access::Put(AccessSetting::PublicAccessBlock))),
    row("PUT", Place::Bucket, &["encryption"], &[], Operation::PutEncryption),
    row("PUT", Place::Bucket, &["versioning"], &[], Operation::PutVersioning),
    row("PUT", Place::Bucket, &["object-lock"], &[], Operation::PutLockRule),
    row("PUT", Place::Bucket, &["lifecycle"], &[], Operation::PutLifecycle),
    row("DELETE", Place::Bucket, &["lifecycle"], &[], Operation::DeleteLifecycle),
    row("PUT", Place::Bucket, &[], &[], Operation::CreateBucket),
    row("DELETE", Place::Bucket, &["ownershipControls"], &[], Operation::Access(Access::Delete(AccessSetting::ObjectOwnership))),
    row("DELETE", Place::Bucket, &["policy"], &[], Operation::Access(Access::Delete(AccessSetting::Policy))),
    row("DELETE", Place::Bucket, &["publicAccessBlock"], &[], Operation::Access(Access::Delete(AccessSetting::PublicAccessBlock))),
    row("DELETE", Place::Bucket, &[], &[], Operation::DeleteBucket),
    row("POST", Place::Bucket, &["delete"], &[], Operation::DeleteMany),

    row("GET", Place::Object, &["uploadId"], &["max-parts", "part-number-marker"], Operation::ListParts),
    row("GET", Place::Object, &["acl"], &["versionId"], Operation::Access(Access::Get(AccessSetting::List))),
    row("GET", Place::Object, &["tagging"], &["versionId"], Operation::GetTags),
    row("PUT", Place::Object, &["tagging"], &["versionId"], Operation::PutTags),
    row("DELETE", Place::Object, &["tagging"], &["versionId"], Operation::DeleteTags),
    row("GET", Place::Object, &["attributes"], &["versionId"], Operation::GetAttributes),
    row("GET", Place::Object, &["retention"], &["versionId"], Operation::GetRetention),
    row("GET", Place::Object, &["legal-hold"], &["versionId"], Operation::GetLegalHold),
    row("GET", Place::Object, &[], READ, Operation::GetObject),
    row("HEAD", Place::Object, &[], READ, Operation::GetObject),
    row("PUT", Place::Object, &["uploadId", "partNumber"], &[], Operation::PutPart),
    row("PUT", Place::Object, &["acl"], &["versionId"], Operation::Access(Access::Put(AccessSetting::List))),
    row("PUT", Place::Object, &["retention"], &["versionId"], Operation::PutRetention),
    row("PUT", Place::Object, &["legal-hold"], &["versionId"], Operation::PutLegalHold),
    row("PUT", Place::Object, &[], &[], Operation::PutObject),
    row("DELETE", Place::Object, &["uploadId"], &[], Operation::AbortMultipart),
    row("DELETE", Place::Object, &[], &["versionId"], Operation::DeleteObject),
    row("POST", Place::Object, &["uploads"], &[], Operation::CreateMultipart),
    row("POST", Place::Object, &["uploadId"], &[], Operation::CompleteMultipart),
];

/// The operation that a request asks for. `copies`: it names the source of a copy.
///
/// # Errors
/// `NotImplemented` for all that S3 has and we do not, `InvalidArgument` for what S3 does not have either.
pub fn operation(
    method: &Method,
    place: Place,
    query: &[(String, String)],
    copies: bool,
) -> Result<Operation, S3Error> {
    let has = |name: &&str| query.iter().any(|(known, _)| known == name);
    let fits = |row: &&Row| row.method == method && row.place == place && row.needs.iter().all(has);
    let row = ROWS.iter().find(fits);
    let known = |name: &str| row.is_some_and(|row| row.needs.contains(&name) || row.takes.contains(&name));
    let other = query.iter().map(|(name, _)| name.as_str()).find(|name| !known(name) && !is_signers(name));
    if let Some(name) = other {
        let setting = setting_of(method, place, name)?;
        let alone = query.iter().all(|(known, _)| known == name || known == "versionId" || is_signers(known));
        if alone && *method == Method::DELETE {
            return Ok(Operation::DeleteSetting);
        }
        if alone {
            return Ok(Operation::GetSetting(setting));
        }
        return Err(S3Error::new("InvalidArgument", "the query has names that do not belong together"));
    }
    match row.map(|row| row.operation) {
        Some(Operation::PutObject) if copies => Ok(Operation::CopyObject),
        Some(Operation::PutPart) if copies => Ok(Operation::CopyPart),
        Some(operation) => Ok(operation),
        None if *method == Method::POST && place == Place::Bucket => {
            let message = "a POST of a bucket is a form, and has to come as multipart/form-data";
            Err(S3Error::new("RequestIsNotMultiPartContent", message))
        }
        None => Err(S3Error::new("MethodNotAllowed", "S3 has no such method for this path")),
    }
}

/// Whether this name belongs to a presigned URL, or is a program's own. S3 ignores names that begin with `x-`.
fn is_signers(name: &str) -> bool {
    header(name).is_some()
        || name.starts_with("x-")
        || ["AWSAccessKeyId", "Signature", "Expires"].contains(&name)
}

/// The header for which this name of a query stands. Who signs a URL can put headers into it.
pub fn header(name: &str) -> Option<HeaderName> {
    let name = name.to_ascii_lowercase();
    let is_header = name.starts_with("x-amz-")
        || ["cache-control", "content-md5", "content-type"].contains(&name.as_str());
    HeaderName::try_from(name).ok().filter(|_| is_header)
}

/// Something that can be asked for by its name in the query.
#[derive(PartialEq, Eq, Debug)]
pub struct Setting {
    place: Place,
    name: &'static str,
    answer: Answer,
}

#[derive(PartialEq, Eq, Debug)]
enum Answer {
    /// It was never set. S3 has a code for each.
    Never(&'static str),
    /// A document with this name and content.
    Document(&'static str, &'static str),
}

const fn setting(place: Place, name: &'static str, answer: Answer) -> Setting {
    Setting { place, name, answer }
}

const ENCRYPTED: &str = "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
                         </ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule>";

#[rustfmt::skip]
static SETTINGS: &[Setting] = &[
    setting(Place::Bucket, "accelerate", Answer::Document("AccelerateConfiguration", "")),
    setting(Place::Bucket, "encryption", Answer::Document("ServerSideEncryptionConfiguration", ENCRYPTED)),
    setting(Place::Bucket, "logging", Answer::Document("BucketLoggingStatus", "")),
    setting(Place::Bucket, "notification", Answer::Document("NotificationConfiguration", "")),
    setting(Place::Bucket, "replication", Answer::Never("ReplicationConfigurationNotFoundError")),
    setting(Place::Bucket, "requestPayment", Answer::Document("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")),
    setting(Place::Bucket, "website", Answer::Never("NoSuchWebsiteConfiguration")),
];

/// The settings that S3 can delete.
const DELETABLE: &[&str] = &["encryption", "replication", "website"];

/// Other names that S3 has. They are not supported at all, or not with this method.
const OTHERS: &[&str] = &[
    "analytics",
    "intelligent-tiering",
    "inventory",
    "legal-hold",
    "lifecycle",
    "metadataConfiguration",
    "metadataTable",
    "metrics",
    "object-lock",
    "renameObject",
    "restore",
    "retention",
    "select",
    "session",
    "torrent",
    "versioning",
];

/// What a request with this name in its query asks for.
///
/// # Errors
/// `NotImplemented` if it wants to change it, `InvalidArgument` if S3 has no such name either.
pub fn setting_of(method: &Method, place: Place, name: &str) -> Result<&'static Setting, S3Error> {
    let found = SETTINGS.iter().find(|setting| setting.place == place && setting.name == name);
    match found {
        Some(setting) if *method == Method::GET => Ok(setting),
        Some(setting) if *method == Method::DELETE && DELETABLE.contains(&name) => Ok(setting),
        None if !OTHERS.contains(&name) => {
            Err(S3Error::new("InvalidArgument", format!("this request cannot have {name:?} in its query")))
        }
        _ => Err(S3Error::new("NotImplemented", format!("{name} is not supported"))),
    }
}

/// Operations on settings about access.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    Get(AccessSetting),
    Put(AccessSetting),
    Delete(AccessSetting),
}

impl Access {
    /// The name in S3, for metrics. Access lists of buckets and of objects share one.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get(AccessSetting::List) => "GetAcl",
            Self::Get(AccessSetting::Policy) => "GetBucketPolicy",
            Self::Get(AccessSetting::PolicyStatus) => "GetBucketPolicyStatus",
            Self::Get(AccessSetting::PublicAccessBlock) => "GetPublicAccessBlock",
            Self::Get(AccessSetting::ObjectOwnership) => "GetBucketOwnershipControls",
            Self::Put(AccessSetting::List) => "PutAcl",
            Self::Put(AccessSetting::Policy) => "PutBucketPolicy",
            Self::Put(AccessSetting::PublicAccessBlock) => "PutPublicAccessBlock",
            Self::Put(AccessSetting::ObjectOwnership) => "PutBucketOwnershipControls",
            Self::Delete(AccessSetting::Policy) => "DeleteBucketPolicy",
            Self::Delete(AccessSetting::PublicAccessBlock) => "DeletePublicAccessBlock",
            Self::Delete(AccessSetting::ObjectOwnership) => "DeleteBucketOwnershipControls",
            Self::Get(_) | Self::Put(_) | Self::Delete(_) => "Access",
        }
    }
}
