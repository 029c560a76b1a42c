//! Stores what a CID stands for, and publishes it under the same CID.
//!
//! Of a published file we have its content and the digests of its blocks, and the blocks are made when somebody asks. So a
//! file can be kept if one of our profiles makes the same blocks from it. That is so for nearly all files: the profiles are
//! what the usual programs do. Everything else is refused before anything of it is visible.
//!
//! The blocks of folders are kept as they came. So a folder can have been made in any way, and its files in several ways.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, Condition, FileRef, Memory, Progress, PutOptions, Writer};
use dfs_types::limits::{CHUNK_BYTES_FIRST, MAX_BUCKET_NAME_BYTES, MAX_INLINE_BYTES, MAX_KEY_BYTES, MIB};
use dfs_types::path::split_path;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use ipfs_format::{
    Child, Cid, Digest, FileDigester, FileDigests, FilePart, Layout, Node, Profile, digest_of, inline_block,
};

use super::stored::{Place, look_at, publish_stored, publish_stored_file};
use crate::blocks::{damaged, needed, read};
use crate::publish::{
    FolderBlocks, OF_ONE_FILE, hash, list, make_standalone, must_be_open, send_digests, send_folder,
};
use crate::{Blocks, DfsError, ErrorCode, Result, read_file};

/// Files and blocks of one folder that are fetched at once.
const TOGETHER: usize = 16;
/// Folders in one another, and the parts of large ones.
const MOST_LEVELS: u32 = 256;
/// Files and blocks that were found and wait for their turn.
const MOST_WAITING: usize = 96 * 1024;
/// The blocks of a folder and of all folders in it. They are in memory until all files are stored. This is enough for a
/// quarter of a million files.
const MOST_FOLDER_BYTES: u64 = 16 * MIB;
/// The digests of one file, which are in memory until all of it is stored. Those of 256 GiB have 32 MiB and a little more, if the
/// blocks are small. A few blocks that lead to one another can be a file without end.
const MOST_DIGEST_BYTES: u64 = 33 * MIB;
/// `/bucket/key/`. No file can have a longer path.
const MOST_PATH_BYTES: usize = MAX_BUCKET_NAME_BYTES + MAX_KEY_BYTES + 3;

/// Keeps content for one user.
pub struct Keeper<B> {
    pub client: Client,
    /// Where the content comes from.
    pub blocks: B,
    /// For content on its way into the cluster. Everybody who keeps something at the same time can share it.
    pub memory: Memory,
    /// Bytes and files that are stored.
    pub progress: Progress,
}

/// Versions that were stored, with their paths.
type Stored = Mutex<Vec<(String, u64)>>;

impl<B: Blocks> Keeper<B> {
    /// Stores a file as `path`, which is `/bucket/key`, or a folder below it. What was stored before a call was broken off
    /// is not fetched again, also if it was unpublished meanwhile.
    ///
    /// # Errors
    /// `not_found` if nobody gives a block. Somebody may give it later, so what is stored stays. `unimplemented` if our blocks of a
    /// file would have another CID; `permission_denied` if nothing can be published in the bucket; `already_exists` if a
    /// file with other content is in the way. After these and other errors that will not go away, nothing stays of what the
    /// call has stored.
    pub async fn keep(&self, cid: &Cid, path: &str) -> Result<PublicationInfo> {
        if inline_block(cid).is_some() {
            let message = format!("{cid} holds its content itself, so there is nothing to keep");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        must_be_open(&self.client, split_path(path)?.0.as_str()).await?;
        let stored = Stored::default();
        let kept = match self.keep_all(cid, path.trim_end_matches('/'), &stored).await {
            Ok(kept) => make_standalone(&self.client, kept).await,
            failed => failed,
        };
        if kept.as_ref().is_err_and(|error| !may_go_on(error)) {
            for (path, version) in stored.into_inner().unwrap_or_else(PoisonError::into_inner) {
                let file = FileRef::from(path).at_version(version);
                if let Err(error) = self.client.delete(file, Condition::default(), false).await {
                    tracing::warn!(%error, "a file that cannot be pinned stays");
                }
            }
        }
        kept
    }

    async fn keep_all(&self, cid: &Cid, path: &str, stored: &Stored) -> Result<PublicationInfo> {
        if let Some(done) = publish_stored(&self.client, cid, path, &self.progress).await? {
            return Ok(done);
        }
        let block = needed(&self.blocks, cid).await?;
        let node = read(cid, block)?;
        if let Node::File { size, .. } = &node {
            self.progress.add_total(*size);
        }
        if matches!(node, Node::Folder(_) | Node::Shard(_)) {
            return self.folder(cid, path, stored).await;
        }
        let file = self.file(cid, &node, path, self.is_begun(path).await?, stored).await?;
        file.ok_or_else(|| DfsError::new(ErrorCode::Internal, "a file was stored and not published"))
    }

    async fn folder(&self, cid: &Cid, path: &str, stored: &Stored) -> Result<PublicationInfo> {
        let path: Arc<str> = format!("{path}/").into();
        let is_begun = self.is_begun(&path).await?;
        let root = digest_of(cid).ok_or_else(|| other_hash(cid))?;
        let mut all = FolderBlocks { root, size: 0, dag_size: 0, blocks: Vec::new() };
        let mut folder_bytes = 0;
        // The last one that was found is fetched first. So little waits, however large the folder is.
        let first =
            Job { cid: *cid, folder: Arc::clone(&path), name: String::new(), level: 0, is_shard: false };
        let mut waiting = vec![first];
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < TOGETHER
                && let Some(job) = waiting.pop()
            {
                running.push(self.job(job, is_begun, stored));
            }
            match running.next().await.transpose()? {
                None => break,
                Some(Done::File { size, dag_size }) => {
                    all.size = all.size.saturating_add(size);
                    all.dag_size = all.dag_size.saturating_add(dag_size);
                }
                Some(Done::Block { digest, block, below }) => {
                    folder_bytes += block.len() as u64;
                    if folder_bytes > MOST_FOLDER_BYTES || waiting.len() + below.len() > MOST_WAITING {
                        let message = format!("{cid} has too many files in it");
                        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
                    }
                    all.dag_size = all.dag_size.saturating_add(block.len() as u64);
                    all.blocks.extend(digest.map(|digest| (digest, block.to_vec())));
                    waiting.extend(below);
                }
            }
        }
        // The profile only says in which version the CID is shown.
        let oldest = Profile::UnixfsV0_2015;
        let profile = if oldest.folder_cid(&root) == *cid { oldest } else { Profile::UnixfsV1_2025 };
        send_folder(&self.client, &path, profile, all).await
    }

