//! What is published in the fake cluster. Digests and blocks are kept as they come, and nothing is computed from them.

use std::collections::HashSet;

use bytes::Bytes;
use dfs_proto::v1::*;
use dfs_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::Shared;
use super::metadata::{State, error};

/// The data is cut into pieces of this length, and only the last one is shorter.
const PIECE: usize = 64 * 1024;

/// A publication. Its number is its place in the list, from 1 on.
#[derive(Clone, Default)]
pub struct Published {
    pub info: PublicationInfo,
    pub data: Vec<u8>,
    /// Of a folder.
    pub blocks: Vec<BlockPlace>,
    /// Nobody finds it any more.
    pub ended: bool,
}

impl Shared {
    pub async fn publish(
        &self,
        request: Request<PublishRequest>,
    ) -> Result<Response<PublicationInfo>, Status> {
        self.enter()?.metadata.publish(request.into_inner()).map(Response::new)
    }

    pub async fn add_published(
        &self,
        request: Request<AddPublishedRequest>,
    ) -> Result<Response<PublicationInfo>, Status> {
        self.enter()?.metadata.add_published(&request.into_inner()).map(Response::new)
    }

    pub async fn unpublish(
        &self,
        request: Request<UnpublishRequest>,
    ) -> Result<Response<UnpublishResponse>, Status> {
        Ok(Response::new(self.enter()?.metadata.unpublish(&request.into_inner())))
    }

    pub async fn list_publications(
        &self,
        request: Request<ListPublicationsRequest>,
    ) -> Result<Response<ListPublicationsResponse>, Status> {
        Ok(Response::new(self.enter()?.metadata.list_publications(&request.into_inner())))
    }
}

impl State {
    /// Begins to publish, or goes on with what was begun.
    pub fn publish(&mut self, request: PublishRequest) -> Result<PublicationInfo, Status> {
        if request.path == self.stays_private {
            return Err(error(ErrorCode::PermissionDenied));
        }
        let version = match self.version_of(&request.path) {
            Some(version) if !request.folder => version,
            None if request.folder => 0,
            _ => return Err(error(ErrorCode::NotFound)),
        };
        let is_same = |published: &&mut Published| {
            let info = &published.info;
            !published.ended
                && info.path == request.path
                && (info.version, info.profile) == (version, request.profile)
                && info.root == request.root
        };
        if let Some(same) = self.published.iter_mut().find(is_same) {
            same.info.standalone |= request.standalone;
            return same.append(0, &request.data, &request.blocks);
        }
        let info = PublicationInfo {
            publication: self.published.len() as u64 + 1,
            path: request.path,
            version,
            folder: request.folder,
            profile: request.profile,
            root: request.root,
            size: request.size,
            dag_size: request.dag_size,
            data_bytes: request.data_bytes,
            standalone: request.standalone,
            ..Default::default()
        };
        let mut published = Published { info, ..Default::default() };
        let answer = published.append(0, &request.data, &request.blocks);
        self.published.push(published);
        answer
    }

    pub fn add_published(&mut self, request: &AddPublishedRequest) -> Result<PublicationInfo, Status> {
        let published = self.published.get_mut(request.publication as usize - 1);
        let published = published.ok_or_else(|| error(ErrorCode::NotFound))?;
        published.append(request.offset, &request.data, &request.blocks)
    }

    /// Ends what has a root, or else what is published of a file, or in a folder. A folder names the files below its path.
    pub fn unpublish(&mut self, request: &UnpublishRequest) -> UnpublishResponse {
        if request.replaced_by != 0 {
            return self.replace(request.replaced_by);
        }
        let folder = format!("{}/", request.path.trim_end_matches('/'));
        let (mut count, mut folders, mut remaining) = (0, Vec::new(), Vec::new());
        for published in &mut self.published {
            let PublicationInfo { path, root, .. } = &published.info;
            let is_meant = match request.root.is_empty() {
                true => *path == request.path || path.starts_with(&folder),
                false => *root == request.root,
            };
            if is_meant && !published.ended {
                published.ended = true;
                count += 1;
                folders.extend(published.info.folder.then(|| path.clone()));
            }
        }
        let lasting = self.published.iter().filter(|published| !published.ended);
        let lasting: Vec<_> = lasting.map(|published| published.info.clone()).collect();
        for file in lasting.iter().filter(|file| !file.folder) {
            if !folders.iter().any(|folder| file.path.starts_with(folder)) {
                continue;
            }
            let holder = lasting.iter().find(|other| other.folder && file.path.starts_with(&other.path));
            match holder.or(file.standalone.then_some(file)) {
                Some(other) => remaining.push(other.clone()),
                None => {
                    self.published[file.publication as usize - 1].ended = true;
                    count += 1;
                }
            }
        }
        UnpublishResponse { count, remaining, follows_blocks: true, ..Default::default() }
    }

