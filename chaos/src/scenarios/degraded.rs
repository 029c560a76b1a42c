//! One chunk server of five sends heartbeats, but hardly any chunks. Its health score falls, and the work goes to the others.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, checked};
use crate::coded::{LENGTH, at_rest, node_where, options, put, read_back};
use crate::content;
use crate::curl::signed_s3;
use crate::net::{Net, OUTSIDE, Trouble, both_ways, links};
use crate::scenario::Weight;

pub const DEGRADED_NODE: Scenario = Scenario {
    name: "degraded-node",
    about: "One chunk server of five has 1 Mbit/s. It alone becomes degraded, gets no chunk and serves none, and comes \
            back. Prints how long puts and reads take.",
    run: degraded_node,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

pub const DEGRADED_ENCODER: Scenario = Scenario {
    name: "degraded-encoder",
    about: "Large packets vanish between one chunk server and the others. The leader names it, and conversions end \
            without it.",
    run: degraded_encoder,
    ..Scenario::DEFAULT
};

/// The first name, because that wins a tie between sources.
const BAD: &str = "n1";
const OTHERS: [&str; 4] = ["n2", "n3", "n4", "n5"];
const ONE_MBIT: u64 = 125_000;
const ROUNDS: usize = 5;
const OPERATIONS: [&str; 4] = ["SDK put", "SDK read", "S3 put", "S3 read"];

fn degraded_node(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&options(5).gateways(1), context.seed)?;
    cluster.dfsctl(["bucket", "create", "timed"])?;
    let before = medians(&cluster, context.seed, "before")?;
    let chunks = || cluster.json(["node", "show", BAD])?["chunks"].as_u64().context("chunks");
    ensure!(chunks()? > 0, "{BAD} has nothing that could be read from it");

    let (fault, began) = (net.throttle(BAD, ONE_MBIT), Instant::now());
    only_bad_is_degraded(&cluster)?;
    println!("  {BAD} is degraded after {:.0} s", began.elapsed().as_secs_f64());
    let gateways = cluster.names("gateway")?;
    let readers: Vec<&str> = gateways.iter().map(String::as_str).chain([OUTSIDE]).collect();
    let served = || net.carried(&links(&[BAD], &readers));
    let (had, had_served) = (chunks()?, served());
    let after = medians(&cluster, context.seed, "after")?;
    for ((what, before), after) in OPERATIONS.iter().zip(before).zip(after) {
        println!(
            "  {what}: {before:.2?} before, {after:.2?} after: {:.2} times",
            after.div_duration_f64(before)
        );
    }
    ensure!(chunks()? == had, "{BAD} got new chunks");
    ensure!(served() - had_served < 1 << 20, "{BAD} sent {} bytes to readers", served() - had_served);

    drop(fault);
    node_where(&cluster, BAD, |node| node["degraded"] == false)?;
    medians(&cluster, context.seed, "recovered")?;
    ensure!(chunks()? > had, "{BAD} has recovered, and gets no chunks");
    Ok(())
}

/// The median time of each of [`OPERATIONS`]. Reads are of the files from before the fault, and a gateway has not cached them.
fn medians(cluster: &Cluster, seed: u64, phase: &str) -> Result<[Duration; 4]> {
    let (s3, source) = (cluster.s3_variables()?, cluster.scratch().join("source"));
    let mut times: [Vec<Duration>; 4] = Default::default();
    let mut timed = |operation: usize, command: &mut Command| -> Result<Vec<u8>> {
        let began = Instant::now();
        let output = checked(OPERATIONS[operation], command.output()?)?;
        times[operation].push(began.elapsed());
        Ok(output)
    };
    for round in 0..ROUNDS {
        let (by_sdk, by_s3) = (format!("{phase}-sdk-{round}"), format!("{phase}-s3-{round}"));
        content::write_file(&source, seed, &by_sdk, LENGTH)?;
        let target = format!("dfs://timed/{by_sdk}");
        timed(0, &mut cluster.command([Path::new("put"), &source, Path::new(&target)]))?;
        content::write_file(&source, seed, &by_s3, LENGTH)?;
        timed(
            2,
            Command::new("curl").args(signed_s3(&s3, &format!("/timed/{by_s3}"))).arg("-T").arg(&source),
        )?;

        let old = format!("before-{}-{round}", if phase == "before" { "sdk" } else { "s3" });
        let back = timed(1, &mut cluster.command(["cat", &format!("dfs://timed/{old}")]))?;
        content::check_reader(&back[..], seed, &old, LENGTH)?;
        let back = timed(3, Command::new("curl").args(signed_s3(&s3, &format!("/timed/{old}"))))?;
        content::check_reader(&back[..], seed, &old, LENGTH)?;
    }
    Ok(times.map(|mut times| {
        times.sort_unstable();
        times[ROUNDS / 2]
    }))
}

fn degraded_encoder(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&options(5).metadata(1), context.seed)?;
    cluster.dfsctl(["bucket", "create", "coded", "--copies=5"])?;
    put(&cluster, context.seed)?;
    let _fault =
        net.trouble(both_ways(&[BAD], &OTHERS), Trouble { largest: Some(1000), ..Trouble::default() });
    cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+1"])?;
    only_bad_is_degraded(&cluster)?;
    ensure!(at_rest(&cluster)? == 3, "not every chunk is coded");
    read_back(&cluster, context.seed)?;
    let log = std::fs::read_to_string(cluster.process(&cluster.leader()?)?.log)?;
    // The surplus of the five replicas is deleted meanwhile, so a sound encoder can find its own gone.
    let is_failed_split =
        |line: &str| line.contains("was not converted") && !line.contains("chunk_not_found");
    let mut blames = log.lines().filter(|line| is_failed_split(line) || line.contains("is degraded"));
    ensure!(
        blames.all(|line| line.contains(BAD)),
        "the leader blames another node:\n{}",
        cluster.log_tails(30)
    );
    Ok(())
}

fn only_bad_is_degraded(cluster: &Cluster) -> Result<()> {
    node_where(cluster, BAD, |node| node["degraded"] == true).with_context(|| cluster.log_tails(12))?;
    let status = cluster.json(["cluster", "status"])?;
    let findings = status["findings"].as_array().context("findings")?;
    let degraded = findings.iter().filter(|finding| finding["code"] == "node_degraded");
    ensure!(degraded.count() == 1, "{findings:?}");
    Ok(())
}
