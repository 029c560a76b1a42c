use std::time::Duration;

use chunk_format::seal::SealedChunk;
use dfs_proto::status::from_status;
use dfs_proto::v1::{
    ChunkKey, CopyChunkRequest, DeleteChunksRequest, DeleteOutcome, DeleteTicket, ForwardTo,
    InventoryRequest, ProbeRequest, ProbeState, TouchRequest,
};
use dfs_types::{ErrorCode, Position};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Status;
use transport::{Dialer, Expect, Role, Tls};

use super::cluster::{REALM, TestCluster, TestNode, chunk, dead_address};

const TASK: [u8; 16] = [4; 16];

pub fn wire_key(chunk: &SealedChunk) -> ChunkKey {
    ChunkKey { realm_id: REALM.to_vec().into(), chunk_id: chunk.id.to_vec().into() }
}

pub fn copy_of(chunk: &SealedChunk, epoch: u64, sources: Vec<ForwardTo>) -> CopyChunkRequest {
    CopyChunkRequest {
        task_id: TASK.to_vec().into(),
        realm_id: REALM.to_vec().into(),
        chunk_id: chunk.id.to_vec().into(),
        sealed_length: chunk.bytes.len() as u64,
        epoch,
        sources,
        term: 3,
        ..Default::default()
    }
}

fn delete_of(node: &TestNode, chunk: &SealedChunk, position: u64) -> DeleteChunksRequest {
    let ticket =
        DeleteTicket { realm_id: REALM.to_vec().into(), chunk_id: chunk.id.to_vec().into(), position };
    DeleteChunksRequest {
        incarnation: node.incarnation.to_vec().into(),
        tickets: vec![ticket],
        term: 3,
        history: None,
    }
}

fn probe_of(node: &TestNode, chunks: &[&SealedChunk], verify: bool) -> ProbeRequest {
    let chunks = chunks.iter().map(|chunk| wire_key(chunk)).collect();
    ProbeRequest { incarnation: node.incarnation.to_vec().into(), chunks, verify }
}

fn code(status: Status) -> ErrorCode {
    from_status(&status).code
}

async fn probe_as(tls: &Tls, cluster: &TestCluster, node: &TestNode) -> Result<(), Status> {
    let chunk = chunk(100, 1);
    cluster.control_as(tls.clone(), node).probe(probe_of(node, &[&chunk], false)).await.map(drop)
}

