//! Statements are written as `EFFECT ACTION,ACTION RESOURCE,RESOURCE`, perhaps with a condition as `OPERATOR KEY VALUE`.

use super::*;

fn statement(text: &str) -> Value {
    let words: Vec<&str> = text.split(' ').collect();
    let mut statement = json!({"Effect": words[0]});
    for (word, name, start) in [(words[1], "Action", "s3:"), (words[2], "Resource", ARN)] {
        let (name, word) =
            word.strip_prefix('!').map_or((name.to_owned(), word), |rest| (format!("Not{name}"), rest));
        statement[name] = word.split(',').map(|one| format!("{start}{one}")).collect();
    }
    if let [operator, key, value] = words[3..] {
        statement["Condition"][operator][key] = json!([value]);
    }
    statement
}

fn shown(statement: &Value) -> String {
    let joined = |texts: &Value, start: &str| {
        let texts =
            texts.as_array().unwrap().iter().map(|text| text.as_str().unwrap().trim_start_matches(start));
        texts.collect::<Vec<_>>().join(",")
    };
    let (actions, resources) = (joined(&statement["Action"], "s3:"), joined(&statement["Resource"], ARN));
    let mut text = format!("{} {actions} {resources}", statement["Effect"].as_str().unwrap());
    for (operator, keys) in statement["Condition"].as_object().into_iter().flatten() {
        for (key, values) in keys.as_object().unwrap() {
            text += &format!(" {operator} {key} {}", joined(values, "\0"));
        }
    }
    text
}

#[track_caller]
fn check_renamed(buckets: &[(&str, &str)], text: &str, expected: &[&str], notes: usize) {
    let buckets = buckets.iter().map(|(old, new)| (old.to_string(), new.to_string())).collect();
    let renames = Renames { buckets, usernames: vec!["ann".to_owned()] };
    let translation = renames.translate(&json!({"Statement": [statement(text)]})).unwrap();
    let document: Value = serde_json::from_str(&translation.document).unwrap();
    assert_eq!(document["Statement"].as_array().unwrap().iter().map(shown).collect::<Vec<_>>(), expected);
    assert_eq!(translation.notes.len(), notes, "{:?}", translation.notes);
}

#[track_caller]
fn check(text: &str, expected: &[&str], notes: usize) {
    check_renamed(&[], text, expected, notes);
}

#[test]
fn versions_go_with_the_action_for_the_current_object() {
    for effect in ["Allow", "Deny"] {
        for action in ["GetObject", "GetObjectVersion"] {
            check(
                &format!("{effect} {action} b/a"),
                &[&format!("{effect} GetObject,GetObjectVersion b/a")],
                0,
            );
        }
        check(&format!("{effect} ListBucket b"), &[&format!("{effect} ListBucket,ListBucketVersions b")], 0);
    }
    check("Allow DeleteObject b/a", &["Allow DeleteObject,DeleteObjectVersion b/a"], 0);
    check("Allow DeleteObjectVersion,GetObjectV* b/a", &[], 0);
    check("Deny DeleteObjectVersion b/a", &["Deny DeleteObjectVersion b/a"], 0);
    check("Deny ListBucketVersions b", &["Deny ListBucketVersions b"], 1);
}

#[test]
fn a_bucket_is_matched_with_a_slash_behind_it() {
    for (pattern, bucket) in [("b/*", "b"), ("b/", "b"), ("*/*", "*"), ("l*", "l*"), ("*ed/*", "*ed")] {
        check(&format!("Deny GetBucketTagging {pattern}"), &[&format!("Deny GetBucketTagging {bucket}")], 0);
    }
    check("Allow GetBucketTagging *ed,b/a*,*/*/x", &[], 0);
    check(
        "Allow GetBucketTagging,PutObject *ed/*",
        &["Allow GetBucketTagging *ed", "Allow PutObject *ed/*"],
        0,
    );
    check("Allow ListAllMyBuckets b", &[], 0);
    check("Allow ListAllMyBuckets */*", &["Allow ListAllMyBuckets *"], 0);
}

