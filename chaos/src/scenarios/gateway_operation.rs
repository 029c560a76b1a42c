//! What an operator sets up around a gateway: a certificate of another CA, logs that are rotated, MinIO's probes, and
//! `dfsctl cluster check` in cron.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::curl::signed_s3;
use crate::wait::until;

pub const GATEWAY_OPERATION: Scenario = Scenario {
    name: "gateway-operation",
    about: "A gateway shows the operator's certificate, also with TLS 1.2, and takes a new one and new log files at SIGHUP. Its \
            access log has request ids and no secrets. MinIO's health paths and cluster check tell when servers are down.",
    run,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(40);

fn run(_: &Context) -> Result<()> {
    let options = ClusterOptions::default().metadata(1).gateways(1);
    let cluster = Cluster::start(&options.set("DFS_NODE_SUSPECT_MS", 2_000).set("DFS_NODE_DOWN_MS", 3_000))?;
    let (folder, gateway) = (cluster.scratch(), ["g1".to_owned()]);
    let s3 = cluster.s3_variables()?["AWS_ENDPOINT_URL"].clone();
    let live = format!("{s3}/minio/health/live");
    let (ca, first, second) = (cluster.ca()?, folder.join("first.pem"), folder.join("second.pem"));
    ensure!(
        curl(&live, &ca, &[]).is_ok() && curl(&live, &ca, &["--tls-max", "1.2"]).is_err(),
        "TLS 1.2 by default"
    );

    stalled_access_log(&cluster, &live)?;

    make_certificate(&folder, &first)?;
    let files = [
        ("public_cert", "cert.pem"),
        ("public_key", "key.pem"),
        ("access_log", "access.log"),
        ("log_file", "own.log"),
    ];
    let lines = files.map(|(name, file)| format!("{name} = {:?}\n", folder.join(file))).concat();
    fs::write(folder.join("gateway.toml"), lines + "allow_tls12 = true\ncache_bytes = \"16 MiB\"\n")?;
    let settings = [("DFS_CONFIG".to_owned(), folder.join("gateway.toml").display().to_string())];
    until("the gateway to be listed", PATIENCE, || is_listed(&cluster, "up"))?;
    // Its last heartbeat has one second, which a busy machine may miss.
    until("the gateway to say that it stops", PATIENCE, || {
        cluster.stop_process("g1")?;
        is_listed(&cluster, "stopped").or_else(|error| cluster.start_process("g1").and(Err(error)))
    })?;
    // This waits for the gateway's readiness, which it asks with the cluster's CA.
    cluster.start_with(&gateway, &settings)?;
    curl(&live, &first, &["--tls-max", "1.2"])?;
    curl(&live, &first, &["--tlsv1.3"])?;
    ensure!(curl(&live, &ca, &[]).is_err(), "clients get the certificate of the cluster");

    access_log(&cluster, &first)?;

    for log in ["access.log", "own.log"] {
        fs::rename(folder.join(log), folder.join(format!("{log}.1")))?;
    }
    make_certificate(&folder, &second)?;
    cluster.hang_up("g1")?;
    until("the new certificate, in the new access log", PATIENCE, || {
        curl(&live, &second, &[])?;
        ensure!(fs::read_to_string(folder.join("access.log"))?.contains("/minio/health/live"));
        Ok(())
    })?;
    fs::write(folder.join("cert.pem"), fs::read(&first)?)?;
    cluster.hang_up("g1")?;
    until("the new log to say that the key does not fit", PATIENCE, || {
        ensure!(fs::read_to_string(folder.join("own.log"))?.contains("public_cert"));
        Ok(())
    })?;
    curl(&live, &second, &[]).context("the last good certificate stays")?;
    fs::copy(&second, folder.join("cert.pem"))?;

    cluster_check(&cluster, &settings)?;

    let ready = format!("{s3}/minio/health/ready");
    curl(&ready, &second, &["--head"])?;
    cluster.stop_process("m1")?;
    until("the gateway not to be ready", PATIENCE, || {
        let error = curl(&ready, &second, &[]).err().context("it is ready")?;
        ensure!(error.to_string().contains("503"), "{error}");
        Ok(())
    })?;
    curl(&live, &second, &[]).map(drop)
}

fn is_listed(cluster: &Cluster, state: &str) -> Result<()> {
    let gateway = cluster.json(["cluster", "status"])?["gateways"][0].take();
    ensure!(gateway["name"] == "g1" && gateway["state"] == state, "{gateway}");
    ensure!(gateway["version"] == env!("CARGO_PKG_VERSION"), "{gateway}");
    let address = gateway["address"].as_str().context("an address")?;
    ensure!(cluster.s3_variables()?["AWS_ENDPOINT_URL"].ends_with(address), "{gateway}");
    ensure!(String::from_utf8(cluster.dfsctl(["cluster", "status"])?)?.contains(address));
    Ok(())
}

/// A self-signed certificate as `cert.pem` and `key.pem`, with a copy at `copy`.
fn make_certificate(folder: &Path, copy: &Path) -> Result<()> {
    let line = "req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=files -addext subjectAltName=IP:127.0.0.1,DNS:localhost \
                -keyout key.pem -out cert.pem";
    checked("openssl", Command::new("openssl").args(line.split_whitespace()).current_dir(folder).output()?)?;
    Ok(fs::copy(folder.join("cert.pem"), copy).map(drop)?)
}

/// The head and the body, if the status is below 400.
fn curl(url: &str, ca: &Path, args: &[&str]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["-sSfi", "--noproxy", "*", "--max-time", "60", "--cacert"]).arg(ca).args(args).arg(url);
    Ok(String::from_utf8_lossy(&checked(url, curl.output()?)?).into_owned())
}

