//! The caller's end of one stream. Callers queue their items, hyper writes them, and one task hands out the responses.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use dfs_types::limits::HTTP2_STREAM_WINDOW_BYTES;
use http::{Method, Request, Response, StatusCode, Uri};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, yield_now};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::Service as _;

use super::wire::{Inbox, Incoming, Message, Outbox, Outgoing};
use super::{HEADER, MAX_STREAM_ITEMS, PATH, VERSION, has_header};

/// While so much waits to be written, the stream takes no item.
const MAX_QUEUED_ITEM_BYTES: usize = HTTP2_STREAM_WINDOW_BYTES as usize;

/// Dropping it ends the stream.
pub(super) struct ItemStream {
    items: Arc<Items>,
    reader: AbortHandle,
}

#[derive(Default)]
struct Items {
    state: Mutex<State>,
    queued: Notify,
}

#[derive(Default)]
struct State {
    phase: Phase,
    outbox: Outbox,
    waiting: BTreeMap<u64, oneshot::Sender<Incoming>>,
    last_id: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Opening,
    Open,
    Closed,
}

impl ItemStream {
    /// Returns at once. The stream takes items when the server has accepted it.
    pub fn open(channel: Channel) -> Self {
        let items = Arc::new(Items::default());
        let read = Arc::clone(&items);
        let reader = tokio::spawn(async move {
            let is_orderly = read_responses(channel, &read).await.is_some();
            read.close(is_orderly);
        });
        Self { items, reader: reader.abort_handle() }
    }

    pub fn is_open(&self) -> bool {
        self.items.state().phase == Phase::Open
    }

    pub fn is_closed(&self) -> bool {
        self.items.state().phase == Phase::Closed
    }

    /// The server's message about this request. `HandedBack` also if the stream cannot take it, and `Failed` also if the stream
    /// breaks. Dropping the future cancels the item.
    pub async fn call(&self, request: &Outgoing) -> Incoming {
        let Some((id, response)) = self.items.begin(request) else { return Message::HandedBack };
        let _cancel = CancelOnDrop { items: &self.items, id };
        response.await.unwrap_or(Message::Failed)
    }
}

impl Drop for ItemStream {
    fn drop(&mut self) {
        self.reader.abort();
        self.items.close(false);
    }
}

struct CancelOnDrop<'a> {
    items: &'a Items,
    id: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let mut state = self.items.state();
        if state.waiting.remove(&self.id).is_some() {
            state.outbox.push(self.id, &Message::Cancel);
            drop(state);
            self.items.queued.notify_one();
        }
    }
}

impl Items {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(&self, request: &Outgoing) -> Option<(u64, oneshot::Receiver<Incoming>)> {
        let mut state = self.state();
        let id = state.last_id + 1;
        let is_full =
            state.waiting.len() >= MAX_STREAM_ITEMS || state.outbox.bytes() >= MAX_QUEUED_ITEM_BYTES;
        if state.phase != Phase::Open || is_full || !state.outbox.push(id, request) {
            return None;
        }
        let (sender, response) = oneshot::channel();
        state.last_id = id;
        state.waiting.insert(id, sender);
        drop(state);
        self.queued.notify_one();
        Some((id, response))
    }

    fn accept_items(&self) {
        let mut state = self.state();
        if state.phase == Phase::Opening {
            state.phase = Phase::Open;
        }
    }

    /// `is_orderly`: the server has said that it has begun none of the items that wait.
    fn close(&self, is_orderly: bool) {
        let closed = State { phase: Phase::Closed, ..State::default() };
        let before = std::mem::replace(&mut *self.state(), closed);
        for caller in before.waiting.into_values() {
            let _ = caller.send(if is_orderly { Message::HandedBack } else { Message::Failed });
        }
        self.queued.notify_one();
    }

    /// None when the stream is closed.
    async fn next_frame(&self) -> Option<Bytes> {
        loop {
            {
                let mut state = self.state();
                let frame = state.outbox.pop();
                if frame.is_some() || state.phase == Phase::Closed {
                    return frame;
                }
            }
            self.queued.notified().await;
            // Under load, the tasks that are ready run first, and their items share the write. A lone caller waits for nothing.
            let is_busy = self.state().waiting.len() > 1;
            if is_busy {
                yield_now().await;
            }
        }
    }
}

/// An ordinary call.
pub(super) async fn call(mut channel: Channel, request: Request<Body>) -> Result<Response<Body>, Status> {
    let ready = poll_fn(|cx| channel.poll_ready(cx)).await;
    ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
    channel.call(request).await.map_err(|error| Status::from_error(Box::new(error)))
}

/// Opens the stream, and reads it to its end. None if it is refused or breaks.
async fn read_responses(channel: Channel, items: &Arc<Items>) -> Option<()> {
    let frames = futures::stream::unfold(Arc::clone(items), |items| async move {
        let frame = items.next_frame().await?;
        Some((Ok::<_, Status>(Frame::data(frame)), items))
    });
    let mut request = Request::new(Body::new(StreamBody::new(frames)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(PATH);
    request.headers_mut().insert(HEADER, VERSION);
    let response = call(channel, request).await.ok()?;
    if response.status() != StatusCode::OK || !has_header(response.headers()) {
        return None;
    }
    items.accept_items();
    let (mut body, mut inbox) = (response.into_body(), Inbox::default());
    loop {
        let mut frame = body.frame().await?.ok()?.into_data().ok()?;
        while let Some((id, message)) = inbox.take(&mut frame).ok()? {
            if matches!(message, Message::End) {
                return Some(());
            }
            let caller = items.state().waiting.remove(&id);
            if let Some(caller) = caller {
                // A caller that is gone has given up.
                let _ = caller.send(message);
            }
        }
    }
}
