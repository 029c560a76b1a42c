//! What happens when a command finds an inconsistent row: one that is missing although another row refers to
//! it, or one that contradicts another.
//!
//! Below feature level 2 every member stops there, and stops again after each start. From level 2 on the
//! command changes nothing, the row is noted for the operator, and the cluster goes on. If the command was
//! background work, the row that asked for the work is set aside. Otherwise the worker would find the same row
//! again and again, and never get to the rest.
//!
//! All members decide the same, because all have the same rows. Bytes that were damaged on the disk of one
//! member do not match their checksum. That is an error of the store ([`RowError::Kv`]), and the member stops
//! serving. If a member decided alone all the same, its count of such commands would differ from that of the
//! others. They compare it (`members/agreement.rs` of metadata-raft).

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::MAX_INCONSISTENT_ROWS;

use super::features::{self, RELEASE_0_2};
use crate::kv::{KvRead, Overlay, Space, WriteSet};
use crate::rows::inconsistencies::{Inconsistencies, InconsistencyCount};
use crate::rows::meta::{Counters, Field};
use crate::rows::{self, Kind, Raw, Row, RowError};

/// Whether the cluster goes on after this error.
pub(crate) fn goes_on(kv: &dyn KvRead, error: &RowError) -> Result<bool, RowError> {
    Ok(matches!(error, RowError::Inconsistent { .. }) && features::level(kv)? >= RELEASE_0_2)
}

/// What a command does instead, after `error`. `work` is the key of the row that asked for the work; it is
/// empty if the command was no background work. If that row was set aside, the result is a count of 1, so that
/// the worker goes on. Else it is the error.
pub(crate) fn met(
    kv: &dyn KvRead,
    position: u64,
    error: RowError,
    work: Vec<u8>,
) -> Result<(WriteSet, v1::CommandResult), RowError> {
    let RowError::Inconsistent { key, .. } = &error else { return Err(error) };
    let mut result = v1::CommandResult { position, ..Default::default() };
    let mut tx = Overlay::new(kv);
    let mut count = readable::<InconsistencyCount>(kv, &Field)?.unwrap_or_default();
    count.commands += 1;
    count.last = position;

    let at_work = !work.is_empty();
    let work = if at_work { work } else { key.clone() };
    let is_work = Kind::of(&work).is_some_and(Kind::is_work);
    let value = if is_work { kv.get(Space::State, &work)? } else { None };
    let value = value.filter(|_| count.rows < MAX_INCONSISTENT_ROWS);
    if at_work && value.is_some() {
        result.count = 1;
    } else {
        result.error = Some((&DfsError::from(error.clone())).into());
    }
    let row_itself_goes = value.is_some() && work == *key;
    if let Some(value) = value {
        let because_of = if work == *key { Default::default() } else { key.clone().into() };
        let row = v1::InconsistencyRow { because_of, value, ..Default::default() };
        note(&mut tx, &mut count, &work, row)?;
        uncount(&mut tx, &work)?;
        tx.delete(Space::State, work.clone());
    }
    if !row_itself_goes {
        note(&mut tx, &mut count, key, v1::InconsistencyRow::default())?;
    }
    rows::put::<InconsistencyCount>(&mut tx, &Field, &count);
    Ok((tx.into_writes(), result))
}

/// Notes a row. If it is noted already, counts that it was found once more.
fn note(
    tx: &mut Overlay<'_>,
    count: &mut v1::InconsistencyCountRow,
    key: &[u8],
    mut row: v1::InconsistencyRow,
) -> Result<(), RowError> {
    let key = (Field, Raw(key.to_vec()));
    let before = readable::<Inconsistencies>(&*tx, &key)?;
    if before.is_none() {
        if count.rows >= MAX_INCONSISTENT_ROWS {
            return Ok(());
        }
        count.rows += 1;
    }
    row.first = before.as_ref().map_or(count.last, |before| before.first);
    row.last = count.last;
    row.commands = 1 + before.map_or(0, |before| before.commands);
    rows::put::<Inconsistencies>(tx, &key, &row);
    Ok(())
}

