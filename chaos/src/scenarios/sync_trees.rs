//! One-way syncs, held against rsync, git and real file systems. The scripts are in `chaos/sync/`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::python;

pub const TREES: Scenario = Scenario {
    name: "sync-trees",
    about: "Random trees that are synced up and down equal those of rsync -a --delete, excludes equal git's, and a git \
            repository stays one.",
    run: |context| {
        needs::file(&["/usr/bin/rsync"], "rsync")?;
        needs::file(&["/usr/bin/git", "/usr/local/bin/git"], "git")?;
        run_script(context, "trees.py")
    },
    ..Scenario::DEFAULT
};

pub const EXFAT: Scenario = Scenario {
    name: "sync-exfat",
    about: "A sync with a real exFAT follows renames that change only the case, spreads no modes and names what it cannot \
            hold. A missing mount is refused.",
    run: |context| {
        needs::root()?;
        if !["/dev/fuse", "/dev/loop-control"].iter().all(|device| Path::new(device).exists()) {
            return needs::missing("it needs FUSE and loop devices");
        }
        needs::file(&["/usr/sbin/mkfs.exfat", "/sbin/mkfs.exfat"], "exfatprogs")?;
        needs::file(&["/usr/sbin/mount.exfat-fuse", "/sbin/mount.exfat-fuse"], "exfat-fuse")?;
        run_script(context, "exfat.py")
    },
    ..Scenario::DEFAULT
};

fn run_script(context: &Context, script: &str) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let mut command = python::script(Command::new(python), &format!("sync/{script}"), &cluster);
    command
        .envs(cluster.s3_variables()?)
        .env("ROUNDS", amount("CHAOS_SYNC_ROUNDS", 12, 300).to_string())
        .env("SEED", context.seed.to_string());
    print!("{}", String::from_utf8(checked(script, command.output()?)?)?);
    Ok(())
}
