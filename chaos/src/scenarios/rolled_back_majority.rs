//! Most members go back to snapshots, and another has the newer metadata. That one gave its data up because its term was lower,
//! and the advice that followed lost every later file. The operator here does only what dfsctl prints.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health, timed};
use crate::coded::PATIENCE;
use crate::disks::copy_tree;
use crate::membership::{answering_members, until_remembered};
use crate::wait::until;
use crate::{census, content};

pub const ROLLED_BACK_MAJORITY: Scenario = Scenario {
    name: "rolled-back-majority",
    about: "Two of three members go back to snapshots. Their leader takes no write, the third keeps its data, and the printed \
            remedy brings every file back.",
    run: |context| on_cluster(context, advice_is_followed),
    ..Scenario::DEFAULT
};

pub const ROLLED_BACK_UNNOTICED: Scenario = Scenario {
    name: "rolled-back-unnoticed",
    about: "The same while no chunk server runs, so a write is taken. The remedy names it, and works while all members run.",
    run: |context| on_cluster(context, dropped_writes_are_named),
    ..Scenario::DEFAULT
};

pub const ROLLED_BACK_ON_PURPOSE: Scenario = Scenario {
    name: "rolled-back-on-purpose",
    about: "The operator gives up the member with the newer metadata, which takes a flag, and adds it again. The \
            newer backup stays until the recovery is ended.",
    run: |context| on_cluster(context, newer_member_is_given_up),
    ..Scenario::DEFAULT
};

pub const ROLLED_BACK_APART: Scenario = Scenario {
    name: "rolled-back-apart",
    about: "All members go back to snapshots that are seconds apart. A recovery opens from the newest, without an operator.",
    run: |context| on_cluster(context, snapshots_are_apart),
    ..Scenario::DEFAULT
};

/// More than the metadata holds inline.
const LENGTH: u64 = 200_000;

