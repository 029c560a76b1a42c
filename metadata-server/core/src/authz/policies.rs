//! Statements of bucket policies: what can be in one, and whether it holds for a request. A document of S3 becomes such
//! statements before it is proposed (`metadata-server/service/src/handlers/buckets/policy_document.rs`).

// The type alone: `std::net` has sockets too.
use core::net::IpAddr;
use std::borrow::Cow;

use dfs_proto::v1;
use dfs_proto::v1::PolicyTest;
use dfs_types::ids::hex;
use dfs_types::limits::{MAX_POLICY_BYTES, MAX_POLICY_TEXTS};

use super::tags::Found;
use super::{EVERYONE, S3Action, Target, Viewer, deny_readings};
use crate::rules::forms::{self, Check, invalid};

/// Begins the name of a fact about a tag that a file has.
pub const TAG_FACT: &str = "s3:ExistingObjectTag/";
pub const SECURE_TRANSPORT: &str = "aws:SecureTransport";
/// A request has these two among its headers, under these names.
pub const REFERER: &str = "aws:Referer";
pub const DELIMITER: &str = "s3:delimiter";
const USER_ID: &str = "aws:userid";
const USER_NAME: &str = "aws:username";
/// The facts that can stand in a resource or a value, as in `${aws:username}`. Neither has a star.
pub const VARIABLES: [&str; 2] = [USER_ID, USER_NAME];
/// The facts that conditions can name, beside tags. Those that begin with `s3:x-amz-` are headers of the request.
pub const FACTS: &[&str] = &[
    REFERER,
    SECURE_TRANSPORT,
    "aws:SourceIp",
    USER_ID,
    USER_NAME,
    DELIMITER,
    "s3:prefix",
    "s3:x-amz-acl",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
];

/// Form and bounds of a policy.
pub(crate) fn check(policy: &v1::BucketPolicy) -> Check {
    forms::at_most(policy.document.as_bytes(), MAX_POLICY_BYTES, "bytes of a bucket policy")?;
    if policy.statements.is_empty() {
        return Err(invalid("a bucket policy has at least one statement"));
    }
    let (mut texts, mut bytes) = (0, 0);
    for statement in &policy.statements {
        if statement.principals.is_empty() || statement.actions.is_empty() || statement.resources.is_empty() {
            return Err(invalid("a statement of a policy needs principals, actions and resources"));
        }
        statement.principals.iter().try_for_each(|id| forms::id(id, "principal of a statement"))?;
        let values = statement.conditions.iter().flat_map(|condition| &condition.values);
        let all = statement.actions.iter().chain(&statement.resources).chain(values);
        bytes += all.clone().map(String::len).sum::<usize>();
        texts += statement.principals.len() + all.count();
        statement.conditions.iter().try_for_each(check_condition)?;
        if statement.conditions.iter().any(|condition| condition.fact.starts_with(TAG_FACT)) {
            check_actions_on_tagged(&statement.actions)?;
        }
    }
    if texts > MAX_POLICY_TEXTS || bytes > 2 * MAX_POLICY_BYTES {
        return Err(invalid(format!(
            "a bucket policy can have at most {MAX_POLICY_TEXTS} principals, actions, resources and values together"
        )));
    }
    Ok(())
}

/// Refuses actions that cannot depend on tags, because they do not need a version that exists.
fn check_actions_on_tagged(patterns: &[String]) -> Check {
    let mut others =
        S3Action::ALL.iter().filter(|action| !action.is_of_version() && !action.comes_with_listing());
    match others.find(|action| names(patterns, **action)) {
        Some(other) => Err(invalid(format!("{} cannot depend on the tags of a file", other.as_str()))),
        None => Ok(()),
    }
}

/// Whether one of these patterns names the action. S3 does not distinguish large and small letters there, and statements are
/// stored with small ones.
pub(crate) fn names(patterns: &[String], action: S3Action) -> bool {
    let name = action.as_str().to_ascii_lowercase();
    patterns.iter().any(|pattern| fits(pattern, &name))
}

