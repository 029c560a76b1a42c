//! A published file, or the part of it that is below one block.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_client::v1::FoundPublished;
use dfs_client::{Client, FileRef, ReadRange, ReadStream};
use ipfs_format::{Digest, Layout, Place, Profile};

use crate::checked::{DIGEST_BYTES, Node, other_content, sha256};
use crate::claims::Claim;
use crate::published::{Candidates, MOST_TRIES};
use crate::reading::{self, Content};
use crate::{DfsError, ErrorCode, Published, Result};

/// What a CID of a published file stands for. A clone is the same part of the same version.
#[derive(Clone)]
pub struct PublishedFile {
    published: Published,
    found: Arc<FoundPublished>,
    /// Acts for the caller who wants the file. It may read this version, and nothing else.
    client: Client,
    layout: Arc<Layout>,
    /// The block that was asked for.
    place: Place,
    digest: Digest,
    from: Bytes,
}

impl PublishedFile {
    pub(crate) fn new(
        published: Published,
        found: Arc<FoundPublished>,
        digest: Digest,
        from: Bytes,
    ) -> Result<Self> {
        let strange =
            || DfsError::new(ErrorCode::Internal, "the metadata service names a block that cannot exist");
        let profile = Profile::from_number(found.profile).ok_or_else(strange)?;
        let layout = Layout::new(profile, found.size);
        let place = layout.place(found.offset / DIGEST_BYTES).ok_or_else(strange)?;
        let client = published.client().acting_for(&found.ticket)?;
        Ok(Self { published, found, client, layout: Arc::new(layout), place, digest, from })
    }

    /// The shape of the whole file.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Where in the file the block is that was asked for.
    pub fn place(&self) -> Place {
        self.place
    }

    /// How many bytes of the file are below the block.
    pub fn size(&self) -> u64 {
        let content = self.content();
        content.end - content.start
    }

    /// The bytes of the whole file that are below the block.
    pub(crate) fn content(&self) -> Range<u64> {
        self.layout.content(self.place)
    }

    /// The content type that was given when the file was put. It can be empty.
    pub fn content_type(&self) -> &str {
        &self.found.content_type
    }

    /// The position at which the file was published.
    pub fn publication(&self) -> u64 {
        self.found.publication
    }

    /// The content below the block, from `range.start` on, counted from the first byte there. The range is cut to what is
    /// there. Each byte was checked up to the digest that was asked for. Ends with `not_found` when nobody publishes it any more.
    ///
    /// # Errors
    /// `not_found`; in the stream also `integrity` if the publisher has lied.
    pub async fn read(&self, range: Range<u64>) -> Result<Content> {
        let content = self.content();
        let at = |offset: u64| content.start.saturating_add(offset).min(content.end);
        reading::start(self.clone(), at(range.start), at(range.end)).await
    }

    /// The block itself.
    pub(crate) async fn block(&self) -> Result<Bytes> {
        let _place = self.published.places_for_blocks().acquire().await;
        let mut file = self.clone();
        for _ in 1..MOST_TRIES {
            match file.make_block().await {
                Ok(block) => return Ok(block),
                Err(error) => file = file.instead(error).await?,
            }
        }
        file.make_block().await
    }

    async fn make_block(&self) -> Result<Bytes> {
        if self.place.level > 0 {
            let node = self.node(self.place, self.digest).await?;
            return Ok(self.layout.node(self.place, node.digests()).into());
        }
        let range = self.content();
        let content = if range.is_empty() {
            Bytes::new()
        } else {
            self.client.read_range(self.version(), wanted(&range)).await.map_err(not_to_be_had)?
        };
        let (before, after) = self.layout.leaf_frame(self.place.number);
        if sha256(&[&before, &content, &after]) != self.digest {
            return Err(other_content());
        }
        if before.is_empty() && after.is_empty() {
            return Ok(content);
        }
        let mut block = BytesMut::with_capacity(before.len() + content.len() + after.len());
        for part in [&before[..], &content, &after] {
            block.extend_from_slice(part);
        }
        Ok(block.freeze())
    }

    /// The digests above a leaf that is below the block asked for. They are right.
    pub(crate) async fn above(&self, leaf: u64) -> Result<Arc<Node>> {
        let (mut place, mut digest) = (self.place, self.digest);
        loop {
            let node = self.node(place, digest).await?;
            if place.level <= 1 {
                return Ok(node);
            }
            let level = place.level - 1;
            place = Place { level, number: leaf / self.layout.profile().width().pow(level) };
            digest = *node.digest(place.number).ok_or_else(other_content)?;
        }
    }

    async fn node(&self, place: Place, digest: Digest) -> Result<Arc<Node>> {
        let publication = self.found.publication;
        let make = async {
            if place.level == 0 {
                return Ok(Node::above(place.number, digest));
            }
            let below = self.layout.children(place);
            let (offset, length) = (below.start * DIGEST_BYTES, (below.end - below.start) * DIGEST_BYTES);
            let data = self.published.client().read_published(publication, offset, length as u32).await?;
            Node::new(&self.layout, place, &digest, &data)
        };
        self.published.node((publication, place.level, place.number, digest), make).await
    }