    /// Does what is to be done with one CID in a folder.
    async fn job(&self, job: Job, is_begun: bool, stored: &Stored) -> Result<Done> {
        let cid = &job.cid;
        if job.folder.len() + job.name.len() > MOST_PATH_BYTES {
            let message = format!("{cid} has a longer path in its folder than a file can have here");
            return Err(DfsError::new(ErrorCode::InvalidName, message));
        }
        if is_begun && !job.is_shard && !job.name.is_empty() {
            // If a file was unpublished, perhaps nobody gives its first block.
            let path = format!("{}{}", job.folder, job.name);
            let kept = match self.find(cid, &path).await? {
                None => publish_stored_file(&self.client, cid, &path, &self.progress).await?,
                done => done,
            };
            if let Some(file) = kept {
                return Ok(Done::File { size: file.size, dag_size: file.dag_size });
            }
        }
        let block = needed(&self.blocks, cid).await?;
        let entry = job.entries();
        let below = match read(cid, block.clone())? {
            Node::Folder(entries) if !job.is_shard => {
                entries.into_iter().map(|found| entry(found.cid, found.name)).collect()
            }
            Node::Shard(shard) => {
                let below = shard.children().iter().map(|child| match child {
                    Child::Entry(found) => entry(found.cid, found.name.clone()),
                    Child::Shard(cid) => job.shard(*cid),
                });
                below.collect()
            }
            Node::Symlink(_) if !job.is_shard => Vec::new(),
            _ if job.is_shard => return Err(damaged(cid, "it should be a part of a folder")),
            node => {
                let path = format!("{}{}", job.folder, job.name);
                let kept = self.file(cid, &node, &path, is_begun, stored).await?;
                // A file without a publication is in the folder's own block.
                let (size, dag_size) = kept.map_or((0, 0), |file| (file.size, file.dag_size));
                return Ok(Done::File { size, dag_size });
            }
        };
        if job.level > MOST_LEVELS {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                "the folder has too many folders in one another",
            ));
        }
        let digest = digest_of(cid);
        if digest.is_none() && inline_block(cid).is_none() {
            return Err(other_hash(cid));
        }
        Ok(Done::Block { digest, block, below })
    }

    /// Stores a file whose first block is `node`. None: its CID holds the content, so nobody has to publish it.
    async fn file(
        &self,
        cid: &Cid,
        node: &Node,
        path: &str,
        is_begun: bool,
        stored: &Stored,
    ) -> Result<Option<PublicationInfo>> {
        let is_inline = inline_block(cid).is_some();
        let (profile, size) = match (node, is_inline) {
            (Node::Raw(content), true) => (Profile::UnixfsV1_2025, content.len() as u64),
            (Node::File { size, .. }, true) => (Profile::UnixfsV1_2025, *size),
            _ => profile_of(cid, node)?,
        };
        if is_begun
            && !is_inline
            && let Some(done) = self.find(cid, path).await?
        {
            return Ok(Some(done));
        }
        if Layout::new(profile, size).data_bytes() > MOST_DIGEST_BYTES {
            let message = format!("{cid} is too large to be pinned: {size} bytes");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let mut refused = None;
        let (version, digests) = loop {
            let if_version = match look_at(&self.client, &self.blocks, path, cid, profile, size).await? {
                Place::Free { if_version } if refused == Some(if_version) => {
                    let message = format!("there is a file at {path:?} that you cannot read");
                    return Err(DfsError::new(ErrorCode::AlreadyExists, message));
                }
                Place::Free { if_version } => Some(if_version),
                Place::Filled { version, digests } => {
                    self.progress.add_done(size);
                    break (version, *digests);
                }
            };
            let options = PutOptions { if_version, ..PutOptions::default() };
            let content = Content { cid, size, digester: FileDigester::new(profile), is_inline };
            let done = if size <= MAX_INLINE_BYTES as u64 {
                self.small(content, path, options).await
            } else {
                self.large(content, path, options).await
            };
            match done {
                Ok((version, digests)) => {
                    stored.lock().unwrap_or_else(PoisonError::into_inner).push((path.to_owned(), version));
                    break (version, digests);
                }
                // Somebody has put a file there meanwhile, perhaps for the same pin.
                Err(error) if error.code == ErrorCode::VersionMismatch => refused = if_version,
                Err(error) => return Err(error),
            }
        };
        self.progress.add_file();
        if is_inline {
            return Ok(None);
        }
        send_digests(&self.client, path, version, digests).await.map(Some)
    }

    /// Puts all of it in one call.
    async fn small(
        &self,
        content: Content<'_>,
        path: &str,
        options: PutOptions,
    ) -> Result<(u64, FileDigests)> {
        let pieces: Vec<Bytes> =
            read_file(self.blocks.clone(), *content.cid, 0..content.size).try_collect().await?;
        let all = pieces.concat();
        let mut digester = content.digester;
        digester.push(&all);
        let digests = checked(content.cid, digester, content.is_inline).await?;
        let bytes = all.len() as u64;
        let done = self.client.put(path, all, options).await?;
        self.progress.add_done(bytes);
        Ok((done.version, digests))
    }

    /// Sends chunks while others come. They become a file only if they are what the CID stands for.
    async fn large(
        &self,
        content: Content<'_>,
        path: &str,
        options: PutOptions,
    ) -> Result<(u64, FileDigests)> {
        let Content { cid, size, mut digester, is_inline } = content;
        let mut writer = self.client.write(path, size, None).await?;
        let mut coming = read_file(self.blocks.clone(), *cid, 0..size);
        let mut left = size;
        let mut rest = Bytes::new();
        while left > 0 {
            let length = left.min(CHUNK_BYTES_FIRST);
            let permit = self.memory.take(length).await;
            let mut chunk = Writer::buffer(length);
            while (chunk.len() as u64) < length {
                if rest.is_empty() {
                    let short = || damaged(cid, "it is shorter than it says");
                    rest = coming.next().await.ok_or_else(short)??;
                    digester = hash(digester, rest.clone()).await?;
                }
                let missing = length as usize - chunk.len();
                chunk.extend_from_slice(&rest.split_to(missing.min(rest.len())));
            }
            writer.push(chunk, permit).await?;
            self.progress.add_done(length);
            left -= length;
        }
        let digests = checked(cid, digester, is_inline).await?;
        Ok((writer.commit(None, &options).await?.version, digests))
    }

    /// Whether an earlier call has published something there.
    async fn is_begun(&self, path: &str) -> Result<bool> {
        let request = ListPublicationsRequest { prefix: path.to_owned(), limit: 1, ..Default::default() };
        Ok(!list(&self.client, request).await?.publications.is_empty())
    }

    /// The file at this path, if it is published with this CID. Then it counts as done.
    async fn find(&self, cid: &Cid, path: &str) -> Result<Option<PublicationInfo>> {
        let root = digest_of(cid).unwrap_or_default();
        let request =
            ListPublicationsRequest { prefix: path.to_owned(), limit: OF_ONE_FILE, ..Default::default() };
        let found = list(&self.client, request).await?.publications;
        let is_same = |found: &PublicationInfo| {
            !found.folder
                && found.path == path
                && found.root[..] == root[..]
                && found.current
                && found.stored_bytes == found.data_bytes
        };
        let done = found.into_iter().find(is_same);
        if let Some(done) = &done {
            self.progress.add_done(done.size);
            self.progress.add_file();
        }
        Ok(done)
    }
}

