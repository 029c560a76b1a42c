//! PauseWorker: an operator pauses or resumes a background worker, everywhere or on one chunk server. It is in the state, so
//! that it outlasts restarts and leaders. Which workers there are depends on the build, so apply does not know their names.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::{self, Check, invalid};

/// Few, because most requests read the row that has them.
const MAX_PAUSES: usize = 64;
const MAX_NAME_BYTES: usize = 32;

pub(super) fn check(c: &v1::PauseWorker) -> Check {
    let worker = c.worker.as_ref().filter(|worker| !worker.name.is_empty());
    let worker = worker.ok_or_else(|| invalid("the command names no worker"))?;
    forms::at_most(worker.name.as_bytes(), MAX_NAME_BYTES, "bytes in the name of a worker")?;
    if worker.node_id.is_empty() { Ok(()) } else { forms::node_id(&worker.node_id) }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PauseWorker) -> OpResult {
    ctx.require(Operation::SetWorker)?;
    let worker = c.worker.clone().unwrap_or_default();
    let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
    let pauses = &mut cluster.paused_workers;
    let everywhere = v1::WorkerPause { node_id: String::new(), ..worker.clone() };
    if worker != everywhere && pauses.contains(&everywhere) {
        if c.paused {
            return Ok(v1::CommandResult::default());
        }
        let message = format!("{} is paused on all nodes: resume it without naming a node", worker.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    pauses.retain(|pause| if worker == everywhere { pause.name != worker.name } else { *pause != worker });
    if c.paused {
        // A pause of all nodes is always taken. There are only as many of those as there are workers.
        if worker != everywhere && pauses.len() >= MAX_PAUSES {
            let message =
                format!("too many pauses (limit {MAX_PAUSES}): pause {} on all nodes instead", worker.name);
            return refuse(ErrorCode::LimitExceeded, message);
        }
        pauses.push(worker);
    }
    ctx.put::<ClusterMeta>(&Field, &cluster);
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_8, RELEASE_0_9};
    use crate::testing::World;

    fn set(name: &str, node: &str, paused: bool) -> Kind {
        let worker = Some(v1::WorkerPause { name: name.into(), node_id: node.into() });
        Kind::PauseWorker(v1::PauseWorker { worker, paused })
    }

    fn pauses(world: &World) -> Vec<String> {
        let all = query::paused_workers(&world.kv).unwrap();
        all.iter().map(|pause| format!("{}@{}", pause.name, pause.node_id)).collect()
    }

    #[test]
    fn only_administrators_pause_and_only_from_level_9_on() {
        let mut world = World::at_level(RELEASE_0_8);
        world.fails(world.admin, set("repair", "", true), ErrorCode::FailedPrecondition);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_9 }));
        let ann = world.user("ann");
        world.fails(ann, set("repair", "", true), ErrorCode::PermissionDenied);
        world.ok(world.admin, set("repair", "", true));
        world.ok(world.admin, Kind::PauseRebalancing(v1::PauseRebalancing { paused: true }));
        assert_eq!(pauses(&world), ["repair@", "rebalance@"]);
    }

    #[test]
    fn a_pause_of_all_nodes_takes_the_place_of_those_of_single_nodes() {
        let mut world = World::at_level(RELEASE_0_9);
        let admin = world.admin;
        for (name, node) in [("scrub", "n1"), ("scrub", "n2"), ("compaction", "n1"), ("scrub", "n2")] {
            world.ok(admin, set(name, node, true));
        }
        world.ok(admin, set("scrub", "n1", false));
        assert_eq!(pauses(&world), ["compaction@n1", "scrub@n2"]);
        world.ok(admin, set("scrub", "", true));
        world.ok(admin, set("scrub", "n3", true));
        world.fails(admin, set("scrub", "n3", false), ErrorCode::FailedPrecondition);
        assert_eq!(pauses(&world), ["compaction@n1", "scrub@"]);
        world.ok(admin, set("scrub", "", false));
        world.ok(admin, set("compaction", "", false));
        assert!(pauses(&world).is_empty());
    }

    #[test]
    fn pauses_of_single_nodes_are_bounded_and_do_not_keep_others_out() {
        let mut world = World::at_level(RELEASE_0_9);
        let admin = world.admin;
        for node in 0..MAX_PAUSES {
            world.ok(admin, set("scrub", &format!("n{node}"), true));
        }
        world.fails(admin, set("scrub", "one-more", true), ErrorCode::LimitExceeded);
        world.ok(admin, set("trash", "", true));
        world.ok(admin, set("scrub", "", true));
        assert_eq!(pauses(&world), ["trash@", "scrub@"]);
    }
}
