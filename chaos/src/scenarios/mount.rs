//! `dfsctl mount` under real programs and faults. The scripts are in `chaos/mount/`; `CHAOS_CASES` names single cases of one.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions};
use crate::faults::needs;
use crate::python;
use crate::scenario::{Need, Tier, Weight};

/// A script's exit code if no case has failed, but this machine cannot run one.
const LACKS: i32 = 69;

pub const POSIX: Scenario = Scenario {
    name: "mount-posix",
    about: "fsx finds no wrong byte in a mount, and each failure of pjdfstest follows from a documented rule.",
    run: |context| {
        needs::file(&["/usr/include/sys/acl.h"], "libacl1-dev")?;
        let tools = needs::installed("crates.sh", "chaos/mount/crates.txt")?;
        run_script(context, "conformance.py", &one_member(), Some(&tools))
    },
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const PROGRAMS: Scenario = Scenario {
    name: "mount-programs",
    about: "git, rsync, tar, a Python virtual environment, SQLite and ffmpeg work in a mount, also for a user who may only \
            write.",
    run: |context| {
        needs::file(&["/usr/bin/git", "/usr/local/bin/git"], "git")?;
        needs::file(&["/usr/bin/rsync"], "rsync")?;
        needs::file(&["/usr/bin/ffmpeg"], "ffmpeg")?;
        run_script(context, "programs.py", &one_member(), None)
    },
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const SHARING: Scenario = Scenario {
    name: "mount-sharing",
    about: "Two mounts see each other's changes, and keep both contents in a race. sync sees the same modes and times. The \
            guide's line of fstab, an inherited descriptor and a mount without root work, and so do buckets with versioning, \
            an erasure code or compression. A save in vim keeps a file's link and history.",
    run: |context| {
        needs::file(&["/usr/bin/vim"], "vim")?;
        needs::file(&["/usr/bin/fusermount3", "/bin/fusermount3"], "fuse3")?;
        run_script(context, "sharing.py", &one_member().gateways(1), None)
    },
    ..Scenario::DEFAULT
};

pub const FAULTS: Scenario = Scenario {
    name: "mount-faults",
    about: "Closed files survive kills of the mount, the leader and a node. An outage, a full quota and a revoked key give \
            their errno, and what was written is committed later.",
    run: |context| run_script(context, "faults.py", &ClusterOptions::default(), None),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const PROMISES: Scenario = Scenario {
    name: "mount-promises",
    about: "Shells, rsync, tail and tar cannot break what the mount's guide promises: no half file replaces a whole one, open \
            files follow other mounts, locks exclude between them, and a change costs what it changes. Keys, fstab's contexts \
            and `spool discard` work.",
    run: |context| {
        needs::file(&["/usr/bin/rsync"], "rsync")?;
        run_script(context, "promises.py", &one_member().gateways(1), None)
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const RANDOM: Scenario = Scenario {
    name: "mount-random",
    about: "Processes make seeded calls on two mounts and a local folder, under signals, and all three end equal. An S3 \
            reader never sees a rewrite that was not closed or synced, also when a signal stops the mount.",
    run: |context| run_script(context, "random_calls.py", &one_member().gateways(1), None),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const TWIN: Scenario = Scenario {
    name: "mount-twin",
    about: "Two mounts and dfsctl take seeded steps, and a local folder repeats each. No descriptor or directory reaches \
            another file, no inode number stands for two, no write is lost, and locks exclude as on the disk.",
    run: |context| run_script(context, "twin.py", &one_member(), None),
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const IDENTITY: Scenario = Scenario {
    name: "mount-identity",
    about: "A file is the same file after a rename, and another after it is replaced: for SQLite, lock files, tar, symlinks \
            and a job in a folder. A draft keeps its bytes and its mode when its source or its mount goes.",
    run: |_| {
        // It starts a cluster whose garbage collection is quick, on the default ports of a network of its own.
        needs::program(&["ip"], "iproute2")?;
        let (python, folder) = (python::for_mounts(false)?, tempfile::tempdir()?);
        let mut isolated = Command::new("unshare");
        isolated.args(["--net", "--pid", "--kill-child", "--mount-proc"]).arg(python).arg("-u");
        let status = python::script_without_cluster(isolated, "mount/identity.py", folder.path())?
            .args(cases())
            .env_remove("DFSCTL_CONFIG")
            .env("ROUNDS", amount("CHAOS_MOUNT_ROUNDS", 1, 10).to_string())
            .status()?;
        ensure!(status.success(), "identity.py: {status}");
        Ok(())
    },
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const LOCKS: Scenario = Scenario {
    name: "mount-locks",
    about: "SQLite and a counter under flock lose no update between mounts, also when a mount is frozen past its lease, or \
            killed, and when the leader changes.",
    run: |context| run_script(context, "leases.py", &ClusterOptions::default().gateways(1), None),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const RENAMES: Scenario = Scenario {
    name: "mount-renames",
    about: "A mount and `mv -r` rename a folder of thousands of files, under writers and a change of leader. Each file is \
            live under exactly one name, no write is lost, and the grants follow.",
    run: |context| run_script(context, "renames.py", &ClusterOptions::default().gateways(1), None),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const UPGRADE: Scenario = Scenario {
    name: "mount-upgrade",
    about: "Mounts work with the servers of a former release, and stay mounted through the upgrade. Their locks exclude \
            each other once the feature level is raised.",
    run: |context| {
        let Some(former) = std::env::var_os(needs::FORMER_PROGRAMS) else {
            return needs::missing(
                "it needs the programs of a former release, which `make test-upgrade` builds",
            );
        };
        let python = python::for_mounts(false)?;
        let cluster = Cluster::prepare(&ClusterOptions::default())?;
        cluster.up_with(&Path::new(&former).canonicalize()?)?;
        run_on(&cluster, context, &python, "upgrade.py", None)
    },
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

fn cases() -> Vec<String> {
    std::env::var("CHAOS_CASES").unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

fn one_member() -> ClusterOptions {
    ClusterOptions::default().metadata(1)
}

fn run_script(context: &Context, script: &str, options: &ClusterOptions, tools: Option<&Path>) -> Result<()> {
    let python = python::for_mounts(options.gateways > 0)?;
    run_on(&Cluster::start(options)?, context, &python, script, tools)
}

fn run_on(
    cluster: &Cluster,
    context: &Context,
    python: &Path,
    script: &str,
    tools: Option<&Path>,
) -> Result<()> {
    let status = python::script(python::with_own_mounts(python), &format!("mount/{script}"), cluster)
        .args(cases())
        // A virtual environment on the mount writes its bytecode there.
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .envs(tools.map(|tools| ("TOOLS", tools)))
        .env("FSX_OPERATIONS", amount("CHAOS_FSX_OPERATIONS", 2000, 100_000).to_string())
        .env("FILES", amount("CHAOS_MOUNT_FILES", 30, 1500).to_string())
        .env("ROUNDS", amount("CHAOS_MOUNT_ROUNDS", 1, 10).to_string())
        .env("LARGE_FOLDER", amount("CHAOS_LARGE_FOLDER", 2500, 20_000).to_string())
        .env("DATA_DIR", cluster.data_dir())
        .env("SEED", context.seed.to_string())
        .status()?;
    if status.code() == Some(LACKS) {
        return needs::missing(format!("see the line with LACKS of {script}"));
    }
    ensure!(status.success(), "{script}: {status}");
    Ok(())
}
