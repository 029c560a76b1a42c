//! HTTPS clients as users have them, each with the cluster's CA and an API key. What runs here are the examples in
//! `examples/rest/`, word for word.
//!
//! Most of these clients name no protocol in their TLS handshake. Once the servers refused all of them, and only
//! curl, which does name one, was tested.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked, timed};
use crate::faults::needs;
use crate::wait::until;

pub const HTTP_CLIENTS: Scenario = Scenario {
    name: "http-clients",
    about: "wget, Python's urllib, Node's https, Java's HttpsURLConnection and nginx list files over REST.",
    run,
    ..Scenario::DEFAULT
};

const LIMIT: Duration = Duration::from_secs(20);
/// A name with characters that must be encoded.
const PATHS: [&str; 2] = ["/photos/2026/a", "/photos/2026/ü b"];

fn run(_: &Context) -> Result<()> {
    // Installed before the cluster starts, because this may take longer than everything else.
    let wget = needs::file(&["/usr/bin/wget"], "wget")?;
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3-minimal")?;
    let node = needs::file(&["/usr/bin/node", "/usr/local/bin/node"], "nodejs")?;
    // A JRE cannot run a source file.
    let java = needs::file(&["/usr/bin/javac"], "default-jdk-headless")?.with_file_name("java");
    let nginx = needs::file(&["/usr/sbin/nginx"], "nginx")?;

    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(1))?;
    cluster.dfsctl(["bucket", "create", "photos"])?;
    let source = cluster.scratch().join("source");
    std::fs::write(&source, "a few bytes")?;
    for path in PATHS {
        cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs:/{path}"))])?;
    }

    let caller = Caller::new(&cluster)?;
    let question = format!("{}/files?prefix=/photos/2026/", caller.server);
    let mut by_wget = Command::new(wget);
    by_wget
        .args(["-qO-", "--tries=1", "--timeout=20"])
        .arg(format!("--ca-certificate={}", caller.ca.display()));
    by_wget.arg(format!("--header={}", caller.credential())).arg(&question);
    caller.lists("wget", &mut by_wget)?;
    caller.lists("Python", &mut caller.example(&python, "list.py"))?;
    caller.lists("Node", &mut caller.example(&node, "list.js"))?;
    caller.lists("Java", &mut caller.example(&java, "List.java"))?;

    let proxy = Nginx::start(&nginx, &cluster, &caller)?;
    let mut through = Command::new("curl");
    through.args(["-sS", "--fail-with-body", "--max-time", "20", "--unix-socket"]).arg(&proxy.socket);
    through.args(["-H", &caller.credential(), "http://localhost/files?prefix=/photos/2026/"]);
    until("nginx listens", LIMIT, || {
        std::os::unix::net::UnixStream::connect(&proxy.socket)?;
        Ok(())
    })?;
    // More than once, so that the client also uses a connection again.
    for _ in 0..3 {
        caller.lists("nginx", &mut through)?;
    }
    Ok(())
}

/// The environment of every client.
struct Caller {
    server: String,
    ca: PathBuf,
    key: String,
    key_file: PathBuf,
}

impl Caller {
    fn new(cluster: &Cluster) -> Result<Self> {
        let server = cluster.role("metadata-server")?.into_iter().next().context("a metadata server")?;
        let (key, key_file) = (cluster.admin_key()?, cluster.scratch().join("key"));
        std::fs::write(&key_file, &key)?;
        Ok(Self { server: format!("https://{}", server.addresses["api"]), ca: cluster.ca()?, key, key_file })
    }

    fn credential(&self) -> String {
        format!("authorization: Bearer {}", self.key)
    }

    /// One of the examples, called as its README says.
    fn example(&self, program: &Path, file: &str) -> Command {
        let mut command = Command::new(program);
        command
            .arg(examples().join(file))
            .arg(&self.ca)
            .arg(&self.key_file)
            .args([&self.server, "/photos/2026/"]);
        command
    }

    fn lists(&self, client: &str, command: &mut Command) -> Result<()> {
        let printed = String::from_utf8(checked(client, timed(command.stdin(Stdio::null()))?)?)?;
        for path in PATHS {
            ensure!(printed.contains(path), "{client} does not list {path}: {printed}");
        }
        println!("  {client} lists the files");
        Ok(())
    }
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/rest")
}

/// nginx with the example's configuration, in a folder of the scenario.
struct Nginx {
    process: Child,
    socket: PathBuf,
}

impl Nginx {
    fn start(program: &Path, cluster: &Cluster, caller: &Caller) -> Result<Self> {
        let folder = cluster.scratch().join("nginx");
        std::fs::create_dir_all(&folder)?;
        let socket = folder.join("socket");
        let mut site = std::fs::read_to_string(examples().join("nginx.conf"))?;
        let address = caller.server.trim_start_matches("https://");
        for (example, here) in [
            ("server m1.example:8080;", format!("server {address};")),
            ("server m2.example:8080;", String::new()),
            ("server m3.example:8080;", String::new()),
            ("listen 127.0.0.1:8081;", format!("listen unix:{};", socket.display())),
            ("/etc/dfs/ca.pem", caller.ca.display().to_string()),
        ] {
            ensure!(site.contains(example), "examples/rest/nginx.conf has no {example:?} any more");
            site = site.replace(example, &here);
        }
        let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .iter()
            .map(|kind| format!("{kind}_temp_path {}/{kind};\n", folder.display()))
            .collect();
        // One process, so that ending it ends nginx.
        let whole = format!(
            "daemon off; master_process off; pid {0}/pid; error_log stderr;\nevents {{}}\n\
             http {{ access_log off;\n{temporary}{site}}}\n",
            folder.display()
        );
        let file = folder.join("nginx.conf");
        std::fs::write(&file, whole)?;
        let process = Command::new(program).arg("-p").arg(&folder).arg("-c").arg(&file).spawn()?;
        Ok(Self { process, socket })
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
