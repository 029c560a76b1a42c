//! Who `NewReaders` names, and what it keeps from its caller.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::AccessSetting;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_ARRIVALS, MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{CredentialId, ErrorCode, PrincipalId, Tags};

use super::access_list_tests::{by_s3, set};
use super::share_testing::Team;
use crate::authz::policies::TAG_FACT;
use crate::authz::{ALL_USERS, Actions, EVERYONE, OpenTags};
use crate::kv::WriteSet;
use crate::query::{self, Reader, ReadersCursor, ReadersPage};
use crate::rows::links::Links;
use crate::rows::{self, Row as _};
use crate::rules::features::RELEASE_0_12;
use crate::testing::*;

/// Only the key of the bucket photos opens them, and they say that the file is final.
struct FinalTags;

impl OpenTags for FinalTags {
    fn open_tags(&self, bucket: &v1::BucketRow, _: &v1::VersionRow) -> Option<Tags> {
        (bucket.name == "photos").then(|| Tags::from([("state".to_owned(), "final".to_owned())]))
    }
}

fn path(key: &str) -> String {
    if key.starts_with('/') { key.to_owned() } else { format!("/photos/{key}") }
}

fn copying(from: &str, to: &str) -> v1::Arrival {
    v1::Arrival { from: path(from), to: path(to), ..Default::default() }
}

fn moving(from: &str, to: &str) -> v1::Arrival {
    v1::Arrival { renames: true, ..copying(from, to) }
}

fn restoring(key: &str, version: u64) -> v1::Arrival {
    v1::Arrival { from_version: Some(version), ..copying(key, key) }
}

fn pages(team: &Team, who: PrincipalId, arrivals: &[v1::Arrival]) -> Result<Vec<ReadersPage>, ErrorCode> {
    let (viewer, mut pages, mut next) = (team.world.viewer(who), Vec::new(), Some(ReadersCursor::default()));
    while let Some(cursor) = next {
        let page = query::new_readers(&team.world.kv, &viewer, Arc::new(FinalTags), arrivals, &cursor);
        let page = page.map_err(|error| error.code)?;
        next = page.next.clone();
        pages.push(page);
    }
    Ok(pages)
}

/// Those who are named, and the number of the others.
fn told(team: &Team, who: PrincipalId, arrival: v1::Arrival) -> (Vec<Reader>, u32) {
    let pages = pages(team, who, &[arrival]).unwrap();
    let named = pages.iter().flat_map(|page| &page.named).map(|share| share.reader).collect();
    (named, pages.iter().map(|page| page.more).sum())
}

fn gains(team: &Team, arrival: v1::Arrival) -> Vec<Reader> {
    let (named, more) = told(team, team.ann, arrival);
    assert_eq!(more, 0, "the owner may list all");
    named
}

fn allowing(who: PrincipalId, resource: &str) -> v1::PolicyStatement {
    v1::PolicyStatement {
        principals: vec![who.to_vec().into()],
        actions: vec!["s3:getobject".into()],
        resources: vec![resource.into()],
        ..Default::default()
    }
}

fn set_policy(team: &mut Team, bucket: &str, statements: Vec<v1::PolicyStatement>) {
    let policy = Some(v1::BucketPolicy { document: "{}".into(), statements });
    team.by_ann(set(AccessSetting::Policy, |c| (c.name, c.policy) = (bucket.into(), policy)));
}

