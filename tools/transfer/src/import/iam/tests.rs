//! Exports in MinIO's form, and what the bucket `photos` gets from them.

use dfs_client::v1::PrincipalInfo;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::*;
use crate::import::remarks::Remarks;

const NOW_UNIX_MS: u64 = 1_800_000_000_000;

/// `files` has the export's files by the stem of their names. Others are empty.
fn export(files: &Value) -> Result<IamExport, tool_kit::CliError> {
    IamExport::from_files(&|name| {
        Some(Zeroizing::new(files[name.trim_end_matches(".json")].to_string().into_bytes()))
    })
}

fn plan(files: &Value, here: &Directory) -> (IamPlan, BucketGrants, Remarks) {
    plan_after(&[], files, here)
}

/// `stored` is the bucket's policy from an earlier run.
fn plan_after(stored: &[Value], files: &Value, here: &Directory) -> (IamPlan, BucketGrants, Remarks) {
    let (mut remarks, mut gaps) = (Remarks::default(), Gaps::default());
    let plan = IamPlan::new(
        &export(files).unwrap(),
        ("http://m", "root"),
        &["photos"],
        here,
        NOW_UNIX_MS,
        &mut remarks,
    );
    let grants = plan.grants("photos", "photos", &[], &EarlierWriters::read(stored), &mut gaps);
    gaps.report(&mut remarks);
    (plan, grants, remarks)
}

/// `EFFECT ACTION,ACTION RESOURCE`, and perhaps a condition as `TEST KEY VALUE`.
fn policy(statements: &[&str]) -> Value {
    let statement = |text: &&str| {
        let words: Vec<&str> = text.split(' ').collect();
        let actions: Vec<_> = words[1].split(',').map(|name| format!("s3:{name}")).collect();
        let mut statement =
            json!({"Effect": words[0], "Action": actions, "Resource": format!("arn:aws:s3:::{}", words[2])});
        if let [test, key, value] = words[3..] {
            statement["Condition"][test][key] = json!([value]);
        }
        statement
    };
    json!({"Statement": statements.iter().map(statement).collect::<Vec<_>>()})
}

fn ann_with(policy: Value) -> Value {
    json!({
        "policies": {"p": policy},
        "users": {"ann": {"secretKey": "12345678", "status": "enabled"}},
        "user_mappings": {"ann": {"policy": "p"}},
    })
}

fn service_account(parent: &str, own_policy: Value) -> Value {
    let kind = if own_policy.is_null() { "inherited-policy" } else { "embedded-policy" };
    json!({
        "parent": parent, "secretKey": "12345678", "status": "on", "claims": {"sa-policy": kind},
        "sessionPolicy": own_policy, "expiration": "1970-01-01T00:00:00Z",
    })
}

/// The statements about a user, in the form that `policy` reads, with conditions as JSON. Not those about a writer's ACL.
fn shown(grants: &BucketGrants, user: &str) -> Vec<String> {
    let joined = |texts: &Value, prefix: &str| {
        let texts =
            texts.as_array().unwrap().iter().map(|text| text.as_str().unwrap().trim_start_matches(prefix));
        texts.collect::<Vec<_>>().join(",")
    };
    let is_about = |one: &&Value| {
        joined(&one["Principal"]["AWS"], "arn:aws:iam:::user/").split(',').any(|name| name == user)
    };
    let show = |one: &Value| {
        let (actions, resources) = (joined(&one["Action"], "s3:"), joined(&one["Resource"], "arn:aws:s3:::"));
        let condition = one.get("Condition").map(|condition| format!(" {condition}")).unwrap_or_default();
        format!("{} {actions} {resources}{condition}", one["Effect"].as_str().unwrap())
    };
    grants.statements.iter().filter(is_about).map(show).filter(|text| !text.contains("Acl")).collect()
}

