//! One cluster of real processes, started and ended through `dfsctl dev`, in a folder of its own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::Config;
use dfs_types::limits::{ELECTION_MAX_MS, ELECTION_MIN_MS};
use metadata_core::apply::LATEST_FEATURE_LEVEL;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde_json::Value;

use crate::wait::{call_seconds, until};

/// How long `dev up` may wait for a whole cluster, of which several may start at once on a slow disk.
const UP_SECONDS: &str = "180";

pub struct ClusterOptions {
    pub metadata: usize,
    pub chunk_servers: usize,
    pub gateways: usize,
    /// With a bridge to IPFS.
    pub ipfs: bool,
    /// Settings of the servers, as `DFS_*` variables.
    pub settings: BTreeMap<String, String>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self { metadata: 3, chunk_servers: 3, gateways: 0, ipfs: false, settings: BTreeMap::new() }
    }
}

impl ClusterOptions {
    pub fn set(mut self, name: &str, value: impl ToString) -> Self {
        self.settings.insert(name.to_owned(), value.to_string());
        self
    }

    pub fn chunk_servers(mut self, count: usize) -> Self {
        self.chunk_servers = count;
        self
    }

    pub fn metadata(mut self, count: usize) -> Self {
        self.metadata = count;
        self
    }

    pub fn gateways(mut self, count: usize) -> Self {
        self.gateways = count;
        self
    }

    /// A bridge that knows only this other peer of IPFS.
    pub fn bridge_to(mut self, peer: &str) -> Self {
        self.ipfs = true;
        self.set("DFS_BOOTSTRAP", peer)
    }

    /// Members that wait twice as long before they call a leader lost. For scenarios in which the lead must not change,
    /// because a busy machine stops a leader for a second now and then.
    pub fn patient_members(self) -> Self {
        self.set("DFS_ELECTION_MIN_MS", 2 * ELECTION_MIN_MS).set("DFS_ELECTION_MAX_MS", 2 * ELECTION_MAX_MS)
    }
}

/// One row of cluster.json.
#[derive(Clone, Debug, Deserialize)]
pub struct Process {
    pub role: String,
    pub id: String,
    pub pid: i32,
    pub addresses: BTreeMap<String, String>,
    /// Empty for gateways, which keep nothing.
    #[serde(default)]
    pub data_dir: PathBuf,
    pub log: PathBuf,
}

#[derive(Deserialize)]
struct ClusterFile {
    processes: Vec<Process>,
    ca: PathBuf,
    admin_key_file: PathBuf,
}

pub struct Cluster {
    root: tempfile::TempDir,
    bin: PathBuf,
    settings: BTreeMap<String, String>,
    keep: bool,
    /// `dev up` gives a new cluster ports near which nothing listens. This listens just below ours, so that another scenario does
    /// not get them while all our servers are down.
    port_guard: OnceLock<TcpListener>,
}

impl Cluster {
    /// Starts a new cluster and waits until it is ready.
    pub fn start(options: &ClusterOptions) -> Result<Self> {
        let cluster = Self::prepare(options)?;
        cluster.up(&mut cluster.up_command(options))?;
        Ok(cluster)
    }

    /// A cluster that is not started yet.
    pub(crate) fn prepare(options: &ClusterOptions) -> Result<Self> {
        let root = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
        crate::ended::remember(root.path());
        Ok(Self {
            root,
            bin: binaries()?,
            settings: options.settings.clone(),
            keep: std::env::var_os("CHAOS_KEEP").is_some(),
            port_guard: OnceLock::new(),
        })
    }

    /// The command that starts it.
    pub(crate) fn up_command(&self, options: &ClusterOptions) -> Command {
        let mut up = self.command(["dev", "up", "--detach", "--wait", UP_SECONDS, "--data-dir"]);
        up.arg(self.data_dir());
        up.args(["--metadata", &options.metadata.to_string()]);
        up.args(["--chunk-servers", &options.chunk_servers.to_string()]);
        up.args(["--gateways", &options.gateways.to_string()]);
        if options.ipfs {
            up.arg("--ipfs");
        }
        up
    }

