//! The table beside the two classifiers that it replaces, and the router of the gateway of 0d2b0de1.

mod old_route;
mod old_scope;
mod released_route;

use dfs_proto::v1;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use s3_protocol::route::classify;
use s3_protocol::{Operation, S3Request, Target, scope};

const METHODS: &[&str] = &["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH"];
const PATHS: &[(&str, &str)] = &[("", ""), ("photos", ""), ("photos", "a")];
#[rustfmt::skip]
const SUBRESOURCES: &[&str] = &[
    "abac", "accelerate", "acl", "analytics", "attributes", "cors", "delete", "encryption", "events", "intelligent-tiering",
    "inventory", "legal-hold", "lifecycle", "list-type", "location", "logging", "metadataConfiguration",
    "metadataInventoryTable", "metadataJournalTable", "metadataTable", "metrics", "notification", "object-lock",
    "ownershipControls", "policy", "policyStatus", "publicAccessBlock", "renameObject", "replication", "requestPayment",
    "restore", "retention", "select", "session", "tagging", "torrent", "uploadId", "uploads", "versioning", "versions", "website",
];
#[rustfmt::skip]
const PARAMETERS: &[&str] = &[
    "bucket-region", "continuation-token", "delimiter", "encoding-type", "fetch-owner", "id", "key-marker", "marker",
    "max-buckets", "max-keys", "max-parts", "max-uploads", "metadata", "part-number-marker", "partNumber", "prefix",
    "select-type", "start-after", "upload-id-marker", "version-id-marker", "versionId", "response-expires", "response-other",
    "x-id", "X-Own", "X-Amz-Date", "X-Amz-a b", "x-amz-acl", "x-amz-copy-source", "X-Amz-Copy-Source", "X-Amz-Object-Lock-Mode",
    "Content-Type", "AWSAccessKeyId", "Expires", "Signature", "bucket", "etag", "v", "",
];
const HEADERS: &[(&str, &str)] = &[
    ("x-amz-copy-source", "/other/b+c?versionId=7"),
    ("x-amz-copy-source", "other"),
    ("x-amz-bypass-governance-retention", "True"),
    ("x-amz-object-lock-mode", "COMPLIANCE"),
    ("if-match", "7"),
];
#[rustfmt::skip]
const SIGNED_BY_V2: &[&str] = &[
    "accelerate", "acl", "analytics", "cors", "delete", "inventory", "lifecycle", "location", "logging", "metrics",
    "notification", "object-lock", "partNumber", "policy", "replication", "requestPayment", "restore", "select", "select-type",
    "tagging", "torrent", "uploadId", "uploads", "versionId", "versioning", "versions", "website", "response-expires",
    "response-other",
];

/// What the old router calls it.
fn old_name(operation: Operation) -> &'static str {
    let is_fixed =
        ["accelerate", "encryption", "logging", "notification", "replication", "requestPayment", "website"]
            .contains(&operation.subresource());
    match operation.name() {
        "HeadObject" => "GetObject",
        "GetBucketAcl" | "GetObjectAcl" => "GetAcl",
        "PutBucketAcl" | "PutObjectAcl" => "PutAcl",
        name if is_fixed && name.starts_with("Get") => "GetSetting",
        name if is_fixed && name.starts_with("Delete") => "DeleteSetting",
        name => name,
    }
}

