//! The data of publications: how it comes and goes, how blocks are found in it, and its bounds.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::DagProfile;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{
    ENOUGH_SAME_BLOCKS, MAX_CHUNK_BYTES, MAX_PUBLICATIONS_PER_FILE, MAX_PUBLISHED_BYTES_OF_OWNER,
    MAX_SAME_PUBLISHERS, PUBLISHED_PAGE_BYTES,
};
use dfs_types::{ErrorCode, PrincipalId};
use sha2::{Digest as _, Sha256};

use super::published_tests::{digest, found, publish, unpublish, world};
use crate::authz::Actions;
use crate::query;
use crate::rows;
use crate::rows::pages::{Entry, clear_list};
use crate::rows::published::{PublishedBlocks, publisher_number};
use crate::rules::features::RELEASE_0_6;
use crate::rules::usage::Account;
use crate::testing::*;

/// A file of 64 MiB for each of these chunks.
fn large_file(world: &mut World, ann: PrincipalId, photos: &[u8], chunks: &[u8]) {
    let upload = world.ok(ann, begin(world, ann, photos, "large", 2)).created_id;
    let stored = [world.at("n1"), world.at("n2")];
    let Kind::AppendPage(c) = page(&upload, 0, chunks, &stored) else { unreachable!() };
    let entry = |n: &u8| Entry::raw(chunk_id(*n), MAX_CHUNK_BYTES as u32);
    let clear = clear_list(&chunks.iter().map(entry).collect::<Vec<_>>()).into();
    world.ok(ann, Kind::AppendPage(v1::AppendPage { clear, ..c }));
    let Kind::CommitUpload(c) = commit(&upload, chunks.len()) else { unreachable!() };
    let size = chunks.len() as u64 * MAX_CHUNK_BYTES;
    world.ok(ann, Kind::CommitUpload(v1::CommitUpload { size, ..c }));
}

#[test]
fn a_publication_that_was_broken_off_goes_on_and_ends_with_its_file() {
    let (mut world, ann, photos) = World::at_level(RELEASE_0_6).and_nodes(&["a", "b"], 2);
    large_file(&mut world, ann, &photos, &[1, 2, 3, 4, 5, 6, 7, 8, 9]);
    // 2,304 leaves, 14 blocks above them, and the root.
    let digests: Vec<[u8; 32]> = (0..2319u32)
        .map(|n| {
            let mut digest = [7; 32];
            digest[..4].copy_from_slice(&n.to_be_bytes());
            digest
        })
        .collect();
    let data = Bytes::from(digests.concat());
    let (first, last) = (data.slice(..PUBLISHED_PAGE_BYTES), data.slice(PUBLISHED_PAGE_BYTES..));
    let root = data.slice(data.len() - 32..);
    let c = publish(&world, &photos, "large", digest(0));
    let c = v1::Publish { root, data: first.clone(), data_bytes: data.len() as u64, ..c };
    let publication = world.ok(ann, Kind::Publish(c.clone())).publication;
    assert_eq!(found(&world, digests[0], 0), None, "there is more to come");
    // Somebody begins again from the start.
    assert_eq!(world.ok(ann, Kind::Publish(c.clone())).publication, publication);
    let other_root = v1::Publish { root: vec![1; 32].into(), ..c.clone() };
    world.fails(ann, Kind::Publish(other_root), ErrorCode::AlreadyExists);

    let add = |offset: usize, data: &Bytes| {
        let (offset, data) = (offset as u64, data.clone());
        Kind::AddPublished(v1::AddPublished { publication, offset, data, ..Default::default() })
    };
    world.fails(ann, add(2 * PUBLISHED_PAGE_BYTES, &last), ErrorCode::FailedPrecondition);
    world.fails(ann, add(PUBLISHED_PAGE_BYTES, &last.slice(32..)), ErrorCode::InvalidArgument);
    let wrong_end: Bytes = [&last[..last.len() - 32], &digest(1)[..]].concat().into();
    world.fails(ann, add(PUBLISHED_PAGE_BYTES, &wrong_end), ErrorCode::InvalidArgument);
    for _ in 0..2 {
        world.ok(ann, add(PUBLISHED_PAGE_BYTES, &last));
    }
    for place in [0, 2047, 2048, 2318] {
        let found = query::find_published(&world.kv, &digests[place], &[], |_, _| Ok(true)).unwrap();
        let found: Vec<_> = found.iter().map(|found| (found.publication, found.offset)).collect();
        assert_eq!(found, [(publication, 32 * place as u64)]);
    }
    let across = query::published_data(&world.kv, publication, PUBLISHED_PAGE_BYTES as u64 - 32, 64).unwrap();
    assert_eq!(across[..], data[PUBLISHED_PAGE_BYTES - 32..PUBLISHED_PAGE_BYTES + 32]);

    world.ok(ann, purge(&photos, "large"));
    world.release_all();
    assert!(rows::first::<PublishedBlocks>(&world.kv, &()).unwrap().is_none());
}

