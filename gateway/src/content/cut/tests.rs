use super::*;
use axum::body::Body;
use futures::FutureExt as _;
use futures::future::join_all;
use http::HeaderMap;
use std::convert::Infallible;

const K: usize = 1024;
const ANN: PrincipalId = PrincipalId([1; 16]);
const GREEDY: PrincipalId = PrincipalId([2; 16]);

/// So many pieces of this length, with a pause before each.
fn body(pieces: usize, length: usize, pause: Duration) -> Incoming {
    let stream = futures::stream::unfold(pieces, move |left| async move {
        let left = left.checked_sub(1)?;
        tokio::time::sleep(pause).await;
        Some((Ok::<_, Infallible>(Bytes::from(vec![7; length])), left))
    });
    Incoming::plain(&HeaderMap::new(), Body::from_stream(stream)).unwrap()
}

/// A body that announces `length` bytes and sends `sent` of them. If these are fewer, it then waits for ever.
fn announced(length: usize, sent: usize) -> Incoming {
    let headers = HeaderMap::from_iter([(http::header::CONTENT_LENGTH, length.into())]);
    let begun = futures::stream::iter([Ok::<_, Infallible>(Bytes::from(vec![7; sent]))]);
    let rest = futures::stream::pending().take(usize::from(sent < length));
    Incoming::plain(&headers, Body::from_stream(begun.chain(rest))).unwrap()
}

fn workers() -> Md5Workers {
    Md5Workers::new(MIB, 2)
}

fn cutter(shared: &UploadMemory, incoming: Incoming, short_chunks: u32) -> Cutter {
    Cutter::new(shared, ANN, incoming, &Claims::default(), short_chunks, 0, &workers()).unwrap()
}

/// Takes all memory, as users who hold nothing else.
fn exhaust(shared: &UploadMemory) -> Vec<Allotment> {
    let user = |number: u128| PrincipalId(number.to_le_bytes());
    (0..).map_while(|number| shared.try_take(user(number), 32 * KIB)).collect()
}

/// The lengths of all chunks, in KiB. Each is durable as soon as the next one is cut.
async fn lengths(mut cutter: Cutter) -> Result<Vec<usize>, Fault> {
    let mut lengths = Vec::new();
    while !cutter.has_ended() {
        lengths.push(cutter.next().await?.plain.bytes().len() / K);
    }
    assert_eq!(cutter.size(), lengths.iter().sum::<usize>() as u64 * K as u64);
    Ok(lengths)
}

