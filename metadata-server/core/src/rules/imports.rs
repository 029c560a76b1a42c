//! When a version may have an origin: the id and the time that it had on another server.
//!
//! An origin is only shown. Lifecycle rules, retention and restores count from the arrival, so a false time deletes nothing.
//! `authz/confinement.rs` keeps all other credentials from writing while an import is open.
//!
//! An origin's time may be a minute ahead, because two clocks never agree. An administrator can take an import over, because
//! sessions end. An imported write names its predecessor even if that is a delete marker: `if_version` is 0 for every marker,
//! so two runs could repeat one.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::forms::{self, Check, invalid};
use super::versions::check_version;
use crate::ops::ctx::{Ctx, Fault, refuse};

/// As in S3.
const MAX_VERSION_ID_BYTES: usize = 1024;
/// The source's clock may be so far ahead of the cluster's.
const CLOCK_SKEW_MS: u64 = 60_000;

/// Form of a write with an origin.
pub(crate) fn check(origin: Option<&v1::Origin>, lock: Option<&v1::Lock>) -> Check {
    let Some(origin) = origin else { return Ok(()) };
    if lock.is_some() {
        return Err(invalid(
            "a version with an origin comes without a lock: lock it when the import is complete",
        ));
    }
    forms::at_most(origin.version_id.as_bytes(), MAX_VERSION_ID_BYTES, "version id of the origin")
}

/// Checks the condition of a write, and its origin if it has one. An imported version must name its predecessor, even if that
/// is a delete marker, so two runs of one import can neither repeat nor reorder versions.
pub(crate) fn check_write(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    head: Option<&v1::HeadRow>,
    if_version: Option<u64>,
    origin: Option<&v1::Origin>,
) -> Result<(), Fault> {
    let Some(origin) = origin else { return Ok(check_version(head, if_version)?) };
    if bucket.open_import().is_none() {
        let message =
            format!("bucket {:?} has no open import, so a version cannot have an origin", bucket.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    if origin.unix_ms > ctx.unix_ms.saturating_add(CLOCK_SKEW_MS) {
        let message = "the version's time is in the future: check the clocks of the source and the cluster";
        return refuse(ErrorCode::InvalidArgument, message);
    }
    let newest = head.filter(|head| !head.deleted || head.marker).map_or(0, |head| head.version);
    if if_version != Some(newest) {
        let message = format!(
            "an imported version must follow the newest one, which is {newest}: is another import running?"
        );
        return refuse(ErrorCode::VersionMismatch, message);
    }
    Ok(())
}
