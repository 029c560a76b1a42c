//! A web page as a peer of the bridge. WebRTC-direct is tried only by `make test-webrtc`, which builds a bridge that has it.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{Context, Scenario, amount};
use crate::browser::Browser;
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::peers::{Programs, Script};
use crate::published::{add, same_files};
use crate::scenario::Weight;

pub const IPFS_BROWSER: Scenario = Scenario {
    name: "ipfs-browser",
    about: "Helia in Chromium gets a large file from the bridge over WebSocket, and with CHAOS_WEBRTC=1 over WebRTC-direct. \
            Browsers that come and go leave the bridge's memory flat.",
    run,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const BRIDGE: &str = "b1";
/// What the allocator may add while browsers come and go.
const MAX_GROWTH_BYTES: u64 = 16 << 20;
/// WebRTC connections of browsers that have left stay for a while, up to this limit.
const CONNECTIONS_PER_ADDRESS: u64 = 8;

fn run(context: &Context) -> Result<()> {
    let (programs, browser) = (Programs::install()?, Browser::install()?);
    let has_webrtc = std::env::var("CHAOS_WEBRTC").is_ok_and(|value| value == "1");
    let mut options = ClusterOptions { ipfs: true, ..ClusterOptions::default() }
        .metadata(1)
        .gateways(1)
        .set("DFS_CONNECTIONS_PER_ADDRESS", CONNECTIONS_PER_ADDRESS)
        .set("DFS_WEBSOCKET_LISTEN", "127.0.0.1:0");
    if has_webrtc {
        options = options.set("DFS_WEBRTC_LISTEN", "127.0.0.1:0");
    }
    let cluster = Cluster::start(&options)?;
    let mut node = programs.node("browser.js");
    browser.lend_to(&mut node, &cluster.scratch());
    let mut page = Page { script: Script::start(node)?, cluster: &cluster, seed: context.seed };
    let result = page.scenario(has_webrtc).with_context(|| cluster.log_tails(12));
    result.and(page.script.order(&json!({ "close": true })).map(drop))
}

struct Page<'a> {
    script: Script,
    cluster: &'a Cluster,
    seed: u64,
}

struct PublishedFile {
    source: PathBuf,
    cid: String,
}

impl Page<'_> {
    fn scenario(&mut self, has_webrtc: bool) -> Result<()> {
        self.cluster.dfsctl(["bucket", "create", "open"])?;
        let mib = amount("CHAOS_IPFS_MIB", 5, 100);
        let (small, large) = (self.publish("small", 20_000)?, self.publish("large", mib << 20)?);
        let transports = if has_webrtc { &["/ws", "/webrtc-direct"][..] } else { &["/ws"] };
        // Before the large file, whose freed buffers would hide a leak.
        for transport in transports {
            self.reconnect(transport, &small)?;
        }
        for transport in transports {
            let seconds = self.fetch(&self.address(transport)?, &large)?;
            println!("  {transport}: {mib} MiB in {seconds:.1} s");
        }
        if has_webrtc {
            let before = self.address("/webrtc-direct")?;
            self.cluster.kill_and_wait(BRIDGE)?;
            self.cluster.start_process(BRIDGE)?;
            let after = self.address("/webrtc-direct")?;
            let (_, identity) = before.split_once("/certhash/").context("a certificate hash")?;
            ensure!(after.ends_with(identity), "{before} has become {after}");
            self.fetch(&after, &small)?;
        }
        Ok(())
    }

    fn reconnect(&mut self, transport: &str, file: &PublishedFile) -> Result<()> {
        let (address, bridge) = (self.address(transport)?, self.cluster.process(BRIDGE)?);
        let mut usage_after = |visits: u64| -> Result<(u64, u64)> {
            for _ in 0..visits {
                self.fetch(&address, file)?;
            }
            let files = std::fs::read_dir(format!("/proc/{}/fd", bridge.pid))?;
            Ok((self.cluster.resident_bytes(&bridge)?, files.count() as u64))
        };
        let visits = amount("CHAOS_RECONNECTS", 25, 100);
        let (before, files_before) = usage_after(CONNECTIONS_PER_ADDRESS + 2)?;
        let (after, files) = usage_after(visits)?;
        let usage = format!("{} to {} KiB, {files_before} to {files} open files", before >> 10, after >> 10);
        println!("  {transport}: {visits} reconnects take the bridge from {usage}");
        ensure!(after < before + MAX_GROWTH_BYTES && files < files_before + visits / 2, "{usage}");
        Ok(())
    }

    fn publish(&self, name: &str, size: u64) -> Result<PublishedFile> {
        let source = self.cluster.scratch().join(name);
        content::write_file(&source, self.seed, name, size)?;
        let mut cids = add(self.cluster, &["--to", "dfs://open/", &source.display().to_string()])?;
        Ok(PublishedFile { source, cid: cids.pop().context("a CID")? })
    }

    /// As a user finds it.
    fn address(&self, transport: &str) -> Result<String> {
        let peers = self.cluster.json(["peers"])?;
        let mut addresses =
            peers["addresses"].as_array().into_iter().flatten().filter_map(|one| one.as_str());
        let address =
            addresses.find(|address| address.contains(transport)).with_context(|| peers.to_string())?;
        Ok(format!("{address}/p2p/{}", peers["own_id"].as_str().context("an id")?))
    }

    /// Returns the seconds that it took.
    fn fetch(&mut self, address: &str, file: &PublishedFile) -> Result<f64> {
        let place = file.source.with_extension("fetched");
        let done = self.script.order(&json!({ "address": address, "cid": file.cid, "place": place }))?;
        same_files(&file.source, &place)?;
        std::fs::remove_file(place)?;
        done["seconds"].as_f64().with_context(|| done.to_string())
    }
}
