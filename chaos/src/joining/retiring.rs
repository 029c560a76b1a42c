//! Machines and disks go, by mistake and on purpose. Every case runs, also after one has failed.

use anyhow::{Context as _, Result, ensure};

use super::{PATIENCE, WaitingJoin, await_healthy, six_commands, token};
use crate::content;
use crate::machines::{Machine, Site};
use crate::wait::until;

const WITH_KIT: &str = "dfsctl --config $SHARED/recovery-kit/client/dfsctl.toml";

pub fn machines(seed: u64) -> Result<()> {
    let site = Site::build()?;
    content::write_file(&site.folder().join("holiday.jpg"), seed, "holiday", 1_000_000)?;
    let machines = [boot(&site, "a")?, boot(&site, "b")?, boot(&site, "c")?];
    six_commands(&machines)?;
    let ([a, b, c], d) = (machines, boot(&site, "d")?);
    a.run(
        "mv /etc/dfs/recovery-kit $SHARED/; systemctl start dfs-renew; dfsctl bucket set photos --copies 2",
    )?;
    verdict([
        a_disk_is_not_mounted(&a, &d).context("a disk is not mounted"),
        a_machine_reboots(&a, &d).context("a machine reboots"),
        b.run(&format!("{WITH_KIT} cluster backup-schedule add /var/backups/b --name of-b")).map(drop),
        d.run(&format!("{WITH_KIT} cluster backup-schedule add /var/backups/d --name of-d")).map(drop),
        the_wrong_terminal(&a, &d).context("the wrong terminal"),
        a_schedule_ends(&a, "of-d").context("a schedule ends with `leave`"),
        the_quorum_is_lost(&site, &a, [b, c]).context("the quorum is lost"),
    ])
}

pub fn six_disks() -> Result<()> {
    let site = Site::build()?;
    let a = boot(&site, "a")?;
    a.run("mkdir /mnt/d{1..6}; dfsctl cluster init a.example --disk=/mnt/d{1..6}")?;
    a.run(
        "mv /etc/dfs/recovery-kit $SHARED/; systemctl start dfs-renew; head -c 3000000 /dev/urandom >file",
    )?;
    a.run("dfsctl bucket create coded; dfsctl put file dfs://coded/; dfsctl bucket set coded --erasure 4+2 --wait")?;
    verdict([
        no_disk_is_spare(&a).context("no disk is spare"),
        a_backup_into_the_cluster(&a).context("a backup into the cluster"),
    ])
}

pub(super) fn boot(site: &Site, name: &'static str) -> Result<Machine> {
    let mut machine = site.boot(name)?;
    let timing = [("DFS_NODE_SUSPECT_MS", "4000"), ("DFS_NODE_DOWN_MS", "6000")];
    machine.environment.extend(timing.map(|(name, value)| (name.to_owned(), value.to_owned())));
    Ok(machine)
}

