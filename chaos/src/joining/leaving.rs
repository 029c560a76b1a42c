//! Nothing that is needed goes with a disk or a machine.

use anyhow::{Result, ensure};

use super::{PATIENCE, documented};
use crate::machines::Machine;
use crate::wait::until;

/// `d` has no admin key but that of a backup schedule, and all its servers are removed.
pub(super) fn a_removed_machine(a: &Machine, d: &Machine) -> Result<()> {
    let kit = "--config $SHARED/recovery-kit/client/dfsctl.toml";
    d.run(&format!("dfsctl {kit} cluster backup-schedule add /var/backups/of-d --name of-d"))?;
    documented(d, "leave", "")?;
    d.run("test -z \"$(find /etc/dfs -name '*.toml' -o -name 'd-*' -o -name api.key)\"")?;
    d.run("test -z \"$(find /etc/systemd/system -name 'dfs-*')\"")?;
    d.run("test -e /mnt/disk1/IDENTITY && test -e /var/backups/of-d/backup.json")?;
    a.refuses("dfsctl cluster check", "/var/backups/of-d has ended")?;
    a.run("dfsctl cluster backup-schedule rm of-d")?;
    let schedules = a.run("dfsctl cluster backup-schedule ls")?;
    ensure!(!schedules.contains("of-d"), "{schedules}");
    Ok(())
}

/// `g` is a whole cluster, with one copy of holiday.jpg.
pub(super) fn the_last_copy_and_the_last_machine(g: &Machine) -> Result<()> {
    let stop = "systemctl stop dfs-chunk-server@g-disk1";
    g.run(&format!("{stop} && mv /mnt/disk1 /mnt/old && mkdir /mnt/disk1"))?;
    let is_needed = "cannot be read from the other nodes";
    g.refuses("dfsctl disk replace /mnt/disk1/ --on-root", is_needed)?;
    g.refuses("dfsctl node replace g-disk1 --if-redundant", is_needed)?;
    g.run(&format!("{stop} && rm -r /mnt/disk1 && mv /mnt/old /mnt/disk1"))?;
    g.run("systemctl start dfs-chunk-server@g-disk1")?;
    until("the old disk", PATIENCE, || {
        g.run("dfsctl cat dfs://photos/holiday.jpg | cmp - $SHARED/holiday.jpg")
    })?;

    g.refuses("dfsctl machine remove g-disk1", "0 would be left")?;
    g.refuses("dfsctl leave", "no quorum")?;
    documented(g, "leave", "--force")?;
    g.run("cmp /etc/dfs/former/*/g-meta/master.key /etc/dfs/recovery-kit/authority/master.key")?;
    g.run("test -e /etc/dfs/former/*/backups/metadata/schedule.json && test ! -e /etc/dfs/backups/metadata")?;
    g.run("test -e /mnt/disk1/IDENTITY && test -z \"$(find /etc/systemd/system -name 'dfs-*')\"").map(drop)
}
