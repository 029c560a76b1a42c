//! Exports in MinIO's form, and the plans that they give.

use dfs_client::v1::{IamPolicyInfo, PrincipalInfo, S3KeyInfo};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::*;
use crate::import::remarks::Remarks;

/// In January 2027.
const NOW_UNIX_MS: u64 = 1_800_000_000_000;
const LATER: &str = "2028-01-01T00:00:00.123456789Z";

/// `files` has the export's files by the stem of their names. Others are empty.
fn export(files: &Value) -> Result<IamExport, tool_kit::CliError> {
    IamExport::from_files(&|name| {
        Some(Zeroizing::new(files[name.trim_end_matches(".json")].to_string().into_bytes()))
    })
}

fn plan(files: &Value, here: &Directory) -> (IamPlan, Remarks) {
    let mut remarks = Remarks::default();
    let origin =
        Origin { endpoint: "http://m".into(), signing_key: "root".into(), buckets: Default::default() };
    (IamPlan::new(&export(files).unwrap(), &origin, here, NOW_UNIX_MS, &mut remarks), remarks)
}

/// The cluster after a first run.
fn imported(files: &Value) -> Directory {
    let (plan, mut here) = (plan(files, &Directory::default()).0, Directory::default());
    let principal = |name: &String, attachments: &Attachments| PrincipalInfo {
        name: name.clone(),
        policies: attachments.attach.clone(),
        created_unix_ms: NOW_UNIX_MS,
        ..Default::default()
    };
    for user in &plan.users {
        let groups = user.groups.clone();
        here.principals.push(PrincipalInfo {
            groups,
            managed: true,
            ..principal(&user.name, &user.attachments)
        });
        here.keys.extend(user.account.keys.iter().map(|one| key(&one.access_key, &user.name, &user.label)));
    }
    for group in &plan.groups {
        here.principals.push(PrincipalInfo { group: true, ..principal(&group.name, &group.attachments) });
    }
    for policy in &plan.policies {
        let (name, document) = (policy.name.clone(), policy.document());
        here.policies.push(IamPolicyInfo { name, document, ..Default::default() });
    }
    here
}

fn key(access_key: &str, user: &str, label: &str) -> (String, S3KeyInfo) {
    (access_key.to_owned(), S3KeyInfo { user: user.into(), label: label.into(), ..Default::default() })
}

fn left_out(remarks: &Remarks) -> Vec<&str> {
    remarks.left_out.iter().map(|remark| remark.what.as_str()).collect()
}

/// As `+ATTACHED -DETACHED`.
fn changes(attachments: &Attachments) -> String {
    let attached = attachments.attach.iter().map(|name| format!("+{name}"));
    attached.chain(attachments.detach.iter().map(|name| format!("-{name}"))).collect::<Vec<_>>().join(" ")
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
    let users: Vec<_> =
        plan.users.iter().map(|user| format!("{} {}", user.name, changes(&user.attachments))).collect();
    assert_eq!(users, ["ann +p", "root +minio-root"]);
    let [own, empty, narrow, plain] = &plan.users[0].account.keys[..] else { panic!("ann has four keys") };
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
    let keys = plan.users.iter().flat_map(|user| &user.account.keys);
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
    let off = &plan.users[0].account.keys[1];
    assert_eq!(
        (off.exists, off.document.as_str(), left_out(&remarks)),
        (true, ALLOWS_NOTHING, vec!["key gone"])
    );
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
    here.keys.clear();
    here.policies
        .iter_mut()
        .for_each(|policy| policy.document = policy.document.replace("http://m", "http://other"));
    assert_eq!(names(&here), "ann-2 team-2 no-2 p-2 q-2");
    here.keys.extend([key("ann", "ann", "ann at http://other")]);
    assert_eq!(names(&here), "no-2 p-2 q-2");
}

#[test]
fn a_later_run_follows_the_source_and_restores_nothing() {
    let second = |files: &Value, here: &Directory| {
        let (plan, remarks) = plan(files, here);
        (changes(&plan.users[0].attachments), remarks.left_out.len())
    };
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    assert_eq!(second(&files, &here), (String::new(), 0));
    files["user_mappings"]["ann"] = json!({"policy": "q,no", "updatedAt": LATER});
    assert_eq!(second(&files, &here), ("+no +q -p".to_owned(), 0));
    files["user_mappings"]["ann"] = json!({"policy": "q,no"});
    assert_eq!(second(&files, &here), ("+no -p".to_owned(), 1), "q may have been detached here");
    here.principals[0].policies = ["p", "no", "own"].map(str::to_owned).into();
    assert_eq!(second(&with_team(), &here), (String::new(), 1), "a Deny that was attached here stays");
}

#[test]
fn a_later_run_names_what_it_may_undo() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    here.principals[0].policies = vec!["no".to_owned()];
    here.keys.get_mut("ann").unwrap().document = ALLOWS_NOTHING.to_owned();
    files["user_mappings"]["ann"]["updatedAt"] = json!(LATER);
    let notes = plan(&files, &here).1.notes;
    for start in [
        "gets its secret",
        "gets its policy",
        "gets the policy p, even if",
        "loses the policy no with its Deny",
    ] {
        assert!(notes.iter().any(|note| note.why.starts_with(start)), "{start}: {notes:?}");
    }
}

