//! Published files and folders: for those who read them by a digest, and for those who publish.

use std::collections::VecDeque;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::{
    DIGEST_BYTES, ENOUGH_SAME_BLOCKS, MAX_LIST_ROWS_EXAMINED, MAX_SAME_BLOCKS, MAX_SAME_PUBLISHERS,
    MAX_UNPUBLISHED_AT_ONCE,
};
use dfs_types::{BucketId, DfsError, ErrorCode, FileId};
use ipfs_format::hidden_part;
use sha2::{Digest as _, Sha256};

use super::FileView;
use super::folder_blocks::{BYTES_OF_LOOK, MAX_WITNESS_LOOKS, PublishedFolder, renamed_position};
use crate::authz::{AccessRequest, Action, Authorized, Horizon, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::published::{
    Publications, PublicationsByFile, PublicationsByKey, PublishedBlocks, ToPublish, listed, listed_by_any,
};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Kind, RowError, Tail};
use crate::rules::published::is_complete;
use crate::rules::published_data::published_data;
use crate::rules::publishing::{self, Waiting, is_refused, is_there, waiting, why_closed};
use crate::rules::{saves, versions};

/// The search for a folder's files counts so much less than a look at a publication that each publisher gets a turn.
const WITNESS_LOOKS_PER_LOOK: usize = 4 * MAX_WITNESS_LOOKS * MAX_SAME_PUBLISHERS / MAX_SAME_BLOCKS;

/// A publication and its number.
pub type Numbered = (u64, v1::PublicationRow);

/// A block of something that was published.
#[derive(Clone, Debug, PartialEq)]
pub struct PublishedBlock {
    pub publication: u64,
    pub row: v1::PublicationRow,
    /// Where the digest of a file's block stands in the data, or the block of a folder itself.
    pub offset: u64,
    /// Of a folder.
    pub block: Option<Bytes>,
}

/// Looks for publications that have a block with this digest and can be read: one of each publisher, the oldest first.
///
/// The digests of files are not checked when somebody publishes them. So any publication of a file can be a lie, and a publisher
/// can publish the same lie thousands of times, or make thousands of publications that nobody can read. So some publishers take
/// turns, and each turn is a look at one publication. A publisher gets no further turn once a publication was found. One of whom
/// nothing can be read makes room for the next one.
///
/// `left_out` are publications that could not be read, in their order. Their reader needs others, so the search goes on for
/// longer.
pub fn find_published(
    kv: &dyn KvRead,
    digest: &[u8; DIGEST_BYTES],
    left_out: &[u64],
    mut is_open: impl FnMut(u64, &v1::PublicationRow) -> Result<bool, DfsError>,
) -> Result<Vec<PublishedBlock>, DfsError> {
    let mut publishers = first_of_each_publisher(kv, digest);
    let mut turns: VecDeque<_> = publishers.by_ref().take(MAX_SAME_PUBLISHERS).collect::<Result<_, _>>()?;
    let (mut found, mut looks) = (Vec::<PublishedBlock>::new(), 0);
    while let Some(((publisher, publication, offset), block)) = turns.pop_front() {
        let is_enough = looks >= ENOUGH_SAME_BLOCKS && left_out.is_empty() && !found.is_empty();
        if is_enough || looks >= MAX_SAME_BLOCKS {
            break;
        }
        looks += 1;
        let mut next = (publisher, publication.saturating_add(1), 0);
        let row = rows::get::<Publications>(kv, &publication)?.filter(is_complete);
        if let Some(row) = row.filter(|_| left_out.binary_search(&publication).is_err())
            && is_open(publication, &row)?
        {
            if row.folder && found.iter().any(|found| found.block.is_some()) {
                // It is the same block, and can be long.
                continue;
            }
            let length = if row.folder { block.length as usize } else { DIGEST_BYTES };
            let data = published_data(kv, publication, offset, length)?;
            let is_same =
                if row.folder { Sha256::digest(&data)[..] == digest[..] } else { data[..] == digest[..] };
            let mut folder = PublishedFolder::new(kv, publication, &row);
            if is_same && (!row.folder || folder.serves(data.clone())?) {
                let block = row.folder.then_some(data);
                found.push(PublishedBlock { publication, row, offset, block });
                continue;
            }
            if !is_same {
                // Another digest begins in the same way in the index. The right one can stand behind it.
                next = (publisher, publication, offset + 1);
            }
            looks += data.len() / BYTES_OF_LOOK + folder.looks / WITNESS_LOOKS_PER_LOOK;
        }
        let (_, end) = rows::prefix_range::<PublishedBlocks>(&publisher);
        turns.extend(match next_block(kv, next, &end)? {
            None => publishers.next().transpose()?,
            same_publisher => same_publisher,
        });
    }
    found.sort_unstable_by_key(|block| block.publication);
    Ok(found)
}

