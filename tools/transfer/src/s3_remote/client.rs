//! Sends signed requests over pooled connections, with time-outs and retries.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use bytes::Bytes;
use dfs_client::{RateLimit, Reservation};
use dfs_types::ids::hex;
use dfs_types::percent::encode;
use dfs_types::{Clock as _, SystemClock};
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::Full;
use http_client::{HttpClient, PoolLimits, Proxy};
use quick_xml::events::Event;
use serde::de::DeserializeOwned;

use super::backoff::retry_after;
use super::credentials::Credentials;
use super::limiter::Limiter;
use super::options::Endpoint;
use super::response::IDLE_TIMEOUT;
use super::resume::Remainder;
use super::retry::{Cause, Failure, Health, Retries};
use super::{S3Call, S3Error, S3Response, Signer};

pub(super) const POOL_LIMITS: PoolLimits = PoolLimits {
    connect_timeout: Some(Duration::from_secs(10)),
    // Below the 20 s after which AWS closes an idle connection.
    idle_timeout: Duration::from_secs(15),
    max_idle_connections: 64,
};
/// A request gets a second more for so many bytes of its body.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 32 << 10;
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// A page of 1,000 percent-encoded keys of 1,024 bytes fits several times.
const MAX_XML_BYTES: usize = 16 << 20;

/// Clones share the connections, and the limit on requests in flight.
#[derive(Clone)]
pub struct S3Client {
    pool: HttpClient,
    limiter: Arc<Limiter>,
    /// For the bodies of requests.
    rate_limit: Option<RateLimit>,
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub endpoint: Endpoint,
    pub virtual_hosted: bool,
    pub proxy: Option<Proxy>,
    pub credentials: Credentials,
    pub retry_time: Duration,
    pub health: Health,
}

impl S3Client {
    pub(super) fn new(shared: Arc<Shared>, pool: HttpClient) -> Self {
        Self { pool, limiter: Limiter::new(), rate_limit: None, shared }
    }

    /// The bodies of all requests count against it, also those that are sent again. Only [`Self::wait_to_send`] waits.
    pub fn with_rate_limit(self, rate_limit: Option<RateLimit>) -> Self {
        Self { rate_limit, ..self }
    }

    /// Waits until the rate limit allows a body of this length. Keep the result until the body is sent.
    pub async fn wait_to_send(&self, bytes: u64) -> Option<Reservation> {
        Some(self.rate_limit.as_ref()?.reserve(bytes, Duration::ZERO).await)
    }

    /// Such as `https://minio.example.org:9000`.
    pub fn endpoint(&self) -> String {
        format!("{}://{}", self.shared.endpoint.scheme, self.shared.endpoint.authority)
    }

    /// The one that requests are signed for.
    pub async fn region(&self) -> String {
        self.shared.credentials.current().await.region.clone()
    }

    /// `notice` learns, at most twice a minute, why requests are waiting. Only the first call counts.
    pub fn on_wait(&self, notice: impl Fn(&str) + Send + Sync + 'static) {
        let _ = self.shared.health.notice.set(Box::new(notice));
    }

    /// After an error: whether the server as a whole is unusable, rather than one object. Then a run should stop. Requests get
    /// one attempt until the server responds again.
    pub fn is_down(&self) -> bool {
        self.shared.health.is_down()
    }

    /// Retries until the head of a 2xx response has arrived. Any other status is an error.
    pub async fn request(&self, call: &S3Call<'_>) -> Result<S3Response, S3Error> {
        let mut response = self.head(call, &mut Retries::default()).await?;
        // The caller may send other requests before it reads this body.
        response.permit = None;
        Ok(response)
    }

    /// The whole body, of at most `limit` bytes. Also retries if the body breaks off.
    pub async fn bytes(&self, call: &S3Call<'_>, limit: usize) -> Result<Bytes, S3Error> {
        let mut retries = Retries::default();
        loop {
            let mut response = self.head(call, &mut retries).await?;
            let outcome = response.collect(limit).await;
            let was_retried = response.remainder.is_some();
            drop(response);
            match outcome {
                Err(error) if !was_retried => retries.wait(self, call.bucket, error.into()).await?,
                outcome => return outcome,
            }
        }
    }

    /// The body as an XML document. `T` stands for its root element.
    pub async fn xml<T: DeserializeOwned>(&self, call: &S3Call<'_>) -> Result<T, S3Error> {
        let mut retries = Retries::default();
        loop {
            let body = self.bytes(call, MAX_XML_BYTES).await?;
            let name = self.describe(call);
            // These two would pass for an empty listing, because `T` does not look at the root's name.
            let error = match root_element(&body).as_slice() {
                b"error" => S3Error::refusal(&name, StatusCode::OK, &body),
                b"html" => S3Error::permanent(&name, "the response is a web page, not S3's XML"),
                _ => {
                    return quick_xml::de::from_reader(&body[..]).map_err(|error| {
                        S3Error::permanent(&name, format!("the response is not S3's XML: {error}"))
                    });
                }
            };
            retries.wait(self, call.bucket, error.into()).await?;
        }
    }

    pub(super) async fn head(&self, call: &S3Call<'_>, retries: &mut Retries) -> Result<S3Response, S3Error> {
        // With the body's hash in the signature, the server refuses a body that was damaged on the way.
        let body = call.body.clone();
        let payload = tokio::task::spawn_blocking(move || sha256(&body)).await;
        let payload = payload.map_err(|error| S3Error::permanent(&self.describe(call), error))?;
        loop {
            match self.attempt(call, &payload).await {
                Ok(response) => return Ok(response),
                Err(failure) => retries.wait(self, call.bucket, failure).await?,
            }
        }
    }

