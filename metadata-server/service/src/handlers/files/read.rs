//! OpenRead and Stat. OpenRead answers what a client needs to read a file: the secrets of its chunks, the
//! nodes that have them, and grants for these nodes. Stat answers the facts about a file.

use std::collections::BTreeMap;

use chunk_format::customer_key;
use chunk_format::keys::VersionBinding;
use chunk_format::page::open_page;
use chunk_format::root::open_root;
use dfs_proto::{serials, v1};
use dfs_types::limits::MAX_PLAN_CHUNKS;
use dfs_types::{ChunkId, DfsError, ErrorCode, NodeId, RealmId, Secret, UploadId};
use metadata_core::authz::{Action, Authorized, Target, hidden_lock_parts};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView, FileView, Window};
use replica_manager::node_registry::read_load::ChunkToRead;
use replica_manager::node_registry::verified_times::VerifiedTimes;
use replica_manager::{GrantFor, NodeTable};

use super::labels::Etags;
use crate::handlers::nodes::chunks::locations_message;
use crate::handlers::nodes::seam::view_of;
use crate::handlers::uploads::inline::open_inline;
use crate::handlers::users::principals::name_of;
use crate::pipeline::call::LINK_USERS;
use crate::pipeline::session::{Session, binding_of, path_of};

/// Pages looked at for the worst chunk in one call of Stat. Callers ask again for the pages after them.
const MAX_STAT_PAGES: usize = 64;

/// What the key of the bucket opens of a version.
struct OpenedVersion {
    key: Secret<32>,
    bound: VersionBinding,
    etag: Option<v1::EntityTag>,
}

/// The facts of a version that are kept in the clear.
pub(crate) fn clear_info(found: &FileView, position: u64) -> v1::FileInfo {
    let (row, marker) = (found.row.as_ref(), found.marker.as_ref());
    let owner = row.map(|row| &row.owner).or(marker.map(|marker| &marker.owner));
    let stored = row.map(|row| (row.serial, row.born_unix_ms));
    let (serial, born_unix_ms) =
        stored.or(marker.map(|marker| (marker.serial, marker.born_unix_ms))).unwrap_or_default();
    v1::FileInfo {
        serial: serials::or_derived(serial, found.file_id.as_bytes()),
        born_unix_ms: serials::born_or_created(born_unix_ms, found.file.created_unix_ms),
        file_id: found.file_id.to_vec().into(),
        path: path_of(found),
        version: found.version,
        size: row.map_or(0, |row| row.size),
        saved_bytes: row.map_or(0, |row| row.saved_bytes),
        created_unix_ms: found.file.created_unix_ms,
        updated_unix_ms: row.map(|row| row.unix_ms).or(marker.map(|marker| marker.unix_ms)).unwrap_or(0),
        origin: row.map(|row| &row.origin).or(marker.map(|marker| &marker.origin)).cloned().flatten(),
        owner: owner.unwrap_or(&found.bucket.owner).clone(),
        chunks: row.map_or(0, |row| row.chunks),
        policy: row.and_then(|row| if row.inline { found.bucket.policy } else { row.policy }),
        inline: row.is_some_and(|row| row.inline || row.manifest_id.is_empty()),
        deleted: row.is_none(),
        moved: marker.is_some_and(|marker| marker.moved),
        by_link: row.is_some_and(|row| row.by_link),
        position,
        version_id: found.version_id(),
        current: found.current,
        lock: row.and_then(|row| row.lock),
        arrived_position: row.map_or(0, |row| row.arrived_position),
        attributes_position: row.map_or(0, |row| row.attributes_position),
        ..Default::default()
    }
}

/// The same for an entry of a file's history, which has the time since which the file has it.
pub(super) fn history_info(entry: &FileView, position: u64) -> v1::FileInfo {
    let info = clear_info(entry, position);
    let first = entry.row.as_ref().map(|row| row.first_unix_ms).filter(|unix_ms| *unix_ms != 0);
    v1::FileInfo { updated_unix_ms: first.unwrap_or(info.updated_unix_ms), ..info }
}

