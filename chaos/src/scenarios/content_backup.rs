//! Content backups to a real MinIO, and restores from them.

use std::process::Output;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::Client;
use futures::TryStreamExt as _;
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::membership::{PATIENCE, replace_all_members};
use crate::minio::Minio;
use crate::scenario::Tier;
use crate::shapes::Shapes;
use crate::wait::{throughout, until};
use crate::{coded, content, disks};

pub const TOTAL_LOSS: Scenario = Scenario {
    name: "content-backup",
    about: "After a content backup to MinIO every disk is deleted. Inline, replicated and erasure-coded files and old \
            versions are restored. A backup without changes sends no chunk, and MinIO sees no name.",
    run: total_loss,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const UPKEEP: Scenario = Scenario {
    name: "content-backup-upkeep",
    about: "A lease holds back garbage collection. Pruning spares what kept snapshots need and what is not ours. Damage \
            on either side is reported, also by a drill, and mended from the other.",
    run: upkeep,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// With characters that must be encoded in paths, queries and XML.
const TARGET: &str = "s3://offsite/a&b+c";
const ENCODED_PREFIX: &str = "a%26b%2Bc";
const BACKUP: &str = "backup --content";

struct Sites {
    cluster: Cluster,
    minio: Minio,
    seed: u64,
}

struct StoredFile {
    path: String,
    version: String,
    content: Vec<u8>,
}

impl Sites {
    fn start(context: &Context, members: usize, object_lock: bool) -> Result<Self> {
        let minio = Minio::start()?;
        minio.create_bucket("offsite", object_lock)?;
        let options = coded::options(3).metadata(members).set("DFS_TRASH_PERIOD_MS", 100);
        Ok(Self { cluster: Cluster::start(&options)?, minio, seed: context.seed })
    }

    /// `dfsctl cluster LINE` on the target, which must end with this exit code.
    fn run(&self, line: &str, exit: i32) -> Result<Output> {
        let mut command = self
            .cluster
            .command(format!("--output json cluster {line} {TARGET} --s3-credentials").split(' '));
        let output = command.arg(self.minio.credentials_file()).output()?;
        ensure!(output.status.code() == Some(exit), "{line}: {output:?}\n{}", self.cluster.log_tails(8));
        Ok(output)
    }

    /// The same, and its result must have these numbers.
    fn expect(&self, line: &str, exit: i32, numbers: &[(&str, u64)]) -> Result<Value> {
        let result: Value = serde_json::from_slice(&self.run(line, exit)?.stdout)?;
        ensure!(
            numbers.iter().all(|(name, number)| result[name] == *number),
            "{line}: not {numbers:?}: {result}"
        );
        Ok(result)
    }

    fn put(&self, name: &str, length: usize) -> Result<StoredFile> {
        let (path, source) = (format!("dfs://{name}"), self.cluster.scratch().join("source"));
        let content = content::bytes(self.seed, &format!("{name} {length}"), length);
        std::fs::write(&source, &content)?;
        let version = self.cluster.json(["put", &source.to_string_lossy(), &path])?["version"].to_string();
        // A third copy that came too late for the put is not listed yet, and a purge would leave it on its disk.
        self.cluster.no_deficits(PATIENCE)?;
        Ok(StoredFile { path, version, content })
    }

    fn check(&self, file: &StoredFile) -> Result<()> {
        let read = self.cluster.dfsctl(["cat", &file.path, "--version", &file.version])?;
        ensure!(read == file.content, "{} has other bytes", file.path);
        Ok(())
    }

    /// The request paths of the first 1,000 objects in a folder of the backup.
    fn objects(&self, folder: &str) -> Result<Vec<String>> {
        let page = String::from_utf8(
            self.minio.curl(&format!("/offsite?list-type=2&prefix={ENCODED_PREFIX}%2F{folder}"), &[])?,
        )?;
        let names = page.split("<Key>").skip(1).filter_map(|rest| rest.split_once('<')?.0.split_once('/'));
        Ok(names.map(|(_, name)| format!("/offsite/{ENCODED_PREFIX}/{name}")).collect())
    }

    fn overwrite(&self, object: &str, content: &[u8]) -> Result<()> {
        let file = self.cluster.scratch().join("object");
        std::fs::write(&file, content)?;
        self.minio.curl(object, &["-T", &file.to_string_lossy()]).map(drop)
    }

    /// Flips a bit, and returns the good content.
    fn damage(&self, object: &str) -> Result<Vec<u8>> {
        let good = self.minio.curl(object, &[])?;
        self.overwrite(object, &[&[good[0] ^ 1], &good[1..]].concat())?;
        Ok(good)
    }

    /// The line of a drill, for `run` and `expect`.
    fn drill(&self, options: &str) -> String {
        format!(
            "backup drill {options} --master-key-file {}",
            self.cluster.data_dir().join("master.key").display()
        )
    }

    fn has_trash(&self, chunks: u64) -> Result<()> {
        let status = self.cluster.json(["cluster", "status"])?;
        ensure!(status["trash_chunks"] == chunks && status["pending_purges"] == 0, "{status}");
        Ok(())
    }
}

fn documented(command: &str, result: &Value) -> Result<()> {
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of(command)?, result, &[])
}

fn total_loss(context: &Context) -> Result<()> {
    // With one member the restore meets a leader that has heard no node yet. It once took them all for ready.
    let sites = Sites::start(context, 1, true)?;
    let cluster = &sites.cluster;
    cluster.dfsctl(["bucket", "create", "confidential", "--versioning", "on"])?;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure", "2+1"])?;
    let files = [
        sites.put("confidential/empty", 0)?,
        sites.put("confidential/inline", 900)?,
        sites.put("confidential/report", 5 << 20)?,
        sites.put("confidential/report", 70_000)?,
        sites.put("confidential/deleted", 50_000)?,
        sites.put("coded/film", (6 << 20) + 3)?,
    ];
    cluster.dfsctl(["rm", "dfs://confidential/deleted"])?;
    ensure!(coded::at_rest(cluster)? == 2, "the film is two stripes");
    let stored = disks::copies(cluster, &[])?;

    // Other replicas and parity stand in for this node.
    cluster.kill_and_wait("n1")?;
    documented("cluster backup --content", &sites.expect(BACKUP, 0, &[("chunks", 6), ("sent_chunks", 6)])?)?;
    let second = sites.expect(BACKUP, 0, &[("chunks", 6), ("sent_chunks", 0)])?;
    ensure!(second["fetched_bytes"].as_u64() < second["bytes"].as_u64(), "no metadata was reused: {second}");
    let versions = sites.minio.curl(&format!("/offsite?prefix={ENCODED_PREFIX}%2Fchunks&versions="), &[])?;
    ensure!(String::from_utf8(versions)?.matches("<Version>").count() == 6, "MinIO got a chunk twice");
    for object in [sites.objects("metadata")?, sites.objects("snapshots")?].concat() {
        let text = String::from_utf8_lossy(&sites.minio.curl(&object, &[])?).into_owned();
        ensure!(!text.contains("confidential") && !text.contains("rocksdb"), "{object} is readable");
    }

    let folder = cluster.scratch().join("metadata").display().to_string();
    cluster.dfsctl(["cluster", "backup", &folder])?;

    cluster.kill_these(&cluster.ids()?)?;
    // No server runs. The sample is every version.
    let master_key = cluster.data_dir().join("master.key").display().to_string();
    let drill = sites.drill("--sample 6");
    documented("cluster backup drill", &sites.expect(&drill, 0, &[("sampled", 6), ("verified", 6)])?)?;
    let drilled = cluster.json(["cluster", "backup", "drill", &folder, "--master-key-file", &master_key])?;
    ensure!(drilled["verified"] == 2 && drilled["metadata_only"] == 4, "{drilled}");
    for process in cluster.processes()? {
        std::fs::remove_dir_all(process.data_dir)?;
    }
    cluster.up_again()?;
    // The next run of cron must not prune everything in favour of an empty cluster.
    sites.run("backup --content --keep-last 1", 4)?;
    let refused = sites.run("restore", 4)?;
    ensure!(String::from_utf8_lossy(&refused.stderr).contains("--replace-nodes"), "{refused:?}");
    let restored = sites.expect("restore --replace-nodes", 0, &[("restored_chunks", 6)])?;
    documented("cluster restore s3://BUCKET", &restored)?;
    files.iter().try_for_each(|file| sites.check(file))?;
    // Nothing is converted during a recovery, so the shards were restored as shards.
    ensure!(coded::at_rest(cluster)? == 2, "the film is two stripes again");
    ensure!(disks::copies(cluster, &[])? == stored, "the disks have other replicas or shards than before");
    cluster.dfsctl(["cluster", "fsck"])?;
    cluster.dfsctl(["cluster", "end-recovery"])?;
    sites.put("confidential/later", 50_000)?;
    sites.expect(BACKUP, 0, &[("chunks", 7), ("sent_chunks", 1)]).map(drop)
}

fn upkeep(context: &Context) -> Result<()> {
    let sites = Sites::start(context, 3, false)?;
    let cluster = &sites.cluster;
    sites.run("backup", 2)?;
    sites.run("restore", 3)?;
    cluster.dfsctl(["bucket", "create", "docs"])?;
    sites.put("docs/old", 50_000)?;
    sites.expect(BACKUP, 0, &[("sent_chunks", 1)])?;
    purge_under_lease(&sites, "dfs://docs/old")?;

    let [first] = &sites.objects("chunks")?[..] else { anyhow::bail!("one chunk is backed up") };
    let purged = sites.put("docs/purged", 50_000)?;
    let wanted =
        sites.expect("backup --content --keep-last 2", 0, &[("sent_chunks", 1), ("pruned_chunks", 0)])?;
    let chunk =
        sites.objects("chunks")?.into_iter().find(|object| object != first).context("the new chunk")?;
    cluster.dfsctl(["rm", "--purge", &purged.path])?;
    until("the disks to be empty", PATIENCE, || {
        ensure!(disks::copies(cluster, &[])?.is_empty());
        Ok(())
    })?;

    // An incomplete snapshot displaces no complete one.
    sites.put("docs/new", 50_000)?;
    let nodes = cluster.names("chunk-server")?;
    cluster.kill_these(&nodes)?;
    sites.expect("backup --content --keep-last 1", 7, &[("missing_chunks", 1), ("pruned_snapshots", 0)])?;
    cluster.start_all(&nodes)?;
    // These also push our chunks to the second page of the listing.
    sites.minio.curl(
        &format!("/offsite/{ENCODED_PREFIX}/chunks/0-foreign-[1-1000]"),
        &["-Z", "-X", "PUT", "-d", "x"],
    )?;
    sites.expect(
        "backup --content --keep-last 2",
        0,
        &[("sent_chunks", 1), ("pruned_snapshots", 1), ("pruned_chunks", 1)],
    )?;
    ensure!(sites.minio.curl(first, &[]).is_err() && sites.objects("chunks%2F0-foreign")?.len() == 1000);
    let listed = sites.expect("restore --list", 0, &[])?;
    documented("cluster restore --list", &listed)?;
    ensure!(
        listed["snapshots"][0]["name"] == wanted["snapshot"] && listed["snapshots"][1]["missing_chunks"] == 1,
        "{listed}"
    );

    // The oldest kept snapshot, beside chunk servers that have purged its chunk.
    let snapshot = format!("--snapshot {}", wanted["snapshot"].as_str().context("a name")?);
    let (restore, drill) = (format!("restore {snapshot}"), sites.drill(&snapshot));
    sites.run(&restore, 4)?;
    replace_all_members(cluster)?;
    sites.run("restore --snapshot yesterday", 3)?;
    let pieces = sites.objects("metadata")?;
    let good = pieces.iter().map(|piece| sites.damage(piece)).collect::<Result<Vec<_>>>()?;
    sites.run(&restore, 7)?;
    sites.run(&drill, 7)?;
    pieces.iter().zip(good).try_for_each(|(piece, good)| sites.overwrite(piece, &good))?;
    let good = sites.damage(&chunk)?;
    sites.expect(&restore, 7, &[("missing_chunks", 1), ("restored_chunks", 0), ("members", 3)])?;
    // The listing shows nothing wrong with a flipped bit.
    let drilled = sites.expect(&drill, 7, &[("sampled", 1), ("verified", 0), ("missing_chunks", 0)])?;
    documented("cluster backup drill", &drilled)?;
    ensure!(drilled["ok"] == false && drilled["failures"][0]["path"] == purged.path.as_str(), "{drilled}");
    sites.minio.curl(&chunk, &["-X", "DELETE"])?;
    sites.expect(&drill, 7, &[("verified", 0), ("missing_chunks", 1)])?;
    sites.overwrite(&chunk, &good)?;
    sites.expect(&drill, 0, &[("verified", 1)])?;
    documented(
        "cluster restore --chunks-only",
        &sites.expect("restore --chunks-only", 0, &[("restored_chunks", 1)])?,
    )?;
    sites.check(&purged)?;

    // Newer snapshots are safe from this cluster until the operator has settled for it.
    sites.run("backup --content --keep-last 1", 4)?;
    cluster.dfsctl(["cluster", "end-recovery"])?;
    sites.damage(&chunk)?;
    sites.expect(
        "backup --content --verify --keep-last 1",
        0,
        &[("sent_chunks", 1), ("pruned_snapshots", 3)],
    )?;
    ensure!(sites.minio.curl(&chunk, &[])? == good, "the chunk is still damaged");
    ensure!(sites.objects("metadata")?.len() < pieces.len(), "old metadata was not pruned");
    Ok(())
}

fn purge_under_lease(sites: &Sites, path: &str) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime.block_on(Client::connect(sites.cluster.config()?))?;
    let lease = runtime.block_on(client.take_backup_lease([1; 16]))?;
    sites.cluster.dfsctl(["rm", "--purge", path])?;
    until("the chunk to be in trash", PATIENCE, || sites.has_trash(1))?;
    throughout("the lease keeps it", Duration::from_secs(1), || sites.has_trash(1))?;
    runtime.block_on(async {
        let (key, length) = client.leased_chunks(lease).try_next().await?.context("the leased chunk")?;
        ensure!(client.read_sealed_chunk(key).await?.len() as u64 == length);
        Ok(client.release_backup_lease([1; 16], lease).await?)
    })?;
    until("garbage collection to go on", PATIENCE, || sites.has_trash(0))
}
