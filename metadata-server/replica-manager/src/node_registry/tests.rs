//! What the leader concludes from heartbeats, from silence, from inventories and from reservations.

use dfs_proto::v1;
use dfs_types::limits::GRANT_LIFETIME_MS;
use dfs_types::{ChunkId, Incarnation, NodeId, Position, PrincipalId, TaskId, UploadId};

use super::heartbeats::{LivenessTimes, Verdict};
use super::known_copies::{MAX_CONFIRMED_UPLOADS, NO_QUESTIONS_MS};
use super::registry::{KnownNode, NodeRegistry};

const TIMES: LivenessTimes = LivenessTimes { suspect_ms: 5_000, down_ms: 15_000 };
const INCARNATION: Incarnation = Incarnation([1; 16]);

fn registry_with(node: &NodeId, now: u64) -> NodeRegistry {
    let registry = NodeRegistry::default();
    registry.begin_leading(1, now, Vec::new());
    let request = v1::RegisterNodeRequest { capacity: 100, used: 40, ..Default::default() };
    registry.registered(node, &request, INCARNATION, (now, 0));
    registry
}

#[test]
fn silence_becomes_suspicion_becomes_death() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 1_000_000);
    let at = |silent: u64| registry.verdict(&node, INCARNATION, TIMES, 1_000_000 + silent);
    assert_eq!(
        [at(0), at(4_999), at(5_000), at(14_999), at(15_000)],
        [Verdict::Up, Verdict::Up, Verdict::Suspect, Verdict::Suspect, Verdict::Down]
    );
}

#[test]
fn silence_without_a_quorum_neither_condemns_nor_revives_a_node() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 1_000_000);
    registry.restart_listening(1_060_000);
    assert_eq!(registry.verdict(&node, INCARNATION, TIMES, 1_064_999), Verdict::Up);
    assert_eq!(registry.verdict(&node, INCARNATION, TIMES, 1_065_000), Verdict::Suspect);
    assert!(!registry.was_heard(&node, INCARNATION));
    assert!(registry.heard(&node, &v1::HeartbeatRequest::default(), INCARNATION, (1_061_000, 0)));
    assert!(registry.was_heard(&node, INCARNATION));
}

/// A node that died while the leader had no quorum looked alive and heard, and vouched for a disk that was given up.
#[test]
fn a_heartbeat_from_before_a_lost_quorum_is_no_evidence() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 1_000_000);
    let shown = |now: u64| {
        let is_alive = registry.is_alive(&node, INCARNATION, TIMES, now);
        (is_alive, registry.shown_heartbeat_unix_ms(&node, INCARNATION, is_alive))
    };
    assert!(registry.heard(&node, &v1::HeartbeatRequest::default(), INCARNATION, (1_001_000, 7)));
    assert_eq!(shown(1_002_000), (true, 7));
    registry.restart_listening(1_060_000);
    assert_eq!([shown(1_064_999), shown(1_065_000)], [(true, 0), (false, 7)]);
}

#[test]
fn a_new_leader_judges_nobody_before_one_interval() {
    let node = NodeId::new("n1").unwrap();
    let registry = NodeRegistry::default();
    registry.begin_leading(1, 1_000_000, Vec::new());
    assert_eq!(registry.verdict(&node, INCARNATION, TIMES, 1_014_999), Verdict::Suspect);
    assert_eq!(registry.verdict(&node, INCARNATION, TIMES, 1_015_000), Verdict::Down);
    assert!(!registry.is_alive(&node, INCARNATION, TIMES, 1_000_001));
}

#[test]
fn what_the_state_calls_up_is_live_until_it_could_have_been_heard() {
    let node = NodeId::new("n1").unwrap();
    let registry = NodeRegistry::default();
    let up = || vec![KnownNode { node: node.clone(), incarnation: INCARNATION, capacity: 100, used: 40 }];
    registry.begin_leading(3, 1_000_000, up());
    let alive = |at: u64| registry.is_alive(&node, INCARNATION, TIMES, 1_000_000 + at);
    assert!(alive(0) && alive(4_999) && !alive(5_000));
    assert!(!registry.is_alive(&node, Incarnation([2; 16]), TIMES, 1_000_000));
    assert_eq!(registry.plannable(&node, ANN, 1_000_001), 60);
    // It is not heard: it must register with this leader.
    assert!(!registry.was_heard(&node, INCARNATION));
    let heartbeat = v1::HeartbeatRequest { capacity: 100, free: 60, ..Default::default() };
    assert!(!registry.heard(&node, &heartbeat, INCARNATION, (1_000_100, 0)));
    registry.registered(&node, &v1::RegisterNodeRequest::default(), INCARNATION, (1_004_000, 0));
    assert!(registry.heard(&node, &heartbeat, INCARNATION, (1_004_000, 0)));
    assert!(registry.was_heard(&node, INCARNATION) && alive(8_999) && !alive(9_000));
    // The same leadership does not begin twice. Another one forgets what was heard.
    registry.begin_leading(3, 1_008_000, up());
    assert!(registry.was_heard(&node, INCARNATION));
    registry.begin_leading(4, 1_009_500, up());
    assert!(!registry.was_heard(&node, INCARNATION) && alive(9_500));
}

