//! The reasons why bytes are refused. There is one variant for each check, so that tests and logs say which one failed.
//! `code` maps them to the error codes for callers.

use dfs_types::{DfsError, ErrorCode};

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FormatError {
    // Chunks.
    #[error("a chunk holds 1 to 67,108,864 bytes, not {length}")]
    PlainLength { length: u64 },
    #[error("no chunk has a sealed length of {length} bytes")]
    SealedLength { length: u64 },
    #[error("the chunk has {found} sealed bytes, and its length in the manifest needs {expected}")]
    LengthMismatch { expected: u64, found: u64 },
    #[error("the sealed bytes do not hash to the chunk id")]
    ChunkIdMismatch,
    #[error("the chunk's header does not match its manifest entry")]
    HeaderMismatch,
    #[error("the chunk was sealed with another key")]
    CommitmentMismatch,
    #[error("the tag of frame {index} is wrong")]
    FrameForged { index: u32 },

    // Hash tree and ranges.
    #[error("the range lies outside the chunk")]
    RangeOutside,
    #[error("the groups asked for are not groups of the chunk")]
    GroupsOutside,
    #[error("{found} bytes were sent for groups that have {expected}")]
    GroupBytes { expected: u64, found: u64 },
    #[error("the proof has {found} chaining values, and {expected} are needed")]
    ProofLength { expected: u64, found: u64 },
    #[error("the groups and their proof do not lead to the chunk id")]
    ProofMismatch,

    // Shards.
    #[error("the stripe has {shards} shards, counted from 0, so there is no shard {index}")]
    ShardIndex { index: usize, shards: usize },
    #[error("the bytes do not end in the trailer of a shard")]
    TrailerMalformed,
    #[error("shard format {version} is not known: upgrade this program")]
    TrailerVersion { version: u8 },
    #[error("the shard's trailer does not lead to the chunk id")]
    TrailerMismatch,
    #[error("the shard belongs to another chunk, erasure code or index")]
    ForeignShard,
    #[error("the rows that were read of the shard are not those of the range")]
    RowsMissing,
    #[error("decoding needs these rows from {needed} different shards, and has them from {found}")]
    TooFewShards { needed: usize, found: usize },
    #[error("frame {index} does not hash to its group value in the chunk")]
    FrameMismatch { index: u32 },
    #[error("the rebuilt shard does not hash to its id: check each source against its own id")]
    ShardIdMismatch,
    #[error("the erasure codec computes wrong bytes: check this machine's CPU and memory, and report it")]
    CodecFault,

    // Master keys and wraps.
    #[error("line {line} of the master key file is not GENERATION:64-hex")]
    MasterKeyLine { line: u32 },
    #[error("the master key file names generation {generation} twice")]
    MasterKeyTwice { generation: u32 },
    #[error("the master key file has no key")]
    MasterKeyMissing,
    #[error("the master key file has no generation {generation}")]
    MasterGenerationUnknown { generation: u32 },
    #[error("a wrapped key has 66 bytes, not {length}")]
    WrapLength { length: u64 },
    #[error("wrapped key record version {version} is not known")]
    WrapVersion { version: u8 },
    #[error("the wrapped key is of kind {found}, and kind {expected} is needed")]
    WrapKindMismatch { expected: u8, found: u8 },
    #[error("the key was wrapped under generation {found}, not {expected}")]
    WrapGenerationMismatch { expected: u32, found: u32 },
    #[error("the wrapped key does not open: it was changed, or it belongs to something else")]
    WrapForged,

    // Manifest pages.
    #[error("a page's clear list has {length} bytes, not 36 for each of 1 to 1,024 chunks")]
    ClearListLength { length: u64 },
    #[error("entry {index} of a page has a length that no chunk has")]
    ClearEntryLength { index: u32 },
    #[error("{found} secrets for {expected} chunks")]
    PageCount { expected: u64, found: u64 },
    #[error("the page does not open: it was changed, or it belongs to another list, place or upload")]
    PageForged,

    // Version roots.
    #[error("the root does not open: it was changed, or it belongs to another file, bucket or upload")]
    RootForged,
    #[error("root version {version} is not known")]
    RootVersion { version: u8 },
    #[error("the fields of the root cannot be read")]
    RootMalformed,
    #[error("a field of the root is over its limit")]
    RootTooLarge,

    // Tags.
    #[error("the tags do not open: they were changed, or they belong to another bucket")]
    TagsForged,
    #[error("the tags cannot be read")]
    TagsMalformed,
    #[error("a tag has a longer text than any can have")]
    TagsTooLong,

    // Grants.
    #[error("the grant cannot be read")]
    GrantMalformed,
    #[error("grant version {version} is not known")]
    GrantVersion { version: u8 },
    #[error("the grant lists more than its limits allow, or nothing")]
    GrantLimits,
    #[error("the grant's MAC is wrong")]
    GrantForged,
    #[error("the grant is for another cluster")]
    GrantCluster,
    #[error("the grant is for another node")]
    GrantNode,
    #[error("the grant is for another incarnation of this node")]
    GrantIncarnation,
    #[error("the grant is for another realm")]
    GrantRealm,
    #[error("the grant is for another operation")]
    GrantOperation,
    #[error("the grant does not list this chunk")]
    GrantChunk,
    #[error("the chunk has more bytes than the grant allows")]
    GrantBytes,
    #[error("the grant expired at cluster time {expired_ms} ms, and it is {now_ms} ms now")]
    GrantExpired { expired_ms: u64, now_ms: u64 },

    // Receipts.
    #[error("the receipt cannot be read")]
    ReceiptMalformed,
    #[error("receipt version {version} is not known")]
    ReceiptVersion { version: u8 },
    #[error("the receipt lists more chunks than one may, or none")]
    ReceiptLimits,
    #[error("the receipt's MAC is wrong")]
    ReceiptForged,
    #[error("the receipt is of another cluster")]
    ReceiptCluster,
    #[error("the receipt is of another incarnation of its node")]
    ReceiptIncarnation,
    #[error("the receipt is of another realm")]
    ReceiptRealm,
    #[error("the receipt is of another upload or task")]
    ReceiptScope,
    #[error("the receipt's epoch {epoch} is below {needed}")]
    ReceiptEpoch { epoch: u64, needed: u64 },
    #[error("the receipt does not name the chunk, or names it with another length")]
    ReceiptChunk,
}

