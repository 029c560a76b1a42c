//! What gateways must not give out to people who know or guess a CID: what is not published, what is not published any more,
//! and what is not what its CID stands for.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions, v1};
use ipfs_content::{Cid, Profile, send_digests};
use tokio::runtime::Runtime;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::published::{blocks, digests};
use crate::readers::{Readers, raw};
use crate::scenario::Weight;
use crate::wait::{ended, until};

pub const IPFS_UNPUBLISHED: Scenario = Scenario {
    name: "ipfs-unpublished",
    about: "What is not published cannot be had, and what is unpublished is gone within five seconds, also for a download in \
            the middle. A publisher who lies harms nobody.",
    run,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

/// How long a gateway may give out what is not published any more.
const GONE: Duration = Duration::from_secs(5);
/// For what may take a moment.
const SOON: Duration = Duration::from_secs(40);
const MIB: usize = 1 << 20;
/// A download of so much takes 20 seconds if it gets [`SLOW`] bytes a second.
const LONG: usize = 96 * MIB;
const SLOW: &str = "5M";
/// For so long a slow download goes on with what was sent before, because the sockets of both sides hold some of it.
const IN_SOCKETS: Duration = Duration::from_secs(2);

fn run(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().gateways(2))?;
    for bucket in ["files", "lies", "truth"] {
        cluster.dfsctl(["bucket", "create", bucket, "--copies", "1"])?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = runtime.block_on(Client::connect(cluster.config()?))?;
    let readers = Readers::of(&cluster)?;
    let publisher = Publisher { seed: context.seed, readers, client, runtime, cluster: &cluster };
    publisher.hidden()?;
    publisher.ends()?;
    publisher.lies()
}

struct Publisher<'a> {
    seed: u64,
    readers: Readers<'a>,
    client: Client,
    runtime: Runtime,
    cluster: &'a Cluster,
}

