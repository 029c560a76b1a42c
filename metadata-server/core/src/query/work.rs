//! What is left to do for the leader's background work. Each function returns a bounded page, with the oldest
//! or most urgent first.

use dfs_proto::v1;
use dfs_types::limits::MAX_DEFICITS_LOOKED_AT;
use dfs_types::{ChunkId, DfsError, FileId, PrincipalId, RealmId, RequestId, UploadId};

use super::chunks::{ChunkView, view_chunk};
use super::unlisted::unlisted_deficits;
use crate::inventory::ListedCopy;
use crate::kv::KvRead;
use crate::rows::chunks::Chunks;
use crate::rows::deficits::{Deficits, LEAVING, LOST};
use crate::rows::dropping::Dropping;
use crate::rows::expiry::Expiries;
use crate::rows::node_chunks::NodeChunks;
use crate::rows::purged::PendingPurges;
use crate::rows::requests::RequestsByPosition;
use crate::rows::trash::Trash;
use crate::rows::uploads::UploadsByActivity;
use crate::rows::{self, ChunkKey, Pair};
use crate::rules::chunks::key_of;
use crate::rules::roster::Roster;

/// A chunk that lacks copies. Its priority is the number of copies that are left, also counting those on nodes
/// that drain. It is [`rows::deficits::LEAVING`] if these are enough, and [`rows::deficits::LOST`] if there are
/// none.
#[derive(Clone, Debug, PartialEq)]
pub struct Deficit {
    pub priority: u8,
    pub chunk: ChunkView,
}

/// Up to `limit` chunks that lack copies, behind `after`. Those with the fewest copies come first.
pub fn deficits_page(
    kv: &dyn KvRead,
    after: Option<(u8, ChunkKey)>,
    limit: usize,
) -> Result<Vec<Deficit>, DfsError> {
    let mut roster = Roster::default();
    let page = rows::scan::<Deficits>(kv, &(), after.as_ref(), limit)?;
    let view = |((priority, key), ()): Pair<Deficits>| -> Result<Deficit, DfsError> {
        let chunk =
            view_chunk(kv, &mut roster, key).map_err(|error| error.through::<Deficits>(&(priority, key)))?;
        Ok(Deficit { priority, chunk })
    };
    page.into_iter().map(view).collect()
}

/// How many of the first `limit` chunks that lack copies have how many, and want how many. Those with the
/// fewest copies come first.
pub fn deficits_by_copies(kv: &dyn KvRead, limit: usize) -> Result<Vec<v1::CopiesCount>, DfsError> {
    let mut counts = std::collections::BTreeMap::<(u32, u32), u64>::new();
    for deficit in deficits_page(kv, None, limit)? {
        *counts.entry((deficit.chunk.present, deficit.chunk.wanted)).or_default() += 1;
    }
    let count = |((present, wanted), chunks)| v1::CopiesCount { present, wanted, chunks };
    Ok(counts.into_iter().map(count).collect())
}

/// Whether any chunk has no copy that counts.
pub fn has_lost_chunks(kv: &dyn KvRead) -> Result<bool, DfsError> {
    Ok(rows::first::<Deficits>(kv, &LOST)?.is_some())
}

/// Up to `limit` chunks without any copy that counts, behind `after`.
pub fn lost_page(kv: &dyn KvRead, after: Option<ChunkKey>, limit: usize) -> Result<Vec<ChunkView>, DfsError> {
    let mut roster = Roster::default();
    let after = after.map(|key| (LOST, key));
    let page = rows::scan::<Deficits>(kv, &LOST, after.as_ref(), limit)?;
    let view = |((priority, key), ()): Pair<Deficits>| -> Result<ChunkView, DfsError> {
        Ok(view_chunk(kv, &mut roster, key).map_err(|error| error.through::<Deficits>(&(priority, key)))?)
    };
    page.into_iter().map(view).collect()
}

/// How many chunks wait for copies, by how much they need them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DeficitClasses {
    pub last_copy: usize,
    pub under_target: usize,
    /// They have all copies, but some are on a node that drains.
    pub leaving: usize,
    /// They have no copy that counts.
    pub lost: usize,
}

/// Counts the chunks of each class, but not beyond `most`. Those that a recheck has yet to list count too: as under
/// target, if they were not examined.
pub fn deficit_classes(kv: &dyn KvRead, most: usize) -> Result<DeficitClasses, DfsError> {
    let nothing = ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId([0; 32]) };
    let unlisted = unlisted_deficits(kv, MAX_DEFICITS_LOOKED_AT)?;
    let count = |from: u8, to: u8| -> Result<usize, DfsError> {
        let page = rows::scan::<Deficits>(kv, &(), Some(&(from, nothing)), most)?;
        let listed = page.iter().take_while(|((priority, _), ())| *priority <= to).count();
        let found = unlisted.found.iter().filter(|deficit| (from..=to).contains(&deficit.priority));
        Ok((listed + found.count()).min(most))
    };
    Ok(DeficitClasses {
        last_copy: count(1, 1)?,
        under_target: (count(2, LEAVING - 1)? + unlisted.unexamined as usize).min(most),
        leaving: count(LEAVING, LEAVING)?,
        lost: count(LOST, LOST)?,
    })
}