fn on_cluster(context: &Context, run: fn(&Cluster, u64) -> Result<()>) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().patient_members())?;
    cluster.dfsctl(["bucket", "create", "kept"])?;
    put(&cluster, context.seed, 0..1)?;
    run(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn advice_is_followed(cluster: &Cluster, seed: u64) -> Result<()> {
    roll_two_back(cluster, seed, 34)?;
    cluster.start_all(&cluster.names("chunk-server")?)?;
    until_recovery_is_open(cluster)?;
    is_refused(cluster, "bucket create meanwhile", "went back in time")?;
    // The next leader has no chunk server to tell it, and a higher term than m3.
    cluster.kill_these(&names("n1 n2 n3 m1 m2"))?;
    cluster.start_all(&names("m1 m2"))?;
    let remedy = finding(cluster, "rollback_suspected")?.1;
    is_refused(cluster, "bucket create meanwhile", "went back in time")?;
    is_refused(cluster, "cluster members remove m3", "may have writes")?;
    cluster.start_all(&cluster.names("chunk-server")?)?;
    check_files(cluster, seed, 0..1)?;

    let _starting = cluster.begin_start_all(&servers_after("start ", &remedy)?)?;
    until_m3_says_so(cluster)?;
    let (message, remedy) = finding(cluster, "member_ahead")?;
    ensure!(
        message.contains("on m3, with 33 writes") && message.ends_with("no write of a user"),
        "{message}"
    );
    is_refused(cluster, "cluster end-recovery", "went back in time")?;
    is_refused(cluster, "machine remove m3 --dry-run", "went back in time")?;
    is_refused(cluster, &backup_command(cluster), "went back in time")?;
    ensure!(run(cluster, "cluster members ls")?.contains("voter: ahead"));
    let stopped = servers_after("stop ", &remedy)?;
    cluster.stop_all(&stopped)?;
    let printed = run(cluster, commands(&remedy).next().context("a command")?)?;
    let _starting = cluster.begin_start_all(&servers_after("Start ", &printed)?)?;
    commands(&printed).try_for_each(|command| run(cluster, command).map(drop))?;
    is_whole(cluster, seed, 34)?;
    until("no problem to be left", PATIENCE, || run(cluster, "cluster check")).map(drop)
}

fn dropped_writes_are_named(cluster: &Cluster, seed: u64) -> Result<()> {
    roll_two_back(cluster, seed, 4)?;
    let file = cluster.scratch().join("small");
    std::fs::write(&file, "inline")?;
    cluster.dfsctl([Path::new("put"), &file, Path::new("dfs://kept/meanwhile")])?;
    let _starting = cluster.begin_start("m3")?;
    until_m3_says_so(cluster)?;
    let (message, remedy) = finding(cluster, "member_ahead")?;
    ensure!(message.contains("1 write (PutInline \"/kept/meanwhile\")"), "{message}");
    is_refused(cluster, "bucket create later", "went back in time")?;
    is_refused(cluster, "cluster recover", "--lost m1,m2")?;
    is_refused(cluster, "cluster recover --lost m3", "nothing to recover")?;

    // m3 knows what is dropped also when the others are gone.
    cluster.kill_these(&names("m1 m2 m3"))?;
    let _starting = cluster.begin_start("m3")?;
    until_m3_says_so(cluster)?;
    is_refused(cluster, "cluster recover", "/kept/meanwhile")?;

    cluster.start_all(&names("m1 m2 n1 n2 n3"))?;
    let printed = run(cluster, commands(&remedy).next().context("a command")?)?;
    ensure!(printed.contains("/kept/meanwhile"), "{printed}");
    commands(&printed).try_for_each(|command| run(cluster, command).map(drop))?;
    is_whole(cluster, seed, 4)
}

fn newer_member_is_given_up(cluster: &Cluster, seed: u64) -> Result<()> {
    roll_two_back_after(cluster, || {
        put(cluster, seed, 1..4)?;
        run(cluster, &backup_command(cluster)).map(drop)
    })?;
    let backup = std::fs::read(cluster.scratch().join("backup/backup.json"))?;
    // The older state passes the position of that backup.
    let position = serde_json::from_slice::<Value>(&backup)?["position"].as_u64();
    for number in 0.. {
        if cluster.json(["cluster", "status"])?["position"].as_u64() > position {
            break;
        }
        cluster.dfsctl(["bucket", "create", &format!("meanwhile-{number}")])?;
    }
    // Without its disk at first.
    let (data, unmounted) = (cluster.process("m3")?.data_dir, cluster.scratch().join("unmounted"));
    std::fs::rename(&data, &unmounted)?;
    let starting = cluster.begin_start_all(&names("m3 n1 n2 n3"))?;
    crate::membership::until_blank(cluster, "m3")?;
    finding(cluster, "rollback_suspected")?;
    is_refused(cluster, "cluster members add m3", "may have writes")?;
    drop(starting);
    cluster.kill_and_wait("m3")?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&unmounted, &data)?;

    let _starting = cluster.begin_start("m3")?;
    let remedy = finding(cluster, "member_ahead")?.1;
    is_refused(cluster, "cluster members remove m3", "m3 has writes")?;
    is_refused(cluster, "cluster members add m3", "the leader lacks")?;
    let printed = run(cluster, commands(&remedy).last().context("a command")?)?;
    ensure!(printed.contains("4 writes") && printed.contains("/kept/3"), "{printed}");
    finding(cluster, "recovery_open")?;
    run(cluster, commands(&printed).last().context("a command")?)?;
    is_whole(cluster, seed, 1)?;
    is_refused(cluster, &backup_command(cluster), "does not continue it")?;
    ensure!(std::fs::read(cluster.scratch().join("backup/backup.json"))? == backup, "the backup has changed");
    run(cluster, "cluster end-recovery")?;
    run(cluster, &backup_command(cluster)).map(drop)
}

fn snapshots_are_apart(cluster: &Cluster, seed: u64) -> Result<()> {
    let members = names("m1 m2 m3");
    for (name, file) in members.iter().zip(1..) {
        put(cluster, seed, file..file + 1)?;
        census::at_rest(cluster)?;
        until_remembered(&cluster.process(name)?.data_dir)?;
        snapshot(cluster, &names(name))?;
    }
    put(cluster, seed, 4..5)?;
    put_back(cluster, &members)?;
    let _starting = cluster.begin_start_all(&names("m1 m2 m3 n1 n2 n3"))?;
    until_recovery_is_open(cluster)?;
    is_whole(cluster, seed, 4)
}

/// Afterwards only m1 and m2 run, with one file. m3 has `files`.
fn roll_two_back(cluster: &Cluster, seed: u64, files: usize) -> Result<()> {
    roll_two_back_after(cluster, || put(cluster, seed, 1..files))
}

fn roll_two_back_after(cluster: &Cluster, writes: impl FnOnce() -> Result<()>) -> Result<()> {
    let two = names("m1 m2");
    snapshot(cluster, &two)?;
    writes()?;
    census::at_rest(cluster)?;
    put_back(cluster, &two)?;
    cluster.start_all(&two)
}

fn backup_command(cluster: &Cluster) -> String {
    format!("cluster backup {}", cluster.scratch().join("backup").display())
}