/// Form of a condition.
pub fn check_condition(condition: &v1::PolicyCondition) -> Check {
    let is_known = FACTS.contains(&condition.fact.as_str()) || condition.fact.starts_with(TAG_FACT);
    let is_good = |value: &String| match condition.test() {
        PolicyTest::InNetwork | PolicyTest::NotInNetwork => network(value).is_some(),
        PolicyTest::Absent => value == "true" || value == "false",
        _ => true,
    };
    if !is_known || condition.test() == PolicyTest::Unspecified || !condition.values.iter().all(is_good) {
        return Err(invalid(format!(
            "a condition about {:?} has an unknown name, test or value",
            condition.fact
        )));
    }
    Ok(())
}

/// Whether members below feature level 9 would refuse this statement, or not enforce it.
pub fn is_of_level_9(statement: &v1::PolicyStatement) -> bool {
    let is_new = |fact: &str| [REFERER, DELIMITER, USER_ID, USER_NAME].contains(&fact);
    let values = statement.conditions.iter().flat_map(|condition| &condition.values);
    let is_named = |action: &S3Action| statement.actions.contains(&action.as_str().to_ascii_lowercase());
    statement.resources.iter().chain(values).any(|text| text.contains("${"))
        || statement.conditions.iter().any(|condition| is_new(&condition.fact))
        || (S3Action::ALL.iter().any(|action| action.comes_with_listing() && is_named(action))
            && !names(&statement.actions, S3Action::ListBucket))
}

/// A text with the values of its variables. None: one has no value, and the text then equals nothing.
pub fn substituted<'t>(text: &'t str, value_of: impl Fn(&str) -> Option<String>) -> Option<Cow<'t, str>> {
    let mut pieces = text.split("${");
    let mut result = Cow::Borrowed(pieces.next()?);
    for piece in pieces {
        let (variable, rest) = piece.split_once('}')?;
        result = Cow::Owned(format!("{result}{}{rest}", value_of(variable)?));
    }
    Some(result)
}

/// Anonymous callers have no name and no id.
pub(super) fn variable(viewer: &Viewer, name: &str) -> Option<String> {
    let user = (!viewer.is_stranger()).then(|| viewer.row())?;
    match name.to_ascii_lowercase().as_str() {
        USER_NAME if user.aws_username.is_empty() => Some(user.name.clone()),
        USER_NAME => Some(user.aws_username.clone()),
        USER_ID => Some(hex(&user.principal_id)),
        _ => None,
    }
}

fn any_matches(texts: &[String], viewer: &Viewer, found: &str, compare: fn(&str, &str) -> bool) -> bool {
    let mut texts = texts.iter().filter_map(|text| substituted(text, |name| variable(viewer, name)));
    texts.any(|text| compare(&text, found))
}

