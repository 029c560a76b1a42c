//! What the S3 servers that are not ours have in common: [`crate::minio`] and [`crate::ceph`].

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use dfs_types::ids::hex;
use tempfile::TempDir;

use crate::cluster::checked;
use crate::ended;

pub(crate) const ACCESS_KEY: &str = "chaos";

/// Dropping it deletes the server's data.
pub struct S3Server {
    /// `http://127.0.0.1:PORT`
    pub endpoint: String,
    /// Such as `MinIO`.
    pub name: &'static str,
    pub(crate) secret_key: String,
    folder: TempDir,
}

impl S3Server {
    /// With a new folder and key, and no endpoint yet.
    pub(crate) fn new(name: &'static str) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
        ended::remember(folder.path());
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).ok().context("random bytes")?;
        Ok(Self { endpoint: String::new(), name, secret_key: hex(&secret), folder })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn set_endpoint(&mut self, endpoint: String) -> Result<()> {
        self.endpoint = endpoint;
        let lines = self.variables().into_iter().map(|(name, value)| format!("export {name}={value}\n"));
        Ok(fs::write(self.credentials_file(), lines.collect::<String>())?)
    }

    /// The environment for an S3 client.
    pub fn variables(&self) -> BTreeMap<String, String> {
        let variables = [
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", &self.secret_key),
            ("AWS_ENDPOINT_URL", &self.endpoint),
            ("AWS_REGION", "us-east-1"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The same as a file, for `--s3-credentials`.
    pub fn credentials_file(&self) -> PathBuf {
        self.folder().join("s3.env")
    }

    /// Sends a signed request, and returns the body of a 2xx response. Older curls sign `target` as it is written, so
    /// its query must be canonical: sorted, encoded, and `?versioning=` rather than `?versioning`.
    pub fn curl(&self, target: &str, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new("curl");
        command.args(["-sS", "--fail-with-body", "--path-as-is", "--noproxy", "*", "--max-time", "60"]);
        command.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        command.args(["-u", &format!("{ACCESS_KEY}:{}", self.secret_key)]).args(arguments);
        checked(
            &format!("{} {target}", self.name),
            command.arg(format!("{}{target}", self.endpoint)).output()?,
        )
    }

    /// Object Lock turns versioning on too.
    pub fn create_bucket(&self, name: &str, object_lock: bool) -> Result<()> {
        let header = format!("x-amz-bucket-object-lock-enabled: {object_lock}");
        self.curl(&format!("/{name}"), &["-X", "PUT", "-H", &header]).map(drop)
    }
}
