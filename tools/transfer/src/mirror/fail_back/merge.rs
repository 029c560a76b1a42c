//! The three-way merge of one key. The base is the site's version that the standby had last.
//!
//! The standby's old versions and deleted files name it in their markers. When those have expired, the mirror's checkpoint may.
//! Without a base, a difference is a conflict, and both sides are kept.

use dfs_client::ErrorCode;
use dfs_client::attributes::NAMES;
use dfs_client::v1::{self, FileInfo};
use dfs_types::ids::hex;
use tool_kit::CliError;
use tool_kit::address::Address;

use crate::mirror::attributes::{self, differ_in_place};
use crate::mirror::checkpoint::{Checkpoint, Synced, Verified};
use crate::mirror::files::{Side, is_copy_of, is_unedited_copy, same_content};
use crate::mirror::history::{FeedSummary, History};
use crate::mirror::marker::{Markers, metadata_with};

/// What a key needs that the standby has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Unchanged,
    /// Only the site has changed or deleted it. That is for the mirror to pass on.
    SiteIsNewer,
    /// Sets tags and attributes in place.
    Relabel,
    /// Both have the same, and the standby's file lacks the marker.
    Mark,
    Send,
    /// The site's file gets another name first.
    KeepBoth,
}

/// Why the standby lacks a file of the site.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Absence {
    NeverHad,
    Deleted,
    /// It has deleted the key, but nothing shows that it had this version.
    DeletedAnother,
}

/// A copy at the standby, and the site's version of which it is one.
struct Base {
    copy: FileInfo,
    version: u64,
}

pub(super) struct Merge<'a> {
    site: History<'a>,
    standby: History<'a>,
    pub markers: Markers,
    reverse: Markers,
    site_changes: FeedSummary,
    standby_changes: FeedSummary,
    verified: Option<Verified>,
    /// None also if the standby has not gone on from it.
    synced: Option<Synced>,
    undelete: bool,
}