/// Ann has this policy, and manages nothing. `gaps` parts of it are named.
#[track_caller]
fn check(statements: &[&str], expected: &[&str], gaps: usize) {
    let (_, grants, remarks) = plan(&ann_with(policy(statements)), &Directory::default());
    assert_eq!(shown(&grants, "ann"), expected);
    assert_eq!((grants.managers.len(), remarks.left_out.len()), (0, gaps), "{:?}", remarks.left_out);
}

#[test]
fn canned_policies_give_what_they_give_at_minio() {
    let reads = ["Allow GetBucketLocation photos", "Allow GetObject,GetObjectVersion photos/*"];
    check(&["Allow GetBucketLocation,GetObject *"], &reads, 0);
    check(&["Allow PutObject *"], &["Allow PutObject photos/*"], 0);
    for (resource, creates) in [("*", true), ("photos/*", false)] {
        let (plan, grants, _) =
            plan(&ann_with(policy(&[&format!("Allow * {resource}")])), &Directory::default());
        assert_eq!(
            (grants.managers, plan.users[0].account.creates_buckets()),
            (vec!["ann".to_owned()], creates)
        );
    }
}

#[test]
fn resources_and_prefixes_are_kept() {
    check(
        &["Allow PutObject photos/*", "Deny Put?bject photos/a"],
        &["Allow PutObject photos/*", "Deny PutObject photos/a"],
        0,
    );
    check(&["Allow PutObject other/*", "Allow PutObject photos", "Allow GetObjectVersion photos/*"], &[], 0);
    check(
        &["Allow PutObject pho*/${aws:userid}/*"],
        &["Allow PutObject photos/${aws:username}/*,photos/*/${aws:username}/*"],
        0,
    );
    check(
        &["Allow ListBucket,GetObject photos/* StringLike s3:prefix a/*"],
        &[
            r#"Allow ListBucket,ListBucketVersions photos {"StringLike":{"s3:prefix":["a/*"]}}"#,
            "Deny GetBucketLocation,GetBucketObjectLockConfiguration,GetBucketVersioning,ListBucketMultipartUploads photos",
        ],
        0,
    );
}

#[test]
fn an_allow_that_cannot_be_expressed_is_dropped() {
    for statement in [
        "Allow PutObject photos/* DateLessThan aws:CurrentTime 2030-01-01",
        "Allow PutObject photos/202?/*",
        "Allow PutObject photos/${jwt:sub}/*",
        "Allow PutBucketPolicy photos",
    ] {
        let (_, grants, remarks) = plan(&ann_with(policy(&[statement])), &Directory::default());
        assert!(
            grants.statements.is_empty() && grants.managers.is_empty() && !remarks.left_out.is_empty(),
            "{statement}"
        );
    }
}

#[test]
fn what_a_wildcard_denies_in_passing_is_named() {
    let statements = ["Allow GetObject photos/*", "Deny *Retention photos/*"];
    check(&statements, &["Allow GetObject,GetObjectVersion photos/*", "Deny PutObjectRetention photos/*"], 1);
}

#[test]
fn a_deny_that_cannot_be_expressed_forbids_more() {
    for (deny, expected) in [
        ("Deny PutObject photos/* StringEquals aws:UserAgent curl", "Deny PutObject photos/*"),
        ("Deny PutObject photos/202?/*", "Deny PutObject photos/202*/*"),
        ("Deny Abort* photos/a", "Deny PutObject photos/a"),
        ("Deny AbortMultipartUpload photos/a", "Deny PutObject photos/a"),
    ] {
        check(&["Allow PutObject photos/*", deny], &["Allow PutObject photos/*", expected], 1);
    }
    let denied = super::actions::read(true, &["s3:*VersionTagging".to_owned()], &[]).set;
    assert!(denied.contains("GetObjectTagging") && denied.contains("PutObjectTagging"), "{denied:?}");
    for unknown in [
        json!({"Effect": "Deny", "Condition": 7}),
        json!({"Effect": "Deny", "Action": "s3:*", "NotResource": "photos/a"}),
    ] {
        let mut document = policy(&["Allow PutObject photos/*"]);
        document["Statement"].as_array_mut().unwrap().push(unknown);
        let shown = shown(&plan(&ann_with(document), &Directory::default()).1, "ann");
        assert!(
            shown.iter().any(|one| one.starts_with("Deny")
                && one.contains("PutObject,")
                && one.ends_with(" photos/*"))
        );
    }
}

