//! The entries of a listing or a search, as their caller sees them.

use bytes::BytesMut;
use dfs_proto::v1;
use dfs_types::DfsError;
use metadata_core::query::{self, Listed};

use super::labels::Etags;
use super::namespace::OwnerNames;
use crate::pipeline::session::{Session, path_in};
use crate::raft::StateView;

/// Of an ETag.
const DIGEST_BYTES: usize = 16;

impl Session {
    pub(super) fn list_entries(
        &self,
        view: &StateView,
        bucket: &v1::BucketRow,
        page: Vec<Listed>,
    ) -> Result<Vec<v1::ListEntry>, DfsError> {
        let (name, position) = (&bucket.name, view.position().0);
        let mut entries = Vec::with_capacity(page.len());
        // Strangers do not learn who the users of the cluster are.
        let is_stranger = self.viewer()?.is_stranger() || self.viewer()?.has_link();
        let (mut names, mut etags) = (OwnerNames::new(view), Etags::of(self, bucket));
        let mut digests = BytesMut::with_capacity(page.len() * DIGEST_BYTES);
        for listed in page {
            let marker_serial = match listed {
                Listed::CommonPrefix { marker_serial, .. } => marker_serial,
                Listed::File { .. } => 0,
            };
            let kind = match listed {
                Listed::CommonPrefix { prefix, .. } => v1::list_entry::Kind::CommonPrefix(prefix),
                Listed::File { key, head } => v1::list_entry::Kind::File(v1::FileInfo {
                    path: path_in(name, &key),
                    owner_name: if is_stranger { String::new() } else { names.of(&head.owner)? },
                    etag: etags.open_into(&head.sealed_etag, &mut digests)?,
                    version_id: match head.deleted && !head.marker {
                        true => String::new(),
                        false => query::version_id(bucket, head.own_id, head.version),
                    },
                    serial: head.serial(),
                    born_unix_ms: head.born_unix_ms(),
                    file_id: head.file_id,
                    version: head.version,
                    size: head.size,
                    saved_bytes: head.saved_bytes,
                    created_unix_ms: head.created_unix_ms,
                    updated_unix_ms: head.unix_ms,
                    arrived_position: head.arrived_position,
                    attributes_position: head.attributes_position,
                    origin: head.origin,
                    owner: head.owner,
                    chunks: head.chunks,
                    inline: head.inline,
                    deleted: head.deleted,
                    moved: head.moved,
                    by_link: head.by_link,
                    position,
                    ..Default::default()
                }),
            };
            entries.push(v1::ListEntry { kind: Some(kind), marker_serial });
        }
        Ok(entries)
    }
}
