//! A cluster that has grown from `dfsctl serve` loses a disk of its first machine, and another machine is replaced around its
//! disk. Every case runs, also after one has failed.

use anyhow::{Context as _, Result, ensure};

use super::{Writer, growing, mount_new_disk, must_have_all_files, must_have_members};
use crate::joining::retiring::{await_state, verdict};
use crate::joining::{PATIENCE, WaitingJoin};
use crate::machines::{Machine, Site};
use crate::wait::until;

pub fn run() -> Result<()> {
    let site = Site::build()?;
    let a = site.boot("a")?;
    ["/mnt/disk1", "/mnt/disk2", "/mnt/disk3"].iter().try_for_each(|disk| mount_new_disk(&a, disk))?;
    a.run("dfsctl serve /mnt/disk{1,2,3} --host a.example >/run/serve.log 2>&1 &")?;
    until("the server", PATIENCE, || a.run("dfsctl serve --check"))?;
    let [b, c] = growing::grow(&site, Writer::first(&a, "/mnt/disk1/metadata/s3.env")?, ["b", "c"])?;
    let d = site.boot("d")?;
    verdict([
        the_ports_are_the_same(&a).context("the ports are the same"),
        a_backup_outlives_the_first_machine(&a, &b).context("a backup outlives the first machine"),
        an_adopted_disk_stays(&a, &c, &d).context("an adopted disk stays"),
        the_member_outlives_its_disk(&a).context("the member outlives its disk"),
        must_have_all_files(&b),
    ])
}

/// The joined gateways had no console, and served share links at the console's port.
fn the_ports_are_the_same(a: &Machine) -> Result<()> {
    let link = a.run("dfsctl share dfs://photos/$(ls $SHARED/acknowledged | head -n 1)")?;
    let link = link.split_whitespace().find(|word| word.starts_with("https://")).context("a link")?;
    let curl = "curl -sS --fail --cacert $SHARED/ca.pem";
    a.run(&format!("{curl} -o shared '{}'", link.replace("a.example", "b.example")))?;
    a.run(&format!("cmp <({curl} https://a.example:9001/) <({curl} https://b.example:9001/)")).map(drop)
}

fn a_backup_outlives_the_first_machine(a: &Machine, b: &Machine) -> Result<()> {
    let finding = || {
        let checked = a.json("dfsctl cluster check")?;
        let mut warnings = checked["warnings"].as_array().into_iter().flatten();
        anyhow::Ok(warnings.find(|warning| warning["code"] == "backup_same_machine").cloned())
    };
    let found = finding()?.context("no finding")?;
    let command =
        found["remedy"].as_str().and_then(|remedy| remedy.split('`').nth(1)).context("a command")?;
    let has_members = "grep c.example /mnt/disk1/metadata/recovery-kit/client/dfsctl.toml";
    until("the kit to name the members", PATIENCE, || a.run(has_members))?;
    a.run("cp -r /mnt/disk1/metadata/recovery-kit $SHARED/")?;
    b.run(&format!("cp -r $SHARED/recovery-kit .; {command}; rm -r recovery-kit"))?;
    b.run("systemctl start dfs-backup@metadata; dfsctl cluster restore /var/backups/dfs --list")?;
    ensure!(finding()?.is_none(), "the finding stays");
    Ok(())
}

/// The member left with the disk, and two were left for good.
fn the_member_outlives_its_disk(a: &Machine) -> Result<()> {
    a.run("dfsctl machine remove a-disk1")?;
    until("the disk to be free", 2 * PATIENCE, || a.run("grep 'leave /mnt/disk1 out' /run/serve.log"))?;
    must_have_members(a, &["a-disk2-meta", "b-meta", "d-meta"])?;

    a.run("dfsctl bucket set photos --copies 2; dfsctl machine remove a-disk2 a-disk3")?;
    until("the advice", PATIENCE, || a.run("grep '/mnt/disk2 still has a metadata server' /run/serve.log"))?;
    must_have_members(a, &["a-disk2-meta", "b-meta", "d-meta"])
}

/// The disk of `c` moves to another machine. The removal that the token advises counted the adopted disk as a part of `c`.
fn an_adopted_disk_stays(a: &Machine, c: &Machine, d: &Machine) -> Result<()> {
    c.servers("stop")?;
    c.run("cp -a /mnt/disk1 $SHARED/old-disk")?;
    await_state(a, "c-disk1", "down")?;
    let said = a.run("dfsctl cluster token create d.example --replaces c")?;
    let token = said.split_whitespace().find(|word| word.starts_with("dfsjoin")).context("a token")?;
    d.run("cp -a $SHARED/old-disk/. /mnt/disk1")?;
    let join = WaitingJoin::start(d, &format!("dfsctl join {token} --disk /mnt/disk1"))?;
    a.run(&format!("dfsctl cluster approve {}", join.fingerprint))?;
    join.finish()?;
    a.run(said.lines().last().context("the removal")?)?;
    await_state(a, "c-disk1", "up")?;
    a.run("! dfsctl cluster members ls | grep c-meta")?;
    d.run("dfsctl pki renew; curl -sS --fail --cacert $SHARED/ca.pem https://d.example:9001/").map(drop)
}
