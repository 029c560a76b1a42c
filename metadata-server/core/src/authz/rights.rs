//! What a role may do at most. One table says which right an operation needs, and another which rights a role has. What
//! a caller may do in a certain bucket is decided by [`authorize`](super::authorize).
//!
//! It is not generated from the .proto files, because one list is easy to review.

use dfs_proto::v1::Role;
use dfs_types::{DfsError, ErrorCode};

/// What a caller needs for an operation. Each role has some of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right {
    /// Read files of buckets one may see.
    Read,
    /// Change files of buckets one may see, and make buckets.
    Write,
    /// See nodes, members and the cluster's figures.
    Observe,
    /// Change nodes, members and principals.
    Administer,
    /// See and change one's own credentials.
    Account,
    /// What only the cluster itself does.
    Internal,
}

macro_rules! operations {
    ($($name:ident: $right:ident,)*) => {
        /// Every operation of the interfaces and every command of the log.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Operation { $($name,)* }

        impl Operation {
            pub const ALL: &'static [Operation] = &[$(Operation::$name,)*];

            pub fn right(self) -> Right {
                match self { $(Operation::$name => Right::$right,)* }
            }
        }
    };
}

operations! {
    // Methods of the interfaces.
    CreateBucket: Write,
    GetBucket: Read,
    ListBuckets: Read,
    SetBucket: Write,
    DeleteBucket: Write,
    ListDeletedBuckets: Account,
    RestoreBucket: Write,
    PurgeBucket: Write,
    OpenImport: Administer,
    FinishImport: Administer,
    InitUpload: Write,
    PlanChunks: Write,
    AppendPage: Write,
    GetUpload: Write,
    CommitUpload: Write,
    AbortUpload: Write,
    PutInline: Write,
    PutPart: Write,
    ListParts: Write,
    ListMultiparts: Read,
    CompleteMultipart: Write,
    Stat: Read,
    OpenRead: Read,
    List: Read,
    FindNames: Read,
    ListChanges: Read,
    ListVersions: Read,
    ListBucketVersions: Read,
    CheckCopies: Read,
    VerifyCopies: Administer,
    Delete: Write,
    Rename: Write,
    RenamePrefix: Write,
    MoveFolder: Write,
    GetFolderMove: Write,
    SetLease: Write,
    LockFile: Write,
    PurgeDeleted: Write,
    Copy: Write,
    CopyBatch: Write,
    SetLock: Write,
    GetLifecycle: Read,
    SetLifecycle: Write,
    SetAttributes: Write,
    SetTags: Write,
    GetBucketTags: Read,
    SetBucketTags: Write,
    GetCors: Read,
    SetCors: Write,
    GetWebsite: Read,
    SetWebsite: Write,
    GetNotifications: Read,
    SetNotifications: Write,
    ReportReplica: Read,
    GetChunkLocations: Read,
    PutChunkLocation: Administer,
    ListNodes: Observe,
    GetNode: Observe,
    SetNodeState: Administer,
    DrainNode: Administer,
    ResumeNode: Administer,
    ConfirmLoss: Administer,
    TrustNode: Administer,
    ReplaceNode: Administer,
    RemoveNode: Administer,
    AllowNode: Administer,
    SetMaintenance: Administer,
    GetBalance: Observe,
    SetBalance: Administer,
    SetDefaultRedundancy: Administer,
    ListWorkers: Administer,
    SetWorker: Administer,
    ClusterStatus: Observe,
    ListMachines: Observe,
    GetHistory: Administer,
    ListMembers: Observe,
    AddMember: Administer,
    RemoveMember: Administer,
    ListCertificates: Administer,
    RevokeCertificate: Administer,
    AcceptCertificate: Administer,
    GetEnrollment: Administer,
    CreateJoinToken: Administer,
    RemoveJoinToken: Administer,
    ApproveJoin: Administer,
    SetIssuer: Administer,
    RaiseFeatureLevel: Administer,
    EndRecovery: Administer,
    GetMasterKey: Observe,
    RotateMasterKey: Administer,
    Recover: Administer,
    Backup: Administer,
    Restore: Administer,
    SetBackupLease: Administer,
    RecordBackup: Administer,
    RecordKit: Administer,
    GetBackupKey: Administer,
    ListChunks: Administer,
    OpenSealedChunk: Administer,
    PlanChunkRestore: Administer,
    CommitChunkRestore: Administer,
    CreatePrincipal: Administer,
    InviteUser: Administer,
    ListPrincipals: Administer,
    GetPrincipal: Account,
    SetPrincipal: Administer,
    RemovePrincipal: Administer,
    CreateGroup: Administer,
    SetMembership: Administer,
    SetAssignees: Administer,
    LinkIdentity: Administer,
    CreateApiKey: Account,
    ListApiKeys: Account,
    RevokeApiKey: Account,
    CreateS3Key: Account,
    ListS3Keys: Account,
    CreateS3KeyWithPolicy: Account,
    ReplaceS3Key: Administer,
    PutIamPolicy: Administer,
    GetIamPolicy: Administer,
    ListIamPolicies: Administer,
    DeleteIamPolicy: Administer,
    AttachIamPolicy: Administer,
    SetManagedUser: Administer,
    SetRights: Administer,
    ListImportOrigins: Administer,
    CheckIamImport: Administer,
    ImportIam: Administer,
    ExplainAccess: Read,
    ShareBucket: Write,
    ShareFolder: Write,
    ListFolderGrants: Read,
    ListSharedFolders: Read,
    ListGrantees: Write,
    PreviewChange: Write,
    NewReaders: Read,
    GetBucketAccess: Read,
    SetBucketAccess: Write,
    GetFileAccess: Read,
    SetFileAccess: Write,
    ForbidStrangers: Administer,
    SetPublicAcls: Write,
    ListPublicFiles: Read,
    SetQuota: Administer,
    SetPassword: Account,
    BeginSession: Account,
    RenewSession: Account,
    Logout: Account,
    ReadAudit: Administer,
    ListAuditOperations: Administer,
    VerifyAudit: Administer,
    CreateLink: Account,
    CreateUploadLink: Account,
    ListLinks: Account,
    RemoveLink: Account,
    SetLink: Account,
    SetLinkPolicy: Write,
    ListFolderLinks: Write,
    EndFolderLink: Write,
    UseLink: Read,
    Publish: Write,
    AddPublished: Write,
    Unpublish: Write,
    ListPublications: Read,
    WhoAmI: Observe,
    Metrics: Observe,
    // Commands that only the cluster itself proposes.
    Background: Internal,
    // Commands of the leader's background work that an administrator can also cause.
    ChangeLocations: Administer,
}