    /// Ends the earlier publications of the same path. The files of a folder stay.
    fn replace(&mut self, publication: u64) -> UnpublishResponse {
        let (earlier, later) = self.published.split_at_mut(publication as usize - 1);
        let (new, mut replaced) = (&later[0].info, Vec::new());
        for old in earlier.iter_mut().filter(|old| !old.ended && old.info.path == new.path) {
            if new.folder || old.info.version < new.version {
                old.ended = true;
                replaced.push(old.info.clone());
            }
        }
        UnpublishResponse {
            count: replaced.len() as u64,
            replaced,
            follows_blocks: true,
            ..Default::default()
        }
    }

    /// Pages of five.
    pub fn list_publications(&self, request: &ListPublicationsRequest) -> ListPublicationsResponse {
        let is_wanted = |published: &&Published| {
            !published.ended
                && published.info.path.starts_with(&request.prefix)
                && (request.root.is_empty() || published.info.root == request.root)
        };
        let shown = |Published { info, .. }: &Published| {
            let version = self.version_of(&info.path);
            let current = info.folder || version == Some(info.version);
            PublicationInfo { current, deleted: !info.folder && version.is_none(), ..info.clone() }
        };
        let mut found: Vec<_> = self.published.iter().filter(is_wanted).map(shown).collect();
        found.sort_by(|a, b| a.path.cmp(&b.path).then(b.publication.cmp(&a.publication)));
        let begin = request.page.parse().unwrap_or(0).min(found.len());
        let end = found.len().min(begin + 5);
        let next_page = if end < found.len() { end.to_string() } else { String::new() };
        ListPublicationsResponse { publications: found[begin..end].to_vec(), next_page, ..Default::default() }
    }

    /// One of each publisher.
    pub fn find_published(&self, request: &FindPublishedRequest) -> FoundPublished {
        let is_wanted = |published: &&Published| {
            !published.ended
                && published.is_complete()
                && !request.left_out.contains(&published.info.publication)
        };
        let mut users = HashSet::new();
        let found = self.published.iter().filter(is_wanted).filter_map(|published| {
            let found = published.find(&request.digest)?;
            users.insert(published.info.user.as_str()).then_some(found)
        });
        let mut found: Vec<_> = found.collect();
        if found.is_empty() {
            return FoundPublished::default();
        }
        let first = found.remove(0);
        FoundPublished { others: found, ..first }
    }

    pub fn read_published(&self, request: &ReadPublishedRequest) -> Result<PublishedData, Status> {
        let published = self.published.get(request.publication as usize - 1);
        let published =
            published.filter(|published| !published.ended).ok_or_else(|| error(ErrorCode::NotFound))?;
        let (start, end) = (request.offset as usize, request.offset as usize + request.length as usize);
        let data = &published.data[start..end.min(published.data.len())];
        Ok(PublishedData { data: Bytes::copy_from_slice(data) })
    }
}

impl Published {
    fn is_complete(&self) -> bool {
        self.info.stored_bytes == self.info.data_bytes
    }

    fn append(&mut self, offset: u64, data: &[u8], blocks: &[BlockPlace]) -> Result<PublicationInfo, Status> {
        let stored = self.data.len();
        if offset as usize == stored {
            assert_eq!(data.len(), PIECE.min(self.info.data_bytes as usize - stored), "a piece at {offset}");
            let here = offset..offset + data.len() as u64;
            assert!(blocks.iter().all(|block| self.info.folder && here.contains(&block.offset)));
            self.data.extend_from_slice(data);
            self.blocks.extend_from_slice(blocks);
            self.info.stored_bytes = self.data.len() as u64;
        } else if offset as usize > stored {
            return Err(error(ErrorCode::FailedPrecondition));
        }
        Ok(self.info.clone())
    }

    fn find(&self, digest: &[u8]) -> Option<FoundPublished> {
        let mut found = FoundPublished {
            publication: self.info.publication,
            folder: self.info.folder,
            profile: self.info.profile,
            size: self.info.size,
            data_bytes: self.info.data_bytes,
            root: self.info.root.clone(),
            ..Default::default()
        };
        if self.info.folder {
            let fingerprint = u64::from_be_bytes(digest[..8].try_into().unwrap());
            let place = self.blocks.iter().find(|place| place.fingerprint == fingerprint)?;
            let block = &self.data[place.offset as usize..][..place.length as usize];
            found.block = Bytes::copy_from_slice(block);
        } else {
            found.offset = self.data.chunks_exact(32).position(|other| other == digest)? as u64 * 32;
            found.ticket = "dfs_test_key".to_owned();
            found.path = self.info.path.clone();
            found.version = self.info.version;
            found.content_type = "text/plain".to_owned();
        }
        Some(found)
    }
}
