//! `unchanged_since`, SetAssignees, and the preview of a change.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, Position, PrincipalId};

use super::share_testing::Team;
use crate::apply::{RELEASE_0_12, RELEASE_0_13, preview};
use crate::authz::Actions;
use crate::rows;
use crate::rows::setting_changes::SettingChanges;
use crate::rules::usage::Account;
use crate::testing::*;

fn by_admin(team: &Team, kind: Kind, unchanged_since: u64) -> v1::Command {
    let principal_id = team.world.admin.to_vec().into();
    v1::Command { principal_id, kind: Some(kind), unchanged_since, ..Default::default() }
}

/// The error is the reason.
fn save(team: &mut Team, kind: Kind, since: u64) -> Result<(), String> {
    let command = by_admin(team, kind, since);
    team.world.command(command).error.map_or(Ok(()), |error| Err(DfsError::from(error).reason()))
}

fn stale() -> Result<(), String> {
    Err("changed_meanwhile".to_owned())
}

fn ids(users: &[PrincipalId]) -> Vec<Bytes> {
    users.iter().map(|id| id.to_vec().into()).collect()
}

fn new_group(team: &mut Team) -> Bytes {
    let principal_id = fresh();
    let group = v1::PutGroup { principal_id: principal_id.clone(), name: "staff".into() };
    save(team, Kind::PutGroup(group), 0).unwrap();
    principal_id
}

fn members(group: &Bytes, added: &[PrincipalId], removed: &[PrincipalId]) -> Kind {
    let (added_ids, removed_ids) = (ids(added), ids(removed));
    Kind::SetAssignees(v1::SetAssignees {
        group_id: group.clone(),
        added_ids,
        removed_ids,
        ..Default::default()
    })
}

fn deny(resource: &str) -> Kind {
    let (actions, resources) = (vec!["s3:GetObject".into()], vec![resource.into()]);
    let statements = vec![v1::PolicyStatement { denies: true, actions, resources, ..Default::default() }];
    let content = Some(v1::IamDocument { json: "{}".into(), statements });
    Kind::PutIamPolicy(v1::PutIamPolicy { name: "no".into(), content, ..Default::default() })
}

fn attach(to: Bytes) -> Kind {
    Kind::AttachIamPolicy(v1::AttachIamPolicy { name: "no".into(), principal_id: to, attached: true })
}

/// For each setting two commands that give it different values.
fn pairs(team: &Team) -> Vec<[Kind; 2]> {
    let photos = || v1::SetBucket { name: "photos".into(), ..Default::default() };
    let lock = |days| {
        let object_lock = Some(v1::ObjectLock { mode: v1::LockMode::Governance.into(), days, years: 0 });
        Kind::SetBucket(v1::SetBucket { object_lock, versioning: v1::Versioning::On.into(), ..photos() })
    };
    let cors = |origins: &[&str]| {
        let rule = |origin: &&str| v1::CorsRule {
            origins: vec![(*origin).to_owned()],
            methods: vec!["GET".into()],
            ..Default::default()
        };
        Kind::SetCors(v1::SetCors { name: "photos".into(), rules: origins.iter().map(rule).collect() })
    };
    let role = |role: v1::Role| {
        let principal_id = team.bob.to_vec().into();
        Kind::SetPrincipal(v1::SetPrincipal { principal_id, role: role.into(), ..Default::default() })
    };
    vec![
        [5, 6].map(|files| set_quota(Account::Bucket(team.bucket_id()), None, Some(files))),
        [50, 60].map(|files| set_quota(Account::Owner(team.ann), None, Some(files))),
        [30, 1].map(lock),
        [cors(&["https://a.example"]), cors(&[])],
        [Actions::READ, Actions::NONE].map(|actions| share("photos", team.bob, actions)),
        [v1::Role::Admin, v1::Role::Readonly].map(role),
        ["other/a", "other/b"].map(deny),
    ]
}

#[test]
fn a_command_conflicts_with_a_later_change_of_its_own_setting_only() {
    let mut team = Team::at_level(RELEASE_0_13);
    let opened = team.world.position();
    team.put("a", 1);
    for [first, second] in pairs(&team) {
        assert_eq!(save(&mut team, first.clone(), opened), Ok(()), "{first:?}");
        let reopened = team.world.position();
        assert_eq!(save(&mut team, second.clone(), opened), stale(), "{second:?}");
        assert_eq!(save(&mut team, second, reopened), Ok(()));
        // Also if the change was a removal, which leaves no row.
        assert_eq!(save(&mut team, first.clone(), reopened), stale(), "{first:?}");
    }
}

/// Members of release 1.0.0-rc.2 neither know the field nor write the rows.
#[test]
fn below_level_13_nothing_is_stored_or_refused() {
    let mut team = Team::at_level(RELEASE_0_12);
    let opened = team.world.position();
    for kind in pairs(&team).into_iter().flatten() {
        assert_eq!(save(&mut team, kind, opened), Ok(()));
    }
    assert!(rows::first::<SettingChanges>(&team.world.kv, &()).unwrap().is_none());
}

#[test]
fn a_form_of_a_deleted_bucket_does_not_change_the_next_of_its_name() {
    let mut team = Team::at_level(RELEASE_0_13);
    let (opened, old) = (team.world.position(), team.bucket_id());
    team.by_ann(drop_bucket("photos"));
    assert!(rows::first::<SettingChanges>(&team.world.kv, &old).unwrap().is_none());
    team.by_ann(bucket("photos", 3, 1000));
    let sharing = share("photos", team.bob, Actions::READ);
    assert_eq!(save(&mut team, sharing, opened), stale());
}

#[test]
fn members_change_together_or_not_at_all() {
    let mut team = Team::at_level(RELEASE_0_13);
    let (group, ann, bob) = (new_group(&mut team), team.ann, team.bob);
    let opened = team.world.position();
    let with_unknown = members(&group, &[bob, PrincipalId([7; 16])], &[]);
    team.world.fails(team.world.admin, with_unknown, ErrorCode::PrincipalNotFound);
    assert!(team.world.row(bob).groups.is_empty());
    team.world.fails(bob, members(&group, &[], &[]), ErrorCode::PermissionDenied);
    assert_eq!(save(&mut team, members(&group, &[ann, bob], &[]), opened), Ok(()));
    assert_eq!([ann, bob].map(|user| team.world.row(user).groups.len()), [1, 1]);
    assert_eq!(save(&mut team, members(&group, &[], &[]), opened), stale());
}

#[test]
fn a_preview_names_the_users_whom_a_deny_no_longer_binds() {
    let mut team = Team::at_level(RELEASE_0_13);
    let (group, ann, bob) = (new_group(&mut team), team.ann, team.bob);
    // Ann has the policy twice, so it goes on binding her.
    for kind in [
        members(&group, &[ann, bob], &[]),
        deny("photos/hr/*"),
        attach(group.clone()),
        attach(ann.to_vec().into()),
    ] {
        save(&mut team, kind, 0).unwrap();
    }
    let freed = |kind: Kind| -> Vec<String> {
        let said =
            preview(&team.world.kv, Position(team.world.position()), by_admin(&team, kind, 0)).unwrap();
        said.ended_denies.into_iter().flat_map(|deny| deny.users).collect()
    };
    assert_eq!(freed(Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: group.clone() })), ["bob"]);
    assert_eq!(freed(members(&group, &[], &[ann, bob])), ["bob"]);
    assert_eq!(freed(deny("photos/other/*")), ["ann", "bob"]);
    assert!(freed(deny("photos/hr/*")).is_empty());
}