impl Operation {
    /// Whether a credential that is restricted to files may be used for this.
    pub fn is_for_restricted(self) -> bool {
        match self.right() {
            Right::Read | Right::Write => {
                !matches!(self, Operation::CreateBucket | Operation::RestoreBucket | Operation::PurgeBucket)
            }
            Right::Observe => self == Operation::WhoAmI,
            Right::Administer | Right::Account | Right::Internal => false,
        }
    }

    /// Whether a gateway calls this for somebody who has signed a request. Others are refused although a ticket allows the
    /// action: one for making a bucket must not share it.
    pub fn is_for_tickets(self) -> bool {
        use Operation::*;
        matches!(
            self,
            CreateBucket
                | GetBucket
                | ListBuckets
                | SetBucket
                | DeleteBucket
                | InitUpload
                | PlanChunks
                | AppendPage
                | GetUpload
                | CommitUpload
                | AbortUpload
                | PutInline
                | PutPart
                | ListParts
                | ListMultiparts
                | CompleteMultipart
                | Stat
                | OpenRead
                | List
                | ListBucketVersions
                | Delete
                | Copy
                | SetLock
                | GetLifecycle
                | SetLifecycle
                | SetTags
                | GetBucketTags
                | SetBucketTags
                | GetCors
                | SetCors
                | GetWebsite
                | SetWebsite
                | ListChanges
                | GetNotifications
                | SetNotifications
                | ReportReplica
                | WhoAmI
                | GetBucketAccess
                | SetBucketAccess
                | GetFileAccess
                | SetFileAccess
                | Publish
                | AddPublished
                | ListPublications
        )
    }

    /// Whether somebody without a credential can do this where the owner of a bucket allows it, at every feature level.
    pub fn is_for_strangers(self) -> bool {
        use Operation::*;
        matches!(
            self,
            GetBucket | Stat | OpenRead | List | PutInline | Delete | GetBucketAccess | GetFileAccess
        )
    }

    /// What they can do too from feature level 13 on. They all have one id, so they get no list of uploads: only the caller who
    /// has begun an upload knows its id.
    pub fn is_for_anonymous_uploads(self) -> bool {
        use Operation::*;
        self.is_for_upload_links() || matches!(self, PutPart | ListParts | CompleteMultipart)
    }
}

impl Operation {
    /// Whether people with a share link need this. It gives them content and nothing else.
    pub fn is_for_links(self) -> bool {
        use Operation::*;
        matches!(self, Stat | OpenRead | List | ReportReplica | UseLink)
    }

    /// Whether the visitors of an upload link need this. None of it tells what is stored.
    pub fn is_for_upload_links(self) -> bool {
        use Operation::*;
        matches!(self, InitUpload | PlanChunks | AppendPage | CommitUpload | AbortUpload | PutInline)
    }

    /// Whether a gateway needs this to read a published file.
    pub fn is_for_readers_of_published(self) -> bool {
        matches!(self, Operation::Stat | Operation::OpenRead | Operation::ReportReplica)
    }
}

/// Who asks for an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caller {
    Cluster,
    Principal(Role),
}

/// Whether the caller has the right that this operation needs.
pub fn allowed(caller: Caller, operation: Operation) -> bool {
    use Right::*;
    let right = operation.right();
    match caller {
        // The cluster does its own work, and never reads or writes files as a user does.
        Caller::Cluster => matches!(right, Internal | Administer | Observe),
        Caller::Principal(Role::Admin) => right != Internal,
        Caller::Principal(Role::User) => matches!(right, Read | Write | Observe | Account),
        Caller::Principal(Role::Readonly) => matches!(right, Read | Observe | Account),
        Caller::Principal(Role::Unspecified) => false,
    }
}

/// [`allowed`], or the error to answer.
pub fn require(caller: Caller, operation: Operation) -> Result<(), DfsError> {
    if allowed(caller, operation) {
        Ok(())
    } else {
        Err(DfsError::new(
            ErrorCode::PermissionDenied,
            format!("this needs the right {:?}", operation.right()),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles() {
        let may = |role, operation| allowed(Caller::Principal(role), operation);
        assert!(may(Role::User, Operation::PutInline) && !may(Role::User, Operation::RemoveNode));
        assert!(may(Role::Readonly, Operation::OpenRead) && !may(Role::Readonly, Operation::Delete));
        assert!(may(Role::Admin, Operation::RemoveNode) && !may(Role::Admin, Operation::Background));
        assert!(allowed(Caller::Cluster, Operation::Background));
        for operation in Operation::ALL {
            assert!(!may(Role::Unspecified, *operation));
        }
    }
}