/// Says whether a gateway serves the request.
fn compare(request: &S3Request) -> bool {
    let (target, method) = (Target::of(&request.bucket, &request.key), request.method.parse().unwrap());
    let names: Vec<_> = request.query.iter().map(|(name, _)| name.as_str()).collect();
    let source = "x-amz-copy-source";
    let copies =
        request.header(source).is_some() || names.iter().any(|name| name.eq_ignore_ascii_case(source));
    let old = old_route::operation(&method, target, &request.query, copies).map(old_route::Operation::name);
    let new = classify(&request.method, target, &names, copies).map(old_name);
    let subresources = names.iter().filter(|name| SUBRESOURCES.contains(name)).count();
    match (&old, &new) {
        (Ok("DeleteSetting"), Err(_)) if names.contains(&"versionId") => {}
        (Err(_), Err(_)) if subresources > 1 => {}
        _ => assert_eq!(old.map_err(|error| error.0), new.map_err(|error| error.code), "{request:?}"),
    }
    let is_served = old.is_ok() || released_route::operation(&method, target, &request.query, copies).is_ok();
    compare_tickets(request, is_served);
    let mut v2 = request.clone();
    v2.headers.extend(request.query.iter().filter(|(name, _)| name.starts_with("x-amz-")).cloned());
    v2.headers.retain(|(name, _)| name.starts_with("x-amz-"));
    v2.query.retain(|(name, _)| SIGNED_BY_V2.contains(&name.as_str()));
    compare_tickets(&v2, is_served);
    is_served
}

/// What a gateway serves gets the same ticket. Everything else gets the same or none.
fn compare_tickets(request: &S3Request, is_served: bool) {
    let S3Request { method, bucket, key, query, headers } = request.clone();
    let signed = old_scope::Signed { method, bucket, key, query, headers };
    let (mut old, new): (Option<v1::Scope>, _) = (old_scope::scope(&signed), scope::scope(request));
    if new.is_none() && !is_served {
        return;
    }
    // A bucket has no versions, so a version id beside its ACL or policy opens none.
    if let Some(place) = old.as_mut().map(|scope| &mut scope.places[0])
        && place.key.is_empty()
        && place.actions == dfs_types::Action::History as u32
    {
        place.actions = 0;
    }
    assert_eq!(old, new, "{request:?}");
    if new.is_some() {
        assert_eq!(old_scope::is_for_strangers(&signed), scope::allows_anonymous(request), "{request:?}");
        assert_eq!(old_scope::life_ms(&signed), scope::life_ms(request), "{request:?}");
        assert_eq!(signed.source(), request.copy_source(), "{request:?}");
    }
}

fn request(method: &str, path: (&str, &str), names: &[&str], headers: &[(&str, &str)]) -> S3Request {
    S3Request {
        method: method.to_owned(),
        bucket: path.0.to_owned(),
        key: path.1.to_owned(),
        query: names.iter().map(|name| ((*name).to_owned(), "true".to_owned())).collect(),
        headers: headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
    }
}

#[test]
fn all_queries_of_up_to_two_names_agree() {
    let names = [SUBRESOURCES, PARAMETERS].concat();
    let mut queries = vec![vec![]];
    queries.extend(names.iter().map(|name| vec![*name]));
    queries.extend(names.iter().flat_map(|first| names.iter().map(|second| vec![*first, *second])));
    let mut served = 0;
    for method in METHODS {
        for path in PATHS {
            for query in &queries {
                served += usize::from(compare(&request(method, *path, query, &[])));
                if query.len() < 2 || query[0] == "uploadId" || query[0] == "versionId" {
                    for header in HEADERS {
                        compare(&request(method, *path, query, &[*header]));
                    }
                }
            }
        }
    }
    assert!(served > 5000, "{served}");
}

proptest! {
    #![proptest_config(Config { cases: 50_000, rng_seed: RngSeed::Fixed(24), failure_persistence: None, ..Config::default() })]

    #[test]
    fn longer_requests_agree(
        method in prop::sample::select(METHODS),
        path in prop::sample::select(PATHS),
        names in (
            prop::collection::vec(prop::sample::select(SUBRESOURCES), 0..3),
            prop::collection::vec(prop::sample::select(PARAMETERS), 0..4),
        ).prop_flat_map(|(first, second)| Just([first, second].concat()).prop_shuffle()),
        headers in prop::collection::vec(prop::sample::select(HEADERS), 0..4),
    ) {
        compare(&request(method, path, &names, &headers));
    }
}