fn access_log(cluster: &Cluster, ca: &Path) -> Result<()> {
    let mut s3 = cluster.s3_variables()?;
    s3.insert("AWS_CA_BUNDLE".to_owned(), ca.display().to_string());
    let signed = |path: &str, args: &[&str]| -> Result<String> {
        Ok(String::from_utf8(checked(
            path,
            Command::new("curl").args(signed_s3(&s3, path)).args(args).output()?,
        )?)?)
    };
    cluster.dfsctl(["bucket", "create", "minio"])?;
    signed("/minio/health/live", &["-X", "PUT", "-d", "content"])?;
    let said = signed("/minio/health/live?x-id=hidden", &["-i", "-A", "a \"quoted\" agent"])?;
    ensure!(said.ends_with("content"), "a probe has hidden an object: {said}");
    let id = said.lines().find_map(|line| line.strip_prefix("x-amz-request-id: ")).context("a request id")?;
    let link = cluster.json(["share", "dfs://minio/health/live"])?;
    let link = link["url"].as_str().context("a link")?;
    curl(link, ca, &[])?;

    let log = until("both requests in the access log", PATIENCE, || {
        let log = fs::read_to_string(cluster.scratch().join("access.log"))?;
        ensure!(log.contains(id) && log.contains("\"/s/-"), "{log}");
        Ok(log)
    })?;
    let secret = link.split("/s/").nth(1).and_then(|rest| rest.split('/').next()).context("a secret")?;
    ensure!(!log.contains(secret) && !log.contains("hidden"), "{log}");
    let record: Value = serde_json::from_str(log.lines().find(|line| line.contains(id)).unwrap_or_default())?;
    let admin = cluster.json(["user", "whoami"])?;
    for (field, wanted) in [
        ("operation", "GetObject".into()),
        ("status", 200.into()),
        ("response_bytes", 7.into()),
        ("client", "127.0.0.1".into()),
        ("user_id", admin["principal_id"].clone()),
        ("user_agent", Value::from("a \"quoted\" agent")),
    ] {
        ensure!(record[field] == wanted, "{field} is not {wanted}: {record}");
    }
    Ok(())
}

/// Lines were written on the threads that serve requests, so a pipe that nobody read stopped the gateway.
fn stalled_access_log(cluster: &Cluster, url: &str) -> Result<()> {
    let pipe = cluster.scratch().join("pipe");
    checked("mkfifo", Command::new("mkfifo").arg(&pipe).output()?)?;
    let _unread = fs::File::options().read(true).write(true).open(&pipe)?;
    cluster.stop_process("g1")?;
    cluster.start_with(&["g1".to_owned()], &[("DFS_ACCESS_LOG".to_owned(), pipe.display().to_string())])?;
    let args = ["--fail-early", "-A", &"x".repeat(3000)];
    curl(&format!("{url}?[1-100]"), &cluster.ca()?, &args)
        .map(drop)
        .context("with a full pipe as the access log")
}

/// Each program says which kind of build it is. A quick one is a warning, and the exit code stays 0.
fn quick_builds_are_named(cluster: &Cluster) -> Result<()> {
    let version = String::from_utf8(cluster.dfsctl(["--version"])?)?;
    let is_quick = version.ends_with(" (quick build)\n");
    ensure!(is_quick || version.ends_with(" (release build)\n"), "{version}");
    for words in ["cluster check", "bench small-write --count 2 --no-raw --clean"] {
        let output = cluster.command(words.split(' ')).output()?;
        let warnings = String::from_utf8_lossy(&output.stderr);
        let is_named =
            |name: &&str| warnings.lines().any(|line| line.contains("quick") && line.contains(name));
        let named = ["g1", "m1", "n2"].into_iter().filter(is_named).count();
        ensure!(output.status.success() && named == if is_quick { 3 } else { 0 }, "{words}: {output:?}");
    }
    Ok(())
}

fn cluster_check(cluster: &Cluster, settings: &[(String, String)]) -> Result<()> {
    let finds = |wanted: &[&str]| {
        until(&format!("cluster check to find {wanted:?}"), PATIENCE, || {
            let output = cluster.command(["cluster", "check", "--output", "json"]).output()?;
            let report: Value = serde_json::from_slice(&output.stdout)?;
            let problems = report["problems"].as_array().context("problems")?;
            let codes: Vec<&str> = problems.iter().filter_map(|problem| problem["code"].as_str()).collect();
            ensure!(
                codes == wanted && output.status.success() == wanted.is_empty(),
                "{}: {report}",
                output.status
            );
            let all: Vec<&Value> =
                problems.iter().chain(report["warnings"].as_array().context("warnings")?).collect();
            let status = cluster.json(["cluster", "status"])?;
            let rest: Value = serde_json::from_slice(&cluster.dfsctl(["curl", "/cluster"])?)?;
            for other in [status, rest] {
                ensure!(other["findings"] == serde_json::json!(all), "{report} but {other}");
            }
            Ok(report)
        })
    };
    finds(&[])?;
    quick_builds_are_named(cluster)?;
    cluster.dfsctl(["cluster", "workers", "pause", "scrub", "--node", "n2"])?;
    cluster.stop_process("n1")?;
    cluster.kill_and_wait("g1")?;
    let report = finds(&["node_down", "gateway_down", "worker_paused"])?;
    cluster.start_with(&["g1".to_owned()], settings)?;
    let remedy = report["problems"][2]["remedy"].as_str().context("a remedy")?;
    cluster.dfsctl(remedy.trim_matches('`').split(' ').skip(1))?;
    cluster.start_process("n1")?;
    finds(&[]).map(drop)
}
