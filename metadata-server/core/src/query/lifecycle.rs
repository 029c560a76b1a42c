//! Finds what the lifecycle rules of buckets delete now (`rules/lifecycle.rs`). Apply decides it again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_EXPIRED_AT_ONCE;
use dfs_types::{BucketId, DfsError, FileId, UploadId};

use super::cluster::clock;
use super::list::{ListParams, Listed, list};
use super::uploads::{multiparts_page, upload};
use crate::authz::{Authorized, OpenTags, name_of_tags};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::lifecycles::Lifecycles;
use crate::rows::manifests::Manifests;
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError};
use crate::rules::clocks::DAY_MS;
use crate::rules::lifecycle::{Due, lifecycle_day_ms, spared_from};
use crate::rules::locks;
use crate::rules::versioning::has_versions;
use crate::rules::versions::file_of;

/// How many names, and how many past versions, one step looks at. It can be up to twice as many.
const LOOKED_AT: usize = 256;

/// The lifecycle rules of a bucket.
pub fn lifecycle(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
) -> Result<Option<v1::LifecycleRow>, DfsError> {
    Ok(rows::get::<Lifecycles>(kv, &bucket)?)
}

pub fn has_lifecycle(kv: &dyn KvRead, bucket: BucketId) -> Result<bool, DfsError> {
    Ok(rows::exists::<Lifecycles>(kv, &bucket)?)
}

/// When the rules of a bucket will delete the current version of a key. It is told in real days, also where days are short.
pub fn expiration(
    kv: &dyn KvRead,
    keys: &dyn OpenTags,
    bucket: &v1::BucketRow,
    key: &str,
    version: &v1::VersionRow,
) -> Result<Option<v1::Expiration>, DfsError> {
    let Some(row) = rows::get::<Lifecycles>(kv, &BucketId::from_slice(&bucket.bucket_id)?)? else {
        return Ok(None);
    };
    let asked = Asked { due: Due::new(&row, clock(kv)?, DAY_MS), bucket: bucket.clone(), keys };
    Ok(asked.due.expiration(key, version, &asked.tagged(version).by_tags))
}

/// The same for the end of a multipart upload.
pub fn upload_expiration(
    kv: &dyn KvRead,
    upload: &v1::UploadRow,
) -> Result<Option<v1::Expiration>, DfsError> {
    let Some(row) = rows::get::<Lifecycles>(kv, &BucketId::from_slice(&upload.bucket_id)?)? else {
        return Ok(None);
    };
    Ok(Due::new(&row, clock(kv)?, DAY_MS).end_of_upload(upload))
}

/// The next buckets that have rules, and when these were changed. Rows that cannot be read are left out.
pub fn lifecycles_page(
    kv: &dyn KvRead,
    after: Option<BucketId>,
    limit: usize,
) -> Result<Vec<(BucketId, Option<u64>)>, DfsError> {
    let page = rows::scan_each::<Lifecycles>(kv, &(), after.as_ref(), limit)?;
    Ok(page.into_iter().map(|(id, row)| (id, row.ok().map(|row| row.position))).collect())
}

/// What one step of a [`LifecycleWalk`] found. All of it fits one command.
#[derive(Debug, Default)]
pub struct LifecycleStep {
    pub versions: Vec<v1::DueVersion>,
    pub uploads: Vec<UploadId>,
    /// Rows that cannot be used. The files that need them stay.
    pub inconsistent: Vec<RowError>,
    /// How many past versions this step has looked at, over all names.
    past: usize,
}

impl LifecycleStep {
    /// Whether the next name has to wait for the next step.
    fn is_full(&self) -> bool {
        self.versions.len() >= MAX_EXPIRED_AT_ONCE || self.past >= LOOKED_AT
    }

    fn add(&mut self, key: &str, version: u64, tagged: Tagged) {
        let Tagged { by_tags, compared_tags } = tagged;
        self.versions.push(v1::DueVersion { key: key.to_owned(), version, by_tags, compared_tags });
    }

    /// Notes a row that cannot be used, and goes on.
    fn pass_over(&mut self, result: Result<(), RowError>) -> Result<(), DfsError> {
        match result {
            Err(error @ RowError::Inconsistent { .. }) => self.inconsistent.push(error),
            other => other?,
        }
        Ok(())
    }
}

/// The rules of a bucket, and who can open the tags of its files.
struct Asked<'r> {
    due: Due<'r>,
    bucket: v1::BucketRow,
    keys: &'r dyn OpenTags,
}

/// The rules with tags that are about a version, and the name of its tags.
#[derive(Default)]
struct Tagged {
    by_tags: Vec<u32>,
    compared_tags: Bytes,
}