#[test]
fn a_move_names_those_who_read_only_under_the_new_name() {
    let mut team = Team::new();
    let (ann, bob, carl) = (team.ann, team.bob, team.world.user("carl"));
    for key in ["private/a", "private/deep/b", "shared/x", "shared/y"] {
        team.put(key, 1);
    }
    team.grant("shared/", bob, Actions::READ);
    team.by_ann(share("photos", carl, Actions::READ));
    let (folder, file) = (team.link(ann, "shared/"), team.link(ann, "shared/x"));
    team.upload_link(ann, "shared/");
    assert_eq!(gains(&team, moving("private/a", "shared/a")), [Reader::Subject(bob), Reader::Link(folder)]);
    assert_eq!(gains(&team, moving("private/", "shared/p/")), [Reader::Subject(bob), Reader::Link(folder)]);
    assert_eq!(gains(&team, moving("shared/y", "shared/x")), [Reader::Link(file)], "a link outlives a put");
    assert_eq!(gains(&team, moving("shared/y", "shared/xx")), []);
    assert_eq!(gains(&team, moving("shared/x", "private/x")), []);

    team.grant("new/deep/", ALL_USERS, Actions::READ);
    team.grant("new/other/", bob, Actions::READ);
    assert_eq!(gains(&team, moving("private/", "new/")), [Reader::Subject(ALL_USERS)]);
}

/// A restore put old files into a reused name that was shared with somebody else, and so did Undo of a Replace.
#[test]
fn a_share_gains_the_versions_that_were_replaced_before_it_began() {
    let mut team = Team::new();
    let (ann, bob, carl, dora) = (team.ann, team.bob, team.world.user("carl"), team.world.user("dora"));
    let (replaced, deleted) = (team.put("p/x", 1).version, team.put("p/y", 2).version);
    team.grant("p/", bob, Actions::READ);
    team.link(ann, "p/");
    team.link(ann, "p/x");
    team.put("p/x", 3);
    let marker = team.delete("p/y").version;
    assert_eq!(gains(&team, restoring("p/x", replaced)), []);
    assert_eq!(gains(&team, restoring("p/y", marker)), []);

    team.grant("p/", carl, Actions::EDIT);
    let link = team.link(ann, "p/");
    for arrival in [restoring("p/x", replaced), restoring("p/y", deleted), restoring("p/y", marker)] {
        assert_eq!(gains(&team, arrival), [Reader::Subject(carl), Reader::Link(link)]);
    }
    team.by_ann(share("photos", carl, Actions::EDIT));
    team.by_ann(share("photos", dora, Actions::READ));
    assert_eq!(gains(&team, restoring("p/x", replaced)), [Reader::Subject(dora), Reader::Link(link)]);
}

#[test]
fn a_share_gains_the_versions_that_a_rename_has_brought_into_its_folder() {
    let mut team = Team::new();
    team.put("p/other", 1);
    team.grant("p/", team.bob, Actions::READ);
    let first = team.put("x", 2).version;
    team.put("x", 3);
    team.rename("x", "p/x", false);
    assert_eq!(gains(&team, restoring("p/x", first)), [Reader::Subject(team.bob)]);
}

#[test]
fn a_policy_gives_by_name_by_tag_and_by_what_it_stops_forbidding() {
    let mut team = Team::new();
    let (bob, carl, dora) = (team.bob, team.world.user("carl"), team.world.user("dora"));
    let Kind::PutInline(plain) = put_inline(&team.photos, "tagged", b"x") else { unreachable!() };
    team.by_ann(Kind::PutInline(v1::PutInline { sealed_tags: vec![1; 64].into(), ..plain }));
    team.put("closed/a.pdf", 1);
    team.by_ann(share("photos", carl, Actions::READ));
    let statements = vec![
        allowing(EVERYONE, "photos/open/*.pdf"),
        allowing(bob, "photos/inbox/*"),
        allowing(ALL_USERS, "photos/home/${aws:username}/*"),
        v1::PolicyStatement { denies: true, ..allowing(carl, "photos/closed/*") },
    ];
    set_policy(&mut team, "photos", statements);
    assert_eq!(gains(&team, moving("closed/", "other/")), [Reader::Subject(carl)]);
    assert_eq!(gains(&team, moving("closed/", "open/"))[0], Reader::Public);
    assert_eq!(gains(&team, moving("tagged", "open/tagged")), []);
    assert_eq!(gains(&team, moving("tagged", "inbox/tagged")), [Reader::Subject(bob)]);
    assert_eq!(gains(&team, moving("tagged", "home/dora/tagged")), [Reader::Subject(dora)]);

    team.by_ann(bucket("site", 3, 0));
    let is_final = v1::PolicyCondition {
        fact: format!("{TAG_FACT}state"),
        test: v1::PolicyTest::Equals.into(),
        values: vec!["final".into()],
        ..Default::default()
    };
    let by_tag = v1::PolicyStatement { conditions: vec![is_final], ..allowing(EVERYONE, "site/*") };
    set_policy(&mut team, "site", vec![by_tag]);
    assert_eq!(gains(&team, copying("tagged", "/site/a")), [Reader::Public]);
    assert_eq!(gains(&team, copying("closed/a.pdf", "/site/a")), []);
}

