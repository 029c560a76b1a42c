//! Copies one version or delete marker. Content is committed only after it has matched its ETag, or a second read.

use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode, PutOptions, Tags, Writer, v1};
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_PARTS, chunk_bytes_at};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use s3_protocol::stored_headers::{self, MAX_PART_LIST_BYTES, PART_SIZES};
use s3_protocol::{dates, etag};

use super::Importer;
use super::digests::ContentDigests;
use super::listing::{NULL_ID, SourceVersion};
use super::source::SourceBucket;
use crate::s3_remote::S3Response;
use tool_kit::{CliError, blocking};

/// How often a response may break off within one chunk.
const RECONNECTS: u32 = 5;
const PART_REQUESTS_TOGETHER: usize = 4;

pub(super) struct ImportedVersion {
    pub version: u64,
    /// Its ETag proves nothing, so two reads were compared.
    pub read_twice: bool,
}

impl Importer<'_> {
    /// `after`: the newest version of the key here, or 0.
    pub(super) async fn transfer(
        &self,
        version: &SourceVersion,
        after: u64,
    ) -> Result<ImportedVersion, CliError> {
        let path = self.path(&version.key);
        let origin = Some(v1::Origin { version_id: version.id.clone(), unix_ms: version.unix_ms });
        let if_version = Some(after);
        if version.marker {
            let request = v1::DeleteRequest { origin, if_version, mark_missing: true, ..Default::default() };
            let version = self.client.delete_as(path, request).await?.version;
            return Ok(ImportedVersion { version, read_twice: false });
        }
        let part_sizes = self.part_sizes(version).await?;
        let download = Download::open(&self.source, version).await?;
        let options = self.attributes(version, &download.response, &part_sizes).await?;
        let is_opaque =
            self.options.opaque_etags || download.response.header("x-amz-server-side-encryption").is_some();
        let mut sink = match version.size > MAX_INLINE_BYTES as u64 {
            true => ContentSink::Chunks(Box::new(self.client.write(&path, version.size, None).await?)),
            false => ContentSink::Inline(Bytes::new()),
        };
        let (computed, hash) = self.read(download, part_sizes, Some(&mut sink)).await?;
        let read_twice = version.etag.as_ref() != Some(&computed);
        if read_twice {
            if !is_opaque {
                let listed = version.etag.as_ref().map_or_else(|| "no MD5 hash".to_owned(), etag::quoted);
                return Err(damaged(format!("its content has the ETag {}, and the source lists {listed}", etag::quoted(&computed)))
                    .with_hint("it may be damaged at the source. If that server's ETags are not MD5 hashes, pass --opaque-etags"));
            }
            if self.read(Download::open(&self.source, version).await?, Vec::new(), None).await?.1 != hash {
                return Err(damaged("two reads from the source gave different content"));
            }
        }
        let options =
            PutOptions { origin, if_version, etag: version.etag.clone().or(Some(computed)), ..options };
        let committed = match sink {
            ContentSink::Chunks(writer) => writer.commit_in_full(Some(hash), &options).await?,
            ContentSink::Inline(content) => self.client.put_small(&path.parse()?, content, &options).await?,
        };
        Ok(ImportedVersion { version: committed.version, read_twice })
    }

    /// Empty if the object has no parts, or the source does not tell them.
    async fn part_sizes(&self, version: &SourceVersion) -> Result<Vec<u64>, CliError> {
        let count = match version.etag.as_ref().map(|etag| etag.parts) {
            Some(1) => return Ok(vec![version.size]),
            Some(count @ 2..=MAX_PARTS) => count,
            _ => return Ok(Vec::new()),
        };
        // The last part is the rest. It may be empty, and then a server has no range to describe.
        let requests = stream::iter(1..count).map(|number| self.source.part_size(version, number));
        let sizes: Vec<Option<u64>> = requests.buffered(PART_REQUESTS_TOGETHER).try_collect().await?;
        let rest = sizes.iter().try_fold(version.size, |rest, size| rest.checked_sub((*size)?));
        Ok(sizes.into_iter().chain([rest]).collect::<Option<_>>().unwrap_or_default())
    }

    /// Headers, metadata and tags, as a gateway would keep them.
    async fn attributes(
        &self,
        version: &SourceVersion,
        response: &S3Response,
        part_sizes: &[u64],
    ) -> Result<PutOptions, CliError> {
        let (content_type, mut user_metadata) = stored_headers::of_object(&response.headers);
        let sizes = stored_headers::part_sizes(part_sizes);
        if (1..=MAX_PART_LIST_BYTES).contains(&sizes.len()) {
            user_metadata.insert(PART_SIZES.to_owned(), sizes);
        }
        // `finish` asks for the tags of every version, so none is lost where this header is missing.
        let tags = match response.header("x-amz-tagging-count") {
            None | Some("0") => Tags::new(),
            Some(_) => self.source.tags(Some(version)).await?,
        };
        Ok(PutOptions { content_type, user_metadata, tags, ..Default::default() })
    }

    /// Reads all content, in the chunks of any other put so that equal files share them.
    async fn read(
        &self,
        mut download: Download<'_>,
        part_sizes: Vec<u64>,
        mut sink: Option<&mut ContentSink>,
    ) -> Result<(v1::EntityTag, [u8; 32]), CliError> {
        let mut digests = Box::new(ContentDigests::new(part_sizes));
        while download.offset < download.version.size {
            let length = chunk_bytes_at(download.offset).min(download.version.size - download.offset);
            let permit = self.memory.take(length).await;
            let mut chunk = download.next_chunk(length).await?;
            (digests, chunk) = blocking(move || {
                digests.update(&chunk);
                (digests, chunk)
            })
            .await?;
            match &mut sink {
                Some(ContentSink::Chunks(writer)) => writer.push(chunk, permit).await?,
                Some(ContentSink::Inline(content)) => *content = chunk.freeze(),
                None => continue,
            }
            self.progress.add_done(length);
        }
        if !download.unread.is_empty() || download.response.next_piece().await?.is_some() {
            return Err(changed());
        }
        Ok(digests.finish())
    }
}

