//! Starts the Python scripts of scenarios, which share the modules in `chaos/python/`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::cluster::{Cluster, binaries};

/// Adds a script below `chaos/` to a command that ends with the interpreter. The script works in the cluster's scratch folder,
/// has the cluster's dfsctl, and sees none of the machine's AWS configuration files.
pub fn script(python: Command, path: &str, cluster: &Cluster) -> Command {
    script_in(python, path, &cluster.command::<&str>([]), &cluster.scratch())
}

/// The same for a script that starts its own servers in `folder`.
pub fn script_without_cluster(python: Command, path: &str, folder: &Path) -> Result<Command> {
    let mut dfsctl = Command::new(binaries()?.join("dfsctl"));
    Ok(script_in(python, path, dfsctl.env("XDG_STATE_HOME", folder), folder))
}

fn script_in(mut python: Command, path: &str, dfsctl: &Command, folder: &Path) -> Command {
    let chaos = Path::new(env!("CARGO_MANIFEST_DIR"));
    python
        .arg(chaos.join(path))
        .envs(dfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .envs(["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"].map(|name| (name, "/dev/null")))
        .envs([("AWS_EC2_METADATA_DISABLED", "true"), ("PYTHONDONTWRITEBYTECODE", "1")])
        .env("PYTHONPATH", chaos.join("python"))
        .env("DFSCTL", dfsctl.get_program())
        .current_dir(folder);
    python
}
