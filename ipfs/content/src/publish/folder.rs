//! Publishes a folder: first all files in it that are not published yet, several at once, and then the blocks that hold their
//! names and CIDs. A folder that was broken off goes on with the next file.

use std::collections::VecDeque;

use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, ListEntry, ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, Listing, ReadRange};
use dfs_types::limits::MIB;
use dfs_types::path::split_path;
use futures::stream::{self, BoxStream, FuturesOrdered};
use futures::{StreamExt as _, TryStreamExt as _};
use ipfs_format::{Digest, Profile};

use super::tree::FolderTree;
use super::{FolderBlocks, is_of, list, publish_content, read_digests, send_digests, send_folder};
use crate::{DfsError, ErrorCode, Result};

/// Files that are published at once. Small ones take little but round trips.
const AT_ONCE: usize = 16;
/// The content of each that is in memory. One chunk always is, and it can be larger.
const FILE_BYTES: u64 = 16 * MIB;
/// The most files of a folder. About 300 bytes of each are in memory.
const MOST_FILES: u64 = 1_000_000;

/// Publishes all files whose keys begin with `path` and a slash, and then the folder. `path` is `/bucket/folder`, or only
/// `/bucket`. `progress` is called with the files that were published and the bytes that were read since it was called last.
///
/// Other programs can change files meanwhile. Each file is in the folder as it was when it was read.
///
/// # Errors
/// As [`publish_file`](crate::publish_file); `invalid_name` if a key cannot be a path in a folder, because it has two slashes
/// in a row, or because there is also a file with the name of a folder.
pub async fn publish_folder(
    client: &Client,
    path: &str,
    profile: Profile,
    progress: impl Fn(u64, u64) + Send + Sync,
) -> Result<PublicationInfo> {
    let (bucket, key) = split_path(path)?;
    let slash = if key.is_empty() || key.ends_with('/') { "" } else { "/" };
    let path = format!("/{bucket}/{key}{slash}");
    let blocks = folder_blocks(client, &path, profile, None, progress).await?;
    send_folder(client, &path, profile, blocks).await
}

/// The same, but only if the folder has this root. None: it has another one, and nothing was published. `path` ends with a slash.
///
/// Files that are not published yet are read twice, because their digests together have no bound. Meanwhile the path and the
/// root of each are in memory.
///
/// # Errors
/// As [`publish_folder`]; `already_exists` if a file gets other content meanwhile. That content is not published.
pub(crate) async fn publish_folder_with_root(
    client: &Client,
    path: &str,
    profile: Profile,
    root: &Digest,
    progress: impl Fn(u64, u64) + Send + Sync,
) -> Result<Option<PublicationInfo>> {
    let mut unpublished = Vec::new();
    let blocks = folder_blocks(client, path, profile, Some(&mut unpublished), progress).await?;
    if blocks.root != *root {
        return Ok(None);
    }
    let reader = client.with_memory_bytes(FILE_BYTES);
    stream::iter(unpublished)
        .map(Ok::<_, DfsError>)
        .try_for_each_concurrent(AT_ONCE, |(path, root)| publish_unchanged(&reader, path, root, profile))
        .await?;
    send_folder(client, path, profile, blocks).await.map(Some)
}

/// Publishes a file if its content still has this root.
async fn publish_unchanged(client: &Client, path: String, root: Digest, profile: Profile) -> Result<()> {
    let mut content = client.open_read(&path, ReadRange::default()).await?;
    let digests = read_digests(&mut content, profile, |_| {}).await?;
    if digests.root() != root {
        return Err(DfsError::new(ErrorCode::AlreadyExists, format!("{path:?} has other content now")));
    }
    send_digests(client, &path, content.info.version, digests).await?;
    Ok(())
}

