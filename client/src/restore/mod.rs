//! The steps of a restore, and of emptying the trash, that `dfsctl` and the web console share. They are no stable part of the SDK.

mod copies;
mod feed;
mod history;
mod outcome;
mod page;
mod trash;

pub use copies::copy_all;
pub use feed::{FeedScope, NextChanges};
pub use history::{Action, Candidate, Gap, shows_a_file_at};
pub use outcome::RestorePage;
pub use page::{DeletedBy, Depth, PageRequest, read_page};
pub use trash::{PurgeScope, trash_page};
