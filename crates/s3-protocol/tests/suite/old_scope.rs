//! A copy of the metadata server's classifier.
#![allow(dead_code)]

use dfs_proto::v1;
use dfs_types::Action;
use dfs_types::limits::{MAX_BUCKET_NAME_BYTES, MAX_KEY_BYTES, SHORT_TICKET_MS, TICKET_MS};
use dfs_types::percent::decode;

/// A read goes on with the same version if the file is written over meanwhile.
const READ: u32 = Action::Read as u32 | Action::History as u32;
const LIST: u32 = Action::List as u32;
/// A write can depend on what is there.
const WRITE: u32 = Action::Write as u32 | Action::Read as u32;
const DELETE: u32 = Action::Delete as u32;
const HISTORY: u32 = Action::History as u32;
const MANAGE: u32 = Action::Manage as u32;
/// The header with which a request lifts a lock, as far as its caller may.
const BYPASS: &str = "x-amz-bypass-governance-retention";
/// The headers of a copy that policies can look at.
const SOURCE: &str = "x-amz-copy-source";
const DIRECTIVE: &str = "x-amz-metadata-directive";
/// A part of the names of all headers that lock a new object, or the new objects of a bucket.
const LOCK: &str = "object-lock";
/// Changes of a bucket that have no name in the query.
const CREATE: &str = "create";
const REMOVE: &str = "delete";
/// Policies see so much of the address of a web page. Tickets and commands carry it.
const MAX_REFERER_BYTES: usize = 256;
/// No file can have this key, and an empty one would mean all files.
const NO_KEY: &str = "\0";

/// Settings of buckets, each asked for by its name in the query. Those that no gateway has yet are here too, so that it can
/// say so.
const OF_BUCKETS: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "encryption",
    "intelligent-tiering",
    "inventory",
    "lifecycle",
    "logging",
    "metadataConfiguration",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "session",
    "tagging",
    "versioning",
    "website",
];
/// The same of objects.
const OF_OBJECTS: &[&str] =
    &["acl", "attributes", "legal-hold", "renameObject", "retention", "tagging", "torrent"];
/// Settings that a ticket names by themselves, and what it is called to see, put and delete them. So a ticket for one of them
/// is good for nothing else. The first table is of buckets, the second one of objects.
type Setting = (&'static str, [Option<S3Action>; 3]);
const ACCESS_OF_BUCKETS: &[Setting] = &[
    ("acl", [Some(S3Action::GetBucketAcl), Some(S3Action::PutBucketAcl), None]),
    (
        "ownershipControls",
        [
            Some(S3Action::GetBucketOwnershipControls),
            Some(S3Action::PutBucketOwnershipControls),
            Some(S3Action::PutBucketOwnershipControls),
        ],
    ),
    (
        "policy",
        [
            Some(S3Action::GetBucketPolicy),
            Some(S3Action::PutBucketPolicy),
            Some(S3Action::DeleteBucketPolicy),
        ],
    ),
    ("policyStatus", [Some(S3Action::GetBucketPolicyStatus), None, None]),
    (
        "publicAccessBlock",
        [
            Some(S3Action::GetBucketPublicAccessBlock),
            Some(S3Action::PutBucketPublicAccessBlock),
            Some(S3Action::PutBucketPublicAccessBlock),
        ],
    ),
];
const ACCESS_OF_OBJECTS: &[Setting] =
    &[("acl", [Some(S3Action::GetObjectAcl), Some(S3Action::PutObjectAcl), None])];
/// Names that ask for another operation.
const OPERATIONS: &[&str] = &["delete", "location", "restore", "select", "uploadId", "uploads", "versions"];
/// Names that say more about an operation.
const PARAMETERS: &[&str] = &[
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "id",
    "key-marker",
    "list-type",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "metadata",
    "part-number-marker",
    "partNumber",
    "prefix",
    "select-type",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
    "versionId",
];

/// A request, as far as it was signed.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Signed {
    pub method: String,
    /// Empty for the service itself, which lists the buckets.
    pub bucket: String,
    /// Empty for the bucket itself.
    pub key: String,
    /// Names and values, decoded.
    pub query: Vec<(String, String)>,
    /// Names in lower case, and values.
    pub headers: Vec<(String, String)>,
}

impl Signed {
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The file that this request copies, as it was written but without its version. None: it copies nothing, whatever its
    /// headers say.
    pub fn source(&self) -> Option<&str> {
        let writes =
            self.method == "PUT" && !self.key.is_empty() && ["", "uploadId"].contains(&self.operation()?);
        self.header(SOURCE).filter(|_| writes)?.split('?').next()
    }

