//! Machines on which the .deb is installed. Each has namespaces of its own for network, mounts and processes, and they meet at
//! a bridge in a further one. Nothing of this system is changed, and no route leads out.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{binaries, checked};
use crate::faults::needs;
use crate::wait::call_seconds;

/// The machine `a` is `a.example` and 10.0.0.1, and so on.
const NAMES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];
const PATH: &str = "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Lives as long as its standard input is open, so also a harness that is killed leaves nothing behind.
struct Namespaces(Child);

impl Namespaces {
    fn start(unshare: &mut Command) -> Result<Self> {
        let mut held = Self(unshare.env("PATH", PATH).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let mut line = String::new();
        BufReader::new(held.0.stdout.take().context("a pipe")?).read_line(&mut line)?;
        if line == "up\n" { Ok(held) } else { needs::missing("namespaces and overlay mounts") }
    }

    fn configure_network(&self, script: &str) -> Result<()> {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.0.id().to_string(), "sh", "-ec", script]).env("PATH", PATH);
        checked(script, command.output()?).map(drop)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        // This closes its standard input first.
        drop(self.0.wait());
    }
}

pub struct Site {
    switch: Namespaces,
    folder: TempDir,
    tools: String,
}

pub struct Machine {
    pub name: &'static str,
    namespaces: Namespaces,
    /// Of all commands, and of the servers that they start.
    pub environment: Vec<(String, String)>,
}

impl Site {
    pub fn build() -> Result<Self> {
        needs::root()?;
        needs::program(&["ip"], "iproute2")?;
        needs::program(&["systemd-analyze"], "systemd")?;
        let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
        let folder = tempfile::Builder::new().prefix("dfs-site-").tempdir()?;
        let mut dist = Command::new("sh");
        dist.args(["-ec", "\"$0\" \"$PWD\"; dpkg-deb --raw-extract distribute_*.deb package"]);
        dist.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/dist.sh"));
        checked("dist.sh", dist.env("DFS_BIN_DIR", binaries()?).current_dir(folder.path()).output()?)?;
        let hosts: String =
            NAMES.iter().zip(1..).map(|(name, number)| format!("10.0.0.{number} {name}.example\n")).collect();
        std::fs::write(folder.path().join("hosts"), format!("127.0.0.1 localhost\n{hosts}"))?;
        std::fs::write(folder.path().join("systemctl"), include_str!("systemctl.sh"))?;
        let switch = Namespaces::start(Command::new("unshare").args(["--net", "sh", "-c", "echo up; cat"]))?;
        switch.configure_network("ip link add name switch type bridge; ip link set dev switch up")?;
        Ok(Self { switch, folder, tools: python.parent().context("a folder")?.display().to_string() })
    }

    /// All machines see it, as `$SHARED`.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn boot(&self, name: &'static str) -> Result<Machine> {
        let number = 1 + NAMES.iter().position(|known| *known == name).context("a known machine")?;
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        let namespaces = Namespaces::start(
            unshare.args(["bash", "-c", include_str!("boot.sh"), "boot.sh"]).arg(self.folder()).arg(name),
        )?;
        let pid = namespaces.0.id();
        self.switch.configure_network(&format!(
            "ip link add name to-{name} type veth peer name eth0 netns {pid}; ip link set dev to-{name} master switch up"
        ))?;
        namespaces.configure_network(&format!(
            "ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up; ip link set lo up"
        ))?;
        let environment = [
            ("PATH", format!("{PATH}:{}", self.tools)),
            ("HOME", "/run/home".to_owned()),
            ("SHARED", self.folder().display().to_string()),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
            ("DFSCTL_TIMEOUT", call_seconds().to_string()),
        ];
        Ok(Machine {
            name,
            namespaces,
            environment: environment.map(|(name, value)| (name.to_owned(), value)).into(),
        })
    }
}

impl Machine {
    /// A line for root's shell, which has a strict umask.
    pub fn command(&self, line: &str) -> Command {
        let pid = self.namespaces.0.id();
        let mut command = Command::new("nsenter");
        command.args([
            "--net",
            "--mount",
            "--uts",
            &format!("--target={pid}"),
            &format!("--pid=/proc/{pid}/ns/pid_for_children"),
        ]);
        // The scripts of `keeper` run these words themselves, with the variables of the suite.
        command.args(["env", "--ignore-environment"]);
        command.args(self.environment.iter().map(|(name, value)| format!("{name}={value}")));
        command
            .args(["bash", "-ec", &format!("cd; umask 077; {line}")])
            .env_clear()
            .env("PATH", PATH)
            .stdin(Stdio::null());
        command
    }

    pub fn run(&self, line: &str) -> Result<String> {
        let printed = checked(&format!("{}# {line}", self.name), self.command(line).output()?);
        Ok(String::from_utf8(printed.with_context(|| self.log_tails())?)?)
    }

    pub fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} --output json"))?)?)
    }

    /// The command must fail, and say this.
    pub fn refuses(&self, line: &str, words: &str) -> Result<()> {
        let output = self.command(line).output()?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            !output.status.success() && said.contains(words),
            "{}# {line}: {}, not {words:?}: {said}",
            self.name,
            output.status
        );
        Ok(())
    }

    /// `start` or `stop`, for every server that is enabled.
    pub fn servers(&self, verb: &str) -> Result<()> {
        self.run(&format!("systemctl {verb} $(ls /etc/systemd/system/multi-user.target.wants)")).map(drop)
    }

    fn log_tails(&self) -> String {
        let tails = self.command("tail -v -n 4 /run/*.log").output();
        tails.map(|tails| String::from_utf8_lossy(&tails.stdout).into_owned()).unwrap_or_default()
    }
}
