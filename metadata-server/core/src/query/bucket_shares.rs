//! All that may let somebody read in one bucket, as candidates for `new_readers.rs`. [`authorize`] has the last word on each.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_PERMISSIONS};
use dfs_types::{Action, Actions, BucketId, CredentialId, DfsError, PrincipalId};

use super::{iam_policies, link_has_ended, link_is_suspended, policy_holders, principal_by_name};
use crate::authz::{AccessRequest, EVERYONE, Rules, S3Action, Target, Viewer, authorize, folders};
use crate::kv::KvRead;
use crate::rows::links::Links;
use crate::rows::permissions::Permissions;
use crate::rows::{self, Tail};
use crate::rules::{bound_links, folder_grants};

/// So many of the names in the new paths are looked up as users.
const MAX_USER_NAMES: usize = 256;
/// The holders of so many IAM policies are candidates.
const MAX_POLICIES: usize = 1000;

/// The widest come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    Public,
    Ipfs,
    /// A user, a group or all users.
    Subject(PrincipalId),
    Link(CredentialId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The bucket's owner, and its setting to publish.
    Bucket,
    Permission,
    FolderGrant,
    Link,
    /// ACLs, policies, or a share with everyone.
    Rules,
}

#[derive(Clone, Debug)]
pub struct Share {
    pub reader: Reader,
    /// Whose rights the reader has: of a link, its maker's.
    pub principal: PrincipalId,
    /// Of a folder or a file. Empty: the whole bucket.
    pub key: String,
    pub(super) link: Option<v1::LinkRow>,
    origin: Origin,
}

impl Share {
    fn of(principal: PrincipalId, origin: Origin) -> Self {
        let reader = if principal == EVERYONE { Reader::Public } else { Reader::Subject(principal) };
        Self { reader, principal, key: String::new(), link: None, origin }
    }

    fn is_of_file(&self) -> bool {
        self.link.as_ref().is_some_and(|link| !link.file_id.is_empty())
    }

    pub(super) fn covers(&self, key: &str) -> bool {
        if self.is_of_file() { key == self.key } else { key.starts_with(&self.key) }
    }

    /// Whether it gives every file of this folder, unless the policy forbids one.
    pub(super) fn gives_all(&self, folder: &str) -> bool {
        self.origin != Origin::Rules
            && self.reader != Reader::Ipfs
            && !self.is_of_file()
            && self.covers(folder)
    }

    /// Whether another call would tell the caller of it.
    pub(super) fn is_listed_for(
        &self,
        kv: &dyn KvRead,
        caller: &Viewer,
        bucket: &v1::BucketRow,
    ) -> Result<bool, DfsError> {
        let ask = |request: AccessRequest<'_>| authorize(kv, caller, request);
        let may = |key: &str, called| {
            ask(AccessRequest::Target(Target::file(bucket, key), called)).map(|said| said.is_allowed())
        };
        let manages = ask(AccessRequest::Bucket(bucket, Action::Manage))?.is_allowed();
        Ok(match self.origin {
            Origin::Bucket => true,
            Origin::Rules => self.reader == Reader::Public || may("", S3Action::GetBucketPolicy)?,
            _ if manages => true,
            Origin::Permission => false,
            Origin::FolderGrant => {
                may(&self.key, S3Action::ListBucket)?
                    && folders::may_set(ask, bucket, &self.key, 0)?.is_allowed()
            }
            Origin::Link => {
                (!caller.is_restricted() && caller.id() == self.principal)
                    || (may(&self.key, S3Action::ListBucket)? && may(&self.key, S3Action::DeleteObject)?)
            }
        })
    }
}

pub(super) struct BucketShares {
    pub all: Vec<Share>,
    /// A policy denies something.
    pub has_denials: bool,
    /// The `links_after` of the next page.
    pub next_links: Option<CredentialId>,
}

