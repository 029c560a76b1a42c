//! The program itself: what it says about its settings, and what it rereads while it runs. The same
//! code (`server_kit::program`) is every server's.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use dfs_proto::v1;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::{ClusterId, CredentialId, Secret, SystemClock};
use rustix::process::{Pid, Signal, kill_process};
use server_kit::credentials::ApiKey;
use transport::{Authority, Dialer, Expect, Identity, Issued, Role, Tls};

const LIMIT: Duration = Duration::from_secs(60);

/// A directory with everything a server m1 needs, and a settings file that names it.
struct Place {
    folder: tempfile::TempDir,
    authority: Authority,
}

impl Place {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::create(ClusterId([7; 16]), &SystemClock::new()).unwrap();
        let place = Self { folder, authority };
        let issued = place.issue("m1");
        place.write("ca.pem", place.authority.cert_pem());
        place.write("m1.pem", &issued.cert_pem);
        place.write("m1.key", &issued.key_pem);
        place.write("master.key", &format!("1:{}\n", "ab".repeat(32)));
        place.settings("info");
        place
    }

    /// A certificate for a metadata server.
    fn issue(&self, name: &str) -> Issued {
        let cluster = self.authority.cluster();
        let identity = Identity { cluster, role: Role::MetadataServer, id: name.parse().unwrap() };
        self.authority.issue(&identity, &["127.0.0.1".to_owned()], &SystemClock::new()).unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
        std::fs::set_permissions(self.path(name), std::fs::Permissions::from_mode(0o600)).unwrap();
    }

    fn settings(&self, level: &str) {
        let text = format!(
            "id = \"m1\"\nlisten = \"127.0.0.1:0\"\ndata_dir = {:?}\nca = {:?}\ncert = {:?}\nkey = {:?}\n\
             master_key_file = {:?}\nlog_level = {level:?}\nlog_file = {:?}\n",
            self.path("data"),
            self.path("ca.pem"),
            self.path("m1.pem"),
            self.path("m1.key"),
            self.path("master.key"),
            self.path("log"),
        );
        self.write("settings.toml", &text);
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_metadata-server"));
        command.env_clear().arg("--config").arg(self.path("settings.toml")).stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command().args(arguments).output().unwrap()
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The line of the log with this message, once it is there.
fn wait_for_line(log: &Path, message: &str) -> String {
    let until = Instant::now() + LIMIT;
    loop {
        let lines = std::fs::read_to_string(log).unwrap_or_default();
        if let Some(line) = lines.lines().find(|line| line.contains(message)) {
            return line.to_owned();
        }
        assert!(Instant::now() < until, "no {message:?} in the log:\n{lines}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

struct Running(Child);

impl Running {
    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn settings_are_printed_with_their_sources() {
    let place = Place::new();
    let out = place.command().env("DFS_RESERVE_BYTES", "5").args(["--print-config"]).output().unwrap();
    assert!(out.status.success(), "{}", text(&out.stderr));
    let shown = text(&out.stdout);
    assert!(shown.contains("reserve_bytes = 5  # DFS_RESERVE_BYTES"), "{shown}");
    assert!(shown.contains("id = \"m1\"  # /"), "{shown}");
    assert!(shown.contains("log_format = \"json\"  # default"), "{shown}");
    assert!(!place.path("data").exists());
}

#[test]
fn a_check_touches_nothing_and_finds_what_would_keep_it_from_starting() {
    let place = Place::new();
    let out = place.run(&["--check-config"]);
    assert!(out.status.success(), "{}", text(&out.stderr));
    assert_eq!(text(&out.stdout), "metadata-server/m1 would start with these settings\n");
    let refused = |arguments: &[&str], word: &str| {
        let out = place.run(&[&["--check-config"], arguments].concat());
        let said = text(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{arguments:?}: {said}");
        assert!(said.starts_with("error: ") && said.contains(word), "{arguments:?}: {said}");
    };
    refused(&["--id", "m2"], "m2");
    refused(&["--listen", "0.0.0.0:1"], "advertise");
    refused(&["--ca", "/nowhere"], "/nowhere");
    refused(&["--log-level", "=="], "log level");
    std::fs::set_permissions(place.path("m1.key"), std::fs::Permissions::from_mode(0o644)).unwrap();
    refused(&[], "chmod 600");
    place.write("m1.key", "nonsense");
    refused(&[], "key");
    place.write("settings.toml", "log_levle = \"info\"");
    refused(&[], "did you mean \"log_level\"");
    assert!(!place.path("data").exists());
}

/// The check passed every well-formed master key file, and the server ended at its next start.
#[test]
fn a_check_refuses_a_master_key_that_the_state_was_not_made_with() {
    let place = Place::new();
    let admin = ApiKey { id: CredentialId([0xad; 16]), secret: Secret::new([0x5e; 32]) };
    place.write("admin.key", &admin.to_text());
    let mut command = place.command();
    command.arg("--admin-key-file").arg(place.path("admin.key"));
    command.args(["--initial-members", "m1=127.0.0.1:0", "--founding-pause-ms", "0"]);
    let mut server = Running(command.spawn().unwrap());
    wait_for_line(&place.path("log"), "\"cluster made\"");
    server.signal(Signal::TERM);
    assert!(server.0.wait().unwrap().success());
    let (right, wrong) = ("ab".repeat(32), "cd".repeat(32));
    for (keys, refusal) in [
        (format!("1:{wrong}"), Some("lacks the key")),
        (format!("2:{wrong}"), Some("lacks the key")),
        (format!("2:{right}"), Some("it was generation 1")),
        (format!("1:{right}\n2:{wrong}"), None),
    ] {
        place.write("master.key", &keys);
        let out = place.run(&["--check-config"]);
        let said = text(&out.stderr);
        assert_eq!(out.status.code(), Some(if refusal.is_some() { 2 } else { 0 }), "{keys}: {said}");
        assert!(refusal.map_or(said.is_empty(), |words| said.contains(words)), "{keys}: {said}");
    }
}

#[test]
fn a_misspelt_variable_is_reported() {
    let place = Place::new();
    let out = place.command().env("DFS_LOG_LEVLE", "debug").args(["--check-config"]).output().unwrap();
    assert!(text(&out.stderr).contains("did you mean DFS_LOG_LEVEL?"), "{}", text(&out.stderr));
}

#[test]
fn a_hangup_rereads_level_and_certificates_and_a_terminate_ends_in_order() {
    let place = Place::new();
    let log = place.path("log");
    let mut server = Running(place.command().stderr(Stdio::inherit()).spawn().unwrap());
    wait_for_line(&log, "\"serving\"");
    place.settings("warn,server_kit=info");
    server.signal(Signal::HUP);
    wait_for_line(&log, "certificates reread");
    let line = wait_for_line(&log, "log level in force");
    assert!(line.contains("warn,server_kit=info") && line.contains(r#""level":"INFO""#), "{line}");
    place.write("m1.key", "nonsense");
    place.write("settings.toml", "no_such = 1");
    server.signal(Signal::HUP);
    wait_for_line(&log, "the old certificates stay");
    wait_for_line(&log, "the old settings stay");
    server.signal(Signal::TERM);
    assert!(server.0.wait().unwrap().success());
}

#[test]
fn a_changed_certificate_is_read_without_a_signal_once_its_key_is_there() {
    let place = Place::new();
    let log = place.path("log");
    let _server = Running(place.command().stderr(Stdio::inherit()).spawn().unwrap());
    wait_for_line(&log, "\"serving\"");
    let issued = place.issue("m1");
    place.write("m1.key", &issued.key_pem);
    wait_for_line(&log, "the old certificates stay");
    place.write("m1.pem", &issued.cert_pem);
    wait_for_line(&log, "certificates reread");
}

/// A server that had found out that its data was of no use ended with an error. Only after a second start it was blank and
/// waited to be added. Here another server remembers that it voted in a term of which it knows nothing.
#[tokio::test]
async fn a_server_that_gives_its_data_up_starts_again_by_itself() {
    let place = Place::new();
    let log = place.path("log");
    let admin = ApiKey { id: CredentialId([0xad; 16]), secret: Secret::new([0x5e; 32]) };
    place.write("admin.key", &admin.to_text());
    let mut command = place.command();
    command.arg("--admin-key-file").arg(place.path("admin.key"));
    command
        .args(["--initial-members", "m1=127.0.0.1:0", "--founding-pause-ms", "0"])
        .stderr(Stdio::inherit());
    let mut server = Running(command.spawn().unwrap());
    wait_for_line(&log, "\"cluster made\"");
    let serving: serde_json::Value = serde_json::from_str(&wait_for_line(&log, "\"serving\"")).unwrap();

    let issued = place.issue("m9");
    let (ca, cert, key) = (place.authority.cert_pem(), &issued.cert_pem, &issued.key_pem);
    let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
    let address = serving["address"].as_str().unwrap();
    let channel = Dialer::new(tls).channel(address, Expect::any(Role::MetadataServer)).unwrap();
    let mut client = RaftClient::new(channel);
    let m1 = client.hello(v1::HelloRequest::default()).await.unwrap().into_inner();
    // `Append` in metadata-server/raft/src/network/append.rs: the log id that m1 has acknowledged, and a request without entries.
    // A vote is term, raft id and whether it is committed.
    let (acknowledged, vote, none) = ((99u64, 9u64, 1000u64), (99u64, 9u64, true), None::<()>);
    let payload = postcard::to_extend(&(Some(acknowledged), (vote, none, 0u8, none)), vec![1]).unwrap();
    let target_raft_id = m1.raft_id.to_be_bytes().to_vec().into();
    let ask = v1::RaftMessage { target_raft_id, payload: payload.into(), ..Default::default() };
    assert_eq!(client.append_entries(ask).await.unwrap_err().code(), tonic::Code::DataLoss);
    wait_for_line(&log, "starting again on replaced files");
    wait_for_line(&log, "it waits for `dfsctl cluster members add m1 ");
    server.signal(Signal::TERM);
    assert!(server.0.wait().unwrap().success());
}

#[test]
fn every_metric_is_documented() {
    let output = Command::new(env!("CARGO_BIN_EXE_metadata-server")).arg("--print-metrics").output().unwrap();
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
    let page = std::fs::read_to_string(page).unwrap();
    for line in std::str::from_utf8(&output.stdout).unwrap().lines() {
        assert!(
            page.lines().any(|there| there == line),
            "docs/reference/metrics.md lacks this, see `make docs`: {line}"
        );
    }
}
