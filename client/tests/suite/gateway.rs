//! What a gateway uses of the SDK: files that are written chunk by chunk, and many reads that share memory.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dfs_client::{ChunkCache, Client, Config, CustomerKey, ErrorCode, Memory, PutOptions, ReadRange, Writer};
use dfs_types::error::Need;
use dfs_types::{OsEntropy, Secret};
use fake_cluster::{CLUSTER, Cluster};
use futures::{FutureExt as _, TryStreamExt};
use transport::Role;

const MIB: usize = 1 << 20;

fn data(length: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new_keyed(&[seed; 32]).finalize_xof().fill(&mut bytes);
    bytes
}

/// Hands over the next chunk when there is memory for it.
async fn push(writer: &mut Writer, memory: &Memory, content: &[u8]) -> dfs_client::Result<()> {
    let permit = memory.take(content.len() as u64).await;
    let mut chunk = Writer::buffer(content.len() as u64);
    chunk.extend_from_slice(content);
    writer.push(chunk, permit).await
}

/// A client that has seen nothing lists buckets before it changes anything. A new gateway refused a write to a bucket in which
/// everybody may write, until it had answered somebody else.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_caller_of_a_gateway_may_have_no_credential() {
    let cluster = Cluster::start(3).await;
    cluster.world.lock().metadata.refuses_lists = true;
    let config = Config::new(CLUSTER, cluster.metadata.clone(), Vec::new(), String::new());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    let stranger = gateway.acting_for("dfs_test_key").unwrap();
    stranger.put("/bucket/note", data(100, 7), PutOptions::default()).await.unwrap();
    assert_eq!(stranger.read("/bucket/note").await.unwrap(), data(100, 7));
}

#[tokio::test]
async fn inline_puts_heads_and_gets_are_items_of_streams() {
    let cluster = Cluster::start(3).await;
    let config = Config::new(CLUSTER, cluster.metadata[1..].to_vec(), Vec::new(), String::new());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    let user = gateway.acting_for("dfs_test_key").unwrap();
    // The first calls to each server are ordinary ones.
    for round in 0..100 {
        let contents = [data(4096, round), data(65_536, round)];
        let paths = [format!("/bucket/inline-{round}"), format!("/bucket/chunk-{round}")];
        cluster.client.put(&paths[1], contents[1].clone(), PutOptions::default()).await.unwrap();
        cluster.world.lock().metadata.ordinary_calls = 0;
        user.put(&paths[0], contents[0].clone(), PutOptions::default()).await.unwrap();
        for (path, content) in paths.iter().zip(&contents) {
            assert_eq!(user.stat(path.as_str()).await.unwrap().size, content.len() as u64);
            assert!(user.read(path.as_str()).await.unwrap() == *content);
        }
        if cluster.world.lock().metadata.ordinary_calls == 0 {
            return;
        }
    }
    panic!("each round made ordinary calls");
}

async fn no_upload_is_open(cluster: &Cluster) {
    cluster.world.until(|world| world.metadata.open_uploads() == 0).await;
}

