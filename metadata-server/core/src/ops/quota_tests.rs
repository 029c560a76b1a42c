//! Quotas with whole commands: what counts, and when a command is refused. `quota_model.rs` tries random ones.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use crate::authz::{Actions, EVERYONE};
use crate::query;
use crate::rules::features::RELEASE_0_5;
use crate::rules::usage::Account;
use crate::testing::*;

const KEEP_MS: u64 = 1000;

/// Two nodes, and the bucket "photos" of ann, which keeps what is deleted.
fn world() -> (World, PrincipalId, Bytes) {
    at(World::at_level_3())
}

fn at(mut world: World) -> (World, PrincipalId, Bytes) {
    world.node("n1", "a");
    world.node("n2", "b");
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 2, KEEP_MS)).created_id;
    (world, ann, photos)
}

fn bucket_account(id: &Bytes) -> Account {
    Account::Bucket(BucketId::from_slice(id).unwrap())
}

fn usage(world: &World, account: Account) -> v1::Usage {
    let usage = match account {
        Account::Bucket(id) => query::bucket_usage(&world.kv, crate::authz::Authorized::system(id)),
        Account::Owner(id) => query::owner_usage(&world.kv, id),
    };
    usage.unwrap().expect("the cluster counts")
}

fn amount(bytes: u64, files: u64) -> Option<v1::Amount> {
    Some(v1::Amount { bytes, files })
}

fn limit(world: &mut World, account: Account, bytes: Option<u64>, files: Option<u64>) {
    let admin = world.admin;
    world.ok(admin, set_quota(account, bytes, files));
}

fn begin_multipart(world: &World, who: PrincipalId, bucket: &Bytes) -> Kind {
    let Kind::BeginUpload(c) = begin(world, who, bucket, "a", 2) else { unreachable!() };
    Kind::BeginUpload(v1::BeginUpload { multipart: true, sealed_root: vec![6; 50].into(), ..c })
}

fn put(photos: &Bytes, key: &str, bytes: usize) -> Kind {
    put_inline(photos, key, &vec![1; bytes])
}

#[test]
fn a_quota_is_exact_to_the_byte_and_the_file() {
    let (mut world, ann, photos) = world();
    for account in [bucket_account(&photos), Account::Owner(ann)] {
        limit(&mut world, account, Some(10), Some(3));
        // Key, length, and whether it fits.
        let steps = [
            ("a", 6, true),
            ("b", 5, false),
            ("b", 4, true),
            ("c", 1, false),
            ("c", 0, true),
            ("d", 0, false),
            // Another content of a file counts with the difference.
            ("a", 6, true),
            ("a", 7, false),
            ("a", 5, true),
            ("b", 5, true),
        ];
        for (key, bytes, fits) in steps {
            if fits {
                world.ok(ann, put(&photos, key, bytes));
            } else {
                world.fails(ann, put(&photos, key, bytes), ErrorCode::QuotaExceeded);
            }
        }
        assert_eq!(usage(&world, account).stored, amount(10, 3), "{account:?}");
        for key in ["a", "b", "c"] {
            world.ok(ann, purge(&photos, key));
        }
        assert_eq!(usage(&world, account).stored, amount(0, 0));
        world.release_all();
        let admin = world.admin;
        let Kind::SetQuota(c) = set_quota(account, None, None) else { unreachable!() };
        world.ok(admin, Kind::SetQuota(v1::SetQuota { clear: true, ..c }));
        assert_eq!(usage(&world, account).quota, None);
    }
}

