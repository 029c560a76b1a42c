//! What is left to do after a bucket's number of copies was changed. First the versions of its files get the
//! new policy, then the references of their chunks get the new number.

use dfs_proto::v1;
use dfs_types::limits::{CONVERSION_FILES_A_STEP, MAX_CHUNKS_PER_BACKGROUND_COMMAND};
use dfs_types::{BucketId, DfsError, FileId, RealmId, UploadId};

use super::read::page_entries;
use crate::kv::KvRead;
use crate::ops::convert_versions::differs;
use crate::rows::conversions::{Conversions, ManifestConversions};
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::manifests::Manifests;
use crate::rows::pages::Pages;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, ChunkKey, RowError, Tail};
use crate::rules::versions::file_of;

/// The conversion of a bucket's stored files, if one is under way.
pub fn conversion(kv: &dyn KvRead, bucket: BucketId) -> Result<Option<v1::ConversionRow>, DfsError> {
    Ok(rows::get::<Conversions>(kv, &bucket)?)
}

/// The bucket whose files come next.
pub fn next_conversion(kv: &dyn KvRead) -> Result<Option<(BucketId, v1::ConversionRow)>, DfsError> {
    Ok(rows::first::<Conversions>(kv, &())?)
}

/// The bucket of the row because of which [`next_conversion`] failed. A ConvertVersions of this bucket reads the row too,
/// finds it inconsistent, and so sets it aside.
pub fn unreadable_conversion(error: &DfsError) -> Option<BucketId> {
    rows::decode_key::<Conversions>(&error.row).ok()
}

/// How many copies a version should have. The number of its bucket counts from the moment when it was set,
/// although the chunks are converted a little later. `detached`: the file has lost its name, so its bucket's number does
/// not matter.
pub fn copies_asked(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    detached: bool,
    version: &v1::VersionRow,
) -> Result<u32, DfsError> {
    let follows = !version.own_policy && !detached;
    let converting = follows && rows::exists::<Conversions>(kv, &BucketId::from_slice(&bucket.bucket_id)?)?;
    let policy = if converting { bucket.policy } else { version.policy };
    Ok(policy.unwrap_or_default().target)
}

/// The chunks at which the next ConvertReferences will look. None: no manifest waits.
pub fn references_to_convert(kv: &dyn KvRead) -> Result<Option<Vec<ChunkKey>>, DfsError> {
    let most = MAX_CHUNKS_PER_BACKGROUND_COMMAND;
    let queue = rows::scan::<ManifestConversions>(kv, &(), None, most)?;
    if queue.is_empty() {
        return Ok(None);
    }
    let mut chunks = Vec::new();
    for (manifest, row) in queue {
        let mut next = row.next;
        while chunks.len() < most {
            let page = chunks_of_page(kv, manifest, next);
            let page = page.map_err(|error| error.through::<ManifestConversions>(&manifest))?;
            if page.is_empty() {
                break;
            }
            next += page.len() as u32;
            chunks.extend(page);
        }
        if chunks.len() >= most {
            break;
        }
    }
    Ok(Some(chunks))
}

/// The chunks of the page that begins at chunk `first`; none if there is no such page.
pub(crate) fn chunks_of_page(
    kv: &dyn KvRead,
    manifest: UploadId,
    first: u32,
) -> Result<Vec<ChunkKey>, RowError> {
    let Some(owner) = rows::get::<Manifests>(kv, &manifest)? else { return Ok(Vec::new()) };
    let Some(page) = rows::get::<Pages>(kv, &(manifest, first))? else { return Ok(Vec::new()) };
    let realm = RealmId::from_slice(&owner.realm_id)
        .map_err(|error| RowError::inconsistent_row::<Manifests>(&manifest, error.to_string()))?;
    Ok(page_entries(&page)?.iter().map(|entry| ChunkKey { realm, chunk: entry.chunk }).collect())
}

