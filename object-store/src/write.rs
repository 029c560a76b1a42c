//! Changes that need only one call: puts of content in memory, deletes, copies and renames.

use bytes::Bytes;
use dfs_client::Condition;
use dfs_client::{FileRef, Source};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    Attributes, CopyMode, CopyOptions, Error, PutMode, PutOptions, PutPayload, PutResult, RenameOptions,
    RenameTargetMode, Result, TagSet,
};
use tokio_util::io::StreamReader;

use crate::error::{error, generic, taken};
use crate::{DfsObjectStore, attributes, meta};

/// Payloads with several pieces are joined up to this size. Longer ones are streamed.
const JOIN_BYTES: usize = 1 << 20;
/// How many deletes of one stream run at once.
const PARALLEL_DELETES: usize = 16;

impl DfsObjectStore {
    pub(crate) async fn put_whole(
        &self,
        location: &Path,
        payload: PutPayload,
        opts: PutOptions,
    ) -> Result<PutResult> {
        let mut options = put_options(&opts.attributes, &opts.tags)?;
        options.if_version = match &opts.mode {
            PutMode::Overwrite => None,
            PutMode::Create => Some(0),
            PutMode::Update(update) => Some(meta::wanted(update, location.as_ref())?),
        };
        let done = self.client.put(&self.path(location), source(payload), options).await;
        match done {
            Ok(done) => Ok(meta::put_result(done.version)),
            Err(failed) if opts.mode == PutMode::Create => Err(taken(failed, location.to_string())),
            Err(failed) => Err(error(failed, location.to_string())),
        }
    }

    pub(crate) fn delete_all(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        locations
            .map_ok(move |location| {
                let store = store.clone();
                async move {
                    let path = store.path(&location);
                    let done = store.client.delete(path, Condition::default(), false).await;
                    done.map_err(|failed| error(failed, location.to_string()))?;
                    Ok(location)
                }
            })
            .try_buffered_in_order(PARALLEL_DELETES)
    }

    pub(crate) async fn copy_by_reference(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let create = options.mode == CopyMode::Create;
        let condition = Condition { if_version: None, if_to_version: create.then_some(0) };
        let copied = self.client.copy(FileRef::from(self.path(from)), &self.path(to), condition).await;
        copied.map(drop).map_err(|failed| changed(failed, create, from, to))
    }

    pub(crate) async fn rename_with_history(
        &self,
        from: &Path,
        to: &Path,
        options: RenameOptions,
    ) -> Result<()> {
        let create = options.target_mode == RenameTargetMode::Create;
        let condition = Condition { if_version: None, if_to_version: create.then_some(0) };
        let renamed = self.client.rename(&self.path(from), &self.path(to), condition).await;
        renamed.map(drop).map_err(|failed| changed(failed, create, from, to))
    }
}

/// The one of the two locations that an error is about.
fn changed(failed: dfs_client::DfsError, create: bool, from: &Path, to: &Path) -> Error {
    if create && failed.code == dfs_client::ErrorCode::VersionMismatch {
        return taken(failed, to.to_string());
    }
    error(failed, from.to_string())
}

/// The options of the SDK for these attributes and tags.
pub(crate) fn put_options(attributes: &Attributes, tags: &TagSet) -> Result<dfs_client::PutOptions> {
    let tags =
        dfs_types::percent::query(tags.encoded()).ok_or_else(|| generic("the tags cannot be decoded"))?;
    let tags = tags.into_iter().collect();
    let (content_type, user_metadata) = attributes::stored(attributes)?;
    Ok(dfs_client::PutOptions { content_type, user_metadata, tags, ..Default::default() })
}

/// A single piece is used as it is. Several are joined if they are small, and read one by one otherwise.
pub(crate) fn source(payload: PutPayload) -> Source {
    if payload.as_ref().len() <= 1 || payload.content_length() <= JOIN_BYTES {
        return Source::from(Bytes::from(payload));
    }
    let pieces = payload.into_iter().filter(|piece| !piece.is_empty()).map(Ok::<_, std::io::Error>);
    Source::reader(StreamReader::new(futures::stream::iter(pieces)))
}

/// Runs several futures of a stream at once. Returns all results in order. An error does not end the others.
trait BufferedInOrder<T> {
    fn try_buffered_in_order(self, count: usize) -> BoxStream<'static, Result<T>>;
}

impl<S, F, T> BufferedInOrder<T> for S
where
    S: futures::Stream<Item = Result<F>> + Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
    T: Send + 'static,
{
    fn try_buffered_in_order(self, count: usize) -> BoxStream<'static, Result<T>> {
        self.map(|next| async move {
            match next {
                Ok(work) => work.await,
                Err(failed) => Err(failed),
            }
        })
        .buffered(count)
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_passed_on_as_they_were_given() {
        let mut tags = TagSet::default();
        tags.push("a b", "c+d=é");
        let passed = put_options(&Attributes::new(), &tags).unwrap().tags;
        assert_eq!(passed.into_iter().collect::<Vec<_>>(), [("a b".to_owned(), "c+d=é".to_owned())]);
        assert!(put_options(&Attributes::new(), &TagSet::default()).unwrap().tags.is_empty());
    }

    #[test]
    fn long_payloads_of_many_pieces_are_not_joined() {
        let many: PutPayload = (0..3).map(|n| Bytes::from(vec![n; JOIN_BYTES / 2])).collect();
        assert!(matches!(source(many), Source::Reader(_)));
        let few: PutPayload = (0..3).map(|n| Bytes::from(vec![n; 10])).collect();
        assert!(matches!(source(few), Source::Bytes(bytes) if bytes.len() == 30));
        let one = PutPayload::from(vec![0; 2 * JOIN_BYTES]);
        assert!(matches!(source(one), Source::Bytes(_)));
    }
}
