//! One of those that `dfsctl bench s3` compares, and the objects that it has stored in this run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_types::{Entropy, OsEntropy};

use super::interface::Interface;
use super::pattern::Pattern;
use super::row::Row;
use super::turn::{Load, Stored, Turn};
use crate::CliError;

pub(super) struct Contender {
    pub name: String,
    pub interface: Interface,
    pub bucket: String,
    pids: Vec<u32>,
    /// Its own, so that no content is deduplicated between two buckets of one cluster.
    pattern: Arc<Pattern>,
    /// New in each run, so that nothing is overwritten.
    prefix: String,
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

    /// One turn. Gets and heads go round the first `working_set` objects of the folder.
    pub async fn run(
        &mut self,
        row: &Row,
        folder: String,
        working_set: usize,
        time: Duration,
        max_requests: usize,
    ) -> Result<Turn, CliError> {
        let prefix = format!("{}/{folder}/", self.prefix);
        let stored = self.stored.entry(folder).or_default();
        let load = Load {
            interface: self.interface.clone(),
            pattern: Arc::clone(&self.pattern),
            bucket: self.bucket.clone(),
            prefix,
            row: row.clone(),
            working_set: stored.iter().take(working_set).cloned().collect(),
            time,
            max_requests,
        };
        let mut turn = load.run(&self.pids).await.map_err(|mut error| {
            error.message = format!("{} at {}: {}", self.name, row.name, error.message);
            error
        })?;
        stored.append(&mut turn.stored);
        Ok(turn)
    }
}