    /// The name in the query that says which operation this is; empty if there is none. None: S3 does not have it, or there
    /// are two. A read ignores names that S3 does not have.
    fn operation(&self) -> Option<&str> {
        let (mut found, reads) = ("", ["GET", "HEAD"].contains(&self.method.as_str()));
        for name in self.query.iter().map(|(name, _)| name.as_str()) {
            if OF_BUCKETS.contains(&name) || OF_OBJECTS.contains(&name) || OPERATIONS.contains(&name) {
                if !found.is_empty() {
                    return None;
                }
                found = name;
            } else if !(reads
                || PARAMETERS.contains(&name)
                || is_header(name)
                || name.starts_with("response-"))
            {
                return None;
            }
        }
        // These change an answer with content, and this says to which part of an upload content belongs.
        let overrides = self.query.iter().any(|(name, _)| name.starts_with("response-"));
        let is_part = self.method == "PUT" && self.parameter("partNumber").is_some();
        let fits = (!overrides || found.is_empty()) && (!is_part || found == "uploadId");
        fits.then_some(found)
    }
}

/// A header that a URL has in its query, or a name of a program's own. The source of a copy cannot be one, because
/// older gateways do not look for it there.
fn is_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    (name.starts_with("x-") && name != SOURCE)
        || ["cache-control", "content-md5", "content-type"].contains(&name.as_str())
}

/// What the request may do. None: S3 has no such operation.
pub fn scope(request: &Signed) -> Option<v1::Scope> {
    let (method, operation) = (request.method.as_str(), request.operation()?);
    if let Some(called) = setting(request, operation)? {
        let setting = called.as_str().to_owned();
        // Older versions have settings too.
        let actions = if request.parameter("versionId").is_some() { HISTORY } else { 0 };
        let places = vec![v1::ScopePlace { setting, ..place(&request.bucket, &request.key, actions) }];
        return Some(v1::Scope { places: fitting(places) });
    }
    let mut actions = match (request.bucket.is_empty(), request.key.is_empty()) {
        (true, true) if (method, operation) == ("GET", "") => LIST,
        (true, _) => return None,
        (false, true) => on_bucket(method, operation)?,
        (false, false) => on_object(method, operation)?,
    };
    if method == "DELETE" && actions == DELETE {
        if request.parameter("versionId").is_some() {
            actions |= HISTORY;
        }
        if request.headers.iter().any(|(name, _)| name.contains("if-match")) {
            // What is there now can be a delete marker.
            actions |= READ;
        }
    }
    let has_version = !request.key.is_empty() && request.parameter("versionId").is_some();
    if operation == "tagging" && has_version {
        actions |= HISTORY;
    }
    // The list of buckets says nothing about what is in them.
    let key = if request.bucket.is_empty() { NO_KEY } else { request.key.as_str() };
    let bypasses = request.header(BYPASS).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    // Whether a legal hold begins or ends is in the body.
    let lifts_locks = bypasses || (method == "PUT" && operation == "legal-hold");
    let mut names = request.headers.iter().chain(&request.query).map(|(name, _)| name);
    let locks_new = names.any(|name| name.to_ascii_lowercase().contains(LOCK));
    let begins_locks = locks_new || (method == "PUT" && ["legal-hold", "retention"].contains(&operation));
    let setting = match actions & MANAGE {
        0 if request.key.is_empty() && method == "GET" => read_setting(request, operation).to_owned(),
        0 => String::new(),
        _ => change(method, operation).to_owned(),
    };
    let first = place(&request.bucket, key, actions);
    let mut places = vec![v1::ScopePlace { lifts_locks, begins_locks, setting, ..first }];
    if let Some(source) = request.source() {
        // Here a plus sign stands for a space, as in the gateway.
        let path = decode(&source.replace('+', " "))?;
        let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
        if bucket.is_empty() || key.is_empty() {
            return None;
        }
        places.push(place(bucket, key, READ));
    }
    Some(v1::Scope { places: fitting(places) })
}

/// Whether callers without a credential can ever do this in any bucket. If not, the gateway need not read the body.
pub fn is_for_strangers(request: &Signed) -> bool {
    match (request.method.as_str(), request.operation().unwrap_or_default()) {
        ("GET" | "HEAD", _) | ("POST", "delete") => true,
        ("PUT" | "DELETE", "") => !request.key.is_empty() && request.header(SOURCE).is_none(),
        _ => false,
    }
}

/// What a read of a bucket asks for, if that is more than a list, or a policy can allow it by itself.
fn read_setting(request: &Signed, operation: &str) -> &'static str {
    match operation {
        "location" => S3Action::GetBucketLocation.as_str(),
        "versioning" => S3Action::GetBucketVersioning.as_str(),
        "object-lock" => S3Action::GetBucketObjectLockConfiguration.as_str(),
        "" | "versions" if request.parameter("metadata") == Some("true") => LISTED_METADATA,
        _ => "",
    }
}

/// Which change of a bucket this is. A ticket for one change is good for no other: somebody who sets CORS rules does not want
/// the files to expire.
fn change<'o>(method: &str, operation: &'o str) -> &'o str {
    match (method, operation) {
        ("DELETE", "") => REMOVE,
        (_, "") => CREATE,
        (_, name) => name,
    }
}

/// Leaves out names that are too long for any bucket or file. Otherwise a ticket could become too long for a header.
fn fitting(mut places: Vec<v1::ScopePlace>) -> Vec<v1::ScopePlace> {
    places.retain(|place| place.bucket.len() <= MAX_BUCKET_NAME_BYTES && place.key.len() <= MAX_KEY_BYTES);
    places
}

