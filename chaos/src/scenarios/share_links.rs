//! Share links as people without an account open them: with curl, and without any key.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use dfs_types::ids::from_hex;
use serde_json::Value;

use super::{Context, Scenario};
use crate::audit_log;
use crate::cluster::{Cluster, ClusterOptions, Process, checked};
use crate::content;
use crate::disks::files_below;
use crate::faults::needs;
use crate::needles::Needles;
use crate::scenario::Tier;
use crate::stranger;
use crate::wait::until;

pub const SHARE_LINKS: Scenario = Scenario {
    name: "share-links",
    about: "People without an account get what `dfsctl share` gives them, through every gateway, until the link ends. Python \
            reads the zip of a folder. No disk and no log has the secret of a link.",
    run: share_links,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

/// Longer than the shortest link lasts.
const SOON: Duration = Duration::from_secs(40);
/// Names and lengths of the files of the shared folder, in the order of their names.
const FILES: [(&str, u64); 4] = [("a", 9), ("deep/c", 100_000), ("deep/er/ü b.bin", 9_000_000), ("empty", 0)];
/// Prints the names in a zip, and unpacks it if every checksum is right.
const UNPACK: &str = "import sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); assert z.testzip() is None; \
                      z.extractall(sys.argv[2]); print(*sorted(z.namelist()), sep='\\n')";

fn share_links(context: &Context) -> Result<()> {
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?;
    // No ballast to search.
    let options = ClusterOptions::default()
        .gateways(2)
        .set("DFS_STATE_COMPRESSION", "none")
        .set("DFS_BALLAST_BYTES", 0);
    let cluster = Cluster::start(&options)?;
    let ann = Ann::new(&cluster)?;
    let source = cluster.scratch().join("source");
    for (name, length) in FILES {
        content::write_file(&source, context.seed, name, length)?;
        ann.run(&["put", &source.display().to_string(), &format!("dfs://photos/trip/{name}")])?;
    }

    let large = "dfs://photos/trip/deep/er/ü b.bin";
    let link = ann.share(&[large])?;
    for gateway in cluster.role("gateway")? {
        let url = link.through(&gateway)?;
        // Each gateway may ask a member that learns of the link a moment later.
        let page = String::from_utf8(until("the link to be known", SOON, || ann.get(&url, &[]))?)?;
        ensure!(page.contains("ü b.bin") && page.contains("9.0 MB"), "{page}");
        let got = ann.get(&format!("{url}/%C3%BC%20b.bin"), &[])?;
        content::check_reader(&got[..], context.seed, FILES[2].0, FILES[2].1)?;
        let part = ann.get(&format!("{url}/%C3%BC%20b.bin"), &["-r", "5000000-5000099"])?;
        ensure!(part == got[5_000_000..5_000_100], "another part");
        ensure!(ann.status(&format!("{url}/a"), &[])? == 404, "the link gives more than was shared");
    }
    until("both downloads to be counted", SOON, || {
        let links = ann.links()?;
        ensure!(links[0]["downloads"] == 2 && links[0]["ended"] == false, "{links:?}");
        Ok(())
    })?;

    let folder = ann.share(&["dfs://photos/trip", "--expires", "never"])?;
    let zip = cluster.scratch().join("trip.zip");
    std::fs::write(&zip, ann.get(&format!("{}?zip", folder.url), &[])?)?;
    let there = cluster.scratch().join("there");
    let unpacked =
        Command::new(python).args(["-c", UNPACK]).args([&zip, &there]).env("PYTHONUTF8", "1").output()?;
    let names = String::from_utf8(checked("reading the zip", unpacked)?)?;
    ensure!(names.lines().eq(FILES.map(|(name, _)| format!("trip/{name}"))), "{names}");
    for (name, length) in FILES {
        content::check_file(&there.join("trip").join(name), context.seed, name, length)?;
    }

    passwords_and_limits(&ann)?;
    ends(&ann, &link, &folder, &source)?;
    nothing_is_kept(&cluster, &[link, folder])
}

fn passwords_and_limits(ann: &Ann<'_>) -> Result<()> {
    let password = ann.cluster.scratch().join("password");
    std::fs::write(&password, "sesame")?;
    let file = password.display().to_string();
    let link = ann.share(&["dfs://photos/trip/a", "--password-file", &file, "--downloads", "1"])?;
    let url = format!("{}/a", link.url);
    ensure!(ann.status(&url, &[])? == 401 && ann.status(&url, &["-u", ":wrong"])? == 401);
    ensure!(ann.get(&url, &["-u", ":sesame"])?.len() == 9);
    ensure!(ann.status(&url, &["-u", ":sesame"])? == 410, "one download was allowed");
    // Such a download is a command, so its record is there at once.
    let used = audit_log::search(ann.cluster, &["--operation", "UseLink"])?;
    ensure!(
        used.iter().any(|record| record["path"] == "/photos/trip/a" && record["user"] == "ann"),
        "{used:?}"
    );
    Ok(())
}

/// Everything that ends a link.
fn ends(ann: &Ann<'_>, link: &Link, folder: &Link, source: &Path) -> Result<()> {
    let gone = |what: &str, url: &str| {
        until(what, SOON, || {
            let status = ann.status(url, &[])?;
            ensure!(status == 404, "{status}");
            Ok(())
        })
    };
    let short = ann.share(&["dfs://photos/trip/a", "--expires", "20s"])?;

    ann.cluster.dfsctl(["user", "disable", "ann"])?;
    gone("the links of a disabled user to end", &link.url)?;
    gone("the links of a disabled user to end", &folder.url)?;
    ann.cluster.dfsctl(["user", "enable", "ann"])?;
    until("they work again", SOON, || {
        ensure!(ann.status(&link.url, &[])? == 200 && ann.status(&folder.url, &[])? == 200);
        Ok(())
    })?;

    // Somebody else's file takes the name.
    let path = "dfs://photos/trip/deep/er/ü b.bin";
    ann.run(&["rm", "--purge", path])?;
    ann.run(&["put", &source.display().to_string(), path])?;
    gone("the link for a file that was replaced to end", &link.url)?;
    ann.run(&["share", "rm", &folder.url])?;
    gone("a link that was removed to end", &folder.url)?;
    gone("the link to expire", &short.url)
}

/// Looks for the secrets in everything that the servers have written, and for the ids of the links as a control.
fn nothing_is_kept(cluster: &Cluster, links: &[Link]) -> Result<()> {
    let mut secrets = Vec::new();
    for link in links {
        let raw = from_hex::<16>(&link.secret).context("a secret of 16 bytes")?;
        secrets.push(("the secret of a link".to_owned(), raw.to_vec()));
        secrets.push(("the secret of a link in hexadecimal".to_owned(), link.secret.clone().into_bytes()));
    }
    let ids = links.iter().map(|link| ("the id of a link".to_owned(), link.id.clone()));
    let (secrets, ids) = (Needles::new(secrets), Needles::new(ids.collect()));
    let mut seen = false;
    for process in cluster.processes()? {
        let mut files = vec![process.log.clone()];
        // Gateways keep nothing.
        if process.role != "gateway" {
            files.extend(files_below(&process.data_dir)?);
        }
        for file in files {
            // The server may have deleted it meanwhile.
            let Ok(bytes) = std::fs::read(&file) else { continue };
            if let Some(what) = secrets.found_in(&bytes).first() {
                bail!("{} has {what}", file.display());
            }
            seen |= !ids.found_in(&bytes).is_empty();
        }
    }
    ensure!(seen, "the control failed: no file has the id of a link");
    Ok(())
}

/// A user who shares files.
struct Ann<'c> {
    cluster: &'c Cluster,
    config: PathBuf,
}

