//! HTTP requests to one provider: bounded in time, size and number, and without redirects.

use std::error::Error;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_types::input::plain_text;
use dfs_types::{DfsError, ErrorCode, percent};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{excerpt, unusable};

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 256 * 1024;
const MAX_URL_BYTES: usize = 2048;
/// Anonymous callers cause these. A GET is part of the one fetch of keys, or follows a redeemed code.
const MAX_CONCURRENT_POSTS: usize = 32;

/// None unless it is HTTPS, or plain HTTP on loopback where that is allowed.
pub(super) fn checked_url(text: &str, allows_plain: bool) -> Option<Uri> {
    let uri: Uri = text.parse().ok()?;
    let host = uri.host()?.trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_protected =
        text.starts_with("https://") || (text.starts_with("http://") && allows_plain && is_loopback);
    let is_simple = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
        && !uri.authority()?.as_str().contains('@');
    (is_protected && is_simple && !host.is_empty() && text.len() <= MAX_URL_BYTES).then_some(uri)
}

pub(super) fn encode_form(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().map(|(name, value)| format!("{name}={}", percent::encode(value, true)));
    pairs.collect::<Vec<_>>().join("&")
}

pub(super) struct ProviderClient {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// Only an issuer on loopback can send us to plain HTTP.
    allows_plain: bool,
    posts: Semaphore,
}

impl ProviderClient {
    /// Trusts the CAs in this file, or else those of the machine. It reads files.
    pub fn new(issuer: &str, ca: Option<&Path>) -> Result<Self, String> {
        let allows_plain = issuer.starts_with("http://");
        let mut roots = RootCertStore::empty();
        if let Some(file) = ca {
            let pem = std::fs::read(file).map_err(|error| format!("ca: {}: {error}", file.display()))?;
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&plain_text(&pem)).flatten());
        } else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        if roots.is_empty() && !allows_plain {
            return Err(
                "no CA certificate was found: set ca to a PEM file with that of the provider".to_owned()
            );
        }
        let tls =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // A code is redeemed once, so it must not be lost on an idle connection that the provider is closing.
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(HttpsConnector::from((tcp, tls)));
        Ok(Self { client, allows_plain, posts: Semaphore::new(MAX_CONCURRENT_POSTS) })
    }

    /// The URL in this field of a provider's response.
    pub fn url_in<'a>(&self, document: &'a Value, field: &str) -> Result<&'a str, DfsError> {
        let url = document[field].as_str().filter(|url| checked_url(url, self.allows_plain).is_some());
        url.ok_or_else(|| unusable(format!("the identity provider names no https:// URL as its {field}")))
    }

    pub async fn get(&self, url: &str, authorization: Option<&str>) -> Result<Value, DfsError> {
        match self.send(url, authorization, None).await? {
            (StatusCode::OK, body) if body.is_object() => Ok(body),
            (status, _) => Err(unexpected(url, status)),
        }
    }

    /// The inner error is the code of an OAuth error response.
    pub async fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: String,
    ) -> Result<Result<Value, String>, DfsError> {
        let _permit = self.posts.try_acquire().map_err(|_| {
            let why = format!(
                "too many calls wait for the identity provider (limit {MAX_CONCURRENT_POSTS}): retry later"
            );
            DfsError::new(ErrorCode::Overloaded, why)
        })?;
        let (status, body) = self.send(url, authorization, Some(form)).await?;
        match body["error"].as_str() {
            Some(code) if !status.is_server_error() => Ok(Err(excerpt(code))),
            None if status == StatusCode::OK && body.is_object() => Ok(Ok(body)),
            _ => Err(unexpected(url, status)),
        }
    }

    async fn send(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<(StatusCode, Value), DfsError> {
        let mut request = match form {
            Some(_) => Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            None => Request::get(url),
        };
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        let request = request.header(ACCEPT, "application/json").header(USER_AGENT, "distribute");
        let request =
            request.body(Full::from(form.unwrap_or_default())).map_err(|error| failed(url, &error))?;
        let exchange = async {
            let (head, body) =
                self.client.request(request).await.map_err(|error| failed(url, &error))?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES)
                .collect()
                .await
                .map_err(|error| failed(url, &*error))?;
            Ok((head.status, serde_json::from_slice(&body.to_bytes()).unwrap_or_default()))
        };
        let late = |_| unusable(format!("the identity provider did not answer in time at {url}"));
        timeout(TIMEOUT, exchange).await.map_err(late)?
    }
}

fn unexpected(url: &str, status: StatusCode) -> DfsError {
    unusable(format!("the identity provider answered {url} with status {status} and no usable JSON"))
}

fn failed(url: &str, mut error: &dyn Error) -> DfsError {
    while let Some(cause) = error.source() {
        error = cause;
    }
    unusable(format!("the call to the identity provider at {url} failed: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_only_for_an_issuer_on_loopback() {
        assert!(checked_url("https://id.example/a?b=c", false).is_some());
        for url in ["http://127.0.0.1:1/", "http://[::1]:1", "http://localhost/a"] {
            assert!(checked_url(url, true).is_some() && checked_url(url, false).is_none(), "{url}");
        }
        for url in [
            "http://localhost.example",
            "https://a@id.example",
            "javascript:a",
            "/a",
            "https://id.example/#a",
            "",
        ] {
            assert!(checked_url(url, true).is_none(), "{url}");
        }
    }
}
