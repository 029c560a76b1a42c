//! The audit log has everything that clients did, and nothing else: its records and the clients' own ledgers join by request
//! id, one to one. This holds while leaders are killed, and for callers without rights too. Somebody who deletes many files
//! is noticed, and so is a log in which records were changed, deleted or moved.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use dfs_client::{Condition, Config, Listing, PutOptions};
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::audit_log::{Fault, damage, longest, search};
use crate::calls::{Called, Caller, Ledger};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::curl::Curl;
use crate::intruders::{DEEDS, FOREIGN, Intruder, Intruders, Keys};
use crate::membership::other_member;
use crate::scrape::Scrape;
use crate::wait::until;

pub const AUDIT_JOINS: Scenario = Scenario {
    name: "audit-joins",
    about: "The audit log and the ledgers of clients join by request id, one to one, also when leaders are killed. A mass \
            delete is a security event, and records that were changed, deleted or moved are named.",
    run: audit_joins,
    ..Scenario::DEFAULT
};

const CLIENTS: u64 = 3;
/// The time before a leader is killed, and after that.
const CALM: Duration = Duration::from_secs(6);
const PATIENCE: Duration = Duration::from_secs(60);
/// All clients together do at least so much, also on a slow machine.
const ENOUGH: u64 = 400;
/// Steps of an upload that change nothing, and are not recorded.
const NOT_RECORDED: [&str; 2] = ["PlanChunks", "GetUpload"];
/// Twice the limit of the alarm. Only the leader counts, so one of two leaders still sees enough if the lead changes meanwhile.
const DELETES: usize = 100;
const REFUSED: u64 = 40;
/// One call in so many comes from somebody without the right to it.
const INTRUSION: u64 = 20;
/// So many refusals more may belong to a call that was late, because the SDK asks again.
const TRIES: u64 = 3;

