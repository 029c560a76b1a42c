//! A metadata server with a disk that other programs fill up. `small_disk.rs` fills one with metadata.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::faults::tmpfs::Mount;
use crate::ledger::Ledger;
use crate::wait::until;

pub const METADATA_DISK_FULL: Scenario = Scenario {
    name: "metadata-disk-full",
    about: "The disk of a metadata follower is filled to the last byte. New data is refused with the \
            server's name, reads and deletes go on, and it heals when there is room.",
    run: metadata_disk_full,
    ..Scenario::DEFAULT
};

const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 256 * MIB;
const RESERVE_BYTES: u64 = 80 * MIB;
const BALLAST_BYTES: u64 = 48 * MIB;
const SOON: Duration = Duration::from_secs(20);

fn metadata_disk_full(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .set("DFS_RESERVE_BYTES", RESERVE_BYTES)
        .set("DFS_BALLAST_BYTES", BALLAST_BYTES);
    let cluster = Cluster::start(&options)?;
    let leader = cluster.leader()?;
    let victim = cluster
        .role("metadata-server")?
        .into_iter()
        .find(|process| process.id != leader)
        .context("a follower")?;
    cluster.stop_process(&victim.id)?;
    let disk = Mount::over(&victim.data_dir, DISK_BYTES)?;
    cluster.start_process(&victim.id)?;
    let outcome = story(context, &cluster, &victim.id, &disk).with_context(|| cluster.log_tails(12));
    // Before its disk goes.
    cluster.stop_process(&victim.id)?;
    outcome
}

fn story(context: &Context, cluster: &Cluster, victim: &str, disk: &Mount) -> Result<()> {
    let ballast = disk.at.join("ballast");
    let ballast_bytes = || std::fs::metadata(&ballast).map_or(0, |found| found.len());
    ensure!(ballast_bytes() == BALLAST_BYTES, "the ballast has {} bytes", ballast_bytes());
    let ledger = Ledger::new(cluster, context.seed)?;
    ledger.put_some("before")?;

    // Only the reserve is left. The leader refuses new data and names this server, although its own disk has room.
    disk.fill(RESERVE_BYTES / 2)?;
    refused(cluster, victim)?;
    ledger.check()?;
    ensure!(ballast_bytes() == BALLAST_BYTES, "below the reserve the ballast stays");

    // The disk is full to the last byte. The member gives back its ballast and goes on, and deletes work.
    disk.fill(0)?;
    until("the ballast to be given back", SOON, || {
        ensure!(ballast_bytes() == 0, "{} bytes", ballast_bytes());
        Ok(())
    })?;
    refused(cluster, victim)?;
    ledger.check()?;
    ledger.delete_newest()?;
    ledger.check()?;

    // The room of the ballast is taken too. This member takes no entries, and the others commit them.
    disk.fill(0)?;
    refused(cluster, victim)?;
    ledger.delete_newest()?;
    ledger.check()?;
    let health = cluster.health(victim)?;
    ensure!(health != Health::Gone, "{victim} stopped");
    until("the status to show the full disk", SOON, || {
        let status = cluster.json(["cluster", "status"])?;
        let members = status["members"].as_array().context("members")?;
        let told = members.iter().find(|member| member["name"] == victim).context("the member")?;
        // A member that does not answer in time is shown without its disk.
        let (free, reserve) = (told["disk_free"].as_u64(), told["disk_reserve"].as_u64());
        ensure!(free < reserve && reserve == Some(RESERVE_BYTES), "status says {told}");
        Ok(())
    })?;

    // There is room again, and everything heals by itself.
    std::fs::remove_file(disk.filler())?;
    until("new data to be taken again", SOON, || ledger.put_some("after"))?;
    until("the ballast to be back", SOON, || {
        ensure!(ballast_bytes() == BALLAST_BYTES, "{} bytes", ballast_bytes());
        Ok(())
    })?;
    until("the member to have caught up", SOON, || {
        let members = cluster.json(["cluster", "members", "ls"])?;
        let applied = |member: &serde_json::Value| member["applied_index"].as_u64().unwrap_or(0);
        let members = members["members"].as_array().context("members")?;
        let most = members.iter().map(applied).max().unwrap_or(0);
        let behind = members.iter().filter(|member| applied(member) + 16 < most).count();
        ensure!(behind == 0, "{members:?}");
        Ok(())
    })?;
    ledger.check()
}

/// Waits until the leader knows about the full disk and refuses new data with the name of the member.
fn refused(cluster: &Cluster, victim: &str) -> Result<()> {
    until("new data to be refused", SOON, || {
        let output = cluster.command(["bucket", "create", &format!("b{}", uuid())]).output()?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() {
            bail!("a bucket was made");
        }
        ensure!(said.contains("reserve") && said.contains(victim), "refused with {said}");
        Ok(())
    })
}

fn uuid() -> String {
    let mut raw = [0u8; 8];
    getrandom::fill(&mut raw).expect("the kernel's random number generator failed");
    format!("{:016x}", u64::from_be_bytes(raw))
}
