//! WebSockets on which only the gateway sends. axum's own would leave the connection's task, and with it the limits of the port.

use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::stream::BoxStream;
use futures::{SinkExt as _, StreamExt as _};
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::request::Parts;
use http::{Method, StatusCode};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use transport::{PeerStream, Upgrade};

use crate::fault::Fault;

/// RFC 6455, section 1.3.
const ACCEPT_GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Clients have nothing to send but control frames.
const MAX_CLIENT_MESSAGE_BYTES: usize = 1024;
const CLOSING_HANDSHAKE: Duration = Duration::from_secs(1);

pub(super) struct Handshake {
    upgrade: Upgrade,
    accept: String,
}

impl Handshake {
    /// None: the request does not ask for a WebSocket.
    pub fn of(head: &mut Parts) -> Result<Option<Self>, Fault> {
        if !head
            .headers
            .get(UPGRADE)
            .is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
        {
            return Ok(None);
        }
        let is_known = head.method == Method::GET
            && head.headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
        let (true, Some(key), Some(upgrade)) =
            (is_known, head.headers.get(SEC_WEBSOCKET_KEY), Upgrade::offered(&mut head.extensions))
        else {
            return Err(Fault::malformed(
                "a WebSocket needs a GET of HTTP/1.1 with Sec-WebSocket-Key and Sec-WebSocket-Version: 13",
            ));
        };
        let accept =
            STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), ACCEPT_GUID].concat()));
        Ok(Some(Self { upgrade, accept }))
    }

    /// Sends these texts, and closes the socket behind the last.
    pub fn send(self, texts: BoxStream<'static, String>) -> Response {
        self.upgrade.accept(|stream| async move {
            if let Err(error) = relay(stream, texts).await {
                tracing::debug!(%error, "a WebSocket has ended");
            }
        });
        let headers =
            [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, self.accept.as_str())];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}

async fn relay(stream: PeerStream, mut texts: BoxStream<'static, String>) -> Result<(), Error> {
    let limit = Some(MAX_CLIENT_MESSAGE_BYTES);
    let config = WebSocketConfig::default()
        .read_buffer_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_message_size(limit)
        .max_frame_size(limit);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
    loop {
        tokio::select! {
            text = texts.next() => match text {
                Some(text) => socket.send(Message::text(text)).await?,
                None => break,
            },
            received = socket.next() => match received.transpose()? {
                // The library queues the reply to a ping or a close. Those must not pile up for a client that does not read.
                Some(_) => socket.flush().await?,
                None => return Ok(()),
            },
        }
    }
    socket.close(None).await?;
    // The connection ends also if the client does not confirm it.
    let _ = tokio::time::timeout(CLOSING_HANDSHAKE, socket.count()).await;
    Ok(())
}
