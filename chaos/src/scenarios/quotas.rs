//! Many clients want the last places in a bucket, in some rounds while the leader is killed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions, QuotaOf, v1};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{Context, Scenario, rounds};
use crate::census;
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::scenario::Weight;

pub const QUOTA_EDGE: Scenario = Scenario {
    name: "quota-edge",
    about: "64 clients put files into a bucket that is nearly full, many times, and sometimes the leader is killed. The \
            usage is always that of the files, and never more than the quota.",
    run: quota_edge,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const CLIENTS: u64 = 64;
/// In the first rounds the leader is killed, and there is room for one file.
const KILLS: u64 = 4;
/// In the others there is room for one file or up to so many.
const MOST_PLACES: u64 = 8;
/// Small files take one call, and the others an upload.
const LENGTHS: [usize; 2] = [500, 40_000];
/// Files that are there before, so that the quota has room for the bytes of many open uploads.
const BEFORE: usize = 20;

fn quota_edge(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "edge"])?;
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime.block_on(Client::connect(cluster.config()?))?;
    let edge = QuotaOf::Bucket("edge".to_owned());
    let set = |limits: v1::Quota| runtime.block_on(client.set_quota(&edge, limits, true)).map(drop);
    let mut has = (0, 0);
    for round in 0..rounds("CHAOS_QUOTA_ROUNDS", 20) {
        let is_killed = round < KILLS;
        let length = LENGTHS[(round % 2) as usize];
        if is_killed {
            runtime.block_on(fill(&client, round, length))?;
            has = usage(cluster)?;
        }
        let drawn = content::number(context.seed, &format!("places {round}"), MOST_PLACES);
        let places = if is_killed { 1 } else { 1 + drawn };
        let full = (has.0 + places * length as u64, has.1 + places);
        // Half of the rounds are for the last bytes, the others for the last files.
        set(match round % 4 {
            0 | 1 => v1::Quota { bytes: Some(full.0), files: None },
            _ => v1::Quota { bytes: None, files: Some(full.1) },
        })?;

        let leader = if is_killed { Some(cluster.leader()?) } else { None };
        let delay = Duration::from_millis(content::number(context.seed, &format!("kill {round}"), 60));
        let answers = runtime.block_on(race(&client, round, length, full, async {
            tokio::time::sleep(delay).await;
            match &leader {
                Some(leader) => cluster.kill(leader),
                None => Ok(()),
            }
        }))?;
        if let Some(leader) = &leader {
            cluster.start_process(leader)?;
        }
        let told = || format!("round {round}, killed after {delay:?}: {leader:?}, answers: {answers:?}");
        ensure!(answers.keys().all(|code| MAY_BE.contains(code)), "{}", told());
        let won = answers.get(DONE).copied().unwrap_or_default() as u64;
        ensure!(won <= places, "{won} puts succeeded, but there was room for {places}: {}", told());
        has = usage(cluster)?;
        ensure!(has == full, "the bucket has {has:?}, not {full:?}: {}", told());
        set(v1::Quota::default())?;
    }
    changes(cluster)?;
    cluster.all_ready(Duration::from_secs(30))?;
    cluster.no_deficits(Duration::from_secs(60))?;
    // It counts what each bucket has again, in the states of all members.
    census::take(cluster).map(drop)
}

/// How many puts got each answer: `DONE` or the word of an error.
type Answers = BTreeMap<&'static str, usize>;

const DONE: &str = "done";
/// The answers that a client may get: it won, there was no room, or nobody could tell in time.
const MAY_BE: &[&str] =
    &[DONE, "quota_exceeded", "unknown_outcome", "timeout", "unavailable", "overloaded", "not_enough_nodes"];

async fn fill(client: &Client, round: u64, length: usize) -> Result<()> {
    for number in 0..BEFORE {
        let path = format!("/edge/before-{round}/{number}");
        client.put(&path, vec![7u8; length], PutOptions::default()).await?;
    }
    Ok(())
}

/// `full` is what the bucket may have at most: bytes and files.
async fn race(
    client: &Client,
    round: u64,
    length: usize,
    full: (u64, u64),
    fault: impl Future<Output = Result<()>>,
) -> Result<Answers> {
    let mut puts = JoinSet::new();
    for number in 0..CLIENTS {
        let client = client.clone();
        let path = format!("/edge/race-{round}/{number}");
        // Different contents, so that each client sends its own.
        let content = content::bytes(number, &format!("race {round}"), length);
        puts.spawn(async move { client.put(&path, content, PutOptions::default()).await });
    }
    fault.await?;
    let mut answers = Answers::new();
    while let Some(answer) = puts.join_next().await {
        let code = answer?.map_or_else(|error| error.code.as_str(), |_| DONE);
        *answers.entry(code).or_default() += 1;
        // The others go on. Without a leader nobody can tell.
        let Ok(bucket) = client.bucket("edge").await else { continue };
        let now = bucket.usage.and_then(|usage| usage.stored).unwrap_or_default();
        ensure!(now.bytes <= full.0 && now.files <= full.1, "the bucket has {now:?}, and may have {full:?}");
    }
    Ok(answers)
}

/// Bytes and files of the bucket, which must be those of the files that are listed.
fn usage(cluster: &Cluster) -> Result<(u64, u64)> {
    let list = cluster.json(["ls", "-r", "dfs://edge/"])?;
    let sizes = list["entries"].as_array().context("entries")?.iter().map(|file| file["size"].as_u64());
    let sizes: Vec<u64> = sizes.collect::<Option<_>>().context("a file without size")?;
    let bucket = cluster.json(["bucket", "show", "edge"])?;
    let said = |field: &str| bucket["usage"][field].as_u64().with_context(|| format!("{field} in {bucket}"));
    let (bytes, files) = (said("bytes")?, said("files")?);
    let listed = (sizes.iter().sum::<u64>(), sizes.len() as u64);
    ensure!((bytes, files) == listed, "usage says {bytes} bytes in {files} files, listed are {listed:?}");
    Ok((bytes, files))
}

/// Files are copied, renamed, deleted, brought back and purged.
fn changes(cluster: &Cluster) -> Result<()> {
    let deleted = "dfs://edge/before-1/0";
    for line in [
        "cp dfs://edge/before-1/1 dfs://edge/copy",
        "mv dfs://edge/before-1/2 dfs://edge/before-0/2",
        "rm dfs://edge/before-1/0",
        "rm --purge dfs://edge/before-0/3",
        "rm -r --purge dfs://edge/before-3/",
    ] {
        cluster.dfsctl(line.split(' '))?;
        usage(cluster).with_context(|| line.to_owned())?;
    }
    let versions: Value = cluster.json(["stat", "--versions", deleted])?;
    let kept =
        versions["versions"].as_array().context("versions")?.iter().find(|one| one["deleted"] == false);
    let version = kept.context("the content is kept")?["version"].to_string();
    cluster.dfsctl(["cp", "--version", &version, deleted, deleted])?;
    usage(cluster).context("after a file was brought back").map(drop)
}
