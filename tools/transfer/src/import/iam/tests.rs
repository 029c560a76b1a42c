//! Exports in MinIO's form, and the plans that they give.

use dfs_client::v1::{IamPolicyInfo, ImportOrigin, ImportedKind, PrincipalInfo, S3KeyInfo};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::policies::ALLOWS_NOTHING;
use super::*;
use crate::import::remarks::{Remark, Remarks};

/// In January 2027.
const NOW_UNIX_MS: u64 = 1_800_000_000_000;

/// `files` has the export's files by the stem of their names. Others are empty.
fn export(files: &Value) -> Result<IamExport, tool_kit::CliError> {
    IamExport::from_files(&|name| {
        Some(Zeroizing::new(files[name.trim_end_matches(".json")].to_string().into_bytes()))
    })
}

fn source() -> Origin {
    Origin { endpoint: "http://m".into(), signing_key: "root".into(), buckets: Default::default() }
}

fn plan(files: &Value, here: &Directory) -> (IamPlan, Remarks) {
    let mut remarks = Remarks::default();
    (IamPlan::new(&export(files).unwrap(), &source(), here, NOW_UNIX_MS, &mut remarks), remarks)
}

/// The cluster after a first run.
fn imported(files: &Value) -> Directory {
    let (plan, mut here) = (plan(files, &Directory::default()).0, Directory::default());
    let mut origins: Vec<ImportOrigin> = Vec::new();
    for user in &plan.users {
        let (name, groups, policies) =
            (user.name.clone(), user.rights.groups.clone(), user.rights.policies.clone());
        here.principals.push(PrincipalInfo { name, groups, policies, managed: true, ..Default::default() });
        origins.extend(user.rights.entry.origin.clone());
        for one in &user.keys {
            let (access_key, info) = key(&one.pair.access_key, &user.name, &user.label);
            here.used_keys.insert(access_key.clone());
            here.keys.insert(access_key, S3KeyInfo { document: one.pair.document.clone(), ..info });
            origins.extend(one.entry(0, NOW_UNIX_MS).origin);
        }
    }
    for group in &plan.groups {
        let (name, policies) = (group.name.clone(), group.rights.policies.clone());
        here.principals.push(PrincipalInfo { name, policies, group: true, ..Default::default() });
        origins.extend(group.rights.entry.origin.clone());
    }
    for policy in &plan.policies {
        let (name, document) = (policy.name.clone(), policy.document());
        here.policies.push(IamPolicyInfo { name, document, ..Default::default() });
        origins.push(policy.origin.clone());
    }
    for origin in origins {
        here.imported
            .insert((origin.kind(), origin.source_name.clone()), Imported { origin, ..Default::default() });
    }
    here
}

fn recorded<'h>(here: &'h mut Directory, kind: ImportedKind, name: &str) -> &'h mut Imported {
    here.imported.get_mut(&(kind, name.to_owned())).unwrap()
}

fn key(access_key: &str, user: &str, label: &str) -> (String, S3KeyInfo) {
    (access_key.to_owned(), S3KeyInfo { user: user.into(), label: label.into(), ..Default::default() })
}

fn subjects(remarks: &std::collections::BTreeSet<Remark>) -> Vec<&str> {
    remarks.iter().map(|remark| remark.what.as_str()).collect()
}

fn left_out(remarks: &Remarks) -> Vec<&str> {
    subjects(&remarks.left_out)
}

