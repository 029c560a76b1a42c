//! ForgetChanges: deletes the oldest rows of the audit log of changes, so that it does not grow for ever. The leader decides
//! how many are kept.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::RowError;
use crate::rows::changes::Changes;
use crate::rows::meta::{AppliedMeta, Field};
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::ForgetChanges) -> Check {
    forms::batch(c.count as usize, "rows of changes")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ForgetChanges) -> OpResult {
    ctx.require(Operation::Background)?;
    let end = c.first.saturating_add(u64::from(c.count));
    let last = ctx.get::<AppliedMeta>(&Field)?.map_or(0, |row| row.change_rows);
    let is_there = |ctx: &Ctx<'_>, number| Ok::<_, RowError>(ctx.get::<Changes>(&number)?.is_some());
    let is_oldest = is_there(ctx, c.first)? && !is_there(ctx, c.first.saturating_sub(1))?;
    if !is_oldest || end > last {
        return refuse(
            ErrorCode::FailedPrecondition,
            "only the oldest changes are forgotten, and never the last one",
        );
    }
    for number in c.first..end {
        ctx.delete::<Changes>(&number);
    }
    Ok(v1::CommandResult { count: u64::from(c.count), ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::Check as ChainCheck;
    use crate::query;
    use crate::testing::{CLUSTER, World, bucket};
    use dfs_proto::v1::command::Kind;

    fn forget(first: u64, count: u32) -> Kind {
        Kind::ForgetChanges(v1::ForgetChanges { first, count })
    }

    #[test]
    fn the_oldest_changes_go_and_the_rest_still_fits() {
        let mut world = World::at_level_3();
        let ann = world.user("ann");
        for name in ["one", "two", "three", "four"] {
            world.ok(ann, bucket(name, 1, 0));
        }
        // A refused command, a repeated one, and the cluster's own leave no record.
        world.fails(ann, bucket("one", 1, 0), ErrorCode::AlreadyExists);
        world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, ..Default::default() }));
        let (end, _) = query::changes_end(&world.kv).unwrap();
        assert_eq!(end.next, 6);

        world.fails(CLUSTER, forget(2, 1), ErrorCode::FailedPrecondition);
        world.fails(CLUSTER, forget(1, 5), ErrorCode::FailedPrecondition);
        world.fails(ann, forget(1, 1), ErrorCode::PermissionDenied);
        world.ok(CLUSTER, forget(1, 2));
        world.fails(CLUSTER, forget(1, 1), ErrorCode::FailedPrecondition);
        assert_eq!(query::changes_to_forget(&world.kv, 1 << 20).unwrap(), None);
        let due = query::changes_to_forget(&world.kv, 0).unwrap().unwrap();
        assert_eq!((due.first, due.count), (3, 2));

        let mut check = ChainCheck::new(None, Some(end));
        let (rows, done) = query::change_rows(&world.kv, 0, 10).unwrap();
        rows.iter().for_each(|(_, row)| check.block(row.block.as_ref().unwrap()));
        check.ended();
        assert!(done && rows.len() == 3 && check.faults().is_empty());
    }
}
