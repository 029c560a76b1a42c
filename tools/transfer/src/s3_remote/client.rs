//! Sends signed requests over pooled connections, with time-outs and retries.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use bytes::Bytes;
use dfs_types::ids::hex;
use dfs_types::percent::encode;
use dfs_types::{Clock as _, SystemClock};
use http::header::{CONTENT_LENGTH, HOST};
use http::{Method, Request};
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::de::DeserializeOwned;

use super::options::Endpoint;
use super::response::IDLE_TIMEOUT;
use super::{S3Error, S3Response, Signer};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Below the 20 s after which AWS closes an idle connection.
const POOL_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_IDLE_CONNECTIONS: usize = 64;
/// A request gets a second more for so many bytes of its body.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 32 << 10;
const RETRIES: u32 = 6;
/// Doubles with each retry.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// A page of 1,000 percent-encoded keys of 1,024 bytes fits several times.
const MAX_XML_BYTES: usize = 16 << 20;
const MAX_ERROR_BYTES: usize = 64 << 10;

/// One request; by default a GET. Nothing in it is percent-encoded. It may be sent twice, so it must be idempotent.
#[derive(Clone, Default)]
pub struct S3Call<'a> {
    pub method: Method,
    /// Empty for `ListBuckets`.
    pub bucket: &'a str,
    /// Empty for a request to the bucket.
    pub key: &'a str,
    pub query: &'a [(&'a str, &'a str)],
    pub headers: &'a [(&'a str, &'a str)],
    pub body: Bytes,
}

/// Clones share the connections.
#[derive(Clone)]
pub struct S3Client {
    pool: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    endpoint: Arc<Endpoint>,
    virtual_hosted: bool,
    signer: Arc<Signer>,
}

impl S3Client {
    pub(super) fn new(
        endpoint: Endpoint,
        virtual_hosted: bool,
        tls: rustls::ClientConfig,
        signer: Signer,
    ) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let pool = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(POOL_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
            .build(HttpsConnector::from((tcp, tls)));
        Self { pool, endpoint: Arc::new(endpoint), virtual_hosted, signer: Arc::new(signer) }
    }

    /// Such as `https://minio.example.org:9000`.
    pub fn endpoint(&self) -> String {
        format!("{}://{}", self.endpoint.scheme, self.endpoint.authority)
    }

    /// Retries until the head of a 2xx response has arrived. Any other status is an error.
    pub async fn request(&self, call: &S3Call<'_>) -> Result<S3Response, S3Error> {
        with_retries(|| self.attempt(call)).await
    }

    /// The whole body, of at most `limit` bytes. Also retries if the body breaks off.
    pub async fn bytes(&self, call: &S3Call<'_>, limit: usize) -> Result<Bytes, S3Error> {
        with_retries(|| async { self.attempt(call).await?.bytes(limit).await }).await
    }

    /// The body as an XML document. `T` stands for its root element.
    pub async fn xml<T: DeserializeOwned>(&self, call: &S3Call<'_>) -> Result<T, S3Error> {
        let body = self.bytes(call, MAX_XML_BYTES).await?;
        quick_xml::de::from_reader(&body[..]).map_err(|error| {
            S3Error::permanent(&self.describe(call), format!("the response is not S3's XML: {error}"))
        })
    }

    async fn attempt(&self, call: &S3Call<'_>) -> Result<S3Response, S3Error> {
        let name = self.describe(call);
        // With the body's hash in the signature, the server refuses a body that was damaged on the way.
        let body = call.body.clone();
        let payload =
            tokio::task::spawn_blocking(move || hex(digest::digest(&digest::SHA256, &body).as_ref()));
        let payload = payload.await.map_err(|error| S3Error::permanent(&name, error))?;
        let request = self.signed(call, &payload).ok_or_else(|| {
            S3Error::permanent(&name, "the bucket, region, access key or a header has an invalid character")
        })?;
        let limit = IDLE_TIMEOUT + Duration::from_secs(call.body.len() as u64 / MIN_UPLOAD_BYTES_PER_SECOND);
        let response = tokio::time::timeout(limit, self.pool.request(request)).await;
        let response = response.map_err(|_| S3Error::timed_out(&name))?;
        let (head, body) = response.map_err(|error| S3Error::connection(&name, &error))?.into_parts();
        let response = S3Response { headers: head.headers, request: name.clone(), body };
        if head.status.is_success() {
            return Ok(response);
        }
        Err(S3Error::refusal(&name, head.status, &response.bytes(MAX_ERROR_BYTES).await.unwrap_or_default()))
    }

    pub(super) fn signed(&self, call: &S3Call<'_>, payload: &str) -> Option<Request<Full<Bytes>>> {
        let Endpoint { scheme, authority } = &*self.endpoint;
        let (bucket, key) = (encode(call.bucket, true), encode(call.key, false));
        let (host, mut target) = match () {
            () if self.virtual_hosted && !bucket.is_empty() => (format!("{bucket}.{authority}"), key),
            () if key.is_empty() => (authority.clone(), bucket),
            () => (authority.clone(), format!("{bucket}/{key}")),
        };
        for (index, (name, value)) in call.query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            target += &format!("{separator}{}={}", encode(name, true), encode(value, true));
        }
        let request = Request::builder().method(&call.method).uri(format!("{scheme}://{host}/{target}"));
        let request =
            call.headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let (mut head, ()) = request.header(HOST, host).body(()).ok()?.into_parts();
        self.signer.sign(&mut head, payload, SystemClock::new().unix_millis())?;
        if matches!(call.method, Method::PUT | Method::POST) {
            head.headers.insert(CONTENT_LENGTH, call.body.len().into());
        }
        Some(Request::from_parts(head, Full::new(call.body.clone())))
    }

    fn describe(&self, call: &S3Call<'_>) -> String {
        let slash = if call.key.is_empty() { "" } else { "/" };
        format!("{} {}/{}{slash}{}", call.method, self.endpoint(), call.bucket, call.key)
    }
}

async fn with_retries<T, F: Future<Output = Result<T, S3Error>>>(
    attempt: impl Fn() -> F,
) -> Result<T, S3Error> {
    for retry in 0..RETRIES {
        match attempt().await {
            Err(error) if error.retryable => tracing::debug!(%error, retry, "retrying an S3 request"),
            outcome => return outcome,
        }
        tokio::time::sleep(FIRST_BACKOFF * (1 << retry)).await;
    }
    attempt().await
}
