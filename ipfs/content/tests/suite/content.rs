//! The whole way of published content, on the fake cluster of the SDK.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dfs_client::{Client, Config, Memory, PutOptions};
use fake_cluster::{CLUSTER, Cluster};
use futures::TryStreamExt as _;
use ipfs_content::{
    ErrorCode, FolderBlocks, Found, Published, PublishedFile, Result, publish_file, publish_folder, resolve,
    send_folder,
};
use ipfs_format::uri::IpfsPath;
use ipfs_format::{Cid, DAG_PB, FileDigester, FileDigests, Profile, RAW, check, sha256};
use tokio::time::{Instant, sleep};
use transport::Role;

const MIB: usize = 1 << 20;

fn data(length: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new_keyed(&[seed; 32]).finalize_xof().fill(&mut bytes);
    bytes
}

fn digests(profile: Profile, content: &[u8]) -> FileDigests {
    let mut digester = FileDigester::new(profile);
    digester.push(content);
    digester.finish()
}

/// What a gateway sees. All its reads share this memory.
fn gateway(cluster: &Cluster, memory_bytes: u64) -> Published {
    let config = Config::new(CLUSTER, cluster.metadata.clone(), Vec::new(), String::new());
    let client = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    Published::new(client.with_shared_memory(&Memory::new(memory_bytes)))
}

async fn find(published: &Published, cid: &Cid) -> PublishedFile {
    match published.find(cid, Bytes::new()).await.unwrap() {
        Some(Found::File(file)) => file,
        _ => panic!("{cid} is no published file"),
    }
}