#[test]
fn a_user_with_a_deny_neither_manages_nor_joins_a_group_that_does() {
    let mut files = ann_with(policy(&["Deny DeleteBucket photos"]));
    files["policies"]["all"] = policy(&["Allow * photos/*"]);
    files["users"]["bob"] = files["users"]["ann"].clone();
    files["groups"] = json!({"team": {"status": "enabled", "members": ["ann", "bob"]}});
    files["group_mappings"] = json!({"team": {"policy": "all"}});
    let (planned, grants, _) = plan(&files, &Directory::default());
    assert_eq!([grants.managers, grants.users], [["team"], ["ann"]]);
    assert_eq!(planned.users.iter().map(|user| user.groups.len()).collect::<Vec<_>>(), [0, 1]);
    files["groups"]["team"]["status"] = json!("disabled");
    files["user_mappings"]["bob"] = json!({"policy": "all"});
    let (_, grants, _) = plan(&files, &Directory::default());
    assert!(grants.managers.is_empty() && grants.users.is_empty());
}

#[test]
fn a_key_with_its_own_policy_gets_what_both_allow() {
    let mut files = ann_with(policy(&[
        "Allow PutObject,GetObject photos/${aws:username}/*",
        "Deny PutObject photos/ann/x",
    ]));
    files["svcaccts"] = json!({
        "wide": service_account("ann", policy(&["Allow PutObject,DeleteObject *"])),
        "crossing": service_account("ann", policy(&["Allow PutObject photos/*.jpg"])),
        "empty": service_account("ann", json!({"Statement": null})),
        "rooted": service_account("root", policy(&["Allow PutObject photos/r"])),
    });
    let (_, grants, remarks) = plan(&files, &Directory::default());
    assert_eq!(shown(&grants, "ann.wide"), ["Allow PutObject photos/ann/*", "Deny PutObject photos/ann/x"]);
    assert_eq!(shown(&grants, "root.rooted"), ["Allow PutObject photos/r"]);
    assert_eq!(grants.users, ["ann", "root.rooted", "ann.wide"]);
    assert!(remarks.left_out.iter().any(|remark| remark.what == "policy of the key crossing"));
}

#[test]
fn keys_that_do_not_work_at_the_source_are_not_imported() {
    let mut files = ann_with(policy(&[]));
    for (name, field, value) in [
        ("off", "status", "off"),
        ("expired", "expiration", "2020-01-01T00:00:00Z"),
        ("garbled", "expiration", "soon"),
        ("orphan", "parent", "uid=ann,dc=example"),
        ("later", "expiration", "2100-01-01T00:00:00Z"),
    ] {
        files["svcaccts"][name] = service_account("ann", Value::Null);
        files["svcaccts"][name][field] = json!(value);
    }
    let (plan, _, remarks) = plan(&files, &Directory::default());
    let keys = plan.users.iter().flat_map(|user| &user.account.keys);
    let keys: Vec<_> = keys.map(|key| (key.access_key.as_str(), key.expires_unix_ms)).collect();
    assert_eq!(keys, [("ann", None), ("later", Some(4_102_444_800_000))]);
    assert_eq!((remarks.notes.len(), remarks.left_out.len()), (2, 2));
}

