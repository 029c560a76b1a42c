//! Which actions here a statement of MinIO is about. Names are without `s3:`.
//!
//! Wildcards are spelled out, because they match more here: `s3:Put*` would let a writer give itself an ACL that reads.

use super::resources::matches;
use super::{ADMINISTRATION, INEXACT, Statement, texts};
use crate::{Target, iam};

pub(super) const EVERY: &str = "*";
pub(super) const LISTINGS: [&str; 3] = ["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"];

/// What the resource of an action names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResourceKind {
    Server,
    Bucket,
    Object,
    /// An object here, and its bucket at MinIO.
    Contents,
}

/// MinIO asks for these by the names that they have here.
#[rustfmt::skip]
const SAME: [(ResourceKind, &[&str]); 3] = [
    (ResourceKind::Server, &["ListAllMyBuckets"]),
    (ResourceKind::Bucket, &[
        "CreateBucket", "DeleteBucket", "ListBucket", "ListBucketVersions", "ListBucketMultipartUploads",
        "GetBucketLocation", "GetBucketVersioning", "PutBucketVersioning", "GetBucketTagging", "PutBucketTagging",
        "GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy", "GetBucketPolicyStatus",
        "GetBucketObjectLockConfiguration", "PutBucketObjectLockConfiguration", "GetLifecycleConfiguration",
        "PutLifecycleConfiguration", "GetBucketNotification", "PutBucketNotification", "GetEncryptionConfiguration",
        "PutEncryptionConfiguration", "GetBucketCors", "PutBucketCors",
    ]),
    (ResourceKind::Object, &[
        "GetObject", "PutObject", "DeleteObject", "GetObjectTagging", "PutObjectTagging", "DeleteObjectTagging",
        "PutObjectRetention", "PutObjectLegalHold", "BypassGovernanceRetention",
    ]),
];
/// MinIO asks for the last name where the first is needed here. It has no ACLs, and no settings that limit them.
const CARRIED: [(&str, ResourceKind, &str); 13] = [
    ("GetObjectVersion", ResourceKind::Object, "GetObject"),
    ("DeleteObjectVersion", ResourceKind::Object, "DeleteObject"),
    ("ListBucketVersions", ResourceKind::Bucket, "ListBucket"),
    ("GetBucketAcl", ResourceKind::Bucket, "GetBucketPolicy"),
    ("GetBucketWebsite", ResourceKind::Bucket, "GetBucketPolicy"),
    ("GetBucketPublicAccessBlock", ResourceKind::Bucket, "GetBucketPolicy"),
    ("GetBucketOwnershipControls", ResourceKind::Bucket, "GetBucketPolicy"),
    ("GetObjectAcl", ResourceKind::Contents, "GetBucketPolicy"),
    ("PutBucketAcl", ResourceKind::Bucket, "PutBucketPolicy"),
    ("PutBucketWebsite", ResourceKind::Bucket, "PutBucketPolicy"),
    ("PutBucketPublicAccessBlock", ResourceKind::Bucket, "PutBucketPolicy"),
    ("PutBucketOwnershipControls", ResourceKind::Bucket, "PutBucketPolicy"),
    ("PutObjectAcl", ResourceKind::Contents, "PutBucketPolicy"),
];
/// MinIO asks for the first name, and here an Allow of the last includes the operation.
pub(super) const PARTS: [(&str, ResourceKind, &str); 8] = [
    ("AbortMultipartUpload", ResourceKind::Object, "PutObject"),
    ("ListMultipartUploadParts", ResourceKind::Object, "PutObject"),
    ("GetObjectAttributes", ResourceKind::Object, "GetObject"),
    ("GetObjectVersionAttributes", ResourceKind::Object, "GetObject"),
    ("GetObjectRetention", ResourceKind::Object, "GetObject"),
    ("GetObjectLegalHold", ResourceKind::Object, "GetObject"),
    ("ListenBucketNotification", ResourceKind::Bucket, "ListBucket"),
    ("DeleteBucketCors", ResourceKind::Bucket, "PutBucketCors"),
];
/// MinIO accepts these too. It never asks for them, or their operations do not exist here.
#[rustfmt::skip]
const WITHOUT_EFFECT: [&str; 15] = [
    "HeadBucket", "GetObjectVersionTagging", "PutObjectVersionTagging", "DeleteObjectVersionTagging",
    "ForceDeleteBucket", "ListenNotification", "GetReplicationConfiguration", "PutReplicationConfiguration",
    "ReplicateObject", "ReplicateDelete", "ReplicateTags", "GetObjectVersionForReplication", "RestoreObject",
    "ResetBucketReplicationState", "PutObjectFanOut",
];

pub(super) struct Actions<'s> {
    denies: bool,
    named: &'s [String],
    /// Its `NotAction`.
    excepted: &'s [String],
}

