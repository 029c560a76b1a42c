//! Puts and gets against a cluster in this process, with the faults that a real one has.

use std::time::Duration;

use dfs_client::v1::DagProfile;
use dfs_client::{
    BucketOptions, Client, ErrorCode, Policy, Progress, PutOptions, ReadRange, Source, UploadId,
};
use dfs_types::error::Need;
use fake_cluster::{Cluster, Mode, World};
use futures::TryStreamExt;

const MIB: usize = 1 << 20;

pub fn data(length: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new_keyed(&[seed; 32]).finalize_xof().fill(&mut bytes);
    bytes
}

async fn put(client: &Client, path: &str, content: &[u8]) -> dfs_client::PutResult {
    client.put(path, content.to_vec(), PutOptions::default()).await.unwrap()
}

/// `dfsctl stat` once named the worst of the first 64 pages of a file, as if there were no others.
#[tokio::test(flavor = "multi_thread")]
async fn the_worst_chunk_is_looked_for_in_the_whole_file() {
    let cluster = Cluster::start(3).await;
    put(&cluster.client, "/bucket/large", &data(17 * MIB, 2)).await;
    let whole = cluster.client.stat_with_copies("/bucket/large").await.unwrap();
    assert!(whole.chunks > 3 && whole.worst_chunk.unwrap().present == 3, "{} chunks", whole.chunks);
    let third = cluster.world.lock().metadata.chunk_of("/bucket/large", 3);
    cluster.world.lock().nodes.get_mut("n2").unwrap().chunks.remove(&third);
    let lacking = cluster.client.stat_with_copies("/bucket/large").await.unwrap();
    let worst = lacking.worst_chunk.unwrap();
    assert_eq!((worst.index, worst.present), (3, 2));
    assert_eq!((whole.verified_unix_ms, lacking.verified_unix_ms), (3000, 2000), "the oldest of all parts");
}

/// All metadata servers of the configuration were replaced while a program ran, and its client did not find the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_finds_metadata_servers_that_its_configuration_does_not_name() {
    let mut cluster = Cluster::start(1).await;
    let other = cluster.add_metadata_server().await;
    cluster.client.buckets().await.unwrap();
    assert!(cluster.client.metadata_servers().contains(&other));
    cluster.end_first();
    // It may answer for one more moment.
    while cluster.client.last_server().as_ref() != Some(&other) {
        cluster.client.buckets().await.unwrap();
    }
}

/// While metadata servers were upgraded, a leader of the older release could ignore the setting, and nobody heard of it.
#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_does_not_publish_after_all_is_an_error() {
    let cluster = Cluster::start(1).await;
    let set = |publish| {
        let options = BucketOptions { publish, ..Default::default() };
        cluster.client.set_bucket("bucket", options)
    };
    let ignored = set(Some(DagProfile::UnixfsV02015)).await.unwrap_err();
    assert_eq!(ignored.code, ErrorCode::FailedPrecondition);
    for fits in [None, Some(DagProfile::Unspecified)] {
        set(fits).await.unwrap();
    }
}

