//! Holds the current objects of a second kind of listing against what has arrived. A fault in one listing, of the source or of
//! our reading, would otherwise hide objects from every pass.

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
        let mut listing = JoinedListing::new(self, operation);
        while let Some((Histories { key, source, here }, rest)) = listing.next().await? {
            listing = rest;
            let path = self.path(&key);
            let head = here.last().filter(|info| !info.deleted);
            let Some(why) = difference(source.last(), head).filter(|_| report.state_of(&path).is_none())
            else {
                continue;
            };
            // A source that lists out of order may still come to it.
            if source.is_empty() && self.source.has_key(operation, &key).await? {
                continue;
            }
            let error = CliError::failed(format!("a second listing of the source {why}"))
                .with_hint("stop all writers of the source. If they are stopped, try another --page-size");
            report.fail(path, KeyState::Disputed, error);
        }
        Ok(())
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
