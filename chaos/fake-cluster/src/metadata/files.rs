//! Files: small ones are put in one call, and all are listed, read, copied and deleted.

use std::collections::BTreeMap;

use bytes::Bytes;
use chunk_format::seal::seal;
use dfs_proto::v1::*;
use dfs_types::ids::hex;
use dfs_types::{ChunkId, ErrorCode, Secret};
use tonic::{Request, Response, Status};

use super::{REALM, Shared, Version, committed, deleted_info, error, id_of, info, planned};

fn path_of(selector: &Option<FileSelector>) -> String {
    match selector.as_ref().unwrap().by.as_ref().unwrap() {
        file_selector::By::Path(path) => path.clone(),
        // The fake's file ids are the paths themselves.
        file_selector::By::FileId(id) => String::from_utf8(id.to_vec()).unwrap(),
    }
}

impl Shared {
    pub async fn put_inline(
        &self,
        request: Request<PutInlineRequest>,
    ) -> Result<Response<CommitUploadResponse>, Status> {
        let logged = request.metadata().get("x-request-id").unwrap().clone();
        let request = request.into_inner();
        let id = request.mutation.unwrap().request_id;
        // Servers log the id of the call. An old master key and the id of the change were enough to compute an API key.
        assert_ne!(logged.to_str().unwrap(), hex(&id), "the id of a change is in the logs");
        let mut world = self.enter()?;
        world.metadata.requests.push(id.clone());
        if let Some(done) = world.metadata.results.get(&id) {
            return Ok(Response::new(done.clone()));
        }
        let current = world.metadata.version_of(&request.path).unwrap_or(0);
        if request.if_version.is_some_and(|expected| expected != current) {
            return Err(error(ErrorCode::VersionMismatch));
        }
        let inline = if request.content.is_empty() {
            None
        } else {
            let secret = Secret::new([4; 32]);
            let sealed = seal(&secret, &request.content).unwrap();
            Some((sealed.bytes, Bytes::copy_from_slice(secret.expose())))
        };
        let version = world.metadata.position;
        let made = Version {
            version,
            size: request.content.len() as u64,
            chunks: Vec::new(),
            inline,
            content_hash: blake3::hash(&request.content).as_bytes().to_vec().into(),
            given: FileInfo {
                content_type: request.content_type,
                user_metadata: request.user_metadata,
                etag: request.etag,
                tags: request.tags,
                ..Default::default()
            },
        };
        world.metadata.kept.remove(&request.path);
        world.metadata.files.insert(request.path, made);
        let answer = committed(&world, version);
        world.metadata.results.insert(id, answer.clone());
        if world.metadata.forget_answers > 0 {
            world.metadata.forget_answers -= 1;
            return Err(error(ErrorCode::UnknownOutcome));
        }
        Ok(Response::new(answer))
    }

    /// Looks at the copies of one chunk in each call.
    pub async fn stat(&self, request: Request<StatRequest>) -> Result<Response<FileInfo>, Status> {
        let request = request.into_inner();
        let path = path_of(&request.file);
        let takes = self.lock().metadata.stat_takes;
        tokio::time::sleep(takes).await;
        let world = self.enter()?;
        if let Some(kept) = world.metadata.kept.get(&path).filter(|_| !request.only_tags) {
            let version_id = world.metadata.delete_marker(&path);
            return Ok(Response::new(FileInfo { version_id, ..deleted_info(&path, kept) }));
        }
        let version = world.metadata.files.get(&path).ok_or_else(|| world.metadata.absent(&path))?;
        let mut info = info(&path, version);
        if let (true, Some(chunk)) = (request.with_copies, version.chunks.get(request.first_chunk as usize)) {
            let id = id_of(chunk);
            let present = world.nodes.values().filter(|node| node.chunks.contains_key(&id)).count() as u32;
            let index = request.first_chunk;
            info.worst_chunk = Some(ChunkLocations { index, present, wanted: 3, ..Default::default() });
            // A chunk with fewer copies has an older time, so that tests can tell the parts apart.
            info.verified_unix_ms = 1000 * u64::from(present);
            info.next_chunk = if index + 1 < info.chunks { index + 1 } else { 0 };
        }
        Ok(Response::new(info))
    }