/// The first row of the index for each publisher of a block.
fn first_of_each_publisher(
    kv: &dyn KvRead,
    digest: &[u8; DIGEST_BYTES],
) -> impl Iterator<Item = Result<rows::Pair<PublishedBlocks>, RowError>> {
    let range = listed_by_any(digest);
    let (_, end) = rows::prefix_range::<PublishedBlocks>(range.end());
    let mut next = Some(*range.start());
    let first = move || {
        let found = next_block(kv, (next?, 0, 0), &end).transpose()?;
        next = found.as_ref().ok().and_then(|((publisher, ..), _)| publisher.checked_add(1));
        Some(found)
    };
    std::iter::from_fn(first).fuse()
}

/// The first row of the index from a key on, if it stands before `end`.
pub(super) fn next_block(
    kv: &dyn KvRead,
    from: (u64, u64, u64),
    end: &[u8],
) -> Result<Option<rows::Pair<PublishedBlocks>>, RowError> {
    let from = rows::key_bytes::<PublishedBlocks>(&from);
    Ok(rows::scan_range::<PublishedBlocks>(kv, &from, end, 1)?.pop())
}

pub fn publication(kv: &dyn KvRead, number: u64) -> Result<Option<v1::PublicationRow>, DfsError> {
    Ok(rows::get::<Publications>(kv, &number)?)
}

/// Whether a publication gives this viewer anything now. The viewer is a stranger who has the publication and nothing else. A
/// policy can forbid it to some or to all.
pub fn publication_gives(
    kv: &dyn KvRead,
    viewer: &Viewer,
    row: &v1::PublicationRow,
) -> Result<bool, DfsError> {
    let bucket_id = BucketId::from_slice(&row.bucket_id)?;
    let Some(bucket) = rows::get::<Buckets>(kv, &bucket_id)? else { return Ok(false) };
    let target = Target::file(&bucket, &row.key);
    if row.folder {
        return Ok(authorize(kv, viewer, AccessRequest::Target(target, S3Action::ListBucket))?.is_allowed());
    }
    let version = rows::get::<Versions>(kv, &(FileId::from_slice(&row.file_id)?, Newest(row.version)))?;
    let Some(version) = version else { return Ok(false) };
    let target = Target { version: Some(&version), ..target };
    let key = publishing::stored_key(kv, row)?;
    // A policy can hide the file under either name.
    for key in [&row.key, &key] {
        let request = AccessRequest::Target(Target { key, ..target }, S3Action::GetObject);
        if !authorize(kv, viewer, request)?.is_allowed() {
            return Ok(false);
        }
    }
    let target = Target { key: &key, ..target };
    let horizon = Horizon::of(kv, viewer, target, S3Action::GetObjectVersion)?;
    Ok(is_current(kv, row)?
        || (authorize(kv, viewer, AccessRequest::Target(target, S3Action::GetObjectVersion))?.is_allowed()
            && horizon.for_file(kv, FileId::from_slice(&row.file_id)?)?.shows_version(row.version, &version)))
}

