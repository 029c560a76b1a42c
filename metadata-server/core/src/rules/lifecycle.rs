//! Lifecycle rules: what a bucket deletes by itself, as in S3.
//!
//! The leader walks over the buckets that have rules, and proposes what is due (`query/lifecycle.rs`). Apply asks the same
//! functions again (`ops/expire_objects.rs`), with the clocks of the state. So a leader that is wrong about the time, or that
//! looked at an old state, deletes nothing too early.
//!
//! **Tags** are sealed, and only servers have the keys. So the leader finds out which rules with tags are about a version. The
//! command says so, and for which tags. Apply relies on that as long as the version has these tags and the bucket these rules.
//! Policies do the same (`authz/tags.rs`).

use dfs_proto::v1;
use dfs_types::{FileId, Tags};

use super::clocks::{DAY_MS, both_passed};
use crate::kv::KvRead;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError};

/// The delete markers that a search for spared versions passes. Content behind more of them stays until they have expired.
const MAX_MARKERS_PASSED: usize = 256;

/// How long a day of a rule is. A cluster for tests can be founded with a short one.
pub fn lifecycle_day_ms(kv: &dyn KvRead) -> Result<u64, RowError> {
    let own = rows::get::<ClusterMeta>(kv, &Field)?.map(|row| row.lifecycle_day_ms);
    Ok(own.filter(|ms| *ms > 0).unwrap_or(DAY_MS))
}

/// The version below which past versions of a file may go, if the newest `count` are spared. 0: it has no more than these.
///
/// `markers_count` is for dropping a marker. They never count against content: repeated deletes would push all of it out.
pub(crate) fn spared_from(
    kv: &dyn KvRead,
    file_id: FileId,
    count: u32,
    markers_count: bool,
) -> Result<u64, RowError> {
    let (mut missing, mut markers, mut oldest) = (count as usize, 0, u64::MAX);
    while missing > 0 {
        let after = (oldest != u64::MAX).then_some((file_id, Newest(oldest)));
        // The newest come first.
        let page = rows::scan::<PastVersions>(kv, &file_id, after.as_ref(), missing)?;
        if page.len() < missing || markers > MAX_MARKERS_PASSED {
            return Ok(0);
        }
        for (key, ()) in page {
            oldest = key.1.0;
            if markers_count || !rows::must_get::<Versions>(kv, &key)?.marker {
                missing -= 1;
            } else {
                markers += 1;
            }
        }
    }
    Ok(oldest)
}

/// The rules of a bucket, and the time at which they are asked.
pub(crate) struct Due<'r> {
    row: &'r v1::LifecycleRow,
    pub clock: v1::ClockRow,
    day_ms: u64,
}

impl<'r> Due<'r> {
    pub fn new(row: &'r v1::LifecycleRow, clock: v1::ClockRow, day_ms: u64) -> Self {
        Self { row, clock, day_ms }
    }

    /// The places of the rules with tags that are about a version with these ones.
    pub fn about_tags(&self, tags: &Tags) -> Vec<u32> {
        let has = |tag: &v1::RuleTag| tags.get(&tag.name) == Some(&tag.value);
        let is_about = |rule: &v1::LifecycleRule| !rule.tags.is_empty() && rule.tags.iter().all(has);
        (0..).zip(&self.row.rules).filter(|(_, rule)| is_about(rule)).map(|(place, _)| place).collect()
    }

    /// Whether some rule is only about versions with certain tags.
    pub fn looks_at_tags(&self) -> bool {
        self.row.rules.iter().any(|rule| !rule.disabled && !rule.tags.is_empty())
    }