#[test]
fn only_an_imported_key_shows_that_a_user_or_group_is_the_same() {
    let mut files = ann_with(policy(&["Allow * photos/*"]));
    files["groups"] = json!({"team": {"status": "enabled", "members": ["ann"]}});
    let names = |label: Option<&str>| {
        let ann = PrincipalInfo { name: "ann".into(), groups: vec!["team".into()], ..Default::default() };
        let team = PrincipalInfo { name: "team".into(), group: true, ..Default::default() };
        let key =
            label.map(|label| ("ann".to_owned(), KeyHolder { user: "ann".into(), label: label.into() }));
        let (plan, grants, _) =
            plan(&files, &Directory { principals: vec![ann, team], keys: key.into_iter().collect() });
        grants.managers.into_iter().chain(plan.groups.into_iter().map(|group| group.name)).collect::<Vec<_>>()
    };
    assert_eq!(names(None), ["ann-2", "team-2"]);
    assert_eq!(names(Some("ann at http://m")), ["ann", "team"]);
    assert!(names(Some("ann at http://other")).is_empty());
}

#[test]
fn users_share_statements_until_the_policy_is_full() {
    let mut files = ann_with(policy(&["Allow PutObject photos/${aws:username}/*"]));
    for number in 0..600 {
        files["users"][format!("user{number}")] = files["users"]["ann"].clone();
        files["user_mappings"][format!("user{number}")] = json!({"policy": "p"});
    }
    let (_, grants, remarks) = plan(&files, &Directory::default());
    assert_eq!((grants.statements.len(), grants.users.len(), remarks.left_out.len()), (2, 253, 1));
}

