//! A client of S3 for benchmarks. It does as little as possible, so that the server is measured. Requests are signed with
//! version 4 and without their bodies, as most programs do it over TLS.

use std::fmt::Display;
use std::iter::empty;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::percent;
use dfs_types::{Clock as _, SystemClock};
use futures::StreamExt as _;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, SERVER};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;

use super::pace::Pace;
use super::s3_server::{Sender, Server};
use crate::CliError;

pub(super) type Sink<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// So much of an error is shown.
const MOST_TEXT: usize = 1000;
/// A page of a listing has 1,000 keys of at most 1 KiB, which XML may escape.
const MAX_DOCUMENT_BYTES: usize = 16 << 20;
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// One connection, which serves one request after the other.
pub(super) struct Connection {
    server: Arc<Server>,
    sender: Sender,
    /// The last response had `Connection: close` or was not read to its end, so the next request connects again.
    is_closing: bool,
    pub pace: Pace,
}

impl Server {
    pub async fn connect(self: &Arc<Self>) -> Result<Connection, CliError> {
        let sender = self.within_timeout(self.dial()).await?;
        Ok(Connection { server: Arc::clone(self), sender, is_closing: false, pace: Pace::Full })
    }
}

impl Connection {
    /// Makes a bucket. It is no error if the server has it, or if the key may not do that.
    pub async fn make_bucket(&mut self, name: &str) -> Result<(), CliError> {
        self.send(Method::PUT, &format!("/{name}"), 0, empty(), &mut |_| ()).await.map(drop)
    }

    /// Sends a signed request, whose status does not matter.
    pub async fn show_credentials(&mut self, bucket: &str) -> Result<(), CliError> {
        self.send(Method::HEAD, &format!("/{bucket}"), 0, empty(), &mut |_| ()).await.map(drop)
    }

    pub async fn delete(&mut self, path: &str) -> Result<(), CliError> {
        self.send(Method::DELETE, path, 0, empty(), &mut |_| ()).await?.succeeded(path).map(drop)
    }

    /// A request and a response that are XML documents, or empty.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        document: &str,
    ) -> Result<(Answer, String), CliError> {
        let mut head = Request::builder().method(method).uri(path);
        if !document.is_empty() {
            head = head.header("content-md5", BASE64_STANDARD.encode(md5_simd::digest(document.as_bytes())));
        }
        let (content, mut response) = (Bytes::copy_from_slice(document.as_bytes()), Vec::new());
        let mut keep = |piece: &[u8]| {
            response.extend_from_slice(&piece[..piece.len().min(MAX_DOCUMENT_BYTES - response.len())]);
        };
        let answer = self.exchange(head, content.len() as u64, [content].into_iter(), &mut keep).await?;
        Ok((answer, String::from_utf8_lossy(&response).into_owned()))
    }

    pub async fn put(
        &mut self,
        path: &str,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
    ) -> Result<(), CliError> {
        self.send(Method::PUT, path, length, content, &mut |_| ()).await?.succeeded(path).map(drop)
    }

    /// Reads an object to its end, shows each piece to `sink`, and returns its length.
    pub async fn get_into(&mut self, path: &str, sink: Sink<'_>) -> Result<u64, CliError> {
        self.send(Method::GET, path, 0, empty(), sink).await?.succeeded(path)
    }

    /// The length of an object, as `HeadObject` reports it.
    pub async fn head(&mut self, path: &str) -> Result<Option<u64>, CliError> {
        let answer = self.send(Method::HEAD, path, 0, empty(), &mut |_| ()).await?;
        answer.succeeded(path).map(|_| answer.content_length)
    }

    /// Counts the keys below a prefix with `ListObjectsV2`, page by page. It stops once it has seen more than `most`.
    pub async fn count_keys(&mut self, bucket: &str, prefix: &str, most: usize) -> Result<usize, CliError> {
        let (mut keys, mut continuation) = (0, String::new());
        loop {
            let target =
                format!("/{bucket}?{continuation}list-type=2&prefix={}", percent::encode(prefix, true));
            let mut page = Vec::new();
            self.get_into(&target, &mut |piece| page.extend_from_slice(piece)).await?;
            let (found, token) = parse_page(&String::from_utf8_lossy(&page));
            keys += found;
            match token {
                Some(token) if found > 0 && keys <= most => {
                    continuation = format!("continuation-token={}&", percent::encode(&token, true));
                }
                _ => return Ok(keys),
            }
        }
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
        sink: Sink<'_>,
    ) -> Result<Answer, CliError> {
        self.exchange(Request::builder().method(method).uri(path), length, content, sink).await
    }

    async fn exchange(
        &mut self,
        head: http::request::Builder,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
        sink: Sink<'_>,
    ) -> Result<Answer, CliError> {
        let (server, pace) = (Arc::clone(&self.server), self.pace);
        if self.is_closing || self.sender.is_closed() {
            self.sender = Box::pin(server.connect()).await?.sender;
        }
        self.is_closing = true;
        let transfer = self.transfer(head, length, content, sink);
        if pace == Pace::Full { server.within_timeout(transfer).await } else { transfer.await }
    }

    async fn transfer(
        &mut self,
        head: http::request::Builder,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
        sink: Sink<'_>,
    ) -> Result<Answer, CliError> {
        let address = self.server.authority.clone();
        let failed = |error: &dyn Display| CliError::failed(format!("{address} did not answer: {error}"));
        let pieces = self.pace.body(content).map(|piece| Ok(Frame::data(piece)));
        let request = head.header(HOST, &address).body(());
        let (mut head, ()) = request.map_err(|error| failed(&error))?.into_parts();
        let signed = self.server.signer.sign(&mut head, UNSIGNED, SystemClock::new().unix_millis());
        signed.ok_or_else(|| CliError::usage("the region or the access key has an invalid character"))?;
        head.headers.insert(CONTENT_LENGTH, length.into());
        let request = Request::from_parts(head, StreamBody::new(pieces).boxed_unsync());
        let answer = self.sender.send(request).await.map_err(|error| failed(&error))?;
        let is_closing = answer
            .headers()
            .get(CONNECTION)
            .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"));
        let content_length =
            answer.headers().get(CONTENT_LENGTH).and_then(|text| text.to_str().ok()?.parse().ok());
        let (product, start) = (answer.headers().get(SERVER).cloned(), tokio::time::Instant::now());
        let (status, mut body) = (answer.status(), answer.into_body());
        let (mut length, mut text) = (0, Vec::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| failed(&error))?;
            let Some(data) = frame.data_ref() else { continue };
            length += data.len() as u64;
            if status.is_success() {
                sink(data);
                self.pace.wait(start, length).await;
            } else {
                text.extend_from_slice(&data[..data.len().min(MOST_TEXT - text.len())]);
            }
        }
        self.is_closing = is_closing;
        Ok(Answer { status, product, length, content_length, text })
    }
}

