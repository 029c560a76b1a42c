//! Writes publications: their rows, and what leads to them from files and keys. Their data is in `published_data.rs`, and who
//! may publish in `publishing.rs`.
//!
//! When all data is there, the publication can be read. Its row alone says that: an index may still lead to data of which the
//! row is gone.
//!
//! A publication goes by the name of its file. A rename that writes over a name leaves older versions in the history of the old one.
//! From feature level 12 on their publications take the new name all the same, so that they last until the file is deleted there.

use dfs_proto::v1;
use dfs_types::limits::MAX_RENAMED_PUBLICATIONS;
use dfs_types::{BucketId, FileId};

use super::features::RELEASE_0_12;
use super::{publishing, usage, versions};
use crate::kv::KvRead;
use crate::ops::ctx::Ctx;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::published::{
    Publications, PublicationsByFile, PublicationsByKey, ToPublish, listed, listed_as,
};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Kind, RowError};

/// A version has one publication for each profile. A later release may know more profiles.
const MOST_OF_VERSION: usize = 16;
/// Publications of older versions that take a file's new name. Further ones stop. Published files never share a rename's command.
const MAX_FOLLOWING: usize = 1024;
/// The newest versions of a saved file among which the one from before the save is searched.
const MAX_SAVED_VERSIONS: usize = 64;
/// The version under which a file lists the publications that only have its name. No version has this number.
pub(crate) const NAMED_ONLY: u64 = 0;

/// Whether all data is there.
pub(crate) fn is_complete(row: &v1::PublicationRow) -> bool {
    row.stored_bytes == row.data_bytes
}

pub(crate) fn bucket_of(row: &v1::PublicationRow) -> Result<BucketId, RowError> {
    BucketId::from_slice(&row.bucket_id)
        .map_err(|error| RowError::inconsistent(Kind::Publication, error.to_string()))
}

/// None: it is a folder.
pub(crate) fn file_of(row: &v1::PublicationRow) -> Result<Option<FileId>, RowError> {
    if row.folder {
        return Ok(None);
    }
    let id = FileId::from_slice(&row.file_id);
    id.map(Some).map_err(|error| RowError::inconsistent(Kind::Publication, error.to_string()))
}

/// The file that has the publication's key. None: it is a folder.
pub(crate) fn named_file_of(row: &v1::PublicationRow) -> Result<Option<FileId>, RowError> {
    other_named_file(row)?.map_or_else(|| file_of(row), |file| Ok(Some(file)))
}

/// The same, if the version is in the history of another file.
pub(crate) fn other_named_file(row: &v1::PublicationRow) -> Result<Option<FileId>, RowError> {
    let id = (!row.named_file_id.is_empty()).then(|| FileId::from_slice(&row.named_file_id));
    id.transpose().map_err(|error| RowError::inconsistent(Kind::Publication, error.to_string()))
}

/// Begins a publication. Its number is the command's position. The caller writes the row.
pub(crate) fn begin(ctx: &mut Ctx<'_>, row: &v1::PublicationRow) -> Result<(), RowError> {
    let publication = ctx.position;
    list(ctx, publication, row)?;
    if let Some(file) = file_of(row)? {
        mark_version(ctx, file, row.version)?;
    }
    usage::publish(ctx, bucket_of(row)?, row.data_bytes)
}

fn list(ctx: &mut Ctx<'_>, publication: u64, row: &v1::PublicationRow) -> Result<(), RowError> {
    ctx.put::<PublicationsByKey>(&(bucket_of(row)?, listed_as(&row.key, publication)), &());
    if let Some(file) = file_of(row)? {
        ctx.put::<PublicationsByFile>(&(file, row.version, publication), &());
    }
    if let Some(file) = other_named_file(row)? {
        ctx.put::<PublicationsByFile>(&(file, NAMED_ONLY, publication), &());
    }
    Ok(())
}

fn unlist(ctx: &mut Ctx<'_>, publication: u64, row: &v1::PublicationRow) -> Result<(), RowError> {
    ctx.delete::<PublicationsByKey>(&(bucket_of(row)?, listed_as(&row.key, publication)));
    if let Some(file) = file_of(row)? {
        ctx.delete::<PublicationsByFile>(&(file, row.version, publication));
    }
    if let Some(file) = other_named_file(row)? {
        ctx.delete::<PublicationsByFile>(&(file, NAMED_ONLY, publication));
    }
    Ok(())
}

/// Notes that there is something to drop with this version.
fn mark_version(ctx: &mut Ctx<'_>, file: FileId, version: u64) -> Result<(), RowError> {
    let key = (file, Newest(version));
    let row = ctx.must_get::<Versions>(&key)?;
    if !row.published {
        ctx.put::<Versions>(&key, &v1::VersionRow { published: true, ..row });
    }
    Ok(())
}

