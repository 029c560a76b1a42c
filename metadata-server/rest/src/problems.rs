//! Which errors each kind of route can answer, for the OpenAPI document. They are listed by error code, and the HTTP
//! statuses follow from the codes.

use std::collections::BTreeMap;

use dfs_types::ErrorCode;
use serde::Serialize;
use utoipa::openapi::{ContentBuilder, Ref, RefOr, Response, ResponseBuilder};
use utoipa::{IntoResponses, ToSchema};

/// The media type of every error.
pub const MEDIA_TYPE: &str = "application/problem+json";

/// An error (RFC 9457).
#[derive(Serialize, ToSchema)]
#[allow(dead_code)] // only its schema is used; `Problem::document` writes it
pub struct ProblemDocument {
    /// A path on this server: what the code means and what to do.
    #[schema(example = "/docs/errors/not_found")]
    r#type: String,
    /// The code in words.
    title: String,
    #[schema(minimum = 400, maximum = 599)]
    status: u16,
    /// What happened, for a person.
    detail: String,
    /// For programs: see the list of codes.
    #[schema(example = "not_found")]
    code: String,
    /// The code, or a more exact word if the code has several causes.
    reason: String,
    /// With `steps`: `detail` without the words of the remedy.
    summary: Option<String>,
    /// The remedy as data.
    steps: Option<Vec<admin_json::RemedyStep>>,
    /// As in the header `x-request-id`, and in the logs of every server the request went through.
    request_id: Option<String>,
    /// The request id as a URI.
    instance: Option<String>,
    /// With `chunks_missing`: what to do with which chunk.
    chunks: Option<Vec<ChunkNeed>>,
}

/// A chunk that a commit could not count.
#[derive(Serialize, ToSchema)]
#[allow(dead_code)]
pub struct ChunkNeed {
    index: u32,
    /// `send`: its bytes again, under a new plan; `touch`: the same put again.
    #[schema(pattern = "^(send|touch)$")]
    need: String,
}

/// What any route with a credential may answer.
const ALWAYS: &[ErrorCode] = &[
    ErrorCode::InvalidArgument,
    ErrorCode::Unauthenticated,
    ErrorCode::PermissionDenied,
    ErrorCode::Overloaded,
    ErrorCode::Internal,
    ErrorCode::Io,
    ErrorCode::Integrity,
    ErrorCode::Inconsistent,
    ErrorCode::Unavailable,
    ErrorCode::Timeout,
];

/// And any that changes something.
const CHANGES: &[ErrorCode] =
    &[ErrorCode::UnknownOutcome, ErrorCode::RequestTooOld, ErrorCode::NoSpace, ErrorCode::LimitExceeded];

/// Refusals of HTTP's own, all with the code `invalid_argument` or `limit_exceeded`.
const OF_HTTP: &[(&str, &str)] = &[
    ("406", "`accept` takes nothing that this route answers."),
    ("414", "The URL is too long."),
    ("431", "The headers are too long."),
];

fn answer(description: String) -> RefOr<Response> {
    let content = ContentBuilder::new().schema(Some(Ref::from_schema_name("ProblemDocument"))).build();
    RefOr::T(ResponseBuilder::new().description(description).content(MEDIA_TYPE, content).build())
}

fn problems(lists: &[&[ErrorCode]], body: bool) -> BTreeMap<String, RefOr<Response>> {
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for code in ErrorCode::ALL.iter().filter(|code| lists.iter().any(|list| list.contains(code))) {
        let text = format!("`{code}`: {}", code.meaning());
        texts.entry(code.http_status().to_string()).or_default().push(text);
    }
    for (status, text) in OF_HTTP {
        texts.entry((*status).to_owned()).or_default().push((*text).to_owned());
    }
    if body {
        let entry = texts.entry("413".to_owned()).or_default();
        entry.push("The body is too long.".to_owned());
        texts.entry("415".to_owned()).or_default().push("The body is not JSON, or is compressed.".to_owned());
    }
    texts.into_iter().map(|(status, texts)| (status, answer(texts.join(" ")))).collect()
}

