//! Reads the JSON of an IAM policy. A statement that cannot be evaluated refuses the whole policy, and so does a Deny without
//! an effect. Such an Allow is accepted with a warning, because policies from elsewhere name actions that this cluster does not have.

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::MAX_IAM_POLICY_BYTES;
use metadata_core::authz::iam;
use metadata_core::authz::policies::fits;
use s3_protocol::bucket_policy::{Effect, PolicyDocument, SessionStatement};
use s3_protocol::policy_check;

use crate::handlers::buckets::policy_document::{IMPLIED, check_denies, check_version, refused};
use crate::handlers::gateway::session_document::{action, statement};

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
        statements.extend(statement(read, true)?);
        let idle =
            read.action.0.iter().filter(|text| matches!(action(read.effect == Effect::Deny, text), Ok(None)));
        warnings
            .extend(idle.map(|text| format!("no request needs the action {text:?}, so it has no effect")));
    }
    let content = v1::IamDocument { json: text.to_owned().into(), statements };
    iam::check(&content).map_err(|error| refused(error.message))?;
    check_denies(&content.statements, None)?;
    for statement in &content.statements {
        warnings.extend(
            statement.actions.iter().filter_map(|pattern| policy_check::unmatched(statement, pattern, None)),
        );
    }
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

/// Warns of actions that are only allowed with another one, if no Allow names that one.
fn without_carrier(statements: &[v1::PolicyStatement]) -> Vec<String> {
    let patterns = || statements.iter().filter(|one| !one.denies).flat_map(|one| &one.actions);
    let mut warnings = Vec::new();
    for (name, carrier) in IMPLIED {
        let needed = carrier.as_str().to_ascii_lowercase();
        if patterns().any(|pattern| pattern == name) && !patterns().any(|pattern| fits(pattern, &needed)) {
            warnings.push(format!("{name} has no effect by itself: it goes with {}", carrier.as_str()));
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
            ("Allow", "s3:AbortMultipartUpload", FILES),
            ("Allow", "s3:GetObject", r#""Resource": "arn:aws:s3:::photos""#),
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
            ("Deny", "s3:GetObject", r#""Resource": "arn:aws:s3:::photos""#),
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
