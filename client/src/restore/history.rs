//! Which version a file had at the restore point. The newest one from before is only a candidate, because one that came after it
//! may be gone. It counts if the history or the change feed shows that none did.

use chrono::{DateTime, SecondsFormat};
use dfs_proto::v1::{
    EarlierVersion, Evidence, FileChange, FileChangeCause, FileChangeKind, FileInfo, RestorePoint,
};
use dfs_types::{DfsError, ErrorCode};
use serde::Serialize;

use crate::{Client, FileRef};

/// A file that has changed since the restore point.
#[derive(Default)]
pub struct Candidate {
    pub head: FileInfo,
    /// None: the listing does not say, or after [`search`](Self::search), nothing from before is kept.
    pub earlier: Option<EarlierVersion>,
    /// The first change of its name after the restore point.
    pub next_change: Option<FileChange>,
    /// The last change of the file before the restore point.
    pub last_change: Option<FileChange>,
}

/// Why a file cannot get what it had.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gap {
    /// The name had a file that it has lost, with its history.
    FileGone,
    VersionGone,
    /// Nothing shows whether the candidate was still current.
    Unproven,
}

/// What a restore does with a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Restored,
    Deleted,
    /// It did not exist at that time, and stays.
    Newer,
    Unchanged,
}

impl Candidate {
    /// Pages through the history, unless the listing has named a candidate.
    pub async fn search(&mut self, client: &Client, point: RestorePoint) -> Result<(), DfsError> {
        let below = self.next_change.as_ref().map_or(u64::MAX, |change| change.position);
        if self.earlier.as_ref().is_some_and(|earlier| earlier.version < below) {
            return Ok(());
        }
        // Below feature level 10, a version that came by a rename has the time of its first name, so its number must tell. But a
        // rename that brings a history along may give its current version a new number.
        let below = below.saturating_add(self.was_moved_here().into());
        let (mut cursor, mut next_unix_ms, mut renamed_since) = (String::new(), 0, false);
        let selected = 'pages: loop {
            let page = client.versions(&self.head.path, &cursor).await?;
            for version in page.versions {
                if point.selects(&version) && version.version < below {
                    break 'pages Some(version);
                }
                next_unix_ms = version.updated_unix_ms;
                renamed_since |= point.had_file_of(&version)
                    || version.succession.is_some_and(|succession| succession.may_be_renamed);
            }
            cursor = page.next_cursor;
            if cursor.is_empty() {
                break None;
            }
        };
        self.earlier = point.earlier(&self.head, selected.as_ref());
        if let Some(earlier) = &mut self.earlier {
            earlier.set_evidence(point.evidence(selected.as_ref(), next_unix_ms));
            earlier.renamed_since = renamed_since;
            if !earlier.same_as_current && selected.is_some_and(|then| self.head.may_be_same_as(&then)) {
                earlier.same_as_current = look_up(client, &self.head, earlier.version).await?.same_as_current;
            }
        }
        Ok(())
    }

    /// Whether the file got this name after the restore point, with its history.
    pub fn was_moved_here(&self) -> bool {
        self.next_change
            .as_ref()
            .is_some_and(|change| change.with_history && change.file_id == self.head.file_id)
    }

    /// Whether the feed should be asked for [`last_change`](Self::last_change).
    pub fn is_doubtful(&self) -> bool {
        let Some(earlier) = &self.earlier else { return true };
        // Below feature level 10, a version that is current again does not say that it ever was not.
        let is_back =
            earlier.version == self.head.version && self.next_change.is_some() && !self.was_moved_here();
        earlier.evidence() != Evidence::Recorded || is_back || self.is_contradicted(earlier)
    }

    /// Whether the first change after the restore point cannot have followed the candidate.
    fn is_contradicted(&self, earlier: &EarlierVersion) -> bool {
        self.next_change.as_ref().is_some_and(|change| match change.kind() {
            FileChangeKind::Delete => earlier.version == 0,
            _ => change.version == earlier.version && !change.with_history,
        })
    }

    /// The number of the version that the file had. 0: it did not exist.
    fn version_then(&self, point: RestorePoint) -> Result<u64, Gap> {
        let had_another = |(change, unix_ms): (&FileChange, u64)| {
            change.file_id != self.head.file_id && shows_a_file_at(change, unix_ms)
        };
        if self.next_change.as_ref().zip(point.as_of_unix_ms).is_some_and(had_another) {
            return Err(Gap::FileGone);
        }
        match &self.last_change {
            Some(last) if last.kind() == FileChangeKind::Put => return Ok(last.version),
            // After a rename without a delete marker, the file went on under another name.
            Some(last) if point.as_of_unix_ms.is_some() && last.version != 0 => return Ok(0),
            _ => {}
        }
        let earlier = self.earlier.as_ref().filter(|earlier| !self.is_contradicted(earlier));
        let earlier = earlier.ok_or(Gap::VersionGone)?;
        match earlier.evidence() {
            Evidence::Recorded | Evidence::Inferred => Ok(earlier.version),
            // Older servers cannot tell, and a deleted file has no content to lose.
            Evidence::Unspecified if point.as_of_unix_ms.is_none() => Ok(earlier.version),
            Evidence::Unspecified | Evidence::None => Err(Gap::Unproven),
        }
    }

    /// What the file was at the restore point.
    pub async fn resolve(
        &self,
        client: &Client,
        point: RestorePoint,
    ) -> Result<Result<EarlierVersion, Gap>, DfsError> {
        let found = match (self.version_then(point), &self.earlier) {
            (Err(gap), _) => Err(gap),
            (Ok(version), Some(earlier)) if version == earlier.version => Ok(earlier.clone()),
            (Ok(0), _) => Ok(EarlierVersion::default()),
            (Ok(version), _) => match look_up(client, &self.head, version).await {
                Err(error) if error.code == ErrorCode::NotFound => Err(Gap::VersionGone),
                found => Ok(found?),
            },
        };
        // The feed also knows of a version that is gone.
        let brought_older = |change: &FileChange| {
            let is_older = point.as_of_unix_ms.is_some_and(|unix_ms| change.born_unix_ms <= unix_ms);
            change.cause() == FileChangeCause::Rename && (is_older || self.head.has_derived_serial())
        };
        let renamed_since = self.earlier.as_ref().is_some_and(|earlier| earlier.renamed_since)
            || self.next_change.as_ref().is_some_and(brought_older);
        Ok(found.map(|earlier| EarlierVersion { renamed_since, ..earlier }))
    }
}

