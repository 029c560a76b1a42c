//! Share links: each gives what was shared, as long as its maker may read that, and nothing else.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_LINKS;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::access_list_tests::Case;
use crate::authz::{AccessRequest, Action, Actions, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::rules::features::{
    RELEASE_0_4, RELEASE_0_5, RELEASE_0_7, RELEASE_0_8, RELEASE_0_12, RELEASE_0_13,
};
use crate::testing::*;

/// Ann has the bucket photos with the files a and sub/b. Bob may read it.
fn world() -> (World, PrincipalId, PrincipalId, Bytes) {
    let mut world = World::at_level(RELEASE_0_5);
    let (ann, bob) = (world.user("ann"), world.user("bob"));
    let photos = world.ok(ann, bucket("photos", 3, 0)).created_id;
    for key in ["a", "sub/b", "suburb"] {
        world.ok(ann, put_inline(&photos, key, b"one"));
    }
    world.ok(ann, share("photos", bob, Actions::READ));
    (world, ann, bob, photos)
}

/// A link for this key. If it names a folder, there is no file id.
fn link(world: &World, bucket: &Bytes, key: &str) -> v1::PutLink {
    let file_id = world.head(bucket, key).map(|head| head.file_id).unwrap_or_default();
    v1::PutLink {
        link_id: fresh(),
        bucket_id: bucket.clone(),
        key: key.into(),
        file_id,
        ..Default::default()
    }
}

fn viewer(world: &World, owner: PrincipalId, link: &v1::PutLink) -> Result<Viewer, ErrorCode> {
    let id = CredentialId::from_slice(&link.link_id).unwrap();
    Viewer::load(&world.kv, owner, id).map_err(|error| error.code)
}

/// Whether somebody with the link can read this file.
fn reads(world: &World, owner: PrincipalId, link: &v1::PutLink, path: &str) -> Result<(), ErrorCode> {
    let viewer = viewer(world, owner, link)?;
    let found = query::find_by_path(&world.kv, &viewer, &path.parse().unwrap(), None, Action::Read);
    found.map(drop).map_err(|error| error.code)
}

fn use_it(owner: PrincipalId, link: &v1::PutLink) -> v1::Command {
    v1::Command {
        principal_id: owner.to_vec().into(),
        credential_id: link.link_id.clone(),
        unix_ms: 77,
        kind: Some(Kind::UseLink(v1::UseLink {})),
        ..Default::default()
    }
}

fn remove(link: &v1::PutLink) -> Kind {
    Kind::RemoveLink(v1::RemoveLink { link_id: link.link_id.clone() })
}

#[test]
fn a_link_gives_what_was_shared_and_nothing_beside_it() {
    let (mut world, _, bob, photos) = world();
    let (file, folder) = (link(&world, &photos, "a"), link(&world, &photos, "sub/"));
    world.ok(bob, Kind::PutLink(file.clone()));
    world.ok(bob, Kind::PutLink(folder.clone()));
    assert_eq!(reads(&world, bob, &file, "/photos/a"), Ok(()));
    assert_eq!(reads(&world, bob, &folder, "/photos/sub/b"), Ok(()));
    for (link, path) in [(&file, "/photos/sub/b"), (&folder, "/photos/a"), (&folder, "/photos/suburb")] {
        assert_eq!(reads(&world, bob, link, path), Err(ErrorCode::NotFound), "{path}");
    }
    let (file, folder) = (viewer(&world, bob, &file).unwrap(), viewer(&world, bob, &folder).unwrap());
    let lists = |viewer: &Viewer, prefix: &str, action: Action| {
        query::listing(&world.kv, viewer, "photos", prefix, action).is_ok()
    };
    for (prefix, action, listed) in [
        ("sub/", Action::List, true),
        ("sub/x", Action::List, true),
        ("sub", Action::List, false),
        ("", Action::List, false),
        ("sub/", Action::History, false),
    ] {
        assert_eq!(lists(&folder, prefix, action), listed, "{prefix:?} {action:?}");
        assert!(!lists(&file, prefix, action));
    }
    for operation in Operation::ALL {
        let may = authorize(&world.kv, &file, AccessRequest::Operation(*operation)).unwrap().is_allowed();
        assert_eq!(may, operation.is_for_links(), "{operation:?}");
    }
    let bucket = world.bucket("photos");
    for action in [Action::Write, Action::Delete, Action::Manage] {
        assert!(
            !authorize(&world.kv, &folder, AccessRequest::Permission(&bucket, action)).unwrap().is_allowed(),
            "{action:?}"
        );
    }
}

/// Rights are looked up at each use, and the link ends with what it was for.
#[test]
fn a_link_ends_with_the_right_of_its_maker_and_with_the_file() {
    type Step = fn(&mut World, PrincipalId, PrincipalId, &Bytes);
    let steps: [(&str, Step, ErrorCode); 6] = [
        (
            "not shared any more",
            |world, ann, bob, _| drop(world.ok(ann, share("photos", bob, Actions::NONE))),
            ErrorCode::BucketNotFound,
        ),
        (
            "disabled",
            |world, _, bob, _| {
                let principal_id = bob.to_vec().into();
                let set = v1::SetPrincipal { principal_id, disabled: Some(true), ..Default::default() };
                world.ok(world.admin, Kind::SetPrincipal(set));
            },
            ErrorCode::Unauthenticated,
        ),
        (
            "removed",
            |world, _, bob, _| {
                let remove = v1::RemovePrincipal { principal_id: bob.to_vec().into() };
                world.ok(world.admin, Kind::RemovePrincipal(remove));
            },
            ErrorCode::Unauthenticated,
        ),
        (
            "the first API key revoked",
            |world, _, bob, _| {
                let revoke =
                    v1::RevokeCredential { credential_id: bob.to_vec().into(), ..Default::default() };
                world.ok(world.admin, Kind::RevokeCredential(revoke));
            },
            ErrorCode::Unauthenticated,
        ),
        (
            "renamed, and another file has the name",
            |world, ann, _, photos| {
                world.ok(ann, rename(photos, "a", "private"));
                world.ok(ann, put_inline(photos, "a", b"another"));
            },
            ErrorCode::Unauthenticated,
        ),
        ("expired", |world, _, _, _| world.tick(5000), ErrorCode::Unauthenticated),
    ];
    for (name, step, expected) in steps {
        let (mut world, ann, bob, photos) = world();
        let link = v1::PutLink { lifetime_ms: 4000, ..link(&world, &photos, "a") };
        world.ok(bob, Kind::PutLink(link.clone()));
        world.ok(ann, put_inline(&photos, "a", b"a new version"));
        assert_eq!(reads(&world, bob, &link, "/photos/a"), Ok(()));
        step(&mut world, ann, bob, &photos);
        assert_eq!(reads(&world, bob, &link, "/photos/a"), Err(expected), "{name}");
    }
}

/// A later file under the name of a deleted one continues its history, and still nobody has shared it.
#[test]
fn a_link_gives_nothing_that_came_after_a_deletion() {
    for versioning in [Versioning::Unspecified, Versioning::On] {
        let mut world = World::at_level(RELEASE_0_5);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let versioning =
            v1::SetBucket { name: "photos".into(), versioning: versioning.into(), ..Default::default() };
        world.ok(ann, Kind::SetBucket(versioning));
        let first = world.ok(ann, put_inline(&photos, "a", b"one"));
        let old = link(&world, &photos, "a");
        world.ok(ann, Kind::PutLink(old.clone()));
        world.ok(ann, delete(&photos, "a"));
        let id = CredentialId::from_slice(&old.link_id).unwrap();
        let row = query::link(&world.kv, id).unwrap().unwrap();
        assert!(query::link_has_ended(&world.kv, id, &row).unwrap());
        let second = world.ok(ann, put_inline(&photos, "a", b"two"));
        assert_eq!(second.file_id, first.file_id);
        assert_eq!(reads(&world, ann, &old, "/photos/a"), Err(ErrorCode::Unauthenticated));
        let new = link(&world, &photos, "a");
        world.ok(ann, Kind::PutLink(new.clone()));
        assert_eq!(reads(&world, ann, &new, "/photos/a"), Ok(()));
    }
}

/// Somebody took a shared offer back, and the link gave the draft before it.
#[test]
fn from_level_8_on_a_link_gives_no_version_before_the_shared_one() {
    for (level, expected) in [(RELEASE_0_7, Ok(())), (RELEASE_0_8, Err(ErrorCode::Unauthenticated))] {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        world.ok(ann, put_inline(&photos, "a", b"draft"));
        let shared = world.ok(ann, put_inline(&photos, "a", b"offer"));
        let link = link(&world, &photos, "a");
        world.ok(ann, Kind::PutLink(link.clone()));
        let later = world.ok(ann, put_inline(&photos, "a", b"better offer"));
        assert_eq!(reads(&world, ann, &link, "/photos/a"), Ok(()));
        world.ok(ann, delete_version(&photos, "a", later.version));
        assert_eq!(reads(&world, ann, &link, "/photos/a"), Ok(()));
        world.ok(ann, delete_version(&photos, "a", shared.version));
        assert_eq!(reads(&world, ann, &link, "/photos/a"), expected);
    }
}

/// The shared version was deleted by its id, and the link served what another user uploaded later.
#[test]
fn from_level_13_on_a_link_ends_with_its_version() {
    for versioning in [Versioning::Unspecified, Versioning::On] {
        for (level, expected) in [(RELEASE_0_12, Ok(())), (RELEASE_0_13, Err(ErrorCode::Unauthenticated))] {
            let mut world = World::at_level(level);
            let ann = world.user("ann");
            let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
            let set =
                v1::SetBucket { name: "photos".into(), versioning: versioning.into(), ..Default::default() };
            world.ok(ann, Kind::SetBucket(set));
            let share = |world: &mut World| {
                let version = world.ok(ann, put_inline(&photos, "a", b"offer")).version;
                let link = link(world, &photos, "a");
                world.ok(ann, Kind::PutLink(link.clone()));
                (link, version)
            };
            let (mut kept, mut ended) = (Vec::new(), Vec::new());
            for _ in 0..3 {
                kept.push(share(&mut world).0);
                let (link, version) = share(&mut world);
                world.ok(ann, delete_version(&photos, "a", version));
                ended.push(link);
            }
            world.ok(ann, put_inline(&photos, "a", b"secret"));
            for (kept, ended) in kept.iter().zip(&ended) {
                assert_eq!(reads(&world, ann, kept, "/photos/a"), Ok(()));
                assert_eq!(reads(&world, ann, ended, "/photos/a"), expected);
            }
        }
    }
}

#[test]
fn a_link_whose_version_went_before_level_13_does_not_come_back() {
    let mut world = World::at_level(RELEASE_0_12);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
    world.ok(ann, put_inline(&photos, "a", b"draft"));
    let shared = world.ok(ann, put_inline(&photos, "a", b"offer"));
    let link = link(&world, &photos, "a");
    world.ok(ann, Kind::PutLink(link.clone()));
    world.ok(ann, delete_version(&photos, "a", shared.version));
    world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_13 }));
    world.ok(ann, put_inline(&photos, "a", b"secret"));
    assert_eq!(reads(&world, ann, &link, "/photos/a"), Err(ErrorCode::Unauthenticated));
}