#[test]
fn the_same_block_in_two_publications_is_found_while_one_is_there() {
    let (mut world, ann, photos) = world();
    let one = world.ok(ann, Kind::Publish(publish(&world, &photos, "a", digest(1)))).publication;
    let two = world.ok(ann, Kind::Publish(publish(&world, &photos, "b", digest(1)))).publication;
    assert_eq!((found(&world, digest(1), 0), found(&world, digest(1), one)), (Some(one), Some(two)));
    world.ok(ann, unpublish(one));
    world.release_all();
    assert_eq!(found(&world, digest(1), 0), Some(two));
    assert_eq!(found(&world, digest(1), two), None);
}

/// The call looked at all publications of the same content, however many others had made.
#[test]
fn unpublishing_by_root_gives_up_after_many_of_others() {
    let (mut world, ann, photos) = world();
    // The search comes to this one first.
    let mut users = (0..).map(|n| world.user(&format!("user{n}")));
    let bob = users.find(|user| publisher_number(*user) < publisher_number(ann)).unwrap();
    let theirs = world.ok(bob, bucket("theirs", 3, 0)).created_id;
    let old = world.ok(ann, Kind::Publish(publish(&world, &photos, "a", digest(1)))).publication;
    for key in ["a", "b", "c"] {
        world.ok(bob, put_inline(&theirs, key, b"one"));
        let c = publish(&world, &theirs, key, digest(1));
        world.ok(bob, Kind::Publish(c));
    }
    let new = world.ok(ann, Kind::Publish(publish(&world, &photos, "b", digest(1)))).publication;
    let found = |world: &World, user, most, looks| {
        let found = query::to_unpublish(&world.kv, &world.viewer(user), &digest(1), most, looks);
        let numbers = |found: Vec<query::Numbered>| found.iter().map(|found| found.0).collect::<Vec<_>>();
        found.map(|(found, more)| (numbers(found), more)).map_err(|error| error.code)
    };
    assert_eq!(found(&world, ann, 9, 9), Ok((vec![old, new], false)));
    assert_eq!(found(&world, ann, 1, 9), Ok((vec![old], true)));
    world.ok(ann, unpublish(old));
    assert_eq!(found(&world, ann, 1, 9), Ok((vec![new], true)));
    assert_eq!(found(&world, ann, 1, 2), Err(ErrorCode::LimitExceeded));
}

#[test]
fn digests_that_begin_in_the_same_way_are_not_confused() {
    let (mut world, ann, photos) = world();
    let mut other = digest(1);
    other[31] = 2;
    let one = world.ok(ann, Kind::Publish(publish(&world, &photos, "a", digest(1)))).publication;
    let two = world.ok(ann, Kind::Publish(publish(&world, &photos, "b", other))).publication;
    assert_eq!((found(&world, digest(1), 0), found(&world, other, 0)), (Some(one), Some(two)));
    other[30] = 2;
    assert_eq!(found(&world, other, 0), None);
}

/// Blocks that stand one after the other in the data of a folder.
fn places(blocks: &[&[u8]]) -> Vec<v1::BlockPlace> {
    let mut offset = 0;
    let place = |block: &&[u8]| {
        let digest: [u8; 32] = Sha256::digest(block).into();
        let fingerprint = u64::from_be_bytes(*digest.first_chunk().unwrap());
        let place = v1::BlockPlace { fingerprint, offset, length: block.len() as u32 };
        offset += block.len() as u64;
        place
    };
    blocks.iter().map(place).collect()
}

/// A folder with two blocks. The last one is the root, and longer than a piece of the data.
fn folder_data() -> (Vec<u8>, Vec<v1::BlockPlace>, [u8; 32]) {
    let (first, root) = ([4u8; 50], [3u8; PUBLISHED_PAGE_BYTES + 50]);
    ([&first[..], &root].concat(), places(&[&first, &root]), Sha256::digest(root).into())
}

pub(super) fn folder(bucket: &[u8], key: &str) -> v1::Publish {
    let (data, blocks, root) = folder_data();
    v1::Publish {
        bucket_id: bucket.to_vec().into(),
        key: key.into(),
        folder: true,
        profile: DagProfile::UnixfsV12025.into(),
        root: root.to_vec().into(),
        data_bytes: data.len() as u64,
        data: data[..PUBLISHED_PAGE_BYTES].to_vec().into(),
        blocks,
        ..Default::default()
    }
}

