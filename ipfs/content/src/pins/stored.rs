//! Publishes again what a pin has stored already. Its owner can have unpublished it, and then perhaps nobody else has the
//! content. The owner can also have changed a file, which a pin must not undo, or have put private files beside it. So nothing
//! is published before it is known to be a part of the pinned CID.

use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, Progress, ReadRange};
use futures::TryStreamExt as _;
use ipfs_format::{Cid, Digest, FileDigester, FileDigests, Layout, Profile, digest_of, inline_block};

use crate::publish::{OF_ONE_FILE, finish, hash, list, publish_folder_with_root, read_digests, send_digests};
use crate::{Blocks, DfsError, ErrorCode, Result, read_file};

/// The path at which a file of a pin is to be.
pub(super) enum Place {
    /// The file can be put there with this condition.
    Free { if_version: u64 },
    /// It is there already.
    Filled { version: u64, digests: Box<FileDigests> },
}

/// Finds out whether a file has to be stored at a path.
///
/// # Errors
/// `already_exists` if a file with other content is there. It can be the only copy of somebody's work.
pub(super) async fn look_at<B: Blocks>(
    client: &Client,
    blocks: &B,
    path: &str,
    cid: &Cid,
    profile: Profile,
    size: u64,
) -> Result<Place> {
    let mut content = match client.open_read(path, ReadRange::default()).await {
        Ok(content) if !content.info.deleted => content,
        Err(error) if error.code != ErrorCode::NotFound => return Err(error),
        _ => return Ok(Place::Free { if_version: 0 }),
    };
    let version = content.info.version;
    if content.info.size == size {
        let digests = match read_digests(&mut content, profile, |_| {}).await {
            Ok(digests) => Box::new(digests),
            Err(error) if error.is_retryable() => return Err(error),
            // What is damaged here can perhaps be had from others.
            Err(_) => return Ok(Place::Free { if_version: version }),
        };
        let mut wanted = digest_of(cid);
        if inline_block(cid).is_some() {
            let (mut pieces, mut digester) =
                (read_file(blocks.clone(), *cid, 0..size), FileDigester::new(profile));
            while let Some(bytes) = pieces.try_next().await? {
                digester = hash(digester, bytes).await?;
            }
            wanted = Some(finish(digester).await?.root());
        }
        if wanted == Some(digests.root()) {
            return Ok(Place::Filled { version, digests });
        }
    }
    let message = format!("{path:?} has other content than the pin: move or delete this file first");
    Err(DfsError::new(ErrorCode::AlreadyExists, message))
}

/// Publishes the file or folder at a path under this CID, if all of it was stored. None: there is none, or it is something else.
pub(super) async fn publish_stored(
    client: &Client,
    cid: &Cid,
    path: &str,
    progress: &Progress,
) -> Result<Option<PublicationInfo>> {
    let Some(wanted) = digest_of(cid) else { return Ok(None) };
    let request =
        ListPublicationsRequest { prefix: path.to_owned(), limit: OF_ONE_FILE, ..Default::default() };
    let published = list(client, request).await?.publications;
    // Perhaps only some of its files were unpublished.
    let has_folder = published.iter().any(|found| found.folder && found.root[..] == wanted[..]);
    if !published.is_empty() && !has_folder {
        // Somebody is still storing it, or was when it was broken off.
        return Ok(None);
    }
    if let Some(done) = publish_stored_file(client, cid, path, progress).await? {
        return Ok(Some(done));
    }
    let folder = format!("{path}/");
    for profile in likely(cid, &wanted) {
        let count = |files: u64, bytes: u64| {
            progress.add_done(bytes);
            (0..files).for_each(|_| progress.add_file());
        };
        match publish_folder_with_root(client, &folder, profile, &wanted, count).await {
            // There are other files, or the folder had links, or another program has made other blocks of its names.
            Ok(None) => {}
            Ok(done) => return Ok(done),
            Err(error) if error.is_retryable() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(None)
}

/// Publishes the file at a path if it has this CID. None: there is none, or it is something else.
pub(super) async fn publish_stored_file(
    client: &Client,
    cid: &Cid,
    path: &str,
    progress: &Progress,
) -> Result<Option<PublicationInfo>> {
    let Some(wanted) = digest_of(cid) else { return Ok(None) };
    for profile in likely(cid, &wanted) {
        match file(client, cid, path, profile, progress).await {
            Ok(None) => {}
            Ok(done) => return Ok(done),
            Err(error) if error.is_retryable() => return Err(error),
            // What is damaged here can perhaps be had from others.
            Err(_) => break,
        }
    }
    Ok(None)
}

/// The profiles in which the content can have this CID, the most likely one first.
fn likely(cid: &Cid, digest: &Digest) -> Vec<Profile> {
    let oldest = Profile::UnixfsV0_2015;
    if oldest.folder_cid(digest) == *cid {
        return vec![oldest];
    }
    // Addresses often have an old CID in its new form.
    vec![Profile::UnixfsV1_2025, Profile::V1Raw256K174, oldest]
}

async fn file(
    client: &Client,
    cid: &Cid,
    path: &str,
    profile: Profile,
    progress: &Progress,
) -> Result<Option<PublicationInfo>> {
    let mut content = match client.open_read(path, ReadRange::default()).await {
        Ok(content) => content,
        Err(error) if error.code.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    let layout = Layout::new(profile, content.info.size);
    if content.info.deleted || layout.codec(layout.root()) != cid.codec() {
        return Ok(None);
    }
    let digests = read_digests(&mut content, profile, |bytes| progress.add_done(bytes)).await?;
    if digest_of(cid) != Some(digests.root()) {
        return Ok(None);
    }
    progress.add_file();
    send_digests(client, path, content.info.version, digests).await.map(Some)
}
