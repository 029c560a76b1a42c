//! Plans which users, groups, keys and policies MinIO's become. Nothing here does I/O.
//!
//! `zip` and `export` read the file of `mc admin cluster iam export`, and `accounts` finds in it who has which keys and
//! policies. `directory` is what the cluster has, and has the rule for entries that an earlier run has imported. `plan` chooses
//! the users and groups here, `keys` their keys, and `policies` the policies. `unrecorded` recognizes the imports of earlier
//! releases. `bucket_policy` has the statements that an import writes or removes.

mod accounts;
mod bucket_policy;
mod directory;
mod export;
mod keys;
mod plan;
mod policies;
#[cfg(test)]
mod tests;
mod unrecorded;
mod zip;

pub(super) use bucket_policy::{ANONYMOUS_SID, anonymous_statements, without_compiled};
pub(crate) use bucket_policy::{is_for_everyone, statements_of};
pub(super) use directory::{Directory, Imported, Origin, Outcome};
pub use export::IamExport;
pub(super) use keys::{CLOSED_TO_NEW_KEYS, PlannedKey};
pub(super) use plan::{IamPlan, PlannedUser};
pub(super) use policies::PlannedPolicy;
