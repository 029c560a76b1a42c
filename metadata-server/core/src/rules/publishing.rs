//! Who may publish what, and how long that can be read.
//!
//! To publish a file is to let everybody read it. So those may who could also give it a public access list, and whatever
//! closes a bucket for the public ends publications too. A publication is for one version. It ends with that version, and
//! when the file is deleted. Writing over the file does not end it, and neither does a rename.

use dfs_proto::v1;
use dfs_types::limits::{
    DIGEST_BYTES, KIB, MAX_BLOCKS_IN_PAGE, MAX_FOLDER_BLOCK_BYTES, MIB, PUBLISHED_PAGE_BYTES,
};
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, percent};
use ipfs_format::hidden_part;

use super::access_lists::NO_STRANGERS;
use super::buckets;
use super::features::{self, RELEASE_0_12, RELEASE_0_13};
use super::forms::{self, Check, invalid};
use super::published::{bucket_of, file_of, is_complete, named_file_of, of_version};
use crate::authz::{AccessRequest, Action, EVERYONE, Rules};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::published::ToPublish;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};

const COPY_SOURCE: &str = "x-amz-copy-source";

pub(crate) fn check_profile(profile: i32) -> Check {
    match v1::DagProfile::try_from(profile) {
        Ok(v1::DagProfile::Unspecified) | Err(_) => Err(invalid("there is no such profile")),
        Ok(_) => Ok(()),
    }
}

/// A piece of the data, and the blocks of a folder that begin there.
pub(crate) fn check_piece(data: &[u8], blocks: &[v1::BlockPlace]) -> Check {
    forms::at_most(data, PUBLISHED_PAGE_BYTES, "bytes of a piece of a publication's data")?;
    if blocks.len() > MAX_BLOCKS_IN_PAGE {
        return Err(invalid(format!("at most {MAX_BLOCKS_IN_PAGE} blocks begin in a piece")));
    }
    if blocks.iter().any(|block| !(1..=MAX_FOLDER_BLOCK_BYTES).contains(&block.length)) {
        let message = format!("a block of a folder has 1 to {MAX_FOLDER_BLOCK_BYTES} bytes");
        return Err(invalid(message));
    }
    Ok(())
}

/// How long the digests of all blocks of a file are. `ipfs/format/src/layout.rs` says more about these blocks.
pub(crate) fn digests_bytes(profile: v1::DagProfile, size: u64) -> u64 {
    let (leaf_bytes, width) = match profile {
        v1::DagProfile::UnixfsV12025 => (MIB, 1024),
        v1::DagProfile::UnixfsV02015 | v1::DagProfile::V1Raw256k174 | v1::DagProfile::Unspecified => {
            (256 * KIB, 174)
        }
    };
    // An empty file has a block too.
    let mut level = size.div_ceil(leaf_bytes).max(1);
    let mut blocks = level;
    while level > 1 {
        level = level.div_ceil(width);
        blocks += level;
    }
    blocks * DIGEST_BYTES as u64
}

