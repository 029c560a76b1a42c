//! The names of S3's events, and which of them a rule of a webhook or of MinIO's listen API asks for.

use std::collections::BTreeSet;

use dfs_proto::v1::{
    FileChange, FileChangeCause as Cause, FileChangeKind as Kind, NotificationRule, ObjectEvent,
    ObjectEventKind as Event,
};

use crate::minio_policy::matches;

/// In a prefix or a suffix, as at MinIO.
pub const WILDCARDS: [char; 2] = ['*', '?'];
const PUT: &str = "s3:ObjectCreated:Put";
const AWS_NAMES: &[(Event, &str)] = &[
    (Event::Put, PUT),
    (Event::Post, "s3:ObjectCreated:Post"),
    (Event::Copy, "s3:ObjectCreated:Copy"),
    (Event::Multipart, "s3:ObjectCreated:CompleteMultipartUpload"),
    (Event::Delete, "s3:ObjectRemoved:Delete"),
    (Event::DeleteMarker, "s3:ObjectRemoved:DeleteMarkerCreated"),
    (Event::Expire, "s3:LifecycleExpiration:Delete"),
    (Event::ExpireMarker, "s3:LifecycleExpiration:DeleteMarkerCreated"),
    (Event::Tag, "s3:ObjectTagging:Put"),
    (Event::Untag, "s3:ObjectTagging:Delete"),
    (Event::Acl, "s3:ObjectAcl:Put"),
];
/// No `*` stands for these. A receiver of `s3:ObjectCreated:*` that tags what it gets would call itself for ever.
const MINIO_NAMES: &[(Event, &str)] = &[
    (Event::Tag, "s3:ObjectCreated:PutTagging"),
    (Event::Untag, "s3:ObjectCreated:DeleteTagging"),
    (Event::Retention, "s3:ObjectCreated:PutRetention"),
    (Event::LegalHold, "s3:ObjectCreated:PutLegalHold"),
];
/// Rules may have these, as they may at AWS in a bucket that has neither replication nor storage classes.
const NEVER_OCCURRING: &[&str] = &[
    "s3:IntelligentTiering",
    "s3:LifecycleTransition",
    "s3:ObjectRestore:Completed",
    "s3:ObjectRestore:Delete",
    "s3:ObjectRestore:Post",
    "s3:ReducedRedundancyLostObject",
    "s3:Replication:OperationFailedReplication",
    "s3:Replication:OperationMissedThreshold",
    "s3:Replication:OperationNotTracked",
    "s3:Replication:OperationReplicatedAfterThreshold",
];

/// The event as far as a change tells it, which is all that is known below feature level 10.
pub fn event_of(change: FileChange) -> ObjectEvent {
    let has_marker = !change.version_id.is_empty();
    let kind = match (change.kind(), change.cause()) {
        (Kind::Put, Cause::Copy | Cause::Rename) => Event::Copy,
        (Kind::Put, Cause::Multipart) => Event::Multipart,
        (Kind::Put, _) => Event::Put,
        (Kind::Delete, Cause::Lifecycle) if has_marker => Event::ExpireMarker,
        (Kind::Delete, Cause::Lifecycle) => Event::Expire,
        (Kind::Delete, _) if has_marker => Event::DeleteMarker,
        (Kind::Delete, _) => Event::Delete,
        (Kind::Attributes, Cause::Tag) => Event::Tag,
        (Kind::Attributes, Cause::Untag) => Event::Untag,
        (Kind::Attributes, Cause::Acl) => Event::Acl,
        (Kind::Attributes | Kind::Unspecified, _) => Event::Unspecified,
    };
    ObjectEvent { kind: kind.into(), former_kind: kind.into(), version: Some(change), ..Default::default() }
}

/// Such an event has no size, ETag or headers.
pub fn is_removal(kind: Event) -> bool {
    matches!(kind, Event::Delete | Event::DeleteMarker | Event::Expire | Event::ExpireMarker)
}

/// A rule, as it selects events.
pub struct EventFilter {
    pub rule: NotificationRule,
    by_former_kind: bool,
}

impl EventFilter {
    /// Below feature level 10, `s3:ObjectCreated:Put` also stands for a form, and for an older version that is current again.
    /// Receivers rely on that, so a rule from then keeps its events, unless it names one that did not exist.
    pub fn new(rule: NotificationRule, since_level_10: bool) -> Self {
        let names = |end: &str| rule.events.iter().any(|event| event.ends_with(end));
        let is_newer =
            since_level_10 || ["Created:Post", ":PutRetention", ":PutLegalHold"].into_iter().any(names);
        Self { by_former_kind: !is_newer && names(PUT), rule }
    }