/// The refusal of a client that has not said `reads_compressed`.
pub(crate) fn compression_unsupported(what: &str) -> DfsError {
    let message = format!(
        "{what} is compressed, and clients and gateways up to release 0.10 cannot read that: upgrade this one"
    );
    DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("compression_unsupported")
}

impl Session {
    /// All facts about a version. The sealed ones are opened, because this caller may read the content.
    pub(super) fn full_info(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
        position: u64,
    ) -> Result<v1::FileInfo, DfsError> {
        let opened = found.row.as_ref().map(|row| self.open_version(kv, &found.bucket, row)).transpose()?;
        self.info_with_key(kv, found, position, opened.as_ref())
    }

    /// Leaves out the parts of the lock that a Deny keeps from the caller.
    pub(super) fn without_hidden_lock(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
        mut info: v1::FileInfo,
    ) -> Result<v1::FileInfo, DfsError> {
        let target = Target { version: found.row.as_ref(), ..Target::file(&found.bucket, &found.file.key) };
        [info.retention_hidden, info.legal_hold_hidden] = hidden_lock_parts(kv, self.viewer()?, target)?;
        let shown = info.lock.map(|lock| v1::Lock {
            retention: lock.retention.filter(|_| !info.retention_hidden),
            legal_hold: lock.legal_hold && !info.legal_hold_hidden,
        });
        Ok(v1::FileInfo { lock: shown.filter(|lock| *lock != v1::Lock::default()), ..info })
    }

    /// Unwraps the key of the bucket once, for both the key of the version and its ETag.
    fn open_version(
        &self,
        kv: &dyn KvRead,
        bucket: &v1::BucketRow,
        row: &v1::VersionRow,
    ) -> Result<OpenedVersion, DfsError> {
        let mut etags = Etags::of(self, bucket);
        let (key, bound) = if row.seal_bucket == bucket.bucket_id {
            let bound = binding_of(row)?;
            (self.parts().keyring.version_key(etags.kek()?, &bound, &row.wrapped_version_key)?, bound)
        } else {
            self.version_key(kv, row)?
        };
        Ok(OpenedVersion { key, bound, etag: etags.open(&row.sealed_etag)? })
    }

    /// The same for somebody who has the key of the version already. None: the file is deleted.
    fn info_with_key(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
        position: u64,
        opened: Option<&OpenedVersion>,
    ) -> Result<v1::FileInfo, DfsError> {
        let mut info = self.without_hidden_lock(kv, found, clear_info(found, position))?;
        if !self.viewer()?.is_stranger() && !self.viewer()?.has_link() {
            info.owner_name = name_of(kv, &info.owner)?;
        }
        if let (Some(row), Some(OpenedVersion { key, bound, etag })) = (&found.row, opened) {
            let root = open_root(key, bound, &row.sealed_root)?;
            if root.size != row.size || root.chunks != row.chunks {
                return Err(DfsError::new(
                    ErrorCode::Integrity,
                    "the version's row does not match its sealed root",
                ));
            }
            info.expiration = self.expiration(kv, found)?;
            info.content_type = root.content_type;
            info.user_metadata = root.user_metadata.into_iter().collect();
            info.content_hash =
                root.content_hash.map(|hash| bytes::Bytes::copy_from_slice(&hash)).unwrap_or_default();
            info.etag = etag.clone();
            let tags = self.visible_tags(kv, found, row)?;
            info.tags_hidden = tags.is_none();
            info.tags = tags.unwrap_or_default().into_iter().collect();
        }
        Ok(info)
    }

    pub async fn stat(&self, request: v1::StatRequest) -> Result<v1::FileInfo, DfsError> {
        let view = self.view().await?;
        if request.only_tags {
            return self.only_tags(&view, &request.file);
        }
        let found = self.find(&view, &request.file, Action::Read)?;
        let mut info = self.full_info(&view, &found, view.position().0)?;
        if request.with_copies && found.row.is_some() {
            let position = view.position().0;
            let first = request.first_chunk;
            let mut times = VerifiedTimes::new(self.parts().registry.clone(), self.operations.unix_millis());
            let looking = self.scan(move |_| {
                let mut oldest: Option<u64> = None;
                let worst = worst_chunk(&view, &found, first, &mut |chunk| {
                    oldest = Some(times.of_chunk(chunk).min(oldest.unwrap_or(u64::MAX)));
                })?;
                Ok((worst, oldest))
            });
            let ((worst, next), oldest) = looking.await?;
            info.verified_unix_ms = oldest.unwrap_or(0);
            info.next_chunk = next.unwrap_or(0);
            info.worst_chunk = worst.map(|(index, chunk)| locations_message(index, &chunk, position));
        }
        Ok(info)
    }

