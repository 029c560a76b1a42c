//! Publishing: the content is read once, its digests are computed on the way, and only these are stored. That is 0.012 % of the
//! content.

mod folder;
mod send;
mod tree;

use std::collections::HashSet;

use bytes::Bytes;
use dfs_client::v1::{
    BlockPlace, ListPublicationsRequest, ListPublicationsResponse, PublicationInfo, PublishRequest,
};
use dfs_client::{Client, FileRef, ReadRange, ReadStream};
use dfs_types::limits::{KIB, MAX_BLOCKS_IN_PAGE, PUBLISHED_PAGE_BYTES};
use futures::StreamExt as _;
use ipfs_format::{Digest, FileDigester, FileDigests, Profile, fingerprint};

pub(crate) use folder::publish_folder_with_root;
pub use folder::{HiddenFiles, LeftOut, publish_folder, publish_folder_with};
pub use tree::FolderTree;

use crate::{DfsError, ErrorCode, Result};

/// The blocks above the content of shorter files are computed where they are needed.
const SHORT_FILE: u64 = 1024 * 1024 * KIB;
/// Shorter pieces are hashed where they arrive. All others would keep other tasks waiting.
const SHORT_PIECE: usize = 64 * KIB as usize;
/// Lists begin with the shortest key, and with the newest publications of each. So a list of one path needs no more than these.
pub(crate) const OF_ONE_FILE: u32 = 16;

/// Asks whether anything can be published in a bucket. Somebody who stores files only to publish them should know that
/// before.
///
/// # Errors
/// `permission_denied` says why it cannot.
pub async fn must_be_open(client: &Client, bucket: &str) -> Result<()> {
    match client.bucket(bucket).await?.publishing_refused {
        refused if refused.is_empty() => Ok(()),
        refused => Err(DfsError::new(ErrorCode::PermissionDenied, refused)),
    }
}

/// Publishes a file as it is now, or in the version that `file` names. `progress` is called with the number of bytes that were
/// read since it was called last. Nothing is read if this version is published already. The publication is
/// [standalone](make_standalone).
///
/// The digests are in memory until all are sent: 125 MB for 1 TB of content.
///
/// # Errors
/// `permission_denied` for those who may not decide who reads the file.
pub async fn publish_file(
    client: &Client,
    file: FileRef,
    profile: Profile,
    progress: impl FnMut(u64) + Send,
) -> Result<PublicationInfo> {
    let mut content = client.open_read(file, ReadRange::default()).await?;
    match published(client, &content.info.path, content.info.version, profile).await? {
        Some(done) => make_standalone(client, done).await,
        None => {
            let digests = read_digests(&mut content, profile, progress).await?;
            let request = file_request(&content.info.path, content.info.version, &digests);
            send::send(client, PublishRequest { standalone: true, ..request }, digests.data.into(), &[]).await
        }
    }
}

/// Notes that a published file is wanted for its own sake. Otherwise it ends with the last published folder that names it.
///
/// # Errors
/// As [`publish_file`].
pub async fn make_standalone(client: &Client, file: PublicationInfo) -> Result<PublicationInfo> {
    if file.standalone || file.folder {
        return Ok(file);
    }
    let PublicationInfo { path, version, profile, root, size, dag_size, data_bytes, .. } = file;
    let same =
        PublishRequest { path, version, profile, root, size, dag_size, data_bytes, ..Default::default() };
    client.publish(PublishRequest { standalone: true, ..same }).await
}

/// Publishes a version of a file whose content the caller has hashed already. If it was broken off before, it goes on.
///
/// # Errors
/// As [`publish_file`]; `already_exists` if the same version was published with other digests.
pub async fn send_digests(
    client: &Client,
    path: &str,
    version: u64,
    digests: FileDigests,
) -> Result<PublicationInfo> {
    let request = file_request(path, version, &digests);
    send::send(client, request, digests.data.into(), &[]).await
}

fn file_request(path: &str, version: u64, digests: &FileDigests) -> PublishRequest {
    PublishRequest {
        path: path.to_owned(),
        version,
        profile: digests.layout.profile().number(),
        root: digests.root().to_vec().into(),
        size: digests.layout.size(),
        dag_size: digests.layout.dag_size(),
        ..Default::default()
    }
}

/// The blocks of a folder and of all folders in it.
pub struct FolderBlocks {
    pub root: Digest,
    /// Of all files below.
    pub size: u64,
    /// The bytes of all blocks, also of those of files, as a link to the folder says.
    pub dag_size: u64,
    /// In any order.
    pub blocks: Vec<(Digest, Vec<u8>)>,
}

/// Publishes a folder whose blocks the caller has made already. If it was broken off before, it goes on. Its files must be
/// published before, at or below `path`: the folder is served only while one of them is.
///
/// # Errors
/// As [`publish_file`].
pub async fn send_folder(
    client: &Client,
    path: &str,
    profile: Profile,
    folder: FolderBlocks,
) -> Result<PublicationInfo> {
    let request = PublishRequest {
        path: path.to_owned(),
        folder: true,
        profile: profile.number(),
        root: folder.root.to_vec().into(),
        size: folder.size,
        dag_size: folder.dag_size,
        ..Default::default()
    };
    let (data, places) = joined(folder.blocks);
    send::send(client, request, data.into(), &places).await
}

