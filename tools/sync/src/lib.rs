//! The engine of `dfsctl sync`: makes a directory in the cluster equal to a local one, or the other way round.
//!
//! - `one_way` reads both `sides`, which `pairing` joins. `plan` and `directory_plan` decide from them and the `baseline`,
//!   without I/O.
//! - `transfer`, `upload`, `directories` and `directory_tasks` do that. Every change is conditional on the state that was listed.
//! - [`watch`] keeps both sides equal, with the same transfers. `local_file` guards local edits against them.
//! - `history` and `last_copies`: a cluster that went back in time must not cost local files. `lost_files`: nor must lost chunks.
//! - `unsynced`: what a sync may do to a file that it has never seen in the source.
//! - `sources`: the stored files from which an upload derives, and whose protection it gets.
//! - `exclude`: the patterns of `--exclude`.
//! - `file_system`, `names` and `mounts`: what the local side can hold, and whether all of it is there.

mod baseline;
mod directories;
mod directory_plan;
mod directory_tasks;
mod exclude;
mod file_system;
mod history;
mod journal;
mod last_copies;
mod local_file;
mod lost_files;
mod mounts;
mod names;
mod one_way;
mod pairing;
mod plan;
mod sides;
mod sources;
mod transfer;
mod unsynced;
mod upload;
pub mod watch;

pub use exclude::{Exclude, Excludes};
pub use one_way::{SyncOptions, SyncReport, sync};
pub use plan::Direction;
pub use sides::check_local;
use sides::{is_excluded, list};
pub use transfer::{Action, SharesHandler, SyncedFile};
