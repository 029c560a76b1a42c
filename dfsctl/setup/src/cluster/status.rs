//! `dfsctl cluster status`.

use admin_json::{ClusterStatus, Dialect, free_bytes, reclaimable_bytes};
use cluster_health::machines::distinct_file_systems;
use cluster_health::more_space::do_copies_rise;
use cluster_health::text::redundancy;
use dfs_client::{Client, DfsError, ErrorCode, v1};
use serde_json::json;

use super::{end_recovery, health, level, members, public_access, workers};
use crate::bucket_conversion::obstacle_text;
use crate::{CliError, Context, format, node, table};

pub(super) async fn ask(client: &Client) -> Result<v1::ClusterStatusResponse, CliError> {
    client.status().await.map_err(explained)
}

pub(super) fn explained(error: DfsError) -> CliError {
    match error.code {
        ErrorCode::Unavailable | ErrorCode::Timeout => CliError::from(error).with_hint(
            "`dfsctl cluster recover` shows which metadata servers answer, and changes nothing; start the others",
        ),
        _ => error.into(),
    }
}

pub(super) async fn run(client: &Client, context: &Context) -> Result<(), CliError> {
    let status = ask(client).await?;
    let report = health::report(client, &status).await;
    let value = json!(ClusterStatus::new(&status, &report, Dialect::Dfsctl));
    context.output.result(&value, || text(&status, &report))
}

fn text(status: &v1::ClusterStatusResponse, report: &v1::HealthReport) -> String {
    let leader = if status.leader.is_empty() { "none" } else { &status.leader };
    let head = [
        ("cluster", format::id(&status.cluster_id)),
        ("leader", format!("{leader} (term {})", status.term)),
        ("health", health::summary(&report.findings)),
        ("files", status.files.to_string()),
        ("chunks", chunks(status)),
        ("may fail", health::may_fail(status, report)),
        ("space", space(status)),
        ("free", free(status)),
    ];
    let rest = [
        ("kept", kept(status)),
        ("trash", trash(status)),
        ("unlisted", unlisted(status)),
        ("uploads", format!("{} open", status.uploads)),
        ("public", public_access(status.strangers_forbidden).to_owned()),
    ];
    let can_rise = status.feature_level_supported > status.feature_level;
    let head = head.into_iter().chain(storable(status, report)).chain(rest);
    let head = head.chain(can_rise.then(|| ("level", level(status))));
    let recovery = status.recovery.as_ref().map(|open| end_recovery::described(open, status.nodes.len()));
    let head = head.chain(recovery.map(|says| ("recovery", says)));
    let head = head.chain(status.coding_obstacles.iter().map(|one| ("coding waits", obstacle_text(one))));
    let head = head.chain(workers::pauses_text(&status.paused_workers).map(|says| ("paused", says)));
    let findings = match report.findings.as_slice() {
        [] => String::new(),
        all => format!("\n\n{}", health::text(all)),
    };
    let ended = health::ended_text(report).map(|text| format!("\n\n{text}")).unwrap_or_default();
    format!(
        "{}\n\n{}\n\n{}{}{}{findings}{ended}",
        table::fields(head.map(|(name, says)| [name.to_owned(), says])),
        members(&status.members, status.rollback.as_ref()),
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
        let version = node::shown_version(version, gateway.program_replaced);
        let last_seen = format::time(gateway.last_seen_unix_ms);
        [gateway.name.as_str(), &gateway.address, gateway.state().as_str(), &version, &last_seen]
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

/// `76% of 1.00 TiB is taken, 2.00 GiB by chunks; 3 of 3 nodes up`. Taken is what the column FILL counts.
fn space(status: &v1::ClusterStatusResponse) -> String {
    let sum = |nodes: &[&v1::NodeInfo], of: fn(&v1::NodeInfo) -> u64| {
        nodes.iter().map(|node| of(node)).fold(0, u64::saturating_add)
    };
    let (all, disks): (Vec<_>, _) = (status.nodes.iter().collect(), distinct_file_systems(&status.nodes));
    let (capacity, used) = (sum(&disks, |node| node.capacity), sum(&all, |node| node.used));
    format!(
        "{} of {} is taken, {} by chunks; {} of {} nodes up",
        format::percent(sum(&disks, node::taken), capacity),
        format::size(capacity),
        format::size(used),
        all.iter().filter(|node| node.is_alive && !node::liveness::is_unheard(node)).count(),
        all.len()
    )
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

/// The lines on the default policy, and on what it lets the disks take. An older leader gives none.
fn storable(status: &v1::ClusterStatusResponse, report: &v1::HealthReport) -> Vec<(&'static str, String)> {
    let default = status.default_redundancy.map(|policy| {
        let rise = if do_copies_rise(&policy, status.default_redundancy_chosen) {
            "; the next disk adds a copy and no space (`dfsctl explain no_space` shows the choice)"
        } else {
            ""
        };
        ("default", format!("{}{rise}", redundancy(&policy)))
    });
    let storable = report.storable.map(|space| {
        let with = redundancy(&space.policy.unwrap_or_default());
        match space.bytes {
            0 => ("storable", format!("nothing with {with}")),
            bytes => ("storable", format!("about {} of files with {with}", format::size(bytes))),
        }
    });
    let coded = report.storable_with_code.and_then(|space| {
        let (size, code) = (format::size(space.bytes), space.policy?.erasure()?);
        let command = format!("`dfsctl cluster default-redundancy --erasure {code}`");
        Some(("with a code", format!("about {size}: {command} gives it to new buckets")))
    });
    [default, storable, coded].into_iter().flatten().collect()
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

fn unlisted(status: &v1::ClusterStatusResponse) -> String {
    match status.unlisted_bytes {
        0 => "nothing".to_owned(),
        bytes => format!(
            "about {} of puts that run or were killed; garbage collection frees the latter after a day",
            format::size(bytes)
        ),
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

    /// Other files had filled the disks, and the line said `0%` above nodes at `76%`.
    #[test]
    fn space_counts_what_the_nodes_count_and_each_file_system_once() {
        let node = |file_system: &str| v1::NodeInfo {
            is_alive: true,
            capacity: 100,
            used: 1,
            free: Some(24),
            file_system: file_system.into(),
            ..Default::default()
        };
        let status =
            v1::ClusterStatusResponse { nodes: vec![node("a"), node("a"), node("b")], ..Default::default() };
        assert_eq!(space(&status), "76% of 200 B is taken, 3 B by chunks; 3 of 3 nodes up");
    }

    #[test]
    fn what_can_be_stored_is_said_only_if_the_leader_says_it() {
        let (mut status, mut report) = (v1::ClusterStatusResponse::default(), v1::HealthReport::default());
        assert!(storable(&status, &report).is_empty());
        let copies = Some(v1::Policy { target: 3, ..Default::default() });
        let code = Some(v1::Policy::coded("4+2".parse().unwrap()));
        status.default_redundancy = copies;
        report.storable = Some(v1::StorableSpace { bytes: 1 << 30, policy: copies });
        report.storable_with_code = Some(v1::StorableSpace { bytes: 2 << 30, policy: code });
        let lines: Vec<_> = storable(&status, &report).into_iter().map(|(_, says)| says).collect();
        assert_eq!(lines[..2], ["3 copies", "about 1.00 GiB of files with 3 copies"]);
        assert!(lines[2].starts_with("about 2.00 GiB: `dfsctl cluster default-redundancy --erasure 4+2`"));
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
