//! The table of S3 operations: how each is asked for, and what its ticket allows. What is not here is neither served nor
//! gets a ticket.

use dfs_types::Action;

/// The header that makes a write a copy. Among the selectors of a row it stands for the header, not for a name in the query.
pub const COPY_SOURCE: &str = "x-amz-copy-source";
/// Headers that count as absent if they are empty. Applications send them for a setting that was left blank.
pub const ABSENT_IF_EMPTY: [&str; 2] = ["x-amz-acl", "x-amz-storage-class"];

/// What the path of a request names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Service,
    Bucket,
    Object,
}

impl Target {
    pub fn of(bucket: &str, key: &str) -> Self {
        match (bucket.is_empty(), key.is_empty()) {
            (true, _) => Self::Service,
            (false, true) => Self::Bucket,
            (false, false) => Self::Object,
        }
    }
}

pub(crate) struct Row {
    pub operation: Operation,
    pub name: &'static str,
    pub method: &'static str,
    pub target: Target,
    /// The query must have all of these names.
    pub selectors: &'static [&'static str],
    /// It may have these too.
    pub parameters: &'static [&'static str],
    /// Bits of [`Action`].
    pub actions: u32,
    /// The one setting for which the ticket is good: an action of policies, or a change of the bucket. Somebody who sets CORS
    /// rules does not want the files to expire.
    pub setting: &'static str,
}

macro_rules! operations {
    ($($name:ident: $method:ident $target:ident $selectors:expr, $parameters:expr => $actions:expr $(, $setting:literal)?;)*) => {
        /// An operation of S3, under its name in the API of AWS.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Operation { $($name,)* }

        /// In the order of [`Operation`].
        pub(crate) const ROWS: &[Row] = &[$(Row {
            operation: Operation::$name,
            name: stringify!($name),
            method: stringify!($method),
            target: Target::$target,
            selectors: &$selectors,
            parameters: &$parameters,
            actions: $actions,
            setting: concat!($($setting)?),
        },)*];
    };
}

/// A read goes on with the same version if the file is written over meanwhile.
pub(crate) const READ: u32 = Action::Read as u32 | HISTORY;
/// A write can depend on what is there.
const WRITE: u32 = UPLOAD | Action::Read as u32;
const UPLOAD: u32 = Action::Write as u32;
const LIST: u32 = Action::List as u32;
const DELETE: u32 = Action::Delete as u32;
pub(crate) const HISTORY: u32 = Action::History as u32;
const MANAGE: u32 = Action::Manage as u32;

pub(crate) const VERSION_ID: &str = "versionId";
pub(crate) const OF_LIST: [&str; 6] =
    ["prefix", "delimiter", "marker", "max-keys", "encoding-type", "metadata"];
#[rustfmt::skip]
pub(crate) const OF_LIST_V2: [&str; 8] =
    ["prefix", "delimiter", "continuation-token", "start-after", "max-keys", "encoding-type", "fetch-owner", "metadata"];
const OF_VERSIONS: [&str; 7] =
    ["prefix", "delimiter", "key-marker", "version-id-marker", "max-keys", "encoding-type", "metadata"];
const OF_UPLOADS: [&str; 6] =
    ["prefix", "delimiter", "key-marker", "upload-id-marker", "max-uploads", "encoding-type"];

