//! The same content is stored, and sent, once per realm.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::disks;

pub const SAME_CONTENT_TWICE: Scenario = Scenario {
    name: "same-content-twice",
    about: "Content that is put a second time sends no chunk bytes, unless another user puts it.",
    run: same_content_twice,
    ..Scenario::DEFAULT
};

fn same_content_twice(context: &Context) -> Result<()> {
    const LENGTH: u64 = 40 << 20;
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let scratch = cluster.scratch();
    let source = scratch.join("source");
    content::write_file(&source, context.seed, "twice", LENGTH)?;
    cluster.dfsctl(["bucket", "create", "mine"])?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://mine/first")])?;
    let once = disks::three_copies(&cluster)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://mine/second")])?;
    let twice = disks::three_copies(&cluster)?;
    ensure!(once == twice, "the second put stored chunks: {} before, {} after", once.len(), twice.len());

    let key = scratch.join("other.key");
    cluster.dfsctl([
        Path::new("user"),
        Path::new("add"),
        Path::new("other"),
        Path::new("--key-file"),
        &key,
    ])?;
    let theirs_config = scratch.join("dfsctl.toml");
    std::fs::write(&theirs_config, cluster.config_of_user(&key)?)?;
    let as_other = |words: &[&Path]| {
        let mut command = cluster.command(words);
        command.env("DFSCTL_CONFIG", &theirs_config);
        checked("dfsctl as another user", command.output()?)
    };
    as_other(&[Path::new("bucket"), Path::new("create"), Path::new("theirs")])?;
    as_other(&[Path::new("put"), &source, Path::new("dfs://theirs/first")])?;
    let theirs = disks::copies(&cluster, &[])?;
    ensure!(
        theirs.len() == 2 * once.len(),
        "another user's put of the same content left {} chunks, {} before",
        theirs.len(),
        once.len()
    );
    let peek = as_other(&[Path::new("cat"), Path::new("dfs://mine/first")]);
    ensure!(peek.is_err(), "another user read a file of mine");
    let back = scratch.join("back");
    as_other(&[Path::new("get"), Path::new("dfs://theirs/first"), &back])?;
    content::check_file(&back, context.seed, "twice", LENGTH).context("their file")
}
