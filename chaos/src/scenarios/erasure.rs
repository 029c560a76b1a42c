//! Erasure-coded buckets: lost nodes and rotten shards, conversion under load, and a state from before a conversion.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions};
use serde_json::json;

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::coded::{FILE, LENGTH, MIB, PATIENCE, at_rest, options, put, read_back, refused};
use crate::curl::Curl;
use crate::ledger::Ledger;
use crate::membership::{lose_others, replace_all_members};
use crate::scenario::Tier;
use crate::wait::until;
use crate::{census, content, disks, is_full_size, stranger};

pub const ERASURE_LOSSES: Scenario = Scenario {
    name: "erasure-losses",
    about: "A file is written as 4+2 on six nodes, in at most 1.55 times its size. It can be read with any two nodes dead, and \
            with a rotten shard in every stripe. With three dead there is an error, and no wrong byte.",
    run: losses,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ERASURE_CONVERSION: Scenario = Scenario {
    name: "erasure-conversion",
    about: "Stored files become 2+1, 2+2 and three copies again under load, while the leader and a node are killed. A dead \
            node's shards are rebuilt, and a live one is drained. Nothing acknowledged is lost.",
    run: conversion,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ERASURE_RESTORE: Scenario = Scenario {
    name: "erasure-restore",
    about: "A backup lists replicas that have become shards since. After its restore the cluster finds the shards, also if the \
            recovery is ended at once.",
    run: restore,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ERASURE_LOST_MAJORITY: Scenario = Scenario {
    name: "erasure-lost-majority",
    about: "The only member that is left missed a conversion, and lists replicas that are gone. The cluster finds the shards.",
    run: lost_majority,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

fn losses(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&options(6).gateways(1))?;
    let seed = context.seed;
    refused(&cluster, &["bucket", "create", "coded", "--erasure", "8+3"], "needs 11 chunk servers")?;
    refused(&cluster, &["bucket", "create", "coded", "--erasure", "5+1"], "use 5+2")?;
    let made = cluster.command(["bucket", "create", "coded", "--erasure", "4+2"]).output()?;
    ensure!(made.status.success() && !String::from_utf8_lossy(&made.stderr).contains("release"), "{made:?}");
    let as_in_minio = cluster.json(["bucket", "create", "parity", "--erasure", "EC:2"])?;
    ensure!(as_in_minio["erasure"] == "4+2", "EC:2 on six nodes: {as_in_minio}");
    cluster.dfsctl(["bucket", "rm", "dfs://parity/"])?;
    put(&cluster, seed)?;
    ensure!(at_rest(&cluster)? == 3, "not every chunk is coded");
    let on_disk = disks::chunk_bytes(&cluster)? as f64 / LENGTH as f64;
    println!("  {on_disk:.3} bytes on disk for each byte");
    ensure!(on_disk <= 1.55, "{on_disk} bytes on disk for each byte");
    let again =
        cluster.json([Path::new("put"), &cluster.scratch().join("file"), Path::new("dfs://coded/again")])?;
    ensure!(again["copies"] == 3 && at_rest(&cluster)? == 3, "the same content again: {again}");
    read_back(&cluster, seed)?;
    through_the_gateway(&cluster, seed)?;
    over_s3(&cluster, seed)?;
    rot_in_every_stripe(&cluster, seed).with_context(|| cluster.log_tails(12))?;

    let nodes = cluster.names("chunk-server")?;
    let mut pairs: Vec<[String; 2]> = (0..6)
        .flat_map(|a| (0..a).map(move |b| (a, b)))
        .map(|(a, b)| [nodes[a].clone(), nodes[b].clone()])
        .collect();
    let first = content::number(seed, "pair", pairs.len() as u64) as usize;
    pairs.rotate_left(first);
    pairs.truncate(if is_full_size() { pairs.len() } else { 2 });
    for pair in &pairs {
        cluster.kill_these(pair)?;
        read_back(&cluster, seed).with_context(|| format!("without {pair:?}"))?;
        cluster.start_all(pair)?;
    }
    println!("  read without each of {} pairs of nodes", pairs.len());

    cluster.kill_these(&nodes[..3])?;
    let failed = cluster.command(["cat", FILE]).output()?;
    let said = String::from_utf8_lossy(&failed.stderr);
    ensure!(
        !failed.status.success() && said.contains("3 of the 4 shards needed"),
        "without three nodes: {said}"
    );
    ensure!(failed.stdout.is_empty(), "{} bytes came of a file that cannot be read", failed.stdout.len());
    cluster.start_all(&nodes[..3])?;
    at_rest(&cluster)?;
    read_back(&cluster, seed)?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

/// By a share link, by its CID, and in REST's list of chunks.
fn through_the_gateway(cluster: &Cluster, seed: u64) -> Result<()> {
    let web = cluster.role("gateway")?.pop().context("a gateway")?.addresses["web"].clone();
    let link = cluster.json(["share", FILE])?["url"].as_str().context("url")?.to_owned();
    let cid = cluster.json(["publish", FILE])?["cid"].as_str().context("cid")?.to_owned();
    for url in [format!("{link}/file"), format!("https://{web}/ipfs/{cid}")] {
        until("the file at the gateway", PATIENCE, || {
            content::check_reader(&stranger::get(cluster, &url, &[])?[..], seed, "file", LENGTH)
        })?;
    }
    let (rest, id) = (Curl::new(cluster)?, cluster.json(["stat", FILE])?["file_id"].clone());
    let file = rest.ok("GET", &format!("/files/{}", id.as_str().context("file_id")?), None)?;
    ensure!(file["chunks"][0]["shard_locations"].as_array().is_some_and(|nodes| nodes.len() == 6), "{file}");
    let bucket = rest.ok("PATCH", "/buckets/coded", Some(&json!({"erasure": "2+1", "dry_run": true})))?;
    ensure!(bucket["erasure"] == "4+2" && bucket["estimate"]["nodes_may_fail"] == 1, "{bucket}");
    Ok(())
}

/// A put, a multipart upload and a copy are stored as shards, and read whole and in part.
fn over_s3(cluster: &Cluster, seed: u64) -> Result<()> {
    let variables = cluster.s3_variables()?;
    let user = format!("{}:{}", variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]);
    let signed =
        ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
    let s3 = |path: &str, args: &[&str]| {
        let url = format!("{}/coded/{path}", variables["AWS_ENDPOINT_URL"]);
        stranger::get(cluster, &url, &[&signed[..], args].concat())
    };
    let field = |xml: Vec<u8>, name: &str| -> Result<String> {
        let xml = String::from_utf8(xml)?;
        let rest = xml.split(&format!("<{name}>")).nth(1).with_context(|| xml.clone())?;
        Ok(rest.split('<').next().unwrap_or("").to_owned())
    };
    let source = cluster.scratch().join("file").display().to_string();
    s3("put", &["-T", &source])?;
    s3("copy", &["-X", "PUT", "-H", "x-amz-copy-source: /coded/put"])?;
    let upload = field(s3("parts?uploads=", &["-X", "POST"])?, "UploadId")?;
    let mut parts = String::new();
    for number in [1, 2] {
        let sent = ["-T", &source, "-w", "%header{etag}\n%{http_code}"];
        let etag = String::from_utf8(s3(&format!("parts?partNumber={number}&uploadId={upload}"), &sent)?)?;
        parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    field(
        s3(&format!("parts?uploadId={upload}"), &["-H", "content-type: application/xml", "-d", &list])?,
        "ETag",
    )?;

    let once = content::bytes(seed, "file", LENGTH as usize);
    for (key, expected) in [("put", once.clone()), ("copy", once.clone()), ("parts", once.repeat(2))] {
        let address = format!("dfs://coded/{key}");
        let shown = String::from_utf8(cluster.dfsctl(["stat", &address])?)?;
        ensure!(shown.contains("4+2 shards"), "{shown}");
        ensure!(s3(key, &[])? == expected, "other bytes of {key}");
        let middle = expected.len() / 2;
        let range = format!("{}-{}", middle - 70_000, middle + 69_999);
        ensure!(s3(key, &["-r", &range])? == expected[middle - 70_000..][..140_000], "{range} of {key}");
        cluster.dfsctl(["rm", "--purge", &address])?;
    }
    // The gateway cuts content as the SDK does, so it was all there already.
    ensure!(at_rest(cluster)? == 3, "the same content was stored again");
    Ok(())
}

/// Flips a bit in every shard of one node. Reads go round them, and the cluster makes them again.
fn rot_in_every_stripe(cluster: &Cluster, seed: u64) -> Result<()> {
    let records = disks::data_records(&cluster.process(&format!("n{}", 1 + seed % 6))?.data_dir)?;
    ensure!(records.len() == 3, "{} shards on one node", records.len());
    for record in &records {
        disks::flip(
            &record.file,
            record.sealed_offset + content::number(seed, "rot", record.header.sealed_length),
        )?;
    }
    read_back(cluster, seed)?;
    // Nobody has read the parity, so this finds the rest. Its exit code says whether there was any.
    cluster.command(["cluster", "fsck", "--verify"]).output()?;
    until("the rotten shards to be rebuilt", PATIENCE, || {
        for record in &records {
            ensure!(
                disks::good_copies(cluster, record.header.chunk)? == 1,
                "shard {} is bad",
                record.header.chunk
            );
        }
        Ok(())
    })?;
    at_rest(cluster)?;
    let verified = cluster.json(["cluster", "fsck", "--verify"])?;
    ensure!(verified["verification"]["copies_good"] == 2 * 3 * 6, "{verified}");
    Ok(())
}

fn conversion(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&options(5).set("DFS_NODE_SUSPECT_MS", 2000).set("DFS_NODE_DOWN_MS", 4000))?;
    convert(&cluster, context.seed).with_context(|| cluster.log_tails(12))?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

fn convert(cluster: &Cluster, seed: u64) -> Result<()> {
    let ledger = Ledger::new(cluster, seed)?;
    ledger.put_some("first")?;
    ledger.put_some("second")?;
    let estimate = cluster.json(["bucket", "set", "ledger", "--erasure", "2+1", "--dry-run"])?;
    let halves = estimate["bytes_now"].as_u64().zip(estimate["bytes_after"].as_u64());
    ensure!(halves.is_some_and(|(now, after)| after > 0 && now.abs_diff(2 * after) < 9), "{estimate}");
    ensure!(estimate["nodes_may_fail"] == 1 && at_rest(cluster)? == 0, "a dry run has changed something");

    let victim = format!("n{}", 1 + content::number(seed, "victim", 5));
    let set_and_kill = |redundancy: &str| {
        cluster.dfsctl(["bucket", "set", "ledger", redundancy])?;
        std::thread::sleep(Duration::from_millis(content::number(seed, redundancy, 600)));
        let killed = [cluster.leader()?, victim.clone()];
        cluster.kill_these(&killed)?;
        cluster.start_all(&killed)
    };
    ledger.under_load(1, || set_and_kill("--erasure=2+1"))?;
    ensure!(cluster.json(["bucket", "set", "ledger", "--erasure=2+1", "--wait"])?["erasure"] == "2+1");
    ensure!(at_rest(cluster)? >= 6, "the stored files are not coded");

    // No stripe has a shard to spare now, so none waits for the node.
    cluster.kill_and_wait(&victim)?;
    until("the node to be called down", PATIENCE, || {
        let nodes = cluster.json(["node", "ls"])?;
        let is_down =
            |node: &serde_json::Value| node["node_id"] == victim.as_str() && node["state"] == "down";
        ensure!(nodes["nodes"].as_array().is_some_and(|nodes| nodes.iter().any(is_down)), "{nodes}");
        ledger.at_target()
    })?;
    ledger.check()?;
    cluster.start_process(&victim)?;

    cluster.dfsctl(["bucket", "set", "ledger", "--erasure=2+2", "--wait"])?;
    leave_upload_open(cluster, seed)?;
    ensure!(coded_chunks_of_files(cluster)? >= 6, "the stored files are not coded");
    let drained = if victim == "n1" { "n2" } else { "n1" };
    cluster.dfsctl(["node", "drain", drained, "--wait"])?;
    ledger.under_load(1, || set_and_kill("--copies=3"))?;
    cluster.dfsctl(["bucket", "set", "ledger", "--copies=3", "--wait"])?;
    let in_cluster = at_rest(cluster)?;
    let of_files = coded_chunks_of_files(cluster)?;
    ensure!(of_files == 0, "files still have {of_files} of the cluster's {in_cluster} stripes");
    ensure!(in_cluster > 0, "the open upload has lost its stripe");
    ledger.check()
}

/// An open upload keeps its stripes until its commit, and the cluster counts them. The load leaves one by chance, when a put is
/// cut off between its page and its commit. This one is there in every run.
fn leave_upload_open(cluster: &Cluster, seed: u64) -> Result<()> {
    const PATH: &str = "/ledger/open";
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(cluster.config()?).await?;
        let upload = client.begin_multipart(PATH, &PutOptions::default()).await?;
        client.put_part(PATH, upload, 1, content::bytes(seed, PATH, 2 << 20)).await?;
        anyhow::Ok(())
    })?;
    at_rest(cluster).map(drop)
}

/// Chunks of the ledger's files that are read from shards.
fn coded_chunks_of_files(cluster: &Cluster) -> Result<usize> {
    let (rest, listed) = (Curl::new(cluster)?, cluster.json(["ls", "dfs://ledger/"])?);
    let mut coded = 0;
    for file in listed["entries"].as_array().context("entries")? {
        if file["size"].as_u64().context("size")? >= MIB {
            let shown =
                rest.ok("GET", &format!("/files/{}", file["file_id"].as_str().context("file_id")?), None)?;
            let chunks = shown["chunks"].as_array().context("chunks")?;
            coded += chunks.iter().filter(|chunk| chunk["shard_locations"].is_array()).count();
        }
    }
    Ok(coded)
}

fn restore(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&options(4).set("DFS_INVENTORY_INTERVAL_MS", 500))?;
    let folder = cluster.scratch().join("backup");
    cluster.dfsctl(["bucket", "create", "coded"])?;
    put(&cluster, context.seed)?;
    at_rest(&cluster)?;
    cluster.dfsctl([Path::new("cluster"), Path::new("backup"), &folder])?;
    cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+1", "--wait"])?;
    ensure!(at_rest(&cluster)? == 3 && disks::chunk_bytes(&cluster)? < 2 * LENGTH, "replicas are left");

    replace_all_members(&cluster)?;
    cluster
        .dfsctl([Path::new("cluster"), Path::new("restore"), &folder])
        .with_context(|| cluster.log_tails(12))?;
    file_comes_back(&cluster, context.seed)?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

fn lost_majority(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&options(4).set("DFS_INVENTORY_INTERVAL_MS", 500))?;
    cluster.dfsctl(["bucket", "create", "coded"])?;
    put(&cluster, context.seed)?;
    at_rest(&cluster)?;
    census::at_rest(&cluster)?;
    let left = format!("m{}", 1 + content::number(context.seed, "left", 3));
    cluster.stop_process(&left)?;
    cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+1", "--wait"])?;
    ensure!(at_rest(&cluster)? == 3 && disks::chunk_bytes(&cluster)? < 2 * LENGTH, "replicas are left");

    let lost = lose_others(&cluster, &left)?.join(",");
    let _starting = cluster.begin_start(&left)?;
    until("the recovery", PATIENCE, || cluster.dfsctl(["cluster", "recover", "--lost", &lost]))
        .with_context(|| cluster.log_tails(12))?;
    file_comes_back(&cluster, context.seed)
}

/// Ends a recovery from a state that lists replicas where the disks have shards.
fn file_comes_back(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.dfsctl(["cluster", "end-recovery"])?;
    // The older state wants three copies, so the chunks are decoded once their shards are found.
    until("the file to come back", PATIENCE, || {
        for node in cluster.names("chunk-server")? {
            // Outside a recovery the leader waits for this before it believes that a node has lost all its chunks.
            cluster.command(["node", "confirm-loss", &node]).output()?;
        }
        read_back(cluster, seed)
    })
    .with_context(|| cluster.log_tails(12))?;
    until("three copies", PATIENCE, || {
        ensure!(at_rest(cluster)? == 0, "stripes are left");
        Ok(())
    })?;
    read_back(cluster, seed)
}
