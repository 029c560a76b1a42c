//! SetMaintenance: an operator announces that nodes will be away for a bounded time. The leader then neither repairs what
//! comes back with them nor drains them. The end is in each node's row, so it outlasts leaders and needs no clean-up.
//! Servers without a row, which are members and gateways, are noted in the row of the cluster.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::{MAX_ADDRESS_BYTES, MAX_NODES};

use super::ctx::{Ctx, OpResult, refuse};
use crate::query::is_before;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::nodes::Nodes;
use crate::rules::forms::{self, Check, invalid};

const MAX_MAINTENANCE_MS: u64 = 24 * 3_600_000;
/// Few, because most requests read the row that has them.
const MAX_SERVERS: usize = 64;

pub(super) fn check(c: &v1::SetMaintenance) -> Check {
    if c.lifetime_ms > MAX_MAINTENANCE_MS {
        return Err(invalid("a maintenance lasts at most 24 hours: give the command again to extend it"));
    }
    if !(1..=MAX_NODES).contains(&(c.node_ids.len() + c.servers.len())) {
        return Err(invalid(format!("a maintenance names 1 to {MAX_NODES} nodes")));
    }
    // Findings print it inside a command.
    let is_of_host = |sign: char| sign.is_ascii_alphanumeric() || ".-_:".contains(sign);
    let is_name = (1..=MAX_ADDRESS_BYTES).contains(&c.name.len()) && c.name.chars().all(is_of_host);
    if !c.servers.is_empty() && !is_name {
        return Err(invalid("a maintenance needs the name of a machine, a host or a server"));
    }
    c.node_ids.iter().chain(&c.servers).try_for_each(|name| forms::node_id(name))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetMaintenance) -> OpResult {
    ctx.require(Operation::SetMaintenance)?;
    let maintenance_until = (c.lifetime_ms > 0).then_some(v1::Moment {
        cluster_ms: ctx.clock.cluster_ms.saturating_add(c.lifetime_ms),
        unix_ms: ctx.unix_ms.saturating_add(c.lifetime_ms),
    });
    let mut nodes = Vec::new();
    for name in &c.node_ids {
        let node = ctx.get::<Nodes>(&Tail(name.clone()))?;
        let Some(node) = node.filter(|node| node.state() != v1::NodeState::Removed) else {
            return refuse(ErrorCode::NodeNotFound, format!("there is no node {name}"));
        };
        nodes.push(node);
    }
    if !c.servers.is_empty() {
        let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
        let now = v1::Moment { cluster_ms: ctx.clock.cluster_ms, unix_ms: ctx.unix_ms };
        let all = &mut cluster.maintenances;
        all.retain(|one| is_before(now, one.until) && one.name != c.name && !c.servers.contains(&one.name));
        if maintenance_until.is_some() {
            all.push(v1::ServerMaintenance {
                name: c.name.clone(),
                servers: c.servers.clone(),
                until: maintenance_until,
            });
        }
        if all.iter().map(|one| one.servers.len()).sum::<usize>() > MAX_SERVERS {
            let message = format!(
                "too many metadata servers and gateways in maintenance (limit {MAX_SERVERS}): end a maintenance first"
            );
            return refuse(ErrorCode::LimitExceeded, message);
        }
        ctx.put::<ClusterMeta>(&Field, &cluster);
    }
    for node in nodes {
        ctx.put_node(&v1::NodeRow { maintenance_until, ..node });
    }
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_9, RELEASE_0_10, RELEASE_0_11};
    use crate::testing::World;

    fn set(names: &[&str], lifetime_ms: u64) -> Kind {
        let node_ids = names.iter().map(ToString::to_string).collect();
        Kind::SetMaintenance(v1::SetMaintenance { node_ids, lifetime_ms, ..Default::default() })
    }

    #[test]
    fn servers_without_a_row_are_noted_from_level_11_on() {
        let mut world = World::at_level(RELEASE_0_10);
        let admin = world.admin;
        let set = |name: &str, servers: &[&str], lifetime_ms| {
            let servers = servers.iter().map(ToString::to_string).collect();
            Kind::SetMaintenance(v1::SetMaintenance {
                name: name.into(),
                servers,
                lifetime_ms,
                ..Default::default()
            })
        };
        let noted = |world: &World, cluster_ms| -> Vec<String> {
            let cluster = query::cluster(&world.kv).unwrap().unwrap();
            let all = query::server_maintenances(&cluster, v1::Moment { cluster_ms, unix_ms: 0 });
            all.into_iter().map(|one| one.name).collect()
        };
        world.fails(admin, set("b", &["b-meta"], MAX_MAINTENANCE_MS), ErrorCode::FailedPrecondition);
        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_11 }));
        world.fails(admin, set("b; rm", &["b-meta"], MAX_MAINTENANCE_MS), ErrorCode::InvalidArgument);
        world.fails(
            admin,
            set("b", &["b-meta"; MAX_SERVERS + 1], MAX_MAINTENANCE_MS),
            ErrorCode::LimitExceeded,
        );
        world.ok(admin, set("b-meta", &["b-meta"], MAX_MAINTENANCE_MS));
        world.ok(admin, set("c", &["c-meta", "gateway"], MAX_MAINTENANCE_MS));
        world.ok(admin, set("b", &["b-meta", "gateway"], MAX_MAINTENANCE_MS));
        assert_eq!(noted(&world, 0), ["c", "b"]);
        assert_eq!(noted(&world, u64::MAX), [""; 0]);
        world.ok(admin, set("b", &["b-meta", "gateway"], 0));
        assert_eq!(noted(&world, 0), ["c"]);
    }

    #[test]
    fn a_maintenance_is_bounded_and_either_clock_ends_it() {
        let mut world = World::at_level(RELEASE_0_9);
        let (admin, ann) = (world.admin, world.user("ann"));
        world.node("n1", "a");
        let row = |world: &World| query::node(&world.kv, "n1").unwrap().unwrap().row;
        world.fails(admin, set(&["n1"], 1000), ErrorCode::FailedPrecondition);
        world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_10 }));
        world.fails(ann, set(&["n1"], 1000), ErrorCode::PermissionDenied);
        world.fails(admin, set(&["n1"], MAX_MAINTENANCE_MS + 1), ErrorCode::InvalidArgument);
        world.fails(admin, set(&["n1", "n9"], 1000), ErrorCode::NodeNotFound);
        assert_eq!(row(&world).maintenance_until, None);

        world.ok(admin, set(&["n1"], 1000));
        let end = row(&world).maintenance_until.unwrap();
        let holds =
            |cluster_ms, unix_ms| query::is_in_maintenance(&row(&world), v1::Moment { cluster_ms, unix_ms });
        assert!(holds(end.cluster_ms - 1, end.unix_ms - 1));
        assert!(!holds(end.cluster_ms, 0) && !holds(0, end.unix_ms));
        world.ok(admin, set(&["n1"], 0));
        assert_eq!(row(&world).maintenance_until, None);
    }
}