impl Asked<'_> {
    fn tagged(&self, version: &v1::VersionRow) -> Tagged {
        if version.sealed_tags.is_empty() || !self.due.looks_at_tags() {
            return Tagged::default();
        }
        // If they cannot be opened, no rule with tags deletes the version.
        let tags = self.keys.open_tags(&self.bucket, version).unwrap_or_default();
        Tagged { by_tags: self.due.about_tags(&tags), compared_tags: name_of_tags(&version.sealed_tags) }
    }
}

/// Goes through the names of a bucket that its rules are about, and through its multipart uploads. Each step may see a newer
/// state. What one walk misses, the next one finds.
#[derive(Debug)]
pub struct LifecycleWalk {
    pub bucket: BucketId,
    /// The position of the last change of the rules. If they change again, the walk ends, and another one begins.
    pub position: u64,
    /// The prefixes over which the walk has still to go. None of them begins with another one.
    prefixes: Vec<String>,
    place: Place,
    pub ended: bool,
}

/// Where the walk is in its last prefix.
#[derive(Clone, Debug, Default)]
enum Place {
    #[default]
    Begin,
    /// Behind this name, and behind what a list has looked at.
    Names { after: String, cursor: String },
    /// Among the past versions of a name, behind `version`.
    Past { key: String, file_id: FileId, version: u64 },
    /// Behind this upload.
    Uploads(Option<(String, UploadId)>),
}

impl LifecycleWalk {
    /// None: the bucket has no rules that could be read, or they wait for the end of its import.
    pub fn new(kv: &dyn KvRead, bucket: BucketId) -> Result<Option<Self>, DfsError> {
        let Some(row) = lifecycle(kv, Authorized::system(bucket))? else { return Ok(None) };
        if rows::get::<Buckets>(kv, &bucket)?.is_some_and(|row| row.open_import().is_some()) {
            return Ok(None);
        }
        let mut all: Vec<_> =
            row.rules.iter().filter(|rule| !rule.disabled).map(|rule| &rule.prefix).collect();
        all.sort();
        let mut prefixes: Vec<String> = Vec::new();
        for prefix in all {
            // The shortest ones come first.
            if !prefixes.last().is_some_and(|last| prefix.starts_with(last.as_str())) {
                prefixes.push(prefix.clone());
            }
        }
        Ok(Some(Self { bucket, position: row.position, prefixes, place: Place::default(), ended: false }))
    }

    /// Looks at the next names or uploads. `keys` open the tags of files.
    pub fn step(&mut self, kv: &dyn KvRead, keys: &dyn OpenTags) -> Result<LifecycleStep, DfsError> {
        let mut found = LifecycleStep::default();
        let row = lifecycle(kv, Authorized::system(self.bucket))?.filter(|row| row.position == self.position);
        let bucket = rows::get::<Buckets>(kv, &self.bucket)?;
        let (Some(row), Some(bucket), Some(prefix)) = (row, bucket, self.prefixes.last().cloned()) else {
            self.ended = true;
            return Ok(found);
        };
        let asked = Asked { due: Due::new(&row, clock(kv)?, lifecycle_day_ms(kv)?), bucket, keys };
        self.place = match std::mem::take(&mut self.place) {
            Place::Begin => self.names(kv, &asked, &prefix, (String::new(), String::new()), &mut found)?,
            Place::Names { after, cursor } => self.names(kv, &asked, &prefix, (after, cursor), &mut found)?,
            Place::Past { key, file_id, version } => {
                let rest = past(kv, &asked, (key.as_str(), file_id), Some(version), &mut found);
                let rest = rest.or_else(|error| found.pass_over(Err(error)).map(|()| None))?;
                rest.unwrap_or(Place::Names { after: key, cursor: String::new() })
            }
            Place::Uploads(after) => self.uploads(kv, &asked.due, &prefix, after, &mut found)?,
        };
        Ok(found)
    }

    fn names(
        &self,
        kv: &dyn KvRead,
        asked: &Asked<'_>,
        prefix: &str,
        (mut after, cursor): (String, String),
        found: &mut LifecycleStep,
    ) -> Result<Place, DfsError> {
        let params = ListParams {
            prefix,
            cursor: &cursor,
            limit: LOOKED_AT as u32,
            // Only these buckets have delete markers. The others need not read their deleted names.
            include_markers: has_versions(&asked.bucket),
            start_after: &after,
            ..Default::default()
        };
        let page = list(kv, self.bucket, &params)?;
        for listed in page.entries {
            let Listed::File { key, head } = listed else { continue };
            let looked = look(kv, asked, &key, &head, found);
            let rest = looked.or_else(|error| found.pass_over(Err(error)).map(|()| None))?;
            if let Some(rest) = rest {
                return Ok(rest);
            }
            after = key;
            if found.is_full() {
                return Ok(Place::Names { after, cursor: String::new() });
            }
        }
        match page.next_cursor {
            end if end.is_empty() => Ok(Place::Uploads(None)),
            cursor => Ok(Place::Names { after, cursor }),
        }
    }

