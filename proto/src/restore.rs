//! The rules of a restore. Servers apply them to a listing, and clients to the files that it leaves out.

use crate::serials;
use crate::v1::{self, BatchedCopy, EarlierVersion, Evidence, FileInfo, RestorePoint};

impl RestorePoint {
    /// Whether a file with this current version may need a change.
    pub fn concerns(self, head: &FileInfo) -> bool {
        match self.as_of_unix_ms {
            Some(unix_ms) => head.updated_unix_ms > unix_ms,
            None => head.deleted && !head.moved && head.updated_unix_ms >= self.deleted_since_unix_ms,
        }
    }

    /// Whether the search through a file's history, newest first, ends at this version.
    pub fn selects(self, version: &FileInfo) -> bool {
        self.as_of_unix_ms.map_or(!version.deleted, |unix_ms| version.updated_unix_ms <= unix_ms)
    }

    /// The outcome of that search, without its [`evidence`](Self::evidence). None: the file is older than the restore point, and
    /// all versions from before have expired.
    pub fn earlier(self, head: &FileInfo, selected: Option<&FileInfo>) -> Option<EarlierVersion> {
        let (version, unix_ms) = match selected {
            Some(found) if !found.deleted => (found.version, found.updated_unix_ms),
            None if self.as_of_unix_ms.is_some_and(|unix_ms| head.created_unix_ms <= unix_ms) => return None,
            _ => (0, 0),
        };
        let same_as_current = version == head.version;
        let size = selected.map_or(0, |found| found.size);
        let (path, serial) = (head.path.clone(), selected.map_or(0, |found| found.serial));
        Some(EarlierVersion { path, version, unix_ms, size, same_as_current, serial, ..Default::default() })
    }

    /// Whether a serial shows that the file of this version is older than the restore point.
    pub fn had_file_of(self, version: &FileInfo) -> bool {
        let is_older = self.as_of_unix_ms.is_some_and(|unix_ms| version.born_unix_ms() <= unix_ms);
        is_older && !version.deleted && !version.has_derived_serial()
    }

    /// Whether a restore may delete `head`, or replace it by `earlier`. A file that had another name at the restore point must stay:
    /// nothing restores that name, and without versioning the trash would have its last copy.
    pub fn may_displace(self, head: &FileInfo, earlier: &EarlierVersion) -> bool {
        let is_kept_for_good = !matches!(head.version_id.as_str(), "" | "null");
        let Some(unix_ms) = self.as_of_unix_ms.filter(|_| !head.deleted && !is_kept_for_good) else {
            return true;
        };
        match earlier.version {
            // Its birth time is that of its history, which a rename may have begun.
            0 if head.has_derived_serial() => !earlier.renamed_since && head.arrived_position == 0,
            // A put may have replaced a file that came by a rename. Its history would go to the trash.
            0 => head.born_unix_ms() > unix_ms && !earlier.renamed_since,
            _ => {
                head.born_unix_ms() > unix_ms
                    || head.serial() == serials::or_derived(earlier.serial, &head.file_id)
            }
        }
    }

    /// Whether the history shows that the selected version was still current at the restore point. `next_unix_ms` is the time of
    /// the entry above it.
    pub fn evidence(self, selected: Option<&FileInfo>, next_unix_ms: u64) -> Evidence {
        let Some(selected) = selected else { return Evidence::Recorded };
        let Some(succession) = selected.succession else { return Evidence::Unspecified };
        let was_displaced = (self.as_of_unix_ms.zip(succession.displaced))
            .is_some_and(|(unix_ms, span)| (span.from_unix_ms..span.until_unix_ms).contains(&unix_ms));
        let needed_until = self.as_of_unix_ms.map_or(next_unix_ms, |unix_ms| unix_ms.saturating_add(1));
        if was_displaced {
            Evidence::None
        } else if selected.current || succession.replaced_unix_ms >= needed_until {
            Evidence::Recorded
        } else if succession.followed_directly {
            Evidence::Inferred
        } else {
            Evidence::None
        }
    }
}

impl FileInfo {
    /// Whether two listed versions are worth a comparison with [`Self::is_same_as`].
    pub fn may_be_same_as(&self, other: &Self) -> bool {
        !self.deleted && !other.deleted && self.size == other.size
    }

    /// Whether two responses of Stat show the same content, metadata and tags.
    pub fn is_same_as(&self, other: &Self) -> bool {
        // Objects that were uploaded in parts have no content hash.
        (!self.content_hash.is_empty() || self.etag.is_some())
            && self.content_hash == other.content_hash
            && self.etag == other.etag
            && self.content_type == other.content_type
            && self.user_metadata == other.user_metadata
            && self.tags == other.tags
    }
}

impl BatchedCopy {
    /// Of one `CopyBatchRequest`.
    pub const MAX_PER_BATCH: usize = 128;

    /// The same copy as a call of its own.
    pub fn into_request(self, mutation: v1::Mutation) -> v1::CopyRequest {
        let by = Some(v1::file_selector::By::Path(self.from));
        v1::CopyRequest {
            mutation: Some(mutation),
            from: Some(v1::FileSelector { by, version: self.from_version }),
            to: self.to,
            if_version: self.if_version,
            allow_shared: self.allow_shared,
            ..Default::default()
        }
    }
}
