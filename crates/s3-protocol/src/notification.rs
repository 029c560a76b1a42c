//! Changes of a feed as S3 event records, for webhooks and for MinIO's listen API.

use dfs_proto::v1::{FileChange, FileChangeCause as Cause, FileChangeKind as Kind, NotificationRule};
use dfs_types::percent;
use serde_json::{Value, json};

use crate::dates;

/// What a rule can ask for. A POST Object form is reported as a put.
const EVENTS: &[&str] = &[
    "s3:ObjectCreated:Put",
    "s3:ObjectCreated:Copy",
    "s3:ObjectCreated:CompleteMultipartUpload",
    "s3:ObjectRemoved:Delete",
    "s3:ObjectRemoved:DeleteMarkerCreated",
    "s3:LifecycleExpiration:Delete",
    "s3:LifecycleExpiration:DeleteMarkerCreated",
    "s3:ObjectTagging:Put",
    "s3:ObjectTagging:Delete",
    "s3:ObjectAcl:Put",
];

/// None: S3 has no event for this.
fn event_name(change: &FileChange) -> Option<&'static str> {
    let has_marker = !change.version_id.is_empty();
    Some(match (change.kind(), change.cause()) {
        (Kind::Put, Cause::Copy | Cause::Rename) => "s3:ObjectCreated:Copy",
        (Kind::Put, Cause::Multipart) => "s3:ObjectCreated:CompleteMultipartUpload",
        (Kind::Put, _) => "s3:ObjectCreated:Put",
        (Kind::Delete, Cause::Lifecycle) if has_marker => "s3:LifecycleExpiration:DeleteMarkerCreated",
        (Kind::Delete, Cause::Lifecycle) => "s3:LifecycleExpiration:Delete",
        (Kind::Delete, _) if has_marker => "s3:ObjectRemoved:DeleteMarkerCreated",
        (Kind::Delete, _) => "s3:ObjectRemoved:Delete",
        (Kind::Attributes, Cause::Tag) => "s3:ObjectTagging:Put",
        (Kind::Attributes, Cause::Untag) => "s3:ObjectTagging:Delete",
        (Kind::Attributes, Cause::Acl) => "s3:ObjectAcl:Put",
        (Kind::Attributes | Kind::Unspecified, _) => return None,
    })
}

fn covers(pattern: &str, event: &str) -> bool {
    pattern == event
        || pattern
            .strip_suffix(":*")
            .is_some_and(|family| event.rsplit_once(':').is_some_and(|(own, _)| own == family))
}

/// # Errors
/// The reason, if no change ever has this name or a name of this family.
pub fn check_event(pattern: &str) -> Result<(), String> {
    if EVENTS.iter().any(|event| covers(pattern, event)) {
        Ok(())
    } else if pattern.starts_with("s3:ObjectAccessed") {
        Err("reads make no events: with mc, add --event put,delete".to_owned())
    } else {
        let pattern = &pattern[..pattern.floor_char_boundary(100)];
        Err(format!("there is no event {pattern:?}: use one of {}, or * as its last part", EVENTS.join(", ")))
    }
}

/// The target that `arn:PARTITION:sqs:REGION:TARGET:webhook` names, which is MinIO's form.
pub fn target_of_arn(arn: &str) -> Option<&str> {
    match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, target, "webhook"] if !target.is_empty() => Some(target),
        _ => None,
    }
}

pub fn arn_of_target(target: &str) -> String {
    format!("arn:dfs:sqs::{target}:webhook")
}

/// How a record spells keys.
#[derive(Clone, Copy, Debug)]
pub enum KeyEncoding {
    /// As in a form, which is what receivers of webhooks expect.
    Form,
    /// As they are, which is what clients of the listen API expect.
    Verbatim,
}

/// The record for a change, if the rule asks for it.
pub fn record(
    rule: &NotificationRule,
    bucket: &str,
    change: &FileChange,
    encoding: KeyEncoding,
) -> Option<Value> {
    let name = event_name(change).filter(|name| rule.events.iter().any(|pattern| covers(pattern, name)))?;
    if !change.key.starts_with(&rule.prefix) || !change.key.ends_with(&rule.suffix) {
        return None;
    }
    let key = match encoding {
        KeyEncoding::Form => percent::encode(&change.key, false).replace("%20", "+"),
        KeyEncoding::Verbatim => change.key.clone(),
    };
    let mut object = json!({ "key": key, "sequencer": format!("{:016X}", change.position) });
    if change.kind() != Kind::Delete {
        object["size"] = change.size.into();
        object["eTag"] = change.etag.as_str().into();
    }
    if !change.version_id.is_empty() {
        object["versionId"] = change.version_id.as_str().into();
    }
    Some(json!({
        "eventVersion": "2.1",
        "eventSource": "dfs:s3",
        "awsRegion": "",
        "eventTime": dates::iso(change.unix_ms),
        "eventName": name,
        "userIdentity": { "principalId": change.writer },
        "requestParameters": {},
        "responseElements": {},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule.id,
            "bucket": { "name": bucket, "arn": format!("arn:aws:s3:::{bucket}") },
            "object": object,
        },
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn rules_can_ask_for_exactly_the_events_that_occur() {
        let mut occurring = BTreeSet::new();
        for (kind, cause) in (0..4).flat_map(|kind| (0..11).map(move |cause| (kind, cause))) {
            for version_id in ["", "7"] {
                occurring.extend(event_name(&FileChange {
                    kind,
                    cause,
                    version_id: version_id.into(),
                    ..Default::default()
                }));
            }
        }
        assert_eq!(occurring, EVENTS.iter().copied().collect());
        assert_eq!(check_event("s3:ObjectCreated:*"), Ok(()));
        for never in ["", "*", "s3:*", "s3:ObjectCreated", "s3:ObjectCreated:Post", "s3:ObjectAccessed:*"] {
            assert!(check_event(never).is_err(), "{never}");
        }
    }

    #[test]
    fn a_rule_filters_by_event_prefix_and_suffix() {
        let rule = NotificationRule {
            events: vec!["s3:ObjectCreated:*".into()],
            prefix: "in/".into(),
            suffix: ".jpg".into(),
            ..Default::default()
        };
        let key = |kind: Kind, key: &str| {
            let change = FileChange { kind: kind.into(), key: key.into(), ..Default::default() };
            record(&rule, "photos", &change, KeyEncoding::Form)
                .map(|record| record["s3"]["object"]["key"].clone())
        };
        assert_eq!(key(Kind::Put, "in/a b+ü%20.jpg"), Some(json!("in/a+b%2B%C3%BC%2520.jpg")));
        assert_eq!(
            [key(Kind::Delete, "in/a.jpg"), key(Kind::Put, "a.jpg"), key(Kind::Put, "in/a")],
            [None, None, None]
        );
    }
}
