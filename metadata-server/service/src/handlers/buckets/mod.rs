//! Buckets and their settings.

pub mod access;
pub(crate) mod manage;
pub mod quotas;

mod anonymous_policy;
mod cors;
mod default_redundancy;
mod deletion;
mod folder_grants;
mod import;
mod lifecycle;
mod new_owner;
pub(crate) mod policy_document;
mod policy_estimate;
mod website;
