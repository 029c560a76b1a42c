//! Single objects: put, read, look at, delete.

use std::borrow::Cow;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{DeleteRequest, EntityTag, FileInfo};
use dfs_client::{Client, ErrorCode, FileRef, PutOptions, Writer};
use dfs_types::NULL_VERSION;
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_PARTS};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, RANGE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::error::S3Error;
use super::request::{Request, claims, info};
use super::{customer_key, kept_parts, lifecycle, locks, own_headers, tagging, versions};
use crate::content::checksums::OfObject;
use crate::content::store::{self, Claims, Stored};
use crate::content::{conditions, ranges, read};
use crate::fault::Fault;
use crate::signed::{self, Incoming};
use crate::{dates, etag};

const ENCRYPTION: HeaderName = HeaderName::from_static("x-amz-server-side-encryption");

/// Names in a query that change headers of the answer.
const OVERRIDES: &[(&str, &str)] = &[
    ("response-cache-control", "cache-control"),
    ("response-content-disposition", "content-disposition"),
    ("response-content-encoding", "content-encoding"),
    ("response-content-language", "content-language"),
    ("response-content-type", "content-type"),
    ("response-expires", "expires"),
];

/// The version that a write may replace, from `if-match` and `if-none-match`.
///
/// # Errors
/// `PreconditionFailed`, and `NoSuchKey` if there is nothing that could match.
pub async fn condition(client: &Client, path: &str, given: &HeaderMap) -> Result<Option<u64>, S3Error> {
    match conditions::for_write(client, path, given).await {
        Err(Fault::Cluster(error))
            if error.code == ErrorCode::VersionMismatch && given.contains_key("if-match") =>
        {
            info(client, path, false).await?;
            Err(error.into())
        }
        other => Ok(other?),
    }
}

/// The answer to a request that has brought content.
pub fn stored(tag: &EntityTag, checksum: Option<&OfObject>) -> Response {
    let mut answer = StatusCode::OK.into_response();
    encrypted(answer.headers_mut());
    if let Ok(value) = HeaderValue::try_from(etag::quoted(tag)) {
        answer.headers_mut().insert(ETAG, value);
    }
    if let Some(checksum) = checksum {
        checksum.show(answer.headers_mut());
    }
    answer
}

/// All content is encrypted, and some programs want to read that.
pub fn encrypted(answer: &mut HeaderMap) {
    answer.insert(ENCRYPTION, HeaderValue::from_static("AES256"));
}

/// # Errors
/// `MissingContentLength`.
pub fn has_length(given: &HeaderMap) -> Result<(), S3Error> {
    if given.contains_key(CONTENT_LENGTH) || given.contains_key(TRANSFER_ENCODING) {
        return Ok(());
    }
    Err(Fault::NoLength.into())
}

/// PUT of an object.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    has_length(request.headers())?;
    let incoming = Incoming::signed(&request.caller, request.headers(), body)?;
    ranges::check_whole(request.headers(), incoming.length())?;
    check_anonymous(request, incoming.length()).await?;
    Ok(written(&write(request, incoming).await?))
}

/// Anybody gets a ticket, and [`store::put`] reads a short body, or one without a length, before it asks the cluster. So an
/// anonymous caller first has to be allowed an upload, unless the body fits into the metadata.
pub async fn check_anonymous(request: &Request, length: Option<u64>) -> Result<(), S3Error> {
    let is_read_first =
        length.is_none_or(|length| length > MAX_INLINE_BYTES as u64 && length <= Writer::SHORT_BYTES);
    if request.is_strangers() && is_read_first {
        // So short an upload is deferred, and leaves nothing in the state.
        drop(Box::pin(request.client().write(&request.path(), 1, None)).await?);
    }
    Ok(())
}

/// The answer to a request that has made an object.
pub fn written(done: &Stored) -> Response {
    let mut answer = stored(&done.etag, done.checksum.as_ref().map(OfObject::of_content).as_ref());
    versions::show_new(&versions::name(done.version, done.own_id), answer.headers_mut());
    lifecycle::show_expiration(done.expiration.as_ref(), answer.headers_mut());
    answer
}

/// Makes an object of a body, with all that the headers say of it.
pub async fn write(request: &Request, incoming: Incoming) -> Result<Stored, S3Error> {
    let (client, path) = (request.client(), request.path());
    let (content_type, user_metadata) = own_headers::kept(request.headers())?;
    let tags = tagging::of_headers(request.headers())?;
    let claims =
        Claims { customer_key: customer_key::given(request.headers())?, ..claims(request.headers())? };
    let if_version = condition(client, &path, request.headers()).await?;
    let lock = locks::of_headers(request.headers())?;
    let options = PutOptions { if_version, content_type, user_metadata, tags, lock, ..Default::default() };
    let done =
        store::put(&request.gateway, request.account(), client, &path, incoming, &claims, options).await;
    done.map_err(|fault| locks::error(fault, "InvalidRequest"))
}