    fn uploads(
        &mut self,
        kv: &dyn KvRead,
        due: &Due<'_>,
        prefix: &str,
        after: Option<(String, UploadId)>,
        found: &mut LifecycleStep,
    ) -> Result<Place, DfsError> {
        let from = after.as_ref().map(|(key, id)| (key.as_str(), *id));
        let page = multiparts_page(kv, self.bucket, prefix, from, MAX_EXPIRED_AT_ONCE)?;
        for (_, id) in &page {
            if upload(kv, *id)?.is_some_and(|row| due.aborts(&row)) {
                found.uploads.push(*id);
            }
        }
        if page.len() == MAX_EXPIRED_AT_ONCE {
            return Ok(Place::Uploads(page.into_iter().next_back()));
        }
        self.prefixes.pop();
        self.ended = self.prefixes.is_empty();
        Ok(Place::Begin)
    }
}

/// Looks at what a name has. Returns where to go on if there are more past versions than one step may look at.
fn look(
    kv: &dyn KvRead,
    asked: &Asked<'_>,
    key: &str,
    head: &v1::HeadRow,
    found: &mut LifecycleStep,
) -> Result<Option<Place>, RowError> {
    let (file_id, due) = (file_of(head)?, &asked.due);
    let current = (file_id, Newest(head.version));
    if head.marker {
        let is_alone = rows::first::<PastVersions>(kv, &file_id)?.is_none();
        if is_alone && due.expires_delete_marker(key, &rows::must_get::<Versions>(kv, &current)?) {
            found.add(key, head.version, Tagged::default());
        }
    } else if due.may_expire(key, head) {
        let row = rows::must_get::<Versions>(kv, &current)?;
        let tagged = asked.tagged(&row);
        if due.expires(key, &row, &tagged.by_tags) {
            can_go(kv, file_id, &row)?;
            found.add(key, head.version, tagged);
        }
    }
    if due.drops_past(key) { past(kv, asked, (key, file_id), None, found) } else { Ok(None) }
}

/// Looks at past versions, the newest first. `from`: the version behind which to begin.
fn past(
    kv: &dyn KvRead,
    asked: &Asked<'_>,
    (key, file_id): (&str, FileId),
    from: Option<u64>,
    found: &mut LifecycleStep,
) -> Result<Option<Place>, RowError> {
    let after = from.map(|version| (file_id, Newest(version)));
    let mut bounds = BTreeMap::new();
    let page = rows::scan::<PastVersions>(kv, &file_id, after.as_ref(), LOOKED_AT)?;
    found.past += page.len();
    let go_on = |version: u64| Place::Past { key: key.to_owned(), file_id, version };
    for ((_, Newest(version)), ()) in &page {
        if found.versions.len() >= MAX_EXPIRED_AT_ONCE {
            // The next step looks at this one again.
            return Ok(Some(go_on(version + 1)));
        }
        let row = rows::must_get::<Versions>(kv, &(file_id, Newest(*version)))?;
        let tagged = asked.tagged(&row);
        let Some(spared) = asked.due.spares(key, &row, &tagged.by_tags) else { continue };
        let bound = match bounds.entry((spared, row.marker)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(free) => *free.insert(spared_from(kv, file_id, spared, row.marker)?),
        };
        if *version < bound && !locks::holds(&row, &asked.due.clock) {
            can_go(kv, file_id, &row)?;
            found.add(key, *version, tagged);
        }
    }
    let last = page.last().filter(|_| page.len() == LOOKED_AT);
    Ok(last.map(|((_, Newest(version)), ())| go_on(*version)))
}

/// Reads the rows that apply needs to delete this version. If apply found one of them inconsistent, it would refuse the whole
/// command, and with it all other versions.
fn can_go(kv: &dyn KvRead, file_id: FileId, row: &v1::VersionRow) -> Result<(), RowError> {
    rows::must_get::<Files>(kv, &file_id)?;
    if let Ok(manifest) = UploadId::from_slice(&row.manifest_id) {
        rows::must_get::<Manifests>(kv, &manifest)?;
    }
    Ok(())
}
