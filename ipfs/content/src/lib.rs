//! What is published, and what other peers of IPFS have, as blocks and as content. Everything is checked before it is given
//! out. `OVERVIEW.md` beside this crate says what happens when somebody asks for a CID.
//!
//! - [`Published`] finds what this cluster publishes, and [`PublishedFile`] reads such a file.
//! - [`Elsewhere`] gets blocks of other peers through an `ipfs-bridge`. [`Anywhere`] looks here first, and then there.
//! - [`resolve`] follows a path through folders. [`look`], [`entries`] and [`read_file`] work with any [`Blocks`].
//!   [`walk`] gives all blocks in the order of CAR files.
//! - [`publish_file`] and [`publish_folder`] publish what is in the cluster. [`send_digests`] and [`send_folder`] do so if the
//!   caller has hashed the content already; [`FolderTree`] makes the blocks of folders.
//! - [`Denylist`] has the content that the operator does not want to give out, by the [`Root`] and the path that lead to it.
//! - [`pins`]: keeps content here that a user wants to stay, also if others have published it.

mod ahead;
mod blocks;
mod checked;
mod claims;
mod denylist;
mod distrusted;
mod elsewhere;
mod file;
mod folder;
mod foreign;
#[cfg(test)]
mod in_memory;
mod own_places;
pub mod pins;
mod publish;
mod published;
mod reading;
mod reserve;
mod root;
mod walk;

pub use blocks::{Anywhere, Blocks};
pub use denylist::{Denied, Denylist};
pub use dfs_client::{DfsError, ErrorCode, Result};
pub use elsewhere::Elsewhere;
pub use file::PublishedFile;
pub use folder::{Resolved, entries, resolve};
pub use foreign::{Item, look, read_file};
pub use ipfs_format::{Cid, Entry, Profile};
pub use publish::{
    FolderBlocks, FolderTree, HiddenFiles, LeftOut, make_standalone, must_be_open, publish_file,
    publish_folder, publish_folder_with, send_digests, send_folder,
};
pub use published::{Found, Published, REMEMBERED_BYTES};
pub use reading::Content;
pub use reserve::Reserved;
pub use root::Root;
pub use walk::{Extent, walk};

/// A compile-time check: programs spawn these, so their futures must be able to move between threads.
#[cfg(test)]
const _: fn(dfs_client::Client, Anywhere, Cid) = |client, anywhere, cid| {
    fn moves<T: Send>(_: T) {}
    moves(publish_file(&client, "/b/k".into(), Profile::default(), |_| {}));
    moves(publish_folder(&client, "/b", Profile::default(), |_, _| {}));
    moves(anywhere.block(&cid));
    moves(look(&anywhere, &cid));
    moves(read_file(anywhere.clone(), cid, 0..1));
};
