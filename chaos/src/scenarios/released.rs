//! What was released keeps working. These scenarios need no program of a release and no git history, only what
//! `chaos/released/` has recorded of it.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{BucketOptions, Client, ErrorCode, PutOptions, v1};
use dfs_types::{NodeId, SystemClock};
use serde::Deserialize;
use serde_json::json;
use transport::{Authority, Identity, Role};

use super::{Context, Scenario};
use crate::browser::Browser;
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::faults::needs;
use crate::ledger::Ledger;
use crate::scenario::{Tier, Weight};
use crate::wait::until;
use crate::{census, content};

pub const DATA: Scenario = Scenario {
    name: "released-data",
    about: "The data directories and the backup that each release wrote open whole, before and after the feature level is \
            raised, and take new files.",
    run: data,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const LINKS: Scenario = Scenario {
    name: "released-links",
    about: "dfsctl and the console name the links from before feature level 11 that a rename breaks, or that a delete leaves.",
    run: links,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const INTERFACE: Scenario = Scenario {
    name: "released-interface",
    about: "Every flag, setting, route, JSON field, metric and error code of the latest release still exists.",
    run: interface,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const PROTO: Scenario = Scenario {
    name: "released-proto",
    about: "`buf breaking` finds no break against the .proto files of the latest release.",
    run: proto,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const MULTIPART: Scenario = Scenario {
    name: "released-multipart",
    about: "`Client::put_multipart` of the first SDK completes parts in any order on a real cluster, also at a second try.",
    run: multipart,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// The data of each of these must open, so a missing recording fails the test.
const RELEASES: [&str; 6] = ["2bbd186", "0d2b0de1", "2c9bb705", "d77b5281", "7d1a94e7", LATEST];
/// Programs that follow the manual of this release must keep working.
const LATEST: &str = "341c2507";
const PATIENCE: Duration = Duration::from_secs(60);
/// How long another run may hold the ports of a recorded cluster.
const PORTS_PATIENCE: Duration = Duration::from_secs(600);

fn top() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn recording(commit: &str) -> PathBuf {
    top().join("chaos/released").join(commit)
}

/// Runs a script of `chaos/released/` that compares today's programs on this cluster with recorded files.
fn compare(script: &str, cluster: &Cluster, recorded: &[PathBuf]) -> Result<()> {
    let mut python = Command::new(needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?);
    python.arg(top().join("chaos/released").join(script)).arg(binaries()?).arg(cluster.data_dir());
    python.env("PYTHONDONTWRITEBYTECODE", "1").env("DFSCTL_TIMEOUT", crate::wait::call_seconds().to_string());
    print!("{}", String::from_utf8_lossy(&checked(script, python.args(recorded).output()?)?));
    Ok(())
}

fn interface(_: &Context) -> Result<()> {
    if !binaries()?.join("ipfs-bridge").is_file() {
        return needs::missing("the program ipfs-bridge is not among the built programs");
    }
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(0))?;
    compare("interface.py", &cluster, &[recording(LATEST).join("interface.txt")])
}

fn proto(_: &Context) -> Result<()> {
    let buf = needs::installed("programs.sh", "chaos/released/programs.txt")?.join("buf");
    let cache = tempfile::tempdir()?;
    // PACKAGE covers the wire, JSON and generated code, and lets a message move to another file.
    let rules = json!({"version": "v1", "breaking": {"use": ["PACKAGE"]}}).to_string();
    let mut command = Command::new(&buf);
    command.current_dir(top().join("proto")).env("BUF_CACHE_DIR", cache.path());
    command.args(["breaking", "--config", &rules, "--against"]).arg(recording(LATEST).join("proto"));
    let output = command.output()?;
    ensure!(output.status.success(), "proto/ breaks {LATEST}: {output:?}");
    Ok(())
}

fn data(context: &Context) -> Result<()> {
    for release in RELEASES.map(recording).into_iter().chain([recording(LATEST).join("unraised")]) {
        let cluster = Cluster::prepare(&ClusterOptions::default())?;
        let plan = unpack(&release, &cluster)?;
        let ports = reserve_ports(&plan)?;
        let opened = open_whole(&release, &cluster, context.seed);
        let opened = opened.with_context(|| format!("{}\n{}", release.display(), cluster.log_tails(12)));
        // The servers end before the next run gets their ports.
        drop((cluster, ports));
        opened?;
    }
    Ok(())
}

/// On the cluster of release 0.10, because a new one begins at the latest level.
fn links(_: &Context) -> Result<()> {
    let browser = Browser::install()?;
    let cluster = Cluster::prepare(&ClusterOptions::default())?;
    let ports = reserve_ports(&unpack(&recording("d77b5281"), &cluster)?)?;
    let outcome = cluster.up_again().and_then(|_| browser.journey(&cluster, "upgraded", &[]));
    drop((cluster, ports));
    outcome
}

fn open_whole(release: &Path, cluster: &Cluster, seed: u64) -> Result<()> {
    let as_recorded = || compare("responses.py", cluster, &[release.join("responses.json")]);
    cluster.up_again()?;
    as_recorded().context("at the release's feature level")?;
    cluster.raise_feature_level()?;
    as_recorded().context("at the latest feature level")?;
    if cluster.data_dir().join("client-state").is_dir() {
        compare("unfinished.py", cluster, &[])?;
    }
    let served = release.join("serve.tar.xz");
    if served.is_file() {
        compare("served.py", cluster, &[served])?;
    }

    let ledger = Ledger::new(cluster, seed)?;
    ledger.put_some("new")?;
    ledger.check()?;
    cluster.no_deficits(PATIENCE)?;
    cluster.dfsctl(["cluster", "fsck"])?;
    cluster.dfsctl(["audit", "verify"])?;
    // Reads see only the leader's state and one copy of each chunk. The census compares all of them.
    println!("  {:?}", census::take_when_indexed(cluster)?);
    for member in cluster.role("metadata-server")? {
        ensure!(!member.data_dir.join("damaged").exists(), "{} took its data for damaged", member.id);
    }

    let backup = cluster.data_dir().join("backup");
    if backup.is_dir() {
        let (folder, key) =
            (backup.display().to_string(), cluster.data_dir().join("master.key").display().to_string());
        let drilled = cluster.json(["cluster", "backup", "drill", &folder, "--master-key-file", &key])?;
        ensure!(drilled["verified"].as_u64() > Some(0), "{drilled}");
        for member in cluster.role("metadata-server")? {
            std::fs::remove_dir_all(member.data_dir)?;
        }
        cluster.start_all(&cluster.names("metadata-server")?)?;
        cluster.dfsctl([Path::new("cluster"), Path::new("restore"), &backup])?;
        cluster.up_again()?;
        as_recorded().context("after a restore of its backup")?;
    }
    Ok(())
}

/// What this file needs of the plan.json of `dfsctl dev`.
#[derive(Deserialize)]
struct Plan {
    cluster_id: String,
    servers: Vec<PlannedServer>,
}

#[derive(Deserialize)]
struct PlannedServer {
    id: String,
    role: String,
    port: u16,
}

/// Unpacks the recorded cluster and gives it a new CA and certificates, so that the date does not matter.
fn unpack(release: &Path, cluster: &Cluster) -> Result<Plan> {
    needs::file(&["/usr/bin/xz"], "xz-utils")?;
    let folder = cluster.data_dir();
    std::fs::create_dir(&folder)?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--xz", "--no-same-owner", "--file"]).arg(release.join("data.tar.xz"));
    checked("tar", tar.current_dir(&folder).output()?)?;

    let plan: Plan = serde_json::from_slice(&std::fs::read(folder.join("plan.json"))?)?;
    let write = |name: &str, text: &str| {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(folder.join(name))?;
        file.write_all(text.as_bytes())
    };
    let clock = SystemClock::new();
    let authority = Authority::create(plan.cluster_id.parse()?, &clock)?;
    write("ca.pem", authority.cert_pem())?;
    for PlannedServer { id, role, .. } in &plan.servers {
        let role = match role.as_str() {
            "metadata-server" => Role::MetadataServer,
            "chunk-server" => Role::ChunkServer,
            _ => Role::Gateway,
        };
        let identity = Identity::new(authority.cluster(), role, NodeId::new(id.as_str())?);
        let issued = authority.issue(&identity, &[], &clock)?;
        write(&format!("{id}/cert.pem"), &issued.cert_pem)?;
        write(&format!("{id}/key.pem"), &issued.key_pem)?;
    }
    Ok(plan)
}

/// The Raft membership holds addresses, so a recorded cluster has fixed ports. Runs on one machine take turns: each listens
/// on the port below them while it uses them.
fn reserve_ports(plan: &Plan) -> Result<TcpListener> {
    let port = plan.servers.iter().map(|server| server.port).min().context("the plan has no server")? - 1;
    until(&format!("another run to release port {port}"), PORTS_PATIENCE, || {
        Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, port))?)
    })
}

fn multipart(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1))?;
    let lengths = [5_000_000, 3, 0, 70_000];
    let contents = lengths.map(|length| content::bytes(context.seed, &length.to_string(), length));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let client = Client::connect(cluster.config()?).await?;
        // Without deduplication each part has secrets of its own.
        let options = BucketOptions { realm: v1::RealmKind::None, ..Default::default() };
        client.create_bucket("parts", options).await?;
        let orders: [&[usize]; 4] = [&[0, 2, 3], &[3, 2, 1, 0], &[1, 3, 1], &[]];
        for (round, order) in orders.into_iter().enumerate() {
            let path = format!("/parts/{round}");
            let options =
                PutOptions { if_version: Some(0), content_type: "text/csv".into(), ..Default::default() };
            let upload = client.put_multipart(&path, options).await?;
            let sends = contents.iter().map(|content| upload.put_part(content.clone().into()));
            let parts = futures::future::try_join_all(sends).await?;
            let chosen: Vec<_> = order.iter().map(|index| parts[*index].clone()).collect();

            client.put(&path, "in the way", PutOptions::default()).await?;
            let refused = upload.complete(&chosen).await.map_err(|error| error.code);
            ensure!(refused == Err(ErrorCode::VersionMismatch), "{order:?}: {refused:?}");
            client.delete(&path, Default::default(), false).await?;
            let done = upload.complete(&chosen).await?;
            let again = upload.complete(&chosen).await?;
            ensure!(again.version == done.version, "{order:?}: {done:?}, then {again:?}");

            let expected = order.iter().map(|index| &contents[*index][..]).collect::<Vec<_>>().concat();
            ensure!(client.read(&path).await? == expected, "{order:?}: other content");
            let file = client.stat(&path).await?;
            ensure!(
                (file.size, file.content_type.as_str()) == (done.size, "text/csv"),
                "{order:?}: {file:?}"
            );
        }
        Ok(())
    })
}
