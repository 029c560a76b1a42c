//! Pages, cursors and retention of change feeds. That a replay equals the heads is an invariant, which every test checks.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_TICK_MS;
use dfs_types::{Actions, BucketId, ErrorCode, PrincipalId};

use crate::query::{self, FEED_RETENTION_MS, FeedPage, FeedRetention};
use crate::rows::feed::Feeds;
use crate::rows::meta::{Clock, Field};
use crate::testing::*;
use crate::{Overlay, rows};

const EXPIRED: Result<Vec<String>, ErrorCode> = Err(ErrorCode::CursorExpired);

fn with_bucket(level: u32) -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(level);
    let ann = world.user("ann");
    let id = world.ok(ann, bucket("photos", 1, 60_000)).created_id;
    (world, ann, id)
}

fn page(
    world: &World,
    user: PrincipalId,
    prefix: &str,
    after: u64,
    limit: usize,
) -> Result<FeedPage, ErrorCode> {
    let feed = query::change_feed(&world.kv, &world.viewer(user), "photos", prefix);
    feed.and_then(|feed| feed.page(&world.kv, Some(after), limit)).map_err(|error| {
        // A mirror tells a rollback by the reason, so it must be the one that is inferred for release 0.10.
        if error.code == ErrorCode::CursorExpired {
            let older = v1::ErrorDetail { advice: None, ..(&error).into() };
            assert_eq!(error.reason(), dfs_types::DfsError::from(older).reason());
        }
        error.code
    })
}

fn changes(world: &World, user: PrincipalId, prefix: &str, after: u64) -> Result<Vec<String>, ErrorCode> {
    let mut lines = Vec::new();
    for (_, entry) in page(world, user, prefix, after, 1000)?.entries {
        lines.extend(
            entry
                .changes
                .iter()
                .map(|change| format!("{} {} {}", change.kind().word(), change.key, entry.cause().word())),
        );
    }
    Ok(lines)
}

fn trim(world: &mut World, budget: u64) {
    let mut retention = FeedRetention::default();
    for _pass in 0..2 {
        while let Some(commands) = retention.step(&world.kv, budget).unwrap() {
            for command in commands {
                world.ok(CLUSTER, Kind::TrimFeed(command));
            }
        }
    }
}

#[test]
fn only_what_a_key_names_makes_a_change() {
    let (mut world, ann, id) = with_bucket(9);
    let start = world.position();
    let old = world.ok(ann, put_inline(&id, "z/a", b"1"));
    let new = world.ok(ann, put_inline(&id, "z/a", b"2"));
    for version in [old.version, new.version] {
        world.ok(
            ann,
            Kind::SetTags(v1::SetTags { file_id: new.file_id.clone(), version, ..Default::default() }),
        );
    }
    world.ok(ann, delete_version(&id, "z/a", old.version));
    world.fails(ann, rename(&id, "nothing", "b"), ErrorCode::NotFound);
    world.ok(ann, rename(&id, "z/a", "b"));
    world.ok(ann, delete(&id, "b"));
    world.ok(ann, purge(&id, "b"));
    let all = [
        "put z/a write",
        "put z/a write",
        "attributes z/a untag",
        "delete z/a rename",
        "put b rename",
        "delete b delete",
    ];
    assert_eq!(changes(&world, ann, "", start).unwrap(), all);
    assert_eq!(changes(&world, ann, "z/", start).unwrap(), all[..4]);

    let first = page(&world, ann, "", start, 4).unwrap();
    assert!(first.more);
    assert_eq!(changes(&world, ann, "", first.cursor).unwrap(), all[5..], "the rename is not split");
    let empty = page(&world, ann, "other/", start, 1).unwrap();
    assert_eq!((empty.entries.len(), empty.cursor, empty.more), (0, world.position(), false));
}

