//! Puts a part of a multipart upload. The list of parts is in the metadata service (`calls/parts.rs`). So any program can put
//! any part, also after the one that began the upload has ended.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{DfsPath, UploadId};

use super::Memory;
use super::calls::{self, BeginOptions};
use super::chunk::Upload;
use super::source::{Again, Chunks};
use super::writer::{StoredChunk, Writer};
use crate::{Client, Progress, Result, Source};

/// The multipart upload that a part belongs to, and the budget and counters that the part uses.
pub(super) struct PartTarget {
    pub path: DfsPath,
    pub upload: UploadId,
    pub memory: Memory,
    pub progress: Progress,
}

impl Client {
    /// Puts a part of a multipart upload, whose path this is. Parts have numbers from 1 to 10,000, and become the file in this
    /// order. They may have any length, and several can be put at once. When this returns, the part is durable. The part that
    /// had the number before goes. The result names the part for [`Client::complete_multipart`].
    ///
    /// ```no_run
    /// use dfs_client::{Client, PutOptions};
    ///
    /// # async fn example(client: Client) -> dfs_client::Result<()> {
    /// let upload = client.begin_multipart("/logs/day", &PutOptions::default()).await?;
    /// let night = client.put_part("/logs/day", upload, 1, "night");
    /// let morning = client.put_part("/logs/day", upload, 2, "morning");
    /// let (night, morning) = tokio::try_join!(night, morning)?;
    /// client.complete_multipart(upload, &[night, morning], &PutOptions::default()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `upload_not_found` if the upload was completed or aborted; else as [`Client::put`].
    pub async fn put_part(
        &self,
        path: &str,
        of: UploadId,
        number: u32,
        source: impl Into<Source>,
    ) -> Result<v1::ChosenPart> {
        let target = PartTarget {
            path: path.parse()?,
            upload: of,
            memory: Memory::new(self.memory_bytes),
            progress: Progress::default(),
        };
        Ok(self.send_part(&target, number, source.into()).await?.0)
    }

    /// The same, and it also returns the chunks of the part.
    pub(super) async fn send_part(
        &self,
        target: &PartTarget,
        number: u32,
        source: Source,
    ) -> Result<(v1::ChosenPart, Vec<StoredChunk>)> {
        let bytes = match &source {
            Source::Bytes(bytes) => Some(bytes.clone()),
            Source::File(_) | Source::Reader(_) => None,
        };
        let mut chunks = Chunks::open(source).await?;
        let again = match (chunks.stamp.clone(), bytes) {
            (Some(stamp), _) => Again::File(stamp),
            (None, Some(bytes)) => Again::Bytes(bytes),
            (None, None) => Again::Never,
        };
        let options = BeginOptions::expecting(chunks.expected.unwrap_or(0));
        let begun =
            calls::begin(self, &target.path, BeginOptions { part_of: Some(target.upload), ..options })
                .await?;
        let mut writer = Writer::new(Upload::new(self, begun, target.progress.clone()), again);
        let stored = writer.send_all(&mut chunks, &target.memory).await?;
        Ok((keep(writer, number, &chunks.content_hash()).await?, stored))
    }
}

/// Makes what was written the part with this number, named after `hash`.
pub(super) async fn keep(writer: Writer, number: u32, hash: &[u8; 32]) -> Result<v1::ChosenPart> {
    // Half of the hash has the form of an ETag of S3, so S3 tools can list and choose the part too.
    let digest = Bytes::copy_from_slice(&hash[..16]);
    writer.keep_as_part(number, v1::EntityTag { digest: digest.clone(), parts: 1 }, None).await?;
    Ok(v1::ChosenPart { number, digest })
}
