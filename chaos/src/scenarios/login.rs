//! Somebody logs in with dfsctl. The session survives parallel commands, commands that are killed, a change of leader and
//! new signing keys. It ends when somebody else uses a copy of it, and when its owner logs out.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, rounds};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::wait::until;

pub const LOGIN: Scenario = Scenario {
    name: "login",
    about: "A session of dfsctl is renewed by parallel commands, by killed ones, by another leader and with new keys. A \
            copy of it and a logout end it on all servers.",
    run: login,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(40);
const PARALLEL: usize = 8;

/// One machine of ann's: a folder for the state of dfsctl.
struct Machine<'a> {
    cluster: &'a Cluster,
    state: PathBuf,
}

impl Machine<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = self.cluster.command(line.split(' '));
        command.args(["--output", "json"]).env("XDG_STATE_HOME", &self.state);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// What a command printed, or its error.
    fn run(&self, line: &str) -> Result<Result<Value, Value>> {
        read(line, &self.command(line).output()?)
    }

    fn ok(&self, line: &str) -> Result<Value> {
        self.run(line)?.map_err(|error| anyhow::anyhow!("{line}: {error}"))
    }

    fn session_file(&self) -> Result<PathBuf> {
        let folder = self.state.join("distribute/sessions");
        let entries = std::fs::read_dir(&folder)?.collect::<Result<Vec<_>, _>>()?;
        let mut paths = entries.into_iter().map(|entry| entry.path());
        paths.find(|path| path.extension().is_some_and(|kind| kind == "json")).context("there is no session")
    }

    /// Lets the access token seem old, so that the next command renews the session.
    fn grow_old(&self) -> Result<()> {
        let file = self.session_file()?;
        let mut session: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        session["renew_unix_ms"] = 0.into();
        Ok(std::fs::write(&file, session.to_string())?)
    }

    fn is_ann(&self) -> Result<()> {
        let who = self.ok("user whoami")?;
        ensure!(who["name"] == "ann" && who["logged_in"] == true, "{who}");
        Ok(())
    }

    fn has_ended(&self) -> Result<()> {
        let error = self.run("user whoami")?.err().context("an ended session is still used")?;
        let message = error["error"]["message"].as_str().unwrap_or_default();
        ensure!(error["error"]["exit"] == 5 && message.contains("dfsctl login"), "{error}");
        Ok(())
    }
}

fn read(line: &str, output: &std::process::Output) -> Result<Result<Value, Value>> {
    let (good, bytes) = match output.status.success() {
        true => (true, &output.stdout),
        false => (false, &output.stderr),
    };
    let text = String::from_utf8_lossy(bytes);
    let value = serde_json::from_str(text.lines().last().unwrap_or_default())
        .with_context(|| format!("{line}: no JSON: {text}"))?;
    Ok(if good { Ok(value) } else { Err(value) })
}

fn login(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().set("DFS_SIGNING_KEY_MS", 6_000))?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    let folder = cluster.scratch();
    let password = folder.join("password");
    std::fs::write(&password, "correct horse battery\n")?;
    let machine = |name: &str| Machine { cluster, state: folder.join(name) };
    let (laptop, desktop) = (machine("laptop"), machine("desktop"));
    let log_in = format!("login ann --password-file {}", password.display());
    cluster.dfsctl(["user", "add", "ann", "--key-file", &folder.join("ann.key").display().to_string()])?;
    laptop.ok(&format!("user password ann --password-file {}", password.display()))?;
    laptop.ok(&log_in)?;
    laptop.is_ann()?;
    let mode = std::fs::metadata(laptop.session_file()?)?.permissions().mode();
    ensure!(mode & 0o777 == 0o600, "the session has mode {mode:o}");
    laptop.ok("bucket create photos")?;

    renewed_by_many(&laptop)?;
    renewed_by_the_killed(context, &laptop)?;

    let leader = cluster.leader()?;
    cluster.kill(&leader)?;
    renewed_by_many(&laptop).context("without the old leader")?;
    cluster.start_process(&leader)?;
    new_keys(&laptop)?;

    // Somebody has copied the session, and uses it before its owner does.
    let thief = machine("thief");
    copy(&laptop.session_file()?, &thief.state)?;
    for _ in 0..2 {
        thief.grow_old()?;
        thief.is_ann()?;
    }
    laptop.grow_old()?;
    laptop.has_ended()?;
    thief.has_ended()?;

    laptop.ok(&log_in)?;
    desktop.ok(&log_in)?;
    let copied = machine("copied");
    copy(&laptop.session_file()?, &copied.state)?;
    laptop.ok("logout")?;
    copied.has_ended()?;
    desktop.is_ann()?;
    laptop.ok(&log_in)?;
    desktop.ok("logout --everywhere")?;
    laptop.has_ended()?;
    // Without a session the API key counts again.
    let who = desktop.ok("user whoami")?;
    ensure!(who["name"] == "admin" && who["logged_in"] == false, "{who}");
    Ok(())
}

fn copy(session: &Path, state: &Path) -> Result<()> {
    let folder = state.join("distribute/sessions");
    std::fs::create_dir_all(&folder)?;
    std::fs::copy(session, folder.join(session.file_name().context("a file")?))?;
    Ok(())
}

/// Many commands find at the same moment that the session must be renewed.
fn renewed_by_many(machine: &Machine<'_>) -> Result<()> {
    for round in 0..3 {
        machine.grow_old()?;
        let all: Vec<_> = (0..PARALLEL).map(|_| machine.command("user whoami").spawn()).collect();
        for child in all {
            let answer = read("user whoami", &child?.wait_with_output()?)?;
            ensure!(answer.as_ref().is_ok_and(|who| who["name"] == "ann"), "round {round}: {answer:?}");
        }
    }
    Ok(())
}

/// A command that is killed may have renewed the session without writing down the new tokens.
fn renewed_by_the_killed(context: &Context, machine: &Machine<'_>) -> Result<()> {
    for round in 0..rounds("CHAOS_LOGIN_ROUNDS", 12) {
        machine.grow_old()?;
        let mut child = machine.command("user whoami").spawn()?;
        let millis = content::number(context.seed, &format!("killed{round}"), 120);
        std::thread::sleep(Duration::from_millis(millis));
        child.kill()?;
        child.wait()?;
        machine.is_ann().with_context(|| format!("round {round}, killed after {millis} ms"))?;
    }
    Ok(())
}

/// The session goes on while the cluster takes new keys for its tokens.
fn new_keys(machine: &Machine<'_>) -> Result<()> {
    let keys = || -> Result<usize> {
        let answer: Value = machine.ok("curl /.well-known/jwks.json")?;
        Ok(answer["keys"].as_array().context("keys")?.len())
    };
    let wanted = keys()? + 2;
    until("new keys", PATIENCE, || {
        machine.is_ann()?;
        let found = keys()?;
        ensure!(found >= wanted, "{found} keys");
        Ok(())
    })?;
    machine.grow_old()?;
    machine.is_ann()
}