/// GET and HEAD of an object, or of one of its parts.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    if request.is_strangers() && OVERRIDES.iter().any(|(name, _)| request.asked(name).is_some()) {
        // Otherwise anybody could make a URL in which a public object looks like something else, such as a web page.
        let message =
            "only a signed request can choose the headers of the answer, such as response-content-type";
        return Err(S3Error::new("InvalidRequest", message));
    }
    let (mut file, mut head) = (request.file()?, Cow::Borrowed(&request.head));
    let part = match request.asked("partNumber") {
        Some(_) => Box::pin(find_part(request, &mut head.to_mut().headers)).await?,
        None => None,
    };
    if let Some(part) = &part {
        file = file.at_version(part.version);
    }
    let key = customer_key::given(request.headers())?;
    let (info, mut answer) = match read::answer(request.client(), file, &head, key.as_ref()).await {
        Ok(found) => found,
        Err(fault) => return versions::absent(request, fault),
    };
    if answer.status() == StatusCode::RANGE_NOT_SATISFIABLE {
        let error = S3Error::new("InvalidRange", "the object has no such bytes").about(request.path());
        let mut refusal = error
            .with("RangeRequested", request.header("range").unwrap_or_default())
            .with("ActualObjectSize", info.size.to_string())
            .into_response();
        // It says how long the object is, too.
        if let Some(range) = answer.headers_mut().remove(CONTENT_RANGE) {
            refusal.headers_mut().insert(CONTENT_RANGE, range);
        }
        return Ok(refusal);
    }
    let has_content = answer.status().is_success();
    let shown = answer.headers_mut();
    encrypted(shown);
    versions::show(&info.version_id, shown);
    locks::show(&info, shown);
    lifecycle::show_expiration(info.expiration.as_ref(), shown);
    own_headers::show(&info, shown);
    if !info.tags.is_empty() {
        shown.insert("x-amz-tagging-count", info.tags.len().into());
    }
    for (name, header) in OVERRIDES.iter().filter(|_| has_content) {
        if let Some(text) = request.asked(name) {
            let value = HeaderValue::from_bytes(text.as_bytes());
            let value = value.map_err(|_| Fault::malformed(format!("no header can be {text:?}")))?;
            shown.insert(*header, value);
        }
    }
    if let Some(part) = part {
        if let Some(count) = part.count {
            shown.insert("x-amz-mp-parts-count", count.into());
        }
        let asked = request.header("x-amz-checksum-mode");
        let asked = asked.is_some_and(|mode| mode.eq_ignore_ascii_case("enabled"));
        // Clients compare it with what they get, so it is that of the part.
        if let (true, Some(checksum), Some(whole)) = (asked, part.checksum, OfObject::of_file(&info)) {
            checksum.show(shown);
            shown.insert("x-amz-checksum-type", HeaderValue::from_static(whole.type_name()));
        }
    }
    Ok(answer)
}

/// A part of an object that a request asks for.
struct Part {
    checksum: Option<OfObject>,
    /// Of the object.
    version: u64,
    /// None: the object did not come in parts.
    count: Option<u32>,
}

/// Finds the part that a request asks for, and asks for its bytes. An object that did not come in parts is its own first one:
/// some clients begin each download with that, and learn from the range how long the object is. None: it has no bytes.
async fn find_part(request: &Request, given: &mut HeaderMap) -> Result<Option<Part>, S3Error> {
    if given.contains_key(RANGE) {
        return Err(S3Error::new("InvalidRequest", "a request has either a range or a part number"));
    }
    let number = request.number("partNumber", 0, u32::MAX)?;
    if !(1..=MAX_PARTS).contains(&number) {
        return Err(S3Error::new("InvalidArgument", format!("parts have numbers from 1 to {MAX_PARTS}")));
    }
    let info = request.info().await?;
    let parts = kept_parts::of(&info);
    let count = parts.as_ref().map(|parts| parts.len() as u32);
    let most = count.unwrap_or(1);
    if number > most {
        return Err(S3Error::new("InvalidPart", format!("the object has {most} parts")));
    }
    let kept = parts.and_then(|parts| parts.into_iter().nth(number as usize - 1));
    let (offset, size, checksum) = match kept {
        Some(part) => (part.offset, part.size, part.checksum.as_ref().map(OfObject::of_content)),
        None => (0, info.size, OfObject::of_file(&info)),
    };
    if size == 0 {
        return Ok(None);
    }
    if let Ok(range) = HeaderValue::from_str(&format!("bytes={offset}-{}", offset + size - 1)) {
        given.insert(RANGE, range);
    }
    Ok(Some(Part { checksum, version: info.version, count }))
}

