//! Writes publications: their rows, and what leads to them from files and keys. Their data is in `published_data.rs`, and who
//! may publish in `publishing.rs`.
//!
//! When all data is there, the publication can be read. Its row alone says that: an index may still lead to data of which the
//! row is gone.

use dfs_proto::v1;
use dfs_types::limits::MAX_RENAMED_PUBLICATIONS;
use dfs_types::{BucketId, FileId};

use super::{usage, versions};
use crate::kv::KvRead;
use crate::ops::ctx::Ctx;
use crate::rows::buckets::Buckets;
use crate::rows::published::{
    Publications, PublicationsByFile, PublicationsByKey, ToPublish, listed, listed_as,
};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Kind, RowError};

/// A version has one publication for each profile. A later release may know more profiles.
const MOST_OF_VERSION: usize = 16;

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
    Ok(())
}

fn unlist(ctx: &mut Ctx<'_>, publication: u64, row: &v1::PublicationRow) -> Result<(), RowError> {
    ctx.delete::<PublicationsByKey>(&(bucket_of(row)?, listed_as(&row.key, publication)));
    if let Some(file) = file_of(row)? {
        ctx.delete::<PublicationsByFile>(&(file, row.version, publication));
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

/// As many publications of a file as a command can change.
fn of_file(kv: &dyn KvRead, file: FileId) -> Result<Vec<(u64, v1::PublicationRow)>, RowError> {
    rows_of(kv, rows::scan::<PublicationsByFile>(kv, &file, None, MAX_RENAMED_PUBLICATIONS)?)
}

/// A file has got another name. Its publications go along.
pub(crate) fn rename(ctx: &mut Ctx<'_>, file: FileId, key: &str) -> Result<(), RowError> {
    for (publication, row) in of_file(ctx.kv(), file)? {
        change(ctx, publication, &row, v1::PublicationRow { key: key.to_owned(), ..row.clone() })?;
    }
    Ok(())
}

/// A file that was deleted is put again. What was published of it before cannot be read any more, whatever happens. It would only
/// stand in the way of newer publications with the same blocks.
pub(crate) fn end_deleted(ctx: &mut Ctx<'_>, file: FileId) -> Result<(), RowError> {
    for (publication, row) in of_file(ctx.kv(), file)? {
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
        let moved = v1::PublicationRow {
            file_id: to.0.to_vec().into(),
            version: to.1,
            key: key.to_owned(),
            ..row.clone()
        };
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
