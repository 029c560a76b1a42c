//! Reads a bucket policy as S3 has it, in JSON, and makes statements of it that `metadata_core::authz` understands.
//!
//! Statements that cannot be expressed with these are refused here, and nothing is stored. Otherwise somebody would believe
//! that a bucket is closed, and it is open. A statement may allow something to users whom this cluster does not have, because
//! they cannot come.

use std::fmt;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::PolicyTest;
use dfs_types::ids::from_hex;
use dfs_types::limits::MAX_POLICY_BYTES;
use dfs_types::{DfsError, ErrorCode, PrincipalId, Step};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::authz::policies::{
    DELIMITER, FACTS, TAG_FACT, VARIABLES, fits, is_of_level_9, substituted,
};
use metadata_core::authz::{EVERYONE, S3Action};
use metadata_core::kv::KvRead;
use metadata_core::query;
use s3_protocol::bucket_policy::{Effect, Names, OneOrMany, PolicyDocument, Principal, Statement, Value};
use s3_protocol::policy_check;

/// Actions that are included in another one here. An Allow can name them only together with that one.
pub(crate) const IMPLIED: &[(&str, S3Action)] = &[
    ("s3:abortmultipartupload", S3Action::PutObject),
    ("s3:deleteobjectversiontagging", S3Action::DeleteObjectTagging),
    ("s3:getobjectattributes", S3Action::GetObject),
    ("s3:getobjectlegalhold", S3Action::GetObject),
    ("s3:getobjectretention", S3Action::GetObject),
    ("s3:getobjectversionacl", S3Action::GetObjectAcl),
    ("s3:getobjectversionattributes", S3Action::GetObjectVersion),
    ("s3:getobjectversiontagging", S3Action::GetObjectTagging),
    ("s3:listmultipartuploadparts", S3Action::PutObject),
    ("s3:putobjectversionacl", S3Action::PutObjectAcl),
    ("s3:putobjectversiontagging", S3Action::PutObjectTagging),
];
/// How conditions are named, and what they test.
const TESTS: &[(&str, PolicyTest)] = &[
    ("StringEquals", PolicyTest::Equals),
    ("StringNotEquals", PolicyTest::NotEquals),
    ("StringLike", PolicyTest::Like),
    ("StringNotLike", PolicyTest::NotLike),
    ("Bool", PolicyTest::Equals),
    ("IpAddress", PolicyTest::InNetwork),
    ("NotIpAddress", PolicyTest::NotInNetwork),
    ("Null", PolicyTest::Absent),
];
/// Facts that only copies and lists made with S3 have.
const ONLY_OF_S3: &[&str] = &[DELIMITER, "s3:x-amz-copy-source", "s3:x-amz-metadata-directive"];
/// The versions of the policy language. MinIO exports an empty one for a policy that named none.
const VERSIONS: &[&str] = &["2012-10-17", "2008-10-17", ""];

pub(crate) fn refused(why: impl fmt::Display) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, format!("the policy cannot be used: {why}"))
}

/// Reads the document of a policy for this bucket, when it is set. A stored policy is enforced by its statements, and is never
/// read again. If it would fail a stricter check, the cluster's health has a finding.
///
/// # Errors
/// `invalid_argument` with what cannot be expressed.
pub fn read(kv: &dyn KvRead, bucket: &str, text: &str) -> Result<v1::BucketPolicy, DfsError> {
    if text.len() > MAX_POLICY_BYTES {
        return Err(refused(format!("it has {} bytes, and {MAX_POLICY_BYTES} are allowed", text.len())));
    }
    // Some editors begin a file with a byte order mark.
    let text = text.trim_start_matches('\u{feff}');
    let document: PolicyDocument = serde_json::from_str(text).map_err(refused)?;
    check_version(document.version.as_deref())?;
    let statements = document.statement.0.iter().map(|one| statement(kv, bucket, one));
    let statements: Vec<v1::PolicyStatement> = statements.collect::<Result<_, _>>()?;
    check_denies(&statements, Some(bucket))?;
    for statement in &statements {
        let unmatched = |pattern: &String| policy_check::unmatched(statement, pattern, Some(bucket));
        statement.actions.iter().find_map(unmatched).map_or(Ok(()), |why| Err(refused(why)))?;
    }
    if statements.iter().any(is_of_level_9) {
        require_level(kv, RELEASE_0_9)?;
    }
    Ok(v1::BucketPolicy { document: text.to_owned(), statements })
}

