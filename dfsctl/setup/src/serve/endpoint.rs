//! How clients reach `dfsctl serve`: ports, TLS and public addresses, and the gateway's settings that follow from them.

use std::net::{AddrParseError, IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use dfs_proto::join::address;
use http::Uri;

use super::certificate::OwnCertificate;
use super::minio_variables;
use crate::CliError;
use crate::machine::client_config::covered_name;

#[derive(clap::Args, Clone, Debug)]
pub(super) struct EndpointArgs {
    /// The port for S3
    #[arg(long, env = "DFS_SERVE_S3_PORT", value_name = "PORT", default_value_t = 9000, value_parser = port_or(9000))]
    s3_port: u16,
    /// The port of the web console
    #[arg(long, env = "DFS_SERVE_CONSOLE_PORT", value_name = "PORT", default_value_t = 9001, value_parser = port_or(9001))]
    console_port: u16,
    /// The port for share links, files over HTTP, /health and /ready
    #[arg(long, env = "DFS_SERVE_WEB_PORT", value_name = "PORT", default_value_t = 9002, value_parser = port_or(9002))]
    web_port: u16,
    /// The address of these three ports, such as 127.0.0.1 behind a proxy
    #[arg(long, env = "DFS_SERVE_LISTEN", value_name = "IP", default_value = "0.0.0.0", value_parser = parse_listen)]
    listen: IpAddr,
    /// No TLS on these ports: whoever sees the traffic can read files and console passwords
    #[arg(long, env = "DFS_SERVE_PLAIN_HTTP", value_name = "true|false", value_parser = parse_switch)]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", hide_default_value = true)]
    plain_http: bool,
    /// Your own certificate: a folder of MinIO, certbot or Kubernetes, or a PEM file; reread at SIGHUP
    #[arg(long, env = "DFS_SERVE_CERTIFICATE", value_name = "DIR_OR_FILE")]
    certificate: Option<String>,
    /// Where clients reach S3 and share links through a proxy, such as https://s3.example.com. A second URL is that of the web port
    #[arg(long, env = "DFS_SERVE_PUBLIC_URL", value_name = "URL[,URL]")]
    public_url: Option<String>,
    /// Further names in the certificate from the server's own CA
    #[arg(long, env = "DFS_SERVE_CERTIFICATE_HOSTS", value_name = "HOST,..", value_delimiter = ',')]
    certificate_hosts: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub listen: IpAddr,
    pub s3_port: u16,
    pub console_port: u16,
    pub web_port: u16,
    pub plain_http: bool,
    pub s3_url: String,
    pub web_url: String,
    /// Of files over HTTP. A single public URL leads to the S3 port, which serves only the share links of the web port.
    pub files_url: String,
    /// None: there is no console.
    pub console_url: Option<String>,
    certificate: Option<OwnCertificate>,
    /// The hosts of the URLs, as far as they were stated. Without any, the console shows the host that its browser uses.
    hosts: Vec<String>,
    certificate_hosts: Vec<String>,
    has_proxy: bool,
}

impl EndpointArgs {
    /// `host`: the name of this machine, if the operator has given one.
    pub(super) fn resolve(&self, host: Option<&str>) -> Result<Endpoint, CliError> {
        let Self { s3_port, console_port, web_port, listen, plain_http, .. } = *self;
        if s3_port == console_port || s3_port == web_port || console_port == web_port {
            return Err(CliError::usage(format!(
                "--s3-port ({s3_port}), --console-port ({console_port}) and --web-port ({web_port}) must differ"
            )));
        }
        let certificate = self.certificate.as_deref().map(str::trim).filter(|path| !path.is_empty());
        if plain_http && certificate.is_some() {
            return Err(CliError::usage(
                "--certificate is for TLS, which --plain-http turns off: give one of them",
            ));
        }
        let certificate = certificate.map(|path| OwnCertificate::find(Path::new(path))).transpose()?;

        let bound = Some(listen.to_string()).filter(|ip| !listen.is_unspecified() && ip != "127.0.0.1");
        let host = host.filter(|_| !listen.is_loopback()).or(bound.as_deref());
        let covered = certificate.as_ref().and_then(|own| covered_name(host.unwrap_or_default(), &own.names));
        let host = covered.or(host).map(str::to_owned);
        let scheme = if plain_http { "http" } else { "https" };
        let direct = |port| origin(scheme, host.as_deref().unwrap_or("localhost"), Some(port));

        let public = self.public_url.as_deref().unwrap_or_default().split(',').map(str::trim);
        let public: Vec<_> =
            public.filter(|url| !url.is_empty()).map(PublicUrl::parse).collect::<Result<_, _>>()?;
        let (s3_url, web_url) = match &public[..] {
            [] => (direct(s3_port), direct(web_port)),
            [both] => (both.origin.clone(), both.origin.clone()),
            [s3, web] => (s3.origin.clone(), web.origin.clone()),
            _ => {
                return Err(CliError::usage(
                    "--public-url takes the URL for S3, and perhaps one for the web port",
                ));
            }
        };
        // With this server's own scheme and port, the URL is only another name for it.
        let is_direct =
            |url: &PublicUrl| !listen.is_loopback() && url.origin == origin(scheme, &url.host, Some(s3_port));
        Ok(Endpoint {
            listen,
            s3_port,
            console_port,
            web_port,
            plain_http,
            files_url: if web_url == s3_url { direct(web_port) } else { web_url.clone() },
            s3_url,
            web_url,
            console_url: (!minio_variables::closes_console(&|name| std::env::var_os(name)))
                .then(|| direct(console_port)),
            certificate,
            has_proxy: public.first().is_some_and(|url| !is_direct(url)),
            hosts: host.into_iter().chain(public.into_iter().map(|url| url.host)).collect(),
            certificate_hosts: self
                .certificate_hosts
                .iter()
                .map(|host| host.trim().to_ascii_lowercase())
                .collect(),
        })
    }
}

impl Endpoint {
    /// Those that the gateway opens, each with the word that its options begin with.
    pub(super) fn ports(&self) -> Vec<(&'static str, u16)> {
        let console = self.console_url.is_some().then_some(("console", self.console_port));
        [Some(("s3", self.s3_port)), console, Some(("web", self.web_port))].into_iter().flatten().collect()
    }

    pub(super) fn gateway_arguments(&self) -> Vec<String> {
        let mut arguments =
            Vec::from_iter(self.console_url.is_some().then(|| "--console-any-host".to_owned()));
        if self.plain_http {
            arguments.push("--plain-http-anywhere".to_owned());
        }
        let mut add = |name: &str, value: String| arguments.extend([format!("--{name}"), value]);
        for (name, port) in self.ports() {
            add(&format!("{name}-listen"), SocketAddr::new(self.listen, port).to_string());
        }
        if let Some(own) = &self.certificate {
            add("public-cert", own.chain.display().to_string());
            add("public-key", own.key.display().to_string());
        }
        if !self.hosts.is_empty() {
            add("s3-url", self.s3_url.clone());
            add("web-url", self.web_url.clone());
        }
        // On other addresses, a container's port forwarding can make any client come from the loopback interface.
        if self.has_proxy && self.listen.is_loopback() && std::env::var_os("DFS_TRUSTED_PROXIES").is_none() {
            add("trusted-proxies", "127.0.0.1,::1".to_owned());
        }
        arguments
    }

    /// For the gateway's certificate from the cluster's CA, which always has the loopback names too.
    pub(super) fn certificate_names(&self) -> Vec<String> {
        let mut names = self.hosts.clone();
        names.dedup();
        for host in &self.certificate_hosts {
            if !host.is_empty() && !names.contains(host) {
                names.push(host.clone());
            }
        }
        names
    }

    /// The CA that clients need for `s3_url`. None: there is no TLS, or the certificate is a proxy's or from a public CA.
    pub(super) fn client_ca(&self, cluster_ca: &Path) -> Option<PathBuf> {
        self.ca_of_ports(cluster_ca).filter(|_| !self.has_proxy)
    }

    /// The same for whoever connects to this server's own ports, as a proxy does.
    pub(super) fn ca_of_ports(&self, cluster_ca: &Path) -> Option<PathBuf> {
        match &self.certificate {
            _ if self.plain_http => None,
            Some(own) => own.ca.clone(),
            None => Some(cluster_ca.to_owned()),
        }
    }
}

struct PublicUrl {
    origin: String,
    host: String,
}

impl PublicUrl {
    fn parse(text: &str) -> Result<Self, CliError> {
        let wrong = |why| CliError::usage(format!("--public-url {text:?} {why}"));
        let malformed = || wrong("is not an address such as https://s3.example.com");
        let url: Uri = text.to_ascii_lowercase().parse().map_err(|_| malformed())?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(malformed());
        };
        let (host, port) = (authority.host(), authority.port_u16());
        let understood = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        if host.is_empty() || authority.as_str() != understood || url.query().is_some() {
            return Err(malformed());
        }
        if !url.path().trim_matches('/').is_empty() {
            return Err(wrong(
                "has a path, which S3 would take for a bucket: give S3 a host name or a port of its own",
            ));
        }
        let host = host.trim_matches(['[', ']']);
        Ok(Self { origin: origin(scheme, host, port), host: host.to_owned() })
    }
}

