//! The master key is replaced while files are read and leaders are killed. Then the old one is destroyed.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use chunk_format::keys::{Master, Masters, WRAP_BYTES, WrapKind, unwrap};
use dfs_client::{BucketOptions, Client, PutOptions, UploadId, v1};
use metadata_core::query::{KeyOf, OldKey};

use super::{Context, Scenario, amount, rounds};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks::files_below;
use crate::scenario::Weight;
use crate::stored_keys::wrapped_keys;
use crate::wait::until;

pub const KEY_ROTATION: Scenario = Scenario {
    name: "key-rotation",
    about: "The master key is replaced while the leader is killed again and again. Thousands of files can be \
            read all the time. Then the old key is destroyed, and no file of any server has anything that it opens.",
    run: key_rotation,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

/// Each has a key that is to be wrapped again. With one row in each step there are enough steps to be killed in.
const BUCKETS: usize = 300;
const LARGE_FILES: usize = 3;
const LARGE_BYTES: u64 = 9 << 20;
const PATIENCE: Duration = Duration::from_secs(60);
/// A file whose upload is open while the key is replaced.
const UPLOAD: &str = "/alone/upload";

fn key_rotation(context: &Context) -> Result<()> {
    // Small ones.
    let files = amount("CHAOS_KEY_FILES", 10_000, 100_000);
    // Without the ballast there is less to search at the end.
    let options = ClusterOptions::default()
        .set("DFS_STATE_COMPRESSION", "none")
        .set("DFS_REWRAP_ROWS", 1)
        .set("DFS_BALLAST_BYTES", 0);
    let cluster = Cluster::start(&options)?;
    let tree = write_tree(&cluster, context.seed, files)?;
    cluster.dfsctl(["bucket", "create", "files"])?;
    cluster.dfsctl([Path::new("put"), Path::new("-r"), Path::new("-T"), &tree, Path::new("dfs://files/")])?;
    let first = Masters::parse(&std::fs::read_to_string(cluster.data_dir().join("master.key"))?)?;

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let (client, upload) = runtime.block_on(many_keys(&cluster))?;
    let part = runtime.block_on(client.put_part(UPLOAD, upload, 1, part_content()))?;

    let stop = AtomicBool::new(false);
    let reads = std::thread::scope(|scope| {
        let reader = scope.spawn(|| read_again_and_again(&cluster, &tree, &stop));
        let rotated = rotate_through_kills(&cluster, context.seed);
        stop.store(true, Ordering::Relaxed);
        let reads = reader.join().map_err(|_| anyhow!("the reader panicked"))?;
        rotated.and(reads)
    });
    let reads = reads.with_context(|| cluster.log_tails(12))?;
    println!("  all {files} files were read {reads} times meanwhile");
    ensure!(reads > 0, "no read was tested");

    // An upload that began under the old key ends under the new one.
    runtime.block_on(async {
        client.complete_multipart(upload, &[part], &PutOptions::default()).await?;
        ensure!(client.read(UPLOAD).await? == part_content(), "the upload came back changed");
        anyhow::Ok(())
    })?;
    cluster.dfsctl(["key", "prune"])?;
    let master_keys = cluster.data_dir().join("master.key");
    let left = Masters::parse(&std::fs::read_to_string(&master_keys)?)?;
    ensure!(left.iter().count() == 1 && left.newest().generation > 1, "the old key is still there");

    cluster.kill_all()?;
    cluster.up_again().with_context(|| cluster.log_tails(12))?;
    read_all(&cluster, &tree)?;
    runtime.block_on(async {
        ensure!(client.read(UPLOAD).await? == part_content(), "the upload cannot be read any more");
        anyhow::Ok(())
    })?;
    drop((client, runtime));

    let all = cluster.ids()?;
    cluster.stop_all(&all)?;
    let mut ids = Vec::new();
    for server in cluster.role("metadata-server")? {
        ids.extend(wrapped_keys(&server.data_dir)?);
    }
    ensure!(ids.len() > BUCKETS, "only {} keys in the state", ids.len());
    let opened = |masters: &Masters| find_openable(&cluster, masters.newest(), masters, &ids);
    ensure!(opened(&left)?.len() >= 3, "the control failed, so this search finds nothing");
    let old = opened(&first)?;
    ensure!(old.is_empty(), "the old key still opens something in {old:?}");
    Ok(())
}

fn part_content() -> Bytes {
    Bytes::from(vec![0x5a; 100_000])
}

fn write_tree(cluster: &Cluster, seed: u64, files: u64) -> Result<PathBuf> {
    let tree = cluster.scratch().join("tree");
    std::fs::create_dir_all(&tree)?;
    for file in 0..files {
        std::fs::write(tree.join(format!("small-{file}")), format!("small file {file} of seed {seed}"))?;
    }
    for file in 0..LARGE_FILES {
        let name = format!("large-{file}");
        content::write_file(&tree.join(&name), seed, &name, LARGE_BYTES)?;
    }
    Ok(tree)
}

/// Buckets, and an upload with a secret of its own, which stays open.
async fn many_keys(cluster: &Cluster) -> Result<(Client, UploadId)> {
    let client = Client::connect(cluster.config()?).await?;
    for bucket in 0..BUCKETS {
        client.create_bucket(&format!("bucket-{bucket}"), BucketOptions::default()).await?;
    }
    let realm = v1::RealmKind::None;
    client.create_bucket("alone", BucketOptions { realm, ..Default::default() }).await?;
    let upload = client.begin_multipart(UPLOAD, &PutOptions::default()).await?;
    Ok((client, upload))
}

/// Gets the whole tree and compares every file.
fn read_all(cluster: &Cluster, tree: &Path) -> Result<()> {
    let back = cluster.scratch().join("back");
    cluster.dfsctl([Path::new("get"), Path::new("-r"), Path::new("-T"), Path::new("dfs://files/"), &back])?;
    let sources = files_below(tree)?;
    for source in &sources {
        let got = std::fs::read(back.join(source.strip_prefix(tree)?));
        ensure!(got? == std::fs::read(source)?, "{} came back changed", source.display());
    }
    Ok(std::fs::remove_dir_all(back)?)
}

fn read_again_and_again(cluster: &Cluster, tree: &Path, stop: &AtomicBool) -> Result<u64> {
    let mut reads = 0;
    while !stop.load(Ordering::Relaxed) {
        read_all(cluster, tree)?;
        reads += 1;
    }
    Ok(reads)
}

/// Kills the leader at random moments of the rotation. If a rotation is over before all kills, the next one begins.
fn rotate_through_kills(cluster: &Cluster, seed: u64) -> Result<()> {
    let (mut interrupted, kills) = (0, rounds("CHAOS_KEY_KILLS", 10));
    for turn in 0..kills {
        let leader = cluster.leader()?;
        let status = cluster.json(["key", "status"])?;
        if status["rotating"] == false {
            if status["done"].is_string() {
                until_old_keys_may_go(cluster)?;
            }
            cluster.dfsctl(["key", "rotate", "--no-wait"])?;
        }
        // The fault is the moment of the kill. A leader that had nothing to do begins within a second.
        std::thread::sleep(Duration::from_millis(content::number(seed, &format!("moment {turn}"), 1_000)));
        cluster.kill_and_wait(&leader)?;
        // One call may end before a busy machine has a new leader.
        let after = until("the next leader to answer", PATIENCE, || cluster.json(["key", "status"]))?;
        interrupted += u64::from(after["rotating"] == true);
        cluster.start_process(&leader)?;
    }
    println!("  {interrupted} of {kills} kills interrupted a rotation");
    ensure!(interrupted > 0, "no kill met a rotation");
    until_old_keys_may_go(cluster)
}

fn until_old_keys_may_go(cluster: &Cluster) -> Result<()> {
    until("the old key to be needed no more", PATIENCE, || {
        let status = cluster.json(["key", "status"])?;
        ensure!(status["old_keys_needed"] == false, "{status}");
        Ok(())
    })
}

/// The files below all data directories and logs that have this key, or a record that it opens as one of `ids`.
fn find_openable(
    cluster: &Cluster,
    master: &Master,
    masters: &Masters,
    ids: &[OldKey],
) -> Result<Vec<String>> {
    let raw = master.secret.expose();
    let in_hex = dfs_types::ids::hex(raw).into_bytes();
    let mut found = Vec::new();
    for process in cluster.processes()? {
        for file in [files_below(&process.data_dir)?, files_below(&process.log)?].concat() {
            let bytes = std::fs::read(&file).with_context(|| file.display().to_string())?;
            let has = |needle: &[u8]| places(&bytes, needle[0]).any(|at| bytes[at..].starts_with(needle));
            if has(raw) || has(&in_hex) || opens_any(&bytes, master.generation, masters, ids) {
                found.push(file.display().to_string());
            }
        }
    }
    Ok(found)
}

fn places(bytes: &[u8], first: u8) -> impl Iterator<Item = usize> + '_ {
    bytes.iter().enumerate().filter(move |(_, byte)| **byte == first).map(|(at, _)| at)
}

