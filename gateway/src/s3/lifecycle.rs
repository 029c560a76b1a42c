//! Lifecycle rules: what a bucket deletes by itself. The cluster carries them out, and this file only translates. What the
//! cluster cannot do, such as moving objects to another kind of storage, is refused.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{Expiration, LifecycleRule};
use http::{HeaderMap, HeaderValue, StatusCode};
use s3_protocol::lifecycle_rules::{CONFIGURATION, read};

use super::error::S3Error;
use super::request::Request;
use super::xml::Writer;
use crate::{dates, percent};

/// Which objects are too small for another storage class. There is none, but Terraform waits until it reads S3's default.
const MINIMUM_SIZE: (&str, &str) =
    ("x-amz-transition-default-minimum-object-size", "all_storage_classes_128K");

/// GET ?lifecycle.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let rules = request.client().lifecycle(&request.address.bucket).await?;
    if rules.is_empty() {
        return Err(S3Error::new("NoSuchLifecycleConfiguration", "the bucket has no lifecycle rules"));
    }
    let mut document = Writer::new();
    document.open_answer(CONFIGURATION);
    rules.iter().for_each(|rule| write(&mut document, rule));
    document.close(CONFIGURATION);
    Ok(([MINIMUM_SIZE], document).into_response())
}

/// PUT ?lifecycle.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let (header, usual) = MINIMUM_SIZE;
    if request.header(header).is_some_and(|asked| asked != usual) {
        return Err(S3Error::new(
            "NotImplemented",
            format!("the header {header} can only be {usual:?} here"),
        ));
    }
    let rules = read(&request.document(body).await?)?;
    request.client().set_lifecycle(&request.address.bucket, &rules).await?;
    Ok([MINIMUM_SIZE].into_response())
}

/// DELETE ?lifecycle.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    request.client().set_lifecycle(&request.address.bucket, &[]).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Says in a response when a rule will delete the object.
pub fn show_expiration(expiration: Option<&Expiration>, answer: &mut HeaderMap) {
    if let Some((date, id)) = expiration.map(as_text) {
        insert(answer, "x-amz-expiration", format!("expiry-date=\"{date}\", rule-id=\"{id}\""));
    }
}

/// The same for the end of a multipart upload.
pub fn show_abort(expiration: Option<&Expiration>, answer: &mut HeaderMap) {
    if let Some((date, id)) = expiration.map(as_text) {
        insert(answer, "x-amz-abort-date", date);
        insert(answer, "x-amz-abort-rule-id", id);
    }
}

/// The date is rounded up to a second, and the id is percent-encoded.
fn as_text(expiration: &Expiration) -> (String, String) {
    (dates::http(expiration.unix_ms.saturating_add(999)), percent::encode(&expiration.rule_id, true))
}

fn insert(answer: &mut HeaderMap, name: &'static str, text: String) {
    if let Ok(value) = HeaderValue::try_from(text) {
        answer.insert(name, value);
    }
}

fn write(document: &mut Writer, rule: &LifecycleRule) {
    document.open("Rule");
    document.text("ID", &rule.id);
    if rule.old_form {
        document.text("Prefix", &rule.prefix);
    } else {
        write_filter(document, rule);
    }
    document.text("Status", if rule.disabled { "Disabled" } else { "Enabled" });
    if rule.expire_days > 0 || rule.expire_unix_ms > 0 || rule.expire_delete_markers {
        document.open("Expiration");
        write_number(document, "Days", rule.expire_days);
        if rule.expire_unix_ms > 0 {
            document.text("Date", &dates::iso(rule.expire_unix_ms));
        }
        if rule.expire_delete_markers {
            document.text("ExpiredObjectDeleteMarker", "true");
        }
        document.close("Expiration");
    }
    if rule.past_days > 0 {
        document.open("NoncurrentVersionExpiration");
        write_number(document, "NoncurrentDays", rule.past_days);
        write_number(document, "NewerNoncurrentVersions", rule.past_kept);
        document.close("NoncurrentVersionExpiration");
    }
    if rule.abort_days > 0 {
        document.open("AbortIncompleteMultipartUpload");
        write_number(document, "DaysAfterInitiation", rule.abort_days);
        document.close("AbortIncompleteMultipartUpload");
    }
    document.close("Rule");
}

fn write_filter(document: &mut Writer, rule: &LifecycleRule) {
    let sizes = [("ObjectSizeGreaterThan", rule.larger_than), ("ObjectSizeLessThan", rule.smaller_than)];
    let parts = usize::from(!rule.prefix.is_empty())
        + sizes.iter().filter(|(_, size)| size.is_some()).count()
        + rule.tags.len();
    document.open("Filter");
    if parts > 1 {
        document.open("And");
    }
    if !rule.prefix.is_empty() || parts == 0 {
        document.text("Prefix", &rule.prefix);
    }
    for (name, size) in sizes {
        if let Some(size) = size {
            document.text(name, &size.to_string());
        }
    }
    for tag in &rule.tags {
        document.open("Tag");
        document.text("Key", &tag.name);
        document.text("Value", &tag.value);
        document.close("Tag");
    }
    if parts > 1 {
        document.close("And");
    }
    document.close("Filter");
}

fn write_number(document: &mut Writer, name: &str, number: u32) {
    if number > 0 {
        document.text(name, &number.to_string());
    }
}

#[cfg(test)]
mod tests {
    use dfs_client::v1::RuleTag;
    use s3_protocol::xml::Element;

    use super::*;

    #[test]
    fn rules_are_read_as_they_are_written() {
        let tag = |name: &str| RuleTag { name: name.into(), value: "1 + 1".into() };
        let rules = [
            LifecycleRule {
                id: "a".into(),
                prefix: "tmp/".into(),
                old_form: true,
                expire_days: 7,
                ..Default::default()
            },
            LifecycleRule {
                id: "b".into(),
                disabled: true,
                expire_delete_markers: true,
                ..Default::default()
            },
            LifecycleRule {
                id: "c".into(),
                prefix: "a&b".into(),
                larger_than: Some(9),
                expire_unix_ms: 1_893_456_000_000,
                past_days: 2,
                past_kept: 3,
                ..Default::default()
            },
            LifecycleRule { id: "d".into(), smaller_than: Some(0), expire_days: 1, ..Default::default() },
            LifecycleRule { id: "e".into(), abort_days: 4, ..Default::default() },
            LifecycleRule { id: "f".into(), tags: vec![tag("a")], expire_days: 1, ..Default::default() },
            LifecycleRule {
                id: "g".into(),
                tags: vec![tag("a"), tag("b")],
                past_days: 1,
                ..Default::default()
            },
        ];
        let mut document = Writer::new();
        document.open_answer(CONFIGURATION);
        rules.iter().for_each(|rule| write(&mut document, rule));
        document.close(CONFIGURATION);
        assert_eq!(read(&Element::read(&document.finish()).unwrap()), Ok(rules.to_vec()));
    }
}
