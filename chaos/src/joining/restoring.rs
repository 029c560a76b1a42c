//! One cluster comes back three times with `dfsctl cluster init --restore` (docs/operations/disaster-recovery.md), from a kit
//! that has only the master key file, ca.pem and ca.key.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{PATIENCE, WaitingJoin, documented, six_commands, text, token};
use crate::content;
use crate::machines::{Machine, Site};
use crate::shapes::Shapes;
use crate::wait::until;

const OFFSITE: &str = "s3://backups/dfs --s3-credentials $SHARED/offsite.env --s3-ca $SHARED/offsite.pem";

pub fn restore(seed: u64) -> Result<()> {
    let site = Site::build()?;
    content::write_file(&site.folder().join("holiday.jpg"), seed, "holiday", 1_000_000)?;
    let (offsite, old) = (site.boot("g")?, [site.boot("a")?, site.boot("b")?, site.boot("c")?]);
    offsite.run(
        "dfsctl cluster init g.example --disk /mnt/disk1; dfsctl bucket create backups --copies 1; \
         cp /etc/dfs/admin/s3.env $SHARED/offsite.env; cp /etc/dfs/admin/ca.pem $SHARED/offsite.pem",
    )?;
    six_commands(&old)?;
    let a = &old[0];
    a.run("mkdir $SHARED/kit; cp /etc/dfs/recovery-kit/authority/{master.key,ca.pem,ca.key} $SHARED/kit; rm -r /etc/dfs/recovery-kit")?;
    documented(a, "apikey recover", "--kit $SHARED/kit")?;
    until("three copies", PATIENCE, || a.run("dfsctl cluster fsck"))?;
    // In the content backup, no key of the first admin counts.
    a.run(&format!(
        "dfsctl cluster backup $SHARED/backup; sed \"s|api[.]key|$PWD/recovered.key|\" /etc/dfs/admin/dfsctl.toml >/etc/dfs/admin/new.toml; \
         dfsctl --config /etc/dfs/admin/new.toml user disable admin; \
         dfsctl --config /etc/dfs/admin/new.toml cluster backup --content {OFFSITE}; \
         dfsctl --config /etc/dfs/admin/new.toml user enable admin"
    ))?;

    only_the_metadata_is_lost(&old)?;
    old.iter().try_for_each(|machine| machine.servers("stop"))?;
    drop(old);
    the_disks_survive(&site)?;
    all_is_lost(&site)
}

fn init(machine: &Machine, hosts: &str, source: &str) -> Result<Value> {
    let printed = machine.json(&format!(
        "dfsctl cluster init {hosts} --disk /mnt/disk1 --kit $SHARED/kit --restore {source}"
    ))?;
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of("cluster init --restore")?, &printed, &[])?;
    Ok(printed)
}

/// Returns what the approval has printed.
fn join_the_others(machines: &[Machine; 3], printed: &Value) -> Result<String> {
    let mut joins = Vec::new();
    for (number, machine) in machines[1..].iter().enumerate() {
        let token = text(&printed["tokens"][number]["token"])?;
        joins.push(WaitingJoin::start(machine, &format!("dfsctl join {token} --disk /mnt/disk1"))?);
    }
    let said = machines[0]
        .run(&format!("dfsctl cluster approve {} {}", joins[0].fingerprint, joins[1].fingerprint))?;
    joins.into_iter().try_for_each(WaitingJoin::finish)?;
    Ok(said)
}

fn must_be_whole(machines: &[Machine; 3], nodes: [&str; 3]) -> Result<()> {
    let first = &machines[0];
    until("all copies", PATIENCE, || first.run("dfsctl cluster fsck"))?;
    first.run("dfsctl cat dfs://photos/holiday.jpg | cmp - $SHARED/holiday.jpg")?;
    let status = first.json("dfsctl cluster status")?;
    let listed: Vec<_> =
        status["nodes"].as_array().into_iter().flatten().map(|node| &node["node_id"]).collect();
    ensure!(
        json!(listed) == json!(nodes) && status["members"].as_array().map(Vec::len) == Some(3),
        "{status}"
    );
    for machine in machines {
        machine.run("dfsctl pki renew; test -L /etc/systemd/system/timers.target.wants/dfs-renew.timer")?;
        machine.run("! grep -E 'initial_members|admin_key' /etc/dfs/*.toml")?;
    }
    Ok(())
}

