//! One of those that `dfsctl bench s3` compares, and the objects that it has stored in this run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_types::{Entropy, OsEntropy};

use super::interface::Interface;
use super::pattern::Pattern;
use super::row::{Operation, Row};
use super::turn::{Load, Stored, Turn};
use crate::CliError;

/// How many objects of a population are drawn for one turn.
const SAMPLE_OBJECTS: usize = 1 << 16;

pub(super) struct Contender {
    pub name: String,
    pub interface: Interface,
    pub bucket: String,
    pids: Vec<u32>,
    /// Its own, so that no content is deduplicated between two buckets of one cluster.
    pattern: Arc<Pattern>,
    /// New in each run, so that nothing is overwritten.
    pub prefix: String,
    /// By folder.
    stored: BTreeMap<String, Vec<Stored>>,
}

impl Contender {
    pub fn new(name: String, interface: Interface, pids: Vec<u32>, bucket: String) -> Self {
        let prefix = format!("rows/{:08x}", u32::from_be_bytes(OsEntropy.array()));
        Self {
            name,
            interface,
            bucket,
            pids,
            pattern: Arc::new(Pattern::new()),
            prefix,
            stored: BTreeMap::new(),
        }
    }

    /// How many objects it has put into this folder.
    pub fn stored(&self, folder: &str) -> usize {
        self.stored.get(folder).map_or(0, Vec::len)
    }

    /// The name of a folder that it has not used.
    pub fn new_folder(&self) -> String {
        format!("new{}", self.stored.len())
    }

    /// How many objects its server is to hold before this row is measured, if it is set. Listings and cold gets have their own.
    pub fn population(&self, row: &Row) -> Option<usize> {
        match (&self.interface, row.operation) {
            (Interface::Sdk(_), _) | (_, Operation::List { .. } | Operation::ColdGet | Operation::Mix) => {
                None
            }
            (Interface::S3(server), _) => server.objects,
        }
    }

    /// One turn. Gets and heads go round the first `working_set` objects of the folder. With a population they go round a
    /// new random sample of all its objects, so that no turn finds those of the one before in a cache.
    pub async fn run(
        &mut self,
        row: &Row,
        folder: String,
        working_set: usize,
        time: Duration,
        max_requests: usize,
    ) -> Result<Turn, CliError> {
        let prefix = format!("{}/{folder}/", self.prefix);
        let sampled = working_set > 0 && self.population(row).is_some();
        let stored = self.stored.entry(folder).or_default();
        let working_set = match sampled {
            true => sample(stored),
            false => stored.iter().take(working_set).cloned().collect(),
        };
        let load = Load {
            interface: self.interface.clone(),
            pattern: Arc::clone(&self.pattern),
            bucket: self.bucket.clone(),
            prefix,
            row: row.clone(),
            working_set,
            time,
            max_requests,
        };
        let named = |mut error: CliError| {
            error.message = format!("{} at {}: {}", self.name, row.name, error.message);
            error
        };
        let mut turn = load.run(&self.pids).await.map_err(named)?;
        turn.failures.first_error = turn.failures.first_error.map(named);
        stored.append(&mut turn.stored);
        Ok(turn)
    }
}

/// Drawn with replacement.
fn sample<T: Clone>(all: &[T]) -> Vec<T> {
    let draw = |_| usize::from_ne_bytes(OsEntropy.array()).checked_rem(all.len());
    (0..SAMPLE_OBJECTS).filter_map(draw).map(|index| all[index].clone()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_start_of_a_sample_covers_the_whole_population() {
        let all: Vec<usize> = (0..1_000_000).collect();
        let tenths: BTreeSet<usize> = sample(&all)[..1000].iter().map(|index| index / 100_000).collect();
        assert_eq!(tenths.len(), 10);
        assert!(sample::<usize>(&[]).is_empty());
    }
}
