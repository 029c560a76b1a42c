//! What S3 can set on buckets and objects, and we cannot. A read of it answers what is true, because many tools look before
//! they begin. A write is refused, unless it asks for what is so anyway.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{Method, StatusCode};

use super::address::Place;
use super::error::S3Error;
use super::request::Request;
use super::xml::{Element, Writer};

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
    "abac",
    "analytics",
    "intelligent-tiering",
    "inventory",
    "legal-hold",
    "lifecycle",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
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

/// Whether this name in a query asks for something that cannot be set or done here.
pub fn is_subresource(place: Place, name: &str) -> bool {
    // With this one MinIO's client listens for changes.
    let listens = name == "events" && place != Place::Object;
    listens || OTHERS.contains(&name) || SETTINGS.iter().any(|setting| setting.name == name)
}

/// What a request with this name in its query asks for.
///
/// # Errors
/// `NotImplemented` if it wants to change it, `InvalidArgument` if S3 has no such name either.
pub fn setting_of(method: &Method, place: Place, name: &str) -> Result<&'static Setting, S3Error> {
    let found = SETTINGS.iter().find(|setting| setting.place == place && setting.name == name);
    match found {
        Some(setting) if *method == Method::GET => Ok(setting),
        Some(setting) if *method == Method::DELETE && DELETABLE.contains(&name) => Ok(setting),
        None if !is_subresource(place, name) => {
            Err(S3Error::new("InvalidArgument", format!("this request cannot have {name:?} in its query")))
        }
        _ => Err(S3Error::new("NotImplemented", format!("{name} is not supported"))),
    }
}

/// GET: what is true of this bucket or object.
pub async fn get(request: &Request, setting: &Setting) -> Result<Response, S3Error> {
    must_exist(request).await?;
    let mut document = Writer::new();
    match setting.answer {
        Answer::Never(code) => {
            return Err(S3Error::new(code, format!("{} was never set here", setting.name)));
        }
        Answer::Document(root, content) => {
            document.open_answer(root);
            document.fixed(content);
            document.close(root);
        }
    }
    Ok(document.into_response())
}

/// DELETE. It was never set, so there is nothing to do.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    must_exist(request).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Refuses requests for a bucket or object that does not exist, or that the caller may not see.
async fn must_exist(request: &Request) -> Result<(), S3Error> {
    if request.address.place() == Place::Object {
        request.info().await?;
    } else {
        request.client().bucket(&request.address.bucket).await?;
    }
    Ok(())
}

/// PUT ?encryption. All content is encrypted with AES-256, and nothing else can be chosen.
pub async fn put_encryption(request: &Request, body: Body) -> Result<Response, S3Error> {
    let document = request.document(body).await?;
    let algorithm = |rule: &Element| {
        let default = rule.child("ApplyServerSideEncryptionByDefault")?;
        default.text_of("SSEAlgorithm").map(|text| text.trim() == "AES256")
    };
    if document.children.is_empty() || !document.all("Rule").all(|rule| algorithm(rule) == Some(true)) {
        return Err(S3Error::new(
            "NotImplemented",
            "all content is encrypted with AES256, and with nothing else",
        ));
    }
    drop(document);
    must_exist(request).await?;
    Ok(StatusCode::OK.into_response())
}
