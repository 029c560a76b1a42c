//! A [`storm`] of faults under load, and then a check that everything is well again. `CHAOS_SECONDS` makes it longer.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::census;
use crate::cluster::Cluster;
use crate::content;
use crate::load::Load;
use crate::net::Net;
use crate::scenario::{Tier, Weight};
use crate::storm::{self, PEACE};

pub const COMBINED: Scenario = Scenario {
    name: "combined",
    about: "Kills, pauses, partitions and bad links under load. Afterwards every acknowledged file can be \
            read and has all its copies, and no node has failed a proof of possession.",
    run: combined,
    tier: Tier::Mandatory,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

const SECONDS: u64 = 35;
/// Bytes of the files put: empty, inline, at the border, one chunk, several.
const LENGTHS: [u64; 6] = [0, 1000, 16 * 1024, 100_000, 5 << 20, 20 << 20];

/// Beyond so many files, each that was read back is deleted. That bounds the disk space of a long run.
const FILES_KEPT: usize = 120;

struct PutTally {
    /// Label and length of the acknowledged files that were not deleted.
    kept: Vec<(String, u64)>,
    succeeded: usize,
    failed: usize,
}

/// Puts files until `stop` is set, and reads some of them meanwhile. A read may fail, but must not return wrong bytes.
fn files(cluster: &Cluster, seed: u64, stop: &AtomicBool) -> Result<PutTally> {
    let (mut acknowledged, mut succeeded, mut failed) = (Vec::<(String, u64)>::new(), 0, 0);
    for round in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let label = format!("file-{round}");
        let length = LENGTHS[content::number(seed, &label, LENGTHS.len() as u64) as usize];
        let source = cluster.scratch().join(&label);
        content::write_file(&source, seed, &label, length)?;
        let target = format!("dfs://combined/{label}");
        let put = cluster.command([Path::new("put"), &source, Path::new(&target)]).output()?;
        std::fs::remove_file(source)?;
        if put.status.success() {
            acknowledged.push((label, length));
            succeeded += 1;
        } else {
            failed += 1;
        }
        let index = (round / 2) as usize % FILES_KEPT;
        if let Some((label, length)) = acknowledged.get(index) {
            let back = cluster.command(["cat", &format!("dfs://combined/{label}")]).output()?;
            if back.status.success() {
                content::check_reader(&back.stdout[..], seed, label, *length).context(label.clone())?;
                if acknowledged.len() > FILES_KEPT {
                    let (label, _) = acknowledged.remove(index);
                    cluster.command(["rm", "--purge", &format!("dfs://combined/{label}")]).output()?;
                }
            }
        }
    }
    Ok(PutTally { kept: acknowledged, succeeded, failed })
}

fn combined(context: &Context) -> Result<()> {
    let seconds = storm::seconds(SECONDS);
    let (cluster, net) = Net::start(&storm::options(), context.seed)?;
    cluster.dfsctl(["bucket", "create", "combined"])?;
    let load = Load::start(&cluster, context.seed, 4, &[])?;
    let stop = AtomicBool::new(false);
    let (stormed, put) = std::thread::scope(|scope| {
        let putter = scope.spawn(|| files(&cluster, context.seed, &stop));
        let stormed = storm::run(context.seed, &cluster, &net, seconds, || Ok(()));
        stop.store(true, Ordering::Relaxed);
        (stormed, putter.join().expect("the putter does not panic"))
    });
    stormed?;
    let peace = Instant::now();
    let PutTally { kept, succeeded, failed } = put?;
    cluster.all_ready(PEACE)?;
    let history = load.stop().with_context(|| cluster.log_tails(8))?;
    storm::repaired(&cluster)?;
    let well = peace.elapsed();
    for (label, length) in &kept {
        let back = cluster.dfsctl(["cat", &format!("dfs://combined/{label}")]);
        let back = back.with_context(|| format!("{label} was acknowledged"))?;
        content::check_reader(&back[..], context.seed, label, *length).context(label.clone())?;
    }
    storm::proven(&cluster)?;
    let census = census::take(&cluster)?;
    println!(
        "{succeeded} files acknowledged, {failed} puts failed; all well {:.1} s after the last fault; {} operations in the history; \
         {census:?}",
        well.as_secs_f64(),
        history.known
    );
    ensure!(succeeded > failed, "{failed} puts failed, {succeeded} succeeded");
    Ok(())
}