#[test]
fn a_refusal_says_the_numbers_and_what_to_do() {
    let (mut world, ann, photos) = world();
    limit(&mut world, bucket_account(&photos), Some(3 << 29), None);
    world.ok(ann, put(&photos, "a", 10));
    let Kind::BeginUpload(c) = begin(&world, ann, &photos, "b", 2) else { unreachable!() };
    let large = Kind::BeginUpload(v1::BeginUpload { size: Some(3 << 29), ..c });
    let error = world.fails(ann, large, ErrorCode::QuotaExceeded);
    assert_eq!(
        error.message,
        "bucket \"photos\" may have 1.50 GiB (1610612736 bytes), has 10 bytes, and this needs 1.50 GiB (1610612736 \
         bytes) more: delete files, or ask an administrator for more room (dfsctl quota set --bucket photos --bytes N)"
    );
    limit(&mut world, Account::Owner(ann), None, Some(1));
    let error = world.fails(ann, put(&photos, "b", 1), ErrorCode::QuotaExceeded);
    assert_eq!(
        error.message,
        "user ann may have 1 file, has 1, and this needs 1 more: delete files, or ask an administrator for more room \
         (dfsctl quota set --user ann --files N)"
    );
    // A guest learns neither how much is in the bucket nor what is in the other buckets of ann.
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let error = world.fails(bob, put(&photos, "b", 1), ErrorCode::QuotaExceeded);
    assert_eq!(
        error.message,
        "the quota of user ann has no room for this: ask ann, to whom the bucket belongs"
    );
    limit(&mut world, bucket_account(&photos), None, Some(1));
    let error = world.fails(bob, put(&photos, "b", 1), ErrorCode::QuotaExceeded);
    assert_eq!(
        error.message,
        "the quota of bucket \"photos\" has no room for this: ask ann, to whom the bucket belongs"
    );
}

#[test]
fn a_refusal_does_not_tell_strangers_who_the_owner_is() {
    let (mut world, ann, photos) = at(World::at_level(RELEASE_0_5));
    world.ok(ann, share("photos", EVERYONE, Actions::WRITE));
    limit(&mut world, Account::Owner(ann), None, Some(0));
    let error = world.fails(EVERYONE, put(&photos, "a", 1), ErrorCode::QuotaExceeded);
    assert_eq!(error.message, "the bucket has no room for this");
}

/// After a quota was lowered, only what makes it worse is refused.
#[test]
fn who_has_too_much_can_still_delete_and_shrink() {
    let (mut world, ann, photos) = world();
    world.ok(ann, put(&photos, "a", 10));
    world.ok(ann, put(&photos, "b", 10));
    limit(&mut world, Account::Owner(ann), Some(5), Some(1));
    world.fails(ann, put(&photos, "a", 11), ErrorCode::QuotaExceeded);
    world.ok(ann, put(&photos, "a", 9));
    world.ok(ann, rename(&photos, "a", "c"));
    world.ok(ann, delete(&photos, "c"));
    world.ok(ann, rename(&photos, "b", "a"));
    world.ok(ann, put(&photos, "a", 5));
    assert_eq!(usage(&world, Account::Owner(ann)).stored, amount(5, 1));
}

/// A hundred uploads began while there was room for one more file.
#[test]
fn of_many_uploads_for_the_last_place_one_is_committed() {
    let (mut world, ann, photos) = world();
    let one = u64::from(CHUNK_BYTES);
    limit(&mut world, Account::Owner(ann), Some(200 * one), Some(200));
    let uploads: Vec<Bytes> =
        (0..100).map(|n| world.upload(ann, &photos, &format!("k{n}"), &[1], &["n1", "n2"])).collect();
    limit(&mut world, Account::Owner(ann), Some(one), None);
    let commits = uploads.iter().map(|upload| v1::Command {
        principal_id: ann.to_vec().into(),
        kind: Some(commit(upload, 1)),
        ..Default::default()
    });
    // All in one entry, as when they come at the same time.
    let results = world.entry(commits.collect());
    let refused = results.iter().filter_map(|result| result.error.clone()).map(DfsError::from);
    assert!(refused.clone().all(|error| error.code == ErrorCode::QuotaExceeded));
    assert_eq!(refused.count(), 99);
    let has = usage(&world, Account::Owner(ann));
    assert_eq!((has.stored, has.uploads), (amount(one, 1), amount(99 * one, 99)));
    // A repeated commit counts once.
    assert!(world.ok(ann, commit(&uploads[0], 1)).replayed);
    for upload in &uploads[1..50] {
        world.ok(ann, abort(upload));
    }
    world.tick(1);
    let idle_since_ms = 1;
    let upload_ids = uploads[50..].to_vec();
    world.ok(CLUSTER, Kind::EndUpload(v1::EndUpload { upload_ids, expired: true, idle_since_ms }));
    let has = usage(&world, Account::Owner(ann));
    assert_eq!((has.stored, has.uploads), (amount(one, 1), amount(0, 0)));
}

