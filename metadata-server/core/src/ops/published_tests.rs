//! Published files: a stranger reads exactly the version that was published, as long as it is published.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, DagProfile};
use dfs_types::limits::MAX_RENAMED_PUBLICATIONS;
use dfs_types::{BucketId, ErrorCode, PrincipalId};

use super::access_list_tests::set;
use super::published_data_tests::folder;
use crate::authz::{AccessRequest, Action, Actions, EVERYONE, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::rows;
use crate::rows::published::PublishedPages;
use crate::rules::features::{RELEASE_0_5, RELEASE_0_6};
use crate::testing::*;

const KEEP_MS: u64 = 1000;

/// Ann has the bucket photos with the files a and b. Old versions are kept for a while.
pub(super) fn world() -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(RELEASE_0_6);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 3, KEEP_MS)).created_id;
    for key in ["a", "b"] {
        world.ok(ann, put_inline(&photos, key, b"one"));
    }
    (world, ann, photos)
}

pub(super) fn digest(n: u8) -> [u8; 32] {
    [n; 32]
}

/// Publishes the current version of a small file. Nobody has computed the digest of its one block: any will do.
pub(super) fn publish(world: &World, bucket: &[u8], key: &str, block: [u8; 32]) -> v1::Publish {
    let head = world.head(bucket, key).unwrap();
    v1::Publish {
        bucket_id: bucket.to_vec().into(),
        file_id: head.file_id,
        version: head.version,
        key: key.into(),
        profile: DagProfile::UnixfsV02015.into(),
        root: block.to_vec().into(),
        size: head.size,
        dag_size: head.size,
        data_bytes: 32,
        data: block.to_vec().into(),
        ..Default::default()
    }
}

pub(super) fn unpublish(publication: u64) -> Kind {
    Kind::Unpublish(v1::Unpublish { publications: vec![publication], ..Default::default() })
}

fn stranger(world: &World, publication: u64) -> Result<Viewer, ErrorCode> {
    let credential = query::credential_of_publication(publication);
    Viewer::load(&world.kv, EVERYONE, credential).map_err(|error| error.code)
}

/// Whether a stranger reads this version with the publication.
fn reads(world: &World, publication: u64, path: &str, version: u64) -> Result<(), ErrorCode> {
    let (viewer, path) = (stranger(world, publication)?, path.parse().unwrap());
    let found = query::find_by_path(&world.kv, &viewer, &path, Some(version), Action::Read);
    found.map(drop).map_err(|error| error.code)
}

/// The oldest publication in which a stranger finds this block. One can be left out; 0: none is.
pub(super) fn found(world: &World, block: [u8; 32], left_out: u64) -> Option<u64> {
    let is_open = |publication, row: &v1::PublicationRow| {
        let Ok(viewer) = stranger(world, publication) else { return Ok(false) };
        query::publication_gives(&world.kv, &viewer, row)
    };
    let left_out = if left_out == 0 { Vec::new() } else { vec![left_out] };
    let found = query::find_published(&world.kv, &block, &left_out, is_open).unwrap();
    found.first().map(|found| found.publication)
}

fn publish_all(profile: DagProfile) -> Kind {
    let publish = Some(profile.into());
    Kind::SetBucket(v1::SetBucket { name: "photos".into(), publish, ..Default::default() })
}

#[test]
fn a_stranger_reads_the_published_version_and_nothing_else() {
    let (mut world, ann, photos) = world();
    let first = publish(&world, &photos, "a", digest(1));
    let publication = world.ok(ann, Kind::Publish(first.clone())).publication;
    assert_eq!(reads(&world, publication, "/photos/a", first.version), Ok(()));
    assert_eq!(found(&world, digest(1), 0), Some(publication));
    let second = world.ok(ann, put_inline(&photos, "a", b"two")).version;
    assert_eq!(reads(&world, publication, "/photos/a", first.version), Ok(()), "it was only written over");
    assert_eq!(reads(&world, publication, "/photos/a", second), Err(ErrorCode::NotFound));
    let b = world.head(&photos, "b").unwrap().version;
    assert_eq!(reads(&world, publication, "/photos/b", b), Err(ErrorCode::BucketNotFound));

    let viewer = stranger(&world, publication).unwrap();
    for operation in Operation::ALL {
        let may = authorize(&world.kv, &viewer, AccessRequest::Operation(*operation)).unwrap().is_allowed();
        let expected = matches!(operation, Operation::Stat | Operation::OpenRead);
        assert_eq!(may, expected, "{operation:?}");
    }
    let bucket = world.bucket("photos");
    for action in [Action::Read, Action::List, Action::Write, Action::Delete, Action::History] {
        assert!(
            !authorize(&world.kv, &viewer, AccessRequest::Permission(&bucket, action)).unwrap().is_allowed(),
            "{action:?}"
        );
    }
}