/// Chunks that have been in trash since cluster time `before_ms` or longer, oldest first. PurgeChunks takes
/// them. `after` is one that was due earlier: no chunk enters the trash before it.
pub fn trash_due(
    kv: &dyn KvRead,
    before_ms: u64,
    after: Option<&v1::TrashedChunk>,
    limit: usize,
) -> Result<Vec<v1::TrashedChunk>, DfsError> {
    let after = after.and_then(|last| Some((last.since, key_of(last.chunk.as_ref()?).ok()?)));
    let page = rows::scan::<Trash>(kv, &(), after.as_ref(), limit)?;
    Ok(page
        .into_iter()
        .take_while(|(_, row)| row.cluster_ms <= before_ms)
        .map(|((since, key), _)| v1::TrashedChunk { chunk: Some(key.into()), since })
        .collect())
}

/// An order to delete a chunk, which the node has not confirmed yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PendingPurge {
    pub chunk: ChunkKey,
    pub position: u64,
}

/// Up to `limit` delete orders for one incarnation (`NodeRow::incarnation_number`), behind `after`.
pub fn pending_purges(
    kv: &dyn KvRead,
    number: u32,
    after: Option<ChunkKey>,
    limit: usize,
) -> Result<Vec<PendingPurge>, DfsError> {
    let after = after.map(|key| (number, key));
    let page = rows::scan::<PendingPurges>(kv, &number, after.as_ref(), limit)?;
    Ok(page.into_iter().map(|((_, chunk), row)| PendingPurge { chunk, position: row.position }).collect())
}

/// Up to `limit` chunks with a copy on this incarnation, behind `after`.
pub fn chunks_of_node(
    kv: &dyn KvRead,
    number: u32,
    after: Option<ChunkKey>,
    limit: usize,
) -> Result<Vec<ChunkView>, DfsError> {
    let after = after.map(|key| (number, key));
    let mut roster = Roster::default();
    let page = rows::scan::<NodeChunks>(kv, &number, after.as_ref(), limit)?;
    let view = |((number, key), _): Pair<NodeChunks>| -> Result<ChunkView, DfsError> {
        Ok(view_chunk(kv, &mut roster, key).map_err(|error| error.through::<NodeChunks>(&(number, key)))?)
    };
    page.into_iter().map(view).collect()
}

/// The same in the order of keys, with nothing but key and epoch. It is one sequential read, and a look-up for each copy that
/// has not changed since feature level 10 began.
pub fn listed_at(
    kv: &dyn KvRead,
    number: u32,
    after: Option<ChunkKey>,
    limit: usize,
) -> Result<Vec<ListedCopy>, DfsError> {
    let after = after.map(|key| (number, key));
    let page = rows::scan::<NodeChunks>(kv, &number, after.as_ref(), limit)?;
    page.into_iter()
        .map(|((_, key), row)| match row.epoch {
            0 => look_up_listed(kv, number, key),
            epoch => Ok(ListedCopy { key, epoch, doubted: row.doubted }),
        })
        .collect()
}

/// Those of these chunks that are on an incarnation's list.
pub fn listed_among(kv: &dyn KvRead, number: u32, keys: &[ChunkKey]) -> Result<Vec<ChunkKey>, DfsError> {
    let mut listed = Vec::new();
    for key in keys {
        listed.extend(rows::exists::<NodeChunks>(kv, &(number, *key))?.then_some(*key));
    }
    Ok(listed)
}

/// Reads the rows of these chunks of an incarnation's list, and the rows that they refer to.
///
/// # Errors
/// `inconsistent` if one is missing or unreadable. The error names the row of the list, which can be set aside.
pub fn check_listed(
    kv: &dyn KvRead,
    number: u32,
    keys: impl IntoIterator<Item = ChunkKey>,
) -> Result<(), DfsError> {
    let mut roster = Roster::default();
    for key in keys {
        view_chunk(kv, &mut roster, key).map_err(|error| error.through::<NodeChunks>(&(number, key)))?;
    }
    Ok(())
}

