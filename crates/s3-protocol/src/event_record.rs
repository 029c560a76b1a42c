//! An event as one of S3's `Records`, in MinIO's form or in that of AWS.

use core::net::IpAddr;
use std::collections::BTreeMap;

use dfs_proto::v1::{ObjectEvent, ObjectEventKind as Event};
use dfs_types::percent;
use serde_json::{Value, json};

use crate::dates;
use crate::notification::{EventFilter, is_removal};
use crate::stored_headers::OWN;

/// Stands at AWS for the writer and the address of what S3 does by itself.
const AWS_SERVICE: &str = "s3.amazonaws.com";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordFormat {
    /// MinIO's fields, for webhooks. Keys are encoded as in a form.
    Webhook,
    /// The same with keys as they are, which is what clients of the listen API expect.
    Listen,
    /// Exactly the fields and values of AWS.
    Aws { region: String },
}

/// The record for an event, if the filter asks for it.
pub fn record(
    filter: &EventFilter,
    bucket: &str,
    event: &ObjectEvent,
    format: &RecordFormat,
) -> Option<Value> {
    let ((kind, name), version) = (filter.select(event)?, event.version.as_ref()?);
    let key = match format {
        RecordFormat::Listen => version.key.clone(),
        _ => percent::encode(&version.key, false).replace("%20", "+"),
    };
    let sequencer = format!("{:016X}", version.position);
    let mut object = json!({ "key": key, "sequencer": sequencer });
    if !is_removal(kind) {
        object["size"] = version.size.into();
        object["eTag"] = version.etag.as_str().into();
    }
    if !version.version_id.is_empty() {
        object["versionId"] = version.version_id.as_str().into();
    }
    let (writer, address) = (version.writer.as_str(), address_text(&event.address));
    let request_id = if event.request_id.is_empty() { &sequencer } else { &event.request_id };
    let mut record = json!({
        "eventVersion": "2.1",
        "eventSource": "dfs:s3",
        "awsRegion": "",
        "eventTime": dates::iso(version.unix_ms),
        "eventName": name,
        "userIdentity": { "principalId": writer },
        "responseElements": { "x-amz-request-id": request_id, "x-amz-id-2": sequencer },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": filter.rule.id,
            "bucket": {
                "name": bucket,
                "ownerIdentity": { "principalId": event.bucket_owner },
                "arn": format!("arn:aws:s3:::{bucket}"),
            },
            "object": object,
        },
    });
    if let RecordFormat::Aws { region } = format {
        let or_service = |text: &str| Value::from(if text.is_empty() { AWS_SERVICE } else { text });
        if matches!(kind, Event::Expire | Event::ExpireMarker | Event::Tag | Event::Untag | Event::Acl) {
            record["eventVersion"] = "2.3".into();
        }
        record["eventSource"] = "aws:s3".into();
        record["awsRegion"] = region.as_str().into();
        record["eventName"] = name.trim_start_matches("s3:").into();
        record["userIdentity"]["principalId"] = or_service(writer);
        record["requestParameters"] = json!({ "sourceIPAddress": or_service(&address) });
        return Some(record);
    }
    record["requestParameters"] = json!({ "principalId": writer, "region": "", "sourceIPAddress": address });
    record["source"] = json!({ "host": address, "port": "", "userAgent": event.user_agent });
    if let Some(content_type) = event.headers.get("content-type") {
        let headers: BTreeMap<_, _> =
            event.headers.iter().map(|(name, value)| (minio_name(name), value)).collect();
        record["s3"]["object"]["contentType"] = content_type.as_str().into();
        record["s3"]["object"]["userMetadata"] = json!(headers);
    }
    Some(record)
}

/// Empty if it is not known.
fn address_text(bytes: &[u8]) -> String {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).map(|ip| ip.to_string()).unwrap_or_default()
}

/// MinIO writes `X-Amz-Meta-Two-Words`, and other headers in lower case.
fn minio_name(name: &str) -> String {
    if !name.starts_with(OWN) {
        return name.to_owned();
    }
    let before = std::iter::once('-').chain(name.chars());
    name.chars()
        .zip(before)
        .map(|(c, before)| if before == '-' { c.to_ascii_uppercase() } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::{FileChange, FileChangeKind, NotificationRule};

    use super::*;
    use crate::notification::event_of;
    use crate::stored_headers;

    fn put(format: &RecordFormat) -> Value {
        let kept = [("two-words", "1"), (":cache-control", "no-cache"), (":part-sizes", "5")];
        let kept = kept.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let change =
            FileChange { kind: FileChangeKind::Put.into(), key: "in/a b+ü%20".into(), ..Default::default() };
        let headers = stored_headers::all("image/png", &BTreeMap::from(kept)).into_iter().collect();
        let rule = NotificationRule { events: vec!["s3:ObjectCreated:*".into()], ..Default::default() };
        record(&EventFilter::new(rule, true), "photos", &ObjectEvent { headers, ..event_of(change) }, format)
            .unwrap()
    }

    #[test]
    fn the_default_form_has_minios_fields() {
        let record = put(&RecordFormat::Webhook);
        let object = &record["s3"]["object"];
        assert_eq!(object["key"], "in/a+b%2B%C3%BC%2520");
        assert_eq!(object["contentType"], "image/png");
        let headers =
            json!({ "X-Amz-Meta-Two-Words": "1", "cache-control": "no-cache", "content-type": "image/png" });
        assert_eq!(object["userMetadata"], headers);
        assert_eq!(put(&RecordFormat::Listen)["s3"]["object"]["key"], "in/a b+ü%20");
    }

    #[test]
    fn the_form_of_aws_has_no_other_fields_and_no_empty_address() {
        let record = put(&RecordFormat::Aws { region: "eu-west-1".into() });
        assert_eq!(record["eventName"], "ObjectCreated:Put");
        assert_eq!(record["requestParameters"], json!({ "sourceIPAddress": AWS_SERVICE }));
        assert!(record.get("source").is_none() && record["s3"]["object"].get("contentType").is_none());
    }
}
