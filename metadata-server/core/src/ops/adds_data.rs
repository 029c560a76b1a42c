//! The values of the column "adds data" in the table of commands (`mod.rs`). The leader asks before it proposes, and
//! apply does not, so a value can change without a feature level.
//!
//! A command adds data if its callers can make the state grow with it. One that replaces a setting does so only if the new
//! value is larger. So a policy can be shortened and a permission narrowed on a full disk.

use dfs_proto::v1;
use dfs_proto::v1::AccessSetting;
use dfs_types::{BucketId, DfsError, FileId, PrincipalId};
use prost::Message;

use crate::authz::lists::{self, ListTarget};
use crate::authz::{EVERYONE, owner_of_file};
use crate::kv::KvRead;
use crate::query::system::{bucket_by_id, bucket_by_name, head};
use crate::rows::bucket_access::BucketAccess;
use crate::rows::bucket_tags::BucketTags;
use crate::rows::cors::Cors;
use crate::rows::feed::Notifications;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::permissions::Permissions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::websites::Websites;
use crate::rows::{self, Row, Tail};
use crate::rules::versioning::has_versions;

type AddsData = Result<bool, DfsError>;

/// The state that a command would meet, and the request that it comes from.
pub(crate) struct Proposal<'a> {
    pub kv: &'a dyn KvRead,
    pub facts: &'a v1::RequestFacts,
}

impl Proposal<'_> {
    /// A setting of the bucket. It is empty if there is none.
    fn setting<R: Row<Key = BucketId>>(&self, bucket: &str) -> Result<R::Value, DfsError> {
        let Some(bucket) = bucket_by_name(self.kv, bucket)? else { return Ok(Default::default()) };
        Ok(rows::get::<R>(self.kv, &BucketId::from_slice(&bucket.bucket_id)?)?.unwrap_or_default())
    }

    fn version(&self, file: &[u8], version: u64) -> Result<v1::VersionRow, DfsError> {
        Ok(rows::get::<Versions>(self.kv, &(FileId::from_slice(file)?, Newest(version)))?.unwrap_or_default())
    }

    /// Whether the ACL of the command, or else of the request's headers, has more grants than the stored one. An ACL with
    /// only the owner's grant may always be set: it makes something private.
    fn has_more_grants(
        &self,
        given: Option<&v1::AccessList>,
        stored: Option<&v1::AccessList>,
        owner: &[u8],
    ) -> bool {
        let target = ListTarget { owner, bucket_owner: Some(owner), ownership: Default::default() };
        // Apply refuses headers that are wrong.
        let new = given.cloned().or_else(|| lists::asked(self.facts, &target).ok().flatten());
        let others =
            |list: &v1::AccessList| list.grants.iter().filter(|grant| grant.grantee != owner).count();
        let all = |list: &v1::AccessList| list.grants.len();
        new.is_some_and(|new| {
            others(&new) > stored.map_or(0, others) || all(&new) > stored.map_or(0, all).max(1)
        })
    }
}

fn bytes(rules: &[impl Message]) -> usize {
    rules.iter().map(Message::encoded_len).sum()
}

pub(super) fn always<C>(_: &Proposal<'_>, _: &C) -> AddsData {
    Ok(true)
}

/// For what deletes, revokes, or changes a field in place. Also for what the cluster and its operator need to get out of a
/// full disk: logins, repair, changes of nodes and members, and the commit of an upload whose pages are stored.
pub(super) fn never<C>(_: &Proposal<'_>, _: &C) -> AddsData {
    Ok(false)
}

pub(super) fn if_last_page(_: &Proposal<'_>, c: &v1::CommitUpload) -> AddsData {
    Ok(c.last_page.is_some())
}

/// Each shard gets a row.
pub(super) fn if_new_code(proposal: &Proposal<'_>, c: &v1::SetBucket) -> AddsData {
    let Some(code) = c.policy.and_then(|policy| policy.erasure()) else { return Ok(false) };
    Ok(bucket_by_name(proposal.kv, &c.name)?.and_then(|bucket| bucket.policy?.erasure()) != Some(code))
}

/// With versioning, a rename writes a version and a delete marker.
pub(super) fn if_versioned(proposal: &Proposal<'_>, c: &v1::RenameFile) -> AddsData {
    Ok(bucket_by_id(proposal.kv, BucketId::from_slice(&c.bucket_id)?)?.as_ref().is_some_and(has_versions))
}

pub(super) fn if_folder_versioned(proposal: &Proposal<'_>, c: &v1::RenamePrefix) -> AddsData {
    if_versioned(proposal, &v1::RenameFile { bucket_id: c.bucket_id.clone(), ..Default::default() })
}

pub(super) fn if_move_versioned(proposal: &Proposal<'_>, c: &v1::MoveFolder) -> AddsData {
    if_versioned(proposal, &v1::RenameFile { bucket_id: c.bucket_id.clone(), ..Default::default() })
}

pub(super) fn if_page_versioned(proposal: &Proposal<'_>, c: &v1::AdvanceFolderMove) -> AddsData {
    if_versioned(proposal, &v1::RenameFile { bucket_id: c.bucket_id.clone(), ..Default::default() })
}

/// With versioning, S3 gives a delete marker also to a name that has no file.
pub(super) fn if_only_a_marker(proposal: &Proposal<'_>, c: &v1::DeleteFile) -> AddsData {
    let bucket = BucketId::from_slice(&c.bucket_id)?;
    Ok(c.mark_missing
        && !c.purge
        && c.version.is_none()
        && bucket_by_id(proposal.kv, bucket)?.as_ref().is_some_and(has_versions)
        && head(proposal.kv, bucket, &c.key)?.is_none_or(|head| head.deleted))
}

