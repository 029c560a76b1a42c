//! What the ticket of a signed request allows: what its row in the table says, and what its headers and parameters add.
//!
//! All of this comes from the text that was signed, and nothing from the gateway. So a gateway that somebody has taken over
//! can do only what its callers ask for.

use dfs_proto::v1;
use dfs_types::limits::{MAX_BUCKET_NAME_BYTES, MAX_KEY_BYTES, SHORT_TICKET_MS, TICKET_MS};
use dfs_types::percent::decode;

use crate::operation::{COPY_SOURCE, HISTORY, READ, VERSION_ID};
use crate::route::is_read;
use crate::{Operation, S3Request};

/// The setting in a ticket for a list with MinIO's `metadata=true`, and for listening, whose events have metadata too.
pub const LISTED_METADATA: &str = "metadata";
/// The header with which a request lifts a lock, as far as its caller may.
const BYPASS: &str = "x-amz-bypass-governance-retention";
/// A part of the names of all headers that lock a new object, or the new objects of a bucket.
const LOCK: &str = "object-lock";
/// No file can have this key, and an empty one would mean all files.
const NO_KEY: &str = "\0";

/// What the request may do. None: it is no operation, and nobody knows what its caller wants.
pub fn scope(request: &S3Request) -> Option<v1::Scope> {
    let operation = request.operation()?;
    let row = operation.row();
    let given = |name: &str| request.parameter(name).filter(|_| row.parameters.contains(&name));
    // The list of buckets says nothing about what is in them.
    let key = if request.bucket.is_empty() { NO_KEY } else { request.key.as_str() };
    let mut first = place(&request.bucket, key, row.actions);
    let has_metadata = given("metadata") == Some("true") || operation == Operation::ListenBucketNotification;
    first.setting = if has_metadata { LISTED_METADATA } else { row.setting }.to_owned();
    if given(VERSION_ID).is_some() {
        first.actions |= HISTORY;
    }
    if operation == Operation::DeleteObject
        && request.headers.iter().any(|(name, _)| name.contains("if-match"))
    {
        // What is there now can be a delete marker.
        first.actions |= READ;
    }
    // A ticket for an ACL or a policy is good for nothing else.
    if row.actions != 0 {
        // Whether a legal hold begins or ends is in the body.
        let holds = operation == Operation::PutObjectLegalHold;
        first.lifts_locks =
            holds || request.header(BYPASS).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let mut names = request.headers.iter().chain(&request.query).map(|(name, _)| name.as_bytes());
        let is_of_lock =
            |name: &[u8]| name.windows(LOCK.len()).any(|part| part.eq_ignore_ascii_case(LOCK.as_bytes()));
        first.begins_locks = holds || operation == Operation::PutObjectRetention || names.any(is_of_lock);
    }
    let mut places = vec![first];
    if let Some(source) = request.copy_source() {
        let (bucket, key) = copied_object(source)?;
        places.push(place(&bucket, &key, READ));
    }
    // No bucket or file has a longer name, and the ticket could become too long for a header.
    places.retain(|place| place.bucket.len() <= MAX_BUCKET_NAME_BYTES && place.key.len() <= MAX_KEY_BYTES);
    Some(v1::Scope { places })
}

/// Bucket and key in `x-amz-copy-source` before its query: `bucket/key` or `/bucket/key`, encoded. As in S3, a plus sign
/// stands for a space: s5cmd writes it so.
pub fn copied_object(source: &str) -> Option<(String, String)> {
    let path = decode(&source.replace('+', " "))?;
    let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
    (!bucket.is_empty() && !key.is_empty()).then(|| (bucket.to_owned(), key.to_owned()))
}

/// Whether anonymous callers can ever do this in any bucket. If not, the gateway need not read the body.
pub fn allows_anonymous(request: &S3Request) -> bool {
    use Operation::*;
    match request.operation() {
        Some(
            DeleteObjects
            | CreateMultipartUpload
            | UploadPart
            | CompleteMultipartUpload
            | AbortMultipartUpload,
        ) => true,
        Some(PutObject | DeleteObject) => request.header(COPY_SOURCE).is_none(),
        _ => is_read(&request.method),
    }
}

/// How long the gateway may need for the request. Only content and listening can take hours.
pub fn life_ms(request: &S3Request) -> u64 {
    let has_content = !request.key.is_empty() && ["GET", "PUT", "POST"].contains(&request.method.as_str());
    let listens =
        || request.key.is_empty() && request.operation() == Some(Operation::ListenBucketNotification);
    if has_content || listens() { TICKET_MS } else { SHORT_TICKET_MS }
}

fn place(bucket: &str, key: &str, actions: u32) -> v1::ScopePlace {
    v1::ScopePlace { bucket: bucket.to_owned(), key: key.to_owned(), actions, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use dfs_types::Action;

    use super::*;
    use crate::request::tests::request;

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
    fn anonymous_callers_get_tickets_only_for_objects() {
        for line in [
            "GET /photos",
            "HEAD /photos/a",
            "PUT /photos/a",
            "DELETE /photos/a",
            "POST /photos?delete",
            "POST /photos/a?uploads",
        ] {
            assert!(allows_anonymous(&request(line, None)), "{line}");
        }
        for line in ["PUT /photos", "PUT /photos?policy", "PUT /photos/a?tagging"] {
            assert!(!allows_anonymous(&request(line, None)), "{line}");
        }
        assert!(!allows_anonymous(&request("PUT /photos/a", Some(("x-amz-copy-source", "photos/b")))));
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
            "GET /photos/a?acl&acl",
            "PUT /photos/a?Expires=7",
            "PUT /photos?replication",
            "PUT /photos?versions",
            "DELETE /photos/a?uploads",
            "PUT /photos/a?X-Amz-Copy-Source=other%2Fb",
        ] {
            assert_eq!(scope(&request(line, None)), None, "{line}");
        }
        let long = scope(&request(&format!("GET /photos/{}", "a".repeat(2000)), None)).unwrap();
        assert!(long.places.is_empty(), "there is no such key, and it must not become every key");
    }
}