    /// Runs a command line of `dev up`.
    pub(crate) fn up(&self, command: &mut Command) -> Result<()> {
        checked("dev up", command.output()?)?;
        // If the port is taken, it is by this guard, or by a listener that has the same effect.
        if let Ok(guard) = TcpListener::bind((Ipv4Addr::LOCALHOST, self.first_port()? - 1)) {
            self.port_guard.get_or_init(|| guard);
        }
        Ok(())
    }

    /// The lowest port of the servers. The others follow it.
    pub(crate) fn first_port(&self) -> Result<u16> {
        let addresses = self.processes()?.into_iter().flat_map(|process| process.addresses.into_values());
        let ports = addresses.filter_map(|address| Some(address.parse::<SocketAddr>().ok()?.port()));
        ports.min().context("cluster.json has no address")
    }

    /// Runs `dev up` on the existing folder, which starts all servers that do not run.
    pub fn up_again(&self) -> Result<()> {
        self.up_with(&self.bin)
    }

    /// The same with the programs of another release. If there is no cluster yet, it makes one as that release usually does.
    pub fn up_with(&self, programs: &Path) -> Result<()> {
        let mut up = self.command_of(programs, ["dev", "up", "--detach", "--wait", UP_SECONDS, "--data-dir"]);
        self.up(up.arg(self.data_dir()))
    }

    pub fn data_dir(&self) -> PathBuf {
        self.root.path().join("cluster")
    }

    /// `XDG_STATE_HOME` of this cluster's dfsctl.
    pub fn state_dir(&self) -> PathBuf {
        self.root.path().join("state")
    }

    /// A folder for a scenario's own files.
    pub fn scratch(&self) -> PathBuf {
        let path = self.root.path().join("scratch");
        std::fs::create_dir_all(&path).expect("the scenario's temporary folder is writable");
        path
    }

    /// A `dfsctl` command line on this cluster, as its admin. All servers share a disk, so it is patient like a user with slow
    /// disks. If a command must fail, or soon succeed, `--timeout` gives it another time.
    pub fn command<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Command {
        self.command_of(&self.bin, args)
    }

    /// The same with the programs of another release.
    pub fn command_of<S: AsRef<OsStr>>(&self, programs: &Path, args: impl IntoIterator<Item = S>) -> Command {
        let mut command = Command::new(programs.join("dfsctl"));
        command.args(args).envs(&self.settings).env("DFSCTL_CONFIG", self.data_dir().join("dfsctl.toml"));
        command.env("XDG_STATE_HOME", self.state_dir());
        command.env("DFSCTL_TIMEOUT", call_seconds().to_string());
        command.stdin(Stdio::null());
        command
    }

    /// The same for programs that use the SDK.
    pub fn config(&self) -> Result<Config> {
        let mut config = Config::from_file(self.data_dir().join("dfsctl.toml"))?;
        config.set_timeout(Duration::from_secs(call_seconds()));
        Ok(config)
    }

    /// The cluster's dfsctl.toml, with another user's key.
    pub fn config_of_user(&self, key: &Path) -> Result<String> {
        let text = std::fs::read_to_string(self.data_dir().join("dfsctl.toml"))?;
        let lines = text.lines().map(|line| match line.split_once('=').map(|(name, _)| name.trim()) {
            Some("ca") => Ok(format!("ca = {:?}", self.ca()?)),
            Some("api_key_file") => Ok(format!("api_key_file = {key:?}")),
            _ => Ok(line.to_owned()),
        });
        Ok(lines.collect::<Result<Vec<_>>>()?.join("\n"))
    }

    /// Runs `dfsctl`, and fails with what it printed unless it exits 0.
    pub fn dfsctl<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Vec<u8>> {
        let mut command = self.command(args);
        let what = format!("{command:?}");
        checked(&what, timed(&mut command)?)
    }

    /// Runs `dfsctl ... --output json` and reads what it printed.
    pub fn json<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Value> {
        let mut command = self.command(args);
        command.args(["--output", "json"]);
        let what = format!("{command:?}");
        let printed = checked(&what, timed(&mut command)?)?;
        serde_json::from_slice(&printed)
            .with_context(|| format!("{what} printed no JSON: {}", String::from_utf8_lossy(&printed)))
    }

