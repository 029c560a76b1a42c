//! Transfers that move few bytes, or move them slowly: cuts by content, and rate limits.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, checked};
use crate::coded::{self, MIB};
use crate::content;
use crate::shapes::Shapes;
use crate::wait::until;

pub const DELTAS: Scenario = Scenario {
    name: "deltas-and-rate-limits",
    about: "After an insertion or a deletion, a sync that cuts by content sends few chunks into a coded bucket: at most 2 % of \
            1 GiB. put, get, sync and mirror keep to a rate limit.",
    run,
    ..Scenario::DEFAULT
};

const FILE: &str = "dfs://coded/dump";
const LIMIT: &str = "--limit-rate=4MiB/s";
/// For the 8 MiB of the tree, less what a limit lets through at once.
const LEAST_TIME: Duration = Duration::from_millis(1800);

fn run(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(3).metadata(1))?;
    deltas(&cluster, context.seed)?;
    rate_limits(&cluster, context.seed)
}

fn deltas(cluster: &Cluster, seed: u64) -> Result<()> {
    let length = amount("CHAOS_DELTA_MIB", 64, 1024) * MIB;
    let folder = cluster.scratch().join("dumps");
    let (file, shapes) = (folder.join("dump"), Shapes::documented()?);
    fs::create_dir(&folder)?;
    content::write_file(&file, seed, "dump", length)?;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure", "2+1"])?;
    let sync = || -> Result<u64> {
        let report = cluster.json(["sync", "--cut-by-content", &folder.to_string_lossy(), "dfs://coded/"])?;
        shapes.check(shapes.of("sync")?, &report, &[])?;
        sent_bytes(&report)
    };
    ensure!(sync()? >= length, "the first sync did not send all of the file");
    let chunks = cluster.json(["stat", FILE])?["chunk_count"].as_u64().context("chunk_count")?;
    let stripes = coded::at_rest(cluster)?;
    ensure!(stripes + 1 >= chunks, "{stripes} of {chunks} chunks are coded");

    // Each cluster has other cuts. Rarely, those behind a deletion need several chunks to agree again.
    for (what, offset, removed, inserted, most) in [
        ("an insertion", 0, 0, &b"x"[..], length.max(1024 * MIB) / 50),
        ("a deletion", length / 3, 1000, &b""[..], 32 * MIB),
    ] {
        splice(&file, offset, removed, inserted)?;
        let sent = sync()?;
        println!("  after {what} in {length} bytes, {sent} were sent");
        ensure!((1..=most).contains(&sent), "after {what}, {sent} bytes were sent");
        read_back(cluster, &file, seed)?;
    }

    let mut piped = cluster.command(["--output=json", "put", "--cut-by-content", "-", "dfs://coded/piped"]);
    let report: Value =
        serde_json::from_slice(&checked("put -", piped.stdin(File::open(&file)?).output()?)?)?;
    ensure!(sent_bytes(&report)? == 0, "standard input was cut in another way: {report}");

    cluster.dfsctl(["bucket", "create", "apart", "--realm", "none"])?;
    let output = cluster.command(["put", "--cut-by-content", "/dev/null", "dfs://apart/empty"]).output()?;
    let is_warned = String::from_utf8_lossy(&output.stderr).contains("without deduplication");
    ensure!(output.status.success() && is_warned, "{output:?}");
    Ok(())
}

fn sent_bytes(report: &Value) -> Result<u64> {
    report["sent_bytes"].as_u64().with_context(|| format!("no sent_bytes in {report}"))
}

/// Replaces `removed` bytes at `offset` of a file.
fn splice(path: &Path, offset: u64, removed: u64, inserted: &[u8]) -> Result<()> {
    let old = File::open(path)?;
    fs::remove_file(path)?;
    let mut new = File::create(path)?;
    std::io::copy(&mut (&old).take(offset), &mut new)?;
    std::io::copy(&mut (&old).take(removed), &mut std::io::sink())?;
    new.write_all(inserted)?;
    std::io::copy(&mut &old, &mut new)?;
    Ok(())
}

