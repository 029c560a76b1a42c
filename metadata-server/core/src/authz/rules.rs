//! Who may use a bucket by other means than permissions: access lists, a policy, and settings that limit both. Most buckets
//! have none of these, and then only permissions count.

use dfs_proto::v1;
use dfs_proto::v1::{ListedRight, ObjectOwnership};
use dfs_types::{Actions, DfsError, PrincipalId, Step};

use super::permissions::bucket_id;
use super::{ALL_USERS, EVERYONE, S3Action, Target, Viewer, lists, policies};
use crate::kv::KvRead;
use crate::rows::bucket_access::BucketAccess;
use crate::rows::{self, RowError};

/// The access lists, the policy and the limits of one bucket.
#[derive(Clone, PartialEq, Debug)]
pub struct Rules(pub v1::BucketAccessRow);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Entries {
    OfWriter,
    OfOthers,
}

impl Rules {
    pub fn of(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Option<Self>, RowError> {
        if !bucket.has_access_row {
            return Ok(None);
        }
        Ok(Some(Self(rows::must_get::<BucketAccess>(kv, &bucket_id(bucket)?)?)))
    }

    /// Whether something here allows this, other than a writer's own entry. A policy may still forbid it.
    pub(super) fn allow(&self, viewer: &Viewer, target: &Target<'_>, called: S3Action) -> bool {
        let to_everyone = Actions::known(self.0.everyone);
        let shared = called.action().is_some_and(|action| to_everyone.has(action)) && !self.is_restricted();
        shared
            || self.lists_allow(viewer, target, called, Entries::OfOthers)
            || self.policy_allows(viewer, target, called)
            || (called == S3Action::ListBucketMultipartUploads
                && self.allow(viewer, target, S3Action::ListBucket))
    }

    /// Whether the viewer has written the file, and its ACL allows this to the writer.
    pub(super) fn allow_writer(&self, viewer: &Viewer, target: &Target<'_>, called: S3Action) -> bool {
        self.lists_allow(viewer, target, called, Entries::OfWriter)
    }

    /// Whether the policy forbids this.
    pub(super) fn deny(&self, viewer: &Viewer, target: &Target<'_>, called: S3Action) -> bool {
        self.statements().any(|one| one.denies && policies::holds(one, viewer, target, called))
            || (called == S3Action::ListBucketMultipartUploads
                && self.deny(viewer, target, S3Action::ListBucket))
    }

    /// Whether the policy may forbid this for any key of the bucket.
    pub(super) fn deny_some_key(&self, viewer: &Viewer, bucket: &v1::BucketRow, called: S3Action) -> bool {
        self.statements().any(|one| one.denies && policies::holds_for_some_key(one, viewer, bucket, called))
    }

    /// Adds the way out to a refusal that may be due to a missing TLS. Behind a proxy the caller cannot see that.
    pub(super) fn explain(&self, viewer: &Viewer, refusal: DfsError) -> DfsError {
        let mut conditions = self.statements().flat_map(|one| &one.conditions);
        if viewer.facts().plain_http && conditions.any(|one| one.fact == policies::SECURE_TRANSPORT) {
            return refusal.with_remedy(
                "; aws:SecureTransport is false for this request: use https. A proxy that ends TLS must send \
                 X-Forwarded-Proto: https and be in the gateway's trusted_proxies",
                [Step::new("use_https", &[])],
            );
        }
        refusal
    }

    /// Whether anything that allows something names the viewer. Then the viewer may know that the bucket exists.
    pub(super) fn mention(&self, viewer: &Viewer) -> bool {
        let listed = self.0.list.iter().flat_map(|list| &list.grants).map(|grant| &grant.grantee);
        let allowed = self.statements().filter(|one| !one.denies).flat_map(|one| &one.principals);
        self.0.everyone != 0 || listed.chain(allowed).any(|id| viewer.is_meant_by(id))
    }

    /// Whether the policy or the ACL names the viewer, and not a group of S3, as one who may write.
    pub(super) fn name_writer(&self, viewer: &Viewer) -> bool {
        let is_viewer = |id: &[u8]| id == viewer.id().as_bytes();
        let mut listed = self.0.list.iter().flat_map(|list| &list.grants).filter(|_| self.has_lists());
        let mut allowing = self.statements().filter(|one| !one.denies);
        listed.any(|grant| {
            is_viewer(&grant.grantee) && [ListedRight::Write, ListedRight::All].contains(&grant.right())
        }) || allowing.any(|one| {
            one.principals.iter().any(|id| is_viewer(id))
                && policies::names(&one.actions, S3Action::PutObject)
        })
    }

    /// Whether one of these groups, such as everybody, can do something with the whole bucket.
    pub fn open_to(&self, bucket: &v1::BucketRow, many: &[PrincipalId]) -> bool {
        let is_one = |grant: &v1::ListedGrant| many.iter().any(|id| grant.grantee.as_ref() == id.as_bytes());
        let by_list = self.has_lists() && !self.ignores_public_acls(bucket);
        (by_list && self.0.list.iter().flat_map(|list| &list.grants).any(is_one))
            || (self.is_policy_public() && !self.is_restricted())
    }

    /// Whether access lists count.
    pub fn has_lists(&self) -> bool {
        self.0.ownership() != ObjectOwnership::BucketOwnerEnforced
    }

    /// Whether what ACLs grant to everybody and to all users has no effect.
    pub fn ignores_public_acls(&self, bucket: &v1::BucketRow) -> bool {
        bucket.ignores_public_acls || self.block().ignore_lists
    }

    /// Whether an ACL of a single file may let anonymous callers in.
    pub fn may_have_public_files(&self, bucket: &v1::BucketRow) -> bool {
        self.0.public_files && self.has_lists() && !self.ignores_public_acls(bucket)
    }

    pub fn block(&self) -> v1::PublicAccessBlock {
        self.0.block.unwrap_or_default()
    }

    fn is_policy_public(&self) -> bool {
        self.0.everyone != 0 || self.statements().any(policies::is_public)
    }

    /// The setting `RestrictPublicBuckets` of S3: a policy that allows something to everybody then allows nothing at all.
    pub(super) fn is_restricted(&self) -> bool {
        self.block().restrict_bucket && self.is_policy_public()
    }

    fn statements(&self) -> impl Iterator<Item = &v1::PolicyStatement> {
        self.0.policy.iter().flat_map(|policy| &policy.statements)
    }

    fn policy_allows(&self, viewer: &Viewer, target: &Target<'_>, called: S3Action) -> bool {
        let mut allowing = self.statements().filter(|one| !one.denies);
        !called.is_for_managers()
            && allowing.any(|one| policies::holds(one, viewer, target, called))
            && !self.is_restricted()
    }

    /// Whether an ACL allows this by one of the `selected` entries.
    fn lists_allow(&self, viewer: &Viewer, target: &Target<'_>, called: S3Action, selected: Entries) -> bool {
        let Some((right, of_file)) = listed(called).filter(|_| self.has_lists()) else { return false };
        let file = target.version.filter(|_| of_file);
        let list = match of_file {
            true => file.and_then(|version| version.access_list.as_ref()),
            false => self.0.list.as_ref(),
        };
        let ignores_public = self.ignores_public_acls(target.bucket);
        list.into_iter().flat_map(|list| &list.grants).any(|grant| {
            let is_writers = file.is_some_and(|version| lists::is_writers(grant, target.bucket, version));
            [right, ListedRight::All].contains(&grant.right())
                && viewer.is_meant_by(&grant.grantee)
                && !(ignores_public && stands_for_many(&grant.grantee))
                && is_writers == (selected == Entries::OfWriter)
        })
    }
}

/// Whether an id in an access list means a group of S3, and not one user.
pub fn stands_for_many(grantee: &[u8]) -> bool {
    [EVERYONE, ALL_USERS].iter().any(|id| id.as_bytes() == grantee)
}

/// The right that an access list must give for this, and whether it is the list of the file or that of the bucket. None: no
/// list can allow it.
fn listed(called: S3Action) -> Option<(ListedRight, bool)> {
    match called {
        S3Action::GetObject => Some((ListedRight::Read, true)),
        S3Action::GetObjectAcl => Some((ListedRight::ReadList, true)),
        S3Action::PutObjectAcl => Some((ListedRight::WriteList, true)),
        S3Action::ListBucket => Some((ListedRight::Read, false)),
        S3Action::PutObject | S3Action::DeleteObject => Some((ListedRight::Write, false)),
        S3Action::GetBucketAcl => Some((ListedRight::ReadList, false)),
        S3Action::PutBucketAcl => Some((ListedRight::WriteList, false)),
        _ => None,
    }
}