    /// The rules that are about content with this key and size. `by_tags`: as [`Self::about_tags`] finds them; None stands for
    /// all of them.
    fn rules<'s>(
        &'s self,
        key: &'s str,
        size: u64,
        by_tags: Option<&'s [u32]>,
    ) -> impl Iterator<Item = &'r v1::LifecycleRule> {
        let fits = move |place: u32, rule: &v1::LifecycleRule| {
            !rule.disabled
                && key.starts_with(&rule.prefix)
                && rule.larger_than.is_none_or(|bytes| size > bytes)
                && rule.smaller_than.is_none_or(|bytes| size < bytes)
                && (rule.tags.is_empty() || by_tags.is_none_or(|places| places.contains(&place)))
        };
        (0..).zip(&self.row.rules).filter(move |(place, rule)| fits(*place, rule)).map(|(_, rule)| rule)
    }

    /// The rules that are about what has this key, and neither size nor tags.
    fn rules_without_content<'s>(&'s self, key: &'s str) -> impl Iterator<Item = &'r v1::LifecycleRule> {
        self.row.rules.iter().filter(move |rule| {
            let has_filter =
                rule.larger_than.is_some() || rule.smaller_than.is_some() || !rule.tags.is_empty();
            !rule.disabled && !has_filter && key.starts_with(&rule.prefix)
        })
    }

    /// Whether so many days have passed since a moment. `cluster_ms` is 0 for what is from before feature level 5.
    fn is_older(&self, days: u32, cluster_ms: u64, unix_ms: u64) -> bool {
        let cluster_ms = if cluster_ms == 0 { self.row.since_ms } else { cluster_ms };
        let span = u64::from(days) * self.day_ms;
        days > 0 && both_passed(&self.clock, cluster_ms.saturating_add(span), unix_ms.saturating_add(span))
    }

    fn has_expired(&self, rule: &v1::LifecycleRule, version: &v1::VersionRow) -> bool {
        let by_date =
            rule.expire_unix_ms > 0 && both_passed(&self.clock, rule.expire_cluster_ms, rule.expire_unix_ms);
        by_date || self.is_older(rule.expire_days, version.written_ms, version.unix_ms)
    }

    /// Whether the current version of a key is deleted now. `by_tags`: the rules with tags that are about it.
    pub fn expires(&self, key: &str, version: &v1::VersionRow, by_tags: &[u32]) -> bool {
        self.rules(key, version.size, Some(by_tags)).any(|rule| self.has_expired(rule, version))
    }

    /// The first rule that will delete the current version of a key.
    pub fn expiration(&self, key: &str, version: &v1::VersionRow, by_tags: &[u32]) -> Option<v1::Expiration> {
        earliest(self.rules(key, version.size, Some(by_tags)), |rule| match rule.expire_unix_ms {
            0 => self.after(rule.expire_days, version.unix_ms),
            date => Some(date),
        })
    }

    /// The first rule that will end a multipart upload.
    pub fn end_of_upload(&self, upload: &v1::UploadRow) -> Option<v1::Expiration> {
        earliest(self.rules_without_content(&upload.key), |rule| {
            self.after(rule.abort_days, upload.created_unix_ms)
        })
    }

    /// None for 0 days, which a rule has if it does not do this.
    fn after(&self, days: u32, unix_ms: u64) -> Option<u64> {
        (days > 0).then(|| unix_ms.saturating_add(u64::from(days) * self.day_ms))
    }

    /// Whether the current version may be due, as far as the head of a name shows it. Most files are too young, and then their versions need
    /// not be read.
    pub fn may_expire(&self, key: &str, head: &v1::HeadRow) -> bool {
        let old =
            |days: u32| self.clock.unix_ms >= head.unix_ms.saturating_add(u64::from(days) * self.day_ms);
        let may = |rule: &v1::LifecycleRule| {
            rule.expire_unix_ms > 0 || (rule.expire_days > 0 && old(rule.expire_days))
        };
        self.rules(key, head.size, None).any(may)
    }

    /// Whether a delete marker that is the only version of its key is deleted now.
    pub fn expires_delete_marker(&self, key: &str, marker: &v1::VersionRow) -> bool {
        let mut rules = self.rules_without_content(key);
        rules.any(|rule| rule.expire_delete_markers || self.has_expired(rule, marker))
    }

    /// Whether some rule is about past versions of this key.
    pub fn drops_past(&self, key: &str) -> bool {
        self.row
            .rules
            .iter()
            .any(|rule| !rule.disabled && rule.past_days > 0 && key.starts_with(&rule.prefix))
    }

    /// How many newer past versions have to be there so that this one is dropped now. None: it stays.
    pub fn spares(&self, key: &str, past: &v1::VersionRow, by_tags: &[u32]) -> Option<u32> {
        let since = past.past_since?;
        let due = |rule: &&v1::LifecycleRule| self.is_older(rule.past_days, since.cluster_ms, since.unix_ms);
        // Delete markers are versions too.
        if past.marker {
            return self.rules_without_content(key).filter(due).map(|rule| rule.past_kept).min();
        }
        self.rules(key, past.size, Some(by_tags)).filter(due).map(|rule| rule.past_kept).min()
    }

    /// Whether a multipart upload is ended now.
    pub fn aborts(&self, upload: &v1::UploadRow) -> bool {
        let due = |rule: &v1::LifecycleRule| {
            self.is_older(rule.abort_days, upload.begun_ms, upload.created_unix_ms)
        };
        self.rules_without_content(&upload.key).any(due)
    }
}

