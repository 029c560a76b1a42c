//! What each bucket has, what all buckets of a user have together, and whether their quotas allow it.
//!
//! A version counts with the length of its plaintext, for its bucket and for the owner of the bucket, no matter who wrote it.
//! One that an edit has replaced can count with less (`shared_bytes.rs`).
//! Commands say here which versions and uploads come and go. [`settle`] writes the sums when a command ends. If a
//! user's command has raised one above its quota, the whole command is refused. So two commands never take the same
//! room.
//!
//! In a bucket with versioning, past versions count like the current one, and each delete marker counts as a file
//! without content. All of them stay until somebody deletes them.
//!
//! From feature level 3 on. Versions that are older are counted in the background (`ops/count_usage.rs`), in the order
//! of their keys. Until that has ended, no quota holds. From level 9 on a quota also limits what else the metadata keeps
//! (`allowances.rs`), and older buckets are counted in the same way.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{BucketId, FileId, PrincipalId};

use super::features::{RELEASE_0_3, RELEASE_0_5, RELEASE_0_9};
use super::quota::{check, check_chunks, check_link_tombstones, limits, over};
use super::{lower, shared_bytes, versioning, versions};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::Buckets;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::usage::{BucketUsage, OrphanedUploads, OwnerUsage, TooMuchKept};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Kind, Row, RowError};

/// What is counted. A quota holds for each part by itself: if all files are deleted by mistake, all are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    /// Current and past versions.
    Stored,
    /// Older versions and deleted files that are kept for a while. What is above the quota goes in the background.
    Kept,
    /// The same, deleted or written over by somebody who may not delete older versions. It stays until its keep time is
    /// over. So nobody can delete the history of a bucket by filling it, and who cannot is refused above the quota.
    Protected,
    /// Open uploads and parts, with the bytes that have arrived.
    Uploads,
    /// Open multipart uploads, without their parts. They do not expire, so there may be only as many as files.
    Multiparts,
    /// Publications, with the bytes of their data. Every metadata server keeps these.
    Published,
    /// Buckets. Each counts itself, so its owner has their number.
    Buckets,
}

impl Part {
    pub const ALL: [Part; 7] = [
        Part::Stored,
        Part::Kept,
        Part::Protected,
        Part::Uploads,
        Part::Multiparts,
        Part::Published,
        Part::Buckets,
    ];

    pub fn of(self, row: &v1::UsageRow) -> v1::Amount {
        let amount = match self {
            Part::Stored => row.stored,
            Part::Kept => row.kept,
            Part::Protected => row.protected,
            Part::Uploads => row.uploads,
            Part::Multiparts => row.multiparts,
            Part::Published => row.published,
            Part::Buckets => row.buckets,
        };
        amount.unwrap_or_default()
    }

    /// A sum of zero is not written.
    fn set(self, row: &mut v1::UsageRow, amount: v1::Amount) {
        let field = match self {
            Part::Stored => &mut row.stored,
            Part::Kept => &mut row.kept,
            Part::Protected => &mut row.protected,
            Part::Uploads => &mut row.uploads,
            Part::Multiparts => &mut row.multiparts,
            Part::Published => &mut row.published,
            Part::Buckets => &mut row.buckets,
        };
        *field = Some(amount).filter(|amount| *amount != v1::Amount::default());
    }

    fn add(self, row: &mut v1::UsageRow, more: v1::Amount) {
        let had = self.of(row);
        // Versions from before feature level 3 may be more than an account can have now.
        let bytes = had.bytes.saturating_add(more.bytes);
        self.set(row, v1::Amount { bytes, files: had.files + more.files });
    }

    fn take(self, row: &mut v1::UsageRow, less: v1::Amount) {
        let mut left = self.of(row);
        lower(&mut left.bytes, less.bytes);
        lower(&mut left.files, less.files);
        self.set(row, left);
    }
}

/// Who has a quota.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Account {
    Bucket(BucketId),
    Owner(PrincipalId),
}

impl Account {
    /// The key of the row that says that something has to go there.
    pub fn key(self) -> <TooMuchKept as Row>::Key {
        match self {
            Account::Bucket(id) => (Kind::BucketUsage as u8, id.0),
            Account::Owner(id) => (Kind::OwnerUsage as u8, id.0),
        }
    }
}

