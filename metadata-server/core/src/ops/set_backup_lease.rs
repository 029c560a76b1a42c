//! SetBackupLease: takes, renews or releases the lease of a content backup.
//!
//! A lease holds back `purge_chunks.rs`, so the chunks of a snapshot stay until they are copied. It is also the lock on
//! the backup's target, where one run must not prune what another one counts on. A lapsed lease cannot be renewed, so a
//! renewal proves that both have held all the time.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::BACKUP_LEASE_MS;

use super::ctx::{Ctx, OpResult, refuse};
use crate::query;
use crate::rights::Operation;
use crate::rows::backup_leases::BackupLeases;
use crate::rows::meta::Field;
use crate::rules::forms::{self, Check};

const MAX_LEASES: usize = 16;

pub(super) fn check(c: &v1::SetBackupLease) -> Check {
    forms::id(&c.target_id, "id of the backup target")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetBackupLease) -> OpResult {
    ctx.require(Operation::SetBackupLease)?;
    let mut leases = query::backup_leases(ctx.kv(), ctx.clock.cluster_ms)?;
    let expires_ms = ctx.clock.cluster_ms + BACKUP_LEASE_MS;
    let is_named = |lease: &v1::BackupLease| lease.target_id == c.target_id && lease.position == c.lease;
    if c.release {
        leases.retain(|lease| !is_named(lease));
    } else if let Some(lease) = leases.iter_mut().find(|lease| is_named(lease)) {
        lease.expires_ms = expires_ms;
    } else if c.lease != 0 {
        return refuse(
            ErrorCode::FailedPrecondition,
            "the lease of this backup has lapsed: run the backup again",
        );
    } else if leases.iter().any(|lease| lease.target_id == c.target_id) {
        return refuse(ErrorCode::AlreadyExists, "another backup to this bucket and prefix is under way");
    } else if leases.len() >= MAX_LEASES {
        let message = format!("too many concurrent content backups (limit {MAX_LEASES}): retry later");
        return refuse(ErrorCode::LimitExceeded, message);
    } else {
        leases.push(v1::BackupLease { target_id: c.target_id.clone(), position: ctx.position, expires_ms });
    }
    ctx.put::<BackupLeases>(&Field, &v1::BackupLeasesRow { leases });
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::limits::MAX_TICK_MS;

    use super::*;
    use crate::rules::features::RELEASE_0_9;
    use crate::testing::{CLUSTER, World, delete};

    fn set(target: u8, lease: u64, release: bool) -> Kind {
        Kind::SetBackupLease(v1::SetBackupLease { target_id: vec![target; 16].into(), lease, release })
    }

    #[test]
    fn a_lease_keeps_and_lists_what_is_deleted_after_it_until_it_lapses() {
        let (mut world, ann, bucket) = World::at_level(RELEASE_0_9).and_nodes(&["a", "b"], 2);
        world.file(ann, &bucket, "before", &[1], &["n1", "n2"]);
        world.file(ann, &bucket, "after", &[2], &["n1", "n2"]);
        world.ok(ann, delete(&bucket, "before"));
        world.release_all();
        let lease = world.ok(world.admin, set(1, 0, false)).position;
        world.ok(ann, delete(&bucket, "after"));
        world.release_all();
        let first = query::chunk_page(&world.kv, None, lease, 1).unwrap();
        let rest = query::chunk_page(&world.kv, first.next, lease, 9).unwrap();
        assert_eq!((first.chunks.len(), rest.chunks[0].0, rest.next), (0, world.chunk_key(ann, 2), None));
        assert_eq!(world.purge_trash(), 1);
        for _ in 0..2 {
            world.ok(world.admin, set(1, lease, false));
            (1..BACKUP_LEASE_MS / MAX_TICK_MS).for_each(|_| world.tick(MAX_TICK_MS));
            assert_eq!(world.purge_trash(), 0);
        }
        world.tick(MAX_TICK_MS);
        world.fails(world.admin, set(1, lease, false), ErrorCode::FailedPrecondition);
        assert_eq!(world.purge_trash(), 1);
    }

    #[test]
    fn a_target_has_one_lease_until_a_release_or_a_recovery() {
        let mut world = World::at_level(RELEASE_0_9);
        let admin = world.admin;
        let old = world.ok(admin, set(0, 0, false)).position;
        world.ok(admin, set(0, old, true));
        for target in 0..MAX_LEASES as u8 {
            world.ok(admin, set(target, 0, false));
        }
        world.ok(admin, set(0, old, true));
        world.fails(admin, set(0, 0, false), ErrorCode::AlreadyExists);
        world.fails(admin, set(99, 0, false), ErrorCode::LimitExceeded);
        world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: true }));
        world.ok(admin, set(0, 0, false));
    }
}