#[test]
fn only_who_may_set_the_bucket_policy_may_set_acls() {
    check("Allow * b/*", &["Allow * b,b/*"], 0);
    check("Allow * *", &["Allow * *"], 0);
    check("Deny * b/a/*", &["Deny * b/a/*"], 0);
    check(
        "Allow Put* b/a/*",
        &["Allow PutObject,PutObjectTagging,PutObjectRetention,PutObjectLegalHold b/a/*"],
        0,
    );
    let settings = "Deny PutBucketPolicy,PutBucketAcl,PutBucketWebsite,PutBucketPublicAccessBlock,PutBucketOwnershipControls b";
    check("Deny PutBucketPolicy b", &[settings, "Deny PutObjectAcl b/*"], 0);
    let home = translate(&json!({"Statement": statement("Allow * b/a/*")}).to_string(), &|_| None).unwrap();
    assert!(home.document.contains("s3:GetObjectVersion") && !home.document.contains("Acl"), "{home:?}");
}

#[test]
fn a_question_mark_is_not_every_action() {
    check("Allow ?,PutObject *", &["Allow PutObject *"], 1);
}

#[test]
fn not_action_is_spelled_out() {
    check("Allow !Put*,Delete*,Bypass*,GetObjectVersion b/a", &["Allow GetObjectTagging b/a"], 0);
    check(
        "Deny !Get*,Put*,Bypass*,Abort*,List*,*Tagging b/a",
        &["Deny DeleteObject,DeleteObjectVersion b/a"],
        0,
    );
}

#[test]
fn a_deny_holds_wherever_minio_or_aws_applies_it() {
    check(
        "Deny AbortMultipartUpload,GetObjectRetention b/a",
        &["Deny AbortMultipartUpload,GetObjectRetention b/a"],
        0,
    );
    check(
        "Deny DeleteB* b",
        &["Deny DeleteBucket,DeleteBucketPolicy,DeleteBucketCors,DeleteBucketWebsite b"],
        0,
    );
    check("Deny DeleteBucketWebsite b", &["Deny DeleteBucketWebsite b"], 0);
    check("Deny GetBucketTagging *ed", &["Deny GetBucketTagging *ed"], 0);
}

#[test]
fn a_deny_that_would_protect_nothing_is_widened_or_named() {
    for slip in ["b/hr/", "s3://b/hr/*", "B/hr/*"] {
        check(&format!("Deny PutObject {slip}"), &["Deny PutObject b/hr/*"], 1);
    }
    check("Deny PutObject b", &[], 1);
    check("Deny PutObject *_old.PDF", &["Deny PutObject *_old.PDF"], 0);
    check("Deny PutObject b/a\\*", &["Deny PutObject b/a\\*,b/a/*"], 1);
    check(
        "Deny PutObject b/* Bool aws:SecureTransport False",
        &["Deny PutObject b/* Bool aws:SecureTransport false"],
        0,
    );
}

#[test]
fn conditions_and_variables_are_kept() {
    check("Allow PutObject b/${aws:userid}/*", &["Allow PutObject b/${aws:username}/*"], 0);
    let listings = "Deny ListBucket,ListBucketVersions,ListBucketMultipartUploads b StringLike s3:prefix a/*";
    check("Deny * b/* StringLike s3:prefix a/*", &[listings], 0);
    for condition in ["NotIpAddress aws:SourceIp 10.0.0.0/8", "Bool aws:SecureTransport false"] {
        let text = format!("Deny PutObject b/a {condition}");
        check(&text, &[&text], 0);
    }
}

