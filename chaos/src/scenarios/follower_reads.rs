//! S3 reads through a gateway that spreads them over all members, under a leader lease. Each version of the object has another
//! length, so a stale read shows.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::curl::signed_s3;
use crate::net::Net;
use crate::scenario::Tier;
use crate::scrape::Scrape;
use crate::wait::until;

pub const FOLLOWER_READS: Scenario = Scenario {
    name: "follower-reads",
    about: "A gateway reads from all members while one is slow, cut off, paused or stopped. No read is older than the \
            last put.",
    run,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(90);
const READS: usize = 64;

fn run(context: &Context) -> Result<()> {
    let options =
        ClusterOptions::default().gateways(1).set("DFS_FOLLOWER_READS", true).set("DFS_READ_LEASE", true);
    let (cluster, net) = Net::start(&options, context.seed)?;
    cluster.dfsctl(["bucket", "create", "reads"])?;
    let mut object = Object {
        cluster: &cluster,
        s3: cluster.s3_variables()?,
        seed: context.seed,
        version: 0,
        stale: Vec::new(),
    };
    until("every member to serve batches", PATIENCE, || {
        object.put_and_read(1)?;
        for member in cluster.role("metadata-server")? {
            let text = Scrape::of(&cluster, &member)?.text;
            let is_served = |line: &str| line.contains("ReadBatch") && line.to_lowercase().contains("\"ok\"");
            ensure!(text.lines().any(is_served), "{} has served none", member.id);
        }
        Ok(())
    })?;
    object.check()?;

    let leader = cluster.leader()?;
    let mut followers = cluster.names("metadata-server")?;
    followers.retain(|member| *member != leader);
    let slow = net.slow(&followers[0], Duration::from_millis(40));
    object.put_and_read(6)?;
    drop(slow);
    let cut = net.cut(&[&followers[1]], &[&leader, &followers[0]]);
    object.put_and_read(4)?;
    drop(cut);
    cluster.all_ready(PATIENCE)?;

    let leader = cluster.leader()?;
    cluster.pause(&leader)?;
    object.put_and_read(2)?;
    cluster.resume(&leader)?;
    object.put_and_read(2)?;
    cluster.all_ready(PATIENCE)?;
    // It hands the lead over.
    cluster.stop_process(&cluster.leader()?)?;
    object.put_and_read(4)?;
    object.check()
}

struct Object<'a> {
    cluster: &'a Cluster,
    s3: BTreeMap<String, String>,
    seed: u64,
    version: usize,
    /// Reads that gave another length than that of the last put.
    stale: Vec<String>,
}

impl Object<'_> {
    fn put_and_read(&mut self, rounds: usize) -> Result<()> {
        for _ in 0..rounds {
            self.version += 1;
            // Inline content and chunks in turns.
            let length = self.version + self.version % 2 * 20_000;
            let file = self.cluster.scratch().join("body");
            std::fs::write(&file, content::bytes(self.seed, "object", length))?;
            until("a put", PATIENCE, || {
                let mut curl = Command::new("curl");
                checked(
                    "curl",
                    curl.args(signed_s3(&self.s3, "/reads/object")).arg("-T").arg(&file).output()?,
                )
            })?;
            until("all reads to be served", PATIENCE, || self.read(length))?;
        }
        Ok(())
    }

    fn read(&mut self, length: usize) -> Result<()> {
        let mut curl = Command::new("curl");
        curl.args(signed_s3(&self.s3, &format!("/reads/object?read=[1-{READS}]")));
        curl.args(["--parallel", "--parallel-immediate", "--parallel-max", "16", "-o", "/dev/null"]);
        let output =
            curl.args(["-w", "%{http_code} %{size_download} %{exitcode}\\n"]).output().context("curl")?;
        let (text, fresh) = (String::from_utf8(output.stdout)?, format!("200 {length} 0"));
        let is_stale = |line: &&str| line.starts_with("404") || (line.ends_with(" 0") && *line != fresh);
        self.stale.extend(text.lines().filter(is_stale).map(|line| format!("{line} instead of {fresh}")));
        let served = text.lines().filter(|line| *line == fresh).count();
        ensure!(served == READS, "{served} of {READS}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn check(&self) -> Result<()> {
        ensure!(self.stale.is_empty(), "stale reads (status, bytes, exit code): {:?}", self.stale);
        Ok(())
    }
}