/// Refuses a Deny that protects less than it seems to. `bucket` is that of a bucket policy.
pub(crate) fn check_denies(statements: &[v1::PolicyStatement], bucket: Option<&str>) -> Result<(), DfsError> {
    policy_check::deny_flaw(statements, bucket).map_or(Ok(()), |why| Err(refused(why)))
}

pub(crate) fn check_version(version: Option<&str>) -> Result<(), DfsError> {
    if let Some(version) = version.filter(|version| !VERSIONS.contains(version)) {
        return Err(refused(format!(
            "its Version is {version:?}: write \"2012-10-17\", which is the version of the policy language and no date of yours"
        )));
    }
    Ok(())
}

fn statement(kv: &dyn KvRead, bucket: &str, read: &Statement) -> Result<v1::PolicyStatement, DfsError> {
    let denies = read.effect == Effect::Deny;
    let conditions = conditions(denies, &read.condition)?;
    let resources = read.resource.0.iter().map(|text| resource(bucket, text));
    Ok(v1::PolicyStatement {
        denies,
        principals: principals(kv, denies, &read.principal)?,
        actions: actions(bucket, denies, &read.action.0)?,
        resources: resources.collect::<Result<_, _>>()?,
        conditions,
    })
}

fn principals(kv: &dyn KvRead, denies: bool, read: &Principal) -> Result<Vec<Bytes>, DfsError> {
    let mut found = Vec::new();
    for (kind, texts) in &read.0.0 {
        for text in &texts.0 {
            match (kind.as_str(), text.as_str()) {
                ("AWS", "*") => found.push(EVERYONE.to_vec().into()),
                ("AWS" | "CanonicalUser", text) => found.push(user(kv, denies, text)?),
                (kind, _) => {
                    return Err(refused(format!(
                        "principals of the kind {kind:?} are not supported: use \"AWS\""
                    )));
                }
            }
        }
    }
    Ok(found)
}

/// The id of a user: by itself, or by name in `arn:aws:iam:::user/NAME`.
fn user(kv: &dyn KvRead, denies: bool, text: &str) -> Result<Bytes, DfsError> {
    let missing = || refused(format!("there is no user {text:?}: write a user as arn:aws:iam:::user/NAME"));
    if let Some(name) = text.strip_prefix("arn:aws:iam:::user/") {
        let row = query::principal_by_name(kv, name)?.filter(|row| !row.group);
        return Ok(row.ok_or_else(missing)?.principal_id);
    }
    // As `GetCallerIdentity` writes it. Emulators of AWS have this account too, so an unknown name is one of another cloud.
    if let Some(name) = text.strip_prefix("arn:aws:iam::000000000000:user/")
        && let Some(row) = query::principal_by_name(kv, name)?.filter(|row| !row.group)
    {
        return Ok(row.principal_id);
    }
    if text.starts_with("arn:aws:") {
        // A user of Amazon's cloud, who never comes to this cluster. To allow such a user something changes nothing. To forbid
        // it is refused, because the person may have an account here, to which the policy would not apply.
        return if denies { Err(missing()) } else { Ok(vec![0; 16].into()) };
    }
    // dfsctl shows ids with dashes.
    let id = PrincipalId(from_hex::<16>(&text.replace('-', "")).ok_or_else(missing)?);
    let row = query::principal(kv, id)?.filter(|row| !row.group);
    Ok(row.ok_or_else(missing)?.principal_id)
}

