//! A recovery counts on a log that grows by at most 512 entries a second, and fast disks allow thousands.

use dfs_proto::v1;
use dfs_types::limits::RECOVERY_ENTRIES_PER_SECOND;
use dfs_types::{Clock as _, Position, SystemClock};
use futures::future::join_all;
use tokio::time::Instant;

use super::group::Group;
use super::toy::tick;
use crate::recovery::new_group::first_index;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_after_a_recovery_stays_below_the_next_recovery() {
    let now = || SystemClock::new().unix_millis();
    let mut group = Group::formed(&["m1", "m2"]).await;
    let backup = Position(group.propose(tick(1)).await.position).log_index();
    group.agree().await;
    group.kill("m2").await;
    let first = v1::Entry { format: 1, commands: vec![tick(0)] };
    group.at("m1").recover(&["m2".to_owned()].into(), first, now()).await.unwrap();
    group.kill("m1").await;
    group.start("m1").await;

    let index = || async { Position(group.propose(tick(1)).await.position).log_index() };
    let before = index().await;
    let began = Instant::now();
    let writer = || async {
        let mut last = 0;
        for _ in 0..200 {
            last = index().await;
        }
        last
    };
    let last = join_all([writer(), writer(), writer()]).await.into_iter().max().unwrap();
    let allowed = began.elapsed().as_millis() as u64 * RECOVERY_ENTRIES_PER_SECOND / 1000 + 2;
    assert!(last - before <= allowed, "{} entries in {:?}", last - before, began.elapsed());
    assert!(last < first_index(backup, now()).unwrap());
    group.end().await;
}
