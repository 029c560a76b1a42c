//! Published files, as everybody reads them who has nothing but a CID. What Python does with them is in
//! `chaos/ipfs/gateway.py`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use ipfs_content::Profile;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::published::{add, digests, write_site};
use crate::readers::Readers;
use crate::scenario::{Tier, Weight};
use crate::shapes::Shapes;
use crate::wait::until;
use crate::{content, stranger};

pub const IPFS_GATEWAY: Scenario = Scenario {
    name: "ipfs-gateway",
    about: "Added files and folders have the CIDs that all programs for IPFS compute, and everybody gets them and each block \
            from every gateway. A bucket can publish all it gets.",
    run,
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

/// How long a gateway may give out what is not published any more.
const GONE: Duration = Duration::from_secs(5);
/// For the last copy of a file, which can come after the file was stored.
const SOON: Duration = Duration::from_secs(60);
const KNOWN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../ipfs/format/tests/cid-vectors.json");

fn run(context: &Context) -> Result<()> {
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?;
    let cluster = Cluster::start(&ClusterOptions::default().gateways(2))?;
    for bucket in ["known", "sites"] {
        cluster.dfsctl(["bucket", "create", bucket, "--copies", "1"])?;
    }
    let bench = Bench { seed: context.seed, python, readers: Readers::of(&cluster)?, cluster: &cluster };
    bench.known_cids()?;
    bench.site()?;
    bench.status()?;
    bench.counts()?;
    bench.publishing_bucket()
}

struct Bench<'a> {
    seed: u64,
    python: PathBuf,
    readers: Readers<'a>,
    cluster: &'a Cluster,
}

