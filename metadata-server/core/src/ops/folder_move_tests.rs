//! A folder moves in pages. `World` checks the invariants after each of them.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{MovePhase, Versioning};
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use super::access_list_tests::Case;
use super::folder_grant_tests::{grant, held};
use super::rename_prefix_tests::{command, deny, live, rename_prefix};
use crate::authz::Actions;
use crate::kv::{Space, WriteSet};
use crate::query::{self, system};
use crate::rows::folder_moves::FolderMoves;
use crate::rows::heads::Heads;
use crate::rows::{self, Tail};
use crate::rules::features::RELEASE_0_11;
use crate::rules::folder_moves::live_page;
use crate::rules::usage::Account;
use crate::testing::*;

const FILES: usize = 300;

pub(super) fn move_folder(bucket: &[u8], from: &str, to: &str) -> Kind {
    let (bucket_id, from, to) = (bucket.to_vec().into(), from.into(), to.into());
    Kind::MoveFolder(v1::MoveFolder { bucket_id, from, to, replace_empty: true, ..Default::default() })
}

/// `d/0/000` to `d/2/299`: a hundred in each subfolder.
fn name(n: usize) -> String {
    format!("{}/{n:03}", n / 100)
}

fn with_folder(versioning: Versioning) -> Case {
    let mut case = Case::at_level(RELEASE_0_11);
    let set = v1::SetBucket { name: "photos".into(), versioning: versioning.into(), ..Default::default() };
    case.world.ok(case.ann, Kind::SetBucket(set));
    let puts: Vec<_> = (0..FILES)
        .map(|n| command(case.ann, put_inline(&case.photos, &format!("d/{}", name(n)), b"1")))
        .collect();
    for entry in puts.chunks(150) {
        case.world.entry(entry.to_vec());
    }
    case
}

/// One step of the leader. False: no move runs.
pub(super) fn advance(world: &mut World) -> bool {
    let Some(((bucket, move_id), row)) = system::next_move(&world.kv, None).unwrap() else { return false };
    let compared_key = system::next_to_move(&world.kv, bucket, &row).unwrap().unwrap_or_default();
    let bucket_id: bytes::Bytes = bucket.to_vec().into();
    let page = v1::AdvanceFolderMove {
        bucket_id: bucket_id.clone(),
        move_id,
        compared_key,
        keep_shares: row.keep_shares,
    };
    let caller = PrincipalId::from_slice(&row.principal_id).unwrap();
    if let error @ Some(_) = world.run(caller, Kind::AdvanceFolderMove(page)).error {
        world.ok(CLUSTER, Kind::StopFolderMove(v1::StopFolderMove { bucket_id, move_id, error }));
    }
    true
}

fn move_first_page(world: &mut World) {
    while system::next_move(&world.kv, None).unwrap().unwrap().1.files == 0 {
        advance(world);
    }
}

/// How many files have moved in the end, and why not all.
fn finish(case: &mut Case, who: PrincipalId, id: u64) -> (u64, Option<ErrorCode>) {
    while advance(&mut case.world) {}
    let ended = query::folder_move(&case.world.kv, &case.viewer(who), "photos", id).unwrap();
    assert!(ended.ended);
    (ended.files, ended.error.map(|error| DfsError::from(error).code))
}

fn count_in(case: &Case, folder: &str) -> usize {
    live(&case.world, &case.photos).iter().filter(|key| key.starts_with(folder)).count()
}

#[test]
fn under_writers_each_file_has_one_name_and_no_write_is_lost() {
    for (seed, versioning) in [(1_u64, Versioning::Off), (2, Versioning::On), (3, Versioning::Suspended)] {
        let mut case = with_folder(versioning);
        let (ann, photos) = (case.ann, case.photos.clone());
        // By its name in the folder: the size of the last write that was acknowledged.
        let mut sizes: BTreeMap<String, u64> = (0..FILES).map(|n| (name(n), 1)).collect();
        let id = case.world.ok(ann, move_folder(&photos, "d/", "e/")).position;
        let (mut random, mut refused) = (seed, 0);
        let mut draw = |below: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        while advance(&mut case.world) {
            for size in 2..6 {
                let folder = ["d/", "e/"][draw(2) as usize];
                let rest = name(draw(FILES as u64) as usize) + ["", "-new"][draw(2) as usize];
                let key = format!("{folder}{rest}");
                let exists = case.world.head(&photos, &key).is_some_and(|head| !head.deleted);
                // That would be another file of the same name.
                if sizes.contains_key(&rest) && !exists && (folder == "d/" || rest.ends_with("-new")) {
                    continue;
                }
                match case.world.run(ann, put_inline(&photos, &key, &vec![0; size])).error.map(DfsError::from)
                {
                    None => drop(sizes.insert(rest, size as u64)),
                    Some(error) => {
                        assert_eq!(
                            (folder, error.reason().as_str()),
                            ("e/", "folder_is_moving"),
                            "seed {seed}"
                        );
                        refused += 1;
                    }
                }
            }
            for (rest, size) in &sizes {
                let heads = ["d/", "e/"].map(|folder| case.world.head(&photos, &format!("{folder}{rest}")));
                let found: Vec<_> =
                    heads.iter().flatten().filter(|head| !head.deleted).map(|head| head.size).collect();
                assert_eq!(found, [*size], "seed {seed}: {rest}");
            }
        }
        assert_eq!(finish(&mut case, ann, id).1, None);
        assert!(refused > 0, "seed {seed} has not met the fence");
        assert!((0..FILES).all(|n| !case.world.head(&photos, &format!("e/{}", name(n))).unwrap().deleted));
    }
}

