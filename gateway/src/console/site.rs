//! Under which name browsers reach the console. Every other `Host` is refused, which defeats DNS rebinding.

use std::net::SocketAddr;

use dfs_types::{DfsError, ErrorCode};
use http::header::HOST;
use http::uri::Authority;
use http::{HeaderMap, Uri};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConsoleSite {
    /// Plain HTTP, which browsers treat as secure there. Any port counts, so that SSH tunnels work.
    Loopback,
    /// HTTPS under this host and port, as browsers write them.
    Public(String),
}

impl ConsoleSite {
    /// # Errors
    /// `invalid_argument` unless it is an HTTPS origin, outside of the domains on which published pages run.
    pub fn public(url: &str, ipfs_hosts: &[String]) -> Result<Self, DfsError> {
        let wrong = |why| DfsError::new(ErrorCode::InvalidArgument, format!("console_url: {url:?} {why}"));
        let parsed = url.trim().to_ascii_lowercase().parse::<Uri>().ok();
        let authority = parsed
            .filter(|url| url.scheme_str() == Some("https") && url.path() == "/" && url.query().is_none())
            .and_then(|url| url.authority().filter(|authority| !authority.as_str().contains('@')).cloned())
            .ok_or_else(|| wrong("is not an address without a path, such as https://console.example.com"))?;
        let below =
            |domain: &String| authority.host().ends_with(&format!(".ipfs.{}", domain.to_ascii_lowercase()));
        if ipfs_hosts.iter().any(below) {
            return Err(wrong("is a name for published pages (ipfs_hosts): give the console another one"));
        }
        Ok(Self::Public(authority.as_str().trim_end_matches(":443").to_owned()))
    }

    /// Where users of the console reach the S3 port if `s3_url` does not say: on the console's host.
    pub fn default_s3_url(&self, scheme: &str, listen: SocketAddr) -> String {
        let own = match self {
            Self::Public(own) => own.parse::<Authority>().ok(),
            Self::Loopback => None,
        };
        match own {
            Some(own) => format!("{scheme}://{}:{}", own.host(), listen.port()),
            None if listen.ip().is_unspecified() => format!("{scheme}://localhost:{}", listen.port()),
            None => format!("{scheme}://{listen}"),
        }
    }

    /// The origin of the console's page. None: the request is for another host.
    pub(super) fn origin(&self, headers: &HeaderMap) -> Option<String> {
        let asked = host(headers)?;
        match self {
            Self::Loopback => {
                ["localhost", "127.0.0.1", "[::1]"].contains(&asked.host()).then(|| format!("http://{asked}"))
            }
            Self::Public(own) => asked
                .as_str()
                .trim_end_matches(":443")
                .eq_ignore_ascii_case(own)
                .then(|| format!("https://{own}")),
        }
    }
}

pub(super) fn host(headers: &HeaderMap) -> Option<Authority> {
    headers.get(HOST)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_s3_port_is_on_the_consoles_host() {
        let public = ConsoleSite::public("https://c.example:9002", &[]).unwrap();
        for (site, listen, url) in [
            (&public, "0.0.0.0:9000", "https://c.example:9000"),
            (&ConsoleSite::Loopback, "[::]:9000", "https://localhost:9000"),
            (&ConsoleSite::Loopback, "127.0.0.1:7", "https://127.0.0.1:7"),
        ] {
            assert_eq!(site.default_s3_url("https", listen.parse().unwrap()), url);
        }
    }

    #[test]
    fn only_the_consoles_own_host_has_an_origin() {
        let public = ConsoleSite::public(" https://Console.example.com:443/ ", &[]).unwrap();
        for (site, host, origin) in [
            (&public, "console.example.com", Some("https://console.example.com")),
            (&public, "console.example.com:8443", None),
            (&public, "localhost", None),
            (&ConsoleSite::Loopback, "localhost:7", Some("http://localhost:7")),
            (&ConsoleSite::Loopback, "[::1]:7", Some("http://[::1]:7")),
            (&ConsoleSite::Loopback, "localhost.example.com:7", None),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
            assert_eq!(site.origin(&headers).as_deref(), origin, "{host}");
        }
        for url in ["http://a.example", "a.example", "https://a.example/console", "https://c.ipfs.b.example"]
        {
            assert!(ConsoleSite::public(url, &["b.example".into()]).is_err(), "{url}");
        }
    }
}
