//! One run: a cluster is founded and filled, goes through a storm of faults, and must then become whole.

use model_check::bootstrap;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::history::History;
use crate::users::BUCKETS;
use crate::world::{State, World, sleep_ms};
use crate::{convergence, faults, heartbeats, invariants, leader, operator, stopping, users};

const FIRST_FILES: u64 = 8;

/// The same seed gives the same history, as long as the code is the same.
pub fn simulate(seed: u64) -> History {
    run(seed, |world| async move { script(&world).await })
}

/// Ends with the script, or with the first violation.
pub fn run<F>(seed: u64, script: impl FnOnce(World) -> F) -> History
where
    F: Future<Output = ()> + Send + 'static,
{
    // The paused clock jumps to the next timer whenever all tasks wait.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O starts").block_on(async {
        let world = World::new(seed);
        let (running, mut ended) = oneshot::channel::<()>();
        let scripted = script(world.clone());
        world.spawn(async move {
            scripted.await;
            drop(running);
        });
        while ended.try_recv() == Err(TryRecvError::Empty)
            && world.with(|state| state.history.violation().is_none())
        {
            sleep_ms(1_000).await;
        }
        world.with(|state| {
            // The manager refers to the world, which would never be freed.
            state.leader = None;
            std::mem::take(&mut state.history)
        })
    })
}

/// Starts a leader and the profile's nodes, with empty buckets, and watches the invariants.
pub async fn found_cluster(world: &World) {
    let profile = world.with(|state| {
        state.announce(format!("{:?}", state.profile));
        state.apply(bootstrap()).expect("the cluster is founded");
        (0..BUCKETS).for_each(|bucket| state.create_bucket(bucket));
        state.end_term();
        state.profile.clone()
    });
    leader::elect(world);
    (0..profile.nodes).for_each(|index| heartbeats::join(world, Some(1 + index % profile.domains)));
    world.spawn(invariants::watch(world.clone()));
    world.spawn(stopping::watch(world.clone()));
    sleep_ms(5_000).await;
}

async fn script(world: &World) {
    found_cluster(world).await;
    let profile = world.with(|state| state.profile.clone());
    for number in 0..FIRST_FILES {
        users::put(world.clone(), number).await;
    }
    world.pause(0..=3_000).await;

    storm(world, profile.storm_ms).await;
    convergence::become_whole(world).await;
    if profile.ends_with_gray_failure {
        convergence::convert_past_gray_failure(world, None).await;
        world.with(State::end_faults);
        convergence::become_whole(world).await;
    }
    world.with(State::check_rows);
}

async fn storm(world: &World, millis: u64) {
    world.with(|state| {
        state.back_up();
        state.is_stormy = true;
    });
    world.spawn(operator::attend(world.clone()));
    world.spawn(users::tidy_up(world.clone()));
    let (end, mut number) = (world.now_ms() + millis, FIRST_FILES);
    while world.now_ms() < end {
        world.pause(0..=4_000).await;
        if world.with(|state| state.random.percent(40)) {
            faults::inject(world);
        } else {
            users::act(world, number);
            number += 1;
        }
    }
    // A put that has just been spawned begins first.
    sleep_ms(1).await;
    world.with(State::end_faults);
}

impl State {
    pub fn end_faults(&mut self) {
        self.announce("the faults end".to_owned());
        self.is_stormy = false;
        self.nodes.iter_mut().for_each(|node| node.troubles.clear());
    }
}
