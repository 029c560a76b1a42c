//! What an operator can set: by file, `DFS_*` environment and flag, one name for all three.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode, NodeId};
use ipfs_content::Denylist;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};
use server_kit::config::basics::{ServerBasics, listen_address};
use server_kit::config::required;
use server_kit::metrics::Metric;
use server_kit::{LogSettings, ServerSettings, preflight};
use transport::{Role, Tls};

use crate::addresses::{PeerList, Reach, is_public, is_webrtc, peer_of};
use crate::network::gate::Limits;
use crate::network::swarm::Membership;
use crate::server::Setup;

/// The port that programs of IPFS use.
const PORT: u16 = 4001;
const DNS_PORT: u16 = 53;
const CONNECTIONS: usize = 256;
const CONNECTIONS_PER_ADDRESS: usize = 32;
const CONNECTIONS_PER_PROXY: usize = 128;

/// A bridge to IPFS: exchanges published blocks with other peers.
#[derive(clap::Parser, Serialize, Deserialize, Clone, Debug)]
#[command(name = "ipfs-bridge", version = dfs_types::build::VERSION)]
#[serde(default)]
pub struct Settings {
    /// Name of this bridge, as in its certificate, which is that of a gateway: 1-63 of a-z 0-9 . -
    #[arg(long)]
    pub id: Option<String>,
    /// IP:PORT for other peers of IPFS, by TCP and QUIC; port 0 picks free ones [default: port 4001, of 127.0.0.1 only
    /// without bootstrap peers and mDNS]
    #[arg(long)]
    pub listen: Option<String>,
    /// IP:PORT for browsers, by WebSocket without TLS; port 0 picks a free one [default: none]
    #[arg(long)]
    pub websocket_listen: Option<String>,
    /// IP:PORT for browsers, by WebRTC-direct (UDP); needs a program from `WEBRTC=1 make build-bridge` [default: none]
    #[arg(long)]
    pub webrtc_listen: Option<String>,
    /// Addresses at which others reach this bridge, if it is behind something that changes them, such as
    /// /ip4/192.0.2.7/tcp/4001 or /dns4/ipfs.example.com/tcp/4001
    #[arg(long, value_delimiter = ',')]
    pub advertise: Vec<String>,
    /// Peers through which all others are found, such as /ip4/10.0.0.2/tcp/4001/p2p/PEER. If one of them has a public address
    /// or a name, the bridge takes part in the public network, else in a private one.
    #[arg(long, value_delimiter = ',')]
    pub bootstrap: Vec<String>,
    /// Peers that pass on connections, if others cannot reach this bridge; addresses as for bootstrap.
    #[arg(long, value_delimiter = ',')]
    pub relays: Vec<String>,
    /// Find peers in the same local network by mDNS.
    #[arg(long)]
    pub mdns: bool,
    /// Announce the CIDs of newly published files and folders over gossipsub, to any peer that subscribes.
    #[arg(long)]
    pub pubsub: bool,
    /// Peer ids of the cluster's other bridges. Only their announcements are accepted and forwarded.
    #[arg(long, value_delimiter = ',')]
    pub pubsub_publishers: Vec<String>,
    /// DNS servers, IP or IP:PORT, for peers that have a name and for domains with a DNSLink [default: those of the system; if the
    /// bridge talks to this machine alone, only such as run on it]
    #[arg(long, value_delimiter = ',')]
    pub dns_servers: Vec<String>,
    /// If given, only these peers may connect: PEER, IP or IP/BITS.
    #[arg(long, value_delimiter = ',')]
    pub allow: Vec<String>,
    /// These peers may not connect: PEER, IP or IP/BITS.
    #[arg(long, value_delimiter = ',')]
    pub deny: Vec<String>,
    /// Published content that is neither announced nor given to peers, in the compact denylist format of IPFS; reread at SIGHUP.
    #[arg(long)]
    pub ipfs_denylist: Option<PathBuf>,
    /// Connections to peers [default: 256]
    #[arg(long)]
    pub connections: Option<usize>,
    /// Connections that may come from one address [default: 32]
    #[arg(long)]
    pub connections_per_address: Option<usize>,
    /// Proxies in front of this bridge, IP or IP/BITS. Each gets connections_per_proxy instead of connections_per_address.
    #[arg(long, value_delimiter = ',')]
    pub proxies: Vec<String>,
    /// Connections that may come from one of the proxies [default: 128]
    #[arg(long)]
    pub connections_per_proxy: Option<usize>,
    /// File with the private key by which other peers know this bridge. It is made at the first start.
    #[arg(long)]
    pub identity: Option<PathBuf>,
    /// IP:PORT for gateways, /health and /ready; port 0 picks a free one [default: 0.0.0.0:9002]
    #[arg(long)]
    pub gateway_listen: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    pub basics: ServerBasics,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            id: None,
            listen: None,
            websocket_listen: None,
            webrtc_listen: None,
            advertise: Vec::new(),
            bootstrap: Vec::new(),
            relays: Vec::new(),
            mdns: false,
            pubsub: false,
            pubsub_publishers: Vec::new(),
            dns_servers: Vec::new(),
            allow: Vec::new(),
            deny: Vec::new(),
            ipfs_denylist: None,
            connections: Some(CONNECTIONS),
            connections_per_address: Some(CONNECTIONS_PER_ADDRESS),
            proxies: Vec::new(),
            connections_per_proxy: Some(CONNECTIONS_PER_PROXY),
            identity: None,
            gateway_listen: Some("0.0.0.0:9002".to_owned()),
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
        let metrics_listen = self.basics.metrics_listen()?;
        let publishers =
            self.pubsub_publishers.iter().map(|text| publisher(text)).collect::<Result<_, _>>()?;
        Ok(Setup {
            id: NodeId::new(required(self.id.clone(), "id")?)?,
            identity: required(self.identity.clone(), "identity")?,
            gateway_listen: listen_address("gateway_listen", &self.gateway_listen)?.to_string(),
            metrics_listen,
            drain: Duration::from_secs(self.basics.drain_seconds.unwrap_or_default().min(60)),
            metadata,
            dns_servers: self.dns_servers.iter().map(|text| dns_server(text)).collect::<Result<_, _>>()?,
            membership: self.membership()?,
            pubsub_publishers: self.pubsub.then_some(publishers),
            denylist: self.ipfs_denylist.clone(),
        })
    }

    fn membership(&self) -> Result<Membership, DfsError> {
        let bootstrap = peers("bootstrap", &self.bootstrap)?;
        let listen = match &self.listen {
            Some(_) => listen_address("listen", &self.listen)?,
            // Nobody hears of this bridge before the operator wants that.
            None if bootstrap.is_empty() && !self.mdns => SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PORT),
            None => SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), PORT),
        };
        let is_here = |address: &Multiaddr| Reach::Machine.has(address);
        let reach = if bootstrap.iter().any(is_public) {
            Reach::Internet
        } else if listen.ip().is_loopback() && !self.mdns && bootstrap.iter().all(is_here) {
            Reach::Machine
        } else {
            Reach::Private
        };
        let connections = self.connections.unwrap_or(CONNECTIONS);
        if !(8..=65_536).contains(&connections) {
            return Err(wrong("connections", &format!("{connections} is not 8 to 65536")));
        }
        let list = |name, entries: &[String]| {
            PeerList::new(entries)
                .map_err(|entry| wrong(name, &format!("{entry:?} is neither PEER nor IP nor IP/BITS")))
        };
        let advertise: Vec<_> =
            self.advertise.iter().map(|text| address("advertise", text)).collect::<Result<_, _>>()?;
        if advertise.iter().any(is_webrtc) {
            needs_webrtc("advertise")?;
        }
        let proxies = PeerList::of_addresses(&self.proxies)
            .map_err(|entry| wrong("proxies", &format!("{entry:?} is neither IP nor IP/BITS")))?;
        let key = self.identity.as_ref().filter(|_| self.webrtc_listen.is_some());
        Ok(Membership {
            listen: [listeners(listen), self.browser_listeners(listen)?].concat(),
            advertise,
            // Its name has the cluster's id, which the server takes from its certificate.
            topic: None,
            webrtc_certificate: key.map(|key| key.with_added_extension("webrtc.pem")),
            reach,
            bootstrap,
            relays: peers("relays", &self.relays)?,
            mdns: self.mdns,
            limits: Limits {
                connections,
                per_address: self.connections_per_address.unwrap_or(CONNECTIONS_PER_ADDRESS).max(1),
                proxies,
                per_proxy: self.connections_per_proxy.unwrap_or(CONNECTIONS_PER_PROXY).max(1),
                allowed: list("allow", &self.allow)?,
                denied: list("deny", &self.deny)?,
            },
        })
    }

    fn browser_listeners(&self, peers: SocketAddr) -> Result<Vec<Multiaddr>, DfsError> {
        let read = |name, text: &Option<String>| match listen_address(name, text)? {
            // libp2p sets SO_REUSEPORT, so the system would hand each connection to either listener.
            at if at.port() != 0 && at.port() == peers.port() => {
                Err(wrong(name, &format!("port {} is that of `listen`: choose another one", at.port())))
            }
            at => Ok((Multiaddr::from(at.ip()), at.port())),
        };
        let mut addresses = Vec::new();
        if self.websocket_listen.is_some() {
            let (ip, port) = read("websocket_listen", &self.websocket_listen)?;
            addresses.push(ip.with(Protocol::Tcp(port)).with(Protocol::Ws("/".into())));
        }
        if self.webrtc_listen.is_some() {
            needs_webrtc("webrtc_listen")?;
            let (ip, port) = read("webrtc_listen", &self.webrtc_listen)?;
            addresses.push(ip.with(Protocol::Udp(port)).with(Protocol::WebRTCDirect));
        }
        Ok(addresses)
    }

    /// This bridge's identity in the cluster, from its files.
    ///
    /// # Errors
    /// What is wrong with a file; a certificate of another server.
    pub fn load_tls(&self) -> Result<Tls, DfsError> {
        let pem = self.basics.certificates()?.read()?;
        Ok(Tls::server(&pem.ca, &pem.cert, &pem.key)?)
    }
}

