//! The notification configuration of a bucket. A `QueueConfiguration` names one of the operator's webhooks by its ARN.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::ErrorCode;
use dfs_client::v1::NotificationRule;
use http::StatusCode;
use s3_protocol::notification::{arn_of_target, target_of_arn};

use super::absent;
use super::error::S3Error;
use super::request::Request;
use super::xml::{Element, Writer};

const ROOT: &str = "NotificationConfiguration";
/// How the names of events begin that S3 would send for what happens here, or for features that are refused.
const ABSENT_EVENTS: &[&str] = &["MultipartUpload", "ObjectAnnotation", "ObjectRetention"];

/// GET ?notification.
pub async fn get(request: &Request) -> Result<Response, S3Error> {
    let rules = match request.client().notifications(&request.address.bucket).await {
        // Tools read this before they begin, also for users who do not manage the bucket, and during an upgrade.
        Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unimplemented) => {
            return absent::get(request, ROOT, "").await;
        }
        found => found?.rules,
    };
    let mut document = Writer::new();
    document.open_answer(ROOT);
    for rule in rules {
        document.open("QueueConfiguration");
        document.text("Id", &rule.id);
        document.text("Queue", &if rule.arn.is_empty() { arn_of_target(&rule.target) } else { rule.arn });
        rule.events.iter().for_each(|event| document.text("Event", event));
        if !rule.prefix.is_empty() || !rule.suffix.is_empty() {
            document.fixed("<Filter><S3Key>");
            for (name, value) in [("prefix", rule.prefix), ("suffix", rule.suffix)]
                .iter()
                .filter(|(_, value)| !value.is_empty())
            {
                document.open("FilterRule");
                document.text("Name", name);
                document.text("Value", value);
                document.close("FilterRule");
            }
            document.fixed("</S3Key></Filter>");
        }
        document.close("QueueConfiguration");
    }
    document.close(ROOT);
    Ok(document.into_response())
}

/// PUT ?notification. An empty configuration removes all rules.
pub async fn put(request: &Request, body: Body) -> Result<Response, S3Error> {
    let document = request.document(body).await?;
    if document.name != ROOT {
        return Err(S3Error::new("MalformedXML", "the body is not a NotificationConfiguration"));
    }
    let rules: Vec<_> = document.children.iter().map(rule).collect::<Result<_, _>>()?;
    request.client().set_notifications(&request.address.bucket, &rules).await?;
    Ok(StatusCode::OK.into_response())
}

fn rule(element: &Element) -> Result<NotificationRule, S3Error> {
    let invalid = |why| S3Error::new("InvalidArgument", why);
    if element.name != "QueueConfiguration" {
        return Err(S3Error::new(
            "NotImplemented",
            "notifications go only to webhooks, which a QueueConfiguration names",
        ));
    }
    let arn = element.text_of("Queue").unwrap_or_default().trim();
    let mut rule = NotificationRule {
        id: element.text_of("Id").unwrap_or_default().to_owned(),
        target: target_of_arn(arn)
            .ok_or_else(|| invalid("the ARN of a queue is arn:dfs:sqs::TARGET:webhook"))?
            .to_owned(),
        arn: arn.to_owned(),
        events: element.all("Event").map(|event| event.text.trim().to_owned()).collect(),
        ..Default::default()
    };
    let names = || rule.events.iter().filter_map(|event| event.strip_prefix("s3:"));
    if let Some(family) = ABSENT_EVENTS.iter().find(|start| names().any(|name| name.starts_with(**start))) {
        return Err(S3Error::new("NotImplemented", format!("events of s3:{family} are not supported")));
    }
    for filter in
        element.all("Filter").flat_map(|filter| filter.all("S3Key")).flat_map(|key| key.all("FilterRule"))
    {
        let value = filter.text_of("Value").unwrap_or_default().to_owned();
        match filter.text_of("Name").unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            "prefix" if rule.prefix.is_empty() => rule.prefix = value,
            "suffix" if rule.suffix.is_empty() => rule.suffix = value,
            _ => return Err(invalid("a filter has at most one prefix and one suffix")),
        }
    }
    Ok(rule)
}
