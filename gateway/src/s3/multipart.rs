//! Uploads in parts: begin one, put parts, list them, drop it. `complete.rs` makes an object of the parts.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::checksum::Kind;
use dfs_client::v1::{Checksum, MultipartInfo, PartInfo};
use dfs_client::{ErrorCode, PutOptions, UploadId};
use dfs_types::ids::{from_hex, hex};
use dfs_types::limits::{MAX_LIST_ENTRIES, MAX_PARTS};
use http::{HeaderValue, StatusCode};

use super::error::S3Error;
use super::objects::{condition, encrypted, has_length, stored};
use super::request::{Request, claims};
use super::xml::Writer;
use super::{customer_key, lifecycle, locks, own_headers, tagging};
use crate::content::checksums::{self, OfObject};
use crate::content::store::{self, Claims, PartOf};
use crate::signed::{self, Incoming};
use crate::{dates, etag};

/// The id of an upload, as S3 clients get it. It is the cluster's id, followed by the options that only the completion needs.
/// The client brings them back, so nobody has to keep them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Upload {
    pub id: UploadId,
    /// The CRC is to be that of the whole content, although there is a composite one of its kind too.
    pub full_checksum: bool,
    /// The only version that the object may replace; 0 if there must be none.
    pub if_version: Option<u64>,
}

/// In the metadata of an upload: the kind of checksum that it was begun with.
const CHECKSUM_KIND: &str = ":checksum-of-parts";
const FULL: &str = "-full";
const IF_VERSION: &str = "-if-";

impl Upload {
    fn read(text: &str) -> Option<Self> {
        let (text, if_version) = match text.split_once(IF_VERSION) {
            Some((before, version)) => (before, Some(version.parse().ok()?)),
            None => (text, None),
        };
        let (id, full_checksum) = text.strip_suffix(FULL).map_or((text, false), |id| (id, true));
        Some(Self { id: UploadId(from_hex(id)?), full_checksum, if_version })
    }

    fn text(&self) -> String {
        let full = if self.full_checksum { FULL } else { "" };
        let condition = self.if_version.map(|version| format!("{IF_VERSION}{version}"));
        format!("{}{full}{}", hex(self.id.as_bytes()), condition.unwrap_or_default())
    }
}

/// The upload that a request names.
///
/// # Errors
/// `NoSuchUpload`.
pub fn upload(request: &Request) -> Result<Upload, S3Error> {
    let found = request.asked("uploadId").and_then(Upload::read);
    found.ok_or_else(|| S3Error::new("NoSuchUpload", "no upload has this id"))
}

/// The number and the upload of a part that a request brings.
///
/// # Errors
/// `InvalidArgument`, `NoSuchUpload`.
pub fn part(request: &Request) -> Result<PartOf, S3Error> {
    let number = request.number("partNumber", 0, u32::MAX)?;
    if !(1..=MAX_PARTS).contains(&number) {
        return Err(S3Error::new("InvalidArgument", format!("parts have numbers from 1 to {MAX_PARTS}")));
    }
    Ok(PartOf { upload: upload(request)?.id, number })
}

/// An open upload of the object that the request names.
async fn find(request: &Request, id: UploadId) -> Result<MultipartInfo, S3Error> {
    let found = request.client().parts(id, 0, 1).await.map_err(refusal)?.upload;
    let found = found.filter(|upload| upload.path == request.path());
    found.ok_or_else(|| S3Error::new("NoSuchUpload", "no upload of this key has this id"))
}

/// The cluster also knows uploads without parts, and for a while those that were completed. For S3 they do not exist.
fn refusal(error: dfs_types::DfsError) -> S3Error {
    match error.code {
        ErrorCode::FailedPrecondition => S3Error::new("NoSuchUpload", "no open upload has this id"),
        _ => error.into(),
    }
}

