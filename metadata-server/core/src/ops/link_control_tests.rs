//! Who controls the links in a bucket: its managers remove them, they end with their makers' access, and policies limit new ones.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, LinkMakers};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use super::access_list_tests::set;
use super::share_testing::Team;
use crate::authz::Actions;
use crate::query;
use crate::testing::*;

fn remove(link: CredentialId) -> Kind {
    Kind::RemoveLink(v1::RemoveLink { link_id: link.to_vec().into() })
}

fn set_policy(bucket: &str, policy: v1::LinkPolicy) -> Kind {
    Kind::SetLinkPolicy(v1::SetLinkPolicy { bucket: bucket.into(), policy: Some(policy) })
}

fn only(makers: LinkMakers) -> v1::LinkPolicy {
    v1::LinkPolicy { makers: makers.into(), ..Default::default() }
}

fn set_lifetime(link: CredentialId, lifetime_ms: u64) -> Kind {
    Kind::SetLink(v1::SetLink { link_id: link.to_vec().into(), label: None, lifetime_ms: Some(lifetime_ms) })
}

/// Empty: it was done.
fn reason(team: &mut Team, who: PrincipalId, kind: Kind) -> String {
    let error = team.world.run(who, kind).error.map(DfsError::from);
    error.map(|error| error.advice().reason.to_string()).unwrap_or_default()
}

/// A viewer could put a file on the web, and its owner could not end that link.
#[test]
fn who_manages_a_bucket_removes_any_link_in_it() {
    let mut team = Team::released();
    let carl = team.world.user("carl");
    team.put("a", 1);
    team.by_ann(share("photos", team.bob, Actions::READ));
    team.by_ann(share("photos", carl, Actions::EDIT));
    let old = team.link(team.bob, "a");
    team.world.fails(team.ann, remove(old), ErrorCode::NotFound);
    team.upgrade();
    let new = team.link(team.bob, "a");
    let listed = query::folder_links(&team.world.kv, &team.world.viewer(team.ann), "photos", "", true, None);
    assert_eq!(listed.unwrap().links.len(), 2);
    for link in [old, new] {
        team.world.fails(carl, remove(link), ErrorCode::NotFound);
        team.by_ann(remove(link));
        assert_eq!(team.link_row(link), None);
    }
}

/// Removing the viewer only suspended the link, and sharing again revived it.
#[test]
fn a_link_ends_for_good_with_the_access_of_its_maker() {
    let group = PrincipalId([7; 16]);
    let member = |team: &Team, member| {
        let (group_id, principal_id) = (group.to_vec().into(), team.bob.to_vec().into());
        Kind::SetMembership(v1::SetMembership { group_id, principal_id, member })
    };
    for way in ["permission", "grant", "of the group", "membership", "group", "owner"] {
        let mut team = Team::new();
        let (admin, bob) = (team.world.admin, team.bob);
        let owner = |to: PrincipalId| {
            Kind::SetBucket(v1::SetBucket {
                name: "photos".into(),
                owner: to.to_vec().into(),
                ..Default::default()
            })
        };
        team.put("team/x", 1);
        team.world.ok(
            admin,
            Kind::PutGroup(v1::PutGroup { principal_id: group.to_vec().into(), name: "staff".into() }),
        );
        team.world.ok(admin, member(&team, true));
        match way {
            "permission" => drop(team.by_ann(share("photos", bob, Actions::WRITE))),
            "grant" => team.grant("team/", bob, Actions::WRITE),
            "owner" => drop(team.world.ok(admin, owner(bob))),
            _ => team.grant("team/", group, Actions::WRITE),
        }
        let links = [team.link(bob, "team/x"), team.link(bob, "team/"), team.upload_link(bob, "team/in/")];
        let of_admin = team.link(admin, "team/");
        match way {
            "permission" => drop(team.by_ann(share("photos", bob, Actions::NONE))),
            "grant" => team.grant("team/", bob, Actions::NONE),
            "of the group" => team.grant("team/", group, Actions::NONE),
            "membership" => drop(team.world.ok(admin, member(&team, false))),
            "owner" => drop(team.world.ok(admin, owner(team.ann))),
            _ => drop(team.world.ok(
                admin,
                Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: group.to_vec().into() }),
            )),
        }
        assert_eq!(links.map(|link| team.link_row(link)), [None, None, None], "{way}");
        assert_eq!(team.gives(of_admin, "team/x"), Some(1), "{way}");
    }
}

