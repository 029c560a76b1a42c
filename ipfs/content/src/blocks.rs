//! The sources of blocks. The code that reads folders and files of strangers works with each of them.

use bytes::Bytes;
use dfs_client::Memory;
use ipfs_format::{Cid, Node, check, decode};

use crate::{DfsError, Elsewhere, ErrorCode, Published, Result};

/// A source of blocks. A clone is the same source.
pub trait Blocks: Clone + Send + Sync + 'static {
    /// A block that was checked against its CID. None: the source does not have it.
    fn block(&self, cid: &Cid) -> impl Future<Output = Result<Option<Bytes>>> + Send;

    /// The memory for blocks that reads fetch ahead, if all reads share it. Otherwise each has a little of its own.
    fn memory(&self) -> Option<&Memory> {
        None
    }

    /// The memory that all reads share for what they cannot do without ([`Reserved`](crate::Reserved)). None: it is not counted.
    fn reserve(&self) -> Option<&Memory> {
        None
    }
}

impl Blocks for Published {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
        Published::block(self, cid, Bytes::new()).await
    }

    fn memory(&self) -> Option<&Memory> {
        Some(self.shared_memory())
    }
}

/// Looks first in what this cluster publishes. Then it asks other peers, if there is a bridge to them.
#[derive(Clone)]
pub struct Anywhere {
    pub published: Published,
    pub elsewhere: Option<Elsewhere>,
    /// The IP address of the caller who wants the blocks: 4 or 16 bytes, or none.
    pub from: Bytes,
}

impl Blocks for Anywhere {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
        let here = self.published.block(cid, self.from.clone()).await;
        // Somebody here can claim to have the block, and lie. That must not keep others from getting it elsewhere.
        let is_claimed = matches!(&here, Err(error) if error.code == ErrorCode::Integrity);
        if !is_claimed && !matches!(&here, Ok(None)) {
            return here;
        }
        let Some(elsewhere) = &self.elsewhere else { return here };
        match elsewhere.block(cid).await? {
            Some(block) => Ok(Some(block)),
            None => here,
        }
    }

    fn memory(&self) -> Option<&Memory> {
        self.elsewhere.as_ref().map_or_else(|| self.published.memory(), Blocks::memory)
    }
}

/// The block itself, if it belongs to the CID.
pub(crate) fn checked(cid: &Cid, block: Bytes) -> Result<Bytes> {
    if check(cid, &block) {
        return Ok(block);
    }
    Err(DfsError::new(ErrorCode::Integrity, format!("a block came that does not belong to {cid}")))
}

/// A block that must be there for what somebody wants.
pub(crate) async fn needed(blocks: &impl Blocks, cid: &Cid) -> Result<Bytes> {
    let missing = || DfsError::new(ErrorCode::NotFound, format!("nobody gives the block {cid}"));
    blocks.block(cid).await?.ok_or_else(missing)
}

/// Reads a block that must be there.
pub(crate) async fn open(blocks: &impl Blocks, cid: &Cid) -> Result<Node> {
    read(cid, needed(blocks, cid).await?)
}

pub(crate) fn read(cid: &Cid, block: Bytes) -> Result<Node> {
    decode(cid, block).map_err(|error| damaged(cid, &error.to_string()))
}

/// The error for a block that has its digest, and still makes no sense.
pub(crate) fn damaged(cid: &Cid, why: &str) -> DfsError {
    DfsError::new(ErrorCode::Integrity, format!("{cid} cannot be read: {why}"))
}
