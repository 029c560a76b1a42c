//! A [`storm`] on a cluster that has a mount, a mirror, compression and an erasure code in use. `make soak` runs it for an hour.
//!
//! The users are in `chaos/soak/`, in processes of their own: a child of this process would inherit the mount's open files, and
//! closing them at its start could make the storm wait for a commit.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::coded::{self, MIB};
use crate::load::{self, Load};
use crate::net::Net;
use crate::scenario::Weight;
use crate::storm::{self, PEACE};
use crate::wait::{ended, until};
use crate::{census, disks, python};

pub const SOAK: Scenario = Scenario {
    name: "soak",
    about: "The faults of `combined` on a cluster that has a mount, a mirror, compression, versions and an erasure code in \
            use. Nothing acknowledged is lost, no read is wrong, no user gets stuck, and no process dies by itself.",
    run: soak,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

const SECONDS: u64 = 40;
/// A node allocates a whole segment, and as much again as its reserve. Small ones are also compacted during the run.
const SEGMENT_BYTES: u64 = 64 * MIB;
/// The users delete as much as they write. So more than this in each hour is space that the clusters fail to reclaim.
const DISK_BYTES_PER_HOUR: u64 = 10 << 30;
const PROGRESS: Duration = Duration::from_secs(60);
/// How long the users may take to write their first files, to verify all at the end, and to unmount after SIGTERM.
const PREPARING: Duration = Duration::from_secs(240);
const VERIFYING: Duration = Duration::from_secs(900);
const STOPPING: Duration = Duration::from_secs(30);

fn soak(context: &Context) -> Result<()> {
    let python = python::for_mounts(false)?;
    let small_segments = |options: ClusterOptions| options.set("DFS_SEGMENT_BYTES", SEGMENT_BYTES);
    let (cluster, net) = Net::start(&small_segments(storm::options()), context.seed)?;
    let standby = Cluster::start(&small_segments(storm::options().metadata(1).chunk_servers(1)))?;
    let sites = Sites { cluster: &cluster, standby: &standby };
    let mut users = Users::start(&python, sites, context.seed)?;
    run_storm(sites, &net, &mut users, context.seed).with_context(|| cluster.log_tails(8))?;
    storm::repaired(&cluster)?;
    let coded_chunks = coded::at_rest(&cluster)?;
    ensure!(coded_chunks > 0, "no chunk is coded");
    storm::proven(&cluster)?;
    sites.print_memory("at the end")?;
    let disk_mib = sites.disk_bytes()? / MIB;
    println!("{coded_chunks} coded chunks; {disk_mib} MiB on disk; {:?}", census::take(&cluster)?);
    Ok(())
}

/// Also waits until the users have verified their files.
fn run_storm(sites: Sites<'_>, net: &Net, users: &mut Users, seed: u64) -> Result<()> {
    let (cluster, seconds) = (sites.cluster, storm::seconds(SECONDS));
    let load = Load::start(cluster, seed, 4, &[])?;
    // Its overwritten files would take gigabytes in an hour. This still outlasts each of its reads.
    cluster.dfsctl(["bucket", "set", load::BUCKET, "--keep", "60s"])?;
    sites.print_memory("at the beginning")?;
    let (start, mut next_report) = (Instant::now(), PROGRESS);
    storm::run(seed, cluster, net, seconds, || {
        users.ensure_running()?;
        // The next round could start a server again that has died by itself.
        sites.resident_mib()?;
        let elapsed = start.elapsed();
        if elapsed >= next_report {
            next_report += PROGRESS;
            let (bytes, changes) = (sites.disk_bytes()?, load.acknowledged(|_| true));
            let progress = format!("{} of {seconds} s: {} MiB on disk", elapsed.as_secs(), bytes / MIB);
            println!("{progress}, {changes} changes in the history");
            ensure!(bytes <= DISK_BYTES_PER_HOUR * seconds.div_ceil(3600), "too much space after {progress}");
        }
        Ok(())
    })?;
    let end = load.now();
    users.stop_working();
    cluster.all_ready(PEACE)?;
    // The last tenth, and at least 30 s, as for the other users.
    let last_part = end.saturating_sub((end / 10).max(30_000_000))..end;
    let history = load.stop()?;
    ensure!(
        history.acknowledged.iter().any(|(at, _)| last_part.contains(at)),
        "the history's clients are stuck"
    );
    users.wait_for_verdict()
}

/// The cluster in the storm, and the mirror's destination, which has no faults.
#[derive(Clone, Copy)]
struct Sites<'a> {
    cluster: &'a Cluster,
    standby: &'a Cluster,
}

impl Sites<'_> {
    /// The name and the memory of each server. Fails if one does not run.
    fn resident_mib(self) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for (site, cluster) in [("", self.cluster), ("standby's ", self.standby)] {
            for process in cluster.processes()? {
                let name = format!("{site}{}", process.id);
                let bytes = cluster.resident_bytes(&process).with_context(|| {
                    format!("{}{name} has died, and not in the storm", cluster.log_tails(20))
                })?;
                all.push(format!("{name} {}", bytes / MIB));
            }
        }
        Ok(all)
    }

    fn print_memory(self, when: &str) -> Result<()> {
        println!("MiB resident {when}: {}", self.resident_mib()?.join(", "));
        Ok(())
    }

    /// With logs and the mount's spool. Holes take no space.
    fn disk_bytes(self) -> Result<u64> {
        let mut blocks = 0;
        for folder in [self.cluster.data_dir(), self.cluster.scratch(), self.standby.data_dir()] {
            let files = disks::files_below(&folder)?;
            // A file may have been deleted since.
            blocks +=
                files.iter().filter_map(|file| file.metadata().ok()).map(|file| file.blocks()).sum::<u64>();
        }
        Ok(blocks * 512)
    }
}

/// `chaos/soak/work.py`. When it is dropped, it unmounts and ends its processes.
struct Users(Child);

impl Users {
    /// Returns when all of them work.
    fn start(python: &Path, sites: Sites<'_>, seed: u64) -> Result<Self> {
        let chaos = Path::new(env!("CARGO_MANIFEST_DIR"));
        let script = python::script(python::with_own_mounts(python), "soak/work.py", sites.cluster)
            .env("PYTHONPATH", std::env::join_paths([chaos.join("python"), chaos.join("mount")])?)
            .env("STANDBY", sites.standby.data_dir().join("dfsctl.toml"))
            .env("SEED", seed.to_string())
            .stdin(Stdio::piped())
            .spawn()?;
        let (mut users, sign) = (Self(script), sites.cluster.scratch().join("working"));
        until("the users to begin", PREPARING, || {
            ensure!(sign.exists() || users.0.try_wait()?.is_some(), "they still write their first files");
            Ok(())
        })?;
        users.ensure_running()?;
        Ok(users)
    }

    fn ensure_running(&mut self) -> Result<()> {
        match self.0.try_wait()? {
            Some(status) => bail!("soak/work.py has ended early, and says why above: {status}"),
            None => Ok(()),
        }
    }

    /// They go on to verify their files.
    fn stop_working(&mut self) {
        self.0.stdin = None;
    }

    fn wait_for_verdict(&mut self) -> Result<()> {
        let status = ended(&mut self.0, VERIFYING)?.context("soak/work.py hangs")?;
        ensure!(status.success(), "soak/work.py has failed, and says why above: {status}");
        Ok(())
    }
}

impl Drop for Users {
    fn drop(&mut self) {
        // Once it was waited for, its process id may be another's.
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
            let _ = ended(&mut self.0, STOPPING);
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
}
