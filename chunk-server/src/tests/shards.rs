//! Stripes: what a node does with a client, an order or a shard that is wrong.

use chunk_format::erasure::ShardSet;
use chunk_format::grant::{Allows, Grant};
use chunk_format::seal::SealedChunk;
use dfs_proto::status::from_status;
use dfs_proto::v1::{
    CopyChunkRequest, ForwardTo, ProbeRequest, PutHeader, PutResponse, ShardSource, SplitRequest, StripePut,
    StripeSources,
};
use dfs_types::limits::GIB;
use dfs_types::{ChunkId, DfsError, ErrorCode};

use super::cluster::{REALM, TestCluster, TestNode, chunk, dead_address, key, sign};
use super::control::{copy_of, wire_key};

/// Three nodes, and a chunk with its shards under 2+1.
struct Bench {
    cluster: TestCluster,
    nodes: Vec<TestNode>,
    chunk: SealedChunk,
    shards: ShardSet,
}

impl Bench {
    async fn start() -> Self {
        let cluster = TestCluster::start().await;
        let nodes = vec![cluster.node("n1").await, cluster.node("n2").await, cluster.node("n3").await];
        let chunk = chunk(700_001, 1);
        let shards = ShardSet::split(&chunk, "2+1".parse().unwrap()).unwrap();
        Self { cluster, nodes, chunk, shards }
    }

    fn id(&self, index: usize) -> ChunkId {
        self.shards.shards()[index].id()
    }

    fn at(&self, index: usize, allows: Allows) -> ForwardTo {
        let grant = Grant { realm: REALM.of_shards(), ..self.cluster.grant(&self.nodes[index], 7, allows) };
        ForwardTo { node: Some(self.nodes[index].named()), grant: sign(&grant) }
    }

    fn targets(&self) -> Vec<ForwardTo> {
        (0..3).map(|index| self.at(index, Allows::Put { max_chunks: 8, max_bytes: GIB, serial: 1 })).collect()
    }

    async fn put(
        &self,
        ids: impl IntoIterator<Item = ChunkId>,
        targets: Vec<ForwardTo>,
    ) -> Result<PutResponse, DfsError> {
        let digest = self.shards.stripe().digest(ids).to_vec().into();
        let stripe = Some(StripePut { data_shards: 2, parity_shards: 1, digest, targets });
        let header = PutHeader { stripe, ..self.cluster.put_header(&[&self.nodes[0]], &self.chunk, 7) };
        self.cluster.send(&self.nodes[0], header, &self.chunk.bytes).await
    }

    /// The indices of the shards that the node has, by their trailers.
    async fn held(&self, node: &TestNode) -> Vec<u32> {
        let chunks = self.shards.ids().map(|id| key(&self.chunk).across_stripe(id).into()).collect();
        let request = ProbeRequest { incarnation: node.incarnation.to_vec().into(), chunks, verify: false };
        let described =
            self.cluster.control(node).describe_shards(request).await.unwrap().into_inner().shards;
        assert!(described.iter().all(|shard| shard.chunk_id == self.chunk.id.to_vec()));
        described.iter().map(|shard| shard.index).collect()
    }

    /// The order to make shard 0 from these, each given as its index and the shard that is read for it.
    fn rebuild(&self, expected: ChunkId, sources: &[(u32, usize)]) -> CopyChunkRequest {
        let source = |(index, read): &(u32, usize)| ShardSource {
            index: *index,
            shard_id: self.id(*read).to_vec().into(),
            from: Some(self.at(*read, Allows::Get(vec![self.id(*read)]))),
        };
        let stripe = StripeSources {
            chunk: Some(wire_key(&self.chunk)),
            sealed_length: self.chunk.bytes.len() as u64,
            data_shards: 2,
            parity_shards: 1,
            shards: sources.iter().map(source).collect(),
            make_shard: Some(0),
        };
        CopyChunkRequest {
            realm_id: REALM.of_shards().to_vec().into(),
            chunk_id: expected.to_vec().into(),
            sealed_length: self.shards.stripe().shard_length(0).unwrap(),
            stripe: Some(stripe),
            ..copy_of(&self.chunk, 8, Vec::new())
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_a_witness_only_for_the_shards_that_it_has_computed_and_stored() {
    let bench = Bench::start().await;
    let lie = [bench.id(0), bench.id(1), ChunkId([1; 32])];
    assert_eq!(bench.put(lie, bench.targets()).await.unwrap_err().code, ErrorCode::Integrity);
    let too_few = bench.put(bench.shards.ids(), bench.targets()[..2].to_vec()).await;
    assert_eq!(too_few.unwrap_err().code, ErrorCode::InvalidArgument);
    for node in &bench.nodes {
        assert!(bench.held(node).await.is_empty());
    }

    let mut targets = bench.targets();
    targets[2].node.as_mut().unwrap().address = dead_address();
    let partly = bench.put(bench.shards.ids(), targets).await.unwrap();
    assert_eq!((partly.witness.len(), partly.failures[0].node_id.as_str()), (0, "n3"));

    let whole = bench.put(bench.shards.ids(), bench.targets()).await.unwrap();
    assert!(whole.receipts.len() == 3 && !whole.witness.is_empty());
    for (index, node) in (0..).zip(&bench.nodes) {
        assert_eq!((bench.held(node).await, node.held(&bench.chunk)), (vec![index], None));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_goes_past_a_wrong_shard_and_keeps_only_the_expected_one() {
    let bench = Bench::start().await;
    bench.put(bench.shards.ids(), bench.targets()).await.unwrap();
    let spare = bench.cluster.node("n4").await;
    let mut control = bench.cluster.control(&spare);
    for refused in
        [bench.rebuild(ChunkId([1; 32]), &[(1, 1), (2, 2)]), bench.rebuild(bench.id(0), &[(1, 2), (2, 2)])]
    {
        assert_eq!(from_status(&control.rebuild(refused).await.unwrap_err()).code, ErrorCode::Integrity);
    }
    assert!(bench.held(&spare).await.is_empty());
    control.rebuild(bench.rebuild(bench.id(0), &[(1, 2), (2, 2), (1, 1)])).await.unwrap();
    assert_eq!(bench.held(&spare).await, [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotten_replica_is_quarantined_and_not_encoded() {
    let bench = Bench::start().await;
    let node = &bench.nodes[0];
    bench.cluster.put(&[node], &bench.chunk, 7).await;
    let chunk = Some(copy_of(&bench.chunk, 8, Vec::new()));
    let witness = SplitRequest { chunk, data_shards: 2, parity_shards: 1, targets: Vec::new() };
    let ids = bench.cluster.control(node).split(witness.clone()).await.unwrap().into_inner().shard_ids;
    assert_eq!(ids, bench.shards.ids().map(|id| id.to_vec()).collect::<Vec<_>>());

    node.rot(&bench.chunk, 300_000);
    let split = bench.cluster.control(node).split(SplitRequest { targets: bench.targets(), ..witness }).await;
    assert_eq!(from_status(&split.unwrap_err()).code, ErrorCode::Integrity);
    assert!(node.held(&bench.chunk).unwrap().quarantined && bench.held(node).await.is_empty());
}
