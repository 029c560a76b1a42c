//! What the commands on IAM policies share. `authz/iam.rs` says what a policy means.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, PrincipalId};

use super::forms::{Check, invalid};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::iam_policies::{IamPolicies, PolicyHolders};
use crate::rows::{self, Tail};

const MAX_NAME_BYTES: usize = 128;

/// The names that IAM allows.
pub(crate) fn check_name(name: &str) -> Check {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.bytes().all(is_plain) {
        return Err(invalid(format!(
            "the name of a policy has 1 to {MAX_NAME_BYTES} letters, digits or + = , . @ _ -"
        )));
    }
    Ok(())
}

/// The policy of this name. Errors: `not_found`, `invalid_argument`.
pub fn find(kv: &dyn KvRead, name: &str) -> Result<v1::IamPolicyRow, DfsError> {
    check_name(name)?;
    rows::get::<IamPolicies>(kv, &Tail(name.to_owned()))?
        .ok_or_else(|| DfsError::new(ErrorCode::NotFound, format!("there is no policy {name:?}")))
}

/// For a user or group that is removed. Its row is written by the caller.
pub(crate) fn detach_all(ctx: &mut Ctx<'_>, id: PrincipalId, holder: &v1::PrincipalRow) -> Result<(), Fault> {
    for attachment in &holder.attachments {
        let policy = ctx.must_get::<IamPolicies>(&Tail(attachment.name.clone()))?;
        ctx.delete::<PolicyHolders>(&(policy.created_position, id));
    }
    Ok(())
}
