//! ReleaseReferences: one bounded step of taking manifests, purged files, ended multipart uploads, ended publications and
//! the trash of deleted buckets apart, oldest first. A chunk that loses its last reference gets into trash.

use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, FileId, RealmId, UploadId};

use super::ctx::{Ctx, Fault, OpResult};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::chunks::Chunks;
use crate::rows::dropping::Dropping;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::pages::{self, PageStarts, Pages};
use crate::rows::parts::{Multiparts, Parts, listed};
use crate::rows::uploads::Uploads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, ChunkKey, Kind, RowError, Tail};
use crate::rules::chunks::{drop_reference, settle};
use crate::rules::features::RELEASE_0_2;
use crate::rules::forms::{self, Check};
use crate::rules::manifests::page_target;
use crate::rules::versions::{drop_version, file_of, queue};
use crate::rules::{lower, published, published_data, uploads};

pub(super) fn check(c: &v1::ReleaseReferences) -> Check {
    forms::batch(c.count as usize, "references")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ReleaseReferences) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut left = (c.count as usize).min(MAX_CHUNKS_PER_BACKGROUND_COMMAND);
    let mut count = 0;
    // A scan from the front would read all rows that this command has finished again.
    let mut finished = None;
    while left > 0 {
        ctx.work.clear();
        let Some((at, row)) = rows::scan::<Dropping>(ctx.kv(), &(), finished.as_ref(), 1)?.pop() else {
            break;
        };
        ctx.work_off::<Dropping>(&at);
        let (used, rest) = match row.kind() {
            v1::DroppingKind::Manifest => release_chunks(ctx, row, left)?,
            v1::DroppingKind::File => drop_versions(ctx, row, left)?,
            v1::DroppingKind::Parts => end_parts(ctx, row, left)?,
            v1::DroppingKind::Bucket => end_in_bucket(ctx, row, left)?,
            v1::DroppingKind::Publication => published_data::drop_piece(ctx, row)?,
            v1::DroppingKind::Trash => drop_trash(ctx, row, left)?,
            v1::DroppingKind::Unspecified => {
                return Err(RowError::inconsistent(Kind::Dropping, "kind").into());
            }
        };
        match rest {
            Some(row) if row.kind() != v1::DroppingKind::Trash => ctx.put::<Dropping>(&at, &row),
            rest => {
                ctx.delete::<Dropping>(&at);
                finished = Some(at);
                lower(&mut ctx.count().dropping, 1);
                // A trash can take hours, so it takes turns with all other work, also with the release of its own chunks.
                if let Some(trash) = rest {
                    queue(ctx, trash);
                }
            }
        }
        // A finished row counts as one even if nothing was left in it, or the loop would not end.
        let used = used.max(1);
        count += used as u64;
        left = left.saturating_sub(used);
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Releases up to `left` references of the manifest's first page, and deletes the page with its last one.
fn release_chunks(
    ctx: &mut Ctx<'_>,
    mut row: v1::DroppingRow,
    left: usize,
) -> Result<(usize, Option<v1::DroppingRow>), Fault> {
    let manifest = UploadId::from_slice(&row.id)?;
    let realm = RealmId::from_slice(&row.realm_id)?;
    let Some(((_, first), page)) = rows::first::<Pages>(ctx.kv(), &manifest)? else { return Ok((0, None)) };
    let entries =
        pages::entries(&page.clear).ok_or_else(|| RowError::inconsistent(Kind::Page, "clear list"))?;
    let target = page_target(&page, row.target);
    let done = row.next.saturating_sub(first) as usize;
    let step = &entries[done.min(entries.len())..entries.len().min(done + left)];
    for entry in step {
        let key = ChunkKey { realm, chunk: entry.chunk };
        let before = ctx.must_get::<Chunks>(&key)?;
        let mut after = before.clone();
        if !drop_reference(&mut after.refs, target) {
            return Err(RowError::inconsistent_row::<Chunks>(&key, "a reference is missing").into());
        }
        settle(ctx, key, Some(&before), Some(after))?;
    }
    row.next = first + (done + step.len()) as u32;
    if row.next >= first + entries.len() as u32 {
        ctx.delete::<Pages>(&(manifest, first));
        ctx.delete::<PageStarts>(&(manifest, Newest(page.offset)));
        if rows::first::<Pages>(ctx.kv(), &manifest)?.is_none() {
            return Ok((step.len(), None));
        }
    }
    Ok((step.len(), Some(row)))
}

/// Ends up to `left` parts of a multipart upload that is over. Returns how many, and the row if parts are left.
fn end_parts(
    ctx: &mut Ctx<'_>,
    row: v1::DroppingRow,
    left: usize,
) -> Result<(usize, Option<v1::DroppingRow>), Fault> {
    let whole = UploadId::from_slice(&row.id)?;
    let parts = rows::scan::<Parts>(ctx.kv(), &whole, None, left)?;
    for (key, part) in &parts {
        uploads::end_part(ctx, part)?;
        ctx.delete::<Parts>(key);
    }
    let more = rows::first::<Parts>(ctx.kv(), &whole)?.is_some();
    Ok((parts.len(), more.then_some(row)))
}

/// The same for the multipart uploads, and then for the publications, of a bucket that is gone.
fn end_in_bucket(
    ctx: &mut Ctx<'_>,
    row: v1::DroppingRow,
    left: usize,
) -> Result<(usize, Option<v1::DroppingRow>), Fault> {
    let bucket = BucketId::from_slice(&row.id)?;
    // A restore waits until none is left, so these are new ones.
    if ctx.get::<Buckets>(&bucket)?.is_some_and(|row| row.restored_position != 0) {
        return Ok((0, None));
    }
    let open = rows::scan::<Multiparts>(ctx.kv(), &bucket, None, left)?;
    for ((_, tail), ()) in &open {
        let (_, id) = listed(tail).ok_or_else(|| RowError::inconsistent(Kind::Multipart, "key"))?;
        let upload = ctx.must_get::<Uploads>(&id)?;
        uploads::end(ctx, id, &upload)?;
    }
    if rows::first::<Multiparts>(ctx.kv(), &bucket)?.is_some() {
        return Ok((open.len(), Some(row)));
    }
    let (ended, more) = published::end_in_bucket(ctx, bucket, left)?;
    Ok((open.len() + ended, more.then_some(row)))
}

/// Drops up to `left` versions of the deleted files of a bucket that is gone. A name goes with its last version. The versions keep
/// their expiry rows until then, so they still go in time if an inconsistent row sets this work aside.
fn drop_trash(
    ctx: &mut Ctx<'_>,
    mut row: v1::DroppingRow,
    left: usize,
) -> Result<(usize, Option<v1::DroppingRow>), Fault> {
    let bucket = BucketId::from_slice(&row.id)?;
    // From the first key, each step would pass the store's tombstones of all earlier steps.
    let after = (!row.after_key.is_empty()).then(|| (bucket, Tail(row.after_key.clone())));
    let mut used = 0;
    for ((_, Tail(key)), head) in rows::scan::<Heads>(ctx.kv(), &bucket, after.as_ref(), left)? {
        let most = left - used;
        let dropped = drop_newest(ctx, file_of(&head)?, most)?;
        if dropped < most {
            row.after_key = key;
        }
        used += dropped.max(1);
        if used == left {
            return Ok((used, Some(row)));
        }
    }
    Ok((used, None))
}

/// Drops up to `left` versions of a purged file. Returns how many, and the row if versions are left.
fn drop_versions(
    ctx: &mut Ctx<'_>,
    row: v1::DroppingRow,
    left: usize,
) -> Result<(usize, Option<v1::DroppingRow>), Fault> {
    let file_id = FileId::from_slice(&row.id)?;
    if ctx.feature_level()? < RELEASE_0_2 {
        let used = drop_newest(ctx, file_id, left)?;
        // This keeps the row of a file that had exactly `left` versions, although the file is gone.
        return Ok((used, (used == left).then_some(row)));
    }
    // The purged file can be gone before its row is reached, because its versions also expire. A file that
    // is there now under the same id, and is not purged, is another one.
    let purged = |ctx: &Ctx<'_>| -> Result<bool, RowError> {
        Ok(ctx.get::<Files>(&file_id)?.is_some_and(|file| file.purged))
    };
    if !purged(ctx)? {
        return Ok((0, None));
    }
    let used = drop_newest(ctx, file_id, left)?;
    Ok((used, purged(ctx)?.then_some(row)))
}

