//! Faults of a group in one process: a network that loses large messages or is slow, and disks that fill up or hang.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::BytesMut;
use dfs_types::limits::{GIB, MIB};
use futures::StreamExt as _;
use prost::Message as _;
use transport::PeerIdentity;

use super::transfer::Tap;
use crate::network::append::Append;
use crate::space::{Disk, Space, SpaceSettings, Volume};
use crate::types::{AppendRequest, decode};

/// How many bytes a request may have to get from one member to another. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Losses {
    links: Arc<Mutex<BTreeMap<(String, String), usize>>>,
    /// By the member that receives.
    slow: Arc<Mutex<BTreeMap<String, SlowLink>>>,
    /// Orders to take over the lead vanish too.
    pub(super) orders: Arc<AtomicBool>,
    /// For so many milliseconds a snapshot is on its way.
    pub(super) snapshot_ms: Arc<AtomicU64>,
    pub(super) tap: Tap,
    /// Each request of an `AppendStream`.
    pub(super) appends: Arc<Mutex<Vec<AppendRequest>>>,
}

/// An AppendEntries arrives only if its sender waits until it has crossed this.
#[derive(Clone, Copy)]
pub(super) struct SlowLink {
    pub(super) bytes_per_second: u64,
    pub(super) delay: Duration,
}

impl Losses {
    pub(super) fn slow_down(&self, to: &str, link: SlowLink) {
        self.slow.lock().unwrap().insert(to.into(), link);
    }

    /// Requests above `largest` bytes vanish between the two members.
    pub(super) fn lose(&self, one: &str, other: &str, largest: usize) {
        let mut links = self.links.lock().unwrap();
        links.insert((one.into(), other.into()), largest);
        links.insert((other.into(), one.into()), largest);
    }

    /// All requests of one member to another vanish. Those in the other direction get their responses.
    pub(super) fn cut(&self, from: &str, to: &str) {
        self.links.lock().unwrap().insert((from.into(), to.into()), 0);
    }

    pub(super) fn heal(&self) {
        self.links.lock().unwrap().clear();
    }

    /// The body of a stream, message by message. One that is too large holds up the rest until the link is healed.
    fn carry(self, body: Body, from: String, to: String) -> Body {
        let state = (body.into_data_stream(), BytesMut::new());
        Body::from_stream(futures::stream::unfold(state, move |(mut frames, mut buffer)| {
            let (losses, from, to) = (self.clone(), from.clone(), to.clone());
            async move {
                // Five bytes are gRPC's frame.
                let length = loop {
                    let head = buffer.get(1..5).map(|head| u32::from_be_bytes(head.try_into().unwrap()));
                    match head.map(|length| 5 + length as usize) {
                        Some(length) if length <= buffer.len() => break length,
                        _ => buffer.extend_from_slice(&frames.next().await?.ok()?),
                    }
                };
                let message = buffer.split_to(length).freeze();
                let payload = dfs_proto::v1::RaftMessage::decode(&message[5..]).unwrap().payload;
                if let Ok(append) = decode::<Append>(&payload) {
                    losses.appends.lock().unwrap().push(append.request);
                }
                let slow = losses.slow.lock().unwrap().get(&to).copied();
                if let Some(link) = slow {
                    let sending = Duration::from_micros(length as u64 * 1_000_000 / link.bytes_per_second);
                    tokio::time::sleep(link.delay + sending).await;
                }
                while losses.on(&from, &to).is_some_and(|largest| length > largest) {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Some((Ok::<_, io::Error>(message), (frames, buffer)))
            }
        }))
    }

    fn on(&self, from: &str, to: &str) -> Option<usize> {
        self.links.lock().unwrap().get(&(from.to_owned(), to.to_owned())).copied()
    }
}

/// Stands before the services of the member `to`.
pub(super) async fn pass(
    State((losses, to)): State<(Losses, String)>,
    request: Request,
    next: Next,
) -> Response {
    let request = match losses.tap.pass(&to, request).await {
        Ok(request) => request,
        Err(response) => return response,
    };
    if request.uri().path().ends_with("/ListSnapshot") {
        // If the sender gives up meanwhile, this ends.
        tokio::time::sleep(Duration::from_millis(losses.snapshot_ms.load(Ordering::Relaxed))).await;
    }
    let from = request.extensions().get::<PeerIdentity>().and_then(|peer| peer.0.as_ref());
    let from = from.map_or_else(String::new, |from| from.id.to_string());
    if request.uri().path().ends_with("/AppendStream") {
        return next.run(request.map(|body| losses.carry(body, from, to))).await;
    }
    let Some(largest) = losses.on(&from, &to) else {
        return next.run(request).await;
    };
    let (head, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let order = head.uri.path().ends_with("/TakeOver") && losses.orders.load(Ordering::Relaxed);
    if order || body.len() > largest {
        std::future::pending::<()>().await;
    }
    next.run(Request::from_parts(head, Body::from(body))).await
}

/// A disk of 1 GiB of which a test says how much is free.
#[derive(Clone)]
pub(super) struct Room {
    free: Arc<AtomicU64>,
    hangs: Arc<AtomicBool>,
}

/// The disk works again when this is dropped.
pub(super) struct HungDisk(Room);

impl Drop for HungDisk {
    fn drop(&mut self) {
        self.0.leave(GIB);
        self.0.hangs.store(false, Ordering::Relaxed);
    }
}

impl Room {
    pub(super) fn new(reserve_bytes: u64) -> (Self, Arc<Space>) {
        let room = Self { free: Arc::new(AtomicU64::new(GIB)), hangs: Arc::default() };
        let settings = SpaceSettings { reserve_bytes: Some(reserve_bytes), ballast_bytes: Some(0) };
        (room.clone(), Arc::new(Space::on(Box::new(room), settings)))
    }

    pub(super) fn leave(&self, bytes: u64) {
        self.free.store(bytes, Ordering::Relaxed);
    }

    /// Near the reserve each write first asks for the free space, and that is where it blocks.
    pub(super) fn hang(&self, space: &Space) -> HungDisk {
        self.leave(60 * MIB);
        space.look().unwrap();
        self.hangs.store(true, Ordering::Relaxed);
        HungDisk(self.clone())
    }
}

impl Volume for Room {
    fn disks(&self) -> io::Result<Vec<Disk>> {
        while self.hangs.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(vec![Disk { free: self.free.load(Ordering::Relaxed), total: GIB }])
    }

    fn ballast(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn make_ballast(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn drop_ballast(&self) -> io::Result<()> {
        Ok(())
    }

    fn used(&self) -> u64 {
        0
    }
}