fn only_the_metadata_is_lost(machines: &[Machine; 3]) -> Result<()> {
    let (a, hosts) = (&machines[0], "a.example b.example c.example");
    a.refuses(
        &format!("dfsctl cluster init {hosts} --restore $SHARED/backup --kit $SHARED/kit"),
        "serves this cluster",
    )?;
    machines[1].refuses(
        &format!("dfsctl cluster init {hosts} --restore $SHARED/backup --kit $SHARED/kit"),
        "name it first",
    )?;
    for machine in machines {
        machine.run("systemctl stop dfs-metadata-server; rm -r /var/lib/dfs/metadata-server")?;
    }
    for machine in &machines[1..] {
        machine.run("systemctl start dfs-metadata-server")?;
        let ready = format!(
            "curl -s --cacert $SHARED/kit/ca.pem https://{}.example:8080/ready | grep 'waits for'",
            machine.name
        );
        until("a blank server", PATIENCE, || machine.run(&ready))?;
    }
    let printed = init(a, hosts, "$SHARED/backup")?;
    ensure!(
        printed["added_members"] == json!(["b-meta", "c-meta"]) && printed["tokens"] == json!([]),
        "{printed}"
    );
    a.run("dfsctl cluster end-recovery")?;
    must_be_whole(machines, ["a-disk1", "b-disk1", "c-disk1"])
}

fn the_disks_survive(site: &Site) -> Result<()> {
    let machines = [site.boot("d")?, site.boot("e")?, site.boot("f")?];
    for (machine, old) in machines.iter().zip(["a", "b", "c"]) {
        machine.run(&format!(
            "cp -a $SHARED/{old}/mnt/disk1/. /mnt/disk1; chown -R 4321:4321 /mnt/disk1; rm -r $SHARED/{old}"
        ))?;
    }
    let listed = machines[0].run("dfsctl cluster restore $SHARED/backup --list")?;
    ensure!(listed.contains("c-disk1") && listed.contains("init a.example b.example c.example"), "{listed}");
    machines[0].refuses("dfsctl cluster init d.example --disk /mnt/disk1", "--restore")?;
    let hosts = "a=d.example b=e.example c=f.example";
    for moment in ["restoring the metadata", "adopting"] {
        machines[0].run(&format!(
            "dfsctl cluster init {hosts} --disk /mnt/disk1 --kit $SHARED/kit --restore $SHARED/backup >said 2>&1 & \
             until grep -qs '{moment}' said; do kill -0 $! || {{ cat said >&2; exit 1; }}; sleep 0.05; done; kill -9 $!; wait $! || true"
        ))?;
    }
    let printed = init(&machines[0], hosts, "$SHARED/backup")?;
    ensure!(printed["absent_nodes"] == json!(["b-disk1", "c-disk1"]), "{printed}");
    join_the_others(&machines, &printed)?;
    machines[0].run("dfsctl cluster end-recovery")?;
    must_be_whole(&machines, ["a-disk1", "b-disk1", "c-disk1"])?;

    let token = token(&machines[0], "a=d.example")?;
    machines[0].run("cp /mnt/disk1/IDENTITY '/mnt/disk 2'")?;
    machines[0].refuses(&format!("dfsctl join {token} --disk '/mnt/disk 2'"), "node a-disk1 runs at")
}

/// After the approval it runs only what each command prints.
fn all_is_lost(site: &Site) -> Result<()> {
    let machines = [site.boot("a")?, site.boot("b")?, site.boot("c")?];
    let printed = init(&machines[0], "a.example b.example c.example", OFFSITE)?;
    let (mut said, mut commands) = (join_the_others(&machines, &printed)?, 4);
    while let Some(line) = said.lines().find(|line| line.starts_with("  dfsctl ")).map(str::to_owned) {
        commands += 1;
        ensure!(commands <= 8, "more than 8 commands: {said}");
        said = machines[0].run(&line)?;
    }
    must_be_whole(&machines, ["a-disk2", "b-disk2", "c-disk2"])?;
    machines[0]
        .run("test -s /etc/dfs/admin/s3.env; dfsctl cluster backup-schedule ls | grep metadata")
        .map(drop)
}
