//! Reads the JSON of a session policy. A statement that cannot be evaluated refuses the whole policy: left out, a Deny would
//! give more than its author meant, and an Allow less.

use dfs_proto::v1;
use dfs_types::DfsError;
use metadata_core::authz::policies::{SECURE_TRANSPORT, TAG_FACT, check_condition};
use s3_protocol::bucket_policy::{Effect, PolicyDocument, SessionStatement};
use s3_protocol::policy_check;

use crate::handlers::buckets::policy_document::{
    check_denies, check_variables, check_version, conditions, no_question_mark, refused,
};

/// Facts that a member does not know when it gives a ticket, or not for each way to make a copy.
const UNKNOWN_FACTS: [&str; 4] =
    [SECURE_TRANSPORT, TAG_FACT, "s3:x-amz-copy-source", "s3:x-amz-metadata-directive"];

/// # Errors
/// `invalid_argument` with the reason `malformed_policy`.
pub(super) fn read(text: &str) -> Result<v1::SessionPolicy, DfsError> {
    let statements = statements(text).map_err(|error| error.with_reason("malformed_policy"))?;
    Ok(v1::SessionPolicy { statements })
}

fn statements(text: &str) -> Result<Vec<v1::PolicyStatement>, DfsError> {
    let document: PolicyDocument<SessionStatement> =
        serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(refused)?;
    check_version(document.version.as_deref())?;
    if document.statement.0.is_empty() {
        return Err(refused("it has no statement"));
    }
    // Only requests to S3 come with a session, so a Deny can depend on all that an Allow can.
    let statements = document.statement.0.iter().filter_map(|read| statement(read, false).transpose());
    let statements: Vec<v1::PolicyStatement> = statements.collect::<Result<_, _>>()?;
    for condition in statements.iter().flat_map(|statement| &statement.conditions) {
        if UNKNOWN_FACTS.iter().any(|unknown| condition.fact.starts_with(unknown)) {
            return Err(refused(format!(
                "a session policy cannot have conditions about {:?}",
                condition.fact
            )));
        }
        check_condition(condition)?;
    }
    check_denies(&statements, None)?;
    Ok(statements)
}

/// A statement of a session, IAM or key policy. None: it is about nothing that a cluster does, such as KMS.
pub(crate) fn statement(
    read: &SessionStatement,
    binds_everywhere: bool,
) -> Result<Option<v1::PolicyStatement>, DfsError> {
    let denies = read.effect == Effect::Deny;
    if read.action.0.is_empty() || read.resource.0.is_empty() {
        return Err(refused("a statement needs actions and resources"));
    }
    let actions = read.action.0.iter().filter_map(|text| action(denies, text).transpose());
    let actions: Vec<String> = actions.collect::<Result<_, _>>()?;
    if actions.is_empty() {
        return Ok(None);
    }
    let conditions = conditions(denies && binds_everywhere, &read.condition)?;
    let resources = read.resource.0.iter().map(|text| resource(text)).collect::<Result<_, _>>()?;
    Ok(Some(v1::PolicyStatement { denies, principals: Vec::new(), actions, resources, conditions }))
}

/// The pattern in lower case. None: no request needs such an action.
pub(crate) fn action(denies: bool, text: &str) -> Result<Option<String>, DfsError> {
    no_question_mark(text)?;
    let pattern = text.to_ascii_lowercase();
    if policy_check::is_action(&pattern, None) {
        return Ok(Some(pattern));
    }
    let is_service =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    match pattern.split_once(':') {
        // A misspelt Deny would protect nothing.
        Some((service, _))
            if is_service(service) && (!denies || policy_check::is_of_absent_service(&pattern)) =>
        {
            Ok(None)
        }
        _ => Err(refused(format!("no request needs the action {text:?}: correct it, or take it out"))),
    }
}

fn resource(text: &str) -> Result<String, DfsError> {
    no_question_mark(text)?;
    check_variables(text)?;
    match text.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["*"] => Ok(text.to_owned()),
        ["arn", _partition, "s3", "", "", pattern] if !pattern.is_empty() => Ok(pattern.to_owned()),
        _ => Err(refused(format!("the resource {text:?} is neither * nor arn:aws:s3:::BUCKET[/KEY]"))),
    }
}