/// Who may read a file only because of its access list can share it, as long as that is so.
#[test]
fn a_link_gives_what_an_access_list_lets_its_maker_read() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let of_a = link(&case.world, &photos, "a");
    case.world.fails(bob, Kind::PutLink(of_a.clone()), ErrorCode::BucketNotFound);
    assert_eq!(case.s3(ann, "authenticated-read", put_inline(&photos, "a", b"two")), None);
    case.world.ok(bob, Kind::PutLink(of_a.clone()));
    assert_eq!(reads(&case.world, bob, &of_a, "/photos/a"), Ok(()));
    case.world.fails(bob, Kind::PutLink(link(&case.world, &photos, "")), ErrorCode::BucketNotFound);
    assert_eq!(case.s3(ann, "", put_inline(&photos, "a", b"three")), None);
    assert!(reads(&case.world, bob, &of_a, "/photos/a").is_err());
}

#[test]
fn another_bucket_with_the_same_name_is_not_shared() {
    let mut world = World::at_level(RELEASE_0_5);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 3, 0)).created_id;
    let all = link(&world, &photos, "");
    world.ok(ann, Kind::PutLink(all.clone()));
    assert!(viewer(&world, ann, &all).is_ok());
    world.ok(ann, drop_bucket("photos"));
    world.ok(ann, bucket("photos", 3, 0));
    assert_eq!(viewer(&world, ann, &all).err(), Some(ErrorCode::Unauthenticated));
}

