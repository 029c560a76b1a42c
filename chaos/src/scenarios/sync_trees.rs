//! One-way syncs, held against rsync, git and real file systems. The scripts are in `chaos/sync/`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::python;
use crate::scenario::Tier;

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

pub const LAST_COPIES: Scenario = Scenario {
    name: "sync-last-copies",
    about: "A first sync, --delete after an incomplete download, another user's open file and lost chunks cost no last copy.",
    run: |_| {
        needs::root()?;
        needs::program(&["ip"], "iproute2")?;
        let (mut isolated, scratch) = (Command::new("unshare"), tempfile::tempdir()?);
        isolated.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
        isolated.arg(needs::program(&["python3"], "python3")?);
        let mut command = python::script_without_cluster(isolated, "sync/last_copies.py", scratch.path())?;
        let output = command.env_remove("DFSCTL_CONFIG").output()?;
        print!("{}", String::from_utf8(checked("last_copies.py", output)?)?);
        Ok(())
    },
    tier: Tier::Ci,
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
