//! A running cluster of a former release gets the programs of this one, in the order of docs/operations/upgrade.md.
//! Meanwhile a client of each release works. `make test-upgrade` builds the former programs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use metadata_core::apply::{RELEASE_0_9, RELEASE_0_11};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health, Process, binaries, checked};
use crate::curl::Curl;
use crate::faults::needs::{FORMER_PROGRAMS, missing};
use crate::scenario::{Need, Weight};
use crate::wait::until;
use crate::{census, content, stranger};

pub const UPGRADE: Scenario = Scenario {
    name: "upgrade",
    about: "All servers of a former release are replaced one after the other, and the feature level is raised at the end. No \
            call of an old or a new client fails, and all old files are there.",
    run: raised_last,
    weight: Weight::Alone,
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

pub const UPGRADE_RAISED_EARLY: Scenario = Scenario {
    name: "upgrade-raised-early",
    about: "The same, but the feature level is raised as soon as all metadata servers are new.",
    run: raised_early,
    weight: Weight::Alone,
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

const BUCKET: &str = "upgrade";
/// Files that the former release stores: none, inline, one chunk, several chunks.
const OLD_FILES: [(&str, u64); 4] =
    [("empty", 0), ("inline", 1000), ("chunk", 300_000), ("chunks", 9_000_000)];
/// The lengths of the files that clients put meanwhile.
const LENGTHS: [u64; 3] = [1000, 300_000, 5_000_000];
/// This one gets a shorter content, and the older version stays.
const CHANGED: (&str, u64, u64) = ("changed", 400_000, 2000);
const DELETED: (&str, u64) = ("deleted", 500_000);
/// How long the cluster may take to see a server again that is ready.
const SEEN: Duration = Duration::from_secs(30);

fn raised_last(context: &Context) -> Result<()> {
    upgrade(context, false)
}

fn raised_early(context: &Context) -> Result<()> {
    upgrade(context, true)
}

fn upgrade(context: &Context, early: bool) -> Result<()> {
    let Some(former) = std::env::var_os(FORMER_PROGRAMS) else {
        return missing("it needs the programs of a former release, which `make test-upgrade` builds");
    };
    let former = Path::new(&former).canonicalize().context(FORMER_PROGRAMS)?;
    let cluster = Cluster::prepare(&ClusterOptions::default())?;
    cluster.up_with(&former)?;
    let bench = Bench { cluster: &cluster, seed: context.seed, former, new: binaries()? };
    let old = bench.put_old_files()?;
    let serials = bench.old_serials()?;
    let former_level = cluster.json(["cluster", "feature-level"])?["feature_level"].as_u64();
    let former_level = former_level.context("feature_level")?;
    let [reads_shards, reads_compressed] =
        [RELEASE_0_9, RELEASE_0_11].map(|level| former_level >= u64::from(level));

    let commits = reads_compressed.then(|| bench.commit_by_hand("by-hand-former")).transpose()?;

    let members = cluster.names("metadata-server")?;
    bench.replace_all(&members)?;
    if let Some(commits) = &commits {
        bench.repeat_commits(commits)?;
        bench.repeat_commits(&bench.commit_by_hand("by-hand-before-raise")?)?;
    }
    bench.there_and_back(&members)?;
    if early {
        bench.raise()?;
    }
    bench.through_gateways("old-gateway")?;
    bench.replace_all(&cluster.names("chunk-server")?)?;
    bench.through_gateways("new-chunk-servers")?;
    bench.replace_all(&cluster.names("gateway")?)?;
    bench.through_gateways("new-gateway")?;
    if !early {
        bench.raise()?;
    }
    bench.check_old_files(&old)?;
    ensure!(bench.old_serials()? == serials, "the upgrade has changed the serials of old files");
    bench.convert(&old, reads_shards)?;
    bench.compress(reads_compressed)?;
    // Only now, because a gateway adds a key to dfsctl.toml that the dfsctl of a release without gateways refuses.
    if cluster.role("gateway")?.is_empty() {
        cluster.up(&mut cluster.up_command(&ClusterOptions::default().gateways(1)))?;
        bench.through_gateways("first-gateway")?;
    }
    bench.publish()?;

    cluster.no_deficits(Duration::from_secs(60))?;
    cluster.dfsctl(["cluster", "fsck"])?;
    // Members of both releases have applied the same entries, and must have the same state.
    println!("  {:?}", census::take_when_indexed(&cluster)?);
    Ok(())
}

struct Bench<'a> {
    cluster: &'a Cluster,
    seed: u64,
    /// The folders with the programs of both releases.
    former: PathBuf,
    new: PathBuf,
}

/// Versions that are not the current ones of their files.
struct OldVersions {
    changed: u64,
    deleted: u64,
}

fn address(name: &str) -> String {
    format!("dfs://{BUCKET}/{name}")
}

impl Bench<'_> {
    fn dfsctl<S: AsRef<OsStr>>(&self, programs: &Path, args: impl IntoIterator<Item = S>) -> Result<Vec<u8>> {
        let mut command = self.cluster.command_of(programs, args);
        checked(&format!("{command:?}"), command.output()?)
    }

    /// Puts a file and returns its version.
    fn put(&self, programs: &Path, name: &str, length: u64) -> Result<u64> {
        let source = self.cluster.scratch().join(name);
        content::write_file(&source, self.seed, name, length)?;
        let target = address(name);
        let words = [Path::new("put"), Path::new("--output"), Path::new("json"), &source, Path::new(&target)];
        let printed: Value = serde_json::from_slice(&self.dfsctl(programs, words)?)?;
        std::fs::remove_file(&source)?;
        printed["version"].as_u64().with_context(|| format!("no version in {printed}"))
    }

    /// Reads a file, or an older version of it, and compares the content.
    fn check(&self, programs: &Path, name: &str, length: u64, version: Option<u64>) -> Result<()> {
        let (target, version) = (address(name), version.map(|version| format!("--version={version}")));
        let words = ["cat"].into_iter().chain(version.as_deref()).chain([target.as_str()]);
        let back = self.dfsctl(programs, words)?;
        content::check_reader(&back[..], self.seed, name, length).with_context(|| name.to_owned())
    }

    fn put_old_files(&self) -> Result<OldVersions> {
        self.dfsctl(&self.former, ["bucket", "create", BUCKET])?;
        for (name, length) in OLD_FILES {
            self.put(&self.former, name, length)?;
        }
        let (name, before, after) = CHANGED;
        let changed = self.put(&self.former, name, before)?;
        self.put(&self.former, name, after)?;
        let (name, length) = DELETED;
        let deleted = self.put(&self.former, name, length)?;
        self.dfsctl(&self.former, ["rm", &address(name)])?;
        Ok(OldVersions { changed, deleted })
    }

    /// With their birth times. The SDK derives both while the servers show none.
    fn old_serials(&self) -> Result<Vec<(u64, u64)>> {
        tokio::runtime::Runtime::new()?.block_on(async {
            let client = dfs_client::Client::connect(self.cluster.config()?).await?;
            let mut serials = Vec::new();
            for (name, _) in OLD_FILES {
                let info = client.stat(&format!("/{BUCKET}/{name}")).await?;
                serials.push((info.serial(), info.born_unix_ms()));
            }
            Ok(serials)
        })
    }

    /// Commits a file over REST. Returns that commit, and one of the same upload with another chunk.
    fn commit_by_hand(&self, name: &str) -> Result<[Value; 2]> {
        let curl = Curl::new(self.cluster)?;
        let plan = curl.init(&format!("/{BUCKET}/{name}"), 11)?;
        let commit = |content: &[u8]| {
            anyhow::Ok(
                json!({"upload_id": plan["upload_id"], "chunks": [curl.send_chunk(&plan, 0, content)?]}),
            )
        };
        let commits = [commit(b"balance=110")?, commit(b"balance=510")?];
        curl.ok("POST", "/commit_upload", Some(&commits[0]))?;
        Ok(commits)
    }

    /// Below level 12 a commit leaves no hash of its chunks, and one with other chunks was taken for its repetition.
    fn repeat_commits(&self, [same, other]: &[Value; 2]) -> Result<()> {
        let curl = Curl::new(self.cluster)?;
        curl.ok("POST", "/commit_upload", Some(same))?;
        curl.commit_refused(other, 409, "manifest_mismatch")
    }

    /// Everything is as the former release left it, for clients of both releases.
    fn check_old_files(&self, old: &OldVersions) -> Result<()> {
        for programs in [&self.former, &self.new] {
            for (name, length) in OLD_FILES {
                self.check(programs, name, length, None)?;
            }
            let (name, before, after) = CHANGED;
            self.check(programs, name, after, None)?;
            self.check(programs, name, before, Some(old.changed))?;
        }
        let (name, length) = DELETED;
        let target = address(name);
        let read = self.cluster.command(["cat", &target]).output()?;
        ensure!(read.status.code() == Some(3), "{name} was deleted: {read:?}");
        self.cluster.dfsctl(["cp", "--version", &old.deleted.to_string(), &target, &target])?;
        self.check(&self.new, name, length, None)
    }

    /// Puts files and reads them and old ones, until `stop` is set. Returns how many files it has put.
    fn work(&self, programs: &Path, label: &str, stop: &AtomicBool) -> Result<usize> {
        let mut count = 0;
        while count < LENGTHS.len() || !stop.load(Ordering::Relaxed) {
            let (name, length) = (format!("{label}-{count}"), LENGTHS[count % LENGTHS.len()]);
            self.put(programs, &name, length)?;
            self.check(programs, &name, length, None)?;
            let (name, length) = OLD_FILES[count % OLD_FILES.len()];
            self.check(programs, name, length, None)?;
            count += 1;
        }
        Ok(count)
    }

    /// Runs `change` while a client of each release works. None of their calls may fail.
    fn under_load(&self, label: &str, change: impl FnOnce() -> Result<()>) -> Result<()> {
        let stop = &AtomicBool::new(false);
        let counts = std::thread::scope(|scope| {
            let old = scope.spawn(|| self.work(&self.former, &format!("{label}-old-client"), stop));
            let new = scope.spawn(|| self.work(&self.new, &format!("{label}-new-client"), stop));
            let changed = change();
            stop.store(true, Ordering::Relaxed);
            let [old, new] = [old, new].map(|client| client.join().expect("a client does not panic"));
            changed?;
            anyhow::Ok((old.context("the old client")?, new.context("the new client")?))
        });
        let (old, new) = counts.with_context(|| format!("{label}\n{}", self.cluster.log_tails(12)))?;
        println!("  {label}: {old} files put by the old client, {new} by the new one");
        Ok(())
    }

    /// Whether the cluster sees this server, in the lists that docs/operations/upgrade.md names.
    fn is_seen(&self, server: &Process) -> Result<()> {
        let (list, rows, name, state, wanted) = match server.role.as_str() {
            "metadata-server" => ("cluster members ls", "members", "name", "reachable", json!(true)),
            "chunk-server" => ("node ls", "nodes", "node_id", "state", json!("up")),
            _ => {
                let health = self.cluster.health(&server.id)?;
                ensure!(health == Health::Ready, "{health:?}");
                return Ok(());
            }
        };
        let shown = self.cluster.json(list.split_whitespace())?;
        let is_seen = |row: &Value| row[name] == server.id.as_str() && row[state] == wanted;
        ensure!(shown[rows].as_array().is_some_and(|rows| rows.iter().any(is_seen)), "{shown}");
        Ok(())
    }

    /// Starts a stopped server with the program of this folder, and waits until the cluster sees it.
    fn start(&self, programs: &Path, id: &str) -> Result<()> {
        self.cluster.start_process_of(programs, id)?;
        let server = self.cluster.process(id)?;
        let line = std::fs::read(format!("/proc/{}/cmdline", server.pid))?;
        ensure!(
            line.starts_with(programs.as_os_str().as_encoded_bytes()),
            "{id} runs another program: {}",
            String::from_utf8_lossy(&line)
        );
        until(&format!("the cluster to see {id}"), SEEN, || self.is_seen(&server))
    }

    fn replace(&self, programs: &Path, id: &str) -> Result<()> {
        self.cluster.stop_process(id)?;
        self.start(programs, id)
    }

    fn replace_all(&self, ids: &[String]) -> Result<()> {
        for id in ids {
            self.under_load(&format!("new-{id}"), || self.replace(&self.new, id))?;
        }
        Ok(())
    }

    /// Before the level is raised, a metadata server can go back to the former release, and the cluster can rely on it.
    fn there_and_back(&self, members: &[String]) -> Result<()> {
        let [back, other, ..] = members else { bail!("too few metadata servers: {members:?}") };
        self.under_load(&format!("back-{back}"), || self.replace(&self.former, back))?;
        let refused = self.cluster.command(["cluster", "feature-level", "raise"]).output()?;
        ensure!(
            !refused.status.success(),
            "the feature level was raised although {back} is old: {refused:?}"
        );
        // Now every change needs its vote.
        self.under_load(&format!("without-{other}"), || {
            self.cluster.stop_process(other)?;
            self.work(&self.new, &format!("with-{back}"), &AtomicBool::new(true))?;
            self.start(&self.new, other)
        })?;
        self.replace_all(std::slice::from_ref(back))
    }

    fn raise(&self) -> Result<()> {
        self.under_load("raise", || self.cluster.raise_feature_level())
    }

    /// Puts a file through each gateway and gets it back, as curl does. Older releases have no gateways.
    fn through_gateways(&self, name: &str) -> Result<()> {
        let source = self.cluster.scratch().join(name);
        let length = LENGTHS[1];
        content::write_file(&source, self.seed, name, length)?;
        let (file, key) = (source.display().to_string(), self.cluster.admin_key()?);
        let key = format!("authorization: Bearer {key}");
        for gateway in self.cluster.role("gateway")? {
            let url = format!("https://{}/b/{BUCKET}/{name}", gateway.addresses["web"]);
            let (status, answer) = stranger::ask(self.cluster, &url, &["-H", &key, "-T", &file])?;
            ensure!((200..300).contains(&status), "{url}: {status} {}", String::from_utf8_lossy(&answer));
            let back = stranger::get(self.cluster, &url, &["-H", &key])?;
            content::check_reader(&back[..], self.seed, name, length).context(url)?;
        }
        Ok(())
    }

    /// The old files become 2+1, which the old client reads or is told it cannot read, and three copies again.
    fn convert(&self, old: &OldVersions, former_reads_shards: bool) -> Result<()> {
        let set = |redundancy: &str| {
            let stop = &AtomicBool::new(false);
            std::thread::scope(|scope| {
                let load = scope.spawn(|| self.work(&self.new, &format!("meanwhile{redundancy}"), stop));
                let set = self.cluster.dfsctl(["bucket", "set", BUCKET, redundancy, "--wait"]);
                stop.store(true, Ordering::Relaxed);
                load.join().expect("a client does not panic").and(set)
            })
        };
        set("--erasure=2+1")?;
        let (name, length) = OLD_FILES[3];
        self.check(&self.new, name, length, None)?;
        let read = self.check(&self.former, name, length, None);
        if former_reads_shards {
            read?;
        } else {
            let refusal = read.err().context("the old client read shards")?;
            ensure!(format!("{refusal:#}").contains("up to release 0.8 cannot read"), "{refusal:#}");
        }
        set("--copies=3")?;
        for (name, length) in OLD_FILES {
            self.check(&self.former, name, length, None)?;
        }
        self.check(&self.former, CHANGED.0, CHANGED.1, Some(old.changed))
    }

    /// In a bucket that compresses, the old client goes on writing. It reads a compressed file, or is told that it cannot
    /// before it asks any node, so no copy is reported as damaged.
    fn compress(&self, former_reads_compressed: bool) -> Result<()> {
        self.cluster.dfsctl(["bucket", "set", BUCKET, "--compression", "zstd"])?;
        let (source, text) = (self.cluster.scratch().join("text"), "a line of a log\n".repeat(20_000));
        std::fs::write(&source, &text)?;
        let (source, raw, compressed) = (source.display().to_string(), address("raw"), address("compressed"));
        self.dfsctl(&self.former, ["put", &source, &raw])?;
        self.dfsctl(&self.new, ["put", &source, &compressed])?;
        ensure!(self.dfsctl(&self.former, ["cat", &raw])? == text.as_bytes());
        let read = self.dfsctl(&self.former, ["cat", &compressed]);
        if former_reads_compressed {
            ensure!(read? == text.as_bytes());
        } else {
            let refusal = read.err().context("the old client read a compressed file")?;
            ensure!(format!("{refusal:#}").contains("up to release 0.10 cannot read"), "{refusal:#}");
        }
        let shown = self.cluster.json(["stat", &compressed])?;
        let copies = shown["worst_chunk"]["locations"].as_array().context("locations")?;
        ensure!(copies.iter().all(|copy| copy["doubted"] == false), "{shown}");
        ensure!(self.dfsctl(&self.new, ["cat", &compressed])? == text.as_bytes());
        self.cluster.dfsctl(["bucket", "set", BUCKET, "--compression", "none"]).map(drop)
    }

    /// What the oldest release lacked works: an old file is published, and everybody gets it by its CID.
    fn publish(&self) -> Result<()> {
        let (name, length) = OLD_FILES[3];
        let published = self.cluster.json(["publish", &address(name)])?;
        let cid = published["cid"].as_str().with_context(|| published.to_string())?;
        for gateway in self.cluster.role("gateway")? {
            let url = format!("https://{}/ipfs/{cid}", gateway.addresses["web"]);
            let back = stranger::get(self.cluster, &url, &[])?;
            content::check_reader(&back[..], self.seed, name, length).context(url)?;
        }
        Ok(())
    }
}
