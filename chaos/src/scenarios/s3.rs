//! S3, as its users have it: boto3 and the AWS command line on a cluster with two gateways. What boto3 does is in
//! `chaos/s3/walk.py`, in `chaos/s3/access.py` what it may do, in `chaos/s3/browser.py` what browsers do, in
//! `chaos/s3/not_ignored.py` what few clients send, and in `chaos/s3/abuse.py` what people try who mean harm.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{ApiKeyOptions, Client, v1};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Process, checked};
use crate::curl::Curl;
use crate::faults::needs;
use crate::scenario::Tier;
use crate::wait::until;
use crate::{content, stranger};

pub const S3: Scenario = Scenario {
    name: "s3",
    about: "boto3 and the AWS command line do everything that docs/reference/s3-compatibility.md has. An upload \
            whose parts went to a gateway that was killed goes on through another one. A presigned URL works until it \
            expires. Who has no key gets what is public, and nothing else.",
    run,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const REAL_CLIENTS: Scenario = Scenario {
    name: "s3-real-clients",
    about: "Requests as real tools send them work (chaos/s3/real_clients.py). A customer's key is stored nowhere, and folder \
            markers are folders to dfsctl.",
    run: real_clients,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const MODEL: Scenario = Scenario {
    name: "s3-model",
    about: "Each operation, header, query parameter and XML element in botocore's model of S3 is honoured or answers \
            NotImplemented (chaos/s3/model.py).",
    run: model,
    ..Scenario::DEFAULT
};

pub const ROLES: Scenario = Scenario {
    name: "s3-roles",
    about: "PyIceberg and the AWS command line work with credentials from AssumeRole, and no call of botocore's model reaches \
            outside their session policy (chaos/s3/roles.py).",
    run: roles,
    ..Scenario::DEFAULT
};

const LIMIT: Duration = Duration::from_secs(30);
/// The life of a URL whose end is awaited.
const SHORT: &str = "3";

fn run(context: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().gateways(2))?;
    let users = Users::new(&cluster, &python)?;

    // These do not need each other, so one run shows all that fail.
    let outcomes = [
        users.walk(&["operations"]).and_then(|_| strangers(&cluster)),
        users.program("browser.py", &[]).map(drop),
        users.program("abuse.py", &[]).map(drop),
        users.program("not_ignored.py", &[]).map(drop),
        command_line(context, &cluster, &users),
        restored(&cluster),
        versions_of_dfsctl(&cluster),
        hot_file(context, &cluster),
    ];
    let failed: Vec<_> =
        outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    ensure!(failed.is_empty(), "{}", failed.join("\n"));

    let note = cluster.scratch().join("upload.json");
    let note = note.to_str().context("a path that is text")?;
    users.walk(&["begin", note])?;
    cluster.kill_and_wait(&users.first)?;
    users.walk(&["end", note])?;

    links(&cluster, &users)
}

fn model(_: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/model-requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().gateways(2))?;
    Users::new(&cluster, &python)?.program("model.py", &[]).map(drop)
}

fn roles(_: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/roles-requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().gateways(2))?;
    let command = Users::new(&cluster, &python)?.command(&python);
    checked("roles.py", crate::python::script(command, "s3/roles.py", &cluster).output()?).map(drop)
}

fn real_clients(_: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let options = ClusterOptions::default().gateways(2);
    let cluster = Cluster::prepare(&options)?;
    cluster.up(cluster.up_command(&options).arg("--lifecycle-day=2s"))?;
    Users::new(&cluster, &python)?.program("real_clients.py", &[])?;
    let web = &cluster.role("gateway")?[0].addresses["web"];
    ensure!(stranger::get(&cluster, &format!("https://{web}/b/real-clients/font.woff?v=4"), &[])? == b"font");
    folder_markers(&cluster)?;
    only_the_customer_has_the_key(&cluster)
}

