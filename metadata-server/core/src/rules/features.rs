//! Feature levels: which commands all members of a cluster understand.
//!
//! While members are upgraded one by one, members of two builds share one log. An older build must stop at a
//! kind of command that it does not know. So each kind belongs to a feature level (the table in `ops/mod.rs`),
//! and the cluster refuses it until an operator has raised the level. That works only when every member's build
//! knows the new level. A new field of an old command needs a new level too, if an older build would ignore it.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{Actions, DfsError, ErrorCode, Step};

use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::ops::introduced;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::{self, RowError, pages};

/// The lowest level that a cluster can have.
pub(crate) const FIRST: u32 = 1;
/// The level of release 0.2.
pub(crate) const RELEASE_0_2: u32 = 2;
/// The level of release 0.3: access rights, quotas, and everything that several users of one cluster need.
pub(crate) const RELEASE_0_3: u32 = 3;
/// The level of release 0.4: what gateways need, which are S3 keys, multipart uploads and ETags.
pub(crate) const RELEASE_0_4: u32 = 4;
/// The level of release 0.5: what S3 asks of buckets, which is versions, locks, lifecycle, tags and policies; and share
/// links.
pub(crate) const RELEASE_0_5: u32 = 5;
/// The level of release 0.6: published files.
pub(crate) const RELEASE_0_6: u32 = 6;
/// The level of release 0.7: renames, and access lists that come with a write, do not get past bucket policies.
pub(crate) const RELEASE_0_7: u32 = 7;
/// The level of release 0.8: a share link knows its version, and a completion is made of the parts that an upload has.
pub(crate) const RELEASE_0_8: u32 = 8;
/// The level of release 0.9: erasure coding, joining, the change feed, single sign-on and proofs of possession.
pub const RELEASE_0_9: u32 = 9;
/// The level of release 0.10: folder grants, upload links, maintenance and records of backups.
pub const RELEASE_0_10: u32 = 10;
/// The level of release 1.0.0-rc.1: compression, and shares that are bound to their folder.
pub const RELEASE_0_11: u32 = 11;
/// The level of release 1.0.0-rc.2: IAM policies, serials and the name index.
pub const RELEASE_0_12: u32 = 12;
/// The level of release 1.0.0-rc.3. It is unreleased, so every change to `apply` since 1.0.0-rc.2 belongs to it.
pub const RELEASE_0_13: u32 = 13;
/// The highest level this build knows.
pub const LATEST: u32 = RELEASE_0_13;

/// Refuses a kind that the cluster does not take yet. Before Bootstrap everything is allowed.
pub(crate) fn permit(kv: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    let Some(row) = rows::get::<ClusterMeta>(kv, &Field)? else { return Ok(()) };
    if row.feature_level > LATEST {
        return Err(Fault::TooNew { level: row.feature_level });
    }
    permitted(introduced(kind), row.feature_level)?;
    if matches!(kind, Kind::SetMaintenance(c) if !c.servers.is_empty()) {
        permitted(RELEASE_0_11, row.feature_level)?;
    }
    if matches!(kind, Kind::CommitUpload(c) if c.last_page.is_some())
        || matches!(kind, Kind::SetBucket(c) if c.bucket_key.is_some())
        || matches!(kind, Kind::PutS3Key(v1::PutS3Key { restriction: Some(only), .. }) if only.iam_policy.is_some())
    {
        permitted(RELEASE_0_12, row.feature_level)?;
    }
    if matches!(kind, Kind::SetLifecycle(c) if c.rules.len() > 100) {
        permitted(RELEASE_0_13, row.feature_level)
            .map_err(|error| error.context("more than 100 lifecycle rules are not available yet"))?;
    }
    permit_compression(kind, row.feature_level)?;
    if let Kind::PutPrincipal(v1::PutPrincipal { name, .. }) | Kind::PutGroup(v1::PutGroup { name, .. }) =
        kind
    {
        permit_name(name, row.feature_level)?;
    }
    Ok(permit_actions(kind, row.feature_level)?)
}

/// Members below level 11 ignore the option of a bucket, and refuse a clear list with a block index as malformed.
fn permit_compression(kind: &Kind, level: u32) -> Result<(), DfsError> {
    if level >= RELEASE_0_11 {
        return Ok(());
    }
    let compresses = match kind {
        Kind::PutBucket(c) => c.compression != 0,
        Kind::SetBucket(c) => c.compression.is_some(),
        Kind::AppendPage(page) | Kind::BeginDeferred(v1::BeginDeferred { page: Some(page), .. }) => {
            pages::entries(&page.clear).iter().flatten().any(|entry| entry.block_index().is_some())
        }
        _ => false,
    };
    permitted(if compresses { RELEASE_0_11 } else { 0 }, level)
        .map_err(|error| error.context("compression is not available yet"))
}