/// Whether the same call may go on where this one has failed.
pub fn may_go_on(error: &DfsError) -> bool {
    error.is_retryable() || error.code == ErrorCode::NotFound
}

/// The content of a file that is to be stored.
struct Content<'a> {
    cid: &'a Cid,
    size: u64,
    digester: FileDigester,
    is_inline: bool,
}

/// Something in a folder. Whether it is a file or a folder is not known before its block is here.
struct Job {
    cid: Cid,
    /// Its path, with a slash at its end.
    folder: Arc<str>,
    /// Empty for the folder itself.
    name: String,
    level: u32,
    /// It must be a part of the same folder.
    is_shard: bool,
}

impl Job {
    /// Makes the jobs for the entries of this folder.
    fn entries(&self) -> impl Fn(Cid, String) -> Self + use<> {
        let folder = match self.name.as_str() {
            "" => Arc::clone(&self.folder),
            own => format!("{}{own}/", self.folder).into(),
        };
        let level = self.level + 1;
        move |cid, name| Self { cid, folder: Arc::clone(&folder), name, level, is_shard: false }
    }

    /// The job for another part of this folder.
    fn shard(&self, cid: Cid) -> Self {
        let (folder, name) = (Arc::clone(&self.folder), self.name.clone());
        Self { cid, folder, name, level: self.level + 1, is_shard: true }
    }
}

