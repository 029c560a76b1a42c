//! The scope of a ticket or link: buckets, actions, keys, versions, settings and locks. No other file reads a ticket's scope.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::{Action, Actions, DfsError, FileId};

use super::lookup::Listing;
use super::{AccessRequest, Authorized, S3Action, Target, Viewer, denied, iam};

/// The setting in a ticket for a list with metadata.
pub const LISTED_METADATA: &str = "metadata";

/// What a ticket is good for. Its fields are private, so that the only way to check it is [`authorize`](super::authorize).
#[derive(Clone, Debug)]
pub struct TicketScope(Arc<v1::Scope>);

impl From<v1::Scope> for TicketScope {
    fn from(scope: v1::Scope) -> Self {
        Self(Arc::new(scope))
    }
}

impl TicketScope {
    /// For passing a call on to the leader.
    pub fn to_wire(&self) -> v1::Scope {
        v1::Scope::clone(&self.0)
    }

    /// The same, as far as a session policy allows it.
    pub fn with_session_policy(mut self, policy: &v1::SessionPolicy) -> Self {
        for place in &mut Arc::make_mut(&mut self.0).places {
            let actions = std::mem::take(&mut place.actions);
            place.session = Some(v1::SessionBound { actions, policy: Some(policy.clone()) });
        }
        self
    }

    /// The same for a request that a session policy has allowed.
    pub fn narrowed(mut self) -> Self {
        Arc::make_mut(&mut self.0).places.iter_mut().for_each(|place| place.narrowed = true);
        self
    }

    /// The same with the name that IAM has for the request.
    pub fn with_iam_action(mut self, action: &str) -> Self {
        if let Some(place) = Arc::make_mut(&mut self.0).places.first_mut() {
            action.clone_into(&mut place.iam_action);
        }
        self
    }

    /// The same with the further names by which a Deny stops the request.
    pub fn with_deniable_actions(mut self, actions: &[&str]) -> Self {
        if let Some(place) = Arc::make_mut(&mut self.0).places.first_mut() {
            place.deniable_actions = actions.iter().map(|action| (*action).to_owned()).collect();
        }
        self
    }

    /// The same with an action on its key that the session policy denies.
    pub fn with_denied_action(mut self, action: &str) -> Self {
        if let Some(place) = Arc::make_mut(&mut self.0).places.first_mut() {
            place.denied_actions.push(action.to_owned());
        }
        self
    }

    pub(super) fn is_narrowed(&self) -> bool {
        self.0.places.iter().any(|place| place.narrowed)
    }

    pub(super) fn session_policy(&self) -> Option<&v1::SessionPolicy> {
        self.0.places.iter().find_map(|place| place.session.as_ref()?.policy.as_ref())
    }

    /// All that it allows in this bucket, for any key.
    pub(super) fn actions_in(&self, bucket: &str) -> Actions {
        let places = self.0.places.iter().filter(|place| is_in(place, bucket));
        places.fold(Actions::NONE, |all, place| all.or(actions_of(place)))
    }
}

/// See [`AccessRequest::Scope`].
#[derive(Clone, Copy, Debug)]
pub enum ScopeRequest<'a> {
    /// An action on a key of a bucket.
    Key(&'a str, &'a str, Action),
    /// A version of a file. A publication gives only one.
    Version(FileId, u64),
    ChangeBucket(&'a str, BucketChange),
    /// To lock a version, or all new ones of a bucket. It could not be deleted for years.
    BeginLock,
    /// To lift a lock from a key of a bucket.
    LiftLock(&'a str, &'a str),
    ListPublications,
}

/// A ticket for one change of a bucket is good for no other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BucketChange {
    Create,
    Delete,
    Cors,
    Encryption,
    Lifecycle,
    Notification,
    ObjectLock,
    Tagging,
    Versioning,
    Website,
    /// A setting that S3 does not have.
    Native,
}

impl BucketChange {
    /// What IAM policies call it.
    pub fn iam_action(self) -> &'static str {
        match self {
            Self::Create => iam::CREATE_BUCKET,
            Self::Delete => "s3:DeleteBucket",
            Self::Cors => "s3:PutBucketCORS",
            Self::Encryption => "s3:PutEncryptionConfiguration",
            Self::Lifecycle => "s3:PutLifecycleConfiguration",
            Self::Notification => "s3:PutBucketNotification",
            Self::ObjectLock => "s3:PutBucketObjectLockConfiguration",
            Self::Tagging => "s3:PutBucketTagging",
            Self::Versioning => "s3:PutBucketVersioning",
            Self::Website => "s3:PutBucketWebsite",
            Self::Native => iam::UNNAMED_SETTING,
        }
    }
}