/// What one step of a [`ConversionWalk`] found.
#[derive(Debug, Default)]
pub struct ConversionStep {
    /// Versions that have another policy than the bucket: no more than fit one command.
    pub versions: Vec<v1::VersionRef>,
    /// Rows that cannot be used. The versions that need them keep the number of copies that they have.
    pub inconsistent: Vec<RowError>,
}

/// Goes through all versions of a bucket's files. All steps must see the same view of the state. Otherwise a
/// file that is renamed meanwhile could be missed.
#[derive(Debug)]
pub struct ConversionWalk {
    bucket: BucketId,
    policy: v1::Policy,
    /// The last name looked at.
    after: Option<(BucketId, Tail)>,
    /// A file that has further versions, and the oldest version that was looked at.
    rest: Option<(FileId, u64)>,
    pub files_done: u64,
    pub ended: bool,
}

impl ConversionWalk {
    pub fn new(bucket: &v1::BucketRow) -> Result<Self, DfsError> {
        Ok(Self {
            bucket: BucketId::from_slice(&bucket.bucket_id)?,
            policy: bucket.policy.unwrap_or_default(),
            after: None,
            rest: None,
            files_done: 0,
            ended: false,
        })
    }

    /// Looks at the next files.
    pub fn step(&mut self, kv: &dyn KvRead) -> Result<ConversionStep, DfsError> {
        let mut found = ConversionStep::default();
        for _ in 0..CONVERSION_FILES_A_STEP {
            let room = MAX_CHUNKS_PER_BACKGROUND_COMMAND - found.versions.len();
            if room == 0 {
                break;
            }
            let (file, oldest) = match self.rest.take() {
                Some((file, oldest)) => (file, Some((file, Newest(oldest)))),
                None => match rows::scan_each::<Heads>(kv, &self.bucket, self.after.as_ref(), 1)?.pop() {
                    Some((name, head)) => {
                        self.after = Some(name);
                        match head.and_then(|head| file_of(&head)) {
                            Ok(file) => (file, None),
                            Err(error) => {
                                found.inconsistent.push(error);
                                continue;
                            }
                        }
                    }
                    None => {
                        self.ended = true;
                        break;
                    }
                },
            };
            let versions = rows::scan_each::<Versions>(kv, &file, oldest.as_ref(), room)?;
            match versions.last() {
                Some(((_, Newest(oldest)), _)) if versions.len() == room => self.rest = Some((file, *oldest)),
                _ => self.files_done += 1,
            }
            for ((file, Newest(version)), row) in versions {
                match row.and_then(|row| self.is_to_change(kv, file, &row)) {
                    Ok(true) => {
                        found.versions.push(v1::VersionRef { file_id: file.to_vec().into(), version })
                    }
                    Ok(false) => {}
                    Err(error @ RowError::Kv(_)) => return Err(error.into()),
                    Err(error) => found.inconsistent.push(error),
                }
            }
        }
        Ok(found)
    }

    /// Reads all that ConvertVersions needs to change this version: an inconsistent row that the command met would end
    /// the conversion of the whole bucket.
    fn is_to_change(&self, kv: &dyn KvRead, file: FileId, row: &v1::VersionRow) -> Result<bool, RowError> {
        if !differs(row, self.policy) {
            return Ok(false);
        }
        rows::must_get::<Files>(kv, &file)?;
        if let Ok(manifest) = UploadId::from_slice(&row.manifest_id) {
            rows::must_get::<Manifests>(kv, &manifest)?;
        }
        Ok(true)
    }
}

/// Counts the names of a bucket, some at a time.
#[derive(Debug, Default)]
pub struct FileCount {
    after: Option<(BucketId, Tail)>,
    pub files: u64,
    pub ended: bool,
}

impl FileCount {
    pub fn step(&mut self, kv: &dyn KvRead, bucket: BucketId) -> Result<(), DfsError> {
        let heads = rows::scan_each::<Heads>(kv, &bucket, self.after.as_ref(), CONVERSION_FILES_A_STEP)?;
        self.files += heads.len() as u64;
        self.ended = heads.len() < CONVERSION_FILES_A_STEP;
        self.after = heads.into_iter().last().map(|(name, _)| name);
        Ok(())
    }
}