fn actions(bucket: &str, denies: bool, texts: &[String]) -> Result<Vec<String>, DfsError> {
    let patterns: Vec<String> = texts.iter().map(|text| text.to_ascii_lowercase()).collect();
    for (text, pattern) in texts.iter().zip(&patterns) {
        no_question_mark(text)?;
        if denies && policy_check::is_action(pattern, Some(bucket)) {
            continue;
        }
        let named = |action: &S3Action| fits(pattern, &action.as_str().to_ascii_lowercase());
        let fitting = S3Action::ALL.iter().find(|action| named(action));
        let beside = IMPLIED.iter().find(|(name, _)| name == pattern).map(|(_, action)| action);
        match (fitting, beside) {
            (Some(action), _) if !pattern.contains('*') && action.is_for_managers() => {
                let remedy = ": `dfsctl bucket share BUCKET USER --manage` lets others do it";
                let error = refused(format!("{text} is for those who manage the bucket"));
                return Err(error.with_remedy(remedy, [Step::new("add_manager", &[])]));
            }
            (Some(_), _) => {}
            (None, Some(needed)) => {
                let name = needed.as_str().to_ascii_lowercase();
                if !patterns.iter().any(|pattern| fits(pattern, &name)) {
                    return Err(refused(format!("{text} needs {} in the same statement", needed.as_str())));
                }
            }
            (None, None) => return Err(refused(format!("the action {text:?} is not supported"))),
        }
    }
    Ok(patterns)
}

fn resource(bucket: &str, text: &str) -> Result<String, DfsError> {
    no_question_mark(text)?;
    check_variables(text)?;
    let pattern = if text == "*" { text } else { text.strip_prefix("arn:aws:s3:::").unwrap_or_default() };
    let of_bucket = pattern.split('/').next().unwrap_or_default();
    if pattern.is_empty() || !fits(of_bucket, bucket) {
        return Err(refused(format!(
            "the resource {text:?} is not in this bucket, whose files are arn:aws:s3:::{bucket}/*"
        )));
    }
    Ok(pattern.to_owned())
}

/// `denies_everywhere`: the statement is a Deny that must also bind requests which are not made with S3.
pub(crate) fn conditions(
    denies_everywhere: bool,
    read: &Names<Names<OneOrMany<Value>>>,
) -> Result<Vec<v1::PolicyCondition>, DfsError> {
    let mut found = Vec::new();
    for (operator, facts) in &read.0 {
        for (fact, values) in &facts.0 {
            found.push(condition(denies_everywhere, operator, fact, &values.0)?);
        }
    }
    Ok(found)
}

fn condition(
    denies: bool,
    operator: &str,
    fact: &str,
    values: &[Value],
) -> Result<v1::PolicyCondition, DfsError> {
    let plain = operator.strip_suffix("IfExists");
    let test = TESTS.iter().find(|(name, _)| *name == plain.unwrap_or(operator)).map(|(_, test)| *test);
    let test = test.ok_or_else(|| refused(format!("the condition {operator:?} is not supported")))?;
    let is_known = |known: &&&str| known.eq_ignore_ascii_case(fact);
    let tag = fact.get(..TAG_FACT.len()).filter(|start| start.eq_ignore_ascii_case(TAG_FACT));
    let fact = match (FACTS.iter().find(is_known), tag) {
        (Some(known), _) => (*known).to_owned(),
        (None, Some(_)) => format!("{TAG_FACT}{}", &fact[TAG_FACT.len()..]),
        (None, None) => return Err(refused(format!("conditions about {fact:?} are not supported"))),
    };
    let of_network = matches!(test, PolicyTest::InNetwork | PolicyTest::NotInNetwork);
    let fits_fact = of_network == (fact == "aws:SourceIp")
        && (operator.starts_with("Bool") == (fact == "aws:SecureTransport"))
        && (plain.is_none() || test != PolicyTest::Absent);
    if !fits_fact || values.is_empty() {
        return Err(refused(format!("{operator} cannot be used with {fact}")));
    }
    let takes_flags = operator.starts_with("Bool") || test == PolicyTest::Absent;
    let values: Vec<String> = values
        .iter()
        .map(|value| match value {
            Value::Text(text) if takes_flags => text.to_ascii_lowercase(),
            Value::Text(text) => text.clone(),
            Value::Flag(flag) => flag.to_string(),
        })
        .collect();
    if let Some(value) =
        values.iter().find(|value| takes_flags && !["true", "false"].contains(&value.as_str()))
    {
        return Err(refused(format!(
            "{operator} compares {fact} with {value:?}: write \"true\" or \"false\""
        )));
    }
    values.iter().try_for_each(|text| check_variables(text))?;
    if matches!(test, PolicyTest::Like | PolicyTest::NotLike) {
        values.iter().try_for_each(|text| no_question_mark(text))?;
    }
    let needs_it = matches!(test, PolicyTest::Equals | PolicyTest::Like)
        || (test == PolicyTest::Absent && values.iter().any(|value| value == "false"));
    if denies && needs_it && ONLY_OF_S3.contains(&fact.as_str()) {
        return Err(refused(format!(
            "requests that are not made with S3 have no {fact}, so a policy cannot forbid them by it"
        )));
    }
    Ok(v1::PolicyCondition { test: test.into(), if_exists: plain.is_some(), fact, values })
}

