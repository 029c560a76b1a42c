//! RewrapKeys: one step of the rotation to another master key. Keys that an older generation had wrapped are replaced by
//! the same keys, wrapped by the new one. The leader has unwrapped and wrapped them before, because apply knows no key.
//!
//! Steps may be lost or come again, and leaders may change between them: the row of the rotation says how far it is.
//! Once it has begun, no command can bring a key that an older generation wrapped (`rules/wrapped_keys.rs::permit`). So
//! one walk over all places finds everything.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::master_key::MasterKeys;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::wrapped_keys;

pub(super) fn check(c: &v1::RewrapKeys) -> Check {
    if !c.keys.is_empty() {
        forms::batch(c.keys.len(), "keys")?;
    }
    for key in &c.keys {
        forms::hash(&key.was, "hash of the record that is replaced")?;
        forms::wrapped(&key.wrapped, "wrapped key")?;
        if wrapped_keys::generation(&key.wrapped) != Some(c.generation) {
            return Err(invalid("a key is wrapped by another generation than the command says"));
        }
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RewrapKeys) -> OpResult {
    ctx.require(Operation::Background)?;
    let under_way = |row: &v1::MasterKeyRow| row.generation == c.generation && row.done_position == 0;
    let Some(mut row) = ctx.get::<MasterKeys>(&Field)?.filter(under_way) else {
        return Ok(v1::CommandResult::default());
    };
    let mut count = 0;
    for key in &c.keys {
        count += u64::from(wrapped_keys::replace(ctx, key)?);
    }
    row.rewrapped += count;
    (row.place, row.after) = (c.place, c.after.clone());
    if c.done {
        row.done_position = ctx.position;
        row.done_unix_ms = ctx.unix_ms;
        // From here on, no older key is needed to read the state.
        let mut cluster = ctx.must_get::<ClusterMeta>(&Field)?;
        cluster.master_key_id = row.key_id.clone();
        ctx.put::<ClusterMeta>(&Field, &cluster);
    }
    ctx.put::<MasterKeys>(&Field, &row);
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::testing::{CLUSTER, World, begin, bucket};

    /// The records of [`World`] have this generation or an older one.
    const OLD: u32 = 0x0303_0303;
    const NEW: u32 = OLD + 1;

    fn wrapped(generation: u32) -> Bytes {
        let mut record = vec![1; 66];
        record[2..6].copy_from_slice(&generation.to_be_bytes());
        record.into()
    }

    fn rotate(generation: u32) -> Kind {
        Kind::RotateMasterKey(v1::RotateMasterKey { generation, key_id: vec![generation as u8; 16].into() })
    }

    /// The next step, as the leader makes it, with at most `limit` rows.
    fn step(world: &World, limit: usize) -> v1::RewrapKeys {
        let row = query::master_key(&world.kv).unwrap().unwrap();
        let found = query::old_keys(&world.kv, row.place, &row.after, row.generation, limit).unwrap();
        let keys = found.keys.iter().map(|key| v1::RewrappedKey {
            place: key.place,
            row: key.row.clone().into(),
            was: blake3::hash(&key.record).as_bytes().to_vec().into(),
            wrapped: wrapped(row.generation),
        });
        v1::RewrapKeys {
            generation: row.generation,
            keys: keys.collect(),
            place: found.place,
            after: found.after.into(),
            done: found.done,
        }
    }

    fn world() -> World {
        let (mut world, ann, photos) = World::at_level_3().and_nodes(&["a", "b"], 2);
        for name in ["one", "two", "three"] {
            world.ok(ann, bucket(name, 2, 0));
        }
        for key in ["a", "b"] {
            let Kind::BeginUpload(c) = begin(&world, ann, &photos, key, 2) else { unreachable!() };
            let c = v1::BeginUpload {
                realm: v1::RealmKind::None.into(),
                realm_id: c.upload_id.clone(),
                wrapped_realm_secret: wrapped(OLD),
                ..c
            };
            world.ok(ann, Kind::BeginUpload(c));
        }
        let signing = v1::PutSigningKey {
            key_id: vec![7; 16].into(),
            wrapped_secret: wrapped(OLD),
            sealed_private_key: vec![1].into(),
            ..Default::default()
        };
        world.ok(CLUSTER, Kind::PutSigningKey(signing));
        world
    }

    #[test]
    fn every_key_is_wrapped_again_in_small_steps() {
        let mut world = world();
        let founder = query::master_keys_needed(&world.kv).unwrap();
        assert_eq!(founder.len(), 1);
        world.ok(world.admin, rotate(NEW));
        assert_eq!(query::master_keys_needed(&world.kv).unwrap().len(), 2, "both, as long as it goes on");
        // Who had the old master key could sign tokens with the old signing keys.
        assert!(query::signing_keys(&world.kv).unwrap().is_empty());
        assert!(query::wants_signing_key(&world.kv, u64::MAX / 2).unwrap());
        let (mut steps, mut rewrapped) = (0, 0);
        while query::master_key(&world.kv).unwrap().unwrap().done_position == 0 {
            let c = step(&world, 2);
            assert!(c.keys.len() <= 2);
            let done = world.ok(CLUSTER, Kind::RewrapKeys(c.clone())).count;
            assert_eq!(done, c.keys.len() as u64);
            if !c.done {
                // The same step once more, as after a change of leader, changes nothing.
                assert_eq!(world.ok(CLUSTER, Kind::RewrapKeys(c)).count, 0);
            }
            (steps, rewrapped) = (steps + 1, rewrapped + done);
        }
        // The shared realm, two nodes, the admin and ann, four buckets, two uploads.
        assert_eq!(rewrapped, 11);
        assert!(steps >= 8, "{steps} steps");
        let row = query::master_key(&world.kv).unwrap().unwrap();
        assert_eq!(row.rewrapped, 11);
        assert_eq!(query::master_keys_needed(&world.kv).unwrap(), [row.key_id]);
        assert_eq!(query::to_erase(&world.kv).unwrap().now.0, row.done_position);
        // The next rotation begins from the first place again.
        world.ok(world.admin, rotate(NEW + 1));
        assert_eq!(step(&world, 2).keys.len(), 1);
    }

    /// Members erase what was replaced or deleted in these ranges alone.
    #[test]
    fn every_wrapped_key_is_in_a_range_that_is_erased() {
        let world = world();
        let ranges = query::rows_with_wrapped_keys();
        let (mut found, mut seen) = (query::OldKeys::default(), 0);
        while !found.done {
            found = query::old_keys(&world.kv, found.place, &found.after, NEW, 256).unwrap();
            for key in &found.keys {
                assert!(ranges.iter().any(|(from, to)| *from <= key.row && key.row < *to), "{key:?}");
            }
            seen += found.keys.len();
        }
        assert_eq!(seen, 12);
    }

    #[test]
    fn no_old_key_comes_in_once_the_rotation_has_begun() {
        let mut world = world();
        let ann = world.user("bob");
        world.ok(world.admin, rotate(NEW));
        let Kind::PutBucket(old) = bucket("late", 2, 0) else { unreachable!() };
        let request = v1::Command {
            principal_id: ann.to_vec().into(),
            request_id: vec![9; 16].into(),
            kind: Some(Kind::PutBucket(old.clone())),
            ..Default::default()
        };
        let error: dfs_types::DfsError = world.command(request.clone()).error.unwrap().into();
        assert_eq!(error.code, ErrorCode::Unavailable);
        // The refusal is not kept, so the same request can bring the key wrapped by the new generation.
        let new = Kind::PutBucket(v1::PutBucket { wrapped_kek: wrapped(NEW), ..old });
        let result = world.command(v1::Command { kind: Some(new), ..request });
        assert!(result.error.is_none() && !result.replayed, "{result:?}");
    }

    #[test]
    fn one_rotation_at_a_time_and_only_to_newer_keys() {
        let mut world = world();
        let ann = world.user("bob");
        world.fails(ann, rotate(NEW), ErrorCode::PermissionDenied);
        let same = Kind::RotateMasterKey(v1::RotateMasterKey {
            generation: NEW,
            key_id: query::master_keys_needed(&world.kv).unwrap()[0].clone(),
        });
        world.fails(world.admin, same, ErrorCode::FailedPrecondition);
        assert_eq!(world.ok(world.admin, rotate(NEW)).count, 1);
        assert_eq!(world.ok(world.admin, rotate(NEW)).count, 0, "said again, it is so already");
        world.fails(world.admin, rotate(NEW + 1), ErrorCode::FailedPrecondition);
        while query::master_key(&world.kv).unwrap().unwrap().done_position == 0 {
            let c = step(&world, 256);
            world.ok(CLUSTER, Kind::RewrapKeys(c));
        }
        world.fails(world.admin, rotate(OLD), ErrorCode::FailedPrecondition);
        // A late step of the rotation that is over.
        let late = v1::RewrapKeys { generation: NEW, place: 1, done: true, ..Default::default() };
        assert_eq!(world.ok(CLUSTER, Kind::RewrapKeys(late)).count, 0);
    }

    /// Up to release 0.2, a new line in the master key files was used at once. So the state can have keys of several
    /// generations, and only the first one's id. If an operator took the others out of the files, their keys were lost.
    #[test]
    fn keys_of_all_generations_are_known_and_wrapped_again() {
        let mut world = World::at_level_2();
        let ann = world.user("ann");
        let Kind::PutBucket(c) = bucket("later", 2, 0) else { unreachable!() };
        world.ok(ann, Kind::PutBucket(v1::PutBucket { wrapped_kek: wrapped(NEW + 5), ..c }));
        world.ok(world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: 3 }));
        assert!(
            query::has_wrapped(&world.kv, NEW + 5).unwrap() && !query::has_wrapped(&world.kv, NEW).unwrap()
        );
        world.ok(world.admin, rotate(NEW));
        while query::master_key(&world.kv).unwrap().unwrap().done_position == 0 {
            let c = step(&world, 2);
            world.ok(CLUSTER, Kind::RewrapKeys(c));
        }
        assert!(
            query::has_wrapped(&world.kv, NEW).unwrap() && !query::has_wrapped(&world.kv, NEW + 5).unwrap()
        );
    }

    #[test]
    fn a_key_that_was_replaced_meanwhile_stays() {
        let mut world = world();
        world.ok(world.admin, rotate(NEW));
        let mut c = step(&world, 256);
        c.keys[0].was = vec![0; 32].into();
        assert_eq!(world.ok(CLUSTER, Kind::RewrapKeys(c)).count, 0);
    }

    #[test]
    fn below_level_3_nothing_is_rotated() {
        let mut world = World::at_level_2();
        world.fails(world.admin, rotate(NEW), ErrorCode::FailedPrecondition);
    }
}
