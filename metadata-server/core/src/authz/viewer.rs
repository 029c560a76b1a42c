//! The principal of a request, with the credential and the ticket that it has shown.
//!
//! The holder of a share link counts as its maker, and can do no more than the link gives (`given.rs`). An anonymous caller
//! (a **stranger**), whom only gateways bring, has the id [`EVERYONE`], owns nothing, and may do only what a bucket's owner
//! allows to everybody.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::{Action, Actions, CredentialId, DfsError, ErrorCode, PrincipalId, Step};

use super::given::Given;
use super::iam::{self, AttachedPolicy};
use super::tags::TagReader;
use super::{ALL_USERS, EVERYONE, STRANGER_NAME, TicketScope};
use crate::kv::KvRead;
use crate::rows::credentials::Credentials;
use crate::rows::meta::{Clock, ClusterMeta, Field};
use crate::rows::principals::Principals;
use crate::rows::{self, RowError};
use crate::rules::features::{self, RELEASE_0_5, RELEASE_0_13};
use crate::rules::identities;

/// A caller whose credential is good at the moment of the state that was looked at.
#[derive(Clone, Debug)]
pub struct Viewer {
    principal: v1::PrincipalRow,
    id: PrincipalId,
    credential: CredentialId,
    kind: CredentialKind,
    pub(super) restriction: Option<v1::Restriction>,
    /// None: the caller has no ticket, but the credential itself.
    pub(super) scope: Option<TicketScope>,
    /// From the ticket. It still counts where the scope does not.
    pub(super) session_policy: Option<Arc<v1::SessionPolicy>>,
    /// The ticket was given under a session policy, whether or not it carries that.
    pub(super) in_session: bool,
    facts: v1::RequestFacts,
    pub(super) tags: TagReader,
    /// The credential is a share link, or what was published.
    pub(super) given: Option<Given>,
    /// False only to find out what the caller may do without them.
    pub(super) has_bound_grants: bool,
    pub(super) policies: Arc<[AttachedPolicy]>,
    /// True only to find out whether nothing but a Deny of these is in the way.
    pub(super) ignores_denies: bool,
    /// The credential is an S3 key pair from an import or from `mc admin`.
    pub(super) has_imported_key: bool,
    feature_level: u32,
}

impl Viewer {
    /// The caller who showed this credential. The id of a principal stands for its first API key.
    ///
    /// # Errors
    /// `unauthenticated` if it was revoked, has expired or never existed; `permission_denied` if the user is disabled or
    /// paused.
    pub fn load(kv: &dyn KvRead, id: PrincipalId, credential: CredentialId) -> Result<Self, DfsError> {
        let viewer = Self::load_reader(kv, id, credential)?;
        if viewer.given.as_ref().is_some_and(|given| given.lapsed) {
            return Err(DfsError::new(ErrorCode::Unauthenticated, "this credential was revoked"));
        }
        Ok(viewer)
    }

    /// The same for `OpenRead`. It also admits a link whose file has lost its name, for a read that began before.
    pub fn load_reader(kv: &dyn KvRead, id: PrincipalId, credential: CredentialId) -> Result<Self, DfsError> {
        if id == EVERYONE
            && let Some(stranger) = Self::stranger(kv)?
        {
            return stranger.with_publication(kv, credential);
        }
        let gone = |what: &str| Err(DfsError::new(ErrorCode::Unauthenticated, what));
        let Some(principal) = rows::get::<Principals>(kv, &id)?.filter(|row| !row.removed && !row.group)
        else {
            return gone("the user of this credential does not exist any more");
        };
        let is_paused = identities::is_paused(kv, &principal)?;
        let (kind, restriction, has_imported_key) = if credential.0 == id.0 {
            if principal.key_hash.is_empty() {
                return gone("this API key was revoked");
            }
            (CredentialKind::ApiKey, None, false)
        } else {
            let row = rows::get::<Credentials>(kv, &credential)?;
            let Some(row) = row.filter(|row| row.principal_id.as_ref() == id.as_bytes()) else {
                return match Given::load_also_lapsed(kv, id, credential)?
                    .filter(|_| !principal.disabled && !is_paused)
                {
                    given @ Some(_) => {
                        Ok(Self { given, ..Self::with_policies(kv, principal, id, credential)? })
                    }
                    None => gone("this credential was revoked"),
                };
            };
            let can_expire = row.expires_ms != 0 || row.expires_unix_ms != 0;
            if can_expire && has_expired(&row, &rows::get::<Clock>(kv, &Field)?.unwrap_or_default()) {
                return gone("this credential has expired");
            }
            if row.oidc_session.is_some_and(|session| session.not_for_admin)
                && principal.role() == v1::Role::Admin
            {
                return gone("this session began before its user became an administrator");
            }
            (row.kind(), row.restriction, row.imported.is_some())
        };
        if principal.disabled {
            let message = format!("the user {} is disabled: ask an administrator", principal.name);
            return Err(DfsError::new(ErrorCode::PermissionDenied, message));
        }
        if is_paused {
            let message = format!("the keys of {} are paused after 30 days without a login", principal.name);
            let remedy = ": run `dfsctl login --sso`";
            let error = DfsError::new(ErrorCode::PermissionDenied, message).with_reason("keys_paused");
            return Err(error.with_remedy(remedy, [Step::new("log_in", &[])]));
        }
        Ok(Self {
            kind,
            restriction,
            has_imported_key,
            ..Self::with_policies(kv, principal, id, credential)?
        })
    }

