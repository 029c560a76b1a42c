//! The statements of a bucket policy that come from an import.

use s3_protocol::minio_policy::anonymous_statement;
use serde_json::{Value, json};

use crate::import::remarks::Remarks;

/// Begins the `Sid` of each statement from MinIO's bucket policy. A later import replaces these.
pub const ANONYMOUS_SID: &str = "ImportedAnonymous";
/// The same for those into which imports up to 1.0.0-rc.1 have compiled the policies of users.
const USERS_SID: &str = "ImportedUsers";
/// Before a user's name in a principal.
const USER_ARN: &str = "arn:aws:iam:::user/";

pub(super) fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(many) => many,
        one => std::slice::from_ref(one),
    }
}

pub fn statements_of(document: &Value) -> &[Value] {
    one_or_many(&document["Statement"])
}

/// Whether a statement of a bucket policy has the principal `*`.
pub fn is_for_everyone(statement: &Value) -> bool {
    let principal = &statement["Principal"];
    principal == "*" || one_or_many(&principal["AWS"]).iter().any(|name| name == "*")
}

/// The policy of MinIO's bucket `source`, for `bucket` here.
pub fn anonymous_statements(
    document: &Value,
    source: &str,
    bucket: &str,
    remarks: &mut Remarks,
) -> Vec<Value> {
    let what = format!("policy of the bucket {source}");
    let (mut statements, mut notes) = (Vec::new(), Vec::new());
    for statement in statements_of(document) {
        if !is_for_everyone(statement) {
            remarks
                .note(what.clone(), "statements that name users have no effect at MinIO, and are not taken");
            continue;
        }
        match anonymous_statement(statement, (source, bucket), &mut notes) {
            Ok(taken) => statements.extend(taken),
            Err(why) => {
                // It may be a Deny.
                remarks.leave_out(what, format!("none of it is taken, because it cannot be read: {why}"));
                return Vec::new();
            }
        }
    }
    notes.into_iter().for_each(|note| remarks.leave_out(what.clone(), note));
    for (index, statement) in statements.iter_mut().enumerate() {
        statement["Sid"] = json!(format!("{ANONYMOUS_SID}{}", index + 1));
    }
    statements
}

/// An Allow without the condition and the version actions that earlier releases have added. `mc anonymous` would leave those.
fn as_at_minio(mut statement: Value) -> Value {
    if statement["Effect"] != "Allow" || statement["Condition"]["Null"] != json!({"aws:username": ["true"]}) {
        return statement;
    }
    let mut conditions = statement["Condition"].as_object().cloned().unwrap_or_default();
    conditions.remove("Null");
    let actions = one_or_many(&statement["Action"]);
    let is_added = |action: &Value| {
        let current =
            action.as_str().map(|name| name.trim_end_matches("Versions").trim_end_matches("Version"));
        current.is_some_and(|name| action != name && actions.contains(&json!(name)))
    };
    statement["Action"] = actions.iter().filter(|action| !is_added(action)).cloned().collect();
    if let Some(elements) = statement.as_object_mut() {
        elements.remove("Condition");
        elements
            .extend((!conditions.is_empty()).then(|| ("Condition".to_owned(), Value::Object(conditions))));
    }
    statement
}

/// A stored policy, in which compiled statements name only those users who still need them.
pub fn without_compiled(stored: &[Value], is_needed_by: &dyn Fn(&str) -> bool) -> Vec<Value> {
    let keep = |statement: &Value| {
        if statement["Sid"].as_str().is_some_and(|sid| sid.starts_with(ANONYMOUS_SID)) {
            return Some(as_at_minio(statement.clone()));
        }
        if !statement["Sid"].as_str().is_some_and(|sid| sid.starts_with(USERS_SID)) {
            return Some(statement.clone());
        }
        let stays =
            |arn: &&Value| arn.as_str().and_then(|arn| arn.strip_prefix(USER_ARN)).is_none_or(is_needed_by);
        let named = one_or_many(&statement["Principal"]["AWS"]);
        let users: Vec<&Value> = named.iter().filter(stays).collect();
        let mut kept = statement.clone();
        if users.len() < named.len() {
            kept["Principal"]["AWS"] = json!(users);
        }
        (named.is_empty() || !users.is_empty()).then_some(kept)
    };
    stored.iter().filter_map(keep).collect()
}
