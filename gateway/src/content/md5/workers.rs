//! Hashes the bodies of uploads on blocking threads, while their tasks read, seal and send.
//!
//! A chunk is sealed in place, so the workers get copies, which cost a thirtieth of their MD5. A worker takes one piece from each
//! of two bodies in turn. It never waits for a partner: a lone body is hashed alone, and the next one joins it after a piece.
//!
//! Only pieces that can be hashed now take memory. So a body that waits for the backlog waits for the processor, never for a client.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Md5;

/// Waking a worker costs about a twentieth of hashing so much. Shorter bodies are hashed by their own task.
pub const PIECE_BYTES: usize = 256 * 1024;
/// A body may be a chunk ahead of its hash.
const PIECES_PER_BODY: u32 = 16;
const LANES: usize = 2;

/// A cheap handle to the workers of one gateway.
#[derive(Clone)]
pub struct Md5Workers(Arc<Shared>);

struct Shared {
    /// One permit for each piece of all bodies.
    backlog: Arc<Semaphore>,
    max_workers: usize,
    queue: Mutex<Queue>,
}

/// The MD5 hash of one body.
pub struct BodyMd5 {
    workers: Md5Workers,
    hasher: Hasher,
}

enum Hasher {
    InTask(Md5),
    OnWorkers(Arc<Body>),
}

struct Body {
    md5: Mutex<Md5>,
    /// A piece stays here until it is hashed. Changed only under the lock of the [`Queue`].
    pieces: Mutex<VecDeque<Piece>>,
    /// One permit for each of them.
    backlog: Arc<Semaphore>,
}

struct Piece {
    bytes: Bytes,
    _permits: [OwnedSemaphorePermit; 2],
}

/// A body with pieces is either in `ready` or with one worker, so its pieces are hashed in order.
#[derive(Default)]
struct Queue {
    ready: VecDeque<Arc<Body>>,
    /// Those with pieces.
    bodies: usize,
    workers: usize,
}

/// A body and its oldest piece.
type Lane = (Arc<Body>, Bytes);

impl Md5Workers {
    /// Half of the cores can hash more than the other half can read and seal.
    pub fn new(backlog_bytes: u64, cores: usize) -> Self {
        let pieces = (backlog_bytes / PIECE_BYTES as u64).max(1) as usize;
        let (backlog, max_workers) = (Arc::new(Semaphore::new(pieces)), cores.div_ceil(2).max(1));
        Self(Arc::new(Shared { backlog, max_workers, queue: Mutex::default() }))
    }

    pub fn begin(&self) -> BodyMd5 {
        BodyMd5 { workers: self.clone(), hasher: Hasher::InTask(Md5::default()) }
    }

    async fn submit(&self, body: &Arc<Body>, bytes: &[u8]) {
        let permits = [acquire(&body.backlog, 1).await, acquire(&self.0.backlog, 1).await];
        let mut copy = chunk_format::buffers::take(bytes.len());
        copy.extend_from_slice(bytes);
        let piece = Piece { bytes: copy.freeze(), _permits: permits };
        if lock(&self.0.queue).push(body, piece, self.0.max_workers) {
            let shared = Arc::clone(&self.0);
            tokio::task::spawn_blocking(move || work(&shared.queue));
        }
    }
}

impl BodyMd5 {
    /// Waits while the workers are too far behind. If this is canceled, the hash is of no use.
    pub async fn update(&mut self, bytes: &[u8]) {
        let body = match &mut self.hasher {
            Hasher::InTask(md5) if bytes.len() < PIECE_BYTES => return md5.update(bytes),
            Hasher::InTask(md5) => Body::new(md5.clone()),
            Hasher::OnWorkers(body) => Arc::clone(body),
        };
        self.hasher = Hasher::OnWorkers(Arc::clone(&body));
        for piece in bytes.chunks(PIECE_BYTES) {
            self.workers.submit(&body, piece).await;
        }
    }

    pub async fn finish(self) -> [u8; 16] {
        match self.hasher {
            Hasher::InTask(md5) => md5.finish(),
            Hasher::OnWorkers(body) => {
                let _all_hashed = acquire(&body.backlog, PIECES_PER_BODY).await;
                lock(&body.md5).clone().finish()
            }
        }
    }
}

impl Body {
    fn new(md5: Md5) -> Arc<Self> {
        let backlog = Arc::new(Semaphore::new(PIECES_PER_BODY as usize));
        Arc::new(Self { md5: Mutex::new(md5), pieces: Mutex::default(), backlog })
    }
}

