//! Reads the header of a put, and checks all that needs no grant, store or clock.

use std::time::Duration;

use chunk_format::seal::plain_length;
use dfs_proto::v1::{ForwardTo, PutHeader, StripePut};
use dfs_types::limits::{
    DATA_MESSAGE_BYTES, FORWARD_STALL_MS, MAX_RECEIPTS_PER_CHUNK, MAX_SEALED_BYTES, MIB,
};
use dfs_types::{DfsError, ErrorCode, NodeId};
use server_kit::request_id::RequestIdText;

use crate::peers::PeerNode;
use crate::store::ChunkKey;

/// How many further nodes a put may name.
const MAX_FORWARD_NODES: usize = MAX_RECEIPTS_PER_CHUNK - 1;
/// A whole stream may take this long, and another second for each MIN_STREAM_BYTES_PER_SEC.
const STREAM_BASE_MS: u64 = 30_000;
const MIN_STREAM_BYTES_PER_SEC: u64 = MIB;

/// A put's header with its fields read.
#[derive(Clone, Debug)]
pub struct PutOrder {
    pub key: ChunkKey,
    pub sealed_length: u64,
    pub grant: bytes::Bytes,
    pub request_id: RequestIdText,
    /// The caller sends the bytes when it hears that there is memory for them.
    pub ask_first: bool,
    /// The next node, if there is one.
    pub next: Option<NextNode>,
    /// The chunk is to be stored as shards.
    pub stripe: Option<StripePut>,
}

/// The node to forward to, and what it is to do.
#[derive(Clone, Debug)]
pub struct NextNode {
    pub node: PeerNode,
    pub header: PutHeader,
    /// This node and those behind it, in order.
    pub behind: Vec<NodeId>,
}

impl NextNode {
    /// A node that gets a shard, and forwards nothing.
    pub fn for_shard(key: ChunkKey, sealed_length: u64, to: &ForwardTo) -> Result<Self, DfsError> {
        let header = PutHeader {
            realm_id: key.realm.to_vec().into(),
            chunk_id: key.chunk.to_vec().into(),
            sealed_length,
            grant: to.grant.clone(),
            request_id: server_kit::request_id::current().map(|id| id.to_string()).unwrap_or_default(),
            ask_first: asks_first(sealed_length),
            ..Default::default()
        };
        let node = PeerNode::parse(to.node.as_ref())?;
        Ok(Self { behind: vec![node.id.clone()], node, header })
    }

    /// How long this node waits for the next ones. The nearer to the end of the chain, the shorter: so the node before the
    /// one that stalls gives up first, and names it.
    pub fn stall(&self) -> Duration {
        Duration::from_millis(FORWARD_STALL_MS) * self.behind.len() as u32
    }
}

impl PutOrder {
    /// # Errors
    /// `invalid_argument` for a malformed field, `limit_exceeded` for too many nodes.
    pub fn parse(mut header: PutHeader, own: &NodeId) -> Result<Self, DfsError> {
        let key = ChunkKey::from_slices(&header.realm_id, &header.chunk_id)?;
        check_sealed_length(header.sealed_length)?;
        if header.forward.len() > MAX_FORWARD_NODES {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                format!(
                    "{} nodes to forward to, at most {MAX_FORWARD_NODES} are allowed",
                    header.forward.len()
                ),
            ));
        }
        let request_id = request_id_or(&header.request_id, server_kit::request_id::current());
        let next = next_node(&mut header, &request_id, own)?;
        let PutHeader { sealed_length, grant, ask_first, stripe, .. } = header;
        Ok(Self { key, sealed_length, grant, request_id, ask_first, next, stripe })
    }
}

fn next_node(
    header: &mut PutHeader,
    request_id: &RequestIdText,
    own: &NodeId,
) -> Result<Option<NextNode>, DfsError> {
    let mut forward = std::mem::take(&mut header.forward);
    let (mut first, mut behind) = (None, Vec::with_capacity(forward.len()));
    for ForwardTo { node, .. } in &forward {
        let node = PeerNode::parse(node.as_ref())?;
        if node.id == *own || behind.contains(&node.id) {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!("node {} is in the list of nodes twice", node.id),
            ));
        }
        match first {
            Some(_) => behind.push(node.id),
            None => behind.push(first.insert(node).id.clone()),
        }
    }
    let Some(node) = first else { return Ok(None) };
    let grant = forward.remove(0).grant;
    let onward = PutHeader {
        realm_id: header.realm_id.clone(),
        chunk_id: header.chunk_id.clone(),
        sealed_length: header.sealed_length,
        grant,
        forward,
        request_id: request_id.as_str().to_owned(),
        ask_first: asks_first(header.sealed_length),
        stripe: None,
    };
    Ok(Some(NextNode { node, header: onward, behind }))
}

