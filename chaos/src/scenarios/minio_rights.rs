//! The same rights as at a real MinIO, after an import and after the same `mc admin` lines. The oracle is in `chaos/policies/`.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{Scenario, amount};
use crate::faults::needs;
use crate::python;
use crate::scenario::{Need, Tier, Weight};

pub const CASES: Scenario = Scenario {
    name: "minio-rights-cases",
    about: "A fixed script shows each named difference from MinIO, and that policies are otherwise read as MinIO reads them. \
            Another import leaves a secret that was replaced here.",
    run: |_| {
        run("policies/replaced_secret.py", |command| command)?;
        run(ORACLE, |command| command.arg("cases"))
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const SEEDS: Scenario = Scenario {
    name: "minio-rights-seeds",
    about: "Seeded users, keys, sessions and policies get the same responses from MinIO, from a cluster that has imported it, \
            and from one that `mc admin` has set up. REST and gRPC allow no more than S3.",
    run: |_| {
        let usual = || format!("0..{}", amount("CHAOS_POLICY_SEEDS", 1, 3));
        let seeds = std::env::var("CHAOS_SEEDS").unwrap_or_else(|_| usual());
        run(ORACLE, |command| command.env("CHAOS_SEEDS", seeds))
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const UPGRADE: Scenario = Scenario {
    name: "minio-rights-upgrade",
    about: "Users that a former release has imported keep their rights through the upgrade. Another `import finish` changes \
            them only to those at MinIO.",
    run: |_| {
        let Some(former) = std::env::var_os(needs::FORMER_PROGRAMS) else {
            return needs::missing(
                "it needs the programs of a former release, which `make test-upgrade` builds",
            );
        };
        let former = std::fs::canonicalize(former)?;
        run("policies/upgrade.py", |command| command.env(needs::FORMER_PROGRAMS, former))
    },
    weight: Weight::Busy,
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

const ORACLE: &str = "policies/oracle.py";

/// The script starts its own servers. Its namespaces end them with it, and leave them no route out.
fn run(script: &str, adjust: impl FnOnce(&mut Command) -> &mut Command) -> Result<()> {
    needs::root()?;
    needs::program(&["ip"], "iproute2")?;
    let (mut isolated, scratch) = (Command::new("unshare"), tempfile::tempdir()?);
    isolated
        .args(["--net", "--pid", "--kill-child", "--mount-proc"])
        .arg(needs::installed("venv.sh", "chaos/s3/requirements.txt")?);
    let mut command = python::script_without_cluster(isolated, script, scratch.path())?;
    command
        .env("MINIO", needs::installed("programs.sh", "chaos/s3/minio.txt")?.join("minio"))
        .env("MC", needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc"));
    ensure!(adjust(&mut command).status()?.success(), "{script} has failed: see above");
    Ok(())
}