/// What the request does with a setting about access. The outer None: S3 has no such operation.
fn setting(request: &Signed, operation: &str) -> Option<Option<S3Action>> {
    let table: &[Setting] = match (request.bucket.is_empty(), request.key.is_empty()) {
        (true, _) => &[],
        (false, true) => ACCESS_OF_BUCKETS,
        (false, false) => ACCESS_OF_OBJECTS,
    };
    let Some((_, called)) = table.iter().find(|(name, _)| *name == operation) else { return Some(None) };
    let [sees, puts, deletes] = *called;
    match request.method.as_str() {
        "GET" => sees.map(Some),
        "PUT" => puts.map(Some),
        "DELETE" => deletes.map(Some),
        _ => None,
    }
}

/// How long the gateway may need for the request. Only content can take hours.
pub fn life_ms(request: &Signed) -> u64 {
    let has_content = !request.key.is_empty() && ["GET", "PUT", "POST"].contains(&request.method.as_str());
    if has_content { TICKET_MS } else { SHORT_TICKET_MS }
}

fn place(bucket: &str, key: &str, actions: u32) -> v1::ScopePlace {
    v1::ScopePlace { bucket: bucket.to_owned(), key: key.to_owned(), actions, ..Default::default() }
}

fn on_bucket(method: &str, operation: &str) -> Option<u32> {
    Some(match (method, operation) {
        ("GET" | "HEAD", "") | ("GET", "location" | "uploads") => LIST,
        ("GET", "versions") => LIST | HISTORY,
        ("PUT", "") => MANAGE,
        // A bucket without files can still have deleted ones, which S3 does not show. They go first.
        ("DELETE", "") => MANAGE | LIST | DELETE | HISTORY,
        // The body names what is deleted, and perhaps old versions. Objects can be named by their ETag, size and time too,
        // which a list has.
        ("POST", "delete") => DELETE | LIST | HISTORY,
        ("GET", name) if OF_BUCKETS.contains(&name) => LIST,
        ("PUT" | "DELETE", name) if OF_BUCKETS.contains(&name) => MANAGE,
        _ => return None,
    })
}

fn on_object(method: &str, operation: &str) -> Option<u32> {
    Some(match (method, operation) {
        ("GET" | "HEAD", "") | ("POST", "select") => READ,
        ("PUT", "" | "uploadId") | ("POST", "uploads" | "uploadId" | "restore") => WRITE,
        // The list of parts, and the end of an upload.
        ("GET" | "DELETE", "uploadId") => Action::Write as u32,
        ("DELETE", "") => DELETE,
        ("GET", name) if OF_OBJECTS.contains(&name) => READ,
        ("PUT", "retention" | "legal-hold") => WRITE | HISTORY,
        ("PUT" | "DELETE", name) if OF_OBJECTS.contains(&name) => WRITE,
        _ => return None,
    })
}

/// Bucket and key of a decoded path. None: there is a key without a bucket, which would mean every bucket.
pub fn split(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('/')?;
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    (!bucket.is_empty() || path.is_empty()).then_some((bucket, key))
}

const LISTED_METADATA: &str = "metadata";

#[derive(Clone, Copy)]
enum S3Action {
    DeleteBucketPolicy,
    GetBucketAcl,
    GetBucketLocation,
    GetBucketObjectLockConfiguration,
    GetBucketOwnershipControls,
    GetBucketPolicy,
    GetBucketPolicyStatus,
    GetBucketPublicAccessBlock,
    GetBucketVersioning,
    GetObjectAcl,
    PutBucketAcl,
    PutBucketOwnershipControls,
    PutBucketPolicy,
    PutBucketPublicAccessBlock,
    PutObjectAcl,
}

impl S3Action {
    fn as_str(self) -> &'static str {
        match self {
            Self::DeleteBucketPolicy => "s3:DeleteBucketPolicy",
            Self::GetBucketAcl => "s3:GetBucketAcl",
            Self::GetBucketLocation => "s3:GetBucketLocation",
            Self::GetBucketObjectLockConfiguration => "s3:GetBucketObjectLockConfiguration",
            Self::GetBucketOwnershipControls => "s3:GetBucketOwnershipControls",
            Self::GetBucketPolicy => "s3:GetBucketPolicy",
            Self::GetBucketPolicyStatus => "s3:GetBucketPolicyStatus",
            Self::GetBucketPublicAccessBlock => "s3:GetBucketPublicAccessBlock",
            Self::GetBucketVersioning => "s3:GetBucketVersioning",
            Self::GetObjectAcl => "s3:GetObjectAcl",
            Self::PutBucketAcl => "s3:PutBucketAcl",
            Self::PutBucketOwnershipControls => "s3:PutBucketOwnershipControls",
            Self::PutBucketPolicy => "s3:PutBucketPolicy",
            Self::PutBucketPublicAccessBlock => "s3:PutBucketPublicAccessBlock",
            Self::PutObjectAcl => "s3:PutObjectAcl",
        }
    }
}