#[test]
fn another_incarnation_is_not_the_node_we_heard() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    let heartbeat = v1::HeartbeatRequest::default();
    assert!(registry.heard(&node, &heartbeat, INCARNATION, (1, 1)));
    assert!(!registry.heard(&node, &heartbeat, Incarnation([2; 16]), (2, 2)));
    assert_eq!(registry.verdict(&node, Incarnation([2; 16]), TIMES, 15_000), Verdict::Down);
}

/// Each try of a large commit began with the first chunk again, and none came to the end before its deadline.
#[test]
fn chunks_stay_confirmed_until_a_node_registers() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    registry.confirmed(UPLOAD, 0, 64);
    registry.confirmed(UPLOAD, 64, 128);
    assert_eq!(registry.confirmed_chunks(UPLOAD), 128);
    registry.registered(&node, &v1::RegisterNodeRequest::default(), INCARNATION, (1, 0));
    // A commit that had begun before goes on.
    registry.confirmed(UPLOAD, 128, 192);
    assert_eq!(registry.confirmed_chunks(UPLOAD), 0);
    for n in 0..MAX_CONFIRMED_UPLOADS as u128 + 1 {
        registry.confirmed(UploadId(n.to_be_bytes()), 0, 1);
    }
    assert_eq!(registry.lock().confirmed.len(), MAX_CONFIRMED_UPLOADS);
    assert_eq!(registry.confirmed_chunks(UploadId([0; 16])), 0, "the oldest is forgotten");
}

/// A disk hung, and every page of every commit waited for it.
#[test]
fn a_node_that_gives_no_answer_is_left_alone_for_a_while() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    assert!(registry.takes_questions(&node, 0));
    registry.gave_no_answer(&node, 5);
    assert!(!registry.takes_questions(&node, 4 + NO_QUESTIONS_MS));
    assert!(registry.takes_questions(&node, 5 + NO_QUESTIONS_MS));
    registry.gave_no_answer(&node, 20_000);
    registry.registered(&node, &v1::RegisterNodeRequest::default(), INCARNATION, (20_001, 0));
    assert!(registry.takes_questions(&node, 20_001), "it was started again");
}

#[test]
fn a_loss_is_held_until_it_is_accepted_or_over() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    let walk = |listed, absent| registry.inventoried(&node, INCARNATION, listed, absent).unwrap().held;
    let holds = || registry.holds_absence(&node, INCARNATION);
    assert!(!walk(1000, 9) && !holds());
    assert_eq!(registry.confirm_loss(&node), None, "nothing is held");
    assert!(walk(1000, 300) && holds());
    assert!(!registry.holds_absence(&node, Incarnation([2; 16])));
    // The chunks came back.
    assert!(!walk(1000, 0) && !holds());
    // The operator has accepted the loss. The missing chunks that were seen may be struck off, but no
    // others.
    assert!(walk(1000, 300));
    assert!(registry.take_walk_wish(&node), "it registered");
    assert_eq!(registry.confirm_loss(&node).map(|absence| absence.absent), Some(300));
    assert!(!holds() && registry.take_walk_wish(&node) && !registry.take_walk_wish(&node));
    assert!(!walk(1000, 300) && !walk(800, 100) && walk(800, 301));
    // Once all are struck off the acceptance is used up.
    assert!(!walk(700, 0) && walk(700, 100));
    // With another data directory nothing is absent at first.
    let other = Incarnation([2; 16]);
    registry.registered(&node, &v1::RegisterNodeRequest::default(), other, (1, 0));
    assert!(!registry.holds_absence(&node, other));
    assert_eq!(registry.inventoried(&node, INCARNATION, 9, 9), None);
}

