//! The cluster among other peers of IPFS. Each of them, and the bridge of the cluster, knows only a peer that has nothing. So the
//! DHT has to bring those together who have something and who want it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::{Config, DfsError};
use dfs_proto::v1;
use dfs_proto::v1::bridge_client::BridgeClient;
use ipfs_content::Profile;
use serde_json::{Value, json};
use tonic::Code;
use transport::{Dialer, Expect, Role, Tls};

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, Process, binaries};
use crate::faults::needs;
use crate::peers::{Kubo, Programs, Script};
use crate::published::{add, blocks, digests, same_files, write_site};
use crate::scenario::Weight;
use crate::scrape::Scrape;
use crate::shapes::Shapes;
use crate::wait::until;
use crate::{content, stranger};

pub const IPFS_PEERS: Scenario = Scenario {
    name: "ipfs-peers",
    about: "Kubo and Helia get a large file and a folder from the cluster over Bitswap, and the cluster gets theirs and pins \
            them. They find each other through the DHT, also by a name of IPNS. A peer that floods the bridge and sends damaged \
            blocks takes bounded memory, and others are served. What is in the denylist is neither announced nor given out.",
    run,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

/// The bridge may take so much, whatever others do.
const MOST_MEMORY: u64 = 512 << 20;
/// How long the bridge may give out what is not published any more.
const GONE: Duration = Duration::from_secs(5);
const SOON: Duration = Duration::from_secs(60);
/// The flood goes on for at least so many seconds.
const FLOOD: u64 = 10;
/// It also goes on until the hostile peer has done so much. These are more streams than one connection may have.
const LEAST_FLOOD: [(&str, u64); 4] =
    [("connections", 1), ("questions", 1), ("wantlists", 1), ("streams", 100)];
/// The content that is in the denylist at the start.
const DENIED: &[u8] = b"The operator does not want to give this out.";

fn run(context: &Context) -> Result<()> {
    if !binaries()?.join("ipfs-bridge").is_file() {
        return needs::missing("the program ipfs-bridge is not there (make build-chaos)");
    }
    let programs = Programs::install()?;
    let known = Kubo::start(&programs, "known", None)?;
    let known_address = known.address()?;
    let denylist = tempfile::NamedTempFile::new()?;
    let denylist = denylist.path();
    std::fs::write(denylist, format!("/ipfs/{}\n", digests(Profile::default(), DENIED).cid()))?;
    let options = ClusterOptions::default().metadata(1).gateways(2).bridge_to(&known_address);
    let cluster = Cluster::start(&options.set("DFS_IPFS_DENYLIST", denylist.display()))?;
    cluster.dfsctl(["bucket", "create", "open"])?;
    let size = amount("CHAOS_IPFS_MIB", 20, 100) << 20;
    let meeting =
        Meeting { seed: context.seed, size, programs: &programs, known_address, denylist, cluster: &cluster };
    meeting.scenario().with_context(|| cluster.log_tails(12))
}

struct Meeting<'a> {
    seed: u64,
    /// Of large files.
    size: u64,
    programs: &'a Programs,
    /// Of the peer that everybody knows.
    known_address: String,
    /// The file that the gateways and the bridge read.
    denylist: &'a Path,
    cluster: &'a Cluster,
}