/// POST ?uploads.
pub async fn create(request: &Request) -> Result<Response, S3Error> {
    let (content_type, mut user_metadata) = own_headers::kept(request.headers())?;
    let chosen = checksum(request.header("x-amz-checksum-algorithm"), request.header("x-amz-checksum-type"))?;
    user_metadata
        .extend(chosen.map(|(kind, _)| (CHECKSUM_KIND.to_owned(), checksums::name(kind).to_owned())));
    user_metadata.extend(customer_key::given(request.headers())?.map(|key| key.metadata()));
    let (tags, lock) = (tagging::of_headers(request.headers())?, locks::of_headers(request.headers())?);
    let options = PutOptions { content_type, user_metadata, tags, lock, ..Default::default() };
    // Some libraries send the condition only now, and not when they complete the upload.
    let if_version = condition(request.client(), &request.path(), request.headers()).await?;
    let begun = request.client().begin_multipart(&request.path(), &options).await;
    let id = begun.map_err(|error| locks::error_of_cluster(error, "InvalidRequest"))?;
    let full_checksum = chosen.is_some_and(|(kind, full)| full && kind != Kind::Crc64nvme);
    let mut document = Writer::new();
    document.open_answer("InitiateMultipartUploadResult");
    document.text("Bucket", &request.address.bucket);
    document.text("Key", &request.address.key);
    document.text("UploadId", &Upload { id, full_checksum, if_version }.text());
    document.close("InitiateMultipartUploadResult");
    let mut answer = document.into_response();
    encrypted(answer.headers_mut());
    // The upload has begun, so its id must reach the caller whatever becomes of this call.
    let begun = find(request, id).await.ok();
    lifecycle::show_abort(begun.and_then(|upload| upload.expiration).as_ref(), answer.headers_mut());
    if let Some((kind, full)) = chosen {
        let of_type = if full { "FULL_OBJECT" } else { "COMPOSITE" };
        let headers = answer.headers_mut();
        headers.insert("x-amz-checksum-algorithm", HeaderValue::from_static(checksums::name(kind)));
        headers.insert("x-amz-checksum-type", HeaderValue::from_static(of_type));
    }
    Ok(answer)
}

/// The kind of checksum that an upload is to have, and whether it is that of the whole content.
fn checksum(algorithm: Option<&str>, of_type: Option<&str>) -> Result<Option<(Kind, bool)>, S3Error> {
    let Some(algorithm) = algorithm else { return Ok(None) };
    let kind = checksums::named(algorithm).ok_or_else(|| {
        S3Error::new("NotImplemented", format!("checksums with {algorithm:?} are not supported"))
    })?;
    let full = match of_type {
        None => kind == Kind::Crc64nvme,
        Some("FULL_OBJECT") => true,
        Some("COMPOSITE") => false,
        Some(other) => {
            return Err(S3Error::new("InvalidArgument", format!("no checksum has the type {other:?}")));
        }
    };
    let possible = match kind {
        Kind::Crc64nvme => full,
        Kind::Crc32 | Kind::Crc32c => true,
        Kind::Sha1 | Kind::Sha256 | Kind::Unspecified => !full,
    };
    if possible {
        return Ok(Some((kind, full)));
    }
    let message = format!("{} cannot have this type of checksum", checksums::name(kind));
    Err(S3Error::new("InvalidRequest", message))
}

/// Adds what the upload was begun with: the customer's key must be the same, and a part without a checksum gets one.
///
/// # Errors
/// `NoSuchUpload`, and `InvalidArgument` for the key.
pub async fn claims_of_part(request: &Request, part: PartOf, own: Claims) -> Result<Claims, S3Error> {
    let upload = find(request, part.upload).await?;
    let customer_key = customer_key::checked(request.headers(), &upload.user_metadata)?;
    let usual = checksum_kind(&upload).map(|kind| Checksum { kind: kind.into(), ..Default::default() });
    Ok(Claims { checksum: own.checksum.or(usual), customer_key, ..own })
}

fn checksum_kind(upload: &MultipartInfo) -> Option<Kind> {
    checksums::named(upload.user_metadata.get(CHECKSUM_KIND)?)
}

/// PUT of a part.
pub async fn put_part(request: &Request, body: Body) -> Result<Response, S3Error> {
    let part = part(request)?;
    has_length(request.headers())?;
    let claims = claims_of_part(request, part, claims(request.headers())?).await?;
    let incoming = Incoming::signed(&request.caller, request.headers(), body)?;
    let (client, path) = (request.client(), request.path());
    let done =
        store::put_part(&request.gateway, request.account(), client, &path, part, incoming, &claims).await?;
    Ok(stored(&done.etag, done.checksum.as_ref().map(OfObject::of_content).as_ref()))
}