/// Servers were started with older data directories, and a put got the answer that they still have what they had before.
#[test]
fn a_copy_is_sure_if_it_is_newer_than_the_registration_or_was_seen_since() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    let sure = || [5, 10, 11].map(|epoch| registry.is_sure(&node, INCARNATION, epoch));
    assert_eq!(sure(), [false; 3]);
    registry.sure_after(&node, INCARNATION, Position(10));
    assert_eq!(sure(), [false, false, true]);
    // This walk may have begun before the node registered.
    registry.compared(&node, INCARNATION);
    assert!(!registry.is_sure_of_all());
    let walk = |absent| {
        registry.take_walk_wish(&node);
        registry.inventoried(&node, INCARNATION, 1000, absent);
        registry.compared(&node, INCARNATION);
    };
    walk(300);
    assert_eq!(sure(), [false, false, true], "the loss is held");
    walk(0);
    assert!(sure() == [true; 3] && registry.is_sure_of_all());
    assert!(!registry.is_sure(&node, Incarnation([2; 16]), 11));
    walk(300);
    assert_eq!(sure(), [false; 3], "it lost them while it ran");
}

const UPLOAD: UploadId = UploadId([7; 16]);
const ANN: PrincipalId = PrincipalId([0xaa; 16]);

#[test]
fn reservations_shrink_free_space_until_they_expire() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    let reserve = |chunk, now| {
        registry.reserve((UPLOAD, ANN), ChunkId([chunk; 32]), std::slice::from_ref(&node), 50, now);
    };
    reserve(1, 0);
    assert_eq!(registry.plannable(&node, ANN, 1), 10);
    reserve(2, 1);
    assert_eq!(registry.plannable(&node, ANN, 2), 0);
    assert_eq!(registry.plannable(&node, ANN, GRANT_LIFETIME_MS + 1), 60);
}

/// Uploads that nobody went on with had reserved the whole disk, so a chunk that lacked a copy got none for a
/// minute.
#[test]
fn a_missing_copy_does_not_wait_for_the_room_of_uploads() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    registry.reserve((UPLOAD, ANN), ChunkId([1; 32]), std::slice::from_ref(&node), 60, 0);
    assert_eq!((registry.plannable(&node, ANN, 1), registry.room_for_missing_copies(&node, 1)), (0, 60));
    let copy = registry.reserve_copy(TaskId([7; 16]), ChunkId([2; 32]), &node, 50, 1);
    assert_eq!(registry.room_for_missing_copies(&node, 1), 10);
    drop(copy);
    // The bytes of the copy are on the disk now, and the heartbeat does not count them yet.
    assert_eq!(registry.room_for_missing_copies(&node, 1), 10);
}

/// Failed puts on a cluster that was nearly full kept everybody out for a minute after room was made.
#[test]
fn what_is_over_gives_its_room_back_at_the_next_heartbeat() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    let chunk = |n| ChunkId([n; 32]);
    let on_node = std::slice::from_ref(&node);
    registry.reserve((UPLOAD, ANN), chunk(1), on_node, 20, 0);
    registry.reserve((UPLOAD, ANN), chunk(2), on_node, 10, 1);
    registry.reserve((UploadId([2; 16]), ANN), chunk(1), on_node, 5, 1);
    let copy = registry.reserve_copy(TaskId([7; 16]), chunk(1), &node, 4, 1);
    assert_eq!(registry.plannable(&node, ANN, 1), 21);
    registry.stored(UPLOAD, [chunk(1), chunk(9)].into_iter());
    registry.upload_over(UPLOAD);
    registry.upload_over(UPLOAD);
    drop(copy);
    assert_eq!(registry.plannable(&node, ANN, 1), 21, "what was written is in no heartbeat yet");
    let heartbeat = v1::HeartbeatRequest { capacity: 100, free: 60, ..Default::default() };
    assert!(registry.heard(&node, &heartbeat, INCARNATION, (6_000, 0)));
    assert_eq!(registry.plannable(&node, ANN, 6_000), 55);
    // What has expired is not given back a second time.
    let late = 2 * GRANT_LIFETIME_MS;
    assert_eq!(registry.plannable(&node, ANN, late), 60);
    registry.upload_over(UploadId([2; 16]));
    assert_eq!(registry.plannable(&node, ANN, late), 60);
}

#[test]
fn a_node_that_opens_its_store_keeps_the_size_it_had() {
    let node = NodeId::new("n1").unwrap();
    let registry = registry_with(&node, 0);
    registry.registered(&node, &v1::RegisterNodeRequest::default(), INCARNATION, (1, 0));
    let heartbeat = v1::HeartbeatRequest { index_rebuilding: true, ..Default::default() };
    assert!(registry.heard(&node, &heartbeat, INCARNATION, (2, 0)));
    let life = registry.life(&node).unwrap();
    assert_eq!((life.capacity, life.used, life.free, life.index_rebuilding), (100, 40, 0, true));
}