impl<'a> Merge<'a> {
    /// The site lacks the bucket only in a dry run.
    pub async fn new(
        folder: &'a Address,
        (site, site_bucket): (Side<'a>, Option<&v1::Bucket>),
        (standby, standby_bucket): (Side<'a>, &v1::Bucket),
        checkpoint: Checkpoint,
        undelete: bool,
    ) -> Result<Self, CliError> {
        let (site, standby) = (History { side: site, folder }, History { side: standby, folder });
        let mut synced =
            checkpoint.synced.filter(|synced| synced.destination_bucket == hex(&standby_bucket.bucket_id));
        if let Some(position) = synced.as_ref().map(|synced| synced.destination_position)
            && !standby.continues(position).await?
        {
            synced = None;
        }
        Ok(Self {
            site,
            standby,
            markers: site_bucket.map(Markers::of).unwrap_or_default(),
            reverse: Markers::of(standby_bucket),
            site_changes: if site_bucket.is_some() { site.summary().await? } else { FeedSummary::default() },
            standby_changes: standby.summary().await?,
            verified: checkpoint.verified,
            synced,
            undelete,
        })
    }

    pub async fn step(&self, file: Option<&FileInfo>, copy: &FileInfo) -> Result<Step, CliError> {
        let (site, standby) = (self.site.side, self.standby.side);
        standby.ensure_labels_shown(copy)?;
        file.iter().try_for_each(|file| site.ensure_labels_shown(file))?;
        let copied = self.markers.copied_version(copy);
        let put = self.standby_changes.of(&copy.path).put;
        let predates_pass =
            self.synced.as_ref().is_some_and(|synced| copy.version.max(put) <= synced.destination_position);
        if let Some(file) = file.filter(|file| copied == Some(file.version) && same_but_in_place(file, copy))
        {
            let is_same = if predates_pass {
                is_copy_of((site, file), (standby, copy)).await?
            } else {
                is_unedited_copy((site, file), (standby, copy)).await?
            };
            if is_same {
                return Ok(self.merge_in_place(file, copy));
            }
        }
        if file.is_none() && (copied.is_none() || self.undelete) {
            return Ok(Step::Send);
        }
        let versions = self.versions(&copy.path).await?;
        let (own_version, own_put) =
            self.before_round_trip(file, copy, &versions).await?.unwrap_or((copy.version, put));
        let mut base = self.base(&copy.path, &versions, own_version).await?;
        // A version that was restored at the standby has its old marker, and is a change all the same.
        if let Some(version) =
            copied.filter(|version| predates_pass || base.as_ref().is_none_or(|base| base.version < *version))
        {
            // So is one that is current again because a newer version or a delete marker was removed.
            let standby_changed = !predates_pass
                && (own_put > own_version || file.is_some_and(|file| self.was_mirrored(file, put)));
            if !standby_changed
                && file.is_none_or(|file| file.version != version)
                && self.site.had(version, (standby, copy), self.verified.as_ref()).await?
            {
                return Ok(Step::SiteIsNewer);
            }
            base = Some(Base { copy: copy.clone(), version });
        }
        let Some(file) = file else { return Ok(Step::Send) };
        let same_labels = same_metadata(file, copy) && file.tags == copy.tags;
        if same_labels && same_content((site, file), (standby, copy)).await? {
            return Ok(Step::Mark);
        }
        let is_superseded = match (self.reverse.copied_version(file), &base) {
            (_, Some(base)) if self.is_behind(file, base).await? => true,
            // A mirror in the other direction wrote the site's file.
            (Some(original), _) => self.standby.had(original, (site, file), None).await?,
            (None, _) => self.was_mirrored(file, put),
        };
        Ok(if is_superseded { Step::Send } else { Step::KeepBoth })
    }

    pub async fn absence(&self, file: &FileInfo) -> Result<Absence, CliError> {
        let (at_site, at_standby) = (self.site_changes.of(&file.path), self.standby_changes.of(&file.path));
        let versions = self.versions(&file.path).await?;
        let base = self.base(&file.path, &versions, u64::MAX).await?;
        // The mirror may have deleted it, before a rename or an undelete at the site brought the same version back.
        let deleted_ms =
            versions.first().map_or(0, |newest| newest.updated_unix_ms).max(at_standby.deleted_unix_ms);
        let predates_delete = file.updated_unix_ms.max(at_site.put_unix_ms) <= deleted_ms;
        let is_deleted = match &base {
            Some(base) => predates_delete && self.is_behind(file, base).await?,
            None => false,
        };
        let has_trace = !versions.is_empty() || at_standby.deleted > 0;
        let is_new = self.is_new_at_site(file, base.as_ref(), &versions);
        // The standby had the key as of this position of the site, so no earlier delete there explains its lack.
        let synced = self.synced.as_ref().filter(|synced| at_standby.deleted > synced.destination_position);
        let mirrored =
            base.map_or(0, |base| base.version).max(synced.map_or(0, |synced| synced.source_position));
        Ok(if is_deleted || self.was_mirrored(file, at_standby.deleted) {
            Absence::Deleted
        } else if has_trace && !is_new && (predates_delete || at_site.deleted <= mirrored) {
            Absence::DeletedAnother
        } else {
            // After a delete at the site, the standby's was the mirror's, and this file is a new one.
            Absence::NeverHad
        })
    }

    /// Whether the site began to use the key after the standby had lost its last copy there, if it ever had one. What the standby
    /// has deleted or renamed away was then another file. The site's file stays either way.
    fn is_new_at_site(&self, file: &FileInfo, base: Option<&Base>, versions: &[FileInfo]) -> bool {
        let (at_site, at_standby) = (self.site_changes.of(&file.path), self.standby_changes.of(&file.path));
        if let Some(synced) = &self.synced {
            if at_site.created <= synced.source_position {
                return false;
            }
            // That pass would have copied the key if the site had had it.
            let last_trace = versions.first().map_or(0, |newest| newest.version).max(at_standby.deleted);
            if last_trace.max(self.standby_changes.since.unwrap_or(u64::MAX)) <= synced.destination_position {
                return true;
            }
        }
        // The first put in the site's feed may have replaced an older file.
        let may_be_older =
            at_site.deleted == 0 && (base.is_some() || at_site.predates_feed || at_standby.predates_feed);
        !may_be_older
            && at_standby.deleted > 0
            && at_standby.copy_deleted_unix_ms < at_site.created_unix_ms
            && base.is_none_or(|base| base.version < at_site.created)
    }

    /// The version and the last put that a copy had before the standby renamed it away and back, which is no change.
    async fn before_round_trip(
        &self,
        file: Option<&FileInfo>,
        copy: &FileInfo,
        versions: &[FileInfo],
    ) -> Result<Option<(u64, u64)>, CliError> {
        let (at_site, at_standby) = (self.site_changes.of(&copy.path), self.standby_changes.of(&copy.path));
        let (Some(left), Some(copied)) = (at_standby.round_trip(), self.markers.copied_version(copy)) else {
            return Ok(None);
        };
        // A fail-back may have deleted the site's file while the copy was away.
        if (file.is_none() || at_site.deleted > copied) && at_site.deleted_unix_ms <= at_standby.put_unix_ms {
            return Ok(None);
        }
        let before = self.base(&copy.path, versions, left.position).await?;
        let Some(before) = before.filter(|before| before.version == copied) else { return Ok(None) };
        let standby = self.standby.side;
        let is_same = same_metadata(&before.copy, copy)
            && before.copy.tags == copy.tags
            && same_content((standby, &before.copy), (standby, copy)).await?;
        Ok(is_same.then_some((before.copy.version, left.put)))
    }

    /// Tags and attributes change without a new version, so only the feeds know who changed them.
    fn merge_in_place(&self, file: &FileInfo, copy: &FileInfo) -> Step {
        if !differ_in_place(file, copy) {
            return Step::Unchanged;
        }
        let at_standby = self.standby_changes.of(&copy.path).tagged;
        let mut tagged = (self.was_tagged(file), at_standby > copy.version);
        // The mirror sets tags too. After its last clean pass both sides had the same.
        if let (Some(synced), (true, true)) = (&self.synced, tagged) {
            let at_site = self.site_changes.of(&file.path).tagged;
            tagged = (at_site > synced.source_position, at_standby > synced.destination_position);
        }
        match tagged {
            (true, false) => Step::SiteIsNewer,
            (false, true) => Step::Relabel,
            _ => Step::KeepBoth,
        }
    }

    fn was_tagged(&self, file: &FileInfo) -> bool {
        self.site_changes.of(&file.path).tagged > file.version
    }

    /// Whether the site's file is the base, or came before it in a history that the site has lost.
    async fn is_behind(&self, file: &FileInfo, base: &Base) -> Result<bool, CliError> {
        let copy = (self.standby.side, &base.copy);
        if differ_in_place(file, &base.copy) && self.was_tagged(file) {
            return Ok(false);
        }
        if file.version == base.version {
            return is_copy_of((self.site.side, file), copy).await;
        }
        let arrived_ms = file.updated_unix_ms.max(self.site_changes.of(&file.path).put_unix_ms);
        Ok(file.version < base.version
            && arrived_ms <= base.copy.updated_unix_ms
            && !self.site.had(base.version, copy, self.verified.as_ref()).await?)
    }

    /// Whether the last clean pass had this file, and the standby has changed its key since. `changed`: the position of that
    /// change in the standby's feed, which must have it if it reaches back to the pass.
    fn was_mirrored(&self, file: &FileInfo, changed: u64) -> bool {
        let (Some(synced), Some(since)) = (&self.synced, self.standby_changes.since) else { return false };
        let at_site = self.site_changes.of(&file.path);
        // Below feature level 9 nothing shows that the site has renamed an old file.
        self.site_changes.since.is_some()
            && synced.covers(file)
            && at_site.put.max(at_site.tagged) <= synced.source_position
            && (changed > synced.destination_position || since > synced.destination_position)
    }

    /// The first page of the standby's versions of a key, newest first.
    async fn versions(&self, path: &str) -> Result<Vec<FileInfo>, CliError> {
        match self.standby.side.client.versions(path, "").await {
            Ok(page) => Ok(page.versions),
            Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::PermissionDenied) => {
                Ok(Vec::new())
            }
            Err(error) => Err(self.standby.side.error(error)),
        }
    }

    /// The newest of these versions below `below` that the mirror wrote.
    async fn base(&self, path: &str, versions: &[FileInfo], below: u64) -> Result<Option<Base>, CliError> {
        for old in versions.iter().filter(|old| !old.deleted && old.version < below) {
            let named = FileInfo { path: path.to_owned(), version: old.version, ..FileInfo::default() };
            let copy = match self.standby.side.stat(&named).await {
                Err(error) if error.exit == tool_kit::Exit::NotFound => continue,
                copy => FileInfo { path: named.path, ..copy? },
            };
            if let Some(version) = self.markers.copied_version(&copy) {
                return Ok(Some(Base { copy, version }));
            }
        }
        Ok(None)
    }
}

/// [`same_metadata`], except for attributes that were changed in place.
fn same_but_in_place(file: &FileInfo, copy: &FileInfo) -> bool {
    let without = |file: &FileInfo| {
        let mut file = file.clone();
        file.user_metadata.retain(|name, _| !NAMES.contains(&name.as_str()));
        file
    };
    match attributes::differ(file, copy) {
        true => same_metadata(&without(file), &without(copy)),
        false => same_metadata(file, copy),
    }
}

/// Content type and metadata, without the markers.
fn same_metadata(file: &FileInfo, copy: &FileInfo) -> bool {
    file.content_type == copy.content_type && metadata_with(file, None) == metadata_with(copy, None)
}
