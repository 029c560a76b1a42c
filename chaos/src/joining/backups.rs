//! Scheduled backups of both kinds, their findings, drills, and the check of the recovery kit.

use anyhow::{Result, ensure};

use super::{await_healthy, documented};
use crate::machines::Machine;

pub(super) fn run(a: &Machine) -> Result<()> {
    daily(a)?;
    on_a_mount(a)?;
    of_the_content(a)?;
    await_healthy(a)
}

/// The one that `cluster init` has scheduled.
fn daily(a: &Machine) -> Result<()> {
    let listed = documented(a, "cluster backup-schedule ls", "")?;
    let daily = &listed["backups"][0];
    ensure!(daily["name"] == "metadata" && daily["last_success"].is_string(), "{listed}");
    a.run("test -z \"$(find /etc/dfs/backups/metadata /var/backups/dfs -maxdepth 0 -perm /077)\"")?;
    documented(a, "pki check-kit", "$SHARED/recovery-kit")?;
    documented(a, "cluster backup drill", "--kit $SHARED/recovery-kit")?;
    a.run("cp -r $SHARED/recovery-kit/authority stale; dfsctl key add stale/master.key; sed -i /^1:/d stale/master.key")?;
    a.refuses("dfsctl pki check-kit stale", "lacks the master key")?;
    a.refuses("dfsctl cluster backup drill --kit stale", "lacks the master key")?;
    a.run("dfsctl pki check-kit stale --update; dfsctl cluster backup drill --kit stale; rm -r stale")?;

    a.run("mv /var/backups/dfs/backup.json . && echo damaged >/var/backups/dfs/backup.json")?;
    a.run("dfsctl cluster backup drill && echo damaged >/var/backups/dfs/backup.json.copy")?;
    a.refuses("dfsctl cluster backup drill", "damaged")?;
    a.refuses("systemctl start dfs-backup@metadata", "damaged")?;
    a.refuses("dfsctl cluster check", "/var/backups/dfs failed")?;
    a.run("mv backup.json /var/backups/dfs/")?;
    // The next run replaces files that have rotted.
    a.run("for file in $(find /var/backups/dfs/files -type f ! -empty); do printf '~' 1<>$file; done")?;
    a.refuses("dfsctl cluster backup drill", "damaged")?;
    documented(a, "cluster backup-schedule run", "metadata")?;
    let drilled = documented(a, "cluster backup drill", "")?;
    ensure!(drilled["metadata_only"] == 1, "{drilled}");
    Ok(())
}

fn on_a_mount(a: &Machine) -> Result<()> {
    a.run("mkdir /mnt/share; mount -t tmpfs share /mnt/share")?;
    documented(a, "cluster backup-schedule add", "../../mnt/share/dfs --name second --every 6h")?;
    a.run("mkdir /mnt/aside; mount --bind /mnt/share /mnt/aside; umount /mnt/share")?;
    a.refuses("systemctl start dfs-backup@second", "/mnt/share is not mounted")?;
    a.refuses("dfsctl cluster check", "/mnt/share is not mounted")?;
    a.run("rmdir /mnt/share")?;
    let own = "--config /etc/dfs/backups/second/dfsctl.toml";
    a.refuses("dfsctl cluster backup-schedule rm second --config /nowhere", own)?;
    documented(a, "cluster backup-schedule rm", "second")?;
    a.run("test ! -e /etc/dfs/backups/second; test -f /mnt/aside/dfs/backup.json; umount /mnt/aside; rmdir /mnt/aside")?;
    let keys = a.run("dfsctl apikey ls")?;
    ensure!(keys.contains("schedule metadata") && !keys.contains("schedule second"), "{keys}");
    Ok(())
}

/// The only S3 server on this network is the cluster's own.
fn of_the_content(a: &Machine) -> Result<()> {
    let add = ". /etc/dfs/admin/s3.env; dfsctl cluster backup-schedule add --content s3://offsite/dfs --keep-last 1 2>&1";
    a.refuses(add, "offsite")?;
    a.run("test ! -e /etc/dfs/backups/content; dfsctl bucket create offsite")?;
    let said = a.run(add)?;
    ensure!(said.contains("the cluster's own gateway"), "{said}");
    a.run("test -L /etc/systemd/system/timers.target.wants/dfs-backup@content.timer")?;

    // From here on, nothing in the environment names the server, its CA or a key.
    a.run("sed -i \"/SECRET/s/='/='x/\" /etc/dfs/backups/content/s3.env")?;
    a.refuses("systemctl start dfs-backup@content", "SignatureDoesNotMatch")?;
    a.refuses("dfsctl cluster check", "s3://offsite/dfs failed")?;
    a.run(add)?;
    a.run("systemctl start dfs-backup@content")?;
    a.refuses("dfsctl cluster check", "s3://offsite/dfs is in this cluster itself")?;
    let snapshots = a.run("dfsctl ls dfs://offsite/dfs/snapshots/")?;
    ensure!(snapshots.matches("Z-").count() == 1, "{snapshots}");
    let drilled = documented(a, "cluster backup drill", "--kit $SHARED/recovery-kit")?;
    ensure!(
        drilled["backup"] == "s3://offsite/dfs" && drilled["verified"] == drilled["sampled"],
        "{drilled}"
    );
    ensure!(drilled["verified_bytes"].as_u64() >= Some(1_000_000), "{drilled}");
    let keys = a.run("dfsctl apikey ls")?;
    ensure!(keys.matches("schedule content").count() == 1, "the replaced schedule kept its key: {keys}");
    // On a machine with no other key. A key cannot revoke itself.
    let said = a.run(
        "dfsctl --config /etc/dfs/backups/content/dfsctl.toml cluster backup-schedule rm content 2>&1",
    )?;
    ensure!(said.contains("is not revoked") && said.contains("has ended"), "{said}");
    a.run("dfsctl rm -r --purge dfs://offsite/").map(drop)
}
