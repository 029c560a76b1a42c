//! A bucket policy of MinIO, which decides only anonymous requests there.
//!
//! An Allow keeps its form, because `mc anonymous` removes only statements that look like its own. A Deny gets a condition, so
//! that it does not begin to bind users.

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::Statement;
use super::actions::{Actions, EVERY, LISTINGS, PARTS, ResourceKind};
use super::conditions::{Conditions, USERNAME};
use super::resources::{matches, patterns, remainders};

/// What a bucket policy can allow here.
#[rustfmt::skip]
const ALLOWABLE: [&str; 18] = [
    "GetObject", "GetObjectVersion", "PutObject", "DeleteObject", "DeleteObjectVersion", "GetObjectTagging",
    "PutObjectTagging", "DeleteObjectTagging", "PutObjectRetention", "PutObjectLegalHold", "ListBucket",
    "ListBucketVersions", "ListBucketMultipartUploads", "GetBucketLocation", "GetBucketVersioning",
    "GetBucketObjectLockConfiguration", "GetBucketPolicy", "GetBucketPolicyStatus",
];

/// A statement for everyone in MinIO's bucket `source`, as one for `bucket` here. None: nothing is left of it.
///
/// # Errors
/// If MinIO would refuse it.
pub fn anonymous_statement(
    statement: &Value,
    (source, bucket): (&str, &str),
    notes: &mut Vec<String>,
) -> Result<Option<Value>, String> {
    let statement = Statement::deserialize(statement).map_err(|error| error.to_string())?;
    let actions = Actions::read(&statement, notes)?;
    let (mut resources, mut kinds) = (Vec::new(), Vec::new());
    for pattern in patterns(&statement, false, notes)? {
        if matches(&pattern, source) {
            resources.push(bucket.to_owned());
            kinds.push(ResourceKind::Bucket);
        }
        for key in remainders(&pattern, &format!("{source}/")).into_iter().filter(|key| !key.is_empty()) {
            resources.push(format!("{bucket}/{key}"));
            kinds.push(ResourceKind::Object);
        }
    }
    let Some(mut conditions) = Conditions::read(&statement, None, notes) else { return Ok(None) };
    let mut names = Vec::new();
    for kind in [ResourceKind::Bucket, ResourceKind::Object].into_iter().filter(|kind| kinds.contains(kind)) {
        names.extend(actions.here(kind, false));
    }
    if statement.denies() {
        let of_listings = conditions.need_prefix();
        let is_part = |name: &str| PARTS.iter().any(|(part, ..)| *part == name);
        names.retain(|name| {
            (ALLOWABLE.contains(name) || is_part(name)) && (!of_listings || LISTINGS.contains(name))
        });
        conditions.0.insert(("Null".to_owned(), USERNAME.to_owned()), vec!["true".to_owned()]);
    } else {
        names.retain(|name| actions.has(name));
        for name in names.iter().filter(|name| !ALLOWABLE.contains(name) && name.starts_with(['P', 'D'])) {
            notes.extend(
                (!actions.is_every()).then(|| format!("a bucket policy cannot allow s3:{name} here")),
            );
        }
        names.retain(|name| ALLOWABLE.contains(name));
        let is_carried = |(part, kind, whole): &(&str, ResourceKind, &str)| {
            *kind == ResourceKind::Object && actions.has(part) && names.contains(whole)
        };
        let parts = PARTS.into_iter().filter(is_carried).map(|(part, ..)| part);
        let parts: Vec<&str> = parts.filter(|part| *part != "GetObjectVersionAttributes").collect();
        names.extend(parts);
    }
    // The cluster refuses a Deny of `s3:*` that names no object.
    if actions.is_every()
        && !names.is_empty()
        && (!statement.denies() || kinds.contains(&ResourceKind::Object))
    {
        names = vec![EVERY];
    }
    Ok(statement.written(&names, &resources, &conditions).map(|mut written| {
        written["Principal"] = json!({"AWS": ["*"]});
        written
    }))
}