impl FormatError {
    /// The error code for callers. The match has no `_`, so that every new variant gets a code on purpose.
    pub fn code(&self) -> ErrorCode {
        use FormatError::*;
        match self {
            PlainLength { .. }
            | RangeOutside
            | GroupsOutside
            | ShardIndex { .. }
            | RowsMissing
            | PageCount { .. }
            | RootTooLarge
            | TagsTooLong => ErrorCode::InvalidArgument,
            ClearListLength { .. } | ClearEntryLength { .. } => ErrorCode::ManifestMismatch,
            SealedLength { .. }
            | LengthMismatch { .. }
            | ChunkIdMismatch
            | HeaderMismatch
            | CommitmentMismatch
            | FrameForged { .. }
            | GroupBytes { .. }
            | ProofLength { .. }
            | ProofMismatch
            | TrailerMalformed
            | TrailerVersion { .. }
            | TrailerMismatch
            | ForeignShard
            | FrameMismatch { .. }
            | ShardIdMismatch
            | WrapLength { .. }
            | WrapVersion { .. }
            | WrapKindMismatch { .. }
            | WrapForged
            | PageForged
            | RootForged
            | RootVersion { .. }
            | RootMalformed
            | TagsForged
            | TagsMalformed => ErrorCode::Integrity,
            TooFewShards { .. } => ErrorCode::Unavailable,
            CodecFault => ErrorCode::Internal,
            MasterKeyLine { .. }
            | MasterKeyTwice { .. }
            | MasterKeyMissing
            | MasterGenerationUnknown { .. }
            | WrapGenerationMismatch { .. } => ErrorCode::FailedPrecondition,
            GrantMalformed
            | GrantVersion { .. }
            | GrantLimits
            | GrantForged
            | GrantCluster
            | GrantNode
            | GrantIncarnation
            | GrantRealm
            | GrantOperation
            | GrantChunk
            | GrantBytes
            | GrantExpired { .. } => ErrorCode::GrantRefused,
            ReceiptMalformed
            | ReceiptVersion { .. }
            | ReceiptLimits
            | ReceiptForged
            | ReceiptCluster
            | ReceiptIncarnation
            | ReceiptRealm
            | ReceiptScope
            | ReceiptEpoch { .. }
            | ReceiptChunk => ErrorCode::ReceiptRefused,
        }
    }
}

impl From<FormatError> for DfsError {
    fn from(error: FormatError) -> Self {
        DfsError::new(error.code(), error.to_string())
    }
}