impl ServerSettings for Settings {
    const METRICS: &'static [Metric] = crate::telemetry::METRICS;

    fn logs(&self) -> LogSettings {
        LogSettings {
            level: log_level(self.basics.log_level.as_deref()),
            ..self.basics.logs("ipfs-bridge", self.id.as_deref())
        }
    }

    fn check(&self) -> Result<(), DfsError> {
        let setup = self.setup()?;
        setup.denylist.as_deref().map(Denylist::load).transpose()?;
        crate::identity::check(&setup.identity)?;
        #[cfg(feature = "webrtc")]
        if let Some(file) = &setup.membership.webrtc_certificate {
            crate::identity::check_with(file, crate::network::webrtc::load_certificate)?;
        }
        // UDP, so it may have the number of a TCP port.
        preflight::ports(&[("webrtc_listen", self.webrtc_listen.as_deref())])?;
        preflight::ports(&[
            ("gateway_listen", Some(&setup.gateway_listen)),
            ("listen", self.listen.as_deref()),
            ("websocket_listen", self.websocket_listen.as_deref()),
            ("metrics_listen", setup.metrics_listen.as_deref()),
        ])?;
        Ok(self.load_tls()?.must_be(Role::Gateway, setup.id.as_str())?)
    }

    async fn ask(&self, path: &str) -> Result<(Option<u16>, String), DfsError> {
        let ca = required(self.basics.ca.clone(), "ca")?;
        let listen = required(self.gateway_listen.clone(), "gateway_listen")?;
        let id = NodeId::new(required(self.id.clone(), "id")?)?;
        let answer = transport::probe::probe_own(&ca, Role::Gateway, id, &listen, path).await?;
        Ok((answer.status, answer.body))
    }
}

