//! `--check-config` beside a real start. It passed data directories, addresses and keys with which the server then ended.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};

pub const CHECK_CONFIG: Scenario = Scenario {
    name: "check-config",
    about: "--check-config of each server refuses the settings with which its start fails, changes nothing, and passes beside \
            the running server.",
    run,
    ..Scenario::DEFAULT
};

/// A program, its name, and good settings. `own` is the folder of a cluster that has run, and `other` has the keys of another.
const SERVERS: [(&str, &str, &str); 4] = [
    (
        "metadata-server",
        "m1",
        "listen=127.0.0.1:0 data_dir=new initial_members=m1=127.0.0.1:0 master_key_file=own/master.key \
         admin_key_file=own/admin.key",
    ),
    ("chunk-server", "n1", "listen=127.0.0.1:0 data_dir=new"),
    ("gateway", "g1", "s3_listen=127.0.0.1:0 web_listen=127.0.0.1:0"),
    ("ipfs-bridge", "g1", "gateway_listen=127.0.0.1:0 listen=127.0.0.1:0 identity=new/key"),
];

/// How the names of the programs end, wrong settings, and a part of the message. `@` is the server's name.
const MISTAKES: &[(&str, &str, &str)] = &[
    ("", "cert=missing", "missing"),
    ("", "key=unreadable", "unreadable"),
    ("", "key=other/@/key.pem", "key"),
    ("", "cert=own/n2/cert.pem key=own/n2/key.pem", "n2"),
    ("", "metrics_listen=9100", "metrics_listen"),
    ("", "metrics_listen=192.0.2.1:0", "no address of this machine"),
    ("", "log_file=text/log", "Not a directory"),
    ("-server", "data_dir=text", "Not a directory"),
    ("-server", "data_dir=read-only/data", "Permission denied"),
    ("-server", "data_dir=own/@/data ca=other/@/ca.pem cert=other/@/cert.pem key=other/@/key.pem", "cluster"),
    ("metadata-server", "listen=8080 advertise=127.0.0.1:0", "listen"),
    ("metadata-server", "master_key_file=text", "text"),
    ("metadata-server", "admin_key_file=text", "no API key"),
    ("chunk-server", "data_dir=own/n2/data", "belongs to node n2"),
    ("chunk-server", "data_dir=other", "not empty"),
    ("gateway", "s3_listen=127.0.0.1:19000 web_listen=127.0.0.1:19000", "same port"),
    ("gateway", "bridge=[", "bridge"),
    ("ipfs-bridge", "identity=text", "no private key"),
    ("ipfs-bridge", "identity=read-only/key", "Permission denied"),
];

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let folder = cluster.scratch();
    prepare(&cluster)?;
    let metadata = cluster.process("m1")?.addresses["api"].clone();
    let common = format!(
        "id=@ ca=own/ca.pem cert=own/@/cert.pem key=own/@/key.pem metadata={metadata} dns_servers={metadata}"
    );
    let with = |(program, name, good): (&str, &str, &str), settings: &str, args: &[&str]| {
        server(&folder, program, &format!("{common} {good} {settings}").replace('@', name), args)
    };
    for server in SERVERS {
        for settings in ["", &format!("data_dir=own/@/data metrics_listen={metadata}")] {
            checked(server.0, with(server, settings, &["--check-config"])?)?;
        }
    }
    cluster.stop_all(&["n1".to_owned(), "n2".to_owned(), "g1".to_owned(), "m1".to_owned()])?;

    let mut wrong = Vec::new();
    for (ending, settings, says) in MISTAKES {
        for server in SERVERS.into_iter().filter(|server| server.0.ends_with(ending)) {
            let check = with(server, settings, &["--check-config"])?;
            ensure!(!folder.join("new").exists(), "a check has made a directory");
            let (said, start) = (String::from_utf8_lossy(&check.stderr), with(server, settings, &[])?.status);
            if check.status.code() != Some(2) || !said.contains(says) || start.code() != Some(1) {
                wrong
                    .push(format!("{} {settings}: check {} {said:?}, start {start}", server.0, check.status));
            }
            if folder.join("new").exists() {
                fs::remove_dir_all(folder.join("new"))?;
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

fn prepare(cluster: &Cluster) -> Result<()> {
    let folder = cluster.scratch();
    std::os::unix::fs::symlink(cluster.data_dir(), folder.join("own"))?;
    let pki = "pki init other --metadata m1=localhost:1 --chunk-server n1=localhost --gateway g1=localhost";
    checked(pki, cluster.command(pki.split(' ')).current_dir(&folder).output()?)?;
    fs::write(folder.join("text"), "nonsense")?;
    fs::write(folder.join("unreadable"), "")?;
    fs::create_dir(folder.join("read-only"))?;
    for (name, mode) in [("text", 0o600), ("unreadable", 0), ("read-only", 0o500)] {
        fs::set_permissions(folder.join(name), Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Runs it until it ends, without root's right to ignore file modes. Of two settings with one name the last counts.
fn server(folder: &Path, program: &str, settings: &str, args: &[&str]) -> Result<Output> {
    let mut command = Command::new("timeout");
    command.arg("60");
    if folder.metadata()?.uid() == 0 {
        command.args(["setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search"]);
    }
    let settings = settings.split(' ').filter_map(|setting| setting.split_once('='));
    command.envs(settings.map(|(name, value)| (format!("DFS_{}", name.to_uppercase()), value)));
    Ok(command.arg(binaries()?.join(program)).args(args).current_dir(folder).output()?)
}
