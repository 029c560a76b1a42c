//! OAuth's forms and JSON responses, and which URLs of a provider may be called.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode, percent};
use http::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE};
use http::{Request, StatusCode, Uri};
use http_client::HttpClient;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::oauth_error::OAuthError;
use super::unusable;

const TIMEOUT: Duration = Duration::from_secs(5);
/// How often a request that spends no code is sent again after a status 5xx.
const RETRIES: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(400);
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
    client: HttpClient,
    /// Only an issuer on loopback can send us to plain HTTP.
    allows_plain: bool,
    posts: Semaphore,
}

impl ProviderClient {
    /// Trusts the CAs in this file, or else those of the machine. It reads files.
    pub fn new(issuer: &str, ca: Option<&Path>) -> Result<Self, String> {
        let allows_plain = issuer.starts_with("http://");
        let url = checked_url(issuer, allows_plain).ok_or("issuer is no URL")?;
        let client = HttpClient::new(&url, ca).map_err(|why| format!("ca: {why}"))?;
        Ok(Self { client, allows_plain, posts: Semaphore::new(MAX_CONCURRENT_POSTS) })
    }

    /// The URL in this field of a provider's response.
    pub fn url_in<'a>(&self, document: &'a Value, field: &str) -> Result<&'a str, DfsError> {
        let url = document[field].as_str().filter(|url| checked_url(url, self.allows_plain).is_some());
        url.ok_or_else(|| unusable(format!("the identity provider names no https:// URL as its {field}")))
    }

    pub async fn get(&self, url: &str, authorization: Option<&str>) -> Result<Value, DfsError> {
        match self.send_with_retries(url, authorization, None, RETRIES).await? {
            (StatusCode::OK, body) if body.is_object() => Ok(body),
            (status, _) => Err(unexpected(url, status)),
        }
    }

    /// The inner error is a refusal or an outage. `is_repeatable`: the request spends no code.
    pub async fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: &str,
        is_repeatable: bool,
    ) -> Result<Result<Value, OAuthError>, DfsError> {
        let _permit = self.posts.try_acquire().map_err(|_| {
            let why = format!(
                "too many calls wait for the identity provider (limit {MAX_CONCURRENT_POSTS}): retry later"
            );
            DfsError::new(ErrorCode::Overloaded, why)
        })?;
        let retries = if is_repeatable { RETRIES } else { 0 };
        let (status, body) = match self.send_with_retries(url, authorization, Some(form), retries).await {
            Ok(response) => response,
            Err(error) => return Ok(Err(OAuthError::outage(error.message))),
        };
        match OAuthError::of_response(status, &body) {
            Some(error) => Ok(Err(error)),
            None if status == StatusCode::OK && body.is_object() => Ok(Ok(body)),
            None => Err(unexpected(url, status)),
        }
    }

    async fn send_with_retries(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<&str>,
        retries: u32,
    ) -> Result<(StatusCode, Value), DfsError> {
        for _ in 0..retries {
            let (status, body) = self.send(url, authorization, form).await?;
            if !status.is_server_error() {
                return Ok((status, body));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.send(url, authorization, form).await
    }

    async fn send(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<&str>,
    ) -> Result<(StatusCode, Value), DfsError> {
        let mut request = match form {
            Some(_) => Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            None => Request::get(url),
        };
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        // A code is redeemed once, so it must not be lost on an idle connection that the provider is closing.
        let request = request.header(ACCEPT, "application/json").header(CONNECTION, "close");
        let failed =
            |why: String| unusable(format!("the call to the identity provider at {url} failed: {why}"));
        let request =
            request.body(form.unwrap_or_default().to_owned()).map_err(|error| failed(error.to_string()))?;
        let (status, body) = self.client.send(request, TIMEOUT).await.map_err(failed)?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }
}

fn unexpected(url: &str, status: StatusCode) -> DfsError {
    unusable(format!("the identity provider answered {url} with status {status} and no usable JSON"))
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
