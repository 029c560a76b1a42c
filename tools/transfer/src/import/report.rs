//! What a run of an import has done, and what needs the operator.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;

use serde::Serialize;
use tool_kit::batch::Failure;
use tool_kit::{CliError, format};

use super::absent::DeletedFile;
use super::access::AccessSummary;
use super::page::{NULL_ID, SourceVersion};
use super::pending::LockSummary;
use super::plan::KeyPlan;
use super::transfer::ImportedVersion;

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
    /// Files that a source without versioning has deleted. `finish` moves them to the trash.
    pub deleted_at_source: BoundedList<ReportedVersion>,
    /// Objects that the source has and no longer lists, with the version that they had here.
    pub unlisted: BoundedList<ReportedVersion>,
    /// Paths below which the source may have objects that it does not list.
    pub may_hide: BoundedList<String>,
    pub read_twice: BoundedList<ReportedVersion>,
    /// Versions that are left out, while newer ones are here.
    pub skipped: BoundedList<MissingVersion>,
    /// Versions that are not the source's current one, which is missing. Their keys read as deleted.
    pub hidden: BoundedList<ReportedVersion>,
    /// In a dry run: missing versions in an archive's storage class.
    pub archived: BoundedList<MissingVersion>,
    /// Versions whose tags an earlier run has read, at a source whose listing may not show a change of them.
    pub not_rechecked: u64,
    pub locks: Option<LockSummary>,
    pub access: Option<AccessSummary>,
    /// `finish` sets `IgnorePublicAcls`.
    pub ignores_public_acls: bool,
    /// The import was reopened, and the bucket lacks `IgnorePublicAcls`.
    #[serde(skip)]
    pub(super) honours_public_acls: bool,
    pub map: Option<PathBuf>,
    pub seconds: f64,
    /// All of `deleted_at_source`.
    #[serde(skip)]
    pub(super) deletions: Vec<DeletedFile>,
    /// Keys whose current version was an imported one when the pass began.
    #[serde(skip)]
    pub(super) files_here: u64,
    #[serde(skip)]
    accepts_skipped: bool,
    /// By a hash of the path, because there may be millions.
    #[serde(skip)]
    states: HashMap<u64, KeyState>,
    #[serde(skip)]
    hasher: RandomState,
}

/// Why a key here may differ from the source's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyState {
    /// Its newest version here is one that the source lacks.
    Kept,
    /// This run has given up versions of it.
    Skipped,
    Failed,
    /// The source's two listings disagree.
    Disputed,
}

#[derive(Serialize)]
pub struct MissingVersion {
    path: String,
    source_version_id: String,
    reason: String,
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

