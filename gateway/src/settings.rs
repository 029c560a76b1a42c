//! What an operator can set: by file, `DFS_*` environment and flag, one name for all three.

use std::path::PathBuf;
use std::time::Duration;

use dfs_types::limits::{GATEWAY_CACHE_BYTES, MIB, TICKET_MS};
use dfs_types::{DfsError, ErrorCode, NodeId};
use http::Uri;
use serde::{Deserialize, Serialize};
use server_kit::config::basics::{ServerBasics, listen_address};
use server_kit::config::required;
use server_kit::metrics::Metric;
use server_kit::{LogSettings, ServerSettings, certificates, preflight, secret_file};
use transport::{PublicCertificate, Role, Tls};

use crate::bridge::Bridge;
use crate::console::{ConsoleOptions, ConsoleSite};
use crate::memory::MemoryPlan;
use crate::server::{AccessLog, Setup, TrustedProxies};
use crate::web::ipfs;
use crate::web::ipfs::denylist::Denylist;
use crate::website::domains::{UsedName, WebsiteDomains};
use crate::{Behaviour, virtual_host};

/// A gateway: serves S3 and files over HTTP for a cluster.
#[derive(clap::Parser, Serialize, Deserialize, Clone, Debug)]
#[command(name = "gateway", version = dfs_types::build::VERSION)]
#[serde(default)]
pub struct Settings {
    /// Name of this gateway, as in its certificate: 1-63 of a-z 0-9 . -
    #[arg(long)]
    pub id: Option<String>,
    /// IP:PORT for S3; port 0 picks a free one [default: 0.0.0.0:9000]
    #[arg(long)]
    pub s3_listen: Option<String>,
    /// IP:PORT for files over HTTP, /health and /ready; port 0 picks a free one [default: 0.0.0.0:9001]
    #[arg(long)]
    pub web_listen: Option<String>,
    /// IP:PORT for the web console. Without console_url or console_any_host it is plain HTTP, on a loopback address only [default: no console]
    #[arg(long)]
    pub console_listen: Option<String>,
    /// Address of the console as browsers reach it, such as https://console.example.com. It needs web_url too.
    #[arg(long)]
    pub console_url: Option<String>,
    /// In place of console_url: the console answers under every host name, with the same TLS as the other ports or none.
    #[arg(long)]
    pub console_any_host: bool,
    /// OpenID Connect providers that the console offers, by their names in the settings of the metadata servers.
    #[arg(long, value_delimiter = ',')]
    pub console_providers: Vec<String>,
    /// Folder in which `dfsctl dev console` leaves single-use login codes [default: none]
    #[arg(long)]
    pub console_login_codes: Option<PathBuf>,
    /// Both ports without TLS, for a proxy on this machine that has it. They must listen on a loopback address.
    #[arg(long)]
    pub plain_http: bool,
    /// The same at any address. Keys and content can be read and changed by everybody between proxy and gateway.
    #[arg(long)]
    pub plain_http_anywhere: bool,
    /// Certificate chain for clients, PEM, from any CA; reread at SIGHUP [default: the certificate of the cluster]
    #[arg(long)]
    pub public_cert: Option<PathBuf>,
    /// Its private key, PEM; nobody else may read the file.
    #[arg(long)]
    pub public_key: Option<PathBuf>,
    /// Clients may also use TLS 1.2. Servers of the cluster never do.
    #[arg(long)]
    pub allow_tls12: bool,
    /// Append a JSON line for each request here, or to standard output for -; reopened at SIGHUP [default: none]
    #[arg(long)]
    pub access_log: Option<PathBuf>,
    /// Addresses or networks of proxies whose X-Forwarded-For and X-Forwarded-Proto are believed, as in 10.1.0.0/16.
    #[arg(long, value_delimiter = ',')]
    pub trusted_proxies: Vec<String>,
    /// Failure domain or zone of this machine, as chunk servers name theirs; copies there are preferred [default: none]
    #[arg(long)]
    pub domain: Option<String>,
    /// The socket_dir of this machine's chunk servers; they are then preferred, and reached without TLS [default: none]
    #[arg(long)]
    pub socket_dir: Option<PathBuf>,
    /// Region to report to S3 clients [default: us-east-1]
    #[arg(long)]
    pub region: Option<String>,
    /// Domains for virtual-hosted-style requests: s3.example.com for BUCKET.s3.example.com.
    #[arg(long, value_delimiter = ',')]
    pub s3_hosts: Vec<String>,
    /// Origins whose pages may use S3 in every bucket that has no CORS rules, such as https://app.example.com or *.
    #[arg(long, value_delimiter = ',')]
    pub cors_origins: Vec<String>,
    /// Domains for IPFS subdomain requests, as in CID.ipfs.example.com.
    #[arg(long, value_delimiter = ',')]
    pub ipfs_hosts: Vec<String>,
    /// Domains for static websites on the port for HTTP: sites.example.net for BUCKET.sites.example.net. Users' scripts run there. It needs web_url too.
    #[arg(long, value_delimiter = ',')]
    pub website_hosts: Vec<String>,
    /// Address of the port for HTTP as others reach it, such as https://files.example.com. If it is s3_url, that port serves share links too [default: as each caller names it]
    #[arg(long)]
    pub web_url: Option<String>,
    /// Address of the port for S3 as others reach it, which the console shows with a new key [default: the console's host with the port of s3_listen]
    #[arg(long)]
    pub s3_url: Option<String>,
    /// Published content that is not given out, in the compact denylist format of IPFS; reread at SIGHUP.
    #[arg(long)]
    pub ipfs_denylist: Option<PathBuf>,
    /// HOST:PORT of an ipfs-bridge, which speaks with other peers of IPFS [default: none]
    #[arg(long)]
    pub bridge: Option<String>,
    /// Gives everybody what other peers of IPFS have, through the bridge. Otherwise only users get that.
    #[arg(long)]
    pub ipfs_fetch: bool,
    /// Spreads concurrent reads over all metadata servers, for a cluster whose leader is busy. They stay linearizable.
    #[arg(long)]
    pub follower_reads: bool,
    /// Longer objects get an ETag that is no MD5 hash, because that takes much time [default: 64 MiB]
    #[arg(long)]
    pub md5_bytes: Option<u64>,
    /// Memory of this gateway, at least 512 MiB. The budgets for uploads and downloads follow it [default: an eighth of the control group's or the machine's]
    #[arg(long)]
    pub memory_bytes: Option<u64>,
    /// Memory for content of files that were read lately; 0 for none [default: 64 MiB]
    #[arg(long)]
    pub cache_bytes: Option<u64>,
    #[command(flatten)]
    #[serde(flatten)]
    pub basics: ServerBasics,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            id: None,
            s3_listen: Some("0.0.0.0:9000".to_owned()),
            web_listen: Some("0.0.0.0:9001".to_owned()),
            console_listen: None,
            console_url: None,
            console_any_host: false,
            console_providers: Vec::new(),
            console_login_codes: None,
            plain_http: false,
            plain_http_anywhere: false,
            public_cert: None,
            public_key: None,
            allow_tls12: false,
            access_log: None,
            trusted_proxies: Vec::new(),
            domain: None,
            socket_dir: None,
            region: Some("us-east-1".to_owned()),
            s3_hosts: Vec::new(),
            cors_origins: Vec::new(),
            ipfs_hosts: Vec::new(),
            website_hosts: Vec::new(),
            web_url: None,
            s3_url: None,
            ipfs_denylist: None,
            bridge: None,
            ipfs_fetch: false,
            follower_reads: false,
            md5_bytes: Some(64 * MIB),
            memory_bytes: None,
            cache_bytes: Some(GATEWAY_CACHE_BYTES),
            basics: ServerBasics::default(),
        }
    }
}