/// Other peers decide how much libp2p logs: it has a line for each record that was not kept, and an ERROR for too many streams.
/// So its own messages are left out unless somebody asks for them.
fn log_level(given: Option<&str>) -> String {
    match given.unwrap_or("info") {
        directives if directives.contains("libp2p") => directives.to_owned(),
        level => format!("{level},libp2p=off,yamux=off,webrtc=off,dtls=off"),
    }
}

fn wrong(name: &str, what: &str) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, format!("{name}: {what}"))
}

fn needs_webrtc(name: &str) -> Result<(), DfsError> {
    let how = "this program was built without WebRTC: build it with `WEBRTC=1 make build-bridge`, or use websocket_listen";
    if cfg!(feature = "webrtc") { Ok(()) } else { Err(wrong(name, how)) }
}

/// A peer id, or an address that ends in one.
fn publisher(text: &str) -> Result<PeerId, DfsError> {
    let id = text.trim().trim_end_matches('/').rsplit("/p2p/").next().unwrap_or_default();
    let what = "is no peer id: `dfsctl ipfs peers` shows that of a bridge as its own id";
    id.parse().map_err(|_| wrong("pubsub_publishers", &format!("{text:?} {what}")))
}

fn dns_server(text: &str) -> Result<SocketAddr, DfsError> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, DNS_PORT));
    }
    text.parse().map_err(|_| wrong("dns_servers", &format!("{text:?} is neither IP nor IP:PORT")))
}

