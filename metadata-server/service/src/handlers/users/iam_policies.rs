//! IAM policies of users and groups, and managed users. `authz/iam.rs` of metadata-core says what they mean.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, BucketName, DfsError, ErrorCode};
use metadata_core::apply::{RELEASE_0_12, require_level};
use metadata_core::authz::Viewer;
use metadata_core::authz::policies::fits;
use metadata_core::kv::KvRead;
use metadata_core::query;

use super::iam_document;
use super::principals::{name_of, named};
use crate::pipeline::session::Session;

const POLICIES_PER_PAGE: usize = 50;
const MAX_NAMED_HOLDERS: usize = 1000;
const MAX_UNREACHED: usize = 20;

/// Without the document.
fn summary(kv: &dyn KvRead, row: &v1::IamPolicyRow, position: u64) -> Result<v1::IamPolicyInfo, DfsError> {
    let mut holders = query::policy_holders(kv, row, MAX_NAMED_HOLDERS + 1)?;
    let more_attachments = holders.len() > MAX_NAMED_HOLDERS;
    holders.truncate(MAX_NAMED_HOLDERS);
    holders.sort_by(|one, other| one.name.cmp(&other.name));
    let names =
        |group: bool| holders.iter().filter(|row| row.group == group).map(|row| row.name.clone()).collect();
    Ok(v1::IamPolicyInfo {
        name: row.name.clone(),
        owner_name: name_of(kv, &row.owner)?,
        only: row.reach.as_ref().map(|_| v1::BucketNames::default()),
        users: names(false),
        groups: names(true),
        more_attachments,
        created_unix_ms: row.created_unix_ms,
        changed_unix_ms: row.changed_unix_ms,
        position,
        ..Default::default()
    })
}

/// A warning for each bucket name or pattern in an Allow that matches only buckets of other users than the policy's owner.
fn unreached(kv: &dyn KvRead, viewer: &Viewer, row: &v1::IamPolicyRow) -> Result<Vec<String>, DfsError> {
    let allows = row.content.iter().flat_map(|content| &content.statements).filter(|one| !one.denies);
    let resources = allows.flat_map(|one| &one.resources);
    let patterns: BTreeSet<&str> = resources.filter_map(|resource| resource.split('/').next()).collect();
    let buckets = query::buckets_page(kv, viewer, None, usize::MAX)?.buckets;
    let (own, others): (Vec<_>, Vec<_>) = buckets.iter().partition(|bucket| bucket.owner == row.owner);
    let idle = patterns.into_iter().filter(|pattern| !own.iter().any(|bucket| fits(pattern, &bucket.name)));
    let missed = idle.filter_map(|pattern| others.iter().find(|bucket| fits(pattern, &bucket.name)));
    let owner = name_of(kv, &row.owner)?;
    let mut warnings = Vec::new();
    for bucket in missed.take(MAX_UNREACHED) {
        let other = name_of(kv, &bucket.owner)?;
        warnings.push(format!(
            "the policy allows nothing in bucket {:?}, which belongs to {other}: it reaches only the buckets of its owner \
             {owner}. Make {other} its owner, or write another policy for that bucket",
            bucket.name
        ));
    }
    warnings.dedup();
    Ok(warnings)
}

fn info(kv: &dyn KvRead, viewer: &Viewer, name: &str, position: u64) -> Result<v1::IamPolicyInfo, DfsError> {
    let row = query::find_iam_policy(kv, name)?;
    let mut info = summary(kv, &row, position)?;
    info.document = document_text(row.content.as_ref());
    info.warnings =
        iam_document::read(&info.document).map_or_else(|error| vec![error.message], |read| read.warnings);
    info.warnings.extend(unreached(kv, viewer, &row)?);
    if let (Some(only), Some(reach)) = (&mut info.only, &row.reach) {
        for id in reach.bucket_ids.chunks(16) {
            only.buckets
                .extend(query::system::bucket_by_id(kv, BucketId::from_slice(id)?)?.map(|row| row.name));
        }
        only.buckets.sort_unstable();
    }
    Ok(info)
}

