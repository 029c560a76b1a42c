//! Who may do what. [`access`] decides it: queries ask it before they answer, and commands ask it again when they are
//! applied. It does not check the key of a ticket: callers do that with [`Viewer::covers`].
//!
//! The order of the decision:
//! 1. A principal that is disabled, and a credential that was revoked or has expired, may do nothing. [`Viewer::load`]
//!    checks that, and nobody else can make a [`Viewer`].
//! 2. What the credential is restricted to, and what the principal's role allows, are upper bounds.
//! 3. Nobody at all may do in a bucket what its policy forbids.
//! 4. Administrators, and the owner of a bucket, may do all that is left.
//! 5. Others need a permission: their own, one of a group of theirs, or one of all users. Or the bucket's owner has let them
//!    in with the means of S3: access lists (`authz/lists.rs`) and a policy (`authz/policies.rs`). `authz/rules.rs` puts
//!    these together.
//!
//! A caller who comes through a gateway has a ticket for one request. Its scope is another upper bound, which only the
//! leader looks at: a command says who asked for it, and not for what the ticket was.
//!
//! Somebody with a share link counts as its maker, and can do no more than the link gives (`authz/given.rs`).
//!
//! Somebody without a credential is a caller too, whom only gateways bring. Such a **stranger** has the id [`EVERYONE`], owns
//! nothing, and may do only what a bucket's owner allows to everybody. That can be one version of a file, because it was
//! published.

pub(crate) mod given;
pub(crate) mod lists;
pub mod policies;
pub mod rights;
mod rules;
mod s3_action;
mod tags;

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_PERMISSIONS};
pub use dfs_types::{Action, Actions};
use dfs_types::{BucketId, CredentialId, DfsError, ErrorCode, FileId, PrincipalId};

use crate::authz::given::Given;
use crate::kv::KvRead;
use crate::rows::credentials::Credentials;
use crate::rows::meta::{Clock, ClusterMeta, Field};
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::principals::Principals;
use crate::rows::{self, RowError};
use crate::rules::features::RELEASE_0_5;
pub use lists::{is_asked_for as list_is_asked_for, is_looked_at, owner_of_file};
use rights::Operation;
pub use rules::{Rules, stands_for_many};
pub use s3_action::S3Action;
pub use tags::{OpenTags, name_of_tags};

/// The subject of permissions that all users of the cluster have.
pub const ALL_USERS: PrincipalId = PrincipalId::ALL_USERS;
/// Its name for people. No principal can have it.
pub const ALL_USERS_NAME: &str = "authenticated";
/// Callers without a credential, and those who are meant by what everybody may do.
pub const EVERYONE: PrincipalId = PrincipalId::EVERYONE;
/// Its name for people, if a bucket is shared with it. No principal can have it.
pub const EVERYONE_NAME: &str = "everyone";
/// The same, if somebody without a credential has done something. No principal can have this name either.
pub const STRANGER_NAME: &str = "(anonymous)";

/// The setting in a ticket for a list with metadata.
pub const LISTED_METADATA: &str = "metadata";

/// A caller whose credential is good at the moment of the state that was looked at.
#[derive(Clone, Debug)]
pub struct Viewer {
    principal: v1::PrincipalRow,
    id: PrincipalId,
    credential: CredentialId,
    kind: CredentialKind,
    restriction: Option<v1::Restriction>,
    /// None: the caller has no ticket, but the credential itself.
    scope: Option<v1::Scope>,
    facts: v1::RequestFacts,
    tags: tags::TagReader,
    /// The credential is a share link, or what was published.
    given: Option<Given>,
}

