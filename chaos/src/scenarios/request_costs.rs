//! What an S3 request costs in the things that do not vary with the machine: calls to the metadata service, proposals, and
//! fsyncs. Background work can only add to a count, so the least of several tries is that of the request. Periodic calls are
//! left out, because on a busy machine each try lasts longer than their interval.
//!
//! Then `scripts/peers/counts.py` holds the messages, allocations and fsyncs of each process to the ceilings beside it.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::content;
use crate::curl::signed_s3;
use crate::faults::needs;
use crate::faults::shim::{Action, Op, Rule, Shim, compile};
use crate::scenario::Tier;
use crate::scrape::Scrape;
use crate::wait::call_seconds;

pub const REQUEST_COSTS: Scenario = Scenario {
    name: "request-costs",
    about: "Counts the calls, proposals and fsyncs of S3 puts of 4 KiB, 64 KiB and 1 MiB, of gets and of a head, \
            and the messages and allocations of each process.",
    run,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const COUNTER: &str = include_str!("../../../scripts/peers/counter.c");
/// It takes fewer if the counts are right early.
const MOST_TRIES: u64 = 40;
const KIB: u64 = 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Cost {
    calls: u64,
    proposals: u64,
    /// Of its log. Each follower syncs the same entries. No request waits for the witness or the audit log to be synced.
    leader_fsyncs: u64,
    /// Of all three together.
    chunk_server_fsyncs: u64,
}

impl Cost {
    const fn new(calls: u64, proposals: u64, chunk_server_fsyncs: u64) -> Self {
        Self { calls, proposals, leader_fsyncs: proposals, chunk_server_fsyncs }
    }

    fn least(self, other: Self) -> Self {
        Self {
            // A scrape can count a heartbeat in only one of two series, so this can also be too low.
            calls: other.calls,
            proposals: self.proposals.min(other.proposals),
            leader_fsyncs: self.leader_fsyncs.min(other.leader_fsyncs),
            chunk_server_fsyncs: self.chunk_server_fsyncs.min(other.chunk_server_fsyncs),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Put(u64),
    /// With `Expect: 100-continue`.
    PutAfterContinue(u64),
    Get(u64),
    Head(u64),
}

const COSTS: [(Request, Cost); 7] = [
    (Request::Put(4 * KIB), Cost::new(1, 1, 0)),
    (Request::Put(64 * KIB), Cost::new(2, 1, 3)),
    (Request::Put(1024 * KIB), Cost::new(3, 1, 3)),
    (Request::PutAfterContinue(64 * KIB), Cost::new(4, 1, 3)),
    (Request::Get(4 * KIB), Cost::new(1, 0, 0)),
    (Request::Get(64 * KIB), Cost::new(1, 0, 0)),
    (Request::Head(64 * KIB), Cost::new(1, 0, 0)),
];

fn run(context: &Context) -> Result<()> {
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?;
    let (shim_dir, counter_dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (shim, counter) = (Shim::new(shim_dir.path())?, compile(COUNTER, counter_dir.path())?);
    shim.set(&[])?;
    // Each tick is a proposal too, so a try must fit between two of them.
    let mut options = ClusterOptions::default().gateways(1).patient_members().set("DFS_TICK_MS", 5000);
    options.settings.extend(shim.environment());
    // The counter comes first, because the shim passes no call on to a later library.
    let libraries = format!("{} {}", counter.display(), options.settings["LD_PRELOAD"]);
    let options = options.set("LD_PRELOAD", libraries).set("COUNTER_DIR", counter_dir.path().display());
    let cluster = Cluster::start(&options)?;
    cluster.dfsctl(["bucket", "create", "costs"])?;
    let meter = Meter { cluster: &cluster, shim: &shim, s3: cluster.s3_variables()?, seed: context.seed };
    let mut wrong = Vec::new();
    for (request, wanted) in COSTS {
        let mut cost = meter.measure(request, 0)?;
        for round in 1..MOST_TRIES {
            if cost == wanted {
                break;
            }
            cost = cost.least(meter.measure(request, round)?);
        }
        println!("  {request:?}: {cost:?}");
        if cost != wanted {
            wrong.push(format!("{request:?} costs {cost:?}, and not {wanted:?}"));
        }
    }
    shim.set(&[])?;
    let mut counts = Command::new(python);
    counts.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/peers/counts.py"));
    counts.args([binaries()?, cluster.data_dir(), counter]).arg("--check");
    counts.env("XDG_STATE_HOME", cluster.state_dir()).env("DFSCTL_TIMEOUT", call_seconds().to_string());
    match checked("counts.py", counts.output()?) {
        Ok(tables) => println!("{}", String::from_utf8_lossy(&tables)),
        Err(error) => wrong.push(error.to_string()),
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

struct Meter<'a> {
    cluster: &'a Cluster,
    shim: &'a Shim,
    s3: BTreeMap<String, String>,
    seed: u64,
}

impl Meter<'_> {
    fn measure(&self, request: Request, round: u64) -> Result<Cost> {
        let (Request::Put(size) | Request::PutAfterContinue(size) | Request::Get(size) | Request::Head(size)) =
            request;
        let file = self.cluster.scratch().join("body");
        std::fs::write(&file, content::bytes(self.seed, &format!("{request:?} {round}"), size as _))?;
        let file = file.to_str().context("a path that is text")?;
        let options: &[&str] = match request {
            Request::Put(_) => &["-T", file, "-H", "Expect:"],
            Request::PutAfterContinue(_) => &["-T", file, "-H", "Expect: 100-continue"],
            Request::Get(_) => &[],
            Request::Head(_) => &["-I"],
        };
        // Clients keep their connections. The first request, which costs one call, makes this one known to the gateway.
        let mut curl = Command::new("curl");
        curl.args(signed_s3(&self.s3, "/costs")).args(["-I", "--next"]);
        curl.args(signed_s3(&self.s3, &format!("/costs/{size}"))).args(options);

        let leader = self.cluster.process(&self.cluster.leader()?)?;
        let nodes = self.cluster.role("chunk-server")?;
        let log_index =
            || Scrape::of(self.cluster, &leader)?.value("fs_raft_last_log_index").context("a log index");
        let (calls, entries) = (self.calls()?, log_index()?);
        self.shim.set(&[Rule { op: Op::Sync, action: Action::Count, from: 1, once: false, part: "/" }])?;
        checked("curl", curl.output()?)?;
        let hits = self.shim.hits()?;
        let fsyncs_in = |folder: &Path| {
            let folder = format!("{}/", folder.display());
            hits.iter().filter(|hit| hit.contains(&folder)).count() as u64
        };
        Ok(Cost {
            proposals: (log_index()? - entries) as u64,
            calls: self.calls()?.saturating_sub(calls + 1),
            leader_fsyncs: fsyncs_in(&leader.data_dir.join("log")),
            chunk_server_fsyncs: nodes.iter().map(|node| fsyncs_in(&node.data_dir)).sum(),
        })
    }

    /// How many calls for requests of clients all members have answered.
    fn calls(&self) -> Result<u64> {
        let (mut sum, mut heartbeats) = (0, 0);
        for member in self.cluster.role("metadata-server")? {
            let scrape = Scrape::of(self.cluster, &member)?;
            heartbeats += scrape.value("fs_heartbeats_of_gateways_total").unwrap_or(0.0) as u64;
            for line in scrape.text.lines() {
                let of_servers =
                    ["Raft/", "Heartbeat", "Health/", "NextToPublish"].iter().any(|name| line.contains(name));
                if line.starts_with("fs_grpc_requests_total{") && !of_servers {
                    sum += line.rsplit_once(' ').context("a value")?.1.parse::<u64>()?;
                }
            }
        }
        Ok(sum.saturating_sub(heartbeats))
    }
}
