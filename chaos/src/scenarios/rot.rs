//! Bytes in a segment that change by themselves.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chunk_format::record::{RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, groups_offset, trailer_offset};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::curl::{Curl, signed_s3};
use crate::disks::{self, DataRecord, flip, good_copies};
use crate::scenario::Tier;
use crate::shapes::Shapes;
use crate::wait::until;

pub const FLIPPED_BYTES: Scenario = Scenario {
    name: "flipped-bytes",
    about: "One byte is flipped in each region of a segment. No read returns a wrong byte, and the copy is \
            replaced.",
    run: flipped_bytes,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const FLIPPED_AND_VERIFIED: Scenario = Scenario {
    name: "flipped-and-verified",
    about: "A byte is flipped between two passes of the scrub. `fsck --verify` names the copy, and it is replaced.",
    run: flipped_and_verified,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const PUT_ONTO_ROT: Scenario = Scenario {
    name: "put-onto-rot",
    about: "The only copy of a chunk rots. A put of the same bytes is readable, and heals the older file too.",
    run: put_onto_rot,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const LENGTH: u64 = 9 << 20;

/// The regions of docs/reference/formats.md, each with the offset of one byte in the segment file.
fn regions(record: &DataRecord, seed: u64) -> Vec<(&'static str, u64)> {
    let sealed = record.header.sealed_length;
    let pick = |label: &str, from: u64, length: u64| from + content::number(seed, label, length);
    vec![
        ("sealed bytes", record.offset + pick("sealed", RECORD_HEADER_BYTES as u64, sealed)),
        ("record header", record.offset + pick("header", 0, RECORD_HEADER_BYTES as u64)),
        ("group hashes", record.offset + pick("groups", groups_offset(sealed), 32)),
        ("record trailer", record.offset + pick("trailer", trailer_offset(sealed), 64)),
        ("segment header", pick("segment", 0, SEGMENT_HEADER_BYTES as u64)),
    ]
}

fn flipped_bytes(context: &Context) -> Result<()> {
    // A restart resumes the pass, so only the next one may come to the flipped byte.
    let options =
        ClusterOptions::default().set("DFS_SCRUB_IDLE_MS", 500).set("DFS_SCRUB_BYTES_PER_SEC", 16 << 20);
    let cluster = Cluster::start(&options)?;
    cluster.dfsctl(["bucket", "create", "rot"])?;
    let source = cluster.scratch().join("source");
    content::write_file(&source, context.seed, "rot", LENGTH)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://rot/file")])?;
    disks::three_copies(&cluster)?;

    let node = cluster.process(&format!("n{}", 1 + content::number(context.seed, "node", 3)))?;
    let first = disks::data_records(&node.data_dir)?.first().cloned().context("no record on the node")?;
    for (region, _) in regions(&first, context.seed) {
        cluster.stop_process(&node.id)?;
        // Repairs move records, so this looks for their current place.
        let record =
            disks::data_records(&node.data_dir)?.first().cloned().context("no record on the node")?;
        let (_, offset) = regions(&record, context.seed)
            .into_iter()
            .find(|(name, _)| *name == region)
            .context("a region by its name")?;
        flip(&record.file, offset)?;
        cluster.start_process(&node.id)?;

        let back = cluster.scratch().join("back");
        for _ in 0..3 {
            cluster.dfsctl([Path::new("get"), Path::new("dfs://rot/file"), &back])?;
            content::check_file(&back, context.seed, "rot", LENGTH)
                .with_context(|| format!("{region} of {}", node.id))?;
            std::fs::remove_file(&back)?;
        }
        until(&format!("three good copies after a flip in the {region}"), Duration::from_secs(90), || {
            let good = good_copies(&cluster, record.header.chunk)?;
            ensure!(good == 3, "{good} good copies of {}", record.header.chunk);
            Ok(())
        })
        .with_context(|| cluster.log_tails(15))?;
    }
    Ok(())
}

fn put_onto_rot(context: &Context) -> Result<()> {
    // The first pass of the scrub is over at once, and the next begins after an hour.
    let options = ClusterOptions::default().metadata(1).chunk_servers(1).gateways(1);
    let cluster = Cluster::start(&options.set("DFS_SCRUB_BYTES_PER_SEC", 1 << 30))?;
    cluster.dfsctl(["bucket", "create", "rot", "--copies", "1"])?;
    let (source, back) = (cluster.scratch().join("source"), cluster.scratch().join("back"));
    let (node, s3) = (cluster.process("n1")?, cluster.s3_variables()?);
    // A short chunk is sent without asking whether the cluster has it, so there the chunk server decides.
    for (length, by_s3) in [(LENGTH, false), (LENGTH, true), (20_000, false), (20_000, true), (600_000, true)]
    {
        let label = format!("{length}-{by_s3}");
        content::write_file(&source, context.seed, &label, length)?;
        let put = |name: &str| match by_s3 {
            true => {
                let mut curl = Command::new("curl");
                curl.args(signed_s3(&s3, &format!("/rot/{label}-{name}"))).arg("-T").arg(&source);
                checked("curl", curl.output()?)
            }
            false => {
                cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://rot/{label}-{name}"))])
            }
        };
        let before = disks::data_records(&node.data_dir)?.len();
        put("old")?;
        let records = disks::data_records(&node.data_dir)?;
        put("equal")?;
        ensure!(disks::data_records(&node.data_dir)?.len() == records.len(), "{label}: not deduplicated");
        ensure!(records.len() > before, "{label}: no chunk was stored");
        for record in &records[before..] {
            flip(&record.file, record.sealed_offset + content::number(context.seed, &label, 20_000))?;
        }
        put("new")?;
        for name in ["new", "old"] {
            cluster.dfsctl([Path::new("get"), Path::new(&format!("dfs://rot/{label}-{name}")), &back])?;
            content::check_file(&back, context.seed, &label, length)?;
            std::fs::remove_file(&back)?;
        }
    }
    commits_onto_rot(&cluster, context.seed)
}

/// A commit over REST comes without a plan, so it must not rely on a bad copy either.
fn commits_onto_rot(cluster: &Cluster, seed: u64) -> Result<()> {
    let (curl, data_dir) = (Curl::new(cluster)?, cluster.process("n1")?.data_dir);
    // The end of a chunk is always read. The rest is read if no receipt says that a node has just hashed it.
    for (name, offset, has_receipts) in [("end", 299_000, true), ("start", 0, false)] {
        let bytes = content::bytes(seed, name, 300_000);
        let plan = curl.init(&format!("/rot/{name}"), bytes.len() as u64)?;
        let mut chunk = curl.send_chunk(&plan, 0, &bytes)?;
        if !has_receipts {
            let first = curl.init("/rot/first", bytes.len() as u64)?;
            let chunks = [curl.send_chunk(&first, 0, &bytes)?];
            curl.ok(
                "POST",
                "/commit_upload",
                Some(&json!({"upload_id": first["upload_id"], "chunks": chunks})),
            )?;
            chunk["receipts"] = json!([]);
        }
        let record = disks::data_records(&data_dir)?.pop().context("no record")?;
        flip(&record.file, record.sealed_offset + offset)?;
        let commit = |chunk: &Value| json!({"upload_id": plan["upload_id"], "chunks": [chunk]});
        curl.commit_refused(&commit(&chunk), 409, "chunks_missing")?;
        until("a commit of the chunk that was sent again", Duration::from_secs(60), || {
            curl.ok("POST", "/commit_upload", Some(&commit(&curl.send_chunk(&plan, 0, &bytes)?))).map(drop)
        })?;
        ensure!(cluster.dfsctl(["cat", &format!("dfs://rot/{name}")])? == bytes, "{name} has other bytes");
    }
    Ok(())
}

fn flipped_and_verified(context: &Context) -> Result<()> {
    // The first pass is over at once, and the next begins after an hour.
    let options = ClusterOptions::default().metadata(1).set("DFS_SCRUB_BYTES_PER_SEC", 1 << 30);
    let cluster = Cluster::start(&options.set("DFS_BACKGROUND_MS", 100))?;
    cluster.dfsctl(["bucket", "create", "rot"])?;
    let source = cluster.scratch().join("source");
    content::write_file(&source, context.seed, "rot", LENGTH)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://rot/file")])?;
    let chunks = disks::three_copies(&cluster)?.len();
    let verify = || -> Result<(Option<i32>, Value)> {
        let output = cluster.command(["cluster", "fsck", "--verify", "--output", "json"]).output()?;
        Ok((output.status.code(), serde_json::from_slice(&output.stdout)?))
    };
    let all_good = || {
        until("all copies to be good", Duration::from_secs(60), || {
            let (code, report) = verify()?;
            ensure!(code == Some(0) && report["verification"]["copies_good"] == 3 * chunks, "{report}");
            Ok(())
        })
    };
    all_good()?;
    until("the time of the first pass", Duration::from_secs(60), || {
        let stat = cluster.json(["stat", "dfs://rot/file"])?;
        ensure!(stat["verified_at"].is_string(), "{stat}");
        Ok(())
    })?;

    let record = disks::data_records(&cluster.process("n2")?.data_dir)?.pop().context("no record on n2")?;
    flip(&record.file, record.offset + RECORD_HEADER_BYTES as u64)?;
    let (code, report) = verify()?;
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of("cluster fsck")?, &report, &[])?;
    let bad = &report["verification"]["bad"][0];
    ensure!(code == Some(1) && report["verification"]["copies_bad"] == 1, "{code:?}: {report}");
    ensure!(
        bad["node_id"] == "n2" && bad["path"] == "dfs://rot/file" && bad["problem"] == "damaged",
        "{bad}"
    );
    ensure!(bad["chunk_id"] == record.header.chunk.to_string(), "{bad}");
    all_good().with_context(|| cluster.log_tails(15))
}
