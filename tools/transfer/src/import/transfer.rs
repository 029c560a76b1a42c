//! Copies one version or delete marker. Content is committed only after it has matched its ETag, or a second read.

use bytes::{Bytes, BytesMut};
use dfs_client::{DfsError, ErrorCode, PutOptions, Tags, Writer, v1};
use dfs_types::limits::{MAX_INLINE_BYTES, chunk_bytes_at};
use s3_protocol::stored_headers::{self, MAX_PART_LIST_BYTES, PART_SIZES};
use s3_protocol::{dates, etag};
use tool_kit::{CliError, blocking};

use super::Importer;
use super::digests::ContentDigests;
use super::page::{NULL_ID, SourceVersion};
use super::source::SourceBucket;
use crate::s3_remote::S3Response;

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
        let layouts = self.source.part_layouts(version).await?;
        let download = Download::open(&self.source, version).await?;
        let (content_type, mut user_metadata) = stored_headers::of_object(&download.response.headers);
        // The survey asks for the tags of every version, so none is lost where this header is missing.
        let has_tags = download.response.header("x-amz-tagging-count").is_some_and(|count| count != "0");
        let is_opaque = !layouts.is_certain
            || self.options.opaque_etags
            || self.options.opaque_keys.contains(&version.key)
            || hides_md5(&download.response.headers);
        let mut sink = match version.size > MAX_INLINE_BYTES as u64 {
            true => ContentSink::Chunks(Box::new(self.client.write(&path, version.size, None).await?)),
            false => ContentSink::Inline(Bytes::new()),
        };
        let (etags, hash) = self.read(download, &layouts.candidates, Some(&mut sink)).await?;
        let matching = etags.iter().position(|etag| Some(etag) == version.etag.as_ref());
        let (read_twice, computed) = (matching.is_none(), etags.into_iter().next());
        if read_twice {
            if !is_opaque {
                let [computed, listed] =
                    [&computed, &version.etag].map(|tag| tag.as_ref().map(etag::quoted).unwrap_or_default());
                return Err(damaged(format!("its content has the ETag {computed}, and the source lists {listed}"))
                    .with_hint("it may be damaged at the source. If you know that its ETag is no MD5 hash, pass --opaque-key KEY"));
            }
            if self.read(Download::open(&self.source, version).await?, &[], None).await?.1 != hash {
                return Err(damaged("two reads from the source gave different content"));
            }
        }
        if let Some(index) = matching.or(layouts.is_certain.then_some(0)) {
            let sizes = stored_headers::part_sizes(&layouts.candidates[index]);
            if (1..=MAX_PART_LIST_BYTES).contains(&sizes.len()) {
                user_metadata.insert(PART_SIZES.to_owned(), sizes);
            }
        }
        // Not before the content is read: a throttled client may allow only one request at a time.
        let tags = if has_tags { self.source.tags(Some(version)).await? } else { Tags::new() };
        let etag = version.etag.clone().or(computed);
        let options =
            PutOptions { origin, if_version, etag, content_type, user_metadata, tags, ..Default::default() };
        let committed = match sink {
            ContentSink::Chunks(writer) => writer.commit_in_full(Some(hash), &options).await?,
            ContentSink::Inline(content) => self.client.put_small(&path.parse()?, content, &options).await?,
        };
        Ok(ImportedVersion { version: committed.version, read_twice })
    }

    /// Reads all content, in the chunks of any other put so that equal files share them.
    async fn read(
        &self,
        mut download: Download<'_>,
        layouts: &[Vec<u64>],
        mut sink: Option<&mut ContentSink>,
    ) -> Result<(Vec<v1::EntityTag>, [u8; 32]), CliError> {
        let mut digests = Box::new(ContentDigests::new(layouts));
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

/// Whether the object is encrypted with KMS or a customer's key. With `AES256`, the server's own key, its ETag is an MD5 hash.
fn hides_md5(headers: &http::HeaderMap) -> bool {
    headers.get("x-amz-server-side-encryption").is_some_and(|kind| kind.as_bytes().starts_with(b"aws:kms"))
        || headers.contains_key("x-amz-server-side-encryption-customer-algorithm")
}

enum ContentSink {
    Inline(Bytes),
    Chunks(Box<Writer>),
}

/// The content of a version.
struct Download<'s> {
    version: &'s SourceVersion,
    response: S3Response,
    offset: u64,
    unread: Bytes,
}

impl<'s> Download<'s> {
    async fn open(source: &SourceBucket, version: &'s SourceVersion) -> Result<Self, CliError> {
        let response =
            source.get(version).await.map_err(|error| match error.code == "InvalidObjectState" {
                true => CliError::from(error).with_hint("it is archived: restore it at the source"),
                false => CliError::from(error),
            })?;
        let length = response.header("content-length").and_then(|text| text.parse::<u64>().ok());
        let modified = response.header("last-modified").and_then(dates::read_http);
        // Ceph 16 sends the time of the last tag or ACL, also where it lists that of the write.
        let is_same = version.etag.is_some() && response.header("etag").and_then(etag::read) == version.etag;
        let is_later = modified.is_some_and(|time| time.abs_diff(version.unix_ms) > 1000);
        let is_replaced = version.id == NULL_ID && is_later && !is_same;
        if is_replaced || length.is_some_and(|length| length != version.size) {
            return Err(changed());
        }
        Ok(Self { version, response, offset: 0, unread: Bytes::new() })
    }

    async fn next_chunk(&mut self, length: u64) -> Result<BytesMut, CliError> {
        let mut chunk = Writer::buffer(length);
        while (chunk.len() as u64) < length {
            if self.unread.is_empty() {
                self.unread = self.response.next_piece().await?.ok_or_else(changed)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kms_and_customer_keys_make_an_etag_opaque() {
        for (kind, expected) in [("AES256", false), ("aws:kms", true), ("aws:kms:dsse", true)] {
            let mut headers = http::HeaderMap::new();
            headers.insert("x-amz-server-side-encryption", http::HeaderValue::from_static(kind));
            assert_eq!(hides_md5(&headers), expected, "{kind}");
        }
    }
}
