//! How an engine tells its caller what happens while it runs. Its result is the value that it returns.

use dfs_client::Progress;

/// The progress is shown until this is dropped.
pub type ProgressGuard = Box<dyn Send + Sync>;

pub trait Reporter: Send + Sync {
    /// A remark for people.
    fn note(&self, text: &str);

    /// The run may not do what was meant.
    fn warning(&self, text: &str);

    /// Shows a counter. `files`: how many files there are, if that is worth showing; 0 if it is not known.
    fn follow(&self, progress: &Progress, files: Option<u64>) -> ProgressGuard;
}
