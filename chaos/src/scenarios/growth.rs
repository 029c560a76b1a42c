//! Operations keep their cost while files are added.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, rounds};
use crate::cluster::{Cluster, ClusterOptions};
use crate::scenario::Weight;

pub const GROWTH: Scenario = Scenario {
    name: "growth",
    about: "100,000 small files are put and read. The rows that a put writes, the look-ups of each \
            operation, and the memory stay within bounds.",
    run: growth,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

/// What an operation may cost at most. There are no times here, because they depend on the machine.
const MOST: [(&str, &str, f64); 6] = [
    // Seven for each put: head, file, version, manifest, content, and twice the result of the request. Six that all
    // commands of a log entry share: the counters, the position, the hash of the state, what the bucket has, what its
    // owner has, and the audit log. And one for what the cluster does meanwhile, such as ticks.
    ("puts", "rows_written", 14.0),
    ("puts", "bytes_written", 8_000.0),
    ("puts", "blocks_read", 2.0),
    ("gets", "blocks_read", 6.0),
    ("stats", "blocks_read", 6.0),
    ("lists", "blocks_read", 60.0),
];
const MOST_RESIDENT_BYTES: f64 = 400.0 * 1024.0 * 1024.0;

/// The filter of a large table was once read from the disk for each look-up. No test had noticed, because all had only
/// a few files.
fn growth(_: &Context) -> Result<()> {
    // The figures are those of the leader, so the lead should not change while other scenarios keep the machine busy.
    let options = ClusterOptions::default().patient_members();
    // The blocks that the scrub reads depend on the time, and would count as those of the operations.
    let cluster = Cluster::start(&options.set("DFS_STATE_SCRUB_INTERVAL_MS", 3_600_000))?;
    // With fewer files no table is large enough to show that fault. Many puts at once share their log entries and fsyncs,
    // so the time depends less on the scenarios that run beside this one.
    let count = rounds("CHAOS_GROWTH_FILES", 100_000).to_string();
    let figures =
        cluster.json(["bench", "growth", "--reads", "1000", "--parallel", "128", "--count", &count])?;
    for at in figures["sizes"].as_array().context("no sizes")? {
        println!("  {at}");
        let number = |value: &Value| value.as_f64().with_context(|| format!("no number in {at}"));
        for (operation, figure, most) in MOST {
            let cost = number(&at[operation][figure])?;
            ensure!(cost <= most, "{} files: {operation}: {figure} is {cost}, not {most}", at["files"]);
        }
        ensure!(number(&at["puts"]["rows_written"])? >= 5.0, "rows are not counted: {at}");
        for (server, bytes) in at["resident_bytes"].as_object().context("no memory")? {
            ensure!(number(bytes)? < MOST_RESIDENT_BYTES, "{server} has {bytes} bytes in memory");
        }
    }
    // A later run finds the same files, and puts none if it is not asked to.
    let folder = figures["folder"].as_str().context("no folder")?;
    let again = cluster.json(["bench", "growth", "--reads", "50", "--folder", folder, "--count", &count])?;
    let found = again["sizes"][0]["files"].as_u64().map(|files| files.to_string());
    ensure!(found.as_ref() == Some(&count) && again["sizes"][1].is_null(), "{again}");
    // It fills a gap that an interrupted run has left.
    let gap = count.parse::<u64>()? - 7;
    let path = format!("dfs://bench/{folder}/{:02x}/{gap:08}", gap % 256);
    cluster.dfsctl(["rm", &path])?;
    cluster.dfsctl(["bench", "growth", "--reads", "50", "--folder", folder, "--count", &count])?;
    cluster.dfsctl(["stat", &path])?;
    Ok(())
}
