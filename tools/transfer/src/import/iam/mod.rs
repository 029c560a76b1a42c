//! Plans which users, groups, keys and policies MinIO's become. Nothing here does I/O.
//!
//! `zip` and `export` read the file of `mc admin cluster iam export`, and `accounts` finds in it who has which keys and
//! policies. `directory` is what the cluster has. `plan` chooses the users and groups here, `policies` the policies, and
//! `attachments` what a later run may change. `bucket_policy` has the statements that an import writes or removes.

mod accounts;
mod attachments;
mod bucket_policy;
mod directory;
mod export;
mod plan;
mod policies;
#[cfg(test)]
mod tests;
mod zip;

pub(super) use accounts::KeyPair;
pub(super) use attachments::Attachments;
pub(super) use bucket_policy::{
    ANONYMOUS_SID, anonymous_statements, is_for_everyone, statements_of, without_compiled,
};
pub(super) use directory::{Directory, Origin};
pub use export::IamExport;
pub(super) use plan::{IamPlan, PlannedUser};
pub(super) use policies::{ALLOWS_NOTHING, PlannedPolicy};
