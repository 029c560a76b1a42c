//! Tells those who manage a bucket who can read and write a path, and why. The reasons are put into words here, so that dfsctl,
//! REST and the console say the same.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::{AccessSource, ReaderKind};
use dfs_types::path::split_path;
use dfs_types::{Actions, CredentialId, DfsError, DfsPath, ErrorCode, PrincipalId};
use metadata_core::authz::{ALL_USERS, ALL_USERS_NAME, Action, EVERYONE, EVERYONE_NAME};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, Ground, ReportCursor, ReportEntry};
use s3_protocol::bucket_policy::{Effect, PolicyDocument, SessionStatement};

use crate::handlers::gateway::session_document::action;
use crate::handlers::users::principals::name_of;
use crate::pipeline::session::Session;

/// In place of the prefix for which a cursor is sealed. No key has a zero byte.
const CURSOR_SCOPE: &str = "\0access report";
const MAX_REASONS: usize = 32;

impl Session {
    pub(crate) async fn explain_access(
        &self,
        request: v1::ExplainAccessRequest,
    ) -> Result<v1::ExplainAccessResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let (name, key) = split_path(&request.path)?;
            if !key.is_empty() {
                request.path.parse::<DfsPath>()?;
            }
            let bucket = query::bucket_for(&view, session.viewer()?, name.as_str(), Action::Manage)?;
            let cursor = match request.cursor.as_str() {
                "" => ReportCursor::Principals(None),
                sealed => {
                    read_cursor(&session.opened_for(&bucket, CURSOR_SCOPE, sealed)?).ok_or_else(|| {
                        let message = "the cursor is not one of this request: begin again without it";
                        DfsError::new(ErrorCode::InvalidArgument, message)
                    })?
                }
            };
            let tags = Arc::clone(&session.operations.parts);
            let mut page = query::access_report(&view, &bucket, tags, key, cursor, !request.without_links)?;
            number_as_written(&view, &mut page.entries)?;
            let sealed = page.next.map(|next| session.sealed_for(&bucket, CURSOR_SCOPE, &write_cursor(next)));
            let entries = page.entries.iter().map(|found| entry(&view, &bucket.name, found));
            Ok(v1::ExplainAccessResponse {
                entries: entries.collect::<Result<_, _>>()?,
                next_cursor: sealed.transpose()?.unwrap_or_default(),
                position: view.position().0,
                missing: page.missing,
                file_acls: page.file_acls,
            })
        })
        .await
    }
}

/// A statement without any action of this cluster is not stored, but people count it when they read the document.
fn number_as_written(kv: &dyn KvRead, entries: &mut [ReportEntry]) -> Result<(), DfsError> {
    let mut indexes = BTreeMap::new();
    for entry in entries {
        for mut ground in std::mem::take(&mut entry.access.grounds) {
            if ground.source == AccessSource::IamPolicy {
                if !indexes.contains_key(&ground.policy) {
                    let content = query::iam_policy(kv, &ground.policy)?.and_then(|row| row.content);
                    indexes.insert(ground.policy.clone(), stored_indexes(&content.unwrap_or_default().json));
                }
                ground.statement =
                    *indexes[&ground.policy].get(ground.statement).unwrap_or(&ground.statement);
            }
            entry.access.grounds.insert(ground);
        }
    }
    Ok(())
}

/// Where the stored statements stand in the document.
fn stored_indexes(json: &[u8]) -> Vec<usize> {
    let Ok(document) = serde_json::from_slice::<PolicyDocument<SessionStatement>>(json) else {
        return Vec::new();
    };
    let is_stored = |one: &SessionStatement| {
        one.action.0.iter().any(|text| matches!(action(one.effect == Effect::Deny, text), Ok(Some(_))))
    };
    document
        .statement
        .0
        .iter()
        .enumerate()
        .filter(|(_, one)| is_stored(one))
        .map(|(index, _)| index)
        .collect()
}

fn subject_name(kv: &dyn KvRead, id: PrincipalId) -> Result<String, DfsError> {
    match id {
        EVERYONE => Ok(EVERYONE_NAME.to_owned()),
        ALL_USERS => Ok(ALL_USERS_NAME.to_owned()),
        id => name_of(kv, id.as_bytes()),
    }
}

pub(super) fn entry(kv: &dyn KvRead, bucket: &str, found: &ReportEntry) -> Result<v1::AccessEntry, DfsError> {
    let [read, list, write, delete] = found.access.verdicts.map(i32::from);
    let (grounds, link) = (&found.access.grounds, found.link.as_ref());
    let reasons = grounds.iter().take(MAX_REASONS);
    let reasons = reasons.map(|ground| reason(kv, bucket, ground, link.map(|(_, row)| row)));
    let is_named = matches!(found.kind, ReaderKind::Group | ReaderKind::User | ReaderKind::Link);
    Ok(v1::AccessEntry {
        kind: found.kind.into(),
        name: if is_named { subject_name(kv, found.principal)? } else { String::new() },
        link_id: link.map(|(id, _)| id.to_vec().into()).unwrap_or_default(),
        read,
        list,
        write,
        delete,
        reasons: reasons.collect::<Result<_, _>>()?,
        more_reasons: found.is_cut || grounds.len() > MAX_REASONS,
    })
}

