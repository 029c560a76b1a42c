//! Announcements over gossipsub. Two nodes of Kubo are connected only to the bridge, so one hears of the other only what the
//! bridge forwards.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use ipfs_content::Profile;
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, timed};
use crate::peers::{Kubo, Programs};
use crate::published::{add, digests};
use crate::scrape::Scrape;
use crate::shapes::Shapes;
use crate::stranger;
use crate::wait::until;

pub const IPFS_PUBSUB: Scenario = Scenario {
    name: "ipfs-pubsub",
    about: "Kubo and `dfsctl pubsub sub` hear of new roots, but not of denied ones, nor of old ones after a restart. The bridge \
            forwards only messages of configured publishers. PubSub is off by default.",
    run,
    ..Scenario::DEFAULT
};

const BRIDGE: &str = "b1";
const SOON: Duration = Duration::from_secs(60);

fn run(_: &Context) -> Result<()> {
    let programs = Programs::install()?;
    let (listener, sender) =
        (Kubo::for_pubsub(&programs, "listener")?, Kubo::for_pubsub(&programs, "sender")?);
    let denylist = tempfile::NamedTempFile::new()?;
    std::fs::write(denylist.path(), cid_of("denied"))?;
    let peers = format!("{},{}", listener.address()?, sender.address()?);
    let options = ClusterOptions::default().metadata(1).gateways(1).bridge_to(&peers);
    let cluster = Cluster::start(&options.set("DFS_IPFS_DENYLIST", denylist.path().display()))?;
    let topic = format!("/distribute/roots/1/{}", cluster.config()?.cluster_id);
    Mesh { cluster: &cluster, listener, sender, topic }.scenario().with_context(|| cluster.log_tails(12))
}

fn cid_of(content: &str) -> String {
    digests(Profile::default(), content.as_bytes()).cid().to_string()
}

struct Mesh<'a> {
    cluster: &'a Cluster,
    listener: Kubo,
    sender: Kubo,
    topic: String,
}

