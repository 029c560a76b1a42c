//! How to reach a cluster. The settings come from the program or from a `dfsctl.toml`.
//!
//! ```toml
//! cluster_id = "0190c5a0-0000-7000-8000-000000000000"
//! metadata = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]
//! ca = "ca.pem"                # relative to this file
//! api_key_file = "admin.key"   # or session_file, a file that `Session::store` has written
//! domain = "rack-7"            # optional: where this machine is, as in the chunk servers' `domain` or `zone`
//! web_url = "https://files.example.com"   # optional: where a gateway serves files over HTTP, for share links
//! timeout_seconds = 60         # optional: how long a call may take, for slow or distant clusters (10)
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_types::input::{parse_duration_ms, parse_size, plain_text};
use dfs_types::limits::{DEFAULT_DEADLINE_MS, MAX_TIMEOUT_SECONDS};
use dfs_types::{ClusterId, DfsError, ErrorCode};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::Result;
use crate::contexts::Contexts;

/// A transfer never gives up before this time.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(30);

/// Where a cluster is and who we are there. Not `Debug`: it holds the API key.
#[derive(Clone)]
pub struct Config {
    pub cluster_id: ClusterId,
    /// `host:port` of the metadata servers. One is enough, but one of these must run when the client makes its first call.
    /// From its answer the client knows the others.
    pub metadata: Vec<String>,
    /// Further addresses, which an earlier client has learned (`Client::metadata_servers`). They are asked after those of
    /// the configuration, and must have a certificate of the cluster like all others.
    pub members: Vec<String>,
    /// The one of all these that is asked first.
    pub first_server: Option<String>,
    /// Whether the client also asks members that only answers have named, when those that it knows are silent.
    pub finds_members: bool,
    /// Whether calls go to the server that leads, if the configuration names it. Otherwise they stay with any server that
    /// answers, and it passes them on. That costs as much as the call itself, and spreads the connections of many clients.
    pub asks_leader: bool,
    /// The cluster's certificate authority, PEM.
    pub ca_pem: Vec<u8>,
    /// `dfs_<id>_<secret>`. May be empty, if there is a session.
    pub api_key: Zeroizing<String>,
    /// The file of a session, which counts instead of the API key. The client renews the session by itself.
    pub session_file: Option<PathBuf>,
    /// Longest a call without file content may take, all retries included. [`Self::set_timeout`] changes this and the next one.
    pub operation_deadline: Duration,
    /// Longest a transfer waits for one chunk or one metadata call to get through. Time in which this
    /// process was stopped (Ctrl-Z) does not count, and a chunk whose bytes keep moving is not given up.
    pub transfer_patience: Duration,
    /// File content one transfer may hold in memory, in bytes.
    pub memory_bytes: u64,
    /// At most so many chunks of one transfer are sent or fetched at once.
    pub parallel_chunks: usize,
    /// A read waits at least this long for a node that sends nothing before it may also ask another one.
    pub hedge_delay: Duration,
    /// The failure domain this process is in, as chunk servers name theirs, or its zone if no chunk server
    /// shares its domain. Reads prefer copies in the domain, then in the zone, unless those nodes are busy. Empty: all
    /// nodes are equally near.
    pub domain: String,
    /// Where people reach a gateway's port for HTTP. Share links begin with it. Empty: not known.
    pub web_url: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigFile {
    cluster_id: String,
    metadata: Vec<String>,
    ca: PathBuf,
    api_key_file: Option<PathBuf>,
    session_file: Option<PathBuf>,
    /// A number, or a size with its unit.
    memory_bytes: Option<toml::Value>,
    parallel_chunks: Option<usize>,
    #[serde(default)]
    domain: String,
    #[serde(default)]
    web_url: String,
    timeout_seconds: Option<toml::Value>,
}

impl Config {
    /// A configuration with default bounds.
    pub fn new(cluster_id: ClusterId, metadata: Vec<String>, ca_pem: Vec<u8>, api_key: String) -> Self {
        Self {
            cluster_id,
            metadata,
            members: Vec::new(),
            first_server: None,
            finds_members: true,
            asks_leader: false,
            ca_pem,
            api_key: Zeroizing::new(api_key),
            session_file: None,
            operation_deadline: Duration::from_millis(DEFAULT_DEADLINE_MS),
            transfer_patience: TRANSFER_PATIENCE,
            memory_bytes: 256 << 20,
            parallel_chunks: 8,
            hedge_delay: Duration::from_secs(1),
            domain: String::new(),
            web_url: String::new(),
        }
    }

