//! A bucket's number of copies is changed, and the files that are stored follow.
//!
//! `bucket set --copies 3` once left them at two copies, and `cluster fsck` called that "0 lack copies".

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, timed};
use crate::content;
use crate::disks;
use crate::wait::until;

pub const COPIES_CHANGED: Scenario = Scenario {
    name: "copies-changed",
    about: "A bucket changes from two copies to three and back. Stored files follow although the leader \
            changes, and fsck counts what is missing.",
    run: copies_changed,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(60);
const FILES: u64 = 3;
const LENGTH: u64 = 5 << 20;

fn copies_changed(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .set("DFS_BACKGROUND_MS", 50)
        .set("DFS_TICK_MS", 100)
        .set("DFS_TRASH_PERIOD_MS", 100);
    let cluster = Cluster::start(&options)?;
    change(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn change(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "films", "--copies", "2"])?;
    // Two nodes have everything, and there is no third node yet.
    cluster.stop_process("n3")?;
    for n in 0..FILES {
        let name = format!("film{n}");
        put(cluster, seed, &name, &name, LENGTH)?;
    }
    // An older version, which is kept for a day.
    put(cluster, seed, "older", "replaced", LENGTH)?;
    put(cluster, seed, "newer", "replaced", 100)?;
    nothing_lacks(cluster)?;

    cluster.dfsctl(["bucket", "set", "films", "--copies", "3"])?;
    ensure!(lacking(cluster)? >= FILES, "fsck does not count what lacks its third copy");
    // The next leader goes on.
    let leader = cluster.leader()?;
    cluster.kill_and_wait(&leader)?;
    converted(cluster)?;
    ensure!(lacking(cluster)? >= FILES, "fsck does not count what lacks its third copy after the conversion");
    cluster.start_process("n3")?;
    all_have(cluster, 3)?;
    nothing_lacks(cluster)?;
    cluster.start_process(&leader)?;

    cluster.dfsctl(["bucket", "set", "films", "--copies", "2"])?;
    converted(cluster)?;
    all_have(cluster, 2)?;
    nothing_lacks(cluster)?;
    for n in 0..FILES {
        let label = format!("film{n}");
        let back = cluster.dfsctl(["cat", &format!("dfs://films/{label}")])?;
        content::check_reader(&back[..], seed, &label, LENGTH).context(label)?;
    }
    Ok(())
}

fn put(cluster: &Cluster, seed: u64, label: &str, name: &str, length: u64) -> Result<()> {
    let source = cluster.scratch().join(label);
    content::write_file(&source, seed, label, length)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://films/{name}"))]).map(drop)
}

/// Files that lack copies, as `dfsctl cluster fsck` says.
fn lacking(cluster: &Cluster) -> Result<u64> {
    let output = timed(&mut cluster.command(["cluster", "fsck", "--output", "json"]))?;
    let found: Value = serde_json::from_slice(&output.stdout)?;
    let lacking = found["files_lacking_copies"].as_u64().with_context(|| format!("{found}"))?;
    let expected = if lacking == 0 { 0 } else { 1 };
    ensure!(
        output.status.code() == Some(expected),
        "{lacking} files lack copies, and fsck ends with {}",
        output.status
    );
    Ok(lacking)
}

/// Waits until `dfsctl cluster fsck` finds all copies. A copy is on the disk before the leader knows of it.
fn nothing_lacks(cluster: &Cluster) -> Result<()> {
    until("fsck finds all copies", PATIENCE, || {
        let lacking = lacking(cluster)?;
        ensure!(lacking == 0, "{lacking} files lack copies");
        Ok(())
    })
}

/// Waits until `bucket show` shows no progress any more.
fn converted(cluster: &Cluster) -> Result<()> {
    until("the stored files converted", PATIENCE, || {
        let conversion = &cluster.json(["bucket", "show", "films"])?["conversion"];
        ensure!(conversion.is_null(), "{conversion}");
        Ok(())
    })
}

/// Waits until every chunk is on so many disks.
fn all_have(cluster: &Cluster, copies: usize) -> Result<()> {
    until(&format!("{copies} copies of every chunk"), PATIENCE, || {
        let found: BTreeSet<usize> = disks::copies(cluster, &[])?.into_values().collect();
        ensure!(found == BTreeSet::from([copies]), "chunks have {found:?} copies");
        Ok(())
    })
}
