//! RegisterNode: a chunk server joins the cluster or comes back. A node name has one incarnation at a time, and
//! an incarnation that has chunks keeps the name until an operator gives it up.

use dfs_proto::v1;
use dfs_types::limits::MAX_NODES;
use dfs_types::{ErrorCode, Incarnation};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::incarnations::{IncarnationNumbers, Incarnations};
use crate::rows::nodes::Nodes;
use crate::rows::{self, Tail};
use crate::rules::features::{RELEASE_0_2, RELEASE_0_3, RELEASE_0_9, RELEASE_0_11};
use crate::rules::forms::{self, Check};
use crate::rules::replacement::{may_be_replaced, may_return};
use crate::rules::{default_copies, recheck};

pub(super) fn check(c: &v1::RegisterNode) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")?;
    forms::address(&c.address)?;
    forms::domain(&c.domain)?;
    forms::wrapped(&c.wrapped_secret, "wrapped node secret")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RegisterNode) -> OpResult {
    ctx.require(Operation::SetNodeState)?;
    let incarnation = Incarnation::from_slice(&c.incarnation)?;
    let known = ctx.get::<Nodes>(&Tail(c.node_id.clone()))?;
    match known {
        Some(node) if node.incarnation == c.incarnation => {
            if node.state() == v1::NodeState::Removed {
                return refuse(
                    ErrorCode::NodeConflict,
                    "this data directory was removed from the cluster: format a new one",
                );
            }
            refresh(ctx, c, node)
        }
        known => {
            if let Some(index) = ctx.get::<IncarnationNumbers>(&incarnation)? {
                let incarnation = ctx.must_get::<Incarnations>(&(index.position as u32))?;
                let message = match incarnation.node_id == c.node_id {
                    true => "the cluster still clears away what it knew of this data directory: it is taken in after that"
                        .to_owned(),
                    false => format!("this data directory is one of node {}", incarnation.node_id),
                };
                return refuse(ErrorCode::NodeConflict, message);
            }
            if let Some(node) = &known {
                replace(ctx, node)?;
            } else {
                make_room(ctx)?;
            }
            take_in(ctx, c, incarnation)
        }
    }
}

/// Checks whether one more name fits. Removed nodes keep their names, so that their data directories do not come back by
/// mistake. When there are too many names, the one that was removed first is forgotten.
fn make_room(ctx: &mut Ctx<'_>) -> Result<(), Fault> {
    let nodes = rows::scan::<Nodes>(ctx.kv(), &(), None, MAX_NODES)?;
    if nodes.len() < MAX_NODES {
        return Ok(());
    }
    if ctx.feature_level()? >= RELEASE_0_3 {
        let mut removed: Vec<_> =
            nodes.into_iter().filter(|(_, node)| node.state() == v1::NodeState::Removed).collect();
        removed.sort_by_key(|(_, node)| node.state_since_ms);
        for (name, node) in removed {
            // Else the cluster still clears away what it knew of the node.
            if ctx.get::<Incarnations>(&node.incarnation_number)?.is_none() {
                ctx.delete::<Nodes>(&name);
                return Ok(());
            }
        }
    }
    refuse(ErrorCode::LimitExceeded, format!("a cluster has at most {MAX_NODES} nodes"))
}

/// Members below feature level 9 do not know the field. So it is checked only here, where the level is known.
fn zone(ctx: &Ctx<'_>, c: &v1::RegisterNode) -> Result<String, Fault> {
    if c.zone.is_empty() || ctx.feature_level()? < RELEASE_0_9 {
        return Ok(String::new());
    }
    forms::domain(&c.zone).map_err(|error| error.context("zone"))?;
    Ok(c.zone.clone())
}

fn device(ctx: &Ctx<'_>, c: &v1::RegisterNode) -> Result<u64, Fault> {
    Ok(if c.device == 0 || ctx.feature_level()? < RELEASE_0_11 { 0 } else { c.device })
}

/// The same data directory again, perhaps with another address, domain, zone or capacity. Its node is not down,
/// because it talks.
fn refresh(ctx: &mut Ctx<'_>, c: &v1::RegisterNode, mut node: v1::NodeRow) -> OpResult {
    if node.state() == v1::NodeState::Down {
        recheck::begin(ctx, node.incarnation_number)?;
    }
    if matches!(node.state(), v1::NodeState::Down | v1::NodeState::Suspect) {
        node.state = v1::NodeState::Up.into();
        node.state_since_ms = ctx.clock.cluster_ms;
    }
    node.address = c.address.clone();
    node.domain = c.domain.clone();
    node.zone = zone(ctx, c)?;
    node.device = device(ctx, c)?;
    node.capacity = c.capacity;
    // An operator gave it up, but it was not lost.
    node.given_up = false;
    ctx.put_node(&node);
    Ok(v1::CommandResult::default())
}

