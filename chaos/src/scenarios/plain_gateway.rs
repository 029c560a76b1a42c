//! A gateway with `plain_http` and `s3_hosts`, as it runs behind a proxy. curl signs the requests, and plays the trusted proxy by
//! sending from another loopback address.

use std::fs::File;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::wait::until;

pub const PLAIN_GATEWAY: Scenario = Scenario {
    name: "plain-gateway",
    about: "At a gateway without TLS, a policy that demands TLS holds on every route unless a trusted proxy vouches for it. \
            Virtual-hosted buckets may have dots. A response to Expect without a 100 closes the connection on every port.",
    run,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(30);
const PROXY: &str = "127.0.0.2";
const HTTPS: &str = "x-forwarded-proto: https";
/// The arguments of curl for a request that a client with TLS has sent through the proxy.
const VOUCHED: [&str; 4] = ["--interface", PROXY, "-H", HTTPS];

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let gateway = Gateway::start(&cluster)?;
    // These do not need each other, so one run shows all that fail.
    let outcomes =
        [virtual_hosts(&cluster, &gateway), secure_transport(&cluster, &gateway), expect(&cluster, &gateway)];
    let failed: Vec<_> =
        outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

fn virtual_hosts(cluster: &Cluster, gateway: &Gateway) -> Result<()> {
    for bucket in ["a.b", "logs"] {
        cluster.dfsctl(["bucket", "create", bucket])?;
    }
    for (number, host) in ["a.b.s3.localhost", "A.B.S3.localhost.:9000", "a.b.localhost"].iter().enumerate() {
        let put = ["-H", &format!("host: {host}"), "-X", "PUT", "-d", host];
        let said = gateway.signed(&format!("/logs/{number}"), &put)?;
        ensure!(status(&said) == "200", "{host}: {said}");
        let stored = cluster.dfsctl(["cat", &format!("dfs://a.b/logs/{number}")]).context(*host)?;
        ensure!(stored == host.as_bytes(), "{host}: other content");
    }
    for (host, want) in
        [("no.such.s3.localhost", "404"), ("a..b.s3.localhost", "400"), (".s3.localhost", "400")]
    {
        let said = gateway.signed("/logs/x", &["-H", &format!("host: {host}"), "-X", "PUT", "-d", "x"])?;
        ensure!(status(&said) == want, "{host}: {said}");
    }
    ensure!(cluster.dfsctl(["stat", "dfs://logs/x"]).is_err(), "a key was taken for a bucket");

    cluster.dfsctl(["bucket", "share", "a.b", "everyone", "--write"])?;
    let form = ["-H", "host: a.b.s3.localhost", "-F", "key=form", "-F", "file=x"];
    let said = curl(&format!("http://{}/", gateway.s3), &form)?;
    ensure!(said.contains("location: https://a.b.s3.localhost/form\r\n"), "{said}");
    Ok(())
}

fn secure_transport(cluster: &Cluster, gateway: &Gateway) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "tls"])?;
    let said = gateway.signed("/tls/a", &["-X", "PUT", "-d", "secret"])?;
    ensure!(status(&said) == "200", "without a policy: {said}");
    let link = cluster.json(["share", "dfs://tls/a", "--gateway", "https://localhost"])?;
    let link =
        link["url"].as_str().and_then(|url| url.strip_prefix("https://localhost")).context("a link")?;
    let published = cluster.json(["publish", "dfs://tls/a"])?;
    let cid = published["cid"].as_str().context("a CID")?;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::tls/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::tls", "arn:aws:s3:::tls/*"],
         "Condition": {"Bool": {"aws:SecureTransport": "false"}}},
    ]});
    let (file, large) = (cluster.scratch().join("policy.json"), cluster.scratch().join("large"));
    std::fs::write(&file, policy.to_string())?;
    std::fs::write(&large, vec![7; 100_000])?;
    cluster.dfsctl(["bucket", "policy", "tls", "--set", file.to_str().context("a path that is text")?])?;

    let (key, large) =
        (format!("authorization: Bearer {}", cluster.admin_key()?), format!("@{}", large.display()));
    let s3 = |path: &str| format!("http://{}{path}", gateway.s3);
    let web = |path: &str| format!("http://{}{path}", gateway.web);
    let signed = |more: &[&'static str]| [&gateway.signing()[..], more].concat();
    let mut wrong = Vec::new();
    for (url, args, served, refused) in [
        (s3("/tls/a"), signed(&[]), "200", "403"),
        (s3("/tls"), signed(&[]), "200", "403"),
        (s3("/tls/b"), signed(&["-X", "PUT", "-d", "x"]), "200", "403"),
        (s3("/tls/b"), [signed(&["-X", "PUT", "--data-binary"]), vec![&large]].concat(), "200", "403"),
        (s3("/tls/c"), signed(&["-X", "PUT", "-H", "x-amz-copy-source: /tls/a"]), "200", "403"),
        (s3("/tls/b"), signed(&["-X", "DELETE"]), "204", "403"),
        (s3("/tls/a"), vec![], "200", "403"),
        (web("/b/tls/a"), vec!["-H", &key], "200", "403"),
        (web("/b/tls/b"), vec!["-H", &key, "-X", "PUT", "-d", "x"], "201", "403"),
        (web("/b/tls/a"), vec![], "200", "401"),
        (web(link), vec![], "200", "404"),
        (web(&format!("/ipfs/{cid}")), vec![], "200", "404"),
    ] {
        // The served request comes first, so that a cache that ignores the transport shows.
        for (via, want) in [
            (&VOUCHED[..], served),
            (&[], refused),
            (&["-H", HTTPS], refused),
            (&["--interface", PROXY], refused),
            (&["--interface", PROXY, "-H", "x-forwarded-proto: https, http"], refused),
        ] {
            let said = curl(&url, &[&args[..], via].concat())?;
            if status(&said) != want || (want == "403" && !said.contains("X-Forwarded-Proto")) {
                wrong.push(format!("{url} {via:?}: {} and not {want} with the reason", status(&said)));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));

    // A gateway with TLS needs no proxy, and believes none that it does not know.
    let (other, ca) = (cluster.process("g1")?, cluster.ca()?.display().to_string());
    let url = format!("https://{}/tls/a", other.addresses["s3"]);
    let said = curl(&url, &["--cacert", &ca, "-H", "x-forwarded-proto: http"])?;
    ensure!(status(&said) == "200", "with TLS: {said}");
    Ok(())
}

fn expect(cluster: &Cluster, gateway: &Gateway) -> Result<()> {
    let ca = cluster.ca()?.display().to_string();
    let args =
        ["--http1.1", "--cacert", &ca, "-X", "PUT", "-H", "content-length: 0", "-H", "expect: 100-continue"];
    for url in [
        format!("http://{}/logs/empty", gateway.s3),
        format!("http://{}/b/logs/empty", gateway.web),
        format!("http://{}/metrics", gateway.metrics),
        format!("https://{}/health", cluster.process("m1")?.addresses["api"]),
    ] {
        let said = curl(&url, &args)?;
        ensure!(said.contains("connection: close\r\n"), "{url}: {said}");
    }
    Ok(())
}

/// The heads and the body of the response.
fn curl(url: &str, args: &[&str]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["-sSi", "--noproxy", "*", "--max-time", "60"]).args(args).arg(url);
    Ok(String::from_utf8_lossy(&checked(&format!("curl {url}"), curl.output()?)?).into_owned())
}

/// The final status in what [`curl`] returns.
fn status(said: &str) -> &str {
    let mut all = said.lines().filter_map(|line| line.strip_prefix("HTTP/1.1 ")?.get(..3));
    all.find(|status| *status != "100").unwrap_or_default()
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Gateway {
    _process: Running,
    s3: String,
    web: String,
    metrics: String,
    /// `ACCESS_KEY:SECRET` of the administrator.
    user: String,
}

impl Gateway {
    /// A second process with the certificate of the cluster's gateway.
    fn start(cluster: &Cluster) -> Result<Self> {
        let (own, log) = (cluster.data_dir().join("g1"), cluster.scratch().join("plain.log"));
        let mut command = Command::new(binaries()?.join("gateway"));
        command.args([
            "--id",
            "g1",
            "--plain-http",
            "--trusted-proxies",
            PROXY,
            "--s3-hosts",
            "localhost,S3.localhost",
        ]);
        command.args(
            ["--s3-listen", "--web-listen", "--metrics-listen"].map(|flag| format!("{flag}=127.0.0.1:0")),
        );
        command.args(["--metadata", &cluster.process("m1")?.addresses["api"]]).arg("--ca").arg(cluster.ca()?);
        command.arg("--cert").arg(own.join("cert.pem")).arg("--key").arg(own.join("key.pem"));
        let process = Running(command.stdin(Stdio::null()).stderr(File::create(&log)?).spawn()?);
        let logged = |name: &str| {
            until(&format!("the gateway to log its {name}"), PATIENCE, || {
                let text = std::fs::read_to_string(&log)?;
                let mut lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
                lines.find_map(|line| Some(line[name].as_str()?.to_owned())).context(text.clone())
            })
        };
        let (s3, web, metrics) = (logged("s3")?, logged("web")?, logged("address")?);

        let variables = cluster.s3_variables()?;
        let user = format!("{}:{}", variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]);
        let gateway = Self { _process: process, s3, web, metrics, user };
        until("the gateway to serve a signed request", PATIENCE, || {
            let said = gateway.signed("/", &[])?;
            ensure!(status(&said) == "200", "{said}");
            Ok(())
        })?;
        Ok(gateway)
    }

    /// The arguments with which curl signs by SigV4.
    fn signing(&self) -> [&str; 6] {
        [
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            &self.user,
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]
    }

    fn signed(&self, path: &str, args: &[&str]) -> Result<String> {
        curl(&format!("http://{}{path}", self.s3), &[&self.signing()[..], args].concat())
    }
}