enum Done {
    File {
        size: u64,
        dag_size: u64,
    },
    /// A block of a folder, or a symbolic link. Without a digest its CID holds it.
    Block {
        digest: Option<Digest>,
        block: Bytes,
        below: Vec<Job>,
    },
}

/// The digests of a file, if they lead to its CID.
async fn checked(cid: &Cid, digester: FileDigester, is_inline: bool) -> Result<FileDigests> {
    let digests = crate::publish::finish(digester).await?;
    if is_inline || digest_of(cid) == Some(digests.root()) { Ok(digests) } else { Err(other_blocks(cid)) }
}

/// The profile in which our blocks of a file can be the same, as far as its first block tells, and the size of the file.
fn profile_of(cid: &Cid, node: &Node) -> Result<(Profile, u64)> {
    if digest_of(cid).is_none() {
        return Err(other_hash(cid));
    }
    let (content, parts, size) = match node {
        Node::Raw(content) => (content, &[][..], content.len() as u64),
        Node::File { data, parts, size } => (data, &parts[..], *size),
        Node::Folder(_) | Node::Shard(_) | Node::Symlink(_) | Node::Other => {
            let message = format!("{cid} is neither a file nor a folder, so it cannot be stored as one");
            return Err(DfsError::new(ErrorCode::Unimplemented, message));
        }
    };
    let is_like = |profile: &Profile| {
        let layout = Layout::new(*profile, size);
        let root = layout.root();
        let below = layout.children(root);
        let own = if root.level == 0 { size } else { 0 };
        let is_part = |(index, part): (u64, &FilePart)| {
            layout.place(index).is_some_and(|place| {
                let content = layout.content(place);
                let ours = digest_of(&part.cid).map(|digest| profile.cid(layout.codec(place), &digest));
                part.size == content.end - content.start && ours == Some(part.cid)
            })
        };
        layout.codec(root) == cid.codec()
            && content.len() as u64 == own
            && parts.len() as u64 == below.end - below.start
            && below.zip(parts).all(is_part)
    };
    let profile = Profile::ALL.into_iter().find(is_like).ok_or_else(|| other_blocks(cid))?;
    Ok((profile, size))
}

fn other_blocks(cid: &Cid) -> DfsError {
    let message = format!(
        "{cid} was cut into blocks in a way that is not known here. Its content can be stored, but with another CID"
    );
    DfsError::new(ErrorCode::Unimplemented, message)
}

fn other_hash(cid: &Cid) -> DfsError {
    DfsError::new(
        ErrorCode::Unimplemented,
        format!("{cid} has another hash than SHA-256, and cannot be kept"),
    )
}

#[cfg(test)]
mod tests {
    use ipfs_format::as_v1;

    use super::*;

    /// `ipfs add --cid-version=1 --raw-leaves=false` makes such a file. All of it was fetched before anybody saw that.
    #[test]
    fn links_in_another_version_than_ours_are_seen_in_the_first_block() {
        let old = Profile::UnixfsV0_2015;
        let file = |part: Cid| {
            let parts = vec![FilePart { cid: part, size: old.leaf_bytes() }, FilePart { cid: part, size: 1 }];
            Node::File { data: Bytes::new(), parts, size: old.leaf_bytes() + 1 }
        };
        let (root, part) = (old.folder_cid(&[1; 32]), old.folder_cid(&[2; 32]));
        assert_eq!(profile_of(&root, &file(part)), Ok((old, old.leaf_bytes() + 1)));
        assert!(profile_of(&as_v1(&root), &file(as_v1(&part))).is_err());
    }
}