#[test]
fn a_folder_is_published_until_its_bucket_is_gone() {
    let (mut world, ann, photos) = world();
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let c = folder(&photos, "sub/");
    world.fails(bob, Kind::Publish(c.clone()), ErrorCode::PermissionDenied);
    let publication = world.ok(ann, Kind::Publish(c.clone())).publication;
    assert_eq!(world.ok(ann, Kind::Publish(c.clone())).publication, publication);
    let (offset, data) = (PUBLISHED_PAGE_BYTES as u64, vec![3; 100].into());
    let add = v1::AddPublished { publication, offset, data, ..Default::default() };
    let damaged = v1::AddPublished { data: vec![5; 100].into(), ..add.clone() };
    world.fails(ann, Kind::AddPublished(damaged), ErrorCode::InvalidArgument);
    world.ok(ann, Kind::AddPublished(add));
    let (data, _, digest) = folder_data();
    let seen = query::find_published(&world.kv, &digest, &[], |_, _| Ok(true)).unwrap();
    assert!(seen.len() == 1 && seen[0].publication == publication);
    assert!(seen[0].block.as_ref().is_some_and(|block| block[..] == data[50..]));
    assert_eq!(found(&world, digest, 0), Some(publication));

    // It has another root, and is broken off.
    let other = world.ok(ann, Kind::Publish(v1::Publish { root: vec![2; 32].into(), ..c })).publication;
    assert_ne!(other, publication);
    for key in ["a", "b"] {
        world.ok(ann, purge(&photos, key));
    }
    world.ok(ann, drop_bucket("photos"));
    assert_eq!(found(&world, digest, 0), None);
    world.release_all();
    assert_eq!(query::publication(&world.kv, other).unwrap(), None);
    assert_eq!(world.counters().dropping, 0);
}

/// The index knows a few bytes of each digest. Somebody could name many wrong blocks like that of somebody else, so that nobody
/// found the right one behind them.
#[test]
fn blocks_of_folders_have_the_digests_that_they_are_given() {
    let (mut world, ann, photos) = world();
    let (one, two) = (&b"one"[..], &b"another"[..]);
    let publish = |data: &[u8], blocks: Vec<v1::BlockPlace>| {
        let root = Sha256::digest(two).to_vec().into();
        let (data_bytes, data) = (data.len() as u64, data.to_vec().into());
        Kind::Publish(v1::Publish { root, data_bytes, data, blocks, ..folder(&photos, "") })
    };
    let both = [one, two].concat();
    let good = places(&[one, two]);
    let wrong = v1::BlockPlace { fingerprint: good[1].fingerprint, ..good[0] };
    for (why, data, blocks) in [
        ("another digest", &both[..], vec![wrong, good[1]]),
        ("in another order", &both[..], vec![good[1], good[0]]),
        ("twice the same", &both[..], vec![good[0], good[0], good[1]]),
        ("nothing", &both[..], vec![]),
        ("longer than the data", &both[..9], good.clone()),
        ("without the root", one, vec![good[0]]),
    ] {
        let error = world.fails(ann, publish(data, blocks), ErrorCode::InvalidArgument);
        assert!(query::publications_page(&world.kv, 0, 1).unwrap().is_empty(), "{why}: {error}");
    }
    // There can be something else between the blocks.
    let apart = v1::BlockPlace { offset: good[1].offset + 5, ..good[1] };
    world.ok(ann, publish(&[one, &[0; 5], two].concat(), vec![good[0], apart]));
}

/// Files that are deleted and put again have the same blocks each time, and old versions are kept for a while.
#[test]
fn a_block_is_found_behind_many_publications_that_nobody_can_read() {
    let (mut world, ann, photos) = world();
    for number in 0..=ENOUGH_SAME_BLOCKS {
        let key = format!("old/{number}");
        world.ok(ann, put_inline(&photos, &key, b"one"));
        let c = publish(&world, &photos, &key, digest(1));
        world.ok(ann, Kind::Publish(c));
        world.ok(ann, delete(&photos, &key));
    }
    let publication = world.ok(ann, Kind::Publish(publish(&world, &photos, "a", digest(1)))).publication;
    assert_eq!(found(&world, digest(1), 0), Some(publication));
}

