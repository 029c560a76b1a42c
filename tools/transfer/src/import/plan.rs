//! Compares the history of one key at the source with the one here. Both are oldest first. Versions can only be appended.

use std::collections::{HashMap, HashSet};

use dfs_client::v1::FileInfo;

use super::listing::{NULL_ID, SourceVersion};

#[derive(Default)]
pub(super) struct KeyPlan<'h> {
    /// Versions that have arrived, with their numbers here.
    pub present: Vec<(&'h SourceVersion, u64)>,
    pub missing: &'h [SourceVersion],
    /// They stay: a source that was emptied by mistake must not empty its copy.
    pub only_here: Vec<&'h FileInfo>,
    /// Why appending cannot make the histories equal.
    pub conflict: Option<&'static str>,
}

/// `replaces`: the source has no versioning, so what it has now takes the place of what it had.
pub(super) fn plan<'h>(source: &'h [SourceVersion], here: &'h [FileInfo], replaces: bool) -> KeyPlan<'h> {
    let indices: HashMap<&str, usize> =
        source.iter().enumerate().map(|(index, version)| (version.id.as_str(), index)).collect();
    let (mut plan, mut seen) = (KeyPlan::default(), HashSet::new());
    let mut orphaned_head = None;
    for info in here {
        match info.origin.as_ref().and_then(|origin| indices.get(origin.version_id.as_str())) {
            Some(&index) if is_copy(info, &source[index]) && seen.insert(index) => {
                if index != plan.present.len() {
                    plan.conflict =
                        Some("the source has versions in another order, or older ones that are not here");
                }
                plan.present.push((&source[index], info.version));
                orphaned_head = None;
            }
            Some(&index) if source[index].id != NULL_ID => {
                plan.conflict = Some("a version has changed at the source")
            }
            _ => {
                plan.only_here.push(info);
                orphaned_head = info.origin.as_ref();
            }
        }
    }
    let missing = &source[plan.present.len()..];
    if indices.len() != source.len() {
        plan.conflict = Some("the source lists a version twice");
    } else if replaces && !missing.is_empty() {
        plan.only_here.clear();
    } else if orphaned_head.zip(missing.first()).is_some_and(|(head, next)| next.unix_ms < head.unix_ms) {
        plan.conflict = Some("the source has versions that are older than the newest one here");
    }
    if plan.conflict.is_none() {
        plan.missing = missing;
    }
    plan
}

fn is_copy(info: &FileInfo, of: &SourceVersion) -> bool {
    (info.last_modified_ms(), info.size, info.deleted) == (of.unix_ms, of.size, of.marker)
        && (of.etag.is_none() || of.etag == info.etag)
}

#[cfg(test)]
mod tests {
    use dfs_client::v1::Origin;

    use super::*;

    /// Histories are `ID@TIME ...`. Returns how many are present, missing and only here, or None for a conflict.
    fn check(source: &str, here: &str, replaces: bool) -> Option<[usize; 3]> {
        let parse = |text: &str| -> Vec<(String, u64)> {
            let pairs = text.split_whitespace().filter_map(|word| word.split_once('@'));
            pairs.map(|(id, time)| (id.to_owned(), time.parse().unwrap())).collect()
        };
        let listed = |(id, unix_ms)| SourceVersion { id, unix_ms, ..Default::default() };
        let arrived = |(version_id, unix_ms)| FileInfo {
            origin: Some(Origin { version_id, unix_ms }),
            ..Default::default()
        };
        let source: Vec<_> = parse(source).into_iter().map(listed).collect();
        let here: Vec<_> = parse(here).into_iter().map(arrived).collect();
        let plan = plan(&source, &here, replaces);
        assert!(plan.conflict.is_none() || plan.missing.is_empty());
        plan.conflict.is_none().then_some([plan.present.len(), plan.missing.len(), plan.only_here.len()])
    }

    #[test]
    fn an_import_resumes_behind_the_last_origin() {
        assert_eq!(check("a@1 b@1 c@2", "", false), Some([0, 3, 0]));
        assert_eq!(check("a@1 b@1 c@2", "a@1", false), Some([1, 2, 0]));
        assert_eq!(check("a@1 b@1", "a@1 b@1", false), Some([2, 0, 0]));
    }

    #[test]
    fn deletions_at_the_source_are_reported() {
        assert_eq!(check("a@1 c@3", "a@1 b@2", false), Some([1, 1, 1]));
        assert_eq!(check("", "null@1", true), Some([0, 0, 1]));
        assert_eq!(check("a@2 null@3", "null@1 a@2", false), Some([1, 1, 1]));
        assert_eq!(check("null@1", "null@2", true), Some([0, 1, 0]));
    }

    #[test]
    fn nothing_is_appended_out_of_order_or_twice() {
        for (source, here) in
            [("a@1 b@2", "b@2"), ("a@1", "b@2"), ("a@1 b@1", "b@1 a@1"), ("a@2", "a@1"), ("a@1 a@1", "")]
        {
            assert_eq!(check(source, here, false), None, "{source} / {here}");
        }
    }
}
