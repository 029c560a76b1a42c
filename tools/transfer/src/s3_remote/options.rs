//! Which S3 server is meant, and the credentials for it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Uri;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore, crypto};
use tool_kit::{CliError, text_file};
use zeroize::Zeroizing;

use super::variables::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, Variables};
use super::{S3Client, Signer};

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
}

impl S3Options {
    /// Reads the credentials and the CAs. It sends nothing yet.
    pub async fn open(&self) -> Result<S3Client, CliError> {
        let options = self.clone();
        let opened = tokio::task::spawn_blocking(move || options.open_blocking()).await;
        opened.map_err(|error| CliError::failed(format!("reading the S3 credentials: {error}")))?
    }

    fn open_blocking(self) -> Result<S3Client, CliError> {
        let (variables, source) = match &self.credentials {
            Some(file) => {
                let profile = Variables::Environment.get("AWS_PROFILE").unwrap_or_else(|| "default".into());
                (Variables::parse(&text_file::read(file)?, &profile), file.display().to_string())
            }
            None => (Variables::Environment, "the environment".to_owned()),
        };
        let first = |names: &[&str]| names.iter().find_map(|name| variables.get(name));
        let endpoint = self.endpoint.or_else(|| first(&["AWS_ENDPOINT_URL_S3", ENDPOINT]));
        let endpoint = parse_endpoint(&endpoint.ok_or_else(|| {
            CliError::usage("no S3 server is named")
                .with_hint(format!("pass --s3-endpoint URL, or set {ENDPOINT} in {source}"))
        })?)?;
        let required = |name: &str| {
            variables.get(name).ok_or_else(|| {
                CliError::usage(format!("{source} has no {name}")).with_hint(format!(
                    "set {ACCESS_KEY} and {SECRET_KEY}, or name a file that has them with --s3-credentials"
                ))
            })
        };
        let region = self.region.or_else(|| first(&[REGION, "AWS_DEFAULT_REGION"]));
        let signer = Signer {
            region: region.as_deref().map_or("us-east-1", str::trim).to_owned(),
            access_key: required(ACCESS_KEY)?,
            secret_key: Zeroizing::new(required(SECRET_KEY)?),
            session_token: variables.get("AWS_SESSION_TOKEN").map(Zeroizing::new),
        };
        let ca = self.ca.or_else(|| variables.get(CA).map(PathBuf::from));
        Ok(S3Client::new(endpoint, self.virtual_hosted, tls_config(ca.as_deref())?, signer))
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
    Ok(Endpoint { scheme, authority: authority.trim_end_matches(usual_port).to_owned() })
}

/// TLS 1.2 and 1.3, trusting the CAs in this file or else those of the machine. It reads files.
pub fn tls_config(ca: Option<&Path>) -> Result<ClientConfig, CliError> {
    let mut roots = RootCertStore::empty();
    if let Some(file) = ca {
        let pem = text_file::read(file)?;
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        if roots.is_empty() {
            return Err(CliError::usage(format!("{} has no CA certificate", file.display())));
        }
    } else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| CliError::failed(format!("setting up TLS: {error}")))?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
