//! CORS: which pages of other sites may use a bucket in a browser. It gives nobody a right to a file. It only lets the page
//! read the answer that its user would get anyway.
//!
//! - [`page`]: who asks, and what the rules say. [`crate::remembered`]: the rules.
//!
//! A preflight is not signed and so has no ticket. A gateway may therefore read every bucket's rules, which give no right to
//! a file. They are not in the bucket's row, because nearly every command reads that.

pub mod page;

use dfs_client::DfsError;
use dfs_client::v1::CorsRule;
use http::header::VARY;
use http::{HeaderMap, HeaderValue};

pub use self::page::Page;
use crate::Gateway;

/// The answer depends on these headers of the request, which caches have to know.
const DEPENDS: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";

/// Why a page may not send its request.
#[derive(Debug)]
pub enum Refusal {
    /// No rule allows it.
    Forbidden,
    /// The rules could not be read.
    Failed(DfsError),
}

/// The rules that the setting `cors_origins` stands for: these origins may send any request, and read all of the response.
pub fn default_rules(origins: &[String]) -> Vec<CorsRule> {
    let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    let origins = origins.iter().map(|origin| origin.trim().to_owned()).filter(|origin| !origin.is_empty());
    let rule = CorsRule {
        origins: origins.collect(),
        methods: owned(&["GET", "HEAD", "PUT", "POST", "DELETE"]),
        headers: owned(&["*"]),
        // A browser takes the star as a name if the page sends credentials.
        exposed: owned(&["ETag", "Content-Range", "Content-Disposition", "x-amz-version-id", "*"]),
        ..Default::default()
    };
    if rule.origins.is_empty() { Vec::new() } else { vec![rule] }
}

/// Answers a browser that asks whether a page may send a request. Nobody has signed this question. `defaults` count if the
/// bucket has no rules.
///
/// # Errors
/// Also if there is no such bucket.
pub async fn preflight(
    gateway: &Gateway,
    bucket: &str,
    page: &Page,
    defaults: &[CorsRule],
) -> Result<HeaderMap, Refusal> {
    let rules = gateway.cors.get(&gateway.client, bucket).await.map_err(Refusal::Failed)?;
    let rules = if rules.is_empty() { defaults } else { &rules[..] };
    let mut answer = page.allowed(rules).ok_or(Refusal::Forbidden)?;
    answer.insert(VARY, HeaderValue::from_static(DEPENDS));
    Ok(answer)
}

/// Adds the headers to an answer with which the browser lets the page read it.
pub async fn show(
    gateway: &Gateway,
    bucket: &str,
    page: &Page,
    defaults: &[CorsRule],
    answer: &mut HeaderMap,
) {
    // If the cluster does not answer, the page may not read it.
    let Ok(rules) = gateway.cors.get(&gateway.client, bucket).await else { return };
    let rules = if rules.is_empty() { defaults } else { &rules[..] };
    if !rules.is_empty() {
        answer.append(VARY, HeaderValue::from_static(DEPENDS));
        answer.extend(page.allowed(rules).unwrap_or_default());
    }
}