// The first row that fits counts, so rows with more selectors stand first.
operations! {
    // operation: method target [selectors], [parameters] => actions, setting;
    ListBuckets: GET Service [], ["max-buckets", "continuation-token", "prefix"] => LIST;

    GetBucketAcl: GET Bucket ["acl"], [] => 0, "s3:GetBucketAcl";
    PutBucketAcl: PUT Bucket ["acl"], [] => 0, "s3:PutBucketAcl";
    GetBucketOwnershipControls: GET Bucket ["ownershipControls"], [] => 0, "s3:GetBucketOwnershipControls";
    PutBucketOwnershipControls: PUT Bucket ["ownershipControls"], [] => 0, "s3:PutBucketOwnershipControls";
    DeleteBucketOwnershipControls: DELETE Bucket ["ownershipControls"], [] => 0, "s3:PutBucketOwnershipControls";
    GetBucketPolicy: GET Bucket ["policy"], [] => 0, "s3:GetBucketPolicy";
    PutBucketPolicy: PUT Bucket ["policy"], [] => 0, "s3:PutBucketPolicy";
    DeleteBucketPolicy: DELETE Bucket ["policy"], [] => 0, "s3:DeleteBucketPolicy";
    GetBucketPolicyStatus: GET Bucket ["policyStatus"], [] => 0, "s3:GetBucketPolicyStatus";
    GetPublicAccessBlock: GET Bucket ["publicAccessBlock"], [] => 0, "s3:GetBucketPublicAccessBlock";
    PutPublicAccessBlock: PUT Bucket ["publicAccessBlock"], [] => 0, "s3:PutBucketPublicAccessBlock";
    DeletePublicAccessBlock: DELETE Bucket ["publicAccessBlock"], [] => 0, "s3:PutBucketPublicAccessBlock";

    GetBucketLocation: GET Bucket ["location"], [] => LIST, "s3:GetBucketLocation";
    GetBucketTagging: GET Bucket ["tagging"], [] => LIST;
    PutBucketTagging: PUT Bucket ["tagging"], [] => MANAGE, "tagging";
    DeleteBucketTagging: DELETE Bucket ["tagging"], [] => MANAGE, "tagging";
    GetBucketCors: GET Bucket ["cors"], [] => LIST;
    PutBucketCors: PUT Bucket ["cors"], [] => MANAGE, "cors";
    DeleteBucketCors: DELETE Bucket ["cors"], [] => MANAGE, "cors";
    GetBucketWebsite: GET Bucket ["website"], [] => LIST;
    PutBucketWebsite: PUT Bucket ["website"], [] => MANAGE, "website";
    DeleteBucketWebsite: DELETE Bucket ["website"], [] => MANAGE, "website";
    GetBucketVersioning: GET Bucket ["versioning"], [] => LIST, "s3:GetBucketVersioning";
    PutBucketVersioning: PUT Bucket ["versioning"], [] => MANAGE, "versioning";
    GetObjectLockConfiguration: GET Bucket ["object-lock"], [] => LIST, "s3:GetBucketObjectLockConfiguration";
    PutObjectLockConfiguration: PUT Bucket ["object-lock"], [] => MANAGE, "object-lock";
    GetBucketLifecycleConfiguration: GET Bucket ["lifecycle"], [] => LIST;
    PutBucketLifecycleConfiguration: PUT Bucket ["lifecycle"], [] => MANAGE, "lifecycle";
    DeleteBucketLifecycle: DELETE Bucket ["lifecycle"], [] => MANAGE, "lifecycle";
    GetBucketNotificationConfiguration: GET Bucket ["notification"], [] => LIST;
    // Notifications tell the names of objects, so their author must be able to list them.
    PutBucketNotificationConfiguration: PUT Bucket ["notification"], [] => MANAGE | LIST, "notification";
    // MinIO's extension. Without the history, each change of the bucket's policy would end it.
    ListenBucketNotification: GET Bucket ["events"], ["prefix", "suffix", "ping"] => LIST | HISTORY;

    // Settings that are the same for all buckets. Many tools read them before they begin.
    GetBucketAccelerateConfiguration: GET Bucket ["accelerate"], [] => LIST;
    GetBucketEncryption: GET Bucket ["encryption"], [] => LIST;
    PutBucketEncryption: PUT Bucket ["encryption"], [] => MANAGE, "encryption";
    DeleteBucketEncryption: DELETE Bucket ["encryption"], [] => MANAGE, "encryption";
    GetBucketLogging: GET Bucket ["logging"], [] => LIST;
    GetBucketReplication: GET Bucket ["replication"], [] => LIST;
    DeleteBucketReplication: DELETE Bucket ["replication"], [] => MANAGE, "replication";
    GetBucketRequestPayment: GET Bucket ["requestPayment"], [] => LIST;

    ListMultipartUploads: GET Bucket ["uploads"], OF_UPLOADS => LIST;
    ListObjectVersions: GET Bucket ["versions"], OF_VERSIONS => LIST | HISTORY;
    ListObjectsV2: GET Bucket ["list-type"], OF_LIST_V2 => LIST;
    ListObjects: GET Bucket [], OF_LIST => LIST;
    HeadBucket: HEAD Bucket [], [] => LIST;
    CreateBucket: PUT Bucket [], [] => MANAGE, "create";
    // A bucket without files can still have deleted ones, which S3 does not show. They go first.
    DeleteBucket: DELETE Bucket [], [] => MANAGE, "delete";
    // The body names what is deleted, and perhaps old versions. Objects can be named by their ETag, size and time too, which
    // a list has.
    DeleteObjects: POST Bucket ["delete"], [] => DELETE | LIST | HISTORY;

    CreateMultipartUpload: POST Object ["uploads"], [] => WRITE;
    UploadPartCopy: PUT Object ["uploadId", "partNumber", COPY_SOURCE], [] => WRITE;
    UploadPart: PUT Object ["uploadId", "partNumber"], [] => WRITE;
    ListParts: GET Object ["uploadId"], ["max-parts", "part-number-marker"] => UPLOAD;
    CompleteMultipartUpload: POST Object ["uploadId"], [] => WRITE;
    AbortMultipartUpload: DELETE Object ["uploadId"], [] => UPLOAD;

    GetObjectAcl: GET Object ["acl"], [VERSION_ID] => 0, "s3:GetObjectAcl";
    PutObjectAcl: PUT Object ["acl"], [VERSION_ID] => 0, "s3:PutObjectAcl";
    GetObjectTagging: GET Object ["tagging"], [VERSION_ID] => READ;
    PutObjectTagging: PUT Object ["tagging"], [VERSION_ID] => WRITE;
    DeleteObjectTagging: DELETE Object ["tagging"], [VERSION_ID] => WRITE;
    GetObjectAttributes: GET Object ["attributes"], [VERSION_ID] => READ;
    GetObjectRetention: GET Object ["retention"], [VERSION_ID] => READ;
    PutObjectRetention: PUT Object ["retention"], [VERSION_ID] => WRITE | HISTORY;
    GetObjectLegalHold: GET Object ["legal-hold"], [VERSION_ID] => READ;
    PutObjectLegalHold: PUT Object ["legal-hold"], [VERSION_ID] => WRITE | HISTORY;
    GetObject: GET Object [], [VERSION_ID, "partNumber"] => READ;
    HeadObject: HEAD Object [], [VERSION_ID, "partNumber"] => READ;
    CopyObject: PUT Object [COPY_SOURCE], [] => WRITE;
    PutObject: PUT Object [], [] => WRITE;
    DeleteObject: DELETE Object [], [VERSION_ID] => DELETE;
}

/// Subresources of S3 that are not supported at all, or only with the methods and targets of the table.
#[rustfmt::skip]
pub(crate) const NOT_IMPLEMENTED: &[&str] = &[
    "abac", "accelerate", "analytics", "annotation", "default-storage-class", "encryption", "intelligent-tiering", "inventory",
    "legal-hold", "lifecycle", "logging", "max-directory-buckets", "metadataAnnotationTable", "metadataConfiguration",
    "metadataInventoryTable", "metadataJournalTable", "metadataTable", "metrics", "notification", "object-lock", "renameObject",
    "replication", "requestPayment", "restore", "retention", "select", "session", "torrent", "versioning", "website",
];

impl Operation {
    pub fn all() -> impl Iterator<Item = Self> {
        ROWS.iter().map(|row| row.operation)
    }

    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// The name in the query that asks for it, such as `acl`. Empty if there is none.
    pub fn subresource(self) -> &'static str {
        match self {
            Self::ListObjectsV2 | Self::CopyObject => "",
            _ => self.row().selectors.first().copied().unwrap_or_default(),
        }
    }

    /// The setting that its ticket names. Empty if there is none.
    pub fn setting(self) -> &'static str {
        self.row().setting
    }

    pub(crate) fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }
}
