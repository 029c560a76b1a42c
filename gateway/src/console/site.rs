//! Under which name browsers reach the console. Where that is known, every other `Host` is refused, which defeats DNS rebinding.

use std::net::SocketAddr;

use dfs_types::{DfsError, ErrorCode};
use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, Uri};

use crate::plain_http;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConsoleSite {
    /// Plain HTTP, which browsers treat as secure there. Any port counts, so that SSH tunnels work.
    Loopback,
    /// HTTPS under this host and port, as browsers write them.
    Public(String),
    /// For a server that cannot know its names, as in a container. A page that rebinds its own name to this address gets
    /// no cookie of the console: it can only try to log in.
    AnyHost,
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

    /// Where users of the console reach another port if no setting says: on the console's host.
    pub fn url_of_port(&self, scheme: &str, listen: SocketAddr, headers: &HeaderMap) -> String {
        let own = match self {
            Self::Public(own) => own.parse::<Authority>().ok(),
            Self::AnyHost => host(headers),
            Self::Loopback => None,
        };
        match own {
            Some(own) => format!("{scheme}://{}:{}", own.host(), listen.port()),
            None if listen.ip().is_unspecified() => format!("{scheme}://localhost:{}", listen.port()),
            None => format!("{scheme}://{listen}"),
        }
    }

    /// Whether the page may be no secure context. A browser then keeps no `Secure` cookie, and sends no `Sec-Fetch-Site`.
    pub(super) fn is_insecure(&self, head: &Parts) -> bool {
        *self == Self::AnyHost && !plain_http::browser_has_tls(head)
    }

    /// The origin of the console's page. None: the request is for another host.
    pub(super) fn origin(&self, head: &Parts) -> Option<String> {
        let asked = host(&head.headers)?;
        match self {
            Self::AnyHost if self.is_insecure(head) => {
                Some(format!("http://{}", asked.as_str().trim_end_matches(":80")))
            }
            Self::AnyHost => Some(format!("https://{}", asked.as_str().trim_end_matches(":443"))),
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

    fn request(host: &str) -> Parts {
        http::Request::builder().header(HOST, host).body(()).unwrap().into_parts().0
    }

    #[test]
    fn under_any_host_the_origin_has_the_browsers_scheme() {
        let (site, mut head) = (ConsoleSite::AnyHost, request("nas:1"));
        assert_eq!(site.origin(&head).unwrap(), "https://nas:1");
        head.extensions.insert(plain_http::PlainHttp);
        assert_eq!(site.origin(&head).unwrap(), "http://nas:1");
        assert!(site.is_insecure(&head) && !ConsoleSite::Loopback.is_insecure(&head));
        head.headers.insert("x-forwarded-proto", "https".parse().unwrap());
        assert_eq!(site.origin(&head).unwrap(), "https://nas:1");
    }

    #[test]
    fn the_s3_port_is_on_the_consoles_host() {
        let public = ConsoleSite::public("https://c.example:9002", &[]).unwrap();
        for (site, listen, url) in [
            (&public, "0.0.0.0:9000", "https://c.example:9000"),
            (&ConsoleSite::AnyHost, "0.0.0.0:9000", "https://nas:9000"),
            (&ConsoleSite::Loopback, "[::]:9000", "https://localhost:9000"),
            (&ConsoleSite::Loopback, "127.0.0.1:7", "https://127.0.0.1:7"),
        ] {
            assert_eq!(site.url_of_port("https", listen.parse().unwrap(), &request("nas:1").headers), url);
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
            assert_eq!(site.origin(&request(host)).as_deref(), origin, "{host}");
        }
        for url in ["http://a.example", "a.example", "https://a.example/console", "https://c.ipfs.b.example"]
        {
            assert!(ConsoleSite::public(url, &["b.example".into()]).is_err(), "{url}");
        }
    }
}
