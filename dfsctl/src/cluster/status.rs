//! `dfsctl cluster status`.

use dfs_client::{Client, ErrorCode, v1};
use serde_json::{Value, json};

use super::{level, member_json, members, public_access, recover, workers};
use crate::bucket_conversion::{obstacle_text, obstacles_json};
use crate::{CliError, Context, format, node, table};

pub(super) async fn ask(client: &Client) -> Result<v1::ClusterStatusResponse, CliError> {
    client.status().await.map_err(|error| match error.code {
        ErrorCode::Unavailable | ErrorCode::Timeout => CliError::from(error).with_hint(
            "`dfsctl cluster recover` shows which metadata servers answer, and changes nothing; start the others",
        ),
        _ => error.into(),
    })
}

pub(super) async fn run(client: &Client, context: &Context) -> Result<(), CliError> {
    let status = ask(client).await?;
    let value = json!({
        "cluster_id": format::id(&status.cluster_id),
        "leader": status.leader,
        "term": status.term,
        "position": status.position,
        "cluster_time_ms": status.cluster_time_ms,
        "epoch_floor": status.epoch_floor,
        "members": status.members.iter().map(member_json).collect::<Vec<_>>(),
        "nodes": status.nodes.iter().map(node::node_json).collect::<Vec<_>>(),
        "gateways": status.gateways.iter().map(gateway_json).collect::<Vec<_>>(),
        "files": status.files,
        "chunks": status.chunks,
        "deficits": status.deficits,
        "coded_chunks": status.coded_chunks,
        "chunks_to_recode": status.chunks_to_recode,
        "coding_obstacles": obstacles_json(&status.coding_obstacles),
        "uploads": status.uploads,
        "trash_chunks": status.trash_chunks,
        "pending_purges": status.pending_purges,
        "trash_bytes": status.trash_bytes,
        "kept_bytes": status.kept_bytes,
        "free_bytes": free_bytes(&status),
        "reclaimable_bytes": reclaimable_bytes(&status),
        "chunks_by_copies": status.lacking
            .iter()
            .map(|count| json!({ "present": count.present, "wanted": count.wanted, "chunks": count.chunks }))
            .collect::<Vec<_>>(),
        "chunks_by_copies_partial": status.lacking_partial,
        "fault_tolerance": status.fault_tolerance.as_ref().map(tolerance_json),
        "feature_level": status.feature_level,
        "feature_level_supported": status.feature_level_supported,
        "public_access": !status.strangers_forbidden,
        "paused_workers": workers::pauses_json(&status.paused_workers),
        "inconsistent_rows": status.inconsistent_count,
        "inconsistent": status.inconsistent.iter().map(inconsistent_json).collect::<Vec<_>>(),
        "recovery": status.recovery.as_ref().map(recover::recovery_json),
    });
    context.output.result(&value, || text(&status))
}

fn gateway_json(gateway: &v1::GatewayInfo) -> Value {
    json!({
        "name": gateway.name,
        "address": gateway.address,
        "state": gateway.state().as_str(),
        "version": gateway.version,
        "last_seen": format::time(gateway.last_seen_unix_ms),
    })
}

fn tolerance_json(may: &v1::FaultTolerance) -> Value {
    json!({ "disks": may.disks, "machines": may.machines, "zones": may.zones, "age_ms": may.age_ms })
}

fn inconsistent_json(found: &v1::InconsistentRow) -> Value {
    json!({
        "row": found.row,
        "because_of": found.because_of,
        "missing": found.missing,
        "commands": found.commands,
        "first": found.first,
        "last": found.last,
    })
}

fn text(status: &v1::ClusterStatusResponse) -> String {
    let leader = if status.leader.is_empty() { "none" } else { &status.leader };
    let up = status.nodes.iter().filter(|node| node.is_alive).count();
    let (used, capacity) =
        status.nodes.iter().fold((0, 0), |(used, all), node| (used + node.used, all + node.capacity));
    let space = format!(
        "{} of {} used ({}) on {up} of {} nodes up",
        format::size(used),
        format::size(capacity),
        format::percent(used, capacity),
        status.nodes.len()
    );
    let head = [
        ("cluster", format::id(&status.cluster_id)),
        ("leader", format!("{leader} (term {})", status.term)),
        ("files", status.files.to_string()),
        ("chunks", chunks(status)),
        ("may fail", may_fail(status)),
        ("space", space),
        ("free", free(status)),
        ("kept", kept(status)),
        ("trash", trash(status)),
        ("uploads", format!("{} open", status.uploads)),
        ("level", level(status)),
        ("public", public_access(status.strangers_forbidden).to_owned()),
    ];
    let recovery = status.recovery.as_ref().map(|open| recover::described(open, status.nodes.len()));
    let head = head.into_iter().chain(recovery.map(|says| ("recovery", says)));
    let head = head.chain(status.coding_obstacles.iter().map(|one| ("coding waits", obstacle_text(one))));
    let head = head.chain(workers::pauses_text(&status.paused_workers).map(|says| ("paused", says)));
    format!(
        "{}\n\n{}\n\n{}{}{}",
        table::fields(head.map(|(name, says)| [name.to_owned(), says])),
        members(&status.members),
        node::listed(&status.nodes),
        gateways(&status.gateways),
        inconsistent(status),
    )
}