/// `real_clients.py` has left `t/`, `t/a` and `t/empty/`.
fn folder_markers(cluster: &Cluster) -> Result<()> {
    let (folder, local) = ("dfs://real-clients/t/", cluster.scratch().join("t"));
    ensure!(cluster.dfsctl(["ls", folder])? == b"a\nempty/\n");
    cluster.dfsctl([Path::new("get"), Path::new("-r"), Path::new(folder), &local])?;
    ensure!(local.join("a").is_file() && local.join("empty").is_dir());
    ensure!(cluster.dfsctl(["rm", folder]).is_err(), "a folder with files went without -r");
    cluster.dfsctl(["rm", "dfs://real-clients/t/empty/"])?;
    cluster.dfsctl(["rm", "-r", "dfs://real-clients/t"])?;
    ensure!(cluster.dfsctl(["ls", folder]).is_err(), "the marker is left");
    Ok(())
}

fn only_the_customer_has_the_key(cluster: &Cluster) -> Result<()> {
    let refused =
        cluster.dfsctl(["cat", "dfs://customer/large"]).err().context("it was read without its key")?;
    ensure!(format!("{refused:#}").contains("SSE-C"), "{refused:#}");
    let rest = Curl::new(cluster)?;
    let id = cluster.json(["stat", "dfs://customer/large"])?["file_id"].clone();
    let (status, said) = rest.get(&format!("/files/{}", id.as_str().context("file_id")?))?;
    ensure!(status == 400 && said.contains("SSE-C"), "a reader that knows no such keys got {status}: {said}");

    // The key as it is and in base64.
    let mut grep = Command::new("grep");
    grep.args(["-rlaF", "-e", "only the customer has", "-e", "b25seSB0aGUgY3VzdG9tZXIgaGFz"]);
    let found = grep.arg(cluster.data_dir()).output()?;
    ensure!(found.stdout.is_empty(), "the key is in {}", String::from_utf8_lossy(&found.stdout));
    Ok(())
}

/// `dfsctl` has the versions and locks that S3 has.
fn versions_of_dfsctl(cluster: &Cluster) -> Result<()> {
    let (local, file) = (cluster.scratch().join("version"), "dfs://versioned/file");
    cluster.dfsctl(["bucket", "create", "versioned", "--versioning", "on"])?;
    let put = |content: &str| {
        std::fs::write(&local, content)?;
        cluster.dfsctl(["put", local.to_str().context("a path that is text")?, file])?;
        anyhow::Ok(cluster.json(["stat", file])?["version"].to_string())
    };
    put("first")?;
    let second = put("second")?;
    cluster.dfsctl(["bucket", "set", "versioned", "--lock", "governance=1d"])?;
    let locked = put("third")?;
    ensure!(cluster.dfsctl(["rm", "--version", &locked, file]).is_err(), "a locked version was deleted");
    cluster.dfsctl(["rm", "--bypass", "--version", &locked, file])?;
    cluster.dfsctl(["rm", "--version", &second, file])?;
    ensure!(cluster.dfsctl(["get", file, "-"])? == b"first", "the version before is not the current one");
    Ok(())
}

fn top() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The environment of all clients.
struct Users {
    python: PathBuf,
    variables: BTreeMap<String, String>,
    /// The gateway that `s3.env` names.
    first: String,
}

impl Users {
    /// The administrator's key is the one in `s3.env`. Somebody else gets a key too.
    fn new(cluster: &Cluster, python: &Path) -> Result<Self> {
        let mut variables = cluster.s3_variables()?;
        let endpoint = &variables["AWS_ENDPOINT_URL"];
        let (host, port) = endpoint.rsplit_once(':').context("an endpoint without a port")?;
        let gateways = cluster.role("gateway")?;
        let port_of = |gateway: &Process| gateway.addresses["s3"].rsplit(':').next().map(str::to_owned);
        let named = |gateway: &&Process| port_of(gateway).as_deref() == Some(port);
        let first =
            gateways.iter().find(named).with_context(|| format!("no gateway is {endpoint}"))?.id.clone();
        let other = gateways.iter().find(|gateway| gateway.id != first).and_then(port_of);
        let other = format!("{host}:{}", other.context("there is only one gateway")?);
        variables.insert("OTHER_ENDPOINT".to_owned(), other);

        let config = cluster.config()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let key = runtime.block_on(async {
            let client = Client::connect(config).await?;
            client.create_principal("bob", v1::Role::User).await?;
            client.create_s3_key(&ApiKeyOptions { user: "bob".to_owned(), ..Default::default() }, "").await
        })?;
        variables.insert("OTHER_KEY".to_owned(), key.access_key);
        variables.insert("OTHER_SECRET".to_owned(), key.secret_key);
        Ok(Self { python: python.to_owned(), variables, first })
    }