/// A gateway with little memory cuts short chunks. A chunk that was durable gave its memory back only with the next call.
/// Who waited for memory before that call waited for ever.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_of_any_lengths_make_a_file() {
    let cluster = Cluster::start(3).await;
    let content = data(9 * MIB + 77, 1);
    // Only one of the longest chunks has room.
    let memory = Memory::new(2 * MIB as u64);
    let mut writer = cluster.client.write("/bucket/odd", 0, None).await.unwrap();
    let (mut rest, mut chunks) = (&content[..], 0);
    // The first page is full of short ones.
    let lengths = [2 * MIB, 17, 65_536, 65_537, 40_000, 3].into_iter().cycle();
    for length in std::iter::repeat_n(1, 70).chain(lengths) {
        let (chunk, behind) = rest.split_at(length.min(rest.len()));
        push(&mut writer, &memory, chunk).await.unwrap();
        (rest, chunks) = (behind, chunks + 1);
        if rest.is_empty() {
            break;
        }
    }
    let hash = *blake3::hash(&content).as_bytes();
    let done = writer.commit(Some(hash), &PutOptions::default()).await.unwrap();
    assert_eq!(done.size, content.len() as u64);
    assert_eq!(cluster.client.stat("/bucket/odd").await.unwrap().chunks, chunks);
    assert!(cluster.client.read("/bucket/odd").await.unwrap() == content);
    for start in [0, 1, 2 * MIB, 2 * MIB + 17, 2 * MIB + 65_554, 5 * MIB] {
        let range = ReadRange::new(start as u64, 70_000);
        let got = cluster.client.read_range("/bucket/odd", range).await.unwrap();
        assert!(got == content[start..start + 70_000], "from {start}");
    }
    assert_eq!(cluster.world.lock().metadata.aborted, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_is_given_up_or_fails_is_dropped() {
    let cluster = Cluster::start(3).await;
    let memory = Memory::new(8 * MIB as u64);
    let begin = || cluster.client.write("/bucket/f", 0, None);
    let mut given_up = begin().await.unwrap();
    push(&mut given_up, &memory, &data(MIB, 2)).await.unwrap();
    drop(given_up);
    no_upload_is_open(&cluster).await;

    // The bytes are gone when the leader asks for them again.
    let mut failing = begin().await.unwrap();
    push(&mut failing, &memory, &data(MIB, 3)).await.unwrap();
    cluster.world.lock().metadata.miss = vec![(0, Need::Send)];
    let error = failing.commit(None, &PutOptions::default()).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Unavailable, "{error}");
    no_upload_is_open(&cluster).await;

    let mut wrong = begin().await.unwrap();
    assert_eq!(push(&mut wrong, &memory, b"").await.unwrap_err().code, ErrorCode::InvalidArgument);
    drop(wrong);
    no_upload_is_open(&cluster).await;
    assert_eq!(cluster.client.read("/bucket/f").await.unwrap_err().code, ErrorCode::NotFound);
}

/// Reads a whole file piece by piece, and drops each piece before the next one.
async fn read_through(client: &Client, path: &str) -> blake3::Hash {
    let mut stream = client.open_read(path, ReadRange::default()).await.unwrap();
    let mut hash = blake3::Hasher::new();
    while let Some(bytes) = stream.try_next().await.unwrap() {
        hash.update(&bytes);
    }
    hash.finalize()
}

/// Readers who take nothing keep the memory of what was fetched for them. The others waited until there was some again.
#[tokio::test(flavor = "multi_thread")]
async fn ten_readers_get_through_with_memory_for_two() {
    let cluster = Cluster::start(3).await;
    let content = data(9 * MIB + 77, 4);
    cluster.client.put("/bucket/f", content.clone(), PutOptions::default()).await.unwrap();
    let memory = Memory::new(2 * MIB as u64);
    let client = cluster.client.with_shared_memory(&memory);
    let mut slow = Vec::new();
    for _ in 0..8 {
        let mut stream = client.open_read("/bucket/f", ReadRange::default()).await.unwrap();
        let first = stream.try_next().await.unwrap().unwrap();
        slow.push((stream, first));
    }
    let fast = async { tokio::join!(read_through(&client, "/bucket/f"), read_through(&client, "/bucket/f")) };
    let (one, two) = tokio::time::timeout(Duration::from_secs(60), fast).await.expect("others stop them");
    assert!(one == two && one == blake3::hash(&content));

    // The slow ones get everything too, and then all memory is free.
    for (mut stream, first) in slow {
        let mut all = first.to_vec();
        drop(first);
        while let Some(bytes) = stream.try_next().await.unwrap() {
            all.extend_from_slice(&bytes);
        }
        assert!(all == content);
    }
    assert!(client.read("/bucket/f").await.unwrap() == content);
    assert!(memory.try_take(2 * MIB as u64).is_some());
}

