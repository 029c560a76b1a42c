//! A real MinIO on the loopback interface, as an S3 server that is not ours. It has versioning and Object Lock.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use dfs_types::ids::hex;
use tempfile::TempDir;

use crate::cluster::checked;
use crate::ended;
use crate::faults::needs;
use crate::wait::until;

const ACCESS_KEY: &str = "chaos";
/// Another process may take the free port before MinIO binds it.
const START_ATTEMPTS: usize = 3;

/// Dropping it ends the server and deletes its data.
pub struct Minio {
    /// `http://127.0.0.1:PORT`
    pub endpoint: String,
    secret_key: String,
    server: Child,
    folder: TempDir,
}

impl Minio {
    /// Installs MinIO if necessary, and returns when it serves requests.
    pub fn start() -> Result<Self> {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let mut minio = Self::spawn()?;
            let is_up = until("MinIO starts", Duration::from_secs(60), || {
                let has_ended = minio.server.try_wait()?.is_some();
                log = fs::read_to_string(minio.folder.path().join("log"))?;
                if !has_ended {
                    // It prints this once the port is its own.
                    ensure!(log.contains(&format!("API: {}", minio.endpoint)), "{log}");
                    minio.curl("/", &[])?;
                }
                Ok(!has_ended)
            })?;
            if is_up {
                let lines =
                    minio.variables().into_iter().map(|(name, value)| format!("export {name}={value}\n"));
                fs::write(minio.credentials_file(), lines.collect::<String>())?;
                return Ok(minio);
            }
        }
        bail!("MinIO ended while it started:\n{log}")
    }

    fn spawn() -> Result<Self> {
        let program = needs::installed("programs.sh", "chaos/s3/minio.txt")?.join("minio");
        let folder = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
        ended::remember(folder.path());
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).ok().context("random bytes")?;
        let secret_key = hex(&secret);
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let log = File::create(folder.path().join("log"))?;
        let server = Command::new(program)
            .args(["server", "--address", &address])
            .arg(folder.path().join("data"))
            .env_clear()
            .env("HOME", folder.path())
            .envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", &secret_key)])
            .envs(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"].map(|name| (name, "off")))
            // Lets it use the root disk, and reserve less memory.
            .env("MINIO_CI_CD", "on")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self { endpoint: format!("http://{address}"), secret_key, server, folder })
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
        self.folder.path().join("minio.env")
    }

    /// Sends a signed request, and returns the body of a 2xx response. Older curls sign `target` as it is written, so
    /// its query must be canonical: sorted, encoded, and `?versioning=` rather than `?versioning`.
    pub fn curl(&self, target: &str, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new("curl");
        command.args(["-sS", "--fail-with-body", "--path-as-is", "--noproxy", "*", "--max-time", "60"]);
        command.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        command.args(["-u", &format!("{ACCESS_KEY}:{}", self.secret_key)]).args(arguments);
        checked(&format!("MinIO {target}"), command.arg(format!("{}{target}", self.endpoint)).output()?)
    }

    /// Object Lock turns versioning on too.
    pub fn create_bucket(&self, name: &str, object_lock: bool) -> Result<()> {
        let header = format!("x-amz-bucket-object-lock-enabled: {object_lock}");
        self.curl(&format!("/{name}"), &["-X", "PUT", "-H", &header]).map(drop)
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