    pub(crate) async fn open_read(
        &self,
        request: v1::OpenReadRequest,
    ) -> Result<v1::OpenReadResponse, DfsError> {
        let view = self.view().await?;
        let target = self.read_target(&view, &request).await?;
        let (found, row) = (&target.found, &target.row);
        let position = view.position().0;
        let opened = self.open_version(&view, &found.bucket, row)?;
        let info = self.info_with_key(&view, found, position, Some(&opened))?;
        if info.user_metadata.contains_key(customer_key::METADATA_NAME) && !request.knows_customer_keys {
            return Err(customer_key::missing());
        }
        // Also if this window is raw. The reader would fail halfway, or take the chunks for damaged copies.
        if row.saved_bytes > 0 && !request.reads_compressed {
            return Err(compression_unsupported("the file"));
        }
        let mut response = v1::OpenReadResponse {
            info: Some(info),
            realm_id: row.realm_id.clone(),
            inline_sealed: bytes::Bytes::new(),
            inline_secret: bytes::Bytes::new(),
            chunks: Vec::new(),
            position,
            shared_realm: None,
            read_token: bytes::Bytes::new(),
        };
        if request.with_shared_realm {
            response.shared_realm =
                query::cluster(&view)?.map(|cluster| cluster.shared_realm_id == row.realm_id);
        }
        if row.manifest_id.is_empty() {
            return Ok(response);
        }
        let manifest = UploadId::from_slice(&row.manifest_id)?;
        // Pages and inline content are bound to the upload that wrote them, and so is their key. A copied file has the
        // same key, wrapped for itself.
        let key = opened.key;
        if row.inline {
            let inline = query::inline(&view, row)?;
            let secret = open_inline(&key, &manifest, row.size, &inline)?;
            response.inline_sealed = inline.sealed;
            response.inline_secret = bytes::Bytes::copy_from_slice(secret.expose());
            return Ok(response);
        }
        response.read_token = self.read_token(&view, &request, &target)?;
        let max = match request.max_chunks {
            0 => MAX_PLAN_CHUNKS,
            max => (max as usize).min(MAX_PLAN_CHUNKS),
        };
        let window = query::window(&view, row, request.offset, request.length, max)?;
        let secrets = open_pages(&key, &manifest, &window)?;
        let realm = RealmId::from_slice(&row.realm_id)?;
        let mut table = NodeTable::load(self.replicas(), &view)?;
        if self.is_on_follower() {
            table.take_liveness_from_rows();
        }
        let mut grant_for = GrantFor::caller(self.principal()?, found.file_id.0, realm, &view_of(&view))?;
        if self.viewer()?.has_link() {
            grant_for.principal = LINK_USERS;
        }
        let wanted = self.choose_copies(&table, &request, &window);
        let nodes = self.read_grants(&table, &grant_for, &wanted)?;
        for ((chunk, nodes), ordered) in window.chunks.iter().zip(nodes).zip(&wanted) {
            let secret: &Secret<32> = &secrets[chunk.page][chunk.place];
            response.chunks.push(v1::ReadChunk {
                index: chunk.index,
                offset: chunk.offset,
                size: chunk.size,
                compressed: chunk.block_index.as_ref().map(Into::into),
                chunk_id: chunk.chunk.key.chunk.to_vec().into(),
                secret: bytes::Bytes::copy_from_slice(secret.expose()),
                nodes,
                healthy_nodes: ordered.copies.iter().take_while(|copy| copy.reluctance == 0).count() as u32,
                stripe: self.read_stripe(&table, &grant_for, &chunk.chunk, request.reads_stripes)?,
            });
        }
        Ok(response)
    }