/// The publications of a version, one for each profile.
pub(crate) fn of_version(
    kv: &dyn KvRead,
    file: FileId,
    version: u64,
) -> Result<Vec<(u64, v1::PublicationRow)>, RowError> {
    rows_of(kv, rows::scan::<PublicationsByFile>(kv, &(file, version), None, MOST_OF_VERSION)?)
}

fn rows_of(
    kv: &dyn KvRead,
    listed: Vec<rows::Pair<PublicationsByFile>>,
) -> Result<Vec<(u64, v1::PublicationRow)>, RowError> {
    let row_of =
        |((_, _, publication), ())| Ok((publication, rows::must_get::<Publications>(kv, &publication)?));
    listed.into_iter().map(row_of).collect()
}

/// Takes the version out of the queue of those that are to be published, if it is published as its bucket wants it.
pub(crate) fn finish(ctx: &mut Ctx<'_>, row: &v1::PublicationRow) -> Result<(), RowError> {
    if row.folder || !is_complete(row) || ctx.get::<ToPublish>(&row.version)?.is_none() {
        return Ok(());
    }
    let bucket = ctx.get::<Buckets>(&bucket_of(row)?)?;
    if bucket.is_none_or(|bucket| bucket.publish == row.profile) {
        ctx.delete::<ToPublish>(&row.version);
    }
    Ok(())
}

/// Ends a publication. Nobody can read it any more, and its data goes a little later.
pub(crate) fn end(ctx: &mut Ctx<'_>, publication: u64, row: &v1::PublicationRow) -> Result<(), RowError> {
    ctx.delete::<Publications>(&publication);
    unlist(ctx, publication, row)?;
    usage::unpublish(ctx, bucket_of(row)?, row.data_bytes)?;
    if row.stored_bytes > 0 {
        let kind = v1::DroppingKind::Publication.into();
        let id = publication.to_be_bytes().to_vec().into();
        versions::queue(ctx, v1::DroppingRow { kind, id, ..Default::default() });
    }
    Ok(())
}

/// A version is dropped, and so are its publications.
pub(crate) fn drop_version(ctx: &mut Ctx<'_>, file: FileId, version: u64) -> Result<(), RowError> {
    for (publication, row) in of_version(ctx.kv(), file, version)? {
        end(ctx, publication, &row)?;
    }
    if ctx.get::<ToPublish>(&version)?.is_some() {
        ctx.delete::<ToPublish>(&version);
    }
    Ok(())
}

/// Ends up to `left` publications of a bucket that is gone. Returns how many, and whether there are more.
pub(crate) fn end_in_bucket(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    left: usize,
) -> Result<(usize, bool), RowError> {
    let found = rows::scan::<PublicationsByKey>(ctx.kv(), &bucket, None, left)?;
    for ((_, tail), ()) in &found {
        let (_, publication) =
            listed(tail).ok_or_else(|| RowError::inconsistent(Kind::PublicationByKey, "key"))?;
        let row = ctx.must_get::<Publications>(&publication)?;
        end(ctx, publication, &row)?;
    }
    Ok((found.len(), rows::first::<PublicationsByKey>(ctx.kv(), &bucket)?.is_some()))
}

/// Whether a file has more publications than a command can move to another name.
pub(crate) fn has_many(ctx: &Ctx<'_>, file: FileId) -> Result<bool, RowError> {
    let most = MAX_RENAMED_PUBLICATIONS + 1;
    Ok(rows::scan::<PublicationsByFile>(ctx.kv(), &file, None, most)?.len() == most)
}

/// The publications that go by a file's name, among the first `most` that it lists.
fn of_file(kv: &dyn KvRead, file: FileId, most: usize) -> Result<Vec<(u64, v1::PublicationRow)>, RowError> {
    let mut found = rows_of(kv, rows::scan::<PublicationsByFile>(kv, &file, None, most)?)?;
    found.retain(|(_, row)| row.named_file_id.is_empty() || row.named_file_id.as_ref() == file.as_bytes());
    Ok(found)
}

/// The row of a publication to which this command gives the name of `file`.
fn renamed(
    ctx: &Ctx<'_>,
    row: v1::PublicationRow,
    file: FileId,
    key: &str,
) -> Result<v1::PublicationRow, RowError> {
    let is_own = row.file_id.as_ref() == file.as_bytes();
    Ok(v1::PublicationRow {
        key: key.to_owned(),
        named_file_id: if is_own { Default::default() } else { file.to_vec().into() },
        renamed_position: if ctx.feature_level()? >= RELEASE_0_12 { ctx.position } else { 0 },
        ..row
    })
}

