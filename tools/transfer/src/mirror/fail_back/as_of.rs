//! A fail-back to a time: the site gets the content that the standby had then. Nothing is deleted, and the standby is only read.

use dfs_client::FileRef;
use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, stream};
use tool_kit::address::Address;
use tool_kit::{CliError, Exit};

use super::merge::Step;
use super::steps::Steps;
use super::{FailBack, FailBackReport};
use crate::mirror::files::{CONCURRENT_FILES, Transfers, is_unedited_copy};
use crate::mirror::marker::Markers;

/// A version that the standby had at that time.
pub struct PastFile {
    pub path_then: String,
    /// Where its history is now.
    pub path: String,
    pub version: u64,
}

impl FailBack<'_> {
    pub async fn fetch_past(
        &self,
        folder: &Address,
        files: Vec<PastFile>,
        report: &mut FailBackReport,
    ) -> Result<(), CliError> {
        let (site, standby) = self.sides();
        let (site_bucket, _) = self.buckets(folder).await?;
        let (transfers, markers) =
            (Transfers::new(), site_bucket.as_ref().map(Markers::of).unwrap_or_default());
        let _shown = self.reporter.follow(&transfers.progress, Some(files.len() as u64));
        let has_site = site_bucket.is_some();
        let (dry_run, site_has_losses) = (self.options.dry_run, has_site && site.has_losses(folder).await?);
        let steps =
            &Steps { site, standby, markers: &markers, transfers: &transfers, dry_run, site_has_losses };
        let outcomes =
            stream::iter(&files).map(|past| async move { (past, steps.fetch(past, has_site).await) });
        let mut outcomes = std::pin::pin!(outcomes.buffer_unordered(CONCURRENT_FILES));
        while let Some((past, outcome)) = outcomes.next().await {
            transfers.progress.add_file();
            match outcome {
                Ok((step, file, old)) => report.count(step, file.as_ref(), &old),
                Err(error) if error.exit == Exit::Unavailable => return Err(error),
                Err(error) => report.fail(&past.path_then, error),
            }
        }
        report.sent_bytes += transfers.sent_bytes();
        Ok(())
    }
}

impl Steps<'_> {
    /// Returns what was done, the site's file before that, and the standby's old version.
    async fn fetch(
        &self,
        past: &PastFile,
        has_site: bool,
    ) -> Result<(Step, Option<FileInfo>, FileInfo), CliError> {
        let (site, standby, path) = (self.site, self.standby, &past.path_then);
        let named = FileInfo { path: past.path.clone(), version: past.version, ..FileInfo::default() };
        let old = standby.stat(&named).await?;
        let file = if has_site { site.find(path).await? } else { None };
        let step = match &file {
            Some(file) if is_unedited_copy((site, file), (standby, &old)).await? => Step::Unchanged,
            Some(file) if !self.standby_has(file).await? => Step::KeepBoth,
            _ => Step::Send,
        };
        let step = self.unless_lost(step, file.as_ref()).await?;
        if step != Step::Unchanged && !self.dry_run {
            let _permit = self.transfers.permit(old.size).await;
            let content = standby.open(FileRef::from(&past.path).at_version(past.version), old.size).await?;
            let content = content
                .ok_or_else(|| CliError::failed("the standby no longer keeps its version of that time"))?;
            if let Some(file) = file.as_ref().filter(|_| step == Step::KeepBoth) {
                self.keep(file).await?;
            }
            self.transfers
                .send(content, site, path, file.as_ref().map_or(0, |file| file.version), None)
                .await?;
        }
        Ok((step, file, FileInfo { path: path.clone(), ..old }))
    }

    /// Otherwise the site has the only copy.
    async fn standby_has(&self, file: &FileInfo) -> Result<bool, CliError> {
        match self.standby.find(&file.path).await? {
            Some(copy) => is_unedited_copy((self.site, file), (self.standby, &copy)).await,
            None => Ok(false),
        }
    }
}