#[test]
fn a_cursor_expires_whenever_changes_could_be_missing() {
    let (mut world, ann, id) = with_bucket(8);
    world.ok(ann, put_inline(&id, "a", b"1"));
    assert_eq!(changes(&world, ann, "", 0), Err(ErrorCode::FailedPrecondition));
    assert_eq!(rows::first::<Feeds>(&world.kv, &()), Ok(None));
    let raise = Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 9 });
    let recreate = vec![purge(&id, "a"), drop_bucket("photos"), bucket("photos", 1, 0)];
    for (who, commands) in
        [(CLUSTER, vec![raise]), (ann, recreate), (CLUSTER, vec![Kind::BeginRecovery(Default::default())])]
    {
        let before = world.position();
        for command in commands {
            world.ok(who, command);
        }
        assert_eq!(changes(&world, ann, "", before), EXPIRED);
        assert_eq!(changes(&world, ann, "", world.position()), Ok(Vec::new()));
    }
    assert_eq!(changes(&world, ann, "", world.position() + 1), EXPIRED);
    trim(&mut world, u64::MAX);
    assert_eq!(rows::get::<Feeds>(&world.kv, &BucketId::from_slice(&id).unwrap()), Ok(None));
}

#[test]
fn a_newcomer_learns_no_deleted_name() {
    let (mut world, ann, id) = with_bucket(9);
    let (bob, carol) = (world.user("bob"), world.user("carol"));
    let start = world.position();
    world.ok(ann, put_inline(&id, "secret", b"1"));
    world.ok(ann, delete(&id, "secret"));
    assert_eq!(changes(&world, bob, "", start), Err(ErrorCode::BucketNotFound));
    let shared = world.ok(ann, share("photos", bob, Actions::READ)).position;
    world.ok(ann, share("photos", carol, Actions::ALL));
    world.ok(ann, put_inline(&id, "open", b"1"));
    assert_eq!(changes(&world, bob, "", start), EXPIRED);
    assert_eq!(changes(&world, bob, "", shared).unwrap(), ["put open write"]);
    assert_eq!(changes(&world, carol, "", start).unwrap().len(), 3);
    world.ok(ann, share("photos", bob, Actions::NONE));
    assert_eq!(changes(&world, bob, "", shared), Err(ErrorCode::BucketNotFound));
}

#[test]
fn the_largest_feed_is_trimmed_first_and_all_after_a_week() {
    let (mut world, ann, id) = with_bucket(9);
    let busy = world.ok(ann, bucket("busy", 1, 0));
    let last = world.ok(ann, put_inline(&id, "a", b"1")).position;
    let put = |_| v1::Command {
        principal_id: ann.to_vec().into(),
        kind: Some(put_inline(&busy.created_id, "a", b"1")),
        ..Default::default()
    };
    world.entry((0..300).map(put).collect());
    trim(&mut world, 1000);
    let kept = query::system::feed(&world.kv, BucketId::from_slice(&busy.created_id).unwrap()).unwrap().bytes;
    assert!((700..=950).contains(&kept), "{kept}");

    let mut clock = query::clock(&world.kv).unwrap();
    clock.cluster_ms += FEED_RETENTION_MS - 1;
    let mut tx = Overlay::new(&world.kv);
    rows::put::<Clock>(&mut tx, &Field, &clock);
    let writes = tx.into_writes();
    world.kv.apply(writes);
    trim(&mut world, 1000);
    assert_eq!(changes(&world, ann, "", busy.position).unwrap(), ["put a write"]);
    world.tick(MAX_TICK_MS);
    trim(&mut world, 1000);
    assert_eq!(changes(&world, ann, "", busy.position), EXPIRED);
    assert_eq!(changes(&world, ann, "", last), Ok(Vec::new()), "a cursor that misses nothing stays good");
}