    /// A program that sees nothing of the machine's own configuration.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.envs(&self.variables).env("AWS_DEFAULT_REGION", &self.variables["AWS_REGION"]);
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_CONFIG_FILE", "/dev/null");
        command.env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null").env("PYTHONDONTWRITEBYTECODE", "1");
        command.stdin(Stdio::null());
        command
    }

    fn walk(&self, args: &[&str]) -> Result<String> {
        self.program("walk.py", args)
    }

    /// Runs a program of `chaos/s3`.
    fn program(&self, program: &str, args: &[&str]) -> Result<String> {
        let mut command = self.command(&self.python);
        let output = command.arg(top().join("chaos/s3").join(program)).args(args).output()?;
        Ok(String::from_utf8(checked(&format!("{program} {args:?}"), output)?)?)
    }

    fn aws(&self, args: &[&str]) -> Result<String> {
        let output = self.command(&self.python.with_file_name("aws")).args(args).output()?;
        Ok(String::from_utf8(checked(&format!("aws {args:?}"), output)?)?)
    }
}

/// A folder goes in and out, with one file that is sent in parts.
fn command_line(context: &Context, cluster: &Cluster, users: &Users) -> Result<()> {
    let (there, back) = (cluster.scratch().join("there"), cluster.scratch().join("back"));
    let files = [("ü b+c%.txt", 10), ("deep/er/empty", 0), ("large", 20_000_000)];
    std::fs::create_dir_all(there.join("deep/er"))?;
    for (name, length) in files {
        content::write_file(&there.join(name), context.seed, name, length)?;
    }
    let text = |path: &Path| path.to_str().map(str::to_owned).context("a path that is text");
    users.aws(&["s3", "mb", "s3://folder"])?;
    users.aws(&["s3", "sync", &text(&there)?, "s3://folder/x"])?;
    // The rest of the cluster sees the same files.
    let large = cluster.dfsctl(["cat", "dfs://folder/x/large"])?;
    content::check_reader(&large[..], context.seed, "large", 20_000_000)?;
    let listed = users.aws(&["s3", "ls", "--recursive", "s3://folder"])?;
    for (name, _) in files {
        ensure!(listed.contains(name), "{name} is not in\n{listed}");
    }
    users.aws(&["s3", "sync", "s3://folder/x", &text(&back)?])?;
    for (name, length) in files {
        content::check_file(&back.join(name), context.seed, name, length)?;
    }
    users.aws(&["s3", "cp", "s3://folder/x/large", "s3://folder/copy"])?;
    ensure!(cluster.dfsctl(["cat", "dfs://folder/copy"])? == large, "a copy of a large file");
    let refused = users.aws(&["s3", "rb", "s3://folder"]).err().context("a bucket with files was removed")?;
    ensure!(refused.to_string().contains("BucketNotEmpty"), "{refused}");
    users.aws(&["s3", "rb", "--force", "s3://folder"])?;
    Ok(())
}

/// On the port for HTTP, curl sends a file in a form, and gets it back after it was written over and after it was deleted.
fn restored(cluster: &Cluster) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "letters"])?;
    let ask = |path: &str, args: &[&str]| as_admin(cluster, path, args);
    std::fs::write(cluster.scratch().join("letter"), "first")?;
    let first = ask("/files/upload", &["-F", "path=/letters/${filename}", "-F", "file=@letter"])?;
    let first: serde_json::Value = serde_json::from_slice(&first)?;
    let file = "/b/letters/letter";
    for change in [&["-X", "PUT", "-d", "second"][..], &["-X", "DELETE"][..]] {
        ask(file, change)?;
        ask(&format!("{file}?restore={}", first["version"]), &["-X", "POST"])?;
        ensure!(ask(file, &[])? == b"first", "the first version is not back after {change:?}");
    }
    Ok(())
}