/// The name, and `GROUPS/POLICIES` if the run sets them.
fn changes(user: &PlannedUser) -> String {
    let entry = &user.rights.entry;
    let lists = entry.groups.iter().chain(&entry.policies).map(|list| list.names.join(","));
    format!("{} {}", user.name, lists.collect::<Vec<_>>().join("/")).trim_end().to_owned()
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

/// Ann has `p` and is in `team`, which has `q`.
fn with_team() -> Value {
    let mut files = ann_with(policy(&["Allow PutObject photos/*"]));
    files["policies"]["q"] = policy(&["Allow GetObject photos/*"]);
    files["policies"]["no"] = policy(&["Deny PutObject photos/a"]);
    files["groups"] = json!({"team": {"status": "enabled", "members": ["ann"]}});
    files["group_mappings"] = json!({"team": {"policy": "q"}});
    files
}

/// MinIO needs the same one of two actions from a key and its user. The import gave such a key the list without a word.
#[test]
fn service_accounts_are_keys_of_their_parent() {
    let mut files = ann_with(policy(&["Allow * photos/*"]));
    files["svcaccts"] = json!({
        "narrow": service_account("ann", policy(&["Allow PutObject *"])),
        "plain": service_account("ann", Value::Null),
        "empty": service_account("ann", json!({"Statement": null})),
        "rooted": service_account("root", Value::Null),
    });
    let (plan, remarks) = plan(&files, &Directory::default());
    assert_eq!(plan.users.iter().map(changes).collect::<Vec<_>>(), ["ann /p", "root /minio-root"]);
    let keys: Vec<_> = plan.users[0].keys.iter().map(|key| &key.pair).collect();
    let [own, empty, narrow, plain] = keys[..] else { panic!("ann has four keys") };
    assert!(own.document.is_empty() && plain.document.is_empty() && narrow.document.contains("s3:PutObject"));
    assert_eq!(
        (empty.document.as_str(), left_out(&remarks)),
        (ALLOWS_NOTHING, vec!["policy of the key empty"])
    );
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
    let (plan, remarks) = plan(&files, &Directory::default());
    let keys = plan.users.iter().flat_map(|user| &user.keys).map(|key| &key.pair);
    let keys: Vec<_> = keys.map(|key| (key.access_key.as_str(), key.expires_unix_ms)).collect();
    assert_eq!(keys, [("ann", None), ("later", Some(4_102_444_800_000))]);
    assert_eq!((remarks.notes.len(), remarks.left_out.len()), (2, 2));
}

#[test]
fn a_key_that_has_ended_at_the_source_loses_its_rights_or_is_named() {
    let mut files = ann_with(policy(&[]));
    files["svcaccts"] =
        json!({"off": service_account("ann", Value::Null), "gone": service_account("ann", Value::Null)});
    let here = imported(&files);
    files["svcaccts"] = json!({"off": service_account("ann", Value::Null)});
    files["svcaccts"]["off"]["status"] = json!("off");
    let (plan, remarks) = plan(&files, &here);
    let off = plan.users[0].keys[1].entry(0, NOW_UNIX_MS);
    assert_eq!((off.document.as_deref(), left_out(&remarks)), (Some(ALLOWS_NOTHING), vec!["key gone"]));
}

#[test]
fn an_equal_name_is_not_the_same_user_group_or_policy() {
    let names = |here: &Directory| {
        let plan = plan(&with_team(), here).0;
        let (users, groups) =
            (plan.users.iter().map(|one| &one.name), plan.groups.iter().map(|one| &one.name));
        users
            .chain(groups)
            .chain(plan.policies.iter().map(|one| &one.name))
            .cloned()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut here = imported(&with_team());
    assert_eq!(names(&here), "ann team no p q");
    here.imported.clear();
    here.keys.get_mut("ann").unwrap().label = "ann at http://other".into();
    assert_eq!(names(&here), "no-2 p-2 q-2", "no second user takes the place of one from another address");
    here.keys.clear();
    here.used_keys.clear();
    assert_eq!(names(&here), "ann-2 team-2 no-2 p-2 q-2");
}

/// The changes of the first user, what is left out, and what can widen rights.
fn later_run(files: &Value, here: &Directory) -> [String; 3] {
    let (plan, remarks) = plan(files, here);
    [changes(&plan.users[0]), left_out(&remarks).join(","), subjects(&remarks.wider_rights).join(",")]
}

#[test]
fn rights_follow_the_source_unless_they_were_changed_here() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    assert_eq!(later_run(&files, &here), ["ann", "", ""]);
    here.principals[0].policies.push("own".to_owned());
    files["user_mappings"]["ann"]["policy"] = json!("q");
    files["groups"]["team"]["members"] = json!([]);
    assert_eq!(later_run(&files, &here), ["ann /own,q", "", ""]);

    let edits: [fn(&mut PrincipalInfo); 3] =
        [|ann| ann.policies.clear(), |ann| ann.groups.clear(), |ann| ann.policies.push("no".to_owned())];
    for edit in edits {
        let mut here = imported(&with_team());
        edit(&mut here.principals[0]);
        assert_eq!(later_run(&with_team(), &here), ["ann", "", ""]);
        assert_eq!(later_run(&files, &here), ["ann", "user ann", ""]);
    }
}

#[test]
fn a_member_of_a_disabled_group_is_disabled() {
    let (mut files, here) = (with_team(), imported(&with_team()));
    files["groups"]["team"]["status"] = json!("disabled");
    let user = plan(&files, &here).0.users.remove(0);
    assert_eq!((user.rights.entry.disable, changes(&user).as_str()), (true, "ann /"));
}

#[test]
fn what_was_removed_here_does_not_come_back() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    recorded(&mut here, ImportedKind::Group, "team").is_removed = true;
    recorded(&mut here, ImportedKind::Policy, "p").is_removed = true;
    here.principals.truncate(1);
    here.principals[0].groups.clear();
    here.principals[0].policies.clear();
    files["user_mappings"]["ann"]["policy"] = json!("no,p");
    assert_eq!(later_run(&files, &here), ["ann /no", "", ""]);
    let later = plan(&files, &here).0;
    assert!(later.groups.is_empty() && later.policies.iter().all(|policy| policy.source != "p"));
    recorded(&mut here, ImportedKind::User, "ann").is_removed = true;
    assert!(plan(&files, &here).0.users.is_empty());
}