/// Empty if there are none.
fn gateways(all: &[v1::GatewayInfo]) -> String {
    if all.is_empty() {
        return String::new();
    }
    let rows = all.iter().map(|gateway| {
        let version = if gateway.version.is_empty() { "0.8 or older" } else { &gateway.version };
        let last_seen = format::time(gateway.last_seen_unix_ms);
        [&gateway.name, &gateway.address, gateway.state().as_str(), version, &last_seen]
            .map(format::printable)
    });
    format!("\n\n{}", table::table(["GATEWAY", "ADDRESS", "STATE", "VERSION", "LAST SEEN"], &[], rows))
}

/// `40 with all copies; 2 with 1 of 3`
fn chunks(status: &v1::ClusterStatusResponse) -> String {
    let whole = status.chunks.saturating_sub(status.deficits).saturating_sub(status.trash_chunks);
    let mut parts = vec![format!("{whole} with all copies")];
    for count in &status.lacking {
        parts.push(match (count.present, count.wanted) {
            (0, wanted) => format!("{} with 0 of {wanted} (not readable now)", count.chunks),
            // The leader makes other copies of the first, and has not looked at the second again yet.
            (present, wanted) if present >= wanted => {
                format!("{} with all copies, some on nodes that drain or were away", count.chunks)
            }
            (present, wanted) => format!("{} with {present} of {wanted}", count.chunks),
        });
    }
    if status.lacking_partial {
        parts.push(format!("about {} lack copies in all", status.deficits));
    }
    if status.coded_chunks > 0 {
        parts.push(format!("{} of all are erasure-coded", status.coded_chunks));
    }
    if status.chunks_to_recode > 0 {
        parts.push(format!("{} wait to be encoded or decoded", status.chunks_to_recode));
    }
    parts.join("; ")
}

/// `2 disks or 1 machine`, and zones if there are any.
fn may_fail(status: &v1::ClusterStatusResponse) -> String {
    let Some(may) = &status.fault_tolerance else {
        return if status.chunks > status.trash_chunks { "not counted yet" } else { "no chunks are stored" }
            .to_owned();
    };
    let count = |count: u32, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let mut says = format!("{} or {}", count(may.disks, "disk"), count(may.machines, "machine"));
    if status.nodes.iter().any(|node| !node.zone.is_empty()) {
        says += &format!(" or {}", count(may.zones, "zone"));
    }
    if may.age_ms > 0 {
        says += &format!(" (counted within the last {} min)", may.age_ms.div_ceil(60_000));
    }
    says
}

/// What new chunks may take on the nodes that are up. None if no node has a current figure.
fn free_bytes(status: &v1::ClusterStatusResponse) -> Option<u64> {
    let up = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Up);
    up.filter_map(|node| node.free).reduce(u64::saturating_add)
}

fn reclaimable_bytes(status: &v1::ClusterStatusResponse) -> u64 {
    status.nodes.iter().map(|node| node.reclaimable).fold(0, u64::saturating_add)
}

/// `1.00 GiB; compaction can reclaim 2.00 MiB; 3 of 4 nodes are full`
fn free(status: &v1::ClusterStatusResponse) -> String {
    let Some(free) = free_bytes(status) else { return "unknown".to_owned() };
    let mut parts = vec![format::size(free)];
    let reclaimable = reclaimable_bytes(status);
    if reclaimable > 0 {
        parts.push(format!("compaction can reclaim {}", format::size(reclaimable)));
    }
    let full = status.nodes.iter().filter(|node| node.disk_state() == v1::DiskState::Full).count();
    if full > 0 {
        parts.push(format!(
            "{full} of {} nodes {} full",
            status.nodes.len(),
            if full == 1 { "is" } else { "are" }
        ));
    }
    parts.join("; ")
}