#[test]
fn an_upload_that_cannot_fit_is_refused_before_its_bytes_are_sent() {
    let (mut world, ann, photos) = world();
    let one = u64::from(CHUNK_BYTES);
    limit(&mut world, bucket_account(&photos), Some(3 * one), None);
    let Kind::BeginUpload(c) = begin(&world, ann, &photos, "a", 2) else { unreachable!() };
    let announced = |size: Option<u64>, expected_size: u64| {
        Kind::BeginUpload(v1::BeginUpload { upload_id: fresh(), size, expected_size, ..c.clone() })
    };
    world.fails(ann, announced(Some(3 * one + 1), 0), ErrorCode::QuotaExceeded);
    world.fails(ann, announced(None, 3 * one + 1), ErrorCode::QuotaExceeded);
    let first = world.ok(ann, announced(None, 2 * one)).created_id;
    // One that has more than it said is stopped as well.
    let at = [world.at("n1"), world.at("n2")];
    world.ok(ann, page(&first, 0, &[1, 2, 3], &at));
    assert_eq!(usage(&world, bucket_account(&photos)).uploads, amount(3 * one, 1));
    world.fails(ann, page(&first, 3, &[4], &at), ErrorCode::QuotaExceeded);
    // A third one would fit, but not what all have sent then.
    let second = world.ok(ann, announced(None, 0)).created_id;
    world.ok(ann, page(&second, 0, &[1, 2, 3], &at));
    let error = world.fails(ann, announced(None, one), ErrorCode::QuotaExceeded);
    assert!(error.message.starts_with("open uploads of bucket \"photos\""), "{error}");
    world.ok(ann, abort(&second));
    world.ok(ann, commit(&first, 3));
    // The same name can get another content of this length, although the bucket is full.
    world.ok(ann, announced(None, 3 * one));
}

/// The refusal said to finish interrupted puts, although there were none.
#[test]
fn a_file_that_is_too_large_by_itself_is_not_blamed_on_open_uploads() {
    let (mut world, ann, photos) = world();
    let one = u64::from(CHUNK_BYTES);
    world.file(ann, &photos, "a", &[1, 2, 3], &["n1", "n2"]);
    limit(&mut world, bucket_account(&photos), Some(one), None);
    // The bucket would not get fuller, because the new content takes the place of the old one.
    let Kind::BeginUpload(c) = begin(&world, ann, &photos, "a", 2) else { unreachable!() };
    let again = Kind::BeginUpload(v1::BeginUpload { expected_size: 3 * one, ..c });
    let error = world.fails(ann, again, ErrorCode::QuotaExceeded);
    assert!(error.message.starts_with("bucket \"photos\" may have"), "{error}");
}

/// A guest who began large uploads and sent nothing kept the owner of the bucket from all larger puts for a day.
#[test]
fn an_upload_that_was_only_announced_takes_no_room() {
    let (mut world, ann, photos) = world();
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let one = u64::from(CHUNK_BYTES);
    for account in [bucket_account(&photos), Account::Owner(ann)] {
        limit(&mut world, account, Some(3 * one), Some(2));
    }
    for _ in 0..4 {
        let Kind::BeginUpload(c) = begin(&world, bob, &photos, "theirs", 2) else { unreachable!() };
        world.ok(bob, Kind::BeginUpload(v1::BeginUpload { expected_size: 3 * one, ..c }));
    }
    assert_eq!(usage(&world, bucket_account(&photos)).uploads, amount(0, 4));
    world.file(ann, &photos, "a", &[1, 2, 3], &["n1", "n2"]);
}