/// The accounts that a command has looked at. They are kept decoded until it ends.
#[derive(Default)]
pub(crate) struct Accounts {
    /// None: not looked up yet.
    counted: Option<Counted>,
    /// The feature level, looked up together with `counted`.
    level: u32,
    rows: BTreeMap<Account, Change>,
    /// Delete markers that this command makes. They may be above a quota.
    delete_markers: u64,
}

#[derive(Clone, Copy)]
struct Change {
    before: v1::UsageRow,
    now: v1::UsageRow,
    /// The part of `now` that may be above a quota.
    exempt: v1::UsageRow,
}

/// Which versions are in the sums.
#[derive(Clone, PartialEq)]
enum Counted {
    /// The cluster is below feature level 3.
    None,
    All,
    /// Those up to this key of a row.
    To(Vec<u8>),
}

/// A version, as far as it is counted.
pub(crate) struct Content {
    pub bucket: BucketId,
    pub file: FileId,
    pub version: u64,
    pub bytes: u64,
    /// Of those, by compression.
    pub saved_bytes: u64,
}

impl Content {
    pub fn of(bucket: BucketId, file: FileId, version: u64, row: &v1::VersionRow) -> Self {
        let (bytes, saved_bytes) = (shared_bytes::counted(row), shared_bytes::saved_of_counted(row));
        Self { bucket, file, version, bytes, saved_bytes }
    }

    /// Savings are summed only for what is stored. No quota looks at them.
    fn saved_in(&self, part: Part) -> u64 {
        if part == Part::Stored { self.saved_bytes } else { 0 }
    }
}

/// The key from which on versions are counted after the cluster was raised to feature level 3: that before the first.
pub(crate) fn first_to_count() -> Vec<u8> {
    vec![Kind::Version as u8]
}

/// The same for buckets, after it was raised to level 9.
pub(crate) fn first_bucket_to_count() -> Vec<u8> {
    vec![Kind::Bucket as u8]
}

fn counted(ctx: &mut Ctx<'_>) -> Result<Counted, RowError> {
    if let Some(known) = &ctx.usage.counted {
        return Ok(known.clone());
    }
    let cluster = ctx.get::<ClusterMeta>(&Field)?.unwrap_or_default();
    let counted = match &cluster.counted_to[..] {
        _ if cluster.feature_level < RELEASE_0_3 => Counted::None,
        [] => Counted::All,
        key => Counted::To(key.to_vec()),
    };
    ctx.usage.counted = Some(counted.clone());
    ctx.usage.level = cluster.feature_level;
    Ok(counted)
}

fn level(ctx: &mut Ctx<'_>) -> Result<u32, RowError> {
    counted(ctx)?;
    Ok(ctx.usage.level)
}

fn is_counted(ctx: &mut Ctx<'_>, content: &Content) -> Result<bool, RowError> {
    Ok(match counted(ctx)? {
        Counted::None => false,
        Counted::All => true,
        Counted::To(key) => rows::key_bytes::<Versions>(&(content.file, Newest(content.version))) <= key,
    })
}

pub(crate) fn quotas_hold(ctx: &mut Ctx<'_>) -> Result<bool, RowError> {
    Ok(counted(ctx)? == Counted::All)
}

