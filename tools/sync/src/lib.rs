//! The engine of `dfsctl sync`: makes a directory in the cluster equal to a local one, or the other way round.
//!
//! - `plan` decides from both listings and the `baseline` what each file needs. It does no I/O.
//! - `transfer` does that. Every change is conditional on the state that was listed.
//! - `watch` keeps both sides equal, with the same transfers. `local_file` guards local edits against them.
//! - `attributes`: times and modes as user metadata. `exclude`: the patterns of `--exclude`.

mod attributes;
mod baseline;
mod exclude;
mod journal;
mod local_file;
mod one_way;
mod plan;
mod sides;
mod transfer;
pub mod watch;

pub use exclude::Exclude;
pub use one_way::{SyncOptions, SyncReport, sync};
pub use plan::Direction;
pub use sides::check_local;
use sides::{is_excluded, list};
pub use transfer::{Action, SyncedFile};
