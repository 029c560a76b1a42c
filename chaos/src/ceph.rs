//! A real Ceph with its S3 gateway on the loopback interface. `chaos/s3/ceph.py` starts it.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::ops::Deref;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail};

use crate::faults::needs;
use crate::s3_server::S3Server;

/// Another process may take a free port before Ceph binds it.
const START_ATTEMPTS: usize = 2;

/// Dropping it ends the servers and deletes their data.
pub struct Ceph {
    s3: S3Server,
    script: Child,
}

impl Ceph {
    /// Unpacks Debian's packages if necessary, and returns when it serves requests.
    pub fn start() -> Result<Self> {
        let packages = needs::installed("debs.sh", "chaos/s3/ceph.txt")?;
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let mut ceph = Self::spawn(&packages)?;
            // The script has a time limit of its own.
            let mut endpoint = String::new();
            BufReader::new(ceph.script.stdout.take().context("no pipe")?).read_line(&mut endpoint)?;
            if !endpoint.is_empty() {
                ceph.s3.set_endpoint(endpoint.trim().to_owned())?;
                return Ok(ceph);
            }
            log = fs::read_to_string(ceph.folder().join("log"))?;
        }
        bail!("Ceph did not start:\n{log}")
    }

    fn spawn(packages: &Path) -> Result<Self> {
        let s3 = S3Server::new("Ceph")?;
        let script = Command::new("python3")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("s3/ceph.py"))
            .arg("serve")
            .arg(s3.folder())
            .env("CEPH_ROOT", packages)
            .envs(s3.variables())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(s3.folder().join("log"))?)
            .spawn()?;
        Ok(Self { s3, script })
    }
}

impl Deref for Ceph {
    type Target = S3Server;

    fn deref(&self) -> &S3Server {
        &self.s3
    }
}

impl Drop for Ceph {
    fn drop(&mut self) {
        // `wait` closes the script's standard input, at which it ends the servers.
        let _ = self.script.wait();
    }
}
