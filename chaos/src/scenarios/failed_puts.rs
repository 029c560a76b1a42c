//! Puts that are cut, refused or made onto rotten copies. The cases are in `chaos/s3/failed_puts.py`.

use std::process::Command;

use anyhow::Result;

use super::{Context, Scenario};
use crate::cluster::checked;
use crate::faults::needs;
use crate::python;
use crate::scenario::Tier;

pub const FAILED_PUTS: Scenario = Scenario {
    name: "failed-puts",
    about: "Cut and refused puts give their space back, and full disks give 507. A put onto rotten copies mends them, and a \
            commit over REST succeeds only with checked secrets.",
    run: failed_puts,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

/// The script starts its own servers. Its namespaces end them with it.
fn failed_puts(_: &Context) -> Result<()> {
    needs::root()?;
    needs::program(&["ip"], "iproute2")?;
    let (mut isolated, scratch) = (Command::new("unshare"), tempfile::tempdir()?);
    isolated
        .args(["--net", "--pid", "--kill-child", "--mount-proc"])
        .arg(needs::installed("venv.sh", "chaos/s3/requirements.txt")?);
    let mut command = python::script_without_cluster(isolated, "s3/failed_puts.py", scratch.path())?;
    print!(
        "{}",
        String::from_utf8(checked("failed_puts.py", command.env_remove("DFSCTL_CONFIG").output()?)?)?
    );
    Ok(())
}
