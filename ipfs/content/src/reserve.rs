//! Memory without which a read cannot go on: the entries of the folder that it is in, and the blocks that it still needs.
//!
//! A client can read as slowly as it likes, so this memory has to be counted. It is not the memory for content, because reads
//! fill that with whatever they can fetch ahead, and go on without it too.

use dfs_client::Memory;
use dfs_types::limits::KIB;
use tokio::sync::OwnedSemaphorePermit;

use crate::{Blocks, DfsError, ErrorCode, Result};

/// So much needs no permit. It is enough for a folder with a few hundred files.
const FREE_BYTES: u64 = 32 * KIB;

/// What one list takes of the [reserve](Blocks::reserve). It is given back when this is dropped.
pub struct Reserved {
    reserve: Option<Memory>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Reserved {
    pub fn of(blocks: &impl Blocks) -> Self {
        Self { reserve: blocks.reserve().cloned(), permit: None }
    }

    /// Says how many bytes the list has now.
    ///
    /// # Errors
    /// `overloaded` if other reads have the memory. Nobody waits for it, because all who have some could be waiting for more.
    pub fn resize(&mut self, bytes: u64) -> Result<()> {
        let Some(reserve) = &self.reserve else { return Ok(()) };
        let counted = bytes.saturating_sub(FREE_BYTES);
        let permit = match self.permit.take() {
            Some(permit) => reserve.fit(permit, counted),
            None => reserve.try_take(counted),
        };
        let none = "others have the memory for reading large folders: retry later";
        self.permit = Some(permit.ok_or_else(|| DfsError::new(ErrorCode::Overloaded, none))?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_types::limits::MIB;
    use futures::{StreamExt as _, TryStreamExt as _};
    use ipfs_format::{Cid, Profile};

    use super::*;
    use crate::in_memory::InMemory;
    use crate::{Extent, entries, walk};

    #[derive(Clone)]
    struct WithReserve(InMemory, Memory);

    impl Blocks for WithReserve {
        async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
            self.0.block(cid).await
        }

        fn reserve(&self) -> Option<&Memory> {
            Some(&self.1)
        }
    }

    /// Each of hundreds of clients that had stopped reading could hold megabytes.
    #[tokio::test]
    async fn slow_readers_of_a_large_folder_share_the_reserve() {
        let blocks = WithReserve(InMemory::default(), Memory::new(MIB));
        let folder = |count| blocks.0.put_folder(Profile::UnixfsV1_2025, (0..count).map(|n| format!("{n}")));
        let (large, small) = (folder(4500), folder(100));
        let names = |folder| entries(blocks.clone(), folder).map_ok(drop).boxed();
        let all_blocks = |folder| walk(blocks.clone(), folder, Extent::All, true).map_ok(drop).boxed();
        for read in [&names as &dyn Fn(Cid) -> _, &all_blocks] {
            let mut slow = read(large);
            slow.try_next().await.unwrap();
            assert_eq!(read(large).try_next().await.unwrap_err().code, ErrorCode::Overloaded);
            let rest: Vec<_> = std::iter::from_fn(|| blocks.1.try_take(KIB)).collect();
            assert!(read(small).try_collect::<Vec<_>>().await.unwrap().len() >= 100);
            drop((slow, rest));
            assert!(read(large).try_collect::<Vec<_>>().await.unwrap().len() >= 4500);
        }
    }
}
