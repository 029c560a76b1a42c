//! dfsctl in a scenario's folder.

use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, ClusterOptions, checked};

/// Words of a command line are split at spaces.
pub struct Shell(pub Cluster);

impl Shell {
    pub fn start() -> Result<Self> {
        Cluster::start(&ClusterOptions::default().metadata(1)).map(Self)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.scratch().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.path(name);
        fs::create_dir_all(path.parent().context("a parent")?)?;
        Ok(fs::write(path, content)?)
    }

    pub fn run(&self, line: &str) -> Result<Output> {
        Ok(self.0.command(line.split(' ')).current_dir(self.0.scratch()).output()?)
    }

    pub fn text(&self, line: &str) -> Result<String> {
        Ok(String::from_utf8(checked(line, self.run(line)?)?)?)
    }

    pub fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(&format!("{line} --output json"))?)?)
    }

    /// Checks what the command did: each action with the last name of its file.
    pub fn does(&self, line: &str, wanted: &[&str]) -> Result<Value> {
        let report = self.json(line)?;
        let action = |file: &Value| {
            Some(format!("{} {}", file["action"].as_str()?, file["path"].as_str()?.rsplit('/').next()?))
        };
        let done: Vec<String> =
            report["files"].as_array().context("files")?.iter().filter_map(action).collect();
        ensure!(done == wanted, "{line}: {done:?}, not {wanted:?}");
        Ok(report)
    }

    pub fn fails(&self, line: &str, code: i32, says: &str) -> Result<()> {
        let output = self.run(line)?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(code) && said.contains(says),
            "{line}: {}: {said}",
            output.status
        );
        Ok(())
    }

    pub fn has(&self, address: &str, content: &str) -> Result<()> {
        let found = self.text(&format!("cat {address}"))?;
        ensure!(found == content, "{address} has {found:?}, not {content:?}");
        Ok(())
    }

    /// A time after all changes until now, and before all later ones.
    pub fn moment(&self) -> Result<String> {
        std::thread::sleep(Duration::from_millis(20));
        let now = checked("date", std::process::Command::new("date").args(["-u", "+%FT%T.%3NZ"]).output()?)?;
        std::thread::sleep(Duration::from_millis(20));
        Ok(String::from_utf8(now)?.trim().to_owned())
    }
}