#[test]
fn a_publication_ends_with_what_it_is_for() {
    type Step = fn(&mut World, PrincipalId, &Bytes, (u64, u64));
    let steps: [(&str, Step); 8] = [
        ("unpublished", |world, ann, _, (publication, _)| drop(world.ok(ann, unpublish(publication)))),
        ("deleted", |world, ann, photos, _| drop(world.ok(ann, delete(photos, "a")))),
        ("deleted, and put again", |world, ann, photos, _| {
            world.ok(ann, delete(photos, "a"));
            world.ok(ann, put_inline(photos, "a", b"another"));
        }),
        ("purged", |world, ann, photos, _| drop(world.ok(ann, purge(photos, "a")))),
        ("the version was deleted", |world, ann, photos, (_, version)| {
            world.ok(ann, delete_version(photos, "a", version));
        }),
        ("the bucket is blocked", |world, ann, _, _| {
            let block = v1::PublicAccessBlock { ignore_lists: true, ..Default::default() };
            world.ok(ann, set(AccessSetting::PublicAccessBlock, |c| c.block = Some(block)));
        }),
        ("a policy forbids it", |world, ann, _, _| {
            let statement = v1::PolicyStatement {
                denies: true,
                principals: vec![EVERYONE.to_vec().into()],
                actions: vec!["s3:getobject".into()],
                resources: vec!["photos/*".into()],
                conditions: Vec::new(),
            };
            let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
            world.ok(ann, set(AccessSetting::Policy, |c| c.policy = Some(policy)));
        }),
        ("strangers are forbidden", |world, _, _, _| {
            let forbid = v1::ForbidStrangers { forbidden: true };
            world.ok(world.admin, Kind::ForbidStrangers(forbid));
        }),
    ];
    for (name, step) in steps {
        let (mut world, ann, photos) = world();
        let c = publish(&world, &photos, "a", digest(1));
        let publication = world.ok(ann, Kind::Publish(c.clone())).publication;
        world.ok(ann, put_inline(&photos, "a", b"a new version"));
        assert_eq!(found(&world, digest(1), 0), Some(publication), "{name}");
        step(&mut world, ann, &photos, (publication, c.version));
        assert!(reads(&world, publication, "/photos/a", c.version).is_err(), "{name}");
        assert_eq!(found(&world, digest(1), 0), None, "{name}");
        // Nothing is left of it when the version is gone.
        world.tick(2 * KEEP_MS);
        world.expire_versions();
        world.release_all();
        assert_eq!(query::publication(&world.kv, publication).unwrap(), None, "{name}");
        assert!(rows::first::<PublishedPages>(&world.kv, &()).unwrap().is_none(), "{name}");
    }
}

#[test]
fn those_publish_who_decide_who_reads() {
    let (mut world, ann, photos) = world();
    let c = publish(&world, &photos, "a", digest(1));
    for (name, actions, expected) in [
        ("nobody", Actions::NONE, Some(ErrorCode::NotFound)),
        ("reader", Actions::READ, Some(ErrorCode::PermissionDenied)),
        ("writer", Actions::WRITE, Some(ErrorCode::PermissionDenied)),
        ("manager", Actions::ALL, None),
    ] {
        let user = world.user(name);
        if actions != Actions::NONE {
            world.ok(ann, share("photos", user, actions));
        }
        match expected {
            Some(code) => drop(world.fails(user, Kind::Publish(c.clone()), code)),
            None => {
                let publication = world.ok(user, Kind::Publish(c.clone())).publication;
                let reader = world.user("another-reader");
                world.ok(ann, share("photos", reader, Actions::READ));
                world.fails(reader, unpublish(publication), ErrorCode::PermissionDenied);
                world.ok(ann, unpublish(publication));
            }
        }
    }
    let size = v1::Publish { size: 4, ..c.clone() };
    world.fails(ann, Kind::Publish(size), ErrorCode::InvalidArgument);
    let block = v1::PublicAccessBlock { refuse_lists: true, ..Default::default() };
    world.ok(ann, set(AccessSetting::PublicAccessBlock, |c| c.block = Some(block)));
    world.fails(ann, Kind::Publish(c), ErrorCode::PermissionDenied);
    world.fails(ann, publish_all(DagProfile::UnixfsV02015), ErrorCode::PermissionDenied);

    let mut old = World::at_level(RELEASE_0_5);
    let ann = old.user("ann");
    let photos = old.ok(ann, bucket("photos", 3, 0)).created_id;
    old.ok(ann, put_inline(&photos, "a", b"one"));
    let c = publish(&old, &photos, "a", digest(1));
    old.fails(ann, Kind::Publish(c), ErrorCode::FailedPrecondition);
    old.fails(ann, publish_all(DagProfile::Unspecified), ErrorCode::FailedPrecondition);
}