    fn with_policies(
        kv: &dyn KvRead,
        principal: v1::PrincipalRow,
        id: PrincipalId,
        credential: CredentialId,
    ) -> Result<Self, RowError> {
        Ok(Self {
            policies: iam::attached(kv, &principal)?,
            ..Self::new(principal, id, credential, features::level(kv)?)
        })
    }

    fn new(
        principal: v1::PrincipalRow,
        id: PrincipalId,
        credential: CredentialId,
        feature_level: u32,
    ) -> Self {
        Self {
            principal,
            id,
            credential,
            kind: CredentialKind::Unspecified,
            restriction: None,
            scope: None,
            session_policy: None,
            in_session: false,
            facts: v1::RequestFacts::default(),
            tags: TagReader::default(),
            given: None,
            has_bound_grants: true,
            policies: Arc::default(),
            ignores_denies: false,
            has_imported_key: false,
            feature_level,
        }
    }

    /// The same caller and request in a newer state. Errors: as [`load`](Self::load).
    pub fn reloaded(&self, kv: &dyn KvRead) -> Result<Self, DfsError> {
        let Self { scope, session_policy, in_session, facts, tags, .. } = self.clone();
        Ok(Self {
            scope,
            session_policy,
            in_session,
            facts,
            tags,
            ..Self::load(kv, self.id, self.credential)?
        })
    }

    /// A user for whom the cluster does something that was ordered earlier. None: the user is removed or disabled.
    pub(super) fn without_credential(kv: &dyn KvRead, id: PrincipalId) -> Result<Option<Self>, DfsError> {
        Ok(Self::of_principal(kv, id)?.filter(|viewer| !viewer.principal.disabled))
    }

    /// What a user could do with any credential, and if enabled. None: the user is removed.
    pub(super) fn of_principal(kv: &dyn KvRead, id: PrincipalId) -> Result<Option<Self>, RowError> {
        let principal = rows::get::<Principals>(kv, &id)?.filter(|row| !row.removed);
        principal.map(|principal| Self::with_policies(kv, principal, id, CredentialId::default())).transpose()
    }

    /// Another user, any member of a group, or the public, calling from this address. None: no such caller is let in.
    pub(crate) fn stand_in(
        kv: &dyn KvRead,
        id: PrincipalId,
        address: &[u8],
    ) -> Result<Option<Self>, DfsError> {
        let level = features::level(kv)?;
        let member = || {
            let row = v1::PrincipalRow { role: v1::Role::User.into(), ..Default::default() };
            Self::new(row, id, CredentialId::default(), level)
        };
        let other = match id {
            EVERYONE => match Self::stranger(kv) {
                Err(error) if error.code == ErrorCode::PermissionDenied => None,
                stranger => stranger?,
            },
            ALL_USERS => Some(member()),
            _ => Self::of_principal(kv, id)?.map(|other| match other.principal.group {
                true => Self { policies: other.policies, ..member() },
                false => other,
            }),
        };
        let facts = v1::RequestFacts { address: address.to_vec().into(), ..Default::default() };
        Ok(other.map(|other| other.with_facts(facts)))
    }

    /// A stranger who reads what was published, if the credential says so.
    fn with_publication(self, kv: &dyn KvRead, credential: CredentialId) -> Result<Self, DfsError> {
        if credential == self.credential {
            return Ok(self);
        }
        let given = Given::load(kv, EVERYONE, credential)?;
        let given =
            given.ok_or_else(|| DfsError::new(ErrorCode::Unauthenticated, "this is not published"))?;
        Ok(Self { credential, given: Some(given), ..self })
    }

    /// Somebody without a credential. None below feature level 5, where nobody is let in without one.
    fn stranger(kv: &dyn KvRead) -> Result<Option<Self>, DfsError> {
        let cluster = rows::get::<ClusterMeta>(kv, &Field)?.unwrap_or_default();
        if cluster.feature_level < RELEASE_0_5 {
            return Ok(None);
        }
        if cluster.strangers_forbidden {
            let message = "an administrator has forbidden everything to callers without a credential";
            return Err(DfsError::new(ErrorCode::PermissionDenied, message));
        }
        let principal = v1::PrincipalRow {
            principal_id: EVERYONE.to_vec().into(),
            name: STRANGER_NAME.to_owned(),
            role: v1::Role::User.into(),
            ..Default::default()
        };
        Ok(Some(Self::new(principal, EVERYONE, CredentialId(EVERYONE.0), cluster.feature_level)))
    }

    /// The same caller with what policies and access lists look at in the request.
    pub fn with_facts(self, facts: v1::RequestFacts) -> Self {
        Self { facts, ..self }
    }

    pub fn facts(&self) -> &v1::RequestFacts {
        &self.facts
    }

