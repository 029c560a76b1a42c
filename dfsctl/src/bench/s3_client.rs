//! A client of S3 for benchmarks. It does as little as possible, so that the server is measured. Requests are signed with
//! version 4 and without their bodies, as most programs do it over TLS.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::iter::empty;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use dfs_transfer::s3_remote::{Signer, tls_config};
use dfs_types::percent;
use dfs_types::{Clock as _, SystemClock};
use dfsctl_kit::s3_environment::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, value};
use futures::StreamExt as _;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, SERVER};
use http::{Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, StreamBody};
use http_client::{ClientConfig, start_tls};
use hyper::body::Frame;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use transport::{Dialer, Expect, Role, Tls};
use zeroize::Zeroizing;

use super::pace::Pace;
use crate::CliError;

type Content = UnsyncBoxBody<Bytes, Infallible>;
type Sender = http_client::Connection<Content>;
pub(super) type Sink<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// So much of an error is shown.
const MOST_TEXT: usize = 1000;
/// Without a buffer, rustls asks the kernel for a few KiB at a time.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// The name of each object stays in memory.
const MAX_OBJECTS: usize = 10_000_000;
/// A page of a listing has 1,000 keys of at most 1 KiB, which XML may escape.
const MAX_DOCUMENT_BYTES: usize = 16 << 20;
pub(super) const DEFAULT_REGION: &str = "us-east-1";
const HTTP1: &[u8] = b"http/1.1";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// An S3 server, and a key for it.
pub(super) struct Server {
    /// As in the URL, so perhaps without a port.
    authority: String,
    address: String,
    /// For a connection, and for a request with its response. None: without end.
    pub timeout: Option<Duration>,
    /// None for plain HTTP.
    tls: Option<Arc<ClientConfig>>,
    /// For a gateway at an address that its certificate does not name.
    dialer: Option<Dialer>,
    /// The line `BENCH_BUCKET`: a bucket for this server alone.
    pub bucket: Option<String>,
    /// The line `BENCH_OVERHEAD`: how many bytes the server stores for a byte of content.
    pub overhead: Option<f64>,
    /// The line `BENCH_DATA_SHARDS`: the k of an erasure code k+m.
    pub data_shards: Option<u8>,
    /// The line `BENCH_LOCAL_SHARE`: which part of the stored bytes is on chunk servers that the gateway reaches without TLS.
    pub local_share: f64,
    /// The line `BENCH_OBJECTS`: how many objects it is given before a row is measured.
    pub objects: Option<usize>,
    signer: Signer,
}

impl Server {
    /// Reads lines like those of s3.env.
    pub fn load(file: &Path) -> Result<Self, CliError> {
        let text = crate::text_file::read(file)?;
        Self::of(&file.display().to_string(), |name| value(&text, name))
    }

