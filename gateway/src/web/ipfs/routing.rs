//! Tells other programs who has a CID (Delegated Routing V1 of IPFS). The answer names this gateway itself, so a client that
//! checks blocks can get everything that is published over HTTP. It also names the bridge, for those who speak Bitswap.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use cid::multibase::Base;
use cid::multihash::Multihash;
use dfs_client::v1::Peer;
use dfs_client::{DfsError, ErrorCode};
use http::header::CACHE_CONTROL;
use http::request::Parts;
use http::{HeaderValue, StatusCode, Uri};
use ipfs_format::{parse_cid, sha256};
use serde::Serialize;
use server_kit::Problem;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::Ipfs;
use super::errors::for_strangers;
use crate::bridge::Bridge;
use crate::signed::client_address;
use crate::telemetry;
use crate::web::strangers::network;

const OVER_HTTP: &str = "transport-ipfs-gateway-http";
const BITSWAP: &str = "transport-bitswap";
/// Others who have something that is not published here.
const MOST_FOUND: u32 = 20;
/// How long the addresses of the bridge are remembered.
const REMEMBERED: Duration = Duration::from_secs(30);
/// How long it may take to say them. All who ask wait for that.
const PATIENCE: Duration = Duration::from_secs(1);
/// The number of SHA-256 among hash functions.
const SHA2_256: u64 = 0x12;

/// A peer, as the specification names its fields.
#[derive(Clone, PartialEq, Eq, Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct Record {
    schema: &'static str,
    #[serde(rename = "ID")]
    id: String,
    addrs: Vec<String>,
    /// Empty: nobody knows them.
    protocols: Vec<&'static str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Providers {
    providers: Vec<Record>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Peers {
    peers: Vec<Record>,
}

/// The bridge as a peer, as it has said last. Nothing if it did not answer.
#[derive(Default)]
pub struct OfBridge(Mutex<Option<(Instant, Option<Record>)>>);

impl OfBridge {
    /// None: there is no bridge, or it does not answer. Then others can still come over HTTP.
    async fn record(&self, bridge: Option<&Bridge>) -> Option<Record> {
        let bridge = bridge?;
        let mut known = self.0.lock().await;
        if let Some((since, record)) = &*known
            && since.elapsed() < REMEMBERED
        {
            return record.clone();
        }
        let found = timeout(PATIENCE, bridge.list_peers()).await.ok().and_then(Result::ok);
        let record = found.map(|found| Record {
            schema: "peer",
            id: found.own_id,
            addrs: found.addresses,
            protocols: vec![BITSWAP],
        });
        *known = Some((Instant::now(), record.clone()));
        record
    }

    /// Where others reach the bridge. Each address ends with its id.
    pub async fn addresses(&self, bridge: Option<&Bridge>) -> Vec<String> {
        let Some(Record { id, addrs, .. }) = self.record(bridge).await else { return Vec::new() };
        let with_id = |address: String| match address.contains("/p2p/") {
            true => address,
            false => format!("{address}/p2p/{id}"),
        };
        addrs.into_iter().map(with_id).collect()
    }
}

/// `GET /routing/v1/providers/CID`
pub async fn providers(State(ipfs): State<Arc<Ipfs>>, request: Request) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    find_providers(&ipfs, &head).await.map_err(for_strangers)
}

async fn find_providers(ipfs: &Ipfs, head: &Parts) -> Result<Response, Problem> {
    transport::serve_for(&head.extensions, network(head));
    let cid = parse_cid(last(head)).map_err(|error| unprocessable(&error.to_string()))?;
    telemetry::ipfs_answered("routing");
    if ipfs.denylist.check_block(&cid).is_err() {
        return Ok(answer(Providers { providers: Vec::new() }));
    }
    let published = crate::plain_http::published(&ipfs.published, head);
    let is_here = published.find(&cid, client_address(head)).await?.is_some();
    let providers = if is_here {
        let bridge = ipfs.of_bridge.record(ipfs.bridge.as_ref()).await;
        of_gateway(&ipfs.public_url(head)).into_iter().chain(bridge).collect()
    } else if let Some(bridge) = ipfs.bridge.as_ref().filter(|_| ipfs.options.fetch) {
        let _place = ipfs.foreign.place(head).await?;
        bridge.find_providers(&cid, MOST_FOUND).await?.into_iter().map(of_peer).collect()
    } else {
        Vec::new()
    };
    Ok(answer(Providers { providers }))
}