fn known() -> impl Iterator<Item = &'static str> {
    let same = SAME.iter().flat_map(|(_, names)| names.iter().copied());
    same.chain(CARRIED[..2].iter().chain(&PARTS).map(|(name, ..)| *name)).chain(WITHOUT_EFFECT)
}

fn names(patterns: &[String], action: &str) -> bool {
    let name = format!("s3:{action}");
    // At MinIO this one name stands for two actions, in a Deny too.
    patterns.iter().any(|one| matches(one, &name) || (one == "s3:GetObjectVersion" && action == "GetObject"))
}

impl<'s> Actions<'s> {
    /// An unknown name in a Deny or a `NotAction` is an error: it may be a slip, which would leave open what should be closed.
    pub fn read(statement: &'s Statement, notes: &mut Vec<String>) -> Result<Self, String> {
        let (denies, named, excepted) =
            (statement.denies(), texts(&statement.action), texts(&statement.not_action));
        if named.is_empty() == excepted.is_empty() {
            return Err("a statement needs either Action or NotAction".to_owned());
        }
        for pattern in named.iter().chain(excepted) {
            if ["admin:", "kms:", "sts:"].iter().any(|service| pattern.starts_with(service)) {
                notes.extend((!denies && excepted.is_empty()).then(|| ADMINISTRATION.to_owned()));
                if denies && excepted.is_empty() && matches(pattern, "sts:AssumeRole") {
                    notes.push(format!(
                        "a Deny of sts:AssumeRole {INEXACT}: every key can get temporary credentials"
                    ));
                }
            } else if !(known().any(|action| names(std::slice::from_ref(pattern), action))
                || denies && excepted.is_empty() && iam::actions().any(|(name, _)| matches(pattern, name)))
            {
                let is_of_s3 = pattern.split_once(':').is_none_or(|(one, _)| one.eq_ignore_ascii_case("s3"));
                if is_of_s3 && (denies || named.is_empty()) {
                    return Err(format!("the action {pattern:?} is unknown"));
                }
                notes.push(format!("the action {pattern} is unknown, and has no effect"));
            }
        }
        Ok(Self { denies, named, excepted })
    }

    /// Whether MinIO takes the statement to be about this action.
    pub fn has(&self, action: &str) -> bool {
        (self.named.is_empty() || names(self.named, action)) && !names(self.excepted, action)
    }

    pub fn is_empty(&self) -> bool {
        let is_denied_at_aws = |kind| self.denies && !self.at_aws(kind).is_empty();
        !known().any(|action| self.has(action))
            && ![ResourceKind::Bucket, ResourceKind::Object].into_iter().any(is_denied_at_aws)
    }

    pub fn is_every(&self) -> bool {
        // `s3:?` fits that text too, and names no action.
        self.named.iter().any(|pattern| matches(pattern, "s3:*")) && known().all(|action| self.has(action))
    }

    /// The names here.
    pub fn here(&self, kind: ResourceKind, only_listings: bool) -> Vec<&'static str> {
        let same = SAME.iter().filter(|(of, _)| *of == kind).flat_map(|(_, names)| names.iter().copied());
        let mut found: Vec<&str> = same.filter(|action| self.has(action)).collect();
        for (action, _, carrier) in CARRIED.into_iter().filter(|(_, of, _)| *of == kind) {
            // MinIO looks at this name only in a Deny.
            let is_denied = self.denies && action == "DeleteObjectVersion" && self.has(action);
            if (self.has(carrier) || is_denied) && !found.contains(&action) {
                found.push(action);
            }
        }
        if self.denies {
            let parts = PARTS.into_iter().filter(|(part, of, _)| *of == kind && self.has(part));
            for action in parts.map(|(part, ..)| part).chain(self.at_aws(kind)) {
                if !found.iter().any(|known| known.eq_ignore_ascii_case(action)) {
                    found.push(action);
                }
            }
        }
        found.retain(|action| !only_listings || LISTINGS.contains(action));
        found
    }

    /// The actions here that its `Action` matches by their own names.
    fn at_aws(&self, kind: ResourceKind) -> Vec<&'static str> {
        let target = match kind {
            ResourceKind::Server => Target::Service,
            ResourceKind::Bucket => Target::Bucket,
            ResourceKind::Object => Target::Object,
            ResourceKind::Contents => return Vec::new(),
        };
        let is_named = |name: &str| self.named.iter().any(|pattern| matches(pattern, name));
        let named = iam::actions().filter(|(name, of)| *of == target && is_named(name));
        named.map(|(name, _)| name.trim_start_matches("s3:")).collect()
    }

    /// MinIO lists versions if either action is allowed and not denied, which no pair of statements can say.
    pub fn note_version_listing(&self, notes: &mut Vec<String>) {
        if self.denies && self.has("ListBucketVersions") && !self.has("ListBucket") {
            notes
                .push("its Deny of s3:ListBucketVersions also binds those who have s3:ListBucket".to_owned());
        }
    }
}