/// What an object must be so that it is deleted. What was not said holds for all of them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Expected {
    pub etag: Option<String>,
    pub time: Option<String>,
    pub size: Option<String>,
}

impl Expected {
    pub fn is_anything(&self) -> bool {
        *self == Self::default()
    }

    /// Whether this is the version that may be deleted.
    ///
    /// # Errors
    /// `PreconditionFailed`.
    pub fn check(&self, info: &FileInfo) -> Result<(), S3Error> {
        let (etag, time, size) = (self.etag.as_deref(), self.time.as_deref(), self.size.as_deref());
        let fits = etag.is_none_or(|list| conditions::names(list, info))
            && time.is_none_or(|text| dates::read_http(text) == Some(info.last_modified_ms() / 1000 * 1000))
            && size.is_none_or(|text| text.trim().parse() == Ok(info.size));
        let message = "the object is not the one that the request wants to delete";
        if fits { Ok(()) } else { Err(S3Error::new("PreconditionFailed", message)) }
    }
}

/// What a request deletes.
pub struct Deletion {
    pub path: String,
    /// None: the object itself. In a bucket with versioning it then gets a delete marker.
    pub version: Option<u64>,
    pub expected: Expected,
    /// Also before the end of a retention that the caller may lift.
    pub bypass_retention: bool,
}

/// What was deleted, if there was anything to delete.
pub struct Deleted {
    /// The id of the version that was dropped, or of the delete marker that was made.
    pub version_id: String,
    /// It is a delete marker.
    pub marker: bool,
}

impl Deletion {
    /// Deletes it. `now`: what is there, if somebody had to look. None: nobody had to, or S3 shows nothing there.
    ///
    /// # Errors
    /// `PreconditionFailed`, or what keeps the object from being deleted. One that is not there is no error.
    pub async fn run(&self, client: &Client, now: Option<FileInfo>) -> Result<Option<Deleted>, S3Error> {
        let mut file = FileRef::from(&self.path);
        let mut request = DeleteRequest { bypass_retention: self.bypass_retention, ..Default::default() };
        match (&now, self.expected.is_anything()) {
            // If somebody puts one now, the condition was not about that.
            (None, false) => return Ok(None),
            (Some(info), false) => self.expected.check(info)?,
            _ => {}
        }
        // For conditions, a delete marker is no version.
        let is_still = |info: &FileInfo| Some(if info.deleted { 0 } else { info.version });
        match (self.version, now) {
            // Without versioning this name means the file. If its number were named, the file would be gone for good, and
            // older content that is only kept for a while would be back.
            (Some(NULL_VERSION), Some(info)) if info.current => {
                file = file.at_version(NULL_VERSION);
                request.if_version = is_still(&info);
            }
            // The one that is called `null` could be another one by now.
            (Some(version), now) => file = file.at_version(now.map_or(version, |info| info.version)),
            (None, now) => {
                request.if_version = now.as_ref().and_then(is_still);
                request.mark_missing = true;
            }
        }
        match client.delete_as(file, request).await {
            Ok(done) => Ok(Some(Deleted {
                version_id: versions::name(done.version, done.own_id),
                marker: done.marker,
            })),
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// DELETE of an object.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    let header = |name: &str| request.headers().get(name).map(signed::text);
    let expected = Expected {
        etag: header("if-match"),
        time: header("x-amz-if-match-last-modified-time"),
        size: header("x-amz-if-match-size"),
    };
    let version = versions::to_delete(request.asked("versionId"))?;
    let bypass_retention = locks::bypasses(request.headers());
    let deletion = Deletion { path: request.path(), version, expected, bypass_retention };
    let now = match deletion.expected.is_anything() {
        true => None,
        false => match request.client().stat(request.file()?).await {
            // What is kept for a while is not there for S3.
            Ok(info) => Some(info).filter(|info| !info.deleted || !info.version_id.is_empty()),
            Err(error) if error.code == ErrorCode::NotFound => None,
            Err(error) => return Err(error.into()),
        },
    };
    let deleted = deletion.run(request.client(), now).await?;
    let mut answer = StatusCode::NO_CONTENT.into_response();
    let shown = answer.headers_mut();
    if deleted.as_ref().is_some_and(|deleted| deleted.marker) {
        versions::show_marker(shown);
    }
    match request.asked("versionId").filter(|_| version.is_some()) {
        Some(named) => versions::show(named, shown),
        None => {
            if let Some(deleted) = deleted.filter(|deleted| deleted.marker) {
                versions::show(&deleted.version_id, shown);
            }
        }
    }
    Ok(answer)
}
