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
use ipfs_format::{Digest, Profile, hidden_part};

use super::tree::FolderTree;
use super::{FolderBlocks, is_of, list, publish_content, read_digests, send_digests, send_folder};
use crate::{DfsError, ErrorCode, Result};

/// Files that are published at once. Small ones take little but round trips.
const AT_ONCE: usize = 16;
/// The content of each that is in memory. One chunk always is, and it can be larger.
const FILE_BYTES: u64 = 16 * MIB;
/// The most files of a folder. About 300 bytes of each are in memory.
const MOST_FILES: u64 = 1_000_000;
/// Of the hidden files and folders that were left out. The others are only counted.
const MOST_NAMED: usize = 5;

/// What becomes of the files and folders in a published folder whose names begin with a dot. They often hold secrets, as `.env` does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HiddenFiles {
    LeaveOut,
    Publish,
}

/// The hidden files and folders that were not published. A hidden folder counts once.
#[derive(Debug, Default)]
pub struct LeftOut {
    pub count: u64,
    /// The first ones, from the published folder on. That of a folder ends with a slash.
    pub paths: Vec<String>,
    last: String,
}

impl LeftOut {
    /// The files of one hidden folder must come one after the other.
    pub fn add(&mut self, path: &str) {
        if self.last != path {
            self.count += 1;
            self.last = path.to_owned();
            self.paths.extend((self.paths.len() < MOST_NAMED).then(|| path.to_owned()));
        }
    }
}

/// Publishes all files whose keys begin with `path` and a slash, and then the folder. `path` is `/bucket/folder`, or only
/// `/bucket`. `progress` is called with the files that were published and the bytes that were read since it was called last.
///
/// Hidden files and folders are left out. Other programs can change files meanwhile. Each file is in the folder as it was when it was read.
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
    Ok(publish_folder_with(client, path, profile, HiddenFiles::LeaveOut, progress).await?.0)
}

/// The same with a choice about hidden files. It also says what was left out.
///
/// # Errors
/// As [`publish_folder`].
pub async fn publish_folder_with(
    client: &Client,
    path: &str,
    profile: Profile,
    hidden: HiddenFiles,
    progress: impl Fn(u64, u64) + Send + Sync,
) -> Result<(PublicationInfo, LeftOut)> {
    let (bucket, key) = split_path(path)?;
    let slash = if key.is_empty() || key.ends_with('/') { "" } else { "/" };
    let path = format!("/{bucket}/{key}{slash}");
    let (blocks, left_out) = folder_blocks(client, &path, profile, hidden, None, progress).await?;
    Ok((send_folder(client, &path, profile, blocks).await?, left_out))
}

/// Publishes a folder with its hidden files, but only if it has this root. None: it has another one, and nothing was published. `path` ends with a slash.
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
    let (blocks, _) =
        folder_blocks(client, path, profile, HiddenFiles::Publish, Some(&mut unpublished), progress).await?;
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
    hidden: HiddenFiles,
    mut unpublished: Option<&mut Vec<(String, Digest)>>,
    progress: impl Fn(u64, u64) + Send + Sync,
) -> Result<(FolderBlocks, LeftOut)> {
    let (bucket, key) = split_path(path)?;
    let reader = client.with_memory_bytes(FILE_BYTES);
    let listing = Listing::under(bucket.as_str(), key);
    let mut files = Files {
        listed: client.list_all(listing).boxed(),
        published: VecDeque::new(),
        next_page: Some(ListPublicationsRequest { prefix: path.to_owned(), ..Default::default() }),
    };
    let may_publish = unpublished.is_none();
    let (mut tree, mut entries, mut left_out) = (FolderTree::new(profile), 0, LeftOut::default());
    let (mut publishing, mut is_listed) = (FuturesOrdered::new(), false);
    let (mut has_files, mut previous) = (false, String::new());
    loop {
        while !is_listed && publishing.len() < AT_ONCE {
            match files.next(client, profile).await? {
                Some((mut file, done)) => {
                    let name = file.path.strip_prefix(path).unwrap_or_default();
                    if let Some(part) = hidden_part(name).filter(|_| hidden == HiddenFiles::LeaveOut) {
                        left_out.add(part);
                        // The folder around it stays, as with `ipfs add`. So the file becomes the marker of that folder.
                        let Some((around, _)) = part.trim_end_matches('/').rsplit_once('/') else { continue };
                        (file.path, file.size) = (format!("{path}{around}/"), 0);
                    }
                    publishing.push_back(entry(&reader, file, done, profile, may_publish, &progress));
                }
                None => is_listed = true,
            }
        }
        let Some(published) = publishing.next().await else { break };
        let Some((file, done)) = published? else { continue };
        let name = file.strip_prefix(path).unwrap_or(&file);
        // Markers in a row of the same folder take no memory.
        entries += u64::from(file != previous);
        has_files |= done.is_some();
        previous.clone_from(&file);
        if entries > MOST_FILES {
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
    if !has_files && left_out.count > 0 {
        let message =
            format!("there are only hidden files in {path}, and those are published only on request");
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("only_hidden_files"));
    }
    if entries == 0 {
        return Err(DfsError::new(ErrorCode::NotFound, format!("there are no files in {path}")));
    }
    Ok((tree.finish()?, left_out))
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