    /// Starts `dfsctl` and returns the running process. Its output can be read.
    pub fn spawn<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Child> {
        Ok(self.command(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    }

    fn file(&self) -> Result<ClusterFile> {
        let path = self.data_dir().join("cluster.json");
        let text = std::fs::read(&path).with_context(|| path.display().to_string())?;
        serde_json::from_slice(&text).with_context(|| path.display().to_string())
    }

    pub fn processes(&self) -> Result<Vec<Process>> {
        Ok(self.file()?.processes)
    }

    /// The names of all servers.
    pub fn ids(&self) -> Result<Vec<String>> {
        Ok(self.processes()?.into_iter().map(|process| process.id).collect())
    }

    pub fn process(&self, id: &str) -> Result<Process> {
        self.processes()?.into_iter().find(|p| p.id == id).with_context(|| format!("no process {id}"))
    }

    pub fn role(&self, role: &str) -> Result<Vec<Process>> {
        Ok(self.processes()?.into_iter().filter(|p| p.role == role).collect())
    }

    pub fn ca(&self) -> Result<PathBuf> {
        Ok(self.file()?.ca)
    }

    /// The variables of `s3.env`: the first gateway, and the administrator's key.
    pub fn s3_variables(&self) -> Result<BTreeMap<String, String>> {
        let lines = std::fs::read_to_string(self.data_dir().join("s3.env")).context("s3.env")?;
        let variable = |line: &str| {
            let (name, value) = line.strip_prefix("export ")?.split_once('=')?;
            Some((name.to_owned(), value.trim_matches(['\'', '"']).to_owned()))
        };
        let variables: BTreeMap<String, String> = lines.lines().filter_map(variable).collect();
        for name in
            ["AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_CA_BUNDLE"]
        {
            ensure!(variables.contains_key(name), "s3.env has no {name}");
        }
        Ok(variables)
    }

    pub fn admin_key(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.file()?.admin_key_file)?.trim().to_owned())
    }

    /// The name of the metadata server that leads.
    pub fn leader(&self) -> Result<String> {
        until("a leader", Duration::from_secs(20), || {
            let status = self.json(["cluster", "status"])?;
            match status["leader"].as_str() {
                Some(name) if !name.is_empty() => Ok(name.to_owned()),
                _ => bail!("no leader in {status}"),
            }
        })
    }

    /// The Raft term.
    pub fn term(&self) -> Result<u64> {
        let status = self.json(["cluster", "status"])?;
        status["term"].as_u64().with_context(|| format!("no term in {status}"))
    }

    /// Waits until every server is ready.
    pub fn all_ready(&self, patience: Duration) -> Result<()> {
        until("every server to be ready", patience, || {
            let ids = self.ids()?;
            for (id, health) in ids.iter().zip(self.health_of(&ids)?) {
                ensure!(health == Health::Ready, "{id}: {health:?}");
            }
            Ok(())
        })
    }