    /// A header of a request to S3.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.facts.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
    }

    /// The same caller with a ticket, which is good for no more than `scope`.
    pub fn within(self, scope: impl Into<TicketScope>) -> Self {
        let scope: TicketScope = scope.into();
        let session_policy = scope.session_policy().cloned().map(Arc::new);
        Self { session_policy, in_session: scope.is_narrowed(), scope: Some(scope), ..self }
    }

    /// The same caller, whatever the ticket was given for.
    pub(super) fn unscoped(&self) -> Self {
        Self { scope: None, ..self.clone() }
    }

    pub(super) fn without_bound_grants(&self) -> Self {
        Self { has_bound_grants: false, ..self.clone() }
    }

    pub(super) fn without_key_policy(&self) -> Self {
        let restriction = self.restriction.clone().map(|only| v1::Restriction { iam_policy: None, ..only });
        Self { restriction, ..self.clone() }
    }

    pub(super) fn without_denies(&self) -> Self {
        Self { ignores_denies: true, ..self.clone() }
    }

    /// The same caller in a read that has begun, for which a lapsed link is still good.
    pub(super) fn in_begun_read(&self) -> Self {
        let mut viewer = self.clone();
        if let Some(given) = &mut viewer.given {
            given.lapsed = false;
        }
        viewer
    }

    /// Whether the caller has only a share link, or what takes the place of one for published files.
    pub fn has_link(&self) -> bool {
        self.given.is_some()
    }

    pub fn row(&self) -> &v1::PrincipalRow {
        &self.principal
    }

    pub fn id(&self) -> PrincipalId {
        self.id
    }

    pub fn credential(&self) -> CredentialId {
        self.credential
    }

    pub fn credential_kind(&self) -> CredentialKind {
        self.kind
    }

    pub fn is_admin(&self) -> bool {
        self.principal.role() == v1::Role::Admin
    }

    /// Whether the caller has shown no credential.
    pub fn is_stranger(&self) -> bool {
        self.id == EVERYONE
    }

    /// Whether an id in an access list or a policy means this caller.
    pub(super) fn is_meant_by(&self, id: &[u8]) -> bool {
        let is_user = !self.is_stranger() && (id == ALL_USERS.as_bytes() || id == self.id.as_bytes());
        is_user || id == EVERYONE.as_bytes()
    }

    /// Whether the caller is this owner of a bucket or an upload. An administrator counts as every owner.
    pub fn acts_as(&self, owner: &[u8]) -> bool {
        self.is_admin() || owner == self.id.as_bytes()
    }

    /// Whether the caller came through a gateway, with a signed request.
    pub fn has_ticket(&self) -> bool {
        self.scope.is_some()
    }

    /// Whether a Deny holds wherever MinIO or AWS would apply it. Apply sees no ticket, so with one that needs no feature level.
    pub(super) fn has_strict_denies(&self) -> bool {
        self.feature_level >= RELEASE_0_13 || self.has_ticket()
    }

    pub(super) fn has_anonymous_uploads(&self) -> bool {
        self.feature_level >= RELEASE_0_13
    }

    /// Whether the credential, or the ticket, may do less than its principal. Strangers have no credential at all.
    pub fn is_restricted(&self) -> bool {
        self.restriction.is_some() || self.scope.is_some() || self.given.is_some() || self.is_stranger()
    }

    /// Those whose permissions this caller has.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = PrincipalId> + '_ {
        let groups = self.principal.groups.iter().filter_map(|id| PrincipalId::from_slice(id).ok());
        let user = (!self.is_stranger()).then_some([self.id, ALL_USERS]);
        user.into_iter().flatten().chain(groups)
    }

    /// What role, credential and ticket allow at most in this bucket.
    pub(super) fn most(&self, bucket: &v1::BucketRow) -> Actions {
        let most = self.without_ticket(bucket);
        self.scope.as_ref().map_or(most, |scope| most.and(scope.actions_in(&bucket.name)))
    }

    pub(super) fn without_ticket(&self, bucket: &v1::BucketRow) -> Actions {
        let by_role = match self.principal.role() {
            v1::Role::Admin | v1::Role::User => Actions::ALL,
            v1::Role::Readonly => Actions::READ.with(Action::History),
            v1::Role::Unspecified => Actions::NONE,
        };
        if let Some(given) = &self.given {
            return by_role.and(given.most(bucket));
        }
        match &self.restriction {
            _ if matches!(self.kind, CredentialKind::Password | CredentialKind::Invitation) => Actions::NONE,
            _ if self.is_stranger() => Actions::WRITE,
            None => by_role,
            Some(only) if !only.buckets.is_empty() && !only.buckets.contains(&bucket.bucket_id) => {
                Actions::NONE
            }
            Some(only) if only.actions == 0 => by_role,
            Some(only) => by_role.and(Actions::known(only.actions)),
        }
    }
}

/// Whether one of the two clocks says that the credential has ended.
pub fn has_expired(row: &v1::CredentialRow, clock: &v1::ClockRow) -> bool {
    let over = |end: u64, now: u64| end != 0 && now >= end;
    over(row.expires_ms, clock.cluster_ms) || over(row.expires_unix_ms, clock.unix_ms)
}