fn hash(path: &Path) -> Result<blake3::Hash> {
    Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize())
}

/// Whole, a few bytes, and a range that is longer than any chunk.
fn read_back(cluster: &Cluster, file: &Path, seed: u64) -> Result<()> {
    let back = cluster.scratch().join("back");
    cluster.dfsctl(["get", FILE, &back.to_string_lossy()])?;
    ensure!(hash(&back)? == hash(file)?, "other bytes came back");
    fs::remove_file(back)?;
    for length in [9, 5 * MIB] {
        let offset = content::number(seed, "offset", file.metadata()?.len() - length);
        let mut expected = vec![0; length as usize];
        File::open(file)?.read_exact_at(&mut expected, offset)?;
        let part =
            cluster.dfsctl(["cat", FILE, &format!("--offset={offset}"), &format!("--length={length}")])?;
        ensure!(part == expected, "other bytes at {offset}");
    }
    Ok(())
}

/// Four files that run in parallel, with 8 MiB together.
fn write_tree(folder: &Path, seed: u64, label: &str) -> Result<String> {
    fs::create_dir(folder)?;
    for (name, length) in [("a", 5 * MIB), ("b", 2 * MIB), ("c", MIB - 100), ("d", 100)] {
        content::write_file(&folder.join(name), seed, &format!("{label} {name}"), length)?;
    }
    Ok(folder.to_string_lossy().into_owned())
}

fn slowly(what: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    work()?;
    ensure!(start.elapsed() >= LEAST_TIME, "{what} took only {:?}", start.elapsed());
    Ok(())
}

fn rate_limits(cluster: &Cluster, seed: u64) -> Result<()> {
    let local = |name: &str| cluster.scratch().join(name);
    let limited =
        |words: &[&str]| slowly(&words.join(" "), || cluster.dfsctl(words.iter().chain(&[LIMIT])).map(drop));
    cluster.dfsctl(["bucket", "create", "slow"])?;
    let first = write_tree(&local("first"), seed, "put")?;
    limited(&["put", "-r", &first, "dfs://slow/first"])?;
    limited(&["get", "-r", "dfs://slow/first", &local("got").to_string_lossy()])?;
    content::check_file(&local("got/a"), seed, "put a", 5 * MIB)?;
    limited(&["sync", &write_tree(&local("second"), seed, "sync")?, "dfs://slow/second"])?;
    limited(&["sync", "dfs://slow/second", &local("synced").to_string_lossy()])?;
    content::check_file(&local("synced/b"), seed, "sync b", 2 * MIB)?;
    // If stored chunks counted, this would take two hours.
    let again = cluster.json(["put", "-r", "--limit-rate=1K", &first, "dfs://slow/again"])?;
    ensure!(sent_bytes(&again)? == 100, "not only the inline file was sent: {again}");
    coded::refused(cluster, &["get", "--limit-rate=10Mb/s", FILE, "-"], "bits or bytes")?;

    let standby = Cluster::start(&coded::options(3).metadata(1).gateways(1))?;
    let credentials = format!("--s3-credentials={}", standby.data_dir().join("s3.env").display());
    limited(&["mirror", "dfs://slow/first/", "--to=s3://objects", "--allow-plaintext", &credentials])?;
    let copy = standby.dfsctl(["cat", "dfs://objects/first/a"])?;
    content::check_reader(&copy[..], seed, "put a", 5 * MIB)?;

    let to = format!("--to={}", standby.data_dir().join("dfsctl.toml").display());
    slowly("mirror --follow", || {
        let mut mirror = cluster.spawn(["mirror", "dfs://slow/second/", &to, "--follow", LIMIT])?;
        let arrived = until("the mirror's copies", coded::PATIENCE, || {
            let stat = |name| standby.dfsctl(["stat", &format!("dfs://slow/second/{name}")]).map(drop);
            ["a", "b", "c", "d"].into_iter().try_for_each(stat)
        });
        mirror.kill()?;
        mirror.wait()?;
        arrived
    })?;
    content::check_reader(&standby.dfsctl(["cat", "dfs://slow/second/a"])?[..], seed, "sync a", 5 * MIB)
}
