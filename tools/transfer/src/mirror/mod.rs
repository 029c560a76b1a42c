//! Makes buckets of a second cluster follow those of the first.

mod pass;
mod plan;
mod report;

pub use pass::Pass;
pub use report::PassReport;

#[derive(Clone, Copy, Debug, Default)]
pub struct MirrorOptions {
    pub delete: bool,
    pub overwrite: bool,
    pub dry_run: bool,
}
