//! `dfsctl ipfs peers`, `dfsctl ipfs findprovs` and `dfsctl ipfs dht`: what the bridge to IPFS knows. A gateway asks it for us.

use dfs_client::{DfsError, ErrorCode};
use dfs_types::percent;
use serde_json::{Value, json};

use super::{Gateway, cid_of, must_be_content};
use crate::{CliError, Context, format, table};

/// Show the peers of IPFS to which the cluster is connected
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs peers\n  dfsctl ipfs peers --connect /ip4/192.0.2.7/tcp/4001/p2p/12D3KooW...\n\nThe first lines say whether and where other peers reach the cluster."
)]
pub(crate) struct PeersArgs {
    /// Connect to this peer first, as an administrator. The address ends with /p2p/ and the id of the peer
    #[arg(long, value_name = "MULTIADDRESS")]
    connect: Option<String>,
}

/// Find peers of IPFS that have some content
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs findprovs QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn\n  dfsctl ipfs findprovs ipfs://CID/cat.jpg"
)]
pub(crate) struct FindprovsArgs {
    /// A CID, or an address such as ipfs://CID/path
    #[arg(value_name = "CID")]
    content: String,
}

/// Show how the cluster takes part in the distributed hash table of IPFS
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs dht\n\nOther peers find published content through this table. Roots of files and folders are announced there, and not each block."
)]
pub(crate) struct DhtArgs {}

pub(crate) async fn peers(args: PeersArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let gateway = Gateway::new(&client)?;
    if let Some(address) = &args.connect {
        gateway
            .post(&format!("/ipfs-bridge/connect?address={}", percent::encode(address, false)))
            .await
            .map_err(explained)?;
    }
    let found = gateway.get("/ipfs-bridge/peers").await.map_err(explained)?;
    let peers = found["peers"].as_array().cloned().unwrap_or_default();
    // An older gateway does not say it.
    let reachability = found["reachability"].as_str().unwrap_or("unknown");
    let value = json!({
        "own_id": found["own_id"],
        "addresses": found["addresses"],
        "reachability": reachability,
        "peers": peers,
    });
    context.output.result(&value, || {
        let own = texts(&found["addresses"]).into_iter().map(|address| ["reached at".to_owned(), address]);
        let first = [
            ["own id".to_owned(), text(&found["own_id"])],
            ["reachability".to_owned(), explain_reachability(reachability)],
        ];
        let own: Vec<_> = first.into_iter().chain(own).collect();
        if peers.is_empty() {
            context.output.note("no peer is connected: `dfsctl ipfs peers --connect` connects one");
            return table::fields(own);
        }
        format!("{}\n\n{}", table::fields(own), list(&peers))
    })
}

pub(crate) async fn findprovs(args: FindprovsArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let gateway = Gateway::new(&client)?;
    let cid = cid_of(&must_be_content(&args.content)?, || Ok(gateway.clone())).await?;
    let found = gateway.get(&format!("/ipfs-bridge/providers/{cid}")).await.map_err(explained)?;
    let peers = found["peers"].as_array().cloned().unwrap_or_default();
    if peers.is_empty() {
        let error = DfsError::new(ErrorCode::NotFound, format!("no peer says that it has {cid}"));
        return Err(CliError::from(error).with_hint("somebody who has it may not have announced it yet"));
    }
    let value = json!({ "cid": cid.to_string(), "peers": peers });
    context.output.result(&value, || {
        let lines = peers.iter().flat_map(|peer| {
            let id = text(&peer["id"]);
            let addresses = texts(&peer["addresses"]);
            if addresses.is_empty() { vec![id] } else { addresses }
        });
        lines.collect::<Vec<_>>().join("\n")
    })
}

pub(crate) async fn dht(_: DhtArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let found = Gateway::new(&client)?.get("/ipfs-bridge/dht").await.map_err(explained)?;
    let rows = [
        ("peers", "peers in the table"),
        ("announced", "announced roots"),
        ("records", "records of others"),
        ("protocol", "protocol"),
    ];
    let value: Value = rows.iter().map(|(name, _)| ((*name).to_owned(), found[*name].clone())).collect();
    context
        .output
        .result(&value, || table::fields(rows.map(|(name, says)| [says.to_owned(), text(&found[name])])))
}

/// A gateway without a bridge says that it has none. What to do about it is for the operator.
fn explained(error: DfsError) -> CliError {
    CliError::hinted(error, ErrorCode::FailedPrecondition, || {
        "the operator has to run `ipfs-bridge`, and name it in the settings of the gateway as `bridge`"
            .to_owned()
    })
}

fn explain_reachability(state: &str) -> String {
    let meaning = match state {
        "public" => "peers on the Internet can connect",
        "private" => "behind NAT or a firewall; forward the bridge's port, or set `relays`",
        "untested" => "the bridge is not in the public network",
        _ => "no peer has tested it yet",
    };
    format!("{} ({meaning})", format::printable(state))
}

fn list(peers: &[Value]) -> String {
    let row = |peer: &Value| {
        let bytes = |name: &str| format::size(peer[name].as_u64().unwrap_or(0));
        let connection = format::printable(peer["connection"].as_str().unwrap_or("-")).replace('_', "-");
        [
            text(&peer["id"]),
            text(&peer["agent"]),
            if peer["mdns"] == true { format!("{connection},mdns") } else { connection },
            bytes("received_bytes"),
            bytes("sent_bytes"),
            texts(&peer["addresses"]).into_iter().next().unwrap_or_default(),
        ]
    };
    let header = ["PEER", "PROGRAM", "CONNECTION", "RECEIVED", "SENT", "ADDRESS"];
    table::table(header, &["PROGRAM", "ADDRESS", "RECEIVED", "SENT"], peers.iter().map(row))
}

/// Peers choose their names themselves.
fn text(value: &Value) -> String {
    format::printable(&value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

fn texts(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().map(text).collect()
}