/// Clients of release 0.4 keep parts with an upload of their own until their order is known. Each file of more than half the
/// quota was refused after all its bytes were sent.
#[test]
fn a_file_as_large_as_the_quota_can_be_put_in_parts() {
    let (mut world, ann, photos) = world();
    limit(&mut world, Account::Owner(ann), Some(3 * u64::from(CHUNK_BYTES)), None);
    let parts = world.upload(ann, &photos, "a", &[1, 2, 3], &["n1", "n2"]);
    let file = world.upload(ann, &photos, "a", &[3, 1, 2], &[]);
    world.ok(ann, commit(&file, 3));
    world.ok(ann, abort(&parts));
}

/// Multipart uploads do not expire, and no quota counted them. A guest could begin millions of them, and the owner of
/// the bucket could not end them.
#[test]
fn there_may_be_as_many_open_multipart_uploads_as_files() {
    let (mut world, ann, photos) = at(World::at_level_4());
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    for account in [bucket_account(&photos), Account::Owner(ann)] {
        limit(&mut world, account, None, Some(2));
        let multipart = |world: &World, who| begin_multipart(world, who, &photos);
        let uploads = [bob, ann].map(|who| {
            let begun = multipart(&world, who);
            world.ok(who, begun).created_id
        });
        let finds =
            |who, upload: &Bytes| query::upload_for(&world.kv, &world.viewer(who), upload_id(upload)).is_ok();
        assert!(finds(ann, &uploads[0]) && !finds(bob, &uploads[1]));
        let error = world.fails(ann, multipart(&world, ann), ErrorCode::QuotaExceeded);
        assert!(error.message.ends_with("complete or abort some of the 2 that are open"), "{error}");
        // They take no room from files.
        world.ok(ann, put(&photos, "b", 1));
        world.ok(ann, put(&photos, "c", 1));
        world.fails(bob, abort(&uploads[1]), ErrorCode::UploadNotFound);
        for upload in &uploads {
            world.ok(ann, abort(upload));
        }
        for key in ["b", "c"] {
            world.ok(ann, purge(&photos, key));
        }
        world.release_all();
    }
    let plain = world.upload(bob, &photos, "a", &[1], &["n1", "n2"]);
    world.fails(ann, abort(&plain), ErrorCode::UploadNotFound);
}

/// Without a quota there could be any number of them, and they fill the disks of the metadata servers.
#[test]
fn open_multipart_uploads_have_a_bound_without_a_quota() {
    let (mut world, ann, photos) = at(World::at_level_4());
    let row = |world: &World| query::system::bucket_by_id(&world.kv, BucketId::from_slice(&photos).unwrap());
    let may = |world: &World| query::may_begin_multipart(&world.kv, &row(world).unwrap().unwrap(), ann, 2);
    let mut uploads = Vec::new();
    for _ in 0..2 {
        may(&world).unwrap();
        let begun = begin_multipart(&world, ann, &photos);
        uploads.push(world.ok(ann, begun).created_id);
    }
    assert_eq!(may(&world).unwrap_err().code, ErrorCode::QuotaExceeded);
    world.ok(ann, abort(&uploads[0]));
    may(&world).unwrap();
}

