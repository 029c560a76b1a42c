//! Repair around doubted copies and shards, in clusters without a spare node.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;

use super::erasure_tests::Cluster;
use crate::rows::ChunkKey;
use crate::testing::{CLUSTER, change};

const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];

fn doubt(cluster: &mut Cluster, key: ChunkKey, node: &str) {
    let changes = vec![change(key, cluster.world.at(node))];
    assert_eq!(cluster.world.ok(CLUSTER, Kind::DoubtLocations(v1::DoubtLocations { changes })).count, 1);
}

#[test]
fn a_doubted_replica_is_replaced_on_its_node_while_a_good_one_is_left() {
    let mut cluster = Cluster::new("a b c");
    cluster.put("photos", "f", 1, &NODES[..3]);
    let key = cluster.key(1);
    doubt(&mut cluster, key, "n1");
    let [order] = &cluster.repair_plan().orders[..] else { panic!("one order") };
    assert_eq!((order.target.as_str(), order.sources.len()), ("n1", 2));
    assert!(!order.sources.contains(&order.target));
    doubt(&mut cluster, key, "n2");
    doubt(&mut cluster, key, "n3");
    assert_eq!(cluster.repair_plan().orders, []);
}

#[test]
fn doubted_shards_are_rebuilt_on_the_nodes_that_lack_them() {
    let mut cluster = Cluster::new("a b c d");
    cluster.set("photos", "2+2");
    assert!(cluster.put_shards("photos", "f", 1, "2+2", &NODES));
    let shards: Vec<ChunkKey> = cluster.chunk(1).shard_views().map(|shard| shard.key).collect();
    doubt(&mut cluster, shards[0], "n1");
    doubt(&mut cluster, shards[1], "n2");
    for present in [1, 2] {
        assert_eq!(cluster.chunk(1).present, present);
        let [order] = &cluster.repair_plan().orders[..] else { panic!("one order") };
        assert!(order.sources.is_empty() && NODES[..2].contains(&order.target.as_str()), "{order:?}");
        cluster.add(order.chunk, order.target.as_str());
    }
    assert_eq!(cluster.chunk(1).present, 3);
}
