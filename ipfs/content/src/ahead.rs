//! Fetches blocks before they are needed. Somebody needs them one after the other, and each takes a round trip to another
//! peer, or at least to the metadata service. So one at a time would be slow.

use std::collections::VecDeque;

use admission::holding;
use bytes::Bytes;
use dfs_client::Memory;
use dfs_types::limits::MIB;
use ipfs_format::{Cid, MAX_BLOCK_BYTES};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use crate::blocks::{damaged, needed};
use crate::{Blocks, DfsError, ErrorCode, Reserved, Result};

/// Blocks that are fetched before they are needed.
const MOST_AHEAD: usize = 32;
/// The memory that they may take, if the source has none that all reads share.
const OWN_BYTES: u64 = 8 * MIB;
/// The most bytes that a block has around the content of a file.
const FRAME_BYTES: u64 = 64;
/// Blocks that wait for their turn. An honest file has a thousand for each of its levels.
const MOST_WAITING: usize = 16 * 1024;

/// The blocks that are still needed. Each has something that says what it is needed for.
pub(crate) struct Ahead<B, T> {
    blocks: B,
    memory: Memory,
    waiting: VecDeque<Waiting<T>>,
    for_waiting: Reserved,
}

struct Waiting<T> {
    cid: Cid,
    what: T,
    /// How large the block is expected to be. Only the block above says so, and that may be wrong.
    bytes: u64,
    coming: Option<AbortOnDropHandle<Result<Option<Bytes>>>>,
}

impl<B: Blocks, T> Ahead<B, T> {
    pub fn new(blocks: B, first: Cid, what: T) -> Self {
        let memory = blocks.memory().cloned().unwrap_or_else(|| Memory::new(OWN_BYTES));
        let first = Waiting { cid: first, what, bytes: 0, coming: None };
        Self { for_waiting: Reserved::of(&blocks), blocks, memory, waiting: VecDeque::from([first]) }
    }

    /// Says that these blocks are needed next, in this order and before all others. Each comes with the bytes that it is
    /// expected to have.
    ///
    /// # Errors
    /// `integrity` if there are more than any honest file or folder has. `from` is the block that names them.
    /// `overloaded` if there is no memory to remember them.
    pub fn need_next(&mut self, from: &Cid, blocks: Vec<(Cid, u64, T)>) -> Result<()> {
        if self.waiting.len() + blocks.len() > MOST_WAITING {
            return Err(damaged(from, "it has too many parts"));
        }
        self.waiting.reserve_exact(blocks.len());
        self.for_waiting.resize((self.waiting.capacity() * size_of::<Waiting<T>>()) as u64)?;
        for (cid, bytes, what) in blocks.into_iter().rev() {
            let bytes = bytes.saturating_add(FRAME_BYTES).min(MAX_BLOCK_BYTES as u64);
            self.waiting.push_front(Waiting { cid, what, bytes, coming: None });
        }
        Ok(())
    }

    /// Drops the next blocks as long as nobody needs them any more.
    pub fn leave_out(&mut self, is_useless: impl Fn(&Cid) -> bool) {
        while self.waiting.front().is_some_and(|next| is_useless(&next.cid)) {
            self.waiting.pop_front();
        }
    }

    /// The next block. None: no other is needed.
    ///
    /// # Errors
    /// `not_found` if nobody gives it.
    pub async fn next(&mut self) -> Result<Option<(Cid, T, Bytes)>> {
        let Some(next) = self.waiting.pop_front() else { return Ok(None) };
        self.fetch();
        let came = match next.coming {
            Some(coming) => coming.await.unwrap_or_else(|_| Err(died())),
            None => Ok(None),
        };
        let block = match came {
            Ok(Some(block)) => block,
            Err(error) if error.code != ErrorCode::NotFound => return Err(error),
            // The block was not fetched before, because there was no memory for it. Or nobody has given it: the peer that gave
            // the others may have been busy. Both times it is fetched now.
            Ok(None) | Err(_) => needed(&self.blocks, &next.cid).await?,
        };
        Ok(Some((next.cid, next.what, block)))
    }

    /// Begins to fetch as many as there is memory for.
    fn fetch(&mut self) {
        let soon = self.waiting.iter_mut().take(MOST_AHEAD).filter(|waiting| waiting.coming.is_none());
        for waiting in soon {
            let Some(permit) = self.memory.try_take(waiting.bytes) else { return };
            let (blocks, memory, cid) = (self.blocks.clone(), self.memory.clone(), waiting.cid);
            let fetching = async move {
                let block = needed(&blocks, &cid).await?;
                let permit = memory.fit(permit, block.len() as u64);
                Ok::<_, DfsError>(permit.map(|permit| holding(block, permit)))
            };
            waiting.coming = Some(AbortOnDropHandle::new(tokio::spawn(fetching.in_current_span())));
        }
    }
}

fn died() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the task that fetches a block died")
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;

    use super::*;
    use crate::in_memory::InMemory;

    /// A stranger can say that large blocks are small. One request could have held sixty megabytes.
    #[tokio::test]
    async fn blocks_count_as_what_they_are() {
        let blocks = InMemory::default();
        let cids: Vec<_> = (0..20u8).map(|number| blocks.put_raw(vec![number; MIB as usize])).collect();
        let mut ahead = Ahead::new(blocks, cids[0], ());
        ahead.next().await.unwrap();
        ahead.need_next(&cids[0], cids[1..].iter().map(|cid| (*cid, 1, ())).collect()).unwrap();
        ahead.fetch();
        let is_coming = |next: &Waiting<()>| next.coming.as_ref().is_some_and(|one| !one.is_finished());
        while ahead.waiting.iter().any(is_coming) {
            yield_now().await;
        }
        assert!(ahead.memory.try_take(2 * MIB).is_none());
        for cid in &cids[1..] {
            let (found, (), block) = ahead.next().await.unwrap().unwrap();
            assert_eq!((found, block.len() as u64), (*cid, MIB));
        }
    }
}
