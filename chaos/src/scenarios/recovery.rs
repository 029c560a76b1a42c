//! Recovery after a disaster: most metadata members are lost for good, or all of them, and there is a backup.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_types::ChunkKey;
use serde_json::Value;

use super::{Context, Scenario};
use crate::census::at_rest;
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks;
use crate::ledger::Ledger;
use crate::membership::{PATIENCE, answering_members, lose_others, replace_all_members, until_blank};
use crate::scenario::Tier;
use crate::shapes::Shapes;
use crate::wait::until;

pub const LOST_MAJORITY: Scenario = Scenario {
    name: "lost-majority",
    about: "Two of three metadata members are lost for good. One command makes a working cluster out of the \
            third, with all that it knew.",
    run: lost_majority,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const BACKUP_AND_RESTORE: Scenario = Scenario {
    name: "backup-and-restore",
    about: "All metadata members are lost after a backup. Its files can be read after a restore, and newer \
            chunks are kept until an operator lets them go.",
    run: backup_and_restore,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const RESTORE_WITH_REPLACED_KEY: Scenario = Scenario {
    name: "restore-with-replaced-key",
    about: "A backup in which the first admin key is revoked is restored, with that key and with its successor. All \
            members are back, and the audit log is sound until a record is changed.",
    run: restore_with_replaced_key,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// Always loses the same node, so that the others must have copies of everything.
fn repair_works(cluster: &Cluster) -> Result<()> {
    let chunks = disks::copies(cluster, &[])?;
    cluster.kill_and_wait("n4")?;
    until("three copies of every chunk on the other disks", Duration::from_secs(60), || {
        let others = disks::copies(cluster, &["n4"])?;
        let low = chunks.keys().filter(|chunk| others.get(*chunk) != Some(&3)).count();
        ensure!(low == 0, "{low} of {} chunks have not three copies elsewhere", chunks.len());
        Ok(())
    })
    .with_context(|| cluster.log_tails(12))
}

fn lost_majority(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .chunk_servers(4)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_NODE_SUSPECT_MS", 2000)
        .set("DFS_NODE_DOWN_MS", 4000)
        .set("DFS_REPAIR_DELAY_MS", 500);
    let cluster = Cluster::start(&options)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("before")?;
    // What the third member has not received yet would be lost with the other two.
    at_rest(&cluster)?;
    let names = cluster.names("metadata-server")?;
    let left = &names[content::number(context.seed, "left", names.len() as u64) as usize];
    let refused = cluster.command(["cluster", "recover", "--lost", "m9"]).output()?;
    ensure!(refused.status.code() == Some(4), "while a majority answers: {refused:?}");

    let lost = lose_others(&cluster, left)?;
    let looked = cluster.command(["cluster", "recover"]).output()?;
    let told = String::from_utf8_lossy(&looked.stderr).into_owned();
    let command = format!("dfsctl cluster recover --lost {}", lost.join(","));
    ensure!(looked.status.code() == Some(6) && told.contains(&command), "{looked:?}");
    let half = cluster.command(["cluster", "recover", "--lost", &lost[0]]).output()?;
    ensure!(!half.status.success(), "{} was not named: {half:?}", lost[1]);
    let recovered = cluster.json(["cluster", "recover", "--lost", &lost.join(",")])?;
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of("cluster recover")?, &recovered, &[])?;
    ensure!(recovered["member"] == *left && recovered["files"] == 3, "{recovered}");

    ledger.check().with_context(|| cluster.log_tails(12))?;
    ledger.put_some("after").with_context(|| cluster.log_tails(12))?;
    repair_works(&cluster)?;
    for name in &lost {
        let _starting = cluster.begin_start(name)?;
        until_blank(&cluster, name)?;
        let address = cluster.process(name)?.addresses["api"].clone();
        cluster
            .dfsctl(["cluster", "members", "add", name, &address])
            .with_context(|| cluster.log_tails(12))?;
    }
    let all = answering_members(&cluster)?;
    ensure!(all.len() == 3 && all.iter().all(|member| member.votes), "{all:?}");
    // The new members have everything, so the old one may go.
    cluster.kill_and_wait(left)?;
    ledger.put_some("without it").with_context(|| cluster.log_tails(12))?;
    ledger.check()?;
    ensure!(cluster.json(["cluster", "end-recovery"])?["ended"] == true, "the recovery was open");
    until("no recovery is open", PATIENCE, || {
        let status = cluster.json(["cluster", "status"])?;
        ensure!(status["recovery"].is_null(), "{}", status["recovery"]);
        Ok(())
    })
}

fn copies_of(cluster: &Cluster, chunks: &BTreeSet<ChunkKey>) -> Result<u64> {
    let copies = disks::copies(cluster, &[])?;
    Ok(copies.iter().filter(|(name, _)| chunks.contains(*name)).map(|(_, copies)| *copies as u64).sum())
}

/// Puts 9 MiB and returns the new chunks.
fn put(cluster: &Cluster, seed: u64, label: &str) -> Result<BTreeSet<ChunkKey>> {
    let before = disks::copies(cluster, &[])?;
    let source = cluster.scratch().join(label);
    content::write_file(&source, seed, label, 9 << 20)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://others/{label}"))])?;
    Ok(disks::copies(cluster, &[])?.into_keys().filter(|name| !before.contains_key(name)).collect())
}

fn fsck(cluster: &Cluster) -> Result<Value> {
    let output = cluster.command(["cluster", "fsck", "--output", "json"]).output()?;
    serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
}

fn counter(cluster: &Cluster, name: &str) -> Result<u64> {
    let status = cluster.json(["cluster", "status"])?;
    status[name].as_u64().with_context(|| format!("no {name} in {status}"))
}

fn restore_with_replaced_key(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().chunk_servers(1).set("DFS_TICK_MS", 100))?;
    let path = |name: &str| cluster.scratch().join(name).display().to_string();
    let (folder, key, config, first_key) =
        (path("backup"), path("new.key"), path("new.toml"), path("first.key"));
    std::fs::write(&first_key, cluster.admin_key()?)?;
    cluster.dfsctl(["bucket", "create", "kept"])?;
    let first = cluster.json(["apikey", "ls"])?["api_keys"][0]["credential_id"].clone();
    cluster.dfsctl(["apikey", "create", "successor", "--key-file", &key])?;
    std::fs::write(&config, cluster.config_of_user(Path::new(&key))?)?;
    let successor = |arguments: &[&str]| cluster.json([&["--config", &config], arguments].concat());
    successor(&["apikey", "revoke", first.as_str().context("the id of the first key")?])?;
    // The state notes how far the audit log of a member goes a second after its first record.
    std::thread::sleep(Duration::from_secs(2));
    successor(&["cluster", "backup", &folder])?;

    for with_first_key in [true, false] {
        replace_all_members(&cluster)?;
        let restored = if with_first_key {
            cluster.json(["cluster", "restore", &folder])
        } else {
            let refused = cluster.command(["--config", &config, "cluster", "restore", &folder]).output()?;
            ensure!(String::from_utf8_lossy(&refused.stderr).contains("--admin-key-file"), "{refused:?}");
            successor(&["cluster", "restore", &folder, "--admin-key-file", &first_key])
        };
        let restored = restored.with_context(|| cluster.log_tails(12))?;
        ensure!(restored["members"] == 3, "{restored}");
        let listed = successor(&["cluster", "members", "ls"])?;
        let members = listed["members"].as_array().context("members")?;
        ensure!(
            members.iter().filter(|member| member["role"] == "leader" || member["role"] == "voter").count()
                == 3,
            "{listed}"
        );
        successor(&["bucket", "show", "kept"])?;
        let revoked = cluster.command(["bucket", "ls"]).output()?;
        ensure!(revoked.status.code() == Some(5), "the revoked key after the restore: {revoked:?}");
        successor(&["audit", "verify"]).context("after the restore")?;
    }

    // The leader has recorded the calls above. Whichever member that is, its first block is changed.
    for name in cluster.names("metadata-server")? {
        let first = cluster.process(&name)?.data_dir.join("audit/00000000000000000001.log");
        let Ok(file) = std::fs::OpenOptions::new().read(true).write(true).open(first) else { continue };
        let (mut length, mut byte) = ([0; 4], [0]);
        if file.read_exact_at(&mut length, 0).is_ok() {
            let last = 3 + u64::from(u32::from_be_bytes(length));
            file.read_exact_at(&mut byte, last)?;
            file.write_all_at(&[byte[0] ^ 1], last)?;
        }
    }
    until("the changed record to be found", PATIENCE, || {
        let verified = cluster.command(["--config", &config, "audit", "verify"]).output()?;
        ensure!(verified.status.code() == Some(7), "{verified:?}");
        Ok(())
    })
}

fn backup_and_restore(context: &Context) -> Result<()> {
    let gates = tempfile::tempdir()?;
    let gate = gates.path().join("tickets");
    let options = ClusterOptions::default()
        .set("DFS_TICKET_GATE", gate.display())
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_TICK_MS", 100)
        .set("DFS_TRASH_PERIOD_MS", 100)
        .set("DFS_INVENTORY_INTERVAL_MS", 500);
    let cluster = Cluster::start(&options)?;
    let (folder, seed) = (cluster.scratch().join("backup"), context.seed);
    let ledger = Ledger::new(&cluster, seed)?;
    ledger.put_some("before")?;
    cluster.dfsctl(["bucket", "create", "others"])?;
    let purged = put(&cluster, seed, "purged")?;
    let returned = put(&cluster, seed, "returned")?;
    // This file is purged before the backup, which then contains the orders to delete its chunks. After the backup it
    // is put again.
    let again = put(&cluster, seed, "again")?;
    // If a disk was busy, the third copy is made later.
    cluster.no_deficits(PATIENCE)?;
    std::fs::write(&gate, b"shut")?;
    cluster.dfsctl(["rm", "--purge", "dfs://others/again"])?;
    let tickets = 3 * again.len() as u64;
    until("tickets drawn up", PATIENCE, || {
        let (pending, trash) = (counter(&cluster, "pending_purges")?, counter(&cluster, "trash_chunks")?);
        ensure!(pending == tickets && trash == 0, "{pending} tickets and {trash} trash, not {tickets} and 0");
        Ok(())
    })?;
    let backup = || cluster.json([Path::new("cluster"), Path::new("backup"), &folder]);
    let (first, second) = (backup()?, backup()?);
    let fetched = |backup: &Value| backup["fetched_bytes"].as_u64().context("fetched_bytes");
    println!("  {} bytes, then {}", fetched(&first)?, fetched(&second)?);
    ensure!(first["fetched_bytes"] == first["bytes"], "{first}");
    ensure!(fetched(&second)? < fetched(&first)?, "nothing of the first backup was used: {second}");

    put(&cluster, seed, "again")?;
    std::fs::remove_file(&gate)?;
    let mut later = put(&cluster, seed, "later")?;
    later.extend(again);
    cluster.dfsctl(["rm", "--purge", "dfs://others/purged", "dfs://others/returned"])?;
    until("the purged chunks off the disks", PATIENCE, || {
        let left = copies_of(&cluster, &purged)? + copies_of(&cluster, &returned)?;
        ensure!(left == 0, "{left} copies");
        ensure!(counter(&cluster, "pending_purges")? == 0, "the tickets of the older state wait");
        Ok(())
    })?;
    cluster.no_deficits(PATIENCE)?;
    replace_all_members(&cluster)?;
    // The next run of cron once replaced the only backup by one of the new, empty servers.
    let refused = cluster.command([Path::new("cluster"), Path::new("backup"), &folder]).output()?;
    ensure!(refused.status.code() == Some(4), "a backup of new servers over the last one: {refused:?}");
    let restored = cluster
        .json([Path::new("cluster"), Path::new("restore"), &folder])
        .with_context(|| cluster.log_tails(12))?;
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of("cluster restore")?, &restored, &[])?;
    ensure!(restored["files"] == 5 && restored["members"] == 3, "{restored}");

    // The state lists three copies of this content, but there are none. So the client must send it again.
    let source = cluster.scratch().join("returned");
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://others/put-after")])?;
    ensure!(copies_of(&cluster, &returned)? >= 2 * returned.len() as u64, "acknowledged without its bytes");
    ledger.check().with_context(|| cluster.log_tails(12))?;
    let lost = until("the purged file called lost, and no other", PATIENCE, || {
        let found = fsck(&cluster)?;
        ensure!(found["files_lacking_copies"] == 1 && found["files_lost"] == 1, "{found}");
        Ok(found["files"][0]["path"].clone())
    })
    .with_context(|| cluster.log_tails(12))?;
    ensure!(lost == "dfs://others/purged", "{lost}");
    let kept = copies_of(&cluster, &later)?;
    ensure!(kept == 3 * later.len() as u64, "{kept} copies of what came after the backup");
    until("all that is kept counted", PATIENCE, || {
        let recovery = cluster.json(["cluster", "status"])?["recovery"].clone();
        ensure!(recovery["nodes_counted"] == 3 && recovery["kept_copies"] == kept, "{recovery}, not {kept}");
        Ok(())
    })?;
    ensure!(copies_of(&cluster, &later)? == kept, "something was deleted while the recovery was open");
    let refused = cluster.command([Path::new("cluster"), Path::new("restore"), &folder]).output()?;
    ensure!(refused.status.code() == Some(4), "into a cluster with buckets: {refused:?}");

    ledger.put_some("after")?;
    backup()?;
    let ended = cluster.command(["cluster", "end-recovery"]).output()?;
    let names_loss = String::from_utf8_lossy(&ended.stderr).contains("chunks cannot be read");
    ensure!(ended.status.code() == Some(1) && names_loss, "the purged file is lost: {ended:?}");
    until("what nobody refers to gone", PATIENCE, || {
        let left = copies_of(&cluster, &later)?;
        ensure!(left == 0, "{left} copies");
        Ok(())
    })
    .with_context(|| cluster.log_tails(12))?;
    let back = cluster.dfsctl(["cat", "dfs://others/put-after"])?;
    content::check_reader(&back[..], seed, "returned", 9 << 20)?;
    ledger.check()?;

    // The restored state lists the chunk servers as up. Until they were down, fsck counted their copies.
    backup()?;
    cluster.kill_these(&cluster.names("chunk-server")?)?;
    replace_all_members(&cluster)?;
    cluster.json([Path::new("cluster"), Path::new("restore"), &folder])?;
    let found = fsck(&cluster)?;
    ensure!(found["files_lost"].as_u64() > Some(1), "without any chunk server: {found}");
    Ok(())
}
