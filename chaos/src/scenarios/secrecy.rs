//! Nothing that must be secret is on any server's disk or in any log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::disks::{self, files_below};
use crate::needles::{Needles, public_words};
use crate::scenario::Weight;
use crate::stored_keys::{OWN_REALM, stored_keys};
use crate::wait::until;

pub const NOTHING_IN_THE_CLEAR: Scenario = Scenario {
    name: "nothing-in-the-clear",
    about: "No file, log, environment or core dump of a server contains readable content or an unwrapped key.",
    run: nothing_in_the_clear,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const NAME: &str = "a-name-that-is-found-on-disk";
const TEXT: &[u8] = b"It was a bright cold day in the cellar and the disks were striking thirteen.";

fn nothing_in_the_clear(context: &Context) -> Result<()> {
    // Snapshots often, so that rows reach the tables, and no ballast to search.
    let options = ClusterOptions::default()
        .set("DFS_STATE_COMPRESSION", "none")
        .set("DFS_SNAPSHOT_ENTRIES", 8)
        .set("DFS_BALLAST_BYTES", 0);
    let cluster = Cluster::start(&options)?;
    let scratch = cluster.scratch();
    cluster.dfsctl(["bucket", "create", "secrets"])?;
    cluster.dfsctl(["bucket", "create", "--realm", "none", "alone"])?;
    let marker = content::bytes(context.seed, "marker", 48);
    // One file inline, one of several chunks, each full of the text and the random marker.
    for (label, repeats) in [("inline", 50), ("chunks", 90_000)] {
        let source = scratch.join(label);
        let mut body = Vec::new();
        for _ in 0..repeats {
            body.extend_from_slice(TEXT);
            body.extend_from_slice(&marker);
        }
        std::fs::write(&source, &body)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://secrets/{NAME}-{label}"))])?;
        let back = cluster.dfsctl(["cat", &format!("dfs://secrets/{NAME}-{label}")])?;
        ensure!(back == body, "{label} came back changed");
        cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://alone/{NAME}-{label}"))])?;
    }
    let open = open_upload(&cluster, &[TEXT, &marker].concat())?;
    let mut needles =
        vec![("the text".to_owned(), TEXT[..32].to_vec()), ("the marker".to_owned(), marker[..24].to_vec())];
    for key in master_keys(&cluster)? {
        needles.push(("a master key".to_owned(), key));
    }
    let api_key = cluster.admin_key()?;
    needles.push(("the admin's API key".to_owned(), api_key.as_bytes().to_vec()));

    let folders: Vec<PathBuf> =
        cluster.processes()?.iter().flat_map(|p| [p.data_dir.clone(), p.log.clone()]).collect();
    let public = public_words(&cluster)?;
    abort_all(&cluster)?;
    drop(open);
    let mut stored = Vec::new();
    for server in cluster.role("metadata-server")? {
        let of_one = stored_keys(&server.data_dir, &cluster.data_dir().join("master.key"))?;
        ensure!(
            of_one.len() >= 10,
            "three realms, three nodes, two buckets, versions: {} only",
            of_one.len()
        );
        stored.extend(of_one);
    }
    ensure!(
        stored.iter().any(|key| key.what.starts_with(OWN_REALM)),
        "no open upload without a shared realm"
    );
    let mut controls = vec![("the file's name".to_owned(), NAME.as_bytes().to_vec())];
    for key in stored {
        needles.push((format!("{}, raw,", key.what), key.raw));
        controls.push((format!("{}, wrapped,", key.what), key.wrapped));
    }
    // In logs, environments and command lines a key would be in hexadecimal.
    let in_hex =
        |(what, bytes): &(String, Vec<u8>)| (format!("{what} in hexadecimal"), hex(bytes).into_bytes());
    let spelled: Vec<_> = needles.iter().map(in_hex).collect();
    needles.extend(spelled);
    let (needles, controls) = (Needles::new(needles), Needles::new(controls));
    for (place, bytes) in public {
        if let Some(what) = needles.found_in(&bytes).first() {
            bail!("{what} is in the clear in {place}");
        }
    }
    let mut seen = BTreeSet::new();
    for file in folders.iter().map(|f| files_below(f)).collect::<Result<Vec<_>>>()?.concat() {
        let bytes = std::fs::read(&file).with_context(|| file.display().to_string())?;
        if let Some(what) = needles.found_in(&bytes).first() {
            bail!("{what} is in the clear in {}", file.display());
        }
        seen.extend(controls.found_in(&bytes));
    }
    let unseen: Vec<_> = controls.names().filter(|what| !seen.contains(*what)).collect();
    ensure!(unseen.is_empty(), "the control failed, so this search finds nothing: {unseen:?} not found");
    Ok(())
}

/// A put into the bucket without shared realm that was killed when some of it was stored: an upload that
/// stays open, with its keys and pages.
fn open_upload(cluster: &Cluster, text: &[u8]) -> Result<PathBuf> {
    let source = cluster.scratch().join("open");
    std::fs::write(&source, text.repeat((200 << 20) / text.len()))?;
    let before = disks::chunk_bytes(cluster)?;
    let target = format!("dfs://alone/{NAME}-open");
    let mut put = cluster.spawn([Path::new("put"), &source, Path::new(&target)])?;
    until("the put to be under way", Duration::from_secs(60), || {
        ensure!(put.try_wait()?.is_none(), "the put ended before it was killed");
        let written = disks::chunk_bytes(cluster)?.saturating_sub(before);
        ensure!(written >= 60 << 20, "{written} bytes written");
        Ok(())
    })?;
    put.kill()?;
    put.wait()?;
    Ok(source)
}

/// Ends all servers with a signal that writes a core dump if that is allowed. There must be none.
fn abort_all(cluster: &Cluster) -> Result<()> {
    for process in cluster.processes()? {
        cluster.abort(&process.id)?;
    }
    for process in cluster.processes()? {
        until(&format!("{} to be gone", process.id), Duration::from_secs(20), || {
            ensure!(cluster.health(&process.id)? == Health::Gone, "it still runs");
            Ok(())
        })?;
    }
    let core = files_below(&cluster.data_dir())?.into_iter().find(|file| {
        file.file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name == "core" || name.starts_with("core."))
    });
    ensure!(core.is_none(), "a core was written: {core:?}");
    Ok(())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The raw bytes of every master key of the cluster: lines `generation:hex`.
fn master_keys(cluster: &Cluster) -> Result<Vec<Vec<u8>>> {
    let text = std::fs::read_to_string(cluster.data_dir().join("master.key"))?;
    text.lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(_, key)| {
            dfs_types::ids::from_hex::<32>(key.trim())
                .map(|key| key.to_vec())
                .context("a master key is 64 hex digits")
        })
        .collect()
}
