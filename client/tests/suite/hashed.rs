//! A chunk's key follows from its hash, so the SDK takes no caller's word for it.

use bytes::BytesMut;
use dfs_client::{ChunkHasher, ErrorCode, Memory, PutOptions};
use fake_cluster::Cluster;

fn hash(content: &[u8]) -> [u8; 32] {
    blake3::hash(content).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_with_the_hash_of_another_is_refused() {
    let cluster = Cluster::start(3).await;
    let (client, memory) = (&cluster.client, Memory::new(8 << 20));
    // Long chunks are hashed on another thread.
    for length in [10, 300_000] {
        let (first, second) = (vec![1; length], vec![2; length]);
        let buffer = |content: &[u8]| BytesMut::from(content);
        let permit = || memory.take(length as u64);

        let begun =
            client.write_from("/bucket/f", 0, None, buffer(&second), hash(&first), permit().await).await;
        assert_eq!(begun.err().map(|error| error.code), Some(ErrorCode::InvalidArgument));
        assert_eq!(cluster.world.lock().metadata.open_uploads(), 0);

        let begun =
            client.write_from("/bucket/f", 0, None, buffer(&first), hash(&first), permit().await).await;
        let mut writer = begun.unwrap();
        let refused = writer.push_hashed(buffer(&second), hash(&first), permit().await).await;
        assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidArgument);
        writer.push_hashed(buffer(&second), hash(&second), permit().await).await.unwrap();
        writer.commit(None, &PutOptions::default()).await.unwrap();
        assert_eq!(client.read("/bucket/f").await.unwrap(), [first, second].concat());
    }
}

#[test]
fn a_hashed_chunk_has_the_hash_of_its_bytes_however_they_came() {
    let content: Vec<u8> = (0..200_001_usize).map(|at| (at % 251) as u8).collect();
    for piece in [999, 65_536, 70_000, content.len()] {
        let mut hasher = ChunkHasher::default();
        for bytes in content.chunks(piece) {
            hasher.grow_to((hasher.bytes().len() + bytes.len()) as u64);
            hasher.extend(bytes);
        }
        let (chunk, state) = hasher.finish();
        assert_eq!((chunk.bytes(), chunk.hash()), (&content[..], hash(&content)));
        assert_eq!(state.finalize(), blake3::hash(&content));
    }
}
