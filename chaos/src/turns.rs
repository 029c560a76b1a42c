//! Which scenarios run at the same time. All wait here from the beginning, in the order in which they should run. Whenever
//! there is room, the first of them that fits begins.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use chaos::{Need, Scenario, Weight};

fn slots_of(scenario: &Scenario) -> usize {
    match scenario.weight {
        Weight::Light => 1,
        Weight::Busy => 2,
        Weight::Alone => usize::MAX,
    }
}

fn fits(next: &Scenario, running: &[&Scenario], slots: usize) -> bool {
    let wanted = running.iter().fold(slots_of(next), |sum, one| sum.saturating_add(slots_of(one)));
    let has_engine = |scenario: &Scenario| scenario.needs.contains(&Need::ContainerEngine);
    let waits_for_engine = has_engine(next) && running.iter().copied().any(has_engine);
    running.is_empty() || !waits_for_engine && wanted <= slots
}

pub struct Turns {
    slots: usize,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    waiting: Vec<&'static Scenario>,
    running: Vec<&'static Scenario>,
}

/// The scenario runs until this is dropped.
pub struct Turn<'a> {
    turns: &'a Turns,
    name: &'static str,
}

impl Turns {
    /// Each of these scenarios must come to [`Turns::wait`] once, in a thread of its own.
    pub fn new(waiting: Vec<&'static Scenario>, slots: usize) -> Self {
        Self { slots, state: Mutex::new(State { waiting, running: Vec::new() }), changed: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when it is this scenario's turn.
    pub fn wait(&self, name: &str) -> Turn<'_> {
        let mut state = self.state();
        loop {
            let next = state.waiting.iter().position(|one| fits(one, &state.running, self.slots));
            if let Some(next) = next.filter(|next| state.waiting[*next].name == name) {
                let scenario = state.waiting.remove(next);
                state.running.push(scenario);
                // There may be room for another one.
                self.changed.notify_all();
                return Turn { turns: self, name: scenario.name };
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.turns.state();
        state.running.retain(|scenario| scenario.name != self.name);
        self.turns.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIGHT: &Scenario = &Scenario { name: "light", ..Scenario::DEFAULT };
    const BUSY: &Scenario = &Scenario { name: "busy", weight: Weight::Busy, ..Scenario::DEFAULT };
    const ALONE: &Scenario = &Scenario { name: "alone", weight: Weight::Alone, ..Scenario::DEFAULT };
    const ENGINE: &Scenario = &Scenario { name: "engine", needs: &[Need::ContainerEngine], ..*BUSY };

    #[test]
    fn who_fits_beside_whom() {
        let cases: [(&Scenario, &[&Scenario], bool); 10] = [
            (ALONE, &[], true),
            (ALONE, &[LIGHT], false),
            (LIGHT, &[ALONE], false),
            (LIGHT, &[BUSY, BUSY, LIGHT], true),
            (BUSY, &[BUSY, BUSY, LIGHT], false),
            (BUSY, &[BUSY, BUSY], true),
            (LIGHT, &[BUSY, BUSY, BUSY], false),
            (ENGINE, &[BUSY, LIGHT], true),
            (ENGINE, &[ENGINE], false),
            (BUSY, &[ENGINE], true),
        ];
        for (case, (next, running, expected)) in cases.into_iter().enumerate() {
            assert_eq!(fits(next, running, 6), expected, "case {case}");
        }
        assert!(fits(BUSY, &[], 1), "one at a time");
    }

    #[test]
    fn all_get_their_turn() {
        let turns = Turns::new(chaos::SCENARIOS.iter().collect(), 3);
        std::thread::scope(|scope| {
            for scenario in chaos::SCENARIOS {
                let turns = &turns;
                scope.spawn(move || drop(turns.wait(scenario.name)));
            }
        });
        let state = turns.state();
        assert!(state.waiting.is_empty() && state.running.is_empty());
    }
}
