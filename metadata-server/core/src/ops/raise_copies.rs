//! RaiseCopies: the next step of a rise of the default number of copies (`rules/default_copies.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rules::default_copies;
use crate::rules::forms::Check;

pub(super) fn check(_: &v1::RaiseCopies) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, _: &v1::RaiseCopies) -> OpResult {
    ctx.require(Operation::Background)?;
    default_copies::step(ctx)?;
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::PrincipalId;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_10, RELEASE_0_11};
    use crate::testing::{CLUSTER, World, abort, begin, bucket, change, commit, delete, page, set_bucket};

    fn default_bucket(world: &mut World, owner: PrincipalId, name: &str) -> Bytes {
        let Kind::PutBucket(c) = bucket(name, 3, 60_000) else { unreachable!() };
        world.ok(owner, Kind::PutBucket(v1::PutBucket { default_policy: true, ..c })).created_id
    }

    /// With the node n1 and the bucket "data".
    fn one_disk(level: u32) -> (World, PrincipalId, Bytes) {
        let mut world = World::at_level(level);
        world.node("n1", "a");
        let ann = world.user("ann");
        let data = default_bucket(&mut world, ann, "data");
        (world, ann, data)
    }

    fn policy(world: &World, name: &str) -> (u32, u32) {
        world.bucket(name).policy.map(|policy| (policy.target, policy.min_ack)).unwrap()
    }

    /// An open upload with one copy of this chunk.
    fn open(world: &mut World, owner: PrincipalId, bucket: &[u8], key: &str, chunk: u8) -> Bytes {
        let id = world.ok(owner, begin(world, owner, bucket, key, 1)).created_id;
        world.ok(owner, page(&id, 0, &[chunk], &[world.at("n1")]));
        id
    }

    /// Works as the leader does, without repair. True: the rise has ended.
    fn work(world: &mut World) -> bool {
        world.convert_all();
        while query::copies_rise_has_step(&world.kv).unwrap() {
            world.ok(CLUSTER, Kind::RaiseCopies(v1::RaiseCopies {}));
            world.convert_all();
        }
        query::cluster(&world.kv).unwrap().unwrap().copies_rise.is_none()
    }

    #[test]
    fn the_default_rises_to_three_and_named_policies_stay() {
        let (mut world, ann, _) = one_disk(RELEASE_0_11);
        world.ok(ann, bucket("named", 1, 0));
        default_bucket(&mut world, ann, "changed");
        world.ok(ann, set_bucket("changed", 1));
        for (node, expected) in [("n1", (1, 1)), ("n2", (2, 2)), ("n3", (3, 2)), ("n4", (3, 2))] {
            world.node(node, "a");
            assert_eq!(
                ["data", "named", "changed"].map(|name| policy(&world, name)),
                [expected, (1, 1), (1, 1)]
            );
        }
    }

    #[test]
    fn a_lost_disk_does_not_lower_it_and_its_successor_does_not_raise_it() {
        let (mut world, ann, _) = one_disk(RELEASE_0_11);
        world.node("n2", "a");
        world.set_state("n2", v1::NodeState::Down);
        world.ok(CLUSTER, Kind::DropNode(v1::DropNode { node_id: "n2".into() }));
        default_bucket(&mut world, ann, "later");
        assert_eq!([policy(&world, "data"), policy(&world, "later")], [(2, 2); 2]);
        world.node("n3", "a");
        assert_eq!(policy(&world, "data"), (2, 2));
    }

    #[test]
    fn buckets_from_below_level_11_keep_three_copies() {
        let (mut world, ann, _) = one_disk(RELEASE_0_10);
        world.node("n2", "a");
        assert_eq!(query::cluster(&world.kv).unwrap().unwrap().default_copies, 0);
        world.ok(CLUSTER, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_11 }));
        default_bucket(&mut world, ann, "later");
        assert_eq!([policy(&world, "data"), policy(&world, "later")], [(3, 2), (2, 2)]);
        assert!(!world.bucket("data").default_policy);
    }

    #[test]
    fn old_versions_deleted_files_and_open_uploads_rise_and_the_rise_ends_with_their_repair() {
        let (mut world, ann, data) = one_disk(RELEASE_0_11);
        for (key, chunk) in [("twice", 1), ("twice", 2), ("deleted", 3)] {
            let upload = open(&mut world, ann, &data, key, chunk);
            world.ok(ann, commit(&upload, 1));
        }
        world.ok(ann, delete(&data, "deleted"));
        let [idle, busy] = [4, 5].map(|chunk| open(&mut world, ann, &data, "open", chunk));
        world.node("n2", "b");
        world.node("n3", "c");
        world.ok(ann, page(&busy, 1, &[6], &[world.at("n1")]));
        for node in ["n2", "n3"] {
            assert!(!work(&mut world));
            assert!((1..=6).all(|n| world.chunk(ann, n).unwrap().wanted == 3));
            let changes = (1..=6).map(|n| change(world.chunk_key(ann, n), world.at(node))).collect();
            world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));
        }
        assert!(work(&mut world));

        world.ok(ann, abort(&idle));
        world.release_all();
        world.ok(ann, set_bucket("data", 1));
        world.ok(ann, commit(&busy, 2));
        world.convert_all();
        assert_eq!([4, 5, 6].map(|n| world.chunk(ann, n).unwrap().wanted), [0, 1, 1]);
    }

    #[test]
    fn a_rise_takes_bounded_steps() {
        let (mut world, ann, _) = one_disk(RELEASE_0_11);
        let mut names = vec!["data".to_owned()];
        for n in 0..default_copies::ROWS_PER_STEP {
            names.push(format!("bucket{n}"));
            default_bucket(&mut world, ann, &names[n + 1]);
        }
        let left = |world: &World| names.iter().filter(|name| policy(world, name) == (1, 1)).count();
        world.node("n2", "a");
        assert_eq!(left(&world), 1);
        assert!(work(&mut world));
        assert_eq!(left(&world), 0);
    }
}
