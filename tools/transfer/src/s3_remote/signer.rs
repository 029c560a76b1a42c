//! Signs requests with SigV4, through the code with which gateways verify them.

use dfs_proto::v1::admit_request::Shown;
use dfs_types::ids::hex;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use s3_protocol::{canonical, dates, sigv4};
use zeroize::Zeroizing;

/// Credentials, and the region that they sign for.
#[derive(PartialEq, Eq)]
pub struct Signer {
    pub region: String,
    pub access_key: String,
    pub secret_key: Zeroizing<String>,
    pub session_token: Option<Zeroizing<String>>,
}

impl Signer {
    /// Signs all headers of `head`, which must include `host`. `payload` is the body's SHA-256 in hex, or
    /// `UNSIGNED-PAYLOAD`. None if the credentials or the region have characters that a signature cannot carry.
    pub fn sign(&self, head: &mut Parts, payload: &str, unix_ms: u64) -> Option<()> {
        let time = dates::basic(unix_ms);
        head.headers.insert("x-amz-date", time.parse().ok()?);
        head.headers.insert("x-amz-content-sha256", payload.parse().ok()?);
        if let Some(token) = &self.session_token {
            head.headers.insert("x-amz-security-token", sensitive(token)?);
        }
        let mut names: Vec<_> = head.headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        let (day, names) = (time.get(..8)?, names.join(";"));
        let Self { access_key, region, .. } = self;
        let authorization = |signature: &[u8]| {
            sensitive(&format!(
                "AWS4-HMAC-SHA256 Credential={access_key}/{day}/{region}/s3/aws4_request,\
                 SignedHeaders={names},Signature={}",
                hex(signature)
            ))
        };
        // The canonical request does not depend on the signature, so a blank one stands in while it is built.
        head.headers.insert(AUTHORIZATION, authorization(&[0; 32])?);
        let (Shown::V4(request), _) = canonical::shown(head, "").ok()? else { return None };
        let signature = sigv4::signature(&request, &self.secret_key)?;
        head.headers.insert(AUTHORIZATION, authorization(signature.as_ref())?);
        Some(())
    }
}

fn sensitive(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}