pub(super) fn verdict(cases: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let failures: Vec<String> =
        cases.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

pub(super) fn await_state(admin: &Machine, node: &str, state: &str) -> Result<()> {
    until("the state of a node", PATIENCE, || {
        let shown = admin.json(&format!("dfsctl node show {node}"))?;
        ensure!(shown["state"] == state, "not {state}: {shown}");
        Ok(())
    })
}

/// The join refuses it. A server that finds it so at its first start waits, and the status does not list that server.
fn a_disk_is_not_mounted(a: &Machine, d: &Machine) -> Result<()> {
    let expect_disk = "echo '/dev/absent /mnt/disk1 ext4 nofail 0 0' >/etc/fstab; chmod 644 /etc/fstab";
    let line = format!("dfsctl join {} --disk /mnt/disk1", token(a, "d.example --roles chunk,gateway")?);
    d.refuses(&format!("{expect_disk}; {line}"), "not mounted")?;
    d.run(": >/etc/fstab")?;
    let join = WaitingJoin::start(d, &line)?;
    d.run(expect_disk)?;
    a.run(&format!("dfsctl cluster approve {}", join.fingerprint))?;
    until("the server to wait", PATIENCE, || a.run("dfsctl node ls | grep 'd-disk1 waits'"))?;
    let is_reported = a.refuses("dfsctl cluster check", "d-disk1 is not accepted");
    d.run(": >/etc/fstab; systemctl restart dfs-chunk-server@d-disk1")?;
    join.finish().and(is_reported)
}

fn a_machine_reboots(a: &Machine, d: &Machine) -> Result<()> {
    d.servers("stop")?;
    await_state(a, "d-disk1", "down")?;
    let said = a.run("dfsctl machine remove --absent --dry-run 2>&1")?;
    d.servers("start")?;
    await_state(a, "d-disk1", "up")?;
    ensure!(said.contains("less than an hour") && said.contains("nothing is left"), "{said}");
    Ok(())
}

/// Types `keys` once the countdown has begun. Returns the screen, and then the exit code.
fn on_terminal(machine: &Machine, line: &str, keys: &str) -> Result<String> {
    machine.run(&format!(
        "rm -f screen code; mkfifo keys; exec 3<>keys; rm keys
         {{ until grep -qs 'Ctrl-C cancels' screen || test -e code; do sleep 0.05; done; printf '{keys}' >&3; }} &
         set +e; script -qfec 'exec {line}' screen <&3; echo \"exit $?\" | tee code; wait"
    ))
}

fn the_wrong_terminal(a: &Machine, d: &Machine) -> Result<()> {
    let leave = format!("{WITH_KIT} leave");
    for (machine, line, plan) in [
        (d, leave.as_str(), "You are on d."),
        (d, "dfsctl leave --force", "end the backup schedule of-d"),
        (a, "dfsctl leave --quiet", "remove a-meta at a.example, which runs"),
        (a, "dfsctl machine remove d", "end the backup schedule of-d"),
        (a, "dfsctl node replace d-disk1", "old disk of d-disk1"),
        (a, "dfsctl user rm admin", "the user admin"),
        (a, "dfsctl bucket set photos --lock on", "stay on"),
        (a, "dfsctl lock dfs://photos/holiday.jpg --for 1d --mode compliance", "holiday.jpg until"),
        (a, "dfsctl rm -r --purge dfs://photos/ </dev/null", "purge 1 file"),
    ] {
        let screen = on_terminal(machine, line, "\\003")?;
        ensure!(
            [plan, "nothing was changed", "exit 130"].iter().all(|part| screen.contains(part)),
            "{line}: {screen}"
        );
    }
    await_state(a, "d-disk1", "up")?;
    await_healthy(a)?;
    // A script on a terminal types nothing.
    let screen = on_terminal(d, &leave, "")?;
    ensure!(screen.contains("removed chunk servers: d-disk1") && screen.contains("exit 0"), "{screen}");
    Ok(())
}

fn a_schedule_ends(a: &Machine, name: &str) -> Result<()> {
    let remedy = format!("dfsctl cluster backup-schedule add DIR --name {name} --every 1d");
    a.refuses("dfsctl cluster check", &remedy)?;
    let keys = a.run("dfsctl apikey ls")?;
    ensure!(!keys.contains(&format!("backup schedule {name}")), "the schedule's key is valid: {keys}");
    a.run(&remedy.replace("DIR", &format!("/var/backups/{name}")))?;
    a.run(&format!("! dfsctl cluster check | grep {name}")).map(drop)
}

fn the_quorum_is_lost(site: &Site, a: &Machine, lost: [Machine; 2]) -> Result<()> {
    a.run("dfsctl bucket set photos --copies 3 --wait")?;
    until("three copies", PATIENCE, || a.run("dfsctl cluster fsck"))?;
    drop(lost);
    until("the recovery", PATIENCE, || a.run("dfsctl cluster recover --lost b-meta,c-meta"))?;
    let replace = |old: &str, new: &'static str| -> Result<Machine> {
        let (machine, token) = (boot(site, new)?, token(a, &format!("{new}.example --replaces {old}"))?);
        let join = WaitingJoin::start(&machine, &format!("dfsctl join {token} --disk /mnt/disk1"))?;
        a.run(&format!("dfsctl cluster approve {}", join.fingerprint))?;
        join.finish()?;
        let members = a.run("dfsctl cluster members ls")?;
        ensure!(members.contains(&format!("{new}-meta")), "the replacement has no member: {members}");
        Ok(machine)
    };
    let e = replace("b", "e")?;
    await_state(a, "c-disk1", "down")?;
    // It waits 3 s at each lost member. Here a node is down sooner than it has tried them all.
    await_state(a, "a-disk1", "up")?;
    a.run("dfsctl cluster end-recovery; dfsctl bucket set photos --copies 2")?;
    let removed = a.run("dfsctl machine remove --absent")?;
    ensure!(removed.contains("b-disk1, c-disk1"), "{removed}");
    // Also a machine of which nothing is listed any more.
    let _running = [e, replace("c", "f")?];
    a_schedule_ends(a, "of-b")
}

fn no_disk_is_spare(a: &Machine) -> Result<()> {
    let said = a.run("timeout 60 dfsctl node drain a-disk6 --wait 2>&1 || echo \"exit $?\"")?;
    a.run("dfsctl node resume a-disk6")?;
    ensure!(
        ["5 would be left", "node resume a-disk6", "exit 4"].iter().all(|part| said.contains(part)),
        "{said}"
    );
    a.run("systemctl stop dfs-chunk-server@a-disk6; rm -r /mnt/d6; mkdir /mnt/d6")?;
    a.run("dfsctl disk replace /mnt/d6 --on-root")?;
    until("all shards", PATIENCE, || {
        a.run("dfsctl cluster fsck; dfsctl cat dfs://coded/file | cmp - file").map(drop)
    })
}

fn a_backup_into_the_cluster(a: &Machine) -> Result<()> {
    a.run("dfsctl bucket create own")?;
    let said =
        a.run(". /etc/dfs/admin/s3.env; dfsctl cluster backup --content 's3://own//a b' --every 1d 2>&1")?;
    ensure!(said.contains("does not count as a backup"), "{said}");
    a.refuses("dfsctl cluster check", "a b is in this cluster itself")?;
    a.run("dfsctl cluster backup-schedule rm content")?;
    await_healthy(a)
}