/// The number of a bucket's files, past versions and delete markers: all that S3 can list. It includes the past versions of a
/// purged file until they are dropped. None: the versions from before feature level 3 are still being counted.
pub(crate) fn stored_versions(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<Option<u64>, RowError> {
    if !quotas_hold(ctx)? {
        return Ok(None);
    }
    Ok(Some(Part::Stored.of(&change(ctx, Account::Bucket(bucket))?.now).files))
}

fn change<'c>(ctx: &'c mut Ctx<'_>, account: Account) -> Result<&'c mut Change, RowError> {
    if !ctx.usage.rows.contains_key(&account) {
        let row = match account {
            Account::Bucket(id) => ctx.get::<BucketUsage>(&id)?,
            Account::Owner(id) => ctx.get::<OwnerUsage>(&id)?,
        };
        let before = row.unwrap_or_default();
        ctx.usage.rows.insert(account, Change { before, now: before, exempt: v1::UsageRow::default() });
    }
    Ok(ctx.usage.rows.get_mut(&account).expect("inserted above"))
}

/// The accounts of a bucket: its own, and that of its owner. None if it is gone, because files that had lost their
/// names expire later than their bucket.
fn accounts_of(ctx: &Ctx<'_>, bucket: BucketId) -> Result<Option<[Account; 2]>, RowError> {
    Ok(ctx.owner_of(bucket)?.map(|owner| [Account::Bucket(bucket), Account::Owner(owner)]))
}

fn each(ctx: &mut Ctx<'_>, bucket: BucketId, apply: impl Fn(&mut v1::UsageRow)) -> Result<(), RowError> {
    for account in accounts_of(ctx, bucket)?.into_iter().flatten() {
        apply(&mut change(ctx, account)?.now);
    }
    Ok(())
}

/// A version is there now, or counts as another part than before.
pub(crate) fn add(ctx: &mut Ctx<'_>, part: Part, content: &Content) -> Result<(), RowError> {
    if is_counted(ctx, content)? { count(ctx, part, content) } else { Ok(()) }
}

/// A version is gone, or counts as another part from now on.
pub(crate) fn remove(ctx: &mut Ctx<'_>, part: Part, content: &Content) -> Result<(), RowError> {
    if !is_counted(ctx, content)? {
        return Ok(());
    }
    let one = v1::Amount { bytes: content.bytes, files: 1 };
    each(ctx, content.bucket, |row| {
        part.take(row, one);
        lower(&mut row.saved_bytes, content.saved_in(part));
    })
}

/// A version counts with so many more bytes, which were stored already. No quota is a reason to refuse that.
pub(crate) fn grow(ctx: &mut Ctx<'_>, part: Part, content: &Content) -> Result<(), RowError> {
    if !is_counted(ctx, content)? {
        return Ok(());
    }
    let more = v1::Amount { bytes: content.bytes, files: 0 };
    for account in accounts_of(ctx, content.bucket)?.into_iter().flatten() {
        let Change { now, exempt, .. } = change(ctx, account)?;
        part.add(now, more);
        now.saved_bytes = now.saved_bytes.saturating_add(content.saved_in(part));
        part.add(exempt, more);
    }
    Ok(())
}

/// Counts a version that was there before versions were counted.
pub(crate) fn count(ctx: &mut Ctx<'_>, part: Part, content: &Content) -> Result<(), RowError> {
    let one = v1::Amount { bytes: content.bytes, files: 1 };
    each(ctx, content.bucket, |row| {
        part.add(row, one);
        row.saved_bytes = row.saved_bytes.saturating_add(content.saved_in(part));
    })
}

/// Counts a bucket for its owner, unless it is counted already.
pub(crate) fn count_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    if level(ctx)? < RELEASE_0_9 || change(ctx, Account::Bucket(bucket))?.now.buckets.is_some() {
        return Ok(());
    }
    each(ctx, bucket, |row| Part::Buckets.add(row, v1::Amount { bytes: 0, files: 1 }))
}

/// The bucket is deleted, and only its trash and its uploads still count. Returns the number of versions in its trash.
pub(crate) fn uncount_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<u64, RowError> {
    let has = change(ctx, Account::Bucket(bucket))?.now;
    each(ctx, bucket, |row| Part::Buckets.take(row, Part::Buckets.of(&has)))?;
    Ok(versions_in_trash(&has))
}

fn versions_in_trash(row: &v1::UsageRow) -> u64 {
    Part::Kept.of(row).files + Part::Protected.of(row).files
}

/// The buckets whose trash this command has emptied.
pub(crate) fn emptied_trashes(ctx: &Ctx<'_>) -> Vec<BucketId> {
    let emptied = |(account, Change { before, now, .. }): (&Account, &Change)| match account {
        Account::Bucket(id) if versions_in_trash(before) > 0 && versions_in_trash(now) == 0 => Some(*id),
        _ => None,
    };
    ctx.usage.rows.iter().filter_map(emptied).collect()
}

/// A share link of this user has left a tombstone. No quota is a reason to refuse that.
pub(crate) fn count_link_tombstone(ctx: &mut Ctx<'_>, owner: PrincipalId) -> Result<(), RowError> {
    change(ctx, Account::Owner(owner))?.now.link_tombstones += 1;
    Ok(())
}

