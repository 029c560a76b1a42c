//! The times of versions that come by a rename, and what a history says about its gaps.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{Action, FileId, PrincipalId};

use crate::query;
use crate::rules::features::{RELEASE_0_8, RELEASE_0_9, RELEASE_0_10};
use crate::testing::{World, bucket, delete, delete_version, put_inline, rename};

const DAY_MS: u64 = 86_400_000;

fn world(level: u32) -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(level);
    let ann = world.user("ann");
    let id = world.ok(ann, bucket("photos", 3, DAY_MS)).created_id;
    world.tick(1000);
    (world, ann, id)
}

fn keep(keep_ms: u64) -> Kind {
    Kind::SetBucket(v1::SetBucket { name: "photos".into(), keep_ms: Some(keep_ms), ..Default::default() })
}

fn succession(world: &World, of: &v1::CommandResult, next: u64) -> v1::Succession {
    let (viewer, id) = (world.viewer(world.admin), FileId::from_slice(&of.file_id).unwrap());
    let file = query::find_by_id(&world.kv, &viewer, id, None, Action::History).unwrap();
    query::succession(&world.kv, &file, of.version, Some(next)).unwrap()
}

#[test]
fn a_renamed_version_has_the_time_of_the_rename_from_level_10_on() {
    for level in [RELEASE_0_9, RELEASE_0_10] {
        for to in ["taken", "free"] {
            let (mut world, ann, id) = world(level);
            world.ok(ann, put_inline(&id, "draft", b"new"));
            world.ok(ann, put_inline(&id, "taken", b"old"));
            let (written, now) = (world.head(&id, "draft").unwrap().unix_ms, 1000 * world.log_index);
            world.ok(ann, rename(&id, "draft", to));
            let want = if level == RELEASE_0_10 { now } else { written };
            assert_eq!(world.head(&id, to).unwrap().unix_ms, want, "{to} at level {level}");
        }
    }
}

#[test]
fn a_version_notes_when_it_was_replaced_and_while_it_was_displaced() {
    let (mut world, ann, id) = world(RELEASE_0_10);
    let one = world.ok(ann, put_inline(&id, "a", b"1"));
    let two = world.ok(ann, put_inline(&id, "a", b"2"));
    let replaced = world.head(&id, "a").unwrap().unix_ms;
    assert_eq!(succession(&world, &one, two.version).replaced_unix_ms, replaced);
    world.ok(ann, delete_version(&id, "a", two.version));
    let back = world.head(&id, "a").unwrap().unix_ms;
    let displaced = Some(v1::TimeSpan { from_unix_ms: replaced, until_unix_ms: back });
    assert!(back > replaced);
    assert_eq!(
        succession(&world, &one, 0),
        v1::Succession { displaced, may_be_renamed: true, ..Default::default() }
    );
}

/// A restore deleted an old file that had been renamed over a new one.
#[test]
fn without_serials_only_the_feed_tells_a_put_from_a_rename() {
    for level in [RELEASE_0_8, RELEASE_0_10] {
        let (mut world, ann, id) = world(level);
        world.ok(ann, put_inline(&id, "a", b"old"));
        let put = world.ok(ann, put_inline(&id, "b", b"new"));
        let renamed = world.ok(ann, rename(&id, "a", "b"));
        assert_eq!(succession(&world, &put, renamed.version).may_be_renamed, level == RELEASE_0_8);
        assert!(succession(&world, &renamed, 0).may_be_renamed);
    }
}

#[test]
fn below_level_10_the_expiry_shows_whether_a_version_is_missing() {
    for level in [RELEASE_0_8, RELEASE_0_9] {
        let (mut world, ann, id) = world(level);
        let one = world.ok(ann, put_inline(&id, "a", b"1"));
        let two = world.ok(ann, put_inline(&id, "a", b"2"));
        world.ok(ann, keep(0));
        world.tick(1000);
        let three = world.ok(ann, put_inline(&id, "a", b"3"));
        for keep_ms in [0, DAY_MS] {
            world.ok(ann, keep(keep_ms));
            let gap = succession(&world, &one, three.version);
            assert_eq!(
                gap,
                v1::Succession { may_be_renamed: level == RELEASE_0_8, ..Default::default() },
                "{} is gone",
                two.version
            );
        }
        let four = world.ok(ann, put_inline(&id, "a", b"4"));
        let deleted = world.ok(ann, delete(&id, "a"));
        assert!(succession(&world, &four, deleted.version).followed_directly, "level {level}");
        world.ok(ann, keep(30 * DAY_MS));
        assert!(succession(&world, &three, four.version).followed_directly, "level {level}");
    }
}
