//! Stops in clusters of joined machines, whose chunks survive two failures.

use super::*;
use crate::machines::tests::joined;

fn codes(status: &v1::ClusterStatusResponse, servers: &str) -> Vec<&'static str> {
    let servers: Vec<String> = servers.split(' ').map(str::to_owned).collect();
    ok_to_stop(status, &servers).into_iter().map(|finding| finding.code).collect()
}

#[test]
fn one_of_three_machines_may_stop_and_no_second_one() {
    let mut status = joined(&["a", "b", "c"]);
    assert!(codes(&status, "a-meta a-disk1 a-gateway unknown").is_empty());
    assert_eq!(codes(&status, "a-meta b-meta"), ["stop_loses_quorum"]);
    assert_eq!(codes(&status, "a-gateway b-gateway c-gateway"), ["stop_last_gateway"]);
    (status.members[1].reachable, status.nodes[1].is_alive) = (false, false);
    assert_eq!(codes(&status, "a-meta a-disk1"), ["stop_loses_quorum", "stop_blocks_writes"]);
    assert!(codes(&status, "b-meta b-disk1").is_empty(), "they are down already");
}

#[test]
fn a_server_that_has_just_started_is_waited_for() {
    let mut status = joined(&["a", "b", "c"]);
    (status.members[1].applied_index, status.members[2].applied_index) = (1, MAX_LAG + 2);
    status.nodes[1].free = None;
    assert_eq!(codes(&status, "a-meta a-disk1"), ["stop_loses_quorum", "stop_not_known"]);
}

#[test]
fn the_worst_chunk_decides() {
    let mut status = joined(&["a", "b", "c", "d"]);
    status.nodes[1].domain = "a".into();
    for (nodes, machines, servers, is_safe) in [
        (0, 0, "a-disk1", false),
        (1, 0, "a-disk1", true),
        (1, 0, "a-disk1 b-disk1", false),
        (1, 1, "a-disk1 b-disk1", true),
        (1, 1, "a-disk1 c-disk1", false),
    ] {
        status.fault_tolerance =
            Some(v1::FaultTolerance { nodes: Some(nodes), machines, ..Default::default() });
        assert_eq!(codes(&status, servers).is_empty(), is_safe, "{nodes} {machines} {servers}");
    }
    status.fault_tolerance = None;
    assert_eq!(codes(&status, "a-disk1"), ["stop_not_known"]);
    status.trash_chunks = status.chunks;
    assert!(codes(&status, "a-disk1").is_empty());
}

#[test]
fn a_machine_in_maintenance_is_not_relied_on_although_it_runs() {
    let mut status = joined(&["a", "b", "c"]);
    status.nodes[1].maintenance_until_unix_ms = 5;
    assert_eq!(codes(&status, "a-meta a-disk1 a-gateway"), ["stop_loses_quorum", "stop_blocks_writes"]);
    assert_eq!(codes(&status, "a-gateway c-gateway"), ["stop_last_gateway"]);
    assert!(codes(&status, "b-disk1").is_empty() && codes(&status, "b-meta").is_empty());
    assert_eq!(codes(&status, "a-meta b-gateway"), ["stop_loses_quorum"]);
    let found = ok_to_stop(&status, &["a-meta".to_owned()]);
    assert!(found[0].remedy.contains("maintenance b --end"), "{found:?}");
}

#[test]
fn a_server_whose_disk_hangs_may_stop_and_is_not_relied_on() {
    let mut status = joined(&["a", "b", "c"]);
    status.fault_tolerance = Some(v1::FaultTolerance { disks: 1, ..Default::default() });
    (status.members[1].write_stalled_ms, status.nodes[1].write_stalled_ms) = (4_000, 4_000);
    assert_eq!(
        codes(&status, "a-meta a-disk1"),
        ["stop_loses_quorum", "stop_loses_chunks", "stop_blocks_writes"]
    );
    assert!(codes(&status, "b-meta b-disk1").is_empty());
}

#[test]
fn the_bucket_that_needs_most_for_a_put_decides() {
    let mut status = joined(&["a", "b", "c", "d"]);
    status.highest_min_ack = Some(3);
    assert!(codes(&status, "a-disk1").is_empty());
    assert_eq!(codes(&status, "a-disk1 b-disk1"), ["stop_blocks_writes"]);
    (status.highest_min_ack, status.nodes[2].domain) = (Some(2), "b".into());
    status.nodes[3].set_disk_state(v1::DiskState::Full);
    assert_eq!(codes(&status, "a-disk1"), ["stop_blocks_writes"], "a commit would demand a copy on d");
}

#[test]
fn a_count_that_may_change_allows_a_rolling_restart_and_no_more() {
    let mut status = joined(&["a", "b", "c", "d"]);
    status.fault_tolerance.as_mut().unwrap().age_ms = 1;
    for (min_ack, recodings, expected) in
        [(None, 0, &["stop_not_known"][..]), (Some(2), 1, &["stop_not_known"]), (Some(2), 0, &[])]
    {
        (status.highest_min_ack, status.chunks_to_recode) = (min_ack, recodings);
        assert!(codes(&status, "a-disk1").is_empty());
        assert_eq!(codes(&status, "a-disk1 b-disk1"), expected);
    }
}

#[test]
fn restored_locations_count_once_the_nodes_have_confirmed_them() {
    let mut status = joined(&["a", "b", "c"]);
    for (counting, expected) in [(vec!["b-disk1".to_owned()], &["stop_not_known"][..]), (vec![], &[])] {
        status.recovery_progress = Some(v1::RecoveryProgress { counting, ..Default::default() });
        assert_eq!(codes(&status, "a-disk1"), expected);
    }
}