enum ContentSink {
    Inline(Bytes),
    Chunks(Box<Writer>),
}

/// The content of a version. A response that breaks off is continued with a range request.
struct Download<'s> {
    source: &'s SourceBucket,
    version: &'s SourceVersion,
    response: S3Response,
    offset: u64,
    unread: Bytes,
}

impl<'s> Download<'s> {
    async fn open(source: &'s SourceBucket, version: &'s SourceVersion) -> Result<Self, CliError> {
        Self::open_at(source, version, 0).await
    }

    async fn open_at(
        source: &'s SourceBucket,
        version: &'s SourceVersion,
        offset: u64,
    ) -> Result<Self, CliError> {
        let response = source.get(version, offset).await?;
        let length = response.header("content-length").and_then(|text| text.parse::<u64>().ok());
        let modified = response.header("last-modified").and_then(dates::read_http);
        let is_replaced =
            version.id == NULL_ID && modified.is_some_and(|time| time.abs_diff(version.unix_ms) > 1000);
        if is_replaced || length.is_some_and(|length| length != version.size - offset) {
            return Err(changed());
        }
        Ok(Self { source, version, response, offset, unread: Bytes::new() })
    }

    async fn next_chunk(&mut self, length: u64) -> Result<BytesMut, CliError> {
        let (mut chunk, mut reconnects) = (Writer::buffer(length), 0);
        while (chunk.len() as u64) < length {
            if self.unread.is_empty() {
                match self.response.next_piece().await {
                    Ok(piece) => self.unread = piece.ok_or_else(changed)?,
                    Err(error) if error.retryable && reconnects < RECONNECTS => {
                        reconnects += 1;
                        *self = Self::open_at(self.source, self.version, self.offset).await?;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            let piece = self.unread.split_to(self.unread.len().min(length as usize - chunk.len()));
            chunk.extend_from_slice(&piece);
            self.offset += piece.len() as u64;
        }
        Ok(chunk)
    }
}

fn damaged(message: impl Into<String>) -> CliError {
    DfsError::new(ErrorCode::Integrity, message).into()
}

fn changed() -> CliError {
    CliError::failed("its size or time is not the one that the source has listed")
        .with_hint("if it was overwritten meanwhile, run the command again")
}