/// A stolen certificate of a metadata server could order any node to delete chunks, for as long as it was valid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_certificate_gives_no_orders_also_after_a_restart() {
    let mut cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let [stolen, good] = [(); 2].map(|()| cluster.tls(Role::MetadataServer, "m2"));
    probe_as(&stolen, &cluster, &n1).await.unwrap();
    cluster.metadata.revoke(stolen.certificate().unwrap().fingerprint);
    let knows = |beat: &&dfs_proto::v1::HeartbeatRequest| beat.revoked_position == 1;
    cluster.metadata.until(|told| told.heartbeats.get("n1").filter(knows).map(drop)).await;
    probe_as(&good, &cluster, &n1).await.unwrap();
    assert!(probe_as(&stolen, &cluster, &n1).await.is_err());

    // The node starts again and reaches no metadata server. It takes no orders before it does, and knows the revoked
    // certificate.
    let (dir, store) = n1.stop().await;
    cluster.metadata_address = dead_address();
    let n1 = cluster.node_in("n1", dir, store).await;
    let refused = probe_as(&good, &cluster, &n1).await.unwrap_err();
    assert!(refused.message().contains("not registered yet"), "{refused}");
    let refused = probe_as(&stolen, &cluster, &n1).await.unwrap_err();
    assert!(!refused.message().contains("not registered yet"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_metadata_servers_give_orders() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let chunk = chunk(100, 1);
    cluster.put(&[&n1], &chunk, 5).await;
    for (tls, wanted) in [
        (cluster.client_tls(), ErrorCode::Unauthenticated),
        (cluster.tls(Role::ChunkServer, "n2"), ErrorCode::PermissionDenied),
        (cluster.tls(Role::ChunkServer, "n1"), ErrorCode::PermissionDenied),
    ] {
        let mut control = cluster.control_as(tls, &n1);
        let codes = [
            control.copy(copy_of(&chunk, 9, vec![])).await.map_err(code).unwrap_err(),
            control.merge(copy_of(&chunk, 9, vec![])).await.map_err(code).unwrap_err(),
            control.delete(delete_of(&n1, &chunk, 99)).await.map_err(code).unwrap_err(),
            control.probe(probe_of(&n1, &[&chunk], false)).await.map_err(code).unwrap_err(),
            control.touch(TouchRequest::default()).await.map_err(code).unwrap_err(),
            control.inventory(InventoryRequest::default()).await.map_err(code).unwrap_err(),
        ];
        assert_eq!(codes, [wanted; 6]);
    }
    assert_eq!(n1.held(&chunk).unwrap().epoch, Position(5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_is_pulled_checked_and_receipted() {
    let cluster = TestCluster::start().await;
    let (n1, n2, n3) = (cluster.node("n1").await, cluster.node("n2").await, cluster.node("n3").await);
    let chunk = chunk(3_000_000, 1);
    cluster.put(&[&n1, &n2], &chunk, 5).await;
    n1.rot(&chunk, 1_000_000);
    let mut control = cluster.control(&n3);

    // The first source has wrong bytes. If it is the only source, the copy fails and nothing is kept.
    let bad = cluster.get_from(&n1, &chunk);
    let error = control.copy(copy_of(&chunk, 9, vec![bad.clone()])).await.map_err(code).unwrap_err();
    assert_eq!((error, n3.held(&chunk)), (ErrorCode::Integrity, None));
    // With a second source, the copy succeeds.
    let sources = vec![bad, cluster.get_from(&n2, &chunk)];
    let receipt = control.copy(copy_of(&chunk, 9, sources)).await.unwrap().into_inner().receipt;
    n3.check_receipt(&receipt, &chunk, TASK, 9);
    assert_eq!(n3.held(&chunk).unwrap().epoch, Position(9));
    // A chunk that the node has already needs no source. Only its epoch is raised.
    let receipt = control.copy(copy_of(&chunk, 11, vec![])).await.unwrap().into_inner().receipt;
    n3.check_receipt(&receipt, &chunk, TASK, 11);
    assert_eq!(n3.held(&chunk).unwrap().epoch, Position(11));
    // An order from an earlier term is refused, because that leader was replaced.
    let late = CopyChunkRequest { term: 2, ..copy_of(&chunk, 12, vec![]) };
    assert_eq!(control.copy(late).await.map_err(code).unwrap_err(), ErrorCode::FailedPrecondition);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_takes_only_what_is_older_than_its_ticket() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let chunk = chunk(100, 1);
    cluster.put(&[&n1], &chunk, 50).await;
    let mut control = cluster.control(&n1);
    for (position, wanted) in [
        (49, DeleteOutcome::KeptNewer),
        (50, DeleteOutcome::KeptNewer),
        (51, DeleteOutcome::Deleted),
        (51, DeleteOutcome::Absent),
    ] {
        let outcomes = control.delete(delete_of(&n1, &chunk, position)).await.unwrap().into_inner().outcomes;
        assert_eq!(outcomes, [wanted as i32], "ticket {position}");
    }
    // The chunk was touched after the delete order was written, so it stays.
    cluster.put(&[&n1], &chunk, 60).await;
    let kept = control.delete(delete_of(&n1, &chunk, 55)).await.unwrap().into_inner().outcomes;
    assert_eq!(kept, [DeleteOutcome::KeptNewer as i32]);
    // Orders for another data directory, or from a leader that was replaced, are refused.
    let other = DeleteChunksRequest { incarnation: vec![1; 16].into(), ..delete_of(&n1, &chunk, 99) };
    assert_eq!(control.delete(other).await.map_err(code).unwrap_err(), ErrorCode::NodeConflict);
    let late = DeleteChunksRequest { term: 2, ..delete_of(&n1, &chunk, 99) };
    assert_eq!(control.delete(late).await.map_err(code).unwrap_err(), ErrorCode::FailedPrecondition);
    assert!(n1.held(&chunk).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_that_verifies_finds_rot() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let (good, bad, missing) = (chunk(200_000, 1), chunk(200_000, 2), chunk(100, 3));
    cluster.put(&[&n1], &good, 5).await;
    cluster.put(&[&n1], &bad, 6).await;
    n1.rot(&bad, 100_000);
    let mut control = cluster.control(&n1);
    let all = [&good, &bad, &missing];
    use ProbeState::{Absent, Corrupt, Present};
    for (verify, states) in [
        (false, [Present, Present, Absent]),
        (true, [Present, Corrupt, Absent]),
        (false, [Present, Corrupt, Absent]),
    ] {
        let results = control.probe(probe_of(&n1, &all, verify)).await.unwrap().into_inner().results;
        let found: Vec<_> = results.iter().map(|result| result.state()).collect();
        assert_eq!(found, states);
        assert_eq!((results[0].epoch, results[1].epoch), (5, 6));
    }
    let told = |fault: &dfs_proto::v1::ChunkFault| fault.corrupt && fault.chunk_id[..] == bad.id.0;
    cluster.metadata.until(|state| state.faults.iter().any(told).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_touch_answers_receipts_in_the_order_asked() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let (here, missing) = (chunk(100, 1), chunk(100, 2));
    cluster.put(&[&n1], &here, 5).await;
    let request = TouchRequest {
        incarnation: n1.incarnation.to_vec().into(),
        task_id: TASK.to_vec().into(),
        epoch: 30,
        chunks: vec![wire_key(&missing), wire_key(&here)],
    };
    let receipts = cluster.control(&n1).touch(request).await.unwrap().into_inner().receipts;
    assert!(receipts[0].is_empty());
    n1.check_receipt(&receipts[1], &here, TASK, 30);
    assert_eq!(n1.held(&here).unwrap().epoch, Position(30));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_inventory_comes_in_pages() {
    let cluster = TestCluster::start().await;
    let n1 = cluster.node("n1").await;
    let mut ids = Vec::new();
    for tag in 0..5 {
        let chunk = chunk(100, tag);
        cluster.put(&[&n1], &chunk, 5).await;
        ids.push(chunk.id.to_vec());
    }
    ids.sort();
    let mut control = cluster.control(&n1);
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let request = InventoryRequest { incarnation: n1.incarnation.to_vec().into(), after, limit: 2 };
        let page = control.inventory(request).await.unwrap().into_inner();
        assert!(page.entries.len() <= 2 && page.entries.iter().all(|entry| entry.epoch == 5));
        found.extend(page.entries.iter().map(|entry| entry.chunk_id.to_vec()));
        if page.end {
            break;
        }
        let last = page.entries.last().unwrap();
        after = Some(ChunkKey { realm_id: last.realm_id.clone(), chunk_id: last.chunk_id.clone() });
    }
    assert_eq!(found, ids);
}

/// Calls a method without a credential, and sends only the first bytes of a message of 192 KiB. Returns the
/// answer.
async fn begin_call(cluster: &TestCluster, node: &TestNode, method: &str) -> String {
    let expect = Expect::server(Role::ChunkServer, node.id.clone());
    let dialer = Dialer::new(cluster.client_tls());
    let mut stream = dialer.open(&node.address, &expect, &[b"http/1.1"]).await.unwrap();
    let begun = format!(
        "POST /dfs.v1.{method} HTTP/1.1\r\nhost: x\r\ncontent-type: application/grpc\r\n\
         content-length: 196613\r\n\r\n\0\0\x03\0\0"
    );
    stream.write_all(begun.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    // The server may close the connection without a TLS message.
    let closed = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut answer)).await;
    assert!(closed.is_ok(), "the message is waited for");
    String::from_utf8_lossy(&answer).into_owned()
}

/// Orders of up to 4 MiB were received and decoded before anybody looked at the caller's certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_is_refused_before_it_sent_its_order() {
    let cluster = TestCluster::start().await;
    let node = cluster.node("n1").await;
    let answer = begin_call(&cluster, &node, "ChunkControl/Delete").await;
    assert!(answer.contains("grpc-status: 16\r\n"), "{answer}");
}

/// Anybody who reached the port could begin 64 puts on each connection. For each of them the server kept up
/// to 320 KiB until the message with the grant was complete. Gets that were begun in this way took the places
/// of all other gets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_first_message_is_refused_before_it_is_there() {
    let cluster = TestCluster::start().await;
    let node = cluster.node("n1").await;
    for call in ["Put", "Get"] {
        let answer = begin_call(&cluster, &node, &format!("ChunkData/{call}")).await;
        assert!(answer.contains("grpc-status: 3\r\n"), "{answer}");
    }
}

/// All copies are bad, each in another place. One node puts the chunk together from their good parts. Only
/// chunk servers may read bad copies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chunk_is_merged_from_bad_copies() {
    let cluster = TestCluster::start().await;
    let (n1, n2, n3) = (cluster.node("n1").await, cluster.node("n2").await, cluster.node("n3").await);
    let nodes = [&n1, &n2, &n3];
    let good = chunk(1_000_000, 1);
    cluster.put(&nodes, &good, 5).await;
    for (node, groups) in [(&n1, 0..6), (&n2, 4..10), (&n3, 9..16)] {
        groups.for_each(|group| node.rot(&good, group * 65_536 + 100));
        let mut control = cluster.control(node);
        let probed = control.probe(probe_of(node, &[&good], true)).await.unwrap().into_inner();
        assert_eq!(probed.results[0].state(), ProbeState::Corrupt);
    }
    let sources = || nodes.iter().map(|node| cluster.get_from(node, &good)).collect::<Vec<_>>();
    let mut control = cluster.control(&n2);
    // Groups 4 and 5 are bad on two of the nodes, so the third node is needed.
    let two = vec![cluster.get_from(&n1, &good), cluster.get_from(&n2, &good)];
    let error = control.merge(copy_of(&good, 9, two)).await.unwrap_err();
    assert_eq!(code(error), ErrorCode::Integrity);
    assert!(n2.held(&good).unwrap().quarantined);

    let receipt = control.merge(copy_of(&good, 9, sources())).await.unwrap().into_inner().receipt;
    n2.check_receipt(&receipt, &good, TASK, 9);
    assert!(!n2.held(&good).unwrap().quarantined);
    let (_, bytes) = cluster.get(&n2, cluster.get_grant(&n2, &good), &good, 0, 0).await.unwrap();
    assert!(bytes[..] == good.bytes[..]);
    // The other nodes can now copy the good chunk. A merge of a good chunk does nothing.
    cluster.control(&n1).copy(copy_of(&good, 9, vec![cluster.get_from(&n2, &good)])).await.unwrap();
    assert!(!n1.held(&good).unwrap().quarantined);
    control.merge(copy_of(&good, 12, vec![])).await.unwrap();
    assert_eq!(n2.held(&good).unwrap().epoch, Position(12));

    let request = dfs_proto::v1::GetRequest {
        grant: cluster.get_grant(&n3, &good),
        realm_id: REALM.to_vec().into(),
        chunk_id: good.id.to_vec().into(),
        first_group: 0,
        group_count: 1,
        request_id: String::new(),
        damaged: true,
    };
    let refused = cluster.data(&n3).get(request).await.unwrap_err();
    assert_eq!(
        code(refused),
        ErrorCode::Unauthenticated,
        "a client never gets bytes that are known to be bad"
    );
}