/// Why the request is outside the scope of the caller's ticket or link. None: it is inside, or the caller has neither.
pub(super) fn refusal(viewer: &Viewer, request: AccessRequest<'_>) -> Option<&'static str> {
    let unless = |is_covered: bool, why| (!is_covered).then_some(why);
    let key = |bucket, key, action| {
        let why = "the ticket was given for another file";
        unless(viewer.covers(bucket, key, action), why)
    };
    let change = |bucket: &str, name: &str| {
        let is_named = |place: &v1::ScopePlace| {
            place.bucket == bucket && place.setting == name && has(place, Action::Manage)
        };
        unless(viewer.ticket_allows(is_named), "the ticket was not given for this change of the bucket")
    };
    match request {
        // `permissions.rs` applies the scope to these, because it decides there whether the bucket is hidden.
        AccessRequest::Operation(_)
        | AccessRequest::SeeBucket(_)
        | AccessRequest::Permission(..)
        | AccessRequest::PermissionAt(..)
        | AccessRequest::Manage(..)
        | AccessRequest::ChangeHistory(..)
        | AccessRequest::Trash(..)
        | AccessRequest::Publication(..) => None,
        AccessRequest::Bucket(bucket, action) => key(&bucket.name, "", action),
        AccessRequest::PurgeTrash(bucket) => key(&bucket.name, "", Action::History),
        // The same holds for settings, which have no action.
        AccessRequest::Target(target, called) => called.action().and_then(|action| {
            if called.is_of_file() {
                return key(&target.bucket.name, target.key, action);
            }
            let is_covered = viewer.covers_names(&target.bucket.name, target.key, action);
            unless(is_covered, "the ticket was not given for listing this bucket")
        }),
        AccessRequest::Scope(request) => match request {
            ScopeRequest::Key(bucket, name, Action::Delete) => {
                key(bucket, name, Action::Delete).and(Some("the ticket was not given for deleting"))
            }
            ScopeRequest::Key(bucket, name, action) => key(bucket, name, action),
            ScopeRequest::Version(file, version) => {
                unless(viewer.covers_version(file, version), "the ticket was given for another version")
            }
            ScopeRequest::ChangeBucket(bucket, changed) => match changed {
                BucketChange::Create => change(bucket, "create"),
                BucketChange::Delete => change(bucket, "delete"),
                BucketChange::Cors => change(bucket, "cors"),
                BucketChange::Encryption => change(bucket, "encryption"),
                BucketChange::Lifecycle => change(bucket, "lifecycle"),
                BucketChange::Notification => change(bucket, "notification"),
                BucketChange::ObjectLock => change(bucket, "object-lock"),
                BucketChange::Tagging => change(bucket, "tagging"),
                BucketChange::Versioning => change(bucket, "versioning"),
                BucketChange::Website => change(bucket, "website"),
                BucketChange::Native => unless(
                    !viewer.has_ticket(),
                    "S3 does not have these settings, so no ticket is good for them",
                ),
            },
            ScopeRequest::BeginLock => unless(
                viewer.ticket_allows(|place| place.begins_locks),
                "the ticket was not given for locking anything",
            ),
            ScopeRequest::LiftLock(bucket, key) => unless(
                viewer.ticket_allows(|place| place.lifts_locks && is_for(place, bucket, key)),
                "the ticket was not given for lifting a lock",
            ),
            ScopeRequest::ListPublications => unless(!viewer.has_ticket(), "S3 does not list publications"),
        },
    }
}

impl Viewer {
    /// The same caller, for opening the metadata of the files in a list. A ticket for a list is good for no file, so it does not
    /// count then. Errors: `permission_denied` if it was given for a list without metadata.
    pub fn for_listed_metadata(&self, listing: &Authorized<Listing>) -> Result<Self, DfsError> {
        if self.has_ticket() && !self.ticket_names(&listing.bucket.name, LISTED_METADATA) {
            return Err(denied("the ticket was not given for metadata: sign with SigV4"));
        }
        Ok(self.unscoped())
    }

    /// True for a caller without a ticket.
    fn ticket_allows(&self, allows: impl Fn(&v1::ScopePlace) -> bool) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.0.places.iter().any(allows))
    }

    fn covers(&self, bucket: &str, key: &str, action: Action) -> bool {
        self.given.as_ref().is_none_or(|given| given.covers(bucket, key, action))
            && self.ticket_allows(|place| is_for(place, bucket, key) && has(place, action))
    }

    /// The names of all files whose keys begin with `prefix`.
    fn covers_names(&self, bucket: &str, prefix: &str, action: Action) -> bool {
        match &self.given {
            Some(given) => given.covers_names(bucket, prefix, action),
            None => self.covers(bucket, "", action),
        }
    }

    fn covers_version(&self, file: FileId, version: u64) -> bool {
        self.given.as_ref().is_none_or(|given| given.covers_version(file, version))
    }

    /// A caller who was given one file is not meant to publish the names of all others.
    pub(super) fn covers_publication(&self, row: &v1::PublicationRow) -> bool {
        let covers = |file| self.covers_version(file, row.version);
        !self.has_link() || (!row.folder && FileId::from_slice(&row.file_id).is_ok_and(covers))
    }

    /// Something that is no action, such as the ACL of a bucket.
    pub(super) fn covers_setting(&self, target: &Target<'_>, called: S3Action) -> bool {
        self.ticket_allows(|place| {
            place.setting == called.as_str() && place.bucket == target.bucket.name && place.key == target.key
        })
    }

    /// Whether the caller has a ticket that was given for this setting of a bucket.
    pub(super) fn ticket_names(&self, bucket: &str, setting: &str) -> bool {
        self.has_ticket() && self.ticket_allows(|place| place.bucket == bucket && place.setting == setting)
    }

    /// See `iam_action` of [`v1::ScopePlace`].
    pub(super) fn ticket_action(&self) -> Option<&str> {
        let place = self.scope.as_ref()?.0.places.first()?;
        Some(place.iam_action.as_str()).filter(|action| !action.is_empty())
    }

    /// See `denied_actions` of [`v1::ScopePlace`].
    pub(super) fn ticket_denies(&self, action: &str) -> bool {
        let place = self.scope.as_ref().and_then(|scope| scope.0.places.first());
        place.is_some_and(|place| place.denied_actions.iter().any(|name| name == action))
    }

    /// See `deniable_actions` of [`v1::ScopePlace`]. An empty key is the bucket itself.
    pub(super) fn deniable_actions(&self, bucket: &str, key: &str) -> &[String] {
        let place = self.scope.as_ref().and_then(|scope| scope.0.places.first());
        match place {
            Some(place) if place.bucket == bucket && place.key == key => &place.deniable_actions,
            _ => &[],
        }
    }

    /// Whether only a policy narrows the credential. The policy then says whether it creates buckets.
    fn has_only_key_policy(&self) -> bool {
        self.restriction.as_ref().is_some_and(|only| {
            only.iam_policy.is_some()
                && only.actions == 0
                && only.buckets.is_empty()
                && only.key_prefix.is_empty()
        })
    }

    /// Whether the caller may ask for a new bucket although it is restricted. Apply sees no ticket.
    pub(super) fn may_make_buckets(&self) -> bool {
        if self.has_only_key_policy() && !self.has_ticket() {
            return true;
        }
        (self.restriction.is_none() || self.has_only_key_policy())
            && self.has_ticket()
            && self.ticket_allows(|place| place.key.is_empty() && has(place, Action::Manage))
    }
}

fn is_in(place: &v1::ScopePlace, bucket: &str) -> bool {
    place.bucket.is_empty() || place.bucket == bucket
}

fn is_for(place: &v1::ScopePlace, bucket: &str, key: &str) -> bool {
    is_in(place, bucket) && (place.key.is_empty() || place.key == key)
}

fn has(place: &v1::ScopePlace, action: Action) -> bool {
    actions_of(place).has(action)
}

fn actions_of(place: &v1::ScopePlace) -> Actions {
    Actions::known(place.session.as_ref().map_or(place.actions, |session| session.actions))
}