/// Lowers the counter of waiting work, because the work was set aside.
fn uncount(tx: &mut Overlay<'_>, work: &[u8]) -> Result<(), RowError> {
    let Some(mut counters) = readable::<Counters>(&*tx, &Field)? else { return Ok(()) };
    let counter = match Kind::of(work) {
        Some(Kind::Dropping) => &mut counters.dropping,
        Some(Kind::Deficit) => &mut counters.deficits,
        Some(Kind::Recoding) => &mut counters.recodings,
        Some(Kind::PendingPurge) => &mut counters.pending_purges,
        _ => return Ok(()),
    };
    *counter = counter.saturating_sub(1);
    rows::put::<Counters>(tx, &Field, &counters);
    Ok(())
}

/// Reads a row of this file. An inconsistent one counts as missing, because it is about to be written again.
fn readable<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<Option<R::Value>, RowError> {
    match rows::get::<R>(kv, key) {
        Err(RowError::Inconsistent { .. }) => Ok(None),
        found => found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::{ApplyError, ENTRY_FORMAT, apply_entry};
    use crate::query;
    use crate::rows::buckets::Buckets;
    use crate::rows::chunks::Chunks;
    use crate::rows::deficits::Deficits;
    use crate::rows::files::Files;
    use crate::rows::heads::Heads;
    use crate::rows::manifests::Manifests;
    use crate::rows::meta::{AppliedMeta, StateHash};
    use crate::rows::versions::{Newest, Versions};
    use crate::testing::{CLUSTER, World, bucket, commit, delete, put_inline, set_bucket, upload_id};
    use dfs_proto::v1::command::Kind as Command;
    use dfs_types::{BucketId, ErrorCode, FileId, PrincipalId};

    /// A cluster at level 2 with two nodes and the bucket "photos", which keeps nothing that is deleted.
    fn world() -> (World, PrincipalId, bytes::Bytes) {
        World::at_level_2().and_nodes(&["a", "b"], 2)
    }

    /// As every member applies it. The world's own steps demand that all rows are consistent.
    fn apply(world: &mut World, caller: PrincipalId, kind: Command) -> Result<v1::CommandResult, ApplyError> {
        let command =
            v1::Command { principal_id: caller.to_vec().into(), kind: Some(kind), ..Default::default() };
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
        let applied = apply_entry(&world.kv, world.log_index + 1, &entry)?;
        let again = apply_entry(&world.kv, world.log_index + 1, &entry).unwrap();
        assert_eq!(applied.writes, again.writes, "all members decide alike");
        world.log_index += 1;
        world.kv.apply(applied.writes);
        Ok(applied.results.into_iter().next().unwrap())
    }

    fn found(world: &World) -> Vec<(String, String)> {
        let found = query::inconsistencies(&world.kv, 10).unwrap();
        assert_eq!(found.count.rows as usize, found.rows.len());
        let kind = |name: &str| name.split(' ').next().unwrap().to_owned();
        found.rows.iter().map(|row| (kind(&row.name), kind(&row.because_of))).collect()
    }

    fn code(result: &v1::CommandResult) -> Option<ErrorCode> {
        result.error.clone().map(|error| DfsError::from(error).code)
    }

    /// A missing row stopped every member at the command that met it, and again at each start: no file of the cluster
    /// could be read any more.
    #[test]
    fn a_file_with_an_inconsistent_row_costs_no_other_file() {
        let (mut world, ann, bucket) = world();
        let file = world.ok(ann, put_inline(&bucket, "a", b"one"));
        let file_id = FileId::from_slice(&file.file_id).unwrap();
        world.plant::<Files>(&file_id, None);
        for _ in 0..2 {
            let refused = apply(&mut world, ann, put_inline(&bucket, "a", b"two")).unwrap();
            assert_eq!(code(&refused), Some(ErrorCode::Inconsistent));
            let message = refused.error.unwrap().message;
            assert!(message.contains(&rows::name(&rows::key_bytes::<Files>(&file_id))), "{message}");
        }
        assert_eq!(code(&apply(&mut world, ann, put_inline(&bucket, "b", b"three")).unwrap()), None);
        assert_eq!(found(&world), [("File".to_owned(), String::new())]);
        assert_eq!(query::inconsistency_count(&world.kv).unwrap().commands, 2);
        // Nothing was changed, and the old content is still there.
        assert_eq!(world.head(&bucket, "a").unwrap().version, file.version);
    }

    /// Members of the release before stop there, so those of this one must do so too until the level is raised.
    #[test]
    fn below_level_2_every_member_stops() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b"], 2);
        let file = world.ok(ann, put_inline(&bucket, "a", b"one"));
        world.plant::<Files>(&FileId::from_slice(&file.file_id).unwrap(), None);
        let stopped = apply(&mut world, ann, put_inline(&bucket, "a", b"two")).unwrap_err();
        assert!(matches!(stopped, ApplyError::Inconsistent(_)), "{stopped}");
    }

    #[test]
    fn background_work_goes_past_an_inconsistent_row() {
        let (mut world, ann, bucket) = world();
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        world.file(ann, &bucket, "b", &[2], &["n1", "n2"]);
        let lost = world.chunk_key(ann, 1);
        world.plant::<Chunks>(&lost, None);
        for key in ["a", "b"] {
            apply(&mut world, ann, delete(&bucket, key)).unwrap();
        }
        assert_eq!(world.counters().dropping, 2);
        let release = Command::ReleaseReferences(v1::ReleaseReferences { count: 256 });
        // The first manifest is set aside, the second one is released, then nothing is left.
        let counts = [0; 3].map(|_| apply(&mut world, CLUSTER, release.clone()).unwrap().count);
        assert_eq!(counts, [1, 1, 0]);
        let counters = world.counters();
        assert_eq!((counters.dropping, counters.trash_chunks), (0, 1));
        let work = ("Dropping".to_owned(), "Chunk".to_owned());
        assert_eq!(found(&world), [work, ("Chunk".to_owned(), String::new())]);
    }

    /// One file whose row could not be read kept all files of its bucket at their old number of copies.
    #[test]
    fn a_file_that_cannot_be_read_stops_no_conversion() {
        let (mut world, ann, photos) = world();
        let mut files = Vec::new();
        for chunk in 1..=5 {
            let upload =
                world.upload_at(ann, &photos, &format!("f{chunk}"), &[chunk], &["n1", "n2"], 2, false);
            files.push(world.ok(ann, commit(&upload, 1)));
        }
        let id = |at: usize| FileId::from_slice(&files[at].file_id).unwrap();
        let bucket_id = BucketId::from_slice(&photos).unwrap();
        let manifest = upload_id(&world.manifest(id(3), files[3].version));
        world.plant::<Heads>(&(bucket_id, rows::Tail("f1".into())), Some(b"\x01\xff"));
        world.plant::<Versions>(&(id(1), Newest(files[1].version)), Some(b""));
        world.plant::<Files>(&id(2), Some(b"\x07"));
        world.plant::<Manifests>(&manifest, None);

        assert_eq!(code(&apply(&mut world, ann, set_bucket("photos", 1)).unwrap()), None);
        let (bucket, conversion) = query::next_conversion(&world.kv).unwrap().unwrap();
        let row = query::system::bucket_by_id(&world.kv, bucket).unwrap().unwrap();
        let mut count = query::FileCount::default();
        count.step(&world.kv, bucket).unwrap();
        assert_eq!((count.files, count.ended), (5, true));
        let mut walk = query::ConversionWalk::new(&row).unwrap();
        let step = walk.step(&world.kv).unwrap();
        assert_eq!((step.versions.len(), step.inconsistent.len(), walk.ended), (1, 4, true));
        let c = v1::ConvertVersions {
            bucket_id: photos,
            position: conversion.position,
            versions: step.versions,
            done: true,
            ..Default::default()
        };
        assert_eq!(apply(&mut world, CLUSTER, Command::ConvertVersions(c)).unwrap().count, 1);
        let references = Command::ConvertReferences(v1::ConvertReferences { count: 9 });
        apply(&mut world, CLUSTER, references).unwrap();
        assert_eq!(world.chunk(ann, 5).unwrap().wanted, 1);
        assert_eq!(found(&world), [], "no work was set aside");
    }

    /// The leader proposes nothing but the bucket then, so that the conversions of other buckets go on.
    #[test]
    fn the_conversion_of_a_bucket_that_cannot_be_read_is_set_aside() {
        let (mut world, ann, photos) = world();
        world.ok(ann, set_bucket("photos", 1));
        let position = query::next_conversion(&world.kv).unwrap().unwrap().1.position;
        world.plant::<Buckets>(&BucketId::from_slice(&photos).unwrap(), Some(b""));
        let c = v1::ConvertVersions { bucket_id: photos, position, ..Default::default() };
        assert_eq!(apply(&mut world, CLUSTER, Command::ConvertVersions(c)).unwrap().count, 1);
        assert_eq!(query::next_conversion(&world.kv).unwrap(), None);
    }

    /// The leader reads what is to be done before it proposes anything, and could not get past the row either.
    #[test]
    fn the_leader_has_work_set_aside_that_it_cannot_read() {
        let (mut world, ann, bucket) = world();
        // Three copies are wanted, and there are two nodes.
        for (key, chunk) in [("a", 1), ("b", 2)] {
            world.file(ann, &bucket, key, &[chunk], &["n1", "n2"]);
        }
        assert_eq!(query::deficits_page(&world.kv, None, 9).unwrap().len(), 2);
        let lost = world.chunk_key(ann, 1);
        world.plant::<Chunks>(&lost, None);
        let error = query::deficits_page(&world.kv, None, 9).unwrap_err();
        assert_eq!((error.code, Kind::of(&error.row)), (ErrorCode::Inconsistent, Some(Kind::Deficit)));
        let set_aside = |row: Vec<u8>| Command::SetAside(v1::SetAside { row: row.into() });
        assert_eq!(apply(&mut world, CLUSTER, set_aside(error.row)).unwrap().count, 1);
        let left = query::deficits_page(&world.kv, None, 9).unwrap();
        assert_eq!(left.len(), 1);
        // What is well stays where it is.
        let well = rows::key_bytes::<Deficits>(&(left[0].priority, left[0].chunk.key));
        assert_eq!(apply(&mut world, CLUSTER, set_aside(well)).unwrap().count, 0);
        assert_eq!(query::deficits_page(&world.kv, None, 9).unwrap().len(), 1);
    }

    #[test]
    fn a_name_that_cannot_be_read_hides_no_other() {
        let (mut world, ann, bucket) = world();
        for key in ["a", "b", "c"] {
            world.ok(ann, put_inline(&bucket, key, b"content"));
        }
        let bucket_id = BucketId::from_slice(&bucket).unwrap();
        world.plant::<Heads>(&(bucket_id, rows::Tail("b".into())), Some(b"\x01\xff"));
        let page = query::system::list(&world.kv, bucket_id, &Default::default()).unwrap();
        assert_eq!(page.entries.len(), 3);
        assert_eq!(
            code(&apply(&mut world, ann, delete(&bucket, "b")).unwrap()),
            Some(ErrorCode::Inconsistent)
        );
        assert_eq!(code(&apply(&mut world, ann, delete(&bucket, "c")).unwrap()), None);
    }

    /// Each entry writes these rows again, so nothing is lost without them.
    #[test]
    fn the_rows_of_entries_themselves_are_written_again() {
        let (mut world, ann, _) = world();
        world.plant::<AppliedMeta>(&Field, Some(b""));
        world.plant::<StateHash>(&Field, Some(b"\x07"));
        assert_eq!(code(&apply(&mut world, ann, bucket("more", 1, 0)).unwrap()), None);
        assert_eq!(found(&world).len(), 2);
        assert_eq!(query::applied(&world.kv).unwrap().log_index(), world.log_index);
        // All is consistent again.
        world.ok(ann, bucket("most", 1, 0));
    }
}
