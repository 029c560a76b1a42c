//! The S3 server that a benchmark measures: its address, TLS and credentials, from the lines of an s3.env.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_client::DfsError;
use dfs_transfer::s3_remote::{Signer, tls_config};
use dfsctl_kit::s3_environment::{ACCESS_KEY, CA, ENDPOINT, REGION, SECRET_KEY, value};
use http_body_util::combinators::UnsyncBoxBody;
use http_client::{ClientConfig, start_tls};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use transport::{Dialer, Expect, Role, Tls};
use zeroize::Zeroizing;

use crate::CliError;

pub(super) type Sender = http_client::Connection<UnsyncBoxBody<Bytes, Infallible>>;

/// Without a buffer, rustls asks the kernel for a few KiB at a time.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// The name of each object stays in memory.
const MAX_OBJECTS: usize = 10_000_000;
pub(super) const DEFAULT_REGION: &str = "us-east-1";
const HTTP1: &[u8] = b"http/1.1";

/// An S3 server, and a key for it.
pub(super) struct Server {
    /// As in the URL, so perhaps without a port.
    pub authority: String,
    address: String,
    /// For a connection, and for a request with its response. None: without end.
    pub timeout: Option<Duration>,
    /// None for plain HTTP.
    tls: Option<Arc<ClientConfig>>,
    /// For a gateway at an address that its certificate does not name.
    dialer: Option<Dialer>,
    /// The line `BENCH_BUCKET`: a bucket for this server alone.
    pub bucket: Option<String>,
    /// The line `BENCH_OVERHEAD`: how many bytes the server stores for a byte of content.
    pub overhead: Option<f64>,
    /// The line `BENCH_DATA_SHARDS`: the k of an erasure code k+m.
    pub data_shards: Option<u8>,
    /// The line `BENCH_LOCAL_SHARE`: which part of the stored bytes is on chunk servers that the gateway reaches without TLS.
    pub local_share: f64,
    /// The line `BENCH_OBJECTS`: how many objects it is given before a row is measured.
    pub objects: Option<usize>,
    pub signer: Signer,
}

impl Server {
    /// Reads lines like those of s3.env.
    pub fn load(file: &Path) -> Result<Self, CliError> {
        let text = crate::text_file::read(file)?;
        Self::of(&file.display().to_string(), |name| value(&text, name))
    }

    /// `variable` looks up what s3.env would have. `origin` names where it looks, for messages.
    pub fn of(origin: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, CliError> {
        let needed =
            |name: &str| variable(name).ok_or_else(|| CliError::usage(format!("{origin} has no {name}")));
        let endpoint = needed(ENDPOINT)?;
        if endpoint.contains('@') {
            let message =
                format!("the endpoint has credentials in it: put them into {ACCESS_KEY} and {SECRET_KEY}");
            return Err(CliError::usage(message));
        }
        let (scheme, rest) = endpoint.split_once("://").unwrap_or_default();
        let authority = rest.trim_end_matches('/');
        let parsed = authority.parse::<http::uri::Authority>().ok();
        let (Some(parsed), "http" | "https") = (parsed, scheme) else {
            return Err(CliError::usage(format!(
                "{endpoint:?} is no URL of a server, such as https://HOST:9000"
            )));
        };
        let (mut tls, mut dialer) = (None, None);
        if scheme == "https" {
            let ca = variable(CA);
            let mut config = tls_config(ca.as_deref().map(Path::new))?;
            config.alpn_protocols = vec![HTTP1.to_vec()];
            tls = Some(Arc::new(config));
            dialer = ca.and_then(|ca| Tls::client(&std::fs::read(ca).ok()?, None).ok()).map(Dialer::new);
        }
        let port = parsed.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let data_shards = variable("BENCH_DATA_SHARDS").map(|text| {
            text.parse().ok().filter(|shards| *shards > 0).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_DATA_SHARDS must be a number such as 2"))
            })
        });
        let overhead = variable("BENCH_OVERHEAD").map(|text| {
            text.parse().ok().filter(|overhead| (1.0..100.0).contains(overhead)).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_OVERHEAD must be a number such as 3 or 1.5"))
            })
        });
        let local_share = variable("BENCH_LOCAL_SHARE").map(|text| {
            text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share)).ok_or_else(|| {
                CliError::usage(format!("{origin}: BENCH_LOCAL_SHARE must be a number from 0 to 1"))
            })
        });
        let objects = variable("BENCH_OBJECTS").map(|text| {
            text.parse::<usize>().ok().filter(|objects| (1..=MAX_OBJECTS).contains(objects)).ok_or_else(
                || {
                    CliError::usage(format!(
                        "{origin}: BENCH_OBJECTS must be a number from 1 to {MAX_OBJECTS}"
                    ))
                },
            )
        });
        Ok(Self {
            authority: authority.to_owned(),
            address: format!("{}:{port}", parsed.host()),
            timeout: None,
            tls,
            dialer,
            bucket: variable("BENCH_BUCKET"),
            overhead: overhead.transpose()?,
            data_shards: data_shards.transpose()?,
            local_share: local_share.transpose()?.unwrap_or(0.0),
            objects: objects.transpose()?,
            signer: Signer {
                region: variable(REGION).unwrap_or_else(|| DEFAULT_REGION.to_owned()),
                access_key: needed(ACCESS_KEY)?,
                secret_key: Zeroizing::new(needed(SECRET_KEY)?),
                session_token: variable("AWS_SESSION_TOKEN").map(Zeroizing::new),
            },
        })
    }

    pub async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        let Some(timeout) = self.timeout else { return work.await };
        tokio::time::timeout(timeout, work).await.unwrap_or_else(|_| {
            let message = format!("{} did not finish a request in {} s", self.address, timeout.as_secs());
            Err(CliError::failed(message).with_hint("--timeout allows more time"))
        })
    }

    pub async fn dial(&self) -> Result<Sender, CliError> {
        let mut sender = self.open().await;
        if let (Err(_), Some(dialer)) = (&sender, &self.dialer) {
            let stream = dialer.open(&self.address, &Expect::any(Role::Gateway), &[HTTP1]).await;
            sender = Sender::over(stream.map_err(DfsError::from)?).await;
        }
        sender.map_err(|error| CliError::io(format!("connecting to {}", self.address), error))
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn region(&self) -> &str {
        &self.signer.region
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The same code for every server, so that the client costs each of them the same.
    async fn open(&self) -> io::Result<Sender> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Sender::over(stream).await };
        let host = self.address.rsplit_once(':').map_or(self.address.as_str(), |(host, _)| host);
        let stream = BufReader::with_capacity(READ_AHEAD_BYTES, stream);
        Sender::over(start_tls(tls, host.trim_matches(['[', ']']), stream).await?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_needs_an_endpoint() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("other.env");
        let lines = "export AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE\n\
                     export AWS_SECRET_ACCESS_KEY=wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n\
                     export AWS_REGION=us-east-1\n";
        std::fs::write(&file, lines).unwrap();
        assert!(Server::load(&file).err().unwrap().message.contains(ENDPOINT));
        std::fs::write(&file, format!("{lines}export AWS_ENDPOINT_URL=http://127.0.0.1:9000/\n")).unwrap();
        assert_eq!(Server::load(&file).unwrap().address, "127.0.0.1:9000");
    }
}
