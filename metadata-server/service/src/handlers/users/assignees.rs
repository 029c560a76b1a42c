//! The members of a group, and the users and groups that have an IAM policy, changed in one command.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_LIST_ENTRIES;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::kv::KvRead;

use super::principals::named;
use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn set_assignees(
        &self,
        request: v1::SetAssigneesRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        if request.group.is_empty() == request.policy_name.is_empty() {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "name either a group or a policy"));
        }
        if request.add_names.len() + request.remove_names.len() > MAX_LIST_ENTRIES as usize {
            let message =
                format!("at most {MAX_LIST_ENTRIES} users and groups can be added and removed at once");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let (kind, _) = self.look_to_write(|view| command(view, &request)).await?;
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }
}

/// A single change has a command that needs no feature level 13.
fn command(kv: &dyn KvRead, request: &v1::SetAssigneesRequest) -> Result<Kind, DfsError> {
    let id = |name: &String| named(kv, name).map(|row| row.principal_id);
    let group_id = if request.group.is_empty() { Bytes::new() } else { id(&request.group)? };
    let added_ids = request.add_names.iter().map(id).collect::<Result<Vec<_>, _>>()?;
    let removed_ids = request.remove_names.iter().map(id).collect::<Result<Vec<_>, _>>()?;
    let policy_name = request.policy_name.clone();
    let (principal_id, assigned) = match (added_ids.as_slice(), removed_ids.as_slice()) {
        ([one], []) => (one.clone(), true),
        ([], [one]) => (one.clone(), false),
        _ => {
            return Ok(Kind::SetAssignees(v1::SetAssignees {
                group_id,
                policy_name,
                added_ids,
                removed_ids,
            }));
        }
    };
    Ok(if group_id.is_empty() {
        Kind::AttachIamPolicy(v1::AttachIamPolicy { name: policy_name, principal_id, attached: assigned })
    } else {
        Kind::SetMembership(v1::SetMembership { group_id, principal_id, member: assigned })
    })
}
