//! One get from one node, of a replica or a shard: receives exactly the bytes that were asked for, and says whose fault a
//! failure is.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dfs_proto::get::{Piece, get};
use dfs_proto::status::{ERROR_TRAILER, from_status};
use dfs_proto::v1;
use dfs_proto::v1::report_replica_request::Problem;
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{ChunkKey, DfsError, ErrorCode};
use tokio::time::timeout;
use tracing::Instrument;

use crate::Client;
use crate::meter::Meter;
use crate::outgoing::{new_call_id, outgoing};

/// How long a node may send nothing before it counts as failed.
const STALL: Duration = Duration::from_secs(6);

/// Groups of something that a node stores.
pub(super) struct Asked {
    pub key: ChunkKey,
    pub sealed_length: u64,
    pub first_group: u32,
    /// 0: to the end.
    pub group_count: u32,
    /// What the node sends for them.
    pub sent_bytes: u64,
}

pub(super) struct Failed {
    pub error: DfsError,
    pub problem: Option<Problem>,
    /// Whether the leader gets a report about it.
    pub tell: bool,
    /// The node may well have the chunk, and had too much to do to send all of it.
    pub busy: bool,
}

impl Failed {
    /// The node's bytes do not verify.
    pub fn corrupt(error: DfsError) -> Self {
        Self { error, problem: Some(Problem::Corrupt), tell: true, busy: false }
    }

    /// No node is at fault.
    pub fn here(error: DfsError) -> Self {
        Self { error, problem: None, tell: false, busy: false }
    }
}

pub(super) fn name_of(planned: &v1::PlannedNode) -> &str {
    planned.node.as_ref().map_or("", |node| node.node_id.as_str())
}

pub(super) fn is_local(client: &Client, planned: &v1::PlannedNode) -> bool {
    planned.node.as_ref().is_some_and(|node| client.inner.dials.is_good_and_local(node))
}

/// The bytes, not yet checked, and the proof for them.
pub(super) async fn receive(
    client: &Client,
    asked: &Asked,
    planned: v1::PlannedNode,
    received: &Meter,
) -> Result<(BytesMut, Bytes), Failed> {
    let address = planned.node.unwrap_or_default();
    get_groups(client, asked, &address, planned.grant, received).await.map_err(|refusal| match refusal {
        Refusal::Broken(error) => {
            let busy = error.code == ErrorCode::Timeout || received.taken() > 0;
            let tell = client.inner.dials.node_failed(&address, true);
            Failed { error, problem: Some(Problem::Unreachable), tell, busy }
        }
        Refusal::Answered(error) => {
            let problem = match error.code {
                ErrorCode::ChunkNotFound | ErrorCode::NotFound => Some(Problem::Missing),
                ErrorCode::Integrity => Some(Problem::Corrupt),
                _ => None,
            };
            let busy = matches!(error.code, ErrorCode::Overloaded | ErrorCode::Timeout);
            Failed { error, problem, tell: true, busy }
        }
    })
}

/// Why a node gave no bytes.
enum Refusal {
    /// The connection did not work, or the node stopped sending.
    Broken(DfsError),
    /// The node said why.
    Answered(DfsError),
}

/// Receives exactly the bytes that the part needs, and the proof for them.
async fn get_groups(
    client: &Client,
    asked: &Asked,
    address: &v1::NodeAddress,
    grant: Bytes,
    received: &Meter,
) -> Result<(BytesMut, Bytes), Refusal> {
    let expected = asked.sent_bytes;
    let in_flight = client.inner.dials.get_load.begin(&address.node_id, expected);
    let is_small = expected <= DATA_MESSAGE_BYTES as u64;
    let (node, _load) = client.inner.dials.node_channel(address, is_small).map_err(Refusal::Answered)?;
    let request_id = new_call_id();
    let request = v1::GetRequest {
        grant,
        realm_id: asked.key.realm.to_vec().into(),
        chunk_id: asked.key.chunk.to_vec().into(),
        first_group: asked.first_group,
        group_count: asked.group_count,
        request_id: request_id.clone(),
        damaged: false,
    };
    let late = || Refusal::Broken(DfsError::new(ErrorCode::Timeout, "stopped sending"));
    let judge = |status: tonic::Status| {
        let ours = status.metadata().get_bin(ERROR_TRAILER).is_some();
        let error = from_status(&status);
        if ours { Refusal::Answered(error) } else { Refusal::Broken(error) }
    };
    let mut transfer = client.inner.dials.time_get(address);
    let answer = timeout(STALL, get(node, outgoing(request, &request_id))).await.map_err(|_| late())?;
    let mut coming = answer.map_err(judge)?;
    let mut proof = Bytes::new();
    let mut sealed = chunk_format::buffers::take(expected as usize);
    loop {
        match timeout(STALL, coming.next()).await.map_err(|_| late())?.map_err(judge)? {
            None => break,
            Some(Piece::Header(header)) => {
                if header.sealed_length != asked.sealed_length {
                    return Err(wrong("the node has the chunk in another length"));
                }
                proof = header.proof;
            }
            Some(Piece::Data(data)) => {
                // A node that sends too much must not make us hold it.
                if sealed.len() + data.len() > expected as usize {
                    return Err(wrong("the node sends more than the chunk has"));
                }
                received.take(data.len() as u64);
                if let Some(limit) = &client.rate_limit {
                    limit.charge(data.len() as u64);
                }
                if let Some(transfer) = &mut transfer {
                    transfer.moved(data.len());
                }
                sealed.extend_from_slice(&data);
            }
        }
    }
    if sealed.len() as u64 != expected {
        return Err(wrong("the node sent less than the chunk has"));
    }
    in_flight.succeeded();
    Ok((sealed, proof))
}

fn wrong(message: &str) -> Refusal {
    Refusal::Answered(DfsError::new(ErrorCode::Integrity, message))
}

/// Reports the copy to the leader. The read neither waits for that nor depends on it.
pub(super) fn report(client: &Client, key: ChunkKey, node: &str, failed: &Failed) {
    let (Some(problem), true) = (failed.problem, failed.tell) else { return };
    tokio::spawn(send_report(client.clone(), key, node.to_owned(), problem).in_current_span());
}

pub(super) async fn send_report(client: Client, key: ChunkKey, node: String, problem: Problem) {
    tracing::debug!(node, chunk = %key.chunk, problem = problem.as_str_name(), "reporting a replica");
    let request = v1::ReportReplicaRequest {
        realm_id: key.realm.to_vec().into(),
        chunk_id: key.chunk.to_vec().into(),
        node_id: node,
        problem: problem as i32,
    };
    let _ = client.inner.rpc.read(&client.inner.dials, Duration::from_secs(5), request).await;
}
