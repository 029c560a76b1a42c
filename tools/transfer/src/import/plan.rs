//! Compares the history of one key at the source with the one here. Both are oldest first. Versions can only be appended.

use std::collections::{HashMap, HashSet};

use dfs_client::v1::FileInfo;

use super::page::{NULL_ID, SourceVersion};

/// The origin of a delete marker that hides a key whose current version was skipped.
pub(super) const PLACEHOLDER_ID: &str = "dfs:current-version-skipped";

#[derive(Default)]
pub(super) struct KeyPlan<'h> {
    /// Versions that have arrived, with their numbers here.
    pub present: Vec<(&'h SourceVersion, u64)>,
    pub missing: &'h [SourceVersion],
    /// Missing too, but newer versions have arrived.
    pub gaps: Vec<&'h SourceVersion>,
    /// The numbers of delete markers with [`PLACEHOLDER_ID`].
    pub placeholders: Vec<u64>,
    /// They stay: a source that was emptied by mistake must not empty its copy.
    pub only_here: Vec<&'h FileInfo>,
    /// Why appending cannot make the histories equal.
    pub conflict: Option<&'static str>,
}

impl KeyPlan<'_> {
    /// Whether a version that the source lacks stays the newest one here.
    pub fn keeps_head(&self) -> bool {
        let newest_copy = self.present.last().map(|(_, number)| *number);
        self.missing.is_empty() && self.only_here.last().map(|info| info.version) > newest_copy
    }
}

/// `replaces`: the source has no versioning, so what it has now takes the place of what it had.
pub(super) fn plan<'h>(source: &'h [SourceVersion], here: &'h [FileInfo], replaces: bool) -> KeyPlan<'h> {
    let indices: HashMap<&str, usize> =
        source.iter().enumerate().map(|(index, version)| (version.id.as_str(), index)).collect();
    let (mut plan, mut seen) = (KeyPlan::default(), HashSet::new());
    let (mut next, mut orphaned_head) = (0, None);
    for info in here {
        let id = info.origin.as_ref().map(|origin| origin.version_id.as_str());
        match id.and_then(|id| indices.get(id)) {
            _ if id == Some(PLACEHOLDER_ID) => plan.placeholders.push(info.version),
            Some(&index) if is_copy(info, source, index) && seen.insert(index) => {
                match source.get(next..index) {
                    Some(gap) => plan.gaps.extend(gap),
                    None => plan.conflict = Some("the source has its versions in another order"),
                }
                plan.present.push((&source[index], info.version));
                (next, orphaned_head) = (next.max(index + 1), None);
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
    let mut missing = &source[next..];
    let written_here = here.last().filter(|info| info.origin.is_none());
    if indices.len() != source.len() {
        plan.conflict = Some("the source lists a version twice");
    } else if let Some((own, theirs)) = written_here.zip(missing.last()) {
        if replaces && theirs.unix_ms < own.last_modified_ms() {
            missing = &[];
        } else {
            plan.conflict =
                Some("it was written or deleted here, and the source has versions that would replace that");
        }
    } else if replaces && !missing.is_empty() {
        plan.only_here.clear();
    } else if orphaned_head.zip(missing.first()).is_some_and(|(head, next)| next.unix_ms < head.unix_ms) {
        plan.conflict = Some("the source has versions that are older than the newest one here");
    }
    match plan.conflict {
        None => plan.missing = missing,
        Some(_) => plan.gaps.clear(),
    }
    plan
}

fn is_copy(info: &FileInfo, source: &[SourceVersion], index: usize) -> bool {
    let of = &source[index];
    // New tags can give an object a new time. Only `null` can be another write, and not below all later versions.
    let is_same_write = info.last_modified_ms() == of.unix_ms
        || of.id != NULL_ID
        || (of.in_order && index == 0 && source.len() > 1);
    is_same_write
        && (info.size, info.deleted) == (of.size, of.marker)
        && (of.etag.is_none() || of.etag == info.etag)
}

#[cfg(test)]
mod tests {
    use dfs_client::v1::Origin;

    use super::*;

    /// Histories are `ID@TIME ...`, and the id `own` was written here. Returns how many are present, missing and only here, or None for a conflict.
    fn check(source: &str, here: &str, replaces: bool) -> Option<[usize; 3]> {
        let parse = |text: &str| -> Vec<(String, u64)> {
            let pairs = text.split_whitespace().filter_map(|word| word.split_once('@'));
            pairs.map(|(id, time)| (id.to_owned(), time.parse().unwrap())).collect()
        };
        let listed = |(id, unix_ms)| SourceVersion { id, unix_ms, ..Default::default() };
        let arrived = |(version_id, unix_ms): (String, u64)| FileInfo {
            origin: (version_id != "own").then_some(Origin { version_id, unix_ms }),
            updated_unix_ms: unix_ms,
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
    fn a_history_goes_on_after_a_skipped_version() {
        assert_eq!(check("a@1 b@2 c@3 d@4", "a@1 c@3", false), Some([2, 1, 0]));
        assert_eq!(check("a@1 b@2", &format!("a@1 {PLACEHOLDER_ID}@1"), false), Some([1, 1, 0]));
    }

    #[test]
    fn a_new_time_is_no_new_version() {
        assert_eq!(check("a@9 b@2", "a@1", false), Some([1, 1, 0]));
    }

    #[test]
    fn what_users_wrote_here_stays_current() {
        assert_eq!(check("a@1", "a@1 own@5", false), Some([1, 0, 1]));
        assert_eq!(check("a@1 b@2", "a@1 own@5", false), None);
        assert_eq!(check("null@1", "own@5", true), Some([0, 0, 1]));
        assert_eq!(check("null@9", "own@5", true), None);
    }

    #[test]
    fn nothing_is_appended_out_of_order_or_twice() {
        for (source, here) in [("a@1", "b@2"), ("a@1 b@1", "b@1 a@1"), ("a@1 a@1", "")] {
            assert_eq!(check(source, here, false), None, "{source} / {here}");
        }
    }
}
