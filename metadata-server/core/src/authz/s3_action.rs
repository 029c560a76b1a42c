//! What S3 calls an action. Bucket policies name them, and they say more exactly than [`Action`] what somebody does: it is
//! one thing to read a file, and another one to see who else may read it.
//!
//! A new operation that a policy can allow or forbid needs a line here, and asks [`authorize`](super::authorize) for it with
//! `AccessRequest::Target`.

use dfs_types::Action;

macro_rules! s3_actions {
    ($($(#[$doc:meta])* $name:ident, $place:ident, $action:expr;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum S3Action { $($(#[$doc])* $name,)* }

        impl S3Action {
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Its name in policies.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => concat!("s3:", stringify!($name)),)* }
            }

            fn place(self) -> Place {
                match self { $(Self::$name => Place::$place,)* }
            }

            /// The action that a permission must have for it. None: it is about a setting, and those who manage the bucket
            /// may do it.
            pub fn action(self) -> Option<Action> {
                match self { $(Self::$name => $action,)* }
            }
        }
    };
}

/// What an action is done with, which is the resource that a policy names.
#[derive(PartialEq)]
enum Place {
    File,
    Bucket,
}

s3_actions! {
    GetObject, File, Some(Action::Read);
    GetObjectVersion, File, Some(Action::History);
    PutObject, File, Some(Action::Write);
    DeleteObject, File, Some(Action::Delete);
    DeleteObjectVersion, File, Some(Action::History);
    GetObjectTagging, File, Some(Action::Read);
    PutObjectTagging, File, Some(Action::Write);
    DeleteObjectTagging, File, Some(Action::Write);
    PutObjectRetention, File, Some(Action::Write);
    PutObjectLegalHold, File, Some(Action::Write);
    /// Ends a retention before its time, or deletes a version in spite of it.
    BypassGovernanceRetention, File, Some(Action::Manage);
    ListBucket, Bucket, Some(Action::List);
    ListBucketVersions, Bucket, Some(Action::History);
    ListBucketMultipartUploads, Bucket, Some(Action::List);
    GetBucketLocation, Bucket, Some(Action::List);
    GetBucketVersioning, Bucket, Some(Action::List);
    GetBucketObjectLockConfiguration, Bucket, Some(Action::List);
    DeleteBucket, Bucket, Some(Action::Manage);
    /// Any change of a bucket. A policy can also forbid the changes that follow here by their own names.
    PutBucketSettings, Bucket, Some(Action::Manage);
    PutBucketVersioning, Bucket, Some(Action::Manage);
    PutBucketObjectLockConfiguration, Bucket, Some(Action::Manage);
    PutLifecycleConfiguration, Bucket, Some(Action::Manage);

    GetObjectAcl, File, None;
    PutObjectAcl, File, None;
    GetBucketAcl, Bucket, None;
    PutBucketAcl, Bucket, None;
    GetBucketPolicy, Bucket, None;
    PutBucketPolicy, Bucket, None;
    DeleteBucketPolicy, Bucket, None;
    GetBucketPolicyStatus, Bucket, None;
    GetBucketPublicAccessBlock, Bucket, None;
    PutBucketPublicAccessBlock, Bucket, None;
    GetBucketOwnershipControls, Bucket, None;
    PutBucketOwnershipControls, Bucket, None;
}

impl From<Action> for S3Action {
    /// The usual action of S3 for which somebody needs this permission.
    fn from(action: Action) -> Self {
        match action {
            Action::Read => Self::GetObject,
            Action::List => Self::ListBucket,
            Action::Write => Self::PutObject,
            Action::Delete => Self::DeleteObject,
            Action::History => Self::ListBucketVersions,
            Action::Manage => Self::PutBucketSettings,
        }
    }
}

impl S3Action {
    pub fn is_of_file(self) -> bool {
        self.place() == Place::File
    }

    /// Whether it is done with a version of a file that is there. Only then can it depend on the tags of the file.
    pub fn is_of_version(self) -> bool {
        matches!(
            self,
            Self::GetObject
                | Self::GetObjectVersion
                | Self::GetObjectTagging
                | Self::PutObjectTagging
                | Self::DeleteObjectTagging
                | Self::GetObjectAcl
                | Self::PutObjectAcl
        )
    }

    /// Whether `s3:ListBucket` allows it too. Only the leader asks for these, and apply never does.
    pub fn comes_with_listing(self) -> bool {
        self.action() == Some(Action::List) && self != Self::ListBucket
    }

    /// Whether it changes nothing.
    pub fn reads(self) -> bool {
        self.as_str().starts_with("s3:Get") || self.as_str().starts_with("s3:List")
    }

    /// Only those who manage a bucket can do this, and no policy can allow it to others.
    pub fn is_for_managers(self) -> bool {
        let guards = matches!(self, Self::PutBucketPublicAccessBlock | Self::PutBucketOwnershipControls);
        let changes_policy = self.is_about_policy() && !self.reads();
        guards || changes_policy || self.action() == Some(Action::Manage)
    }

    /// The owner of a bucket can always do this. Otherwise a policy that forbids too much could never be taken back.
    pub fn is_about_policy(self) -> bool {
        matches!(self, Self::GetBucketPolicy | Self::PutBucketPolicy | Self::DeleteBucketPolicy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_named_as_in_s3_and_say_what_they_need() {
        assert_eq!(S3Action::GetObject.as_str(), "s3:GetObject");
        for action in
            [Action::Read, Action::List, Action::Write, Action::Delete, Action::History, Action::Manage]
        {
            assert_eq!(S3Action::from(action).action(), Some(action));
        }
        assert!(S3Action::PutObject.is_of_file() && !S3Action::ListBucket.is_of_file());
        let for_managers: Vec<_> = S3Action::ALL.iter().filter(|one| one.is_for_managers()).collect();
        assert_eq!(for_managers.len(), 10, "{for_managers:?}");
    }
}
