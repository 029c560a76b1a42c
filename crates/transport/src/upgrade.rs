//! HTTP/1 connections that go on in another protocol, such as WebSocket. That runs in the task of the connection, so it keeps its
//! slot and its stall limit, and is drained at a shutdown like a request.

use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use http::Extensions;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use crate::stream::PeerStream;

/// What a connection runs when HTTP has ended.
#[derive(Clone, Default)]
pub(crate) struct UpgradeSlot(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl UpgradeSlot {
    pub fn take(&self) -> Option<BoxFuture<'static, ()>> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<BoxFuture<'static, ()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request's offer to change the protocol.
pub struct Upgrade {
    upgraded: OnUpgrade,
    slot: UpgradeSlot,
}

impl Upgrade {
    /// None: the request makes none.
    pub fn offered(extensions: &mut Extensions) -> Option<Self> {
        Some(Self { upgraded: extensions.remove()?, slot: extensions.remove()? })
    }

    /// The handler must then answer 101. A client that sends before it has that answer is disconnected.
    pub fn accept<F>(self, speak: impl FnOnce(PeerStream) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let Self { upgraded, slot } = self;
        *slot.lock() = Some(Box::pin(async move {
            let parts =
                upgraded.await.ok().and_then(|upgraded| upgraded.downcast::<TokioIo<PeerStream>>().ok());
            if let Some(parts) = parts.filter(|parts| parts.read_buf.is_empty()) {
                let mut stream = parts.io.into_inner();
                stream.leave_http1();
                speak(stream).await;
            }
        }));
    }
}