/// Empty if there is none.
pub(super) fn document_text(content: Option<&v1::IamDocument>) -> String {
    content.map(|content| String::from_utf8_lossy(&content.json).into_owned()).unwrap_or_default()
}

/// By ids, so that a policy does not reach another bucket that gets one of these names.
pub(super) fn reach(kv: &dyn KvRead, names: &[String]) -> Result<v1::PolicyReach, DfsError> {
    let mut ids = Vec::with_capacity(names.len());
    for name in names {
        let bucket = query::system::bucket_by_name(kv, BucketName::new(name.as_str())?.as_str())?;
        let missing = || DfsError::new(ErrorCode::BucketNotFound, format!("there is no bucket {name:?}"));
        ids.push(bucket.ok_or_else(missing)?.bucket_id);
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(v1::PolicyReach { bucket_ids: ids.concat().into() })
}

impl Session {
    pub(crate) async fn put_iam_policy(
        &self,
        request: v1::PutIamPolicyRequest,
    ) -> Result<v1::IamPolicyInfo, DfsError> {
        let view = self.view().await?;
        require_level(&view, RELEASE_0_12)?;
        let kind = Kind::PutIamPolicy(v1::PutIamPolicy {
            name: request.name.clone(),
            content: Some(iam_document::read(&request.document)?.content),
            owner: match request.owner.as_str() {
                "" => Default::default(),
                owner => named(&view, owner)?.principal_id,
            },
            reach: request.only.map(|only| reach(&view, &only.buckets)).transpose()?,
            all_buckets: request.all_buckets,
        });
        drop(view);
        let result = self.propose(&request.mutation, kind).await?;
        info(&self.local()?, self.viewer()?, &request.name, result.position)
    }

    pub(crate) async fn get_iam_policy(
        &self,
        request: v1::GetIamPolicyRequest,
    ) -> Result<v1::IamPolicyInfo, DfsError> {
        let view = self.view().await?;
        info(&view, self.viewer()?, &request.name, view.position().0)
    }

    pub(crate) async fn list_iam_policies(
        &self,
        request: v1::ListIamPoliciesRequest,
    ) -> Result<v1::ListIamPoliciesResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |_| {
            let position = view.position().0;
            let after = Some(request.cursor.as_str()).filter(|cursor| !cursor.is_empty());
            let rows = query::iam_policies(&view, after, POLICIES_PER_PAGE)?;
            let last = rows.last().filter(|_| rows.len() == POLICIES_PER_PAGE);
            Ok(v1::ListIamPoliciesResponse {
                next_cursor: last.map(|row| row.name.clone()).unwrap_or_default(),
                iam_policies: rows
                    .iter()
                    .map(|row| summary(&view, row, position))
                    .collect::<Result<_, _>>()?,
                position,
            })
        })
        .await
    }

    pub(crate) async fn delete_iam_policy(
        &self,
        request: v1::DeleteIamPolicyRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::DropIamPolicy(v1::DropIamPolicy { name: request.name });
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }

    pub(crate) async fn attach_iam_policy(
        &self,
        request: v1::AttachIamPolicyRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let (holder, _) = self.look_to_write(|view| named(view, &request.with)).await?;
        let command = v1::AttachIamPolicy {
            name: request.name,
            principal_id: holder.principal_id,
            attached: request.attached,
        };
        let result = self.propose(&request.mutation, Kind::AttachIamPolicy(command)).await?;
        self.principal_info(&self.local()?, &request.with, result.position)
    }

    pub(crate) async fn set_managed_user(
        &self,
        request: v1::SetManagedUserRequest,
    ) -> Result<v1::PrincipalInfo, DfsError> {
        let (user, _) = self.look_to_write(|view| named(view, &request.user)).await?;
        let command = v1::SetManagedUser {
            principal_id: user.principal_id,
            managed: request.managed,
            aws_username: request.aws_username,
        };
        let result = self.propose(&request.mutation, Kind::SetManagedUser(command)).await?;
        self.principal_info(&self.local()?, &request.user, result.position)
    }
}