pub(super) fn if_longer_policy(proposal: &Proposal<'_>, c: &v1::PutIamPolicy) -> AddsData {
    let Some(stored) = crate::query::iam_policy(proposal.kv, &c.name)? else { return Ok(true) };
    Ok(bytes(c.content.as_slice()) > bytes(stored.content.as_slice())
        || bytes(c.reach.as_slice()) > bytes(stored.reach.as_slice()))
}

pub(super) fn if_joining(_: &Proposal<'_>, c: &v1::SetMembership) -> AddsData {
    Ok(c.member)
}

pub(super) fn if_any_joins(_: &Proposal<'_>, c: &v1::SetAssignees) -> AddsData {
    Ok(!c.group_id.is_empty() && !c.added_ids.is_empty())
}

pub(super) fn if_linking(_: &Proposal<'_>, c: &v1::LinkIdentity) -> AddsData {
    Ok(!c.issuer.is_empty())
}

pub(super) fn if_new_user(_: &Proposal<'_>, c: &v1::ApplyClaims) -> AddsData {
    Ok(c.new_user.is_some())
}

pub(super) fn if_new_grantee(proposal: &Proposal<'_>, c: &v1::SetPermission) -> AddsData {
    let Some(bucket) = bucket_by_name(proposal.kv, &c.bucket)?.filter(|_| c.actions != 0) else {
        return Ok(false);
    };
    let subject = PrincipalId::from_slice(&c.subject_id)?;
    if subject == EVERYONE {
        return Ok(proposal.setting::<BucketAccess>(&c.bucket)?.everyone == 0);
    }
    Ok(!rows::exists::<Permissions>(proposal.kv, &(BucketId::from_slice(&bucket.bucket_id)?, subject))?)
}

pub(super) fn if_new_folder_grant(proposal: &Proposal<'_>, c: &v1::SetFolderGrant) -> AddsData {
    let (bucket, subject) = (BucketId::from_slice(&c.bucket_id)?, PrincipalId::from_slice(&c.subject_id)?);
    let key = (bucket, subject, Tail(c.prefix.clone()));
    Ok(c.actions != 0 && !rows::exists::<FolderGrants>(proposal.kv, &key)?)
}

pub(super) fn if_more_tags(proposal: &Proposal<'_>, c: &v1::SetTags) -> AddsData {
    Ok(c.sealed_tags.len() > proposal.version(&c.file_id, c.version)?.sealed_tags.len())
}

pub(super) fn if_longer_root(proposal: &Proposal<'_>, c: &v1::SetAttributes) -> AddsData {
    let Some(v1::ResealedRoot { of: Some(of), sealed_root, .. }) = &c.root else { return Ok(false) };
    let Some(head) = head(proposal.kv, BucketId::from_slice(&of.bucket_id)?, &of.key)? else {
        return Ok(false);
    };
    Ok(sealed_root.len() > proposal.version(&head.file_id, head.version)?.sealed_root.len())
}

pub(super) fn if_more_bucket_tags(proposal: &Proposal<'_>, c: &v1::SetBucketTags) -> AddsData {
    Ok(c.sealed_tags.len() > proposal.setting::<BucketTags>(&c.name)?.sealed.len())
}

pub(super) fn if_more_cors(proposal: &Proposal<'_>, c: &v1::SetCors) -> AddsData {
    Ok(bytes(&c.rules) > bytes(&proposal.setting::<Cors>(&c.name)?.rules))
}

pub(super) fn if_longer_website(proposal: &Proposal<'_>, c: &v1::SetWebsite) -> AddsData {
    Ok(bytes(c.website.as_slice()) > bytes(proposal.setting::<Websites>(&c.name)?.website.as_slice()))
}

pub(super) fn if_more_notifications(proposal: &Proposal<'_>, c: &v1::SetNotifications) -> AddsData {
    Ok(bytes(&c.rules) > bytes(&proposal.setting::<Notifications>(&c.name)?.rules))
}

pub(super) fn if_more_lifecycle(proposal: &Proposal<'_>, c: &v1::SetLifecycle) -> AddsData {
    Ok(bytes(&c.rules) > bytes(&proposal.setting::<Lifecycles>(&c.name)?.rules))
}

/// The public access block and the ownership have a fixed size.
pub(super) fn if_more_bucket_access(proposal: &Proposal<'_>, c: &v1::SetBucketAccess) -> AddsData {
    let stored = proposal.setting::<BucketAccess>(&c.name)?;
    Ok(match c.setting() {
        AccessSetting::Policy => bytes(c.policy.as_slice()) > bytes(stored.policy.as_slice()),
        AccessSetting::List => {
            let owner = bucket_by_name(proposal.kv, &c.name)?.unwrap_or_default().owner;
            proposal.has_more_grants(c.list.as_ref(), stored.list.as_ref(), &owner)
        }
        _ => false,
    })
}

pub(super) fn if_more_file_access(proposal: &Proposal<'_>, c: &v1::SetFileAccess) -> AddsData {
    let version = proposal.version(&c.file_id, c.version)?;
    let bucket = bucket_by_id(proposal.kv, BucketId::from_slice(&c.bucket_id)?)?.unwrap_or_default();
    Ok(proposal.has_more_grants(
        c.list.as_ref(),
        version.access_list.as_ref(),
        owner_of_file(&bucket, &version),
    ))
}