/// Members below level 10 refuse a `+` in the name of a user or group as malformed.
pub(crate) fn permit_name(name: &str, level: u32) -> Result<(), DfsError> {
    permitted(if name.contains('+') { RELEASE_0_10 } else { 0 }, level)
        .map_err(|error| error.context("a name with `+` is not available yet"))
}

/// Members below level 10 refuse [`Actions::VERSIONS`] as malformed. Like that refusal, this one is not stored.
fn permit_actions(kind: &Kind, level: u32) -> Result<(), DfsError> {
    let actions = match kind {
        Kind::SetPermission(c) => c.actions,
        Kind::PutCredential(v1::PutCredential { restriction: Some(only), .. })
        | Kind::PutS3Key(v1::PutS3Key { restriction: Some(only), .. }) => only.actions,
        _ => 0,
    };
    if actions & Actions::VERSIONS.bits() == 0 {
        return Ok(());
    }
    permitted(RELEASE_0_10, level)
        .map_err(|error| error.context("the access level `edit` is not available yet, but `write` is"))
}

/// The cluster's level; 0 before Bootstrap.
pub(crate) fn level(kv: &dyn KvRead) -> Result<u32, RowError> {
    Ok(rows::get::<ClusterMeta>(kv, &Field)?.map_or(0, |row| row.feature_level))
}

/// A field that members below feature level 4 do not know, and do not store.
pub(crate) fn since_0_4(ctx: &Ctx<'_>, field: &Bytes) -> Result<Bytes, RowError> {
    Ok(if ctx.feature_level()? >= RELEASE_0_4 { field.clone() } else { Bytes::new() })
}

/// Refuses what members below feature level 5 would not understand, although they know the kind of command.
pub(crate) fn needs_0_5(ctx: &Ctx<'_>) -> Result<(), Fault> {
    Ok(permitted(RELEASE_0_5, ctx.feature_level()?)?)
}

/// The same for feature level 6.
pub(crate) fn needs_0_6(ctx: &Ctx<'_>) -> Result<(), Fault> {
    Ok(permitted(RELEASE_0_6, ctx.feature_level()?)?)
}

/// Refuses an erasure code below feature level 9, where members would store the policy without it.
pub(crate) fn permit_policy(ctx: &Ctx<'_>, policy: Option<v1::Policy>) -> Result<(), Fault> {
    let is_coded = policy.is_some_and(|policy| policy.erasure().is_some());
    Ok(permitted(if is_coded { RELEASE_0_9 } else { 0 }, ctx.feature_level()?)?)
}

/// Refuses, before it is proposed, what members below this level would not understand.
///
/// # Errors
/// `failed_precondition`, with the way out.
pub fn require_level(kv: &dyn KvRead, needed: u32) -> Result<(), DfsError> {
    rows::get::<ClusterMeta>(kv, &Field)?.map_or(Ok(()), |row| permitted(needed, row.feature_level))
}

fn permitted(introduced: u32, level: u32) -> Result<(), DfsError> {
    if introduced <= level {
        return Ok(());
    }
    let message = format!("this needs feature level {introduced}, the cluster is at {level}");
    let remedy = ": upgrade all metadata servers, then `dfsctl cluster feature-level raise`";
    let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("feature_level_too_low");
    Err(error.with_remedy(remedy, [Step::new("raise_feature_level", &[])]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_taken_from_its_level_on() {
        for (introduced, level, taken) in [
            (0, 0, true),
            (0, 1, true),
            (1, 0, false),
            (1, 1, true),
            (1, 2, true),
            (2, 1, false),
            (9, 8, false),
        ] {
            assert_eq!(permitted(introduced, level).is_ok(), taken, "{introduced} at {level}");
        }
    }

    #[test]
    fn no_kind_is_newer_than_the_build() {
        let kinds = [
            (Kind::Bootstrap(Default::default()), 0),
            (Kind::RaiseFeatureLevel(Default::default()), 0),
            (Kind::Tick(Default::default()), 1),
            (Kind::DropNode(Default::default()), 1),
            (Kind::ReplaceNode(Default::default()), 2),
            (Kind::PutPart(Default::default()), 4),
            (Kind::SetLock(Default::default()), 5),
            (Kind::SetBucketAccess(Default::default()), 5),
            (Kind::Publish(Default::default()), 6),
        ];
        for (kind, level) in kinds {
            assert_eq!(introduced(&kind), level, "{kind:?}");
            assert!(level <= LATEST);
        }
    }
}