    /// Whether the server responds to `HeadBucket`, even if with a refusal.
    pub(super) async fn probe(&self, bucket: &str) -> bool {
        let call = S3Call { method: Method::HEAD, bucket, ..S3Call::default() };
        let (signer, payload) = (self.shared.credentials.current().await, sha256(&[]));
        let sent = tokio::time::timeout(PROBE_TIMEOUT, self.send(&call, &payload, &signer)).await;
        let Ok(Ok(response)) = sent else { return false };
        let is_up = !S3Error::refusal("", response.status, &[]).retryable;
        if is_up {
            self.shared.health.responded();
        }
        is_up
    }

    async fn attempt(&self, call: &S3Call<'_>, payload: &str) -> Result<S3Response, Failure> {
        let Shared { credentials, health, .. } = &*self.shared;
        let permit = self.limiter.acquire().await;
        let signer = credentials.current().await;
        let mut response = self.send(call, payload, &signer).await?;
        if response.status.is_success() {
            health.succeeded();
            permit.succeeded();
            response.permit = Some(permit);
            response.remainder = Remainder::of(self, call, &response).map(Box::new);
            return Ok(response);
        }
        let asked = retry_after(&response.headers, SystemClock::new().unix_millis());
        let error = response.refusal().await;
        // A load balancer without servers says 503 too, and may be a wrong endpoint. A refused HEAD has no code.
        let is_s3 = health.has_responded() || !error.code.is_empty() || call.method == Method::HEAD;
        let cause = if (error.retryable && asked.is_some()) || (error.is_throttling() && is_s3) {
            health.throttled();
            permit.throttled();
            Cause::Throttled(asked)
        } else if error.retryable {
            Cause::Transient
        } else if matches!(response.status.as_u16(), 400 | 401 | 403)
            && credentials.read_again().await != signer
        {
            Cause::Renewed
        } else if error.is_expiry() && credentials.can_change() {
            Cause::Expired
        } else {
            health.responded();
            permit.succeeded();
            Cause::Permanent
        };
        Err(Failure { error, cause })
    }

    /// One request, up to the head of a response with any status.
    async fn send(&self, call: &S3Call<'_>, payload: &str, signer: &Signer) -> Result<S3Response, S3Error> {
        let name = self.describe(call);
        let mut request = self.signed(call, payload, signer).ok_or_else(|| {
            S3Error::permanent(&name, "the bucket, region, access key or a header has an invalid character")
        })?;
        // Outside the signature, because front ends rewrite it.
        let encoding = if call.accepts_gzip { "gzip" } else { "identity" };
        request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static(encoding));
        if let Some(Proxy { authorization: Some(authorization), .. }) = &self.shared.proxy
            && self.shared.endpoint.scheme == "http"
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization.clone());
        }
        let limit = IDLE_TIMEOUT + Duration::from_secs(call.body.len() as u64 / MIN_UPLOAD_BYTES_PER_SECOND);
        let response = tokio::time::timeout(limit, self.pool.request(request)).await;
        // Nobody knows how much of a body has travelled if the request fails, so all of it counts.
        if let Some(rate_limit) = &self.rate_limit
            && !matches!(&response, Ok(Err(error)) if error.is_connect())
        {
            rate_limit.charge(call.body.len() as u64);
        }
        let response = response.map_err(|_| S3Error::timed_out(&name))?;
        let (head, body) = response.map_err(|error| S3Error::connection(&name, &error))?.into_parts();
        let (status, headers) = (head.status, head.headers);
        Ok(S3Response { headers, status, request: name, body, permit: None, remainder: None })
    }

    pub(super) fn signed(
        &self,
        call: &S3Call<'_>,
        payload: &str,
        signer: &Signer,
    ) -> Option<Request<Full<Bytes>>> {
        let Endpoint { scheme, authority } = &self.shared.endpoint;
        let (bucket, key) = (encode(call.bucket, true), encode(call.key, false));
        let (host, mut target) = match () {
            () if self.shared.virtual_hosted && !bucket.is_empty() => (format!("{bucket}.{authority}"), key),
            () if key.is_empty() => (authority.clone(), bucket),
            () => (authority.clone(), format!("{bucket}/{key}")),
        };
        for (index, (name, value)) in call.query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            target += &format!("{separator}{}={}", encode(name, true), encode(value, true));
        }
        let request = Request::builder().method(&call.method).uri(format!("{scheme}://{host}/{target}"));
        let request = call
            .headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, value.as_bytes()));
        let (mut head, ()) = request.header(HOST, host).body(()).ok()?.into_parts();
        signer.sign(&mut head, payload, SystemClock::new().unix_millis())?;
        if matches!(call.method, Method::PUT | Method::POST) {
            head.headers.insert(CONTENT_LENGTH, call.body.len().into());
        }
        Some(Request::from_parts(head, Full::new(call.body.clone())))
    }

    fn describe(&self, call: &S3Call<'_>) -> String {
        let slash = if call.key.is_empty() { "" } else { "/" };
        let proxy = self.shared.proxy.as_ref().map(|proxy| format!(" through the proxy {}", proxy.uri));
        let proxy = proxy.unwrap_or_default();
        format!("{} {}/{}{slash}{}{proxy}", call.method, self.endpoint(), call.bucket, call.key)
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// In lower case. Empty if there is none.
fn root_element(document: &[u8]) -> Vec<u8> {
    let mut reader = quick_xml::Reader::from_reader(document);
    loop {
        match reader.read_event() {
            Ok(Event::Start(root) | Event::Empty(root)) => {
                return root.local_name().as_ref().to_ascii_lowercase();
            }
            Ok(Event::Eof) | Err(_) => return Vec::new(),
            Ok(_) => {}
        }
    }
}