/// Whether there is a wrapped key of this generation that opens. A record begins with its version, its kind, and the
/// generation.
fn opens_any(bytes: &[u8], generation: u32, masters: &Masters, ids: &[OldKey]) -> bool {
    let generation = generation.to_be_bytes();
    let kinds = WrapKind::BucketKek as u8..=WrapKind::S3Secret as u8;
    let begins = |at: &usize| {
        let record = &bytes[*at..];
        record.len() >= WRAP_BYTES && kinds.contains(&record[1]) && record[2..6] == generation
    };
    places(bytes, 1).filter(begins).any(|at| {
        let record = &bytes[at..at + WRAP_BYTES];
        ids.iter().any(|key| {
            let kind = match key.of {
                KeyOf::Bucket => WrapKind::BucketKek,
                KeyOf::Realm => WrapKind::RealmSecret,
                KeyOf::Node => WrapKind::NodeSecret,
                KeyOf::Upload => WrapKind::UploadSecret,
                KeyOf::Signing => WrapKind::SigningSecret,
                KeyOf::Issuer => WrapKind::IssuerKey,
                KeyOf::S3Key => WrapKind::S3Secret,
            };
            let id: Result<[u8; 16], _> = key.id.as_ref().try_into();
            record[1] == kind as u8 && id.is_ok_and(|id| unwrap(masters, kind, &id, record).is_ok())
        })
    })
}
