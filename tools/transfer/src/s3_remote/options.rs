//! Which S3 server is meant, and the credentials for it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use http_client::{ClientConfig, HttpClient, TrustRoots};
use tool_kit::{CliError, text_file};

use super::S3Client;
use super::client::{POOL_LIMITS, Shared};
use super::credentials::{Credentials, CredentialsFile, signer};
use super::proxy;
use super::retry::{DEFAULT_RETRY_TIME, Health};
use super::variables::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, Variables};

/// What is not set comes from the `AWS_*` variables.
#[derive(Clone, Default, Debug)]
pub struct S3Options {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// A PEM file with the server's CA.
    pub ca: Option<PathBuf>,
    /// A file that has the variables, in place of the environment.
    pub credentials: Option<PathBuf>,
    /// The bucket goes into the host name.
    pub virtual_hosted: bool,
    /// How long a request waits for a server that throttles or has gone away.
    pub retry_time: Option<Duration>,
}

impl S3Options {
    /// Reads the credentials and the CAs. It sends nothing yet.
    pub async fn open(&self) -> Result<S3Client, CliError> {
        let options = self.clone();
        tool_kit::blocking(move || options.open_blocking(&|name| Variables::Environment.get(name))).await?
    }

    /// `environment` has the proxy variables.
    pub(super) fn open_blocking(
        self,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<S3Client, CliError> {
        let profile = Variables::Environment.get("AWS_PROFILE").unwrap_or_else(|| "default".into());
        let (variables, source) = match &self.credentials {
            Some(file) => (Variables::parse(&text_file::read(file)?, &profile), file.display().to_string()),
            None => (Variables::Environment, "the environment".to_owned()),
        };
        let endpoint = parse_endpoint(&self.endpoint.or_else(|| variables.endpoint()).ok_or_else(|| {
            CliError::usage("no S3 server is named").with_hint(format!(
                "pass --s3-endpoint URL, or set {ENDPOINT} in {source}; AWS_PROFILE chooses a profile or an alias"
            ))
        })?)?;
        let region =
            self.region.or_else(|| variables.get(REGION)).or_else(|| variables.get("AWS_DEFAULT_REGION"));
        let region = region.as_deref().map_or("us-east-1", str::trim).to_owned();
        let signer = signer(&variables, region).map_err(|name| {
            CliError::usage(format!("{source} has no {name}")).with_hint(format!(
                "set {ACCESS_KEY} and {SECRET_KEY}, or name a file that has them with --s3-credentials"
            ))
        })?;
        let file =
            self.credentials.map(|path| CredentialsFile { path, profile, endpoint: variables.endpoint() });
        let ca = self.ca.or_else(|| variables.get(CA).map(PathBuf::from));
        let shared = Shared {
            proxy: proxy::choose(&endpoint, environment)?,
            endpoint,
            virtual_hosted: self.virtual_hosted,
            credentials: Credentials::new(signer, file),
            retry_time: self.retry_time.unwrap_or(DEFAULT_RETRY_TIME),
            health: Health::default(),
        };
        let pool = HttpClient::with_tls(tls_config(ca.as_deref())?, shared.proxy.clone(), POOL_LIMITS);
        Ok(S3Client::new(Arc::new(shared), pool))
    }
}

/// Where a server listens.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Endpoint {
    pub scheme: &'static str,
    /// The host, and the port unless it is the scheme's own.
    pub authority: String,
}

/// Without a scheme it is HTTPS.
pub(super) fn parse_endpoint(text: &str) -> Result<Endpoint, CliError> {
    // The text is not repeated, because it may have a password in it.
    let invalid = || {
        CliError::usage("the S3 endpoint is not the URL of a server")
            .with_hint("write https://HOST[:PORT] or http://HOST[:PORT], without bucket and credentials")
    };
    let text = text.trim().to_ascii_lowercase();
    let (scheme, usual_port, rest) = match text.split_once("://").unwrap_or(("https", &text)) {
        ("https", rest) => ("https", ":443", rest),
        ("http", rest) => ("http", ":80", rest),
        _ => return Err(invalid()),
    };
    let authority = rest.trim_end_matches('/');
    let uri: Uri = format!("{scheme}://{authority}/").parse().map_err(|_| invalid())?;
    let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(invalid)?;
    if authority != uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")) {
        return Err(invalid());
    }
    Ok(Endpoint { scheme, authority: authority.strip_suffix(usual_port).unwrap_or(authority).to_owned() })
}

/// TLS 1.2 and 1.3, trusting the CAs in this file or else those of the machine. It reads files.
pub fn tls_config(ca: Option<&Path>) -> Result<ClientConfig, CliError> {
    let Some(file) = ca else { return Ok(TrustRoots::of_system().into_config()) };
    let roots = TrustRoots::from_pem(text_file::read(file)?.as_bytes())
        .map_err(|error| CliError::usage(format!("{}: {error}", file.display())))?;
    if roots.is_empty() {
        return Err(CliError::usage(format!("{} has no CA certificate", file.display())));
    }
    Ok(roots.into_config())
}