    /// Opens a part of the file, which is not checked yet.
    pub(crate) async fn open(&self, range: &Range<u64>) -> Result<ReadStream> {
        let stream = self.client.open_read(self.version(), wanted(range)).await.map_err(not_to_be_had)?;
        if stream.length == range.end - range.start { Ok(stream) } else { Err(other_content()) }
    }

    /// Whether the block is still published as a part of this version.
    pub(crate) async fn is_published(&self) -> Result<bool> {
        let found = self.published.ask(self.digest, &self.from, None).await?;
        Ok(found.iter().any(|found| found.publication == self.found.publication))
    }

    /// What the publisher says about the block.
    pub(crate) fn claim(&self) -> Claim {
        Claim::new(&self.layout, self.place)
    }

    /// Makes the block. That shows whether the publisher has told the truth about it.
    pub(crate) async fn prove(&self) -> Result<()> {
        let _place = self.published.places_for_blocks().acquire().await;
        self.make_block().await.map(drop)
    }

    /// The same block in another publication, after this one could not be read, or at the new name of the same file.
    ///
    /// # Errors
    /// The error of this one, if there is no other, or if another one would not help.
    pub(crate) async fn instead(&self, error: DfsError) -> Result<Self> {
        let others = self.others(&error).await?;
        let is_other = |other: &&Arc<FoundPublished>| {
            other.publication != self.found.publication || other.path != self.found.path
        };
        // It takes long to find out that content is away. So nobody waits for one that has failed already.
        let is_away = error.code != ErrorCode::Integrity && !error.code.is_not_found();
        let is_worth_it =
            |other: &&Arc<FoundPublished>| !is_away || !self.published.is_distrusted(other.publication);
        // The length was sent to the caller already, so it must stay the same.
        let fits = |other: &&Arc<FoundPublished>| Claim::of(other) == Some(self.claim());
        let found = others.iter().filter(is_other).filter(is_worth_it).find(fits);
        let Some(found) = found else { return Err(error) };
        Self::new(self.published.clone(), Arc::clone(found), self.digest, self.from.clone())
    }

    /// Notes that this publication could not be read. Returns which ones with the same block can be tried now.
    ///
    /// # Errors
    /// The same error, if others would not help.
    pub(crate) async fn others(&self, error: &DfsError) -> Result<Candidates> {
        if error.code == ErrorCode::Overloaded {
            return Err(error.clone());
        }
        // What is not found was unpublished, or has another name now.
        if !error.code.is_not_found() {
            self.published.distrust(self.found.publication, error);
        }
        self.published.ask(self.digest, &self.from, Some(&self.found)).await
    }

    pub(crate) fn shape(&self) -> &Arc<Layout> {
        &self.layout
    }

    pub(crate) fn published(&self) -> &Published {
        &self.published
    }

    fn version(&self) -> FileRef {
        FileRef::from(&self.found.path).at_version(self.found.version)
    }
}

/// Makes an error of a read one that strangers may see. The file was deleted, or is not public any more, after its
/// publication was found a moment ago. The first error names the path of the file, and strangers may only know its CID.
pub(crate) fn not_to_be_had(error: DfsError) -> DfsError {
    match error.code {
        // The file is there, but a part of it is lost. It must not look like a file that was never published.
        ErrorCode::ChunkNotFound | ErrorCode::NodeNotFound => {
            return DfsError { code: ErrorCode::Unavailable, ..error };
        }
        // The ticket ends with the publication.
        ErrorCode::PermissionDenied | ErrorCode::Unauthenticated => {}
        code if code.is_not_found() => {}
        _ => return error,
    }
    DfsError::new(ErrorCode::NotFound, "the content is not published any more")
}

fn wanted(range: &Range<u64>) -> ReadRange {
    ReadRange::new(range.start, range.end - range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_chunks_are_not_taken_for_content_that_nobody_has() {
        let lost = not_to_be_had(DfsError::new(ErrorCode::ChunkNotFound, "chunk 3 of the file"));
        assert_eq!((lost.code, lost.message.as_str()), (ErrorCode::Unavailable, "chunk 3 of the file"));
    }

    #[test]
    fn strangers_do_not_learn_how_a_file_is_called() {
        for code in [ErrorCode::NotFound, ErrorCode::BucketNotFound, ErrorCode::Unauthenticated] {
            let error = not_to_be_had(DfsError::new(code, "there is no file /secret/plan"));
            assert_eq!((error.code, error.message.contains("plan")), (ErrorCode::NotFound, false), "{code}");
        }
        let busy = DfsError::new(ErrorCode::Unavailable, "no live node has the chunk");
        assert_eq!(not_to_be_had(busy.clone()), busy);
    }
}
