//! Keeps bound links and grants in step with what a command has written. No operation ends a share for an empty folder or for
//! lost access itself, so none can forget to.
//!
//! A link or grant is **bound** if it was made at feature level 11. Older ones belong to a name, and only clients end them.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::BucketId;

use super::features::{self, RELEASE_0_11};
use super::{lost_access, saves, shared_folders};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::Buckets;
use crate::rows::heads::Heads;
use crate::rows::{self, Row, RowError, Tail};

/// A key that has got a file, or has lost it.
pub(super) struct KeyChange {
    pub key: String,
    /// The file that it has lost. None: it has got one.
    pub lost: Option<v1::HeadRow>,
}

/// Whether new links and grants are bound.
pub(crate) fn are_bound(ctx: &Ctx<'_>) -> Result<bool, RowError> {
    Ok(ctx.feature_level()? >= RELEASE_0_11)
}

/// Notes a new bound link or grant of this file or folder.
pub(crate) fn begin(ctx: &mut Ctx<'_>, id: BucketId, key: &str, is_folder: bool) -> Result<(), RowError> {
    let bucket = ctx.must_get::<Buckets>(&id)?;
    if !bucket.has_bound_shares {
        ctx.put::<Buckets>(&id, &v1::BucketRow { has_bound_shares: true, ..bucket });
    }
    if is_folder { shared_folders::track(ctx, id, key) } else { Ok(()) }
}

pub(crate) fn settle(ctx: &mut Ctx<'_>, kind: &Kind) -> Result<(), Fault> {
    let before = ctx.before;
    if features::level(before)? < RELEASE_0_11 {
        return Ok(());
    }
    for names in written::<Heads>(ctx)?.chunk_by(|one, next| one.0 == next.0) {
        let id = names[0].0;
        let may_finish_save =
            saves::may_finish(kind) && names.iter().any(|(_, Tail(key))| saves::original(key).is_some());
        let is_concerned = |bucket: &v1::BucketRow| bucket.has_bound_shares || may_finish_save;
        let Some(bucket) = ctx.get::<Buckets>(&id)?.filter(is_concerned) else { continue };
        let changes = key_changes(ctx, before, names)?;
        if may_finish_save {
            saves::finish(ctx, (id, &bucket), &changes)?;
        }
        if bucket.has_bound_shares {
            shared_folders::count(ctx, (id, &bucket), &changes, keeps_shares(kind))?;
        }
    }
    if matches!(kind, Kind::Tick(_)) {
        shared_folders::search_emptied(ctx)?;
    }
    lost_access::end_links(ctx, before, kind)?;
    Ok(shared_folders::forget_unshared(ctx)?)
}

fn keeps_shares(kind: &Kind) -> bool {
    match kind {
        Kind::DeleteFile(c) => c.keep_shares,
        Kind::RenameFile(c) => c.keep_shares,
        Kind::RenamePrefix(c) => c.keep_shares,
        Kind::AdvanceFolderMove(c) => c.keep_shares,
        _ => false,
    }
}

/// The keys of the rows of one kind that the command has written or deleted.
pub(super) fn written<R: Row>(ctx: &Ctx<'_>) -> Result<Vec<R::Key>, RowError> {
    rows::written::<R>(ctx.writes()).map(|(key, _)| rows::decode_key::<R>(key)).collect()
}

fn key_changes(
    ctx: &Ctx<'_>,
    before: &dyn KvRead,
    names: &[(BucketId, Tail)],
) -> Result<Vec<KeyChange>, RowError> {
    let mut changes = Vec::new();
    for name in names {
        let live = |kv| rows::get::<Heads>(kv, name).map(|head| head.filter(|head| !head.deleted));
        let lost = live(before)?;
        if lost.is_some() != live(ctx.kv())?.is_some() {
            changes.push(KeyChange { key: name.1.0.clone(), lost });
        }
    }
    Ok(changes)
}