fn reason(
    kv: &dyn KvRead,
    bucket: &str,
    ground: &Ground,
    link: Option<&v1::LinkRow>,
) -> Result<v1::AccessReason, DfsError> {
    use AccessSource::{BucketPolicy, FolderGrant, IamPolicy, Link, Publication};
    let subject = match ground.subject {
        Some(id) => subject_name(kv, id)?,
        None => ground.group.clone().unwrap_or_default(),
    };
    let has_path = matches!(ground.source, FolderGrant | Link | Publication);
    let is_statement = matches!(ground.source, BucketPolicy | IamPolicy);
    let reason = v1::AccessReason {
        source: ground.source.into(),
        denies: ground.denies,
        summary: String::new(),
        subject,
        path: if has_path { format!("/{bucket}/{}", ground.key) } else { String::new() },
        policy: ground.policy.clone(),
        statement: if is_statement { ground.statement as u32 + 1 } else { 0 },
        conditions: ground.conditions.iter().cloned().collect(),
    };
    Ok(v1::AccessReason { summary: summary(&reason, ground, link), ..reason })
}

fn summary(reason: &v1::AccessReason, ground: &Ground, link: Option<&v1::LinkRow>) -> String {
    let v1::AccessReason { subject, path, policy, statement, .. } = reason;
    let level = Actions::known(ground.actions).name();
    let effect = if ground.denies { "Deny" } else { "Allow" };
    let text = match ground.source {
        AccessSource::Unspecified => String::new(),
        AccessSource::Owner => "owns the bucket".to_owned(),
        AccessSource::Administrator => "administrator".to_owned(),
        AccessSource::Share => format!("bucket shared with {subject} ({level})"),
        AccessSource::FolderGrant => format!("{path} shared with {subject} ({level})"),
        AccessSource::BucketAcl => format!("the bucket's ACL names {subject}"),
        AccessSource::FileAcl => format!("the file's ACL names {subject}"),
        AccessSource::BucketPolicy => format!("{effect} in statement {statement} of the bucket policy"),
        AccessSource::IamPolicy if subject.is_empty() => {
            format!("{effect} in statement {statement} of policy {policy}")
        }
        AccessSource::IamPolicy => {
            format!("{effect} in statement {statement} of policy {policy} (group {subject})")
        }
        AccessSource::Link => {
            let kind = if link.is_some_and(|link| link.upload.is_some()) { "upload link" } else { "link" };
            let has_password = link.is_some_and(|link| !link.password_hash.is_empty());
            format!("{kind} to {path}{}", if has_password { ", with a password" } else { "" })
        }
        AccessSource::Publication if ground.key.is_empty() => "the bucket publishes new files".to_owned(),
        AccessSource::Publication => format!("{path} is published"),
        AccessSource::Role => "the role allows only reading".to_owned(),
        AccessSource::Import => "the bucket is read-only during its import".to_owned(),
        AccessSource::Disabled => "the user is disabled".to_owned(),
    };
    match reason.conditions.is_empty() {
        true => text,
        false => format!("{text}, depending on {}", reason.conditions.join(" and ")),
    }
}

fn write_cursor(cursor: ReportCursor) -> String {
    let (part, after) = match cursor {
        ReportCursor::Principals(after) => ("principals", after.map(|id| id.0)),
        ReportCursor::Links(after) => ("links", after.map(|id| id.0)),
    };
    format!("{part}:{}", after.map(|id| u128::from_be_bytes(id).to_string()).unwrap_or_default())
}

fn read_cursor(text: &str) -> Option<ReportCursor> {
    let (part, after) = text.split_once(':')?;
    let after = if after.is_empty() { None } else { Some(after.parse::<u128>().ok()?.to_be_bytes()) };
    match part {
        "principals" => Some(ReportCursor::Principals(after.map(PrincipalId))),
        "links" => Some(ReportCursor::Links(after.map(CredentialId))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        let (user, link) = (Some(PrincipalId([0; 16])), Some(CredentialId([0xfe; 16])));
        for cursor in [ReportCursor::Principals(user), ReportCursor::Links(None), ReportCursor::Links(link)] {
            assert_eq!(read_cursor(&write_cursor(cursor)), Some(cursor));
        }
        assert_eq!(["", "links", "links:x", "users:1"].map(read_cursor), [None; 4]);
    }
}
