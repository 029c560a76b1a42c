//! Joins that must not happen, and joins that are interrupted.

use anyhow::{Context as _, Result, ensure};

use super::{PATIENCE, WaitingJoin, await_healthy, documented, text, token, verify_units};
use crate::machines::{Machine, Site};
use crate::wait::until;

pub(super) fn run(site: &Site, [a, b, _]: &[Machine; 3]) -> Result<()> {
    let d = site.boot("d")?;
    bad_tokens(a, b, &d)?;
    approval(a, &d)?;
    a_member_comes_and_goes(a, &d)?;
    // Servers that are taken out get no further certificate.
    a.run("dfsctl node drain d-disk1 --wait && dfsctl node remove d-disk1")?;
    d.run("cp /etc/dfs/d-gateway/cert.pem $SHARED/stolen.pem")?;
    a.run("dfsctl cluster certificates revoke $SHARED/stolen.pem")?;
    d.refuses("dfsctl pki renew", "d-disk1 gets no certificate: it was removed")?;
    d.refuses("dfsctl pki renew", "d-gateway gets no certificate: its key was revoked")?;
    a.refuses("dfsctl cluster token create d.example --roles gateway", "has or had a server d-gateway")?;
    super::leaving::a_removed_machine(a, &d)?;
    drop(d);

    // A second disk, in the failure domain of the first.
    b.refuses("dfsctl disk add '/mnt/disk 2'", "token create b=b.example --disk '/mnt/disk 2'")?;
    b.run(&format!("dfsctl join {} --disk '/mnt/disk 2/'", token(a, "b.example")?))?;
    let node = a.json("dfsctl node show b-disk2")?;
    ensure!(node["domain"] == "b" && node["address"] == "b.example:3002", "{node}");
    verify_units(b)?;
    b.refuses("dfsctl leave b-disk2", "dfsctl machine remove b-disk2")?;
    a_disk_comes_and_goes(a)?;
    await_healthy(a)
}

/// Its token, which has not expired, must not keep it among the members that renewals hand out.
fn a_member_comes_and_goes(a: &Machine, d: &Machine) -> Result<()> {
    let join =
        WaitingJoin::start(d, &format!("dfsctl join {}", token(a, "d.example --roles metadata-server")?))?;
    documented(a, "cluster approve", &join.fingerprint)?;
    join.finish()?;
    ensure!(documented(a, "machine remove", "d-meta")?["members"][0] == "d-meta");
    a.run("dfsctl pki renew && ! grep d.example /etc/dfs/gateway.toml").map(drop)
}

fn a_disk_comes_and_goes(a: &Machine) -> Result<()> {
    documented(a, "disk add", "'/mnt/disk 2'")?;
    a.refuses("dfsctl disk replace a-disk2", "nothing was replaced")?;
    a.run("systemctl stop dfs-chunk-server@a-disk2 && rm -r '/mnt/disk 2' && mkdir '/mnt/disk 2'")?;
    documented(a, "disk replace", "a-disk2 --on-root")?;
    until("a to be ok to stop", PATIENCE, || documented(a, "machine ok-to-stop", "a"))?;
    let removal = documented(a, "machine remove", "a-disk2")?;
    ensure!(removal["nodes"][0] == "a-disk2" && removal["revoked"][0] == "a-disk2", "{removal}");
    documented(a, "leave", "a-disk2").map(drop)
}

fn bad_tokens(a: &Machine, b: &Machine, d: &Machine) -> Result<()> {
    let (expired, good) = (token(a, "d.example --expires 1s")?, token(a, "d.example")?);
    until("the token to expire", PATIENCE, || a.run("dfsctl cluster token ls | grep -w expired"))?;
    d.refuses(&format!("dfsctl join {expired} --disk /mnt/disk1"), "has expired")?;
    d.refuses(&format!("dfsctl join {good} --roles metadata-server"), "not for the role metadata-server")?;

    // None of these mistakes spends the token.
    b.refuses(&format!("dfsctl join {good} --disk '/mnt/disk 2'"), "not reached at d.example")?;
    d.refuses(&format!("dfsctl join {good}"), "needs a disk")?;
    d.refuses(&format!("dfsctl join {good} --disk /mnt"), "is not empty")?;
    d.refuses(&format!("dfsctl join {good} --disk /mnt/disk1 --disk /mnt/disk1/"), "overlaps")?;
    d.run(&format!("printf '\\xef\\xbb\\xbf{good}\\r\\n' >token.txt"))?;
    documented(d, "join", "--token-file token.txt --disk /mnt/disk1")?;
    d.refuses(&format!("dfsctl join {good} --disk '/mnt/disk 2'"), "used already, from 10.0.0.4")?;

    let refused = a.run("dfsctl audit search --refused --output json")?;
    for reason in ["has expired", "not for the role", "used already"] {
        let is_recorded = refused
            .lines()
            .any(|record| ["\"Join\"", "10.0.0.4", reason].iter().all(|part| record.contains(part)));
        ensure!(is_recorded, "the audit log lacks the token that {reason:?} refused: {refused}");
    }
    Ok(())
}

fn approval(a: &Machine, d: &Machine) -> Result<()> {
    let unwanted =
        WaitingJoin::start(d, &format!("dfsctl join {}", token(a, "d.example --roles metadata-server")?))?;
    a.refuses("dfsctl cluster check", "10.0.0.4 waits to join")?;
    let tokens = documented(a, "cluster token ls", "")?;
    let waiting = tokens["tokens"].as_array().into_iter().flatten().find(|token| token["state"] == "waiting");
    documented(a, "cluster token rm", &text(&waiting.context("a join that waits")?["id"])?)?;
    ensure!(
        unwanted.finish().is_err_and(|error| error.to_string().contains("does not know this join token"))
    );

    let line = format!("dfsctl join {}", token(a, "d.example --roles gateway")?);
    let killed = WaitingJoin::start(d, &line)?;
    let fingerprint = killed.fingerprint.clone();
    d.run("kill -KILL $(cat join.pid)")?;
    ensure!(killed.finish().is_err());
    let again = WaitingJoin::start(d, &line)?;
    ensure!(again.fingerprint == fingerprint, "the second run has other keys");
    a.run(&format!("echo 1:{} >other.key", "ab".repeat(32)))?;
    a.refuses(
        &format!("dfsctl cluster approve {fingerprint} --master-key-file other.key"),
        "current master key",
    )?;
    a.refuses(&format!("dfsctl cluster approve {}", "0".repeat(32)), "no join has the fingerprint")?;
    documented(a, "cluster approve", &fingerprint.to_uppercase())?;
    again.finish()?;
    d.run("test -z \"$(find /etc/dfs -name master.key)\"").map(drop)
}
