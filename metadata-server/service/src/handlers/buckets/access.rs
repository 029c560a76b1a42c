//! Who else may do something in a bucket, in the words of S3: access lists, a policy, and what limits both. Also whether
//! callers without a credential may do anything in the cluster. What it all means is in `metadata_core::authz`.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, ListedRight, ObjectOwnership};
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::{ALL_USERS, EVERYONE, Rules, S3Action, Viewer, owner_of_file, stands_for_many};
use metadata_core::kv::KvRead;
use metadata_core::query;

use super::anonymous_policy;
use crate::handlers::users::principals::name_of;
use crate::pipeline::session::{Session, deleted};
use crate::raft::StateView;

/// Refuses what members below feature level 5 would not understand.
pub fn check_level(kv: &dyn KvRead) -> Result<(), DfsError> {
    let kind = Kind::SetFileAccess(v1::SetFileAccess::default());
    metadata_core::apply::permit(kv, &v1::Command { kind: Some(kind), ..Default::default() })
}

/// Adds what anonymous callers can do there.
pub(super) fn with_exposure(
    kv: &dyn KvRead,
    row: &v1::BucketRow,
    bucket: v1::Bucket,
) -> Result<v1::Bucket, DfsError> {
    let forbidden = query::cluster(kv)?.is_some_and(|cluster| cluster.strangers_forbidden);
    let rules = query::bucket_rules(kv, row)?.unwrap_or(Rules(v1::BucketAccessRow::default()));
    let public = query::anonymous_access(kv, row)?.gives_access();
    Ok(v1::Bucket {
        public,
        public_to_networks: public && !rules.open_to(row, &[EVERYONE]),
        public_files: !forbidden && rules.may_have_public_files(row),
        ignores_public_acls: rules.ignores_public_acls(row),
        ..bucket
    })
}

/// To whom all files of a bucket belong, if it is not to those who write them.
pub(crate) fn owner_of_all(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Option<Bytes>, DfsError> {
    let rules = query::bucket_rules(kv, bucket)?;
    Ok(rules.filter(|rules| !rules.has_lists()).map(|_| bucket.owner.clone()))
}

/// The name of a user or group, for those who may know it. Strangers see only ids, as in lists of files.
fn name_for(viewer: &Viewer, kv: &dyn KvRead, id: &[u8]) -> Result<String, DfsError> {
    if viewer.is_stranger() { Ok(String::new()) } else { name_of(kv, id) }
}

/// An access list as S3 shows it, with groups before users. Without a list the owner may do everything.
fn shown(
    viewer: &Viewer,
    kv: &dyn KvRead,
    list: Option<&v1::AccessList>,
    owner: &Bytes,
) -> Result<v1::AccessList, DfsError> {
    let usual =
        [v1::ListedGrant { grantee: owner.clone(), right: ListedRight::All.into(), name: String::new() }];
    let grants = list.map_or(&usual[..], |list| &list.grants);
    let mut shown = Vec::with_capacity(grants.len());
    for grant in grants {
        shown.push(v1::ListedGrant { name: name_for(viewer, kv, &grant.grantee)?, ..grant.clone() });
    }
    shown.sort_by_key(|grant| !stands_for_many(&grant.grantee));
    Ok(v1::AccessList { grants: shown, owner: Bytes::new() })
}

/// The action of S3 that reads, changes or deletes a setting.
fn called(setting: AccessSetting, changes: bool, deletes: bool) -> Result<S3Action, DfsError> {
    Ok(match (setting, changes) {
        (AccessSetting::List, false) => S3Action::GetBucketAcl,
        (AccessSetting::List, true) => S3Action::PutBucketAcl,
        (AccessSetting::Policy | AccessSetting::AnonymousPolicy, _) => match (changes, deletes) {
            (false, _) => S3Action::GetBucketPolicy,
            (true, true) => S3Action::DeleteBucketPolicy,
            (true, false) => S3Action::PutBucketPolicy,
        },
        (AccessSetting::PolicyStatus, false) => S3Action::GetBucketPolicyStatus,
        (AccessSetting::PublicAccessBlock, false) => S3Action::GetBucketPublicAccessBlock,
        (AccessSetting::PublicAccessBlock, true) => S3Action::PutBucketPublicAccessBlock,
        (AccessSetting::ObjectOwnership, false) => S3Action::GetBucketOwnershipControls,
        (AccessSetting::ObjectOwnership, true) => S3Action::PutBucketOwnershipControls,
        (AccessSetting::Unspecified, _) | (AccessSetting::PolicyStatus, true) => {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "there is no such setting of a bucket"));
        }
    })
}

