//! Which commands a metadata disk that is down to its reserve refuses.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;

use super::erasure_tests::{Cluster, set};
use crate::apply::adds_data;
use crate::authz::{Actions, EVERYONE};
use crate::testing::*;

fn adds(world: &World, kind: Kind) -> bool {
    adds_data(&world.kv, &v1::Command { kind: Some(kind), ..Default::default() }).unwrap()
}

#[test]
fn a_setting_adds_data_only_if_it_grows() {
    let Cluster { mut world, ann } = Cluster::new("a");
    let bucket_id = world.bucket("photos").bucket_id;
    let file = world.ok(ann, put_inline(&bucket_id, "f", b"x"));
    let name = || "photos".to_owned();
    let sealed = |size: usize| Bytes::from(vec![7; 40 * size]);
    let acl = |size: usize| {
        let grantee = Bytes::from(EVERYONE.to_vec());
        let grant = v1::ListedGrant { grantee, right: v1::ListedRight::Read.into(), ..Default::default() };
        (size > 0).then(|| v1::AccessList { grants: vec![grant; size], ..Default::default() })
    };
    let settings: [&dyn Fn(usize) -> Kind; 7] = [
        &|size| {
            let rule = |n| v1::LifecycleRule { id: format!("r{n}"), expire_days: 9, ..Default::default() };
            Kind::SetLifecycle(v1::SetLifecycle { name: name(), rules: (0..size).map(rule).collect() })
        },
        &|size| {
            let rule =
                v1::CorsRule { origins: vec!["*".into()], methods: vec!["GET".into()], ..Default::default() };
            Kind::SetCors(v1::SetCors { name: name(), rules: vec![rule; size] })
        },
        &|size| Kind::SetBucketTags(v1::SetBucketTags { name: name(), sealed_tags: sealed(size) }),
        &|size| {
            Kind::SetTags(v1::SetTags {
                file_id: file.file_id.clone(),
                version: file.version,
                sealed_tags: sealed(size),
            })
        },
        &|size| {
            let statement = v1::PolicyStatement {
                denies: true,
                principals: vec![EVERYONE.to_vec().into()],
                actions: vec!["s3:GetObject".into()],
                resources: vec!["photos/secret".into()],
                ..Default::default()
            };
            let policy = (size > 0)
                .then(|| v1::BucketPolicy { document: "{}".into(), statements: vec![statement; size] });
            let setting = v1::AccessSetting::Policy.into();
            Kind::SetBucketAccess(v1::SetBucketAccess { name: name(), setting, policy, ..Default::default() })
        },
        &|size| {
            let setting = v1::AccessSetting::List.into();
            Kind::SetBucketAccess(v1::SetBucketAccess {
                name: name(),
                setting,
                list: acl(size),
                ..Default::default()
            })
        },
        &|size| {
            Kind::SetFileAccess(v1::SetFileAccess {
                bucket_id: bucket_id.clone(),
                key: "f".into(),
                file_id: file.file_id.clone(),
                version: file.version,
                list: acl(size),
            })
        },
    ];
    for setting in settings {
        let command = super::name(&setting(0));
        assert_eq!([0, 1].map(|size| adds(&world, setting(size))), [false, true], "{command}");
        world.ok(ann, setting(2));
        assert_eq!(
            [0, 1, 2, 3].map(|size| adds(&world, setting(size))),
            [false, false, false, true],
            "{command}"
        );
    }
}

#[test]
fn access_can_be_narrowed_and_revoked_but_not_given() {
    let Cluster { mut world, ann } = Cluster::new("a");
    let (bob, key) = (world.user("bob"), fresh());
    for subject in [bob, EVERYONE] {
        assert!(adds(&world, share("photos", subject, Actions::WRITE)));
        world.ok(ann, share("photos", subject, Actions::WRITE));
        assert!(!adds(&world, share("photos", subject, Actions::READ)));
        assert!(!adds(&world, share("photos", subject, Actions::known(0))));
    }
    assert!(adds(&world, put_key(ann, &key, None)) && !adds(&world, revoke(&key)));
}

#[test]
fn with_versioning_renames_and_markers_for_nothing_add_data() {
    let Cluster { mut world, ann } = Cluster::new("a");
    let bucket = world.bucket("photos").bucket_id;
    world.ok(ann, put_inline(&bucket, "f", b"x"));
    let by_s3 = |key| {
        let Kind::DeleteFile(c) = delete(&bucket, key) else { unreachable!() };
        Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..c })
    };
    let commands = || [rename(&bucket, "f", "g"), by_s3("none"), by_s3("f"), purge(&bucket, "f")];
    assert_eq!(commands().map(|kind| adds(&world, kind)), [false; 4]);
    let versioning = v1::Versioning::On.into();
    world.ok(ann, Kind::SetBucket(v1::SetBucket { name: "photos".into(), versioning, ..Default::default() }));
    assert_eq!(commands().map(|kind| adds(&world, kind)), [true, true, false, false]);
}

#[test]
fn a_new_code_adds_rows_and_copies_do_not() {
    let mut cluster = Cluster::new("a b c");
    assert!(adds(&cluster.world, set("photos", "2+1")));
    cluster.set("photos", "2+1");
    assert!(!adds(&cluster.world, set("photos", "2+1")) && !adds(&cluster.world, set("photos", "2")));
}