/// `dfsctl add` stored all files, and said only then that nothing can be published.
#[test]
fn a_bucket_says_whether_anything_can_be_published() {
    let (mut world, ann, photos) = world();
    let reader = world.user("reader");
    world.ok(ann, share("photos", reader, Actions::READ));
    let says = |world: &World, who, word: &str| {
        let refusal = query::publishing_refusal(&world.kv, &world.viewer(who), &world.bucket("photos"));
        refusal.unwrap().is_some_and(|why| why.contains(word))
    };
    assert!(says(&world, reader, "manage") && !says(&world, ann, ""));
    let c = publish(&world, &photos, "a", digest(1));
    let block = v1::PublicAccessBlock { refuse_lists: true, ..Default::default() };
    world.ok(ann, set(AccessSetting::PublicAccessBlock, |c| c.block = Some(block)));
    assert!(says(&world, ann, "public access block"));
    world.ok(ann, set(AccessSetting::PublicAccessBlock, |_| ()));
    world.ok(world.admin, Kind::ForbidStrangers(v1::ForbidStrangers { forbidden: true }));
    assert!(says(&world, ann, "administrator"));
    world.fails(ann, Kind::Publish(c), ErrorCode::PermissionDenied);
}

#[test]
fn a_renamed_file_stays_published() {
    let (mut world, ann, photos) = world();
    let c = publish(&world, &photos, "a", digest(1));
    let publication = world.ok(ann, Kind::Publish(c.clone())).publication;
    world.ok(ann, rename(&photos, "a", "new"));
    assert_eq!(reads(&world, publication, "/photos/new", c.version), Ok(()));
    // Over another file it becomes a new version of that one.
    for taken in ["b", "c"] {
        if taken == "c" {
            world.ok(ann, put_inline(&photos, "c", b"old"));
            world.ok(ann, delete(&photos, "c"));
        }
        let from = query::publication(&world.kv, publication).unwrap().unwrap().key;
        let moved = world.ok(ann, rename(&photos, &from, taken));
        assert_eq!(reads(&world, publication, &format!("/photos/{taken}"), moved.version), Ok(()));
        assert_eq!(found(&world, digest(1), 0), Some(publication));
    }
    world.ok(ann, delete(&photos, "c"));
    assert_eq!(found(&world, digest(1), 0), None);
}

/// The cluster keeps the deleted version for a while, and once kept its publication as well, although nobody could read it. After
/// many rounds, a search for a block met only such publications and missed the new one. And the old version could not be published
/// again, because it still counted as published.
#[test]
fn a_file_that_is_deleted_and_put_again_leaves_no_publication() {
    let (mut world, ann, photos) = world();
    let old = publish(&world, &photos, "a", digest(1));
    for _ in 0..3 {
        let c = publish(&world, &photos, "a", digest(1));
        world.ok(ann, Kind::Publish(c));
        world.ok(ann, delete(&photos, "a"));
        world.ok(ann, put_inline(&photos, "a", b"one"));
        assert!(query::publications_page(&world.kv, 0, 1).unwrap().is_empty());
    }
    let again = world.ok(ann, Kind::Publish(old.clone())).publication;
    assert_eq!(found(&world, digest(1), 0), Some(again));
    assert_eq!(reads(&world, again, "/photos/a", old.version), Ok(()));
}

/// The same with more publications than one command can end.
#[test]
fn a_publication_that_nobody_can_read_is_replaced() {
    let (mut world, ann, photos) = world();
    let mut last = publish(&world, &photos, "a", digest(1));
    for _ in 0..=MAX_RENAMED_PUBLICATIONS {
        world.ok(ann, put_inline(&photos, "a", b"one"));
        last = publish(&world, &photos, "a", digest(1));
        world.ok(ann, Kind::Publish(last.clone()));
    }
    world.ok(ann, delete(&photos, "a"));
    world.ok(ann, put_inline(&photos, "a", b"one"));
    assert_eq!(query::publications_page(&world.kv, 0, 9).unwrap().len(), 1);
    assert_eq!(found(&world, digest(1), 0), None);
    let again = world.ok(ann, Kind::Publish(last)).publication;
    assert_eq!(found(&world, digest(1), 0), Some(again));
    assert_eq!(query::publications_page(&world.kv, 0, 9).unwrap().len(), 1);
}