impl Viewer {
    /// The caller who showed this credential. The id of a principal stands for its first API key.
    ///
    /// # Errors
    /// `unauthenticated` if it was revoked, has expired or never existed; `permission_denied` if the user is disabled.
    pub fn load(kv: &dyn KvRead, id: PrincipalId, credential: CredentialId) -> Result<Self, DfsError> {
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
        let (kind, restriction) = if credential.0 == id.0 {
            if principal.key_hash.is_empty() {
                return gone("this API key was revoked");
            }
            (CredentialKind::ApiKey, None)
        } else {
            let row = rows::get::<Credentials>(kv, &credential)?;
            let Some(row) = row.filter(|row| row.principal_id.as_ref() == id.as_bytes()) else {
                return match Given::load(kv, id, credential)?.filter(|_| !principal.disabled) {
                    Some(given) => Ok(Self::with_given(principal, id, credential, given)),
                    None => gone("this credential was revoked"),
                };
            };
            if has_expired(&row, &rows::get::<Clock>(kv, &Field)?.unwrap_or_default()) {
                return gone("this credential has expired");
            }
            (row.kind(), row.restriction)
        };
        if principal.disabled {
            let message = format!("the user {} is disabled: ask an administrator", principal.name);
            return Err(DfsError::new(ErrorCode::PermissionDenied, message));
        }
        Ok(Self {
            principal,
            id,
            credential,
            kind,
            restriction,
            scope: None,
            facts: v1::RequestFacts::default(),
            tags: tags::TagReader::default(),
            given: None,
        })
    }

    fn with_given(
        principal: v1::PrincipalRow,
        id: PrincipalId,
        credential: CredentialId,
        given: Given,
    ) -> Self {
        Self {
            principal,
            id,
            credential,
            kind: CredentialKind::Unspecified,
            restriction: None,
            scope: None,
            facts: v1::RequestFacts::default(),
            tags: tags::TagReader::default(),
            given: Some(given),
        }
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
        Ok(Some(Self {
            principal,
            id: EVERYONE,
            credential: CredentialId(EVERYONE.0),
            kind: CredentialKind::Unspecified,
            restriction: None,
            scope: None,
            facts: v1::RequestFacts::default(),
            tags: tags::TagReader::default(),
            given: None,
        }))
    }

    /// The same caller with what policies and access lists look at in the request.
    pub fn with_facts(self, facts: v1::RequestFacts) -> Self {
        Self { facts, ..self }
    }

    pub fn facts(&self) -> &v1::RequestFacts {
        &self.facts
    }

    /// A header of a request to S3.
    fn header(&self, name: &str) -> Option<&str> {
        self.facts.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
    }

    /// The same caller with a ticket, which is good for no more than `scope`.
    pub fn within(self, scope: v1::Scope) -> Self {
        Self { scope: Some(scope), ..self }
    }

    /// Whether the caller's ticket covers this key. [`access`] sees to all else.
    pub fn covers(&self, bucket: &str, key: &str, action: Action) -> bool {
        let covers = |place: &v1::ScopePlace| {
            is_in(place, bucket)
                && (place.key.is_empty() || place.key == key)
                && Actions::known(place.actions).has(action)
        };
        self.given.as_ref().is_none_or(|given| given.covers(bucket, key, action))
            && self.scope.as_ref().is_none_or(|scope| scope.places.iter().any(covers))
    }

    /// Whether the caller may have this version of a file that [`covers`](Self::covers) names. What was published is one version.
    pub fn covers_version(&self, file: FileId, version: u64) -> bool {
        self.given.as_ref().is_none_or(|given| given.covers_version(file, version))
    }

    /// The same for something that is no action, such as the access list of a bucket.
    fn covers_setting(&self, target: &Target<'_>, called: S3Action) -> bool {
        let covers = |place: &v1::ScopePlace| {
            place.setting == called.as_str() && place.bucket == target.bucket.name && place.key == target.key
        };
        self.scope.as_ref().is_none_or(|scope| scope.places.iter().any(covers))
    }

    /// The same caller, for opening the metadata of the files in a list. A ticket for a list is good for no file, so it does not
    /// count then. None: the ticket was given for a list without metadata.
    pub fn for_listed_metadata(&self, bucket: &str) -> Option<Self> {
        let is_asked_for = self.scope.is_none() || self.ticket_names(bucket, LISTED_METADATA);
        is_asked_for.then(|| Self { scope: None, ..self.clone() })
    }

    /// Whether the caller has a ticket that was given for this setting of a bucket.
    fn ticket_names(&self, bucket: &str, setting: &str) -> bool {
        self.scope
            .iter()
            .flat_map(|scope| &scope.places)
            .any(|place| place.bucket == bucket && place.setting == setting)
    }