#[test]
fn rights_are_taken_away_first() {
    let (mut files, here) = (with_team(), imported(&with_team()));
    files["user_mappings"]["ann"] = json!({"policy": "q,no", "updatedAt": LATER});
    let attachments = plan(&files, &here).0.users.remove(0).attachments;
    assert_eq!(attachments.attach_first, ["no"]);
    assert_eq!(attachments.detach_first, ["p"]);
}

#[test]
fn a_deny_that_was_attached_here_stays_with_the_allows_of_its_policy() {
    let mut files = with_team();
    files["policies"]["no"] = policy(&["Allow GetObject logs/*", "Deny PutObject photos/a"]);
    let mut here = imported(&files);
    here.principals[0].policies.push("no".to_owned());
    let (plan, remarks) = plan(&files, &here);
    assert!(plan.users[0].attachments.detach.is_empty());
    assert_eq!(left_out(&remarks), ["user ann"]);
}

#[test]
fn a_member_who_has_left_or_is_locked_out_loses_the_group() {
    let here = imported(&with_team());
    for (field, value, lost) in [("members", json!([]), ""), ("status", json!("disabled"), "-p")] {
        let mut files = with_team();
        files["groups"]["team"][field] = value;
        let user = plan(&files, &here).0.users.remove(0);
        assert_eq!(user.account.disabled, field == "status");
        assert_eq!((changes(&user.attachments).as_str(), user.leaves), (lost, vec!["team".to_owned()]));
    }
    let mut files = with_team();
    files["groups"] = json!({});
    assert_eq!(left_out(&plan(&files, &here).1), ["group team"]);
}

/// Ann's own policy has an Allow and a Deny, and so stays unless there is a reason to detach it. `team` only denies.
fn with_limits() -> Value {
    let mut files = with_team();
    files["policies"]["p"] = policy(&["Allow GetObject photos/*", "Deny GetObject photos/a"]);
    files["policies"]["q"] = policy(&["Deny GetObject photos/secret/*"]);
    files
}

#[test]
fn who_leaves_a_group_keeps_its_deny_longest_and_no_allow_that_it_limited() {
    let (mut files, here) = (with_limits(), imported(&with_limits()));
    files["user_mappings"] = json!({});
    files["groups"]["team"] = json!({"status": "enabled", "members": [], "updatedAt": LATER});
    let user = plan(&files, &here).0.users.remove(0);
    assert_eq!(changes(&user.attachments), "-p");
    assert_eq!((user.leaves, user.leaves_last), (vec![], vec!["team".to_owned()]));
}

#[test]
fn a_policy_does_not_stay_for_its_deny_if_it_gains_an_allow() {
    let (mut files, here) = (with_limits(), imported(&with_limits()));
    files["user_mappings"] = json!({});
    assert_eq!(changes(&plan(&files, &here).0.users[0].attachments), "");
    files["policies"]["p"] = policy(&["Allow * *"]);
    let user = plan(&files, &here).0.users.remove(0);
    assert_eq!(changes(&user.attachments), "-p");
    // The wider document is stored while she still has the policy.
    assert!(user.account.keys[0].replaces_policy);
}

#[test]
fn a_key_loses_its_policy_only_after_its_user_has_changed() {
    let mut here = imported(&with_team());
    assert!(!plan(&with_team(), &here).0.users[0].account.keys[0].replaces_policy);
    here.keys.get_mut("ann").unwrap().document = policy(&["Allow GetObject photos/a"]).to_string();
    assert!(plan(&with_team(), &here).0.users[0].account.keys[0].replaces_policy);
}

#[test]
fn a_policy_that_was_edited_here_stays() {
    let (mut files, mut here) = (with_team(), imported(&with_team()));
    files["policies"]["p"] = policy(&["Allow PutObject photos/new/*"]);
    assert!(plan(&files, &here).0.policies[1].document().contains("photos/new/*"));
    here.policies[1].document = here.policies[1].document.replace("photos/*", "photos/own/*");
    let (plan, remarks) = plan(&files, &here);
    assert!(plan.policies[1].document().contains("photos/own/*"));
    assert_eq!(left_out(&remarks), ["policy p"]);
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
    let user =
        |name: &str| PrincipalInfo { name: name.into(), created_unix_ms: NOW_UNIX_MS, ..Default::default() };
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
        policies: Vec::new(),
        holders: [("photos".into(), ["ann".into()].into())].into(),
    };
    let attached = |plan: &IamPlan| -> Vec<String> {
        plan.users.iter().map(|user| format!("{} {}", user.name, changes(&user.attachments))).collect()
    };
    // Bob was taken out of the group here, and the conversion gave him its bucket again with the exit code 0.
    let (reopening, remarks) = plan(&files, &here);
    assert!(reopening.reopens_buckets && left_out(&remarks).contains(&"user bob"));
    for closed in [&["Allow * *", "Deny * photos/*"][..], &["Allow ListAllMyBuckets,GetBucketLocation *"]] {
        let mut files = files.clone();
        files["policies"]["q"] = policy(closed);
        assert!(!plan(&files, &here).0.reopens_buckets, "{closed:?}");
    }

    here.holders.get_mut("photos").unwrap().insert("bob".into());
    let (plan, remarks) = plan(&files, &here);
    assert_eq!(attached(&plan), ["ann +p", "bob +q", "ann.app "], "bob must not get the shares of team");
    assert_eq!(
        (changes(&plan.groups[0].attachments).as_str(), left_out(&remarks)),
        ("+q", vec!["user ann.app"])
    );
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