    /// `variable` looks up what s3.env would have. `origin` names where it looks, for messages.
    pub fn of(origin: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, CliError> {
        let needed =
            |name: &str| variable(name).ok_or_else(|| CliError::usage(format!("{origin} has no {name}")));
        let endpoint = needed(ENDPOINT)?;
        if endpoint.contains('@') {
            let message =
                format!("the endpoint has credentials in it: put them into {ACCESS_KEY} and {SECRET_KEY}");
            return Err(CliError::usage(message));
        }
        let (scheme, rest) = endpoint.split_once("://").unwrap_or_default();
        let authority = rest.trim_end_matches('/');
        let parsed = authority.parse::<http::uri::Authority>().ok();
        let (Some(parsed), "http" | "https") = (parsed, scheme) else {
            return Err(CliError::usage(format!(
                "{endpoint:?} is no URL of a server, such as https://HOST:9000"
            )));
        };
        let (mut tls, mut dialer) = (None, None);
        if scheme == "https" {
            let ca = variable(CA);
            let mut config = tls_config(ca.as_deref().map(Path::new))?;
            config.alpn_protocols = vec![HTTP1.to_vec()];
            tls = Some(Arc::new(config));
            dialer = ca.and_then(|ca| Tls::client(&std::fs::read(ca).ok()?, None).ok()).map(Dialer::new);
        }
        let port = parsed.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let data_shards = variable("BENCH_DATA_SHARDS").map(|text| {
            text.parse().ok().filter(|shards| *shards > 0).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_DATA_SHARDS must be a number such as 2"))
            })
        });
        let overhead = variable("BENCH_OVERHEAD").map(|text| {
            text.parse().ok().filter(|overhead| (1.0..100.0).contains(overhead)).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_OVERHEAD must be a number such as 3 or 1.5"))
            })
        });
        let local_share = variable("BENCH_LOCAL_SHARE").map(|text| {
            text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share)).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_LOCAL_SHARE must be a number from 0 to 1"))
            })
        });
        let objects = variable("BENCH_OBJECTS").map(|text| {
            text.parse::<usize>().ok().filter(|objects| (1..=MAX_OBJECTS).contains(objects)).ok_or_else(
                || {
                    CliError::usage(format!(
                        "{origin}: BENCH_OBJECTS must be a number from 1 to {MAX_OBJECTS}"
                    ))
                },
            )
        });
        Ok(Self {
            authority: authority.to_owned(),
            address: format!("{}:{port}", parsed.host()),
            timeout: None,
            tls,
            dialer,
            bucket: variable("BENCH_BUCKET"),
            overhead: overhead.transpose()?,
            data_shards: data_shards.transpose()?,
            local_share: local_share.transpose()?.unwrap_or(0.0),
            objects: objects.transpose()?,
            signer: Signer {
                region: variable(REGION).unwrap_or_else(|| DEFAULT_REGION.to_owned()),
                access_key: needed(ACCESS_KEY)?,
                secret_key: Zeroizing::new(needed(SECRET_KEY)?),
                session_token: variable("AWS_SESSION_TOKEN").map(Zeroizing::new),
            },
        })
    }

    pub async fn connect(self: &Arc<Self>) -> Result<Connection, CliError> {
        let sender = self.within_timeout(self.dial()).await?;
        Ok(Connection { server: Arc::clone(self), sender, is_closing: false, pace: Pace::Full })
    }

    async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        let Some(timeout) = self.timeout else { return work.await };
        tokio::time::timeout(timeout, work).await.unwrap_or_else(|_| {
            let message = format!("{} did not finish a request in {} s", self.address, timeout.as_secs());
            Err(CliError::failed(message).with_hint("--timeout allows more time"))
        })
    }

    async fn dial(&self) -> Result<Sender, CliError> {
        let mut sender = self.open().await;
        if let (Err(_), Some(dialer)) = (&sender, &self.dialer) {
            let stream = dialer.open(&self.address, &Expect::any(Role::Gateway), &[HTTP1]).await;
            sender = Sender::over(stream.map_err(DfsError::from)?).await;
        }
        sender.map_err(|error| CliError::io(format!("connecting to {}", self.address), error))
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn region(&self) -> &str {
        &self.signer.region
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The same code for every server, so that the client costs each of them the same.
    async fn open(&self) -> io::Result<Sender> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Sender::over(stream).await };
        let host = self.address.rsplit_once(':').map_or(self.address.as_str(), |(host, _)| host);
        let stream = BufReader::with_capacity(READ_AHEAD_BYTES, stream);
        Sender::over(start_tls(tls, host.trim_matches(['[', ']']), stream).await?).await
    }
}

/// One connection, which serves one request after the other.
pub(super) struct Connection {
    server: Arc<Server>,
    sender: Sender,
    /// The last response had `Connection: close` or was not read to its end, so the next request connects again.
    is_closing: bool,
    pub pace: Pace,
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

    #[test]
    fn a_server_needs_an_endpoint() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("other.env");
        let lines = "export AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE\n\
                     export AWS_SECRET_ACCESS_KEY=wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n\
                     export AWS_REGION=us-east-1\n";
        std::fs::write(&file, lines).unwrap();
        assert!(Server::load(&file).err().unwrap().message.contains(ENDPOINT));
        std::fs::write(&file, format!("{lines}export AWS_ENDPOINT_URL=http://127.0.0.1:9000/\n")).unwrap();
        assert_eq!(Server::load(&file).unwrap().address, "127.0.0.1:9000");
    }
}
