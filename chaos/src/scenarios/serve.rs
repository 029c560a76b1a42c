//! `dfsctl serve`, in namespaces that give it its default ports and end all that it starts. The scripts are in `chaos/serve/`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Scenario, amount};
use crate::cluster::{binaries, checked};
use crate::faults::{clock, needs};
use crate::scenario::{Tier, Weight};

pub const SUPERVISION: Scenario = Scenario {
    name: "serve",
    about: "serve restarts dead servers, outlasts kill -9, runs as PID 1 of any user, takes more disks and another host, and \
            refuses folders that are not its own.",
    run: |_| run_script("supervision.py"),
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const DISKS: Scenario = Scenario {
    name: "serve-disks",
    about: "Each of three disks dies under load and is replaced, and no acknowledged file is lost. With two, the backup brings \
            the metadata back.",
    run: |_| run_on_ext4("disk_loss.py", &[]),
    ..Scenario::DEFAULT
};

pub const FIRST_LAYOUT: Scenario = Scenario {
    name: "serve-first-layout",
    about: "The first start on five data disks and a metadata disk chooses an erasure code, and keeps metadata and chunks apart. \
            The backup that it names replaces the metadata disk.",
    run: |_| run_script("first_layout.py"),
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const DEFAULT_CODE: Scenario = Scenario {
    name: "serve-default-code",
    about: "Only the first start on enough devices chooses an erasure code. With twelve disks, busy uploads store at most 1.5 bytes \
            for a byte.",
    run: |_| run_script("default_code.py"),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const TWO_DEAD_DISKS: Scenario = Scenario {
    name: "serve-two-dead-disks",
    about: "Under load, two of twelve data disks die, or the one or two metadata disks. No chunk is lost, and the printed commands \
            lose no more writes than the greeting has said.",
    run: |context| {
        let mut variables = given(&["CHAOS_FULL"]);
        variables.push(("CHAOS_SEED", context.seed.to_string()));
        run_on_ext4("two_dead_disks.py", &variables)
    },
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const METADATA_DISK: Scenario = Scenario {
    name: "serve-metadata-disk",
    about: "Metadata disks are forgotten, mixed up, added, lost, put back and removed. No slip costs more than the start has said, \
            and each printed way back works.",
    run: |_| run_script("metadata_disk.py"),
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const IDLE_DISKS: Scenario = Scenario {
    name: "serve-idle-disks",
    about: "Idle disks with only chunks get no write, and those with metadata few flushes. Links expire meanwhile, and metadata \
            that is put back is found out.",
    run: |_| run_on_ext4("idle_disks.py", &given(&["CHAOS_FULL", "CHAOS_SECONDS"])),
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const FULL_DISK: Scenario = Scenario {
    name: "serve-full-disk",
    about: "An operator whose disks are full does only what the programs print, and gets space. A server takes about as much as it \
            has said.",
    run: |_| run_on_ext4("full_disk.py", &[]),
    ..Scenario::DEFAULT
};

pub const READ_ONLY_DISK: Scenario = Scenario {
    name: "serve-read-only-disk",
    about: "A disk of serve becomes read-only. Files are still read, also if it has the only metadata server, and writes return \
            once it is repaired.",
    run: |_| run_on_ext4("read_only_disk.py", &[]),
    ..Scenario::DEFAULT
};

pub const RESTORE: Scenario = Scenario {
    name: "serve-restore",
    about: "After the loss of every disk, serve restores its content backup onto new folders, also when it is killed meanwhile, and \
            clients keep their key pair.",
    run: |_| run_script("restore.py"),
    ..Scenario::DEFAULT
};

pub const HISTORIES: Scenario = Scenario {
    name: "serve-histories",
    about: "A disk is put back, returns after a restore, or a backup from before the growth is restored beside healthy machines. No \
            chunk is deleted, and the printed remedies bring the newer files back.",
    run: |_| run_script("histories.py"),
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const LIFE: Scenario = Scenario {
    name: "serve-life",
    about: "A seeded life of one machine, full of slips. Its operator does only what the programs print. No acknowledged file is \
            lost, and every printed promise is true.",
    run: |_| run_with_clock("life.py"),
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const PROMISES: Scenario = Scenario {
    name: "serve-promises",
    about: "What serve, cluster check and node replace --if-redundant say about the loss of a disk is true when they say it, after \
            disks are added, removed or stopped.",
    run: |_| run_script("promises.py"),
    ..Scenario::DEFAULT
};

pub const REVOCATIONS: Scenario = Scenario {
    name: "serve-revocations",
    about: "Access can be revoked while a rollback keeps the cluster from taking writes, and stays revoked whichever side is kept.",
    run: |_| run_script("revocations.py"),
    ..Scenario::DEFAULT
};

pub const SYNC_ROLLBACK: Scenario = Scenario {
    name: "serve-sync-rollback",
    about: "The metadata goes back in time under every kind of sync, unnoticed and suspected. No folder loses a last copy.",
    run: |_| run_script("sync_rollback.py"),
    ..Scenario::DEFAULT
};

pub const FOREIGN_DISK: Scenario = Scenario {
    name: "serve-foreign-disk",
    about: "Another server's disk is mounted, renamed or linked at the path of a running disk, and nothing is written to it.",
    run: |_| run_script("foreign_disk.py"),
    ..Scenario::DEFAULT
};

pub const SLIPS: Scenario = Scenario {
    name: "serve-slips",
    about: "A value after a switch, other folders in the unit, a damaged serve.json, the entries of a NAS, and a stop during \
            downloads.",
    run: |_| run_script("slips.py"),
    ..Scenario::DEFAULT
};

pub const MASTER_KEYS: Scenario = Scenario {
    name: "serve-master-keys",
    about: "Master keys are added on the wrong disks and at the wrong times, and no restore fails for it.",
    run: |_| run_script("master_keys.py"),
    ..Scenario::DEFAULT
};

pub const WRONG_CLOCK: Scenario = Scenario {
    name: "serve-wrong-clock",
    about: "serve starts with a wrong clock, which is then set. It needs no restart.",
    run: |_| run_with_clock("wrong_clock.py"),
    ..Scenario::DEFAULT
};

pub const LEFT_KEYS: Scenario = Scenario {
    name: "serve-left-keys",
    about: "A copy of the kit outlives the first machine, and the keys on removed disks do not.",
    run: |_| run_script("left_keys.py"),
    ..Scenario::DEFAULT
};

pub const IP_FAMILIES: Scenario = Scenario {
    name: "ip-families",
    about: "Servers that listen on [::] work over IPv4 and IPv6, also where IPv6 is off or not in the kernel.",
    run: |_| run_script("ip_families.py"),
    ..Scenario::DEFAULT
};

pub const CSI_PROVISIONER: Scenario = Scenario {
    name: "csi-provisioner",
    about: "Beside 10,000 foreign claims and volumes of a mock API, the provisioner stays small, outlasts broken and expired \
            watches, and tags buckets with their claims.",
    run: |_| run_script("provisioner.py"),
    ..Scenario::DEFAULT
};

pub const EMPTIED_BUCKET: Scenario = Scenario {
    name: "emptied-bucket",
    about: "A bucket with a large trash is deleted in one request, purged, and made again at once. The leader is killed during the purge, \
            and all chunks go that no other bucket has.",
    run: |_| {
        let files = amount("CHAOS_DELETED_FILES", 3000, 100_000);
        run_script_with("emptied_bucket.py", &[("CHAOS_DELETED_FILES", files.to_string())])
    },
    ..Scenario::DEFAULT
};

pub const DELETED_BUCKETS: Scenario = Scenario {
    name: "deleted-buckets",
    about: "A bucket that S3 deletes is restored with its trash, and only its owner or an administrator purges it. Lifecycle \
            rules keep what they promise, and their files are read exactly or refused.",
    run: |_| run_script_with("deleted_buckets.py", &[]),
    ..Scenario::DEFAULT
};

pub const EXPIRY: Scenario = Scenario {
    name: "lifecycle-keeps-up",
    about: "Under puts at half of the highest rate, lifecycle rules, the trash and garbage collection leave no growing backlog, \
            and a small bucket beside them expires on time.",
    run: |_| {
        let names = ["CHAOS_FULL", "CHAOS_SECONDS", "CHAOS_OBJECT_BYTES", "CHAOS_TRASH_SECONDS"];
        run_script_with("expiry.py", &given(&names))
    },
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

pub const BENCH_CLUSTER: Scenario = Scenario {
    name: "bench-cluster",
    about: "dfsctl bench cluster measures a new server without arguments, counts refusals, notices wrong content, and leaves \
            nothing behind after signals and failures. It deletes no object that it did not put.",
    run: |_| run_script("bench_cluster.py"),
    ..Scenario::DEFAULT
};

pub const BUSY_NODES: Scenario = Scenario {
    name: "busy-nodes",
    about: "Gateways with much memory send a burst of large puts and gets to chunk servers with the least. Nothing is refused, and \
            no replica or shard is left to repair. serve divides the machine's memory among its chunk servers.",
    run: |_| {
        let full = std::env::var("CHAOS_FULL").unwrap_or_default();
        run_script_with("busy_nodes.py", &[("CHAOS_FULL", full)])
    },
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

pub const BUSY_GATEWAY: Scenario = Scenario {
    name: "busy-gateway",
    about: "64 puts at once make the same chunks as each alone, also from slow clients. Paused readers cost another get no disk \
            reads. With CHAOS_FULL, 1,000 stalled connections fit into the least memory_bytes and raise its finding.",
    run: |_| {
        let full = std::env::var("CHAOS_FULL").unwrap_or_default();
        run_script_with("busy_gateway.py", &[("CHAOS_FULL", full)])
    },
    tier: Tier::Ci,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

/// Those of these variables that are set.
fn given(names: &[&'static str]) -> Vec<(&'static str, String)> {
    names.iter().filter_map(|name| Some((*name, std::env::var(name).ok()?))).collect()
}

fn run_on_ext4(script: &str, variables: &[(&str, String)]) -> Result<()> {
    if !Path::new("/dev/loop-control").exists() {
        return needs::missing("it needs loop devices");
    }
    needs::program(&["mkfs.ext4"], "e2fsprogs")?;
    run_script_with(script, variables)
}

fn run_with_clock(script: &str) -> Result<()> {
    needs::file(clock::LIBRARY, "libfaketime")?;
    run_script(script)
}

fn run_script(script: &str) -> Result<()> {
    run_script_with(script, &[])
}

fn run_script_with(script: &str, variables: &[(&str, String)]) -> Result<()> {
    needs::root()?;
    needs::program(&["ip"], "iproute2")?;
    needs::program(&["ps"], "procps")?;
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let (chaos, scratch) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir()?);
    let mut command = Command::new("unshare");
    command
        .args(["--net", "--pid", "--kill-child", "--mount-proc"])
        .arg(python)
        .arg(chaos.join("serve").join(script))
        .env_clear()
        .envs(
            ["PATH", "CHAOS_CASES", "CHAOS_SEEDS", "CHAOS_MINUTES", "CHAOS_JOBS", "DFS_TEST_RUN"]
                .into_iter()
                .filter_map(|name| Some((name, std::env::var_os(name)?))),
        )
        .envs([("AWS_EC2_METADATA_DISABLED", "true"), ("PYTHONDONTWRITEBYTECODE", "1")])
        .envs(variables.iter().cloned())
        .env("PYTHONPATH", chaos.join("python"))
        .env("DFSCTL", binaries()?.join("dfsctl"))
        .env("HOME", scratch.path().join("home"))
        .current_dir(scratch.path());
    print!("{}", String::from_utf8(checked(script, command.output()?)?)?);
    Ok(())
}
