//! Advisory locks between mounts: who gets one, how it follows its file, and what a revoked lease can still do.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::FileLockMode::{self, Exclusive, Shared, Unspecified as Unlocked};
use dfs_proto::v1::LeaseAction;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{LEASE_MS, MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_TICK_MS};
use dfs_types::{DfsError, ErrorCode, PrincipalId};

use super::access_list_tests::Case;
use crate::authz::Actions;
use crate::query;
use crate::rows;
use crate::rows::file_locks::{FileLocks, Leases};
use crate::rows::meta::{Clock, Field};
use crate::rules::features::{RELEASE_0_10, RELEASE_0_11};
use crate::testing::*;

#[derive(Clone)]
struct Mount {
    user: PrincipalId,
    lease: Bytes,
    bucket: Bytes,
}

impl Mount {
    fn new(case: &mut Case, user: PrincipalId) -> Self {
        let mount = Self { user, lease: fresh(), bucket: case.photos.clone() };
        case.world.ok(user, mount.set_lease(LeaseAction::Begin));
        mount
    }

    fn set_lease(&self, action: LeaseAction) -> Kind {
        Kind::SetLease(v1::SetLease { lease_id: self.lease.clone(), action: action.into() })
    }

    fn request(&self, lock_id: u64, key: &str, mode: FileLockMode, epoch: u64) -> Kind {
        let (lease_id, bucket_id) = (self.lease.clone(), self.bucket.clone());
        Kind::LockFile(v1::LockFile {
            lease_id,
            lock_id,
            bucket_id,
            key: key.into(),
            mode: mode.into(),
            epoch,
        })
    }

    fn locks(&self, world: &mut World, lock_id: u64, key: &str, mode: FileLockMode) -> bool {
        world.ok(self.user, self.request(lock_id, key, mode, 0)).count == 0
    }

    /// The reason for which a change under this lease is refused.
    fn refusal(&self, world: &mut World, kind: Kind) -> Option<String> {
        let command = v1::Command {
            principal_id: self.user.to_vec().into(),
            lease_id: self.lease.clone(),
            kind: Some(kind),
            ..Default::default()
        };
        world.command(command).error.map(|error| DfsError::from(error).reason())
    }
}

fn two_mounts() -> (Case, Mount, Mount) {
    let mut case = Case::at_level(RELEASE_0_11);
    let (ann, bob) = (case.ann, case.bob);
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    let (one, two) = (Mount::new(&mut case, ann), Mount::new(&mut case, bob));
    (case, one, two)
}

fn wait(world: &mut World, millis: u64) {
    (0..millis / MAX_TICK_MS).for_each(|_| world.tick(MAX_TICK_MS));
}

fn collect_leases(world: &mut World) {
    while let Some(due) = query::lease_to_drop(&world.kv, &mut None).unwrap() {
        assert_eq!(world.ok(CLUSTER, Kind::DropLease(due)).count, 1);
    }
}

#[test]
fn shared_locks_meet_and_an_exclusive_one_is_alone() {
    let (Case { mut world, .. }, one, two) = two_mounts();
    let world = &mut world;
    assert!(one.locks(world, 1, "a", Shared) && two.locks(world, 1, "a", Shared));
    assert!(!one.locks(world, 1, "a", Exclusive));
    assert!(!two.locks(world, 1, "a", Exclusive), "the failed upgrade has kept the other shared lock");
    two.locks(world, 1, "", Unlocked);
    assert!(one.locks(world, 1, "a", Exclusive));
    assert!(!two.locks(world, 1, "a", Shared));
    assert!(!one.locks(world, 2, "a", Shared), "each id is a holder of its own");
    assert!(one.locks(world, 1, "a", Shared) && two.locks(world, 1, "a", Shared));
    assert!(one.locks(world, 3, "no file", Exclusive) && !two.locks(world, 3, "no file", Exclusive));
}

#[test]
fn a_lock_needs_the_right_to_write_and_a_lease_of_ones_own() {
    let (Case { mut world, ann, bob, photos }, one, two) = two_mounts();
    let borrowed = Mount { user: bob, ..one };
    world.fails(bob, borrowed.request(1, "a", Shared, 0), ErrorCode::FailedPrecondition);
    assert_eq!(borrowed.refusal(&mut world, delete(&photos, "a")).as_deref(), Some("lease_revoked"));
    assert!(two.locks(&mut world, 1, "a", Shared));
    world.ok(ann, share("photos", bob, Actions::READ));
    world.fails(bob, two.request(1, "a", Exclusive, 0), ErrorCode::PermissionDenied);
    assert!(two.locks(&mut world, 1, "", Unlocked));
}

