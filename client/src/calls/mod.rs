//! The calls that move no file content, one method each, by what they are about.

mod access;
mod access_report;
mod attributes;
mod audit;
mod backup;
mod buckets;
mod cluster;
mod cors;
mod enrollment;
mod file_locks;
mod files;
mod find;
mod folder_grants;
mod folder_links;
mod folders;
mod history;
mod iam;
mod import;
mod lifecycle;
mod links;
mod locks;
mod login;
mod new_readers;
mod notifications;
mod oidc;
mod parts;
mod preview;
mod published;
mod quotas;
mod recovery;
mod s3_keys;
mod tags;
mod unpublish;
mod users;
mod website;

pub use access_report::AccessReport;
pub use file_locks::{LEASE_RENEWAL, Lease, LockMode};
pub use folder_links::{EndedLinks, FolderLinks};
pub use folders::{MovedFolder, RenamedPrefix};
pub use iam::{IamPolicyOptions, PolicyReach};
pub use links::NewLink;
pub use new_readers::NewReaders;
pub use quotas::QuotaOf;
pub use unpublish::StillPublished;
pub use users::InvitationOptions;

use dfs_proto::{Question, v1};

use crate::{Client, Result};

impl Client {
    /// Makes a call that changes nothing, within the operation deadline.
    pub(crate) async fn ask<Q: Question>(&self, request: Q) -> Result<Q::Answer> {
        self.inner.rpc.read(&self.inner.dials, self.operation(), request).await
    }

    /// Makes a change, within the same deadline. The mutation is the same in all tries, so that the service makes the change
    /// once.
    pub(crate) async fn change<Q: Question>(
        &self,
        build: impl Fn(v1::Mutation) -> Q + Send,
    ) -> Result<Q::Answer> {
        let build = move |mutation| {
            build(v1::Mutation { allow_shared: self.allow_shared, ..self.fenced(mutation, None) })
        };
        self.inner.rpc.mutate(&self.inner.dials, self.operation(), build).await
    }
}
