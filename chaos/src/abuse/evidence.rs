//! What is left at the end: the audit log has every refusal, and no key is in what people keep, export or send to others.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_types::ids::from_hex;
use serde_json::Value;

use super::guesses::CLAIMED_NETWORK;
use super::texts::FORGED;
use super::world::{Counted, World};
use crate::audit_log::search;
use crate::disks::files_below;
use crate::wait::until;

const PATIENCE: Duration = Duration::from_secs(60);
/// What is counted is written when its minute is over.
const COUNTED_PATIENCE: Duration = Duration::from_secs(90);

/// Every refusal is in the audit log: that of a user under the id of the request, and all others in a sum for each server.
pub fn refusals_are_recorded(world: &World<'_>) -> Result<()> {
    let cluster = world.cluster;
    // What was counted in this minute is written when the server stops. The leader is last, because it gets what chunk servers
    // have counted with their heartbeats.
    let (leader, mut members) = (cluster.leader()?, cluster.role("metadata-server")?);
    members.sort_by_key(|member| member.id == leader);
    for member in &members {
        cluster.stop_process(&member.id)?;
        cluster.start_process(&member.id)?;
        cluster.all_ready(PATIENCE)?;
    }
    let records = search(cluster, &["--refused"])?;
    let ids: BTreeSet<&str> = records.iter().filter_map(|record| record["request_id"].as_str()).collect();
    let refusals = world.refusals.borrow();
    for id in refusals.iter().filter(|id| !ids.contains(id.as_str())) {
        // An API key is computed from the id of a request that makes one. So the log has such an id only as a hash.
        let found = search(cluster, &["--refused", "--request-id", id])?;
        ensure!(!found.is_empty(), "the refusal of {id} is not in the audit log");
    }
    let expected = world.counted.borrow();
    // A heartbeat that was late has gone to the next leader.
    until("the audit log to count all refusals", COUNTED_PATIENCE, || {
        let found = counted(&search(cluster, &["--refused"])?);
        for (kind, count) in expected.iter() {
            let sum = found.get(kind).copied().unwrap_or_default();
            ensure!(sum >= *count, "{kind:?}: it has {sum} of {count}");
        }
        Ok(())
    })?;
    let others: u64 = expected.values().sum();
    println!("  the audit log has {} refusals of users, and counts {others} others", refusals.len());

    let printed = String::from_utf8(cluster.dfsctl(["audit", "search"])?)?;
    ensure!(printed.contains(FORGED), "the names of users are not in the audit log");
    ensure!(!printed.contains(CLAIMED_NETWORK), "the audit log has an address that a header claimed");
    let forged = printed.lines().find(|line| line.starts_with(FORGED) || line.contains('\u{1b}'));
    ensure!(forged.is_none(), "somebody else has written this line of the audit log: {forged:?}");
    Ok(())
}

/// The sums of all counted records, by the server that refused.
fn counted(records: &[Value]) -> BTreeMap<(String, Counted), u64> {
    let mut sums = BTreeMap::new();
    for record in records {
        let text = |field: &str| record[field].as_str().unwrap_or_default();
        let kind = match text("operation") {
            _ if !text("request_id").is_empty() => continue,
            "Call" | "Login" => Counted::Credential,
            "Request" => Counted::Request,
            "Connect" => Counted::Connection,
            _ => continue,
        };
        let server = text("details").strip_prefix("at=").map_or(text("log"), |node| node.trim_matches('"'));
        *sums.entry((server.to_owned(), kind)).or_default() += record["count"].as_u64().unwrap_or_default();
    }
    sums
}

/// Keys and backups are for their owner alone. No key is in a backup, in the exported audit log or in the log of a server.
pub fn no_key_is_left_behind(world: &World<'_>) -> Result<()> {
    let (cluster, scratch) = (world.cluster, world.cluster.scratch());
    let place = |name: &str| -> (PathBuf, String) {
        let path = scratch.join(name);
        (path.clone(), path.display().to_string())
    };
    let [(of_user, user), (of_program, program), (backup, folder)] =
        ["fay.key", "ci.key", "backup"].map(place);
    cluster.dfsctl(["user", "add", "fay", "--key-file", &user])?;
    cluster.dfsctl(["apikey", "create", "ci", "--key-file", &program])?;
    cluster.dfsctl(["cluster", "backup", &folder])?;
    for path in [&of_user, &of_program, &backup] {
        let mode = path.metadata()?.permissions().mode() & 0o777;
        ensure!(mode & 0o077 == 0, "others may look into {}: mode {mode:o}", path.display());
        world.tried(37);
    }

    let mut keys = world.keys();
    for path in [&of_user, &of_program, &cluster.data_dir().join("master.key")] {
        keys.push(std::fs::read_to_string(path)?);
    }
    let secrets = secrets(&keys)?;
    let mut files = files_below(&backup)?;
    ensure!(!files.is_empty(), "the backup is empty");
    files.extend(cluster.processes()?.into_iter().map(|process| process.log));
    for file in files {
        let bytes = std::fs::read(&file).with_context(|| file.display().to_string())?;
        has_none(&secrets, &bytes, &file)?;
        ensure!(!has(&bytes, b"panicked"), "a server panicked: {}", file.display());
    }
    let exported = cluster.dfsctl(["audit", "search", "--output", "json"])?;
    has_none(&secrets, &exported, Path::new("the exported audit log"))
}

/// The secret part of each key, as text and as bytes. API keys are `dfs_ID_SECRET`, and a line of the master key file is
/// `NUMBER:SECRET`.
fn secrets(keys: &[String]) -> Result<Vec<Vec<u8>>> {
    let mut found = Vec::new();
    for key in keys.iter().flat_map(|text| text.lines()) {
        let text = key.rsplit(['_', ':']).next().unwrap_or_default().trim();
        let bytes = from_hex::<32>(text).context("a key does not end with 64 hexadecimal digits")?;
        found.extend([text.as_bytes().to_vec(), bytes.to_vec()]);
    }
    Ok(found)
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window[0] == part[0] && window == part)
}

fn has_none(secrets: &[Vec<u8>], bytes: &[u8], place: &Path) -> Result<()> {
    ensure!(!secrets.iter().any(|secret| has(bytes, secret)), "a key is in the clear in {}", place.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_as_text_and_as_bytes() {
        let (one, two) = ("ab".repeat(32), "cd".repeat(32));
        let keys = [format!("dfs_{}_{one}\n", "0".repeat(32)), format!("1:{two}\n2:{one}\n")];
        let secrets = secrets(&keys).unwrap();
        assert_eq!(secrets.len(), 6);
        let place = Path::new("a file");
        for bytes in [format!("x{two}y").into_bytes(), [&[1][..], &[0xab; 32], &[2]].concat()] {
            assert!(has_none(&secrets, &bytes, place).is_err());
        }
        assert!(has_none(&secrets, &[0xab; 31], place).is_ok());
        assert!(super::secrets(&["dfs_0_1".to_owned()]).is_err());
    }
}
