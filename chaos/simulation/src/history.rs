//! What happened in one run: its events, the rare branches that it reached, and the invariant that it violated.

use std::collections::BTreeMap;
use std::fmt;

use crate::catalog::CHUNKS;

/// The chunks to whose story an event belongs, a bit for each.
pub type Subjects = u32;
pub const ALL_CHUNKS: Subjects = Subjects::MAX;
const _: () = assert!(CHUNKS <= Subjects::BITS as usize);

macro_rules! branches {
    (common: $($common:ident)*; rare: $($rare:ident)*;) => {
        /// Something that runs must reach, or their passing would mean little.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Branch { $($common,)* $($rare,)* }

        impl Branch {
            /// Any 25 seeds reach these.
            pub const COMMON: &[Self] = &[$(Self::$common,)*];
            /// Any 1,000 seeds reach these.
            pub const ALL: &[Self] = &[$(Self::$common,)* $(Self::$rare,)*];
        }
    };
}

branches! {
    common: OkToStop Commit Dedup Purge Deletion Orphan NewLocation Trim Doubt Strike Split DropForm Rebuild RecoveryEnded NodeRemoved;
    rare: RefusedPage StaleReceipt RefusedTrim RefusedStrike RefusedSplit RefusedDrop LateTicket OldTerm Merge StrayShardsDecoded
        AppliedAfterLeader LossConfirmed NodeReplaced KnownAbsence GrayFailure Maintenance HungWrite SecondRestore
        InventoryCursor;
}

/// How often each branch was reached.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Coverage(BTreeMap<Branch, u64>);

impl Coverage {
    pub fn add(&mut self, other: &Self) {
        for (branch, count) in &other.0 {
            *self.0.entry(*branch).or_default() += count;
        }
    }

    pub fn count(&self, branch: Branch) -> u64 {
        self.0.get(&branch).copied().unwrap_or(0)
    }

    pub fn unreached(&self, wanted: &[Branch]) -> Vec<Branch> {
        wanted.iter().copied().filter(|branch| self.count(*branch) == 0).collect()
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub chunk: Option<usize>,
    pub text: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Event {
    at_ms: u64,
    subjects: Subjects,
    text: String,
}

/// It ends with the first violation. It is displayed as one line for each event.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct History {
    events: Vec<Event>,
    coverage: Coverage,
    violation: Option<Violation>,
}

impl History {
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// In virtual time.
    pub fn duration_ms(&self) -> u64 {
        self.events.last().map_or(0, |event| event.at_ms)
    }

    /// The invariant that was violated.
    pub fn violation(&self) -> Option<&str> {
        self.violation.as_ref().map(|violation| violation.text.as_str())
    }

    /// The events that concern the chunk of the violation, or all if it is about no chunk.
    pub fn story(&self) -> String {
        let chunk = self.violation.as_ref().and_then(|violation| violation.chunk);
        let concerns = |event: &&Event| chunk.is_none_or(|chunk| event.subjects & (1 << chunk) != 0);
        self.events.iter().filter(concerns).map(Event::to_string).collect::<Vec<_>>().join("\n")
    }

    pub(crate) fn note(&mut self, at_ms: u64, subjects: Subjects, text: String) {
        if self.violation.is_none() {
            let event = Event { at_ms, subjects, text };
            tracing::info!("{event}");
            self.events.push(event);
        }
    }

    pub(crate) fn reach(&mut self, branch: Branch) {
        *self.coverage.0.entry(branch).or_default() += 1;
    }

    pub(crate) fn fail(&mut self, at_ms: u64, violation: Violation) {
        self.note(at_ms, ALL_CHUNKS, format!("VIOLATED: {}", violation.text));
        self.violation.get_or_insert(violation);
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:4}.{:03} {}", self.at_ms / 1000, self.at_ms % 1000, self.text)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.events.iter().try_for_each(|event| writeln!(f, "{event}"))
    }
}