/// 64 puts of 8 MiB made 1,074 chunks instead of 128.
#[tokio::test(start_paused = true)]
async fn many_bodies_in_the_least_memory_are_cut_as_each_alone() {
    let shared = UploadMemory::new(64 * MIB);
    // 2 MB/s.
    let bodies = (0..64).map(|_| lengths(cutter(&shared, body(33, 128 * K, Duration::from_millis(65)), 9)));
    for lengths in join_all(bodies).await {
        assert_eq!(lengths.unwrap(), [4096, 128]);
    }
    assert_eq!(shared.cut_lately(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_body_is_cut_only_when_another_one_waits() {
    let shared = UploadMemory::new(8 * MIB);
    let slow = || lengths(cutter(&shared, body(12, 40 * K, Duration::from_secs(4)), 9));
    assert_eq!((slow().await.unwrap(), shared.cut_lately()), (vec![480], 0));
    // The slow one has the memory from 4 s on, and gives way at 14 s, although nothing comes then.
    let begun = Instant::now();
    let fast = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let lengths = lengths(cutter(&shared, announced(5 * K * K, 5 * K * K), 9)).await;
        (lengths.unwrap(), begun.elapsed().as_secs())
    };
    let (slow, fast) = tokio::join!(slow(), fast);
    assert_eq!((slow.unwrap(), fast, shared.cut_lately()), (vec![120, 360], (vec![4096, 1024], 14), 1));
}

#[tokio::test(start_paused = true)]
async fn a_body_of_known_length_takes_only_the_memory_that_it_needs() {
    let shared = UploadMemory::new(16 * MIB);
    for kib in [32, 64, 100, 1024, 4095] {
        let mut cutter = cutter(&shared, announced(kib * K, kib * K), 9);
        let chunk = cutter.next().await.unwrap();
        assert!(cutter.has_ended() && chunk.plain.bytes().len() == kib * K);
        assert_eq!(exhaust(&shared).len(), (16 * K - kib - 1) / 32, "{kib} KiB");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_bodies_delay_neither_other_users_nor_small_objects() {
    let shared = UploadMemory::new(64 * MIB);
    let stalled =
        |_| Cutter::new(&shared, GREEDY, announced(9 * K * K, 40 * K), &Claims::default(), 9, 0, &workers());
    let mut cutters: Vec<_> = (0..100).map(stalled).map(Result::unwrap).collect();
    let mut waiting: Vec<_> = cutters.iter_mut().map(|cutter| Box::pin(cutter.next())).collect();
    assert!(waiting.iter_mut().all(|next| next.now_or_never().is_none()));
    let begun = Instant::now();
    let large = lengths(cutter(&shared, announced(9 * K * K, 9 * K * K), 9)).await;
    let small =
        Cutter::new(&shared, GREEDY, announced(K * K, K * K), &Claims::default(), 9, 0, &workers()).unwrap();
    assert_eq!((large.unwrap(), lengths(small).await.unwrap()), (vec![4096, 4096, 1024], vec![1024]));
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_body_that_sends_next_to_nothing_holds_no_shared_memory() {
    let shared = UploadMemory::new(16 * MIB);
    let mut cutter = cutter(&shared, announced(9 * K * K, 31 * K), 9);
    let mut next = Box::pin(cutter.next());
    assert!(next.as_mut().now_or_never().is_none());
    assert_eq!(exhaust(&shared).len(), 16 * K / 32);
}

#[tokio::test(start_paused = true)]
async fn a_body_that_has_waited_in_vain_goes_on_in_short_chunks() {
    let shared = UploadMemory::new(8 * MIB);
    let all = exhaust(&shared);
    let short = || body(100, K, Duration::ZERO);
    let begun = Instant::now();
    assert_eq!(lengths(cutter(&shared, short(), 9)).await.unwrap(), [32, 32, 32, 4]);
    assert_eq!((begun.elapsed().as_secs(), shared.cut_lately()), (QUEUE.as_secs(), 3));
    // One that may send no more short chunks waits for memory, but not for ever.
    let begun = Instant::now();
    let refused = lengths(cutter(&shared, short(), 1)).await;
    assert!(matches!(&refused, Err(Fault::Cluster(error)) if error.code == ErrorCode::Overloaded));
    assert_eq!(begun.elapsed().as_secs(), (QUEUE + QUEUE_WHOLE).as_secs());
    let free = async {
        tokio::time::sleep(QUEUE + HOLD).await;
        drop(all);
    };
    let (waited, ()) = tokio::join!(lengths(cutter(&shared, short(), 0)), free);
    assert_eq!(waited.unwrap(), [100]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_leaves_each_body_two_chunks() {
    let shared = UploadMemory::new(256 * MIB);
    let mut sending = Vec::new();
    for expected in [16, 2] {
        let mut cutter = cutter(&shared, body(usize::MAX, K * K, Duration::ZERO), 9);
        let before = sending.len();
        while sending.len() < before + 16
            && let Ok(chunk) = timeout(HOLD, cutter.next()).await
        {
            sending.push(chunk.unwrap());
        }
        assert_eq!(sending.len() - before, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn every_byte_is_hashed_once_however_the_body_is_cut() {
    let content: Bytes = (0..9 * K * K + 5).map(|at| (at % 251) as u8).collect();
    let mut whole = Digests::new(Wanted { md5: true, checksum: None });
    whole.continue_content(blake3::Hasher::new());
    whole.update(&content);
    let whole = whole.finish();
    let size = content.len() as u64;
    for (memory, piece, md5_bytes) in
        [(16 * MIB, 5 * K + 1, size), (8 * MIB, 3 * K * K, size - 1), (16 * MIB, 64 * K, size)]
    {
        let pieces = content.chunks(piece).map(|piece| Ok::<_, Infallible>(content.slice_ref(piece)));
        let body = Body::from_stream(futures::stream::iter(pieces.collect::<Vec<_>>()));
        let incoming = Incoming::plain(&HeaderMap::new(), body).unwrap();
        let (shared, claims) = (UploadMemory::new(memory), Claims::default());
        // The last body gets no memory.
        let _all = (piece == 64 * K).then(|| exhaust(&shared));
        let mut cutter =
            Cutter::new(&shared, ANN, incoming, &claims, SHORT_CHUNKS, md5_bytes, &workers()).unwrap();
        while !cutter.has_ended() {
            let chunk = cutter.next().await.unwrap();
            assert_eq!(chunk.plain.hash(), *blake3::hash(chunk.plain.bytes()).as_bytes(), "{memory} {piece}");
        }
        let expected = Found { md5: whole.md5.filter(|_| size <= md5_bytes), ..whole.clone() };
        assert_eq!(cutter.finish(&claims).await.unwrap(), expected, "{memory} {piece}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_part_has_a_content_hash_unless_it_is_sure_of_its_md5() {
    let (shared, claims) = (UploadMemory::new(MIB), Claims::default());
    for (incoming, md5_bytes, expected) in [
        (announced(K, K), KIB, (true, false)),
        (announced(K, K), KIB - 1, (false, true)),
        (body(1, K, Duration::ZERO), KIB, (true, true)),
        (body(1, K, Duration::ZERO), KIB - 1, (false, true)),
    ] {
        let mut cutter = Cutter::new(&shared, ANN, incoming, &claims, 9, md5_bytes, &workers()).unwrap();
        cutter.skip_content_hash(&claims);
        assert_eq!(cutter.next().await.unwrap().plain.hash(), *blake3::hash(&[7; K]).as_bytes());
        let found = cutter.finish(&claims).await.unwrap();
        assert_eq!((found.md5.is_some(), found.content.is_some()), expected, "{md5_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_stops_or_never_ends_is_ended() {
    let shared = UploadMemory::new(MIB);
    for (pause, after) in [(2 * STALL, STALL), (STALL / 2, Duration::from_millis(TICKET_MS))] {
        let begun = Instant::now();
        let ended = lengths(cutter(&shared, body(usize::MAX, 1, pause), 9)).await;
        assert!(matches!(ended, Err(Fault::TooSlow)));
        assert!(begun.elapsed() >= after && begun.elapsed() <= after + pause, "{:?}", begun.elapsed());
    }
}