#[test]
fn a_target_keeps_its_cursor_which_only_advances() {
    let (mut world, ann, id) = with_bucket(9);
    let bucket_id = BucketId::from_slice(&id).unwrap();
    let set = |targets: &[&str]| {
        let rule = |target: &&str| v1::NotificationRule {
            target: target.to_string(),
            events: vec!["e".into()],
            ..Default::default()
        };
        Kind::SetNotifications(v1::SetNotifications {
            name: "photos".into(),
            rules: targets.iter().map(rule).collect(),
        })
    };
    let first = world.ok(ann, set(&["a"])).position;
    for after in [first + 2, first + 1] {
        let cursors = vec![v1::NotificationCursor { bucket_id: id.clone(), target: "a".into(), after }];
        world.ok(CLUSTER, Kind::AdvanceNotifications(v1::AdvanceNotifications { cursors }));
    }
    let second = world.ok(ann, set(&["b", "a", "b"])).position;
    world.fails(ann, set(&["a"; 33]), ErrorCode::InvalidArgument);
    let row = query::system::notifications_row(&world.kv, bucket_id).unwrap().unwrap();
    assert_eq!(row.cursors.iter().map(|cursor| cursor.after).collect::<Vec<_>>(), [first + 2, second]);
    let bob = world.user("bob");
    assert_eq!(
        [ann, bob].map(|user| query::notified_feed(&world.kv, bucket_id, user).is_ok()),
        [true, false]
    );
    world.ok(ann, drop_bucket("photos"));
}

fn events(world: &World, user: PrincipalId, after: u64) -> Vec<(v1::ObjectEventKind, u64)> {
    let entries = page(world, user, "", after, 1000).unwrap().entries;
    let stored = entries.into_iter().flat_map(|(_, entry)| entry.events);
    stored.map(|event| (event.kind(), event.version.unwrap().version)).collect()
}

#[test]
fn what_happens_to_versions_is_an_event_from_level_10_on_and_no_change() {
    use v1::ObjectEventKind::{Delete, Untag};
    for level in [9, 10] {
        let (mut world, ann, id) = with_bucket(level);
        let versioning = v1::Versioning::On.into();
        world.ok(
            ann,
            Kind::SetBucket(v1::SetBucket { name: "photos".into(), versioning, ..Default::default() }),
        );
        let bob = world.user("bob");
        world.ok(ann, share("photos", bob, Actions::READ));
        let [one, _, three] = [b"1", b"2", b"3"].map(|content| world.ok(ann, put_inline(&id, "a", content)));
        let start = world.position();
        let untag = v1::SetTags { file_id: one.file_id.clone(), version: one.version, ..Default::default() };
        world.ok(ann, Kind::SetTags(untag));
        world.ok(ann, delete_version(&id, "a", one.version));
        world.ok(ann, delete_version(&id, "a", three.version));
        assert_eq!(changes(&world, ann, "", start).unwrap(), ["put a delete"]);
        let all = [(Untag, one.version), (Delete, one.version), (Delete, three.version)];
        let (for_ann, for_bob) = if level == 10 { (&all[..], &all[2..]) } else { (&all[..0], &all[..0]) };
        assert_eq!(events(&world, ann, start), for_ann);
        assert_eq!(events(&world, bob, start), for_bob, "he may not see old versions");
    }
}

#[test]
fn a_rule_from_level_9_stays_one_when_it_is_written_back() {
    let (mut world, ann, id) = with_bucket(9);
    let set = |world: &mut World, rules: &[(&str, &str)]| {
        let rule = |(id, arn): &(&str, &str)| v1::NotificationRule {
            id: id.to_string(),
            arn: arn.to_string(),
            target: "hook".into(),
            events: vec!["s3:ObjectCreated:Put".into()],
            ..Default::default()
        };
        let rules = rules.iter().map(rule).collect();
        world.ok(ann, Kind::SetNotifications(v1::SetNotifications { name: "photos".into(), rules }));
        let row = query::system::notifications_row(&world.kv, BucketId::from_slice(&id).unwrap());
        row.unwrap().unwrap().since_level_10
    };
    assert!(set(&mut world, &[("old", "")]).is_empty());
    world.ok(CLUSTER, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 10 }));
    assert_eq!(set(&mut world, &[("new", ""), ("old", "arn")]), [true, false]);
    assert_eq!(set(&mut world, &[("old", ""), ("new", "")]), [false, true]);
}
