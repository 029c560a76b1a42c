//! PurgeVersions: drops versions whose keep time is over. From feature level 3 on also the oldest of those for which a
//! quota has no room.

use dfs_proto::v1;
use dfs_types::FileId;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::RowError;
use crate::rows::expiry::Expiries;
use crate::rows::files::Files;
use crate::rows::usage::KeptVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check};
use crate::rules::usage;
use crate::rules::versions::{bucket_of, drop_version};

pub(super) fn check(c: &v1::PurgeVersions) -> Check {
    forms::batch(c.versions.len(), "versions")?;
    c.versions.iter().try_for_each(|version| forms::id(&version.file_id, "file id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PurgeVersions) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut count = 0;
    for named in &c.versions {
        let file_id = FileId::from_slice(&named.file_id)?;
        let row = match ctx.get::<Versions>(&(file_id, Newest(named.version))) {
            Ok(row) => row,
            Err(error) => {
                ctx.work_off_first::<Expiries>(|(_, file, version)| {
                    (*file, *version) == (file_id, named.version)
                })?;
                return Err(error.into());
            }
        };
        // The version may be current again or no longer exist since the leader looked.
        let Some(row) = row.filter(|row| row.expires_ms != 0) else { continue };
        let expiry = (row.expires_ms, file_id, named.version);
        if row.expires_ms <= ctx.clock.cluster_ms {
            ctx.work_off::<Expiries>(&expiry);
        } else if !has_no_room(ctx, expiry)? {
            continue;
        }
        drop_version(ctx, file_id, named.version)?;
        count += 1;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Whether this version goes before its time, because more is kept than a quota allows.
fn has_no_room(ctx: &mut Ctx<'_>, expiry: (u64, FileId, u64)) -> Result<bool, RowError> {
    if !usage::quotas_hold(ctx)? {
        return Ok(false);
    }
    let bucket = match ctx.must_get::<Files>(&expiry.1).and_then(|file| bucket_of(&file)) {
        Ok(bucket) => bucket,
        // It stays, and others go.
        Err(RowError::Inconsistent { .. }) => return Ok(false),
        Err(error) => return Err(error),
    };
    let listed = (bucket, expiry);
    ctx.work_off::<KeptVersions>(&listed);
    Ok(ctx.get::<KeptVersions>(&listed)?.is_some() && usage::must_make_room(ctx, bucket)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLUSTER, World, bucket, put_inline};
    use dfs_proto::v1::command::Kind;

    #[test]
    fn not_before_its_time_and_never_the_current_one() {
        let mut world = World::new();
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let one = world.ok(ann, put_inline(&id, "a", b"one"));
        let two = world.ok(ann, put_inline(&id, "a", b"two"));
        let named = |result: &v1::CommandResult| v1::VersionRef {
            file_id: result.file_id.clone(),
            version: result.version,
        };
        let both = Kind::PurgeVersions(v1::PurgeVersions { versions: vec![named(&one), named(&two)] });
        world.tick(999);
        assert_eq!(world.ok(CLUSTER, both.clone()).count, 0);
        world.tick(1);
        assert_eq!(world.ok(CLUSTER, both.clone()).count, 1);
        assert_eq!(world.ok(CLUSTER, both).count, 0);
        assert_eq!(world.head(&id, "a").unwrap().version, two.version);
    }
}
