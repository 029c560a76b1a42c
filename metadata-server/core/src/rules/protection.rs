//! A file that derives from another is no more open than its source. A bucket policy can hide a file by its tags, which the writer
//! of an edit may not see, and which a file on a local disk does not have. So the leader passes them on.
//!
//! The writer names the sources that it knows, and others are found by name. Either guess can be wrong. Therefore only the tags that
//! the policy compares are passed on, and only where they close the file further.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::PolicyTest;
use dfs_types::derived_names::{MAX_NAME_BYTES, backup_sources, conflict_sources, split_conflict_key};
use dfs_types::limits::MAX_TAGS;
use dfs_types::{BucketId, DfsError, Tags};

use super::versions::file_of;
use crate::authz::Rules;
use crate::authz::policies::{TAG_FACT, fits};
use crate::kv::KvRead;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};

/// The writer of a conflict copy began with one of these, and the writer who won may have dropped the tags.
const VERSIONS_BEFORE_CONFLICT: usize = 16;
const MAX_NEIGHBOURS: usize = 64;

/// A condition on one tag, in a statement that denies or allows.
struct TagCondition<'p> {
    name: &'p str,
    denies: bool,
    condition: &'p v1::PolicyCondition,
}

/// Whether the bucket's policy has a condition on the tags of files.
pub fn compares_tags(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<bool, DfsError> {
    let policy = Rules::of(kv, bucket)?.and_then(|rules| rules.0.policy).unwrap_or_default();
    Ok(policy.statements.iter().any(|statement| tag_conditions(statement).next().is_some()))
}

/// The tags of an edit of `key` that brings `tags`. `named` gives the keys of the sources that its writer has named, and `open`
/// unseals the tags of a version in this bucket.
pub fn protected_tags(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    key: &str,
    mut tags: Tags,
    named: impl FnOnce() -> Result<Vec<String>, DfsError>,
    open: impl Fn(&v1::VersionRow) -> Result<Tags, DfsError>,
) -> Result<Tags, DfsError> {
    let policy = Rules::of(kv, bucket)?.and_then(|rules| rules.0.policy).unwrap_or_default();
    let conditions: Vec<TagCondition<'_>> = policy.statements.iter().flat_map(tag_conditions).collect();
    if conditions.is_empty() {
        return Ok(tags);
    }
    let names: BTreeSet<&str> = conditions.iter().map(|condition| condition.name).collect();
    let (bucket, mut all) = (BucketId::from_slice(&bucket.bucket_id)?, Vec::new());
    for source in named()? {
        if let Some(head) = rows::get::<Heads>(kv, &(bucket, Tail(source)))? {
            all.extend(newest(kv, &head, 1)?);
        }
    }
    all.extend(sources(kv, bucket, key)?);
    // The likeliest source comes last, and so decides between two values that close the file to different users.
    for source in all.iter().rev() {
        let theirs = open(source)?;
        for name in &names {
            if closes_further(&conditions, name, &theirs, &tags) {
                tags.remove(*name);
                tags.extend(theirs.get(*name).map(|value| ((*name).to_owned(), value.clone())));
            }
        }
    }
    if tags.len() > MAX_TAGS {
        tags.retain(|name, _| names.contains(name.as_str()));
    }
    Ok(tags)
}

fn tag_conditions(statement: &v1::PolicyStatement) -> impl Iterator<Item = TagCondition<'_>> {
    statement.conditions.iter().filter_map(|condition| {
        let name = condition.fact.strip_prefix(TAG_FACT)?;
        Some(TagCondition { name, denies: statement.denies, condition })
    })
}

/// Whether the tag `name` of `theirs` meets a Deny that `own` does not, or else misses an Allow that `own` meets.
fn closes_further(conditions: &[TagCondition<'_>], name: &str, theirs: &Tags, own: &Tags) -> bool {
    let only_first_meets = |denies: bool, first: &Tags, second: &Tags| {
        let mut of_tag = conditions.iter().filter(|one| one.name == name && one.denies == denies);
        of_tag.any(|one| one.is_met(first) && !one.is_met(second))
    };
    only_first_meets(true, theirs, own)
        || (!only_first_meets(true, own, theirs) && only_first_meets(false, own, theirs))
}

impl TagCondition<'_> {
    /// For some caller: a value with a variable stands for any value.
    fn is_met(&self, tags: &Tags) -> bool {
        let (found, values) = (tags.get(self.name), &self.condition.values);
        let any = |compare: fn(&str, &str) -> bool| {
            found
                .is_some_and(|found| values.iter().any(|value| value.contains("${") || compare(value, found)))
        };
        match self.condition.test() {
            PolicyTest::Absent => values.iter().any(|value| (value.as_str() == "true") == found.is_none()),
            _ if self.condition.if_exists && found.is_none() => true,
            PolicyTest::Equals => any(|value, found| value == found),
            PolicyTest::NotEquals => !any(|value, found| value == found),
            PolicyTest::Like => any(fits),
            PolicyTest::NotLike => !any(fits),
            PolicyTest::Unspecified | PolicyTest::InNetwork | PolicyTest::NotInNetwork => self.denies,
        }
    }
}

