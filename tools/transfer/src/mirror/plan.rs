//! Decides what one key needs, from what the two clusters have under it.
//!
//! Each copy carries its origin in its metadata. So a mirror keeps no state of its own, and tells its copies from files
//! that were written at the destination.

use dfs_client::v1::FileInfo;
use dfs_types::ids::hex;

/// Gateways neither show nor accept names with one leading colon. The value is `ORIGIN:VERSION`.
pub(super) const MARKER: &str = ":mirror";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Copy,
    SetTags,
    Delete,
    /// The destination has a file that is not this mirror's.
    Conflict,
}

pub(super) struct MirrorRules {
    /// A bucket that is made again under its name has another id. So an empty new source deletes nothing.
    pub source_bucket_id: bytes::Bytes,
    pub delete: bool,
    pub overwrite: bool,
}

impl MirrorRules {
    /// It covers the path, because copying a file at the destination copies its marker.
    fn origin(&self, path: &str) -> String {
        hex(&blake3::Hasher::new()
            .update(&self.source_bucket_id)
            .update(path.as_bytes())
            .finalize()
            .as_bytes()[..8])
    }

    pub fn marker(&self, source: &FileInfo) -> String {
        format!("{}:{}", self.origin(&source.path), source.version)
    }

    /// The source's version of which this is a copy.
    fn copied_version(&self, copy: &FileInfo) -> Option<u64> {
        let (origin, version) = copy.user_metadata.get(MARKER)?.split_once(':')?;
        version.parse().ok().filter(|_| origin == self.origin(&copy.path))
    }

    pub fn action(&self, source: Option<&FileInfo>, copy: Option<&FileInfo>) -> Option<Action> {
        let Some(copy) = copy else { return source.map(|_| Action::Copy) };
        match (source, self.copied_version(copy)) {
            (None, copied) => (self.delete && copied.is_some()).then_some(Action::Delete),
            (Some(source), Some(version)) if version == source.version => {
                (source.tags != copy.tags).then_some(Action::SetTags)
            }
            (Some(_), None) if !self.overwrite => Some(Action::Conflict),
            (Some(_), _) => Some(Action::Copy),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(bucket: u8, delete: bool, overwrite: bool) -> MirrorRules {
        MirrorRules { source_bucket_id: vec![bucket; 16].into(), delete, overwrite }
    }

    fn file(version: u64) -> FileInfo {
        FileInfo { path: "/b/k".into(), version, ..FileInfo::default() }
    }

    fn copy_of(version: u64) -> FileInfo {
        FileInfo {
            user_metadata: [(MARKER.into(), rules(1, false, false).marker(&file(version)))].into(),
            ..file(99)
        }
    }

    #[test]
    fn a_copy_follows_the_current_version_also_backwards() {
        let action = |source| rules(1, false, false).action(Some(&source), Some(&copy_of(5)));
        assert_eq!([4, 5, 6].map(file).map(action), [Some(Action::Copy), None, Some(Action::Copy)]);
        assert_eq!(
            action(FileInfo { tags: [("a".into(), "b".into())].into(), ..file(5) }),
            Some(Action::SetTags)
        );
    }

    #[test]
    fn only_its_own_copies_are_deleted_or_replaced() {
        assert_eq!(rules(1, true, false).action(None, Some(&copy_of(5))), Some(Action::Delete));
        assert_eq!(rules(1, false, false).action(None, Some(&copy_of(5))), None);
        let moved = FileInfo { path: "/b/saved".into(), ..copy_of(5) };
        for (bucket, foreign) in [(1, file(5)), (1, moved), (2, copy_of(5))] {
            assert_eq!(rules(bucket, true, true).action(None, Some(&foreign)), None);
            assert_eq!(
                rules(bucket, true, false).action(Some(&file(5)), Some(&foreign)),
                Some(Action::Conflict)
            );
            assert_eq!(rules(bucket, true, true).action(Some(&file(5)), Some(&foreign)), Some(Action::Copy));
        }
    }
}