impl BucketShares {
    /// Only bound links have an index by bucket, so the pages together walk all links of the cluster. The first page also has
    /// the other shares. The caller is no reader.
    pub fn load(
        kv: &dyn KvRead,
        caller: &Viewer,
        bucket: &v1::BucketRow,
        arrivals: &[v1::Arrival],
        links_after: Option<CredentialId>,
    ) -> Result<Self, DfsError> {
        let rules = Rules::of(kv, bucket)?;
        let policy = rules.as_ref().and_then(|rules| rules.0.policy.as_ref());
        let statements = policy.map_or(&[][..], |policy| &policy.statements);
        let mut has_denials = statements.iter().any(|one| one.denies);
        let mut holders = BTreeSet::new();
        for policy in iam_policies(kv, None, MAX_POLICIES)? {
            let statements = policy.content.as_ref().map_or(&[][..], |content| &content.statements);
            let denies = statements.iter().any(|one| one.denies);
            has_denials |= denies;
            if links_after.is_none() && (denies || policy.owner == bucket.owner) {
                for holder in policy_holders(kv, &policy, MAX_PERMISSIONS.saturating_sub(holders.len()))? {
                    holders.insert(PrincipalId::from_slice(&holder.principal_id)?);
                }
            }
        }
        let mut all = Vec::new();
        if links_after.is_none() {
            all = granted(kv, bucket)?;
            all.extend(holders.into_iter().map(|id| Share::of(id, Origin::Rules)));
            if rules.is_some() {
                let allowed = allowed_by_rules(kv, caller, bucket, statements, arrivals)?;
                all.extend(allowed.into_iter().map(|id| Share::of(id, Origin::Rules)));
            }
            all.retain(|share| share.reader != Reader::Subject(caller.id()));
        }
        let most = MAX_LIST_ROWS_EXAMINED as usize;
        let links = rows::scan::<Links>(kv, &(), links_after.as_ref(), most)?;
        let next_links = links.last().filter(|_| links.len() == most).map(|(id, _)| *id);
        for (id, row) in links {
            if row.bucket_id == bucket.bucket_id && row.upload.is_none() && is_open(kv, id, &row)? {
                let (principal, key) = (bound_links::maker(&row)?, row.key.clone());
                all.push(Share {
                    reader: Reader::Link(id),
                    principal,
                    key,
                    link: Some(row),
                    origin: Origin::Link,
                });
            }
        }
        Ok(Self { all, has_denials, next_links })
    }
}

/// A link that waits for the end of an editor's save gives what its name has then.
fn is_open(kv: &dyn KvRead, id: CredentialId, row: &v1::LinkRow) -> Result<bool, DfsError> {
    Ok(!link_has_ended(kv, id, row)? || (row.save_version != 0 && link_is_suspended(kv, id, row)?))
}

fn granted(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Vec<Share>, DfsError> {
    let id = BucketId::from_slice(&bucket.bucket_id)?;
    let owner = Share::of(PrincipalId::from_slice(&bucket.owner)?, Origin::Bucket);
    let mut all = vec![owner.clone()];
    if bucket.publish() != v1::DagProfile::Unspecified {
        all.push(Share { reader: Reader::Ipfs, ..owner });
    }
    let reads = |row: &v1::PermissionRow| Actions::known(row.actions).has(Action::Read);
    for ((_, subject), row) in rows::scan::<Permissions>(kv, &id, None, MAX_PERMISSIONS)? {
        all.extend(reads(&row).then(|| Share::of(subject, Origin::Permission)));
    }
    for ((_, subject, Tail(key)), row) in folder_grants::below(kv, id, "")? {
        all.extend(reads(&row).then(|| Share { key, ..Share::of(subject, Origin::FolderGrant) }));
    }
    Ok(all)
}

/// The public, and those whom the policy names: a file can also leave a denial that singles out one member of a group. A resource
/// such as `home/${aws:username}/*` names a user by the path. Only a manager may find out whether a name is a user's.
fn allowed_by_rules(
    kv: &dyn KvRead,
    caller: &Viewer,
    bucket: &v1::BucketRow,
    statements: &[v1::PolicyStatement],
    arrivals: &[v1::Arrival],
) -> Result<BTreeSet<PrincipalId>, DfsError> {
    let allowing = statements.iter().filter(|one| !one.denies);
    let mut ids = BTreeSet::from([EVERYONE]);
    for id in statements.iter().flat_map(|one| &one.principals) {
        ids.insert(PrincipalId::from_slice(id)?);
    }
    if allowing.flat_map(|one| &one.resources).any(|resource| resource.contains("${"))
        && authorize(kv, caller, AccessRequest::Bucket(bucket, Action::Manage))?.is_allowed()
    {
        let folders = arrivals.iter().filter_map(|arrival| Some(arrival.to.rsplit_once('/')?.0));
        let names: BTreeSet<&str> = folders.flat_map(|folder| folder.split('/').skip(2)).collect();
        for name in names.into_iter().take(MAX_USER_NAMES) {
            if let Some(user) = principal_by_name(kv, name)? {
                ids.insert(PrincipalId::from_slice(&user.principal_id)?);
            }
        }
    }
    Ok(ids)
}
