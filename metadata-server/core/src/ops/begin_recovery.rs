//! BeginRecovery: the first command after a new group of members was made out of an older state, because
//! the others were lost or because a backup was restored (`metadata-server/raft/src/recovery/new_group.rs`).
//!
//! The older state does not know what came after it: uploads, deletes, purges. Its position is far above
//! every position of that lost time, and three rules follow from it:
//!
//! 1. **The epoch floor rises to this command.** A receipt that a node gave in the lost time may speak of bytes
//!    that were purged later in that time, and the fact of that purge is lost as well. Below the floor receipts
//!    do not count: the client must touch the chunk or send it again.
//! 2. **Copies that only the older state lists count for no new file** (`rules/recovery.rs`): they may have been purged in the
//!    lost time. Who puts the same content again is asked to send it, and a node that has it only touches it.
//! 3. **Nothing is deleted from chunk servers** until an operator ends the recovery: neither orphans nor trash
//!    (`purge_orphans.rs`, `purge_chunks.rs`). What was written in the lost time has no row here and
//!    looks like an orphan, but a newer backup or the disk of a lost member may still turn up and account for it.
//!
//! A backup is restored into new servers, whose own audit logs begin at record 1. So the ends that it has noted for the logs
//! of the lost servers are dropped: the new logs would seem to be forgeries of them.
//!
//! Delete tickets that were pending in the older state are still delivered. They carry their old positions, so a
//! node keeps whatever was stored or touched after them, in the lost time or since.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows;
use crate::rows::audit_ends::AuditEnds;
use crate::rows::meta::{AppliedMeta, Clock, Field};
use crate::rows::recovery::Recovery;
use crate::rules::enrollment;
use crate::rules::features::RELEASE_0_9;
use crate::rules::forms::Check;

/// There is one row for each name that a member ever had.
const MAX_AUDIT_ENDS: usize = 65_536;

