//! HashRows: reads the named rows from this member's store, and writes their digest. The state hash covers all writes, so
//! members with the same hash afterwards have the same rows. The leader does this with delete tickets before it sends them.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::kv::{Space, WriteSet};
use crate::rights::Operation;
use crate::rows::meta::{Field, RowsDigest};
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::HashRows) -> Check {
    forms::batch(c.keys.len(), "keys")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::HashRows) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut found = WriteSet::default();
    for key in &c.keys {
        found.map.insert((Space::State, key.to_vec()), ctx.kv().get(Space::State, key)?);
    }
    ctx.put::<RowsDigest>(&Field, &v1::HashRow { hash: found.digest().to_vec().into() });
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::rows::key_bytes;
    use crate::rules::features::{RELEASE_0_8, RELEASE_0_9};
    use crate::testing::{CLUSTER, World};

    fn hash_rows() -> Kind {
        Kind::HashRows(v1::HashRows { keys: vec![key_bytes::<RowsDigest>(&Field).into()] })
    }

    #[test]
    fn a_row_that_is_missing_or_different_changes_the_state_hash() {
        let start = World::at_level(RELEASE_0_9);
        let hash_with = |value| {
            let mut world = World::at_level(RELEASE_0_9);
            world.kv = start.kv.clone();
            world.plant::<RowsDigest>(&Field, value);
            world.ok(CLUSTER, hash_rows());
            query::compared_hash(&world.kv).unwrap().unwrap()
        };
        let [missing, one, other] = [None, Some(&b"one"[..]), Some(b"other")].map(hash_with);
        assert!(missing != one && one != other);
        assert_eq!(hash_with(Some(b"one")), one);
    }

    #[test]
    fn below_level_9_nothing_is_hashed_or_compared() {
        let mut world = World::at_level(RELEASE_0_8);
        for kind in [hash_rows(), Kind::ScrubState(v1::ScrubState {})] {
            world.fails(CLUSTER, kind, ErrorCode::FailedPrecondition);
        }
        assert_eq!(query::compared_hash(&world.kv).unwrap(), None);
    }
}