/// The key under which a published version is read.
pub fn stored_key(kv: &dyn KvRead, row: &v1::PublicationRow) -> Result<String, DfsError> {
    Ok(publishing::stored_key(kv, row)?)
}

/// Whether the file has the published version now.
pub fn is_current(kv: &dyn KvRead, row: &v1::PublicationRow) -> Result<bool, DfsError> {
    let bucket_id = BucketId::from_slice(&row.bucket_id)?;
    let head = rows::get::<Heads>(kv, &(bucket_id, Tail(row.key.clone())))?;
    let is_named =
        |head: v1::HeadRow| !head.deleted && head.file_id == row.file_id && head.version == row.version;
    Ok(row.folder || head.is_some_and(is_named))
}

/// Up to `limit` publications behind `after`, in the order of their positions. Those that were broken off are among them.
pub fn publications_page(kv: &dyn KvRead, after: u64, limit: usize) -> Result<Vec<Numbered>, DfsError> {
    Ok(rows::scan::<Publications>(kv, &(), Some(&after), limit)?)
}

/// Publications of keys that begin with `prefix`, and behind which row the next page begins. None: there is no next page.
pub fn publications_below(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<(Vec<Numbered>, Option<String>), DfsError> {
    let after = after.map(|after| (*bucket, Tail(after.to_owned())));
    let below = (*bucket, Tail(prefix.to_owned()));
    let page = rows::scan::<PublicationsByKey>(kv, &below, after.as_ref(), limit)?;
    let next = page.last().filter(|_| page.len() == limit).map(|((_, tail), ())| tail.0.clone());
    let row_of = |((_, tail), ()): &((BucketId, Tail), ())| {
        let (_, number) =
            listed(tail).ok_or_else(|| RowError::inconsistent(Kind::PublicationByKey, "key"))?;
        Ok((number, rows::must_get::<Publications>(kv, &number)?))
    };
    Ok((page.iter().map(row_of).collect::<Result<_, RowError>>()?, next))
}

/// Publications of a file, in all its versions.
pub fn publications_of_file(
    kv: &dyn KvRead,
    file: &Authorized<FileView>,
    limit: usize,
) -> Result<Vec<Numbered>, DfsError> {
    let page = rows::scan::<PublicationsByFile>(kv, &file.file_id, None, limit)?;
    let row_of = |((_, _, number), ())| Ok((number, rows::must_get::<Publications>(kv, &number)?));
    page.into_iter().map(row_of).collect()
}

/// What an editor's backups of `key` have taken along, as far as the viewer may end it: publications, and versions that are to be
/// published. Together they are at most `most`. Any rename to such a name counts, because a file in doubt must not stay public.
pub fn publications_of_backups(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: BucketId,
    key: &str,
    most: usize,
) -> Result<(Vec<Numbered>, Vec<u64>), DfsError> {
    let (mut found, mut queued) = (Vec::new(), Vec::new());
    for name in saves::backup_names(key) {
        let Some(head) = rows::get::<Heads>(kv, &(bucket, Tail(name.clone())))? else { continue };
        let file = versions::file_of(&head)?;
        let is_backup = |version| {
            rows::get::<Versions>(kv, &(file, Newest(version)))
                .map(|row| row.is_some_and(|row| row.is_backup))
        };
        let current = v1::PublicationRow {
            bucket_id: bucket.to_vec().into(),
            file_id: head.file_id,
            version: head.version,
            key: name.clone(),
            ..Default::default()
        };
        if is_to_publish(kv, head.version)?
            && is_backup(head.version)?
            && may_unpublish(kv, viewer, &current)?
        {
            queued.push(head.version);
        }
        let page = rows::scan::<PublicationsByFile>(kv, &file, None, MAX_LIST_ROWS_EXAMINED as usize)?;
        for ((_, _, number), ()) in page {
            if found.len() >= most {
                break;
            }
            let one = (number, rows::must_get::<Publications>(kv, &number)?);
            if one.1.key == name
                && (renamed_position(kv, &one)? != 0 || is_backup(one.1.version)?)
                && may_unpublish(kv, viewer, &one.1)?
            {
                found.push(one);
            }
        }
    }
    queued.truncate(most);
    found.truncate(most - queued.len());
    Ok((found, queued))
}

/// A place in the list of publications with one root: the number that the index has for a publisher, and a publication. The default is the
/// beginning.
pub type PlaceOfRoot = (u64, u64);

/// Publications with this root behind `after`, and behind which the next page begins. None: there is no next page. Those that
/// were broken off before their end are not found.
pub fn publications_of_root(
    kv: &dyn KvRead,
    root: &[u8; DIGEST_BYTES],
    after: PlaceOfRoot,
    limit: usize,
) -> Result<(Vec<Numbered>, Option<PlaceOfRoot>), DfsError> {
    let range = listed_by_any(root);
    let (_, end) = rows::prefix_range::<PublishedBlocks>(range.end());
    let (mut found, mut last) = (Vec::new(), after.max((*range.start(), 0)));
    for _ in 0..MAX_LIST_ROWS_EXAMINED {
        if found.len() == limit {
            return Ok((found, Some(last)));
        }
        let next = next_block(kv, (last.0, last.1.saturating_add(1), 0), &end)?;
        let Some(((publisher, publication, _), _)) = next else { return Ok((found, None)) };
        last = (publisher, publication);
        let row = rows::get::<Publications>(kv, &publication)?.filter(|row| row.root[..] == root[..]);
        found.extend(row.map(|row| (publication, row)));
    }
    Ok((found, Some(last)))
}

/// Whether this viewer may end the publication. These are the same as those who may publish.
pub(super) fn may_unpublish(
    kv: &dyn KvRead,
    viewer: &Viewer,
    row: &v1::PublicationRow,
) -> Result<bool, DfsError> {
    let Some(bucket) = rows::get::<Buckets>(kv, &BucketId::from_slice(&row.bucket_id)?)? else {
        return Ok(false);
    };
    let version = match row.folder {
        true => None,
        false => rows::get::<Versions>(kv, &(FileId::from_slice(&row.file_id)?, Newest(row.version)))?,
    };
    Ok(authorize(kv, viewer, AccessRequest::Publication(&bucket, row, version.as_ref()))?.is_allowed())
}

/// Publications with this root that the viewer may end, and whether there are more. Both have at most `most` of them at once,
/// and others may have published the same any number of times, so the search gives up after so many `looks`.
pub fn to_unpublish(
    kv: &dyn KvRead,
    viewer: &Viewer,
    root: &[u8; DIGEST_BYTES],
    most: usize,
    looks: usize,
) -> Result<(Vec<Numbered>, bool), DfsError> {
    let (mut found, mut after) = (Vec::new(), Some(PlaceOfRoot::default()));
    for _ in 0..looks {
        let Some(last) = after.filter(|_| found.len() < most) else { return Ok((found, after.is_some())) };
        let (page, next) = publications_of_root(kv, root, last, most - found.len())?;
        for (publication, row) in page {
            if may_unpublish(kv, viewer, &row)? {
                found.push((publication, row));
            }
        }
        after = next;
    }
    if found.is_empty() && after.is_some() {
        // Another call would begin from the start again.
        let message = "others have published the same too often: name the path instead";
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    Ok((found, after.is_some()))
}

/// Whether the name of what was published is still there. That of a deleted file is not for everybody who may list a bucket.
/// A folder is there while one of its files is.
pub fn has_name(kv: &dyn KvRead, (publication, row): &Numbered) -> Result<bool, DfsError> {
    if row.folder && is_complete(row) {
        return Ok(PublishedFolder::new(kv, *publication, row).is_served()?);
    }
    Ok(is_there(kv, *publication, row)?)
}

/// Whether this version is to be published.
pub fn is_to_publish(kv: &dyn KvRead, version: u64) -> Result<bool, DfsError> {
    Ok(rows::exists::<ToPublish>(kv, &version)?)
}

/// Up to `most` versions behind `after` that are to be published and whose keys begin with `prefix`. Also how far the queue was
/// searched, and whether there is more of it.
pub fn waiting_below(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
    prefix: &str,
    after: u64,
    most: usize,
) -> Result<(Vec<u64>, u64, bool), DfsError> {
    let (mut found, mut last) = (Vec::new(), after);
    let page = rows::scan::<ToPublish>(kv, &(), Some(&after), MAX_LIST_ROWS_EXAMINED as usize)?;
    let is_whole = page.len() < MAX_LIST_ROWS_EXAMINED as usize;
    for (version, row) in page {
        if found.len() == most {
            return Ok((found, last, true));
        }
        last = version;
        if row.bucket_id[..] != bucket.as_bytes()[..] {
            continue;
        }
        let file = rows::get::<Files>(kv, &FileId::from_slice(&row.file_id)?)?;
        found.extend(file.filter(|file| file.key.starts_with(prefix)).map(|_| version));
    }
    Ok((found, last, !is_whole))
}

/// Versions that are to be published, as far as one look goes.
#[derive(Debug, Default)]
pub struct WaitingPage {
    pub versions: Vec<(u64, Waiting)>,
    /// These need not be published any more, and [`Unpublish`](v1::Unpublish) takes them out of the queue.
    pub over: Vec<u64>,
    /// The next page begins behind this one. None: there is no next page.
    pub next: Option<u64>,
}

/// The next versions behind `after`. Those that nobody may publish now are left out: they wait until that changes.
pub fn waiting_to_publish(kv: &dyn KvRead, after: u64) -> Result<WaitingPage, DfsError> {
    let mut found = WaitingPage::default();
    if rows::get::<ClusterMeta>(kv, &Field)?.is_some_and(|cluster| cluster.strangers_forbidden) {
        return Ok(found);
    }
    let page = rows::scan::<ToPublish>(kv, &(), Some(&after), MAX_UNPUBLISHED_AT_ONCE)?;
    found.next = page.last().filter(|_| page.len() == MAX_UNPUBLISHED_AT_ONCE).map(|(version, _)| *version);
    for (version, row) in page {
        match waiting(kv, version, &row) {
            // Below feature level 13 hidden files are queued too.
            Ok(Some(waiting)) if hidden_part(&waiting.key).is_some() || is_refused(kv, &waiting.bucket)? => {}
            Ok(Some(waiting)) => found.versions.push((version, waiting)),
            Ok(None) => found.over.push(version),
            // Others need not wait because of a row that contradicts another one.
            Err(RowError::Inconsistent { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

/// Why this viewer cannot publish anything in a bucket. None: nothing is in the way, as far as the bucket tells.
pub fn publishing_refusal(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Option<&'static str>, DfsError> {
    let manages = authorize(kv, viewer, AccessRequest::Permission(bucket, Action::Manage))?.is_allowed();
    Ok(why_closed(kv, bucket, manages)?)
}

/// Whether a gateway that acts for this viewer can publish a version that is to be published. It has to read all of it before it
/// asks for that, and would do so again and again.
pub fn can_publish(kv: &dyn KvRead, viewer: &Viewer, version: u64, file: &Waiting) -> Result<bool, DfsError> {
    let row = rows::get::<Versions>(kv, &(file.file_id, Newest(version)))?;
    let target = Target { version: row.as_ref(), ..Target::file(&file.bucket, &file.key) };
    let requests = [
        AccessRequest::Operation(Operation::Publish),
        AccessRequest::Target(target, S3Action::GetObject),
        AccessRequest::Target(target, S3Action::PutObjectAcl),
        AccessRequest::Permission(&file.bucket, Action::Manage),
    ];
    for request in requests {
        if !authorize(kv, viewer, request)?.is_allowed() {
            return Ok(false);
        }
    }
    Ok(true)
}