/// The versions from which new content under `key` may derive, the likeliest first.
fn sources(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Vec<v1::VersionRow>, RowError> {
    let head = |key: &str| rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())));
    let mut found = match head(key)? {
        Some(own) if !own.deleted => return newest(kv, &own, 1),
        // An editor has renamed or deleted the file, and writes it anew.
        Some(own) => newest(kv, &own, 1)?,
        None => last_backup(kv, bucket, key)?.into_iter().collect(),
    };
    for source in conflict_sources(key) {
        if let Some(source) = head(&source)? {
            found.extend(newest(kv, &source, VERSIONS_BEFORE_CONFLICT)?);
        }
    }
    // The stem was shortened at the boundary of a character.
    let may_be_cut = key.rsplit('/').next().is_some_and(|name| name.len() + 4 > MAX_NAME_BYTES);
    if let Some((stem, _)) = split_conflict_key(key).filter(|_| may_be_cut) {
        for (_, source) in neighbours(kv, bucket, stem)? {
            found.extend(newest(kv, &source, VERSIONS_BEFORE_CONFLICT)?);
        }
    }
    for source in backup_sources(key) {
        if let Some(source) = head(&source)? {
            found.extend(newest(kv, &source, 1)?);
        }
    }
    Ok(found)
}

/// A bucket without a trash keeps nothing under the name of a file that an editor has renamed to its backup.
fn last_backup(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Option<v1::VersionRow>, RowError> {
    let mut backups = Vec::new();
    for (name, head) in neighbours(kv, bucket, key)? {
        if !head.deleted && backup_sources(&name).iter().any(|source| source == key) {
            backups.extend(newest(kv, &head, 1)?);
        }
    }
    Ok(backups.into_iter().max_by_key(|row| row.written_ms))
}

/// The first keys that begin with `prefix`, and are in the same folder.
fn neighbours(
    kv: &dyn KvRead,
    bucket: BucketId,
    prefix: &str,
) -> Result<Vec<(String, v1::HeadRow)>, RowError> {
    let heads = rows::scan::<Heads>(kv, &(bucket, Tail(prefix.to_owned())), None, MAX_NEIGHBOURS)?;
    let heads = heads.into_iter().map(|((_, Tail(key)), head)| (key, head));
    Ok(heads.filter(|(key, _)| key.strip_prefix(prefix).is_some_and(|rest| !rest.contains('/'))).collect())
}

/// Without delete markers.
fn newest(kv: &dyn KvRead, head: &v1::HeadRow, count: usize) -> Result<Vec<v1::VersionRow>, RowError> {
    let file = file_of(head)?;
    if count == 1 && !head.deleted {
        return Ok(vec![rows::must_get::<Versions>(kv, &(file, Newest(head.version)))?]);
    }
    let versions = rows::scan::<Versions>(kv, &file, None, VERSIONS_BEFORE_CONFLICT)?;
    Ok(versions.into_iter().map(|(_, row)| row).filter(|row| !row.marker).take(count).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `theirs` replaces `own` under statements that deny or allow one value each. An empty value is a missing tag.
    fn passes(statements: &[(bool, &str)], theirs: &str, own: &str) -> bool {
        let equals = |value: &str| v1::PolicyCondition {
            test: PolicyTest::Equals.into(),
            values: vec![value.to_owned()],
            ..Default::default()
        };
        let all: Vec<_> = statements.iter().map(|(denies, value)| (*denies, equals(value))).collect();
        let conditions: Vec<_> = all
            .iter()
            .map(|(denies, condition)| TagCondition { name: "class", denies: *denies, condition })
            .collect();
        let tags = |value: &str| -> Tags {
            (!value.is_empty()).then(|| ("class".to_owned(), value.to_owned())).into_iter().collect()
        };
        closes_further(&conditions, "class", &tags(theirs), &tags(own))
    }

    #[test]
    fn a_tag_is_passed_on_only_where_it_closes() {
        let (deny, allow) = ((true, "draft"), (false, "public"));
        assert!(passes(&[deny], "draft", "") && passes(&[deny], "draft", "final"));
        assert!(!passes(&[deny], "", "draft") && !passes(&[deny], "final", ""));
        assert!(passes(&[allow], "", "public") && !passes(&[allow], "public", ""));
    }

    #[test]
    fn a_deny_weighs_more_than_an_allow_of_the_same_value() {
        let both = [(true, "draft"), (false, "draft")];
        assert!(passes(&both, "draft", "") && !passes(&both, "", "draft"));
    }
}