impl Mesh<'_> {
    fn scenario(&self) -> Result<()> {
        self.cluster.dfsctl(["bucket", "create", "open"])?;
        self.publish("old", Profile::default())?;
        let off = timed(&mut self.cluster.command(["pubsub", "sub"]))?;
        let error = String::from_utf8_lossy(&off.stderr);
        ensure!(!off.status.success() && error.contains("pubsub = true"), "{error}");

        let kubo = self.subscribe("kubo", self.listener.command(&["pubsub", "sub", &self.topic]))?;
        let sender = self.sender.run(&["id", "-f", "<id>"])?;
        self.restart(&[("DFS_PUBSUB", "true"), ("DFS_PUBSUB_PUBLISHERS", sender.trim())])?;
        for credential in [&[][..], &["-H", "authorization: Bearer wrong"]] {
            let status = stranger::status(self.cluster, &self.url()?, credential)?;
            ensure!(status == 401, "{credential:?}: {status}");
        }
        let command = self.cluster.command(["pubsub", "sub", "--recent", "--output", "json"]);
        let dfsctl = self.subscribe("dfsctl", command)?;

        self.publish("denied", Profile::default())?;
        let mut expected = Vec::new();
        for profile in [Profile::UnixfsV0_2015, Profile::UnixfsV1_2025] {
            let cid = self.publish(profile.name(), profile)?;
            let published = Instant::now();
            kubo.hears(&cid)?;
            println!("  Kubo has heard of {cid} after {:.2} s", published.elapsed().as_secs_f64());
            ensure!(self.listener.run(&["cat", "--timeout=60s", &cid])? == profile.name());
            expected.push(cid);
        }
        let forwarded = self.send("configured")?;
        kubo.hears(&forwarded)?;
        let lines = dfsctl.hears(&forwarded)?;
        ensure!(lines.last().is_some_and(|line| line.contains(sender.trim())), "{lines:?}");
        expected.push(forwarded);

        self.restart(&[("DFS_PUBSUB", "true")])?;
        until("the bridge to reject a message", SOON, || {
            self.send("not configured")?;
            let scrape = Scrape::of(self.cluster, &self.cluster.process(BRIDGE)?)?;
            ensure!(scrape.value("pubsub_messages_rejected_total").is_some_and(|count| count > 0.0));
            Ok(())
        })?;
        let last = self.publish("last", Profile::default())?;
        expected.push(last.clone());
        let heard = kubo.hears(&last)?;
        ensure!(heard == expected, "Kubo has heard {heard:?}, not {expected:?}");
        let (shapes, lines) = (Shapes::documented()?, dfsctl.hears(&last)?);
        ensure!(lines.len() == expected.len(), "{lines:?}");
        for (line, cid) in lines.iter().zip(expected) {
            let line: Value = serde_json::from_str(line)?;
            shapes.check(shapes.of("pubsub sub")?, &line, &[])?;
            ensure!(line["cid"] == cid && line["topic"] == self.topic, "{line} is not {cid}");
        }
        let warnings = std::fs::read_to_string(dfsctl.output.with_extension("log"))?;
        ensure!(warnings.contains("the bridge has restarted"), "{warnings}");
        let first = String::from_utf8(self.cluster.dfsctl(["pubsub", "sub", "--recent", "--count", "1"])?)?;
        ensure!(first.contains(&last), "the first announcement after the restart is {first}");
        Ok(())
    }

    fn url(&self) -> Result<String> {
        Ok(format!("https://{}/ipfs-bridge/pubsub", self.cluster.process("g1")?.addresses["web"]))
    }

    /// Restarts the bridge, and waits until the subscriptions are known in both directions.
    fn restart(&self, settings: &[(&str, &str)]) -> Result<()> {
        let settings: Vec<_> =
            settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        self.cluster.kill_and_wait(BRIDGE)?;
        self.cluster.start_with(&[BRIDGE.to_owned()], &settings)?;
        self.cluster.all_ready(SOON)?;
        let key = format!("authorization: Bearer {}", self.cluster.admin_key()?);
        until("the peers to subscribe", SOON, || {
            let page: Value =
                serde_json::from_slice(&stranger::get(self.cluster, &self.url()?, &["-H", &key])?)?;
            ensure!(page["subscribers"] == 1, "{page}");
            let peers = self.sender.run(&["pubsub", "peers", &self.topic])?;
            ensure!(peers.lines().count() == 1, "the sender knows {peers:?}");
            Ok(())
        })
    }

    /// Publishes a file whose content is its name.
    fn publish(&self, name: &str, profile: Profile) -> Result<String> {
        let source = self.cluster.scratch().join(name).display().to_string();
        std::fs::write(&source, name)?;
        add(self.cluster, &["--profile", profile.name(), "--to", "dfs://open/", &source])?
            .pop()
            .context("a CID")
    }

    /// The sender announces the CID of this content.
    fn send(&self, content: &str) -> Result<String> {
        let (cid, message) = (cid_of(content), self.cluster.scratch().join("message"));
        std::fs::write(&message, format!("{cid}\n"))?;
        self.sender.run(&["pubsub", "pub", &self.topic, &message.display().to_string()])?;
        Ok(cid)
    }

    fn subscribe(&self, name: &str, mut command: Command) -> Result<Subscriber> {
        let output = self.cluster.scratch().join(name);
        command.stdout(File::create(&output)?).stderr(File::create(output.with_extension("log"))?);
        Ok(Subscriber { process: command.spawn()?, output })
    }
}

/// A command that prints what it hears. It ends when this is dropped.
struct Subscriber {
    process: Child,
    output: PathBuf,
}

impl Subscriber {
    /// Waits for a CID, and returns all lines so far.
    fn hears(&self, cid: &str) -> Result<Vec<String>> {
        until(&format!("{cid} in {}", self.output.display()), SOON, || {
            let text = std::fs::read_to_string(&self.output)?;
            let log = std::fs::read_to_string(self.output.with_extension("log"))?;
            ensure!(text.contains(cid) && text.ends_with('\n'), "{text}{log}");
            Ok(text.lines().map(str::to_owned).collect())
        })
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