    /// Whether the caller's ticket is good for this change of a bucket, by the name that tickets have for it. Who may manage
    /// the bucket is decided elsewhere.
    pub fn covers_change(&self, bucket: &str, change: &str) -> bool {
        let covers = |place: &v1::ScopePlace| {
            place.bucket == bucket
                && place.setting == change
                && Actions::known(place.actions).has(Action::Manage)
        };
        self.scope.as_ref().is_none_or(|scope| scope.places.iter().any(covers))
    }

    /// Whether the caller's ticket or link covers the names of all files whose keys begin with `prefix`.
    pub fn covers_names(&self, bucket: &str, prefix: &str, action: Action) -> bool {
        match &self.given {
            Some(given) => given.covers_names(bucket, prefix, action),
            None => self.covers(bucket, "", action),
        }
    }

    /// Whether the caller has only a share link, or what takes the place of one for published files.
    pub fn has_link(&self) -> bool {
        self.given.is_some()
    }

    /// Whether the caller's ticket is good for lifting locks of this key. Who may do that is decided elsewhere.
    pub fn lifts_locks(&self, bucket: &str, key: &str) -> bool {
        let lifts = |place: &v1::ScopePlace| {
            place.lifts_locks && is_in(place, bucket) && (place.key.is_empty() || place.key == key)
        };
        self.scope.as_ref().is_none_or(|scope| scope.places.iter().any(lifts))
    }

