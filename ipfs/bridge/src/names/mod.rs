//! Names that lead to content: IPNS, whose names are keys, and DNSLink, whose names are domains. One may lead to another.

#[cfg(test)]
mod dns_tests;
pub mod record;

use std::net::SocketAddr;
use std::time::Duration;

use cid::Cid;
use dfs_types::{Clock as _, DfsError, ErrorCode, SystemClock};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name as DnsName, RData};
use hickory_resolver::system_conf::read_system_conf;
use ipfs_format::uri;
use libp2p::PeerId;
use tokio::time::{Instant, timeout_at};

use self::record::{NameRecord, key_of_name};
use crate::addresses::Reach;
use crate::network::Network;

/// How often a name may lead to another one.
const MOST_STEPS: usize = 8;
/// Longer names and paths lead nowhere.
const MAX_PATH_BYTES: usize = 4 * 1024;
/// For one name, with all that it leads to.
const PATIENCE: Duration = Duration::from_secs(30);
/// After the first record of a name, others may have a newer one for so long.
const SETTLE: Duration = Duration::from_secs(2);
/// The codec of a CID that is a key.
const KEY: u64 = 0x72;

/// Follows names.
#[derive(Clone)]
pub struct Names {
    network: Network,
    dns: TokioResolver,
}

/// What stands after `/ipns/`.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Name {
    Key(PeerId),
    Domain(String),
}

/// How to ask DNS. The operator can name servers. Otherwise those of the system are asked, but a bridge that talks to this machine
/// alone asks none elsewhere.
pub fn dns(servers: &[SocketAddr], reach: Reach) -> (ResolverConfig, ResolverOpts) {
    // Without any server only addresses work, and no names.
    let (mut config, options) = read_system_conf().unwrap_or_default();
    if servers.is_empty() {
        config = within(reach, config);
    } else {
        config.name_servers = servers.iter().map(name_server).collect();
    }
    (config, options)
}

fn name_server(at: &SocketAddr) -> NameServerConfig {
    let mut server = NameServerConfig::udp_and_tcp(at.ip());
    for connection in &mut server.connections {
        connection.port = at.port();
    }
    server
}

fn within(reach: Reach, mut config: ResolverConfig) -> ResolverConfig {
    config.name_servers.retain(|server| reach != Reach::Machine || server.ip.is_loopback());
    config
}

impl Names {
    /// # Errors
    /// If the settings of DNS cannot be used.
    pub fn new(
        network: Network,
        (config, options): (ResolverConfig, ResolverOpts),
    ) -> Result<Self, DfsError> {
        let dns = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
        let failed = |error| DfsError::new(ErrorCode::Internal, format!("DNS: {error}"));
        Ok(Self { network, dns: dns.with_options(options).build().map_err(failed)? })
    }

    /// The path `/ipfs/CID/..` to which a name leads now. None if it leads nowhere.
    ///
    /// # Errors
    /// `invalid_argument` for what is no name, `unavailable` if DNS does not answer.
    pub async fn resolve(&self, name: &str) -> Result<Option<String>, DfsError> {
        let ends = Instant::now() + PATIENCE;
        let mut path = format!("/ipns/{}", name.strip_prefix("/ipns/").unwrap_or(name));
        for _ in 0..MOST_STEPS {
            let Some((name, rest)) = split(&path) else {
                let message = "this is neither a key of IPNS nor a domain";
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            };
            let next = match name {
                Name::Key(key) => self.look_up(key, ends).await,
                Name::Domain(domain) => self.ask_dns(&domain, ends).await?,
            };
            let Some(next) = next else { return Ok(None) };
            path = format!("{}{rest}", next.trim_end_matches('/'));
            if path.len() > MAX_PATH_BYTES {
                return Ok(None);
            }
            if path.starts_with("/ipfs/") {
                return Ok(Some(path));
            }
            if split(&path).is_none() {
                return Ok(None);
            }
        }
        Ok(None)
    }

    /// The newest record of a key that the DHT has.
    async fn look_up(&self, key: PeerId, mut ends: Instant) -> Option<String> {
        let mut records = self.network.find_records(&key_of_name(&key)).await;
        let now = SystemClock::new().unix_millis() as i64;
        let mut newest = None;
        while let Ok(Some(record)) = timeout_at(ends, records.recv()).await {
            let record = NameRecord::check(&key, &record).filter(|record| record.ends_unix_ms > now);
            if record.is_some() {
                ends = ends.min(Instant::now() + SETTLE);
                newest = newest.max(record);
            }
        }
        newest.map(|record| record.value)
    }

