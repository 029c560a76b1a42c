//! Finds the parts of a policy that no request can match. Their author would believe that a Deny protects something.
//!
//! It reads statements as they are stored, so one check serves bucket, IAM, key and session policies, the translation of MinIO's
//! policies, and the policies that earlier releases have accepted. `bucket` is that of a bucket policy, and None for the others.

use std::sync::LazyLock;

use dfs_proto::v1::{PolicyCondition, PolicyStatement, PolicyTest};

use crate::minio_policy::matches;
use crate::{Target, iam};

const ARN: &str = "arn:aws:s3:::";
const LISTINGS: [&str; 4] = [
    "s3:ListBucket",
    "s3:ListBucketVersions",
    "s3:ListBucketMultipartUploads",
    "s3:ListenBucketNotification",
];
/// In a bucket policy, every change of the bucket.
const BUCKET_SETTINGS: &str = "s3:PutBucketSettings";
#[rustfmt::skip]
const CANNED_ACLS: [&str; 8] = [
    "private", "public-read", "public-read-write", "authenticated-read", "aws-exec-read", "bucket-owner-read",
    "bucket-owner-full-control", "log-delivery-write",
];

struct KnownAction {
    name: &'static str,
    lowercase: String,
    target: Target,
}

static ACTIONS: LazyLock<Vec<KnownAction>> = LazyLock::new(|| {
    let mut all: Vec<_> = iam::actions().chain([(BUCKET_SETTINGS, Target::Bucket)]).collect();
    all.sort_unstable_by_key(|(name, _)| *name);
    all.dedup();
    let known = |(name, target): (&'static str, Target)| KnownAction {
        name,
        lowercase: name.to_ascii_lowercase(),
        target,
    };
    all.into_iter().map(known).collect()
});

/// The actions that a pattern in lower case stands for.
fn named(pattern: &str, bucket: Option<&str>) -> Vec<&'static KnownAction> {
    let can_bind = |action: &&KnownAction| match bucket {
        Some(_) => action.target != Target::Service && action.name != "s3:CreateBucket",
        None => action.name != BUCKET_SETTINGS,
    };
    ACTIONS.iter().filter(can_bind).filter(|action| matches(pattern, &action.lowercase)).collect()
}

/// Whether some request has an action that this pattern in lower case names.
pub fn is_action(pattern: &str, bucket: Option<&str>) -> bool {
    !named(pattern, bucket).is_empty()
}

/// Whether a Deny of this pattern in lower case, which names no action, may be left out: it is about a service that a cluster does
/// not have. `s4:GetObject` is a slip, and a cluster has STS and administrators, which no policy limits.
pub fn is_of_absent_service(pattern: &str) -> bool {
    pattern.split_once(':').is_some_and(|(service, name)| {
        let is_slip = !service.starts_with("s3-") && ACTIONS.iter().any(|one| one.lowercase[3..] == *name);
        !["s3", "sts", "admin"].contains(&service) && !is_slip
    })
}