impl Bench<'_> {
    /// Runs a program of `chaos/ipfs`.
    fn program(&self, program: &str, args: &[&str]) -> Result<String> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("ipfs");
        let mut command = Command::new(&self.python);
        command
            .arg(folder.join(program))
            .args(args)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("PYTHONUTF8", "1");
        Ok(String::from_utf8(checked(program, command.stdin(Stdio::null()).output()?)?)?)
    }

    /// The content for which the CIDs are known gets these CIDs.
    fn known_cids(&self) -> Result<()> {
        let most_bytes = amount("CHAOS_IPFS_BYTES", 11_000_000, 110_000_000).to_string();
        let most_files = amount("CHAOS_IPFS_FILES", 100, 10_000).to_string();
        let folder = self.cluster.scratch().join("known").display().to_string();
        let printed = self.program("vectors.py", &[KNOWN, &folder, &most_bytes, &most_files])?;
        let mut known: BTreeMap<&str, Vec<(&str, &str)>> = BTreeMap::new();
        for line in printed.lines() {
            let (profile, rest) = line.split_once(' ').context("a profile")?;
            known.entry(profile).or_default().push(rest.split_once(' ').context("a CID and a path")?);
        }
        ensure!(known.len() == Profile::ALL.len(), "{printed}");
        for (profile, known) in known {
            let to = format!("dfs://known/{profile}/");
            let mut args = vec!["--profile", profile, "--to", &to];
            args.extend(known.iter().map(|(_, path)| *path));
            let added = add(self.cluster, &args)?;
            ensure!(added.len() == known.len(), "{} CIDs for {} paths", added.len(), known.len());
            for ((cid, path), added) in known.iter().zip(added) {
                ensure!(added == *cid, "{profile}: {path} is {added}, and not {cid}");
            }
            println!("  {profile}: {} known CIDs", known.len());
        }
        Ok(())
    }

    /// A folder is a site, a list, an archive, and blocks that everybody can check.
    fn site(&self) -> Result<()> {
        let folder = self.cluster.scratch().join("site");
        write_site(&folder, self.seed)?;
        let file = digests(Profile::default(), &std::fs::read(folder.join("d/1.json"))?).cid();
        let (ca, folder) = (self.cluster.ca()?.display().to_string(), folder.display().to_string());
        let [first, second] = &self.readers.gateways[..] else { anyhow::bail!("not two gateways") };
        for profile in Profile::ALL {
            let to = format!("dfs://sites/{}/", profile.name());
            let cids = add(self.cluster, &["--profile", profile.name(), "--to", &to, &folder])?;
            self.program("gateway.py", &[&ca, first, second, &cids[0], &folder])
                .with_context(|| profile.name())?;
            if profile != Profile::default() {
                continue;
            }
            // A folder goes with all files in it.
            let paths = [format!("/ipfs/{}/", cids[0]), format!("/ipfs/{file}")];
            self.readers.all_get(&paths)?;
            self.cluster.dfsctl(["unpublish", &format!("{to}site/")])?;
            let last = self.readers.last_given(&paths, Instant::now())?;
            ensure!(last < GONE, "an unpublished folder was given out for {last:?}");
        }
        Ok(())
    }

    /// `dfsctl status` names the copies and their nodes. For a folder it once showed none.
    fn status(&self) -> Result<()> {
        self.cluster.dfsctl(["bucket", "create", "copies", "--copies", "3"])?;
        let folder = self.cluster.scratch().join("copies");
        let large = content::bytes(self.seed, "copies", 300_000);
        std::fs::create_dir(&folder)?;
        std::fs::write(folder.join("large"), &large)?;
        std::fs::write(folder.join("small"), "small")?;
        let mut cids = add(self.cluster, &["--to", "dfs://copies/", &folder.display().to_string()])?;
        cids.push(digests(Profile::default(), &large).cid().to_string());
        let (shapes, nodes) = (Shapes::documented()?, self.cluster.names("chunk-server")?);
        for cid in &cids {
            let status = until("three copies", SOON, || {
                let status = self.cluster.json(["status", cid.as_str()])?;
                ensure!(status["places"][0]["worst_chunk"]["present"] == 3, "{status}");
                Ok(status)
            })?;
            shapes.check(shapes.of("status")?, &status, &[])?;
            let chunk = &status["places"][0]["worst_chunk"];
            let locations = chunk["locations"].as_array().context("locations")?;
            ensure!(chunk["wanted"] == 3 && locations.len() == nodes.len(), "{status}");
            let text = String::from_utf8(self.cluster.dfsctl(["status", cid.as_str()])?)?;
            let (_, named) = text.split_once("3 of 3 copies: ").with_context(|| text.clone())?;
            for node in &nodes {
                ensure!(locations.iter().any(|place| place["node_id"] == node.as_str()), "{status}");
                ensure!(named.contains(node.as_str()), "{text}");
            }
        }
        Ok(())
    }

    /// The gateway counts requests, under the name that other gateways of IPFS use.
    fn counts(&self) -> Result<()> {
        let key = format!("authorization: Bearer {}", self.cluster.admin_key()?);
        let url = format!("https://{}/metrics", self.readers.gateways[0]);
        let metrics = String::from_utf8(stranger::get(self.cluster, &url, &["-H", &key])?)?;
        ensure!(metrics.contains("\ngateway_requests_total{"), "{metrics}");
        Ok(())
    }

    /// A bucket publishes all it gets, until its owner ends that.
    fn publishing_bucket(&self) -> Result<()> {
        self.cluster.dfsctl(["bucket", "create", "open"])?;
        let publish =
            |profile: &str| self.cluster.dfsctl(["bucket", "set", "open", "--publish", profile]).map(drop);
        let put = |name: &str| -> Result<Vec<String>> {
            let (content, source) =
                (content::bytes(self.seed, name, 700_000), self.cluster.scratch().join(name));
            std::fs::write(&source, &content)?;
            self.cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://open/")])?;
            Ok(vec![format!("/ipfs/{}", digests(Profile::V1Raw256K174, &content).cid())])
        };
        publish(Profile::V1Raw256K174.name())?;
        self.readers.all_get(&put("one")?)?;
        publish("none")?;
        let hidden = put("two")?;
        publish(Profile::V1Raw256K174.name())?;
        self.readers.all_get(&put("three")?)?;
        self.readers.nobody_gets(&hidden)
    }
}