/// A chunk that fits into one message is sent right behind its header, because asking first would take longer.
fn asks_first(sealed_length: u64) -> bool {
    sealed_length > DATA_MESSAGE_BYTES as u64
}

/// # Errors
/// `invalid_argument` for a length that no sealed chunk has.
pub fn check_sealed_length(sealed_length: u64) -> Result<(), DfsError> {
    if sealed_length <= MAX_SEALED_BYTES && plain_length(sealed_length).is_ok() {
        return Ok(());
    }
    Err(DfsError::new(
        ErrorCode::InvalidArgument,
        format!("no sealed chunk has {sealed_length} bytes (at most {MAX_SEALED_BYTES})"),
    ))
}

/// The longest a whole stream of `bytes` may take.
pub fn stream_deadline(bytes: u64) -> Duration {
    Duration::from_millis(STREAM_BASE_MS + bytes.saturating_mul(1000) / MIN_STREAM_BYTES_PER_SEC)
}

/// The request id in a message if it is valid, else that of the call.
pub fn request_id_or(text: &str, call: Option<RequestIdText>) -> RequestIdText {
    match call {
        Some(call) if call.as_str() == text => call,
        call => RequestIdText::parse(text).or(call).unwrap_or_else(RequestIdText::generate),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_proto::v1::NodeAddress;

    fn header(nodes: &[&str]) -> PutHeader {
        let to = |id: &&str| ForwardTo {
            node: Some(NodeAddress { node_id: (*id).into(), address: format!("{id}:1") }),
            grant: bytes::Bytes::copy_from_slice(id.as_bytes()),
        };
        PutHeader {
            realm_id: vec![1; 16].into(),
            chunk_id: vec![2; 32].into(),
            sealed_length: 81,
            grant: "n1".into(),
            forward: nodes.iter().map(to).collect(),
            request_id: "r".into(),
            ask_first: false,
            ..Default::default()
        }
    }

    fn parse(header: PutHeader) -> Result<PutOrder, DfsError> {
        PutOrder::parse(header, &NodeId::new("n1").unwrap())
    }

    #[test]
    fn the_next_node_gets_its_own_grant_and_the_rest_of_the_list() {
        let order = parse(header(&["n2", "n3"])).unwrap();
        let next = order.next.unwrap();
        assert_eq!((&next.header.grant[..], next.header.forward.len()), (&b"n2"[..], 1));
        assert_eq!(next.behind.len(), 2);
        let last = PutOrder::parse(next.header, &next.node.id).unwrap().next.unwrap();
        assert!(last.stall() < Duration::from_millis(FORWARD_STALL_MS) * 2);
        assert!(PutOrder::parse(last.header, &last.node.id).unwrap().next.is_none());
    }

    #[test]
    fn bad_headers_are_refused() {
        let many: Vec<String> = (2..30).map(|n| format!("n{n}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        for bad in [
            PutHeader { realm_id: vec![1; 15].into(), ..header(&[]) },
            PutHeader { chunk_id: vec![1; 31].into(), ..header(&[]) },
            PutHeader { sealed_length: 0, ..header(&[]) },
            PutHeader { sealed_length: 80, ..header(&[]) },
            PutHeader { sealed_length: u64::MAX, ..header(&[]) },
            PutHeader { sealed_length: MAX_SEALED_BYTES + 1, ..header(&[]) },
            header(&["n1"]),
            header(&["n2", "n2"]),
            header(&["N2"]),
            header(&many),
        ] {
            assert!(parse(bad.clone()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn odd_request_ids_are_replaced() {
        for odd in ["", "a b", "a\nb", &"x".repeat(200)] {
            let order = parse(PutHeader { request_id: odd.into(), ..header(&[]) }).unwrap();
            assert_ne!(order.request_id.as_str(), odd);
        }
    }
}