    /// Gives calls more time, or less: for a cluster with slow disks, or one that is far away. It is for a whole call with all
    /// its retries, and at most an hour. Transfers also wait for this long, but never less than 30 s.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.operation_deadline = timeout.min(Duration::from_secs(MAX_TIMEOUT_SECONDS));
        self.transfer_patience = self.operation_deadline.max(TRANSFER_PATIENCE);
    }

    /// Reads a `dfsctl.toml`; paths in it are relative to it.
    ///
    /// # Errors
    /// `invalid_argument` when the file, the authority or the key cannot be read or parsed.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        let text = read(path, "the configuration")?;
        let text = String::from_utf8_lossy(&text);
        let file: ConfigFile = toml::from_str(&text).map_err(|error| {
            invalid(format!("{} is not a dfsctl.toml: {}", path.display(), toml_problem(&text, &error)))
        })?;
        let base = path.parent().unwrap_or(Path::new(""));
        let ca_pem = read(&base.join(&file.ca), "the cluster's authority (ca)")?;
        let key = match &file.api_key_file {
            Some(path) => read(&base.join(path), "the API key (api_key_file)")?,
            None => Vec::new(),
        };
        let key = Zeroizing::new(key);
        let key = std::str::from_utf8(&key).map_err(|_| invalid("the API key file is not text".into()))?;
        if file.metadata.is_empty() {
            return Err(invalid(format!("{}: metadata lists no address", path.display())));
        }
        let mut config = Self::new(file.cluster_id.parse()?, file.metadata, ca_pem, key.trim().to_owned());
        if let Some(size) = file.memory_bytes {
            let size = size.as_str().map_or_else(|| size.to_string(), str::to_owned);
            config.memory_bytes = parse_size(&size)
                .map_err(|why| invalid(format!("{}: memory_bytes: {why}", path.display())))?;
        }
        if let Some(chunks) = file.parallel_chunks {
            config.parallel_chunks = chunks;
        }
        if let Some(timeout) = file.timeout_seconds {
            let timeout = timeout.as_str().map_or_else(|| timeout.to_string(), str::to_owned);
            let seconds = parse_duration_ms(&timeout)
                .map_err(|why| invalid(format!("{}: timeout_seconds: {why}", path.display())))?
                .div_ceil(1000);
            if !(1..=MAX_TIMEOUT_SECONDS).contains(&seconds) {
                let path = path.display();
                return Err(invalid(format!("{path}: timeout_seconds must be 1 to {MAX_TIMEOUT_SECONDS}")));
            }
            config.set_timeout(Duration::from_secs(seconds));
        }
        config.domain = file.domain;
        config.web_url = file.web_url;
        config.session_file = file.session_file.map(|path| base.join(path));
        Ok(config)
    }

    /// The file that dfsctl uses if none is named. `DFSCTL_CONFIG` comes first, then the current context. If neither is
    /// set, it is the file of the default dev cluster or the user's own, whichever exists first.
    pub fn find() -> Result<PathBuf> {
        if let Some(path) = env_path("DFSCTL_CONFIG") {
            return Ok(path);
        }
        if let Some(file) = contexts_file() {
            let contexts = Contexts::load(&file)?;
            if let Some(current) = &contexts.current {
                return contexts.get(current);
            }
        }
        let candidates: Vec<PathBuf> = [default_dev_dir().map(|dir| dir.join("dfsctl.toml")), user_config()]
            .into_iter()
            .flatten()
            .collect();
        if let Some(found) = candidates.iter().find(|path| path.is_file()) {
            return Ok(found.clone());
        }
        let looked: Vec<String> = candidates.iter().map(|path| path.display().to_string()).collect();
        Err(invalid(format!(
            "no cluster is configured (looked for {}); start one with `dfsctl serve DIR` or `dfsctl dev up`, or name a \
             dfsctl.toml with --config or DFSCTL_CONFIG. That of another user's `dfsctl serve` is in DIR/metadata",
            looked.join(", ")
        )))
    }
}

