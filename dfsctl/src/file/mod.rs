//! Commands on files, one file of code for each, and what they share: addresses, many files at once, and what is said
//! about a file that is not found or a command that was interrupted.

pub(crate) mod as_of;
pub(crate) mod batch;
pub(crate) mod cat;
pub(crate) mod cp;
pub(crate) mod du;
mod file_links;
pub(crate) mod find;
pub(crate) mod folder_links;
pub(crate) mod get;
pub(crate) mod lock;
pub(crate) mod ls;
pub(crate) mod mv;
mod new_readers;
pub(crate) mod prove;
pub(crate) mod put;
mod refusal;
mod renames_since;
pub(crate) mod restore;
pub(crate) mod rm;
mod shared_subfolders;
pub(crate) mod stat;
pub(crate) mod sync;
pub(crate) mod tag;
pub(crate) mod transfer_flags;
mod vacant_shares;
pub(crate) mod watch;

pub(crate) use dfsctl_kit::interrupted;
pub(crate) use tool_kit::{address, listing, local_tree, not_found};
