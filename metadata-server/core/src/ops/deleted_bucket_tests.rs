//! A deleted bucket keeps its trash. Any key with `s3:*` once destroyed both with one request.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use crate::authz::{Actions, Viewer};
use crate::query;
use crate::rules::features::{RELEASE_0_10, RELEASE_0_13};
use crate::rules::usage::Account;
use crate::testing::*;

const KEEP_MS: u64 = 1000;

/// Ann's bucket "photos", with two files in its trash.
fn trashed(level: u32) -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(level);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 1, KEEP_MS)).created_id;
    for key in ["a", "b"] {
        world.ok(ann, put_inline(&photos, key, b"one"));
        world.ok(ann, delete(&photos, key));
        world.tick(100);
    }
    (world, ann, photos)
}

fn restore(id: &Bytes, to: &str) -> Kind {
    Kind::RestoreBucket(v1::RestoreBucket { bucket_id: id.clone(), name: "photos".into(), to: to.into() })
}

fn purge_bucket(id: &Bytes) -> Kind {
    Kind::PurgeBucket(v1::PurgeBucket { bucket_id: id.clone(), name: "photos".into() })
}

/// The versions in the trash of each deleted bucket that this user sees.
fn listed(world: &World, who: PrincipalId) -> Vec<u64> {
    let (buckets, _) = query::deleted_buckets_page(&world.kv, &world.viewer(who), None).unwrap();
    buckets.iter().map(|bucket| bucket.trash.unwrap().files).collect()
}

fn erased_at(world: &World) -> u64 {
    query::to_erase(&world.kv).unwrap().soon.0
}

#[test]
fn the_key_stays_until_the_last_file_has_expired() {
    let (mut world, ann, photos) = trashed(RELEASE_0_13);
    assert_eq!(world.ok(ann, drop_bucket("photos")).count, 2);
    world.fails(ann, put_inline(&photos, "c", b"late"), ErrorCode::BucketNotFound);
    world.release_all();
    assert_eq!(query::owner_usage(&world.kv, ann).unwrap().unwrap().kept.unwrap().files, 2);
    world.tick(KEEP_MS - 150);
    world.expire_versions();
    assert_eq!((listed(&world, ann), erased_at(&world)), (vec![1], 0));
    world.tick(100);
    world.expire_versions();
    assert_eq!((listed(&world, ann), erased_at(&world)), (vec![], world.position()));
    world.fails(ann, restore(&photos, "photos"), ErrorCode::BucketNotFound);
}

#[test]
fn it_returns_without_its_grants_and_old_links() {
    // The links of that level have no index by bucket.
    let (mut world, ann, photos) = trashed(RELEASE_0_10);
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::ALL));
    let link = v1::PutLink { link_id: fresh(), bucket_id: photos.clone(), ..Default::default() };
    world.ok(ann, Kind::PutLink(link.clone()));
    world.raise_to(RELEASE_0_13);
    let link_id = CredentialId::from_slice(&link.link_id).unwrap();
    assert!(Viewer::load(&world.kv, ann, link_id).is_ok());

    world.ok(bob, drop_bucket("photos"));
    world.ok(bob, bucket("photos", 1, KEEP_MS));
    world.fails(bob, restore(&photos, "taken"), ErrorCode::BucketNotFound);
    world.fails(ann, restore(&photos, "photos"), ErrorCode::AlreadyExists);
    world.ok(ann, restore(&photos, "older"));
    assert!(world.head(&photos, "a").unwrap().deleted && world.bucket("older").ignores_public_acls);
    assert!(Viewer::load(&world.kv, ann, link_id).is_err());
    world.fails(bob, put_inline(&photos, "c", b"two"), ErrorCode::BucketNotFound);
    world.ok(ann, put_inline(&photos, "c", b"two"));
}