fn drop_newest(ctx: &mut Ctx<'_>, file_id: FileId, most: usize) -> Result<usize, Fault> {
    let versions = rows::scan::<Versions>(ctx.kv(), &file_id, None, most)?;
    for ((_, Newest(version)), _) in &versions {
        drop_version(ctx, file_id, *version)?;
    }
    Ok(versions.len())
}

#[cfg(test)]
mod tests {
    //! A file vanished after its name was purged. An upload to an existing key carried the id of that key's
    //! file. When the name was purged meanwhile, the upload's commit took the id again, and a row that was
    //! still in the dropping queue for the purged file then dropped the new version. Since feature level 2 a
    //! row acts only on the file that was purged.

    use dfs_proto::v1::command::Kind;
    use dfs_types::PrincipalId;

    use super::*;
    use crate::query;
    use crate::testing::{CLUSTER, World, bucket, commit, purge, put_inline};

    const KEEP_MS: u64 = 1000;

    fn release(world: &mut World, count: u32) -> u64 {
        world.ok(CLUSTER, Kind::ReleaseReferences(v1::ReleaseReferences { count })).count
    }

    /// Ann's bucket, and an upload to "a" of one chunk that began when "a" had a file of `versions` versions.
    fn upload_over(world: &mut World, versions: u8) -> (PrincipalId, bytes::Bytes, bytes::Bytes) {
        for (name, domain) in [("n1", "a"), ("n2", "b")] {
            world.node(name, domain);
        }
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 2, KEEP_MS)).created_id;
        let mut file_id = Default::default();
        for n in 0..versions {
            file_id = world.ok(ann, put_inline(&photos, "a", &[n])).file_id;
        }
        let Kind::BeginUpload(c) = crate::testing::begin(world, ann, &photos, "a", 2) else { unreachable!() };
        let upload = world.ok(ann, Kind::BeginUpload(v1::BeginUpload { file_id, ..c })).created_id;
        let at = [world.at("n1"), world.at("n2")];
        world.ok(ann, crate::testing::page(&upload, 0, &[1], &at));
        (ann, photos, upload)
    }

    /// The purged file's versions use up the budget of a step exactly; the commit comes before the next.
    fn exact_budget(world: &mut World) -> (bytes::Bytes, u64) {
        let (ann, photos, upload) = upload_over(world, 2);
        world.ok(ann, purge(&photos, "a"));
        assert_eq!(release(world, 2), 2);
        let version = world.ok(ann, commit(&upload, 1)).version;
        while release(world, 2) > 0 {}
        (photos, version)
    }

    /// The purged file's versions expire before the queue reaches its row; the commit comes in between.
    fn expired_before_its_turn(world: &mut World) -> (bytes::Bytes, u64) {
        let (ann, photos, upload) = upload_over(world, 2);
        world.ok(ann, crate::testing::delete(&photos, "a"));
        world.ok(ann, purge(&photos, "a"));
        world.tick(KEEP_MS);
        world.expire_versions();
        let version = world.ok(ann, commit(&upload, 1)).version;
        while release(world, 2) > 0 {}
        (photos, version)
    }

    #[test]
    fn a_file_written_over_a_purged_name_stays() {
        for history in [exact_budget, expired_before_its_turn] {
            let mut world = World::at_level_2();
            let (photos, version) = history(&mut world);
            let head = world.head(&photos, "a").expect("the file that was acknowledged is there");
            assert_eq!(head.version, version);
            assert_eq!((world.counters().versions, world.counters().dropping), (1, 0));
        }
    }

    /// Members of release 0.1 apply the same log until the level is raised: every byte must be theirs, the
    /// fault included.
    #[test]
    fn at_level_1_the_state_is_that_of_release_0_1() {
        let hashes = [exact_budget, expired_before_its_turn].map(|history| {
            let mut world = World::new();
            let (photos, _) = history(&mut world);
            assert_eq!(world.head(&photos, "a"), None);
            dfs_types::ids::hex(&query::state_hash(&world.kv).unwrap().unwrap())
        });
        assert_eq!(
            hashes,
            [
                "b50f5aff3161ed72d807b8757739b663a2b1253ebda05e42ee6cca8dcc30071b",
                "78137ab72585050d781edc299e7a36d81db4a571d2fb98ddc36fedecca680968"
            ]
        );
    }

    /// A cluster may have such a row in its queue when the level is raised, and the id may be taken already.
    #[test]
    fn a_row_left_by_level_1_does_no_harm_after_the_level_was_raised() {
        let mut world = World::new();
        let (ann, photos, upload) = upload_over(&mut world, 2);
        world.ok(ann, purge(&photos, "a"));
        assert_eq!(release(&mut world, 2), 2);
        assert_eq!(world.counters().dropping, 1, "the row of the file that is gone");
        let version = world.ok(ann, commit(&upload, 1)).version;
        let admin = world.admin;
        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_2 }));
        while release(&mut world, 2) > 0 {}
        assert_eq!(world.head(&photos, "a").map(|head| head.version), Some(version));
        // Purged in its turn it goes, though two rows may name it.
        world.ok(ann, purge(&photos, "a"));
        world.release_all();
        assert_eq!((world.counters().versions, world.counters().dropping), (0, 0));
    }
}
