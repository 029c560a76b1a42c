//! One machine loses each of its disks, and its system (docs/operations/disaster-recovery.md).

use anyhow::{Result, ensure};

use super::{S3_ENV, Writer, growing, mount_new_disk, must_have_all_files, must_have_members};
use crate::joining::{PATIENCE, await_healthy, documented, token, verify_units};
use crate::machines::{Machine, Site};
use crate::wait::until;

const DISKS: [&str; 3] = ["/mnt/disk1", "/mnt/disk 2", "/mnt/disk3"];
const MEMBERS: [&str; 3] = ["a-disk2-meta", "a-disk3-meta", "a-meta"];
const MOVE_KIT: &str = "mv /etc/dfs/recovery-kit $SHARED/kit; dfsctl pki renew";

pub fn three() -> Result<()> {
    let site = Site::build()?;
    let (a, arguments) = (site.boot("a")?, format!("a.example --disk '{}'", DISKS.join(",")));
    DISKS.iter().try_for_each(|disk| mount_new_disk(&a, disk))?;
    let said = a.run(&format!("dfsctl cluster init {arguments}; {MOVE_KIT}"))?;
    ensure!(said.contains("Any one disk may die") && said.contains("/etc/dfs/a-meta/master.key"), "{said}");
    must_have_members(&a, &MEMBERS)?;
    verify_units(&a)?;
    a.run("cp -r /var/backups/dfs $SHARED/backup")?;
    a.refuses("dfsctl leave a-disk2", "also has the metadata of a-disk2-meta")?;
    a.refuses(&format!("dfsctl cluster init {arguments} --kit $SHARED/kit"), "still has its settings")?;

    let writer = Writer::first(&a, S3_ENV)?;
    for disk in DISKS {
        pull(&a, disk)?;
        writer.await_progress()?;
        mount_new_disk(&a, disk)?;
        if disk == DISKS[0] {
            // The two other members have everything, also while they are stopped.
            a.run("systemctl stop dfs-metadata-server@a-disk{2,3}-meta")?;
            a.refuses(
                "dfsctl cluster init a.example --restore $SHARED/backup --kit $SHARED/kit",
                "because a-disk",
            )?;
        }
        documented(&a, "disk replace", &format!("'{disk}'"))?;
        until("all copies", 2 * PATIENCE, || a.run("dfsctl cluster fsck >&2"))?;
    }
    lose_the_system(&a)?;
    writer.stop()?;
    a.refuses(&format!("dfsctl cluster init {arguments}"), "--kit")?;
    a.refuses(
        &format!("dfsctl cluster init {arguments} --kit $SHARED/kit --restore $SHARED/backup"),
        "may be newer",
    )?;
    a.refuses("dfsctl cluster init 10.0.0.1 --disk /mnt/disk1 --kit $SHARED/kit", "was at a.example")?;
    let two = "a.example --kit $SHARED/kit --disk '/mnt/disk3,/mnt/disk 2'";
    let said = a.run(&format!("dfsctl cluster init {two} 2>&1"))?;
    ensure!(said.contains("no disk was named for a-meta a-disk1"), "{said}");
    must_have_all_files(&a)?;
    documented(&a, "cluster init", &format!("{two} --disk /mnt/disk1"))?;
    a.run("dfsctl pki renew")?;
    must_have_members(&a, &MEMBERS)?;

    let [b, _c] = growing::grow(&site, Writer::start(&a)?, ["b", "c"])?;
    a.run("test -z \"$(find /etc/dfs /etc/systemd/system -name '*-disk?-meta*')\"; dfsctl pki renew")?;
    growing::destroy(&site, a, &b)
}

