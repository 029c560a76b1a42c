//! A mirror cannot tell ransomware or a mistake from a user's change, and does not try. Its destination keeps what it replaces or
//! deletes, and it replaces and deletes only where it knows that.

use dfs_client::BucketOptions;
use dfs_client::v1::{self, ObjectLock, Versioning};
use tool_kit::address::Address;
use tool_kit::{CliError, Exit, format};

use super::files::Side;
use super::report::stop;
use super::target::Target;

pub(super) const RETENTION_DAYS: u64 = 30;
pub(super) const RETENTION_MS: u64 = RETENTION_DAYS * 24 * 60 * 60 * 1000;
pub(super) const SHORT_RETENTION: &str = "short_retention";

impl Target<'_> {
    /// Why a replaced or deleted copy may be gone before its time, with the remedy. None: it is kept.
    pub async fn retention_gap(self, folder: &Address) -> Result<Option<String>, CliError> {
        match self {
            Self::Cluster(side) => Ok(retention_gap(&side.bucket(&folder.bucket).await?)),
            Self::S3(s3) => s3.retention_gap(folder).await,
        }
    }
}

fn retention_gap(bucket: &v1::Bucket) -> Option<String> {
    let name = &bucket.name;
    let Some(protection) = &bucket.protection else {
        return Some("the destination does not say what it keeps: upgrade its servers".to_owned());
    };
    match protection.retention_ms.filter(|ms| *ms < RETENTION_MS) {
        Some(ms) if bucket.versioning() != Versioning::On && ms == bucket.keep_ms => Some(format!(
            "the destination's trash retention is {}: run `dfsctl bucket set {name} --trash-retention {RETENTION_DAYS}d` there",
            format::exact_duration(ms)
        )),
        Some(ms) => Some(format!(
            "a lifecycle rule of the destination removes old versions after {}: make that {RETENTION_DAYS} days with `dfsctl \
             bucket lifecycle {name}` there",
            format::exact_duration(ms)
        )),
        None if protection.quota_evicts => Some(format!(
            "a quota of the destination's bucket or of its owner can empty the trash early: run `dfsctl bucket set {name} \
             --versioning on` there, remove the quota, or give the mirror a key that may not manage the bucket"
        )),
        None => None,
    }
}

/// The one failure for all the copies of a folder that stay as they are.
pub(super) fn held_back(copies: u64, gap: &str) -> CliError {
    let message = format!(
        "only new files were copied. The copies to replace or delete ({copies}) stay, because {gap}. Or accept that they may be \
         gone for good, with --allow-short-retention"
    );
    stop(SHORT_RETENTION, message)
}

/// The settings of a new bucket for the files of `other`.
pub(super) fn options_like(other: &v1::Bucket) -> BucketOptions {
    BucketOptions {
        keep_ms: Some(other.keep_ms.max(RETENTION_MS)),
        versioning: Some(other.versioning()).filter(|state| *state != Versioning::Off).unwrap_or_default(),
        object_lock: other.object_lock,
        ..BucketOptions::default()
    }
}

/// Gives a standby's bucket the versioning and Object Lock that the source has got since. It never weakens either, because whoever
/// has taken over the source could then lift them here.
pub(super) async fn follow_settings(
    source: &v1::Bucket,
    (side, standby): (Side<'_>, &v1::Bucket),
) -> Result<(), CliError> {
    let object_lock = source.object_lock.map(|lock| stricter(lock, standby.object_lock.unwrap_or_default()));
    let object_lock = object_lock.filter(|lock| standby.object_lock != Some(*lock));
    if object_lock.is_none()
        && (source.versioning() != Versioning::On || standby.versioning() == Versioning::On)
    {
        return Ok(());
    }
    let options = BucketOptions { versioning: Versioning::On, object_lock, ..BucketOptions::default() };
    let Err(error) = side.client.set_bucket(&standby.name, options).await else { return Ok(()) };
    let error = side.error(error);
    if error.exit == Exit::Unavailable {
        return Err(error);
    }
    let (what, flag) =
        if object_lock.is_some() { ("Object Lock", "--lock") } else { ("versioning", "--versioning") };
    let message = format!(
        "the destination lacks the source's {what} ({}): set it there with `dfsctl bucket set {} {flag}`, or leave the bucket as \
         it is with --allow-short-retention",
        error.message, standby.name
    );
    Err(CliError { message, ..error })
}

/// Compliance comes after governance, and that after no default retention.
fn stricter(a: ObjectLock, b: ObjectLock) -> ObjectLock {
    let days = |lock: &ObjectLock| u64::from(lock.days) + 365 * u64::from(lock.years);
    ObjectLock { mode: a.mode.max(b.mode), ..if days(&a) > days(&b) { a } else { b } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_thirty_days_that_are_known_and_safe_from_a_quota_are_enough() {
        let has_gap =
            |protection| retention_gap(&v1::Bucket { protection, ..v1::Bucket::default() }).is_some();
        let keeps = |retention_ms, quota_evicts| {
            Some(v1::BucketProtection { retention_ms, quota_evicts, public: false })
        };
        assert!(!has_gap(keeps(None, false)) && !has_gap(keeps(Some(RETENTION_MS), false)));
        assert!(
            has_gap(None)
                && has_gap(keeps(Some(RETENTION_MS - 1), false))
                && has_gap(keeps(Some(RETENTION_MS), true))
        );
    }

    #[test]
    fn a_default_retention_never_gets_shorter_or_weaker() {
        let governance = ObjectLock { mode: v1::LockMode::Governance.into(), days: 0, years: 1 };
        let compliance = ObjectLock { mode: v1::LockMode::Compliance.into(), days: 7, years: 0 };
        assert_eq!(stricter(ObjectLock::default(), governance), governance);
        assert_eq!(stricter(governance, compliance), ObjectLock { mode: compliance.mode, ..governance });
    }
}