fn snapshot(cluster: &Cluster, members: &[String]) -> Result<()> {
    cluster.kill_these(members)?;
    for name in members {
        copy_tree(&cluster.process(name)?.data_dir, &cluster.scratch().join(name))?;
    }
    cluster.start_all(members)
}

/// Stops all servers first.
fn put_back(cluster: &Cluster, members: &[String]) -> Result<()> {
    cluster.stop_all(&cluster.names("chunk-server")?)?;
    cluster.kill_these(&cluster.names("metadata-server")?)?;
    for name in members {
        let data = cluster.process(name)?.data_dir;
        std::fs::remove_dir_all(&data)?;
        copy_tree(&cluster.scratch().join(name), &data)?;
    }
    Ok(())
}

fn names(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

/// Those that a text names behind `verb`.
fn servers_after(verb: &str, text: &str) -> Result<Vec<String>> {
    let rest = text.split_once(verb).with_context(|| format!("no {verb:?} in {text}"))?.1;
    let words = rest.split([' ', ',', '.', ';']).filter(|word| !["", "and"].contains(word));
    Ok(words.take_while(|word| word.ends_with(char::is_numeric)).map(str::to_owned).collect())
}

/// Those between backticks or on a line of their own, without the program's name.
fn commands(text: &str) -> impl Iterator<Item = &str> {
    text.split(['`', '\n']).filter_map(|part| part.trim().strip_prefix("dfsctl "))
}

fn outcome(cluster: &Cluster, command: &str) -> Result<(bool, String)> {
    let output = timed(&mut cluster.command(command.split(' ')))?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    println!("  $ dfsctl {command}\n    {}", printed.trim().replace('\n', "\n    "));
    Ok((output.status.success(), printed))
}

fn run(cluster: &Cluster, command: &str) -> Result<String> {
    let (is_done, printed) = outcome(cluster, command)?;
    ensure!(is_done, "`{command}` failed: {printed}");
    Ok(printed)
}

fn is_refused(cluster: &Cluster, command: &str, why: &str) -> Result<()> {
    let (is_done, printed) = outcome(cluster, command)?;
    ensure!(!is_done && printed.contains(why), "`{command}` was not refused with {why:?}: {printed}");
    Ok(())
}

/// Message and remedy, as soon as `cluster check` has this problem first.
fn finding(cluster: &Cluster, code: &str) -> Result<(String, String)> {
    until(code, PATIENCE, || {
        let output = timed(&mut cluster.command(["cluster", "check", "--output=json"]))?;
        let found: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
        let text = |field: &str| found["problems"][0][field].as_str().unwrap_or_default().to_owned();
        ensure!(text("code") == code, "{found}");
        println!("  {code}: {}\n    {}", text("message"), text("remedy"));
        Ok((text("message"), text("remedy")))
    })
}

fn until_m3_says_so(cluster: &Cluster) -> Result<()> {
    until("m3 to say that it keeps its data", PATIENCE, || {
        let health = cluster.health("m3")?;
        ensure!(matches!(&health, Health::NotReady(why) if why.contains("missing on m1, m2")), "{health:?}");
        Ok(())
    })
}

fn until_recovery_is_open(cluster: &Cluster) -> Result<()> {
    until("a recovery to open", PATIENCE, || {
        ensure!(!cluster.json(["cluster", "status"])?["recovery"].is_null());
        Ok(())
    })
}

/// Three members vote, the first `files` are there and no others, and a write is taken.
fn is_whole(cluster: &Cluster, seed: u64, files: usize) -> Result<()> {
    until("three voters", PATIENCE, || {
        let all = answering_members(cluster)?;
        ensure!(all.len() == 3 && all.iter().all(|member| member.votes), "{all:?}");
        Ok(())
    })?;
    let status = cluster.json(["cluster", "status"])?;
    ensure!(status["files"] == files, "{status}");
    put(cluster, seed, files..files + 1)?;
    check_files(cluster, seed, 0..files + 1)
}

fn put(cluster: &Cluster, seed: u64, mut numbers: std::ops::Range<usize>) -> Result<()> {
    numbers.try_for_each(|number| {
        let (file, address) = (cluster.scratch().join("file"), format!("dfs://kept/{number}"));
        content::write_file(&file, seed, &address, LENGTH)?;
        cluster.dfsctl([Path::new("put"), &file, Path::new(&address)]).map(drop)
    })
}

fn check_files(cluster: &Cluster, seed: u64, mut numbers: std::ops::Range<usize>) -> Result<()> {
    numbers.try_for_each(|number| {
        let address = format!("dfs://kept/{number}");
        content::check_reader(&cluster.dfsctl(["cat", &address])?[..], seed, &address, LENGTH)
    })
}
