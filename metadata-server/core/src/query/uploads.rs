//! Uploads, and the parts of multipart uploads.

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, RealmId, UploadId};

use super::chunks::{ChunkView, view_chunk};
use super::files::head;
use super::read::page_entries;
use crate::authz::Authorized;
use crate::authz::lookup::UploadView;
use crate::kv::KvRead;
use crate::rows::pages::{Entry, Pages};
use crate::rows::parts::{Multiparts, Parts, listed, listed_as};
use crate::rows::uploads::Uploads;
use crate::rows::{self, ChunkKey, Tail};
use crate::rules::roster::Roster;

/// None: it was never begun, or it is forgotten. The row of an upload that has ended is kept for a while, so
/// look at its state.
pub fn upload(kv: &dyn KvRead, id: UploadId) -> Result<Option<v1::UploadRow>, DfsError> {
    Ok(rows::get::<Uploads>(kv, &id)?)
}

/// The row of an upload in a later state than that in which it was found.
pub fn upload_now(
    kv: &dyn KvRead,
    found: &Authorized<UploadView>,
) -> Result<Option<v1::UploadRow>, DfsError> {
    upload(kv, found.id)
}

/// The head of the name to which an upload writes.
pub fn upload_head(
    kv: &dyn KvRead,
    upload: &Authorized<UploadView>,
) -> Result<Option<v1::HeadRow>, DfsError> {
    head(kv, BucketId::from_slice(&upload.bucket_id)?, &upload.key)
}

/// The page of an open upload that holds chunk `index`: the index of its first chunk, and its entries. None: no
/// page holds it yet. It goes through the pages from the start, and there are at most 4,096.
pub fn upload_entries(
    kv: &dyn KvRead,
    upload: &Authorized<UploadView>,
    index: u32,
) -> Result<Option<(u32, Vec<Entry>)>, DfsError> {
    let mut first = 0;
    while let Some(page) = rows::get::<Pages>(kv, &(upload.id, first))? {
        let entries = page_entries(&page)?;
        let next = first + entries.len() as u32;
        if index < next || entries.is_empty() {
            return Ok(Some((first, entries)));
        }
        first = next;
    }
    Ok(None)
}

/// Up to `limit` multipart uploads that are open in a bucket, with their keys: those whose key begins with `prefix`, and
/// only those behind `after`. They are ordered by key, and those of one key by their ids.
pub fn multiparts_page(
    kv: &dyn KvRead,
    bucket: BucketId,
    prefix: &str,
    after: Option<(&str, UploadId)>,
    limit: usize,
) -> Result<Vec<(String, UploadId)>, DfsError> {
    let prefix = (bucket, Tail(prefix.to_owned()));
    let after = after.map(|(key, id)| (bucket, listed_as(key, id)));
    // A place before the first key of the prefix would list other keys.
    let after = after.filter(|(_, tail)| tail.0.as_bytes() >= prefix.1.0.as_bytes());
    let page = rows::scan::<Multiparts>(kv, &prefix, after.as_ref(), limit)?;
    Ok(page.iter().filter_map(|((_, tail), ())| listed(tail)).map(|(key, id)| (key.to_owned(), id)).collect())
}

/// Up to `limit` parts of a multipart upload with a higher number than `after`.
pub fn parts_page(
    kv: &dyn KvRead,
    whole: &Authorized<UploadView>,
    after: u32,
    limit: usize,
) -> Result<Vec<(u32, v1::PartRow)>, DfsError> {
    let page = rows::scan::<Parts>(kv, &whole.id, Some(&(whole.id, after)), limit)?;
    Ok(page.into_iter().map(|((_, number), row)| (number, row)).collect())
}

/// The part with this number.
pub fn part(kv: &dyn KvRead, whole: UploadId, number: u32) -> Result<Option<v1::PartRow>, DfsError> {
    Ok(rows::get::<Parts>(kv, &(whole, number))?)
}

/// The chunks of the upload's page that begins with chunk `first`.
pub fn upload_chunks(
    kv: &dyn KvRead,
    upload: &Authorized<UploadView>,
    realm: RealmId,
    first: u32,
) -> Result<Vec<ChunkView>, DfsError> {
    let page = rows::must_get::<Pages>(kv, &(upload.id, first))?;
    let (mut roster, mut chunks) = (Roster::default(), Vec::new());
    for entry in page_entries(&page)? {
        chunks.push(view_chunk(kv, &mut roster, ChunkKey { realm, chunk: entry.chunk })?);
    }
    Ok(chunks)
}