    /// For each chunk of the window its copies, in the order in which this reader should ask for them.
    fn choose_copies<'a>(
        &self,
        table: &'a NodeTable,
        request: &v1::OpenReadRequest,
        window: &Window,
    ) -> Vec<ChunkToRead<'a>> {
        let end = match request.length {
            0 => u64::MAX,
            length => request.offset.saturating_add(length),
        };
        let wanted = window.chunks.iter().map(|chunk| ChunkToRead {
            chunk: chunk.chunk.key.chunk,
            bytes: end.min(chunk.offset + chunk.size) - request.offset.max(chunk.offset),
            copies: table.readable(&chunk.chunk),
        });
        let mut wanted: Vec<_> = wanted.collect();
        self.parts().registry.order_reads(&mut wanted, table.locate(&request.domain), self.operations.now());
        wanted
    }

    /// For each chunk the nodes to read it from, with a grant. A node gets one grant for all its chunks of
    /// the window.
    fn read_grants(
        &self,
        table: &NodeTable,
        grant_for: &GrantFor,
        wanted: &[ChunkToRead<'_>],
    ) -> Result<Vec<Vec<v1::PlannedNode>>, DfsError> {
        let mut by_node: BTreeMap<&NodeId, Vec<ChunkId>> = BTreeMap::new();
        for chunk in wanted {
            for copy in &chunk.copies {
                by_node.entry(copy.node).or_default().push(chunk.chunk);
            }
        }
        let mut grants = BTreeMap::new();
        for (node, mut chunks) in by_node {
            chunks.sort_unstable();
            chunks.dedup();
            let at = table.get(node).expect("it came from the table");
            let grant = self.replicas().get_grant(at, grant_for, chunks)?;
            let address = v1::NodeAddress { node_id: node.to_string(), address: at.row.address.clone() };
            grants.insert(node, v1::PlannedNode { node: Some(address), grant: grant.into() });
        }
        // The last chunk, which is often the only one, takes the originals.
        let Some((last, others)) = wanted.split_last() else { return Ok(Vec::new()) };
        let mut nodes: Vec<Vec<v1::PlannedNode>> = Vec::with_capacity(wanted.len());
        for chunk in others {
            nodes.push(chunk.copies.iter().filter_map(|copy| grants.get(copy.node).cloned()).collect());
        }
        nodes.push(last.copies.iter().filter_map(|copy| grants.remove(copy.node)).collect());
        Ok(nodes)
    }
}

/// A chunk and its index in the file, and the first index that was not looked at.
type Worst = (Option<(u32, ChunkView)>, Option<u32>);

/// The chunk with the fewest copies, of those from `first` on. `each` sees all that are looked at.
fn worst_chunk(
    kv: &dyn KvRead,
    found: &Authorized<FileView>,
    first: u32,
    each: &mut dyn FnMut(&ChunkView),
) -> Result<Worst, DfsError> {
    let Some(row) = &found.content() else { return Ok((None, None)) };
    if first != 0 && !query::begins_page(kv, row, first)? {
        let message = format!("no page of version {} begins with chunk {first}", found.version);
        return Err(DfsError::new(ErrorCode::InvalidArgument, message));
    }
    let mut next = Some(first);
    let mut worst: Option<(u32, ChunkView)> = None;
    for _ in 0..MAX_STAT_PAGES {
        let Some(first) = next else { break };
        let page = query::worst_chunk(kv, row, first, each)?;
        if let Some((index, chunk)) = page.worst
            && worst.as_ref().is_none_or(|(_, least)| chunk.present < least.present)
        {
            worst = Some((index, chunk));
        }
        next = page.next_index;
    }
    if let Some((_, chunk)) = &mut worst {
        chunk.wanted = chunk.wanted.max(query::copies_asked(kv, &found.bucket, found.file.detached, row)?);
    }
    Ok((worst, next))
}

fn open_pages(
    key: &Secret<32>,
    manifest: &UploadId,
    window: &Window,
) -> Result<Vec<Vec<Secret<32>>>, DfsError> {
    window
        .pages
        .iter()
        .map(|(first, page)| Ok(open_page(key, manifest, *first, &page.clear, &page.sealed)?))
        .collect()
}