pub(crate) fn no_question_mark(text: &str) -> Result<(), DfsError> {
    if text.contains('?') {
        return Err(refused(format!("{text:?} has a question mark, and only * can stand for other text")));
    }
    Ok(())
}

/// A statement with an unknown variable would match nothing, and so forbid nothing.
pub(crate) fn check_variables(text: &str) -> Result<(), DfsError> {
    let known = |name: &str| VARIABLES.iter().any(|known| known.eq_ignore_ascii_case(name)).then(String::new);
    match substituted(text, known) {
        Some(_) => Ok(()),
        None => Err(refused(format!(
            "{text:?} can have the variables ${{aws:username}} and ${{aws:userid}}, and no others"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use metadata_core::rows::principals::{Principals, PrincipalsByName};
    use metadata_core::{MemoryKv, Overlay, rows};

    use super::*;

    const BOB: PrincipalId = PrincipalId([0xb0; 16]);

    /// The user bob is there.
    fn read_in(text: &str) -> Result<v1::BucketPolicy, DfsError> {
        let store = MemoryKv::new();
        let mut state = Overlay::new(&store);
        let row =
            v1::PrincipalRow { principal_id: BOB.to_vec().into(), name: "bob".into(), ..Default::default() };
        rows::put::<Principals>(&mut state, &BOB, &row);
        let index = v1::IdRow { id: BOB.to_vec().into() };
        rows::put::<PrincipalsByName>(&mut state, &rows::Tail("bob".into()), &index);
        read(&state, "photos", text)
    }

    /// A statement that allows everybody to read, with a part of it written in another way.
    fn with(part: &str, value: &str) -> Result<v1::PolicyStatement, DfsError> {
        let usual = [
            ("Effect", r#""Allow""#),
            ("Principal", r#""*""#),
            ("Action", r#""s3:GetObject""#),
            ("Resource", r#""arn:aws:s3:::photos/*""#),
        ];
        let mut parts: BTreeMap<&str, &str> = usual.into();
        parts.insert(part, value);
        let parts: Vec<_> = parts.iter().map(|(name, value)| format!("{name:?}: {value}")).collect();
        let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{{{}}}]}}"#, parts.join(", "));
        Ok(read_in(&text)?.statements.remove(0))
    }

    #[test]
    fn what_a_statement_says_is_kept() {
        let usual = with("Sid", r#""PublicRead""#).unwrap();
        assert_eq!(usual.principals, [EVERYONE.to_vec()]);
        assert_eq!((usual.actions[0].as_str(), usual.resources[0].as_str()), ("s3:getobject", "photos/*"));
        assert!(!usual.denies && usual.conditions.is_empty());
        for principal in [
            r#"{"AWS": "arn:aws:iam:::user/bob"}"#.to_owned(),
            r#"{"AWS": "arn:aws:iam::000000000000:user/bob"}"#.to_owned(),
            format!(r#"{{"CanonicalUser": ["{}"]}}"#, "b0".repeat(16)),
        ] {
            assert_eq!(with("Principal", &principal).unwrap().principals, [BOB.to_vec()], "{principal}");
        }
        let condition =
            r#"{"StringNotEqualsIfExists": {"S3:X-Amz-Acl": ["private"]}, "Null": {"s3:prefix": false}}"#;
        let found = with("Condition", condition).unwrap().conditions;
        let shown: Vec<_> = found
            .iter()
            .map(|one| (one.test(), one.if_exists, one.fact.as_str(), one.values[0].as_str()))
            .collect();
        assert_eq!(
            shown,
            [
                (PolicyTest::Absent, false, "s3:prefix", "false"),
                (PolicyTest::NotEquals, true, "s3:x-amz-acl", "private"),
            ]
        );
        let plain = with("Condition", r#"{"Bool": {"aws:SecureTransport": "False"}}"#).unwrap();
        assert_eq!(plain.conditions[0].values, ["false"]);
        let tagged = with("Condition", r#"{"StringEquals": {"S3:existingObjectTag/Team": "red"}}"#).unwrap();
        assert_eq!(tagged.conditions[0].fact, "s3:ExistingObjectTag/Team");
        for actions in [
            r#""*""#,
            r#"["s3:PutObject", "s3:AbortMultipartUpload"]"#,
            r#"["s3:GetObject", "s3:GetObjectRetention"]"#,
            r#""s3:Get*""#,
        ] {
            assert!(with("Action", actions).is_ok(), "{actions}");
        }
        for nobody in ["123456789012:root", "123456789012:user/bob", "000000000000:user/eve"] {
            let allowed = with("Principal", &format!(r#"{{"AWS": "arn:aws:iam::{nobody}"}}"#)).unwrap();
            assert_eq!(allowed.principals, [vec![0_u8; 16]], "{nobody}");
        }
        assert!(with("Resource", r#"["arn:aws:s3:::*", "arn:aws:s3:::*/*"]"#).is_ok());
    }

    /// A Deny of s3:DeleteObject on the bucket's own ARN was accepted, and protected nothing.
    #[test]
    fn every_action_needs_a_resource_of_its_kind() {
        let read = |effect: &str, actions: &str, resources: &str, condition: &str| {
            let actions: Vec<_> = actions.split(' ').map(|name| format!("s3:{name}")).collect();
            let resources: Vec<_> = resources.split(' ').map(|name| format!("arn:aws:s3:::{name}")).collect();
            read_in(&format!(
                r#"{{"Statement": {{"Effect": "{effect}", "Principal": "*", "Action": {actions:?},
                "Resource": {resources:?}, "Condition": {{{condition}}}}}}}"#
            ))
        };
        for effect in ["Allow", "Deny"] {
            for (actions, resources, needed) in [
                ("DeleteObject", "photos", ":photos/*"),
                ("DeleteObject", "photos/", ":photos/*"),
                ("*Object", "photos", ":photos/*"),
                ("ListBucket GetObject", "photos", ":photos/*"),
                ("Put* AbortMultipartUpload", "photos", ":photos/*"),
                ("GetObject ListBucket", "photos/*", ":photos"),
                ("ListBucket*", "*/*", ":photos"),
            ] {
                let error = read(effect, actions, resources, "").expect_err(actions);
                assert!(error.message.ends_with(needed), "{error}");
            }
            for (actions, resources) in [
                ("GetObject ListBucket", "photos photos/a"),
                ("GetObject ListBucket", "photos*"),
                ("GetBucketLocation", "photos"),
                ("*", "photos photos/a"),
                ("*", "photos/*"),
            ] {
                read(effect, actions, resources, "").expect(actions);
            }
        }
        let prefix = r#""StringLike": {"s3:prefix": "secret/*"}"#;
        assert!(read("Deny", "ListBucket", "photos", prefix).is_ok());
        assert!(read("Deny", "ListBucket GetObject", "photos photos/*", prefix).is_err());
        assert!(read("Deny", "*", "photos/*", prefix).is_err());
    }

    #[test]
    fn the_version_is_one_of_the_policy_language() {
        let with_version = |version: &str| {
            read_in(&format!(
                r#"{{"Version": "{version}", "Statement": {{"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"}}}}"#
            ))
        };
        for version in ["2012-10-17", "2008-10-17", ""] {
            assert_eq!(with_version(version).unwrap().statements.len(), 1, "{version}");
        }
        for version in ["31/01/2024", "2024-01-31", "1"] {
            let error = with_version(version).unwrap_err();
            assert!(error.message.contains(version) && error.message.contains("2012-10-17"), "{error}");
        }
    }

    #[test]
    fn what_cannot_be_expressed_is_refused() {
        for (part, value) in [
            ("Effect", r#""Maybe""#),
            ("Principal", r#""bob""#),
            ("Principal", r#"{"AWS": "arn:aws:iam:::user/eve"}"#),
            ("Principal", r#"{"Service": "logging.s3.amazonaws.com"}"#),
            ("NotPrincipal", r#""*""#),
            ("NotAction", r#""s3:GetObject""#),
            ("Action", r#""s3:PutBucketLogging""#),
            ("Action", r#""s3:PutBucketPolicy""#),
            ("Action", r#""s3:AbortMultipartUpload""#),
            ("Action", r#""s3:BypassGovernanceRetention""#),
            ("Action", r#""s3:GetObjec?""#),
            ("Resource", r#""arn:aws:s3:::other/*""#),
            ("Resource", r#""photos/*""#),
            ("Resource", r#""arn:aws:s3:::photos/home/${aws:PrincipalTag/team}/*""#),
            ("Condition", r#"{"StringEquals": {"aws:SourceVpc": "here"}}"#),
            ("Condition", r#"{"StringEquals": {"s3:RequestObjectTag/a": "b"}}"#),
            ("Condition", r#"{"StringEquals": {"aws:SourceIp": "10.0.0.1"}}"#),
            ("Condition", r#"{"Bool": {"aws:SecureTransport": "flase"}}"#),
            ("Condition", r#"{"NullIfExists": {"s3:prefix": true}}"#),
            ("Condition", r#"{"DateLessThan": {"aws:CurrentTime": "2030-01-01"}}"#),
            ("Condition", r#"{"StringLike": {"s3:prefix": "a?"}}"#),
            ("Condition", r#"{"StringNotEquals": {"s3:prefix": "home/${aws:username"}}"#),
            ("Condition", r#"{"Null": {"s3:prefix": true}, "Null": {"s3:x-amz-acl": true}}"#),
        ] {
            let error = with(part, value).expect_err(value);
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{value}: {error}");
        }
        for text in ["", "{}", r#"{"Statement": []"#, &"x".repeat(MAX_POLICY_BYTES + 1)] {
            assert_eq!(read_in(text).unwrap_err().code, ErrorCode::InvalidArgument);
        }
        let text = |principal: &str, condition: &str| {
            format!(
                r#"{{"Statement": {{"Effect": "Deny", "Principal": {principal}, "Action": "s3:PutObject",
                "Resource": "arn:aws:s3:::photos/*", "Condition": {condition}}}}}"#
            )
        };
        assert!(read_in(&text(r#""*""#, "{}")).is_ok());
        let elsewhere = r#"{"AWS": "arn:aws:iam::123456789012:user/bob"}"#;
        assert!(read_in(&text(elsewhere, "{}")).is_err(), "he could be here too");
        let here = |name: &str| text(&format!(r#"{{"AWS": "arn:aws:iam::000000000000:user/{name}"}}"#), "{}");
        assert!(read_in(&here("bob")).is_ok() && read_in(&here("eve")).is_err());
        let copies = r#"{"StringLike": {"s3:x-amz-copy-source": "secret/*"}}"#;
        assert!(read_in(&text(r#""*""#, copies)).is_err(), "dfsctl could still copy it");
    }
}