/// Somebody with whom a bucket is shared could use up all that its owner may have, in all buckets.
#[test]
fn a_guest_uses_up_only_what_a_guest_may_have() {
    let (mut world, ann, photos) = at(World::at_level(RELEASE_0_5));
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let may = |world: &World, who| {
        query::may_begin_multipart(&world.kv, &world.bucket("photos"), who, 2).map_err(|error| error.code)
    };
    let mut uploads = Vec::new();
    for _ in 0..2 {
        assert_eq!(may(&world, bob), Ok(()));
        let begun = begin_multipart(&world, bob, &photos);
        uploads.push(world.ok(bob, begun).created_id);
    }
    assert_eq!((may(&world, bob), may(&world, ann)), (Err(ErrorCode::QuotaExceeded), Ok(())));
    // It does not matter who ends one, and neither does the bucket.
    world.ok(ann, abort(&uploads[0]));
    assert_eq!(may(&world, bob), Ok(()));
    let theirs = world.ok(bob, bucket("theirs", 2, 0)).created_id;
    let begun = begin_multipart(&world, bob, &theirs);
    world.ok(bob, begun);
    assert_eq!(may(&world, bob), Err(ErrorCode::QuotaExceeded));
    world.ok(bob, drop_bucket("theirs"));
    world.release_all();
    assert_eq!(may(&world, bob), Ok(()));
}

#[test]
fn copies_count_in_full_and_in_their_own_bucket() {
    let (mut world, ann, photos) = world();
    let other = world.ok(ann, bucket("other", 2, 0)).created_id;
    let file = world.file(ann, &photos, "a", &[1, 1], &["n1", "n2"]);
    let one = u64::from(CHUNK_BYTES);
    limit(&mut world, Account::Owner(ann), Some(5 * one), None);
    world.ok(ann, copy(&file.file_id, file.version, &other, "b"));
    world.fails(ann, copy(&file.file_id, file.version, &other, "c"), ErrorCode::QuotaExceeded);
    assert_eq!(usage(&world, bucket_account(&other)).stored, amount(2 * one, 1));
    assert_eq!(usage(&world, Account::Owner(ann)).stored, amount(4 * one, 2));
    world.ok(ann, purge(&other, "b"));
    world.ok(ann, drop_bucket("other"));
    assert_eq!(usage(&world, Account::Owner(ann)).stored, amount(2 * one, 1));
    world.release_all();
}

#[test]
fn a_version_that_comes_back_must_fit() {
    let (mut world, ann, photos) = world();
    let large = world.ok(ann, put(&photos, "a", 8));
    let small = world.ok(ann, put(&photos, "a", 1));
    world.ok(ann, put(&photos, "b", 5));
    limit(&mut world, bucket_account(&photos), Some(10), None);
    world.fails(ann, delete_version(&photos, "a", small.version), ErrorCode::QuotaExceeded);
    world.ok(ann, delete(&photos, "b"));
    world.ok(ann, delete_version(&photos, "a", small.version));
    assert_eq!(world.head(&photos, "a").unwrap().version, large.version);
    assert_eq!(usage(&world, bucket_account(&photos)).stored, amount(8, 1));
}

#[test]
fn what_is_kept_may_be_as_much_as_the_quota() {
    let (mut world, ann, photos) = world();
    limit(&mut world, bucket_account(&photos), Some(10), Some(9));
    world.ok(ann, put(&photos, "a", 10));
    world.ok(ann, delete(&photos, "a"));
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(10, 1));
    // The newest deletion can be undone, and the oldest makes room for it.
    for (key, bytes) in [("b", 4), ("c", 3), ("d", 3), ("e", 4)] {
        world.ok(ann, put(&photos, key, bytes));
        world.ok(ann, delete(&photos, key));
        world.make_room();
    }
    let kept = ["a", "b", "c", "d", "e"].map(|key| world.head(&photos, key).is_some());
    assert_eq!(kept, [false, false, true, true, true]);
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(10, 3));
    // A lower quota deletes nothing, and what was deleted last stays also if it alone is too much.
    limit(&mut world, bucket_account(&photos), Some(11), None);
    world.ok(ann, put(&photos, "f", 11));
    limit(&mut world, bucket_account(&photos), Some(5), None);
    world.make_room();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(10, 3));
    world.ok(ann, delete(&photos, "f"));
    world.make_room();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(11, 1));
    world.ok(ann, put(&photos, "g", 5));
    world.ok(ann, delete(&photos, "g"));
    world.make_room();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(5, 1));
    world.tick(KEEP_MS);
    world.expire_versions();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(0, 0));
}

