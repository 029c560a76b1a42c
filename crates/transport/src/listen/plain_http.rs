//! The response to `http://` on a port with TLS. A TLS alert would reach the caller as an empty or garbled reply.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

const BODY: &str = "This port uses TLS: write https:// instead of http://\n";
/// Closing a socket with unread bytes resets the connection, and the caller may lose the response. So the request is read and
/// discarded, within these bounds.
const DRAIN_TIME: Duration = Duration::from_secs(1);
const DRAIN_BYTES: u64 = 1 << 20;

/// An HTTP method begins with a capital letter, and a TLS handshake with the byte 22.
pub(super) fn begins_with(first_byte: u8) -> bool {
    first_byte.is_ascii_uppercase()
}

/// It runs in place of the handshake, so under the same deadline and the same limit of concurrent ones.
pub(super) async fn refuse(mut socket: TcpStream) -> io::Result<()> {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{BODY}",
        BODY.len()
    );
    socket.write_all(response.as_bytes()).await?;
    socket.shutdown().await?;
    let _ = timeout(DRAIN_TIME, copy(&mut socket.take(DRAIN_BYTES), &mut sink())).await;
    Ok(())
}