fn earliest<'r>(
    rules: impl Iterator<Item = &'r v1::LifecycleRule>,
    time_of: impl Fn(&v1::LifecycleRule) -> Option<u64>,
) -> Option<v1::Expiration> {
    let (unix_ms, rule_id) = rules.filter_map(|rule| Some((time_of(rule)?, &rule.id))).min()?;
    Some(v1::Expiration { unix_ms, rule_id: rule_id.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule() -> v1::LifecycleRule {
        v1::LifecycleRule { id: "a".into(), expire_days: 1, ..Default::default() }
    }

    /// One clock that is wrong must not delete anything.
    #[test]
    fn a_day_has_passed_when_both_clocks_say_so() {
        let row = v1::LifecycleRow { rules: vec![rule()], position: 1, since_ms: 500 };
        let expires = |cluster_ms, unix_ms, written_ms| {
            let clock = v1::ClockRow { cluster_ms, unix_ms, ..Default::default() };
            let version = v1::VersionRow { written_ms, unix_ms: 7000, ..Default::default() };
            Due::new(&row, clock, DAY_MS).expires("a", &version, &[])
        };
        assert!(expires(DAY_MS + 100, DAY_MS + 7000, 100));
        assert!(!expires(DAY_MS + 99, DAY_MS + 7000, 100) && !expires(DAY_MS + 100, DAY_MS + 6999, 100));
        // From before the cluster noted it.
        assert!(expires(DAY_MS + 500, DAY_MS + 7000, 0) && !expires(DAY_MS + 499, DAY_MS + 7000, 0));
    }

    #[test]
    fn rules_are_about_prefixes_and_sizes() {
        let only = v1::LifecycleRule {
            prefix: "tmp/".into(),
            larger_than: Some(10),
            smaller_than: Some(20),
            ..rule()
        };
        let row = v1::LifecycleRow { rules: vec![only], ..Default::default() };
        let clock = v1::ClockRow { cluster_ms: DAY_MS, unix_ms: DAY_MS, ..Default::default() };
        let due = Due::new(&row, clock, DAY_MS);
        for (key, size, expected) in
            [("tmp/a", 11, true), ("tmp/a", 10, false), ("tmp/a", 20, false), ("a", 11, false)]
        {
            assert_eq!(
                due.expires(key, &v1::VersionRow { size, ..Default::default() }, &[]),
                expected,
                "{key} {size}"
            );
        }
        let marker = v1::VersionRow { marker: true, ..Default::default() };
        assert!(!due.expires_delete_marker("tmp/a", &marker), "it has no size");
    }
}