#[test]
fn links_are_made_and_removed_by_those_who_may() {
    let (mut world, ann, bob, photos) = world();
    let carol = world.user("carol");
    let of_file = link(&world, &photos, "a");
    world.fails(carol, Kind::PutLink(of_file.clone()), ErrorCode::BucketNotFound);
    let other = v1::PutLink { file_id: fresh(), ..of_file.clone() };
    world.fails(bob, Kind::PutLink(other), ErrorCode::NotFound);
    let no_folder = v1::PutLink { file_id: Bytes::new(), ..of_file.clone() };
    world.fails(bob, Kind::PutLink(no_folder), ErrorCode::InvalidArgument);
    world.ok(bob, Kind::PutLink(of_file.clone()));
    world.fails(ann, Kind::PutLink(of_file.clone()), ErrorCode::AlreadyExists);
    world.fails(ann, remove(&of_file), ErrorCode::NotFound);
    world.ok(bob, remove(&of_file));
    world.ok(bob, Kind::PutLink(of_file.clone()));
    world.ok(world.admin, remove(&of_file));
    assert_eq!(viewer(&world, bob, &of_file).err(), Some(ErrorCode::Unauthenticated));

    let mut old = World::at_level(RELEASE_0_4);
    let ann = old.user("ann");
    let photos = old.ok(ann, bucket("photos", 3, 0)).created_id;
    let all = link(&old, &photos, "");
    old.fails(ann, Kind::PutLink(all), ErrorCode::FailedPrecondition);
}

