//! Why a request to an S3 server failed, whether to retry it, and what the user can do.

use std::error::Error;
use std::fmt;

use http::StatusCode;
use rustls::AlertDescription::BadRecordMac;
use serde::Deserialize;
use tool_kit::{CliError, Exit};

const MAX_MESSAGE_CHARS: usize = 500;
const THROTTLING_CODES: [&str; 4] = ["SlowDown", "RequestLimitExceeded", "Throttling", "TooManyRequests"];
/// With any status. The last three mean that the request's body was damaged on the way.
const TRANSIENT_CODES: [&str; 7] = [
    "InternalError",
    "RequestTimeout",
    "OperationAborted",
    "ConditionalRequestConflict",
    "BadDigest",
    "IncompleteBody",
    "XAmzContentSHA256Mismatch",
];
/// Some servers forget a temporary key when it expires, and then call it unknown.
const EXPIRY_CODES: [&str; 4] =
    ["ExpiredToken", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId"];

#[derive(Debug)]
pub struct S3Error {
    /// Method and URL, without the query.
    pub request: String,
    /// None if the server did not refuse: the connection failed, or the response was unreadable.
    pub status: Option<StatusCode>,
    /// Such as `NoSuchKey`. Empty without an error document, as after HEAD.
    pub code: String,
    pub message: String,
    pub retryable: bool,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorDocument {
    code: String,
    message: String,
}

impl S3Error {
    pub(super) fn permanent(request: &str, message: impl fmt::Display) -> Self {
        let message = message.to_string().chars().take(MAX_MESSAGE_CHARS).collect();
        Self { request: request.to_owned(), status: None, code: String::new(), message, retryable: false }
    }

    pub(super) fn transient(request: &str, message: impl fmt::Display) -> Self {
        Self { retryable: true, ..Self::permanent(request, message) }
    }

    pub(super) fn timed_out(request: &str) -> Self {
        Self::transient(request, "the server did not respond in time")
    }

    /// A failed connection is worth a retry, unless TLS or a proxy refused it.
    pub(super) fn connection(request: &str, mut error: &(dyn Error + 'static)) -> Self {
        // `source` of an I/O error skips the error that it wraps.
        while let Some(cause) = match error.downcast_ref::<std::io::Error>() {
            Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => error.source(),
        } {
            error = cause;
        }
        match error.downcast_ref::<rustls::Error>() {
            // hyper-util does not export the type of this error.
            None if error.to_string().ends_with("proxy authorization required") => {
                Self::refusal(request, StatusCode::PROXY_AUTHENTICATION_REQUIRED, &[])
            }
            None | Some(rustls::Error::DecryptError | rustls::Error::AlertReceived(BadRecordMac)) => {
                Self::transient(request, error)
            }
            Some(_) => Self::permanent(
                request,
                format!("TLS: {error}; name the server's CA with --s3-ca, or write http:// if it has no TLS"),
            ),
        }
    }

    pub(super) fn refusal(request: &str, status: StatusCode, body: &[u8]) -> Self {
        let ErrorDocument { code, message } = quick_xml::de::from_reader(body).unwrap_or_else(|_| {
            ErrorDocument { code: String::new(), message: String::from_utf8_lossy(body).into() }
        });
        let retryable = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..=524)
            || THROTTLING_CODES.contains(&code.as_str())
            || TRANSIENT_CODES.contains(&code.as_str());
        Self { status: Some(status), code, retryable, ..Self::permanent(request, message.trim()) }
    }

    /// The object or configuration is absent, in a bucket that is not known to be.
    pub fn is_not_found(&self) -> bool {
        self.status == Some(StatusCode::NOT_FOUND) && self.code != "NoSuchBucket"
    }

    pub(super) fn is_throttling(&self) -> bool {
        matches!(self.status, Some(StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE))
            || THROTTLING_CODES.contains(&self.code.as_str())
    }

    pub(super) fn is_expiry(&self) -> bool {
        EXPIRY_CODES.contains(&self.code.as_str())
    }

    fn hint(&self) -> Option<&'static str> {
        Some(match self.code.as_str() {
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" => {
                "check the key in --s3-credentials, or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            "AuthorizationHeaderMalformed" | "PermanentRedirect" | "TemporaryRedirect" => {
                "name the bucket's region with --s3-region, and that region's server with --s3-endpoint"
            }
            "RequestTimeTooSkewed" => "set the clock of this machine",
            "NoSuchBucket" => "check the bucket's name: it must exist on the S3 server",
            _ if self.is_expiry() => {
                "get new credentials and run the command again; a file in --s3-credentials can be renewed while it runs"
            }
            _ if self.status == Some(StatusCode::PROXY_AUTHENTICATION_REQUIRED) => {
                "write the proxy as http://USER:PASSWORD@HOST:PORT in HTTPS_PROXY or HTTP_PROXY"
            }
            _ if self.is_throttling() => {
                "the server is overloaded or down: run the command again later, or with a longer --s3-retry-time"
            }
            _ if self.retryable => {
                "check --s3-endpoint and that the server is up, then run the command again"
            }
            _ => return None,
        })
    }
}

impl fmt::Display for S3Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.request)?;
        let status = self.status.map(|status| status.to_string()).unwrap_or_default();
        let parts = [&status, &self.code, &self.message];
        parts.into_iter().filter(|part| !part.is_empty()).try_for_each(|part| write!(f, ": {part}"))
    }
}

impl Error for S3Error {}

impl From<S3Error> for CliError {
    fn from(error: S3Error) -> Self {
        let exit = match error.status.map(|status| status.as_u16()) {
            _ if error.retryable => Exit::Unavailable,
            _ if error.is_expiry() => Exit::Denied,
            Some(401 | 403 | 407) => Exit::Denied,
            Some(404) => Exit::NotFound,
            Some(409 | 412) => Exit::Conflict,
            _ => Exit::Failed,
        };
        Self {
            exit,
            code: "s3",
            message: error.to_string(),
            hint: error.hint().map(str::to_owned),
            advice: None,
        }
    }
}