/// Refuses a new share link if the quota of this user has no room for its tombstone.
pub(crate) fn expect_link(ctx: &mut Ctx<'_>, owner: PrincipalId) -> Result<(), Fault> {
    if level(ctx)? < RELEASE_0_9 {
        return Ok(());
    }
    check_link_tombstones(&change(ctx, Account::Owner(owner))?.now)
}

/// The command deletes a current file, and its delete marker is one more version. No quota is a reason to refuse that. So
/// there can be up to twice as many versions as files are allowed.
pub(crate) fn allow_delete_marker(ctx: &mut Ctx<'_>) {
    ctx.usage.delete_markers += 1;
}

/// Whether more is kept for a while than the quota allows. The last version stays, also if it alone is more than that.
/// So what was deleted last can always be had back.
pub(crate) fn keeps_too_much(row: &v1::UsageRow, level: u32) -> bool {
    let kept = Part::Kept.of(row);
    kept.files > 1 && over(Part::Kept, row, level, &v1::Amount::default(), &kept).is_some()
}

/// Whether something that is kept in this bucket has to go, because something else was deleted there or in another
/// bucket of its owner.
pub(crate) fn must_make_room(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<bool, RowError> {
    let level = level(ctx)?;
    for account in accounts_of(ctx, bucket)?.into_iter().flatten() {
        if ctx.get::<TooMuchKept>(&account.key())?.is_some()
            && keeps_too_much(&change(ctx, account)?.now, level)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// An upload begins, for which so many bytes were announced. What is only announced takes no room from others.
pub(crate) fn begin_upload(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    upload: &mut v1::UploadRow,
    announced: u64,
) -> Result<(), Fault> {
    if counted(ctx)? == Counted::None {
        return Ok(());
    }
    expect(ctx, bucket, upload, announced, announced)?;
    upload.reserved = Some(0);
    Ok(each(ctx, bucket, |row| Part::Uploads.add(row, v1::Amount { bytes: 0, files: 1 }))?)
}

/// A multipart upload begins. Its parts are counted as they come. From feature level 5 on it also counts for the caller, who
/// may be a guest in the bucket.
pub(crate) fn begin_multipart(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    upload: &mut v1::UploadRow,
) -> Result<(), RowError> {
    if ctx.feature_level()? >= RELEASE_0_5 {
        let caller = Account::Owner(ctx.caller);
        change(ctx, caller)?.now.begun_multiparts += 1;
        upload.counted_for_owner = true;
    }
    each(ctx, bucket, |row| Part::Multiparts.add(row, v1::Amount { bytes: 0, files: 1 }))
}

/// A publication begins, whose data will have so many bytes.
pub(crate) fn publish(ctx: &mut Ctx<'_>, bucket: BucketId, bytes: u64) -> Result<(), RowError> {
    each(ctx, bucket, |row| Part::Published.add(row, v1::Amount { bytes, files: 1 }))
}

/// A publication has ended.
pub(crate) fn unpublish(ctx: &mut Ctx<'_>, bucket: BucketId, bytes: u64) -> Result<(), RowError> {
    each(ctx, bucket, |row| Part::Published.take(row, v1::Amount { bytes, files: 1 }))
}

/// An upload has got more bytes.
pub(crate) fn grow_upload(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    upload: &mut v1::UploadRow,
) -> Result<(), Fault> {
    if level(ctx)? >= RELEASE_0_9 {
        for account in accounts_of(ctx, bucket)?.into_iter().flatten() {
            check_chunks(&change(ctx, account)?.now, upload)?;
        }
    }
    let Some(reserved) = upload.reserved.filter(|reserved| *reserved < upload.bytes) else { return Ok(()) };
    let more = v1::Amount { bytes: upload.bytes - reserved, files: 0 };
    expect(ctx, bucket, upload, upload.bytes, more.bytes)?;
    upload.reserved = Some(upload.bytes);
    Ok(each(ctx, bucket, |row| Part::Uploads.add(row, more))?)
}

/// An upload was committed or given up.
pub(crate) fn end_upload(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    upload: &v1::UploadRow,
) -> Result<(), RowError> {
    if upload.counted_for_owner {
        let owner = PrincipalId::from_slice(&upload.owner)
            .map_err(|error| RowError::inconsistent(Kind::Upload, error.to_string()))?;
        lower(&mut change(ctx, Account::Owner(owner))?.now.begun_multiparts, 1);
    }
    if upload.multipart {
        return each(ctx, bucket, |row| Part::Multiparts.take(row, v1::Amount { bytes: 0, files: 1 }));
    }
    let Some(bytes) = upload.reserved else { return Ok(()) };
    let one = v1::Amount { bytes, files: 1 };
    if ctx.owner_of(bucket)?.is_none() {
        return end_orphaned_upload(ctx, bucket, one);
    }
    each(ctx, bucket, |row| Part::Uploads.take(row, one))
}

/// The same in a bucket that is gone. If it went before feature level 9, its uploads count for no user.
fn end_orphaned_upload(ctx: &mut Ctx<'_>, bucket: BucketId, one: v1::Amount) -> Result<(), RowError> {
    let Some(mut row) = ctx.get::<OrphanedUploads>(&bucket)? else { return Ok(()) };
    let owner = PrincipalId::from_slice(&row.owner)
        .map_err(|error| RowError::inconsistent_row::<OrphanedUploads>(&bucket, error.to_string()))?;
    Part::Uploads.take(&mut change(ctx, Account::Owner(owner))?.now, one);
    let left = row.uploads.get_or_insert_default();
    lower(&mut left.bytes, one.bytes);
    lower(&mut left.files, one.files);
    match left.files {
        0 => ctx.delete::<OrphanedUploads>(&bucket),
        _ => ctx.put::<OrphanedUploads>(&bucket, &row),
    }
    Ok(())
}

/// Refuses an upload that would not fit if it were committed now with so many bytes, or of which `more` bytes would not
/// fit among the open uploads. So nobody sends them for nothing. The commit decides.
fn expect(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    upload: &v1::UploadRow,
    bytes: u64,
    more: u64,
) -> Result<(), Fault> {
    if !quotas_hold(ctx)? {
        return Ok(());
    }
    let level = level(ctx)?;
    for account in accounts_of(ctx, bucket)?.into_iter().flatten() {
        let row = change(ctx, account)?.now;
        if row.quota.is_none() {
            continue;
        }
        let (stored, protected) = (Part::Stored.of(&row), Part::Protected.of(&row));
        // An edit may share all of the version that it replaces.
        let stays =
            !upload.edit && ctx.get::<Buckets>(&bucket)?.is_some_and(|bucket| versioning::gives_ids(&bucket));
        // An upload link replaces nothing.
        let replaced = versions::head(ctx, bucket, &upload.key)?
            .filter(|head| !head.deleted && !stays && !ctx.has_link());
        let (old_bytes, old_files) = replaced.map_or((0, 0), |head| (head.size, 1));
        let then = v1::Amount {
            bytes: stored.bytes.saturating_add(bytes).saturating_sub(old_bytes),
            files: (stored.files + 1).saturating_sub(old_files),
        };
        check(ctx, account, Part::Stored, &row, level, &then)?;
        // One that is too large by itself would not fit if all others ended.
        if bytes > limits(Part::Uploads, &row, level, 0).0 {
            let then = v1::Amount { bytes: stored.bytes.saturating_add(bytes), ..stored };
            check(ctx, account, Part::Stored, &row, level, &then)?;
        }
        let open = Part::Uploads.of(&row);
        let then = v1::Amount { bytes: open.bytes.saturating_add(more), ..open };
        check(ctx, account, Part::Uploads, &row, level, &then)?;
        if !upload.edit && versions::protects(ctx, bucket)? {
            let then = v1::Amount {
                bytes: protected.bytes.saturating_add(old_bytes),
                files: protected.files + old_files,
            };
            check(ctx, account, Part::Protected, &row, level, &then)?;
        }
    }
    Ok(())
}

/// Refuses work in several commands that would store so much more in the end. Each of them is checked too.
pub(crate) fn expect_stored(ctx: &mut Ctx<'_>, bucket: BucketId, more: v1::Amount) -> Result<(), Fault> {
    if !quotas_hold(ctx)? {
        return Ok(());
    }
    let level = level(ctx)?;
    for account in accounts_of(ctx, bucket)?.into_iter().flatten() {
        let row = change(ctx, account)?.now;
        let mut then = row;
        Part::Stored.add(&mut then, more);
        check(ctx, account, Part::Stored, &row, level, &Part::Stored.of(&then))?;
    }
    Ok(())
}

/// The bucket belongs to another user now.
pub(crate) fn change_owner(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    from: PrincipalId,
    to: PrincipalId,
) -> Result<(), RowError> {
    let has = change(ctx, Account::Bucket(bucket))?.now;
    for part in Part::ALL {
        part.take(&mut change(ctx, Account::Owner(from))?.now, part.of(&has));
        part.add(&mut change(ctx, Account::Owner(to))?.now, part.of(&has));
    }
    lower(&mut change(ctx, Account::Owner(from))?.now.saved_bytes, has.saved_bytes);
    let new = &mut change(ctx, Account::Owner(to))?.now;
    new.saved_bytes = new.saved_bytes.saturating_add(has.saved_bytes);
    Ok(())
}

/// The bucket is gone. What is left of its files belongs to nobody, and is about to expire. Its open uploads can stay for a day,
/// so they still count for its owner, who could otherwise begin any number of them in buckets that come and go.
pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId, owner: PrincipalId) -> Result<(), RowError> {
    let mut has = std::mem::take(&mut change(ctx, Account::Bucket(bucket))?.now);
    if has.uploads.is_some() && level(ctx)? >= RELEASE_0_9 {
        let row = v1::OrphanedUploadsRow { owner: owner.to_vec().into(), uploads: has.uploads.take() };
        ctx.put::<OrphanedUploads>(&bucket, &row);
    }
    for part in Part::ALL {
        part.take(&mut change(ctx, Account::Owner(owner))?.now, part.of(&has));
    }
    lower(&mut change(ctx, Account::Owner(owner))?.now.saved_bytes, has.saved_bytes);
    Ok(())
}

/// Changes the limits of an account. `clear`: what is not given is no limit any more.
pub(crate) fn set_quota(
    ctx: &mut Ctx<'_>,
    account: Account,
    limits: v1::Quota,
    clear: bool,
) -> Result<(), RowError> {
    let row = &mut change(ctx, account)?.now;
    let had = row.quota.filter(|_| !clear).unwrap_or_default();
    let quota = v1::Quota { bytes: limits.bytes.or(had.bytes), files: limits.files.or(had.files) };
    row.quota = Some(quota).filter(|quota| *quota != v1::Quota::default());
    Ok(())
}

/// Writes what the command has changed. Refused with `quota_exceeded` if a user has raised something above a quota.
pub(crate) fn settle(ctx: &mut Ctx<'_>) -> Result<(), Fault> {
    let by_user = ctx.caller != PrincipalId::default();
    for (account, Change { before, now, exempt }) in std::mem::take(&mut ctx.usage.rows) {
        if before == now {
            continue;
        }
        let level = level(ctx)?;
        if by_user && quotas_hold(ctx)? {
            for part in Part::ALL.into_iter().filter(|part| *part != Part::Kept) {
                // The limits of now and the sums of before.
                let before = v1::UsageRow { quota: now.quota, ..before };
                let mut then = part.of(&now);
                then.bytes = then.bytes.saturating_sub(part.of(&exempt).bytes);
                if part == Part::Stored {
                    then.files = then.files.saturating_sub(ctx.usage.delete_markers);
                }
                check(ctx, account, part, &before, level, &then)?;
            }
        }
        // A lower quota alone deletes nothing.
        let keeps_more = by_user && Part::Kept.of(&now).files > Part::Kept.of(&before).files;
        match (keeps_too_much(&before, level), keeps_too_much(&now, level)) {
            (_, true) if keeps_more => ctx.put::<TooMuchKept>(&account.key(), &()),
            (true, false) => ctx.delete::<TooMuchKept>(&account.key()),
            _ => {}
        }
        let is_empty = now == v1::UsageRow::default();
        match account {
            Account::Bucket(id) if is_empty => ctx.delete::<BucketUsage>(&id),
            Account::Bucket(id) => ctx.put::<BucketUsage>(&id, &now),
            Account::Owner(id) if is_empty => ctx.delete::<OwnerUsage>(&id),
            Account::Owner(id) => ctx.put::<OwnerUsage>(&id, &now),
        }
    }
    Ok(())
}
