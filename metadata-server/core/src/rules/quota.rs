//! What a quota allows, and the messages for those who have reached one.

use dfs_proto::v1;
use dfs_types::limits::{
    GIB, KIB, MAX_ACCOUNT_BYTES, MAX_PUBLICATIONS_OF_OWNER, MAX_PUBLICATIONS_PER_FILE,
    MAX_PUBLISHED_BYTES_OF_OWNER, MIB,
};
use dfs_types::{DfsError, ErrorCode, PrincipalId, Step};

use super::allowances;
use super::features::RELEASE_0_9;
use super::usage::{Account, Part};
use crate::authz::Action;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::principals::Principals;

/// What is too much.
#[derive(Clone, Copy)]
pub(super) enum Over {
    Bytes { limit: u64, has: u64, more: u64 },
    Files { limit: u64, has: u64, more: u64 },
}

/// The most bytes and files that this part of an account may have at this feature level, if it has `has_bytes`. Open uploads
/// may have twice the bytes: clients of release 0.4 that put a file in parts keep the parts with one upload, and then name the
/// same chunks in the upload that becomes the file.
pub(super) fn limits(part: Part, row: &v1::UsageRow, level: u32, has_bytes: u64) -> (u64, u64) {
    let quota = row.quota.unwrap_or_default();
    let allowance = |allowed: u64| if level >= RELEASE_0_9 { allowed } else { u64::MAX };
    let bytes = quota.bytes.unwrap_or(u64::MAX);
    let files = quota.files.unwrap_or(allowance(allowances::files(&quota)));
    match part {
        Part::Uploads => {
            let most = allowance(allowances::uploads(&quota, has_bytes));
            (bytes.saturating_mul(2).min(MAX_ACCOUNT_BYTES), most)
        }
        Part::Stored | Part::Kept | Part::Protected | Part::Multiparts => {
            (bytes.min(MAX_ACCOUNT_BYTES), files)
        }
        // These are not bytes of files. But each publication takes room in the state, as a file does.
        Part::Published => {
            let data = allowance(allowances::published_bytes(&quota));
            let most = files.saturating_mul(MAX_PUBLICATIONS_PER_FILE);
            (data.min(MAX_PUBLISHED_BYTES_OF_OWNER), most.min(MAX_PUBLICATIONS_OF_OWNER))
        }
        Part::Buckets => (u64::MAX, allowance(allowances::buckets(&quota))),
    }
}

/// None if the amount does not grow, or may be so large.
pub(super) fn over(
    part: Part,
    row: &v1::UsageRow,
    level: u32,
    has: &v1::Amount,
    then: &v1::Amount,
) -> Option<Over> {
    let (most_bytes, most_files) = limits(part, row, level, then.bytes);
    let exceeded =
        |limit: u64, has: u64, then: u64| (then > has && then > limit).then(|| (limit, has, then - has));
    let bytes = exceeded(most_bytes, has.bytes, then.bytes);
    let files = exceeded(most_files, has.files, then.files);
    match (bytes, files) {
        (Some((limit, has, more)), _) => Some(Over::Bytes { limit, has, more }),
        (None, Some((limit, has, more))) => Some(Over::Files { limit, has, more }),
        (None, None) => None,
    }
}

