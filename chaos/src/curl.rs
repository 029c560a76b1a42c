//! The REST interface, called with curl as a user would.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::{Cluster, Process, checked};

pub struct Curl<'a> {
    cluster: &'a Cluster,
    base: String,
    /// The admin's.
    pub key: String,
}

impl<'a> Curl<'a> {
    /// Calls the first metadata server, as the cluster's admin.
    pub fn new(cluster: &'a Cluster) -> Result<Self> {
        let server = cluster.role("metadata-server")?.into_iter().next().context("a metadata server")?;
        Self::at(cluster, &server)
    }

    /// Calls this metadata server.
    pub fn at(cluster: &'a Cluster, server: &Process) -> Result<Self> {
        let base = format!("https://{}", server.addresses["api"]);
        Ok(Self { base, key: cluster.admin_key()?, cluster })
    }

    /// Status and body of one GET.
    pub fn get(&self, path: &str) -> Result<(u16, String)> {
        let (code, _, answer) = self.call("GET", path, None, Some(&self.key))?;
        Ok((code, String::from_utf8_lossy(&answer).into_owned()))
    }

    /// Begins an upload over REST.
    pub fn init(&self, path: &str, size: u64) -> Result<Value> {
        self.ok("POST", "/init_upload", Some(&json!({"path": path, "size": size})))
    }

    /// Seals and sends one chunk of an upload. Returns its entry for commit_upload.
    pub fn send_chunk(&self, plan: &Value, index: usize, part: &[u8]) -> Result<Value> {
        let scratch = self.cluster.scratch();
        let (plan_file, file) = (scratch.join("plan.json"), scratch.join("part"));
        std::fs::write(&plan_file, plan.to_string())?;
        std::fs::write(&file, part)?;
        let printed = self.cluster.dfsctl([
            Path::new("chunk"),
            Path::new("put"),
            Path::new("--plan"),
            &plan_file,
            Path::new("--index"),
            Path::new(&index.to_string()),
            &file,
        ])?;
        serde_json::from_slice(&printed).context("dfsctl chunk put prints JSON")
    }

    /// commit_upload must be refused with this status and code.
    pub fn commit_refused(&self, commit: &Value, status: u16, code: &str) -> Result<()> {
        let body = commit.to_string();
        let problem = self.refused("POST", "/commit_upload", Some(&body), Some(&self.key), &[status])?;
        ensure!(problem["code"] == code, "not {code}: {problem}");
        Ok(())
    }

    /// Status and body of one call.
    fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<&str>,
        key: Option<&str>,
    ) -> Result<(u16, String, Vec<u8>)> {
        let mut command = Command::new("curl");
        command
            .args(["-sS", "--path-as-is", "--max-time", "20", "-X", method, "--cacert"])
            .arg(self.cluster.ca()?);
        command.args(["-w", "\n%{http_code} %{content_type}"]);
        if let Some(key) = key {
            command.args(["-H", &format!("authorization: Bearer {key}")]);
        }
        if let Some(body) = body {
            command.args(["-H", "content-type: application/json", "--data-binary", body]);
        }
        command.arg(format!("{}{path}", self.base));
        let printed = checked(&format!("curl {method} {path}"), command.output()?)?;
        let cut = printed.iter().rposition(|b| *b == b'\n').context("curl's status line")?;
        let status = String::from_utf8_lossy(&printed[cut + 1..]).into_owned();
        let (code, kind) = status.split_once(' ').unwrap_or((&status, ""));
        Ok((code.parse()?, kind.to_owned(), printed[..cut].to_vec()))
    }

    pub fn ok(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        let text = body.map(Value::to_string);
        let (code, _, answer) = self.call(method, path, text.as_deref(), Some(&self.key))?;
        let text = String::from_utf8_lossy(&answer);
        ensure!((200..300).contains(&code), "{method} {path}: {code} {text}");
        if answer.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&answer).with_context(|| format!("{method} {path}: {text}"))
    }

    /// The call must be refused with a problem document and one of these codes.
    pub fn refused(
        &self,
        method: &str,
        path: &str,
        body: Option<&str>,
        key: Option<&str>,
        codes: &[u16],
    ) -> Result<Value> {
        let (code, kind, answer) = self.call(method, path, body, key)?;
        let text = String::from_utf8_lossy(&answer).into_owned();
        ensure!(codes.contains(&code), "{method} {path} {body:?}: {code}, not one of {codes:?}: {text}");
        ensure!(kind.starts_with("application/problem+json"), "{method} {path}: content type {kind:?}");
        let problem: Value = serde_json::from_slice(&answer).with_context(|| text.clone())?;
        ensure!(problem["status"] == json!(code), "{text}");
        for field in ["type", "title", "detail", "code"] {
            ensure!(problem[field].is_string(), "{method} {path}: no {field:?} in {text}");
        }
        Ok(problem)
    }
}

/// The arguments of curl for a signed S3 request. `s3` is from [`Cluster::s3_variables`].
pub fn signed_s3(s3: &BTreeMap<String, String>, path: &str) -> Vec<String> {
    let user = format!("{}:{}", s3["AWS_ACCESS_KEY_ID"], s3["AWS_SECRET_ACCESS_KEY"]);
    let url = format!("{}{path}", s3["AWS_ENDPOINT_URL"]);
    let connection =
        ["-sSf", "--http1.1", "--noproxy", "*", "--max-time", "60", "--cacert", &s3["AWS_CA_BUNDLE"]];
    let signature =
        ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
    connection.iter().chain(&signature).map(|word| (*word).to_owned()).chain([url]).collect()
}