/// The second read of a file comes from the gateway's memory, but not if the file was written over meanwhile.
fn hot_file(context: &Context, cluster: &Cluster) -> Result<()> {
    const LENGTH: u64 = 100_000;
    cluster.dfsctl(["bucket", "create", "hot"])?;
    let counts = || -> Result<[u64; 2]> {
        let metrics = String::from_utf8(as_admin(cluster, "/metrics", &[])?)?;
        Ok(["fs_cache_hits_total{", "fs_cache_misses_total{"].map(|name| {
            let line = metrics.lines().find(|line| line.starts_with(name) && line.contains("\"chunks\""));
            line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
        }))
    };
    let [mut hits, mut misses] = counts()?;
    for name in ["before", "after"] {
        content::write_file(&cluster.scratch().join(name), context.seed, name, LENGTH)?;
        as_admin(cluster, "/b/hot/file", &["-T", name])?;
        for is_hit in [false, true] {
            content::check_reader(&as_admin(cluster, "/b/hot/file", &[])?[..], context.seed, name, LENGTH)?;
            *(if is_hit { &mut hits } else { &mut misses }) += 1;
            ensure!(counts()? == [hits, misses], "{:?} and not {hits} hits and {misses} misses", counts()?);
        }
    }
    Ok(())
}

/// What curl gets from the first gateway with the administrator's key.
fn as_admin(cluster: &Cluster, path: &str, args: &[&str]) -> Result<Vec<u8>> {
    let gateways = cluster.role("gateway")?;
    let address = &gateways.first().context("there is no gateway")?.addresses["web"];
    let credential = format!("authorization: Bearer {}", cluster.admin_key()?);
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--max-time", "20", "--cacert"]).arg(cluster.ca()?);
    curl.arg("-H").arg(&credential).args(args).arg(format!("https://{address}{path}"));
    checked(&format!("curl {path} {args:?}"), curl.current_dir(cluster.scratch()).output()?)
}

/// What curl gets without any credential, and the status.
fn get(cluster: &Cluster, url: &str) -> Result<(String, String)> {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--max-time", "20", "-w", "\n%{http_code}", "--cacert"]).arg(cluster.ca()?).arg(url);
    let printed = String::from_utf8(checked("curl", curl.output()?)?)?;
    let (body, status) = printed.rsplit_once('\n').context("curl's status line")?;
    Ok((body.to_owned(), status.to_owned()))
}

/// `walk.py` has left a public bucket. The port for HTTP gives it to everybody too, until an administrator forbids that.
fn strangers(cluster: &Cluster) -> Result<()> {
    let shown = cluster.json(["bucket", "show", "open"])?;
    ensure!(shown["public"] == true, "{shown}");
    cluster.dfsctl(["bucket", "create", "closed"])?;
    let gateways = cluster.role("gateway")?;
    let address = &gateways.first().context("there is no gateway")?.addresses["web"];
    let status =
        |path: &str| -> Result<String> { Ok(get(cluster, &format!("https://{address}/b/{path}"))?.1) };
    let opened = || -> Result<[String; 3]> {
        Ok([status("open/open")?, status("closed/open")?, status("nowhere/open")?])
    };
    ensure!(opened()? == ["200", "401", "401"], "{:?}", opened()?);
    cluster.dfsctl(["cluster", "public-access", "forbid"])?;
    ensure!(opened()? == ["401"; 3], "{:?}", opened()?);
    cluster.dfsctl(["cluster", "public-access", "allow"])?;
    // A member may give tickets a moment later than the leader knows it.
    until("public files to be public again", LIMIT, || {
        ensure!(opened()?[0] == "200");
        Ok(())
    })
}

/// Somebody without a key gets a file with a URL, until that has expired.
fn links(cluster: &Cluster, users: &Users) -> Result<()> {
    let get = |url: &str| get(cluster, url);
    let url = users.walk(&["presign", "600"])?;
    let url = url.trim();
    let got = get(url)?;
    ensure!(got == ("for you".to_owned(), "200".to_owned()), "{got:?}");
    let other = url.replace("a%20link", "film");
    let (body, status) = get(&other)?;
    ensure!(other != url && status == "403" && body.contains("SignatureDoesNotMatch"), "{status} {body}");

    let short = users.walk(&["presign", SHORT])?;
    until("the URL to expire", LIMIT, || {
        let (body, status) = get(short.trim())?;
        ensure!(status == "403" && body.contains("expired"), "{status} {body}");
        Ok(())
    })
}
