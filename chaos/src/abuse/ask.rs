//! One request as anybody could send it, over REST or gRPC. The SDK would not send most of these.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

/// No answer takes longer, also on a machine with two cores that runs all servers too.
const PATIENCE: Duration = Duration::from_secs(20);

/// A request without its credential.
#[derive(Clone, Debug)]
pub struct Ask {
    method: String,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    is_grpc: bool,
    /// It is for a chunk server, and not for a metadata server.
    pub for_node: bool,
}

impl Ask {
    /// `line` is the method and the path, such as `GET /nodes`.
    pub fn rest(line: &str, body: impl Into<Bytes>) -> Self {
        let (method, path) = line.split_once(' ').unwrap_or(("GET", line));
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            headers: Vec::new(),
            body: body.into(),
            is_grpc: false,
            for_node: false,
        }
    }

    pub fn json(line: &str, body: &Value) -> Self {
        Self::rest(line, body.to_string())
    }

    pub fn login(user: &str, password: &str) -> Self {
        Self::json("POST /login", &json!({"user": user, "password": password}))
    }

    /// Calls a method, such as `Metadata/Stat`, with one message.
    pub fn grpc(method: &str, message: &[u8]) -> Self {
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
        Self::framed(method, [&[0][..], &length.to_be_bytes(), message].concat())
    }

    /// The same with a body that may be anything.
    pub fn framed(method: &str, body: impl Into<Bytes>) -> Self {
        let call = Self::rest(&format!("POST /dfs.v1.{method}"), body);
        Self { is_grpc: true, ..call }.with("content-type", "application/grpc")
    }

    pub fn with(mut self, header: &'static str, value: &str) -> Self {
        self.headers.push((header, value.to_owned()));
        self
    }

    /// Sends it with this API key and request id.
    pub async fn send(&self, channel: &Channel, key: Option<&str>, id: &str) -> Result<Answer> {
        let mut request =
            Request::builder().method(self.method.as_str()).uri(&self.path).header("x-request-id", id);
        if let Some(key) = key {
            request = request.header("authorization", format!("Bearer {key}"));
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request =
            request.body(Body::new(Full::new(self.body.clone()))).with_context(|| self.to_string())?;
        let answer = timeout(PATIENCE, self.answered(channel.clone(), request, id)).await;
        answer.map_err(|_| anyhow!("{self}: no answer within {} s", PATIENCE.as_secs()))?
    }

    async fn answered(&self, channel: Channel, request: Request<Body>, id: &str) -> Result<Answer> {
        let response = channel.oneshot(request).await.with_context(|| self.to_string())?;
        let (head, body) = response.into_parts();
        let (code, text) = if self.is_grpc {
            // A refusal has its status in the head. The messages of a good answer are of no interest, and may never end.
            let status = Status::from_header_map(&head.headers).unwrap_or_else(|| Status::ok(""));
            (status.code() as u16, status.message().to_owned())
        } else {
            let bytes = body.collect().await.with_context(|| self.to_string())?.to_bytes();
            (head.status.as_u16(), String::from_utf8_lossy(&bytes).into_owned())
        };
        Ok(Answer { id: id.to_owned(), code, headers: head.headers, text })
    }
}

impl fmt::Display for Ask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = String::from_utf8_lossy(&self.body[..self.body.len().min(200)]);
        write!(f, "{} {} {start:?}", self.method, self.path)
    }
}

pub struct Answer {
    /// The id of the request.
    pub id: String,
    /// The status of REST, or the code of gRPC, which is below 17.
    pub code: u16,
    pub headers: HeaderMap,
    /// The body of REST, or the message of gRPC.
    pub text: String,
}

impl Answer {
    /// Null if it is something else.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}
