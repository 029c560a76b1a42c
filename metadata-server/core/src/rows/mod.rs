//! The rows of the state. There is a file for each kind, with the parts of its key and a golden row.
//!
//! A key begins with a byte for its kind. Its parts follow: integers big-endian, ids as their bytes, and a text
//! only at the end. A value is a format byte and a message of `state.proto`. The byte of a kind is never used
//! for another one.

pub mod audit_ends;
pub mod backup_leases;
pub mod backup_records;
pub mod bucket_access;
pub mod bucket_tags;
pub mod buckets;
pub mod changes;
pub mod chunks;
pub mod clock_marks;
mod codec;
pub mod conversions;
pub mod cors;
pub mod credentials;
pub mod deficits;
pub mod dropping;
pub mod enrollment;
pub mod expiry;
pub mod feed;
pub mod file_locks;
pub mod files;
pub mod folder_grants;
pub mod folder_moves;
pub mod heads;
pub mod iam_policies;
pub mod import_origins;
pub mod incarnations;
pub mod inconsistencies;
pub mod inline;
mod key;
pub mod key_uses;
pub mod lifecycles;
pub mod links;
pub mod manifests;
pub mod master_key;
pub mod meta;
pub mod name_index;
pub mod node_chunks;
pub mod nodes;
pub mod pages;
pub mod parts;
pub mod past;
pub mod permissions;
pub mod principals;
pub mod published;
pub mod purged;
pub mod recodings;
pub mod recovery;
pub mod requests;
pub mod revoked_certificates;
pub mod setting_changes;
pub mod shares;
pub mod signing_keys;
pub mod trash;
pub mod uploads;
pub mod usage;
pub mod versions;
pub mod websites;

pub use codec::{
    FORMAT, Pair, Part, Raw, Row, RowError, Tail, decode, decode_key, delete, encode, exists, first, get,
    key_bytes, must_get, prefix_range, put, scan, scan_each, scan_range, successor, written,
};
pub use key::{KeyBytes, KeySink};

pub use dfs_types::ChunkKey;

macro_rules! kinds {
    ($($name:ident = $byte:literal,)*) => {
        /// Every kind of row, in key order.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        #[repr(u8)]
        pub enum Kind { $($name = $byte,)* }

        impl Kind {
            /// The kind of the row with this key.
            pub fn of(key: &[u8]) -> Option<Self> {
                match *key.first()? { $($byte => Some(Kind::$name),)* _ => None }
            }
        }
    };
}

