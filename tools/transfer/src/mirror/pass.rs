//! One pass over one bucket: compares the listings of both clusters, and makes each change on the condition that the
//! destination still has what was listed.

use std::future::ready;

use dfs_client::v1::{self, FileInfo};
use dfs_client::{
    BucketOptions, Client, Condition, ErrorCode, FileRef, Listing, Progress, PutOptions, ReadRange, Source,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::Semaphore;
use tokio_util::io::StreamReader;

use super::MirrorOptions;
use super::plan::{Action, MARKER, MirrorRules};
use super::report::PassReport;
use tool_kit::address::Address;
use tool_kit::batch::{LARGE_BYTES, share_memory};
use tool_kit::merge_join::{SortedStream, merge_join};
use tool_kit::{CliError, Exit};

const CONCURRENT_FILES: usize = 16;
/// Each of these moves several chunks at once.
const CONCURRENT_LARGE_FILES: usize = 2;

pub struct Pass<'a> {
    args: &'a MirrorOptions,
    source: &'a Client,
    destination: &'a Client,
    large_files: Semaphore,
    pub progress: Progress,
}

impl<'a> Pass<'a> {
    pub fn new(args: &'a MirrorOptions, source: &'a Client, destination: &'a Client) -> Self {
        Self {
            args,
            source,
            destination,
            large_files: Semaphore::new(CONCURRENT_LARGE_FILES),
            progress: Progress::new(),
        }
    }

    pub async fn mirror(&self, folder: &Address, report: &mut PassReport) -> Result<(), CliError> {
        let bucket = self.source.bucket(&folder.bucket).await.map_err(|error| error.context("source"))?;
        let copies = match self.prepare_bucket(&bucket).await.map_err(|error| error.context("destination"))? {
            true => listing(self.destination, folder, "destination"),
            false => stream::empty().boxed_local(),
        };
        let rules = &MirrorRules {
            source_bucket_id: bucket.bucket_id,
            delete: self.args.delete,
            overwrite: self.args.overwrite,
        };
        let changes = merge_join(listing(self.source, folder, "source"), copies).map_ok(
            |(path, (file, copy))| async move {
                let outcome = match rules.action(file.as_ref(), copy.as_ref()) {
                    Some(action) if !self.args.dry_run || action == Action::Conflict => {
                        self.apply(rules, action, &path, file.as_ref(), copy.map_or(0, |copy| copy.version))
                            .await
                    }
                    action => Ok(action),
                };
                Ok((path, file, outcome))
            },
        );
        let mut changes = std::pin::pin!(changes.try_buffer_unordered(CONCURRENT_FILES));
        while let Some((path, file, outcome)) = changes.try_next().await? {
            let is_outage = outcome.as_ref().is_err_and(|error| error.exit == Exit::Unavailable);
            report.count(&path, file.as_ref(), outcome);
            self.progress.add_file();
            if is_outage {
                // Without the destination, every further file would wait for its own time-out.
                self.destination
                    .bucket(&folder.bucket)
                    .await
                    .map_err(|error| error.context("destination"))?;
            }
        }
        Ok(())
    }

    /// Creates the destination's bucket if it is missing. False if it stays missing, in a dry run.
    async fn prepare_bucket(&self, source: &v1::Bucket) -> dfs_client::Result<bool> {
        match self.destination.bucket(&source.name).await {
            Err(error) if error.code == ErrorCode::BucketNotFound => {}
            found => return found.map(|_| true),
        }
        if self.args.dry_run {
            return Ok(false);
        }
        let versioning =
            Some(source.versioning()).filter(|state| *state == v1::Versioning::On).unwrap_or_default();
        let options = BucketOptions { keep_ms: Some(source.keep_ms), versioning, ..BucketOptions::default() };
        self.destination.create_bucket(&source.name, options).await.map(|_| true)
    }

    /// `listed`: the destination's version, or 0. Returns None if the source has changed so that nothing is left to do.
    async fn apply(
        &self,
        rules: &MirrorRules,
        action: Action,
        path: &str,
        file: Option<&FileInfo>,
        listed: u64,
    ) -> Result<Option<Action>, CliError> {
        match action {
            Action::Copy => return self.copy(rules, path, file.map_or(0, |file| file.size), listed).await,
            Action::SetTags => {
                // A listing shows no tags to a caller who may not read them, while this call fails.
                let tags = self.source.tags(path).await?;
                self.destination.set_tags(FileRef::from(path).at_version(listed), &tags).await?;
            }
            Action::Delete => {
                match self.source.stat(path).await {
                    Ok(now) if !now.deleted => return self.copy(rules, path, now.size, listed).await,
                    Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
                    _ => {}
                }
                self.destination
                    .delete(path, Condition { if_version: Some(listed), ..Condition::default() }, false)
                    .await?;
            }
            Action::Conflict => {
                let message = "the destination has a file that was not mirrored from this bucket; --overwrite replaces it";
                return Err(CliError { exit: Exit::Conflict, code: "conflict", ..CliError::failed(message) });
            }
        }
        Ok(Some(action))
    }

    async fn copy(
        &self,
        rules: &MirrorRules,
        path: &str,
        size: u64,
        listed: u64,
    ) -> Result<Option<Action>, CliError> {
        let _permit = if size > LARGE_BYTES { self.large_files.acquire().await.ok() } else { None };
        let content = match share_memory(self.source, size).open_read(path, ReadRange::default()).await {
            Err(error) if error.code == ErrorCode::NotFound => return Ok(None),
            content => content.map_err(|error| error.context("source"))?,
        };
        let info = content.info.clone();
        let marker = rules.marker(&info);
        let mut options = PutOptions {
            if_version: Some(listed),
            content_type: info.content_type,
            user_metadata: info.user_metadata.into_iter().collect(),
            etag: info.etag,
            tags: info.tags.into_iter().collect(),
            progress: Some(self.progress.clone()),
            ..PutOptions::default()
        };
        options.user_metadata.insert(MARKER.to_owned(), marker);
        let content = Source::reader(StreamReader::new(content.map_err(std::io::Error::other)));
        share_memory(self.destination, size).put(path, content, options).await?;
        Ok(Some(Action::Copy))
    }
}

/// By path. `side` names the cluster in errors.
fn listing(client: &Client, folder: &Address, side: &'static str) -> SortedStream<'static, String, FileInfo> {
    let entries =
        client.list_all(Listing { with_metadata: true, ..Listing::under(&folder.bucket, folder.prefix()) });
    let files = entries.try_filter_map(|entry| {
        ready(Ok(match entry.kind {
            Some(v1::list_entry::Kind::File(file)) => Some((file.path.clone(), file)),
            _ => None,
        }))
    });
    files.map_err(move |error| error.context(side).into()).boxed_local()
}
