//! Runs a journey of `chaos/console/journeys` in Chromium. The journey drives the cluster with `dfsctl`, as an operator would.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::faults::{needs, shim};

pub struct Browser {
    chromium: PathBuf,
    node: PathBuf,
    packages: PathBuf,
    /// `steady_network.c`, compiled.
    preload: PathBuf,
    _folder: TempDir,
}

impl Browser {
    /// Installs what this machine lacks.
    pub fn install() -> Result<Self> {
        // While another scenario installs Chromium, its program is there before it can run.
        let lock = std::fs::File::open(std::env::current_exe()?)?;
        lock.lock()?;
        let on_path = needs::program(&["chromium", "chromium-browser", "google-chrome"], "chromium");
        let folder = tempfile::Builder::new().prefix("dfs-shim-").tempdir()?;
        Ok(Self {
            chromium: on_path.or_else(|_| needs::file(&["/usr/bin/chromium"], "chromium"))?,
            node: needs::installed("programs.sh", "chaos/console/programs.txt")?.join("node"),
            packages: needs::installed("npm.sh", "chaos/console")?,
            preload: shim::compile(include_str!("steady_network.c"), folder.path())?,
            _folder: folder,
        })
    }

    /// Tells a script where Chromium is. Profiles, caches and downloads go into `folder`.
    pub fn lend_to(&self, script: &mut Command, folder: &Path) {
        let folders = ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_CACHE_HOME"];
        script.env("CHROMIUM", &self.chromium).envs(folders.map(|name| (name, folder)));
        script.env("LD_PRELOAD", &self.preload);
    }

    /// Makes a folder in which journeys can run. Returns the Node.js for them.
    pub fn copy_journeys(&self, folder: &Path) -> Result<&Path> {
        std::fs::create_dir(folder)?;
        symlink(self.packages.join("node_modules"), folder.join("node_modules"))?;
        for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("console/journeys"))? {
            let entry = entry?;
            std::fs::copy(entry.path(), folder.join(entry.file_name()))?;
        }
        Ok(&self.node)
    }

    pub fn journey(&self, cluster: &Cluster, name: &str, arguments: &[String]) -> Result<()> {
        let folder = cluster.scratch().join(name);
        let dfsctl = cluster.command(["--version"]);
        let mut node = Command::new(self.copy_journeys(&folder)?);
        node.arg(format!("{name}.mjs")).args(arguments).current_dir(&folder).stdin(Stdio::null());
        node.envs(dfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))));
        node.env("DFSCTL", dfsctl.get_program());
        // The journey runs in another folder than the one in which these were typed.
        for name in ["CONSOLE_PAGE", "CONSOLE_SCREENSHOTS"] {
            if let Some(path) = std::env::var_os(name).filter(|path| !path.is_empty()) {
                node.env(name, std::path::absolute(path)?);
            }
        }
        self.lend_to(&mut node, &folder);
        ensure!(node.status()?.success(), "the journey {name} has failed: see above");
        Ok(())
    }
}
