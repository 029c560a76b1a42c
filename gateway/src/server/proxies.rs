//! From where a request came that passed a proxy. Its connection only has the address of the proxy, which all people behind it
//! share. If one of them guessed passwords of share links, all would have to wait.
//!
//! Proxies write the address of their client at the end of the header `x-forwarded-for`. Everybody else can send this header
//! too, with any address. So it counts only if the request comes from a proxy that the operator trusts, and only as far as
//! such proxies have written it. The same holds for `x-forwarded-proto`, which says whether the client has used TLS.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request};
use dfs_types::{DfsError, ErrorCode};
use http::HeaderMap;

use crate::plain_http::PlainHttp;

/// The networks of the proxies that an operator trusts. Cheap to clone.
#[derive(Clone, Default, Debug)]
pub struct TrustedProxies(Arc<[Network]>);

/// All addresses that begin with the same bits as `first`.
#[derive(Clone, Copy, Debug)]
struct Network {
    first: IpAddr,
    bits: u32,
}

impl Network {
    /// `10.1.0.0/16`, or a single address. None: it is no network, or has all addresses.
    fn read(text: &str) -> Option<Self> {
        let (first, bits) = text.trim().split_once('/').map_or((text.trim(), None), |(a, b)| (a, Some(b)));
        let first: IpAddr = first.parse().ok()?;
        let all = if first.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(all), |bits| bits.parse().ok())?;
        // Addresses of IPv4 are never looked at in the form that they have in IPv6.
        ((1..=all).contains(&bits) && first == first.to_canonical()).then_some(Self { first, bits })
    }

    fn has(self, address: IpAddr) -> bool {
        let same = match (self.first, address) {
            (IpAddr::V4(first), IpAddr::V4(address)) => (first.to_bits() ^ address.to_bits()).leading_zeros(),
            (IpAddr::V6(first), IpAddr::V6(address)) => (first.to_bits() ^ address.to_bits()).leading_zeros(),
            _ => return false,
        };
        same >= self.bits
    }
}

impl TrustedProxies {
    /// # Errors
    /// `invalid_argument` for what is no network.
    pub fn new(networks: &[String]) -> Result<Self, DfsError> {
        let wrong = |text: &str| {
            let message = format!("{text:?} is not the address or network of a proxy, such as 10.1.0.0/16");
            DfsError::new(ErrorCode::InvalidArgument, message)
        };
        let read = |text: &String| Network::read(text).ok_or_else(|| wrong(text));
        Ok(Self(networks.iter().map(read).collect::<Result<_, _>>()?))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn have(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.has(address))
    }

    /// All that handles the request takes the address of the client for that of the connection, and finds [`PlainHttp`] if the
    /// client has used no TLS. `port_has_tls` decides unless a trusted proxy says it.
    pub(super) fn mark(&self, request: &mut Request, port_has_tls: bool) {
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip());
        if !peer.and_then(|peer| self.client_has_tls(peer, request.headers())).unwrap_or(port_has_tls) {
            request.extensions_mut().insert(PlainHttp);
        }
        let client = peer.map(|peer| self.client(peer, request.headers()));
        if let (Some(client), Some(info)) =
            (client, request.extensions_mut().get_mut::<ConnectInfo<SocketAddr>>())
        {
            info.0.set_ip(client);
        }
    }

    /// The address of the client, as far as somebody has said it whom we trust. `peer`: that of the connection.
    fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let mut before = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = peer.to_canonical();
        while self.have(client)
            && let Some(address) = before.next().and_then(read_address)
        {
            client = address;
        }
        client
    }

    /// Whether the client has used TLS. None: no trusted proxy says it. A proxy may append to what its client has sent, so
    /// every value must be `https`.
    fn client_has_tls(&self, peer: IpAddr, headers: &HeaderMap) -> Option<bool> {
        let lines = headers.get_all("x-forwarded-proto").iter();
        let mut schemes = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).peekable();
        (self.have(peer.to_canonical()) && schemes.peek().is_some())
            .then(|| schemes.all(|scheme| scheme.trim_ascii().eq_ignore_ascii_case(b"https")))
    }
}

