//! With the kernel's readahead, hard disks once read 1.4 to 1.8 times the bytes that gets asked for.

use std::sync::Arc;

use dfs_types::limits::{GIB, KIB};
use server_kit::test_folder::TestFolder;

use super::cluster::{TestCluster, chunk};
use crate::store::memory::MemoryStore;

/// A new node takes its disk for slow until it has made six long reads. These gets begin before that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_prefetches_its_own_bytes_once_and_no_others() {
    let cluster = TestCluster::start().await;
    let store = MemoryStore::new(GIB);
    let n1 = cluster.node_in("n1", TestFolder::create(), Arc::new(store.clone())).await;
    n1.server.health().until_ready().await;
    let chunk = chunk(4 << 20, 1);
    cluster.put(&[&n1], &chunk, 5).await;
    let prefetched_kib = async |first_group, groups| {
        let before = store.prefetched().len();
        cluster.get(&n1, cluster.get_grant(&n1, &chunk), &chunk, first_group, groups).await.unwrap();
        store.prefetched()[before..]
            .iter()
            .map(|range| (range.start / KIB, range.end / KIB))
            .collect::<Vec<_>>()
    };
    assert_eq!(prefetched_kib(16, 1).await, []);
    assert_eq!(prefetched_kib(8, 40).await, [(512, 2560), (2560, 3072)]);
    assert_eq!(prefetched_kib(0, 0).await, [(0, 2048), (2048, 4097)]);
}
