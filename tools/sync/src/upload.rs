//! Stores a local file as a new version. A local file has no tags and no headers, so those of the old version stay.

use std::io::{self, Read as _};

use dfs_client::attributes::outlives_content;
use dfs_client::{Condition, PutOptions, Source, v1};
use dfs_types::{ErrorCode, media_types};
use tool_kit::CliError;
use tool_kit::batch::{LARGE_BYTES, share_memory};
use tool_kit::resume::resume_file;
use tool_kit::safe_write::Root;

use crate::baseline::{BaselineEntry, FileStamp, short_hash};
use crate::plan::RemoteFile;
use crate::transfer::Transfers;

const CONTENT_ENCODING: &str = ":content-encoding";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

impl Transfers<'_> {
    /// `copy`: the key under which the old version is kept as a conflict copy.
    pub async fn upload(
        &self,
        key: &str,
        scanned: Option<FileStamp>,
        old: Option<RemoteFile>,
        copy: Option<&str>,
    ) -> Result<BaselineEntry, CliError> {
        // It may have changed since the scan, or be a link by now.
        let local =
            self.locally(key, |root, parts| Ok(FileStamp::of(&root.open_file(parts)?.metadata()?))).await?;
        let mut options = self.inherited(key, old.map(|old| old.version)).await?;
        if let Some(edit) = &mut options.edit {
            edit.sources = self.sources.of(key).iter().map(|source| self.remote.join(source).key).collect();
        }
        options.user_metadata.extend(local.metadata(self.file_systems.of(key).keeps_modes));
        if options.content_type.is_empty() {
            options.content_type = media_types::by_name(key).unwrap_or_default().to_owned();
        }
        // Browsers could not read plain content under this header.
        if let Some(encoding) = options.user_metadata.remove(CONTENT_ENCODING)
            && encoding == "gzip"
            && self.locally(key, is_gzip).await?
        {
            options.user_metadata.insert(CONTENT_ENCODING.to_owned(), encoding);
        }
        let (source, target) = (self.local.join(key), self.remote.join(key));
        if let (Some(copy), Some(old)) = (copy, old) {
            let free = Condition { if_to_version: Some(0), ..Condition::default() };
            self.client.copy(self.remote_file(key, old), &self.remote.join(copy).path(), free).await?;
        }
        let client = share_memory(self.client, local.size);
        let notes = self.notes.as_deref().filter(|_| local.size > LARGE_BYTES);
        let options = PutOptions {
            progress: Some(self.progress.clone()),
            cut_by_content: self.cut_by_content,
            resume_file: notes.and_then(|folder| resume_file(folder, &client, &source, &target)),
            ..options
        };
        let version = client.put(&target.path(), Source::file(source), options).await?.version;
        // Without the hash, a touched file can become a needless conflict copy. That is no reason to fail.
        let stored = if self.is_two_way { self.client.stat(target.path()).await.ok() } else { None };
        let hash =
            stored.filter(|info| info.version == version).and_then(|info| short_hash(&info.content_hash));
        // A file that is being written can change again within one tick of the file system's clock.
        let local = if scanned == Some(local) { local } else { local.unverified() };
        Ok(BaselineEntry { version, attributes_position: 0, local, hash })
    }

    /// The options of a put that replaces the version `old`, with what it keeps of that one.
    pub async fn inherited(&self, key: &str, old: Option<u64>) -> Result<PutOptions, CliError> {
        // A new file may be a conflict copy or the backup of an editor, and the old version may get a tag during the upload.
        let (if_version, edit) = (Some(old.unwrap_or(0)), Some(v1::Edit::protected()));
        let mut options = PutOptions { if_version, edit, ..PutOptions::default() };
        if old.is_none() {
            return Ok(options);
        }
        // If this is another version by now, the put fails.
        match self.client.stat(self.remote.join(key).path()).await {
            Ok(info) => {
                options.user_metadata =
                    info.user_metadata.into_iter().filter(|(name, _)| outlives_content(name)).collect();
                options.tags = info.tags.into_iter().collect();
                // Only the server can pass these on, and a policy may hide the file by them.
                options.edit = Some(v1::Edit { only_protection: !info.tags_hidden, ..Default::default() });
                // This is what S3 tools send when they know no type.
                if !info.content_type.ends_with("/octet-stream") {
                    options.content_type = info.content_type;
                }
            }
            // A user may be allowed to write and not to read.
            Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::NotFound) => {
                options.edit = Some(v1::Edit::default());
            }
            Err(error) => return Err(error.into()),
        }
        Ok(options)
    }
}

fn is_gzip(root: &Root, parts: &[&str]) -> io::Result<bool> {
    let mut start = Vec::new();
    root.open_file(parts)?.take(2).read_to_end(&mut start)?;
    Ok(start == GZIP_MAGIC)
}
