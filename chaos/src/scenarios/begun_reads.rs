//! Downloads that have begun go on while their file is overwritten, deleted or renamed.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions};
use tokio::sync::Semaphore;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::{content, curl};

pub const READS_COMPLETE: Scenario = Scenario {
    name: "reads-complete",
    about: "Downloads by dfsctl, S3 and a share link, with no right to see older versions, complete while their file is \
            overwritten, deleted or renamed. A purge and a revocation end them, and so does the end of the link.",
    run,
    ..Scenario::DEFAULT
};

/// A read plans 32 chunks at a time. The last plan must lie behind all that pipes and sockets hold.
const CHUNKS: usize = 130;
const CHUNK_BYTES: usize = 128 << 10;

const ALL: &[&str] = &["dfsctl", "S3", "link"];

/// Its name, the commands that run during the downloads, and the readers that complete. `@` stands for the file.
const CHANGES: [(&str, &[&str], &[&str]); 6] = [
    ("overwritten", &["cp dfs://reads/small @"], ALL),
    ("deleted", &["rm @", "cp dfs://reads/small @"], ALL),
    ("renamed", &["mv --keep-links @ dfs://reads/free"], ALL),
    // This ends the link.
    (
        "moved-onto",
        &["mv @ dfs://reads/taken", "mv --allow-shared dfs://reads/taken dfs://reads/free"],
        &["dfsctl", "S3"],
    ),
    ("purged", &["rm --purge @"], &[]),
    ("revoked", &["cp dfs://reads/small @", "bucket unshare reads ann"], &[]),
];

fn run(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let whole = content::bytes(context.seed, "large", CHUNKS * CHUNK_BYTES);
    cluster.dfsctl(["bucket", "create", "reads"])?;
    store(&cluster, &whole)?;

    let (key, config) = (cluster.scratch().join("ann.key"), cluster.scratch().join("ann.toml"));
    cluster.dfsctl([Path::new("user"), Path::new("add"), Path::new("ann"), Path::new("--key-file"), &key])?;
    cluster.dfsctl(["bucket", "share", "reads", "ann", "--read"])?;
    std::fs::write(&config, cluster.config_of_user(&key)?)?;
    let config = config.to_str().context("the path of ann's settings")?;
    let mut s3 = cluster.s3_variables()?;
    let lines = String::from_utf8(cluster.dfsctl(["s3key", "create", "ann", "--user", "ann", "--env"])?)?;
    let variables = lines.lines().filter_map(|line| line.strip_prefix("export ")?.split_once('='));
    s3.extend(variables.map(|(name, value)| (name.to_owned(), value.trim_matches(['\'', '"']).to_owned())));

    let mut failed = Vec::new();
    for (name, commands, completing) in CHANGES {
        let file = format!("dfs://reads/{name}");
        cluster.dfsctl(["cp", "dfs://reads/large", &file])?;
        let link = cluster.json(["--config", config, "share", &file, "--gateway", &web_url(&cluster)?])?;
        let link = format!("{}/{name}", link["url"].as_str().context("url")?);
        let (mut by_s3, mut by_link) = (Command::new("curl"), Command::new("curl"));
        by_s3.args(curl::signed_s3(&s3, &format!("/reads/{name}")));
        by_link.args(["-sSf", "--http1.1", "--noproxy", "*", "--cacert"]).arg(cluster.ca()?).arg(link);
        let readers = [
            ("dfsctl", cluster.command(["--config", config, "cat", &file])),
            ("S3", by_s3),
            ("link", by_link),
        ];
        let mut running = Vec::new();
        for (reader, mut command) in readers {
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
            let mut first = [0];
            child.stdout.as_mut().context("stdout")?.read_exact(&mut first).context(reader)?;
            running.push((reader, first, child));
        }
        for command in commands {
            cluster.dfsctl(command.replace('@', &file).split(' '))?;
        }
        for (reader, first, child) in running {
            let output = child.wait_with_output()?;
            let got = [&first[..], &output.stdout].concat();
            ensure!(whole.starts_with(&got), "{name}: {reader} got other bytes");
            let completes = completing.contains(&reader);
            if (output.status.success(), got.len() == whole.len()) != (completes, completes) {
                let said = String::from_utf8_lossy(&output.stderr);
                failed.push(format!(
                    "{name}: {reader} got {} bytes, {}: {}",
                    got.len(),
                    output.status,
                    said.trim()
                ));
            }
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

/// Where the administrator's links lead.
fn web_url(cluster: &Cluster) -> Result<String> {
    let link = cluster.json(["share", "dfs://reads/small"])?;
    Ok(link["url"].as_str().context("url")?.split('/').take(3).collect::<Vec<_>>().join("/"))
}

fn store(cluster: &Cluster, whole: &[u8]) -> Result<()> {
    let small = cluster.scratch().join("small");
    std::fs::write(&small, "other content")?;
    for name in ["dfs://reads/small", "dfs://reads/taken"] {
        cluster.dfsctl([Path::new("put"), &small, Path::new(name)])?;
    }
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(cluster.config()?).await?;
        let mut writer = client.write("/reads/large", whole.len() as u64, None).await?;
        let slots = Arc::new(Semaphore::new(8));
        for chunk in whole.chunks(CHUNK_BYTES) {
            writer.push(chunk.into(), Arc::clone(&slots).acquire_owned().await?).await?;
        }
        writer.commit(None, &PutOptions::default()).await?;
        Ok(())
    })
}