struct Link {
    url: String,
    secret: String,
    id: Vec<u8>,
}

impl Link {
    /// The same link at another gateway.
    fn through(&self, gateway: &Process) -> Result<String> {
        let (_, path) = self.url.split_once("/s/").context("a link")?;
        Ok(format!("https://{}/s/{path}", gateway.addresses["web"]))
    }
}

impl<'c> Ann<'c> {
    fn new(cluster: &'c Cluster) -> Result<Self> {
        let key = cluster.scratch().join("ann.key");
        cluster.dfsctl([
            Path::new("user"),
            Path::new("add"),
            Path::new("ann"),
            Path::new("--key-file"),
            &key,
        ])?;
        let config = cluster.scratch().join("dfsctl.toml");
        std::fs::write(&config, cluster.config_of_user(&key)?)?;
        let ann = Self { cluster, config };
        ann.run(&["bucket", "create", "photos"])?;
        Ok(ann)
    }

    fn run(&self, args: &[&str]) -> Result<Vec<u8>> {
        let output = self.cluster.command(args).env("DFSCTL_CONFIG", &self.config).output()?;
        checked(&format!("dfsctl {args:?}"), output)
    }

    fn json(&self, args: &[&str]) -> Result<Value> {
        Ok(serde_json::from_slice(&self.run(&[args, &["--output", "json"][..]].concat())?)?)
    }

    fn share(&self, args: &[&str]) -> Result<Link> {
        let made = self.json(&[&["share"][..], args].concat())?;
        let url = made["url"].as_str().with_context(|| made.to_string())?.to_owned();
        let secret = url.rsplit('/').next().unwrap_or_default().to_owned();
        let id = made["link_id"].as_str().context("link_id")?.replace('-', "");
        until("the link to be known", SOON, || {
            ensure!(self.status(&url, &[])? != 404);
            Ok(())
        })?;
        Ok(Link { url, secret, id: from_hex::<16>(&id).context("an id")?.to_vec() })
    }

    fn links(&self) -> Result<Vec<Value>> {
        self.json(&["share", "ls"])?["links"].as_array().cloned().context("links")
    }

    /// What somebody without an account gets.
    fn get(&self, url: &str, args: &[&str]) -> Result<Vec<u8>> {
        stranger::get(self.cluster, url, args)
    }

    fn status(&self, url: &str, args: &[&str]) -> Result<u16> {
        stranger::status(self.cluster, url, args)
    }
}
