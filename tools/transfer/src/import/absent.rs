//! Keys that have arrived, and that the source does not list any more. It has deleted them, or it hides them: MinIO lists nothing
//! below `a/` while it has an object `a`. Only HeadObject tells the two apart.
//!
//! A source without versioning has no delete markers to copy, so `finish` moves what it has deleted to the trash. That can be
//! undone, and it stops above half of the files, because a source that was emptied by mistake must not empty its copy.

use dfs_client::v1::{self, FileInfo, Versioning};
use http::Method;
use s3_protocol::{dates, etag};
use tool_kit::CliError;

use super::Importer;
use super::page::{NULL_ID, SourceVersion};
use super::report::{ImportReport, KeyState};
use crate::s3_remote::S3Call;

/// Why the source's listing lacks a key whose current version here is an imported one.
pub(super) enum Absence {
    Deleted,
    /// With its current version. The older ones cannot be listed.
    Hidden(SourceVersion),
    Unknown,
}

/// A file that `finish` may move to the trash.
pub(super) struct DeletedFile {
    pub path: String,
    pub version: u64,
}

impl Importer<'_> {
    pub(super) async fn absence(&self, key: &str, head: &FileInfo) -> Result<Absence, CliError> {
        let source = &self.source;
        if source.has_versions() && !source.is_minio {
            return Ok(Absence::Unknown);
        }
        let call = S3Call { method: Method::HEAD, key, ..source.call(None, &[]) };
        let response = match source.s3.stored_object(&call, head.size).await {
            Ok(response) => response,
            Err(error) if error.retryable => return Err(error.into()),
            Err(error) if error.is_not_found() && !source.has_versions() => return Ok(Absence::Deleted),
            Err(_) => return Ok(Absence::Unknown),
        };
        let current = (|| {
            Some(SourceVersion {
                key: key.to_owned(),
                id: response.header("x-amz-version-id").unwrap_or(NULL_ID).to_owned(),
                unix_ms: dates::read_http(response.header("last-modified")?)?,
                size: response.header("content-length")?.parse().ok()?,
                etag: response.header("etag").and_then(etag::read),
                latest: true,
                ..Default::default()
            })
        })();
        let Some(mut current) = current.filter(|_| source.is_minio) else { return Ok(Absence::Unknown) };
        for (slash, _) in key.match_indices('/').filter(|(slash, _)| (1..key.len() - 1).contains(slash)) {
            if source.has_key(source.main_listing(), &key[..slash]).await? {
                // The header has whole seconds, and a version cannot be older than the one that it follows.
                current.unix_ms = current.unix_ms.max(head.last_modified_ms());
                return Ok(Absence::Hidden(current));
            }
        }
        Ok(Absence::Unknown)
    }

    /// Fails the bucket, and names the files, if they must stay.
    pub(super) fn plan_deletions(&self, bucket: &v1::Bucket, force: bool, report: &mut ImportReport) {
        let (deleted, all) = (report.deletions.len() as u64, report.files_here);
        let obstacle = if bucket.keep_ms == 0 && bucket.versioning() != Versioning::On {
            Some((
                "the bucket here has no trash".to_owned(),
                "`dfsctl bucket set BUCKET --trash-retention 7d` gives it one",
            ))
        } else if deleted * 2 > all && !force {
            Some((
                format!("that is over half of {all}"),
                "if the source is right, --force moves them to the trash",
            ))
        } else {
            None
        };
        report.name_deletions(obstacle.is_none());
        if let Some((why, hint)) = obstacle.filter(|_| deleted > 0) {
            let message =
                format!("the source has deleted {deleted} of the imported files, and they stay: {why}");
            report.fail(self.path(""), KeyState::Failed, CliError::failed(message).with_hint(hint));
        }
    }

    pub(super) async fn apply_deletions(&self, report: &ImportReport) -> Result<(), CliError> {
        for DeletedFile { path, version } in &report.deletions {
            let request = v1::DeleteRequest { if_version: Some(*version), ..Default::default() };
            self.client.delete_as(path.clone(), request).await?;
        }
        Ok(())
    }
}