/// A copy of [`listed_at`] as its chunk's row has it.
fn look_up_listed(kv: &dyn KvRead, number: u32, key: ChunkKey) -> Result<ListedCopy, DfsError> {
    let row =
        rows::must_get::<Chunks>(kv, &key).map_err(|error| error.through::<NodeChunks>(&(number, key)))?;
    let at = row.locations.iter().find(|location| location.incarnation_number == number);
    let (epoch, doubted) = at.map_or((0, false), |location| (location.epoch, location.doubted));
    Ok(ListedCopy { key, epoch, doubted })
}

/// Open uploads that got no page since cluster time `before_ms`, the longest idle first. EndUpload takes them.
pub fn expired_uploads(kv: &dyn KvRead, before_ms: u64, limit: usize) -> Result<Vec<UploadId>, DfsError> {
    let page = rows::scan::<UploadsByActivity>(kv, &(), None, limit)?;
    Ok(page
        .into_iter()
        .map(|(key, ())| key)
        .take_while(|(ms, _)| *ms <= before_ms)
        .map(|(_, id)| id)
        .collect())
}

/// Versions whose keep time is over at cluster time `now_ms`. PurgeVersions takes them.
/// They lie behind `after`, which moves to the last of them: what is deleted later expires later.
pub fn expired_versions(
    kv: &dyn KvRead,
    now_ms: u64,
    after: &mut Option<(u64, FileId, u64)>,
    limit: usize,
) -> Result<Vec<v1::VersionRef>, DfsError> {
    let mut due = Vec::new();
    for (key @ (expires_ms, file, version), ()) in rows::scan::<Expiries>(kv, &(), after.as_ref(), limit)? {
        if expires_ms > now_ms {
            break;
        }
        *after = Some(key);
        due.push(v1::VersionRef { file_id: file.to_vec().into(), version });
    }
    Ok(due)
}

/// The oldest manifest or file that is being taken apart. None: there is nothing to release.
pub fn dropping_head(kv: &dyn KvRead) -> Result<Option<v1::DroppingRow>, DfsError> {
    Ok(rows::first::<Dropping>(kv, &())?.map(|(_, row)| row))
}