#[test]
fn a_lock_follows_its_file_and_ends_with_it() {
    let (Case { mut world, ann, photos, .. }, one, two) = two_mounts();
    let world = &mut world;
    assert!(one.locks(world, 1, "a", Shared));
    world.ok(ann, put_inline(&photos, "a", b"two"));
    world.ok(ann, rename(&photos, "a", "d/b"));
    let folder = v1::RenamePrefix {
        bucket_id: photos.clone(),
        from: "d/".into(),
        to: "e/".into(),
        ..Default::default()
    };
    world.ok(ann, Kind::RenamePrefix(folder));
    assert!(one.locks(world, 1, "a", Exclusive), "a late name still means the renamed file");
    assert!(!two.locks(world, 1, "e/b", Shared) && two.locks(world, 2, "a", Exclusive));

    world.ok(ann, put_inline(&photos, "new", b"three"));
    world.ok(ann, rename(&photos, "new", "e/b"));
    assert!(two.locks(world, 1, "e/b", Exclusive));
    world.ok(ann, delete(&photos, "e/b"));
    assert!(one.locks(world, 1, "e/b", Exclusive));
    // A lock on a free name outlasts the trash of that name.
    wait(world, MAX_TICK_MS);
    world.expire_versions();
    assert_eq!(world.head(&photos, "e/b"), None);
    assert!(!two.locks(world, 1, "e/b", Exclusive));
}

#[test]
fn a_lapsed_lease_is_revoked_only_for_a_contender_and_is_then_fenced() {
    let (Case { mut world, photos, .. }, one, two) = two_mounts();
    let world = &mut world;
    assert!(one.locks(world, 1, "a", Exclusive) && one.locks(world, 2, "b", Exclusive));
    wait(world, LEASE_MS - MAX_TICK_MS);
    assert!(!two.locks(world, 1, "a", Shared));
    wait(world, 2 * LEASE_MS);
    collect_leases(world);
    assert_eq!(one.refusal(world, put_inline(&photos, "a", b"late")), None);
    world.ok(one.user, one.set_lease(LeaseAction::Renew));
    assert!(!two.locks(world, 1, "a", Shared));

    wait(world, LEASE_MS);
    assert!(two.locks(world, 1, "a", Shared));
    for _ in 0..2 {
        for kind in [put_inline(&photos, "a", b"lost"), delete(&photos, "a"), rename(&photos, "a", "c")] {
            assert_eq!(one.refusal(world, kind).as_deref(), Some("lease_revoked"));
        }
        world.fails(one.user, one.set_lease(LeaseAction::Renew), ErrorCode::FailedPrecondition);
        world.fails(one.user, one.request(2, "b", Shared, 0), ErrorCode::FailedPrecondition);
        collect_leases(world);
    }
    assert!(two.locks(world, 2, "b", Exclusive));
}

/// A late unlock would end a lock that its holder relies on.
#[test]
fn a_request_that_was_given_up_is_not_applied_after_a_later_one() {
    let (Case { mut world, .. }, one, two) = two_mounts();
    world.ok(one.user, one.request(1, "a", Exclusive, 1));
    let late = world.fails(one.user, one.request(1, "", Unlocked, 0), ErrorCode::FailedPrecondition);
    assert_eq!(late.reason(), "stale_lock_request");
    assert!(!two.locks(&mut world, 1, "a", Shared));
}

#[test]
fn ended_and_abandoned_leases_leave_no_row() {
    let (Case { mut world, .. }, one, two) = two_mounts();
    let many = (0..=MAX_CHUNKS_PER_BACKGROUND_COMMAND as u64).map(|id| v1::Command {
        principal_id: one.user.to_vec().into(),
        kind: Some(one.request(id, &format!("f{id}"), Exclusive, 0)),
        ..Default::default()
    });
    for entry in many.collect::<Vec<_>>().chunks(200) {
        world.entry(entry.to_vec());
    }
    world.ok(one.user, one.set_lease(LeaseAction::End));
    assert!(two.locks(&mut world, 1, &format!("f{MAX_CHUNKS_PER_BACKGROUND_COMMAND}"), Exclusive));
    collect_leases(&mut world);
    assert_eq!(rows::scan::<Leases>(&world.kv, &(), None, 9).unwrap().len(), 1);

    // 86,400,000 ms, a day, as a varint.
    world.plant::<Clock>(&Field, Some(&[1, 8, 0x80, 0xb8, 0x99, 0x29]));
    collect_leases(&mut world);
    assert_eq!(rows::first::<Leases>(&world.kv, &()).unwrap(), None);
    assert_eq!(rows::first::<FileLocks>(&world.kv, &()).unwrap(), None);
}

/// Members of release 0.10 do not know the field, and all must decide alike.
#[test]
fn below_level_11_a_lease_fences_nothing() {
    let Case { mut world, ann, photos, .. } = Case::at_level(RELEASE_0_10);
    let mount = Mount { user: ann, lease: fresh(), bucket: photos.clone() };
    world.fails(ann, mount.set_lease(LeaseAction::Begin), ErrorCode::FailedPrecondition);
    assert_eq!(mount.refusal(&mut world, delete(&photos, "a")), None);
}