    /// Whether the caller's ticket was given for a request that locks something. What it covers says what that can be.
    pub fn begins_locks(&self) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.places.iter().any(|place| place.begins_locks))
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
    fn is_meant_by(&self, id: &[u8]) -> bool {
        let is_user = !self.is_stranger() && (id == ALL_USERS.as_bytes() || id == self.id.as_bytes());
        is_user || id == EVERYONE.as_bytes()
    }

    fn owns(&self, bucket: &v1::BucketRow) -> bool {
        self.is_admin() || bucket.owner.as_ref() == self.id.as_bytes()
    }

    /// Whether the caller came through a gateway, with a signed request.
    pub fn has_ticket(&self) -> bool {
        self.scope.is_some()
    }

    /// Whether the credential, or the ticket, may do less than its principal. Strangers have no credential at all.
    pub fn is_restricted(&self) -> bool {
        self.restriction.is_some() || self.scope.is_some() || self.given.is_some() || self.is_stranger()
    }

    /// Whether a ticket was given for making a bucket.
    fn may_make_buckets(&self) -> bool {
        let makes = |place: &v1::ScopePlace| {
            place.key.is_empty() && Actions::known(place.actions).has(Action::Manage)
        };
        self.restriction.is_none() && self.scope.as_ref().is_some_and(|scope| scope.places.iter().any(makes))
    }

    /// Those whose permissions this caller has.
    fn subjects(&self) -> impl Iterator<Item = PrincipalId> + '_ {
        let groups = self.principal.groups.iter().filter_map(|id| PrincipalId::from_slice(id).ok());
        let user = (!self.is_stranger()).then_some([self.id, ALL_USERS]);
        user.into_iter().flatten().chain(groups)
    }

    /// What role, credential and ticket allow at most in this bucket.
    fn most(&self, bucket: &v1::BucketRow) -> Actions {
        let Some(scope) = &self.scope else { return self.without_ticket(bucket) };
        let places = scope.places.iter().filter(|place| is_in(place, &bucket.name));
        let covered = places.fold(Actions::NONE, |all, place| all.or(Actions::known(place.actions)));
        self.without_ticket(bucket).and(covered)
    }

    fn without_ticket(&self, bucket: &v1::BucketRow) -> Actions {
        let by_role = match self.principal.role() {
            v1::Role::Admin | v1::Role::User => Actions::ALL,
            v1::Role::Readonly => Actions::READ.with(Action::History),
            v1::Role::Unspecified => Actions::NONE,
        };
        if let Some(given) = &self.given {
            return by_role.and(given.most(bucket));
        }
        match &self.restriction {
            _ if self.kind == CredentialKind::Password => Actions::NONE,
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

fn is_in(place: &v1::ScopePlace, bucket: &str) -> bool {
    place.bucket.is_empty() || place.bucket == bucket
}

/// Whether one of the two clocks says that the credential has ended.
pub fn has_expired(row: &v1::CredentialRow, clock: &v1::ClockRow) -> bool {
    let over = |end: u64, now: u64| end != 0 && now >= end;
    over(row.expires_ms, clock.cluster_ms) || over(row.expires_unix_ms, clock.unix_ms)
}

/// What somebody wants to do something with.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub bucket: &'a v1::BucketRow,
    /// The key of a file, or the prefix of a list. Empty: the bucket itself.
    pub key: &'a str,
    /// The version of the file, if there is one. It can have an access list of its own.
    pub version: Option<&'a v1::VersionRow>,
    /// The request continues an upload. Policies have looked at the headers of the first request, and this one has none of them.
    pub goes_on: bool,
}

impl<'a> Target<'a> {
    pub fn of(bucket: &'a v1::BucketRow) -> Self {
        Self { bucket, key: "", version: None, goes_on: false }
    }

    pub fn file(bucket: &'a v1::BucketRow, key: &'a str) -> Self {
        Self { key, ..Self::of(bucket) }
    }
}

/// What somebody wants to do.
#[derive(Clone, Copy, Debug)]
pub enum Wish<'a> {
    /// An operation, as far as it concerns no bucket. Each caller of an operation is asked this first.
    Operation(Operation),
    /// Something with the bucket as a whole.
    Bucket(&'a v1::BucketRow, Action),
    /// Something with a file, a list or a setting, by the name that policies have for it.
    Target(Target<'a>, S3Action),
    /// To know that this bucket exists. All who may do anything in it may know that.
    See(&'a v1::BucketRow),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    Yes,
    /// The caller may know that the thing exists, but may not do this with it.
    No(DfsError),
    /// The caller gets the same answer as if the thing did not exist.
    Hidden,
}

impl Answer {
    pub fn is_yes(&self) -> bool {
        *self == Self::Yes
    }
}

/// Whether this caller may do that. A store that cannot be read is the only error.
pub fn access(kv: &dyn KvRead, viewer: &Viewer, wish: Wish<'_>) -> Result<Answer, RowError> {
    match wish {
        Wish::Operation(operation) => Ok(operation_allowed(viewer, operation)),
        Wish::See(bucket) => see(kv, viewer, bucket),
        Wish::Bucket(bucket, action) => act(kv, viewer, &Target::of(bucket), action, of_bucket(action)),
        Wish::Target(target, called) => match called.action() {
            Some(action) => act(kv, viewer, &target, action, Some(called)),
            None => look_at_setting(kv, viewer, &target, called),
        },
    }
}

/// What policies and access lists say about an action in a whole bucket. None: only permissions count. To see the history
/// means to see, read and delete all older versions, and a policy has a name of its own for each of these.
fn of_bucket(action: Action) -> Option<S3Action> {
    (action != Action::History).then(|| action.into())
}

/// What a caller may do in a bucket without the means of S3.
fn usually_allowed(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Actions, RowError> {
    let most = viewer.most(bucket);
    Ok(if viewer.owns(bucket) { most } else { most.and(permitted(kv, viewer, bucket)?) })
}

fn act(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    action: Action,
    called: Option<S3Action>,
) -> Result<Answer, RowError> {
    let bucket = target.bucket;
    let allowed = usually_allowed(kv, viewer, bucket)?;
    let is_given =
        |called| viewer.given.as_ref().is_some_and(|given| given.allows(bucket, target.key, called));
    let is_published = called.is_some_and(is_given);
    let mut is_allowed = allowed.has(action) || is_published;
    let mut is_known = allowed != Actions::NONE || is_published;
    if let (Some(rules), Some(called)) = (Rules::of(kv, bucket)?, called) {
        let most = viewer.most(bucket);
        is_allowed |= most.has(action) && rules.allow(viewer, target, called);
        is_known |= most != Actions::NONE && rules.mention(viewer);
        if is_allowed && rules.deny(viewer, target, called) {
            return Ok(Answer::No(rules.explain(viewer, forbidden(bucket, called))));
        }
        if !is_allowed && is_known {
            return Ok(Answer::No(rules.explain(viewer, refusal(viewer, bucket, action))));
        }
    }
    Ok(match (is_allowed, is_known) {
        (true, _) => Answer::Yes,
        (false, true) => Answer::No(refusal(viewer, bucket, action)),
        (false, false) => Answer::Hidden,
    })
}

/// Whether the caller may know that a bucket exists. All who may do anything in it may know that.
fn see(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Answer, RowError> {
    let allowed = usually_allowed(kv, viewer, bucket)?;
    let Some(rules) = Rules::of(kv, bucket)? else {
        return Ok(if allowed == Actions::NONE { Answer::Hidden } else { Answer::Yes });
    };
    let (most, target) = (viewer.most(bucket), Target::of(bucket));
    // These settings are in the bucket's row, so to read one is to see the bucket.
    let mut settings = S3Action::ALL.iter().copied().filter(|action| action.comes_with_listing());
    if let Some(called) = settings.find(|action| viewer.ticket_names(&bucket.name, action.as_str())) {
        if rules.deny(viewer, &target, called) {
            return Ok(Answer::No(forbidden(bucket, called)));
        }
        if most.has(Action::List) && rules.allow(viewer, &target, called) {
            return Ok(Answer::Yes);
        }
    }
    let may = |action: Action| {
        let Some(called) = of_bucket(action) else { return allowed.has(action) };
        let is_allowed = allowed.has(action) || (most.has(action) && rules.allow(viewer, &target, called));
        // Those who manage a bucket see it whatever the policy forbids. Otherwise they could not change the policy.
        is_allowed && (action == Action::Manage || !rules.deny(viewer, &target, called))
    };
    let all = [Action::Read, Action::List, Action::Write, Action::Delete, Action::History, Action::Manage];
    Ok(if all.into_iter().any(may) { Answer::Yes } else { Answer::Hidden })
}

/// Settings such as access lists. Those who manage a bucket may look at them and change them.
fn look_at_setting(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<Answer, RowError> {
    let bucket = target.bucket;
    // A ticket names each setting for which it is good.
    let most = viewer.without_ticket(bucket);
    let allowed = if viewer.owns(bucket) { most } else { most.and(permitted(kv, viewer, bucket)?) };
    let mut is_allowed = allowed.has(Action::Manage);
    let mut is_known = allowed != Actions::NONE;
    match Rules::of(kv, bucket)? {
        // Nobody has set an access list, so the lists only name the owner. Everybody who knows the bucket may see that.
        None => is_allowed |= matches!(called, S3Action::GetBucketAcl | S3Action::GetObjectAcl) && is_known,
        Some(rules) => {
            let needed = if called.reads() { Action::Read } else { Action::Write };
            is_allowed |= most.has(needed) && rules.allow(viewer, target, called);
            is_known |= most != Actions::NONE && rules.mention(viewer);
            let repairs = called.is_about_policy() && viewer.owns(bucket);
            if is_allowed && !repairs && rules.deny(viewer, target, called) {
                return Ok(Answer::No(rules.explain(viewer, forbidden(bucket, called))));
            }
        }
    }
    if is_allowed && !viewer.covers_setting(target, called) {
        let message = format!("the ticket was not given for {}", called.as_str());
        return Ok(Answer::No(DfsError::new(ErrorCode::PermissionDenied, message)));
    }
    Ok(match (is_allowed, is_known) {
        (true, _) => Answer::Yes,
        (false, true) => Answer::No(refusal(viewer, bucket, Action::Manage)),
        (false, false) => Answer::Hidden,
    })
}

/// The refusal, if the policy of a bucket forbids this. Whether anything allows it is not asked here.
pub fn forbidden_by_policy(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<Option<DfsError>, RowError> {
    let rules = Rules::of(kv, target.bucket)?.filter(|rules| rules.deny(viewer, target, called));
    Ok(rules.map(|rules| rules.explain(viewer, forbidden(target.bucket, called))))
}

fn forbidden(bucket: &v1::BucketRow, called: S3Action) -> DfsError {
    let message = format!("the policy of bucket {:?} forbids {}", bucket.name, called.as_str());
    DfsError::new(ErrorCode::PermissionDenied, message)
}

/// Whether this caller manages the bucket, whatever the ticket was given for. A ticket may be for one file, and this decides
/// whose that can be.
pub fn manages(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<bool, RowError> {
    let viewer = Viewer { scope: None, ..viewer.clone() };
    Ok(access(kv, &viewer, Wish::Bucket(bucket, Action::Manage))?.is_yes())
}

/// Whether this caller may list the names in a bucket that begin with this key, whatever the ticket was given for. Then the
/// caller may also know that there is no such file.
pub fn may_list(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    key: &str,
) -> Result<bool, RowError> {
    let viewer = Viewer { scope: None, ..viewer.clone() };
    Ok(access(kv, &viewer, Wish::Target(Target::file(bucket, key), S3Action::ListBucket))?.is_yes())
}

fn operation_allowed(viewer: &Viewer, operation: Operation) -> Answer {
    if viewer.is_stranger() && !operation.is_for_strangers() {
        let message = match operation {
            Operation::InitUpload => format!(
                "without a credential one can put files of up to {} KiB: sign the request, or use a presigned URL",
                MAX_INLINE_BYTES / 1024
            ),
            _ => "this needs a credential".to_owned(),
        };
        return Answer::No(DfsError::new(ErrorCode::PermissionDenied, message));
    }
    if let Err(error) = rights::require(rights::Caller::Principal(viewer.principal.role()), operation) {
        return Answer::No(error);
    }
    if viewer.given.as_ref().is_some_and(|given| !given.is_for(operation)) {
        return Answer::No(DfsError::new(
            ErrorCode::PermissionDenied,
            "a link is good for reading and nothing else",
        ));
    }
    // A password begins sessions and does nothing else. Nothing else begins one.
    if (viewer.kind == CredentialKind::Password) != (operation == Operation::BeginSession) {
        let message = "a session begins with a password, and a password does nothing else: log in first";
        return Answer::No(DfsError::new(ErrorCode::PermissionDenied, message));
    }
    let makes_bucket = operation == Operation::CreateBucket && viewer.may_make_buckets();
    if viewer.is_restricted() && !operation.is_for_restricted() && !makes_bucket {
        let message = "this credential is restricted to files: use another one of this user";
        return Answer::No(DfsError::new(ErrorCode::PermissionDenied, message));
    }
    if viewer.has_ticket() && !operation.is_for_tickets() {
        return Answer::No(DfsError::new(ErrorCode::PermissionDenied, "no ticket is good for this"));
    }
    Answer::Yes
}

/// What permissions allow in a bucket of somebody else.
fn permitted(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Actions, RowError> {
    let id = bucket_id(bucket)?;
    viewer.subjects().try_fold(Actions::NONE, |all, subject| {
        let row = rows::get::<Permissions>(kv, &(id, subject))?;
        Ok(all.or(Actions::known(row.map_or(0, |row| row.actions))))
    })
}

fn bucket_id(bucket: &v1::BucketRow) -> Result<BucketId, RowError> {
    BucketId::from_slice(&bucket.bucket_id)
        .map_err(|error| RowError::inconsistent(rows::Kind::Bucket, error.to_string()))
}

/// Buckets in which this caller has permissions. So a list of buckets need not ask for each bucket of the cluster.
pub fn shared_buckets(kv: &dyn KvRead, viewer: &Viewer) -> Result<BTreeSet<BucketId>, RowError> {
    let mut found = BTreeSet::new();
    for subject in viewer.subjects() {
        let page = rows::scan::<PermissionsBySubject>(kv, &subject, None, MAX_PERMISSIONS)?;
        found.extend(page.into_iter().map(|((_, bucket), ())| bucket));
    }
    Ok(found)
}

fn refusal(viewer: &Viewer, bucket: &v1::BucketRow, action: Action) -> DfsError {
    let doing = match action {
        Action::Read => "read files",
        Action::List => "list files",
        Action::Write => "write files",
        Action::Delete => "delete files",
        Action::History => "see or delete older versions and deleted files",
        Action::Manage => "change the bucket's settings",
    };
    let why = if !viewer.most(bucket).has(action) {
        "the role or the credential does not allow it".to_owned()
    } else {
        let share = match action {
            Action::Read | Action::List => "read",
            Action::Write | Action::Delete => "write",
            Action::History | Action::Manage => "manage",
        };
        let with = if viewer.is_stranger() { EVERYONE_NAME } else { &viewer.principal.name };
        format!("its owner can allow it with `dfsctl bucket share {} {with} --{share}`", bucket.name)
    };
    DfsError::new(
        ErrorCode::PermissionDenied,
        format!("{} may not {doing} in bucket {:?}: {why}", viewer.principal.name, bucket.name),
    )
}