/// Refuses if this part of the account would grow to `then` and that is more than the quota.
pub(super) fn check(
    ctx: &Ctx<'_>,
    account: Account,
    part: Part,
    row: &v1::UsageRow,
    level: u32,
    then: &v1::Amount,
) -> Result<(), Fault> {
    let Some(over) = over(part, row, level, &part.of(row), then) else { return Ok(()) };
    // Strangers do not learn who the users are.
    if ctx.is_stranger() {
        return refuse(ErrorCode::QuotaExceeded, "the bucket has no room for this");
    }
    // Others need not know how much is there.
    let (who, option, owner, may_know) = match account {
        Account::Bucket(id) => {
            let bucket = ctx.must_get::<Buckets>(&id)?;
            let manages = ctx.has_permission(&bucket, Action::Manage)?;
            let owner = PrincipalId::from_slice(&bucket.owner)?;
            (format!("bucket {:?}", bucket.name), format!("--bucket {}", bucket.name), owner, manages)
        }
        Account::Owner(id) => {
            let name = ctx.must_get::<Principals>(&id)?.name;
            // A key that is restricted to files may not look at its user.
            let looks = ctx.require(Operation::GetPrincipal).is_ok() && (ctx.caller == id || ctx.is_admin());
            (format!("user {name}"), format!("--user {name}"), id, looks)
        }
    };
    // These name no figure of what is stored, so all who may write get them.
    match (part, over) {
        (Part::Uploads, Over::Files { .. }) => {
            let message = format!("the quota of {who} allows no more open uploads and parts");
            let remedy = format!(
                ": complete or abort some (`dfsctl upload ls` lists multipart uploads, others end after a day), or \
             ask an administrator for more (dfsctl quota set {option} --files N)"
            );
            let error = DfsError::new(ErrorCode::QuotaExceeded, message).with_reason("too_many_uploads");
            return Err(error
                .with_remedy(remedy, [Step::new("end_uploads", &[]), Step::new("raise_quota", &[])])
                .into());
        }
        (Part::Buckets, Over::Files { limit, .. }) => {
            let message = format!(
                "the quota of {who} allows {limit} buckets: delete one, or ask an administrator for more"
            );
            let remedy = format!(" (dfsctl quota set {option} --files N)");
            let error = DfsError::new(ErrorCode::QuotaExceeded, message).with_reason("too_many_buckets");
            return Err(error.with_remedy(remedy, [Step::new("raise_quota", &[])]).into());
        }
        _ => {}
    }
    if !may_know {
        let name = ctx.must_get::<Principals>(&owner)?.name;
        let this = if part == Part::Protected { "to keep what this deletes or replaces" } else { "for this" };
        let message =
            format!("the quota of {who} has no room {this}: ask {name}, to whom the bucket belongs");
        return refuse(ErrorCode::QuotaExceeded, message);
    }
    let (limit, has, more, measure) = match over {
        Over::Bytes { limit, has, more } => (size(limit), size(has), size(more), "bytes"),
        Over::Files { limit, has, more } => {
            let limit = if limit == 1 { "1 file".to_owned() } else { format!("{limit} files") };
            (limit, has.to_string(), more.to_string(), "files")
        }
    };
    let message = match part {
        Part::Uploads => format!(
            "open uploads of {who} may have {limit} together, they have {has}, and this needs {more} more: finish \
             interrupted puts, or wait until they end after a day"
        ),
        Part::Multiparts => format!(
            "{who} may have {limit} and as many open multipart uploads: complete or abort some of the {has} that are \
             open"
        ),
        Part::Protected => format!(
            "{who} may keep {limit} of what was deleted or replaced by those who may not delete older versions, has \
             {has}, and this needs {more} more: delete older versions, or ask an administrator for more room"
        ),
        Part::Published => format!(
            "the publications of {who} may have {limit}, have {has}, and this needs {more} more: unpublish something"
        ),
        Part::Stored | Part::Kept | Part::Buckets => format!(
            "{who} may have {limit}, has {has}, and this needs {more} more: delete files, or ask an administrator for \
             more room"
        ),
    };
    if matches!(part, Part::Uploads | Part::Multiparts | Part::Published) {
        return refuse(ErrorCode::QuotaExceeded, message);
    }
    let remedy = format!(" (dfsctl quota set {option} --{measure} N)");
    let error = DfsError::new(ErrorCode::QuotaExceeded, message);
    Err(error.with_remedy(remedy, [Step::new("raise_quota", &[])]).into())
}

/// Refuses an upload whose chunks are so small that their rows outweigh them, if the account has a quota of bytes.
pub(super) fn check_chunks(row: &v1::UsageRow, upload: &v1::UploadRow) -> Result<(), Fault> {
    let most = allowances::chunks(upload.bytes);
    if row.quota.is_none_or(|quota| quota.bytes.is_none()) || u64::from(upload.chunks) <= most {
        return Ok(());
    }
    let message = format!(
        "under a quota, {} may be in at most {most} chunks, not {}: send chunks and parts of at least {} bytes",
        size(upload.bytes),
        upload.chunks,
        allowances::BYTES_PER_CHUNK
    );
    refuse(ErrorCode::QuotaExceeded, message)
}

/// Refuses a new share link of a user whose deleted ones have used up their allowance.
pub(super) fn check_link_tombstones(row: &v1::UsageRow) -> Result<(), Fault> {
    let most = allowances::link_tombstones(&row.quota.unwrap_or_default());
    if row.link_tombstones < most {
        return Ok(());
    }
    let message = format!(
        "the URLs of removed share links stay reserved, and your quota allows {most} of them: ask an \
             administrator for more"
    );
    let remedy = " (dfsctl quota set --user NAME --files N)";
    let error = DfsError::new(ErrorCode::QuotaExceeded, message).with_reason("too_many_links");
    Err(error.with_remedy(remedy, [Step::new("raise_quota", &[])]).into())
}

/// `1.50 GiB (1610612736 bytes)`
fn size(bytes: u64) -> String {
    let units = [("TiB", 1024 * GIB), ("GiB", GIB), ("MiB", MIB), ("KiB", KIB)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => {
            let hundredths = bytes % unit * 100 / unit;
            format!("{}.{hundredths:02} {name} ({bytes} bytes)", bytes / unit)
        }
        None => format!("{bytes} bytes"),
    }
}