pub(super) fn check(_: &v1::BeginRecovery) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::BeginRecovery) -> OpResult {
    ctx.require(Operation::Background)?;
    // A recovery that was open already stays open, from the older of the two states on.
    let from_position = match ctx.get::<Recovery>(&Field)?.filter(|row| !row.ended) {
        Some(open) => open.from_position,
        None => ctx.get::<AppliedMeta>(&Field)?.unwrap_or_default().position,
    };
    let row = v1::RecoveryRow {
        position: ctx.position,
        from_position,
        from_backup: c.from_backup,
        unix_ms: ctx.unix_ms,
        ended: false,
    };
    ctx.put::<Recovery>(&Field, &row);
    if c.from_backup && ctx.feature_level()? >= RELEASE_0_9 {
        for (member, _) in rows::scan_each::<AuditEnds>(ctx.kv(), &(), None, MAX_AUDIT_ENDS)? {
            ctx.delete::<AuditEnds>(&member);
        }
    }
    enrollment::void_tokens(ctx)?;
    ctx.clock.epoch_floor = ctx.position;
    let clock = ctx.clock;
    ctx.put::<Clock>(&Field, &clock);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::testing::{CLUSTER, World, change, delete};

    /// A world in which file "a" was deleted and its chunk 1 waits in trash, at a position far above.
    fn recovered() -> (World, dfs_types::PrincipalId, bytes::Bytes) {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 2 }));
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        world.ok(ann, delete(&bucket, "a"));
        world.expire_versions();
        world.release_all();
        world.log_index += 1 << 30;
        world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: true }));
        (world, ann, bucket)
    }

    #[test]
    fn nothing_is_deleted_until_an_operator_says_so() {
        let (mut world, ann, _) = recovered();
        let open = query::open_recovery(&world.kv).unwrap().unwrap();
        assert!(open.from_backup && open.from_position < open.position);
        let node = query::node(&world.kv, "n1").unwrap().unwrap().row;
        let orphans = Kind::PurgeOrphans(v1::PurgeOrphans {
            node_id: "n1".into(),
            incarnation: node.incarnation,
            chunks: vec![world.chunk_key(ann, 9).into()],
            touched_since: 0,
        });
        assert_eq!(world.ok(CLUSTER, orphans.clone()).count, 0);
        assert_eq!(world.purge_trash(), 0);
        assert_eq!(world.counters().pending_purges, 0);

        let end = |position| Kind::EndRecovery(v1::EndRecovery { position });
        world.fails(ann, end(open.position), ErrorCode::PermissionDenied);
        world.fails(world.admin, end(open.position - 1), ErrorCode::FailedPrecondition);
        assert_eq!(world.ok(world.admin, end(open.position)).count, 1);
        assert_eq!(world.ok(world.admin, end(open.position)).count, 0, "said again, it is so already");
        assert_eq!(world.ok(CLUSTER, orphans).count, 1);
        assert_eq!(world.purge_trash(), 1);
    }

    /// A node stored chunk 5 in the lost time and purged it there. The receipt that a client kept of it must
    /// not make a copy that does not exist.
    #[test]
    fn receipts_of_the_lost_time_do_not_count() {
        let (mut world, ann, bucket) = recovered();
        let lost = query::open_recovery(&world.kv).unwrap().unwrap().position - (1 << 20);
        let old = ["n1", "n2", "n3"].map(|name| v1::StoredAt { epoch: lost, ..world.at(name) });
        let begin = crate::testing::begin(&world, ann, &bucket, "b", 3);
        let upload = world.ok(ann, begin).created_id;
        world.fails(ann, crate::testing::page(&upload, 0, &[5], &old), ErrorCode::ChunksMissing);
        let new = ["n1", "n2", "n3"].map(|name| world.at(name));
        world.ok(ann, crate::testing::page(&upload, 0, &[5], &new));
        // The same holds for the receipt of a copy that repair made in the lost time.
        let key = world.chunk_key(ann, 5);
        let late = Kind::AddLocations(v1::AddLocations { changes: vec![change(key, old[0].clone())] });
        world.ok(CLUSTER, late);
        assert!(world.chunk(ann, 5).unwrap().copies.iter().all(|copy| copy.epoch > lost));
    }

    /// The chunk of a file was purged after the backup. After the restore the state listed three copies of it again,
    /// and a client that put the same content heard that it is stored: acknowledged, with no bytes anywhere.
    #[test]
    fn copies_of_the_older_state_spare_nobody_the_sending() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 2 }));
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        // Without a recovery that is what deduplication is.
        world.file(ann, &bucket, "b", &[1], &[]);
        world.log_index += 1 << 30;
        world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: true }));
        let position = query::open_recovery(&world.kv).unwrap().unwrap().position;
        let begin = crate::testing::begin(&world, ann, &bucket, "c", 3);
        let upload = world.ok(ann, begin).created_id;
        let unsent = crate::testing::page(&upload, 0, &[1], &[]);
        world.fails(ann, unsent.clone(), ErrorCode::ChunksMissing);
        world.ok(world.admin, Kind::EndRecovery(v1::EndRecovery { position }));
        world.fails(ann, unsent, ErrorCode::ChunksMissing);
        let one = [world.at("n1")];
        world.fails(ann, crate::testing::page(&upload, 0, &[1], &one), ErrorCode::ChunksMissing);
        let two = [world.at("n1"), world.at("n2")];
        assert_eq!(world.ok(ann, crate::testing::page(&upload, 0, &[1], &two)).copies, 2);
        // Copies that were touched after the recovery count again.
        world.file(ann, &bucket, "d", &[1], &[]);
    }

    /// A node that drains gives away what it has, but not yet what lies in trash.
    #[test]
    fn trash_stays_on_a_draining_node_while_a_recovery_is_open() {
        let (mut world, ann, _) = recovered();
        world.set_state("n1", v1::NodeState::Draining);
        let change = change(world.chunk_key(ann, 1), world.at("n1"));
        let trim = Kind::TrimLocations(v1::TrimLocations { changes: vec![change] });
        assert_eq!(world.ok(CLUSTER, trim.clone()).count, 0);
        let position = query::open_recovery(&world.kv).unwrap().unwrap().position;
        world.ok(world.admin, Kind::EndRecovery(v1::EndRecovery { position }));
        assert_eq!(world.ok(CLUSTER, trim).count, 1);
    }

    /// `dfsctl audit verify` compared the logs of the new servers with those of the lost ones, and reported tampering.
    #[test]
    fn a_restore_drops_the_noted_ends_of_the_lost_audit_logs() {
        for (level, from_backup, kept) in
            [(RELEASE_0_9, true, false), (RELEASE_0_9, false, true), (8, true, true)]
        {
            let mut world = World::at_level(level);
            let end = Some(v1::AuditEnd { next: 5, hash: vec![7; 32].into() });
            let noted =
                |member: &str| v1::MemberAudit { member: member.into(), end: end.clone(), since: None };
            let audits = vec![noted("m1"), noted("m2")];
            world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, audits, ..Default::default() }));
            world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup }));
            for member in ["m1", "m2"] {
                let end = query::audit_end(&world.kv, member).unwrap();
                assert_eq!(end.is_some(), kept, "level {level}, from a backup: {from_backup}");
            }
        }
    }

    #[test]
    fn only_the_cluster_begins_one_and_only_from_level_2_on() {
        let mut world = World::new();
        let begin = Kind::BeginRecovery(v1::BeginRecovery::default());
        world.fails(CLUSTER, begin.clone(), ErrorCode::FailedPrecondition);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 2 }));
        world.fails(world.admin, begin.clone(), ErrorCode::PermissionDenied);
        world.ok(CLUSTER, begin.clone());
        let first = query::open_recovery(&world.kv).unwrap().unwrap();
        world.ok(CLUSTER, begin);
        let second = query::open_recovery(&world.kv).unwrap().unwrap();
        assert!(second.position > first.position);
        assert_eq!(second.from_position, first.from_position, "the older of the two");
    }
}