impl Settings {
    /// The settings checked, with their defaults filled in.
    ///
    /// # Errors
    /// `invalid_argument` that names the setting.
    pub fn setup(&self) -> Result<Setup, DfsError> {
        let metadata = self.basics.metadata()?;
        let s3_listen = listen_address("s3_listen", &self.s3_listen)?;
        let web_listen = listen_address("web_listen", &self.web_listen)?;
        if self.plain_http && !self.plain_http_anywhere {
            for (name, listen) in [("s3_listen", s3_listen), ("web_listen", web_listen)] {
                if !listen.ip().is_loopback() {
                    let message = format!(
                        "{name}: others could read keys and content at {listen}, because plain_http is set. \
                         Listen on 127.0.0.1, or set plain_http_anywhere"
                    );
                    return Err(DfsError::new(ErrorCode::InvalidArgument, message));
                }
            }
        }
        if self.public_cert.is_some() != self.public_key.is_some() {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "public_cert and public_key are needed together",
            ));
        }
        if self.is_plain() && (self.public_cert.is_some() || self.allow_tls12) {
            let message = "public_cert and allow_tls12 are about TLS, which plain_http turns off";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let metrics_listen = self.basics.metrics_listen()?;
        if self.ipfs_fetch && self.bridge.is_none() {
            let message = "ipfs_fetch: other peers are asked through a bridge, so `bridge` is needed too";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        // A wrong name would be one that nobody uses, and pages of different CIDs would not be apart.
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        if let Some(host) = self.ipfs_hosts.iter().find(|host| host.is_empty() || !host.bytes().all(fits)) {
            let message = format!("ipfs_hosts: {host:?} is not the name of a host, such as example.com");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        if let Some(url) = self.s3_url.as_ref().filter(|url| !is_web_url(url)) {
            let message = format!("s3_url: {url:?} is not an address such as https://s3.example.com");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        if let Some(url) = self.web_url.as_ref().filter(|url| !is_web_url(url)) {
            let message = format!("web_url: {url:?} is not an address such as https://files.example.com");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let s3_hosts = virtual_host::domains(&self.s3_hosts);
        Ok(Setup {
            id: NodeId::new(required(self.id.clone(), "id")?)?,
            s3_listen: s3_listen.to_string(),
            web_listen: web_listen.to_string(),
            plain_http: self.is_plain(),
            links_on_s3_port: self.has_one_url(),
            trusted_proxies: TrustedProxies::new(&self.trusted_proxies)
                .map_err(|error| error.context("trusted_proxies"))?,
            access_log: self.access_log.clone(),
            metrics_listen,
            drain: Duration::from_secs(self.basics.drain_seconds.unwrap_or_default().min(TICKET_MS / 1000)),
            metadata,
            follower_reads: self.follower_reads,
            domain: self.domain.clone().unwrap_or_default(),
            socket_dir: transport::local::checked_dir(self.socket_dir.as_deref(), None)
                .map_err(|why| DfsError::new(ErrorCode::InvalidArgument, why))?,
            memory: MemoryPlan::new(self.memory_bytes, admission::Resources::detect())?,
            cache_bytes: self.cache_bytes.unwrap_or_default(),
            websites: self.websites(&s3_hosts)?,
            behaviour: Behaviour {
                region: required(self.region.clone(), "region")?,
                hosts: s3_hosts,
                default_cors: crate::cors::default_rules(&self.cors_origins),
                md5_bytes: self.md5_bytes.unwrap_or_default(),
            },
            console: self.console()?,
            ipfs: ipfs::Options {
                hosts: self.ipfs_hosts.iter().map(|host| host.to_ascii_lowercase()).collect(),
                web_url: self.web_url.clone(),
                denylist: self.ipfs_denylist.clone(),
                bridge: self.bridge.clone(),
                fetch: self.ipfs_fetch,
                is_tls: !self.is_plain(),
            },
        })
    }

    fn console(&self) -> Result<Option<ConsoleOptions>, DfsError> {
        if self.console_listen.is_none() && self.console_url.is_none() && !self.console_any_host {
            return Ok(None);
        }
        let wrong = |message| Err(DfsError::new(ErrorCode::InvalidArgument, message));
        let listen = listen_address("console_listen", &self.console_listen)?;
        let is_local = listen.ip().is_loopback();
        let site = match &self.console_url {
            Some(_) if self.console_any_host => {
                return wrong("set console_url or console_any_host, not both");
            }
            None if self.console_any_host => ConsoleSite::AnyHost,
            None if is_local => ConsoleSite::Loopback,
            None => return wrong("console_listen: listen on 127.0.0.1, or set console_url"),
            Some(url) => ConsoleSite::public(url, &self.ipfs_hosts)?,
        };
        if self.plain_http && !self.plain_http_anywhere && !is_local {
            return wrong("console_listen: with plain_http, listen on 127.0.0.1, or set plain_http_anywhere");
        }
        if self.console_url.is_some() && self.web_url.is_none() {
            return wrong("console_url: set web_url too, with which the console's share links begin");
        }
        Ok(Some(ConsoleOptions {
            listen: listen.to_string(),
            site,
            providers: self.console_providers.iter().map(|name| name.trim().to_owned()).collect(),
            login_codes: self.console_login_codes.clone(),
            s3_url: self.s3_url.as_ref().map(|url| url.trim_end_matches('/').to_owned()),
        }))
    }

    fn websites(&self, s3_hosts: &[String]) -> Result<WebsiteDomains, DfsError> {
        let websites = WebsiteDomains::new(&self.website_hosts)?;
        for (setting, url) in
            [("console_url", &self.console_url), ("web_url", &self.web_url), ("s3_url", &self.s3_url)]
        {
            let url = url.as_ref().and_then(|url| url.trim().parse::<Uri>().ok());
            if let Some(host) = url.as_ref().and_then(Uri::host) {
                websites.keep_apart_from(setting, UsedName::Host(host))?;
            }
        }
        for (setting, domains) in [("s3_hosts", s3_hosts), ("ipfs_hosts", self.ipfs_hosts.as_slice())] {
            for domain in domains {
                websites.keep_apart_from(setting, UsedName::Domain(domain))?;
            }
        }
        // Otherwise links could have a name that a user's bucket takes. With console_any_host they have the console's, which is
        // checked in each request.
        if !websites.is_empty() && self.web_url.is_none() && !self.console_any_host {
            let message =
                "website_hosts: set web_url too, so that share links are known to have another name";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        Ok(websites)
    }

    fn has_one_url(&self) -> bool {
        let urls = self.web_url.as_ref().zip(self.s3_url.as_ref());
        urls.is_some_and(|(web, s3)| web.trim_end_matches('/') == s3.trim_end_matches('/'))
    }

    fn is_plain(&self) -> bool {
        self.plain_http || self.plain_http_anywhere
    }

    /// This gateway's identity, from its files.
    ///
    /// # Errors
    /// What is wrong with a file; a certificate of another server.
    pub fn load_tls(&self) -> Result<Tls, DfsError> {
        let pem = self.basics.certificates()?.read()?;
        let tls = Tls::server(&pem.ca, &pem.cert, &pem.key)?;
        self.load_public_tls(&tls)?;
        Ok(tls)
    }

    /// Reads what clients are shown from now on.
    ///
    /// # Errors
    /// What is wrong with a file. Nothing has changed then.
    pub fn load_public_tls(&self, tls: &Tls) -> Result<(), DfsError> {
        let read = |(cert, key): (&PathBuf, &PathBuf)| -> Result<_, DfsError> {
            Ok(PublicCertificate::new(&certificates::open(cert)?, &secret_file::read(key)?)?)
        };
        let files = self.public_cert.as_ref().zip(self.public_key.as_ref());
        let certificate = files.map(read).transpose().map_err(|error| error.context("public_cert"))?;
        if certificate.is_some() || self.allow_tls12 {
            tls.set_public(certificate, self.allow_tls12)?;
        }
        Ok(())
    }
}

impl ServerSettings for Settings {
    const METRICS: &'static [Metric] = crate::telemetry::METRICS;

    fn logs(&self) -> LogSettings {
        self.basics.logs("gateway", self.id.as_deref())
    }

    fn size_process(&self) {
        crate::program::size_process(self);
    }

    fn check(&self) -> Result<(), DfsError> {
        let setup = self.setup()?;
        setup.ipfs.denylist.as_deref().map(Denylist::load).transpose()?;
        setup.access_log.as_deref().map(AccessLog::check).transpose()?;
        let tls = self.load_tls()?;
        tls.must_be(Role::Gateway, setup.id.as_str())?;
        if let Some(address) = &setup.ipfs.bridge {
            Bridge::new(tls, address).map_err(|error| error.context("bridge"))?;
        }
        preflight::ports(&[
            ("s3_listen", Some(&setup.s3_listen)),
            ("web_listen", Some(&setup.web_listen)),
            ("console_listen", self.console_listen.as_deref()),
            ("metrics_listen", setup.metrics_listen.as_deref()),
        ])
    }

    async fn ask(&self, path: &str) -> Result<(Option<u16>, String), DfsError> {
        let listen = required(self.web_listen.clone(), "web_listen")?;
        if self.is_plain() {
            let answer = transport::probe::probe_own_plain(&listen, path).await?;
            return Ok((answer.status, answer.body));
        }
        let ca = required(self.basics.ca.clone(), "ca")?;
        let id = NodeId::new(required(self.id.clone(), "id")?)?;
        let answer = transport::probe::probe_own(&ca, Role::Gateway, id, &listen, path).await?;
        Ok((answer.status, answer.body))
    }
}

fn is_web_url(text: &str) -> bool {
    let url: Option<Uri> = text.parse().ok();
    url.is_some_and(|url| matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str) -> Result<Setup, DfsError> {
        let arguments = std::iter::once("gateway").chain(line.split_whitespace()).map(Into::into);
        server_kit::config::load_from::<Settings, Settings>(arguments, &|_| None)?.setup()
    }

    #[test]
    fn defaults_are_filled_in_and_wrong_settings_are_named() {
        let setup = check("--id g1 --metadata m1:1,m2:2 --s3-hosts s3.example.com").unwrap();
        assert_eq!((setup.s3_listen.as_str(), setup.metadata.len()), ("0.0.0.0:9000", 2));
        assert_eq!((setup.behaviour.region.as_str(), setup.behaviour.hosts.len()), ("us-east-1", 1));
        for (line, name) in [
            ("--metadata m1:1", "id"),
            ("--id g1", "metadata"),
            ("--id g1 --metadata m1:1 --s3-listen here", "s3_listen"),
            ("--id g1 --metadata m1:1 --web-listen 1", "web_listen"),
            ("--id g1 --metadata m1:1 --console-listen 0.0.0.0:1", "console_url"),
            ("--id g1 --metadata m1:1 --console-url https://a.example", "console_listen"),
            ("--id g1 --metadata m1:1 --console-listen 0.0.0.0:1 --console-url https://a.example", "web_url"),
            ("--id g1 --metadata m1:1 --console-any-host", "console_listen"),
            ("--id g1 --metadata m1:1 --metrics-listen 1", "metrics_listen"),
            ("--id g1 --metadata m1:1 --public-cert a.pem", "public_key"),
            ("--id g1 --metadata m1:1 --plain-http-anywhere --allow-tls12", "allow_tls12"),
            ("--id g1 --metadata m1:1 --memory-bytes 100MiB", "memory_bytes must be"),
            ("--id g1 --metadata m1:1 --ipfs-fetch", "bridge"),
            ("--id g1 --metadata m1:1 --ipfs-hosts example.com,https://example.org", "ipfs_hosts"),
            ("--id g1 --metadata m1:1 --web-url files.example.com", "web_url"),
            ("--id g1 --metadata m1:1 --website-hosts *.a.example", "website_hosts"),
            ("--id g1 --metadata m1:1 --website-hosts a.example", "set web_url"),
            ("--id g1 --metadata m1:1 --website-hosts a.example --web-url https://f.a.example", "web_url"),
            ("--id g1 --metadata m1:1 --website-hosts a.example --s3-url https://a.example:9", "s3_url"),
            ("--id g1 --metadata m1:1 --website-hosts w.a.example --s3-hosts a.example", "s3_hosts"),
            ("--id g1 --metadata m1:1 --website-hosts a.example --ipfs-hosts a.example", "ipfs_hosts"),
            ("--id g1 --metadata m1:1 --s3-url s3.example.com", "s3_url"),
            ("--id g1 --metadata m1:1 --plain-http", "plain_http_anywhere"),
            ("--id g1 --metadata m1:1 --trusted-proxies 10.1.0.1,0.0.0.0/0", "trusted_proxies"),
            ("--id g1 --metadata m1:1 --plain-http --s3-listen 127.0.0.1:0", "web_listen"),
        ] {
            let error = check(line).err().map(|error| error.message).unwrap_or_default();
            assert!(error.contains(name), "{line}: {error:?}");
        }
        let here = "--s3-listen 127.0.0.1:0 --web-listen [::1]:0";
        assert!(check(&format!("--id g1 --metadata m1:1 --plain-http {here}")).unwrap().plain_http);
        assert!(check("--id g1 --metadata m1:1 --plain-http-anywhere").unwrap().plain_http);
        let documented = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/systemd/gateway.toml");
        assert_eq!(check(&format!("--config {documented}")).unwrap().metadata.len(), 3);
    }
}