/// Whether the bucket is closed for everybody without a credential. Two settings of the public access block do that.
pub(crate) fn is_blocked(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<bool, RowError> {
    let block = Rules::of(kv, bucket)?.map(|rules| rules.block()).unwrap_or_default();
    Ok(block.ignore_lists || block.restrict_bucket)
}

/// Whether the public access block refuses that anything more is published here.
pub(crate) fn is_refused(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<bool, RowError> {
    Ok(Rules::of(kv, bucket)?.is_some_and(|rules| rules.block() != v1::PublicAccessBlock::default()))
}

/// Whether the name of a file still leads to the file, and was not deleted since a version of it was published. A file that is
/// put after a deletion has the same id, and `since` tells them apart. Folders are judged by `query/folder_blocks.rs`.
pub(crate) fn is_there(
    kv: &dyn KvRead,
    publication: u64,
    row: &v1::PublicationRow,
) -> Result<bool, RowError> {
    let Some((stored, named)) = file_of(row)?.zip(named_file_of(row)?) else { return Ok(true) };
    let head = rows::get::<Heads>(kv, &(bucket_of(row)?, Tail(row.key.clone())))?;
    if head.is_none_or(|head| head.deleted || head.file_id.as_ref() != named.as_bytes()) {
        return Ok(false);
    }
    if stored != named && rows::get::<Files>(kv, &stored)?.is_none_or(|file| file.purged) {
        return Ok(false);
    }
    Ok(rows::get::<Files>(kv, &named)?.is_some_and(|file| is_of_present_file(publication, row, &file)))
}

/// Whether a publication has come to its name since that was last deleted. A rename can bring one that is older.
pub(super) fn is_of_present_file(publication: u64, row: &v1::PublicationRow, named: &v1::FileRow) -> bool {
    named.since <= publication.max(row.version).max(row.renamed_position)
}

/// The key in whose history a published version is.
pub(crate) fn stored_key(kv: &dyn KvRead, row: &v1::PublicationRow) -> Result<String, RowError> {
    match file_of(row)?.filter(|_| !row.named_file_id.is_empty()) {
        Some(file) => Ok(rows::must_get::<Files>(kv, &file)?.key),
        None => Ok(row.key.clone()),
    }
}

/// Whether a bucket that publishes all it gets leaves this key out. Hidden files, such as `.env`, often hold secrets.
pub(crate) fn is_left_out(kv: &dyn KvRead, key: &str) -> Result<bool, RowError> {
    Ok(hidden_part(key).is_some() && features::level(kv)? >= RELEASE_0_13)
}

/// Whether a rename ends a save through a hidden temporary file, whose content is new although it was not queued. The writer id proves
/// that the same program has written `source`.
pub(crate) fn saves_left_out(
    ctx: &Ctx<'_>,
    c: &v1::RenameFile,
    source: &v1::VersionRow,
) -> Result<bool, RowError> {
    let name = c.from.rsplit('/').next().unwrap_or_default();
    let is_save = !source.writer_id.is_empty()
        && c.edit.as_deref().is_some_and(|edit| edit.writer_id == source.writer_id);
    Ok(is_save && is_left_out(ctx.kv(), name)?)
}

/// Whether a bucket that publishes all it gets would queue what a rename makes of this version. From feature level 12 on, only new
/// content publishes by itself: a renamed file merely stays in the queue.
pub(crate) fn queues_rename(ctx: &Ctx<'_>, file: FileId, version: u64) -> Result<bool, RowError> {
    if ctx.feature_level()? < RELEASE_0_12 {
        return Ok(true);
    }
    let queued = ctx.get::<ToPublish>(&version)?.filter(|row| row.file_id.as_ref() == file.as_bytes());
    queued.map_or(Ok(false), |row| Ok(waiting(ctx.kv(), version, &row)?.is_some()))
}

/// The same for a copy, such as a restore. Within a bucket, its content must have the CID already, or be about to get it.
pub(crate) fn queues_copy(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    file: FileId,
    version: u64,
) -> Result<bool, RowError> {
    if bucket.publish == 0 {
        return Ok(false);
    }
    if ctx.must_get::<Files>(&file)?.bucket_id != bucket.bucket_id || queues_rename(ctx, file, version)? {
        return Ok(true);
    }
    for (publication, row) in of_version(ctx.kv(), file, version)? {
        if row.profile == bucket.publish && is_complete(&row) && is_there(ctx.kv(), publication, &row)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a gateway has read the content that this command brings from the same bucket, for an S3 copy. The request's facts do not
/// name the source's version, so nothing shows that the content is public. Always false below feature level 12.
pub(crate) fn is_copied_within(ctx: &Ctx<'_>, bucket: &v1::BucketRow) -> Result<bool, RowError> {
    let sources = ctx.facts().headers.iter().filter(|header| header.name == COPY_SOURCE);
    let is_within = sources.filter_map(|header| percent::decode(&header.value)).any(|source| {
        source.trim_start_matches('/').split_once('/').is_some_and(|(name, _)| name == bucket.name)
    });
    Ok(is_within && ctx.feature_level()? >= RELEASE_0_12)
}

/// Refused unless the caller may let everybody read in this bucket, and everybody could.
pub(crate) fn may_open(ctx: &Ctx<'_>, bucket: &v1::BucketRow) -> Result<(), Fault> {
    let manages = ctx.has_permission(bucket, Action::Manage)?;
    match why_closed(ctx.kv(), bucket, manages)? {
        Some(message) => refuse(ErrorCode::PermissionDenied, message),
        None => Ok(()),
    }
}

/// Why somebody who manages the bucket, or does not, cannot let everybody read in it. None: nothing is in the way.
pub(crate) fn why_closed(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    manages: bool,
) -> Result<Option<&'static str>, RowError> {
    let rules = Rules::of(kv, bucket)?.map(|rules| rules.0).unwrap_or_default();
    let mut open = rules.list.iter().filter(|_| !bucket.ignores_public_acls).flat_map(|list| &list.grants);
    if !manages && !open.any(|grant| grant.grantee.as_ref() == EVERYONE.as_bytes()) {
        return Ok(Some("only those who manage the bucket can publish its files"));
    }
    if is_refused(kv, bucket)? {
        return Ok(Some(
            "the public access block of the bucket refuses this, because everybody can read what is published",
        ));
    }
    let forbidden = rows::get::<ClusterMeta>(kv, &Field)?.is_some_and(|cluster| cluster.strangers_forbidden);
    Ok(forbidden.then_some(NO_STRANGERS))
}

/// The bucket of a publication, and the version if it is one of a file. The caller must be somebody who decides who may read
/// that.
pub(crate) fn must_decide(
    ctx: &Ctx<'_>,
    row: &v1::PublicationRow,
) -> Result<(v1::BucketRow, Option<v1::VersionRow>), Fault> {
    let missing = || refuse(ErrorCode::NotFound, "there is no such file, version or folder");
    let Some(bucket) = ctx.get::<Buckets>(&BucketId::from_slice(&row.bucket_id)?)? else { return missing() };
    let mut version = None;
    if !row.folder {
        // A delete marker can be a version too, and nobody reads it.
        let key = (FileId::from_slice(&row.file_id)?, Newest(row.version));
        version = ctx.get::<Versions>(&key)?.filter(|version| !version.marker);
    }
    let request = AccessRequest::Publication(&bucket, row, version.as_ref());
    if (row.folder || version.is_some()) && buckets::allows(ctx, request)? {
        Ok((bucket, version))
    } else {
        missing()
    }
}

/// A version that is to be published, because its bucket publishes all it gets.
#[derive(Clone, Debug, PartialEq)]
pub struct Waiting {
    pub bucket: v1::BucketRow,
    pub key: String,
    pub file_id: FileId,
    pub size: u64,
}

/// None: it need not be published any more. It was written over, deleted or published, or the bucket publishes nothing now.
pub(crate) fn waiting(
    kv: &dyn KvRead,
    version: u64,
    row: &v1::ToPublishRow,
) -> Result<Option<Waiting>, RowError> {
    let inconsistent = |error: DfsError| RowError::inconsistent_row::<ToPublish>(&version, error.to_string());
    let bucket_id = BucketId::from_slice(&row.bucket_id).map_err(inconsistent)?;
    let file_id = FileId::from_slice(&row.file_id).map_err(inconsistent)?;
    let bucket = rows::get::<Buckets>(kv, &bucket_id)?.filter(|bucket| bucket.publish != 0);
    let file = rows::get::<Files>(kv, &file_id)?.filter(|file| !file.purged);
    let (Some(bucket), Some(file)) = (bucket, file) else { return Ok(None) };
    if is_left_out(kv, &file.key)? {
        return Ok(None);
    }
    let head = rows::get::<Heads>(kv, &(bucket_id, Tail(file.key.clone())))?;
    let head = head.filter(|head| !head.deleted && head.file_id == row.file_id && head.version == version);
    let Some(head) = head else { return Ok(None) };
    let is_wanted = |row: &v1::PublicationRow| row.profile == bucket.publish && is_complete(row);
    if of_version(kv, file_id, version)?.iter().any(|(_, row)| is_wanted(row)) {
        return Ok(None);
    }
    Ok(Some(Waiting { bucket, key: file.key, file_id, size: head.size }))
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::GIB;

    use super::*;

    #[test]
    fn digests_of_files() {
        let (old, new) = (v1::DagProfile::UnixfsV02015, v1::DagProfile::UnixfsV12025);
        let leaf = 256 * KIB;
        for (profile, size, blocks) in [
            (old, 0, 1),
            (old, leaf, 1),
            (old, leaf + 1, 3),
            (old, 174 * leaf, 175),
            (old, 174 * leaf + 1, 178),
            (new, MIB, 1),
            (new, GIB, 1025),
            (new, GIB + 1, 1028),
        ] {
            assert_eq!(digests_bytes(profile, size), blocks * 32, "{profile:?} {size}");
        }
    }
}
