//! A body becomes a file, or a part of a multipart upload. Content is sealed and sent while more of it comes in.

use std::pin::pin;
use std::time::Duration;

use dfs_client::v1::{Checksum, CommitUploadResponse, EntityTag, Expiration};
use dfs_client::{Client, DfsError, ErrorCode, PutOptions, UploadId, Writer};
use dfs_types::PrincipalId;
use dfs_types::limits::MAX_INLINE_BYTES;
use server_kit::request_id;
use tokio::time::timeout;

use super::checksums::OfObject;
pub use super::claims::Claims;
use super::cut::{Chunk, Cutter, SHORT_CHUNKS, SHORT_CHUNKS_OF_PART};
use super::digests::Found;
use crate::Gateway;
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::telemetry;

/// As [`Writer::keep_alive`] asks for.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Content that is durable.
#[derive(Clone, Debug)]
pub struct Stored {
    pub size: u64,
    pub etag: EntityTag,
    pub checksum: Option<Checksum>,
    /// 0 for a part.
    pub version: u64,
    /// S3 names the version by its number.
    pub own_id: bool,
    pub expiration: Option<Expiration>,
}

/// A part of a multipart upload.
#[derive(Clone, Copy, Debug)]
pub struct PartOf {
    pub upload: UploadId,
    pub number: u32,
}

/// Writes a body to a file. Nothing is visible before all of it was checked. Its memory counts for `user`.
///
/// # Errors
/// [`Fault::WrongContent`] if it is not what the caller says; else what keeps it from being read or stored.
pub async fn put(
    gateway: &Gateway,
    user: PrincipalId,
    client: &Client,
    path: &str,
    incoming: Incoming,
    claims: &Claims,
    options: PutOptions,
) -> Result<Stored, Fault> {
    let length = incoming.length().unwrap_or(0);
    let md5_bytes = gateway.behaviour.md5_bytes;
    // A caller who may not write here, or has no room left, is refused before the content is sent. Short content that is on its
    // way anyhow is read first, which saves calls.
    let read_first = if incoming.awaits_continue() { MAX_INLINE_BYTES as u64 } else { Writer::SHORT_BYTES };
    let mut body =
        Cutter::new(&gateway.incoming, user, incoming, claims, SHORT_CHUNKS, md5_bytes, &gateway.md5)?;
    // Inline content is sealed by the metadata service, with the cluster's keys alone.
    let mut writer = if length > read_first || claims.customer_key.is_some() {
        let (client, path) = (client.clone(), path.to_owned());
        begun(async move { client.write(&path, length, options.policy).await }).await?
    } else {
        let first = body.next().await?;
        if body.has_ended() && first.plain.bytes().len() <= MAX_INLINE_BYTES {
            return put_small(client, path, body, first, claims, options).await;
        }
        let expected = if body.has_ended() { body.size() } else { length };
        let (client, path) = (client.clone(), path.to_owned());
        begun(async move {
            client.write_from_chunk(&path, expected, options.policy, first.plain, first.permit).await
        })
        .await?
    };
    pour(&mut body, claims, &mut writer).await?;
    let size = body.size();
    let found = finish(body, claims).await?;
    let done = writer.commit_in_full(found.content, &describe(&found, options)).await?;
    Ok(stored(size, found, done))
}

/// Everything has come, and goes to the metadata service in one call.
async fn put_small(
    client: &Client,
    path: &str,
    body: Cutter,
    all: Chunk,
    claims: &Claims,
    options: PutOptions,
) -> Result<Stored, Fault> {
    let found = finish(body, claims).await?;
    let size = all.plain.bytes().len() as u64;
    let done =
        client.put_small(&path.parse()?, all.plain.into_bytes().freeze(), &describe(&found, options)).await?;
    Ok(stored(size, found, done))
}

/// Writes a body to a part. `path` is that of the whole.
///
/// # Errors
/// As [`put`].
pub async fn put_part(
    gateway: &Gateway,
    user: PrincipalId,
    client: &Client,
    path: &str,
    part: PartOf,
    incoming: Incoming,
    claims: &Claims,
) -> Result<Stored, Fault> {
    let length = incoming.length().unwrap_or(0);
    let md5_bytes = gateway.behaviour.md5_bytes;
    let mut body = Cutter::new(
        &gateway.incoming,
        user,
        incoming,
        claims,
        SHORT_CHUNKS_OF_PART,
        md5_bytes,
        &gateway.md5,
    )?;
    body.skip_content_hash(claims);
    let (client, path) = (client.clone(), path.to_owned());
    let mut writer = begun(async move { client.write_part(&path, part.upload, length).await }).await?;
    pour(&mut body, claims, &mut writer).await?;
    let size = body.size();
    let found = finish(body, claims).await?;
    writer.keep_as_part(part.number, etag(&found), found.checksum.clone()).await?;
    telemetry::came_in(size);
    Ok(Stored {
        size,
        etag: etag(&found),
        checksum: found.checksum,
        version: 0,
        own_id: false,
        expiration: None,
    })
}

/// Begins an upload, in a task of its own. If the caller goes away in the middle of that, the task still ends, and drops
/// the upload that nobody waits for.
async fn begun(
    work: impl Future<Output = dfs_client::Result<Writer>> + Send + 'static,
) -> Result<Writer, Fault> {
    let begun = tokio::spawn(request_id::carry(work)).await;
    Ok(begun.map_err(|_| DfsError::new(ErrorCode::Internal, "beginning an upload has failed"))??)
}

/// Hands all that comes to the writer.
async fn pour(body: &mut Cutter, claims: &Claims, writer: &mut Writer) -> Result<(), Fault> {
    if let Some(key) = &claims.customer_key {
        writer.encrypt_with(key.clone())?;
    }
    while !body.has_ended() {
        let mut next = pin!(body.next());
        let chunk = loop {
            match timeout(KEEP_ALIVE, &mut next).await {
                Ok(chunk) => break chunk?,
                // Boxed, because few bodies need it.
                Err(_) => Box::pin(writer.keep_alive()).await?,
            }
        };
        if !chunk.plain.bytes().is_empty() {
            writer.push_chunk(chunk.plain, chunk.permit).await?;
        }
    }
    Ok(())
}

/// Compares the body with the claims. Under a customer's key, the ETag is no hash of the plaintext, as in S3.
async fn finish(body: Cutter, claims: &Claims) -> Result<Found, Fault> {
    let found = body.finish(claims).await?;
    Ok(match &claims.customer_key {
        Some(key) => Found { content: found.content.map(|hash| key.blinded(&hash)), md5: None, ..found },
        None => found,
    })
}

/// Adds what was computed to what is kept with the file.
fn describe(found: &Found, mut options: PutOptions) -> PutOptions {
    options.etag = Some(etag(found));
    options.user_metadata.extend(found.checksum.as_ref().map(|one| OfObject::of_content(one).kept()));
    options
}

fn stored(size: u64, found: Found, done: CommitUploadResponse) -> Stored {
    telemetry::came_in(size);
    let etag = etag(&found);
    Stored {
        size,
        etag,
        checksum: found.checksum,
        version: done.version,
        own_id: done.own_id,
        expiration: done.expiration,
    }
}

/// The MD5 hash of the content. If nobody has computed it, a part of another hash, in the form of a multipart upload.
fn etag(found: &Found) -> EntityTag {
    match found.md5 {
        Some(md5) => EntityTag { digest: md5.to_vec().into(), parts: 0 },
        None => {
            let content = found.content.expect("a body without an MD5 hash has a content hash");
            EntityTag { digest: content[..16].to_vec().into(), parts: 1 }
        }
    }
}
