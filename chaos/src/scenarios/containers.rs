//! Runs the project's containers as a user would: the compose file with its images, and the pods of the Kubernetes manifests
//! under podman, the Helm chart on a real Kubernetes, and the package in containers with systemd. The steps are in the scripts
//! that people run by hand too. Here each script has its own folder and must leave it empty.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Context, Scenario};
use crate::cluster::binaries;
use crate::ended::{processes_naming, remember_script};
use crate::faults::needs;
use crate::scenario::{Need, Tier, Weight};
use crate::wait::until;

pub const COMPOSE_WALK: Scenario = Scenario {
    name: "compose-walk",
    about: "A cluster runs in containers from our images. A file goes in and out, two containers are \
            killed, and everything is deleted at the end.",
    run: |_: &Context| script("docker-test.sh", &[]),
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    needs: &[Need::ContainerEngine],
    ..Scenario::DEFAULT
};

pub const KUBERNETES_WALK: Scenario = Scenario {
    name: "kubernetes-walk",
    about: "The manifests are valid and keep our rules. Their pods run under podman, a file goes in and \
            out, and two pods are killed.",
    run: |_: &Context| {
        script("k8s.sh", &["check"])?;
        script("k8s.sh", &["test"])
    },
    tier: Tier::Ci,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    needs: &[Need::ContainerEngine],
};

pub const SERVE_IMAGE: Scenario = Scenario {
    name: "serve-image",
    about: "The image of `dfsctl serve` runs under podman with one volume and two variables. aws, mc and rclone each put \
            100 MB, with TLS and without, and all is there after a kill and in a new container. A compose file for \
            MinIO works with another image and command.",
    run: |_: &Context| script("serve-image.sh", &[]),
    weight: Weight::Busy,
    needs: &[Need::ContainerEngine],
    ..Scenario::DEFAULT
};

pub const HELM_WALK: Scenario = Scenario {
    name: "helm-walk",
    about: "On a real Kubernetes, as the manual says: the chart is installed, upgraded and scaled under load, a \
            node dies, and after an uninstall and a new install every object reads back. Also as a subchart, \
            in Argo CD's order, with the autoscaler, and from release 0.10.",
    run: |_: &Context| script("helm-walk.sh", &[]),
    weight: Weight::Busy,
    // Its steps take 80 minutes, most of which they wait for pods.
    time_limit: Duration::from_secs(2 * 3600),
    ..Scenario::DEFAULT
};

pub const SYSTEMD_WALK: Scenario = Scenario {
    name: "systemd-walk",
    about: "Three Debian machines with systemd follow the manual: set-up, a reboot, new disks, a dead machine, an upgrade from \
            release 0.9 under load without a failed request, backups, and the loss of all machines.",
    run: systemd_walk,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

fn systemd_walk(context: &Context) -> Result<()> {
    needs::root()?;
    needs::file(&["/usr/bin/systemd-nspawn"], "systemd-container")?;
    needs::file(&["/usr/sbin/debootstrap"], "debootstrap")?;
    needs::file(&["/usr/sbin/ip", "/sbin/ip"], "iproute2")?;
    needs::file(&["/usr/sbin/mkfs.ext4", "/sbin/mkfs.ext4"], "e2fsprogs")?;
    script("../chaos/systemd/walk.py", &["--seed", &context.seed.to_string()])
}

/// Runs a script of this project with the programs under test. If it fails, the error has all its output.
fn script(name: &str, arguments: &[&str]) -> Result<()> {
    // This path is short, because the path of a socket has at most 107 bytes.
    let folder = tempfile::Builder::new().prefix("w-").tempdir()?;
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts").join(name));
    command.args(arguments).env("DFS_BIN_DIR", binaries()?).env("TMPDIR", folder.path());
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn()?;
    remember_script(folder.path(), &child);
    let output = child.wait_with_output()?;
    let what = format!("scripts/{name} {}", arguments.join(" "));
    let printed = needs::output_of(&what, output)?;
    for line in String::from_utf8_lossy(&printed).lines() {
        println!("  {line}");
    }
    let left = std::fs::read_dir(folder.path())?
        .map(|entry| entry.map(|entry| entry.file_name()))
        .collect::<std::io::Result<Vec<_>>>()?;
    ensure!(left.is_empty(), "{what} left files: {left:?}");
    until("every process of the script to be gone", Duration::from_secs(20), || {
        let left = processes_naming(folder.path());
        ensure!(left.is_empty(), "{what} left processes: {left:?}");
        Ok(())
    })
}