#[test]
fn no_manager_and_no_restricted_key_purges() {
    let (mut world, ann, photos) = trashed(RELEASE_0_13);
    let (bob, key) = (world.user("bob"), fresh());
    world.ok(ann, share("photos", bob, Actions::ALL));
    let only = v1::Restriction { buckets: vec![photos.clone()], ..Default::default() };
    world.ok(ann, put_key(ann, &key, Some(only)));
    let is_denied_to_key = |world: &mut World, kind: Kind| {
        let (principal_id, credential_id) = (ann.to_vec().into(), key.clone());
        let command = v1::Command { principal_id, credential_id, kind: Some(kind), ..Default::default() };
        let error: dfs_types::DfsError = world.command(command).error.unwrap().into();
        error.code == ErrorCode::PermissionDenied
    };
    world.fails(bob, drop_bucket_with_trash("photos"), ErrorCode::PermissionDenied);
    assert!(is_denied_to_key(&mut world, drop_bucket_with_trash("photos")));
    world.fails(ann, purge_bucket(&photos), ErrorCode::FailedPrecondition);
    world.ok(bob, drop_bucket("photos"));
    world.fails(bob, purge_bucket(&photos), ErrorCode::BucketNotFound);
    assert!(is_denied_to_key(&mut world, purge_bucket(&photos)) && listed(&world, bob).is_empty());

    let purged = world.ok(ann, purge_bucket(&photos)).position;
    assert_eq!(erased_at(&world), purged);
    world.release_all();
    assert_eq!(world.counters().versions, 0);
}

#[test]
fn its_owners_quota_evicts_from_it_too() {
    let (mut world, ann, _) = trashed(RELEASE_0_13);
    world.ok(world.admin, set_quota(Account::Owner(ann), None, Some(2)));
    world.ok(ann, drop_bucket("photos"));
    let other = world.ok(ann, bucket("other", 1, KEEP_MS)).created_id;
    world.ok(ann, put_inline(&other, "c", b"two"));
    world.ok(ann, delete(&other, "c"));
    world.make_room();
    assert_eq!(listed(&world, ann), [1]);
    assert!(world.head(&other, "c").is_some());
}

#[test]
fn open_uploads_count_through_every_stage() {
    let (mut world, ann, photos) = trashed(RELEASE_0_13);
    world.node("n1", "a");
    let uploads = [1, 2, 3].map(|n| world.upload_at(ann, &photos, "c", &[n], &["n1"], 1, false));
    world.ok(ann, drop_bucket("photos"));
    world.ok(ann, abort(&uploads[0]));
    world.ok(ann, restore(&photos, "photos"));
    world.ok(ann, abort(&uploads[1]));
    world.ok(ann, drop_bucket("photos"));
    world.ok(ann, purge_bucket(&photos));
    world.ok(ann, abort(&uploads[2]));
    assert_eq!(query::owner_usage(&world.kv, ann).unwrap().unwrap().uploads.unwrap().files, 0);
}

#[test]
fn a_restore_waits_until_a_rotation_has_rewrapped_the_key() {
    const NEW: u32 = 0x0404_0404;
    let (mut world, ann, photos) = trashed(RELEASE_0_13);
    world.ok(ann, drop_bucket("photos"));
    let rotate = v1::RotateMasterKey { generation: NEW, key_id: vec![4; 16].into() };
    world.ok(world.admin, Kind::RotateMasterKey(rotate));
    world.fails(ann, restore(&photos, "photos"), ErrorCode::Unavailable);
    let mut wrapped = vec![1; 66];
    wrapped[2..6].copy_from_slice(&NEW.to_be_bytes());
    let mut found = query::OldKeys::default();
    while !found.done {
        found = query::old_keys(&world.kv, found.place, &found.after, NEW, 256).unwrap();
        let keys = found.keys.iter().map(|key| v1::RewrappedKey {
            place: key.place,
            row: key.row.clone().into(),
            was: blake3::hash(&key.record).as_bytes().to_vec().into(),
            wrapped: wrapped.clone().into(),
        });
        let (keys, place, after, done) =
            (keys.collect(), found.place, found.after.clone().into(), found.done);
        world.ok(CLUSTER, Kind::RewrapKeys(v1::RewrapKeys { generation: NEW, keys, place, after, done }));
    }
    world.ok(ann, restore(&photos, "photos"));
    assert_eq!(world.bucket("photos").wrapped_kek, wrapped);
}