/// Eight paused readers held all memory, and every other read went on in groups of 64 KiB.
#[tokio::test(flavor = "multi_thread")]
async fn a_paused_reader_gives_up_its_read_ahead_and_still_gets_everything() {
    let cluster = Cluster::start(3).await;
    let content = data(20 * MIB + 77, 3);
    cluster.client.put("/bucket/f", content.clone(), PutOptions::default()).await.unwrap();
    let memory = Memory::new(16 * MIB as u64);
    let client = cluster.client.with_shared_memory(&memory);
    let mut stream = client.open_read("/bucket/f", ReadRange::new(5, 20 * MIB as u64)).await.unwrap();
    let mut all = Vec::new();
    while all.len() < 6 * MIB {
        all.extend_from_slice(&stream.try_next().await.unwrap().unwrap());
    }
    let freed = tokio::time::timeout(Duration::from_secs(60), memory.take(16 * MIB as u64)).await;
    drop(freed.expect("the read-ahead is kept"));
    // The read still has its plan, so it does not have to ask for this version again.
    cluster.world.lock().metadata.files.remove("/bucket/f");
    while let Some(bytes) = stream.try_next().await.unwrap() {
        all.extend_from_slice(&bytes);
    }
    assert!(all == content[5..5 + 20 * MIB]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parts_of_a_read_follow_its_even_share() {
    let cluster = Cluster::start(3).await;
    cluster.client.put("/bucket/f", data(8 * MIB, 3), PutOptions::default()).await.unwrap();
    let memory = Memory::new(64 * MIB as u64);
    let client = cluster.client.with_shared_memory(&memory);
    for (others, longest) in [(15, 2 * MIB), (999, MIB)] {
        let _others: Vec<_> = (0..others).map(|_| memory.even_share()).collect();
        let stream = client.open_read("/bucket/f", ReadRange::default()).await.unwrap();
        let lengths: Vec<_> = stream.map_ok(|part| part.len()).try_collect().await.unwrap();
        assert_eq!(lengths.iter().max(), Some(&longest), "beside {others}");
    }
}

/// Its caller may be queued for the memory that the guard holds.
#[tokio::test(flavor = "multi_thread")]
async fn a_chunks_guard_is_dropped_without_another_call() {
    let (cluster, memory) = (Cluster::start(3).await, Memory::new(MIB as u64));
    let mut writer = cluster.client.write("/bucket/f", 0, None).await.unwrap();
    let mut chunk = dfs_client::ChunkHasher::default();
    chunk.extend(&data(MIB, 1));
    let (guard, dropped) = tokio::sync::oneshot::channel::<()>();
    writer.push_chunk(chunk.finish().0.holding(guard), memory.take(1).await).await.unwrap();
    assert!(tokio::time::timeout(Duration::from_secs(60), dropped).await.is_ok());
    assert!(cluster.world.lock().nodes.values().any(|node| !node.chunks.is_empty()), "it is not durable yet");
    writer.keep_alive().await.unwrap();
    assert_eq!(writer.commit(None, &PutOptions::default()).await.unwrap().size, MIB as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_read_is_there_when_it_is_open_and_counts_like_others() {
    let cluster = Cluster::start(3).await;
    let content = data(64 << 10, 8);
    cluster.client.put("/bucket/short", content.clone(), PutOptions::default()).await.unwrap();
    let memory = Memory::new(MIB as u64);
    let client = cluster.client.with_shared_memory(&memory);
    let mut stream = client.open_read("/bucket/short", ReadRange::default()).await.unwrap();
    let bytes = stream.try_next().now_or_never().expect("no other task fetches it").unwrap().unwrap();
    assert!(bytes == content && stream.try_next().await.unwrap().is_none());
    assert!(memory.try_take(MIB as u64).is_none());
    drop(bytes);
    // Without memory it goes on group by group.
    let _all = memory.try_take(MIB as u64).unwrap();
    assert_eq!(read_through(&client, "/bucket/short").await, blake3::hash(&content));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mebibyte_is_a_short_read_only_while_most_memory_is_free() {
    let cluster = Cluster::start(3).await;
    let content = data(MIB, 9);
    cluster.client.put("/bucket/f", content.clone(), PutOptions::default()).await.unwrap();
    let memory = Memory::new(8 * MIB as u64);
    let client = cluster.client.with_shared_memory(&memory);
    for (held, first_part) in [(0, MIB), (4 * MIB, MIB / 4)] {
        let _held = memory.try_take(held as u64).unwrap();
        let mut stream = client.open_read("/bucket/f", ReadRange::default()).await.unwrap();
        assert!(stream.try_next().await.unwrap().unwrap() == content[..first_part], "{held} bytes are held");
    }
}

/// Look-ups that a cache could answer. Only one test counts them.
static HITS: AtomicUsize = AtomicUsize::new(0);

#[tokio::test(flavor = "multi_thread")]
async fn many_readers_of_a_file_cause_one_fetch() {
    const READERS: usize = 30;
    let cluster = Cluster::start(3).await;
    let gets = || cluster.world.lock().nodes.values().map(|node| node.gets).sum::<usize>();
    let cache = ChunkCache::new(32 * MIB as u64, |hit| {
        HITS.fetch_add(usize::from(hit), Ordering::Relaxed);
    });
    let client = cluster.client.with_shared_memory(&Memory::new(8 * MIB as u64)).with_cache(&cache);
    for seed in [5, 6] {
        let (content, before) = (data(9 * MIB + 77, seed), gets());
        HITS.store(0, Ordering::Relaxed);
        cluster.client.put("/bucket/hot", content.clone(), PutOptions::default()).await.unwrap();
        let readers = (0..READERS).map(|_| read_through(&client, "/bucket/hot"));
        let read = futures::future::join_all(readers).await;
        assert!(read.iter().all(|hash| *hash == blake3::hash(&content)), "somebody read an older version");
        // A client that waits long for a chunk asks again, perhaps at other nodes. Without the cache there would be one
        // request for each reader and chunk, or more.
        let chunks =
            cluster.world.lock().metadata.files["/bucket/hot"].size.div_ceil(4 * MIB as u64) as usize;
        let fetches = gets() - before;
        assert!((chunks..READERS).contains(&fetches), "{fetches} fetches of {chunks} chunks");
        assert_eq!(HITS.load(Ordering::Relaxed), (READERS - 1) * chunks);
    }
    // The chunks are here as a whole, also for those who want a part.
    let before = gets();
    assert_eq!(client.read_range("/bucket/hot", ReadRange::new(5, 100_000)).await.unwrap().len(), 100_000);
    assert_eq!(gets(), before);
    // A file that nobody may read any more is not read from here.
    cluster.client.delete("/bucket/hot", Default::default(), false).await.unwrap();
    assert_eq!(client.read("/bucket/hot").await.unwrap_err().code, ErrorCode::NotFound);
}

/// The cache's key lacked the customer's key. So a file that named the same chunk, and claimed another key or none, got the
/// plaintext that the owner had just read.
#[tokio::test(flavor = "multi_thread")]
async fn a_cached_chunk_needs_its_customers_key() {
    let (cluster, memory, content) = (Cluster::start(3).await, Memory::new(8 << 20), data(MIB, 9));
    let [own, other] = [1, 2].map(|byte| CustomerKey::new(Secret::new([byte; 32]), &OsEntropy));
    let files = [("/bucket/own", Some(&own)), ("/bucket/no-key", None), ("/bucket/other-key", Some(&other))];
    for (path, key) in files {
        let mut writer = cluster.client.write(path, 0, None).await.unwrap();
        if let Some(key) = key {
            writer.encrypt_with(key.clone()).unwrap();
        }
        push(&mut writer, &memory, &content).await.unwrap();
        writer.commit(None, &PutOptions::default()).await.unwrap();
        let stored = &mut cluster.world.lock().metadata.files;
        let chunks = stored["/bucket/own"].chunks.clone();
        stored.get_mut(path).unwrap().chunks = chunks;
    }
    let reader = cluster.client.with_shared_memory(&memory).with_cache(&ChunkCache::new(8 << 20, |_| ()));
    let read = async |(path, key): (&str, Option<&CustomerKey>), length: usize| {
        let stream = reader.open_read_with_key(path, ReadRange::new(0, length as u64), key).await?;
        stream.try_collect::<Vec<_>>().await.map(|parts| parts.concat())
    };
    assert!(read(files[0], MIB).await.unwrap() == content);
    for (file, length) in [(files[1], MIB), (files[1], 10), (files[2], MIB), (files[2], 10)] {
        assert!(read(file, length).await.is_err(), "{} gave {length} bytes", file.0);
    }
    let gets = || cluster.world.lock().nodes.values().map(|node| node.gets).sum::<usize>();
    let before = gets();
    assert!(read(files[0], MIB).await.unwrap() == content);
    assert_eq!(gets(), before, "the key's holder still reads from the cache");
}
