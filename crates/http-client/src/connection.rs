//! One connection, which takes one request after the other, and bounded reads of a response's body.

use std::convert::Infallible;
use std::error::Error;
use std::io;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

const MAX_HEAD_BYTES: usize = 16 << 10;

/// Such as "Connection refused". The errors around it only say "client error".
pub(crate) fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn failed(error: hyper::Error) -> io::Error {
    io::Error::other(root_cause(&error))
}

/// `B` is the body of its requests. It has no timeout: the caller's deadline also covers dialing.
pub struct Connection<B>(SendRequest<B>);

impl<B: Body<Data = Bytes, Error = Infallible> + Send + 'static> Connection<B> {
    /// The stream is closed once the connection and its last response are dropped.
    pub async fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> io::Result<Self> {
        Self::start(Builder::new(), stream).await
    }

    async fn start(
        builder: Builder,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, connection) = builder.handshake::<_, B>(TokioIo::new(stream)).await.map_err(failed)?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Whether the other side has ended the connection.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// The request has a path and a `host` header. The response must be read to its end before the next request.
    pub async fn send(&mut self, request: Request<B>) -> io::Result<Response<Incoming>> {
        self.0.ready().await.map_err(failed)?;
        self.0.send_request(request).await.map_err(failed)
    }
}

/// The only request on a stream. The head of its response may have about 16 KiB.
pub async fn send_once(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: http::request::Builder,
    body: String,
) -> io::Result<Response<Incoming>> {
    let request = request.header("connection", "close").body(body).map_err(io::Error::other)?;
    let mut builder = Builder::new();
    builder.max_buf_size(MAX_HEAD_BYTES);
    Connection::<String>::start(builder, stream).await?.send(request).await
}

/// The whole body, of at most `limit` bytes.
pub async fn read_body(body: Incoming, limit: usize) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    read_into(body, limit, &mut bytes).await?;
    Ok(bytes.into())
}

/// Fills `bytes` up to `limit`. After an error they have what came before it.
pub async fn read_into(mut body: Incoming, limit: usize, bytes: &mut Vec<u8>) -> io::Result<()> {
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(failed)?.into_data() else { continue };
        let room = limit.saturating_sub(bytes.len());
        bytes.extend_from_slice(&data[..data.len().min(room)]);
        if data.len() > room {
            return Err(io::Error::other(format!("the response is longer than {limit} bytes")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// From a server that sends this response and hangs up.
    async fn response_of(response: String) -> io::Result<Response<Incoming>> {
        let (near, mut far) = tokio::io::duplex(4096);
        tokio::spawn(async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(far.read_u8().await.unwrap());
            }
            // The client may hang up first.
            let _ = far.write_all(response.as_bytes()).await;
        });
        send_once(near, Request::get("/").header("host", "x"), String::new()).await
    }

    async fn body_of(response: &str) -> Incoming {
        response_of(response.to_owned()).await.unwrap().into_body()
    }

    #[tokio::test]
    async fn a_head_is_bounded() {
        let head = |bytes: usize| format!("HTTP/1.1 204 No Content\r\nx: {}\r\n\r\n", "a".repeat(bytes));
        assert_eq!(response_of(head(MAX_HEAD_BYTES - 100)).await.unwrap().status().as_u16(), 204);
        let error = response_of(head(2 * MAX_HEAD_BYTES)).await.unwrap_err();
        assert!(error.to_string().contains("too large"), "{error}");
    }

    #[tokio::test]
    async fn a_body_may_be_as_long_as_the_limit_and_no_longer() {
        let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n";
        assert_eq!(read_body(body_of(chunked).await, 4).await.unwrap(), "abcd");
        let mut bytes = Vec::new();
        let outcome = read_into(body_of(chunked).await, 3, &mut bytes).await;
        assert_eq!(outcome.unwrap_err().to_string(), "the response is longer than 3 bytes");
        assert_eq!(bytes, b"abc");
    }

    #[tokio::test]
    async fn a_body_that_breaks_off_is_an_error() {
        let body = body_of("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nab").await;
        assert!(read_body(body, 100).await.is_err());
    }
}