#[test]
fn a_bucket_publishes_all_it_gets() {
    let (mut world, ann, photos) = world();
    let waiting = |world: &World| {
        let page = query::waiting_to_publish(&world.kv, 0).unwrap();
        (page.versions.into_iter().map(|(version, _)| version).collect::<Vec<_>>(), page.over)
    };
    world.ok(ann, publish_all(DagProfile::UnixfsV02015));
    assert_eq!(waiting(&world), (vec![], vec![]), "what was there stays as it is");
    let old = world.ok(ann, put_inline(&photos, "a", b"two")).version;
    let new = world.ok(ann, put_inline(&photos, "a", b"three")).version;
    let other = world.ok(ann, put_inline(&photos, "b", b"two")).version;
    assert_eq!(waiting(&world), (vec![new, other], vec![old]));
    let stop =
        |versions: Vec<u64>| Kind::Unpublish(v1::Unpublish { waiting: versions, ..Default::default() });
    assert_eq!(world.ok(CLUSTER, stop(vec![old, new])).count, 1, "one is still to be published");

    // A gateway publishes one of them with what the leader gives it, and nothing else.
    let by_gateway = |world: &mut World, kind: Kind| {
        let command = v1::Command {
            principal_id: ann.to_vec().into(),
            credential_id: query::credential_to_publish(new).to_vec().into(),
            kind: Some(kind),
            ..Default::default()
        };
        super::access_list_tests::code(&world.command(command))
    };
    let b = Kind::Publish(publish(&world, &photos, "b", digest(2)));
    assert_eq!(by_gateway(&mut world, b), Some(ErrorCode::NotFound));
    let all = Kind::Publish(folder(&photos, ""));
    assert_eq!(by_gateway(&mut world, all), Some(ErrorCode::NotFound));
    let put = put_inline(&photos, "a", b"four");
    assert_eq!(by_gateway(&mut world, put), Some(ErrorCode::PermissionDenied));
    let a = Kind::Publish(publish(&world, &photos, "a", digest(1)));
    assert_eq!(by_gateway(&mut world, a.clone()), None);
    assert_eq!(by_gateway(&mut world, a), Some(ErrorCode::Unauthenticated), "it is done");
    assert!(found(&world, digest(1), 0).is_some());
    assert_eq!(waiting(&world), (vec![other], vec![]));

    assert_eq!(world.ok(ann, stop(vec![other])).count, 1, "ann does not want it");
    world.ok(ann, put_inline(&photos, "b", b"three"));
    world.ok(ann, publish_all(DagProfile::Unspecified));
    assert_eq!(waiting(&world).1.len(), 1, "the bucket publishes nothing any more");
}

#[test]
fn what_waits_in_a_folder_is_found_piece_by_piece() {
    let (mut world, ann, photos) = world();
    world.ok(ann, publish_all(DagProfile::UnixfsV02015));
    let [one, _, two, three] =
        ["d/1", "e", "d/2", "d/3"].map(|key| world.ok(ann, put_inline(&photos, key, b"one")).version);
    let bucket = BucketId::from_slice(&photos).unwrap();
    let below = |after| {
        query::waiting_below(&world.kv, crate::authz::Authorized::system(bucket), "d/", after, 2).unwrap()
    };
    assert_eq!(below(0), (vec![one, two], two, true));
    assert_eq!(below(two), (vec![three], three, false));
}

/// A gateway read the whole file, was refused at the end, and got the same file again a minute later.
#[test]
fn a_gateway_gets_only_what_it_may_publish() {
    let (mut world, ann, photos) = world();
    world.ok(ann, publish_all(DagProfile::UnixfsV02015));
    let version = world.ok(ann, put_inline(&photos, "a", b"two")).version;
    let gets = |world: &World| {
        let page = query::waiting_to_publish(&world.kv, 0).unwrap();
        assert!(page.over.is_empty());
        let viewer = Viewer::load(&world.kv, ann, query::credential_to_publish(version));
        let (Some((_, file)), Ok(viewer)) = (page.versions.first(), viewer) else { return false };
        query::can_publish(&world.kv, &viewer, version, file).unwrap()
    };
    assert!(gets(&world));
    let block = v1::PublicAccessBlock { refuse_lists: true, ..Default::default() };
    world.ok(ann, set(AccessSetting::PublicAccessBlock, |c| c.block = Some(block)));
    assert!(!gets(&world), "the bucket refuses it");
    world.ok(ann, set(AccessSetting::PublicAccessBlock, |_| ()));
    assert!(gets(&world));

    let statement = v1::PolicyStatement {
        denies: true,
        principals: vec![EVERYONE.to_vec().into()],
        actions: vec!["s3:getobject".into()],
        resources: vec!["photos/*".into()],
        conditions: Vec::new(),
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
    world.ok(ann, set(AccessSetting::Policy, |c| c.policy = Some(policy)));
    assert!(!gets(&world), "a policy forbids it");
    world.ok(ann, set(AccessSetting::Policy, |_| ()));
    let disable =
        v1::SetPrincipal { principal_id: ann.to_vec().into(), disabled: Some(true), ..Default::default() };
    world.ok(world.admin, Kind::SetPrincipal(disable));
    assert!(!gets(&world), "the owner is disabled");
}
