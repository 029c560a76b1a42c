//! Who would gain access to files by a move, a copy or a restore. It asks `authorize` as each possible reader, under the old name
//! and under the new one, so it agrees with what requests get. In doubt it names a reader.
//!
//! An arrival that the caller could not carry out gives no reader and no error. So a caller learns only of names that it may write,
//! and only a number of the shares that it may not list.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::limits::{MAX_ARRIVALS, MAX_LIST_ENTRIES};
use dfs_types::path::split_path;
use dfs_types::{CredentialId, DfsError, DfsPath, ErrorCode, PrincipalId};

use super::bucket_shares::{BucketShares, Reader, Share};
use super::{FileView, ListParams, Listed, bucket_seen, find_by_path, history, iam_policies, listing};
use crate::authz::{
    AccessRequest, Action, EVERYONE, OpenTags, S3Action, SealedFor, Target, Viewer, authorize, past_access,
};
use crate::kv::KvRead;
use crate::rules::features::{self, RELEASE_0_12};
use crate::rules::publishing;

/// A page ends after so many pairs of a file and a share, but has at least one file.
const MAX_COMPARISONS: usize = 10_000;
const MAX_NAMED: usize = 100;
/// With versioning, a file can be deleted several times in a row.
const MAX_MARKERS: usize = 16;

/// For each page of the cluster's links, the pages go through all arrivals.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadersCursor {
    pub links_after: Option<CredentialId>,
    pub arrival: usize,
    /// Of the listing, if that arrival is a folder. It can name a deleted file.
    pub files: String,
}

#[derive(Debug, Default)]
pub struct ReadersPage {
    pub named: Vec<Share>,
    pub more: u32,
    /// None: this is the last page.
    pub next: Option<ReadersCursor>,
}

/// The bucket to which all arrivals go. Errors: `invalid_argument`, `limit_exceeded`, `invalid_name`, `bucket_not_found`.
pub fn bucket_of_arrivals(
    kv: &dyn KvRead,
    caller: &Viewer,
    arrivals: &[v1::Arrival],
) -> Result<v1::BucketRow, DfsError> {
    let invalid = |message: &str| Err(DfsError::new(ErrorCode::InvalidArgument, message));
    if arrivals.len() > MAX_ARRIVALS {
        let message =
            format!("too many arrivals in one request (limit {MAX_ARRIVALS}): send them in batches");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    let Some(first) = arrivals.first() else { return invalid("name at least one arrival") };
    let (name, _) = split_path(&first.to)?;
    for arrival in arrivals {
        let (from, to) = (split_path(&arrival.from)?.0, split_path(&arrival.to)?.0);
        if to != name {
            return invalid("the arrivals of one request go to one bucket");
        }
        if arrival.renames && from != to {
            return invalid("a rename stays in its bucket");
        }
        if is_folder(arrival) && !arrival.to.ends_with('/') {
            return invalid("the new name of a folder ends with a slash");
        }
    }
    bucket_seen(kv, caller, name.as_str())
}

/// Errors: those of [`bucket_of_arrivals`].
pub fn new_readers(
    kv: &dyn KvRead,
    caller: &Viewer,
    tags: Arc<dyn OpenTags>,
    arrivals: &[v1::Arrival],
    cursor: &ReadersCursor,
) -> Result<ReadersPage, DfsError> {
    let bucket = bucket_of_arrivals(kv, caller, arrivals)?;
    let shares = BucketShares::load(kv, caller, &bucket, arrivals, cursor.links_after)?;
    let mut search = Search {
        kv,
        caller,
        tags,
        bucket: &bucket,
        shares: &shares,
        gained: BTreeMap::new(),
        comparisons: 0,
    };
    let mut next = shares.next_links.map(|id| ReadersCursor { links_after: Some(id), ..Default::default() });
    for (index, arrival) in arrivals.iter().enumerate().skip(cursor.arrival) {
        let files = if index == cursor.arrival { cursor.files.as_str() } else { "" };
        let rest = match search.comparisons < MAX_COMPARISONS {
            true => search.arrival(arrival, files)?,
            false => Some(String::new()),
        };
        if let Some(files) = rest {
            next = Some(ReadersCursor { links_after: cursor.links_after, arrival: index, files });
            break;
        }
    }
    let mut page = ReadersPage { next, ..Default::default() };
    for share in search.gained.into_values() {
        if page.named.len() < MAX_NAMED && share.is_listed_for(kv, caller, &bucket)? {
            page.named.push(share.clone());
        } else {
            page.more += 1;
        }
    }
    Ok(page)
}

fn is_folder(arrival: &v1::Arrival) -> bool {
    arrival.from.ends_with('/') && arrival.from_version.is_none()
}

/// None: the caller is refused, or there is no such thing.
fn permitted<T>(found: Result<T, DfsError>) -> Result<Option<T>, DfsError> {
    use ErrorCode::{BucketNotFound, NotFound, PermissionDenied};
    match found {
        Err(error) if matches!(error.code, NotFound | BucketNotFound | PermissionDenied) => Ok(None),
        found => found.map(Some),
    }
}

struct Search<'a> {
    kv: &'a dyn KvRead,
    caller: &'a Viewer,
    tags: Arc<dyn OpenTags>,
    bucket: &'a v1::BucketRow,
    shares: &'a BucketShares,
    /// Each reader with the first share by which it gains.
    gained: BTreeMap<Reader, &'a Share>,
    comparisons: usize,
}