/// The blocks one after the other, and where each is.
fn joined(blocks: Vec<(Digest, Vec<u8>)>) -> (Vec<u8>, Vec<BlockPlace>) {
    let (mut data, mut places, mut known) = (Vec::new(), Vec::new(), HashSet::new());
    // The piece in which the last block begins, and how many blocks begin there.
    let (mut piece, mut begun) = (0, 0);
    for (digest, block) in blocks {
        // Two folders with the same content are one block.
        if known.insert(digest) {
            if data.len() / PUBLISHED_PAGE_BYTES > piece {
                (piece, begun) = (data.len() / PUBLISHED_PAGE_BYTES, 0);
            }
            // Symbolic links can be very short.
            if begun == MAX_BLOCKS_IN_PAGE {
                (piece, begun) = (piece + 1, 0);
                data.resize(piece * PUBLISHED_PAGE_BYTES, 0);
            }
            begun += 1;
            let (offset, length) = (data.len() as u64, block.len() as u32);
            places.push(BlockPlace { fingerprint: fingerprint(&digest), offset, length });
            data.extend(block);
        }
    }
    (data, places)
}

/// The publication of this version with this profile, if all of it is there.
async fn published(
    client: &Client,
    path: &str,
    version: u64,
    profile: Profile,
) -> Result<Option<PublicationInfo>> {
    let request =
        ListPublicationsRequest { prefix: path.to_owned(), limit: OF_ONE_FILE, ..Default::default() };
    let found = list(client, request).await?.publications;
    Ok(found.into_iter().find(|found| found.path == path && is_of(found, version, profile)))
}

/// A page of what is published. Somebody who may publish a file need not be allowed to list the bucket, and gets an empty
/// page then.
pub(crate) async fn list(
    client: &Client,
    request: ListPublicationsRequest,
) -> Result<ListPublicationsResponse> {
    match client.list_publications(request).await {
        // Without the right to list a bucket, it looks as if there were none.
        Err(DfsError { code: ErrorCode::PermissionDenied | ErrorCode::BucketNotFound, .. }) => {
            Ok(ListPublicationsResponse::default())
        }
        answer => answer,
    }
}

fn is_of(publication: &PublicationInfo, version: u64, profile: Profile) -> bool {
    !publication.folder
        && !publication.deleted
        && publication.version == version
        && publication.profile == profile.number()
        && publication.stored_bytes == publication.data_bytes
}

async fn publish_content(
    client: &Client,
    mut content: ReadStream,
    profile: Profile,
    progress: impl FnMut(u64) + Send,
) -> Result<PublicationInfo> {
    let digests = read_digests(&mut content, profile, progress).await?;
    send_digests(client, &content.info.path, content.info.version, digests).await
}

/// Reads a file to its end, and computes the digests of its blocks.
pub(crate) async fn read_digests(
    content: &mut ReadStream,
    profile: Profile,
    mut progress: impl FnMut(u64) + Send,
) -> Result<FileDigests> {
    let mut digester = FileDigester::new(profile);
    while let Some(bytes) = content.next().await {
        let bytes = bytes?;
        progress(bytes.len() as u64);
        digester = hash(digester, bytes).await?;
    }
    let digests = finish(digester).await?;
    if digests.layout.size() != content.info.size {
        return Err(DfsError::new(ErrorCode::Integrity, "the file has another length than it should"));
    }
    Ok(digests)
}

/// Hashes the next bytes of a file.
pub(crate) async fn hash(mut digester: FileDigester, bytes: Bytes) -> Result<FileDigester> {
    if bytes.len() <= SHORT_PIECE {
        digester.push(&bytes);
        return Ok(digester);
    }
    let hashing = move || {
        digester.push(&bytes);
        digester
    };
    tokio::task::spawn_blocking(hashing).await.map_err(died)
}

/// The digests of a file after all its bytes.
pub(crate) async fn finish(digester: FileDigester) -> Result<FileDigests> {
    if digester.size() <= SHORT_FILE {
        return Ok(digester.finish());
    }
    tokio::task::spawn_blocking(move || digester.finish()).await.map_err(died)
}

fn died(_: tokio::task::JoinError) -> DfsError {
    DfsError::new(ErrorCode::Internal, "the thread that hashes a file died")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_blocks_are_sent_once() {
        let blocks = [(1, "folder"), (2, "another"), (1, "folder"), (3, "root")];
        let blocks = blocks.map(|(digest, block)| ([digest; 32], block.as_bytes().to_vec()));
        let (data, places) = joined(blocks.to_vec());
        assert_eq!(data, b"folderanotherroot");
        let places: Vec<_> =
            places.iter().map(|place| (place.fingerprint as u8, place.offset, place.length)).collect();
        assert_eq!(places, [(1, 0, 6), (2, 6, 7), (3, 13, 4)]);
    }

    /// A folder with a few thousand short links, such as a set of icons, could not be published.
    #[test]
    fn not_too_many_blocks_begin_in_a_piece() {
        let blocks = (0..5000u32).map(|number| {
            let mut digest = [0; 32];
            digest[..4].copy_from_slice(&number.to_be_bytes());
            (digest, number.to_be_bytes().to_vec())
        });
        let (data, places) = joined(blocks.collect());
        assert_eq!(data.len(), 2 * PUBLISHED_PAGE_BYTES + (5000 - 2 * MAX_BLOCKS_IN_PAGE) * 4);
        for (number, place) in (0u32..).zip(&places) {
            assert_eq!(data[place.offset as usize..][..4], number.to_be_bytes());
        }
        for piece in places.chunk_by(|a, b| a.offset / 65_536 == b.offset / 65_536) {
            assert!(piece.len() <= MAX_BLOCKS_IN_PAGE);
        }
    }
}