    async fn ask_dns(&self, domain: &str, ends: Instant) -> Result<Option<String>, DfsError> {
        let Ok(name) = DnsName::from_ascii(format!("_dnslink.{domain}.")) else { return Ok(None) };
        let asked = timeout_at(ends, self.dns.txt_lookup(name)).await;
        let unavailable = |reason: String| {
            DfsError::new(ErrorCode::Unavailable, format!("DNS does not answer for {domain}: {reason}"))
        };
        let found = match asked {
            Ok(Ok(found)) => found,
            Ok(Err(error)) if error.is_no_records_found() => return Ok(None),
            Ok(Err(error)) => return Err(unavailable(error.to_string())),
            Err(_) => return Err(unavailable("it takes too long".to_owned())),
        };
        let links = found.answers().iter().filter_map(|answer| match &answer.data {
            RData::TXT(text) => link(&text.txt_data.concat()),
            _ => None,
        });
        // If there are several, everybody has to take the same one.
        Ok(links.min())
    }
}

/// The path in a TXT record `dnslink=/ipfs/..` or `dnslink=/ipns/..`. None for a path that leads to no content and no name.
/// Other networks have such records too, and they must not hide the one that is for us.
fn link(text: &[u8]) -> Option<String> {
    let path = std::str::from_utf8(text).ok()?.strip_prefix("dnslink=")?.trim();
    let is_content = path.starts_with("/ipfs/") && uri::parse(path).is_ok();
    (is_content || split(path).is_some()).then(|| path.to_owned())
}

/// The name in `/ipns/NAME/..`, and what follows.
fn split(path: &str) -> Option<(Name, &str)> {
    let path = path.strip_prefix("/ipns/")?;
    let (name, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    if let Ok(key) = name.parse() {
        return Some((Name::Key(key), rest));
    }
    if let Ok(cid) = Cid::try_from(name) {
        let key = PeerId::from_multihash(*cid.hash()).ok().filter(|_| cid.codec() == KEY)?;
        return Some((Name::Key(key), rest));
    }
    let is_label = |label: &str| {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        (1..=63).contains(&label.len()) && label.bytes().all(fits)
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_domain = name.len() <= 240 && name.contains('.') && name.split('.').all(is_label);
    is_domain.then(|| (Name::Domain(name.to_ascii_lowercase()), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_for_this_machine_asks_no_name_server_elsewhere() {
        let mut config = ResolverConfig::default();
        for ip in ["127.0.0.53", "192.0.2.1"] {
            config.name_servers.push(NameServerConfig::udp_and_tcp(ip.parse().unwrap()));
        }
        let asked = |reach| within(reach, config.clone()).name_servers.len();
        assert_eq!((asked(Reach::Machine), asked(Reach::Private), asked(Reach::Internet)), (1, 2, 2));
    }

    #[test]
    fn the_operator_can_name_a_server_anywhere() {
        let (config, _) = dns(&["192.0.2.1:5353".parse().unwrap()], Reach::Machine);
        let [server] = &config.name_servers[..] else { panic!("{:?}", config.name_servers) };
        assert_eq!(server.ip.to_string(), "192.0.2.1");
        let ports: Vec<u16> = server.connections.iter().map(|connection| connection.port).collect();
        assert_eq!(ports, [5353, 5353], "by UDP, and by TCP for long answers");
    }

    #[test]
    fn names_are_keys_or_domains() {
        let key: PeerId = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA".parse().unwrap();
        let as_cid = Cid::new_v1(KEY, *key.as_ref()).to_string();
        for (path, expected) in [
            (format!("/ipns/{key}"), Some((Name::Key(key), ""))),
            (format!("/ipns/{as_cid}/a/b"), Some((Name::Key(key), "/a/b"))),
            ("/ipns/Docs.ipfs.tech./x".to_owned(), Some((Name::Domain("docs.ipfs.tech".into()), "/x"))),
            ("/ipns/localhost".to_owned(), None),
            ("/ipns/a..b".to_owned(), None),
            ("/ipns/".to_owned(), None),
            ("/ipns/a b.c".to_owned(), None),
            ("/ipfs/docs.ipfs.tech".to_owned(), None),
            // The CID of content is no name.
            ("/ipns/bafkreifzjut3te7nhyekklss27nh3k72ysco7y32koao5eei66wof36n5e".to_owned(), None),
        ] {
            assert_eq!(split(&path), expected, "{path}");
        }
    }

    #[test]
    fn links_of_domains() {
        let content = "/ipfs/bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354/a";
        for path in [content, "/ipns/docs.ipfs.tech/a"] {
            assert_eq!(link(format!("dnslink={path}").as_bytes()).as_deref(), Some(path));
            assert_eq!(link(path.as_bytes()), None, "it has no prefix");
        }
        for other in [&b"v=spf1 -all"[..], b"dnslink=/ipfs/x", b"dnslink=/btih/x", b"dnslink=", b"\xff"] {
            assert_eq!(link(other), None);
        }
    }
}
