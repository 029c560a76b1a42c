//! Publications: each has its data, is found by file, key and the digest of each block, and ends with its version.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::{BucketId, FileId};

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::dropping::Dropping;
use crate::rows::published::{
    Publications, PublicationsByFile, PublicationsByKey, PublishedBlocks, PublishedPages, ToPublish,
    blocks_in, listed_as,
};
use crate::rows::versions::{Newest, Versions};
use crate::rules::published::{NAMED_ONLY, other_named_file};

pub(super) fn published(kv: &dyn KvRead) -> Found {
    let publications: BTreeMap<u64, v1::PublicationRow> = all::<Publications>(kv)?.into_iter().collect();
    let dropping: Vec<v1::DroppingRow> = all::<Dropping>(kv)?.into_iter().map(|(_, row)| row).collect();
    let mut files = 0;
    for (number, row) in &publications {
        let bucket = BucketId::from_slice(&row.bucket_id).map_err(|error| error.to_string())?;
        let by_key = one::<PublicationsByKey>(kv, &(bucket, listed_as(&row.key, *number)))?;
        hold(by_key.is_some(), || format!("publication {number} is not listed"))?;
        if row.folder {
            let is_queued = dropping.iter().any(|row| row.id.as_ref() == bucket.as_bytes());
            let stays = one::<Buckets>(kv, &bucket)?.is_some() || is_queued;
            hold(stays, || format!("folder {number} would stay published for ever"))?;
            continue;
        }
        files += 1;
        let file = FileId::from_slice(&row.file_id).map_err(|error| error.to_string())?;
        let by_file = one::<PublicationsByFile>(kv, &(file, row.version, *number))?;
        if let Some(named) = other_named_file(row).map_err(|error| error.to_string())? {
            files += 1;
            let by_name = one::<PublicationsByFile>(kv, &(named, NAMED_ONLY, *number))?;
            hold(named != file && by_name.is_some(), || format!("publication {number} has lost its name"))?;
        }
        let version = one::<Versions>(kv, &(file, Newest(row.version)))?;
        hold(by_file.is_some() && version.is_some_and(|version| version.published), || {
            format!("publication {number} does not end with its version")
        })?;
    }
    hold(all::<PublicationsByKey>(kv)?.len() == publications.len(), || "publications by key".into())?;
    hold(all::<PublicationsByFile>(kv)?.len() == files, || "publications by file".into())?;
    for (version, row) in all::<ToPublish>(kv)? {
        let file = FileId::from_slice(&row.file_id).map_err(|error| error.to_string())?;
        let found = one::<Versions>(kv, &(file, Newest(version)))?;
        let right = found.is_some_and(|found| found.published);
        hold(right, || format!("version {version} is to be published, and is gone"))?;
    }
    data(kv, &publications, &dropping)
}

/// All data belongs to a publication, or is about to go. The index has exactly the blocks that are in the data.
fn data(
    kv: &dyn KvRead,
    publications: &BTreeMap<u64, v1::PublicationRow>,
    dropping: &[v1::DroppingRow],
) -> Found {
    let mut stored: BTreeMap<u64, u64> = BTreeMap::new();
    let mut blocks = BTreeSet::new();
    for ((publication, number), page) in all::<PublishedPages>(kv)? {
        *stored.entry(publication).or_default() += page.data.len() as u64;
        let places = blocks_in(number, &page);
        blocks.extend(places.iter().map(|place| (place.fingerprint, publication, place.offset)));
    }
    let found: BTreeSet<_> = all::<PublishedBlocks>(kv)?.into_iter().map(|(key, _)| key).collect();
    hold(found == blocks, || "blocks that nobody finds, or that are gone".into())?;
    for (number, row) in publications {
        let bytes = stored.remove(number).unwrap_or_default();
        hold(bytes == row.stored_bytes && bytes <= row.data_bytes, || {
            format!("publication {number} says that it has {} bytes, has {bytes}", row.stored_bytes)
        })?;
    }
    let is_dropped = |number: &u64| dropping.iter().any(|row| row.id[..] == number.to_be_bytes()[..]);
    let lost = stored.keys().find(|number| !is_dropped(number));
    hold(lost.is_none(), || format!("data of a publication that is gone: {lost:?}"))
}
