//! Leaderships. Each has a replica manager of its own with all its workers, which go on for a while after it was replaced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use background_work::{WorkerState, Workers};
use dfs_proto::v1::{self, command::Kind};
use dfs_types::{Clock, DfsError, Entropy, ErrorCode, Incarnation, MonotonicMillis, Secret};
use replica_manager::{NodeSecrets, ReplicaManager, ScanMode, Seam};
use tokio::time::Instant;

use crate::log::MemberLog;
use crate::network::Network;
use crate::random::Random;
use crate::world::{Leadership, State, World, sleep_ms};

pub const UNIX_START_MS: u64 = 1_800_000_000_000;
const TICK_MS: u64 = 1_000;

/// Holds an election for the term that has just begun.
pub fn elect(world: &World) {
    world.spawn(lead(world.clone(), world.with(|state| state.log.term)));
}

async fn lead(world: World, term: u64) {
    world.pause(200..=3_000).await;
    if world.with(|state| state.log.term != term) {
        return;
    }
    let (settings, seed) = world.with(|state| (state.profile.settings(), state.random.draw()));
    let machine = Arc::new(Machine { world: world.clone(), random: Mutex::new(Random::new(seed)) });
    let seam = Seam {
        log: Arc::new(MemberLog { world: world.clone(), term }),
        nodes: Arc::new(Network { world: world.clone(), term }),
        secrets: machine.clone(),
        clock: machine.clone(),
        entropy: machine,
        scans: ScanMode::Inline,
    };
    let manager = ReplicaManager::new(settings, seam);
    manager.begin_leading(term).expect("rows decode");
    let workers = Workers::drifting(Default::default());
    manager.start_workers(term, &workers);
    world.with(|state| {
        state.announce(format!("the leader of term {term} begins"));
        let since_ms = state.now_ms();
        state.leader =
            Some(Leadership { manager, since_ms, heard_ms: BTreeMap::new(), missed: BTreeMap::new() });
    });
    loop {
        sleep_ms(TICK_MS).await;
        if !world.with(|state| state.tick(term, &workers)) {
            break;
        }
    }
    world.pause(0..=8_000).await;
    workers.finish(Instant::now() + Duration::from_secs(2)).await;
}

impl State {
    /// False if the term is over.
    fn tick(&mut self, term: u64, workers: &Workers) -> bool {
        for worker in workers.statuses() {
            if worker.state == WorkerState::Failed {
                self.fail(None, format!("the worker {} panicked", worker.name));
            }
        }
        self.log.term == term
            && self.apply(Kind::Tick(v1::Tick { millis: TICK_MS, ..Default::default() })).is_ok()
    }
}

/// The clock, the randomness and the keyring of one metadata server.
struct Machine {
    world: World,
    random: Mutex<Random>,
}

impl Clock for Machine {
    fn monotonic_millis(&self) -> MonotonicMillis {
        self.world.with(|state| {
            state.must_not_spin();
            state.now_ms()
        })
    }

    fn unix_millis(&self) -> u64 {
        UNIX_START_MS + self.monotonic_millis()
    }
}

impl Entropy for Machine {
    fn fill(&self, bytes: &mut [u8]) {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).fill(bytes);
    }
}

impl NodeSecrets for Machine {
    fn wrap(&self, _: &Incarnation, secret: &Secret<32>) -> Vec<u8> {
        secret.expose().to_vec()
    }

    fn unwrap(&self, _: &Incarnation, wrapped: &[u8]) -> Result<Secret<32>, DfsError> {
        Secret::from_slice(wrapped).ok_or_else(|| DfsError::new(ErrorCode::Internal, "no secret of a node"))
    }
}