/// GET ?uploadId: the parts that are there.
pub async fn parts(request: &Request) -> Result<Response, S3Error> {
    let id = upload(request)?.id;
    let after = request.number("part-number-marker", 0, u32::MAX)?;
    let most = request.number("max-parts", MAX_LIST_ENTRIES, MAX_LIST_ENTRIES)?;
    let mut found = request.client().parts(id, after, most.max(1)).await?;
    let upload = found.upload.take().filter(|upload| upload.path == request.path());
    let upload = upload.ok_or_else(|| S3Error::new("NoSuchUpload", "the upload was completed"))?;
    // The list needs no key, and many clients send none.
    if customer_key::given(request.headers())?.is_some() {
        customer_key::checked(request.headers(), &upload.user_metadata)?;
    }
    found.parts.truncate(most as usize);

    let mut document = Writer::new();
    document.open_answer("ListPartsResult");
    document.text("Bucket", &request.address.bucket);
    document.text("Key", &request.address.key);
    document.text("UploadId", request.asked("uploadId").unwrap_or_default());
    write_owner(&mut document, &upload);
    if let Some(kind) = checksum_kind(&upload) {
        document.text("ChecksumAlgorithm", checksums::name(kind));
    }
    document.text("PartNumberMarker", &after.to_string());
    let last = found.parts.last().map_or(after, |part| part.number);
    document.text("NextPartNumberMarker", &last.to_string());
    document.text("MaxParts", &most.to_string());
    document.text("IsTruncated", if found.more && most > 0 { "true" } else { "false" });
    for part in &found.parts {
        write_part(&mut document, part);
    }
    document.close("ListPartsResult");
    let mut answer = document.into_response();
    lifecycle::show_abort(upload.expiration.as_ref(), answer.headers_mut());
    Ok(answer)
}

fn write_part(document: &mut Writer, part: &PartInfo) {
    document.open("Part");
    document.text("PartNumber", &part.number.to_string());
    document.text("LastModified", &dates::last_modified(part.unix_ms));
    document.text("ETag", &part.etag.as_ref().map(etag::quoted).unwrap_or_default());
    document.text("Size", &part.size.to_string());
    if let Some(checksum) = &part.checksum {
        document.checksum(&OfObject::of_content(checksum));
    }
    document.close("Part");
}

/// Who has begun an upload owns it too.
pub fn write_owner(document: &mut Writer, upload: &MultipartInfo) {
    for element in ["Initiator", "Owner"] {
        document.person(element, &hex(&upload.owner), &upload.owner_name);
    }
    document.text("StorageClass", "STANDARD");
}

/// DELETE ?uploadId.
pub async fn abort(request: &Request) -> Result<Response, S3Error> {
    let id = upload(request)?.id;
    // The cluster aborts by the id alone. The path of an upload never changes, so it can be compared first.
    let begun_ms = find(request, id).await?.created_unix_ms;
    let expected = request.headers().get("x-amz-if-match-initiated-time").map(signed::text);
    if expected.is_some_and(|time| dates::read_http(&time) != Some(begun_ms / 1000 * 1000)) {
        return Err(S3Error::new("PreconditionFailed", "the upload was begun at another time"));
    }
    request.client().abort_multipart(id).await.map_err(refusal)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_what_the_completion_needs() {
        let id = UploadId([7; 16]);
        let digits = "07".repeat(16);
        for (behind, full_checksum, if_version) in [
            ("", false, None),
            ("-full", true, None),
            ("-if-0", false, Some(0)),
            ("-full-if-12", true, Some(12)),
        ] {
            let upload = Upload { id, full_checksum, if_version };
            assert_eq!(upload.text(), format!("{digits}{behind}"));
            assert_eq!(Upload::read(&upload.text()), Some(upload));
        }
        for bad in ["0", "-", "-if-", "-if-x", "-if-1-full"] {
            assert_eq!(Upload::read(&format!("{digits}{bad}")), None, "{bad}");
        }
    }

    #[test]
    fn an_upload_has_a_type_of_checksum_that_its_kind_can_have() {
        for (algorithm, of_type, want) in [
            (None, Some("COMPOSITE"), Ok(None)),
            (Some("CRC32"), None, Ok(Some((Kind::Crc32, false)))),
            (Some("CRC32C"), Some("FULL_OBJECT"), Ok(Some((Kind::Crc32c, true)))),
            (Some("CRC64NVME"), None, Ok(Some((Kind::Crc64nvme, true)))),
            (Some("CRC64NVME"), Some("COMPOSITE"), Err("InvalidRequest")),
            (Some("SHA256"), Some("FULL_OBJECT"), Err("InvalidRequest")),
            (Some("SHA1"), Some("HALF"), Err("InvalidArgument")),
            (Some("XXHASH3"), None, Err("NotImplemented")),
        ] {
            let found = checksum(algorithm, of_type).map_err(|error| error.code());
            assert_eq!(found, want, "{algorithm:?} {of_type:?}");
        }
    }
}
