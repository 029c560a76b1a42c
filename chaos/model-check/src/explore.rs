//! The protocol as a stateright model, and its breadth-first exploration.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use metadata_core::rows::meta::{Field, StateHash};
use stateright::{Checker, Model, Property};

use crate::cluster::{Cluster, Step};
use crate::configurations::{Bounds, Configuration};
use crate::guards::Guard;
use crate::properties::{Mechanism, violation};
use crate::trace;

const SAFETY: &str = "safety";

pub(crate) struct Protocol {
    pub configuration: &'static Configuration,
    pub bounds: Bounds,
    pub removed: Option<Guard>,
    /// What `check_invariants` said of each shape of the metadata.
    pub invariants: Mutex<HashMap<u64, Option<String>>>,
    /// A bit for each [`Mechanism`].
    reached: AtomicU32,
}

impl Protocol {
    fn new(configuration: &'static Configuration, bounds: Bounds, removed: Option<Guard>) -> Self {
        Self { configuration, bounds, removed, invariants: Mutex::default(), reached: AtomicU32::new(0) }
    }

    pub fn has(&self, guard: Guard) -> bool {
        self.removed != Some(guard)
    }

    pub fn reach(&self, mechanism: Mechanism) {
        self.reached.fetch_or(1 << mechanism as u32, Ordering::Relaxed);
    }
}

impl Model for Protocol {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::initial(self)]
    }

    fn actions(&self, cluster: &Cluster, steps: &mut Vec<Step>) {
        cluster.steps(self, steps);
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        cluster.after(self, step)
    }

    /// One for all: with several, stateright searches on and replaces the shortest counterexample by later ones.
    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(SAFETY, |protocol, cluster| violation(protocol, cluster).is_none())]
    }
}

pub struct Exploration {
    pub states: usize,
    /// Steps on the shortest way to the farthest state.
    pub depth: usize,
    /// A shortest one, as text. None: every state within the bounds was visited, and is safe.
    pub counterexample: Option<String>,
    /// What the configuration is meant to exercise, and did not.
    pub unreached: Vec<Mechanism>,
}

/// Explores on one thread, so the result is the same each time. `progress` gets the number of states now and then.
pub fn explore(
    configuration: &'static Configuration,
    bounds: Bounds,
    removed: Option<Guard>,
    progress: &mut dyn FnMut(usize),
) -> Exploration {
    let mut checker = Protocol::new(configuration, bounds, removed).checker().threads(1).spawn_bfs();
    for thread in checker.handles() {
        while !thread.is_finished() {
            progress(checker.unique_state_count());
            std::thread::sleep(Duration::from_millis(20));
        }
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }
    let reached = checker.model().reached.load(Ordering::Relaxed);
    Exploration {
        states: checker.unique_state_count(),
        depth: checker.max_depth() - 1,
        counterexample: checker
            .discovery(SAFETY)
            .map(|path| trace::render(checker.model(), &path.into_vec())),
        unreached: configuration
            .must_reach
            .iter()
            .copied()
            .filter(|one| reached & (1 << *one as u32) == 0)
            .collect(),
    }
}

/// Searches without merging states that differ in any row or position. Returns how many states and how many fingerprints it
/// met. If [`explore`] finds fewer than the latter, the fingerprint leaves out something that matters.
pub fn fingerprints(configuration: &'static Configuration, bounds: Bounds) -> (usize, usize) {
    let protocol = Protocol::new(configuration, bounds, None);
    let (mut open, mut exact, mut merged) = (protocol.init_states(), BTreeSet::new(), BTreeSet::new());
    while let Some(cluster) = open.pop() {
        let rows = cluster.metadata.rows.row::<StateHash>(&Field).unwrap_or_default().hash;
        if exact.insert((cluster.fingerprint(), rows, cluster.disks, cluster.tickets, cluster.jobs.clone())) {
            merged.insert(cluster.fingerprint());
            open.extend(protocol.next_states(&cluster));
        }
    }
    (exact.len(), merged.len())
}
