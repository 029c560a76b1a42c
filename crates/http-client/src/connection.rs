//! One connection, which takes one request after the other, and bounded reads of a response's body.

use std::convert::Infallible;
use std::error::Error;
use std::fmt;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

#[derive(Debug)]
pub enum HttpError {
    /// The connection ended, or what came is not HTTP.
    Exchange(hyper::Error),
    /// The body has more than so many bytes.
    TooLong(usize),
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exchange(error) => f.write_str(&root_cause(error)),
            Self::TooLong(limit) => write!(f, "the response is longer than {limit} bytes"),
        }
    }
}

impl Error for HttpError {}

/// Such as "Connection refused". The errors around it only say "client error".
pub(crate) fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// `B` is the body of its requests. It has no timeout: the caller's deadline also covers dialing.
pub struct Connection<B>(SendRequest<B>);

impl<B: Body<Data = Bytes, Error = Infallible> + Send + 'static> Connection<B> {
    /// The stream is closed once the connection and its last response are dropped.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, HttpError> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(HttpError::Exchange)?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Whether the other side has ended the connection.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// The request has a path and a `host` header. The response must be read to its end before the next request.
    pub async fn send(&mut self, request: Request<B>) -> Result<Response<Incoming>, HttpError> {
        self.0.ready().await.map_err(HttpError::Exchange)?;
        self.0.send_request(request).await.map_err(HttpError::Exchange)
    }
}

/// The whole body, of at most `limit` bytes.
pub async fn read_body(body: Incoming, limit: usize) -> Result<Bytes, HttpError> {
    let mut bytes = Vec::new();
    read_into(body, limit, &mut bytes).await?;
    Ok(bytes.into())
}

/// Fills `bytes` up to `limit`. After an error they have what came before it.
pub async fn read_into(mut body: Incoming, limit: usize, bytes: &mut Vec<u8>) -> Result<(), HttpError> {
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(HttpError::Exchange)?.into_data() else { continue };
        let room = limit.saturating_sub(bytes.len());
        bytes.extend_from_slice(&data[..data.len().min(room)]);
        if data.len() > room {
            return Err(HttpError::TooLong(limit));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// The body from a server that sends this response and hangs up.
    async fn body_of(response: &'static str) -> Incoming {
        let (near, mut far) = tokio::io::duplex(4096);
        tokio::spawn(async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(far.read_u8().await.unwrap());
            }
            far.write_all(response.as_bytes()).await.unwrap();
        });
        let request = Request::get("/").header("host", "x").body(String::new()).unwrap();
        Connection::<String>::over(near).await.unwrap().send(request).await.unwrap().into_body()
    }

    #[tokio::test]
    async fn a_body_may_be_as_long_as_the_limit_and_no_longer() {
        let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n";
        assert_eq!(read_body(body_of(chunked).await, 4).await.unwrap(), "abcd");
        let mut bytes = Vec::new();
        let outcome = read_into(body_of(chunked).await, 3, &mut bytes).await;
        assert!(matches!(outcome, Err(HttpError::TooLong(3))), "{outcome:?}");
        assert_eq!(bytes, b"abc");
    }

    #[tokio::test]
    async fn a_body_that_breaks_off_is_an_error() {
        let body = body_of("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nab").await;
        assert!(matches!(read_body(body, 100).await, Err(HttpError::Exchange(_))));
    }
}
