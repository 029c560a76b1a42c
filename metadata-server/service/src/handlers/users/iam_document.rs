//! Reads the JSON of an IAM policy. A statement that cannot be evaluated refuses the whole policy. An action without an effect is
//! accepted with a warning, because policies from elsewhere name actions that this cluster does not have.

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::MAX_IAM_POLICY_BYTES;
use metadata_core::authz::policies::fits;
use metadata_core::authz::{S3Action, iam};
use s3_protocol::bucket_policy::{Effect, PolicyDocument, SessionStatement};

use crate::handlers::buckets::policy_document::{IMPLIED, check_version, condition, refused};
use crate::handlers::gateway::session_document::{action, resource};

const MAX_WARNINGS: usize = 20;

pub(super) struct ReadPolicy {
    pub content: v1::IamDocument,
    pub warnings: Vec<String>,
}

/// # Errors
/// `invalid_argument` with the reason `malformed_policy`.
pub(super) fn read(text: &str) -> Result<ReadPolicy, DfsError> {
    document(text).map_err(|error| error.with_reason("malformed_policy"))
}

fn document(text: &str) -> Result<ReadPolicy, DfsError> {
    if text.len() > MAX_IAM_POLICY_BYTES {
        return Err(refused(format!("it has {} bytes, and {MAX_IAM_POLICY_BYTES} are allowed", text.len())));
    }
    // Some editors begin a file with a byte order mark.
    let text = text.trim_start_matches('\u{feff}');
    let document: PolicyDocument<SessionStatement> = serde_json::from_str(text).map_err(refused)?;
    check_version(document.version.as_deref())?;
    let (mut statements, mut warnings) = (Vec::new(), Vec::new());
    for read in &document.statement.0 {
        statements.extend(statement(read, &mut warnings)?);
    }
    let content = v1::IamDocument { json: text.to_owned().into(), statements };
    iam::check(&content).map_err(|error| refused(error.message))?;
    warnings.extend(without_carrier(&content.statements));
    if content.statements.is_empty() {
        warnings.push("the policy allows and denies nothing".to_owned());
    }
    warnings.dedup();
    if warnings.len() > MAX_WARNINGS {
        let more = warnings.len() - MAX_WARNINGS;
        warnings.truncate(MAX_WARNINGS);
        warnings.push(format!("{more} more parts have no effect"));
    }
    Ok(ReadPolicy { content, warnings })
}

/// None: it is about nothing that a cluster does.
fn statement(
    read: &SessionStatement,
    warnings: &mut Vec<String>,
) -> Result<Option<v1::PolicyStatement>, DfsError> {
    let denies = read.effect == Effect::Deny;
    if read.action.0.is_empty() || read.resource.0.is_empty() {
        return Err(refused("a statement needs actions and resources"));
    }
    let mut actions = Vec::new();
    for text in &read.action.0 {
        match action(denies, text)? {
            Some(pattern) => actions.push(pattern),
            None => warnings.push(format!("no request needs the action {text:?}, so it has no effect")),
        }
    }
    if actions.is_empty() {
        return Ok(None);
    }
    let mut conditions = Vec::new();
    for (test, facts) in &read.condition.0 {
        for (fact, values) in &facts.0 {
            conditions.push(condition(denies, test, fact, &values.0)?);
        }
    }
    let resources: Vec<String> =
        read.resource.0.iter().map(|text| resource(text)).collect::<Result<_, _>>()?;
    warnings.extend(without_resource(&actions, &resources));
    Ok(Some(v1::PolicyStatement { denies, principals: Vec::new(), actions, resources, conditions }))
}

/// Warns of the commonest slip: an action on objects with only the bucket as its resource, or the other way round.
fn without_resource<'a>(actions: &'a [String], resources: &[String]) -> impl Iterator<Item = String> + 'a {
    let has_files = resources.iter().any(|pattern| pattern.contains(['/', '*']));
    let has_buckets = resources.iter().any(|pattern| !pattern.contains('/'));
    let named =
        |pattern: &String| S3Action::ALL.iter().find(|known| known.as_str().eq_ignore_ascii_case(pattern));
    actions.iter().filter_map(named).filter_map(move |action| {
        let example = match action.is_of_file() {
            true if !has_files => "BUCKET/*",
            false if !has_buckets => "BUCKET",
            _ => return None,
        };
        Some(format!(
            "{} applies to no resource of its statement, so it has no effect: it needs one such as arn:aws:s3:::{example}",
            action.as_str()
        ))
    })
}

/// Warns of actions that only go with another one, if no statement with the same effect names that one.
fn without_carrier(statements: &[v1::PolicyStatement]) -> Vec<String> {
    let mut warnings = Vec::new();
    for denies in [false, true] {
        let patterns = || statements.iter().filter(|one| one.denies == denies).flat_map(|one| &one.actions);
        for (name, carrier) in IMPLIED {
            let needed = carrier.as_str().to_ascii_lowercase();
            if patterns().any(|pattern| pattern == name) && !patterns().any(|pattern| fits(pattern, &needed))
            {
                warnings.push(format!("{name} has no effect by itself: it goes with {}", carrier.as_str()));
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(effect: &str, action: &str, rest: &str) -> Result<ReadPolicy, DfsError> {
        read(&format!(r#"{{"Statement": {{"Effect": "{effect}", "Action": "{action}", {rest}}}}}"#))
    }

    const FILES: &str = r#""Resource": "arn:aws:s3:::photos/*""#;

    #[test]
    fn a_saved_file_gives_the_same_statements() {
        let clean =
            format!("{{\"Statement\": [{{\"Effect\": \"Allow\",\n\"Action\": \"S3:GetObject\", {FILES}}}]}}");
        let (clean, saved) =
            (read(&clean).unwrap(), read(&format!("\u{feff}{}\r\n", clean.replace('\n', "\r\n"))).unwrap());
        assert_eq!(clean.content.statements, saved.content.statements);
        assert_eq!(clean.content.statements[0].actions, ["s3:getobject"]);
        assert!(clean.warnings.is_empty());
    }

    #[test]
    fn what_has_no_effect_is_named() {
        for (effect, action, resource) in [
            ("Allow", "admin:*", FILES),
            ("Allow", "s3:GetObjekt", FILES),
            ("Deny", "s3:AbortMultipartUpload", FILES),
            ("Deny", "s3:GetObject", r#""Resource": "arn:aws:s3:::photos""#),
            ("Allow", "s3:ListBucket", FILES),
        ] {
            let warnings = with(effect, action, resource).unwrap().warnings;
            assert!(warnings[0].to_lowercase().contains(&action.to_lowercase()), "{warnings:?}");
        }
    }

    #[test]
    fn what_cannot_be_enforced_is_refused() {
        let tagged =
            format!(r#"{FILES}, "Condition": {{"StringEquals": {{"s3:ExistingObjectTag/a": "b"}}}}"#);
        let long = format!(r#"{FILES}, "Sid": "{}""#, "x".repeat(MAX_IAM_POLICY_BYTES));
        for (effect, action, rest) in [
            ("Deny", "s3:GetObjekt", FILES),
            ("Allow", "s3:GetObject", &tagged),
            ("Allow", "s3:GetObject", &long),
            ("Deny", "s3:GetObject", r#""NotResource": "arn:aws:s3:::photos/*""#),
            ("Deny", "s3:GetObject", r#""Resource": "arn:aws:s3:::photos/${jwt:sub}""#),
            ("Allow", "s3:GetObject", r#""Principal": "*", "Resource": "*""#),
        ] {
            assert!(with(effect, action, rest).is_err(), "{effect} {action}");
        }
    }
}