/// Links that somebody had made with a stolen key went on when the key was revoked.
#[test]
fn a_link_ends_with_the_credential_that_made_it() {
    let (mut world, _, bob, photos) = world();
    let made = [(), ()].map(|()| {
        let (key, link) = (fresh(), link(&world, &photos, "a"));
        world.ok(bob, put_key(bob, &key, None));
        let command = v1::Command {
            principal_id: bob.to_vec().into(),
            credential_id: key.clone(),
            kind: Some(Kind::PutLink(link.clone())),
            ..Default::default()
        };
        assert_eq!(world.command(command).error, None);
        (key, link)
    });
    let [(key, link), (_, other)] = made;
    assert_eq!(reads(&world, bob, &link, "/photos/a"), Ok(()));
    world.ok(bob, Kind::RevokeCredential(v1::RevokeCredential { credential_id: key, ..Default::default() }));
    assert_eq!(reads(&world, bob, &link, "/photos/a"), Err(ErrorCode::Unauthenticated));
    assert_eq!(reads(&world, bob, &other, "/photos/a"), Ok(()));
    let ended = query::links_of(&world.kv, bob).unwrap();
    let ended = ended.iter().filter(|(id, row)| query::link_has_ended(&world.kv, *id, row).unwrap());
    assert_eq!(ended.count(), 1);
}

/// A link cannot last longer than the key that made it, and a key that expires would otherwise leave access behind.
#[test]
fn a_lent_key_makes_no_link_that_lasts_longer() {
    let (mut world, _, bob, photos) = world();
    let key = fresh();
    let Kind::PutCredential(lent) = put_key(bob, &key, None) else { unreachable!() };
    world.ok(bob, Kind::PutCredential(v1::PutCredential { lifetime_ms: 1000, ..lent }));
    let link = link(&world, &photos, "a");
    let command = v1::Command {
        principal_id: bob.to_vec().into(),
        credential_id: key,
        kind: Some(Kind::PutLink(link.clone())),
        ..Default::default()
    };
    assert_eq!(world.command(command).error, None);
    assert_eq!(reads(&world, bob, &link, "/photos/a"), Ok(()));
    world.tick(1000);
    assert_eq!(reads(&world, bob, &link, "/photos/a"), Err(ErrorCode::Unauthenticated));
}

#[test]
fn uses_are_counted_up_to_the_limit() {
    let (mut world, _, bob, photos) = world();
    let twice = v1::PutLink { max_uses: 2, ..link(&world, &photos, "a") };
    let often = link(&world, &photos, "a");
    for link in [&twice, &often] {
        world.ok(bob, Kind::PutLink(link.clone()));
    }
    let mut outcomes = Vec::new();
    for _ in 0..3 {
        let error = world.command(use_it(bob, &twice)).error;
        outcomes.push(error.map(|error| dfs_types::DfsError::from(error).code));
    }
    assert_eq!(outcomes, [None, None, Some(ErrorCode::LimitExceeded)]);
    let used = |id: &Bytes, count| v1::LinkUses { link_id: id.clone(), count };
    let uses = vec![used(&often.link_id, 5), used(&fresh(), 5)];
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, link_uses: uses, ..Default::default() }));
    let row = |link: &v1::PutLink| {
        query::link(&world.kv, CredentialId::from_slice(&link.link_id).unwrap()).unwrap().unwrap()
    };
    assert_eq!((row(&twice).uses, row(&twice).used_unix_ms, row(&often).uses), (2, 77, 5));
    assert_eq!(query::links_of(&world.kv, bob).unwrap().len(), 2);
    world.fails(bob, Kind::UseLink(v1::UseLink {}), ErrorCode::NotFound);
}

#[test]
fn a_user_has_a_bounded_number_of_links() {
    let (mut world, _, bob, photos) = world();
    let first = v1::PutLink { lifetime_ms: 10, ..link(&world, &photos, "") };
    let commands = (0..MAX_LINKS).map(|number| v1::Command {
        principal_id: bob.to_vec().into(),
        kind: Some(Kind::PutLink(match number {
            0 => first.clone(),
            _ => link(&world, &photos, ""),
        })),
        ..Default::default()
    });
    let commands = commands.collect();
    assert!(world.entry(commands).iter().all(|result| result.error.is_none()));
    let more = link(&world, &photos, "");
    world.fails(bob, Kind::PutLink(more.clone()), ErrorCode::LimitExceeded);
    world.tick(10);
    world.ok(bob, Kind::PutLink(more));
    assert_eq!(query::links_of(&world.kv, bob).unwrap().len(), MAX_LINKS);
}