/// Makes the blocks of a folder, and publishes its files on the way. With `unpublished` it publishes nothing, and notes there
/// the paths and roots of the files that are not published. `path` ends with a slash.
async fn folder_blocks(
    client: &Client,
    path: &str,
    profile: Profile,
    mut unpublished: Option<&mut Vec<(String, Digest)>>,
    progress: impl Fn(u64, u64) + Send + Sync,
) -> Result<FolderBlocks> {
    let (bucket, key) = split_path(path)?;
    let reader = client.with_memory_bytes(FILE_BYTES);
    let listing = Listing::under(bucket.as_str(), key);
    let mut files = Files {
        listed: client.list_all(listing).boxed(),
        published: VecDeque::new(),
        next_page: Some(ListPublicationsRequest { prefix: path.to_owned(), ..Default::default() }),
    };
    let may_publish = unpublished.is_none();
    let (mut tree, mut count) = (FolderTree::new(profile), 0);
    let (mut publishing, mut is_listed) = (FuturesOrdered::new(), false);
    loop {
        while !is_listed && publishing.len() < AT_ONCE {
            match files.next(client, profile).await? {
                Some((file, done)) => {
                    publishing.push_back(entry(&reader, file, done, profile, may_publish, &progress));
                }
                None => is_listed = true,
            }
        }
        let Some(published) = publishing.next().await else { break };
        let Some((file, done)) = published? else { continue };
        let name = file.strip_prefix(path).unwrap_or(&file);
        count += 1;
        if count > MOST_FILES {
            return Err(DfsError::new(ErrorCode::LimitExceeded, "the folder has more than a million files"));
        }
        match done {
            Some(done) => {
                tree.add(name, profile.file_cid(&done.root, done.size), done.size, done.dag_size)?;
                if !done.is_published
                    && let Some(unpublished) = &mut unpublished
                {
                    unpublished.push((file, done.root));
                }
            }
            None => tree.go_to(name.strip_suffix('/'))?,
        }
    }
    if count == 0 {
        return Err(DfsError::new(ErrorCode::NotFound, format!("there are no files in {path}")));
    }
    tree.finish()
}

/// The files of a folder by their keys, and what is published of them.
struct Files {
    listed: BoxStream<'static, Result<ListEntry>>,
    /// In the same order. Those of earlier files are gone.
    published: VecDeque<PublicationInfo>,
    next_page: Option<ListPublicationsRequest>,
}

impl Files {
    async fn next(
        &mut self,
        client: &Client,
        profile: Profile,
    ) -> Result<Option<(FileInfo, Option<PublicationInfo>)>> {
        while let Some(entry) = self.listed.next().await {
            if let Some(Kind::File(file)) = entry?.kind {
                let done = self.published(client, &file, profile).await?;
                return Ok(Some((file, done)));
            }
        }
        Ok(None)
    }

    /// The publication of this version, if there is one.
    async fn published(
        &mut self,
        client: &Client,
        file: &FileInfo,
        profile: Profile,
    ) -> Result<Option<PublicationInfo>> {
        loop {
            while let Some(next) = self.published.pop_front() {
                if next.path > file.path {
                    self.published.push_front(next);
                    return Ok(None);
                }
                if next.path == file.path && is_of(&next, file.version, profile) {
                    return Ok(Some(next));
                }
            }
            let Some(request) = self.next_page.take() else { return Ok(None) };
            let page = list(client, request.clone()).await?;
            self.published = page.publications.into();
            if !page.next_page.is_empty() {
                self.next_page = Some(ListPublicationsRequest { page: page.next_page, ..request });
            }
        }
    }
}

/// What a folder needs to know of a file.
struct Hashed {
    root: Digest,
    size: u64,
    dag_size: u64,
    is_published: bool,
}

impl Hashed {
    fn published(done: &PublicationInfo) -> Result<Self> {
        let root: Digest = done.root[..].try_into().map_err(|_| strange())?;
        Ok(Self { root, size: done.size, dag_size: done.dag_size, is_published: true })
    }
}

/// Hashes a file if it is not published yet, and publishes it if it may. It comes with its path, and with nothing else if it
/// only marks a folder, as some S3 tools do. None: it was deleted after it was listed.
async fn entry(
    client: &Client,
    file: FileInfo,
    done: Option<PublicationInfo>,
    profile: Profile,
    may_publish: bool,
    progress: &(impl Fn(u64, u64) + Sync),
) -> Result<Option<(String, Option<Hashed>)>> {
    if file.size == 0 && file.path.ends_with('/') {
        return Ok(Some((file.path, None)));
    }
    let hashing = async {
        if let Some(done) = done {
            return Hashed::published(&done);
        }
        let mut content = client.open_read(&file.path, ReadRange::default()).await?;
        if may_publish {
            let done = publish_content(client, content, profile, |bytes| progress(0, bytes)).await?;
            return Hashed::published(&done);
        }
        let digests = read_digests(&mut content, profile, |bytes| progress(0, bytes)).await?;
        let (size, dag_size) = (digests.layout.size(), digests.layout.dag_size());
        Ok(Hashed { root: digests.root(), size, dag_size, is_published: false })
    };
    match hashing.await {
        Ok(done) => {
            progress(1, 0);
            Ok(Some((file.path, Some(done))))
        }
        Err(error) if error.code.is_not_found() => Ok(None),
        Err(error) => Err(error.context(&file.path)),
    }
}

fn strange() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the metadata service names a publication without a root")
}