impl Publisher<'_> {
    fn put(&self, path: &str, content: &[u8]) -> Result<u64> {
        let put = self.client.put(path, content.to_vec(), PutOptions::default());
        Ok(self.runtime.block_on(put)?.version)
    }

    /// Nobody gets what is stored and not published, not even a block of it.
    fn hidden(&self) -> Result<()> {
        let content = content::bytes(self.seed, "hidden", 600_000);
        self.put("/files/hidden", &content)?;
        let profiles = Profile::ALL.map(|profile| (profile, raw(&blocks(&digests(profile, &content)))));
        for (_, paths) in &profiles {
            self.readers.nobody_gets(paths)?;
        }
        // The same addresses work as soon as it is published.
        for (profile, paths) in &profiles {
            self.cluster.dfsctl(["publish", "--profile", profile.name(), "dfs://files/hidden"])?;
            self.readers.all_get(paths)?;
        }
        Ok(())
    }

    /// Everything that ends a publication.
    fn ends(&self) -> Result<()> {
        let content = content::bytes(self.seed, "long", LONG);
        self.put("/files/long", &content)?;
        let cids = blocks(&digests(Profile::default(), &content));
        let publish = || self.cluster.dfsctl(["publish", "dfs://files/long"]).map(drop);
        publish()?;
        self.gone("forbidding public access", &cids, || {
            self.cluster.dfsctl(["cluster", "public-access", "forbid"]).map(drop)
        })?;
        self.cluster.dfsctl(["cluster", "public-access", "allow"])?;
        self.gone("blocking public access to the bucket", &cids, || self.block_public_access(true))?;
        self.block_public_access(false)?;
        self.gone("unpublishing", &cids, || {
            let output = self.cluster.command(["unpublish", "dfs://files/long"]).output()?;
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            checked("dfsctl unpublish", output)?;
            ensure!(said.contains("copies that others have fetched stay"), "it only says {said:?}");
            Ok(())
        })?;
        publish()?;
        self.gone("deleting the file", &cids, || self.cluster.dfsctl(["rm", "dfs://files/long"]).map(drop))
    }

    fn block_public_access(&self, is_blocked: bool) -> Result<()> {
        let block = v1::PublicAccessBlock {
            refuse_lists: true,
            ignore_lists: true,
            refuse_policy: true,
            restrict_bucket: true,
        };
        let wanted = v1::SetBucketAccessRequest {
            name: "files".to_owned(),
            setting: v1::AccessSetting::PublicAccessBlock.into(),
            block: is_blocked.then_some(block),
            ..Default::default()
        };
        self.runtime.block_on(self.client.set_bucket_access(wanted))?;
        Ok(())
    }

    /// Ends a publication while somebody reads the file. `cids` are those of its blocks.
    fn gone(&self, what: &str, cids: &[Cid], end: impl FnOnce() -> Result<()>) -> Result<()> {
        let root = cids.last().context("a root")?;
        let paths = [&raw(&[cids[0], *root])[..], &[format!("/ipfs/{root}")]].concat();
        self.readers.all_get(&paths).with_context(|| format!("before {what}"))?;
        let (partly, mark) = (self.cluster.scratch().join("partly"), self.cluster.scratch().join("mark"));
        std::fs::write(&partly, "")?;
        let mut download = Command::new("curl");
        download
            .args(["-sS", "--limit-rate", SLOW, "--cacert"])
            .arg(self.cluster.ca()?)
            .arg("-o")
            .arg(&partly);
        download.arg(format!("https://{}/ipfs/{root}", self.readers.gateways[0])).stderr(Stdio::null());
        let mut download = Download(download.spawn()?);
        until("a download to begin", SOON, || {
            ensure!(partly.metadata()?.len() > 0);
            Ok(())
        })?;

        end()?;
        let begun = Instant::now();
        std::fs::write(&mark, "")?;
        let last = self.readers.last_given(&paths, begun).with_context(|| format!("after {what}"))?;
        let ending = ended(&mut download.0, SOON)?.context("a download hangs")?;
        // The file says when its last bytes came, however late we look.
        let last_byte = partly.metadata()?.modified()?.duration_since(mark.metadata()?.modified()?);
        let last_byte = last_byte.unwrap_or_default();
        println!(
            "  {what}: given out for {:.1} s, and a download went on for {:.1} s",
            last.as_secs_f64(),
            last_byte.as_secs_f64()
        );
        ensure!(!ending.success(), "a download came to its end after {what}");
        ensure!(last < GONE, "after {what} it was given out for {last:?}");
        ensure!(last_byte < GONE + IN_SOCKETS, "a download went on for {last_byte:?} after {what}");
        Ok(())
    }

    /// Somebody says that a file has blocks that it does not have.
    fn lies(&self) -> Result<()> {
        let profile = Profile::UnixfsV1_2025;
        let truth = content::bytes(self.seed, "truth", 3 * MIB);
        let mut lie = truth.clone();
        lie[MIB..2 * MIB].fill(7);
        let version = self.put("/lies/a", &lie)?;
        let digests = digests(profile, &truth);
        let cids = blocks(&digests);
        let root = digests.cid();
        self.runtime.block_on(send_digests(&self.client, "/lies/a", version, digests))?;
        // The blocks that are there are right, and of the others nobody gets a byte.
        self.readers.all_get(&raw(&[cids[0], cids[2]]))?;
        for (path, right) in [
            (format!("/ipfs/{root}"), &truth[..]),
            (format!("/ipfs/{}?format=raw", cids[1]), &truth[MIB..2 * MIB]),
        ] {
            for gateway in &self.readers.gateways {
                let got = self.received(&format!("https://{gateway}{path}"))?;
                ensure!(got.len() < right.len(), "{gateway}{path}: {} bytes of what nobody has", got.len());
                ensure!(right.starts_with(&got), "{gateway}{path}: wrong bytes");
            }
        }
        // Somebody who has the real content can publish it all the same.
        self.put("/truth/b", &truth)?;
        let published = self.cluster.json(["publish", "--profile", profile.name(), "dfs://truth/b"])?;
        ensure!(published["cid"] == root.to_string(), "{published}");
        for gateway in &self.readers.gateways {
            let got = until("the real content", SOON, || {
                let got = self.received(&format!("https://{gateway}/ipfs/{root}"))?;
                // Wrong bytes must not come even once.
                ensure!(got.len() == truth.len() || !truth.starts_with(&got), "only {} bytes", got.len());
                Ok(got)
            })?;
            ensure!(got == truth, "{gateway}: wrong bytes");
        }
        Ok(())
    }

    /// The content that came, also if the answer was cut off. Nothing if it was refused.
    fn received(&self, url: &str) -> Result<Vec<u8>> {
        let place = self.cluster.scratch().join("received");
        std::fs::write(&place, "")?;
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail", "--max-time", "60", "--cacert"])
            .arg(self.cluster.ca()?)
            .arg("-o")
            .arg(&place);
        curl.arg(url).stderr(Stdio::null()).status()?;
        Ok(std::fs::read(&place)?)
    }
}

/// Somebody who takes a file slowly. It ends with this.
struct Download(Child);

impl Drop for Download {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