    /// Raises the feature level, one step at a time, to the highest that this build knows.
    pub fn raise_feature_level(&self) -> Result<()> {
        let level =
            || self.json(["cluster", "feature-level"])?["feature_level"].as_u64().context("feature_level");
        for next in level()? + 1..=u64::from(LATEST_FEATURE_LEVEL) {
            until(&format!("feature level {next}"), Duration::from_secs(30), || {
                if level()? < next {
                    self.dfsctl(["cluster", "feature-level", "raise"])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Waits until every chunk has its copies.
    pub fn no_deficits(&self, patience: Duration) -> Result<()> {
        until("every chunk to have its copies", patience, || {
            let status = self.json(["cluster", "status"])?;
            let deficits = status["deficits"].as_u64().context("deficits")?;
            ensure!(deficits == 0, "{deficits} deficits");
            Ok(())
        })
    }

    /// `kill -9` of one process of this cluster.
    pub fn kill(&self, id: &str) -> Result<()> {
        signal(&self.process(id)?, Signal::KILL)
    }

    /// Kills one process with SIGKILL and waits until it is gone, so that its files may be changed.
    pub fn kill_and_wait(&self, id: &str) -> Result<()> {
        self.dev(&self.bin, "kill", id)
    }

    /// `kill -9` of every process at once. Some of them may go on writing to the disk for a moment.
    pub fn kill_all(&self) -> Result<()> {
        self.processes()?.iter().try_for_each(|process| signal(process, Signal::KILL))
    }

    /// Ends a process like a failed assertion.
    pub fn abort(&self, id: &str) -> Result<()> {
        signal(&self.process(id)?, Signal::ABORT)
    }

    pub fn pause(&self, id: &str) -> Result<()> {
        signal(&self.process(id)?, Signal::STOP)
    }

    pub fn resume(&self, id: &str) -> Result<()> {
        signal(&self.process(id)?, Signal::CONT)
    }

    /// Makes a process read again what can change while it runs.
    pub fn hang_up(&self, id: &str) -> Result<()> {
        signal(&self.process(id)?, Signal::HUP)
    }

    /// Starts a process that was killed or stopped, with the address it had.
    pub fn start_process(&self, id: &str) -> Result<()> {
        self.start_process_of(&self.bin, id)
    }

    /// The same with the program of another release.
    pub fn start_process_of(&self, programs: &Path, id: &str) -> Result<()> {
        self.dev(programs, "start", id)
    }

    fn dev(&self, programs: &Path, what: &str, id: &str) -> Result<()> {
        let mut command = self.command_of(programs, ["dev", what, id, "--data-dir"]);
        command.arg(self.data_dir());
        checked(&format!("dev {what} {id}"), timed(&mut command)?).map(drop)
    }

    /// Starts a process and does not wait until it is ready, because it may never be.
    pub fn begin_start(&self, id: &str) -> Result<Starting> {
        self.begin_start_all(&[id.to_owned()])
    }

    /// The same for several.
    pub fn begin_start_all(&self, ids: &[String]) -> Result<Starting> {
        let mut command = self.dev_command("start", ids);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Starting(command.spawn()?.into()))
    }

    fn dev_command(&self, what: &str, ids: &[String]) -> Command {
        let mut command = self.command(["dev", what, "--data-dir"]);
        command.arg(self.data_dir()).args(ids);
        command
    }

    /// Starts several at once.
    pub fn start_all(&self, ids: &[String]) -> Result<()> {
        self.start_with(ids, &[])
    }

    /// Starts several at once, with more variables in their environment.
    pub fn start_with(&self, ids: &[String], environment: &[(String, String)]) -> Result<()> {
        let mut command = self.dev_command("start", ids);
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        checked(&format!("dev start {ids:?}"), timed(&mut command)?).map(drop)
    }

    /// Stops several processes with SIGTERM.
    pub fn stop_all(&self, ids: &[String]) -> Result<()> {
        checked(&format!("dev stop {ids:?}"), timed(&mut self.dev_command("stop", ids))?).map(drop)
    }

    /// Kills several processes with SIGKILL and waits until they are gone.
    pub fn kill_these(&self, ids: &[String]) -> Result<()> {
        for id in ids {
            self.kill(id)?;
        }
        // The kernel first finishes what they write. On a slow disk that can take longer than one command waits.
        until("killed processes to be gone", Duration::from_secs(10), || {
            checked(&format!("dev kill {ids:?}"), timed(&mut self.dev_command("kill", ids))?).map(drop)
        })
    }

    /// The names of all servers of a role.
    pub fn names(&self, role: &str) -> Result<Vec<String>> {
        Ok(self.role(role)?.into_iter().map(|process| process.id).collect())
    }

    /// What `dev status` says of a process now.
    pub fn health(&self, id: &str) -> Result<Health> {
        self.health_of(&[id.to_owned()])?.pop().context("one answer for one server")
    }

    /// The same for several, in their order. It asks each server once.
    pub fn health_of(&self, ids: &[String]) -> Result<Vec<Health>> {
        let mut command = self.command(["dev", "status", "--output", "json", "--data-dir"]);
        // It exits 6 when something is not ready, and prints the same.
        let output = command.arg(self.data_dir()).output()?;
        let status: Value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("dev status: {}", String::from_utf8_lossy(&output.stderr)))?;
        let servers = status["servers"].as_array().context("servers in dev status")?;
        let health = |id: &String| -> Result<Health> {
            let server = servers
                .iter()
                .find(|server| server["id"] == id.as_str())
                .with_context(|| format!("no {id} in {status}"))?;
            Ok(match (server["state"].as_str(), server["ready"].as_bool()) {
                (Some("running"), Some(true)) => Health::Ready,
                (Some("running"), _) => Health::NotReady(server["reason"].as_str().unwrap_or("").to_owned()),
                _ => Health::Gone,
            })
        };
        ids.iter().map(health).collect()
    }

    pub fn stop_process(&self, id: &str) -> Result<()> {
        self.dev(&self.bin, "stop", id)
    }

    /// Resident memory of a process in bytes.
    pub fn resident_bytes(&self, process: &Process) -> Result<u64> {
        memory(process, "VmRSS:")
    }

    /// The most that it ever had.
    pub fn peak_bytes(&self, process: &Process) -> Result<u64> {
        memory(process, "VmHWM:")
    }

    /// The last lines of every server's log, for a failure's report.
    pub fn log_tails(&self, lines: usize) -> String {
        let mut report = String::new();
        for process in self.processes().unwrap_or_default() {
            let text = std::fs::read_to_string(&process.log).unwrap_or_default();
            let tail: Vec<&str> = text.lines().rev().take(lines).collect();
            report.push_str(&format!("--- {} ({})\n", process.id, process.log.display()));
            for line in tail.iter().rev() {
                report.push_str(line);
                report.push('\n');
            }
        }
        report
    }
}

/// A line about memory from /proc, in bytes.
fn memory(process: &Process, name: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid))?;
    let line =
        status.lines().find_map(|line| line.strip_prefix(name)).with_context(|| format!("no {name}"))?;
    Ok(line.trim().trim_end_matches(" kB").trim().parse::<u64>()? * 1024)
}

/// What a process says of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Health {
    Ready,
    /// It runs, and says why it is not ready.
    NotReady(String),
    Gone,
}

