//! Which lifecycle rules a bucket can have. The cluster decides by this, and so does a dry run.

use std::collections::BTreeSet;

use dfs_types::limits::{
    MAX_KEY_BYTES, MAX_LIFECYCLE_BYTES, MAX_LIFECYCLE_DAYS, MAX_LIFECYCLE_ID_BYTES, MAX_LIFECYCLE_KEPT,
    MAX_LIFECYCLE_RULES, MAX_LIFECYCLE_TAG_BYTES, MAX_TAGS,
};
use dfs_types::{DfsError, ErrorCode, Tags, tags};

use crate::v1;

/// # Errors
/// `invalid_argument`, with the rule and what is wrong with it.
pub fn check(rules: &[v1::LifecycleRule]) -> Result<(), DfsError> {
    if rules.len() > MAX_LIFECYCLE_RULES {
        return Err(invalid(format!("a bucket has at most {MAX_LIFECYCLE_RULES} lifecycle rules")));
    }
    if rules.iter().map(prost::Message::encoded_len).sum::<usize>() > MAX_LIFECYCLE_BYTES {
        return Err(invalid(format!(
            "the lifecycle rules of a bucket have at most {MAX_LIFECYCLE_BYTES} bytes together: shorten their ids and prefixes"
        )));
    }
    let mut ids = BTreeSet::new();
    for rule in rules {
        let wrong = |why: &str| Err(invalid(format!("lifecycle rule {:?} {why}", rule.id)));
        if rule.id.is_empty() || rule.id.len() > MAX_LIFECYCLE_ID_BYTES {
            return Err(invalid(format!(
                "a lifecycle rule needs an id of 1 to {MAX_LIFECYCLE_ID_BYTES} bytes"
            )));
        }
        if !ids.insert(&rule.id) {
            return wrong("has the same id as another rule");
        }
        if rule.prefix.len() > MAX_KEY_BYTES {
            return wrong("has a prefix that is longer than a key can be");
        }
        let days = [rule.expire_days, rule.past_days, rule.abort_days];
        if days.into_iter().any(|days| days > MAX_LIFECYCLE_DAYS) || rule.past_kept > MAX_LIFECYCLE_KEPT {
            return wrong("has a number that is too large");
        }
        if rule.past_kept > 0 && rule.past_days == 0 {
            return wrong("keeps a number of old versions, but has no days after which others are deleted");
        }
        if rule.expire_days > 0 && rule.expire_unix_ms > 0 {
            return wrong("has both days and a date for files: only one of them is possible");
        }
        let does_nothing = days == [0; 3] && rule.expire_unix_ms == 0 && !rule.expire_delete_markers;
        if does_nothing {
            return wrong("deletes nothing");
        }
        let has_size = rule.larger_than.is_some() || rule.smaller_than.is_some();
        if has_size && (rule.abort_days > 0 || rule.expire_delete_markers) {
            return wrong("has a filter by size, but unfinished uploads and delete markers have no size");
        }
        if !rule.tags.is_empty() && (rule.abort_days > 0 || rule.expire_delete_markers) {
            return wrong("has a filter by tags, but unfinished uploads and delete markers have no tags");
        }
        let wanted: Tags = rule.tags.iter().map(|tag| (tag.name.clone(), tag.value.clone())).collect();
        if wanted.len() < rule.tags.len() {
            return wrong("has two tags with the same name");
        }
        tags::check(&wanted, MAX_TAGS)?;
    }
    let tag_bytes = |rule: &v1::LifecycleRule| -> usize {
        rule.tags.iter().map(|tag| tag.name.len() + tag.value.len()).sum()
    };
    if rules.iter().map(tag_bytes).sum::<usize>() > MAX_LIFECYCLE_TAG_BYTES {
        return Err(invalid(format!(
            "the tags in the lifecycle rules of a bucket have at most {MAX_LIFECYCLE_TAG_BYTES} bytes together"
        )));
    }
    Ok(())
}

fn invalid(message: String) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule() -> v1::LifecycleRule {
        v1::LifecycleRule { id: "a".into(), expire_days: 1, ..Default::default() }
    }

    fn tag(name: &str) -> v1::RuleTag {
        v1::RuleTag { name: name.into(), value: "1".into() }
    }

    #[test]
    fn a_rule_deletes_something_and_says_what() {
        assert!(check(&[]).is_ok() && check(&[rule()]).is_ok());
        let many = |count: u32, prefix_bytes: usize| -> Vec<v1::LifecycleRule> {
            let prefix = "a".repeat(prefix_bytes);
            (0..count)
                .map(|id| v1::LifecycleRule { id: id.to_string(), prefix: prefix.clone(), ..rule() })
                .collect()
        };
        assert!(check(&many(1000, 200)).is_ok() && check(&many(100, 1024)).is_ok());
        let none = v1::LifecycleRule { expire_days: 0, ..rule() };
        for bad in [
            vec![none.clone()],
            vec![rule(), rule()],
            vec![v1::LifecycleRule { id: String::new(), ..rule() }],
            vec![v1::LifecycleRule { id: "a".repeat(256), ..rule() }],
            vec![v1::LifecycleRule { prefix: "a".repeat(1025), ..rule() }],
            vec![v1::LifecycleRule { expire_unix_ms: 1, ..rule() }],
            vec![v1::LifecycleRule { expire_days: 36_501, ..rule() }],
            vec![v1::LifecycleRule { past_kept: 1, ..rule() }],
            vec![v1::LifecycleRule { past_kept: 101, past_days: 1, ..rule() }],
            vec![v1::LifecycleRule { abort_days: 1, larger_than: Some(1), ..none.clone() }],
            vec![v1::LifecycleRule { abort_days: 1, tags: vec![tag("a")], ..none }],
            vec![v1::LifecycleRule { tags: vec![tag("a"), tag("a")], ..rule() }],
            vec![v1::LifecycleRule { tags: vec![tag("aws:a")], ..rule() }],
            many(1001, 0),
            many(1000, 1024),
        ] {
            assert!(check(&bad).is_err(), "{bad:?}");
        }
    }
}
