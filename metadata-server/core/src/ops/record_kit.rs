//! RecordKit: notes which keys the recovery kit has. The kit is offline, so this is how the cluster can tell that a
//! rotation has left it behind.

use dfs_proto::backup_job::MAX_KIT_KEYS;
use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::backup_records::BackupRecords;
use crate::rows::meta::Field;
use crate::rules::forms::{self, Check, invalid};

const PUBLIC_KEY_BYTES: usize = 65;

pub(super) fn check(c: &v1::RecordKit) -> Check {
    let kit = c.kit.as_ref().filter(|kit| (1..=MAX_KIT_KEYS).contains(&kit.master_key_ids.len()));
    let kit = kit.ok_or_else(|| invalid(format!("a recovery kit has 1 to {MAX_KIT_KEYS} master keys")))?;
    kit.master_key_ids.iter().try_for_each(|id| forms::id(id, "id of a master key"))?;
    forms::at_most(&kit.root_key, PUBLIC_KEY_BYTES, "bytes of the root's public key")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RecordKit) -> OpResult {
    ctx.require(Operation::RecordKit)?;
    let mut row = ctx.get::<BackupRecords>(&Field)?.unwrap_or_default();
    row.kit = Some(v1::KitRecord { checked_unix_ms: ctx.unix_ms, ..c.kit.clone().unwrap_or_default() });
    ctx.put::<BackupRecords>(&Field, &row);
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
    use crate::testing::World;

    fn kit(keys: usize) -> Kind {
        let kit = v1::KitRecord { master_key_ids: vec![vec![1; 16].into(); keys], ..Default::default() };
        Kind::RecordKit(v1::RecordKit { kit: Some(kit) })
    }

    #[test]
    fn the_last_check_of_an_admin_is_kept_from_level_10_on() {
        let mut old = World::at_level(RELEASE_0_9);
        old.fails(old.admin, kit(1), ErrorCode::FailedPrecondition);
        let mut world = World::at_level(RELEASE_0_10);
        let (admin, ann) = (world.admin, world.user("ann"));
        world.ok(admin, kit(2));
        world.ok(admin, kit(1));
        world.fails(ann, kit(2), ErrorCode::PermissionDenied);
        for keys in [0, MAX_KIT_KEYS + 1] {
            world.fails(admin, kit(keys), ErrorCode::InvalidArgument);
        }
        assert_eq!(query::backup_records(&world.kv).unwrap().kit.unwrap().master_key_ids.len(), 1);
    }
}
