//! IAM policies, and who has access to a path.

use dfs_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Dialect;
use crate::dialect::{id, non_empty};

/// A named document of Allow and Deny statements, for users and groups.
#[derive(Serialize, ToSchema)]
pub struct IamPolicy {
    pub name: String,
    /// The JSON, as its author wrote it. Null in lists.
    pub document: Option<String>,
    /// The Allows reach only buckets of this user.
    pub owner_name: String,
    /// False: they reach only `buckets`, and the buckets that are created after the policy is attached.
    pub all_buckets: bool,
    /// Empty in lists.
    pub buckets: Vec<String>,
    /// To whom it is attached.
    pub users: Vec<String>,
    pub groups: Vec<String>,
    /// It is attached to more than the 1,000 that are named.
    pub more_attachments: bool,
    /// Parts of the document that have no effect. Empty in lists.
    pub warnings: Vec<String>,
    #[schema(format = DateTime)]
    pub created_at: String,
    #[schema(format = DateTime)]
    pub updated_at: String,
}

impl IamPolicy {
    pub fn new(policy: &v1::IamPolicyInfo, dialect: Dialect) -> Self {
        Self {
            name: policy.name.clone(),
            document: non_empty(&policy.document),
            owner_name: policy.owner_name.clone(),
            all_buckets: policy.only.is_none(),
            buckets: policy.only.clone().unwrap_or_default().buckets,
            users: policy.users.clone(),
            groups: policy.groups.clone(),
            more_attachments: policy.more_attachments,
            warnings: policy.warnings.clone(),
            created_at: dialect.time(policy.created_unix_ms),
            updated_at: dialect.time(policy.changed_unix_ms),
        }
    }
}

/// Who has access to a path, with a credential that has no limits of its own. `read`, `list`, `write` and `delete` are `yes`, `no`,
/// `conditional` (it depends on the request) or `some` (only for some files of the folder).
#[derive(Serialize, ToSchema)]
pub struct AccessEntry {
    /// `public`, `ipfs`, `all_users`, `group`, `user` or `link`.
    pub kind: String,
    /// Of the user or group, or of the link's maker.
    pub name: Option<String>,
    pub link_id: Option<String>,
    pub read: String,
    pub list: String,
    pub write: String,
    pub delete: String,
    pub reasons: Vec<AccessReason>,
    /// Not all reasons are named.
    pub more_reasons: bool,
}

/// Something that allows or denies.
#[derive(Serialize, ToSchema)]
pub struct AccessReason {
    /// `owner`, `administrator`, `share`, `folder_grant`, `bucket_acl`, `file_acl`, `bucket_policy`, `iam_policy`, `link`,
    /// `publication`, `role`, `import` or `disabled`.
    pub source: String,
    pub denies: bool,
    /// All of it in words.
    pub summary: String,
    /// Whom a share, a grant or an ACL names, or the group that has the IAM policy.
    pub subject: Option<String>,
    /// Of a folder grant, a link or a publication.
    pub path: Option<String>,
    /// The name of an IAM policy.
    pub policy: Option<String>,
    /// Of a policy, from 1.
    pub statement: Option<u32>,
    /// The keys on which the statement depends, such as `aws:SourceIp`.
    pub conditions: Vec<String>,
}

fn word(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).to_ascii_lowercase()
}

impl From<&v1::AccessEntry> for AccessEntry {
    fn from(entry: &v1::AccessEntry) -> Self {
        let verdict = |verdict: v1::AccessVerdict| word(verdict.as_str_name(), "ACCESS_VERDICT_");
        Self {
            kind: word(entry.kind().as_str_name(), "READER_KIND_"),
            name: non_empty(&entry.name),
            link_id: non_empty(&id(&entry.link_id)),
            read: verdict(entry.read()),
            list: verdict(entry.list()),
            write: verdict(entry.write()),
            delete: verdict(entry.delete()),
            reasons: entry.reasons.iter().map(AccessReason::from).collect(),
            more_reasons: entry.more_reasons,
        }
    }
}

impl From<&v1::AccessReason> for AccessReason {
    fn from(reason: &v1::AccessReason) -> Self {
        Self {
            source: word(reason.source().as_str_name(), "ACCESS_SOURCE_"),
            denies: reason.denies,
            summary: reason.summary.clone(),
            subject: non_empty(&reason.subject),
            path: non_empty(&reason.path),
            policy: non_empty(&reason.policy),
            statement: (reason.statement != 0).then_some(reason.statement),
            conditions: reason.conditions.clone(),
        }
    }
}
