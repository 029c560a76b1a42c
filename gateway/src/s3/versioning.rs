//! Whether a bucket keeps each version until somebody deletes it by its id.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::BucketOptions;
use dfs_client::v1::Versioning;
use http::StatusCode;

use super::error::S3Error;
use super::locks;
use super::request::Request;
use super::xml::{Element, Writer};

const CONFIGURATION: &str = "VersioningConfiguration";

/// GET ?versioning. A bucket that never had it has no status.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let bucket = request.client().bucket(&request.address.bucket).await?;
    let mut document = Writer::new();
    document.open_answer(CONFIGURATION);
    match bucket.versioning() {
        Versioning::Unspecified | Versioning::Off => {}
        Versioning::On => document.text("Status", "Enabled"),
        Versioning::Suspended => document.text("Status", "Suspended"),
    }
    document.close(CONFIGURATION);
    Ok(document.into_response())
}

/// PUT ?versioning.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let versioning = read(&request.document(body).await?)?;
    let options = BucketOptions { versioning, ..Default::default() };
    let done = request.client().set_bucket(&request.address.bucket, options).await;
    done.map_err(|error| locks::error_of_cluster(error, "InvalidBucketState"))?;
    Ok(StatusCode::OK.into_response())
}

fn read(document: &Element) -> Result<Versioning, S3Error> {
    let text = |name| document.text_of(name).map(str::trim);
    if document.name != CONFIGURATION {
        return Err(S3Error::new("MalformedXML", "the body is not a configuration of versioning"));
    }
    if text("MfaDelete").is_some_and(|says| says != "Disabled") {
        return Err(S3Error::new("NotImplemented", "MFA delete is not supported"));
    }
    let asks_nothing = |part: &Element| match part.name.as_str() {
        "Status" | "MfaDelete" => true,
        "MFADelete" => part.text.trim() == "Disabled",
        "ExcludeFolders" => part.text.trim() == "false",
        _ => false,
    };
    if let Some(other) = document.children.iter().find(|part| !asks_nothing(part)) {
        let message = format!("{} is not supported: versioning holds for the whole bucket", other.name);
        return Err(S3Error::new("NotImplemented", message));
    }
    match text("Status") {
        Some("Enabled") => Ok(Versioning::On),
        Some("Suspended") => Ok(Versioning::Suspended),
        _ => Err(S3Error::new(
            "IllegalVersioningConfigurationException",
            "versioning can be Enabled or Suspended",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versioning_is_enabled_or_suspended() {
        let check = |inside: &str| {
            let text = format!("<VersioningConfiguration>{inside}</VersioningConfiguration>");
            read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code())
        };
        assert_eq!(check("<Status>Enabled</Status>"), Ok(Versioning::On));
        let as_boto3 = "<MfaDelete>Disabled</MfaDelete><Status>Suspended</Status>";
        assert_eq!(check(as_boto3), Ok(Versioning::Suspended));
        for bad in ["", "<Status>Off</Status>", "<Status/>"] {
            assert_eq!(check(bad), Err("IllegalVersioningConfigurationException"), "{bad}");
        }
        let with_factor = "<MfaDelete>Enabled</MfaDelete><Status>Enabled</Status>";
        assert_eq!(check(with_factor), Err("NotImplemented"));
        for part in [
            "<ExcludedPrefixes><Prefix>tmp/</Prefix></ExcludedPrefixes>",
            "<ExcludeFolders>true</ExcludeFolders>",
        ] {
            assert_eq!(check(&format!("<Status>Enabled</Status>{part}")), Err("NotImplemented"), "{part}");
        }
        let other = Element::read(b"<Other><Status>Enabled</Status></Other>").unwrap();
        assert_eq!(read(&other).map_err(|error| error.code()), Err("MalformedXML"));
    }
}
