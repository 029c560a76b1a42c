//! Puts one chunk of an upload that was begun over REST. `dfsctl chunk put` uses it, for people who work with the REST
//! interface by hand.

use bytes::{Bytes, BytesMut};
use chunk_format::seal::sealed_length;
use dfs_types::{ChunkId, Secret, UploadId};

use super::calls::{self, Begun};
use super::chunk::{Upload, Wish, deliver};
use super::hashed::HashedChunk;
use super::sealing::Sealing;
use crate::progress::Progress;
use crate::{Client, Result};

/// A chunk that was sealed and sent. It is not `Debug`, because it holds the secret of the chunk.
pub struct PutChunk {
    pub index: u32,
    pub chunk_id: ChunkId,
    /// Plaintext bytes.
    pub size: u64,
    /// The secret of the chunk, which the commit stores encrypted.
    pub secret: Secret<32>,
    /// Empty if the cluster had the chunk already.
    pub receipts: Vec<Bytes>,
}

impl Client {
    /// Seals and sends chunk `index` of an open upload. `plain` has 1 byte to 64 MiB, and is never compressed.
    pub async fn put_chunk(&self, upload: UploadId, index: u32, plain: Bytes) -> Result<PutChunk> {
        let info = calls::upload_info(self, upload).await?;
        let size = plain.len() as u64;
        let mut buffer = BytesMut::with_capacity(sealed_length(size) as usize);
        buffer.extend_from_slice(&plain);
        let session = Upload::new(self, Begun::of(upload, &info), Progress::new());
        let Sealing { chunk: sealed, secret, .. } =
            session.seal(HashedChunk::of(buffer).await?, false).await?;
        let wish = Wish {
            id: sealed.id,
            bytes: &sealed.bytes,
            // The leader checks a secret against a replica, which a chunk in a bucket with a code may lack.
            must_send: session.code.is_some(),
            known: false,
            to_stripe: None,
            plan: None,
        };
        let receipts = deliver(&session, wish).await?.receipts;
        Ok(PutChunk { index, chunk_id: sealed.id, size, secret, receipts })
    }
}
