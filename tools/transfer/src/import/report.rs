//! What a run of an import has done, and what needs the operator.

use std::path::PathBuf;

use serde::Serialize;

use super::listing::SourceVersion;
use super::plan::KeyPlan;
use super::survey::LockSummary;
use tool_kit::batch::Failure;
use tool_kit::{CliError, format};

const MAX_LISTED: usize = 100_000;
const MAX_PRINTED: usize = 20;

#[derive(Serialize, Default)]
pub struct ImportReport {
    pub bucket: String,
    pub dry_run: bool,
    pub finished: bool,
    pub versions: u64,
    pub delete_markers: u64,
    pub bytes: u64,
    /// Versions and markers that earlier runs have brought.
    pub unchanged: u64,
    pub failed: BoundedList<Failure>,
    pub only_here: BoundedList<ReportedVersion>,
    pub read_twice: BoundedList<ReportedVersion>,
    pub locks: Option<LockSummary>,
    pub map: Option<PathBuf>,
    pub seconds: f64,
}

#[derive(Serialize)]
pub struct ReportedVersion {
    path: String,
    version: u64,
    source_version_id: Option<String>,
}

/// Counts all items, and keeps the first ones.
#[derive(Serialize)]
pub struct BoundedList<T> {
    pub count: u64,
    items: Vec<T>,
}

impl<T> Default for BoundedList<T> {
    fn default() -> Self {
        Self { count: 0, items: Vec::new() }
    }
}

impl<T> BoundedList<T> {
    pub fn push(&mut self, item: T) {
        self.count += 1;
        if self.items.len() < MAX_LISTED {
            self.items.push(item);
        }
    }

    fn section(&self, title: &str, line: impl Fn(&T) -> String) -> String {
        if self.count == 0 {
            return String::new();
        }
        let mut text = format!("\n{title}: {}", self.count);
        text.extend(
            self.items.iter().take(MAX_PRINTED).map(|item| format!("\n  {}", format::printable(&line(item)))),
        );
        if self.items.len() > MAX_PRINTED {
            text += "\n  ... (--output json lists more)";
        }
        text
    }
}

impl ImportReport {
    pub(super) fn compared(&mut self, plan: &KeyPlan<'_>) {
        self.unchanged += plan.present.len() as u64;
        for info in &plan.only_here {
            let source_version_id = info.origin.as_ref().map(|origin| origin.version_id.clone());
            self.only_here.push(ReportedVersion {
                path: info.path.clone(),
                version: info.version,
                source_version_id,
            });
        }
    }

    pub(super) fn copied(&mut self, version: &SourceVersion) {
        self.versions += u64::from(!version.marker);
        self.delete_markers += u64::from(version.marker);
        self.bytes = self.bytes.saturating_add(version.size);
    }

    pub(super) fn was_read_twice(&mut self, path: String, version: u64, source: &SourceVersion) {
        self.read_twice.push(ReportedVersion { path, version, source_version_id: Some(source.id.clone()) });
    }

    pub fn text(&self) -> String {
        let Self { versions, delete_markers, unchanged, bucket, .. } = self;
        let (verb, size) = (if self.dry_run { "would copy" } else { "copied" }, format::size(self.bytes));
        let mut text = format!(
            "{verb} {versions} versions ({size}) and {delete_markers} delete markers to dfs://{bucket}/; {unchanged} were there already"
        );
        let version = |item: &ReportedVersion| format!("dfs:/{}, version {}", item.path, item.version);
        text += &self.read_twice.section("read twice, because the ETag cannot be recomputed", version);
        text += &self
            .only_here
            .section("gone from the source and kept here (`dfsctl rm --version` deletes one)", version);
        text +=
            &self.failed.section("keys that failed", |item| format!("dfs:/{}: {}", item.path, item.message));
        text.extend(self.locks.iter().map(|locks| format!("\n{locks}")));
        text.extend(self.map.iter().map(|map| format!("\nold and new version ids are in {}", map.display())));
        if self.finished {
            text += "\nthe import is finished";
        }
        text
    }

    /// An error if keys have failed, unless the import was finished in spite of them.
    pub fn outcome(&self) -> Result<(), CliError> {
        let Some(first) = self.failed.items.first().filter(|_| !self.finished) else { return Ok(()) };
        let next =
            "the same command tries again; `dfsctl import finish --allow-incomplete` does without them";
        let hint = first.hint.as_ref().map_or_else(|| next.to_owned(), |hint| format!("{hint}\n  {next}"));
        Err(CliError::failed(format!("the import is incomplete: {} of its keys failed", self.failed.count))
            .with_hint(hint))
    }
}
