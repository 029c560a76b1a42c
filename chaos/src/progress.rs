//! How far a run has come, over all its starts. It finds the record of the same command on the same [`Subject`], adds outcomes
//! while the subject stays the same, and words the verdict. Where no record can be kept, the scenarios run all the same.

use std::collections::BTreeMap;

use chaos::{Scenario, is_full_size};

use crate::record::{Entry, Outcome, Record};
use crate::subject::Subject;

/// In the clone, where git ignores it and `make clean` deletes it.
const RECORDS: &str = "target/scenario-runs";

pub struct Progress {
    /// `None` if it is unknown, or has changed since the start.
    subject: Option<Subject>,
    record: Option<Record>,
    outcomes: BTreeMap<String, Outcome>,
    planned: usize,
    size: &'static str,
    seed: String,
}

impl Progress {
    pub fn resume(planned: &[&Scenario], seed: Option<u64>, at_once: usize) -> Self {
        let size = if is_full_size() { "full" } else { "small" };
        let seed = seed.map_or("drawn".to_owned(), |seed| seed.to_string());
        let subject = Subject::current().inspect_err(warn).ok();
        let opened = subject.as_ref().and_then(|Subject { checkout, commit, digest, .. }| {
            let names: Vec<&str> = planned.iter().map(|scenario| scenario.name).collect();
            let key = blake3::hash(format!("{digest} {names:?} {at_once}").as_bytes()).to_hex();
            let path = checkout.join(RECORDS).join(format!("{commit}-{size}-{seed}-{}.jsonl", &key[..16]));
            println!("record: {}", path.display());
            Record::open(&path).inspect_err(warn).ok()
        });
        let (record, outcomes) = opened.unzip();
        let outcomes = outcomes.unwrap_or_default();
        let progress = Self { subject, record, outcomes, planned: planned.len(), size, seed };
        if !progress.outcomes.is_empty() {
            println!("resuming: {}; to begin anew, delete the record", progress.counts());
        }
        progress
    }

    pub fn outcome_of(&self, scenario: &Scenario) -> Option<Outcome> {
        self.outcomes.get(scenario.name).cloned()
    }

    pub fn add(&mut self, outcome: Outcome) {
        // Scenarios read scripts and documents from the clone while they run.
        if self.subject.take_if(|subject| !Subject::current().is_ok_and(|now| now == *subject)).is_some() {
            eprintln!("warning: the clone or the programs have changed, so no further result is recorded");
        }
        self.outcomes.insert(outcome.name.clone(), outcome.clone());
        if self.subject.is_some() {
            self.append(&Entry::Scenario(outcome));
        }
    }

    /// The name and the last lines of each scenario that failed.
    pub fn failures(&self) -> impl Iterator<Item = (&str, &str)> {
        self.outcomes
            .values()
            .filter_map(|outcome| Some((outcome.name.as_str(), outcome.failure.as_deref()?)))
    }

    /// The last line of a run that is cut off.
    pub fn interrupted(&self) -> String {
        let is_resumable = self.subject.is_some() && self.record.is_some();
        let advice = if is_resumable { "; the same command resumes the run" } else { "" };
        format!("interrupted: {}{advice}", self.counts())
    }

    /// Prints the verdict before it closes the record, so that a cut between the two hides no failure.
    pub fn finish(&mut self) {
        let word = if self.failures().next().is_none() { "ok" } else { "FAILED" };
        let tested = match &self.subject {
            Some(Subject { commit, is_dirty: false, .. }) => format!("commit {commit}"),
            Some(Subject { commit, .. }) => format!("commit {commit} with uncommitted changes"),
            None => "no single commit (see the warning above)".to_owned(),
        };
        let verdict =
            format!("{word} for {tested}, size {}, seed {}: {}", self.size, self.seed, self.counts());
        println!("verdict: {verdict}");
        self.append(&Entry::Verdict(verdict));
    }

    fn counts(&self) -> String {
        let failed = self.failures().count();
        format!("{} of {} scenarios held, {failed} broke", self.outcomes.len() - failed, self.planned)
    }

    fn append(&mut self, entry: &Entry) {
        self.record.take_if(|record| record.append(entry).inspect_err(warn).is_err());
    }
}

fn warn(error: &anyhow::Error) {
    eprintln!("warning: this run keeps no record, and cannot be resumed: {error:#}");
}