/// `GET /routing/v1/peers/ID`. Only this gateway and its bridge are known.
pub async fn peers(State(ipfs): State<Arc<Ipfs>>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    transport::serve_for(&head.extensions, network(&head));
    telemetry::ipfs_answered("routing");
    let own = of_gateway(&ipfs.public_url(&head));
    let bridge = ipfs.of_bridge.record(ipfs.bridge.as_ref()).await;
    // The id can also be written as a CID, with the same hash in it.
    let asked = last(&head);
    let asked = parse_cid(asked)
        .map_or_else(|_| asked.to_owned(), |cid| Base::Base58Btc.encode(cid.hash().to_bytes()));
    let peers = own.into_iter().chain(bridge).filter(|record| record.id == asked).collect();
    answer(Peers { peers })
}

/// Names of IPNS, and what may come later.
pub async fn unsupported() -> Problem {
    Problem::new(ErrorCode::Unimplemented, "this gateway only tells who has a CID: /routing/v1/providers/CID")
}

fn answer(found: impl Serialize) -> Response {
    let mut response = Json(found).into_response();
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=15"));
    response
}

fn unprocessable(why: &str) -> Problem {
    Problem::from(DfsError::new(ErrorCode::InvalidArgument, why))
        .with_status(StatusCode::UNPROCESSABLE_ENTITY)
}

/// The last part of the path.
fn last(head: &Parts) -> &str {
    head.uri.path().rsplit('/').next().unwrap_or_default()
}

fn of_peer(peer: Peer) -> Record {
    Record { schema: "peer", id: peer.id, addrs: peer.addresses, protocols: Vec::new() }
}

/// This gateway, at the address under which others reach it.
fn of_gateway(url: &str) -> Option<Record> {
    let address = multiaddress(url)?;
    // Every peer has an id, which is a hash. Nobody compares it with a key, because TLS says who answers.
    let hash = Multihash::<64>::wrap(SHA2_256, &sha256(url.as_bytes())).ok()?;
    let id = Base::Base58Btc.encode(hash.to_bytes());
    Some(Record { schema: "peer", id, addrs: vec![address], protocols: vec![OVER_HTTP] })
}

/// `https://example.com` is `/dns/example.com/tcp/443/https`.
fn multiaddress(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let scheme = url.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))?;
    let host = url.host()?.trim_matches(['[', ']']);
    let kind = match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(_)) => "ip4",
        Ok(IpAddr::V6(_)) => "ip6",
        Err(_) => "dns",
    };
    let port = url.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
    Some(format!("/{kind}/{host}/tcp/{port}/{scheme}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_an_address_that_peers_understand() {
        for (url, want) in [
            ("https://example.com", Some("/dns/example.com/tcp/443/https")),
            ("http://127.0.0.1:9001/", Some("/ip4/127.0.0.1/tcp/9001/http")),
            ("http://[::1]:80", Some("/ip6/::1/tcp/80/http")),
            ("ftp://example.com", None),
            ("http://", None),
        ] {
            assert_eq!(multiaddress(url).as_deref(), want, "{url}");
        }
    }

    #[test]
    fn the_gateway_is_a_peer() {
        let record = of_gateway("https://example.com").unwrap();
        assert!(record.id.starts_with("Qm") && record.id.len() == 46, "{}", record.id);
        let document = serde_json::to_value(Providers { providers: vec![record.clone()] }).unwrap();
        let want = serde_json::json!({"Providers": [{
            "Schema": "peer",
            "ID": record.id,
            "Addrs": ["/dns/example.com/tcp/443/https"],
            "Protocols": ["transport-ipfs-gateway-http"],
        }]});
        assert_eq!(document, want);
    }
}
