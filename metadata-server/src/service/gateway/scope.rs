//! What a signed request asks for, by the rules of S3. Its ticket is good for that and for nothing else.
//!
//! All of this comes from the text that was signed, and nothing from the gateway. So a gateway that somebody has taken over
//! can do only what its callers ask for. What S3 does not have is refused, because nobody knows what its caller wants.

use dfs_proto::v1;
use dfs_types::Action;
use dfs_types::limits::{MAX_BUCKET_NAME_BYTES, MAX_FACTS_BYTES, MAX_KEY_BYTES, SHORT_TICKET_MS, TICKET_MS};
use dfs_types::percent::decode;
use metadata_core::authz::policies::{DELIMITER, REFERER};
use metadata_core::authz::{LISTED_METADATA, S3Action, is_looked_at};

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
    fn source(&self) -> Option<&str> {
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

/// What policies and access lists look at in the request. None: it is more than a ticket can take.
pub fn facts(request: &Signed, referer: &str) -> Option<v1::RequestFacts> {
    // A URL can have its headers in the query.
    let in_query = request.query.iter().filter(|(name, _)| is_header(name));
    let all = request.headers.iter().chain(in_query);
    let mut headers: Vec<_> = all
        .filter_map(|(name, value)| {
            let name = name.to_ascii_lowercase();
            // Otherwise any write could pass for a copy from a source that a policy allows.
            let value = match name.as_str() {
                SOURCE => request.source()?,
                DIRECTIVE => request.source().and(Some(value))?,
                _ => value,
            };
            is_looked_at(&name).then(|| v1::RequestHeader { name, value: value.to_owned() })
        })
        .collect();
    let referer =
        Some(&referer[..referer.floor_char_boundary(MAX_REFERER_BYTES)]).filter(|text| !text.is_empty());
    for (name, value) in [(REFERER, referer), (DELIMITER, request.parameter("delimiter"))] {
        headers
            .extend(value.map(|value| v1::RequestHeader { name: name.to_owned(), value: value.to_owned() }));
    }
    let bytes: usize = headers.iter().map(|header| header.name.len() + header.value.len()).sum();
    // The caller's address stands in the ticket.
    let facts = v1::RequestFacts { by_s3: true, headers, ..Default::default() };
    (bytes <= MAX_FACTS_BYTES).then_some(facts)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// `PUT /photos/a?tagging`, and perhaps a signed header.
    fn request(line: &str, header: Option<(&str, &str)>) -> Signed {
        let (method, target) = line.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = decode(path).unwrap();
        let (bucket, key) = split(&path).unwrap();
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        Signed {
            method: method.to_owned(),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: pairs.map(|pair| owned(pair.split_once('=').unwrap_or((pair, "")))).collect(),
            headers: header.map(owned).into_iter().collect(),
        }
    }

    /// Whether a ticket for this allows that. As `Viewer::covers` in metadata-core.
    fn covers(scope: &v1::Scope, bucket: &str, key: &str, action: Action) -> bool {
        scope.places.iter().any(|place| {
            (place.bucket.is_empty() || place.bucket == bucket)
                && (place.key.is_empty() || place.key == key)
                && place.actions & action as u32 != 0
        })
    }

    /// Each request beside what it needs, and the nearest thing that its ticket must not be good for.
    #[test]
    fn a_ticket_is_good_for_what_was_signed_and_not_for_its_neighbour() {
        use dfs_types::Action::{Delete, History, List, Manage, Read, Write};
        type Place<'p> = (&'p str, &'p str, Action);
        let rows: &[(&str, Place<'_>, Place<'_>)] = &[
            ("GET /", ("photos", NO_KEY, List), ("photos", "", List)),
            ("HEAD /photos", ("photos", "", List), ("other", "", List)),
            ("GET /photos/?list-type=2&prefix=a%2F", ("photos", "", List), ("photos", "a/b", Read)),
            ("GET /photos?x-source=backup", ("photos", "", List), ("photos", "a", Read)),
            ("GET /photos?location", ("photos", "", List), ("photos", "", Manage)),
            ("GET /photos?versions", ("photos", "", History), ("photos", "a", Delete)),
            ("GET /photos?uploads", ("photos", "", List), ("photos", "a", Write)),
            ("GET /photos?cors", ("photos", "", List), ("photos", "", Manage)),
            ("PUT /photos", ("photos", "", Manage), ("photos", "a", Write)),
            ("PUT /photos/", ("photos", "", Manage), ("other", "", Manage)),
            ("PUT /photos?cors", ("photos", "", Manage), ("photos", "a", Read)),
            ("DELETE /photos", ("photos", "", Manage), ("photos", "a", Write)),
            ("DELETE /photos?cors", ("photos", "", Manage), ("photos", "a", Delete)),
            ("POST /photos?delete", ("photos", "a", Delete), ("photos", "a", Write)),
            ("POST /photos?delete", ("photos", "a", History), ("photos", "", Manage)),
            ("POST /photos?delete", ("photos", "", List), ("photos", "a", Read)),
            ("GET /photos/a", ("photos", "a", Read), ("photos", "b", Read)),
            ("GET /photos/a?v=4", ("photos", "a", Read), ("photos", "a", Write)),
            ("GET /photos/a", ("photos", "a", History), ("photos", "a", Write)),
            ("HEAD /photos/a/", ("photos", "a/", Read), ("photos", "a", Read)),
            (
                "GET /photos/a?versionId=7&response-expires=0",
                ("photos", "a", History),
                ("photos", "a", Delete),
            ),
            ("GET /photos//a%2Bb", ("photos", "/a+b", Read), ("photos", "a+b", Read)),
            ("GET /photos/a?tagging", ("photos", "a", Read), ("photos", "a", Write)),
            ("PUT /photos/a", ("photos", "a", Write), ("photos", "a", Delete)),
            ("PUT /photos/a", ("photos", "a", Read), ("photos", "a", History)),
            ("PUT /photos/a?tagging", ("photos", "a", Write), ("photos", "b", Write)),
            ("PUT /photos/a?tagging", ("photos", "a", Read), ("photos", "a", History)),
            ("DELETE /photos/a?tagging&versionId=7", ("photos", "a", History), ("photos", "a", Delete)),
            ("PUT /photos/a?partNumber=1&uploadId=7", ("photos", "a", Write), ("photos", "b", Write)),
            ("POST /photos/a?uploads", ("photos", "a", Write), ("photos", "", Manage)),
            ("POST /photos/a?uploadId=7", ("photos", "a", Write), ("photos", "a", Delete)),
            ("GET /photos/a?uploadId=7", ("photos", "a", Write), ("photos", "a", Read)),
            ("DELETE /photos/a?uploadId=7", ("photos", "a", Write), ("photos", "a", Delete)),
            ("DELETE /photos/a", ("photos", "a", Delete), ("photos", "b", Delete)),
            ("DELETE /photos/a", ("photos", "a", Delete), ("photos", "a", History)),
            ("DELETE /photos/a?versionId=7", ("photos", "a", History), ("photos", "a", Read)),
        ];
        for (line, needed, near) in rows {
            let scope = scope(&request(line, None)).unwrap_or_else(|| panic!("{line} is not known"));
            assert!(covers(&scope, needed.0, needed.1, needed.2), "{line} needs {needed:?}");
            assert!(!covers(&scope, near.0, near.1, near.2), "{line} must not have {near:?}");
        }
    }

    #[test]
    fn a_ticket_for_a_setting_is_good_for_it_alone() {
        for (line, setting) in [
            ("GET /photos?acl", "s3:GetBucketAcl"),
            ("PUT /photos?policy", "s3:PutBucketPolicy"),
            ("DELETE /photos?policy", "s3:DeleteBucketPolicy"),
            ("DELETE /photos?publicAccessBlock", "s3:PutBucketPublicAccessBlock"),
            ("PUT /photos/a?acl", "s3:PutObjectAcl"),
        ] {
            let places = scope(&request(line, None)).unwrap().places;
            assert_eq!(
                (places.len(), places[0].actions, places[0].setting.as_str()),
                (1, 0, setting),
                "{line}"
            );
        }
        for line in ["PUT /photos?policyStatus", "DELETE /photos/a?acl", "HEAD /photos?acl", "GET /?acl"] {
            assert_eq!(scope(&request(line, None)), None, "{line}");
        }
        for (line, change) in [
            ("PUT /photos", "create"),
            ("DELETE /photos", "delete"),
            ("PUT /photos?lifecycle", "lifecycle"),
            ("DELETE /photos?cors", "cors"),
            ("GET /photos?cors", ""),
            ("PUT /photos/a?tagging", ""),
        ] {
            assert_eq!(scope(&request(line, None)).unwrap().places[0].setting, change, "{line}");
        }
    }

    #[test]
    fn what_policies_look_at_is_kept() {
        let shown = |line: &str, header| {
            let facts = facts(&request(line, header), "")?;
            Some(facts.headers.iter().map(|one| format!("{}={}", one.name, one.value)).collect::<Vec<_>>())
        };
        assert_eq!(shown("PUT /photos/a", Some(("x-amz-acl", "private"))).unwrap(), ["x-amz-acl=private"]);
        assert_eq!(shown("PUT /photos/a?x-amz-acl=private", None).unwrap(), ["x-amz-acl=private"]);
        assert!(shown("PUT /photos/a?X-Amz-Date=7", Some(("x-amz-meta-a", "b"))).unwrap().is_empty());
        let source = Some((SOURCE, "open/b?x=.jpg"));
        assert_eq!(shown("PUT /photos/a", source).unwrap(), ["x-amz-copy-source=open/b"]);
        assert!(shown("POST /photos/a?uploads", source).unwrap().is_empty());
        assert!(shown("PUT /photos/a", Some((DIRECTIVE, "COPY"))).unwrap().is_empty());
        let long = "id=7,".repeat(MAX_FACTS_BYTES / 5);
        assert_eq!(shown("PUT /photos/a", Some(("x-amz-grant-read", &long))), None);
    }

    #[test]
    fn a_ticket_lifts_locks_only_if_that_was_signed() {
        let lifts = |line, header| {
            let scope = scope(&request(line, header)).unwrap();
            scope.places.iter().any(|place| place.lifts_locks)
        };
        for line in ["DELETE /photos/a?versionId=7", "PUT /photos/a?retention", "POST /photos?delete"] {
            assert!(lifts(line, Some((BYPASS, "True"))), "{line}");
            assert!(!lifts(line, None) && !lifts(line, Some((BYPASS, "false"))), "{line}");
        }
        assert!(lifts("PUT /photos/a?legal-hold", None));
        assert!(!lifts("GET /photos/a?legal-hold", None));
    }

    #[test]
    fn a_ticket_begins_locks_only_if_that_was_signed() {
        let begins = |line, header| {
            let scope = scope(&request(line, header)).unwrap();
            scope.places.iter().any(|place| place.begins_locks)
        };
        for line in ["PUT /photos/a", "POST /photos/a?uploads"] {
            assert!(begins(line, Some(("x-amz-object-lock-legal-hold", "ON"))), "{line}");
            assert!(!begins(line, None), "{line}");
        }
        assert!(begins("PUT /photos", Some(("x-amz-bucket-object-lock-enabled", "true"))));
        for line in [
            "PUT /photos/a?X-Amz-Object-Lock-Mode=COMPLIANCE",
            "PUT /photos?object-lock",
            "PUT /photos/a?legal-hold",
            "PUT /photos/a?retention",
        ] {
            assert!(begins(line, None), "{line}");
        }
        assert!(!begins("GET /photos/a?retention", None) && !begins("PUT /photos", None));
    }

    #[test]
    fn only_content_may_take_hours() {
        for line in ["GET /photos/a", "PUT /photos/a", "PUT /photos/a?partNumber=1&uploadId=7"] {
            assert_eq!(life_ms(&request(line, None)), TICKET_MS, "{line}");
        }
        for line in ["GET /", "GET /photos", "DELETE /photos", "POST /photos?delete", "DELETE /photos/a"] {
            assert_eq!(life_ms(&request(line, None)), SHORT_TICKET_MS, "{line}");
        }
    }

    #[test]
    fn a_copy_reads_its_source_and_no_more() {
        let source = |text| Some(("x-amz-copy-source", text));
        for text in ["/other/b%20c?versionId=7", "other/b+c", "%2Fother%2Fb%20c"] {
            let scope = scope(&request("PUT /photos/a", source(text))).unwrap();
            assert!(
                covers(&scope, "photos", "a", Action::Write) && covers(&scope, "other", "b c", Action::Read)
            );
            assert!(covers(&scope, "other", "b c", Action::History), "an older version");
            assert!(
                !covers(&scope, "other", "b", Action::Read) && !covers(&scope, "other", "b c", Action::Write)
            );
        }
        // Without a key it would be every key.
        for bad in ["other", "/other/", "//b", "", "%zz/b"] {
            assert_eq!(scope(&request("PUT /photos/a", source(bad))), None, "{bad}");
        }
        // Nobody copies here.
        let read = scope(&request("GET /photos/a", source("other/b"))).unwrap();
        assert!(!covers(&read, "other", "b", Action::Read));
        let condition = scope(&request("DELETE /photos/a", Some(("if-match", "\"7\"")))).unwrap();
        assert!(covers(&condition, "photos", "a", Action::Read));
    }

    /// Everybody could send long documents for settings that they may not change.
    #[test]
    fn strangers_get_tickets_only_for_objects() {
        for line in
            ["GET /photos", "HEAD /photos/a", "PUT /photos/a", "DELETE /photos/a", "POST /photos?delete"]
        {
            assert!(is_for_strangers(&request(line, None)), "{line}");
        }
        for line in ["PUT /photos", "PUT /photos?policy", "PUT /photos/a?tagging", "POST /photos/a?uploads"] {
            assert!(!is_for_strangers(&request(line, None)), "{line}");
        }
        assert!(!is_for_strangers(&request("PUT /photos/a", Some(("x-amz-copy-source", "photos/b")))));
    }

    #[test]
    fn what_s3_does_not_have_gets_no_ticket() {
        for line in [
            "POST /",
            "GET /?uploads",
            "PATCH /photos/a",
            "get /photos/a",
            "POST /photos",
            "POST /photos/a",
            "PUT /photos/a?unknown",
            "PUT /photos/a?tagging&acl",
            "PUT /photos/a?partNumber=1",
            "GET /photos/a?uploadId=7&response-expires=0",
            "GET /photos/a?lifecycle",
            "PUT /photos?versions",
            "DELETE /photos/a?uploads",
            "PUT /photos/a?X-Amz-Copy-Source=other%2Fb",
        ] {
            assert_eq!(scope(&request(line, None)), None, "{line}");
        }
        assert_eq!((split("//a"), split("photos")), (None, None), "a key without a bucket");
        let long = scope(&request(&format!("GET /photos/{}", "a".repeat(2000)), None)).unwrap();
        assert!(long.places.is_empty(), "there is no such key, and it must not become every key");
    }
}
