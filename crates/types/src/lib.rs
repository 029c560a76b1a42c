//! Types that all crates share: ids, positions, limits, error codes, paths, actions, tags, an LRU cache, parsers for what
//! people type, and the traits for clocks and randomness. There is no I/O and no async here.

pub mod actions;
pub mod addresses;
pub mod advice;
pub mod backoff;
pub mod build;
pub mod cache;
pub mod clear_list;
pub mod compression;
pub mod derived_names;
pub mod doors;
pub mod erasure;
pub mod error;
pub mod ids;
pub mod input;
pub mod limits;
pub mod media_types;
pub mod path;
#[doc(hidden)]
pub mod pem;
pub mod percent;
pub mod position;
pub mod s3_pair;
pub mod secret;
mod short_string;
pub mod tags;
pub mod troubleshooting;

pub use actions::{Action, Actions};
pub use advice::{Advice, Step};
pub use backoff::Backoff;
pub use doors::{BufferedEntropy, Clock, Entropy, MonotonicMillis, OsEntropy, SystemClock};
pub use erasure::{ErasureCode, ErasureCodeError};
pub use error::{DfsError, ErrorCode};
pub use ids::{
    BucketId, ChunkId, ChunkKey, ClusterId, CredentialId, FileId, Fingerprint, Incarnation, LeaseId, NodeId,
    PrincipalId, RealmId, RequestId, SigningKeyId, TaskId, UploadId,
};
pub use path::{BucketName, DfsPath, Key};
pub use position::{NULL_VERSION, Position};
pub use secret::Secret;
pub use tags::Tags;