/// Takes one piece after the other. They have the memory that the next ones need.
async fn read(file: &PublishedFile, range: Range<u64>) -> Result<Vec<u8>> {
    let (mut content, mut all) = (file.read(range).await?, Vec::new());
    while let Some(bytes) = content.try_next().await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

async fn put(cluster: &Cluster, path: &str, content: &[u8]) {
    cluster.client.put(path, content.to_vec(), PutOptions::default()).await.unwrap();
}

/// Somebody else has published a file with digests that it does not have.
fn lie(cluster: &Cluster, publication: usize, digests: &[u8]) {
    let mut world = cluster.world.lock();
    let lie = &mut world.metadata.published[publication - 1];
    lie.info.user = "liar".to_owned();
    lie.data = digests.to_vec();
    lie.info.root = digests[digests.len() - 32..].to_vec().into();
}

/// With little memory, no leaf is held as a whole, and each is read twice.
#[tokio::test(flavor = "multi_thread")]
async fn any_part_of_a_published_file_can_be_read_with_little_memory_too() {
    let cluster = Cluster::start(3).await;
    let content = data(5 * MIB + 77, 1);
    let size = content.len() as u64;
    put(&cluster, "/bucket/f", &content).await;
    for profile in Profile::ALL {
        let mut bytes = 0;
        let done = publish_file(&cluster.client, "/bucket/f".into(), profile, |more| bytes += more).await;
        let (done, expected) = (done.unwrap(), digests(profile, &content));
        assert_eq!((bytes, &done.root[..]), (size, &expected.root()[..]));
        for memory in [64 * MIB, 64 * 1024] {
            let published = gateway(&cluster, memory as u64);
            let file = find(&published, &expected.cid()).await;
            assert_eq!((file.size(), file.content_type()), (size, "text/plain"));
            // The second time, it is known that the leaves are right.
            for _ in 0..2 {
                for range in [0..1, 262_143..1_048_577, size - 1..size + 9, size..size + 1, 0..u64::MAX] {
                    let expected = &content[range.start as usize..range.end.min(size) as usize];
                    let found = read(&file, range.clone()).await.unwrap();
                    assert!(found == expected, "{profile:?} {range:?} with {memory} bytes");
                }
            }
        }
    }
    // What is published need not be read to publish it again.
    let again = |bytes: u64| assert_eq!(bytes, 0, "it was read");
    publish_file(&cluster.client, "/bucket/f".into(), Profile::default(), again).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_block_of_a_published_file_can_be_had_and_no_other() {
    let cluster = Cluster::start(3).await;
    let content = data(2 * MIB, 2);
    put(&cluster, "/bucket/f", &content).await;
    let published = gateway(&cluster, 64 * MIB as u64);
    for profile in Profile::ALL {
        let file = digests(profile, &content);
        assert!(published.block(&file.cid(), Bytes::new()).await.unwrap().is_none(), "{profile:?}");
        publish_file(&cluster.client, "/bucket/f".into(), profile, |_| {}).await.unwrap();
        for (index, digest) in file.data.as_chunks::<32>().0.iter().enumerate() {
            let place = file.layout.place(index as u64).unwrap();
            let cid = profile.cid(file.layout.codec(place), digest);
            let block = published.block(&cid, Bytes::new()).await.unwrap().unwrap();
            assert!(check(&cid, &block), "{profile:?} {place:?}");
        }
    }
    // The root of a file, as plain bytes.
    let file = digests(Profile::UnixfsV1_2025, &content);
    let cid = Profile::UnixfsV1_2025.cid(RAW, &file.root());
    assert!(matches!(published.find(&cid, Bytes::new()).await.unwrap(), Some(Found::Block(_))));
}

/// Somebody publishes a file with the digests of another one. Nobody may get wrong bytes, or lose those of the other file.
#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_who_lies_harms_nobody() {
    let cluster = Cluster::start(3).await;
    let (content, other) = (data(3 * MIB, 3), data(3 * MIB, 4));
    put(&cluster, "/bucket/true", &content).await;
    put(&cluster, "/bucket/false", &other).await;
    let file = digests(Profile::default(), &content);
    publish_file(&cluster.client, "/bucket/false".into(), Profile::default(), |_| {}).await.unwrap();
    lie(&cluster, 1, &file.data);

    let published = gateway(&cluster, 64 * MIB as u64);
    let mut wrong = find(&published, &file.cid()).await.read(0..u64::MAX).await.unwrap();
    assert_eq!(wrong.try_next().await.unwrap_err().code, ErrorCode::Integrity);

    publish_file(&cluster.client, "/bucket/true".into(), Profile::default(), |_| {}).await.unwrap();
    // One gateway has seen the lie before, and the other one sees it now.
    for published in [published, gateway(&cluster, 64 * MIB as u64)] {
        let found = read(&find(&published, &file.cid()).await, 10..u64::MAX).await.unwrap();
        assert!(found == content[10..]);
        assert_eq!(find(&published, &file.cid()).await.publication(), 2);
    }
    let leaf = Profile::default().cid(DAG_PB, file.data.first_chunk().unwrap());
    let published = gateway(&cluster, 64 * MIB as u64);
    assert!(check(&leaf, &published.block(&leaf, Bytes::new()).await.unwrap().unwrap()));
}

/// Somebody published the digests of another one's file many times, with files of his own. Each request tried a few of them, and
/// failed. With a new lie each second, all requests failed.
#[tokio::test(flavor = "multi_thread")]
async fn one_publisher_cannot_hide_what_another_one_has_published() {
    let cluster = Cluster::start(1).await;
    let (content, lies) = (data(1000, 9), 40);
    let file = digests(Profile::default(), &content);
    for number in 1..=lies {
        let path = format!("/bucket/{number}");
        // Some even have the right length.
        put(&cluster, &path, &vec![7; if number % 3 == 0 { content.len() } else { number }]).await;
        publish_file(&cluster.client, path.into(), Profile::default(), |_| {}).await.unwrap();
        lie(&cluster, number, &file.data);
    }
    put(&cluster, "/bucket/true", &content).await;
    publish_file(&cluster.client, "/bucket/true".into(), Profile::default(), |_| {}).await.unwrap();

    let published = gateway(&cluster, MIB as u64);
    for number in 1..=lies {
        // The gateway remembers answers for a moment, but not for another caller.
        let caller = Bytes::from(vec![10, 0, 0, number as u8]);
        let Some(Found::File(found)) = published.find(&file.cid(), caller).await.unwrap() else {
            panic!("lie {number} hides the file");
        };
        assert_eq!(found.size(), content.len() as u64, "what lie {number} says is believed");
        assert!(read(&found, 0..u64::MAX).await.unwrap() == content);
        // Now the next lie is the first one of this publisher.
        cluster.world.lock().metadata.published[number - 1].ended = true;
    }
    assert_eq!(find(&published, &file.cid()).await.publication(), lies as u64 + 1);
}

/// The bytes of a block can be the content of another file. Both publishers tell the truth, and neither harms the other.
#[tokio::test(flavor = "multi_thread")]
async fn a_block_can_be_the_content_of_another_file() {
    let cluster = Cluster::start(3).await;
    let content = data(MIB, 10);
    let file = digests(Profile::default(), &content);
    let root = file.layout.node(file.layout.root(), &file.data.as_chunks::<32>().0[..4]);
    put(&cluster, "/bucket/copy", &root).await;
    publish_file(&cluster.client, "/bucket/copy".into(), Profile::V1Raw256K174, |_| {}).await.unwrap();
    cluster.world.lock().metadata.published[0].info.user = "somebody".to_owned();
    put(&cluster, "/bucket/f", &content).await;
    publish_file(&cluster.client, "/bucket/f".into(), Profile::default(), |_| {}).await.unwrap();
    let published = gateway(&cluster, 64 * MIB as u64);
    let raw = Profile::V1Raw256K174.cid(RAW, &file.root());
    for _ in 0..2 {
        assert!(read(&find(&published, &file.cid()).await, 0..u64::MAX).await.unwrap() == content);
        assert!(read(&find(&published, &raw).await, 0..u64::MAX).await.unwrap() == root);
    }
}

/// An empty file has no bytes that could be compared with a digest, and a folder is in its block alone.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_can_claim_other_content_for_an_empty_file_or_a_folder_for_a_file() {
    let cluster = Cluster::start(1).await;
    let (content, folder) = (data(1000, 6), data(1000, 7));
    let digests = [sha256(&content), sha256(&folder)];
    for (number, claimed) in [&b""[..], b"short"].into_iter().enumerate() {
        let path = format!("/bucket/{number}");
        put(&cluster, &path, claimed).await;
        publish_file(&cluster.client, path.into(), Profile::default(), |_| {}).await.unwrap();
        lie(&cluster, number + 1, &digests[number]);
    }
    let published = gateway(&cluster, MIB as u64);
    let [content, root] = digests.map(|digest| Profile::default().folder_cid(&digest));
    assert!(published.find(&content, Bytes::new()).await.unwrap().is_none());
    let blocks = vec![(digests[1], folder.clone())];
    let honest = FolderBlocks { root: digests[1], size: 1, dag_size: 1, blocks };
    send_folder(&cluster.client, "/bucket/folder/", Profile::default(), honest).await.unwrap();
    assert_eq!(published.block(&root, Bytes::new()).await.unwrap().as_deref(), Some(&folder[..]));
}