    /// The kind and the name under which the rule asks for this event, if it does.
    pub fn select(&self, event: &ObjectEvent) -> Option<(Event, &'static str)> {
        let (rule, key) = (&self.rule, &event.version.as_ref()?.key);
        let (prefix, suffix) = (&rule.prefix, &rule.suffix);
        let begins =
            key.starts_with(prefix) || (prefix.contains(WILDCARDS) && matches(&format!("{prefix}*"), key));
        let ends =
            || key.ends_with(suffix) || (suffix.contains(WILDCARDS) && matches(&format!("*{suffix}"), key));
        if !(begins && ends()) {
            return None;
        }
        let kind = if self.by_former_kind { event.former_kind() } else { event.kind() };
        let find = |names: &[(Event, &'static str)], asks: fn(&str, &str) -> bool| {
            let mut names = names.iter().copied();
            names.find(|(own, name)| *own == kind && rule.events.iter().any(|pattern| asks(pattern, name)))
        };
        find(MINIO_NAMES, |pattern, name| pattern == name).or_else(|| find(AWS_NAMES, covers))
    }
}

fn covers(pattern: &str, event: &str) -> bool {
    pattern == event
        || pattern
            .strip_suffix(":*")
            .filter(|family| family.contains(':'))
            .is_some_and(|family| event.rsplit_once(':').is_some_and(|(own, _)| own == family))
}

/// # Errors
/// The reason, if a rule cannot have this name or this family of names.
pub fn check_event(pattern: &str) -> Result<(), String> {
    let names = || AWS_NAMES.iter().chain(MINIO_NAMES).map(|(_, name)| *name);
    if names().chain(NEVER_OCCURRING.iter().copied()).any(|name| covers(pattern, name)) {
        Ok(())
    } else if pattern.starts_with("s3:ObjectAccessed") {
        Err("reads make no events: with mc, add --event put,delete".to_owned())
    } else {
        let pattern = &pattern[..pattern.floor_char_boundary(100)];
        let names = names().collect::<Vec<_>>().join(", ");
        Err(format!("there is no event {pattern:?}: use one of {names}, or * as its last part"))
    }
}

/// Leaves out each rule that only repeats an earlier one. One with an id of its own stays.
pub fn without_repetitions(rules: Vec<NotificationRule>) -> Vec<NotificationRule> {
    let mut seen = BTreeSet::new();
    let is_new = |rule: &NotificationRule| {
        let arn = if rule.arn.is_empty() { arn_of_target(&rule.target) } else { rule.arn.clone() };
        let events: BTreeSet<_> = rule.events.iter().cloned().collect();
        seen.insert((rule.target.clone(), arn, events, rule.prefix.clone(), rule.suffix.clone()))
            || !rule.id.is_empty()
    };
    rules.into_iter().filter(is_new).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(events: &[&str], since_level_10: bool, kind: Event, former: Event) -> Option<&'static str> {
        let events = events.iter().map(|event| event.to_string()).collect();
        let event = ObjectEvent {
            kind: kind.into(),
            former_kind: former.into(),
            version: Some(FileChange::default()),
            ..Default::default()
        };
        let filter = EventFilter::new(NotificationRule { events, ..Default::default() }, since_level_10);
        filter.select(&event).map(|(_, name)| name)
    }

    #[test]
    fn rules_can_ask_for_each_event_by_each_of_its_names() {
        for kind in (1..).map_while(|number| Event::try_from(number).ok()) {
            assert!(AWS_NAMES.iter().chain(MINIO_NAMES).any(|(own, _)| *own == kind), "{kind:?}");
        }
        for &(kind, name) in AWS_NAMES.iter().chain(MINIO_NAMES) {
            assert_eq!(check_event(name), Ok(()));
            assert_eq!(selected(&[name], true, kind, Event::Unspecified), Some(name));
        }
        assert_eq!(selected(&["s3:ObjectCreated:*"], true, Event::Tag, Event::Tag), None);
        assert_eq!(check_event("s3:Replication:*"), Ok(()));
        for never in ["", "*", "s3:*", "s3:ObjectCreated", "s3:ObjectAccessed:*"] {
            assert!(check_event(never).is_err(), "{never}");
        }
    }

    #[test]
    fn only_a_put_rule_from_level_9_gets_forms_and_uncovered_versions_as_puts() {
        for kind in [Event::Post, Event::Unspecified] {
            assert_eq!(selected(&[PUT], false, kind, Event::Put), Some(PUT));
            assert_eq!(selected(&[PUT], true, kind, Event::Put), None);
        }
        let post = "s3:ObjectCreated:Post";
        assert_eq!(selected(&[PUT, post], false, Event::Post, Event::Put), Some(post));
        assert_eq!(selected(&["s3:ObjectCreated:*"], false, Event::Post, Event::Put), Some(post));
    }

    #[test]
    fn a_filter_can_have_wildcards() {
        for (prefix, suffix, key, fires) in [
            ("", "*.jpg", "in/a.jpg", true),
            ("", "*.jpg", "a.jpg.txt", false),
            ("in/*", ".jp?g", "in/a.jpeg", true),
            ("*/raw/", "", "a/raw/b", true),
            ("*/raw/", "", "raw/b", false),
        ] {
            let (events, prefix, suffix) = (vec![PUT.to_owned()], prefix.to_owned(), suffix.to_owned());
            let filter =
                EventFilter::new(NotificationRule { events, prefix, suffix, ..Default::default() }, true);
            let change = FileChange { kind: Kind::Put.into(), key: key.into(), ..Default::default() };
            assert_eq!(filter.select(&event_of(change)).is_some(), fires, "{:?} {key}", filter.rule);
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
        let filter = EventFilter::new(rule, true);
        let asks = |(kind, key): (Kind, &str)| {
            let change = FileChange { kind: kind.into(), key: key.into(), ..Default::default() };
            filter.select(&event_of(change)).is_some()
        };
        let changes =
            [(Kind::Put, "in/a.jpg"), (Kind::Delete, "in/a.jpg"), (Kind::Put, "a.jpg"), (Kind::Put, "in/a")];
        assert_eq!(changes.map(asks), [true, false, false, false]);
    }
}