/// Somebody published the digests of another one's file hundreds of times, with files of his own. Nobody can know that this is
/// not true before the content was read. So the true publication was found only after all of these lies.
#[test]
fn nobody_hides_a_block_of_another_one_behind_many_lies() {
    let (mut world, ann, photos) = world();
    let bob = world.user("bob");
    let theirs = world.ok(bob, bucket("theirs", 3, 1000)).created_id;
    let keys: Vec<String> = (0..=2 * ENOUGH_SAME_BLOCKS).map(|number| number.to_string()).collect();
    let (before, after) = keys.split_at(ENOUGH_SAME_BLOCKS + 1);
    let mut lies = Vec::new();
    let lie = |world: &mut World, key: &String| {
        world.ok(bob, put_inline(&theirs, key, b"lie"));
        let c = publish(world, &theirs, key, digest(1));
        world.ok(bob, Kind::Publish(c)).publication
    };
    lies.extend(before.iter().map(|key| lie(&mut world, key)));
    let truth = world.ok(ann, Kind::Publish(publish(&world, &photos, "a", digest(1)))).publication;
    lies.extend(after.iter().map(|key| lie(&mut world, key)));
    // The second time, a reader has found out about the first lie.
    for left_out in [&[][..], &lies[..1]] {
        let mut looks = 0;
        let found = query::find_published(&world.kv, &digest(1), left_out, |_, _| {
            looks += 1;
            Ok(true)
        });
        let found: Vec<_> = found.unwrap().iter().map(|found| found.publication).collect();
        assert_eq!((found, looks), (vec![lies[left_out.len()], truth], 2));
    }
    // Nor behind many publications that nobody can read.
    for key in &keys {
        world.ok(bob, delete(&theirs, key));
    }
    assert_eq!(found(&world, digest(1), 0), Some(truth));
    assert_eq!(found(&world, digest(1), truth), None);
}

/// A search looks at some publishers at once. Those who had deleted their files kept the places of others.
#[test]
fn publishers_of_whom_nothing_can_be_read_hide_nobody() {
    let (mut world, ..) = world();
    let mut users: Vec<_> = (0..=MAX_SAME_PUBLISHERS).map(|n| world.user(&format!("user{n}"))).collect();
    // The search comes to them in this order.
    users.sort_by_key(|user| publisher_number(*user));
    let mut publications = Vec::new();
    for (n, user) in users.iter().enumerate() {
        let theirs = world.ok(*user, bucket(&format!("bucket{n}"), 3, 1000)).created_id;
        world.ok(*user, put_inline(&theirs, "a", b"one"));
        let c = publish(&world, &theirs, "a", digest(1));
        publications.push(world.ok(*user, Kind::Publish(c)).publication);
        if n < MAX_SAME_PUBLISHERS {
            world.ok(*user, delete(&theirs, "a"));
        }
    }
    assert_eq!(found(&world, digest(1), 0), publications.last().copied());
}

/// Two users may publish the same file, and one can finish what the other has begun. False digests that the second one sends must
/// not count as sent by the first one.
#[test]
fn digests_belong_to_the_one_who_has_sent_them() {
    let (mut world, ann, photos) = World::at_level(RELEASE_0_6).and_nodes(&["a", "b"], 2);
    large_file(&mut world, ann, &photos, &[1, 2, 3, 4, 5, 6, 7, 8, 9]);
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::ALL));
    let data = Bytes::from([digest(1), digest(2)].concat().repeat(1160)).slice(..2319 * 32);
    let (first, last) = (data.slice(..PUBLISHED_PAGE_BYTES), data.slice(PUBLISHED_PAGE_BYTES..));
    let c = publish(&world, &photos, "large", digest(1));
    let c = v1::Publish { data: first, data_bytes: data.len() as u64, ..c };
    let publication = world.ok(ann, Kind::Publish(c)).publication;
    let offset = PUBLISHED_PAGE_BYTES as u64;
    let add = v1::AddPublished { publication, offset, data: last, ..Default::default() };
    world.ok(bob, Kind::AddPublished(add));
    let found = query::find_published(&world.kv, &digest(2), &[], |_, _| Ok(true)).unwrap();
    let mut offsets: Vec<_> = found.iter().map(|found| found.offset).collect();
    offsets.sort_unstable();
    assert_eq!(offsets, [32, offset + 32]);
    world.ok(ann, unpublish(publication));
    world.release_all();
    assert!(rows::first::<PublishedBlocks>(&world.kv, &()).unwrap().is_none());
}

#[test]
fn the_data_of_all_publications_has_a_bound() {
    let (mut world, ann, photos) = world();
    let large = v1::Publish { data_bytes: MAX_PUBLISHED_BYTES_OF_OWNER - 50, ..folder(&photos, "") };
    let publication = world.ok(ann, Kind::Publish(large)).publication;
    world.fails(ann, Kind::Publish(folder(&photos, "sub/")), ErrorCode::QuotaExceeded);
    world.ok(ann, unpublish(publication));
    world.ok(ann, Kind::Publish(folder(&photos, "sub/")));
}

/// Nobody needs a file for publishing folders, so a quota for files said nothing about them.
#[test]
fn a_quota_for_files_limits_publications_too() {
    let (mut world, ann, photos) = world();
    world.ok(world.admin, set_quota(Account::Owner(ann), None, Some(2)));
    let publish =
        |n: u64| Kind::Publish(v1::Publish { root: vec![n as u8; 32].into(), ..folder(&photos, "") });
    let most = 2 * MAX_PUBLICATIONS_PER_FILE;
    for n in 0..most {
        world.ok(ann, publish(n));
    }
    world.fails(ann, publish(most), ErrorCode::QuotaExceeded);
}