/// It was remembered for a moment where the file is, and the CID led nowhere as long.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_found_at_once_after_it_was_renamed() {
    let cluster = Cluster::start(3).await;
    let content = data(MIB, 8);
    let cid = digests(Profile::default(), &content).cid();
    put(&cluster, "/bucket/before", &content).await;
    publish_file(&cluster.client, "/bucket/before".into(), Profile::default(), |_| {}).await.unwrap();
    let published = gateway(&cluster, 64 * MIB as u64);
    find(&published, &cid).await;
    {
        let mut world = cluster.world.lock();
        let metadata = &mut world.metadata;
        let file = metadata.files.remove("/bucket/before").unwrap();
        metadata.files.insert("/bucket/after".to_owned(), file);
        metadata.published[0].info.path = "/bucket/after".to_owned();
    }
    assert!(read(&find(&published, &cid).await, 0..u64::MAX).await.unwrap() == content);
}

/// A client can take its time, and could otherwise read on for hours.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_gets_no_more_soon_after_the_file_is_unpublished() {
    let cluster = Cluster::start(3).await;
    let content = data(16 * MIB, 5);
    put(&cluster, "/bucket/f", &content).await;
    publish_file(&cluster.client, "/bucket/f".into(), Profile::default(), |_| {}).await.unwrap();
    let published = gateway(&cluster, 64 * MIB as u64);
    let file = find(&published, &digests(Profile::default(), &content).cid()).await;
    let mut reading = file.read(0..u64::MAX).await.unwrap();
    assert!(reading.try_next().await.unwrap().is_some());
    cluster.world.lock().metadata.published[0].ended = true;
    let ended = Instant::now();
    let error = loop {
        match reading.try_next().await {
            Ok(Some(_)) => sleep(Duration::from_millis(100)).await,
            Ok(None) => panic!("it was read to its end"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code, ErrorCode::NotFound, "{error}");
    assert!(ended.elapsed() < Duration::from_secs(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_published_with_its_files_and_only_new_ones_are_read() {
    let cluster = Cluster::start(3).await;
    let paths = ["1.json", "2.json", "3.json", "deep/er/1", "deep/er/2", "deep.txt", "z"];
    for path in paths {
        put(&cluster, &format!("/bucket/all/{path}"), path.as_bytes()).await;
    }
    // Some S3 tools mark folders like this.
    put(&cluster, "/bucket/all/empty/", b"").await;
    put(&cluster, "/bucket/allow", b"not in the folder").await;

    let profile = Profile::UnixfsV1_2025;
    let read_bytes = AtomicU64::new(0);
    let progress = |_: u64, bytes: u64| {
        read_bytes.fetch_add(bytes, Ordering::Relaxed);
    };
    let done = publish_folder(&cluster.client, "/bucket/all", profile, progress).await.unwrap();
    let all_bytes: u64 = paths.iter().map(|path| path.len() as u64).sum();
    assert_eq!((done.size, read_bytes.swap(0, Ordering::Relaxed)), (all_bytes, all_bytes));
    let root = profile.folder_cid(&done.root[..].try_into().unwrap());
    let published = gateway(&cluster, 64 * MIB as u64);
    for path in paths {
        let names = path.split('/').map(str::to_owned).collect();
        let found = resolve(&published, &IpfsPath { cid: root, path: names }).await.unwrap();
        let file = find(&published, found.cid()).await;
        assert_eq!(read(&file, 0..u64::MAX).await.unwrap(), path.as_bytes());
    }
    let empty = IpfsPath { cid: root, path: vec!["empty".to_owned()] };
    assert!(resolve(&published, &empty).await.is_ok());

    let same = publish_folder(&cluster.client, "/bucket/all/", profile, progress).await.unwrap();
    assert_eq!((same.publication, read_bytes.swap(0, Ordering::Relaxed)), (done.publication, 0));
    put(&cluster, "/bucket/all/new", b"new").await;
    let changed = publish_folder(&cluster.client, "/bucket/all", profile, progress).await.unwrap();
    assert_eq!(read_bytes.load(Ordering::Relaxed), 3);
    assert_ne!(changed.root, same.root);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publication_goes_on_where_it_was_broken_off() {
    let cluster = Cluster::start(1).await;
    let blocks: Vec<_> = (0..5).map(|seed| data(50_000, seed)).map(|block| (sha256(&block), block)).collect();
    let folder = || FolderBlocks { root: blocks[4].0, size: 1, dag_size: 1, blocks: blocks.clone() };
    let send = || send_folder(&cluster.client, "/bucket/all/", Profile::default(), folder());
    cluster.world.lock().metadata.unavailable = 2;
    let done = send().await.unwrap();
    assert_eq!((done.data_bytes, done.stored_bytes), (250_000, 250_000));
    {
        let mut world = cluster.world.lock();
        let half = &mut world.metadata.published[0];
        half.data.truncate(2 * 64 * 1024);
        half.blocks.retain(|block| block.offset < 2 * 64 * 1024);
        half.info.stored_bytes = 2 * 64 * 1024;
    }
    let published = gateway(&cluster, MIB as u64);
    let root = Profile::default().folder_cid(&blocks[4].0);
    assert!(published.block(&root, Bytes::new()).await.unwrap().is_none(), "it is not complete");
    assert_eq!(send().await.unwrap().publication, done.publication);
    for (digest, block) in &blocks {
        let cid = Profile::default().folder_cid(digest);
        assert_eq!(published.block(&cid, Bytes::new()).await.unwrap().as_deref(), Some(&block[..]));
    }
}