impl Queue {
    /// True if the caller must start a worker. That happens only when no running one has a free lane.
    fn push(&mut self, body: &Arc<Body>, piece: Piece, max_workers: usize) -> bool {
        let mut pieces = lock(&body.pieces);
        if pieces.is_empty() {
            self.ready.push_back(Arc::clone(body));
            self.bodies += 1;
        }
        pieces.push_back(piece);
        let starts = self.bodies > LANES * self.workers && self.workers < max_workers;
        self.workers += usize::from(starts);
        starts
    }

    /// Takes back what a worker has hashed, and gives it more. With nothing the worker ends: the others have lanes for all bodies.
    fn next_turn(&mut self, hashed: [Option<Lane>; LANES]) -> [Option<Lane>; LANES] {
        for (body, _) in hashed.into_iter().flatten() {
            let mut pieces = lock(&body.pieces);
            pieces.pop_front();
            match pieces.is_empty() {
                true => self.bodies -= 1,
                false => self.ready.push_back(Arc::clone(&body)),
            }
        }
        if self.bodies <= LANES * (self.workers - 1) {
            self.workers -= 1;
            return Default::default();
        }
        std::array::from_fn(|_| {
            let body = self.ready.pop_front()?;
            let bytes = lock(&body.pieces)[0].bytes.clone();
            Some((body, bytes))
        })
    }
}

fn work(queue: &Mutex<Queue>) {
    let mut lanes = Default::default();
    loop {
        lanes = lock(queue).next_turn(lanes);
        match &lanes {
            [Some((first, bytes)), Some((second, other_bytes))] => {
                lock(&first.md5).update_pair(bytes, &mut lock(&second.md5), other_bytes);
            }
            [Some((body, bytes)), None] => lock(&body.md5).update(bytes),
            [None, _] => return,
        }
    }
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: u32) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_many_owned(permits).await.expect("the semaphore is never closed")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Seeded, expected};
    use super::*;

    fn piece() -> Piece {
        let permit = || Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        Piece { bytes: Bytes::new(), _permits: [permit(), permit()] }
    }

    #[test]
    fn a_lone_body_starts_at_once_and_the_next_one_joins_it() {
        let (mut queue, bodies) = (Queue::default(), [(); 3].map(|()| Body::new(Md5::default())));
        let push = |queue: &mut Queue, body: usize| queue.push(&bodies[body], piece(), 8);
        let taken = |lanes: &[Option<Lane>; LANES]| -> Vec<usize> {
            let number = |(body, _): &Lane| bodies.iter().position(|known| Arc::ptr_eq(known, body)).unwrap();
            lanes.iter().flatten().map(number).collect()
        };
        assert_eq!([0, 0, 0].map(|body| push(&mut queue, body)), [true, false, false]);
        let alone = queue.next_turn(Default::default());
        assert_eq!(taken(&alone), [0]);
        assert!(!push(&mut queue, 1));
        let pair = queue.next_turn(alone);
        assert_eq!(taken(&pair), [1, 0]);
        // The third body gets a second worker, and the first worker leaves the rest to it.
        assert!(push(&mut queue, 2));
        assert!(taken(&queue.next_turn(pair)).is_empty());
        let pair = queue.next_turn(Default::default());
        assert_eq!(taken(&pair), [2, 0]);
        assert!(taken(&queue.next_turn(pair)).is_empty());
        assert_eq!((queue.bodies, queue.workers), (0, 0));
    }

    /// Some bodies are given up in the middle. All permits must come back.
    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn concurrent_bodies_agree_with_a_second_implementation() {
        for seed in 0..12 {
            let mut random = Seeded::new(seed);
            let pieces = 1 + random.below(24);
            let workers = Md5Workers::new((pieces * PIECE_BYTES) as u64, 1 + random.below(8));
            let upload = |number| {
                let (mut md5, mut random) = (workers.begin(), Seeded::new(100 * seed + number));
                tokio::spawn(async move {
                    let mut content = Vec::new();
                    for _ in 0..random.below(6) {
                        let lengths = [random.below(200), PIECE_BYTES, random.below(3 * PIECE_BYTES)];
                        let length = lengths[random.below(3)];
                        let bytes = random.bytes(length);
                        md5.update(&bytes).await;
                        content.extend(bytes);
                    }
                    if random.below(5) > 0 {
                        assert_eq!(md5.finish().await, expected(&content), "seed {seed}, body {number}");
                    }
                })
            };
            futures::future::try_join_all((0..9).map(upload)).await.unwrap();
            drop(acquire(&workers.0.backlog, pieces as u32).await);
        }
    }
}