#[test]
fn a_link_stays_while_its_maker_has_what_it_passes_on() {
    let mut team = Team::new();
    let (admin, bob) = (team.world.admin, team.bob);
    team.put("team/x", 1);
    team.by_ann(share("photos", bob, Actions::WRITE));
    team.grant("team/", bob, Actions::READ);
    let (reads, takes) = (team.link(bob, "team/x"), team.upload_link(bob, "team/"));
    for disabled in [true, false] {
        let c = v1::SetPrincipal { principal_id: bob.to_vec().into(), role: 0, disabled: Some(disabled) };
        team.world.ok(admin, Kind::SetPrincipal(c));
    }
    team.by_ann(share("photos", bob, Actions::NONE));
    assert_eq!((team.gives(reads, "team/x"), team.link_row(takes)), (Some(1), None));

    // It forbids only what comes from outside, and apply knows no visitor's address.
    let outside = v1::PolicyCondition {
        test: v1::PolicyTest::NotInNetwork.into(),
        fact: "aws:SourceIp".into(),
        values: vec!["10.0.0.0/8".into()],
        if_exists: false,
    };
    let statement = v1::PolicyStatement {
        denies: true,
        principals: vec![bob.to_vec().into()],
        actions: vec!["s3:getobject".into()],
        resources: vec!["photos/*".into()],
        conditions: vec![outside],
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
    team.by_ann(set(AccessSetting::Policy, |c| c.policy = Some(policy)));
    assert!(team.gives(reads, "team/x").is_none() && team.link_row(reads).is_some());
    team.grant("team/", bob, Actions::NONE);
    assert_eq!(team.link_row(reads), None);
}

#[test]
fn a_bucket_and_the_cluster_say_who_may_make_links() {
    let mut team = Team::new();
    let users = [team.bob, team.world.user("writer"), team.world.user("manager"), team.ann];
    team.put("a", 1);
    for (user, actions) in users.into_iter().zip([Actions::READ, Actions::WRITE, Actions::ALL]) {
        team.by_ann(share("photos", user, actions));
    }
    team.world.fails(team.ann, set_policy("", only(LinkMakers::Nobody)), ErrorCode::PermissionDenied);
    team.world.fails(users[1], set_policy("photos", only(LinkMakers::Nobody)), ErrorCode::PermissionDenied);
    for bucket in ["", "photos"] {
        for (refused, makers) in LinkMakers::ALL.into_iter().enumerate().rev() {
            team.world.ok(team.world.admin, set_policy(bucket, only(makers)));
            for (rank, user) in users.into_iter().enumerate() {
                let rights = query::rights_in(
                    &team.world.kv,
                    &team.world.viewer(user),
                    &team.world.bucket("photos"),
                    "",
                );
                assert_eq!(rights.unwrap().link, rank >= refused);
                let link = Kind::PutLink(team.new_link("a"));
                assert_eq!(
                    reason(&mut team, user, link),
                    if rank < refused { "links_not_allowed" } else { "" }
                );
            }
        }
    }
    team.world.ok(users[2], set_policy("photos", only(LinkMakers::Owner)));
    team.world.fails(users[2], set_policy("photos", only(LinkMakers::Managers)), ErrorCode::PermissionDenied);
}

#[test]
fn a_policy_demands_an_expiry_and_a_password() {
    let mut team = Team::new();
    let ann = team.ann;
    let before = team.link(ann, "");
    team.world
        .ok(team.world.admin, set_policy("", v1::LinkPolicy { max_lifetime_ms: 1000, ..Default::default() }));
    team.by_ann(set_policy(
        "photos",
        v1::LinkPolicy { max_lifetime_ms: 5000, needs_password: true, makers: 0 },
    ));
    for (lifetime_ms, password_bytes, expected) in [
        (0, 32, "link_needs_expiry"),
        (1001, 32, "link_needs_expiry"),
        (1000, 0, "link_needs_password"),
        (1000, 32, ""),
    ] {
        let link =
            v1::PutLink { lifetime_ms, password_hash: vec![1; password_bytes].into(), ..team.new_link("") };
        assert_eq!(reason(&mut team, ann, Kind::PutLink(link)), expected);
    }
    team.by_ann(set_lifetime(before, 9000));
    assert_eq!(reason(&mut team, ann, set_lifetime(before, 0)), "link_needs_expiry");
}

#[test]
fn its_maker_changes_label_and_expiry_of_a_link_until_it_has_expired() {
    let mut team = Team::new();
    let link = team.link(team.ann, "");
    team.world.fails(team.bob, set_lifetime(link, 5), ErrorCode::NotFound);
    team.by_ann(set_lifetime(link, 5));
    team.by_ann(set_lifetime(link, 100));
    let label = Some("for Eve".to_owned());
    team.by_ann(Kind::SetLink(v1::SetLink { link_id: link.to_vec().into(), label, lifetime_ms: None }));
    assert_eq!(team.link_row(link).unwrap().details.unwrap().label, "for Eve");
    team.world.tick(99);
    assert!(team.visitor(link).is_some());
    team.world.tick(1);
    assert!(team.visitor(link).is_none());
    team.world.fails(team.ann, set_lifetime(link, 0), ErrorCode::FailedPrecondition);
}

#[test]
fn no_new_expiry_lets_a_link_outlast_the_key_that_made_it() {
    let (mut team, key) = (Team::new(), fresh());
    let Kind::PutCredential(c) = put_key(team.ann, &key, None) else { unreachable!() };
    team.by_ann(Kind::PutCredential(v1::PutCredential { lifetime_ms: 100, ..c }));
    let link = Kind::PutLink(team.new_link(""));
    let link = CredentialId::from_slice(&team.world.by(team.ann, &key, link).unwrap().created_id).unwrap();
    team.by_ann(set_lifetime(link, 0));
    team.world.tick(100);
    assert!(team.visitor(link).is_none());
}
