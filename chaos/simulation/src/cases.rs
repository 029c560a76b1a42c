//! Scripted cases: histories that the seeds are unlikely to draw.

use dfs_proto::v1::{self, NodeState};
use metadata_core::query::{self, ChunkView};

use crate::catalog::{self, CHUNKS};
use crate::history::History;
use crate::node::{Condition, StoredCopy, Trouble};
use crate::profile::complete;
use crate::run::{found_cluster, run};
use crate::users::{self, File};
use crate::world::{State, World, sleep_ms};
use crate::{admin, convergence, leader, operator};

/// It is large enough for an erasure code.
const CHUNK: usize = CHUNKS - 1;
/// Longer than any case.
const HOUR_MS: u64 = 3_600_000;

/// A chunk has its replicas on two nodes that drain and reboot, and a stray 2+1 stripe on the others. The parity shard, which
/// the decoder does not read, is rotten. It was listed as good, so the stripe seemed complete and the replicas were deleted.
pub fn rotten_stray_shard() -> History {
    run(0, |world| async move {
        let code = catalog::code((2, 1));
        world.with(|state| {
            (state.profile.nodes, state.profile.domains, state.profile.scrub_ms) = (5, 5, HOUR_MS);
        });
        found_cluster(&world).await;
        world.with(|state| state.set_policy(0, complete(v1::Policy { target: 2, ..Default::default() })));
        sleep_ms(5_000).await;
        users::upload(&world, 0, &File { bucket: 0, chunks: vec![CHUNK] }).await.expect("no fault is on");

        let (holders, others): (Vec<usize>, Vec<usize>) = world.with(|state| {
            let replica = catalog::replica(CHUNK).key;
            (0..state.nodes.len()).partition(|index| state.nodes[*index].disk.contains_key(&replica))
        });
        let shards = catalog::shards(CHUNK, code);
        world.with(|state| {
            holders.iter().for_each(|index| state.stall_drain(*index));
            let conditions = [Condition::Intact, Condition::Intact, Condition::Rotten];
            for ((index, shard), condition) in others.iter().zip(&shards).zip(conditions) {
                state.nodes[*index].disk.insert(shard.key, StoredCopy { epoch: 0, condition });
            }
        });
        // The epoch floor passes the shards, and inventories find all three before any can be listed.
        sleep_ms(120_000).await;
        world.with(|state| {
            state.set_policy(0, complete(v1::Policy::coded(code)));
            holders.iter().for_each(|index| state.afflict(*index, Trouble::Down, HOUR_MS));
        });

        // Repair soon rebuilds the third shard, and then the replicas may go. So the first listing is checked.
        let limit = world.now_ms() + 60_000;
        let has_stripe = |view: ChunkView| view.own_stripe().is_some();
        while world.now_ms() < limit && !world.with(|state| state.chunk(CHUNK)).is_some_and(has_stripe) {
            sleep_ms(1).await;
        }
        world.with(|state| {
            let view = state.chunk(CHUNK).expect("a file refers to it");
            let listed: Vec<_> = view.pieces().map(|(key, _)| key).collect();
            let parity = state.nodes[others[2]].disk.get(&shards[2].key).map(|copy| copy.condition);
            if listed.contains(&shards[2].key) {
                state.fail_chunk(CHUNK, "a rotten shard is listed");
            } else if listed != [view.key, view.key, shards[0].key, shards[1].key] {
                state.fail_chunk(CHUNK, "a replica or an intact shard is not listed");
            } else if parity != Some(Condition::Quarantined) {
                state.fail_chunk(CHUNK, "the rotten shard was not verified");
            }
        });
    })
}

/// Both replicas of a chunk are on nodes that are down, and a stray shard is too damaged to name its chunk. It was purged as an
/// orphan, although its good groups may have been the last ones.
pub fn damaged_stray_shard_of_lost_chunk() -> History {
    run(0, |world| async move {
        world.with(|state| (state.profile.nodes, state.profile.domains) = (5, 5));
        found_cluster(&world).await;
        world.with(|state| state.set_policy(0, complete(v1::Policy { target: 2, ..Default::default() })));
        sleep_ms(5_000).await;
        users::upload(&world, 0, &File { bucket: 0, chunks: vec![CHUNK] }).await.expect("no fault is on");

        let (holders, others): (Vec<usize>, Vec<usize>) = world.with(|state| {
            let replica = catalog::replica(CHUNK).key;
            (0..state.nodes.len()).partition(|index| state.nodes[*index].disk.contains_key(&replica))
        });
        world.with(|state| holders.iter().for_each(|index| state.afflict(*index, Trouble::Down, HOUR_MS)));
        sleep_ms(60_000).await;
        let shard = catalog::shards(CHUNK, catalog::code((2, 1)))[0].key;
        world.with(|state| {
            if !query::has_lost_chunks(&state.log.rows).expect("rows decode") {
                state.fail_chunk(CHUNK, "the chunk is not reported as lost");
            }
            let damaged = StoredCopy { epoch: 0, condition: Condition::Quarantined };
            state.nodes[others[0]].disk.insert(shard, damaged);
        });
        // Several inventories each time.
        sleep_ms(120_000).await;
        world.with(|state| {
            if !state.nodes[others[0]].disk.contains_key(&shard) {
                state.fail_chunk(CHUNK, "a damaged shard of a lost chunk was purged");
            }
            state.nodes.iter_mut().for_each(|node| node.troubles.clear());
        });
        sleep_ms(120_000).await;
        world.with(|state| {
            if state.nodes[others[0]].disk.contains_key(&shard) {
                state.fail_chunk(CHUNK, "a damaged shard stays although no chunk is lost");
            }
        });
    })
}