fn audit_joins(context: &Context) -> Result<()> {
    // Half of the deletes and of the refusals, because a minute may end among them.
    let options = ClusterOptions::default().set("DFS_ALARMS", "mass_delete=50,refused_logins=20");
    let cluster = Cluster::start(&options)?;
    scenario(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn scenario(context: &Context, cluster: &Cluster) -> Result<()> {
    let begun = Instant::now();
    cluster.dfsctl(["bucket", "create", "closed"])?;
    // This server counts the refusals of strangers in its memory, so it is never killed.
    let gate = other_member(cluster, &cluster.leader()?, context.seed)?;
    let (callers, mut ledger) = Callers::make(cluster, &gate)?;
    ledger.extend(under_load(context.seed, &callers, || kill_leaders(context.seed, cluster, &gate))?);
    joins(cluster, &ledger)?;

    mass_delete(cluster, &callers.ann)?;
    strangers(cluster, &gate, &ledger, begun)?;
    changed_log(cluster)
}

/// The configurations of those who call.
struct Callers {
    ann: Config,
    /// That of the intruders, who know only one server.
    at_gate: Config,
    keys: Keys,
}

impl Callers {
    /// Makes ann and the keys of the intruders. The calls for that are in the ledger.
    fn make(cluster: &Cluster, gate: &str) -> Result<(Self, Ledger)> {
        let key = cluster.scratch().join("ann.key");
        cluster.dfsctl(["user", "add", "ann", "--key-file", &key.display().to_string()])?;
        let admin = Config::from_file(cluster.data_dir().join("dfsctl.toml"))?;
        let mut ann = admin.clone();
        ann.api_key = std::fs::read_to_string(key)?.trim().to_owned().into();
        ann.operation_deadline = Duration::from_secs(8);
        let address = cluster.process(gate)?.addresses.get("api").context("an address")?.clone();
        let at_gate = Config { metadata: vec![address], finds_members: false, ..ann.clone() };
        let mut keys = None;
        let ledger = Caller::run(admin, async |caller: &Caller| {
            keys = Some(Keys::make(&caller.client, "ann").await?);
            Ok(())
        })?;
        let keys = keys.context("the keys were made above")?;
        Ok((Self { ann, at_gate, keys }, ledger))
    }
}

/// Kills one leader after the other.
fn kill_leaders(seed: u64, cluster: &Cluster, gate: &str) -> Result<()> {
    let length = Duration::from_secs(amount("CHAOS_AUDIT_SECONDS", 12, 300));
    let begun = Instant::now();
    while begun.elapsed() < length {
        std::thread::sleep(CALM);
        let leader = cluster.leader()?;
        let victim = if leader == gate { other_member(cluster, gate, seed)? } else { leader };
        cluster.kill(&victim)?;
        // Also what happens while the killed server starts again.
        std::thread::sleep(CALM / 2);
        cluster.start_process(&victim)?;
        std::thread::sleep(CALM / 2);
    }
    Ok(())
}

/// What the clients share.
#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    rounds: AtomicU64,
}

/// Clients work with all kinds of calls, also with such that are refused, until `meanwhile` has ended and they have done enough.
fn under_load(seed: u64, callers: &Callers, meanwhile: impl FnOnce() -> Result<()>) -> Result<Ledger> {
    let progress = Progress::default();
    std::thread::scope(|scope| {
        let progress = &progress;
        let client = |number| {
            move || {
                let config = callers.ann.clone();
                Caller::run(config, async |caller: &Caller| {
                    work(caller, callers, seed, number, progress).await
                })
            }
        };
        let clients: Vec<_> = (0..CLIENTS).map(|number| scope.spawn(client(number))).collect();
        let outcome = meanwhile().and_then(|()| {
            until("the clients to do enough", PATIENCE, || {
                let rounds = progress.rounds.load(Ordering::Relaxed);
                ensure!(rounds >= ENOUGH, "{rounds} rounds of {ENOUGH}");
                Ok(())
            })
        });
        progress.stop.store(true, Ordering::Relaxed);
        let mut all = Ledger::new();
        for client in clients {
            all.extend(client.join().map_err(|_| anyhow!("a client panicked"))??);
        }
        outcome.map(|()| all)
    })
}

async fn work(caller: &Caller, callers: &Callers, seed: u64, number: u64, progress: &Progress) -> Result<()> {
    let client = &caller.client;
    let intruders = Intruders::connect(&callers.at_gate, &callers.keys).await?;
    let bucket = format!("of-client-{number}");
    caller.done(&client.create_bucket(&bucket, Default::default()).await);
    for round in 0u64.. {
        if progress.stop.load(Ordering::Relaxed) {
            break;
        }
        progress.rounds.fetch_add(1, Ordering::Relaxed);
        let draw = |what: &str, most| content::number(seed, &format!("{number} {round} {what}"), most);
        if round % INTRUSION == number {
            let who = Intruder::drawn(round / INTRUSION);
            let name = draw("name", 8).to_string();
            let outcome = intruders.attempt(who, draw("deed", DEEDS), &bucket, &name).await;
            caller.done_by(Some(who), &outcome);
            who.was_refused(&outcome)?;
            continue;
        }
        let (name, other) =
            (format!("/{bucket}/{}", draw("name", 8)), format!("/{bucket}/{}", draw("other", 8)));
        match draw("kind", 10) {
            0..3 => {
                // Most are small, and some are a chunk on three nodes.
                let length = if draw("length", 5) == 0 { 40_000 } else { 300 };
                let bytes = content::bytes(seed, &name, length);
                caller.done(&client.put(&name, bytes, PutOptions::default()).await);
            }
            3..5 => caller.done(&client.open_read(name, Default::default()).await),
            5 => caller.done(&client.stat(name).await),
            6 => caller.done(&client.list(Listing::all(bucket.clone())).await),
            7 => caller.done(&client.delete(name, Condition::default(), false).await),
            8 => caller.done(&client.rename(&name, &other, Condition::default()).await),
            // Not his bucket, and not his right.
            _ => {
                caller.done(&client.stat("/closed/a").await);
                caller.done(&client.drain_node("n1").await);
            }
        }
    }
    Ok(())
}

fn joins(cluster: &Cluster, ledger: &Ledger) -> Result<()> {
    let calls_by = |who| {
        let calls = ledger.iter().filter(move |(_, call)| call.by == who);
        calls.map(|(id, call)| (id.as_str(), call)).collect::<BTreeMap<_, _>>()
    };
    let calls = calls_by(None);
    let records = records_of(cluster, "ann", &calls)?;
    let refused = records.iter().filter(|record| record["result"] == "permission_denied").count();
    let answered = calls.values().filter(|call| call.answered).count();
    println!(
        "  {} calls, {answered} of them answered; {} records, {refused} of them of refused administration",
        calls.len(),
        records.len()
    );
    ensure!(answered > 200 && refused > 5, "too little happened");

    let records = records_of(cluster, FOREIGN, &calls_by(Some(Intruder::Foreign)))?;
    // Everybody may list buckets, and sees only those that he may use.
    let done = records.iter().find(|record| record["result"] == "ok" && record["operation"] != "ListBuckets");
    ensure!(!records.is_empty() && done.is_none(), "a foreign user was let in: {done:?}");
    Ok(())
}

/// The records of what a user did. Each answered call must have one, and each of them must belong to a call.
fn records_of(cluster: &Cluster, user: &str, calls: &BTreeMap<&str, &Called>) -> Result<Vec<Value>> {
    let mut records = search(cluster, &["--user", user])?;
    // An alarm names the user too.
    records.retain(|record| record["event"] == "");
    let mut audit: BTreeMap<&str, &Value> = BTreeMap::new();
    for record in &records {
        ensure!(record["address"] == "127.0.0.1" && record["unix_ms"].as_u64() > Some(0), "{record}");
        let id = record["request_id"].as_str().context("a request id")?;
        let call = calls.get(id).with_context(|| format!("a record of no call: {record}"))?;
        ensure!(record["operation"] == call.operation.as_str(), "{call:?}: {record}");
        let other = audit.insert(id, record);
        ensure!(other.is_none() || call.repeated, "two records of one call: {other:?} and {record}");
    }
    let missing: Vec<_> = calls
        .iter()
        .filter(|(id, call)| {
            call.answered && !audit.contains_key(**id) && !NOT_RECORDED.contains(&call.operation.as_str())
        })
        .collect();
    ensure!(missing.is_empty(), "{} calls are not in the audit log: {:?}", missing.len(), missing[0]);
    Ok(records)
}

/// Somebody deletes many files. Within a minute there is an event, and a metric for the alert.
fn mass_delete(cluster: &Cluster, config: &Config) -> Result<()> {
    // Each of these calls must succeed, also if it waits for another leader.
    let config = Config { operation_deadline: PATIENCE, ..config.clone() };
    Caller::run(config, async |caller: &Caller| {
        let path = |number| format!("/of-client-0/delete-{number}");
        for number in 0..DELETES {
            caller.client.put(&path(number), "x", PutOptions::default()).await?;
        }
        for number in 0..DELETES {
            caller.client.delete(path(number), Condition::default(), false).await?;
        }
        Ok(())
    })?;
    let begun = Instant::now();
    until("the mass delete is an event", PATIENCE, || {
        let events = search(cluster, &["--events", "--user", "ann"])?;
        ensure!(events.iter().any(|event| event["event"] == "mass_delete"), "{events:?}");
        let series = |id: &str| format!("fs_security_events_total{{node=\"{id}\",event=\"mass_delete\"}}");
        for process in cluster.role("metadata-server")? {
            if Scrape::of(cluster, &process)?.value(&series(&process.id)) >= Some(1.0) {
                return Ok(());
            }
        }
        anyhow::bail!("no server counts it")
    })?;
    println!("  the mass delete was seen after {:.1} s", begun.elapsed().as_secs_f64());
    Ok(())
}

/// Calls without a good key are counted, and not recorded one by one. Those of the intruder with the revoked key are among
/// them.
fn strangers(cluster: &Cluster, gate: &str, ledger: &Ledger, begun: Instant) -> Result<()> {
    let mut curl = Curl::at(cluster, &cluster.process(gate)?)?;
    curl.key = format!("dfs_{}_{}", "0".repeat(32), "0".repeat(64));
    for _ in 0..REFUSED {
        let (status, answer) = curl.get("/buckets")?;
        ensure!(status == 401, "{status} {answer}");
    }
    // What was counted in this minute is written when the server stops.
    cluster.stop_process(gate)?;
    cluster.start_process(gate)?;
    cluster.all_ready(PATIENCE)?;
    let revoked: Vec<&Called> = ledger.values().filter(|call| call.by == Some(Intruder::Revoked)).collect();
    let answered = revoked.iter().filter(|call| call.answered).count() as u64;
    let late = revoked.iter().filter(|call| call.repeated).count() as u64;
    let records = search(cluster, &["--refused", "--operation", "Call"])?;
    let count: u64 = records.iter().filter_map(|record| record["count"].as_u64()).sum();
    let expected = REFUSED + answered..=REFUSED + answered + TRIES * late;
    ensure!(answered > 0 && expected.contains(&count), "{count} refusals and not {expected:?}: {records:?}");
    let minutes = begun.elapsed().as_secs() / 60;
    ensure!(records.len() as u64 <= 3 + minutes, "{} records in {minutes} minutes", records.len());
    let events = search(cluster, &["--events"])?;
    ensure!(events.iter().any(|event| event["event"] == "refused_logins"), "{events:?}");
    Ok(())
}

/// Somebody stops a server, changes its log, and starts it again.
fn changed_log(cluster: &Cluster) -> Result<()> {
    cluster.dfsctl(["audit", "verify"])?;
    let (server, file) = longest(cluster)?;
    cluster.stop_process(&server)?;
    let expected = damage(&file)?;
    cluster.start_process(&server)?;
    cluster.all_ready(PATIENCE)?;
    let output = cluster.command(["audit", "verify", "--output", "json"]).output()?;
    ensure!(output.status.code() == Some(7), "a changed log was not found: {output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    for log in report["logs"].as_array().context("logs")? {
        let faults = log["faults"].as_array().context("faults")?;
        let is_named = |(what, first): &Fault| {
            faults.iter().any(|fault| fault["what"] == *what && fault["first"] == *first)
        };
        let is_changed = log["server"] == server.as_str() && log["log"] == "own";
        let is_right = if is_changed { expected.iter().all(is_named) } else { faults.is_empty() };
        ensure!(is_right, "{expected:?} in {}: {log}", file.display());
    }
    println!("  found in the log of {server}: {expected:?}");
    Ok(())
}
