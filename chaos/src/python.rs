//! Starts the Python scripts of scenarios, which share the modules in `chaos/python/`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::cluster::{Cluster, binaries};
use crate::faults::needs;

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

/// The interpreter for scripts that mount. Fails on a machine that cannot mount.
pub fn for_mounts(with_s3: bool) -> Result<PathBuf> {
    needs::root()?;
    if !Path::new("/dev/fuse").exists() {
        return needs::missing("it needs FUSE");
    }
    if with_s3 {
        needs::installed("venv.sh", "chaos/s3/requirements.txt")
    } else {
        needs::program(&["python3"], "python3 python3-venv")
    }
}

/// Runs the interpreter in a mount namespace of its own, so no mount outlives it. It ends with the calling thread.
pub fn with_own_mounts(python: &Path) -> Command {
    let mut isolated = Command::new("setpriv");
    isolated
        .args(["--pdeathsig", "TERM", "unshare", "--mount", "--propagation", "private"])
        .arg(python)
        .args(["-B", "-u"]);
    isolated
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