impl Meeting<'_> {
    fn scenario(&self) -> Result<()> {
        let kubo = Kubo::start(self.programs, "kubo", Some(&self.known_address))?;
        let mut helia = self.programs.node("peer.js");
        helia.arg(&self.known_address);
        let mut helia = Script::start(helia)?;

        // The same content has other blocks in another profile, so none of them can come from the other one.
        let (site, large, cids) = self.ours("kubo", Profile::UnixfsV0_2015)?;
        for (cid, source) in cids.iter().zip([&site, &large]) {
            let place = source.with_extension("fetched");
            kubo.get(cid, &place)?;
            same_files(source, &place).with_context(|| format!("{cid} by Kubo"))?;
        }
        println!("  Kubo has a folder and a large file from the cluster");
        self.name(&kubo, &site, &cids[0])?;
        let (site, large, cids) = self.ours("helia", Profile::UnixfsV1_2025)?;
        for (cid, source) in cids.iter().zip([&site, &large]) {
            kubo.finds(cid)?;
            let place = source.with_extension("fetched");
            helia.order(&json!({ "get": cid, "place": place }))?;
            same_files(source, &place).with_context(|| format!("{cid} by Helia"))?;
        }
        println!("  Helia has a folder and a large file from the cluster");

        let (site, large) = self.files("of-kubo")?;
        let theirs = [(site.clone(), kubo.add(&site)?), (large.clone(), kubo.add(&large)?)];
        self.fetch(&theirs)?;
        let (site, large) = self.files("of-helia")?;
        let mut added = Vec::new();
        for path in [site, large] {
            let answer = helia.order(&json!({ "add": path }))?;
            added.push((path, answer["cid"].as_str().with_context(|| answer.to_string())?.to_owned()));
        }
        self.fetch(&added)?;
        println!("  the cluster has a folder and a large file of each");

        self.strangers()?;
        self.hidden(&kubo)?;
        self.denied(&kubo)?;
        let cid = self.for_everybody(&kubo)?;
        self.pinned_by_a_program(&cid)?;
        self.flood(&kubo)?;
        self.counts()?;
        self.pinned(kubo, &theirs)
    }

    /// Kubo gives a folder a name, and the gateway finds the folder by it.
    fn name(&self, kubo: &Kubo, folder: &Path, cid: &str) -> Result<()> {
        let name = kubo.run(&["name", "publish", "--quieter", "--timeout=120s", &format!("/ipfs/{cid}")])?;
        let url = self.url(&format!("/ipns/{}/d/1.json", name.trim()))?;
        until("the name to lead to the folder", SOON, || {
            let got = stranger::get(self.cluster, &url, &[])?;
            ensure!(got == std::fs::read(folder.join("d/1.json"))?, "{url} is something else");
            Ok(())
        })
    }

    /// Where the first gateway has something for everybody.
    fn url(&self, path: &str) -> Result<String> {
        let gateway = self.cluster.role("gateway")?.into_iter().next().context("a gateway")?;
        Ok(format!("https://{}{path}", gateway.addresses["web"]))
    }

    /// The bridge counts what it does, under names that people know from other programs of IPFS.
    fn counts(&self) -> Result<()> {
        let scrape = Scrape::of(self.cluster, &self.bridge()?)?;
        for name in [
            "bitswap_blocks_received{",
            "bitswap_blocks_received_total",
            "bitswap_blocks_sent{",
            "bitswap_blocks_sent_total",
            "dht_routing_table_size",
            "distribute_blocks{",
            "distribute_blocks_total",
        ] {
            ensure!(scrape.value(name).is_some_and(|count| count > 0.0), "{name}: {}", scrape.text);
        }
        ensure!(scrape.types.contains_key("distribute_wantlist_size"), "{}", scrape.text);
        Ok(())
    }

    /// A folder and a large file with content that only this name has.
    fn files(&self, name: &str) -> Result<(PathBuf, PathBuf)> {
        let seed = content::number(self.seed, name, u64::MAX);
        let (site, large) =
            (self.cluster.scratch().join(name), self.cluster.scratch().join(format!("{name}-large")));
        write_site(&site, seed)?;
        content::write_file(&large, seed, "large", self.size)?;
        Ok((site, large))
    }

    /// The same, published by the cluster.
    fn ours(&self, name: &str, profile: Profile) -> Result<(PathBuf, PathBuf, Vec<String>)> {
        let (site, large) = self.files(name)?;
        let paths = [&site, &large].map(|path| path.display().to_string());
        let args = ["--profile", profile.name(), "--to", "dfs://open/", &paths[0], &paths[1]];
        Ok((site, large, add(self.cluster, &args)?))
    }

    /// Runs a command that says what docs/reference/dfsctl.md promises.
    fn json(&self, row: &str, args: &[&str]) -> Result<Value> {
        let (shapes, printed) = (Shapes::documented()?, self.cluster.json(args)?);
        shapes.check(shapes.of(row)?, &printed, &[]).with_context(|| row.to_owned())?;
        Ok(printed)
    }

    /// Waits until the bridge finds somebody who has it.
    fn finds(&self, cid: &str) -> Result<()> {
        until("the DHT to know who has it", SOON, || {
            let found = self.json("findprovs", &["findprovs", cid])?;
            ensure!(found["peers"].as_array().is_some_and(|peers| !peers.is_empty()), "{found}");
            Ok(())
        })
    }

    /// The cluster gets what others have, as soon as the DHT knows who that is.
    fn fetch(&self, theirs: &[(PathBuf, String)]) -> Result<()> {
        for (source, cid) in theirs {
            self.finds(cid)?;
            let place = source.with_extension("fetched");
            let row = if source.is_dir() { "get ipfs://FOLDER" } else { "get ipfs://CID" };
            self.json(row, &["get", &format!("ipfs://{cid}"), &place.display().to_string()])?;
            same_files(source, &place).with_context(|| format!("{cid} by dfsctl"))?;
        }
        Ok(())
    }

    /// Nobody but gateways may ask the bridge, not even an administrator.
    fn strangers(&self) -> Result<()> {
        let config = Config::from_file(self.cluster.data_dir().join("dfsctl.toml"))?;
        let tls = Tls::client(&config.ca_pem, Some(config.cluster_id)).map_err(DfsError::from)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let expected = Expect::any(Role::Gateway);
            let channel = Dialer::new(tls).channel(&self.bridge()?.addresses["api"], expected);
            let mut bridge = BridgeClient::new(channel.map_err(DfsError::from)?);
            let refused =
                bridge.list_peers(v1::ListPeersRequest {}).await.err().context("anybody may ask")?;
            ensure!(refused.code() == Code::Unauthenticated, "{refused}");
            Ok(())
        })
    }

    fn bridge(&self) -> Result<Process> {
        self.cluster.role("ipfs-bridge")?.into_iter().next().context("a bridge")
    }

    /// Other peers get only what is published now.
    fn hidden(&self, kubo: &Kubo) -> Result<()> {
        let content = content::bytes(self.seed, "hidden", 10 << 20);
        let source = self.cluster.scratch().join("hidden");
        std::fs::write(&source, &content)?;
        self.cluster.dfsctl(["put", &source.display().to_string(), "dfs://open/hidden"])?;
        let cids = blocks(&digests(Profile::default(), &content));
        let mut cids = cids.iter().map(ToString::to_string);
        let root = cids.next_back().context("a root")?;
        ensure!(kubo.block(&root).is_err(), "a file that is not published was given out");
        self.cluster.dfsctl(["publish", "dfs://open/hidden"])?;
        kubo.finds(&root)?;
        let leaf = cids.next().context("a leaf")?;
        kubo.block_comes(&root)?;
        kubo.block_comes(&leaf)?;

        self.cluster.dfsctl(["unpublish", "dfs://open/hidden"])?;
        let begun = Instant::now();
        let mut last = Duration::ZERO;
        let refused = until("the blocks to be gone", SOON, || {
            // One that Kubo does not have yet.
            let cid = cids.next().context("no block is left to ask for")?;
            let asked = begun.elapsed();
            if kubo.block(&cid).is_ok() {
                last = asked;
                bail!("{cid} was given out after {asked:?}");
            }
            Ok(cid)
        })?;
        println!("  unpublished blocks were given out for {:.1} s", last.as_secs_f64());
        ensure!(last < GONE, "they were given out for {last:?}");
        // It was refused because it was unpublished, and for no other reason.
        self.cluster.dfsctl(["publish", "dfs://open/hidden"])?;
        kubo.block_comes(&refused)
    }

    /// The gateway answered 410 for what was in the denylist, but the bridge announced it and gave it to everybody.
    fn denied(&self, kubo: &Kubo) -> Result<()> {
        let publish = |name: &str, content: &[u8]| -> Result<String> {
            let source = self.cluster.scratch().join(name);
            std::fs::write(&source, content)?;
            let mut cids = add(self.cluster, &["--to", "dfs://open/", &source.display().to_string()])?;
            cids.pop().context("a CID")
        };
        let denied = publish("denied", DENIED)?;
        // The bridge announces in the order in which files were published. So it has seen the first one by then.
        let later = publish("later", b"This was published later.")?;
        kubo.finds(&later)?;
        kubo.block_comes(&later)?;
        ensure!(kubo.finds_now(&denied).is_err(), "what is in the denylist was announced");
        ensure!(kubo.block(&denied).is_err(), "what is in the denylist was given out");
        let url = self.url(&format!("/ipfs/{denied}"))?;
        let status = stranger::status(self.cluster, &url, &[])?;
        ensure!(status == 410, "{url}: {status}");

        std::fs::write(self.denylist, "")?;
        self.cluster.hang_up(&self.bridge()?.id)?;
        for gateway in self.cluster.names("gateway")? {
            self.cluster.hang_up(&gateway)?;
        }
        kubo.finds(&denied)?;
        kubo.block_comes(&denied)?;
        until("the gateway to read its denylist again", SOON, || {
            stranger::get(self.cluster, &url, &[]).map(drop)
        })
    }

    /// A file of a few blocks that only Kubo has.
    fn foreign(&self) -> Vec<u8> {
        content::bytes(self.seed, "foreign", 600_000)
    }

    /// Strangers get what other peers have only from a gateway with `ipfs_fetch`. Returns the CID of such a file.
    fn for_everybody(&self, kubo: &Kubo) -> Result<String> {
        let source = self.cluster.scratch().join("foreign");
        std::fs::write(&source, self.foreign())?;
        let cid = kubo.add(&source)?;
        let second = self.cluster.role("gateway")?.pop().context("a gateway")?;
        self.cluster.kill_and_wait(&second.id)?;
        let fetches = [("DFS_IPFS_FETCH".to_owned(), "true".to_owned())];
        self.cluster.start_with(std::slice::from_ref(&second.id), &fetches)?;
        self.finds(&cid)?;

        let url = format!("https://{}/ipfs/{cid}", second.addresses["web"]);
        ensure!(stranger::get(self.cluster, &url, &[])? == self.foreign(), "{url} is something else");
        let url = self.url(&format!("/ipfs/{cid}"))?;
        let status = stranger::status(self.cluster, &url, &[])?;
        ensure!(status == 404, "{url}: {status}");
        Ok(cid)
    }

    /// The pinning service API gets the same file from Kubo. Then it is published here, so strangers get it from every gateway.
    fn pinned_by_a_program(&self, cid: &str) -> Result<()> {
        let key = format!("authorization: Bearer {}", self.cluster.admin_key()?);
        let wanted = json!({ "cid": cid }).to_string();
        let args = ["-H", &key, "-H", "content-type: application/json", "-d", &wanted];
        let (status, body) = stranger::ask(self.cluster, &self.url("/pins")?, &args)?;
        ensure!(status == 202, "{status} {}", String::from_utf8_lossy(&body));
        let pin: Value = serde_json::from_slice(&body)?;
        let url = self.url(&format!("/pins/{}", pin["requestid"].as_str().context("an id")?))?;
        until("the pin to be there", SOON, || {
            let pin: Value = serde_json::from_slice(&stranger::get(self.cluster, &url, &["-H", &key])?)?;
            ensure!(pin["status"] == "pinned", "{pin}");
            Ok(())
        })?;
        let url = self.url(&format!("/ipfs/{cid}"))?;
        let got = until("the pinned file to be given out", SOON, || stranger::get(self.cluster, &url, &[]))?;
        ensure!(got == self.foreign(), "{url} is something else");
        Ok(())
    }

    /// Somebody floods the bridge and sends damaged blocks. Everybody else is served.
    fn flood(&self, kubo: &Kubo) -> Result<()> {
        let bridge = self.bridge()?;
        let before = self.cluster.peak_bytes(&bridge)?;
        let peers = self.json("peers", &["peers"])?;
        let address = bridge.addresses["peers"].rsplit(':').next().context("a port")?.to_owned();
        let victim =
            format!("/ip4/127.0.0.1/tcp/{address}/p2p/{}", peers["own_id"].as_str().context("an id")?);
        let source = self.cluster.scratch().join("wanted");
        content::write_file(&source, self.seed, "wanted", 1_000_000)?;
        let of_kubo = kubo.add(&source)?;
        let profile = Profile::UnixfsV0_2015;
        let (_, ours, _) = self.ours("flooded", profile)?;
        let block = blocks(&digests(profile, &std::fs::read(ours)?))[0].to_string();

        let mut hostile = self.programs.node("hostile.js");
        hostile.args([&victim, &self.known_address, &of_kubo, &block]);
        let mut hostile = Script::start(hostile)?;
        ensure!(hostile.line()? == "begun");
        let begun = Instant::now();
        self.fetch(&[(source, of_kubo)])?;
        let (site, large, cids) = self.ours("beside", Profile::UnixfsV1_2025)?;
        for (cid, source) in cids.iter().zip([&site, &large]) {
            let place = source.with_extension("fetched");
            kubo.get(cid, &place)?;
            same_files(source, &place)?;
        }
        let took = begun.elapsed();
        // It says once a second what it has done. On a slow machine the bridge asks for the damaged block later than that.
        let is_enough = |done: &Value| {
            LEAST_FLOOD.iter().all(|(what, least)| done[*what].as_u64().is_some_and(|count| count >= *least))
        };
        let (mut second, mut done) = (0, Value::Null);
        while second < FLOOD || !is_enough(&done) {
            ensure!(second < FLOOD + SOON.as_secs(), "there was no flood: {done}");
            let line = hostile.line()?;
            done = serde_json::from_str(&line).with_context(|| line.clone())?;
            second += 1;
        }
        let peak = self.cluster.peak_bytes(&bridge)?;
        println!(
            "  beside a flood: {:.1} s; bridge {} MiB at most, {} before",
            took.as_secs_f64(),
            peak >> 20,
            before >> 20
        );
        println!("  the flood at second {second}: {done}");
        ensure!(peak < MOST_MEMORY, "the bridge had {} MiB", peak >> 20);
        let dht = self.json("dht", &["dht"])?;
        ensure!(dht["peers"].as_u64().is_some_and(|peers| peers > 0), "{dht}");
        Ok(())
    }

    /// What is pinned stays, also if nobody else has it any more.
    fn pinned(&self, kubo: Kubo, theirs: &[(PathBuf, String)]) -> Result<()> {
        for (_, cid) in theirs {
            let pin = self.json("pin add", &["pin", "add", cid])?;
            ensure!(pin["state"] == "pinned", "{pin}");
        }
        drop(kubo);
        for (source, cid) in theirs {
            let status = self.json("status", &["status", cid])?;
            ensure!(status["local"] == true && status["pinned"] == true, "{status}");
            let (url, file) = match source.is_dir() {
                true => (format!("{cid}/d/1.json"), source.join("d/1.json")),
                false => (cid.clone(), source.clone()),
            };
            let got = stranger::get(self.cluster, &self.url(&format!("/ipfs/{url}"))?, &[])?;
            ensure!(got == std::fs::read(file)?, "{url} is something else");
        }
        // Nobody else has it, so it goes with its pin.
        let (_, cid) = theirs.last().context("something was pinned")?;
        self.json("pin rm", &["pin", "rm", cid])?;
        let url = self.url(&format!("/ipfs/{cid}"))?;
        until("the content to be gone", SOON, || {
            let status = stranger::status(self.cluster, &url, &["-r", "0-9"])?;
            ensure!(status == 404, "{url}: {status}");
            Ok(())
        })
    }
}