/// Some proxies write a port too.
fn read_address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    text.parse::<IpAddr>().ok().or_else(with_port).map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use http::header::HeaderName;

    use super::*;

    fn proxies(networks: &[&str]) -> Result<TrustedProxies, DfsError> {
        TrustedProxies::new(&networks.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn only_what_a_trusted_proxy_has_written_counts() {
        let proxies = proxies(&["10.1.0.0/16", "2001:db8:7::1"]).unwrap();
        let cases: [(&str, &[&[u8]], &str); 15] = [
            // Others can write what they like.
            ("192.0.2.1", &[b"203.0.113.9"], "192.0.2.1"),
            ("10.2.0.1", &[b"203.0.113.9"], "10.2.0.1"),
            ("2001:db8:7::2", &[b"203.0.113.9"], "2001:db8:7::2"),
            ("10.1.0.1", &[], "10.1.0.1"),
            ("10.1.0.1", &[b"203.0.113.9"], "203.0.113.9"),
            ("::ffff:10.1.0.1", &[b" ::ffff:203.0.113.9 "], "203.0.113.9"),
            ("2001:db8:7::1", &[b"[2001:db8::5]:4711"], "2001:db8::5"),
            ("10.1.0.1", &[b"203.0.113.9:80"], "203.0.113.9"),
            // The client has sent a header of its own, through one proxy and through two.
            ("10.1.0.1", &[b"198.51.100.1, 203.0.113.9"], "203.0.113.9"),
            ("10.1.0.1", &[b"198.51.100.1", b"203.0.113.9"], "203.0.113.9"),
            ("10.1.0.1", &[b"10.1.0.3,203.0.113.9", b"10.1.0.2"], "203.0.113.9"),
            // Nobody says who it was.
            ("10.1.0.1", &[b"203.0.113.9, unknown"], "10.1.0.1"),
            ("10.1.0.1", &[b"203.0.113.9,"], "10.1.0.1"),
            ("10.1.0.1", &[b"203.0.113.9, \xff, 10.1.0.2"], "10.1.0.2"),
            ("10.1.0.1", &[b"10.1.0.3, 10.1.0.2"], "10.1.0.3"),
        ];
        for (peer, lines, want) in cases {
            let name = HeaderName::from_static("x-forwarded-for");
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(name.clone(), HeaderValue::from_bytes(line).unwrap());
            }
            let client = proxies.client(peer.parse().unwrap(), &headers);
            assert_eq!(client.to_string(), want, "{peer} {headers:?}");
        }
    }

    #[test]
    fn only_a_trusted_proxy_says_whether_its_client_has_tls() {
        let proxies = proxies(&["10.1.0.0/16"]).unwrap();
        let cases: [(&str, &[&str], Option<bool>); 11] = [
            ("192.0.2.1", &["https"], None),
            ("192.0.2.1", &["http"], None),
            ("10.1.0.1", &[], None),
            ("10.1.0.1", &["https"], Some(true)),
            ("::ffff:10.1.0.1", &["HTTPS, https"], Some(true)),
            ("10.1.0.1", &["http"], Some(false)),
            ("10.1.0.1", &["https, http"], Some(false)),
            ("10.1.0.1", &["http,https"], Some(false)),
            ("10.1.0.1", &["https", "http"], Some(false)),
            ("10.1.0.1", &["httpsx"], Some(false)),
            ("10.1.0.1", &[""], Some(false)),
        ];
        for (peer, lines, want) in cases {
            let line = |line: &&str| (HeaderName::from_static("x-forwarded-proto"), line.parse().unwrap());
            let headers: HeaderMap = lines.iter().map(line).collect();
            assert_eq!(proxies.client_has_tls(peer.parse().unwrap(), &headers), want, "{peer} {lines:?}");
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        assert!(proxies(&[]).unwrap().0.is_empty());
        for bad in [
            "",
            "proxy.example",
            "10.1.0/16",
            "10.1.0.0/33",
            "10.1.0.0/",
            "0.0.0.0/0",
            "::/0",
            "::ffff:10.1.0.1",
        ] {
            assert!(proxies(&["10.1.0.1", bad]).is_err(), "{bad:?}");
        }
    }
}
