//! A client of S3 for benchmarks. It does as little as possible, so that the server is measured. Requests are signed with
//! version 4 and without their bodies, as most programs do it over TLS.

use std::convert::Infallible;
use std::fmt::Display;
use std::iter::empty;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use dfs_client::DfsError;
use dfs_types::ids::hex;
use dfs_types::{Clock as _, SystemClock};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST};
use http::{Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use transport::{Dialer, Expect, Role, Tls};
use zeroize::Zeroizing;

use crate::s3key::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, value};
use crate::{CliError, format};

type Content = UnsyncBoxBody<Bytes, Infallible>;

/// So much of an error is shown.
const MOST_TEXT: usize = 1000;
const HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// An S3 server, and a key for it.
pub(super) struct Server {
    address: String,
    /// For gateways with a certificate of their cluster. Others are called without TLS.
    dialer: Option<Dialer>,
    region: String,
    access_key: String,
    secret_key: Zeroizing<String>,
}

impl Server {
    /// Reads lines like those of s3.env.
    pub fn load(file: &Path) -> Result<Self, CliError> {
        let text = std::fs::read_to_string(file)
            .map_err(|error| CliError::io(format!("reading {}", file.display()), error))?;
        let text = Zeroizing::new(text);
        let needed = |name: &str| {
            value(&text, name)
                .ok_or_else(|| CliError::usage(format!("{} has no line for {name}", file.display())))
        };
        let endpoint = needed(ENDPOINT)?;
        let (scheme, address) = endpoint.split_once("://").unwrap_or_default();
        let dialer = match scheme {
            "http" => None,
            "https" => {
                let ca = needed(CA)?;
                let ca = std::fs::read(&ca).map_err(|error| CliError::io(format!("reading {ca}"), error))?;
                Some(Dialer::new(Tls::client(&ca, None).map_err(DfsError::from)?))
            }
            _ => return Err(CliError::usage(format!("{endpoint:?} is no URL of a server"))),
        };
        Ok(Self {
            address: address.trim_end_matches('/').to_owned(),
            dialer,
            region: needed(REGION)?,
            access_key: needed(ACCESS_KEY)?,
            secret_key: Zeroizing::new(needed(SECRET_KEY)?),
        })
    }

    pub async fn connect(self: &Arc<Self>) -> Result<Connection, CliError> {
        let sender = match &self.dialer {
            Some(dialer) => {
                let gateway = Expect::any(Role::Gateway);
                begin(dialer.open(&self.address, &gateway, &[b"http/1.1"]).await.map_err(DfsError::from)?)
                    .await
            }
            None => {
                let connected = TcpStream::connect(&self.address).await;
                let connected = connected.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
                let stream = connected
                    .map_err(|error| CliError::io(format!("connecting to {}", self.address), error))?;
                begin(stream).await
            }
        };
        let sender = sender.map_err(|error| CliError::failed(format!("{}: {error}", self.address)))?;
        Ok(Connection { server: Arc::clone(self), sender })
    }

    /// The value of the header `authorization`. No character of `path` would have to be encoded.
    fn sign(&self, method: &Method, path: &str, time: &str) -> String {
        let Self { address, region, access_key, .. } = self;
        let scope = format!("{}/{region}/s3/aws4_request", &time[..8]);
        let request = format!(
            "{method}\n{path}\n\nhost:{address}\nx-amz-content-sha256:{UNSIGNED}\nx-amz-date:{time}\n\n\
             {HEADERS}\n{UNSIGNED}"
        );
        let request = hex(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let secret = Zeroizing::new(format!("AWS4{}", *self.secret_key));
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        for step in scope.split('/') {
            key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, step.as_bytes()).as_ref());
        }
        let signature = hex(hmac::sign(&key, text.as_bytes()).as_ref());
        format!(
            "AWS4-HMAC-SHA256 Credential={access_key}/{scope},SignedHeaders={HEADERS},Signature={signature}"
        )
    }
}

async fn begin(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> hyper::Result<SendRequest<Content>> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// One connection, which serves one request after the other.
pub(super) struct Connection {
    server: Arc<Server>,
    sender: SendRequest<Content>,
}

impl Connection {
    /// Makes a bucket. It is no error if the server has it, or if the key may not do that.
    pub async fn make_bucket(&mut self, name: &str) -> Result<(), CliError> {
        self.send(Method::PUT, &format!("/{name}"), 0, empty()).await.map(drop)
    }

    pub async fn put(
        &mut self,
        path: &str,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
    ) -> Result<(), CliError> {
        self.send(Method::PUT, path, length, content).await?.succeeded(path).map(drop)
    }

    /// Reads an object to its end, and returns its length.
    pub async fn get(&mut self, path: &str) -> Result<u64, CliError> {
        self.send(Method::GET, path, 0, empty()).await?.succeeded(path)
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        length: u64,
        content: impl Iterator<Item = Bytes> + Send + 'static,
    ) -> Result<Answer, CliError> {
        let address = self.server.address.clone();
        let failed = |error: &dyn Display| CliError::failed(format!("{address} did not answer: {error}"));
        let time = format::time(SystemClock::new().unix_millis()).replace(['-', ':'], "");
        let pieces = futures::stream::iter(content.map(|piece| Ok(Frame::data(piece))));
        let request = Request::builder()
            .uri(path)
            .header(HOST, &address)
            .header(AUTHORIZATION, self.server.sign(&method, path, &time))
            .header("x-amz-content-sha256", UNSIGNED)
            .header("x-amz-date", time)
            .header(CONTENT_LENGTH, length)
            .method(method)
            .body(StreamBody::new(pieces).boxed_unsync())
            .map_err(|error| failed(&error))?;
        self.sender.ready().await.map_err(|error| failed(&error))?;
        let answer = self.sender.send_request(request).await.map_err(|error| failed(&error))?;
        let (status, mut body) = (answer.status(), answer.into_body());
        let (mut length, mut text) = (0, Vec::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| failed(&error))?;
            let Some(data) = frame.data_ref() else { continue };
            length += data.len() as u64;
            if !status.is_success() {
                text.extend_from_slice(&data[..data.len().min(MOST_TEXT - text.len())]);
            }
        }
        Ok(Answer { status, length, text })
    }
}

struct Answer {
    status: StatusCode,
    length: u64,
    /// The beginning of an error.
    text: Vec<u8>,
}

impl Answer {
    fn succeeded(&self, path: &str) -> Result<u64, CliError> {
        if self.status.is_success() {
            return Ok(self.length);
        }
        let text = String::from_utf8_lossy(&self.text);
        Err(CliError::failed(format!("{path}: the server answers {}: {text}", self.status)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value was computed by another program.
    #[test]
    fn requests_are_signed() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("other.env");
        let lines = "export AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE\n\
                     export AWS_SECRET_ACCESS_KEY=wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n\
                     export AWS_REGION=us-east-1\n";
        std::fs::write(&file, lines).unwrap();
        assert!(Server::load(&file).err().unwrap().message.contains(ENDPOINT));
        std::fs::write(&file, format!("{lines}export AWS_ENDPOINT_URL=http://127.0.0.1:9000/\n")).unwrap();
        let server = Server::load(&file).unwrap();
        assert_eq!(
            server.sign(&Method::PUT, "/bench/a", "20130524T000000Z"),
            "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
             SignedHeaders=host;x-amz-content-sha256;x-amz-date,\
             Signature=06f3fa53c7a7262548d5929e2fcd8b9ad2c4839864c938b9f2443a95de1448fd"
        );
    }
}