/// Checks whether a new data directory may take the node's name.
fn replace(ctx: &mut Ctx<'_>, node: &v1::NodeRow) -> Result<(), Fault> {
    let gone = matches!(node.state(), v1::NodeState::Down | v1::NodeState::Removed);
    let level = ctx.feature_level()?;
    if node.state() == v1::NodeState::Removed {
        may_return(node, level)?;
        return Ok(()); // its incarnation was retired with it
    }
    let asks_operator = level >= RELEASE_0_2;
    let incarnation = ctx.incarnation(node.incarnation_number)?;
    if asks_operator {
        may_be_replaced(node, incarnation.chunks)?;
    } else if !gone && incarnation.chunks > 0 {
        let message = format!(
            "node {} already serves another data directory with {} chunks; it must be down before a new one takes its name",
            node.node_id, incarnation.chunks
        );
        return refuse(ErrorCode::NodeConflict, message);
    }
    incarnation.retired = true;
    recheck::begin(ctx, node.incarnation_number)?;
    Ok(())
}

fn take_in(ctx: &mut Ctx<'_>, c: &v1::RegisterNode, incarnation: Incarnation) -> OpResult {
    ctx.count().last_incarnation_number += 1;
    let number = ctx.count().last_incarnation_number;
    let row = v1::IncarnationRow {
        node_id: c.node_id.clone(),
        id: c.incarnation.clone(),
        since: ctx.position,
        ..Default::default()
    };
    ctx.new_incarnation(number, row);
    ctx.put::<IncarnationNumbers>(&incarnation, &v1::PositionRow { position: u64::from(number) });
    let node = v1::NodeRow {
        node_id: c.node_id.clone(),
        incarnation: c.incarnation.clone(),
        address: c.address.clone(),
        domain: c.domain.clone(),
        zone: zone(ctx, c)?,
        device: device(ctx, c)?,
        capacity: c.capacity,
        wrapped_secret: c.wrapped_secret.clone(),
        state: v1::NodeState::Up.into(),
        incarnation_number: number,
        registered_unix_ms: ctx.unix_ms,
        state_since_ms: ctx.clock.cluster_ms,
        ..Default::default()
    };
    ctx.put_node(&node);
    default_copies::node_joined(ctx)?;
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::WriteSet;
    use crate::query;
    use crate::rows::Row;
    use crate::testing::{CLUSTER, World, register};
    use dfs_proto::v1::command::Kind;
    use dfs_types::DfsError;

    #[test]
    fn a_name_has_one_data_directory_at_a_time() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.file(ann, &bucket, "a", &[1, 2, 3], &["n1", "n2", "n3"]);
        // If a node registers again, only its address and domain change.
        world.ok(CLUSTER, register("n1", "z", 1));
        assert_eq!(query::node(&world.kv, "n1").unwrap().unwrap().row.domain, "z");
        // A node cannot register with the data directory of another one.
        let Kind::RegisterNode(c) = register("n1", "a", 1) else { unreachable!() };
        let stolen = v1::RegisterNode { node_id: "n9".into(), ..c };
        world.fails(CLUSTER, Kind::RegisterNode(stolen), ErrorCode::NodeConflict);
        // A node cannot register a new directory while the old one serves.
        world.fails(CLUSTER, register("n1", "a", 2), ErrorCode::NodeConflict);

        world.set_state("n1", v1::NodeState::Down);
        let old = world.at("n2");
        world.ok(CLUSTER, register("n1", "a", 2));
        assert_eq!(query::nodes_to_recheck(&world.kv).unwrap().len(), 1);
        world.recheck_all();
        assert_eq!(world.counters().deficits, 3);
        assert_eq!(world.chunk(ann, 1).unwrap().copies.len(), 2);
        assert_eq!(
            query::node_by_incarnation(
                &world.kv,
                Incarnation::from_slice(&crate::testing::incarnation("n1", 1)).unwrap()
            )
            .unwrap(),
            None
        );
        // The old directory comes back: its old receipts are older than its new registration.
        world.set_state("n1", v1::NodeState::Down);
        world.ok(CLUSTER, register("n1", "a", 1));
        let stale = v1::StoredAt { epoch: old.epoch, ..world.at("n1") };
        let add = v1::AddLocations { changes: vec![crate::testing::change(world.chunk_key(ann, 1), stale)] };
        assert_eq!(world.ok(CLUSTER, Kind::AddLocations(add)).count, 0);
    }

    /// This fault led to the test: a server that started on an empty mount point took the place of the node's
    /// disk, and the disk's copies stopped counting. Now the disk keeps its place until an operator gives it
    /// up.
    #[test]
    fn a_data_directory_with_chunks_is_replaced_only_on_an_operators_word() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_2 }));
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        let copies = |world: &World| {
            let chunk = world.chunk(ann, 1).unwrap();
            chunk.copies.iter().filter(|copy| copy.holder.current).count()
        };
        world.set_state("n1", v1::NodeState::Down);
        let answer = world.run(CLUSTER, register("n1", "a", 2));
        assert_eq!(copies(&world), 3, "an empty directory took the place of a disk with a copy");
        let refused = DfsError::from(answer.error.expect("refused"));
        assert_eq!(refused.code, ErrorCode::NodeConflict);
        assert!(refused.message.contains("dfsctl node replace n1"), "{refused}");

        let give_up = |world: &World| {
            Kind::ReplaceNode(v1::ReplaceNode {
                node_id: "n1".into(),
                incarnation: world.at("n1").incarnation,
            })
        };
        world.fails(ann, give_up(&world), ErrorCode::PermissionDenied);
        world.ok(world.admin, give_up(&world));
        // The disk was found again, so what the operator said no longer holds.
        world.ok(CLUSTER, register("n1", "a", 1));
        world.fails(CLUSTER, register("n1", "a", 2), ErrorCode::NodeConflict);
        assert_eq!(copies(&world), 3);

        world.ok(world.admin, give_up(&world));
        world.ok(CLUSTER, register("n1", "a", 2));
        assert_eq!(copies(&world), 2);
        // The new directory has no chunks, so another one may take its place without an operator.
        world.ok(CLUSTER, register("n1", "a", 3));
    }

    /// Anybody with the certificate of a removed node could bring it back with an empty data directory.
    #[test]
    fn a_removed_node_comes_back_only_if_an_operator_lets_it_in() {
        for level in [RELEASE_0_2, RELEASE_0_3] {
            let mut world = World::at_level(level);
            let (admin, ann) = (world.admin, world.user("ann"));
            let allow = || Kind::AllowNode(v1::AllowNode { node_id: "n1".into() });
            world.ok(CLUSTER, register("n1", "a", 1));
            let drop = || Kind::DropNode(v1::DropNode { node_id: "n1".into() });
            world.set_state("n1", v1::NodeState::Draining);
            world.ok(admin, drop());
            if level < RELEASE_0_3 {
                world.fails(admin, allow(), ErrorCode::FailedPrecondition);
                world.ok(CLUSTER, register("n1", "a", 2));
                continue;
            }
            let refused = world.fails(CLUSTER, register("n1", "a", 2), ErrorCode::NodeConflict);
            assert!(refused.message.contains("dfsctl node allow n1"), "{refused}");
            world.fails(ann, allow(), ErrorCode::PermissionDenied);
            world.ok(admin, allow());
            world.fails(CLUSTER, register("n1", "a", 1), ErrorCode::NodeConflict);
            world.ok(CLUSTER, register("n1", "a", 2));
            world.fails(admin, allow(), ErrorCode::NodeConflict);
            // That was for once.
            world.set_state("n1", v1::NodeState::Draining);
            world.ok(admin, drop());
            world.fails(CLUSTER, register("n1", "a", 3), ErrorCode::NodeConflict);
        }
    }

    /// A cluster whose nodes get new names, as machines of a cloud do, could take in no node any more after 4,096 names.
    #[test]
    fn names_of_removed_nodes_make_room_for_new_ones() {
        for level in [RELEASE_0_2, RELEASE_0_3] {
            let mut world = World::at_level(level);
            world.ok(CLUSTER, register("n1", "a", 1));
            let mut writes = WriteSet::default();
            for number in 1..MAX_NODES as u32 {
                let gone = v1::NodeRow {
                    node_id: format!("gone{number}"),
                    state: v1::NodeState::Removed.into(),
                    state_since_ms: u64::from(number.abs_diff(700)),
                    incarnation_number: 10 * MAX_NODES as u32 + number,
                    ..Default::default()
                };
                let key = rows::key_bytes::<Nodes>(&Tail(gone.node_id.clone()));
                writes.put(Nodes::SPACE, key, rows::encode(&gone));
            }
            world.kv.apply(writes);
            if level < RELEASE_0_3 {
                world.fails(CLUSTER, register("n2", "a", 1), ErrorCode::LimitExceeded);
                continue;
            }
            world.ok(CLUSTER, register("n2", "a", 1));
            let known = |name: &str| rows::exists::<Nodes>(&world.kv, &Tail(name.to_owned())).unwrap();
            assert!(known("n1") && known("n2") && known("gone1") && !known("gone700"));
        }
    }

    #[test]
    fn forms() {
        let bad = |change: fn(&mut v1::RegisterNode)| {
            let Kind::RegisterNode(mut c) = register("n1", "a", 1) else { unreachable!() };
            change(&mut c);
            check(&c).unwrap_err().code
        };
        assert_eq!(bad(|c| c.node_id = "N1".into()), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.address = "n1".into()), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.domain = String::new()), ErrorCode::InvalidArgument);
    }
}