/// A running `dev start`. Dropping it ends only the waiting, and the server goes on.
pub struct Starting(RefCell<Child>);

impl Starting {
    /// Whether it gave up, or has nothing left to wait for.
    pub fn is_over(&self) -> Result<bool> {
        Ok(self.0.borrow_mut().try_wait()?.is_some())
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        let child = self.0.get_mut();
        let _ = child.kill();
        let _ = child.wait();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Servers that all end in good order need some seconds for that, and nobody needs this cluster any more.
        let ids = self.ids().unwrap_or_default();
        let _ = self.dev_command("kill", &ids).output();
        let down = self.command(["dev", "down", "--data-dir"]).arg(self.data_dir()).output();
        if !matches!(&down, Ok(output) if output.status.success()) {
            let _ = self.kill_all();
        }
        if self.keep {
            self.root.disable_cleanup(true);
            eprintln!("kept: {}", self.root.path().display());
        }
    }
}

/// Sends a signal to a process of the cluster; it is not an error if the process has ended already.
fn signal(process: &Process, signal: Signal) -> Result<()> {
    let pid = Pid::from_raw(process.pid).context("cluster.json has no pid")?;
    let command = std::fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
    let ours = command.windows(process.role.len()).any(|part| part == process.role.as_bytes());
    if !ours {
        return Ok(());
    }
    match kill_process(pid, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => bail!("signal to {}: {error}", process.id),
    }
}

/// The folder of the three binaries: `DFS_BIN_DIR`, or `bin/test` in the checkout.
pub fn binaries() -> Result<PathBuf> {
    let folder = match std::env::var_os("DFS_BIN_DIR") {
        Some(folder) => PathBuf::from(folder),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../bin/test"),
    };
    for name in ["dfsctl", "metadata-server", "chunk-server"] {
        ensure!(
            folder.join(name).is_file(),
            "{} is missing: run `make build-chaos`, or set DFS_BIN_DIR",
            folder.join(name).display()
        );
    }
    Ok(folder.canonicalize()?)
}

/// Runs a command, and says so on standard error if it takes unusually long.
pub fn timed(command: &mut Command) -> Result<Output> {
    let start = Instant::now();
    let output = command.output()?;
    let seconds = start.elapsed().as_secs_f64();
    if seconds > 8.0 {
        let words: Vec<_> = command.get_args().map(OsStr::to_string_lossy).collect();
        eprintln!("slow: {seconds:.1} s: dfsctl {}", words.join(" "));
    }
    Ok(output)
}

/// The standard output of a finished command, or an error with all that it printed.
pub fn checked(what: &str, output: Output) -> Result<Vec<u8>> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    bail!(
        "{what}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}
