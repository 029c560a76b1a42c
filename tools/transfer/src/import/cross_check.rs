//! Holds the current objects of a second kind of listing against what has arrived. A fault in one listing, of the source or of
//! our reading, would otherwise hide objects from every pass.

use dfs_client::Progress;
use dfs_client::v1::FileInfo;
use tool_kit::CliError;

use super::Importer;
use super::page::SourceVersion;
use super::pass::{Histories, JoinedListing};
use super::report::{ImportReport, KeyState};

impl Importer<'_> {
    /// Adds each key that differs to the failures, unless the report has explained it.
    pub(super) async fn cross_check(&self, report: &mut ImportReport) -> Result<(), CliError> {
        let operation = self.source.second_listing();
        let progress = Progress::new();
        let _bar = self.reporter.follow(&progress, Some(0));
        let mut listing = JoinedListing::new(self, operation);
        while let Some((Histories { key, source, here }, rest)) = listing.next().await? {
            listing = rest;
            progress.add_file();
            let head = here.last().filter(|info| !info.deleted);
            let Some(why) = difference(source.last(), head) else { continue };
            let path = self.path(&key);
            let state = report.state_of(&path);
            // A source that lists out of order may still come to it.
            if is_explained(state, source.last(), here.last())
                || (source.is_empty() && self.source.has_key(operation, &key).await?)
            {
                continue;
            }
            // The second listing can be the faulty one, and a disputed key may be hidden or deleted.
            if let Some(head) = head
                && self.source.serves(&key, head).await?
            {
                continue;
            }
            let error = match here.last().filter(|_| state == Some(KeyState::Kept)) {
                Some(kept) => CliError::failed(format!(
                    "the source's current object is not the current one here: it lacks version {}",
                    kept.version
                ))
                .with_hint(
                    "if that was deleted there on purpose, `dfsctl rm --version N` deletes it here too",
                ),
                None => CliError::failed(format!("a second listing of the source {why}")).with_hint(
                    "stop all writers of the source. If they are stopped, try another --page-size",
                ),
            };
            report.fail(path, KeyState::Disputed, error);
        }
        Ok(())
    }
}

/// Whether the report says already why the key differs. A key that the source has deleted is kept, and so is what users wrote
/// here. But a version that the source has withdrawn must not stand in for its current object.
fn is_explained(state: Option<KeyState>, there: Option<&SourceVersion>, newest: Option<&FileInfo>) -> bool {
    match state {
        None => false,
        Some(KeyState::Kept) => there.is_none() || newest.is_some_and(|info| info.origin.is_none()),
        Some(KeyState::Skipped) => newest.is_none_or(|info| info.deleted),
        Some(KeyState::Failed | KeyState::Disputed) => true,
    }
}

fn difference(there: Option<&SourceVersion>, here: Option<&FileInfo>) -> Option<&'static str> {
    match (there, here) {
        (None, None) => None,
        (Some(_), None) => Some("has this object, which is missing here"),
        (None, Some(_)) => Some("lacks this object"),
        (Some(there), Some(here)) => (there.size != here.size
            || (there.etag.is_some() && there.etag != here.etag))
            .then_some("has other content as the current version"),
    }
}