/// Whether a statement is about what the viewer wants to do.
pub(super) fn holds(
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> bool {
    statement.principals.iter().any(|id| viewer.is_meant_by(id)) && is_about(statement, viewer, called) && {
        let bucket = &target.bucket.name;
        let file = called.is_of_file().then(|| format!("{bucket}/{}", target.key));
        applies(statement, viewer, file.as_ref().unwrap_or(bucket), target, called)
    }
}

/// As at MinIO, a Deny of deleting an object also protects its versions. The other version forms need the plain action anyway.
fn is_about(statement: &v1::PolicyStatement, viewer: &Viewer, called: S3Action) -> bool {
    names(&statement.actions, called)
        || deny_readings::names_action(statement, viewer, called.as_str())
        || (statement.denies
            && called == S3Action::DeleteObjectVersion
            && viewer.has_strict_denies()
            && names(&statement.actions, S3Action::DeleteObject))
}

/// Whether a statement holds for the keys that it names, whichever these are. Only for actions whose conditions look neither at
/// a prefix nor at tags.
pub(super) fn holds_for_some_key(
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    called: S3Action,
) -> bool {
    let target = Target::of(bucket);
    statement.principals.iter().any(|id| viewer.is_meant_by(id))
        && is_about(statement, viewer, called)
        && meets_conditions(statement, viewer, &target, called)
}

/// Whether a statement names the resource, and its conditions are met.
pub(super) fn applies(
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    resource: &str,
    target: &Target<'_>,
    called: S3Action,
) -> bool {
    names_resource(statement, viewer, resource) && meets_conditions(statement, viewer, target, called)
}

pub(super) fn names_resource(statement: &v1::PolicyStatement, viewer: &Viewer, resource: &str) -> bool {
    any_matches(&statement.resources, viewer, resource, fits)
        || deny_readings::names_resource(statement, viewer, resource)
}

/// Whether one of the statement's resources passes the test, with the viewer's values for its variables.
pub(super) fn any_resource(
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    test: impl Fn(&str) -> bool,
) -> bool {
    let mut patterns =
        statement.resources.iter().filter_map(|text| substituted(text, |name| variable(viewer, name)));
    patterns.any(|pattern| test(&pattern))
}

pub(super) fn meets_conditions(
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> bool {
    statement.conditions.iter().all(|condition| {
        is_met(condition, statement, viewer, target, called)
            || deny_readings::meets(condition, statement, viewer)
    })
}

/// Whether a statement allows something to everybody, wherever they are.
pub(crate) fn is_public(statement: &v1::PolicyStatement) -> bool {
    // As in S3, a very wide range of addresses counts as everybody.
    let is_narrow = |text: &String| match network(text) {
        Some((IpAddr::V4(_), bits)) => bits >= 8,
        Some((IpAddr::V6(_), bits)) => bits >= 32,
        None => false,
    };
    let is_limited = |condition: &v1::PolicyCondition| {
        condition.test() == PolicyTest::InNetwork && condition.values.iter().all(is_narrow)
    };
    !statement.denies
        && statement.principals.iter().any(|id| id.as_ref() == EVERYONE.as_bytes())
        && !statement.conditions.iter().any(is_limited)
}

fn is_met(
    condition: &v1::PolicyCondition,
    statement: &v1::PolicyStatement,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> bool {
    // These headers were compared with the first request of the upload. Later requests do not have them.
    if target.goes_on && condition.fact.starts_with("s3:x-amz-") {
        return !statement.denies;
    }
    let test = condition.test();
    if matches!(test, PolicyTest::InNetwork | PolicyTest::NotInNetwork) {
        let address = &viewer.facts().address;
        if address.is_empty() {
            // The address is not known. So the statement allows nothing, but it still forbids.
            return statement.denies;
        }
        let is_there = condition.values.iter().any(|text| is_in(text, address));
        return is_there == (test == PolicyTest::InNetwork);
    }
    let (tags, of_user);
    let found = match condition.fact.strip_prefix(TAG_FACT) {
        Some(name) => {
            tags = match viewer.tags_of(target) {
                Found::Tags(tags) => tags,
                Found::Compared => return !statement.denies,
                Found::Unknown => return statement.denies,
            };
            tags.get(name).map(String::as_str)
        }
        None if VARIABLES.contains(&condition.fact.as_str()) => {
            of_user = variable(viewer, &condition.fact);
            of_user.as_deref()
        }
        None => value_of(&condition.fact, viewer, target, called),
    };
    let any = |compare: fn(&str, &str) -> bool| {
        found.is_some_and(|found| any_matches(&condition.values, viewer, found, compare))
    };
    match test {
        PolicyTest::Absent => {
            condition.values.iter().any(|value| (value.as_str() == "true") == found.is_none())
        }
        _ if condition.if_exists && found.is_none() => true,
        PolicyTest::Equals => any(|value, found| value == found),
        PolicyTest::NotEquals => !any(|value, found| value == found),
        PolicyTest::Like => any(fits),
        PolicyTest::NotLike => !any(fits),
        // Only a newer release could have written this test. So the statement allows nothing, but it still forbids.
        PolicyTest::Unspecified | PolicyTest::InNetwork | PolicyTest::NotInNetwork => statement.denies,
    }
}

fn value_of<'a>(fact: &str, viewer: &'a Viewer, target: &Target<'a>, called: S3Action) -> Option<&'a str> {
    if fact == "s3:prefix" {
        let lists =
            [S3Action::ListBucket, S3Action::ListBucketVersions, S3Action::ListBucketMultipartUploads];
        return lists.contains(&called).then_some(target.key);
    }
    if [REFERER, DELIMITER].contains(&fact) {
        return viewer.header(fact);
    }
    if fact == SECURE_TRANSPORT {
        // Only gateways have ports without TLS.
        return Some(if viewer.facts().plain_http { "false" } else { "true" });
    }
    let name = fact.strip_prefix("s3:")?;
    if name == "x-amz-server-side-encryption" && !viewer.facts().by_s3 {
        // All content is encrypted in this way. Only clients of S3 have a header that asks for it.
        return Some("AES256");
    }
    viewer.header(name)
}

/// Whether a text fits a pattern, in which a star stands for any text.
pub fn fits(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut left) = text.strip_prefix(first) else { return false };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in middle.split('*') {
        let Some(at) = left.find(part) else { return false };
        left = &left[at + part.len()..];
    }
    left.ends_with(last)
}

/// An address, and how many of its first bits count.
pub(super) fn network(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
    let address: IpAddr = address.parse().ok()?;
    let most = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.map_or(Some(most), |bits| bits.parse().ok())?;
    (bits <= most).then_some((address, bits))
}

pub(super) fn is_in(text: &str, address: &[u8]) -> bool {
    let Some((network, bits)) = network(text) else { return false };
    let base = match network {
        IpAddr::V4(base) => base.octets().to_vec(),
        IpAddr::V6(base) => base.octets().to_vec(),
    };
    let is_same = |bit: usize| (base[bit / 8] ^ address[bit / 8]) & (0x80 >> (bit % 8)) == 0;
    base.len() == address.len() && (0..bits as usize).all(is_same)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, text, expected) in [
            ("photos", "photos", true),
            ("photos", "photos/a", false),
            ("*", "", true),
            ("photos/*", "photos/a/b", true),
            ("photos/*", "photos", false),
            ("photos/*.jpg", "photos/.jpg", true),
            ("photos/*.jpg", "photos/jpg", false),
            ("a*a", "a", false),
            ("a*b*c", "aXbYc", true),
            ("a*b*c", "acb", false),
            ("a**c", "abc", true),
            ("*/ü*", "x/ü", true),
        ] {
            assert_eq!(fits(pattern, text), expected, "{pattern} {text}");
        }
        // Many stars take no more time than few. Code that tried all ways to put texts in their places would never end here.
        assert!(!fits(&"*a".repeat(10_000), &format!("{}b", "a".repeat(1000))));
    }

    #[test]
    fn addresses_are_in_their_networks() {
        let cases: [(&str, &[u8], bool); 8] = [
            ("10.0.0.0/8", &[10, 9, 8, 7], true),
            ("10.0.0.0/8", &[11, 0, 0, 0], false),
            ("10.0.0.7", &[10, 0, 0, 7], true),
            ("10.0.0.7", &[10, 0, 0, 6], false),
            ("0.0.0.0/0", &[1, 2, 3, 4], true),
            ("0.0.0.0/0", &[], false),
            ("::/0", &[1, 2, 3, 4], false),
            ("10.0.0.0/33", &[10, 0, 0, 0], false),
        ];
        for (text, address, expected) in cases {
            assert_eq!(is_in(text, address), expected, "{text} {address:?}");
        }
        assert!(network("office").is_none() && network("10.0.0.0/x").is_none());
    }
}
