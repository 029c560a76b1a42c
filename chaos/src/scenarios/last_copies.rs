//! No command with its default flags destroys the last copy of a file. The oracle is in `chaos/last_copies/`.

use std::process::Command;

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::cluster::checked;
use crate::faults::needs;
use crate::python;
use crate::scenario::{Tier, Weight};

pub const SEEDS: Scenario = Scenario {
    name: "last-copy-seeds",
    about: "After seeded syncs, mirror passes, bucket deletions, key rotations and backups, every acknowledged content can \
            still be read.",
    run: seeds,
    tier: Tier::Ci,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

/// The script starts its own clusters. Its namespaces end all servers with it.
fn seeds(_: &Context) -> Result<()> {
    needs::root()?;
    needs::program(&["ip"], "iproute2")?;
    let (mut isolated, scratch) = (Command::new("unshare"), tempfile::tempdir()?);
    isolated.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
    isolated.arg(needs::installed("venv.sh", "chaos/s3/requirements.txt")?);
    let mut command = python::script_without_cluster(isolated, "last_copies/seeds.py", scratch.path())?;
    command.env("CHAOS_STEPS", amount("CHAOS_STEPS", 30, 120).to_string()).env("HOME", scratch.path());
    print!("{}", String::from_utf8(checked("seeds.py", command.output()?)?)?);
    Ok(())
}