#[test]
fn a_deny_that_cannot_arrive_needs_consent() {
    let mut files = with_team();
    files["user_mappings"]["ann"]["policy"] = json!("no,p");
    let mut here = imported(&with_team());
    here.principals[0].policies.clear();
    assert_eq!(later_run(&files, &here), ["ann", "user ann", "user ann"]);
    let mut here = imported(&with_team());
    recorded(&mut here, ImportedKind::Policy, "no").is_removed = true;
    assert_eq!(later_run(&files, &here), ["ann", "", "user ann"]);
}

#[test]
fn a_key_that_was_changed_here_stays_and_gets_no_siblings() {
    let mut files = with_team();
    files["svcaccts"]["app"] = service_account("ann", Value::Null);
    let edits: [fn(&mut Directory); 4] = [
        |here| here.keys.get_mut("ann").unwrap().document = ALLOWS_NOTHING.to_owned(),
        |here| here.keys.get_mut("ann").unwrap().expires_unix_ms = NOW_UNIX_MS + 1,
        |here| recorded(here, ImportedKind::Key, "ann").is_replaced = true,
        |here| here.keys.clear(),
    ];
    for edit in edits {
        let mut here = imported(&with_team());
        assert_eq!(plan(&files, &here).0.users[0].keys.len(), 2);
        edit(&mut here);
        let (plan, remarks) = plan(&files, &here);
        assert!(plan.users[0].keys.iter().all(|key| key.entry(0, NOW_UNIX_MS).document.is_none()));
        assert_eq!(left_out(&remarks), ["key app"]);
    }
}

#[test]
fn a_policy_that_was_edited_here_stays() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    files["policies"]["p"] = policy(&["Allow PutObject photos/new/*"]);
    assert_eq!(plan(&files, &here).0.policies[1].outcome, Outcome::Follows);
    here.policies[1].document = here.policies[1].document.replace("photos/*", "photos/own/*");
    let (plan, remarks) = plan(&files, &here);
    assert_eq!((plan.policies[1].outcome, left_out(&remarks)), (Outcome::Conflicts, vec!["policy p"]));
}