#[test]
fn a_user_whom_only_a_denial_names_gains_by_a_move_out_of_it() {
    let mut team = Team::new();
    let bob = team.bob;
    team.put("closed/a", 1);
    team.by_ann(share("photos", ALL_USERS, Actions::READ));
    let denial = v1::PolicyStatement { denies: true, ..allowing(bob, "photos/closed/*") };
    set_policy(&mut team, "photos", vec![denial]);
    for arrival in [moving("closed/a", "other/a"), moving("closed/", "other/")] {
        assert_eq!(gains(&team, arrival), [Reader::Subject(bob)]);
    }
    assert_eq!(gains(&team, moving("closed/a", "closed/b")), []);
}

#[test]
fn a_file_that_is_public_only_in_the_callers_network_has_readers_to_gain() {
    let mut team = Team::new();
    let ann = team.ann;
    for key in ["a", "shared/x"] {
        team.put(key, 1);
    }
    let link = team.link(ann, "shared/");
    let in_office = v1::PolicyCondition {
        fact: "aws:SourceIp".into(),
        test: v1::PolicyTest::InNetwork.into(),
        values: vec!["10.0.0.0/8".into()],
        ..Default::default()
    };
    let intranet = v1::PolicyStatement { conditions: vec![in_office], ..allowing(EVERYONE, "photos/*") };
    set_policy(&mut team, "photos", vec![intranet, allowing(EVERYONE, "photos/open/*")]);
    let facts = v1::RequestFacts { address: vec![10, 0, 0, 1].into(), ..Default::default() };
    let caller = team.world.viewer(ann).with_facts(facts);
    let gains = |to| {
        let (arrivals, start) = ([moving("a", to)], ReadersCursor::default());
        let page = query::new_readers(&team.world.kv, &caller, Arc::new(FinalTags), &arrivals, &start);
        page.unwrap().named.iter().map(|share| share.reader).collect::<Vec<_>>()
    };
    assert_eq!(
        ["open/a", "shared/a", "b"].map(gains),
        [vec![Reader::Public], vec![Reader::Link(link)], vec![]]
    );
}

