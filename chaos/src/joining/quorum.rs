//! A lost quorum is recovered with the commands of docs/operations/disaster-recovery.md. The machine `b` loses the disk of its
//! metadata server, and `c` dies and is replaced at its address.

use anyhow::{Context as _, Result, ensure};

use super::retiring::{await_state, boot};
use super::{PATIENCE, WaitingJoin, await_healthy, read_through, six_commands};
use crate::content;
use crate::machines::{Machine, Site};
use crate::wait::until;

const PAGE: &str = include_str!("../../../docs/operations/disaster-recovery.md");
const HEADING: &str = "\n## The quorum is lost for good\n";
const DATA_DIR: &str = "/var/lib/dfs/metadata-server";

/// The first command below the heading that begins so, in a block or in a sentence.
fn command(start: &str) -> Result<&'static str> {
    let (_, text) = PAGE.split_once(HEADING).with_context(|| format!("the page has no {HEADING:?}"))?;
    let rest = &text[text.find(start).with_context(|| format!("the page has no `{start}`"))?..];
    rest.split(['`', '\n']).next().context("a command")
}

pub fn recover(seed: u64) -> Result<()> {
    let site = Site::build()?;
    content::write_file(&site.folder().join("holiday.jpg"), seed, "holiday", 1_000_000)?;
    let machines = [boot(&site, "a")?, boot(&site, "b")?, boot(&site, "c")?];
    six_commands(&machines)?;
    let [a, b, c] = machines;
    a.run("mv /etc/dfs/recovery-kit $SHARED/; systemctl start dfs-renew")?;
    until("three copies", PATIENCE, || a.run("dfsctl cluster fsck"))?;

    b.run(&format!("systemctl stop dfs-metadata-server; rm -r {DATA_DIR}"))?;
    drop(c);
    std::fs::remove_dir_all(site.folder().join("c"))?;

    let (survey, recover) = (command("dfsctl cluster recover")?, command("dfsctl cluster recover --lost")?);
    until("the survey to name the lost members", PATIENCE, || a.refuses(survey, recover))?;
    a.run(recover)?;
    add_again(&a, &b)?;
    let _running = replace(&site, &a)?;
    let members = a.run(command("dfsctl cluster members ls")?)?;
    ensure!(["a-meta", "b-meta", "c2-meta"].iter().all(|name| members.contains(name)), "{members}");

    await_state(&a, "c-disk1", "down")?;
    a.refuses("dfsctl machine remove c", "a recovery is open")?;
    a.run(command("dfsctl cluster end-recovery")?)?;
    let removed = a.run(command("dfsctl machine remove --absent")?)?;
    ensure!(removed.contains("revoked certificates: c-disk1, c-gateway, c-meta"), "{removed}");
    a.run(&format!("rm -r {DATA_DIR}/{}", command("before-recovery")?))?;

    let fsck = command("dfsctl cluster fsck")?;
    until("all copies", PATIENCE, || a.run(fsck))?;
    read_through(&a, "c")?;
    await_healthy(&a)
}

fn add_again(a: &Machine, b: &Machine) -> Result<()> {
    b.run(command("systemctl restart")?)?;
    // The stand-in for systemctl returns before the server listens.
    let waits = "curl -s --cacert /etc/dfs/admin/ca.pem https://b.example:8080/ready | grep 'waits for'";
    until("a blank server", PATIENCE, || a.run(waits))?;
    a.run(command("dfsctl cluster members add")?).map(drop)
}

fn replace(site: &Site, a: &Machine) -> Result<Machine> {
    // The kernel removes the dead machine's link some time after its last process.
    let c = until("the new machine", PATIENCE, || boot(site, "c"))?;
    let printed = a.run(command("dfsctl cluster token create")?)?;
    let token = printed.split_whitespace().find(|word| word.starts_with("dfsjoin")).context("a token")?;
    let join = WaitingJoin::start(&c, &command("dfsctl join")?.replace("TOKEN", token))?;
    a.run(&command("dfsctl cluster approve")?.replace("FINGERPRINT", &join.fingerprint))?;
    join.finish()?;
    Ok(c)
}