impl Gap {
    pub fn message(self, point: RestorePoint) -> String {
        let time = point.as_of_unix_ms.and_then(|ms| DateTime::from_timestamp_millis(ms.try_into().ok()?));
        let version = match time {
            Some(time) => format!("its version of {}", time.to_rfc3339_opts(SecondsFormat::Secs, true)),
            None => "the version that it had last".to_owned(),
        };
        match self {
            Self::FileGone => {
                format!("{version} is not under this name: the file was renamed, purged or not kept")
            }
            Self::VersionGone => format!("{version} is no longer kept"),
            Self::Unproven => {
                format!("its history has a gap, or does not show that it has none: {version} may be gone")
            }
        }
    }
}

impl Action {
    /// `deletes_newer`: files that did not exist at the restore point go.
    pub fn of(head: &FileInfo, earlier: &EarlierVersion, deletes_newer: bool) -> Self {
        match earlier.version {
            0 if head.deleted => Self::Unchanged,
            0 if deletes_newer => Self::Deleted,
            0 => Self::Newer,
            // As after an earlier run. Another copy would take quota.
            _ if earlier.same_as_current => Self::Unchanged,
            _ => Self::Restored,
        }
    }

    /// The same, unless that would delete or replace a file that had another name at the restore point.
    ///
    /// # Errors
    /// `not_found`, as for a [`Gap`].
    pub fn checked(
        point: RestorePoint,
        head: &FileInfo,
        earlier: &EarlierVersion,
        deletes_newer: bool,
    ) -> Result<Self, DfsError> {
        match Self::of(head, earlier, deletes_newer) {
            action if point.may_displace(head, earlier) => Ok(action),
            Self::Newer | Self::Unchanged => Ok(Self::Unchanged),
            Self::Restored | Self::Deleted => {
                let message = "it came here by a rename, or may have, and could have had another name then, so it stays";
                Err(DfsError::new(ErrorCode::NotFound, message))
            }
        }
    }
}

/// Whether the first change of a name after a time shows that the name had a file then. For a put that is likely, not certain:
/// the file was begun earlier, but may have been deleted or still uploading.
pub fn shows_a_file_at(next: &FileChange, unix_ms: u64) -> bool {
    if next.kind() == FileChangeKind::Delete {
        return true;
    }
    let Ok(id) = <[u8; 16]>::try_from(&next.file_id[..]).map(u128::from_be_bytes) else { return false };
    // A file id is a UUIDv7, or the position of the command that made the file behind six bytes of 0xff and an index.
    let is_older = if id >> 80 == u128::MAX >> 80 {
        (id as u64) < next.position
    } else {
        id >> 80 <= u128::from(unix_ms)
    };
    is_older && !next.with_history
}

async fn look_up(client: &Client, head: &FileInfo, version: u64) -> crate::Result<EarlierVersion> {
    let stat = |version| client.stat(FileRef::from(&head.path).at_version(version));
    let then = stat(version).await?;
    let same_as_current = version == head.version
        || (head.may_be_same_as(&then) && stat(head.version).await?.is_same_as(&then));
    let (unix_ms, size, serial) = (then.updated_unix_ms, then.size, then.serial);
    Ok(EarlierVersion { version, unix_ms, size, same_as_current, serial, ..Default::default() })
}

#[cfg(test)]
mod tests {
    //! Histories from below feature level 10, where the feed must make up for what the versions do not say.