kinds! {
    Meta = 0x01,
    Mark = 0x02,
    Principal = 0x10,
    PrincipalByKey = 0x11,
    PrincipalByName = 0x12,
    Credential = 0x13,
    CredentialByPrincipal = 0x14,
    Permission = 0x15,
    PermissionBySubject = 0x16,
    SigningKey = 0x17,
    FolderGrant = 0x18,
    FolderGrantBySubject = 0x19,
    IamPolicy = 0x1a,
    PolicyHolder = 0x1b,
    Bucket = 0x20,
    BucketByName = 0x21,
    DeletedBucket = 0x22,
    Head = 0x30,
    File = 0x31,
    Version = 0x32,
    Expiry = 0x33,
    LiveName = 0x34,
    MarkedName = 0x35,
    Manifest = 0x40,
    Page = 0x41,
    PageStart = 0x42,
    Inline = 0x43,
    Dropping = 0x44,
    Upload = 0x48,
    UploadByActivity = 0x49,
    UploadTombstone = 0x4a,
    Chunk = 0x50,
    NodeChunk = 0x51,
    Deficit = 0x52,
    Trash = 0x53,
    Purged = 0x54,
    PurgedByPosition = 0x55,
    PendingPurge = 0x56,
    Recoding = 0x5a,
    Node = 0x60,
    Incarnation = 0x61,
    IncarnationNumber = 0x62,
    Request = 0x70,
    RequestByPosition = 0x71,
    Conversion = 0x80,
    ManifestConversion = 0x81,
    Recovery = 0x87,
    Inconsistency = 0x89,
    BucketUsage = 0x90,
    OwnerUsage = 0x91,
    KeptVersion = 0x92,
    TooMuchKept = 0x93,
    MasterKey = 0x94,
    DeletedKeys = 0x95,
    OrphanedUploads = 0x96,
    Change = 0x98,
    AuditEnd = 0x99,
    KeyUse = 0x9a,
    RevokedCertificates = 0x9c,
    SettingChange = 0x9e,
    // 0xa0 to 0xaf are for gateways.
    Multipart = 0xa0,
    Part = 0xa1,
    PastVersion = 0xa2,
    Lifecycle = 0xa3,
    BucketAccess = 0xa6,
    FilesOfStrangers = 0xa7,
    BucketTags = 0xa9,
    Cors = 0xaa,
    Link = 0xab,
    LinkByOwner = 0xac,
    LinkTombstone = 0xad,
    Website = 0xae,
    Publication = 0xb0,
    PublishedPage = 0xb1,
    PublishedBlock = 0xb2,
    PublicationByFile = 0xb3,
    PublicationByKey = 0xb4,
    ToPublish = 0xb5,
    Issuer = 0xc0,
    JoinToken = 0xc1,
    EnrolledServer = 0xc2,
    ImportedAccessKey = 0xc8,
    ImportOrigin = 0xc9,
    Feed = 0xd0,
    FeedEntry = 0xd1,
    Notifications = 0xd2,
    CredentialByIdentity = 0xd8,
    Lease = 0xe0,
    FileLock = 0xe1,
    LockedKey = 0xe2,
    LockUsage = 0xe3,
    FolderMove = 0xe4,
    RunningMoves = 0xe5,
    LinkByKey = 0xe8,
    SharedFolder = 0xe9,
    EmptiedFolder = 0xea,
    FormerName = 0xeb,
}

impl Kind {
    /// Whether such rows only say what is to be done or where to look. They follow from other rows, so one of
    /// them can be set aside.
    pub fn is_work(self) -> bool {
        matches!(
            self,
            Kind::Mark
                | Kind::Expiry
                | Kind::Dropping
                | Kind::UploadByActivity
                | Kind::UploadTombstone
                | Kind::NodeChunk
                | Kind::Deficit
                | Kind::Recoding
                | Kind::Trash
                | Kind::PurgedByPosition
                | Kind::PendingPurge
                | Kind::RequestByPosition
                | Kind::Conversion
                | Kind::ManifestConversion
                | Kind::KeptVersion
        )
    }
}

/// A row's name for people: its kind, and its key in hex.
pub fn name(key: &[u8]) -> String {
    match Kind::of(key) {
        Some(kind) => format!("{kind:?} {}", dfs_types::ids::hex(&key[1..])),
        None => dfs_types::ids::hex(key),
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use super::*;
    use std::fmt::Debug;

    /// The row reads back as it was written, and its bytes are those of format 1. Never change a golden row.
    /// Add a format instead.
    pub fn golden<R: Row>(key: R::Key, value: R::Value, key_hex: &str, value_hex: &str)
    where
        R::Key: PartialEq + Debug,
        R::Value: PartialEq + Debug,
    {
        let (k, v) = (key_bytes::<R>(&key), encode(&value));
        let (found_key, found_value) = (dfs_types::ids::hex(&k), dfs_types::ids::hex(&v));
        assert_eq!((found_key.as_str(), found_value.as_str()), (key_hex, value_hex), "{:?}", R::KIND);
        assert_eq!(decode::<R>(&k, &v).unwrap(), (key, value));
        let other_kind: Vec<u8> = std::iter::once(0xfe).chain(k[1..].iter().copied()).collect();
        assert!(decode::<R>(&other_kind, &v).is_err(), "a key of another kind is refused");
        assert!(decode::<R>(&k, &bytes::Bytes::from_static(&[2])).is_err(), "an unknown format is refused");
    }
}