/// A large file was lost with its deletion, if the bucket kept only small ones that could make room for it. The same
/// happened if another bucket had taken the room, or what was deleted before there was a quota.
#[test]
fn what_was_deleted_last_stays_and_the_oldest_makes_room() {
    let (mut world, ann, photos) = world();
    let other = world.ok(ann, bucket("other", 2, KEEP_MS)).created_id;
    for n in 0..40 {
        world.ok(ann, put(&photos, &format!("k{n}"), 10));
        world.ok(ann, delete(&photos, &format!("k{n}")));
        world.tick(1);
    }
    limit(&mut world, Account::Owner(ann), Some(400), None);
    for key in ["large", "small"] {
        let bytes = if key == "large" { 360 } else { 20 };
        world.ok(ann, put(&other, key, bytes));
        world.ok(ann, delete(&other, key));
        assert!(world.head(&other, key).is_some());
        world.tick(1);
    }
    assert_eq!(usage(&world, Account::Owner(ann)).kept, amount(780, 42));
    world.make_room();
    assert_eq!(usage(&world, Account::Owner(ann)).kept, amount(400, 4));
    assert!(world.head(&other, "large").is_some() && world.head(&other, "small").is_some());
    let left = (0..40).filter(|n| world.head(&photos, &format!("k{n}")).is_some());
    assert_eq!(left.collect::<Vec<_>>(), [38, 39]);
}

/// With a key for writing one could put, replace and delete a large file again and again, until the older versions of
/// all other files had made room for it.
#[test]
fn who_may_only_write_deletes_no_history() {
    let (mut world, ann, photos) = world();
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    limit(&mut world, bucket_account(&photos), Some(100), None);
    world.ok(ann, put(&photos, "a", 40));
    world.ok(ann, put(&photos, "a", 40));
    for _ in 0..2 {
        world.ok(bob, put(&photos, "b", 50));
        world.ok(bob, delete(&photos, "b"));
    }
    world.ok(bob, put(&photos, "b", 50));
    world.fails(bob, delete(&photos, "b"), ErrorCode::QuotaExceeded);
    world.fails(bob, put(&photos, "a", 1), ErrorCode::QuotaExceeded);
    world.fails(bob, rename(&photos, "b", "a"), ErrorCode::QuotaExceeded);
    let over_a = begin(&world, bob, &photos, "a", 2);
    world.fails(bob, over_a, ErrorCode::QuotaExceeded);
    // The owner still can, and that costs nothing that others have deleted.
    world.ok(ann, delete(&photos, "b"));
    world.ok(ann, put(&photos, "a", 41));
    world.make_room();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(190, 4));
    world.ok(ann, purge(&photos, "b"));
    world.release_all();
    assert_eq!(usage(&world, bucket_account(&photos)).kept, amount(40, 1));
    world.ok(bob, put(&photos, "a", 1));
}

#[test]
fn a_bucket_takes_what_it_has_to_its_new_owner() {
    let (mut world, ann, photos) = world();
    let (admin, bob) = (world.admin, world.user("bob"));
    world.ok(ann, put(&photos, "a", 6));
    world.upload(ann, &photos, "b", &[1], &["n1", "n2"]);
    limit(&mut world, Account::Owner(bob), Some(5), None);
    let give = |owner: PrincipalId| {
        let owner = owner.to_vec().into();
        Kind::SetBucket(v1::SetBucket { name: "photos".into(), owner, ..Default::default() })
    };
    let error = world.fails(admin, give(bob), ErrorCode::QuotaExceeded);
    assert!(error.message.starts_with("user bob may have 5 bytes, has 0 bytes"), "{error}");
    limit(&mut world, Account::Owner(bob), Some(5000), None);
    world.ok(admin, give(bob));
    assert_eq!(usage(&world, Account::Owner(ann)).stored, amount(0, 0));
    let has = usage(&world, Account::Owner(bob));
    assert_eq!((has.stored, has.uploads), (amount(6, 1), amount(u64::from(CHUNK_BYTES), 1)));
    world.ok(admin, give(bob));
}