fn address(name: &str, text: &str) -> Result<Multiaddr, DfsError> {
    let example = "is no address such as /ip4/10.0.0.2/tcp/4001";
    text.parse().map_err(|_| wrong(name, &format!("{text:?} {example}")))
}

/// Addresses that say which peer is there. Otherwise anybody could answer instead.
fn peers(name: &str, texts: &[String]) -> Result<Vec<Multiaddr>, DfsError> {
    let read = |text: &String| match address(name, text)? {
        address if peer_of(&address).is_some() => Ok(address),
        _ => Err(wrong(name, &format!("{text:?} does not end in /p2p/PEER"))),
    };
    texts.iter().map(read).collect()
}

/// TCP and QUIC at the same port.
fn listeners(at: SocketAddr) -> Vec<Multiaddr> {
    let ip = match at.ip() {
        IpAddr::V4(ip) => Protocol::Ip4(ip),
        IpAddr::V6(ip) => Protocol::Ip6(ip),
    };
    let ip = Multiaddr::empty().with(ip);
    let udp = ip.clone().with(Protocol::Udp(at.port()));
    vec![ip.with(Protocol::Tcp(at.port())), udp.with(Protocol::QuicV1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

    fn check(line: &str) -> Result<Setup, DfsError> {
        let arguments = std::iter::once("ipfs-bridge").chain(line.split_whitespace()).map(Into::into);
        server_kit::config::load_from::<Settings, Settings>(arguments, &|_| None)?.setup()
    }

    #[test]
    fn a_bridge_is_alone_until_the_operator_names_peers() {
        let minimal = "--id b1 --metadata m1:1 --identity /d/key";
        let at = |line: &str| {
            let membership = check(&format!("{minimal} {line}")).unwrap().membership;
            (membership.listen[0].to_string(), membership.reach, membership.dht().to_string())
        };
        let (private, public) = ("/ipfs/lan/kad/1.0.0", "/ipfs/kad/1.0.0");
        let here = format!("--listen 127.0.0.1:1 --bootstrap /ip4/127.0.0.1/tcp/1/p2p/{PEER}");
        let near = format!("--bootstrap /ip4/10.0.0.1/tcp/1/p2p/{PEER}");
        let far = format!("--bootstrap /dnsaddr/bootstrap.libp2p.io/p2p/{PEER}");
        for (line, listen, reach, dht) in [
            ("", "/ip4/127.0.0.1/tcp/4001", Reach::Machine, private),
            (&here, "/ip4/127.0.0.1/tcp/1", Reach::Machine, private),
            ("--listen 0.0.0.0:1", "/ip4/0.0.0.0/tcp/1", Reach::Private, private),
            ("--mdns", "/ip4/0.0.0.0/tcp/4001", Reach::Private, private),
            (&near, "/ip4/0.0.0.0/tcp/4001", Reach::Private, private),
            (&far, "/ip4/0.0.0.0/tcp/4001", Reach::Internet, public),
        ] {
            assert_eq!(at(line), (listen.to_owned(), reach, dht.to_owned()), "{line}");
        }
    }

    #[test]
    fn webrtc_needs_its_feature() {
        for setting in ["--webrtc-listen 127.0.0.1:0", "--advertise /ip4/127.0.0.1/udp/1/webrtc-direct"] {
            let error = check(&format!("--id b1 --metadata m1:1 --identity /d/key {setting}")).err();
            let says_how = error.map(|error| error.message.contains("WEBRTC=1 make"));
            assert_eq!(says_how, (!cfg!(feature = "webrtc")).then_some(true));
        }
    }

    #[test]
    fn a_publisher_is_an_id_or_an_address() {
        for text in [format!(" {PEER}"), format!("/ip4/10.0.0.1/tcp/1/p2p/{PEER}/")] {
            assert_eq!(publisher(&text).unwrap().to_string(), PEER);
        }
    }

    #[test]
    fn dns_servers_have_the_usual_port_if_none_is_given() {
        let servers = "10.0.0.53,127.0.0.1:5353,::1,[::1]:5353";
        let line = format!("--id b1 --metadata m1:1 --identity /d/key --dns-servers {servers}");
        let found: Vec<String> = check(&line).unwrap().dns_servers.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.0.53:53", "127.0.0.1:5353", "[::1]:53", "[::1]:5353"]);
    }

    /// Nobody joins a network who only starts what the documents have.
    #[test]
    fn the_settings_file_of_the_documents_will_do() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/systemd/ipfs-bridge.toml");
        assert_eq!(check(&format!("--config {file}")).unwrap().membership.reach, Reach::Machine);
    }

    #[test]
    fn strangers_cannot_fill_the_log() {
        assert_eq!(log_level(None), "info,libp2p=off,yamux=off,webrtc=off,dtls=off");
        assert_eq!(log_level(Some("debug,libp2p_kad=info")), "debug,libp2p_kad=info");
        for level in [None, Some("warn"), Some("ipfs_bridge=debug")] {
            server_kit::logging::check_level(&log_level(level)).unwrap();
        }
    }

    #[test]
    fn each_wrong_setting_is_named() {
        for (line, name) in [
            ("--metadata m1:1 --identity /d/key", "id"),
            ("--id b1 --identity /d/key", "metadata"),
            ("--id b1 --metadata m1:1", "identity"),
            ("--id b1 --metadata m1:1 --identity /d/key --listen here", "listen"),
            ("--id b1 --metadata m1:1 --identity /d/key --gateway-listen 1", "gateway_listen"),
            ("--id b1 --metadata m1:1 --identity /d/key --metrics-listen 1", "metrics_listen"),
            ("--id b1 --metadata m1:1 --identity /d/key --bootstrap /ip4/10.0.0.1/tcp/1", "bootstrap"),
            ("--id b1 --metadata m1:1 --identity /d/key --relays x", "relays"),
            ("--id b1 --metadata m1:1 --identity /d/key --advertise x", "advertise"),
            ("--id b1 --metadata m1:1 --identity /d/key --dns-servers localhost", "dns_servers"),
            ("--id b1 --metadata m1:1 --identity /d/key --deny x", "deny"),
            ("--id b1 --metadata m1:1 --identity /d/key --connections 1", "connections"),
            ("--id b1 --metadata m1:1 --identity /d/key --proxies x", "proxies"),
            ("--id b1 --metadata m1:1 --identity /d/key --pubsub-publishers x", "pubsub_publishers"),
            ("--id b1 --metadata m1:1 --identity /d/key --websocket-listen x", "websocket_listen"),
            ("--id b1 --metadata m1:1 --identity /d/key --websocket-listen 0.0.0.0:4001", "websocket_listen"),
        ] {
            let error = check(line).err().map(|error| error.message).unwrap_or_default();
            assert!(error.contains(name), "{line}: {error:?}");
        }
    }
}
