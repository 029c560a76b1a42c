//! What it costs to publish: room on the disks for a large file and for small ones.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario, rounds};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::disks::files_below;
use crate::faults::needs;
use crate::scenario::Weight;
use crate::shapes::Shapes;

pub const IPFS_SIZES: Scenario = Scenario {
    name: "ipfs-sizes",
    about: "Publishing a file of 100 MiB takes less than 0.05 % more disk. A folder with 10,000 files such as 1.json is \
            published, and everybody reads them by their names. Prints what a small file takes.",
    run,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const LARGE: u64 = 100 << 20;
/// One part in 2,000 is 0.05 %.
const PARTS: u64 = 2000;
/// Files of the collection that are read one by one.
const READS: &str = "500";
/// How the names of files with data end. All others are reserves, and texts about the database.
const DATA: [&str; 4] = ["sst", "blob", "log", "seg"];

fn run(context: &Context) -> Result<()> {
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?;
    // One of each, so that what their disks hold is what there is.
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(1).gateways(1))?;
    for bucket in ["large", "nft", "bench"] {
        cluster.dfsctl(["bucket", "create", bucket, "--copies", "1"])?;
    }
    let source = cluster.scratch().join("film");
    content::write_file(&source, context.seed, "film", LARGE)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://large/film")])?;
    let (_, growth) = growth(&cluster, || publish(&cluster, "dfs://large/film"))?;
    println!("  100 MiB: {} bytes more, and {} in the log for a while", growth.lasting, growth.log);
    ensure!(growth.lasting > 0, "the digests are nowhere");
    ensure!(growth.lasting as u64 * PARTS < LARGE, "{} bytes are more than 0.05 %", growth.lasting);
    // How fast gets by CID are depends on the machine, so this only looks whether they are measured.
    let shapes = Shapes::documented()?;
    let figures = cluster.json(["bench", "cid", "--size", "16M", "--rounds", "1"])?;
    shapes.check(shapes.of("bench cid")?, &figures, &[])?;
    collection(&cluster, &python)
}

fn publish(cluster: &Cluster, path: &str) -> Result<String> {
    let published = cluster.json(["publish", path])?;
    Ok(published["cid"].as_str().with_context(|| published.to_string())?.to_owned())
}

/// What the disks of all servers have more than before.
struct Growth {
    lasting: i64,
    /// The log of the metadata servers, whose old entries go.
    log: i64,
}

/// What `change` has added. What a cluster writes anyway does not count: it is measured before, when nothing happens.
fn growth<T>(cluster: &Cluster, change: impl FnOnce() -> Result<T>) -> Result<(T, Growth)> {
    let [first, idle] = [kept(cluster)?, kept(cluster)?];
    let changed = change()?;
    let last = kept(cluster)?;
    let more = |part: fn(&Growth) -> i64| (part(&last) - part(&idle)) - (part(&idle) - part(&first));
    Ok((changed, Growth { lasting: more(|kept| kept.lasting), log: more(|kept| kept.log) }))
}

/// The data on the disks of all servers.
fn kept(cluster: &Cluster) -> Result<Growth> {
    // A new start writes what was only in the journal of the database into its tables.
    let server = cluster.names("metadata-server")?.pop().context("a metadata server")?;
    cluster.stop_process(&server)?;
    cluster.start_process(&server)?;
    let (mut kept, mut seen) = (Growth { lasting: 0, log: 0 }, BTreeSet::new());
    for process in cluster.processes()?.into_iter().filter(|process| process.role != "gateway") {
        for file in files_below(&process.data_dir)? {
            let end = file.extension().unwrap_or_default();
            if !DATA.iter().any(|known| end == *known) {
                continue;
            }
            // The server may have deleted it meanwhile.
            let Ok(meta) = file.metadata() else { continue };
            // Snapshots consist of other names for the same files.
            if !seen.insert((meta.dev(), meta.ino())) {
                continue;
            }
            let is_log = file.starts_with(process.data_dir.join("log"));
            let part = if is_log { &mut kept.log } else { &mut kept.lasting };
            *part += meta.len() as i64;
        }
    }
    Ok(kept)
}

/// The metadata of a collection of NFTs.
fn collection(cluster: &Cluster, python: &Path) -> Result<()> {
    let count = rounds("CHAOS_IPFS_COLLECTION", 10_000);
    let folder = cluster.scratch().join("metadata");
    std::fs::create_dir(&folder)?;
    for number in 1..=count {
        // If anything changes a space, the CID is another one.
        let text = format!("{{ \"name\":\"No. {number}\",  \"image\": \"ipfs://ipfs/Qm/{number}.png\"}}\n");
        std::fs::write(folder.join(format!("{number}.json")), text)?;
    }
    cluster.dfsctl([Path::new("put"), Path::new("-r"), &folder, Path::new("dfs://nft/metadata")])?;
    let (cid, growth) = growth(cluster, || publish(cluster, "dfs://nft/metadata/"))?;
    println!(
        "  a small file in a folder of {count}: {} bytes more, and {} in the log for a while",
        growth.lasting / count as i64,
        growth.log / count as i64
    );
    let gateway = cluster.role("gateway")?.into_iter().next().context("a gateway")?;
    let mut read = Command::new(python);
    read.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("ipfs/collection.py")).arg(cluster.ca()?);
    read.args([&gateway.addresses["web"], &cid]).arg(&folder).arg(READS);
    let output = read.env("PYTHONDONTWRITEBYTECODE", "1").output()?;
    println!("  {}", String::from_utf8(checked("collection.py", output)?)?.trim());
    Ok(())
}
