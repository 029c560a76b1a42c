//! What a server exports at `/metrics`.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::Result;

use crate::cluster::{Cluster, Process, checked};

/// What one server exports.
pub struct Scrape {
    pub id: String,
    pub text: String,
    /// Name -> type.
    pub types: BTreeMap<String, String>,
}

impl Scrape {
    pub fn of(cluster: &Cluster, process: &Process) -> Result<Self> {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--max-time", "10", "--cacert"]).arg(cluster.ca()?);
        if !["metadata-server", "gateway"].contains(&process.role.as_str()) {
            // The others know no API keys: a server's certificate reads their metrics.
            let own = cluster.data_dir().join(&process.id);
            curl.arg("--cert").arg(own.join("cert.pem")).arg("--key").arg(own.join("key.pem"));
        } else {
            curl.args(["-H", &format!("authorization: Bearer {}", cluster.admin_key()?)]);
        }
        let port = if process.role == "gateway" { "web" } else { "api" };
        curl.arg(format!("https://{}/metrics", process.addresses[port]));
        let text = String::from_utf8(checked(&format!("metrics of {}", process.id), curl.output()?)?)?;
        let types = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE "))
            .filter_map(|line| line.split_once(' '))
            .map(|(name, kind)| (name.to_owned(), kind.to_owned()))
            .collect();
        Ok(Self { id: process.id.clone(), text, types })
    }

    /// The value of the first series that begins so.
    pub fn value(&self, series: &str) -> Option<f64> {
        let line = self.text.lines().find(|line| line.starts_with(series))?;
        line.rsplit_once(' ')?.1.parse().ok()
    }
}