impl Session {
    pub(crate) async fn get_bucket_access(
        &self,
        request: v1::GetBucketAccessRequest,
    ) -> Result<v1::BucketAccess, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        let view = self.view().await?;
        let (called, viewer) = (called(request.setting(), false, false)?, self.viewer()?);
        let bucket = query::bucket_for_setting(&view, viewer, name.as_str(), called)?;
        let rules = query::bucket_rules(&view, &bucket)?.unwrap_or(Rules(v1::BucketAccessRow::default()));
        let mut answer = v1::BucketAccess {
            owner: bucket.owner.clone(),
            owner_name: name_for(viewer, &view, &bucket.owner)?,
            position: view.position().0,
            ..Default::default()
        };
        match request.setting() {
            AccessSetting::List => {
                answer.list = Some(shown(viewer, &view, rules.0.list.as_ref(), &bucket.owner)?);
            }
            AccessSetting::Policy => answer.policy = rules.0.policy.unwrap_or_default().document,
            AccessSetting::AnonymousPolicy => {
                let stored = rules.0.policy.unwrap_or_default().document;
                answer.policy = self.scan(move |_| anonymous_policy::shown(&view, &bucket, stored)).await?;
            }
            // For S3, a bucket that all users can use is public too.
            AccessSetting::PolicyStatus => answer.public = rules.open_to(&bucket, &[EVERYONE, ALL_USERS]),
            AccessSetting::PublicAccessBlock => {
                answer.ignores_lists_by_default = bucket.ignores_public_acls && !rules.block().ignore_lists;
                let ignoring = v1::PublicAccessBlock { ignore_lists: true, ..rules.block() };
                answer.block = bucket.ignores_public_acls.then_some(ignoring).or(rules.0.block);
            }
            AccessSetting::ObjectOwnership => answer.ownership = rules.0.ownership,
            AccessSetting::Unspecified => {}
        }
        Ok(answer)
    }

    pub(crate) async fn set_bucket_access(
        &self,
        request: v1::SetBucketAccessRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        let (setting, viewer) = (request.setting(), self.viewer()?);
        let called = called(setting, true, request.policy.is_empty())?;
        let look = |view: &StateView| query::bucket_for_setting(view, viewer, name.as_str(), called);
        let (bucket, view) = self.look_to_write(look).await?;
        let setting = match setting {
            AccessSetting::AnonymousPolicy => {
                let view = self.local()?;
                self.scan(move |_| anonymous_policy::check_change(&view, &bucket)).await?;
                AccessSetting::Policy
            }
            other => other,
        };
        let ownership = ObjectOwnership::try_from(request.ownership)
            .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "there is no such object ownership"))?;
        let kind = Kind::SetBucketAccess(v1::SetBucketAccess {
            name: name.to_string(),
            setting: setting.into(),
            list: request.list,
            policy: match request.policy.as_str() {
                "" => None,
                text => Some(super::policy_document::read(
                    &view,
                    name.as_str(),
                    text.trim_start_matches('\u{feff}'),
                )?),
            },
            block: request.block,
            public_acls: request.public_acls,
            ownership: ownership.into(),
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn get_file_access(
        &self,
        request: v1::GetFileAccessRequest,
    ) -> Result<v1::FileAccess, DfsError> {
        let view = self.view().await?;
        let found = self.find(&view, &request.file, S3Action::GetObjectAcl)?;
        let Some(row) = &found.row else { return Err(deleted(&found)) };
        let (owner, list) = match owner_of_all(&view, &found.bucket)? {
            Some(owner) => (owner, None),
            None => (owner_of_file(&found.bucket, row).clone(), row.access_list.as_ref()),
        };
        let viewer = self.viewer()?;
        Ok(v1::FileAccess {
            list: Some(shown(viewer, &view, list, &owner)?),
            owner_name: name_for(viewer, &view, &owner)?,
            owner,
            position: view.position().0,
        })
    }

    pub(crate) async fn set_file_access(
        &self,
        request: v1::SetFileAccessRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let look = |view: &StateView| self.find(view, &request.file, S3Action::PutObjectAcl);
        let (found, _) = self.look_to_write(look).await?;
        let Some(row) = &found.row else { return Err(deleted(&found)) };
        let owner = owner_of_file(&found.bucket, row);
        if let Some(list) = &request.list
            && !list.owner.is_empty()
            && list.owner != owner
        {
            let message = "an ACL cannot change the owner of a file";
            return Err(DfsError::new(ErrorCode::PermissionDenied, message));
        }
        let kind = Kind::SetFileAccess(v1::SetFileAccess {
            bucket_id: found.bucket.bucket_id.clone(),
            key: found.file.key.clone(),
            file_id: found.file_id.to_vec().into(),
            version: found.version,
            list: request.list,
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn set_public_acls(
        &self,
        request: v1::SetPublicAclsRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        if request.allowed && !request.bucket.is_empty() {
            let (viewer, called) = (self.viewer()?, S3Action::PutBucketPublicAccessBlock);
            let look = |view: &StateView| query::bucket_for_setting(view, viewer, &request.bucket, called);
            let (bucket, view) = self.look_to_write(look).await?;
            let block = query::bucket_rules(&view, &bucket)?.map(|rules| rules.block()).unwrap_or_default();
            let reopens = block.ignore_lists && !block.restrict_bucket;
            if reopens && !query::publications_below(&view, bucket.id()?, "", None, 1)?.0.is_empty() {
                let message =
                    "the public access block that ignores public ACLs also keeps published files closed";
                let remedy = ": end them with `dfsctl ipfs unpublish`, or lift the block itself in the console or over S3";
                return Err(DfsError::new(ErrorCode::FailedPrecondition, message).with_remedy(remedy, []));
            }
        }
        let kind =
            Kind::SetPublicAcls(v1::SetPublicAcls { bucket: request.bucket, allowed: request.allowed });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn forbid_strangers(
        &self,
        request: v1::ForbidStrangersRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::ForbidStrangers(v1::ForbidStrangers { forbidden: request.forbidden });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}
