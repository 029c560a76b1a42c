//! The backup that `cluster init` schedules, its findings, a drill, and the check of the recovery kit.

use anyhow::{Result, ensure};

use super::{await_healthy, documented};
use crate::machines::Machine;

pub(super) fn run(a: &Machine) -> Result<()> {
    let listed = documented(a, "cluster backup-schedule ls", "")?;
    let daily = &listed["backups"][0];
    ensure!(daily["name"] == "metadata" && daily["last_success"].is_string(), "{listed}");
    a.run("test -z \"$(find /etc/dfs/backups/metadata /var/backups/dfs -maxdepth 0 -perm /077)\"")?;
    documented(a, "pki check-kit", "$SHARED/recovery-kit")?;
    documented(a, "cluster backup drill", "--kit $SHARED/recovery-kit")?;

    a.run("mv /var/backups/dfs/backup.json . && echo damaged >/var/backups/dfs/backup.json")?;
    a.refuses("dfsctl cluster backup drill", "damaged")?;
    a.refuses("systemctl start dfs-backup@metadata", "damaged")?;
    a.refuses("dfsctl cluster check", "/var/backups/dfs failed")?;
    a.run("mv backup.json /var/backups/dfs/")?;
    documented(a, "cluster backup-schedule run", "metadata")?;
    documented(a, "cluster backup-schedule add", "/var/backups/second --name second --every 6h")?;
    documented(a, "cluster backup-schedule rm", "second")?;
    a.run("test ! -e /etc/dfs/backups/second && test -f /var/backups/second/backup.json")?;
    await_healthy(a)
}
