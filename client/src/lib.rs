//! The client of a Distribute cluster: put, get, list and manage files from Rust.
//!
//! Content is sealed before it leaves this process. What a read returns was checked against the committed hashes. A
//! [`Client`] is a cheap handle: clone it freely.
//!
//! ```no_run
//! use dfs_client::{Client, PutOptions};
//!
//! # async fn example() -> Result<(), dfs_client::DfsError> {
//! let client = Client::from_config_file("dfsctl.toml").await?;
//! client.create_bucket("photos", Default::default()).await?;
//! let done = client.put("/photos/a.txt", "hello", PutOptions::default()).await?;
//! println!("version {} has {} of {} copies", done.version, done.copies, done.target);
//! assert_eq!(client.read("/photos/a.txt").await?, "hello");
//! # Ok(())
//! # }
//! ```
//!
//! # Time
//! A call that moves no file content answers within [`Config::operation_deadline`] (10 s). A put or a
//! get takes as long as its bytes need, but gives up when a chunk or a metadata call made no progress
//! for [`Config::transfer_patience`] (30 s). [`Config::set_timeout`] gives a slow cluster more time.
//!
//! # Memory
//! One transfer holds at most [`Config::memory_bytes`] (256 MiB) of file content.
//!
//! # Compatibility
//! Build option structs ([`PutOptions`], [`BucketOptions`], [`Listing`], [`Condition`] and the other `*Options`) and the
//! messages of [`v1`] with `..Default::default()`, and destructure them with `..`: a release may add fields to them. Other
//! public structs, such as [`Policy`], gain no field. [`ErrorCode`] and the enums of [`v1`] may gain variants, so give a
//! `match` on them a `_` arm.
//!
//! # Errors
//! Every method fails with [`DfsError`], which has a code for programs and a sentence for people. `unknown_outcome`
//! means that nobody knows whether the change was made. Look first, then decide.

pub mod attributes;
mod awake;
mod calls;
mod client;
pub mod config;
mod configured_key;
pub mod conflict;
mod congestion;
pub mod contexts;
mod credential;
mod dial;
mod gateway;
mod get;
mod local;
mod longest;
mod meter;
mod options;
mod outgoing;
mod progress;
mod put;
mod read_batch;
mod relay;
#[doc(hidden)]
pub mod restore;
mod retry;
mod rpc;
mod servers;
pub mod session;
mod signed;
mod tries;
mod watch;

pub use admission::keep_freed_memory;
pub use admission::{RateLimit, Reservation};
pub use calls::{AccessReport, IamPolicyOptions, InvitationOptions, NewReaders, PolicyReach};
pub use calls::{
    EndedLinks, FolderLinks, LEASE_RENEWAL, Lease, LockMode, MovedFolder, NewLink, QuotaOf, RenamedPrefix,
    StillPublished,
};
pub use chunk_format::customer_key::{self, CustomerKey};
pub use chunk_format::leaf::LeafProof;
pub use client::Client;
pub use config::Config;
pub use dfs_proto::{serials, v1};
pub use dfs_types::{ChunkKey, DfsError, DfsPath, ErasureCode, ErrorCode, FileId, LeaseId, Tags, UploadId};
pub use get::{
    ChallengeOutcome, ChallengedCopy, ChunkCache, LeafProver, NodePossession, PinnedFile, PossessionReport,
    ProveOptions, ReadRange, ReadStream, SealedExtent,
};
pub use options::{
    ApiKeyOptions, BucketOptions, Condition, CopyOptions, FileRef, LinkOptions, ListPage, Listing, Policy,
    PutOptions, RenameOptions, S3KeyOptions,
};
pub use progress::{Progress, ProgressSnapshot};
pub use put::{
    ChunkHasher, HashedChunk, Memory, Multipart, Part, PutChunk, PutResult, Source, StoredChunk, Tap, Writer,
    finish_aborts,
};
pub use session::Session;
pub use watch::Watcher;

/// The result of every method of the SDK.
pub type Result<T> = std::result::Result<T, DfsError>;

/// Lets this process pool up to so many bytes of chunk buffers, those in use included. Without a call, none are pooled. A thread
/// gives buffers back to the system when they were not used for 30 to 60 seconds.
pub fn keep_buffers(bytes: usize) {
    use admission::pages::{discard, release_periodically, use_huge_pages, use_small_pages};
    use chunk_format::buffers::{self, PageAdvice};

    buffers::keep_buffers(bytes);
    buffers::manage_pages(PageAdvice { use_huge_pages, use_small_pages, discard }, release_periodically);
}
