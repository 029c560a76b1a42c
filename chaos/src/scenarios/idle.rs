//! A chunk server noted the cluster's position with every heartbeat, because ticks move the log on in an idle cluster too.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use dfs_types::Position;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::scenario::Tier;
use crate::wait::until;

pub const IDLE_DISK: Scenario = Scenario {
    name: "idle-disk",
    about: "A chunk server changes no file during 100 ticks of an idle cluster. It notes the position after a change in which \
            it has no part, and when it stops.",
    run: idle_disk,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(60);
const TICKS: u64 = 100;

fn idle_disk(context: &Context) -> Result<()> {
    let options = ClusterOptions::default().metadata(1).chunk_servers(1);
    let cluster = Cluster::start(&options.set("DFS_TICK_MS", 20).set("DFS_NODE_HEARTBEAT_MS", 100))?;
    let (disk, source) = (cluster.process("n1")?.data_dir, cluster.scratch().join("file"));
    let put = |length| {
        content::write_file(&source, context.seed, "file", length)?;
        let put = cluster.json(["put", &source.display().to_string(), "dfs://idle/file"])?;
        anyhow::Ok(Position(put["version"].as_u64().context("a version")?).log_index())
    };
    let index = || {
        let status = cluster.json(["cluster", "status"])?;
        anyhow::Ok(Position(status["position"].as_u64().context("a position")?).log_index())
    };
    let noted = || {
        let text = std::fs::read_to_string(disk.join("HISTORY"))?;
        anyhow::Ok(text.split(' ').next().unwrap_or_default().parse::<u64>()?)
    };
    cluster.dfsctl(["bucket", "create", "idle", "--copies=1"])?;
    put(100_000)?;

    // The second put is inline, so only the metadata has it.
    let changed = put(10)?;
    until("the node to note the change", PATIENCE, || {
        ensure!(noted()? >= changed);
        Ok(())
    })?;

    let mut since = (files(&disk)?, index()?);
    until("the disk to rest", PATIENCE, || {
        let now = (files(&disk)?, index()?);
        let written: Vec<_> =
            now.0.iter().filter(|(path, stamp)| since.0.get(*path) != Some(stamp)).collect();
        if !written.is_empty() {
            since = now.clone();
        }
        ensure!(now.1 >= since.1 + TICKS, "written: {written:?}");
        Ok(())
    })?;
    cluster.stop_process("n1")?;
    ensure!(noted()? > since.1, "the node has stopped without noting the ticks");
    Ok(())
}

/// The length and the modification time of all files below `folder`.
fn files(folder: &Path) -> Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let found = path.metadata()?;
        if found.is_dir() {
            all.extend(files(&path)?);
        }
        all.insert(path, (found.len(), found.modified()?));
    }
    Ok(all)
}
