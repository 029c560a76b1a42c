//! Publish: begins to publish a version of a file, or the names in a folder as they are now. If the same was begun before, this
//! goes on with it, and if it was published before, it keeps its number and data.

use dfs_proto::v1;
use dfs_types::limits::MAX_PUBLISHED_BYTES_OF_OWNER;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::published::{Publications, PublicationsByKey, ToPublish, listed};
use crate::rows::{self, Kind, RowError, Tail};
use crate::rules::features::RELEASE_0_12;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{published, published_data, publishing};

/// A folder is published again and again as it changes. Only the newest of these publications are compared with a new one, and
/// two of the same names do no harm.
const COMPARED_OF_FOLDER: usize = 8;

pub(super) fn check(c: &v1::Publish) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::hash(&c.root, "digest of the root")?;
    publishing::check_profile(c.profile)?;
    publishing::check_piece(&c.data, &c.blocks)?;
    if c.data_bytes == 0 {
        return Err(invalid("there is no data"));
    }
    if c.data_bytes > MAX_PUBLISHED_BYTES_OF_OWNER {
        let message = format!("a publication has at most {MAX_PUBLISHED_BYTES_OF_OWNER} bytes of data");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    if c.folder {
        return forms::folder(&c.key);
    }
    forms::id(&c.file_id, "file id")?;
    forms::key(&c.key)?;
    let expected = publishing::digests_bytes(c.profile(), c.size);
    if c.data_bytes == expected {
        return Ok(());
    }
    Err(invalid(format!("the digests of such a file have {expected} bytes, not {}", c.data_bytes)))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::Publish) -> OpResult {
    ctx.require(Operation::Publish)?;
    let new = v1::PublicationRow {
        root: c.root.clone(),
        profile: c.profile,
        folder: c.folder,
        size: c.size,
        dag_size: c.dag_size,
        data_bytes: c.data_bytes,
        stored_bytes: 0,
        bucket_id: c.bucket_id.clone(),
        file_id: if c.folder { Default::default() } else { c.file_id.clone() },
        version: if c.folder { 0 } else { c.version },
        key: c.key.clone(),
        principal_id: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        ..Default::default()
    };
    let (bucket, version) = publishing::must_decide(ctx, &new)?;
    publishing::may_open(ctx, &bucket)?;
    if !publishing::is_there(ctx.kv(), ctx.position, &new)? {
        return refuse(ErrorCode::NotFound, "the file has just been deleted, renamed or replaced");
    }
    if version.is_some_and(|version| version.size != c.size) {
        return refuse(ErrorCode::InvalidArgument, "the version has another size");
    }
    let found = match begun(ctx, &new)? {
        // The file was deleted and put again since then, so nobody could read it.
        Some((publication, row)) if !publishing::is_there(ctx.kv(), publication, &row)? => {
            published::end(ctx, publication, &row)?;
            None
        }
        found => found,
    };
    let (publication, mut row) = match found {
        Some(found) => found,
        None => {
            published::begin(ctx, &new)?;
            (ctx.position, new)
        }
    };
    if row.stored_bytes == 0 {
        published_data::append(ctx, publication, &mut row, 0, &c.data, &c.blocks)?;
    }
    if ctx.feature_level()? >= RELEASE_0_12 {
        match c.folder {
            true => row.renewed_position = ctx.position,
            // A bucket that publishes all it gets wants the file itself, whoever sends its digests first.
            false => row.standalone |= c.standalone || ctx.get::<ToPublish>(&row.version)?.is_some(),
        }
    }
    published::finish(ctx, &row)?;
    ctx.put::<Publications>(&publication, &row);
    Ok(v1::CommandResult { publication, ..Default::default() })
}

/// The publication of the same, if there is one.
fn begun(ctx: &Ctx<'_>, new: &v1::PublicationRow) -> Result<Option<(u64, v1::PublicationRow)>, Fault> {
    if !new.folder {
        let of_version = published::of_version(ctx.kv(), FileId::from_slice(&new.file_id)?, new.version)?;
        let found = of_version.into_iter().find(|(_, row)| row.profile == new.profile);
        if found.as_ref().is_some_and(|(_, row)| row.root != new.root) {
            let message = "this version is published with another root: unpublish it first";
            return refuse(ErrorCode::AlreadyExists, message);
        }
        return Ok(found);
    }
    let of_folder = (BucketId::from_slice(&new.bucket_id)?, Tail(format!("{}\0", new.key)));
    for ((_, tail), ()) in rows::scan::<PublicationsByKey>(ctx.kv(), &of_folder, None, COMPARED_OF_FOLDER)? {
        let (_, publication) =
            listed(&tail).ok_or_else(|| RowError::inconsistent(Kind::PublicationByKey, "key"))?;
        let row = ctx.must_get::<Publications>(&publication)?;
        if row.folder && row.root == new.root && row.profile == new.profile {
            return Ok(Some((publication, row)));
        }
    }
    Ok(None)
}
