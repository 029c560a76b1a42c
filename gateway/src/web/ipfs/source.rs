//! Where the content of a request comes from: what this cluster publishes, and perhaps what other peers have.

use std::ops::Range;

use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode, Memory};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use ipfs_content::{Anywhere, Blocks, Found, Item, PublishedFile, look, read_file};
use ipfs_format::Cid;

use super::block::{counted, no_memory};
use super::denylist::Denylist;

/// The blocks that one request can have. Clones are the same source.
#[derive(Clone)]
pub struct Source {
    pub anywhere: Anywhere,
    /// For blocks that are fetched before they are needed. All strangers share it.
    pub memory: Memory,
    /// For what a read cannot do without. All strangers share this too.
    pub reserve: Memory,
    /// Blocks that it names are not given out, wherever they are in the content that somebody wants. A request for such a
    /// block itself was refused before.
    pub denylist: Denylist,
}

impl Blocks for Source {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>, DfsError> {
        self.may_have(cid)?;
        self.anywhere.block(cid).await
    }

    fn memory(&self) -> Option<&Memory> {
        Some(&self.memory)
    }

    fn reserve(&self) -> Option<&Memory> {
        Some(&self.reserve)
    }
}

/// What a CID stands for.
pub enum Thing {
    File(Box<File>),
    Folder,
    /// The path to which a symbolic link leads.
    Symlink(String),
    /// A block that is no part of files or folders.
    Other,
}

/// A file that can be read.
pub enum File {
    /// One of ours, whose content comes as fast as by its name.
    Published(PublishedFile),
    /// One that is read block by block.
    Blocks { source: Source, cid: Cid, size: u64 },
}

impl Source {
    fn may_have(&self, cid: &Cid) -> Result<(), DfsError> {
        let denied =
            |_| DfsError::new(ErrorCode::PermissionDenied, "a part of this content is not given out");
        self.denylist.check_block(cid).map_err(denied)
    }

    /// Looks what a CID stands for.
    ///
    /// # Errors
    /// `not_found` if nobody has it.
    pub async fn open(&self, cid: &Cid) -> Result<Thing, DfsError> {
        self.may_have(cid)?;
        let Anywhere { published, from, .. } = &self.anywhere;
        if let Some(Found::File(file)) = published.find(cid, from.clone()).await? {
            return Ok(Thing::File(Box::new(File::Published(file))));
        }
        Ok(match look(self, cid).await? {
            Item::File { size } => {
                Thing::File(Box::new(File::Blocks { source: self.clone(), cid: *cid, size }))
            }
            Item::Folder => Thing::Folder,
            Item::Symlink(path) => Thing::Symlink(path),
            Item::Other => Thing::Other,
        })
    }

    /// A block that must be there.
    ///
    /// # Errors
    /// `not_found` if nobody has it.
    pub async fn needed(&self, cid: &Cid) -> Result<Bytes, DfsError> {
        let missing = || DfsError::new(ErrorCode::NotFound, format!("nobody here has {cid}"));
        self.block(cid).await?.ok_or_else(missing)
    }
}

impl File {
    pub fn size(&self) -> u64 {
        match self {
            Self::Published(file) => file.size(),
            Self::Blocks { size, .. } => *size,
        }
    }

    /// The content type that was given when the file was stored; empty if there is none.
    pub fn content_type(&self) -> &str {
        match self {
            Self::Published(file) => file.content_type(),
            Self::Blocks { .. } => "",
        }
    }

    /// These bytes of it. They were checked.
    ///
    /// # Errors
    /// `not_found` if it is not published any more. The stream can end with that too.
    pub async fn read(
        &self,
        range: Range<u64>,
    ) -> Result<BoxStream<'static, Result<Bytes, DfsError>>, DfsError> {
        Ok(match self {
            Self::Published(file) => file.read(range).await?.boxed(),
            Self::Blocks { source, cid, .. } => {
                let content = read_file(source.clone(), *cid, range);
                // Only a few requests may ask other peers, so their blocks have a bound.
                if source.anywhere.elsewhere.is_some() {
                    return Ok(content);
                }
                let reserve = source.reserve.clone();
                content.map(move |bytes| counted(&reserve, bytes?).ok_or_else(no_memory)).boxed()
            }
        })
    }
}
