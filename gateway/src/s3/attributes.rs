//! What is known of an object, without its content. Clients use it to read and check an object part by part.

use axum::response::{IntoResponse as _, Response};
use http::HeaderValue;
use http::header::LAST_MODIFIED;

use super::customer_key;
use super::error::S3Error;
use super::kept_parts::{self, KeptPart};
use super::request::Request;
use super::versions;
use super::xml::Writer;
use crate::content::checksums::OfObject;
use crate::fault::Fault;
use crate::{dates, etag};

/// Parts in one answer, as in S3.
const PAGE: usize = 1000;

/// GET ?attributes: what is known of an object, without its content.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let given = request.headers().get_all("x-amz-object-attributes");
    let given: Vec<&str> = given.iter().filter_map(|value| value.to_str().ok()).collect();
    let wants = |name: &str| given.iter().any(|text| text.split(',').any(|one| one.trim() == name));
    if given.is_empty() {
        return Err(S3Error::new("InvalidArgument", "the header x-amz-object-attributes is needed"));
    }
    let info = request.info().await?;
    customer_key::checked(request.headers(), &info.user_metadata)?;
    let mut document = Writer::new();
    document.open_answer("GetObjectAttributesResponse");
    if wants("ETag") {
        document.text("ETag", etag::quoted(&etag::of(&info)).trim_matches('"'));
    }
    if let Some(checksum) = OfObject::of_file(&info).filter(|_| wants("Checksum")) {
        document.open("Checksum");
        document.checksum(&checksum);
        document.text("ChecksumType", checksum.type_name());
        document.close("Checksum");
    }
    if let Some(parts) = kept_parts::of(&info).filter(|_| wants("ObjectParts")) {
        write_parts(request, &parts, &mut document)?;
    }
    if wants("StorageClass") {
        document.text("StorageClass", "STANDARD");
    }
    if wants("ObjectSize") {
        document.text("ObjectSize", &info.size.to_string());
    }
    document.close("GetObjectAttributesResponse");
    let mut answer = document.into_response();
    if let Ok(value) = HeaderValue::from_str(&dates::http(info.last_modified_ms())) {
        answer.headers_mut().insert(LAST_MODIFIED, value);
    }
    versions::show(&info.version_id, answer.headers_mut());
    Ok(answer)
}

fn write_parts(request: &Request, parts: &[KeptPart], document: &mut Writer) -> Result<(), S3Error> {
    let number = |name: &str, default: usize| match request.header(name) {
        None => Ok(default),
        Some(text) => text.parse().map_err(|_| Fault::malformed(format!("{name} is not a number"))),
    };
    let (after, most) = (number("x-amz-part-number-marker", 0)?, number("x-amz-max-parts", PAGE)?.min(PAGE));
    let page: Vec<_> = parts.iter().enumerate().skip(after).take(most).collect();
    let last = page.last().map_or(after, |(index, _)| index + 1);
    document.open("ObjectParts");
    document.text("PartsCount", &parts.len().to_string());
    document.text("PartNumberMarker", &after.to_string());
    document.text("NextPartNumberMarker", &last.to_string());
    document.text("MaxParts", &most.to_string());
    document.text("IsTruncated", if last < parts.len() { "true" } else { "false" });
    for (index, part) in page {
        document.open("Part");
        document.text("PartNumber", &(index + 1).to_string());
        document.text("Size", &part.size.to_string());
        if let Some(checksum) = &part.checksum {
            document.checksum(&OfObject::of_content(checksum));
        }
        document.close("Part");
    }
    document.close("ObjectParts");
    Ok(())
}
