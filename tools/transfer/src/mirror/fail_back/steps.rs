//! Carries out what the merge has decided for one key.

use dfs_client::v1::FileInfo;
use dfs_client::{Condition, CopyOptions, ErrorCode, FileRef};
use dfs_types::limits::MAX_KEY_BYTES;
use tool_kit::CliError;

use super::merge::Step;
use crate::mirror::attributes;
use crate::mirror::files::{Side, Transfers, same_content};
use crate::mirror::marker::{Markers, metadata_with};
use crate::mirror::report::stop;

/// A longer end of a name is not taken for an extension.
const MAX_EXTENSION_BYTES: usize = 16;

pub(super) struct Steps<'a> {
    pub site: Side<'a>,
    pub standby: Side<'a>,
    pub markers: &'a Markers,
    pub transfers: &'a Transfers,
    pub dry_run: bool,
    pub site_has_losses: bool,
}

impl Steps<'_> {
    /// What was sent is known by its version at the site, except in a dry run.
    pub fn holder_of_sent(&self) -> Side<'_> {
        if self.dry_run { self.standby } else { self.site }
    }

    /// Both sides have the same content only if the site can read its own.
    pub async fn unless_lost(&self, step: Step, file: Option<&FileInfo>) -> Result<Step, CliError> {
        let keeps_content = matches!(step, Step::Unchanged | Step::Relabel | Step::Mark);
        match file.filter(|_| self.site_has_losses && keeps_content) {
            Some(file) if self.site.is_lost(file).await? => Ok(Step::Send),
            _ => Ok(step),
        }
    }

    /// Returns the site's new version, if there is one.
    pub async fn take(
        &self,
        step: Step,
        file: Option<&FileInfo>,
        copy: &FileInfo,
    ) -> Result<Option<u64>, CliError> {
        let listed = file.map_or(0, |file| file.version);
        match step {
            _ if self.dry_run => {}
            Step::Unchanged | Step::SiteIsNewer => {}
            Step::Relabel => {
                let Some(file) = file else { return Ok(None) };
                let aligned = attributes::align(self.site.client, copy, file).await;
                if !aligned.map_err(|error| self.site.error(error))? {
                    return self.send(copy, listed).await.map(Some);
                }
                if file.tags == copy.tags {
                    return Ok(None);
                }
                let tags =
                    self.standby.client.tags(&copy.path).await.map_err(|error| self.standby.error(error))?;
                let tagged =
                    self.site.client.set_tags(FileRef::from(&copy.path).at_version(listed), &tags).await;
                tagged.map_err(|error| self.site.error(error))?;
            }
            Step::Mark => self.mark(&copy.path, copy, listed).await?,
            Step::Send | Step::KeepBoth => {
                if let Some(file) = file.filter(|_| step == Step::KeepBoth) {
                    self.keep(file).await?;
                }
                return self.send(copy, listed).await.map(Some);
            }
        }
        Ok(None)
    }

    async fn send(&self, copy: &FileInfo, listed: u64) -> Result<u64, CliError> {
        let _permit = self.transfers.permit(copy.size).await;
        let content = self.standby.open(&copy.path, copy.size).await?.ok_or_else(still_written)?;
        let sent = content.info.clone();
        let version = self.transfers.send(content, self.site, &copy.path, listed, None).await?;
        self.mark(&copy.path, &sent, version).await?;
        Ok(version)
    }

    /// Makes the standby's file a copy of the site's `version`. No content moves.
    async fn mark(&self, path: &str, copy: &FileInfo, version: u64) -> Result<(), CliError> {
        let metadata = metadata_with(copy, Some(self.markers.value(path, version)));
        let own =
            CopyOptions { metadata: Some((copy.content_type.clone(), metadata)), ..CopyOptions::default() };
        let condition = Condition { if_to_version: Some(copy.version), ..Condition::default() };
        match self.standby.client.copy_with(path, path, condition, &own).await {
            Ok(_) => Ok(()),
            Err(error) if matches!(error.code, ErrorCode::VersionMismatch | ErrorCode::NotFound) => {
                Err(still_written())
            }
            Err(error) => Err(self.standby.error(error)),
        }
    }

    /// Copies the site's file to its conflict name. An interrupted run may have done that.
    pub async fn keep(&self, file: &FileInfo) -> Result<(), CliError> {
        let (name, client) = (conflict_path(file), self.site.client);
        let condition = Condition { if_to_version: Some(0), ..Condition::default() };
        let error =
            match client.copy(FileRef::from(&file.path).at_version(file.version), &name, condition).await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
        if error.code == ErrorCode::VersionMismatch {
            let there = client.stat(&name).await.map_err(|error| self.site.error(error))?;
            if same_content((self.site, file), (self.site, &there)).await? {
                return Ok(());
            }
        }
        Err(error.context("keeping the site's file under another name").into())
    }

    pub async fn delete(&self, file: &FileInfo) -> Result<(), CliError> {
        if self.dry_run {
            return Ok(());
        }
        match self.standby.client.stat(&file.path).await {
            Ok(now) if !now.deleted => return Err(still_written()),
            Err(error) if error.code != ErrorCode::NotFound => return Err(self.standby.error(error)),
            _ => {}
        }
        let condition = Condition { if_version: Some(file.version), ..Condition::default() };
        self.site
            .client
            .delete(&file.path, condition, false)
            .await
            .map(drop)
            .map_err(|error| self.site.error(error))
    }
}

fn still_written() -> CliError {
    stop(
        "conflict",
        "it has changed at the standby meanwhile: stop the writers there, and run the fail-back again",
    )
}

/// `a/b.txt` becomes `a/b.conflict-site-VERSION.txt`. The same version always gets the same name.
pub(super) fn conflict_path(file: &FileInfo) -> String {
    let (directory, name) = file.path.split_at(file.path.rfind('/').map_or(0, |slash| slash + 1));
    let dot = name.rfind('.').filter(|dot| *dot > 0 && name.len() - dot <= MAX_EXTENSION_BYTES);
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let end = format!(".conflict-site-{}{extension}", file.version);
    let directory_in_key = directory.splitn(3, '/').nth(2).unwrap_or_default();
    let free = MAX_KEY_BYTES.saturating_sub(directory_in_key.len() + end.len());
    format!("{directory}{}{end}", &stem[..stem.floor_char_boundary(free)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_name_keeps_folder_and_extension_and_fits_into_a_key() {
        let name =
            |path: &str| conflict_path(&FileInfo { path: path.into(), version: 7, ..FileInfo::default() });
        assert_eq!(name("/b/d.x/ledger.csv"), "/b/d.x/ledger.conflict-site-7.csv");
        assert_eq!(name("/b/.env"), "/b/.env.conflict-site-7");
        let long = name(&format!("/b/d/{}", "é".repeat(511)));
        assert!(long.len() <= "/b/".len() + MAX_KEY_BYTES && long.ends_with("é.conflict-site-7"), "{long}");
    }
}
