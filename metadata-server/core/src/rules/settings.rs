//! Which settings a command has changed, by a comparison of the rows that it has written. A setting is what one form of the console
//! shows, so a change of the quota does not conflict with one of the lifecycle rules, nor with an upload.

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, CredentialId, DfsError, PrincipalId};

use crate::ops::ctx::{Ctx, Fault};
use crate::rows::bucket_access::BucketAccess;
use crate::rows::bucket_tags::BucketTags;
use crate::rows::buckets::Buckets;
use crate::rows::cors::Cors;
use crate::rows::feed::Notifications;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::iam_policies::IamPolicies;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::links::Links;
use crate::rows::meta::ClusterMeta;
use crate::rows::permissions::Permissions;
use crate::rows::principals::Principals;
use crate::rows::usage::{BucketUsage, OwnerUsage};
use crate::rows::websites::Websites;
use crate::rows::{self, Row, RowError, Tail};

/// What has settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    Cluster,
    Bucket(BucketId),
    Principal(PrincipalId),
    Policy(String),
    Link(CredentialId),
}

impl Subject {
    pub fn id(&self) -> [u8; 16] {
        match self {
            Self::Cluster => [0; 16],
            Self::Bucket(BucketId(id)) | Self::Principal(PrincipalId(id)) | Self::Link(CredentialId(id)) => {
                *id
            }
            Self::Policy(name) => {
                let hash = blake3::hash(name.as_bytes());
                std::array::from_fn(|at| hash.as_bytes()[at])
            }
        }
    }

    /// A policy never is: a stale edit of one that was removed must not create it again.
    pub fn is_gone(&self, ctx: &Ctx<'_>) -> Result<bool, RowError> {
        Ok(match self {
            Self::Cluster | Self::Policy(_) => false,
            Self::Bucket(id) => !rows::exists::<Buckets>(ctx.kv(), id)?,
            Self::Principal(id) => ctx.get::<Principals>(id)?.is_none_or(|row| row.removed),
            Self::Link(id) => !rows::exists::<Links>(ctx.kv(), id)?,
        })
    }
}

/// The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Setting {
    /// The subject was created or removed.
    Existence = 0,
    Rights = 1,
    /// The members of a group, or the holders of a policy.
    Assignees = 2,
    Quota = 3,
    Policy = 4,
    Owner = 5,
    History = 6,
    ObjectLock = 7,
    Redundancy = 8,
    Compression = 9,
    Publishing = 10,
    LinkPolicy = 11,
    PublicAccessBlock = 12,
    Acl = 13,
    Grants = 14,
    Lifecycle = 15,
    Cors = 16,
    Tags = 17,
    Website = 18,
    Notifications = 19,
    LinkTerms = 20,
}

impl Setting {
    pub fn as_sentence_start(self) -> &'static str {
        match self {
            Self::Existence => "the bucket, user, group or policy of this name was",
            Self::Rights => "the role, groups, policies or status of a user or group were",
            Self::Assignees => "the members of the group or the holders of the policy were",
            Self::Quota => "the quota was",
            Self::Policy => "the policy was",
            Self::Owner => "the owner was",
            Self::History => "the versioning or the trash retention was",
            Self::ObjectLock => "Object Lock was",
            Self::Redundancy => "the redundancy was",
            Self::Compression => "the compression was",
            Self::Publishing => "the publishing of new files was",
            Self::LinkPolicy => "the rules for links were",
            Self::PublicAccessBlock => "the public access block was",
            Self::Acl => "the ACL was",
            Self::Grants => "the sharing of the bucket or its folders was",
            Self::Lifecycle => "the lifecycle rules were",
            Self::Cors => "the CORS rules were",
            Self::Tags => "the tags were",
            Self::Website => "the website was",
            Self::Notifications => "the notification rules were",
            Self::LinkTerms => "the link was",
        }
    }
}

pub(super) type Settings = BTreeSet<(Subject, Setting)>;

/// A command that only has differences can be empty, or done already, although its caller has seen another state.
pub(super) fn addressed(kind: &Kind) -> Result<Option<(Subject, Setting)>, DfsError> {
    let principal = |id: &[u8]| PrincipalId::from_slice(id).map(Subject::Principal);
    Ok(Some(match kind {
        Kind::SetPrincipal(c) => (principal(&c.principal_id)?, Setting::Rights),
        Kind::SetRights(c) => (principal(&c.principal_id)?, Setting::Rights),
        Kind::SetMembership(c) => (principal(&c.group_id)?, Setting::Assignees),
        Kind::AttachIamPolicy(c) => (Subject::Policy(c.name.clone()), Setting::Assignees),
        Kind::SetAssignees(c) if c.group_id.is_empty() => {
            (Subject::Policy(c.policy_name.clone()), Setting::Assignees)
        }
        Kind::SetAssignees(c) => (principal(&c.group_id)?, Setting::Assignees),
        _ => return Ok(None),
    }))
}