/// Where `dfsctl dev` keeps its cluster when no directory is named.
pub fn default_dev_dir() -> Option<PathBuf> {
    let data = env_path("XDG_DATA_HOME").or_else(|| Some(env_path("HOME")?.join(".local/share")))?;
    Some(data.join("distribute/dev"))
}

/// Where dfsctl notes interrupted puts.
pub fn state_dir() -> Option<PathBuf> {
    let state = env_path("XDG_STATE_HOME").or_else(|| Some(env_path("HOME")?.join(".local/state")))?;
    Some(state.join("distribute"))
}

/// Where dfsctl keeps the session of somebody who has logged in with this configuration. Another configuration of the same
/// cluster may have another user.
pub fn login_file(cluster: ClusterId, config_file: &Path) -> Option<PathBuf> {
    let full = std::fs::canonicalize(config_file).unwrap_or_else(|_| config_file.to_owned());
    let name = blake3::hash(full.as_os_str().as_encoded_bytes()).to_hex();
    Some(state_dir()?.join("sessions").join(format!("{cluster}-{}.json", &name[..16])))
}

/// The file with the names of clusters.
pub fn contexts_file() -> Option<PathBuf> {
    Some(user_config()?.with_file_name("contexts.toml"))
}

fn user_config() -> Option<PathBuf> {
    let config = env_path("XDG_CONFIG_HOME").or_else(|| Some(env_path("HOME")?.join(".config")))?;
    Some(config.join("distribute/dfsctl.toml"))
}

fn env_path(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn read(path: &Path, what: &str) -> Result<Vec<u8>> {
    let bytes = std::fs::read(path).map(Zeroizing::new);
    let bytes =
        bytes.map_err(|error| invalid(format!("cannot read {what} at {}: {error}", path.display())))?;
    Ok(plain_text(&bytes).into_owned())
}

/// What is wrong with a TOML file, in one line.
pub(crate) fn toml_problem(text: &str, error: &toml::de::Error) -> String {
    let problem = error.message().replace('\n', ", ");
    match error.span().and_then(|span| text.get(..span.start)) {
        Some(before) => format!("line {}: {problem}", before.matches('\n').count() + 1),
        None => problem,
    }
}

fn invalid(message: String) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_relative_to_the_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("ca.pem"), "CA").unwrap();
        std::fs::write(dir.path().join("key"), "dfs_a_b\n").unwrap();
        let path = dir.path().join("dfsctl.toml");
        let text = "cluster_id = \"01010101-0101-0101-0101-010101010101\"\nmetadata = [\"h:1\"]\nca = \"ca.pem\"\n\
                    api_key_file = \"key\"\n";
        std::fs::write(&path, text).unwrap();
        let config = Config::from_file(&path).unwrap();
        assert_eq!((config.ca_pem.as_slice(), config.api_key.as_str()), (&b"CA"[..], "dfs_a_b"));
        std::fs::write(&path, format!("{text}colour = 1\n")).unwrap();
        assert!(Config::from_file(&path).err().unwrap().message.contains("colour"));
    }

    /// Calls failed after ten seconds, and no setting could change that.
    #[test]
    fn a_file_says_how_long_a_call_may_take() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("ca.pem"), "CA").unwrap();
        let path = dir.path().join("dfsctl.toml");
        let with = |line: &str| {
            let cluster = "cluster_id = \"01010101-0101-0101-0101-010101010101\"\nmetadata = [\"h:1\"]";
            std::fs::write(&path, format!("{cluster}\nca = \"ca.pem\"\n{line}\n")).unwrap();
            let config = Config::from_file(&path)?;
            Ok::<_, DfsError>((config.operation_deadline.as_secs(), config.transfer_patience.as_secs()))
        };
        assert_eq!(with("").unwrap(), (10, 30));
        assert_eq!(with("timeout_seconds = 5").unwrap(), (5, 30));
        assert_eq!(with("timeout_seconds = 60").unwrap(), (60, 60));
        assert_eq!(with("timeout_seconds = '1m'").unwrap(), (60, 60));
        for wrong in ["0", "3601"] {
            let error = with(&format!("timeout_seconds = {wrong}")).unwrap_err();
            assert!(error.message.contains("1 to 3600"), "{error}");
        }
    }
}