    /// Pages of seven, so that every listing has several, and now and then an empty one.
    pub async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let request = request.into_inner();
        let world = self.enter()?;
        let root = format!("/{}/", request.bucket);
        let position = world.metadata.position;
        if request.cursor == "empty page" || world.metadata.has_endless_trash {
            return Ok(Response::new(ListResponse {
                earlier: Vec::new(),
                next_cursor: "start".into(),
                position,
                ..Default::default()
            }));
        }
        if request.cursor.is_empty() {
            return Ok(Response::new(ListResponse {
                earlier: Vec::new(),
                next_cursor: "empty page".into(),
                position,
                ..Default::default()
            }));
        }
        let mut entries: Vec<(String, ListEntry)> = Vec::new();
        let kept = world.metadata.kept.iter().filter(|_| request.include_deleted);
        let all: BTreeMap<&String, FileInfo> = (world.metadata.files.iter())
            .map(|(path, version)| (path, info(path, version)))
            .chain(kept.map(|(path, version)| (path, deleted_info(path, version))))
            .collect();
        for (path, info) in all {
            let Some(rest) = path.strip_prefix(&root).and_then(|key| key.strip_prefix(&request.prefix))
            else {
                continue;
            };
            let fold = if request.delimiter.is_empty() { None } else { rest.find(&request.delimiter) };
            let (name, kind) = match fold {
                Some(at) => {
                    let folded = format!("{}{}", request.prefix, &rest[..at + 1]);
                    (folded.clone(), list_entry::Kind::CommonPrefix(folded))
                }
                None => (path[root.len()..].to_owned(), list_entry::Kind::File(info)),
            };
            if entries.last().is_none_or(|(last, _)| *last != name) {
                entries.push((name, ListEntry { kind: Some(kind), ..Default::default() }));
            }
        }
        let after = if request.cursor == "start" { "" } else { &request.cursor[1..] };
        let after = after.max(&request.start_after);
        let mut rest: Vec<_> = entries.into_iter().filter(|(name, _)| name.as_str() > after).collect();
        let more = rest.len() > 7;
        rest.truncate(7);
        let next_cursor = if more { format!("@{}", rest[6].0) } else { String::new() };
        let entries = rest.into_iter().map(|(_, entry)| entry).collect();
        Ok(Response::new(ListResponse { entries, next_cursor, position, ..Default::default() }))
    }

    pub async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        let request = request.into_inner();
        let path = path_of(&request.file);
        let mut world = self.enter()?;
        let metadata = &mut world.metadata;
        metadata.deletes += 1;
        // For conditions, a deleted file has no version.
        let current = metadata.files.get(&path).map_or(0, |file| file.version);
        // There are no older versions.
        if request.file.and_then(|file| file.version).is_some_and(|version| version != current) {
            return Err(error(ErrorCode::NotFound));
        }
        let is_known = current != 0 || metadata.kept.contains_key(&path);
        if is_known && request.if_version.is_some_and(|expected| expected != current) {
            return Err(error(ErrorCode::VersionMismatch));
        }
        let (position, kept) =
            (metadata.position, if request.purge { metadata.kept.remove(&path) } else { None });
        let removed = metadata.files.remove(&path).or(kept).ok_or_else(|| error(ErrorCode::NotFound))?;
        if !request.purge {
            metadata.kept.insert(path, Version { version: position, ..removed });
        }
        Ok(Response::new(DeleteResponse { version: position, position, ..Default::default() }))
    }

    pub async fn copy(&self, request: Request<CopyRequest>) -> Result<Response<FileInfo>, Status> {
        let request = request.into_inner();
        let hangs = self.lock().metadata.copy_hangs_at == request.to;
        if hangs {
            std::future::pending::<()>().await;
        }
        let mut world = self.enter()?;
        let source = world.metadata.files.get(&path_of(&request.from)).cloned();
        let mut source = source.ok_or_else(|| error(ErrorCode::NotFound))?;
        if request.replace_tags {
            source.given.tags = request.tags;
        }
        let made = Version { version: world.metadata.position, ..source };
        let answer = info(&request.to, &made);
        world.metadata.files.insert(request.to, made);
        Ok(Response::new(answer))
    }

    pub async fn set_tags(
        &self,
        request: Request<SetTagsRequest>,
    ) -> Result<Response<SetTagsResponse>, Status> {
        let request = request.into_inner();
        let mut world = self.enter()?;
        let position = world.metadata.position;
        let path = path_of(&request.file);
        let absent = world.metadata.absent(&path);
        let file = world.metadata.files.get_mut(&path).ok_or(absent)?;
        file.given.tags = request.tags;
        Ok(Response::new(SetTagsResponse { version: file.version, position }))
    }

    /// No file has an access list.
    pub async fn get_file_access(
        &self,
        request: Request<GetFileAccessRequest>,
    ) -> Result<Response<FileAccess>, Status> {
        let path = path_of(&request.into_inner().file);
        let world = self.enter()?;
        if !world.metadata.files.contains_key(&path) {
            return Err(world.metadata.absent(&path));
        }
        Ok(Response::new(FileAccess { position: world.metadata.position, ..Default::default() }))
    }

    pub async fn open_read(
        &self,
        request: Request<OpenReadRequest>,
    ) -> Result<Response<OpenReadResponse>, Status> {
        let shown = request.metadata().get("authorization");
        if self.lock().metadata.reads_need_ticket && shown.is_none_or(|shown| shown != "Bearer dfst_read") {
            return Err(error(ErrorCode::Unauthenticated));
        }
        let request = request.into_inner();
        let path = path_of(&request.file);
        let mut world = self.enter()?;
        if world.metadata.forbidden == path {
            return Err(error(ErrorCode::PermissionDenied));
        }
        let version = world.metadata.files.get(&path).ok_or_else(|| world.metadata.absent(&path))?.clone();
        if !request.reads_compressed && version.chunks.iter().any(|chunk| chunk.compressed.is_some()) {
            return Err(error(ErrorCode::FailedPrecondition));
        }
        let (inline_sealed, inline_secret) = version.inline.clone().unwrap_or_default();
        let end =
            if request.length == 0 { version.size } else { request.offset.saturating_add(request.length) };
        let mut chunks = Vec::new();
        let mut offset = 0;
        for (index, chunk) in version.chunks.iter().enumerate() {
            let holds = offset < end && offset + chunk.size > request.offset;
            if holds && chunks.len() < request.max_chunks as usize {
                let id = ChunkId::from_slice(&chunk.chunk_id).unwrap();
                let nodes = world.nodes.iter().filter(|(_, node)| node.chunks.contains_key(&id));
                chunks.push(ReadChunk {
                    index: index as u32,
                    offset,
                    size: chunk.size,
                    chunk_id: chunk.chunk_id.clone(),
                    secret: chunk.secret.clone(),
                    compressed: chunk.compressed.clone(),
                    healthy_nodes: nodes
                        .clone()
                        .take_while(|(_, node)| node.mode != crate::Mode::Busy)
                        .count() as u32,
                    nodes: nodes.map(|(name, node)| planned(name, &node.address)).collect(),
                    stripe: world.read_stripe(id),
                });
            }
            offset += chunk.size;
        }
        if let Some((from, to)) = world.metadata.moves_after_plan.take() {
            let moved = std::mem::take(&mut world.nodes.get_mut(from).unwrap().chunks);
            world.nodes.get_mut(to).unwrap().chunks.extend(moved);
        }
        Ok(Response::new(OpenReadResponse {
            info: Some(info(&path, &version)),
            realm_id: REALM.to_vec().into(),
            inline_sealed,
            inline_secret,
            chunks,
            shared_realm: None,
            read_token: Default::default(),
            position: world.metadata.position,
        }))
    }

    pub async fn report_replica(
        &self,
        request: Request<ReportReplicaRequest>,
    ) -> Result<Response<ReportReplicaResponse>, Status> {
        self.enter()?.metadata.reports.push(request.into_inner());
        Ok(Response::new(ReportReplicaResponse {}))
    }
}
