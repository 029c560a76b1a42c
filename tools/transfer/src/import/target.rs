//! Lists what has arrived, key by key, and writes the map of version ids from that.

use std::collections::VecDeque;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use dfs_client::{ErrorCode, v1};
use serde_json::json;
use tempfile::NamedTempFile;
use tool_kit::{CliError, blocking};

use super::Importer;
use super::listing::{MAX_VERSIONS_OF_KEY, too_many_versions};
use super::plan::PLACEHOLDER_ID;

const MAP_BUFFER_BYTES: usize = 1 << 20;

pub(super) struct TargetListing<'i> {
    importer: &'i Importer<'i>,
    prefix: String,
    /// None: the last page was read.
    cursor: Option<String>,
    page: VecDeque<v1::FileInfo>,
}

impl<'i> TargetListing<'i> {
    pub fn new(importer: &'i Importer<'i>, prefix: &str) -> Self {
        Self { importer, prefix: prefix.to_owned(), cursor: Some(String::new()), page: VecDeque::new() }
    }

    /// The next key. None: the end.
    pub async fn peek(&mut self) -> Result<Option<String>, CliError> {
        while self.page.is_empty()
            && let Some(cursor) = self.cursor.take()
        {
            let (bucket, prefix) = (self.importer.bucket.clone(), self.prefix.clone());
            let request = v1::ListBucketVersionsRequest { bucket, prefix, cursor, ..Default::default() };
            let page = match self.importer.client.bucket_versions(request).await {
                // A dry run makes no bucket.
                Err(error) if error.code == ErrorCode::BucketNotFound => break,
                page => page?,
            };
            self.cursor = Some(page.next_cursor).filter(|cursor| !cursor.is_empty());
            self.page.extend(page.entries.into_iter().filter_map(|entry| match entry.kind? {
                v1::list_entry::Kind::File(info) => Some(info),
                v1::list_entry::Kind::CommonPrefix(_) => None,
            }));
        }
        Ok(self.page.front().and_then(|info| info.path.splitn(3, '/').nth(2)).map(str::to_owned))
    }

    /// The history of this key, oldest first. Empty unless it is the next one.
    pub async fn take(&mut self, key: &str) -> Result<Vec<v1::FileInfo>, CliError> {
        let mut history = Vec::new();
        while self.peek().await?.as_deref() == Some(key) {
            history.extend(self.page.pop_front());
            if history.len() > MAX_VERSIONS_OF_KEY {
                return Err(too_many_versions(key));
            }
        }
        history.reverse();
        Ok(history)
    }
}

impl Importer<'_> {
    /// Where the map goes. A folder that cannot be written is noticed here, before hours of copying.
    pub(super) async fn map_file(&self) -> Result<PathBuf, CliError> {
        let path =
            self.options.map.clone().unwrap_or_else(|| format!("{}.import-map.jsonl", self.bucket).into());
        temporary_beside(&path).await?;
        Ok(path)
    }

    /// Replaces the map as a whole, so it also has the versions of runs that were killed.
    pub(super) async fn write_map(&self, path: PathBuf) -> Result<PathBuf, CliError> {
        let (mut file, mut listing) = (temporary_beside(&path).await?, TargetListing::new(self, ""));
        while listing.peek().await?.is_some() {
            let mut lines = String::new();
            while lines.len() < MAP_BUFFER_BYTES
                && let Some(key) = listing.peek().await?
            {
                if let Some(v1::FileInfo { origin: Some(origin), version_id, deleted, .. }) =
                    listing.page.pop_front()
                    && origin.version_id != PLACEHOLDER_ID
                {
                    let line = json!({
                        "key": key,
                        "source_version_id": origin.version_id,
                        "version_id": version_id,
                        "delete_marker": deleted,
                    });
                    lines += &format!("{line}\n");
                }
            }
            let written = blocking(move || file.write_all(lines.as_bytes()).map(|()| file)).await?;
            file = written.map_err(|error| unwritable(&path, error))?;
        }
        blocking(move || {
            let kept = file.as_file().sync_all().and_then(|()| Ok(file.persist(&path)?));
            kept.map_err(|error| unwritable(&path, error))?;
            Ok(path)
        })
        .await?
    }
}

async fn temporary_beside(path: &Path) -> Result<NamedTempFile, CliError> {
    let map = path.to_owned();
    let made = blocking(move || match map.metadata() {
        Ok(found) if !found.is_file() => Err(std::io::Error::other("it is not a regular file")),
        _ => NamedTempFile::new_in(map.parent().unwrap_or(Path::new("."))),
    });
    made.await?.map_err(|error| unwritable(path, error))
}

fn unwritable(path: &Path, error: std::io::Error) -> CliError {
    CliError::io(format_args!("writing {}", path.display()), error).with_hint("name another file with --map")
}