/// Why the first faulty Deny protects less than it seems to, with the way out.
pub fn deny_flaw(statements: &[PolicyStatement], bucket: Option<&str>) -> Option<String> {
    let denies = || statements.iter().filter(|statement| statement.denies);
    let resources: Vec<String> = denies().flat_map(|one| one.resources.clone()).collect();
    denies().find_map(|statement| {
        let actions: Vec<_> = statement.actions.iter().map(|pattern| named(pattern, bucket)).collect();
        let any_action = |target| actions.iter().flatten().any(|action| action.target == target);
        let of_resource = |pattern: &String| {
            resource_flaw(
                pattern,
                &statement.resources,
                any_action(Target::Object),
                any_action(Target::Bucket),
            )
        };
        let of_action = |(pattern, named): (&String, &Vec<&'static KnownAction>)| {
            // Only a Deny of the same actions makes up for a bucket that is named without its objects.
            let alike = || denies().filter(|one| one.actions.iter().any(|other| matches(other, pattern)));
            let covered: Vec<String> = alike().flat_map(|one| one.resources.clone()).collect();
            let bare = statement.resources.iter().find(|one| is_without_objects(one, &covered));
            let misses_objects = !statement.conditions.iter().any(|one| needs(one, "s3:prefix"))
                && named
                    .iter()
                    .any(|action| ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"].contains(&action.name))
                && (bare.is_some() || !alike().any(|one| has_resource(one, Target::Object, bucket)));
            let shown = shown(pattern, named);
            let of_condition = |condition| condition_flaw(condition, shown, named, statement, bucket);
            unmatched(statement, pattern, bucket)
                .or_else(|| {
                    misses_objects
                        .then(|| lacks_resource(shown, Target::Object, bare.map(String::as_str).or(bucket)))
                })
                .or_else(|| statement.conditions.iter().find_map(of_condition))
        };
        let mut of_actions = statement.actions.iter().zip(&actions).filter(|(_, named)| !named.is_empty());
        let flaw =
            statement.resources.iter().find_map(of_resource).or_else(|| of_actions.find_map(of_action));
        flaw.or_else(|| prefix_with_bucket(statement, &resources, bucket))
    })
}

/// A prefix is relative to its bucket. A folder can have the name of its bucket, and then one of `all` resources says so.
fn prefix_with_bucket(statement: &PolicyStatement, all: &[String], bucket: Option<&str>) -> Option<String> {
    let is_positive = |one: &&PolicyCondition| matches!(one.test(), PolicyTest::Equals | PolicyTest::Like);
    let prefixes = statement.conditions.iter().filter(|one| one.fact == "s3:prefix").filter(is_positive);
    prefixes.flat_map(|one| &one.values).find_map(|written| {
        let path = ["s3://", ARN].iter().fold(written.as_str(), |path, start| path.trim_start_matches(*start));
        let (name, meant) = path.split_once('/').filter(|(name, _)| !name.contains('*'))?;
        let mut named = statement.resources.iter().filter_map(|one| one.split('/').next()).chain(bucket);
        let folder = format!("{name}/{name}/");
        (named.any(|one| one == name) && !all.iter().any(|one| one.starts_with(&folder))).then(|| {
            format!(
                "the s3:prefix {written:?} begins with the name of its bucket: write {meant:?}. If the bucket has a folder of its own \
                 name, add the resource {ARN}{folder}*"
            )
        })
    })
}

/// Why an action of an Allow or a Deny applies to none of the statement's resources. As in AWS, a wildcard needs a resource for only
/// one of its actions.
pub fn unmatched(statement: &PolicyStatement, pattern: &str, bucket: Option<&str>) -> Option<String> {
    let mut named = named(pattern, bucket);
    // `s3:List*` is about listings, although it also matches this action on objects.
    if named.len() > 1 {
        named.retain(|action| action.name != "s3:ListMultipartUploadParts");
    }
    let kinds = [Target::Object, Target::Bucket, Target::Service];
    let mut kinds =
        kinds.into_iter().filter(|kind| named.iter().any(|action| action.target == *kind)).peekable();
    let first = *kinds.peek()?;
    (!kinds.any(|kind| has_resource(statement, kind, bucket)))
        .then(|| lacks_resource(shown(pattern, &named), first, bucket))
}

fn shown<'p>(pattern: &'p str, named: &[&'static KnownAction]) -> &'p str {
    named.iter().find(|action| action.lowercase == pattern).map_or(pattern, |action| action.name)
}

fn lacks_resource(action: &str, target: Target, bucket: Option<&str>) -> String {
    let bucket = bucket.unwrap_or("BUCKET");
    let (what, resource) = match target {
        Target::Object => ("objects", format!("{bucket}/*")),
        Target::Bucket => ("the bucket itself", bucket.to_owned()),
        Target::Service => ("all buckets", "*".to_owned()),
    };
    format!(
        "{action} acts on {what}, and has no effect there unless its statement has a resource such as {ARN}{resource}"
    )
}

fn has_resource(statement: &PolicyStatement, target: Target, bucket: Option<&str>) -> bool {
    let is_stars = |text: &str| text.bytes().all(|byte| byte == b'*');
    // As at MinIO, `BUCKET/*` in a Deny of a user, a key or a session names the bucket too.
    let has_bucket_in_key = statement.denies && bucket.is_none();
    statement.resources.iter().any(|pattern| match (target, pattern.split_once('/'), bucket) {
        (Target::Object, Some((_, key)), _) => !key.is_empty(),
        (Target::Object, None, Some(_)) => pattern.ends_with('*'),
        (Target::Object, None, None) => pattern.contains('*'),
        (Target::Bucket, None, _) => true,
        (Target::Bucket, Some((_, key)), _) => has_bucket_in_key && is_stars(key),
        (Target::Service, None, _) => is_stars(pattern),
        (Target::Service, Some((name, key)), _) => has_bucket_in_key && is_stars(name) && is_stars(key),
    })
}

/// What the author of a resource in a Deny has meant, if the resource is a known slip and none of `all` covers that. Keys can end in a
/// slash or a space, so a statement can name such a key beside what it seems to mean.
pub(crate) fn intended(pattern: &str, all: &[String], is_about_objects: bool) -> Option<String> {
    let is_invisible =
        |c: char| c.is_whitespace() || c.is_control() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{feff}');
    let path = pattern.trim_matches(is_invisible).replace('\\', "/");
    let path = ["s3://", "s3a://", "dfs://", ARN]
        .iter()
        .fold(&path[..], |path, start| path.trim_start_matches(*start));
    let path = path.trim_start_matches('/');
    let (name, key) = path.split_once('/').map_or((path, None), |(name, key)| (name, Some(key)));
    let name = if name.contains("${") || may_be_key(name, is_about_objects) {
        name.to_owned()
    } else {
        name.trim().to_ascii_lowercase()
    };
    let mut meant = match key {
        Some(key) => format!("{name}/{}", key.trim_start_matches('/').trim_start_matches("./")),
        None => name,
    };
    if is_about_objects && meant.ends_with('/') {
        meant.push('*');
    }
    (meant != pattern && !is_covered(&meant, all)).then_some(meant)
}

fn is_covered(pattern: &str, all: &[String]) -> bool {
    all.iter()
        .any(|one| one == pattern || one.strip_suffix('*').is_some_and(|start| pattern.starts_with(start)))
}

/// Whether the resource is the name of a bucket, and none of `all` can match an object of it.
pub(crate) fn is_without_objects(pattern: &str, all: &[String]) -> bool {
    let start = format!("{pattern}/");
    let has_objects = |one: &String| {
        one.starts_with(&start) || one.split_once('*').is_some_and(|(head, _)| start.starts_with(head))
    };
    !pattern.contains(['/', '*']) && !all.iter().any(has_objects)
}

/// A `*` also matches slashes, so `*.PDF` names objects of every bucket.
fn may_be_key(name: &str, is_about_objects: bool) -> bool {
    is_about_objects && name.starts_with('*')
}

/// Whether some bucket can have a name that the start of this resource matches.
pub(crate) fn names_bucket(pattern: &str, is_about_objects: bool) -> bool {
    let name = pattern.split('/').next().unwrap_or_default();
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-*".contains(&byte);
    !name.is_empty()
        && (name.contains("${") || may_be_key(name, is_about_objects) || name.bytes().all(is_plain))
        && !pattern.contains(ARN)
}

fn resource_flaw(pattern: &str, all: &[String], on_objects: bool, on_buckets: bool) -> Option<String> {
    let is_bare_bucket = !on_buckets && on_objects && is_without_objects(pattern, all);
    let meant = intended(pattern, all, on_objects).or_else(|| is_bare_bucket.then(|| format!("{pattern}/*")));
    match meant {
        Some(meant) if names_bucket(&meant, on_objects) => {
            Some(format!("the Deny on {pattern:?} does not protect {meant}: write {ARN}{meant}"))
        }
        None if names_bucket(pattern, on_objects) => None,
        _ => Some(format!("the Deny on {pattern:?} names no bucket: write each resource as {ARN}BUCKET/KEY")),
    }
}

/// Whether only requests that have this fact can meet the condition.
fn needs(condition: &PolicyCondition, fact: &str) -> bool {
    condition.fact.starts_with(fact)
        && match condition.test() {
            PolicyTest::Equals | PolicyTest::Like => !condition.if_exists,
            PolicyTest::Absent => condition.values.iter().all(|value| value == "false"),
            _ => false,
        }
}

fn condition_flaw(
    condition: &PolicyCondition,
    action: &str,
    named: &[&'static KnownAction],
    statement: &PolicyStatement,
    bucket: Option<&str>,
) -> Option<String> {
    let applies = |test: fn(&str) -> bool| {
        named.iter().any(|one| test(one.name) && has_resource(statement, one.target, bucket))
    };
    let (fact, is_equals) = (condition.fact.as_str(), condition.test() == PolicyTest::Equals);
    let value = |test: fn(&str) -> bool| condition.values.iter().find(|value| is_equals && test(value));
    let sets_acl = |name: &str| {
        name.ends_with("Acl") && name.starts_with("s3:Put")
            || ["s3:PutObject", "s3:CreateBucket"].contains(&name)
    };
    let has_tags = |name: &str| {
        name.starts_with("s3:GetObject")
            || name.contains("Object") && (name.ends_with("Tagging") || name.ends_with("Acl"))
    };
    let why = if needs(condition, "s3:prefix") && !applies(|name| LISTINGS.contains(&name)) {
        let bucket = bucket.unwrap_or("BUCKET");
        format!(
            "only listings have an s3:prefix: give it a statement without that condition, in which a folder is the resource \
             {ARN}{bucket}/FOLDER/*"
        )
    } else if (needs(condition, "s3:x-amz-acl") || needs(condition, "s3:x-amz-grant-")) && !applies(sets_acl)
    {
        format!("only requests that set an ACL have {fact}: give it a statement without that condition")
    } else if needs(condition, "s3:ExistingObjectTag/") && !applies(has_tags) {
        "it cannot depend on the tags of an object: give it a statement without that condition".to_owned()
    } else if fact == "aws:SecureTransport" {
        format!(
            "{fact} is never {:?}: write \"true\" or \"false\"",
            value(|text| !["true", "false"].iter().any(|flag| text.eq_ignore_ascii_case(flag)))?
        )
    } else if fact == "s3:x-amz-acl" {
        format!(
            "{:?} is no canned ACL: write one such as \"public-read\"",
            value(|text| !text.is_empty() && !CANNED_ACLS.contains(&text))?
        )
    } else if fact == "s3:x-amz-server-side-encryption" && is_equals {
        format!(
            "{:?} is no algorithm: write \"AES256\" or \"aws:kms\"",
            value(|text| !["", "AES256", "aws:kms", "aws:kms:dsse"].contains(&text))?
        )
    } else if let Some((written, meant)) = misspelled_name(condition) {
        format!("no request has the {fact} {written:?}: write {meant:?}")
    } else {
        format!(
            "StringEquals takes the * in {:?} literally: use StringLike",
            value(|text| text.contains('*'))?
        )
    };
    Some(format!("{action} would not be denied, because {why}"))
}

/// A prefix or a user's name that is written as a path or an ARN, or with spaces around it, and what it stands for.
fn misspelled_name(condition: &PolicyCondition) -> Option<(&str, &str)> {
    if !matches!(condition.test(), PolicyTest::Equals | PolicyTest::Like) {
        return None;
    }
    let meant = |written| -> &str {
        let text = str::trim(written);
        match condition.fact.as_str() {
            "s3:prefix" if text != "/" => text.trim_start_matches('/'),
            "aws:username" if text.starts_with("arn:") => text.rsplit('/').next().unwrap_or(text),
            "aws:username" => text,
            _ => written,
        }
    };
    let values = || condition.values.iter().map(String::as_str);
    // A list may have both spellings.
    values().map(|written| (written, meant(written))).find(|(_, meant)| values().all(|other| other != *meant))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ACTION,ACTION|RESOURCE,RESOURCE`, perhaps with `|KEY|VALUE` of a StringEquals.
    fn flaw(text: &str, bucket: Option<&str>) -> Option<String> {
        let parts: Vec<&str> = text.split('|').collect();
        let conditions = parts.get(2).map(|fact| PolicyCondition {
            test: PolicyTest::Equals.into(),
            fact: (*fact).to_owned(),
            values: vec![parts[3].to_owned()],
            ..Default::default()
        });
        let statement = PolicyStatement {
            denies: true,
            actions: parts[0].split(',').map(|name| format!("s3:{}", name.to_ascii_lowercase())).collect(),
            resources: parts[1].split(',').map(str::to_owned).collect(),
            conditions: conditions.into_iter().collect(),
            ..Default::default()
        };
        deny_flaw(&[statement], bucket)
    }

    #[test]
    fn a_deny_that_protects_nothing_gets_the_way_out() {
        for bucket in [None, Some("b")] {
            for resource in
                ["b/hr/", "b/hr/* ", " b/hr/*", "/b/hr/*", "s3://b/hr/*", "B/hr/*", "b//hr/*", "b\\hr\\*"]
            {
                let found = flaw(&format!("GetObject|{resource}"), bucket).expect(resource);
                assert!(found.ends_with("write arn:aws:s3:::b/hr/*"), "{found}");
            }
            for (text, part) in [
                ("GetObject|b", ":b/*"),
                ("GetObject|a/*,b", ":b/*"),
                ("*|b", "acts on objects"),
                ("Delete*|b", "acts on objects"),
                ("*|a/*,b", ":b/*"),
                ("DeleteBucket|*_old", "names no bucket"),
                ("GetObject|my_bucket/*", "names no bucket"),
                ("GetObject,ListBucket|b/hr/*", "s3:ListBucket acts on the bucket"),
                ("List*|b/hr/*", "acts on the bucket"),
                ("GetObject|b/*|s3:prefix|hr/", "only listings"),
                ("ListBucket|b|s3:prefix|hr/*", "StringLike"),
                ("GetObject|b/*|aws:SecureTransport|flase", "never"),
                ("GetObject,ListBucket|a,b,b/*", ":a/*"),
                ("ListBucket|b|s3:prefix|b/hr/", "write \"hr/\""),
                ("ListBucket|b|s3:prefix|s3://b/hr/", "write \"hr/\""),
                ("GetObject|b/*|s3:x-amz-acl|private", "set an ACL"),
                ("PutObject|b/*|s3:x-amz-acl|public_read", "canned"),
                ("PutObject|b/*|s3:x-amz-server-side-encryption|aes256", "AES256"),
                ("ListBucket|b|s3:prefix|/hr/", "write \"hr/\""),
                ("ListBucket|b|s3:prefix|hr/ ", "write \"hr/\""),
                ("GetObject|b/*|aws:username|arn:aws:iam:::user/ann", "write \"ann\""),
                ("Abort*|b/*|s3:ExistingObjectTag/a|b", "tags"),
            ] {
                let found = flaw(text, bucket).expect(text);
                assert!(found.contains(part), "{text}: {found}");
            }
        }
    }

    #[test]
    fn a_deny_that_binds_passes() {
        for text in [
            "GetObject|b/hr/,b/hr/*",
            "GetObject|b,b/a b/*",
            "*|b/hr/*",
            "*|*",
            "*|b|s3:prefix|hr/",
            "DeleteBucket|b",
            "GetObject|b/hr",
            "GetObject|b/*|aws:SecureTransport|FALSE",
            "ListBucket|b,b/b/*|s3:prefix|b/hr/",
            "ListMultipartUploadParts|b/a",
            "PutObject|b/${aws:username}/*|s3:x-amz-acl|public-read",
        ] {
            assert_eq!([None, Some("b")].map(|bucket| flaw(text, bucket)), [None, None], "{text}");
        }
        for text in ["ListBucket|b/*", "GetObject|*.PDF", "GetObject|*_private/*", "*|a,b,*/hr/*"] {
            assert_eq!(flaw(text, None), None, "{text}");
        }
        assert!(flaw("ListBucket|b/*", Some("b")).is_some() && flaw("ListAllMyBuckets|b", None).is_some());
    }

    #[test]
    fn only_other_services_are_left_out() {
        assert!(["kms:*", "iam:passrole"].into_iter().all(is_of_absent_service));
        assert!(
            !["s4:getobject", "sts:assumerole", "admin:*", "s3:x", "x"].into_iter().any(is_of_absent_service)
        );
    }
}