    pub(super) fn first(&self) -> Option<&T> {
        self.items.first()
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
    pub(super) fn new(bucket: &str, accepts_skipped: bool) -> Self {
        Self { bucket: bucket.to_owned(), accepts_skipped, ..Self::default() }
    }

    pub(super) fn state_of(&self, path: &str) -> Option<KeyState> {
        self.states.get(&self.hasher.hash_one(path)).copied()
    }

    fn mark(&mut self, path: &str, state: KeyState) {
        let known = self.states.entry(self.hasher.hash_one(path)).or_insert(state);
        *known = state.max(*known);
    }

    pub(super) fn compared(&mut self, path: &str, plan: &KeyPlan<'_>) {
        self.unchanged += plan.present.len() as u64;
        for info in &plan.only_here {
            let source_version_id = info.origin.as_ref().map(|origin| origin.version_id.clone());
            self.only_here.push(ReportedVersion {
                path: path.to_owned(),
                version: info.version,
                source_version_id,
            });
        }
        if plan.keeps_head() {
            self.mark(path, KeyState::Kept);
        }
        for version in &plan.gaps {
            self.skipped.push(missing(path, version, "newer versions have arrived without it".to_owned()));
        }
    }

    pub(super) fn deleted(&mut self, file: DeletedFile) {
        self.mark(&file.path, KeyState::Kept);
        self.deletions.push(file);
    }

    /// Lists the files that the source has deleted. Unless they `go`, they are kept here.
    pub(super) fn name_deletions(&mut self, go: bool) {
        let list = if go { &mut self.deleted_at_source } else { &mut self.only_here };
        for DeletedFile { path, version } in &self.deletions {
            let source_version_id = Some(NULL_ID.to_owned());
            list.push(ReportedVersion { path: path.clone(), version: *version, source_version_id });
        }
        self.deletions.retain(|_| go);
    }

    pub(super) fn unlisted(&mut self, path: &str, version: u64) {
        self.unlisted.push(ReportedVersion { path: path.to_owned(), version, source_version_id: None });
    }

    pub(super) fn first_unlisted(&self) -> Option<String> {
        self.unlisted.first().map(|item| item.path.clone())
    }

    pub(super) fn would_copy(&mut self, path: &str, version: &SourceVersion) {
        self.count(version);
        if version.archived {
            self.archived.push(missing(path, version, "its storage class is an archive".to_owned()));
        }
    }

    pub(super) fn copied(&mut self, path: &str, version: &SourceVersion, copy: &ImportedVersion) {
        self.count(version);
        if copy.read_twice {
            let source_version_id = Some(version.id.clone());
            self.read_twice.push(ReportedVersion {
                path: path.to_owned(),
                version: copy.version,
                source_version_id,
            });
        }
    }

    fn count(&mut self, version: &SourceVersion) {
        self.versions += u64::from(!version.marker);
        self.delete_markers += u64::from(version.marker);
        self.bytes = self.bytes.saturating_add(version.size);
    }

    pub(super) fn skip(&mut self, path: &str, version: &SourceVersion, reason: String) {
        self.skipped.push(missing(path, version, reason));
        self.mark(path, KeyState::Skipped);
    }

    pub(super) fn hid(&mut self, path: &str, version: u64) {
        self.hidden.push(ReportedVersion { path: path.to_owned(), version, source_version_id: None });
    }

    pub(super) fn fail(&mut self, path: String, state: KeyState, error: CliError) {
        self.mark(&path, state);
        self.failed.push(Failure::new(path, error));
    }

    /// Whether something is missing that the operator has not given up.
    pub(super) fn is_incomplete(&self) -> bool {
        self.failed.count > 0 || (self.skipped.count > 0 && !self.accepts_skipped)
    }

    pub fn text(&self) -> String {
        let Self { versions, delete_markers, unchanged, bucket, .. } = self;
        let (verb, size) = (if self.dry_run { "would copy" } else { "copied" }, format::size(self.bytes));
        let mut text = format!(
            "{verb} {versions} versions ({size}) and {delete_markers} delete markers to dfs://{bucket}/; {unchanged} were there already"
        );
        let version = |item: &ReportedVersion| format!("dfs:/{}, version {}", item.path, item.version);
        text += &self.read_twice.section("read twice, because the ETag cannot be recomputed", version);
        text += &self.only_here.section("not at the source, and kept here", version);
        let going = if self.finished { "moved" } else { "to be moved" };
        text += &self
            .deleted_at_source
            .section(&format!("deleted at the source, and {going} to the trash"), version);
        text += &self.unlisted.section(
            "hidden at the source by an object with the name of their folder, so others beside them may be missing here",
            |item| format!("dfs:/{}", item.path),
        );
        text +=
            &self.may_hide.section("may hide objects, if an application also uses them as folders", |path| {
                format!("dfs:/{path}")
            });
        text +=
            &self.failed.section("keys that failed", |item| format!("dfs:/{}: {}", item.path, item.message));
        let absent = |item: &MissingVersion| {
            format!("dfs:/{}, the source's version {}: {}", item.path, item.source_version_id, item.reason)
        };
        text += &self.archived.section("archived, and unreadable unless restored at the source", absent);
        text += &self.skipped.section("skipped", absent);
        text += &self.hidden.section("hidden, because the current version is missing", version);
        if self.not_rechecked > 0 {
            text += &format!(
                "\ntags as an earlier run read them (--recheck reads them again): {} versions",
                self.not_rechecked
            );
        }
        text.extend(self.access.iter().map(|access| format!("\n{access}")));
        if self.ignores_public_acls {
            text += "\npublic ACLs: ignored (IgnorePublicAcls), so an upload with public-read stays private";
        }
        if self.honours_public_acls {
            text += "\npublic ACLs: IgnorePublicAcls was off before this run, so an upload with public-read may be published";
        }
        text.extend(self.locks.iter().map(|locks| format!("\n{locks}")));
        text.extend(self.map.iter().map(|map| format!("\nold and new version ids are in {}", map.display())));
        if self.finished {
            text += "\nthe import is finished";
        }
        text
    }

    /// An error if something is missing, unless the operator has given it up.
    pub fn outcome(&self) -> Result<(), CliError> {
        if self.finished || !self.is_incomplete() {
            return Ok(());
        }
        let Some(first) = self.failed.items.first() else {
            let message = format!("the import is incomplete: {} versions were skipped", self.skipped.count);
            return Err(CliError::failed(message)
                .with_hint("--skip-unreadable accepts that. A key that is removed here is imported afresh"));
        };
        let next = "the same command tries again; --skip-unreadable does without single versions, and \
                    `dfsctl import finish --allow-incomplete` without all that fails";
        let hint = first.hint.as_ref().map_or_else(|| next.to_owned(), |hint| format!("{hint}\n  {next}"));
        Err(CliError::failed(format!("the import is incomplete: {} of its keys failed", self.failed.count))
            .with_hint(hint))
    }
}

fn missing(path: &str, version: &SourceVersion, reason: String) -> MissingVersion {
    MissingVersion { path: path.to_owned(), source_version_id: version.id.clone(), reason }
}