/// Without the scheme's usual port, which S3 clients do not sign alike.
fn origin(scheme: &str, host: &str, port: Option<u16>) -> String {
    let usual = if scheme == "https" { 443 } else { 80 };
    let url = format!("{scheme}://{}", address(host, port.unwrap_or(usual).into()));
    url.trim_end_matches(&format!(":{usual}")).to_owned()
}

/// Compose passes an unset variable on as an empty one.
fn port_or(default: u16) -> impl Fn(&str) -> Result<u16, &'static str> + Clone {
    move |text| match text.trim() {
        "" => Ok(default),
        text => text.parse().ok().filter(|port| *port != 0).ok_or("a port is a number from 1 to 65535"),
    }
}

fn parse_listen(text: &str) -> Result<IpAddr, AddrParseError> {
    match text.trim() {
        "" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        text => text.trim_matches(['[', ']']).parse().map(server_kit::bindable_ip),
    }
}

/// An unknown word must not turn TLS off.
pub(super) fn parse_switch(text: &str) -> Result<bool, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(false),
        _ => Err("write true or false"),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn resolve(line: &str, host: Option<&str>) -> Result<Endpoint, CliError> {
        let command = EndpointArgs::augment_args(clap::Command::new("serve").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split_whitespace()).unwrap();
        EndpointArgs::from_arg_matches(&matches).unwrap().resolve(host)
    }

    #[test]
    fn clients_are_told_the_address_that_they_can_reach() {
        for (line, host, s3, web, needs_ca) in [
            ("", None, "https://localhost:9000", "https://localhost:9002", true),
            ("--s3-port= --listen=", None, "https://localhost:9000", "https://localhost:9002", true),
            ("--public-url https://nas:9000", None, "https://nas:9000", "https://nas:9000", true),
            ("--s3-port 443", Some("fd00::1"), "https://[fd00::1]", "https://[fd00::1]:9002", true),
            (
                "--plain-http --listen 192.0.2.1",
                None,
                "http://192.0.2.1:9000",
                "http://192.0.2.1:9002",
                false,
            ),
            ("--listen 127.0.0.1", Some("nas"), "https://localhost:9000", "https://localhost:9002", true),
            (
                "--public-url HTTPS://S3.example:443/",
                Some("nas"),
                "https://s3.example",
                "https://s3.example",
                false,
            ),
            ("--public-url http://a:8080,https://b", None, "http://a:8080", "https://b", false),
        ] {
            let found = resolve(line, host).unwrap();
            let has_ca = found.client_ca(Path::new("ca.pem")).is_some();
            assert_eq!(
                (found.s3_url.as_str(), found.web_url.as_str(), has_ca),
                (s3, web, needs_ca),
                "{line}"
            );
        }
    }

    #[test]
    fn files_over_http_are_never_at_the_address_of_s3() {
        for (line, files) in [
            ("", "https://localhost:9002"),
            ("--public-url https://a --plain-http", "http://localhost:9002"),
            ("--public-url https://a,https://b", "https://b"),
        ] {
            assert_eq!(resolve(line, None).unwrap().files_url, files, "{line}");
        }
    }

    #[test]
    fn what_cannot_work_is_refused() {
        for (line, why) in [
            ("--web-port 9001", "must differ"),
            ("--plain-http --certificate certs", "give one"),
            ("--public-url s3.example", "such as"),
            ("--public-url https://ann@s3.example", "such as"),
            ("--public-url https://s3.example:99999", "such as"),
            ("--public-url https://example.com/s3", "has a path"),
        ] {
            assert!(resolve(line, None).unwrap_err().message.contains(why), "{line}");
        }
        assert!(parse_switch("disabled").is_err());
    }
}
