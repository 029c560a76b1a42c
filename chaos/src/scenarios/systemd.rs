//! The manual on machines with a real systemd. The steps are in `chaos/systemd/`, and people run them by hand too.

use anyhow::Result;

use super::{Context, Scenario, containers};
use crate::faults::needs;

pub const SYSTEMD_WALK: Scenario = Scenario {
    name: "systemd-walk",
    about: "Three Debian machines with systemd follow the manual: set-up, a reboot, new disks, a dead machine, an upgrade from \
            release 0.9 under load without a failed request, backups, and the loss of all machines.",
    run,
};

fn run(context: &Context) -> Result<()> {
    needs::root()?;
    needs::file(&["/usr/bin/systemd-nspawn"], "systemd-container")?;
    needs::file(&["/usr/sbin/debootstrap"], "debootstrap")?;
    needs::file(&["/usr/sbin/ip", "/sbin/ip"], "iproute2")?;
    needs::file(&["/usr/sbin/mkfs.ext4", "/sbin/mkfs.ext4"], "e2fsprogs")?;
    containers::script("../chaos/systemd/walk.py", &["--seed", &context.seed.to_string()])
}
