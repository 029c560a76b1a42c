//! The steps of a restore that `dfsctl restore` and the web console share. They are no stable part of the SDK.

mod copies;
mod feed;
mod history;

pub use copies::copy_all;
pub use feed::{FeedScope, NextChanges};
pub use history::{Action, Candidate, Gap, shows_a_file_at};