#[test]
fn a_policy_that_the_cluster_refuses_loses_its_allows_and_keeps_denying() {
    let files = ann_with(policy(&["Allow GetObject photos/*", "Deny GetObject photos/hr/"]));
    let refusals = [(plan(&files, &Directory::default()).0.policies[0].document(), "why".to_owned())].into();
    let (plan, remarks) = plan(&files, &Directory { refusals, ..Default::default() });
    let document = plan.policies[0].document();
    assert!(document.contains(r#"["s3:*"]"#) && !document.contains("Allow"), "{document}");
    assert!(left_out(&remarks).contains(&"policy p"));
}

/// MinIO exports each list in a random order, which looked like a change at the source.
#[test]
fn the_order_of_lists_is_no_change() {
    let with = |resources: [&str; 2]| {
        let mut document = policy(&["Allow GetObject *"]);
        document["Statement"][0]["Resource"] = json!(resources.map(|name| format!("arn:aws:s3:::{name}/*")));
        let mut files = ann_with(document.clone());
        files["svcaccts"]["app"] = service_account("ann", document);
        files
    };
    let plan = plan(&with(["logs", "photos"]), &imported(&with(["photos", "logs"]))).0;
    assert_eq!(plan.policies[0].outcome, Outcome::Agrees);
    assert!(plan.users[0].keys.iter().all(|key| key.entry(0, NOW_UNIX_MS).document.is_none()));
}

#[test]
fn an_older_export_needs_consent() {
    let mut here = imported(&with_team());
    recorded(&mut here, ImportedKind::Key, "ann").origin.exported = 1;
    assert_eq!(later_run(&with_team(), &here), ["ann", "", "the export"]);
}

/// 1.0.0-rc.2 recorded no origins, so nobody knows which side has changed.
#[test]
fn an_unrecorded_user_follows_the_source_only_after_both_agree() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    for policy in &mut here.policies {
        let mut document: Value = serde_json::from_str(&policy.document).unwrap();
        let digest = directory::short_hash(&document["Statement"].to_string());
        document["Id"] = json!(format!("imported {digest} {} at http://m", policy.name));
        policy.document = document.to_string();
    }
    here.imported.clear();
    here.add_unrecorded(&export(&files).unwrap(), &source());
    assert_eq!(here.imported.len(), 6);
    assert_eq!(later_run(&files, &here), ["ann", "", ""]);
    files["user_mappings"]["ann"]["policy"] = json!("p,q");
    assert_eq!(later_run(&files, &here), ["ann", "user ann", ""]);
}

#[test]
fn policies_beyond_the_limit_are_merged() {
    let mut files = ann_with(policy(&[]));
    let names: Vec<String> = (10..22).map(|number| format!("p{number}")).collect();
    for name in &names {
        files["policies"][name] = policy(&[&format!("Deny PutObject photos/{name}")]);
    }
    files["user_mappings"]["ann"]["policy"] = json!(names.join(","));
    let plan = plan(&files, &Directory::default()).0;
    let documents: Vec<_> = plan.policies_of(&plan.users[0]).map(PlannedPolicy::document).collect();
    assert_eq!(documents.len(), 10);
    assert!(names.iter().all(|name| documents.concat().contains(&format!("photos/{name}"))));
}

#[test]
fn a_policy_that_cannot_be_read_keeps_denying() {
    let (plan, remarks) = plan(&ann_with(policy(&["Deny Unheard photos/a"])), &Directory::default());
    assert!(
        plan.policies[0].document().contains(r#"["s3:*"]"#) && !plan.policies[0].document().contains("Allow")
    );
    assert_eq!(left_out(&remarks), ["policy p"]);
}

#[test]
fn users_of_an_earlier_release_get_policies_in_place_of_statements() {
    let mut files = with_team();
    files["users"]["bob"] = files["users"]["ann"].clone();
    files["groups"]["team"]["members"] = json!(["ann", "bob"]);
    files["svcaccts"]["app"] = service_account("ann", policy(&["Allow GetObject *"]));
    let user = |name: &str| PrincipalInfo { name: name.into(), ..Default::default() };
    let mut here = Directory {
        principals: vec![
            PrincipalInfo { groups: vec!["team".into()], ..user("ann") },
            PrincipalInfo { group: true, ..user("team") },
            user("ann.app"),
            user("bob"),
            user("former"),
        ],
        keys: [("ann", "ann"), ("app", "ann.app"), ("bob", "bob")]
            .map(|(name, user)| key(name, user, &format!("{name} at http://m")))
            .into(),
        ..Default::default()
    };
    here.add_unrecorded(&export(&files).unwrap(), &source());
    let (plan, remarks) = plan(&files, &here);
    assert_eq!(plan.users.iter().map(changes).collect::<Vec<_>>(), ["ann team/p", "bob team/", "ann.app"]);
    assert_eq!(plan.groups[0].rights.policies, ["q"]);
    assert_eq!(left_out(&remarks), ["user ann.app"]);
    assert_eq!(subjects(&remarks.wider_rights), ["user ann", "user bob"]);
    assert!(plan.needs_statements("ann.app"), "a second key of that user must not get the rights of ann");
    let statement = |sid: &str, users: &[&str]| {
        let users: Vec<_> = users.iter().map(|name| format!("arn:aws:iam:::user/{name}")).collect();
        json!({"Sid": sid, "Principal": {"AWS": users}})
    };
    let stored = [
        statement("Mine", &["ann"]),
        statement("ImportedUsers1", &["ann", "former", "removed"]),
        statement("ImportedUsers2", &["ann.app"]),
    ];
    let kept = without_compiled(&stored, &|user| plan.needs_statements(user));
    assert_eq!(kept, [stored[0].clone(), statement("ImportedUsers1", &["former"]), stored[2].clone()]);
}

#[test]
fn an_anonymous_allow_of_an_earlier_release_gets_the_form_that_mc_knows() {
    let statement = |text: &str| {
        let mut statement = policy(&[text])["Statement"][0].take();
        statement["Sid"] = json!("ImportedAnonymous1");
        statement
    };
    let deny = statement("Deny PutObject photos/* Null aws:username true");
    let stored =
        [statement("Allow DeleteObject,DeleteObjectVersion photos/* Null aws:username true"), deny.clone()];
    assert_eq!(without_compiled(&stored, &|_| false), [statement("Allow DeleteObject photos/*"), deny]);
}

#[test]
fn statements_of_a_bucket_policy_that_name_users_are_not_taken() {
    let mut document = policy(&["Allow PutObject photos/in/*", "Allow PutObject photos/*"]);
    document["Statement"][0]["Principal"] = json!({"AWS": ["*"]});
    document["Statement"][1]["Principal"] = json!({"AWS": ["arn:aws:iam:::user/ann"]});
    let statements = anonymous_statements(&document, "photos", "new", &mut Remarks::default());
    assert_eq!(
        statements.iter().map(|one| &one["Resource"][0]).collect::<Vec<_>>(),
        ["arn:aws:s3:::new/in/*"]
    );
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