#[test]
fn a_request_that_met_the_fence_succeeds_when_it_is_repeated() {
    let mut case = with_folder(Versioning::Off);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, put_inline(&photos, "other/x", b"1"));
    let id = case.world.ok(ann, move_folder(&photos, "d/", "e/")).position;
    let waiting = [
        put_inline(&photos, "e/z", b"1"),
        rename(&photos, "a", "e/y"),
        rename_prefix(&photos, "other/", "e/other/"),
        grant(&photos, "e/1/", bob, Actions::READ),
        move_folder(&photos, "e/2/", "f/"),
    ];
    let waiting =
        waiting.map(|kind| v1::Command { request_id: fresh(), seen_position: id, ..command(ann, kind) });
    for request in &waiting {
        let error = DfsError::from(case.world.command(request.clone()).error.unwrap());
        assert!(error.is_retryable(), "{error}");
    }
    finish(&mut case, ann, id);
    for request in waiting {
        assert_eq!(case.world.command(request).error, None);
    }
}

#[test]
fn holders_of_grants_have_their_files_all_the_time_and_no_others() {
    let mut case = with_folder(Versioning::Off);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let (cid, dan) = (case.world.user("cid"), case.world.user("dan"));
    let eve = case.world.user("eve");
    for (folder, who) in [("d/", bob), ("d/1/", cid), ("d/empty/", cid), ("d/1/", dan), ("d/", eve)] {
        case.world.ok(ann, grant(&photos, folder, who, Actions::EDIT));
    }
    case.world.ok(ann, move_folder(&photos, "d/", "e/"));
    move_first_page(&mut case.world);
    case.world.ok(ann, grant(&photos, "e/1/", dan, Actions::NONE));
    case.world.ok(ann, grant(&photos, "d/", eve, Actions::NONE));
    assert!(
        held(&case, eve).is_empty(),
        "a grant that was revoked under the old name goes on under the new one"
    );
    loop {
        for key in live(&case.world, &photos).iter().filter(|key| *key != "a").step_by(7) {
            assert_eq!(case.reads(bob, key), Ok(()), "{key}");
            assert_eq!(case.reads(cid, key).is_ok(), key[1..].starts_with("/1/"), "{key}");
            assert!(key.starts_with("d/") || case.reads(dan, key).is_err(), "{key}: a revoked grant is back");
        }
        if !advance(&mut case.world) {
            break;
        }
    }
    assert_eq!(held(&case, bob), ["/photos/e/"]);
    assert_eq!(held(&case, cid), ["/photos/e/1/", "/photos/e/empty/"]);
}

#[test]
fn a_folder_that_is_deleted_beside_a_move_loses_its_grants() {
    let mut case = with_folder(Versioning::Off);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    for folder in ["d/!/", "d/z/"] {
        case.world.ok(ann, put_inline(&photos, &format!("{folder}x"), b"1"));
        case.world.ok(ann, grant(&photos, folder, bob, Actions::READ));
    }
    let id = case.world.ok(ann, move_folder(&photos, "d/", "e/")).position;
    move_first_page(&mut case.world);
    for key in ["e/!/x", "d/z/x"] {
        case.world.ok(ann, delete(&photos, key));
    }
    let link = v1::PutLink { link_id: fresh(), bucket_id: photos, key: "d/0/".into(), ..Default::default() };
    case.world.fails(ann, Kind::PutLink(link), ErrorCode::Unavailable);
    assert_eq!((finish(&mut case, ann, id).1, held(&case, bob).len()), (None, 0));
}

#[test]
fn a_move_that_cannot_succeed_changes_nothing() {
    let mut case = with_folder(Versioning::On);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, grant(&photos, "d/", bob, Actions::READ));
    let ends = |case: &mut Case, from: &str, to: &str| {
        let id = case.world.ok(ann, move_folder(&photos, from, to)).position;
        let outcome = finish(case, ann, id);
        assert_eq!((count_in(case, "d/"), held(case, bob)), (FILES, vec!["/photos/d/".to_owned()]));
        outcome
    };
    assert_eq!(ends(&mut case, "none/", "e/"), (0, Some(ErrorCode::NotFound)));
    assert_eq!(ends(&mut case, "d/", &"long/".repeat(204)).0, 0);
    let account = Account::Bucket(BucketId::from_slice(&photos).unwrap());
    case.world.ok(case.world.admin, set_quota(account, Some(2 * FILES as u64), None));
    assert_eq!(ends(&mut case, "d/", "e/"), (0, Some(ErrorCode::QuotaExceeded)));
    case.world.ok(case.world.admin, set_quota(account, Some(1000), None));
    case.world.ok(ann, deny(ann, "s3:deleteobject", "photos/d/2/299", Vec::new()));
    assert_eq!(ends(&mut case, "d/", "e/"), (0, Some(ErrorCode::PermissionDenied)));

    case.world.ok(ann, put_inline(&photos, "e/x", b"1"));
    case.world.fails(ann, move_folder(&photos, "d/", "e/"), ErrorCode::AlreadyExists);
    case.world.ok(ann, grant(&photos, "left/", bob, Actions::READ));
    case.world.fails(ann, move_folder(&photos, "d/", "left/"), ErrorCode::PermissionDenied);
    case.world.fails(bob, move_folder(&photos, "d/0/", "d/9/"), ErrorCode::PermissionDenied);
}