impl<'a> Search<'a> {
    /// Returns the cursor of a folder that has more files to compare.
    fn arrival(&mut self, arrival: &v1::Arrival, cursor: &str) -> Result<Option<String>, DfsError> {
        let ((home, from), (_, to)) = (split_path(&arrival.from)?, split_path(&arrival.to)?);
        if !is_folder(arrival) {
            let shares: Vec<_> = self.shares.all.iter().filter(|share| share.covers(to)).collect();
            if !shares.is_empty() {
                self.file(&arrival.from.parse()?, to, arrival, &shares)?;
            }
            return Ok(None);
        }
        // Most folders move within what is shared, and are then not listed.
        let stays = home.as_str() == self.bucket.name && !self.shares.has_denials;
        let mut shares: Vec<_> = self.shares.all.iter().collect();
        shares.retain(|share| share.covers(to) || share.key.starts_with(to));
        shares.retain(|share| !(stays && share.gives_all(from)));
        shares.retain(|share| !self.gained.contains_key(&share.reader));
        let listing = permitted(listing(self.kv, self.caller, home.as_str(), from, Action::List))?;
        let Some(listing) = listing.filter(|_| !shares.is_empty()) else { return Ok(None) };
        let limit = (MAX_COMPARISONS / shares.len()).clamp(1, MAX_LIST_ENTRIES as usize) as u32;
        let page = listing.files(self.kv, ListParams { cursor, limit, ..Default::default() })?;
        // A cursor tells that something is shared there.
        let mut may_know = self.may_put(to)?;
        self.comparisons += if may_know { page.examined as usize } else { MAX_LIST_ENTRIES as usize };
        for entry in page.entries {
            let Listed::File { key, .. } = entry else { continue };
            let path = format!("/{home}/{key}").parse()?;
            may_know |= self.file(&path, &format!("{to}{}", &key[from.len()..]), arrival, &shares)?;
        }
        let is_open = shares.iter().any(|share| !self.gained.contains_key(&share.reader));
        Ok(Some(page.next_cursor).filter(|cursor| !cursor.is_empty() && is_open && may_know))
    }