#[test]
fn only_administrators_set_quotas_and_only_for_buckets_and_users() {
    let (mut world, ann, photos) = world();
    let admin = world.admin;
    world.fails(ann, set_quota(bucket_account(&photos), Some(1), None), ErrorCode::PermissionDenied);
    let group = fresh();
    let make = v1::PutGroup { principal_id: group.clone(), name: "editors".into() };
    world.ok(admin, Kind::PutGroup(make));
    let group = Account::Owner(PrincipalId::from_slice(&group).unwrap());
    world.fails(admin, set_quota(group, Some(1), None), ErrorCode::InvalidArgument);
    let nothing = Account::Bucket(BucketId([9; 16]));
    world.fails(admin, set_quota(nothing, Some(1), None), ErrorCode::BucketNotFound);
    world.fails(admin, Kind::SetQuota(v1::SetQuota::default()), ErrorCode::InvalidArgument);
    let too_large = set_quota(Account::Owner(admin), None, Some(1 << 63));
    world.fails(admin, too_large, ErrorCode::InvalidArgument);
    // The limits of a user go with the user.
    let bob = world.user("bob");
    limit(&mut world, Account::Owner(bob), Some(1), None);
    let remove = v1::RemovePrincipal { principal_id: bob.to_vec().into() };
    world.ok(admin, Kind::RemovePrincipal(remove));
    assert_eq!(usage(&world, Account::Owner(bob)).quota, None);
}

/// Files from before feature level 3 are counted in small steps, while others come, change and go.
#[test]
fn stored_files_are_counted_after_an_upgrade() {
    let (mut world, ann, photos) = at(World::at_level_2());
    for n in 0..12 {
        world.ok(ann, put(&photos, &format!("k{}", n % 8), 10 + n));
    }
    world.ok(ann, delete(&photos, "k5"));
    let under_way = world.upload(ann, &photos, "upload", &[1], &["n1", "n2"]);
    world.fails(world.admin, set_quota(Account::Owner(ann), Some(1), None), ErrorCode::FailedPrecondition);
    assert_eq!(query::owner_usage(&world.kv, ann).unwrap(), None);

    world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 3 }));
    limit(&mut world, Account::Owner(ann), Some(1), None);
    let step = |world: &mut World| world.ok(CLUSTER, Kind::CountUsage(v1::CountUsage { count: 3 })).count;
    let mut steps = 0;
    while query::usage_to_count(&world.kv).unwrap() {
        assert!(usage(&world, Account::Owner(ann)).counting, "no quota holds yet");
        // After every command the invariants count everything again.
        if steps < 4 {
            world.ok(ann, put(&photos, &format!("k{steps}"), 50));
            world.ok(ann, put(&photos, &format!("new{steps}"), 7));
            world.ok(ann, delete(&photos, &format!("new{steps}")));
            world.ok(ann, purge(&photos, &format!("k{}", 7 - steps)));
        }
        assert!(step(&mut world) > 0);
        steps += 1;
    }
    assert!(steps > 3, "{steps}");
    assert_eq!(step(&mut world), 0);
    assert!(!usage(&world, Account::Owner(ann)).counting);
    world.fails(ann, put(&photos, "more", 1), ErrorCode::QuotaExceeded);
    // Also what was deleted before the upgrade makes room.
    world.tick(1);
    world.ok(ann, delete(&photos, "k0"));
    world.make_room();
    assert_eq!(usage(&world, Account::Owner(ann)).kept, amount(50, 1));
    // This one began before anything was counted.
    world.ok(ann, abort(&under_way));
}
