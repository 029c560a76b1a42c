//! Other programs for IPFS, as people run them: Kubo, and Helia on Node.js. They talk to this machine only. Each knows one
//! other peer, or none, and finds all others through the DHT.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::checked;
use crate::ended;
use crate::faults::needs;
use crate::wait::until;

const PATIENCE: Duration = Duration::from_secs(60);

/// Where the programs are. All that they start must end before this is dropped.
pub struct Programs {
    /// `ipfs`, which is Kubo, and `node`.
    folder: PathBuf,
    /// The programs of `chaos/ipfs` beside the packages that they use, and the data of nodes of Kubo.
    place: TempDir,
}

impl Programs {
    /// Installs what is not in the build cache yet.
    pub fn install() -> Result<Self> {
        let folder = needs::installed("programs.sh", "chaos/ipfs/programs.txt")?;
        let packages = needs::installed("npm.sh", "chaos/ipfs")?;
        let place = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
        ended::remember(place.path());
        symlink(packages.join("node_modules"), place.path().join("node_modules"))?;
        for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("ipfs"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|end| end == "js" || end == "json") {
                std::fs::copy(&path, place.path().join(path.file_name().context("a file has a name")?))?;
            }
        }
        Ok(Self { folder, place })
    }

    /// A program of `chaos/ipfs`.
    pub fn node(&self, script: &str) -> Command {
        let mut node = Command::new(self.folder.join("node"));
        node.arg(self.place.path().join(script)).stdin(Stdio::null());
        node
    }
}

/// A running node of Kubo. It ends when this is dropped.
pub struct Kubo {
    program: PathBuf,
    repository: PathBuf,
    daemon: Child,
}

impl Kubo {
    /// `other` is the address of the only peer that it knows.
    pub fn start(programs: &Programs, name: &str, other: Option<&str>) -> Result<Self> {
        // Without `dhtserver` it only asks others, until it knows that everybody can reach it.
        let settings = [("Bootstrap", json!(Vec::from_iter(other))), ("Routing.Type", json!("dhtserver"))];
        Self::with_settings(programs, name, &settings)
    }

    /// A node that looks for no peers, and so has only those that call it.
    pub fn for_pubsub(programs: &Programs, name: &str) -> Result<Self> {
        let settings =
            [("Bootstrap", json!([])), ("Routing.Type", json!("none")), ("Pubsub.Enabled", json!(true))];
        Self::with_settings(programs, name, &settings)
    }

    fn with_settings(programs: &Programs, name: &str, settings: &[(&str, Value)]) -> Result<Self> {
        let (program, repository) = (programs.folder.join("ipfs"), programs.place.path().join(name));
        let run = |args: &[&str]| -> Result<Vec<u8>> {
            checked(&format!("ipfs {args:?}"), kubo(&program, &repository, args).output()?)
        };
        run(&["init", "--profile=test,autoconf-off"])?;
        for (key, value) in settings {
            run(&["config", "--json", key, &value.to_string()])?;
        }
        let log = repository.with_extension("log");
        let mut daemon = kubo(&program, &repository, &["daemon"]);
        let output = File::create(&log)?;
        let daemon = daemon.stdout(output.try_clone()?).stderr(output).spawn()?;
        let node = Self { program, repository, daemon };
        until("Kubo to be ready", PATIENCE, || {
            let text = std::fs::read_to_string(&log)?;
            ensure!(text.contains("Daemon is ready"), "{text}");
            Ok(())
        })?;
        Ok(node)
    }

    pub fn command(&self, args: &[&str]) -> Command {
        kubo(&self.program, &self.repository, args)
    }

    pub fn run(&self, args: &[&str]) -> Result<String> {
        let output = self.command(args).output()?;
        Ok(String::from_utf8(checked(&format!("ipfs {args:?}"), output)?)?)
    }

    /// Where others reach it, with its id.
    pub fn address(&self) -> Result<String> {
        let printed = self.run(&["id", "-f", "<addrs>"])?;
        let address = printed.lines().find(|line| line.starts_with("/ip4/127.0.0.1/tcp/"));
        address.map(str::to_owned).with_context(|| format!("no address of this machine: {printed}"))
    }

    /// Adds a file, or a folder with all that is in it, and tells the DHT. Returns the CID.
    pub fn add(&self, path: &Path) -> Result<String> {
        let path = path.to_str().context("a path that is text")?;
        Ok(self.run(&["add", "--recursive", "--hidden", "--quieter", path])?.trim().to_owned())
    }

    /// Waits until the DHT names somebody who has it.
    pub fn finds(&self, cid: &str) -> Result<()> {
        until("the DHT to know who has it", PATIENCE, || self.finds_now(cid))
    }

    /// Asks the DHT once, and fails if it names nobody.
    pub fn finds_now(&self, cid: &str) -> Result<()> {
        let found = self.run(&["routing", "findprovs", "--num-providers=1", "--timeout=5s", cid])?;
        ensure!(!found.trim().is_empty(), "nobody has {cid}");
        Ok(())
    }

    /// Gets a single block, which can be the first one of a file or folder.
    pub fn block(&self, cid: &str) -> Result<()> {
        self.run(&["block", "stat", "--timeout=3s", cid]).map(drop)
    }

    /// Waits until somebody gives a block.
    pub fn block_comes(&self, cid: &str) -> Result<()> {
        until("Kubo to get a block", PATIENCE, || {
            self.block(cid).or_else(|error| {
                // A peer that was once too busy to answer counts as gone until it is connected again.
                for peer in self.run(&["swarm", "peers"])?.lines() {
                    self.run(&["swarm", "disconnect", peer])?;
                }
                Err(error)
            })
        })
    }

    /// Gets a file or a folder, as soon as the DHT leads to it.
    pub fn get(&self, cid: &str, place: &Path) -> Result<()> {
        self.finds(cid)?;
        self.block_comes(cid)?;
        let output = format!("--output={}", place.display());
        self.run(&["get", &output, "--progress=false", "--timeout=300s", cid]).map(drop)
    }
}

impl Drop for Kubo {
    fn drop(&mut self) {
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}

fn kubo(program: &Path, repository: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).env("IPFS_PATH", repository).env("IPFS_TELEMETRY", "off").stdin(Stdio::null());
    command
}

/// A program of `chaos/ipfs` that takes lines and answers them. It ends with this, because its standard input ends.
pub struct Script {
    process: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Script {
    pub fn start(mut command: Command) -> Result<Self> {
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let orders = process.stdin.take().context("its standard input")?;
        let answers = BufReader::new(process.stdout.take().context("its standard output")?);
        Ok(Self { process, orders, answers })
    }

    /// The next line that it prints.
    pub fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.answers.read_line(&mut line)? > 0, "it has ended: see above");
        Ok(line.trim_end().to_owned())
    }

    /// Gives an order, and waits for the answer.
    pub fn order(&mut self, order: &Value) -> Result<Value> {
        writeln!(self.orders, "{order}")?;
        let line = self.line().with_context(|| order.to_string())?;
        serde_json::from_str(&line).with_context(|| line.clone())
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