#[test]
fn a_caller_who_loses_the_right_stops_the_move_and_lifts_its_fence() {
    let mut case = with_folder(Versioning::Off);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let cid = case.world.user("cid");
    case.world.ok(ann, grant(&photos, "d/", cid, Actions::READ));
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    let id = case.world.ok(bob, move_folder(&photos, "d/", "e/")).position;
    move_first_page(&mut case.world);
    case.world.ok(ann, share("photos", bob, Actions::READ));
    let moved = count_in(&case, "e/");
    assert_eq!(finish(&mut case, bob, id), (moved as u64, Some(ErrorCode::PermissionDenied)));
    assert_eq!(count_in(&case, "d/"), FILES - moved);
    assert_eq!(held(&case, cid), ["/photos/d/", "/photos/e/"]);
    case.world.ok(ann, put_inline(&photos, "e/z", b"1"));
    assert!(query::folder_move(&case.world.kv, &case.viewer(cid), "photos", id).is_err());
}

#[test]
fn a_move_that_its_writers_outrun_stops() {
    let mut case = with_folder(Versioning::Off);
    let (ann, photos) = (case.ann, case.photos.clone());
    let id = case.world.ok(ann, move_folder(&photos, "d/", "e/")).position;
    move_first_page(&mut case.world);
    let (key, row) = system::next_move(&case.world.kv, None).unwrap().unwrap();
    let mut planted = WriteSet::default();
    let late = rows::encode(&v1::FolderMoveRow { files: 2000, ..row });
    planted.put(Space::State, rows::key_bytes::<FolderMoves>(&key), late);
    case.world.kv.apply(planted);
    assert_eq!(finish(&mut case, ann, id), (2000, Some(ErrorCode::FailedPrecondition)));
}

#[test]
fn the_markers_of_both_folders_become_one() {
    let mut case = Case::at_level(RELEASE_0_11);
    let (ann, photos) = (case.ann, case.photos.clone());
    for key in ["d/", "d/x", "e/"] {
        case.world.ok(ann, put_inline(&photos, key, b""));
    }
    let id = case.world.ok(ann, move_folder(&photos, "d/", "e/")).position;
    case.world.fails(ann, put_inline(&photos, "e/", b"content"), ErrorCode::Unavailable);
    assert_eq!(finish(&mut case, ann, id), (2, None));
    assert_eq!(live(&case.world, &photos), ["a", "e/", "e/x"]);
}

/// The target of an undone move has a deleted head for each file.
#[test]
fn deleted_files_do_not_end_a_page_for_good() {
    let Case { mut world, ann, photos, .. } = Case::at_level(RELEASE_0_11);
    world.ok(ann, put_inline(&photos, "d/z", b"1"));
    let (bucket, mut planted) = (BucketId::from_slice(&photos).unwrap(), WriteSet::default());
    let deleted = rows::encode(&v1::HeadRow { deleted: true, ..Default::default() });
    for n in 0..MAX_LIST_ROWS_EXAMINED {
        planted.put(
            Space::State,
            rows::key_bytes::<Heads>(&(bucket, Tail(format!("d/gone-{n}")))),
            deleted.clone(),
        );
    }
    world.kv.apply(planted);
    let first = live_page(&world.kv, bucket, "d/", "", 9).unwrap();
    assert!(first.files.is_empty());
    let second = live_page(&world.kv, bucket, "d/", &first.cursor.unwrap(), 9).unwrap();
    assert_eq!((second.files[0].0.as_str(), second.cursor), ("d/z", None));
}

#[test]
fn moves_take_turns() {
    let mut case = with_folder(Versioning::Off);
    let (ann, photos) = (case.ann, case.photos.clone());
    let ids = ["0", "1"]
        .map(|n| case.world.ok(ann, move_folder(&photos, &format!("d/{n}/"), &format!("{n}/"))).position);
    let mut last = None;
    for expected in [ids[0], ids[1], ids[0]] {
        let (key, row) = system::next_move(&case.world.kv, last).unwrap().unwrap();
        assert_eq!((key.1, row.phase()), (expected, MovePhase::CheckingTarget));
        last = Some(key);
    }
}