/// A backup knows half of the nodes as drained. They are resumed, the others drain, and the backup is restored. Their copies
/// stayed unlisted, and the check advised removing them. With `trouble` they cannot be listed for some minutes.
pub fn restore_after_drains(code: Option<(u32, u32)>, trouble: Option<Trouble>) -> History {
    run(0, |world| async move {
        let (first, second) = (["n1", "n2", "n3"], ["n4", "n5", "n6"]);
        let replicas = v1::Policy { target: 2, ..Default::default() };
        six_nodes_with_a_file(&world, replicas).await;
        first.iter().for_each(|name| admin::drain(&world, name).expect("it has joined"));
        sleep_ms(30_000).await;
        world.with(State::back_up);
        first.iter().for_each(|name| admin::resume(&world, name).expect("it runs"));
        second.iter().for_each(|name| admin::drain(&world, name).expect("it has joined"));
        if let Some(numbers) = code {
            world.with(|state| state.set_policy(0, complete(v1::Policy::coded(catalog::code(numbers)))));
        }
        sleep_ms(30_000).await;
        world.with(|state| {
            if let Some(trouble) = trouble {
                (0..first.len()).for_each(|index| state.afflict(index, trouble, 180_000));
            }
            state.restore();
            assert!(!state.safety(CHUNK).listed_pieces_suffice, "the chunk has moved");
        });
        leader::elect(&world);
        world.spawn(operator::attend(world.clone()));
        convergence::become_whole(&world).await;
    })
}

/// Two of six nodes stay down, and a 2+2 stripe has lost one shard. It was never rebuilt, and the check did not say so.
pub fn a_third_stays_down() -> History {
    run(0, |world| async move {
        six_nodes_with_a_file(&world, v1::Policy::coded(catalog::code((2, 2)))).await;
        world.with(|state| {
            for is_empty in [false, true] {
                let index = state.nodes.iter().position(|node| node.disk.is_empty() == is_empty);
                state.afflict(index.expect("four of six have a shard"), Trouble::Down, HOUR_MS);
            }
        });
        sleep_ms(60_000).await;
        let health = world.status().expect("the leader stays").health.unwrap_or_default();
        sleep_ms(70_000).await;
        world.with(|state| {
            if state.chunk(CHUNK).is_none_or(|view| view.present < view.wanted) {
                state.fail_chunk(CHUNK, "the shard is not rebuilt");
            } else if health.findings.iter().all(|finding| finding.code != "repair_waits") {
                state.fail_chunk(CHUNK, "the check did not say that repair waits");
            }
        });
    })
}

/// The only node of a zone loses its large packets, so the first stripes go without that zone. The domain balance tried to move a
/// shard there, timeout after timeout. That held the only slot of the source, whose replicas were never converted. That took a
/// certain order of the conversions, which about half of the seeds had.
pub fn gray_failure_of_a_whole_zone(seed: u64) -> History {
    run(seed, |world| async move {
        world.with(|state| {
            let profile = &mut state.profile;
            (profile.nodes, profile.domains, profile.zones, profile.repair_per_node) = (4, 4, 3, 1);
        });
        found_cluster(&world).await;
        world.with(|state| state.set_policy(0, complete(v1::Policy { target: 2, ..Default::default() })));
        sleep_ms(5_000).await;
        for chunk in 0..CHUNKS {
            let file = File { bucket: 0, chunks: vec![chunk] };
            users::upload(&world, chunk as u64, &file).await.expect("no fault is on");
            world.with(|state| state.files.insert(chunk as u64, file));
        }
        convergence::convert_past_gray_failure(&world, Some("n3")).await;
        world.with(State::end_faults);
        convergence::become_whole(&world).await;
    })
}

async fn six_nodes_with_a_file(world: &World, policy: v1::Policy) {
    world.with(|state| (state.profile.nodes, state.profile.domains) = (6, 6));
    found_cluster(world).await;
    world.with(|state| state.set_policy(0, complete(policy)));
    sleep_ms(5_000).await;
    let file = File { bucket: 0, chunks: vec![CHUNK] };
    users::upload(world, 0, &file).await.expect("no fault is on");
    world.with(|state| state.files.insert(0, file));
    sleep_ms(20_000).await;
}

impl State {
    /// The node drains, and no peer can fetch its copies.
    fn stall_drain(&mut self, index: usize) {
        self.afflict(index, Trouble::CutFromPeers, HOUR_MS);
        let found = query::node(&self.log.rows, self.nodes[index].name.as_str()).expect("rows decode");
        self.set_node_state(&found.expect("it has joined").row, NodeState::Draining);
    }
}