    /// False: the caller could not bring it there.
    fn file(
        &mut self,
        from: &DfsPath,
        to: &str,
        arrival: &v1::Arrival,
        shares: &[&'a Share],
    ) -> Result<bool, DfsError> {
        if !self.may_put(to)? {
            return Ok(false);
        }
        let Some(file) = self.source(from, arrival)? else { return Ok(false) };
        let Some(row) = &file.row else { return Ok(false) };
        // A copy keeps the tags and leaves the ACL behind.
        let access_list = row.access_list.clone().filter(|_| arrival.renames);
        let arrived = v1::VersionRow { access_list, ..row.clone() };
        let target = Target { version: Some(&arrived), ..Target::file(self.bucket, to) };
        let shares: Vec<_> = shares.iter().copied().filter(|share| share.covers(to)).collect();
        let address = &self.caller.facts().address;
        self.compare(&file, target, &shares, address)?;
        // A policy can open the old name to the caller's network alone. An unknown address stands for all others.
        if !address.is_empty() && (file.bucket.has_access_row || !iam_policies(self.kv, None, 1)?.is_empty())
        {
            self.compare(&file, target, &shares, &[])?;
        }
        Ok(true)
    }

    /// Notes the shares by which a reader at `address` gains.
    fn compare(
        &mut self,
        file: &FileView,
        target: Target<'_>,
        shares: &[&'a Share],
        address: &[u8],
    ) -> Result<(), DfsError> {
        let tags = Arc::new(SealedFor { bucket: file.bucket.clone(), keys: Arc::clone(&self.tags) });
        let kv = self.kv;
        let viewer_of = |id: PrincipalId| -> Result<_, DfsError> {
            Ok(Viewer::stand_in(kv, id, address)?.map(|viewer| viewer.with_tags(Arc::clone(&tags))))
        };
        let is_public = match viewer_of(EVERYONE)? {
            Some(anonymous) => past_access::has_had(kv, &anonymous, file)?,
            None => false,
        };
        for &share in shares {
            if self.gained.contains_key(&share.reader) {
                continue;
            }
            self.comparisons += 1;
            let Some(viewer) = viewer_of(share.principal)? else { continue };
            let reads = || authorize(kv, &viewer, AccessRequest::Target(target, S3Action::GetObject));
            let gains = match &share.link {
                _ if share.reader == Reader::Ipfs => self.publishes(file)?,
                _ if is_public || !reads()?.is_allowed() => false,
                Some(link) => !past_access::link_has_had(kv, &viewer, link, file)?,
                None => !past_access::has_had(kv, &viewer, file)?,
            };
            if gains {
                self.gained.insert(share.reader, share);
            }
        }
        Ok(())
    }

    fn may_put(&self, key: &str) -> Result<bool, DfsError> {
        let request = AccessRequest::Target(Target::file(self.bucket, key), S3Action::PutObject);
        Ok(authorize(self.kv, self.caller, request)?.is_allowed())
    }

    /// The version that arrives. A rename needs no right to read it.
    fn source(&self, path: &DfsPath, arrival: &v1::Arrival) -> Result<Option<FileView>, DfsError> {
        let called = if arrival.renames { S3Action::DeleteObject } else { S3Action::GetObject };
        let found = find_by_path(self.kv, self.caller, path, arrival.from_version, called);
        let Some(found) = permitted(found)? else { return Ok(None) };
        if found.row.is_some() {
            return Ok(Some(found.into_inner()));
        }
        if arrival.renames || arrival.from_version.is_none() {
            return Ok(None);
        }
        let older = history(self.kv, self.caller, &found, Some(found.version), MAX_MARKERS)?;
        let Some(deleted) = older.iter().find(|entry| entry.row.is_some()) else { return Ok(None) };
        let found = find_by_path(self.kv, self.caller, path, Some(deleted.version), called);
        Ok(permitted(found)?.map(|found| found.into_inner()))
    }

    /// In a bucket that publishes new content. From feature level 12, a file that stays in it keeps the state that it has.
    fn publishes(&self, file: &FileView) -> Result<bool, DfsError> {
        let is_new = file.bucket.bucket_id != self.bucket.bucket_id;
        Ok((is_new || features::level(self.kv)? < RELEASE_0_12)
            && !publishing::is_blocked(self.kv, self.bucket)?)
    }
}