/// The content of the first element with this name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>")).map(|(content, _)| content)
}

/// The number of keys in a page of a listing, and the token of the next page.
fn parse_page(xml: &str) -> (usize, Option<String>) {
    let token = xml.split_once("<NextContinuationToken>").and_then(|(_, rest)| rest.split_once('<'));
    let token = token.map(|(token, _)| token.replace("&amp;", "&")).filter(|token| !token.is_empty());
    (xml.matches("<Key>").count(), token)
}

pub(super) struct Answer {
    pub status: StatusCode,
    /// The header `Server`.
    pub product: Option<http::HeaderValue>,
    length: u64,
    content_length: Option<u64>,
    /// The beginning of an error.
    text: Vec<u8>,
}

impl Answer {
    /// A proxy's 404 says nothing about the bucket.
    pub fn is_no_such_bucket(&self) -> bool {
        element(&String::from_utf8_lossy(&self.text), "Code") == Some("NoSuchBucket")
    }

    /// The length of its body. `SlowDown` becomes the error `overloaded`.
    pub fn succeeded(&self, path: &str) -> Result<u64, CliError> {
        if self.status.is_success() {
            return Ok(self.length);
        }
        let text = String::from_utf8_lossy(&self.text);
        // The other elements of an error can have the access key.
        let code = element(&text, "Code");
        let said = code.map(|code| format!("{code} {}", element(&text, "Message").unwrap_or_default()));
        let message =
            format!("{path}: the server answers {}: {}", self.status, said.as_deref().unwrap_or(&text));
        // The response to a HEAD has no body, and so no code. MinIO's codes are SlowDownRead and SlowDownWrite.
        let is_slow_down = self.status == StatusCode::TOO_MANY_REQUESTS
            || (self.status == StatusCode::SERVICE_UNAVAILABLE
                && (text.is_empty() || code.is_some_and(|code| code.starts_with("SlowDown"))));
        Err(match is_slow_down {
            true => DfsError::new(ErrorCode::Overloaded, message).into(),
            false => CliError::failed(message),
        })
    }
}

#[cfg(test)]
mod tests {
    use dfsctl_kit::s3_environment::{ACCESS_KEY, ENDPOINT, REGION, SECRET_KEY};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn a_page_has_keys_and_perhaps_a_token() {
        let keys = "<KeyCount>2</KeyCount><Contents><Key>a</Key></Contents><Contents><Key>b</Key></Contents>";
        assert_eq!(parse_page(keys), (2, None));
        let with =
            |token| parse_page(&format!("<NextContinuationToken>{token}</NextContinuationToken>{keys}"));
        assert_eq!(with(""), (2, None));
        assert_eq!(with("a/b+c=").1.unwrap(), "a/b+c=");
    }

    /// Gateways end a connection after a minute, and the benchmark failed there.
    #[tokio::test]
    async fn a_request_after_connection_close_connects_again() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (file, address) = (tempfile::NamedTempFile::new().unwrap(), listener.local_addr().unwrap());
        let lines =
            format!("{ACCESS_KEY}=key\n{SECRET_KEY}=secret\n{REGION}=here\n{ENDPOINT}=http://{address}\n");
        std::fs::write(&file, lines).unwrap();
        tokio::spawn(async move {
            for _ in 0..2 {
                let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 7\r\nconnection: close\r\n\r\n")
                    .await
                    .unwrap();
            }
        });
        let server = Arc::new(Server::load(file.path()).unwrap());
        let mut connection = server.connect().await.unwrap();
        for _ in 0..2 {
            assert_eq!(connection.head("/bench/a").await.unwrap(), Some(7));
        }
    }
}
