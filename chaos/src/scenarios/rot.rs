//! Bytes in a segment that change by themselves.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chunk_format::record::{RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, groups_offset, trailer_offset};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks::{self, DataRecord, flip, good_copies};
use crate::wait::until;

pub const FLIPPED_BYTES: Scenario = Scenario {
    name: "flipped-bytes",
    about: "One byte is flipped in each region of a segment. No read returns a wrong byte, and the copy is \
            replaced.",
    run: flipped_bytes,
};

const LENGTH: u64 = 9 << 20;

/// The regions of docs/formats.md, each with the offset of one byte in the segment file.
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