#[test]
fn what_cannot_be_evaluated_allows_less_and_denies_more() {
    for (rest, wider) in [
        ("b/a DateLessThan aws:CurrentTime 2030-01-01", "b/a"),
        ("b/a StringEquals s3:ExistingObjectTag/team red", "b/a"),
        ("b/a StringLike aws:Referer *", "b/a"),
        ("b/a IpAddress aws:SourceIp office", "b/a"),
        ("b/202?/*", "b/202*/*"),
        ("b/${jwt:sub}/*", "b/*/*"),
        ("b/${aws:username", "b/*"),
        ("!b/a", "*"),
    ] {
        check(&format!("Allow PutObject {rest}"), &[], 1);
        check(&format!("Deny PutObject {rest}"), &[&format!("Deny PutObject {wider}")], 1);
    }
}

#[test]
fn a_policy_follows_a_renamed_bucket() {
    let check = |text, expected: &str, notes| {
        let buckets = [("photos", "archive"), ("art", "art"), ("ann", "home")];
        check_renamed(&buckets, text, &[expected], notes);
    };
    check("Allow PutObject photos/a,art/a,*/b", "Allow PutObject archive/a,art/a,*/b", 0);
    check("Deny PutObject pho*s/a", "Deny PutObject pho*s/a,archive/*s/a,archive/a", 0);
    check("Allow PutObject ar*", "Allow PutObject art/*", 1);
    check_renamed(&[("photos", "archive")], "Allow * archive/*", &[], 1);
    check("Allow PutObject ${aws:username}/a", "Allow PutObject ${aws:username}/a", 1);
    check("Deny PutObject ${aws:username}/a", "Deny PutObject ${aws:username}/a,home/a", 1);
}

#[test]
fn what_minio_refuses_is_refused() {
    let document = |statement: Value| json!({"Statement": [statement]}).to_string();
    for text in [
        String::new(),
        "[]".to_owned(),
        r#"{"Version": "1", "Statement": []}"#.to_owned(),
        r#"{"Statement": [], "Statement": []}"#.to_owned(),
        document(statement("Deny DeleteObjects b/*")),
        document(statement("Allow !DeleteObjects b/*")),
        document(statement("Maybe GetObject b/*")),
        document(json!({"Effect": "Deny", "Action": "s3:*"})),
        document(json!({"Effect": "Deny", "Action": "s3:*", "Resource": "b/*"})),
        document(json!({"Effect": "Deny", "Resource": "*"})),
    ] {
        assert!(translate(&text, &|_| None).is_err(), "{text}");
    }
    let empty = translate("\u{feff}{\"Version\": \"\",\r\n\"Statement\": null}", &|_| None).unwrap();
    assert!(empty.document.contains(r#""Statement":[]"#));
}

#[test]
fn builtin_policies_lose_only_their_administration() {
    let notes = |name| translate(builtin(name).unwrap(), &|_| None).unwrap().notes;
    assert!(["readwrite", "readonly", "writeonly"].into_iter().all(|name| notes(name).is_empty()));
    assert_eq!(["consoleAdmin", "diagnostics"].map(notes), [[ADMINISTRATION], [ADMINISTRATION]]);
    assert!(builtin("ReadWrite").is_none());
}

#[test]
fn only_the_denies_of_a_bucket_policy_get_a_condition() {
    let check = |text: &str| {
        let written = anonymous_statement(&statement(text), ("old", "new"), &mut Vec::new()).unwrap();
        written.as_ref().map(shown).unwrap_or_default()
    };
    for text in [
        "Allow PutObject,DeleteObject,AbortMultipartUpload,ListMultipartUploadParts old/a/*",
        "Allow ListBucket old StringEquals s3:prefix a/",
        "Allow * old,old/*",
    ] {
        assert_eq!(check(text), text.replace("old", "new"));
    }
    assert_eq!(
        check("Deny DeleteObject o*d/a"),
        "Deny DeleteObject,DeleteObjectVersion new/*d/a,new/a Null aws:username true"
    );
    for text in
        ["Allow List* old/*", "Allow DeleteObjectVersion old/*", "Allow GetObject old/${aws:username}/*"]
    {
        assert_eq!(check(text), "");
    }
}

#[test]
fn many_stars_take_little_time() {
    assert!(!resources::matches(&format!("{}x", "*".repeat(20_000)), "s3:GetObject"));
}
