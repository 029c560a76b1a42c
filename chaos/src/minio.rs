//! A real MinIO on the loopback interface, as an S3 server that is not ours. It has versioning and Object Lock.

use std::fs::{self, File};
use std::net::TcpListener;
use std::ops::Deref;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::faults::needs;
use crate::s3_server::{ACCESS_KEY, S3Server};
use crate::wait::until;

/// Another process may take the free port before MinIO binds it.
const START_ATTEMPTS: usize = 3;

/// Dropping it ends the server and deletes its data.
pub struct Minio {
    s3: S3Server,
    server: Child,
}

impl Minio {
    /// Installs MinIO if necessary, and returns when it serves requests.
    pub fn start() -> Result<Self> {
        Self::start_with(&[])
    }

    /// The same with more of MinIO's environment variables.
    pub fn start_with(settings: &[(&str, &str)]) -> Result<Self> {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let mut minio = Self::spawn(settings)?;
            let is_up = until("MinIO starts", Duration::from_secs(60), || {
                let has_ended = minio.server.try_wait()?.is_some();
                log = fs::read_to_string(minio.folder().join("log"))?;
                if !has_ended {
                    // It prints this once the port is its own.
                    ensure!(log.contains(&format!("API: {}", minio.endpoint)), "{log}");
                    minio.curl("/", &[])?;
                }
                Ok(!has_ended)
            })?;
            if is_up {
                return Ok(minio);
            }
        }
        bail!("MinIO ended while it started:\n{log}")
    }

    fn spawn(settings: &[(&str, &str)]) -> Result<Self> {
        let program = needs::installed("programs.sh", "chaos/s3/minio.txt")?.join("minio");
        let mut s3 = S3Server::new("MinIO")?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        s3.set_endpoint(format!("http://{address}"))?;
        let log = File::create(s3.folder().join("log"))?;
        let server = Command::new(program)
            .args(["server", "--address", &address])
            .arg(s3.folder().join("data"))
            .env_clear()
            .env("HOME", s3.folder())
            .envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", s3.secret_key.as_str())])
            .envs(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"].map(|name| (name, "off")))
            // Lets it use the root disk, and reserve less memory.
            .env("MINIO_CI_CD", "on")
            .envs(settings.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self { s3, server })
    }
}

impl Deref for Minio {
    type Target = S3Server;

    fn deref(&self) -> &S3Server {
        &self.s3
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
