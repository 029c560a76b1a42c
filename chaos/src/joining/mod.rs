//! Set-up by joining, on machines that have only the .deb (docs/operations/joining.md).

mod backups;
pub mod keeper;
mod leaving;
mod offline;
pub mod one_machine;
pub mod quorum;
mod refusals;
mod renewal;
mod restart;
pub mod restoring;
pub mod retiring;

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStderr, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::content;
use crate::machines::{Machine, Site};
use crate::shapes::Shapes;
use crate::wait::{ended, until};

const MANUAL: &str = include_str!("../../../docs/operations/joining.md");
const PATIENCE: Duration = Duration::from_secs(60);

pub fn walk(seed: u64) -> Result<()> {
    let site = Site::build()?;
    content::write_file(&site.folder().join("holiday.jpg"), seed, "holiday", 1_000_000)?;
    let mut machines = [site.boot("a")?, site.boot("b")?, site.boot("c")?];
    six_commands(&machines)?;
    check_installation(&machines)?;
    backups::run(&machines[0])?;
    restart::run(&machines)?;
    refusals::run(&site, &machines)?;
    renewal::replace_the_cas(&machines)?;
    renewal::outlast_the_expiry(&site, &mut machines)?;
    drop(machines);
    offline::run(&site)
}

/// A `dfsctl join` that has printed its fingerprint.
struct WaitingJoin {
    child: Child,
    stderr: BufReader<ChildStderr>,
    fingerprint: String,
}

impl WaitingJoin {
    fn start(machine: &Machine, line: &str) -> Result<Self> {
        let mut command = machine.command(&format!("echo $$ >join.pid; exec {line}"));
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let (mut stderr, mut said) = (BufReader::new(child.stderr.take().context("a pipe")?), String::new());
        while stderr.read_line(&mut said)? > 0 {
            if let Some((_, command)) = said.split_once("\n  dfsctl ") {
                let fingerprint = command.split_whitespace().last().unwrap_or_default().to_owned();
                return Ok(Self { child, stderr, fingerprint });
            }
        }
        bail!("{}# {line}: {}: {said}", machine.name, child.wait()?)
    }

    fn finish(mut self) -> Result<()> {
        let status = ended(&mut self.child, 3 * PATIENCE)?.context("the join does not end")?;
        let mut said = String::new();
        self.stderr.read_to_string(&mut said)?;
        ensure!(status.success(), "the join failed: {said}");
        Ok(())
    }
}

/// Runs dfsctl, and compares what it prints with the row of docs/reference/dfsctl.md.
fn documented(machine: &Machine, command: &str, arguments: &str) -> Result<Value> {
    let (shapes, printed) = (Shapes::documented()?, machine.json(&format!("dfsctl {command} {arguments}"))?);
    shapes.check(shapes.of(command)?, &printed, &[]).with_context(|| format!("{command}: {printed}"))?;
    Ok(printed)
}

fn text(value: &Value) -> Result<String> {
    Ok(value.as_str().with_context(|| format!("{value} is no text"))?.to_owned())
}

fn token(admin: &Machine, arguments: &str) -> Result<String> {
    text(&documented(admin, "cluster token create", arguments)?["token"])
}

fn await_healthy(admin: &Machine) -> Result<()> {
    until("nothing to need an operator", PATIENCE, || admin.run("dfsctl cluster check").map(drop))
}

/// With the AWS command line, so OpenSSL verifies the gateway's chain and host name.
fn read_through(admin: &Machine, gateway: &str) -> Result<()> {
    let line = format!(
        ". /etc/dfs/admin/s3.env; aws --endpoint-url https://{gateway}.example:9000 s3 cp s3://photos/holiday.jpg - | cmp - holiday.jpg"
    );
    until("the file to be read", PATIENCE, || admin.run(&line).map(drop))
}

fn six_commands(machines: &[Machine; 3]) -> Result<()> {
    let block = MANUAL.split("```").nth(1).context("the commands of the manual")?;
    let lines: Vec<_> = block.lines().filter_map(|line| line.split_once("# ")).collect();
    ensure!(lines.len() <= 6 && lines.len() == block.trim().lines().count(), "the manual has {block}");
    machines[0].run("cp $SHARED/holiday.jpg .")?;
    let (mut printed, mut joins) = (String::new(), Vec::new());
    for (name, line) in lines {
        let machine =
            machines.iter().find(|machine| machine.name == name).context("the machine of a prompt")?;
        if line.contains("TOKEN") {
            let (_, own) = printed.split_once(&format!("On {name}.example")).context("a join line")?;
            let token = own.split_whitespace().find(|word| word.starts_with("dfsjoin")).context("a token")?;
            let line = line.replace("TOKEN", token);
            ensure!(own.contains(&line), "init has printed another line than the manual: {printed}");
            joins.push(WaitingJoin::start(machine, &line)?);
            machine.run("test -z \"$(find /etc/dfs -name cert.pem -o -name master.key)\"")?;
        } else if line.contains("FINGERPRINT") {
            machine.run(
                &joins
                    .iter()
                    .fold(line.to_owned(), |line, join| line.replacen("FINGERPRINT", &join.fingerprint, 1)),
            )?;
            joins.drain(..).try_for_each(WaitingJoin::finish)?;
        } else {
            printed += &machine.run(line)?;
        }
    }
    read_through(&machines[0], "c")
}

fn check_installation(machines: &[Machine; 3]) -> Result<()> {
    let a = &machines[0];
    let status = a.json("dfsctl cluster status")?;
    let column = |list: &str, field: &str| {
        status[list].as_array().into_iter().flatten().map(|row| text(&row[field])).collect::<Result<Vec<_>>>()
    };
    ensure!(column("members", "role")?.iter().filter(|role| *role != "learner").count() == 3, "{status}");
    ensure!(column("nodes", "domain")? == ["a", "b", "c"], "{status}");
    for machine in machines {
        verify_units(machine)?;
        machine.run("grep -q /run/dfs-sockets /etc/dfs/gateway.toml")?;
        machine.run("test -n \"$(find /run/dfs-sockets -type s)\"")?;
        machine.run("! grep -E 'initial_members|format_empty|admin_key' /etc/dfs/*.toml")?;
        machine
            .run("test -z \"$(find /etc/dfs/setup /etc/dfs/*-meta -name admin.key -o -path '*/setup/*')\"")?;
        machine.run("test -z \"$(find /etc/dfs '(' -name '*.key' -o -name key.pem ')' -perm /027)\"")?;
    }
    let check = "gateway --config /etc/dfs/gateway.toml --check-config";
    a.refuses(check, "leave it as it is, and run this as the server's user")?;
    a.run(&format!("runuser -u dfs -- {check}"))?;
    a.refuses("dfsctl cluster init a.example --disk '/mnt/disk 2'", "made already")?;
    a.refuses("dfsctl cluster check", "recovery kit")?;
    a.run("mv /etc/dfs/recovery-kit $SHARED/ && systemctl start dfs-renew")?;
    a.refuses("dfsctl cluster init a.example --disk '/mnt/disk 2'", "belongs to cluster")?;
    await_healthy(a)
}

fn verify_units(machine: &Machine) -> Result<()> {
    let enabled =
        "$(ls /etc/systemd/system/multi-user.target.wants) $(ls /etc/systemd/system/timers.target.wants)";
    let said = machine.run(&format!("test -L /etc/systemd/system/timers.target.wants/dfs-renew.timer; systemd-analyze verify {enabled} 2>&1"))?;
    ensure!(!said.contains("dfs-"), "systemd-analyze says: {said}");
    Ok(())
}