#[test]
fn ipfs_gains_what_the_bucket_would_publish() {
    let mut team = Team::new();
    let drafts = team.by_ann(bucket("drafts", 3, 0)).created_id;
    team.by_ann(put_inline(&drafts, "a", b"x"));
    team.put("a", 1);
    let publish = Some(v1::DagProfile::UnixfsV02015.into());
    team.by_ann(Kind::SetBucket(v1::SetBucket { name: "photos".into(), publish, ..Default::default() }));
    assert_eq!(gains(&team, copying("a", "b")), [Reader::Ipfs]);
    team.world.ok(team.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    assert_eq!(gains(&team, copying("a", "b")), []);
    assert_eq!(gains(&team, copying("/drafts/", "")), [Reader::Ipfs]);
}

#[test]
fn a_caller_gets_a_number_for_hidden_shares_and_nothing_for_what_it_cannot_do() {
    let mut team = Team::new();
    let (ann, bob, carl) = (team.ann, team.bob, team.world.user("carl"));
    for key in ["mine/a", "team/x", "team/sub/x", "secret/x"] {
        team.put(key, 1);
    }
    assert_eq!(pages(&team, bob, &[moving("mine/a", "team/a")]).unwrap_err(), ErrorCode::BucketNotFound);
    for folder in ["mine/", "team/"] {
        team.grant(folder, bob, Actions::WRITE);
    }
    team.grant("team/", carl, Actions::READ);
    team.grant("secret/", carl, Actions::READ);
    let whole = v1::PutLink { key: String::new(), ..team.new_link("any/") };
    team.by_ann(Kind::PutLink(whole));
    let below = team.link(ann, "team/sub/");
    assert_eq!(told(&team, bob, moving("mine/a", "team/sub/a")), (vec![Reader::Link(below)], 1));
    for arrival in [
        moving("mine/a", "secret/a"),
        moving("mine/", "secret/"),
        copying("secret/x", "team/sub/a"),
        copying("secret/", "team/sub/"),
        moving("mine/none", "team/a"),
    ] {
        assert_eq!(told(&team, bob, arrival), (vec![], 0));
    }

    let own = team.world.ok(bob, bucket("own", 3, 0)).created_id;
    team.world.ok(bob, put_inline(&own, "a", b"x"));
    assert_eq!(told(&team, bob, copying("/own/a", "mine/b")), (vec![Reader::Subject(ann)], 1));
}

#[test]
fn a_large_folder_is_read_in_pages_and_only_if_somebody_could_gain() {
    let mut team = Team::new();
    let (bob, carl) = (team.bob, team.world.user("carl"));
    let put = |number| by_s3(team.ann, &[], put_inline(&team.photos, &format!("big/{number:04}"), b"x"));
    for puts in (0..MAX_LIST_ENTRIES).map(put).collect::<Vec<_>>().chunks(100) {
        team.world.entry(puts.to_vec());
    }
    team.put("big/z/last", 1);
    team.by_ann(share("photos", carl, Actions::READ));
    assert_eq!(pages(&team, team.ann, &[moving("big/", "new/")]).unwrap().len(), 1);
    team.grant("new/z/", bob, Actions::READ);
    assert_eq!(pages(&team, team.ann, &[moving("big/", "new/")]).unwrap().len(), 2);
    assert_eq!(gains(&team, moving("big/", "new/")), [Reader::Subject(bob)]);
    assert_eq!(
        pages(&team, carl, &[copying("big/", "new/")]).unwrap().len(),
        1,
        "a cursor tells of the grant"
    );
}

#[test]
fn a_link_of_release_0_10_is_found_behind_many_others() {
    let mut team = Team::released();
    team.put("a", 1);
    let link = team.link(team.ann, "p/");
    let other = v1::LinkRow { bucket_id: fresh(), ..team.link_row(link).unwrap() };
    let mut writes = WriteSet::default();
    for number in 0..u128::from(MAX_LIST_ROWS_EXAMINED) {
        writes.put(
            Links::SPACE,
            rows::key_bytes::<Links>(&CredentialId(number.to_be_bytes())),
            rows::encode(&other),
        );
    }
    team.world.kv.apply(writes);
    assert_eq!(pages(&team, team.ann, &[moving("a", "p/a")]).unwrap().len(), 2);
    assert_eq!(gains(&team, moving("a", "p/a")), [Reader::Link(link)]);
}

#[test]
fn a_malformed_request_is_refused() {
    let team = Team::new();
    for (arrivals, code) in [
        (vec![], ErrorCode::InvalidArgument),
        (vec![moving("a", "b"); MAX_ARRIVALS + 1], ErrorCode::LimitExceeded),
        (vec![moving("a/", "b")], ErrorCode::InvalidArgument),
        (vec![moving("/other/a", "b")], ErrorCode::InvalidArgument),
        (vec![copying("a", "b"), copying("a", "/other/b")], ErrorCode::InvalidArgument),
    ] {
        assert_eq!(pages(&team, team.ann, &arrivals).unwrap_err(), code);
    }
}