pub fn two() -> Result<()> {
    let site = Site::build()?;
    let (a, init) = (site.boot("a")?, "dfsctl cluster init a.example --disk '/mnt/disk1,/mnt/disk 2'");
    a.run("echo 'LABEL=1 /mnt/disk1 ext4 nofail' >/etc/fstab")?;
    a.refuses(init, "/etc/fstab expects one at /mnt/disk1")?;
    a.run("test -z \"$(ls /mnt/disk1)\"; test ! -e /etc/dfs/recovery-kit")?;
    DISKS[..2].iter().try_for_each(|disk| mount_new_disk(&a, disk))?;
    let said = a.run(&format!("{init}; {MOVE_KIT}"))?;
    ensure!(said.contains("every 5 minutes") && said.contains("written after it is lost"), "{said}");
    let findings = a.json("dfsctl cluster check")?.to_string();
    ensure!(!findings.contains("fault_tolerance") && !findings.contains("backup_"), "{findings}");
    nothing_formats_an_unmounted_disk(&a)?;

    let writer = Writer::first(&a, S3_ENV)?;
    let said = a.run("dfsctl machine restart --wait 1m 2>&1")?;
    ensure!(said.contains("interrupts the service") && !said.contains("may not stop"), "{said}");
    writer.await_progress()?;
    lose_the_system(&a)?;
    writer.stop()?;
    a.run(&format!("{init} --kit $SHARED/kit"))?;
    must_have_all_files(&a)?;

    a.run("grep '00/5:' /etc/systemd/system/dfs-backup@second-disk.timer.d/*; systemctl start dfs-backup@second-disk")?;
    pull(&a, DISKS[0])?;
    let restore = "dfsctl cluster init a=a.example --restore '/mnt/disk 2/metadata/backup' --kit";
    a.refuses(&format!("{restore} $SHARED/kit"), "not mounted")?;
    mount_new_disk(&a, DISKS[0])?;
    a.refuses("dfsctl disk replace /mnt/disk1", "--restore '/mnt/disk 2/metadata/backup'")?;
    a.run(&format!("{restore} $SHARED/kit; dfsctl cluster end-recovery; dfsctl disk replace /mnt/disk1"))?;
    must_have_all_files(&a)?;

    mount_new_disk(&a, DISKS[2])?;
    documented(&a, "disk add", DISKS[2])?;
    must_have_members(&a, &MEMBERS)?;
    a.run("test ! -e /etc/dfs/backups/second-disk")?;
    await_healthy(&a)
}

/// They only warned of a folder on the root file system, and knew no mount units.
fn nothing_formats_an_unmounted_disk(a: &Machine) -> Result<()> {
    a.run("umask 022; mkdir -p /mnt/absent/dfs; ln -s absent/dfs /mnt/link")?;
    a.run("printf '[Mount]\\nWhere=/mnt/absent\\n' >/etc/systemd/system/mnt-absent.mount")?;
    for command in [
        "disk add /mnt/link".to_owned(),
        format!("join {} --disk /mnt/absent/dfs/", token(a, "a.example")?),
        "cluster init a.example --disk /mnt/absent/dfs --restore /var/backups/dfs --kit $SHARED/kit"
            .to_owned(),
    ] {
        a.refuses(&format!("dfsctl {command}"), "mnt-absent.mount expects one at /mnt/absent")?;
    }
    a.run("rmdir /mnt/absent/dfs").map(drop)
}

/// Kills the servers that have their data there, and takes the disk away for good.
fn pull(machine: &Machine, disk: &str) -> Result<()> {
    let line = format!(
        "cd /etc/systemd/system; units=$(grep -l '{disk}' */disk.conf | sed 's|.d/disk.conf||'); \
         for unit in $units; do kill -9 $(cat /run/$unit.pid); done; umount --lazy '{disk}'"
    );
    machine.run(&line).map(drop)
}

/// Leaves the machine as after a new installation, on which the user `dfs` has another id.
fn lose_the_system(machine: &Machine) -> Result<()> {
    let line = "servers=$(cat /run/dfs-*.pid); kill -9 $servers; \
                for pid in $servers; do while test -e /proc/$pid; do sleep 0.05; done; done; \
                find /etc/dfs /etc/systemd/system /var/lib/dfs /var/backups/dfs /run/home -mindepth 1 -delete; \
                rm -r /run/dfs-*; chown -R 4321:4321 /mnt/disk*";
    machine.run(line).map(drop)
}