/// What retention keeps.
fn kept(status: &v1::ClusterStatusResponse) -> String {
    match status.kept_bytes {
        None => "unknown".to_owned(),
        Some(0) => "nothing".to_owned(),
        Some(bytes) => format!("{} of older versions and deleted files, for each copy", format::size(bytes)),
    }
}

/// Chunks that no file uses any more and that still take space.
fn trash(status: &v1::ClusterStatusResponse) -> String {
    let trash = match status.trash_chunks {
        0 => "empty".to_owned(),
        1 => format!("1 chunk, {} for each copy", format::size(status.trash_bytes)),
        chunks => format!("{chunks} chunks, {} for each copy", format::size(status.trash_bytes)),
    };
    match status.pending_purges {
        0 => trash,
        copies => format!("{trash}; chunk servers are deleting {copies} copies"),
    }
}

/// Empty if the metadata is consistent.
fn inconsistent(status: &v1::ClusterStatusResponse) -> String {
    if status.inconsistent_count == 0 {
        return String::new();
    }
    if status.inconsistent.is_empty() {
        return format!(
            "\n\nThe metadata is inconsistent at {} rows: tell an administrator, who sees which ones.",
            status.inconsistent_count
        );
    }
    let rows = status.inconsistent.iter().map(|found| {
        let what = match (found.because_of.as_str(), found.missing) {
            ("", true) => "missing".to_owned(),
            ("", false) => "contradicts others".to_owned(),
            (row, _) => format!("set aside because of {row}"),
        };
        [found.row.clone(), what, found.commands.to_string()]
    });
    format!(
        "\n\nTHE METADATA IS INCONSISTENT at {} rows: commands that need them are refused, everything else works.\n\
         `dfsctl explain inconsistent` says what to do.\n\n{}",
        status.inconsistent_count,
        table::table(["ROW", "WHAT IS WRONG", "COMMANDS"], &[], rows)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three full nodes and an empty one read as `24% used`, while every put failed.
    #[test]
    fn full_nodes_are_counted_beside_the_free_space() {
        let node = |state: v1::NodeState, free| v1::NodeInfo {
            state: state.into(),
            free: Some(free),
            reclaimable: 512,
            disk_state: v1::DiskState::with_free(free).into(),
            ..Default::default()
        };
        let (up, draining) = (v1::NodeState::Up, v1::NodeState::Draining);
        let nodes = vec![node(up, 0), node(up, 0), node(up, 1 << 30), node(draining, 1 << 30)];
        let status = v1::ClusterStatusResponse { nodes, ..Default::default() };
        assert_eq!(free(&status), "1.00 GiB; compaction can reclaim 2.00 KiB; 2 of 4 nodes are full");
        assert_eq!(free(&v1::ClusterStatusResponse::default()), "unknown");
    }

    #[test]
    fn what_may_fail_is_said_only_when_it_is_known() {
        let mut status = v1::ClusterStatusResponse::default();
        assert_eq!(may_fail(&status), "no chunks are stored");
        status.chunks = 7;
        assert_eq!(may_fail(&status), "not counted yet");
        let may = v1::FaultTolerance { disks: 2, machines: 1, zones: 0, age_ms: 0 };
        status.fault_tolerance = Some(may);
        assert_eq!(may_fail(&status), "2 disks or 1 machine");
        status.nodes.push(v1::NodeInfo { zone: "east".into(), ..Default::default() });
        status.fault_tolerance = Some(v1::FaultTolerance { age_ms: 61_000, ..may });
        assert_eq!(may_fail(&status), "2 disks or 1 machine or 0 zones (counted within the last 2 min)");
    }

    #[test]
    fn a_cluster_that_is_well_says_little() {
        let mut status = v1::ClusterStatusResponse { chunks: 7, ..Default::default() };
        assert_eq!((chunks(&status).as_str(), trash(&status).as_str()), ("7 with all copies", "empty"));
        status.trash_chunks = 2;
        status.trash_bytes = 2048;
        status.pending_purges = 3;
        status.deficits = 4;
        let count = |chunks, present| v1::CopiesCount { chunks, present, wanted: 3 };
        status.lacking = vec![count(1, 0), count(1, 2), count(2, 3)];
        assert_eq!(
            chunks(&status),
            "1 with all copies; 1 with 0 of 3 (not readable now); 1 with 2 of 3; \
             2 with all copies, some on nodes that drain or were away"
        );
        assert_eq!(trash(&status), "2 chunks, 2.00 KiB for each copy; chunk servers are deleting 3 copies");
    }
}