/// A file has got another name. Its publications go along.
pub(crate) fn rename(ctx: &mut Ctx<'_>, file: FileId, key: &str) -> Result<(), RowError> {
    for (publication, row) in of_file(ctx.kv(), file, MAX_RENAMED_PUBLICATIONS)? {
        let mut after = renamed(ctx, row.clone(), file, key)?;
        if !publishing::is_of_present_file(publication, &row, &ctx.must_get::<Files>(&file)?) {
            // It stays stopped.
            after.renamed_position = row.renamed_position;
        }
        change(ctx, publication, &row, after)?;
    }
    Ok(())
}

/// A rename has made the current version of `from` that of `to`, and is about to take the old name away.
pub(crate) fn write_over(
    ctx: &mut Ctx<'_>,
    from: (FileId, u64),
    to: (FileId, u64),
    key: &str,
) -> Result<(), RowError> {
    move_version(ctx, from, to, key)?;
    if ctx.feature_level()? < RELEASE_0_12 {
        return Ok(());
    }
    for (publication, row) in of_file(ctx.kv(), from.0, MAX_FOLLOWING)? {
        if publishing::is_there(ctx.kv(), publication, &row)? {
            let after = renamed(ctx, row.clone(), to.0, key)?;
            change(ctx, publication, &row, after)?;
        }
    }
    Ok(())
}

/// An editor has saved the file `saved` with this key, and this command deletes its `backup`. What the backup has taken along returns,
/// as if the file had been written over.
pub(super) fn finish_save(
    ctx: &mut Ctx<'_>,
    backup: (FileId, u64),
    saved: FileId,
    key: &str,
) -> Result<(), RowError> {
    if ctx.feature_level()? < RELEASE_0_12 {
        return Ok(());
    }
    // A backup has the position of its rename as its number.
    let mut taken = of_file(ctx.kv(), backup.0, MAX_FOLLOWING)?;
    taken.retain(|(_, row)| row.renamed_position == backup.1);
    if taken.is_empty() {
        return Ok(());
    }
    let versions = rows::scan::<Versions>(ctx.kv(), &saved, None, MAX_SAVED_VERSIONS)?;
    let original = versions.iter().find(|(_, row)| !row.marker && row.replaced_position == backup.1);
    // Without that version, nothing shows that the backup came from here.
    let Some(((_, Newest(original)), _)) = original else { return Ok(()) };
    for (publication, row) in taken {
        let mut after = row.clone();
        if row.named_file_id.is_empty() && row.version == backup.1 {
            (after.file_id, after.version) = (saved.to_vec().into(), *original);
            mark_version(ctx, saved, *original)?;
        }
        let after = renamed(ctx, after, saved, key)?;
        change(ctx, publication, &row, after)?;
    }
    Ok(())
}

/// A file that was deleted is put again. What was published of it before cannot be read any more, whatever happens. It would only
/// stand in the way of newer publications with the same blocks.
pub(crate) fn end_deleted(ctx: &mut Ctx<'_>, file: FileId) -> Result<(), RowError> {
    for (publication, row) in of_file(ctx.kv(), file, MAX_RENAMED_PUBLICATIONS)? {
        end(ctx, publication, &row)?;
    }
    Ok(())
}

/// This command removes the delete marker of a file, and an older version is current again. As after any restore, its CIDs stay stopped.
pub(super) fn keep_stopped(ctx: &mut Ctx<'_>, file: FileId) -> Result<(), RowError> {
    if ctx.feature_level()? < RELEASE_0_12 {
        return Ok(());
    }
    if rows::scan::<PublicationsByFile>(ctx.kv(), &file, None, MAX_FOLLOWING + 1)?.len() > MAX_FOLLOWING {
        // One command cannot end so many. This stops them all, at the price of the file's links, as a put does.
        let row = ctx.must_get::<Files>(&file)?;
        ctx.put::<Files>(&file, &v1::FileRow { since: ctx.position, ..row });
    }
    for (publication, row) in of_file(ctx.kv(), file, MAX_FOLLOWING)? {
        end(ctx, publication, &row)?;
    }
    Ok(())
}

/// The content of a version has become one of another file in the same bucket, and its publications go along.
pub(crate) fn move_version(
    ctx: &mut Ctx<'_>,
    from: (FileId, u64),
    to: (FileId, u64),
    key: &str,
) -> Result<(), RowError> {
    for (publication, row) in of_version(ctx.kv(), from.0, from.1)? {
        let moved = v1::PublicationRow { file_id: to.0.to_vec().into(), version: to.1, ..row.clone() };
        let moved = renamed(ctx, moved, to.0, key)?;
        change(ctx, publication, &row, moved)?;
        mark_version(ctx, to.0, to.1)?;
    }
    Ok(())
}

fn change(
    ctx: &mut Ctx<'_>,
    publication: u64,
    before: &v1::PublicationRow,
    after: v1::PublicationRow,
) -> Result<(), RowError> {
    unlist(ctx, publication, before)?;
    list(ctx, publication, &after)?;
    ctx.put::<Publications>(&publication, &after);
    Ok(())
}