    use super::*;

    const THEN: RestorePoint = RestorePoint { as_of_unix_ms: Some(1000), deleted_since_unix_ms: 0 };
    const UNDELETE: RestorePoint = RestorePoint { as_of_unix_ms: None, deleted_since_unix_ms: 0 };

    fn id(unix_ms: u128) -> Vec<u8> {
        (unix_ms << 80).to_be_bytes().to_vec()
    }

    fn change(kind: FileChangeKind, position: u64, version: u64) -> Option<FileChange> {
        Some(FileChange { kind: kind.into(), position, version, file_id: id(1).into(), ..Default::default() })
    }

    fn candidate(version: u64, evidence: Evidence) -> Candidate {
        let head = FileInfo { file_id: id(1).into(), version: 30, ..Default::default() };
        let earlier = Some(EarlierVersion { version, evidence: evidence.into(), ..Default::default() });
        Candidate { head, earlier, ..Default::default() }
    }

    #[test]
    fn the_feed_counts_before_what_is_inferred() {
        use FileChangeKind::{Delete, Put};
        for (evidence, last_change, want) in [
            (Evidence::Inferred, None, Ok(10)),
            (Evidence::Inferred, change(Put, 20, 20), Ok(20)),
            (Evidence::Inferred, change(Delete, 20, 20), Ok(0)),
            (Evidence::None, change(Put, 10, 10), Ok(10)),
            (Evidence::None, change(Delete, 20, 0), Err(Gap::Unproven)),
            (Evidence::None, None, Err(Gap::Unproven)),
            (Evidence::Unspecified, None, Err(Gap::Unproven)),
        ] {
            let file = Candidate { last_change, ..candidate(10, evidence) };
            assert!(file.is_doubtful());
            assert_eq!(file.version_then(THEN), want, "{evidence:?} {:?}", file.last_change);
        }
        assert_eq!(candidate(10, Evidence::Unspecified).version_then(UNDELETE), Ok(10));
        assert_eq!(candidate(10, Evidence::None).version_then(UNDELETE), Err(Gap::Unproven));
    }

    #[test]
    fn a_version_that_came_back_later_was_not_current() {
        let file = Candidate {
            next_change: change(FileChangeKind::Put, 50, 30),
            ..candidate(30, Evidence::Recorded)
        };
        assert_eq!(file.version_then(THEN), Err(Gap::VersionGone));
    }

    #[test]
    fn a_file_goes_only_if_it_was_born_later_or_is_the_restored_one() {
        use Action::{Deleted, Restored};
        let file =
            |serial, born_unix_ms| FileInfo { serial, born_unix_ms, ..candidate(0, Evidence::None).head };
        let then = |version, serial| EarlierVersion { version, serial, ..Default::default() };
        let with_id = |version_id: &str| FileInfo { version_id: version_id.to_owned(), ..file(7, 1000) };
        let older_row = FileInfo { created_unix_ms: 2000, ..file(0, 0) };
        for (head, earlier, want) in [
            (file(7, 1001), then(0, 0), Some(Deleted)),
            (file(7, 1000), then(0, 0), None),
            (file(7, 1001), EarlierVersion { renamed_since: true, ..then(0, 0) }, None),
            (file(7, 1001), then(10, 8), Some(Restored)),
            (file(7, 1000), then(10, 7), Some(Restored)),
            (file(7, 1000), then(10, 8), None),
            (file(7, 1000), then(10, 0), None),
            (with_id("30"), then(0, 0), Some(Deleted)),
            (with_id("null"), then(0, 0), None),
            (file(0, 0), then(10, 0), Some(Restored)),
            (older_row.clone(), then(0, 0), Some(Deleted)),
            (older_row.clone(), EarlierVersion { renamed_since: true, ..then(0, 0) }, None),
            (FileInfo { arrived_position: 30, ..older_row }, then(0, 0), None),
        ] {
            assert_eq!(Action::checked(THEN, &head, &earlier, true).ok(), want, "{head:?} {earlier:?}");
        }
        assert_eq!(Action::checked(THEN, &file(7, 1000), &then(0, 0), false).ok(), Some(Action::Unchanged));
    }

    #[test]
    fn a_put_shows_an_earlier_file_only_by_the_age_of_its_id() {
        let put = |file_id: Vec<u8>| FileChange {
            file_id: file_id.into(),
            ..change(FileChangeKind::Put, 50, 50).unwrap()
        };
        let made_at = |position: u64| [[0xff; 8], position.to_be_bytes()].concat();
        for (file_id, want) in [(id(999), true), (id(1001), false), (made_at(40), true), (made_at(50), false)]
        {
            assert_eq!(shows_a_file_at(&put(file_id), 1000), want);
        }
        let in_folder = [&[0xff; 6][..], &[0xfc, 0x01], &40_u64.to_be_bytes()].concat();
        assert!(shows_a_file_at(&put(in_folder), 1000));
    }
}