#[test]
fn a_bucket_policy_of_minio_concerns_only_anonymous_callers() {
    let mut document = policy(&["Allow PutObject photos/in/*", "Allow PutObject photos/*"]);
    document["Statement"][0]["Principal"] = json!({"AWS": ["*"]});
    document["Statement"][1]["Principal"] = json!({"AWS": ["arn:aws:iam:::user/ann"]});
    let mut wide = policy(&["Allow List* photos/*"]);
    wide["Statement"][0]["Principal"] = json!("*");
    assert!(anonymous_statements(&wide, "photos", "new", &mut Remarks::default()).is_empty());
    let statements = anonymous_statements(&document, "photos", "new", &mut Remarks::default());
    let grants = BucketGrants { statements, ..Default::default() };
    assert_eq!(shown(&grants, "*"), [r#"Allow PutObject new/in/* {"Null":{"aws:username":["true"]}}"#]);
}

/// An archive whose one file is deflated, with the fields that the reader looks at.
fn archive_of(name: &str, content: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::DeflateEncoder::new(vec![0; 30], flate2::Compression::fast());
    std::io::Write::write_all(&mut encoder, content).unwrap();
    let mut archive = encoder.finish().unwrap();
    let mut checksum = flate2::Crc::new();
    checksum.update(content);
    let (directory, mut entry, mut end) = (archive.len(), [0; 46], [0; 22]);
    let sizes = [(20, directory - 30), (24, content.len()), (28, name.len())];
    for (at, value) in [(10, 8), (16, checksum.sum() as usize)].into_iter().chain(sizes) {
        entry[at..at + 4].copy_from_slice(&value.to_le_bytes()[..4]);
    }
    end[..4].copy_from_slice(b"PK\x05\x06");
    end[10] = 1;
    end[16..20].copy_from_slice(&directory.to_le_bytes()[..4]);
    archive.extend([&entry[..], name.as_bytes(), &end[..]].concat());
    archive
}

#[test]
fn a_small_archive_cannot_take_much_memory() {
    let message = |archive: &[u8]| IamExport::read(archive).err().unwrap().message;
    assert!(message(&archive_of("policies.json", b"{}")).contains("users.json is missing"));
    let objects = format!(r#"{{"a": [{}0]}}"#, r#"{"":0},"#.repeat(200_000));
    for content in [objects.into_bytes(), vec![b' '; IamExport::MAX_BYTES + 2]] {
        let found = message(&archive_of("policies.json", &content));
        assert!(found.starts_with("policies.json of the file in --iam is too large"), "{found}");
    }
    assert!(message(&vec![0; IamExport::MAX_BYTES + 1]).starts_with("the file in --iam is too large"));
}

#[test]
fn an_error_does_not_quote_the_file() {
    let error = export(&json!({"users": {"ann": "the-secret"}})).err().unwrap();
    assert!(error.message.contains("users.json") && !error.to_string().contains("the-secret"), "{error}");
    for archive in [&b""[..], b"PK\x05\x06", &[b"PK\x05\x06".as_slice(), &[0xff; 18]].concat()] {
        assert!(IamExport::read(archive).is_err());
    }
}

#[test]
fn a_writer_does_not_read_its_uploads_through_their_acl() {
    let check = |read: &str| {
        let statements = policy(&["Allow PutObject photos/in/*", &format!("Allow GetObject photos/{read}")]);
        let (_, grants, _) = plan(&ann_with(statements), &Directory::default());
        let denied = &grants.statements.last().unwrap()["Action"];
        (denied.as_array().unwrap().contains(&json!("s3:GetObject")), grants.turns_acls_off)
    };
    assert_eq!(["out/*", "*", "in/a/*"].map(check), [(true, false), (false, false), (false, true)]);
}

#[test]
fn a_former_writer_does_not_read_its_uploads_through_their_acl() {
    let holder = KeyHolder { user: "ann".into(), label: "ann at http://m".into() };
    let here = Directory {
        principals: vec![PrincipalInfo { name: "ann".into(), ..Default::default() }],
        keys: [("ann".to_owned(), holder)].into(),
    };
    let first = plan(&ann_with(policy(&["Allow PutObject,GetObject photos/in/*"])), &here).1.statements;
    let check = |files: Value, here: &Directory| {
        let grants = plan_after(&first, &files, here).1;
        assert_eq!(plan_after(&grants.statements, &files, here).1.statements, grants.statements);
        let has = |texts: &Value, text: &str| texts.as_array().unwrap().contains(&json!(text));
        let is_denied = grants.statements.iter().any(|one| {
            one["Effect"] == "Deny"
                && has(&one["Action"], "s3:GetObject")
                && has(&one["Resource"], "arn:aws:s3:::photos/in/*")
        });
        (is_denied, grants.turns_acls_off, grants.users.len())
    };
    let now = |statements: &[&str]| check(ann_with(policy(statements)), &here);
    assert_eq!(now(&[]), (true, false, 0));
    assert_eq!(now(&["Allow PutObject photos/other/*"]), (true, false, 1));
    assert_eq!(now(&["Allow GetObject photos/*"]), (false, false, 1));
    assert_eq!(now(&["Allow GetObject photos/in/a/*"]), (false, true, 1));
    let removed = json!({"users": {}, "policies": {}});
    let without_keys = Directory { principals: here.principals.clone(), ..Directory::default() };
    assert_eq!(check(removed.clone(), &without_keys), (true, false, 0));
    assert_eq!(
        check(removed, &Directory::default()),
        (false, false, 0),
        "a policy cannot name a removed user"
    );
}

#[test]
fn a_group_gets_no_share_by_the_name_of_a_member() {
    let mut files = ann_with(policy(&["Allow * ${aws:username}*"]));
    files["groups"] = json!({"homes": {"status": "enabled", "members": ["ann"]}});
    files["group_mappings"] = json!({"homes": {"policy": "p"}});
    assert!(plan(&files, &Directory::default()).1.managers.is_empty());
}

#[test]
fn a_key_that_has_ended_at_the_source_is_named() {
    let holder = KeyHolder { user: "bob".into(), label: "bob at http://m".into() };
    let here = Directory { keys: [("bob".to_owned(), holder)].into(), ..Directory::default() };
    let (_, _, remarks) = plan(&ann_with(policy(&[])), &here);
    assert_eq!(remarks.left_out.iter().map(|remark| remark.what.as_str()).collect::<Vec<_>>(), ["key bob"]);
}