/// Position of the oldest result that is kept for repeated requests.
pub fn oldest_request(kv: &dyn KvRead) -> Result<Option<u64>, DfsError> {
    let first: Option<((u64, PrincipalId, RequestId), ())> = rows::first::<RequestsByPosition>(kv, &())?;
    Ok(first.map(|((position, _, _), ())| position))
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::NodeState;
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::kv::Space;
    use crate::query;
    use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
    use crate::testing::{CLUSTER, World, change, commit, delete, page, upload_id};

    fn number(world: &World, name: &str) -> u32 {
        query::node(&world.kv, name).unwrap().unwrap().row.incarnation_number
    }

    /// The leader compares this list with what the node has. It deletes what is not listed, and copies what is missing.
    #[test]
    fn the_copies_of_a_node_are_listed_in_pages_with_their_epochs() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b", "c"], 2);
        world.file(ann, &photos, "a", &[3, 1, 2], &["n1", "n2"]);
        let [one, two, three] = [1, 2, 3].map(|n| world.chunk_key(ann, n));
        let old = world.chunk(ann, 2).unwrap().copies[0].epoch;
        let touched = world.at("n1");
        let changes = vec![change(two, touched.clone())];
        world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));

        let listed = |name: &str, after, limit| -> Vec<(ChunkKey, u64)> {
            let page = listed_at(&world.kv, number(&world, name), after, limit).unwrap();
            page.into_iter().map(|copy| (copy.key, copy.epoch)).collect()
        };
        assert!(touched.epoch > old);
        assert_eq!(listed("n1", None, 2), [(one, old), (two, touched.epoch)]);
        assert_eq!(listed("n1", Some(two), 2), [(three, old)]);
        assert_eq!(listed("n2", None, 9), [(one, old), (two, old), (three, old)]);
        assert!(listed("n3", None, 9).is_empty());

        let chunks = chunks_of_node(&world.kv, number(&world, "n1"), Some(one), 9).unwrap();
        assert_eq!(
            chunks.iter().map(|chunk| (chunk.key, chunk.present)).collect::<Vec<_>>(),
            [(two, 2), (three, 2)]
        );
    }

    #[test]
    fn from_level_10_the_list_of_a_node_needs_no_look_up_and_older_rows_get_one() {
        let (mut world, ann, photos) = World::at_level(RELEASE_0_9).and_nodes(&["a", "b", "c"], 3);
        world.file(ann, &photos, "old", &[1, 2], &["n1", "n2"]);
        let ([one, two, three], n1) = ([1, 2, 3].map(|n| world.chunk_key(ann, n)), number(&world, "n1"));
        let touch = |world: &mut World, key| {
            let changes = vec![change(key, world.at("n1"))];
            world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));
        };
        let stored =
            |world: &World, key| world.kv.get(Space::State, &rows::key_bytes::<NodeChunks>(&(n1, key)));
        touch(&mut world, one);
        assert_eq!(
            stored(&world, one).unwrap().unwrap().as_ref(),
            [rows::FORMAT],
            "as release 0.9 writes it"
        );

        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_10 }));
        touch(&mut world, two);
        world.file(ann, &photos, "new", &[3], &["n1", "n2"]);
        let changes = vec![change(three, world.at("n1"))];
        world.ok(CLUSTER, Kind::DoubtLocations(v1::DoubtLocations { changes }));
        let expected = [one, two, three].map(|key| look_up_listed(&world.kv, n1, key).unwrap());
        assert!(expected[0].epoch > 0 && expected[2].doubted);
        world.plant::<Chunks>(&two, None);
        world.plant::<Chunks>(&three, None);
        assert_eq!(listed_at(&world.kv, n1, None, 9).unwrap(), expected);
        let missing = check_listed(&world.kv, n1, [one, two]).unwrap_err();
        assert_eq!(missing.row, rows::key_bytes::<NodeChunks>(&(n1, two)));
    }

    /// Repair takes the chunks in this order, and operators see these numbers.
    #[test]
    fn chunks_that_lack_copies_are_counted_by_how_much_they_need_them() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b", "c"], 3);
        world.file(ann, &photos, "a", &[1, 2], &["n1", "n2", "n3"]);
        for (node, state, expected, present) in [
            ("n1", NodeState::Draining, [0, 0, 2, 0], 2),
            ("n2", NodeState::Down, [0, 2, 0, 0], 1),
            // One copy can still be read, from the node that drains.
            ("n3", NodeState::Down, [2, 0, 0, 0], 0),
            ("n1", NodeState::Up, [2, 0, 0, 0], 1),
            ("n1", NodeState::Down, [0, 0, 0, 2], 0),
        ] {
            world.set_state(node, state);
            world.recheck_all();
            let found = deficit_classes(&world.kv, 9).unwrap();
            let found = [found.last_copy, found.under_target, found.leaving, found.lost];
            assert_eq!(found, expected, "{node} is {state:?}");
            let counts = deficits_by_copies(&world.kv, 9).unwrap();
            assert_eq!(counts, [v1::CopiesCount { present, wanted: 3, chunks: 2 }], "{node} is {state:?}");
        }
        assert_eq!(deficit_classes(&world.kv, 1).unwrap().lost, 1, "no more are counted than asked for");
        let first = lost_page(&world.kv, None, 1).unwrap();
        assert_eq!(first[0].key, world.chunk_key(ann, 1));
        assert_eq!(lost_page(&world.kv, Some(first[0].key), 9).unwrap().len(), 1);
    }

    /// An upload that expires loses its chunks, so no active one may be in this list.
    #[test]
    fn only_idle_uploads_expire_and_the_longest_idle_first() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b"], 2);
        let first = world.upload(ann, &photos, "a", &[1], &["n1", "n2"]);
        world.tick(1000);
        let second = world.upload(ann, &photos, "b", &[2], &["n1", "n2"]);
        world.tick(1000);
        let expired = |world: &World, before_ms| expired_uploads(&world.kv, before_ms, 9).unwrap();
        assert_eq!(expired(&world, 999), [upload_id(&first)]);
        assert_eq!(expired(&world, 1000), [upload_id(&first), upload_id(&second)]);
        let at = [world.at("n1"), world.at("n2")];
        world.ok(ann, page(&first, 1, &[3], &at));
        assert_eq!(expired(&world, 1999), [upload_id(&second)]);
        world.ok(ann, commit(&second, 1));
        assert!(expired(&world, 1999).is_empty());
    }

    #[test]
    fn what_was_deleted_first_is_taken_apart_first() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b"], 2);
        let mut manifests = Vec::new();
        for (key, chunk) in [("b", 1), ("a", 2)] {
            let file = world.file(ann, &photos, key, &[chunk], &["n1", "n2"]);
            manifests.push(world.manifest(FileId::from_slice(&file.file_id).unwrap(), file.version));
        }
        assert_eq!(dropping_head(&world.kv).unwrap(), None);
        world.ok(ann, delete(&photos, "b"));
        world.ok(ann, delete(&photos, "a"));
        let mut heads = Vec::new();
        while let Some(head) = dropping_head(&world.kv).unwrap() {
            if heads.last() != Some(&head.id) {
                heads.push(head.id);
            }
            world.ok(CLUSTER, Kind::ReleaseReferences(v1::ReleaseReferences { count: 1 }));
        }
        assert_eq!(heads, manifests);
    }
}