pub(super) fn changed(ctx: &Ctx<'_>, kind: &Kind) -> Result<Settings, Fault> {
    let mut found = Settings::new();
    of_buckets(ctx, &mut found)?;
    of_principals(ctx, &mut found)?;
    for (Tail(name), old, new) in written::<IamPolicies>(ctx)? {
        let differences = [
            (Setting::Existence, old.name != new.name),
            (Setting::Policy, (old.content, old.owner, old.reach) != (new.content, new.owner, new.reach)),
        ];
        note(&mut found, &Subject::Policy(name), differences);
    }
    for (id, old, new) in written::<Links>(ctx)? {
        let is_new = old.principal_id.is_empty();
        let differs =
            new.principal_id.is_empty() || (old.details, old.expires_ms) != (new.details, new.expires_ms);
        note(&mut found, &Subject::Link(id), [(Setting::LinkTerms, differs && !is_new)]);
    }
    for (_, old, new) in written::<ClusterMeta>(ctx)? {
        let differences = [
            (Setting::LinkPolicy, old.link_policy != new.link_policy),
            (Setting::Redundancy, old.default_redundancy != new.default_redundancy),
        ];
        note(&mut found, &Subject::Cluster, differences);
    }
    // Every upload writes these rows, and must not pay for the comparison.
    if matches!(kind, Kind::SetQuota(_)) {
        for (id, old, new) in written::<BucketUsage>(ctx)? {
            note(&mut found, &Subject::Bucket(id), [(Setting::Quota, old.quota != new.quota)]);
        }
        for (id, old, new) in written::<OwnerUsage>(ctx)? {
            note(&mut found, &Subject::Principal(id), [(Setting::Quota, old.quota != new.quota)]);
        }
    }
    Ok(found)
}

fn of_buckets(ctx: &Ctx<'_>, found: &mut Settings) -> Result<(), RowError> {
    for (id, old, new) in written::<Buckets>(ctx)? {
        if old.name.is_empty() || new.name.is_empty() {
            found.insert((Subject::Bucket(id), Setting::Existence));
            continue;
        }
        let differences = [
            (Setting::Owner, old.owner != new.owner),
            (Setting::History, (old.keep_ms, old.versioning) != (new.keep_ms, new.versioning)),
            (Setting::ObjectLock, old.object_lock != new.object_lock),
            (Setting::Redundancy, old.policy != new.policy),
            (Setting::Compression, old.compression != new.compression),
            (Setting::Publishing, old.publish != new.publish),
            (Setting::Acl, old.ignores_public_acls != new.ignores_public_acls),
            (Setting::LinkPolicy, old.link_policy != new.link_policy),
        ];
        note(found, &Subject::Bucket(id), differences);
    }
    for (id, old, new) in written::<BucketAccess>(ctx)? {
        let differences = [
            (Setting::Policy, old.policy != new.policy),
            (Setting::PublicAccessBlock, old.block != new.block),
            (Setting::Acl, (old.list, old.ownership) != (new.list, new.ownership)),
            (Setting::Grants, old.everyone != new.everyone),
        ];
        note(found, &Subject::Bucket(id), differences);
    }
    let mut of_bucket = |id, setting, differs| note(found, &Subject::Bucket(id), [(setting, differs)]);
    for ((id, _), old, new) in written::<Permissions>(ctx)? {
        of_bucket(id, Setting::Grants, old.actions != new.actions);
    }
    for ((id, ..), old, new) in written::<FolderGrants>(ctx)? {
        of_bucket(id, Setting::Grants, old.actions != new.actions);
    }
    for (id, old, new) in written::<Lifecycles>(ctx)? {
        of_bucket(id, Setting::Lifecycle, old.rules != new.rules);
    }
    for (id, old, new) in written::<Notifications>(ctx)? {
        of_bucket(id, Setting::Notifications, old.rules != new.rules);
    }
    for (id, old, new) in written::<Cors>(ctx)? {
        of_bucket(id, Setting::Cors, old != new);
    }
    for (id, old, new) in written::<BucketTags>(ctx)? {
        of_bucket(id, Setting::Tags, old != new);
    }
    for (id, old, new) in written::<Websites>(ctx)? {
        of_bucket(id, Setting::Website, old != new);
    }
    Ok(())
}

fn of_principals(ctx: &Ctx<'_>, found: &mut Settings) -> Result<(), Fault> {
    let groups = |row: &v1::PrincipalRow| -> BTreeSet<Bytes> { row.groups.iter().cloned().collect() };
    let policies = |row: &v1::PrincipalRow| -> BTreeSet<String> {
        row.attachments.iter().map(|attachment| attachment.name.clone()).collect()
    };
    let rights = |row: &v1::PrincipalRow| (row.role, row.disabled, row.managed, groups(row), policies(row));
    for (id, old, new) in written::<Principals>(ctx)? {
        let setting = if old.name.is_empty() || new.removed { Setting::Existence } else { Setting::Rights };
        note(
            found,
            &Subject::Principal(id),
            [(setting, setting == Setting::Existence || rights(&old) != rights(&new))],
        );
        for group in groups(&old).symmetric_difference(&groups(&new)) {
            found.insert((Subject::Principal(PrincipalId::from_slice(group)?), Setting::Assignees));
        }
        for name in policies(&old).symmetric_difference(&policies(&new)) {
            found.insert((Subject::Policy(name.clone()), Setting::Assignees));
        }
    }
    Ok(())
}

fn note<const N: usize>(found: &mut Settings, subject: &Subject, differences: [(Setting, bool); N]) {
    let changed = differences.into_iter().filter(|(_, differs)| *differs);
    found.extend(changed.map(|(setting, _)| (subject.clone(), setting)));
}

/// A key, with its value before and after the command.
type Written<R> = (<R as Row>::Key, <R as Row>::Value, <R as Row>::Value);

/// A row that is missing counts as empty. So does one that cannot be read, because a command may replace it.
fn written<R: Row>(ctx: &Ctx<'_>) -> Result<Vec<Written<R>>, RowError> {
    let mut found = Vec::new();
    for (bytes, after) in rows::written::<R>(ctx.writes()) {
        // The cluster's row shares its kind with others.
        let Ok(key) = rows::decode_key::<R>(bytes) else { continue };
        let value = |stored: Option<&Bytes>| {
            stored
                .and_then(|stored| rows::decode::<R>(bytes, stored).ok())
                .map(|(_, value)| value)
                .unwrap_or_default()
        };
        found.push((key, value(ctx.before.get(R::SPACE, bytes)?.as_ref()), value(after)));
    }
    Ok(found)
}
