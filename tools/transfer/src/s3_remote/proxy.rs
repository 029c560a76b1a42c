//! Which HTTP proxy leads to an endpoint, by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_types::percent;
use http::HeaderValue;
use http_client::Proxy;
use tool_kit::CliError;

use super::options::{Endpoint, parse_endpoint};

/// `variable` reads the environment. A name in lower case comes first, as with curl.
pub(super) fn choose(
    endpoint: &Endpoint,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, CliError> {
    let either = |name: &str| variable(name).or_else(|| variable(&name.to_ascii_uppercase()));
    let name = format!("{}_proxy", endpoint.scheme);
    let Some(text) = either(&name) else { return Ok(None) };
    let (host, port) = host_and_port(&endpoint.authority);
    let port = port.unwrap_or(if endpoint.scheme == "https" { "443" } else { "80" });
    let exceptions = either("no_proxy").unwrap_or_default().to_ascii_lowercase();
    if exceptions.split([',', ' ']).any(|entry| covers(entry, host, port)) {
        return Ok(None);
    }
    let proxy = parse(&text);
    // A proxy on another machine has a loopback interface of its own.
    if is_loopback(host) {
        return Ok(proxy.filter(|proxy| is_loopback(host_and_port(proxy.uri.host().unwrap_or("")).0)));
    }
    // The text is not repeated, because it may have a password in it.
    proxy.map(Some).ok_or_else(|| {
        CliError::usage(format!("{} is not the URL of an HTTP proxy", name.to_ascii_uppercase())).with_hint(
            "write http://[USER:PASSWORD@]HOST[:PORT], or name the S3 server in NO_PROXY; \
                 proxies that speak SOCKS or TLS are not supported",
        )
    })
}

fn parse(text: &str) -> Option<Proxy> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let server = parse_endpoint(&format!("{scheme}://{address}")).ok()?;
    if server.scheme != "http" {
        return None;
    }
    let mut authorization = None;
    if !user.is_empty() {
        let colon = if user.contains(':') { "" } else { ":" };
        let pair = percent::decode(user).unwrap_or_else(|| user.to_owned()) + colon;
        let mut value = HeaderValue::from_str(&format!("Basic {}", STANDARD.encode(pair))).ok()?;
        value.set_sensitive(true);
        authorization = Some(value);
    }
    Some(Proxy { uri: format!("http://{}/", server.authority).parse().ok()?, authorization })
}

/// An IPv6 address loses its brackets.
fn host_and_port(text: &str) -> (&str, Option<&str>) {
    if let Some((host, rest)) = text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return (host, rest.strip_prefix(':'));
    }
    match text.split_once(':') {
        Some((host, port)) if !port.contains(':') => (host, Some(port)),
        _ => (text, None),
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// An entry of `NO_PROXY` is `*`, a network, or an address or a domain with an optional port.
fn covers(entry: &str, host: &str, port: &str) -> bool {
    if let Some((network, bits)) = entry.split_once('/') {
        return is_in_network(host, network, bits) == Some(true);
    }
    let (name, only_port) = host_and_port(entry);
    let is_named = match host.parse::<IpAddr>() {
        _ if name == "*" => true,
        Ok(address) => name.parse::<IpAddr>() == Ok(address),
        Err(_) => {
            let domain = name.trim_start_matches('*').trim_matches('.');
            let rest = host.trim_end_matches('.').strip_suffix(domain);
            !domain.is_empty() && rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    };
    is_named && only_port.is_none_or(|only| only == port)
}

fn is_in_network(host: &str, network: &str, bits: &str) -> Option<bool> {
    let common = match (host.parse::<IpAddr>().ok()?, network.parse::<IpAddr>().ok()?) {
        (IpAddr::V4(host), IpAddr::V4(network)) => (host.to_bits() ^ network.to_bits()).leading_zeros(),
        (IpAddr::V6(host), IpAddr::V6(network)) => (host.to_bits() ^ network.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common >= bits.parse::<u32>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(endpoint: &str, variables: &[(&str, &str)]) -> Result<Option<Proxy>, CliError> {
        let variable =
            |name: &str| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        super::choose(&parse_endpoint(endpoint).unwrap(), &variable)
    }

    #[test]
    fn the_scheme_chooses_the_variable() {
        let variables = [("HTTPS_PROXY", "a:1"), ("HTTP_PROXY", "b:2"), ("http_proxy", "http://c:3/")];
        let chosen = |endpoint| choose(endpoint, &variables).unwrap().map(|proxy| proxy.uri.to_string());
        assert_eq!(chosen("https://s3.invalid").as_deref(), Some("http://a:1/"));
        assert_eq!(chosen("http://s3.invalid").as_deref(), Some("http://c:3/"));
        assert_eq!([chosen("localhost"), chosen("http://[::1]:9000")], [None, None]);
        assert!(choose("127.0.0.1:9000", &[("HTTPS_PROXY", "localhost:3128")]).unwrap().is_some());
    }

    #[test]
    fn no_proxy_names_domains_addresses_and_networks() {
        let is_direct = |endpoint: &str, list: &str| {
            choose(endpoint, &[("HTTPS_PROXY", "p:1"), ("NO_PROXY", list)]).unwrap().is_none()
        };
        for list in ["*", "s3.invalid", "x, .INVALID", "*.invalid", "invalid:443"] {
            assert!(is_direct("s3.invalid", list), "{list}");
        }
        for list in [",", "3.invalid", "a.s3.invalid", "s3.invalid:9000", "0.0.0.0/0"] {
            assert!(!is_direct("s3.invalid", list), "{list}");
        }
        assert!(is_direct("192.0.2.9:9000", "192.0.2.0/24") && is_direct("192.0.2.9", "192.0.2.9"));
        assert!(!is_direct("192.0.2.9", "192.0.2.0/29,2.9,192.0.2.9/33"));
        assert!(is_direct("[2001:db8::1]:9", "2001:db8::/32") && is_direct("[2001:db8::1]", "2001:db8::1"));
    }

    #[test]
    fn a_password_is_decoded_and_never_shown() {
        let proxy = choose("s3.invalid", &[("HTTPS_PROXY", "http://Ann:p%40ss@p:1")]).unwrap().unwrap();
        assert_eq!(proxy.uri.to_string(), "http://p:1/");
        assert_eq!(proxy.authorization.unwrap(), format!("Basic {}", STANDARD.encode("Ann:p@ss")).as_str());
        for bad in ["socks5://a:secret@p:1", "https://a:secret@p", "http://a:secret@"] {
            let error = choose("s3.invalid", &[("HTTPS_PROXY", bad)]).unwrap_err().to_string();
            assert!(error.starts_with("HTTPS_PROXY is not") && !error.contains("secret"), "{error}");
        }
    }
}