/// Waits until the counter says that so many bytes are done.
async fn reached(progress: &Progress, bytes: u64) {
    while progress.snapshot().done_bytes < bytes {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_goes_in_comes_out() {
    let cluster = Cluster::start(3).await;
    for length in [0, 1, 16 * 1024, 16 * 1024 + 1, 65_536, 4 * MIB, 4 * MIB + 1, 9 * MIB + 77] {
        let content = data(length, 1);
        let path = format!("/bucket/of {length}");
        let done = put(&cluster.client, &path, &content).await;
        assert_eq!(done.size, length as u64);
        assert!(cluster.client.read(&path).await.unwrap() == content, "{length} bytes");
        let pipe = Source::reader(std::io::Cursor::new(content.clone()));
        cluster.client.put(&format!("{path} piped"), pipe, PutOptions::default()).await.unwrap();
        assert!(cluster.client.read(format!("{path} piped")).await.unwrap() == content);
    }
}

/// The future of a put held a reference to its source over an await. So it could not be given to
/// `tokio::spawn`, and no program could put a file in the background.
#[test]
fn transfers_may_run_in_tasks_of_their_own() {
    fn sendable<T: Send>(_: impl FnOnce(Client) -> T) {}
    sendable(|client| async move {
        client.put("/bucket/f", Source::reader(tokio::io::empty()), PutOptions::default()).await
    });
    sendable(|client| async move { client.read("/bucket/f").await });
    sendable(|client| async move { client.put_part("/bucket/f", UploadId::default(), 1, "x").await });
}

/// Parts have the order of their numbers, and not that in which they were sent. Each part can be put by another client.
#[tokio::test(flavor = "multi_thread")]
async fn parts_come_in_any_order() {
    let cluster = Cluster::start(3).await;
    let options = PutOptions::default();
    let upload = cluster.client.begin_multipart("/bucket/parts", &options).await.unwrap();
    let contents = [data(5 * MIB, 1), data(3, 2), Vec::new(), data(4 * MIB, 3)];
    let mut parts = Vec::new();
    for (number, content) in (1u32..5).zip(&contents).rev() {
        let client = Client::connect(cluster.client.config().clone()).await.unwrap();
        parts.insert(0, client.put_part("/bucket/parts", upload, number, content.clone()).await.unwrap());
    }
    let elsewhere = cluster.client.put_part("/bucket/other", upload, 5, "x").await;
    assert_eq!(elsewhere.unwrap_err().code, ErrorCode::InvalidArgument);
    let done = cluster.client.complete_multipart(upload, &parts, &options).await.unwrap();
    assert_eq!(done.size, contents.iter().map(|content| content.len() as u64).sum::<u64>());
    assert!(cluster.client.read("/bucket/parts").await.unwrap() == contents.concat());
    let late = cluster.client.put_part("/bucket/parts", upload, 5, "late").await;
    assert_eq!(late.unwrap_err().code, ErrorCode::UploadNotFound);
}

/// If a part had the same content as another file, its chunks were "stored already", and nothing was sent. When that file
/// was purged before the upload was completed, its chunks were deleted.
#[tokio::test(flavor = "multi_thread")]
async fn parts_stay_when_a_file_with_the_same_content_is_purged() {
    let cluster = Cluster::start(3).await;
    let (client, content) = (&cluster.client, data(5 * MIB, 1));
    put(client, "/bucket/first", &content).await;
    let upload = client.begin_multipart("/bucket/parts", &PutOptions::default()).await.unwrap();
    let part = client.put_part("/bucket/parts", upload, 1, content.clone()).await.unwrap();
    cluster.world.lock().purge("/bucket/first");
    client.complete_multipart(upload, &[part], &PutOptions::default()).await.unwrap();
    assert!(client.read("/bucket/parts").await.unwrap() == content);
}

/// The leader asks for a chunk again, because all nodes that took it were formatted meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_part_is_read_again_if_its_chunks_are_lost() {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    let (source, content) = (dir.path().join("source"), data(5 * MIB, 4));
    std::fs::write(&source, &content).unwrap();
    let upload = cluster.client.begin_multipart("/bucket/f", &PutOptions::default()).await.unwrap();
    let mut parts = Vec::new();
    for (number, again) in [(1, Source::from(content.clone())), (2, Source::file(&source))] {
        cluster.world.lock().metadata.miss = vec![(1, Need::Send)];
        parts.push(cluster.client.put_part("/bucket/f", upload, number, again).await.unwrap());
    }
    cluster.client.complete_multipart(upload, &parts, &PutOptions::default()).await.unwrap();
    assert!(cluster.client.read("/bucket/f").await.unwrap() == [&content[..], &content[..]].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_what_they_say() {
    let cluster = Cluster::start(3).await;
    let content = data(9 * MIB + 77, 2);
    put(&cluster.client, "/bucket/f", &content).await;
    let size = content.len() as u64;
    for (offset, length) in [
        (0, 1),
        (65_535, 2),
        (4 * MIB as u64 - 1, 2),
        (100, 5 * MIB as u64),
        (4 * MIB as u64, 4 * MIB as u64),
        (size - 1, 1),
        (size - 10, 100),
        (size, 5),
        (5, 0),
    ] {
        let got = cluster.client.read_range("/bucket/f", ReadRange::new(offset, length)).await.unwrap();
        let end = (offset + length).min(size) as usize;
        assert!(got == content[offset as usize..end], "{offset} + {length}");
    }
    put(&cluster.client, "/bucket/small", b"hello world").await;
    let got = cluster.client.read_range("/bucket/small", ReadRange::new(6, 3)).await.unwrap();
    assert_eq!(got, "wor");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_content_is_not_sent_twice() {
    let cluster = Cluster::start(3).await;
    let content = data(6 * MIB, 3);
    put(&cluster.client, "/bucket/a", &content).await;
    let before = cluster.received();
    put(&cluster.client, "/bucket/b", &content).await;
    assert_eq!(cluster.received(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_goes_round_a_broken_node() {
    for (broken, mode) in [("n1", Mode::Refuses), ("n2", Mode::Refuses)] {
        let cluster = Cluster::start(4).await;
        cluster.set_mode(broken, mode);
        let content = data(6 * MIB, 4);
        put(&cluster.client, "/bucket/f", &content).await;
        {
            let world = cluster.world.lock();
            let copies = |id| world.nodes.values().filter(|node| node.chunks.contains_key(id)).count();
            assert!(world.metadata.committed.iter().all(|id| copies(id) == 3), "a spare replaced {broken}");
        }
        assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
    }
    // If there is no other node to take the place of the third, two copies of three are enough.
    let cluster = Cluster::start(3).await;
    cluster.set_mode("n3", Mode::Refuses);
    put(&cluster.client, "/bucket/f", &data(5 * MIB, 4)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_node_costs_seconds_not_the_put() {
    let cluster = Cluster::start(4).await;
    cluster.set_mode("n1", Mode::Hangs);
    let content = data(MIB, 5);
    tokio::time::timeout(Duration::from_secs(30), put(&cluster.client, "/bucket/f", &content)).await.unwrap();
    // A read asks another node after a second.
    let start = std::time::Instant::now();
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
    assert!(start.elapsed() < Duration::from_secs(5));
}

/// A client with three seconds of patience, after `/bucket/f` was stored and every node began to hang.
async fn impatient_among_silent_nodes() -> (Cluster, Client) {
    let cluster = Cluster::start(3).await;
    put(&cluster.client, "/bucket/f", &data(MIB, 5)).await;
    ["n1", "n2", "n3"].iter().for_each(|node| cluster.set_mode(node, Mode::Hangs));
    let (addresses, ca) = (cluster.metadata[1..].to_vec(), cluster.ca_pem.clone().into_bytes());
    let mut config = dfs_client::Config::new(fake_cluster::CLUSTER, addresses, ca, "dfs_test_key".to_owned());
    config.transfer_patience = Duration::from_secs(3);
    let client = Client::connect(config).await.unwrap();
    client.buckets().await.unwrap();
    (cluster, client)
}

/// Each step of a chunk had a limit of its own, and the deadline was only looked at between steps. A read asked every node
/// three times whatever the deadline, and a put that began its last attempt late waited nine seconds more.
#[tokio::test(flavor = "multi_thread")]
async fn the_deadline_of_a_transfer_ends_the_step_that_is_under_way() {
    let (_cluster, client) = impatient_among_silent_nodes().await;
    let put = client.put("/bucket/g", data(MIB, 6), PutOptions::default());
    let (read, put) = tokio::join!(client.read("/bucket/f"), put);
    for error in [read.unwrap_err(), put.unwrap_err()] {
        assert_eq!(error.code, ErrorCode::Timeout, "{error}");
        assert!(error.message.contains("no progress before the transfer timeout"), "{error}");
    }
}

/// When all nodes have too much to do, every chunk is late. Then each one was asked for three times, which gave the
/// nodes three times as much to do.
#[tokio::test(flavor = "multi_thread")]
async fn busy_nodes_are_not_asked_for_everything_twice() {
    const READS: usize = 60;
    let cluster = Cluster::start(3).await;
    let content = data(MIB, 5);
    put(&cluster.client, "/bucket/hot", &content).await;
    for node in ["n1", "n2", "n3"] {
        cluster.set_mode(node, Mode::Busy);
    }
    let mut config = cluster.client.config().clone();
    config.hedge_delay = fake_cluster::BUSY / 20;
    let client = Client::connect(config).await.unwrap();
    let reads = (0..READS).map(|_| client.read("/bucket/hot"));
    let all = futures::future::try_join_all(reads).await.unwrap();
    assert!(all.iter().all(|read| *read == content));
    let gets: usize = cluster.world.lock().nodes.values().map(|node| node.gets).sum();
    // A new client may ask a second node twice, and then for one chunk of ten.
    assert!((READS..=READS + READS / 10 + 2).contains(&gets), "{gets} requests for {READS} chunks");
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_bytes_are_reported_and_never_returned() {
    let cluster = Cluster::start(3).await;
    let content = data(6 * MIB, 6);
    put(&cluster.client, "/bucket/f", &content).await;
    cluster.set_mode("n1", Mode::Corrupts);
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
    let range = ReadRange::new(5 * MIB as u64 - 40_000, 100_000);
    let start = 5 * MIB - 40_000;
    assert!(cluster.client.read_range("/bucket/f", range).await.unwrap() == content[start..start + 100_000]);
    cluster.world.until(|world| world.metadata.reports.len() >= 2).await;
    assert!(cluster.world.lock().metadata.reports.iter().all(|report| report.node_id == "n1"));
    for node in ["n2", "n3"] {
        cluster.set_mode(node, Mode::Corrupts);
    }
    assert_eq!(cluster.client.read("/bucket/f").await.unwrap_err().code, ErrorCode::Integrity);
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_the_leader_misses_are_sent_again() {
    let cluster = Cluster::start(3).await;
    let content = data(10 * MIB, 7);
    cluster.world.lock().metadata.miss = vec![(0, Need::Send), (2, Need::Touch)];
    put(&cluster.client, "/bucket/f", &content).await;
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_change_keeps_its_request_id() {
    let cluster = Cluster::start(3).await;
    {
        let mut world = cluster.world.lock();
        world.metadata.unavailable = 3;
        world.metadata.forget_answers = 1;
    }
    let done = put(&cluster.client, "/bucket/f", b"once").await;
    let requests = cluster.world.lock().metadata.requests.clone();
    assert!(requests.len() == 2 && requests[0] == requests[1], "{requests:?}");
    assert_eq!(cluster.client.stat("/bucket/f").await.unwrap().version, done.version);
}

/// A follower waits up to 4 s for a leader that fell silent, and then answers. The client gave it up after 3 s, asked the
/// silent leader next, and got to the follower again when ten seconds were over.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_answer_counts_while_another_server_is_asked() {
    let cluster = Cluster::start(3).await;
    put(&cluster.client, "/bucket/f", b"x").await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = cluster.client.config().clone();
    config.metadata = vec![cluster.metadata[1].clone(), silent.local_addr().unwrap().to_string()];
    let client = Client::connect(config).await.unwrap();
    let takes = Duration::from_millis(3_500);
    cluster.world.lock().metadata.stat_takes = takes;
    client.stat("/bucket/f").await.unwrap();
    let longest = client.longest_operation();
    assert!(longest >= takes && longest < Duration::from_secs(9), "{longest:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_put_goes_on() {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    // 70 chunks are more than a page, so a part of them is in the manifest already.
    let content = data(70 * 4 * MIB + 5, 8);
    let expected = blake3::hash(&content);
    let source = dir.path().join("source");
    std::fs::write(&source, content).unwrap();
    let note = dir.path().join("note");
    let options = |progress: &Progress| PutOptions {
        progress: Some(progress.clone()),
        resume_file: Some(note.clone()),
        ..Default::default()
    };
    let progress = Progress::new();
    let first = cluster.client.put("/bucket/f", Source::file(&source), options(&progress));
    tokio::select! {
        done = first => panic!("too fast: {done:?}"),
        () = async {
            reached(&progress, 66 * 4 * MIB as u64).await;
            cluster.world.until(|world| world.metadata.pages > 0).await;
        } => {}
    }
    assert!(note.exists());
    let before = cluster.received();
    let progress = Progress::new();
    cluster.client.put("/bucket/f", Source::file(&source), options(&progress)).await.unwrap();
    let again = cluster.received() - before;
    assert!(again < 12 * 4 * MIB as u64, "{again} bytes were sent again");
    assert!(!note.exists());
    assert_eq!(cluster.world.lock().metadata.aborted, 0);
    let mut stream = cluster.client.open_read("/bucket/f", ReadRange::default()).await.unwrap();
    let mut hash = blake3::Hasher::new();
    while let Some(bytes) = stream.try_next().await.unwrap() {
        hash.update(&bytes);
    }
    assert_eq!(hash.finalize(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_source_starts_over() {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    let (source, note) = (dir.path().join("source"), dir.path().join("note"));
    let options = || PutOptions { resume_file: Some(note.clone()), ..Default::default() };
    std::fs::write(&source, data(6 * MIB, 9)).unwrap();
    // All chunks are sent and noted in the resume file, and then the put fails for good.
    cluster.world.lock().metadata.miss = vec![(99, Need::Send)];
    cluster.client.put("/bucket/f", Source::file(&source), options()).await.unwrap_err();
    assert!(note.exists());
    let content = data(7 * MIB, 10);
    std::fs::write(&source, &content).unwrap();
    cluster.client.put("/bucket/f", Source::file(&source), options()).await.unwrap();
    assert_eq!(cluster.world.lock().metadata.aborted, 1);
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
}

/// The second put went on with the upload of the first one, and so with its number of copies.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_with_another_number_of_copies_starts_over() {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    let (source, note) = (dir.path().join("source"), dir.path().join("note"));
    std::fs::write(&source, data(6 * MIB, 12)).unwrap();
    let put = |policy| {
        let options = PutOptions { policy, resume_file: Some(note.clone()), ..Default::default() };
        cluster.client.put("/bucket/f", Source::file(&source), options)
    };
    cluster.world.lock().metadata.miss = vec![(99, Need::Send)];
    put(Some(Policy::copies(1))).await.unwrap_err();
    assert!(note.exists());
    assert_eq!(put(None).await.unwrap().target, 3);
    assert_eq!(cluster.world.lock().metadata.aborted, 1);
}

/// Without a folder for its resume file, no put of more than 16 KiB was possible.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_whose_resume_file_cannot_be_written_goes_on_without_it() {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("source");
    let content = data(MIB, 15);
    std::fs::write(&source, &content).unwrap();
    // The file is in the place of the folder. A folder without rights would not stop root.
    let options = PutOptions { resume_file: Some(source.join("note")), ..Default::default() };
    cluster.client.put("/bucket/f", Source::file(&source), options).await.unwrap();
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
}

/// A put is interrupted, something happens, and the same put is tried again. It starts from the beginning and succeeds.
async fn put_again_after(what_happens: fn(&mut World)) -> Cluster {
    let cluster = Cluster::start(3).await;
    let dir = tempfile::tempdir().unwrap();
    let (source, note) = (dir.path().join("source"), dir.path().join("note"));
    let content = data(5 * MIB, 14);
    std::fs::write(&source, &content).unwrap();
    let put = || {
        let options = PutOptions { resume_file: Some(note.clone()), ..Default::default() };
        cluster.client.put("/bucket/f", Source::file(&source), options)
    };
    cluster.world.lock().metadata.miss = vec![(99, Need::Send)];
    put().await.unwrap_err();
    assert!(note.exists());
    what_happens(&mut cluster.world.lock());
    put().await.unwrap();
    assert!(cluster.client.read("/bucket/f").await.unwrap() == content);
    cluster
}

/// Every further put said that the bucket of the interrupted one is gone, although there was a new one with its name.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_into_a_bucket_that_was_made_again_starts_over() {
    put_again_after(|world| world.metadata.make_bucket_again()).await;
}

/// An interrupted put went on, and was acknowledged although no chunk server had its first chunks any more.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_put_whose_chunks_are_lost_starts_over() {
    let cluster = put_again_after(|world| world.metadata.lose_open_uploads()).await;
    assert_eq!(cluster.world.lock().metadata.aborted, 1);
}

/// After "not enough nodes", the next put went on with the upload that nobody could take, also when it wanted fewer
/// copies.
#[tokio::test(flavor = "multi_thread")]
async fn fewer_copies_help_when_there_are_too_few_nodes() {
    let cluster = Cluster::start(1).await;
    let dir = tempfile::tempdir().unwrap();
    let (source, note) = (dir.path().join("source"), dir.path().join("note"));
    std::fs::write(&source, data(5 * MIB, 13)).unwrap();
    let put = |policy| {
        let options = PutOptions { policy, resume_file: Some(note.clone()), ..Default::default() };
        cluster.client.put("/bucket/f", Source::file(&source), options)
    };
    assert_eq!(put(None).await.unwrap_err().code, ErrorCode::NotEnoughNodes);
    assert!(!note.exists(), "nothing was sent, so there is nothing to go on with");
    assert_eq!(cluster.world.lock().metadata.open_uploads(), 0);
    assert_eq!(put(Some(Policy::copies(1))).await.unwrap().target, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_keep_their_codes() {
    let cluster = Cluster::start(1).await;
    let put = |path: &'static str, length| cluster.client.put(path, data(length, 11), PutOptions::default());
    assert_eq!(put("/missing/f", 5 * MIB).await.unwrap_err().code, ErrorCode::BucketNotFound);
    assert_eq!(put("/bucket/f", 5 * MIB).await.unwrap_err().code, ErrorCode::NotEnoughNodes);
    assert_eq!(put("bucket/f", 1).await.unwrap_err().code, ErrorCode::InvalidName);
    assert_eq!(cluster.client.read("/bucket/none").await.unwrap_err().code, ErrorCode::NotFound);
    let options = PutOptions { if_version: Some(77), ..Default::default() };
    let error = cluster.client.put("/bucket/f", data(5 * MIB, 1), options).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::VersionMismatch);
    let source = Source::file("/nowhere/at all");
    assert_eq!(
        cluster.client.put("/bucket/f", source, PutOptions::default()).await.unwrap_err().code,
        ErrorCode::NotFound
    );
}

/// A gateway lost 300 slow clients at once, on a busy machine. It gave up each abort after two seconds, and 236 uploads stayed
/// open and counted against their quota.
#[tokio::test(flavor = "multi_thread")]
async fn an_upload_whose_writer_is_dropped_is_aborted_also_after_a_short_outage() {
    let cluster = Cluster::start(3).await;
    let writer = cluster.client.write("/bucket/f", 0, None).await.unwrap();
    cluster.world.lock().metadata.unavailable = u32::MAX;
    drop(writer);
    // The length of the outage.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    cluster.world.lock().metadata.unavailable = 0;
    let aborted = cluster.world.until(|world| world.metadata.open_uploads() == 0);
    tokio::time::timeout(Duration::from_secs(20), aborted).await.expect("the upload stays open");
}