macro_rules! sets {
    ($($(#[$doc:meta])* $name:ident: $body:literal, $base:expr, [$($code:ident),*];)*) => {$(
        $(#[$doc])*
        pub struct $name;

        impl IntoResponses for $name {
            fn responses() -> BTreeMap<String, RefOr<Response>> {
                problems(&[ALWAYS, $base, &[$(ErrorCode::$code),*]], $body)
            }
        }
    )*};
}

sets! {
    /// Looks at what is always there.
    OfLook: false, &[], [];
    /// Looks at a bucket.
    OfBucketLook: false, &[], [InvalidName, BucketNotFound];
    OfChanges: false, &[], [InvalidName, BucketNotFound, FailedPrecondition, CursorExpired];
    /// Looks at a file.
    OfFileLook: false, &[], [InvalidName, NotFound, BucketNotFound, VersionMismatch];
    OfNodeLook: false, &[], [NodeNotFound];
    OfWorkerLook: false, &[], [NotFound, NodeNotFound, Unimplemented];
    OfWorkerChange: true, CHANGES, [InvalidName, NotFound, NodeNotFound, FailedPrecondition, Unimplemented];
    OfChunkLook: false, &[], [InvalidName, ChunkNotFound, NotFound, BucketNotFound];
    OfUploadLook: false, &[], [UploadNotFound];
    OfUploadAbort: false, CHANGES, [UploadNotFound];
    OfBucketCreate: true, CHANGES, [InvalidName, AlreadyExists, QuotaExceeded];
    OfBucketChange: true, CHANGES, [InvalidName, BucketNotFound, PrincipalNotFound, FailedPrecondition, QuotaExceeded];
    OfBucketDelete: false, CHANGES, [InvalidName, BucketNotFound, BucketNotEmpty];
    OfBucketShare: true, CHANGES, [InvalidName, BucketNotFound, PrincipalNotFound, FailedPrecondition, Unimplemented];
    OfQuota: true, CHANGES, [InvalidName, BucketNotFound, PrincipalNotFound, FailedPrecondition];
    OfUserLook: false, &[], [InvalidName, PrincipalNotFound];
    OfUserCreate: true, CHANGES, [InvalidName, AlreadyExists, FailedPrecondition];
    OfUserChange: true, CHANGES, [InvalidName, PrincipalNotFound, FailedPrecondition];
    OfUserRemove: false, CHANGES, [InvalidName, PrincipalNotFound, FailedPrecondition];
    OfKeyLook: false, &[], [PrincipalNotFound];
    OfKeyCreate: true, CHANGES, [InvalidName, PrincipalNotFound, BucketNotFound, AlreadyExists, NotFound, FailedPrecondition];
    OfS3KeyCreate: true, CHANGES, [InvalidName, PrincipalNotFound, BucketNotFound, AlreadyExists, NotFound, FailedPrecondition,
        Unimplemented];
    OfPolicyLook: false, &[], [InvalidName, NotFound, FailedPrecondition, Unimplemented];
    OfPolicyChange: true, CHANGES, [InvalidName, NotFound, PrincipalNotFound, FailedPrecondition, Unimplemented];
    OfPolicyRemove: false, CHANGES, [InvalidName, NotFound, FailedPrecondition, Unimplemented];
    OfKeyRevoke: false, CHANGES, [NotFound, FailedPrecondition];
    OfLinkCreate: true, CHANGES, [InvalidName, BucketNotFound, NotFound, AlreadyExists, FailedPrecondition, QuotaExceeded];
    OfUploadLinkCreate: true, CHANGES, [InvalidName, BucketNotFound, NotFound, AlreadyExists, FailedPrecondition, QuotaExceeded,
        Unimplemented];
    OfGrantLook: false, &[], [InvalidName, BucketNotFound, NotFound, Unimplemented];
    OfInvite: true, CHANGES, [InvalidName, PrincipalNotFound, NotFound, AlreadyExists, FailedPrecondition, QuotaExceeded, Unimplemented];
    OfLinkRemove: false, CHANGES, [NotFound, FailedPrecondition];
    /// For callers without a credential.
    OfLogin: true, CHANGES, [FailedPrecondition];
    OfLogout: true, CHANGES, [FailedPrecondition];
    OfFileCreate: true, CHANGES, [InvalidName, BucketNotFound, NotFound, VersionMismatch, FailedPrecondition, NotEnoughNodes,
        QuotaExceeded];
    OfFileDelete: false, CHANGES, [NotFound, BucketNotFound, VersionMismatch, FailedPrecondition, QuotaExceeded];
    OfFileRename: true, CHANGES, [InvalidName, NotFound, BucketNotFound, VersionMismatch, AlreadyExists, FailedPrecondition,
        QuotaExceeded];
    OfFolderRename: true, CHANGES, [InvalidName, NotFound, BucketNotFound, AlreadyExists, FailedPrecondition, QuotaExceeded,
        Unimplemented];
    OfUploadBegin: true, CHANGES, [InvalidName, BucketNotFound, UploadNotFound, NotEnoughNodes, FailedPrecondition, QuotaExceeded];
    OfUploadCommit: true, CHANGES, [InvalidName, BucketNotFound, NotFound, UploadNotFound, VersionMismatch, ChunksMissing, ReceiptRefused,
        ManifestMismatch, NodeConflict, FailedPrecondition, QuotaExceeded];
    OfLocationPut: true, CHANGES, [ChunkNotFound, NotFound, BucketNotFound, NodeNotFound, NodeConflict, ReceiptRefused, FailedPrecondition];
}
