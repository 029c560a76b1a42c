//! MinIO lists nothing below `data/` while an object `data` has a version or a delete marker, and no request shows whether
//! anything is there. So `finish` names the keys that may hide others, and needs the operator's own list of keys, or a waiver.

use std::cell::RefCell;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;

use super::Importer;
use super::page::SourceVersion;
use super::pass::{Histories, PassMode, is_fatal};
use super::report::{ImportReport, KeyState};
use super::survey::VersionSurvey;
use super::target::TargetListing;

/// Whether an application may also use this key as a folder: it is deleted, empty, or has no file name extension.
pub(super) fn may_hide(newest: &SourceVersion) -> bool {
    let name = newest.key.rsplit('/').next().unwrap_or_default();
    let extension =
        name.rsplit_once('.').filter(|(stem, _)| !stem.is_empty()).map(|(_, extension)| extension);
    let has_extension = extension.is_some_and(|extension| extension.contains(char::is_alphabetic));
    !name.is_empty() && (newest.marker || newest.size == 0 || !has_extension)
}

impl Importer<'_> {
    fn known_keys(&self) -> impl Iterator<Item = &str> {
        let paths = self.options.known_paths.iter();
        paths.filter_map(|path| path.strip_prefix(&self.source.name)?.strip_prefix('/'))
    }

    /// Follows a pass. Copies the current version of each of the operator's keys that no listing has shown.
    pub(super) async fn copy_known_keys(
        &self,
        survey: &VersionSurvey,
        report: ImportReport,
    ) -> Result<ImportReport, CliError> {
        let report = &RefCell::new(report);
        let each = |key| async move {
            match self.copy_unlisted(key, survey, report).await {
                Err(error) if is_fatal(&error) || self.source.s3.is_down() => return Err(error),
                Err(error) => report.borrow_mut().fail(self.path(key), KeyState::Failed, error),
                Ok(()) => {}
            }
            Ok(())
        };
        let keys = stream::iter(self.known_keys()).map(Ok::<_, CliError>);
        keys.try_for_each_concurrent(usize::from(self.options.parallel), each).await?;
        survey.cache.flush().await?;
        Ok(report.take())
    }

    async fn copy_unlisted(
        &self,
        key: &str,
        survey: &VersionSurvey,
        report: &RefCell<ImportReport>,
    ) -> Result<(), CliError> {
        let is_reported = report.borrow().state_of(&self.path(key)).is_some();
        if is_reported || !TargetListing::new(self, key).take(key).await?.is_empty() {
            return Ok(());
        }
        // It is newer than the pass, and the next one brings its whole history. MinIO also lists a hidden key if asked for it alone.
        if !self.is_below_object(key).await? && self.source.has_key(self.source.main_listing(), key).await? {
            return Ok(());
        }
        let lacking = || CliError::failed("it is in the list of --keys, but the source does not describe it");
        let current = match self.current_version(key, 0).await {
            Err(error) if error.is_not_found() => None,
            outcome => outcome?,
        };
        let source = vec![current.ok_or_else(lacking)?];
        let histories = Histories { key: key.to_owned(), source, here: Vec::new() };
        self.import_key(&histories, PassMode::Copy(survey), report).await
    }

    /// Fails the bucket if objects may be missing, and the operator has given no list of its keys.
    pub(super) fn require_accounting(&self, report: &mut ImportReport) {
        if self.known_keys().next().is_some() {
            return;
        }
        let Some(example) = report.may_hide.first().cloned().or_else(|| report.first_unlisted()) else {
            return;
        };
        let message = format!(
            "objects may be missing: MinIO lists nothing below a key that is also an object's name, as at dfs:/{example}"
        );
        let hint = "--keys FILE copies the hidden ones among your application's keys, one on each line. If no application uses \
                    the named keys as folders, add --allow-hidden";
        report.fail(self.path(""), KeyState::Failed, CliError::failed(message).with_hint(hint));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_could_be_a_folder_may_hide_others() {
        let check = |key: &str, size, marker| {
            may_hide(&SourceVersion { key: key.into(), size, marker, ..Default::default() })
        };
        assert!(["data", "a.b/logs", ".git", "app/v1.2"].iter().all(|key| check(key, 1, false)));
        assert!(check("table.parquet", 0, true) && check("table.parquet", 0, false));
        assert!(!check("a/cat.jpg", 1, false) && !check("data/", 0, true));
    }
}
