//! Appends the missing versions of one key, in their order.
//!
//! A version that fails holds up the newer ones, because it could not be put before them later. The operator may skip it
//! instead. If it is the current one, the key is hidden, so that no reader takes an older version for it.

use std::cell::RefCell;

use dfs_client::FileRef;
use dfs_client::v1::{self, FileInfo, Versioning};
use tool_kit::CliError;

use super::Importer;
use super::absent::{Absence, DeletedFile};
use super::hiding::may_hide;
use super::page::SourceVersion;
use super::pass::{Histories, PassMode, is_fatal};
use super::plan::{KeyPlan, PLACEHOLDER_ID, plan};
use super::report::{ImportReport, KeyState};

/// The codes of errors that can be the fault of one version: the source's, and the cluster's refusal of its name or attributes.
const SKIPPABLE: [&str; 6] =
    ["s3", "failed", "integrity", "invalid_argument", "invalid_name", "limit_exceeded"];

/// The newest version of a key here.
#[derive(Clone, Copy, Default)]
struct Head {
    version: u64,
    unix_ms: u64,
    is_imported_content: bool,
}

impl Head {
    fn of(info: &FileInfo) -> Self {
        let is_imported_content = !info.deleted && info.origin.is_some();
        Self { version: info.version, unix_ms: info.last_modified_ms(), is_imported_content }
    }
}

impl Importer<'_> {
    pub(super) async fn import_key(
        &self,
        histories: &Histories,
        mode: PassMode<'_>,
        report: &RefCell<ImportReport>,
    ) -> Result<(), CliError> {
        let Histories { key, source, here } = histories;
        let (path, salvages) = (self.path(key), matches!(mode, PassMode::Salvage(_)));
        let imported = here.last().filter(|info| Head::of(info).is_imported_content);
        let absence = match imported.filter(|_| source.is_empty()) {
            Some(head) => self.absence(key, head).await?,
            None => Absence::Unknown,
        };
        report.borrow_mut().files_here += u64::from(imported.is_some() && !salvages);
        if self.source.is_minio && !salvages && source.last().is_some_and(may_hide) {
            report.borrow_mut().may_hide.push(path.clone());
        }
        let mut source = source.as_slice();
        match (&absence, imported, mode) {
            (Absence::Hidden(current), Some(head), _) => {
                if !salvages {
                    report.borrow_mut().unlisted(&path, head.version);
                }
                source = std::slice::from_ref(current);
            }
            // What an earlier `finish` has left belongs to the bucket's users.
            (Absence::Deleted, Some(head), PassMode::Copy(survey))
                if survey.pending.is_some() && head.updated_unix_ms > survey.settled_unix_ms =>
            {
                report.borrow_mut().deleted(DeletedFile { path, version: head.version });
                return Ok(());
            }
            _ if salvages || !source.is_empty() => {}
            // A source that lists out of order may still come to it.
            _ if self.source.has_key(self.source.main_listing(), key).await? => return Ok(()),
            _ => {}
        }
        let plan = plan(source, here, !self.source.has_versions());
        let mut outcome = Ok(());
        if !salvages {
            report.borrow_mut().compared(&path, &plan);
            outcome = plan.conflict.map_or(Ok(()), |why| Err(conflict(why, &plan)));
        }
        let (PassMode::Copy(survey) | PassMode::Salvage(survey)) = mode else {
            plan.missing.iter().for_each(|version| report.borrow_mut().would_copy(&path, version));
            return outcome;
        };

        let (mut head, mut arrived) = (here.last().map(Head::of).unwrap_or_default(), Vec::new());
        let mut gives_up = salvages && plan.conflict.is_some();
        for version in plan.missing {
            match self.transfer(version, head.version).await {
                Ok(imported) => {
                    let is_imported_content = !version.marker;
                    head = Head { version: imported.version, unix_ms: version.unix_ms, is_imported_content };
                    arrived.push((version, imported.version));
                    report.borrow_mut().copied(&path, version, &imported);
                }
                Err(error) => {
                    if !((salvages || self.options.skip_unreadable) && self.may_skip(key, &error).await) {
                        outcome = Err(of_version(version, error));
                        break;
                    }
                    report.borrow_mut().skip(&path, version, error.message);
                    gives_up = true;
                }
            }
        }

        // The number here of the source's current version.
        let newest = arrived.last().or(plan.present.last());
        let current = newest.filter(|(version, _)| source.last().is_some_and(|last| last.id == version.id));
        let current = current.map(|(_, number)| *number);
        let is_disputed = arrived.is_empty() && report.borrow().state_of(&path) == Some(KeyState::Disputed);
        if is_disputed || (gives_up && current != Some(head.version)) {
            if head.is_imported_content {
                self.hide(&path, head).await?;
                report.borrow_mut().hid(&path, head.version);
            }
        } else if current.is_some() && plan.conflict.is_none() {
            for number in &plan.placeholders {
                self.client.delete_as(FileRef::from(&path).at_version(*number), Default::default()).await?;
            }
        }

        let settled = here.iter().filter(|info| info.updated_unix_ms <= survey.settled_unix_ms);
        let settled = settled.map(|info| info.version).max().filter(|_| !self.options.recheck).unwrap_or(0);
        let older = plan.present.iter().filter(|(_, number)| !salvages && *number > settled);
        let all = older.map(|copy| (copy, false)).chain(arrived.iter().map(|copy| (copy, true)));
        for (&(version, number), is_new) in all.filter(|((version, _), _)| !version.marker) {
            match survey.visit(self, version, number, is_new).await {
                Ok(()) => {}
                Err(error) if salvages && !is_fatal(&error) => {
                    report.borrow_mut().fail(path.clone(), KeyState::Failed, of_version(version, error));
                }
                Err(error) => outcome = outcome.and(Err(of_version(version, error))),
            }
        }
        outcome
    }

    /// Whether the fault is that version's own. Nothing is skipped for an outage, or for credentials that have expired.
    async fn may_skip(&self, key: &str, error: &CliError) -> bool {
        SKIPPABLE.contains(&error.code) && self.source.has_key(self.source.main_listing(), key).await.is_ok()
    }

    /// Without versioning the file is deleted, as the source's newer one would have replaced it.
    async fn hide(&self, path: &str, head: Head) -> Result<(), CliError> {
        let has_versions = self.client.bucket(&self.bucket).await?.versioning() == Versioning::On;
        let origin = v1::Origin { version_id: PLACEHOLDER_ID.to_owned(), unix_ms: head.unix_ms };
        let origin = has_versions.then_some(origin);
        let request = v1::DeleteRequest { origin, if_version: Some(head.version), ..Default::default() };
        self.client.delete_as(path.to_owned(), request).await?;
        Ok(())
    }
}

fn conflict(why: &str, plan: &KeyPlan<'_>) -> CliError {
    CliError::failed(why).with_hint(match plan.only_here.is_empty() {
        true => "compare the two histories. A key that is removed here is imported afresh",
        false => "this key has versions that the source lacks. Save them; a key that is removed here is imported afresh",
    })
}

fn of_version(version: &SourceVersion, error: CliError) -> CliError {
    CliError { message: format!("version {}: {}", version.id, error.message), ..error }
}
