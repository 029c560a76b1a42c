//! The state machine against a model: names and histories in plain maps, random operations with retries,
//! node failures and background work in between. Every invariant is checked after every step (testing).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, ErrorCode, FileId, PrincipalId};
use proptest::prelude::*;

use crate::authz::Action;
use crate::query;
use crate::rules::features::{FIRST, LATEST, RELEASE_0_2, RELEASE_0_3, RELEASE_0_6, RELEASE_0_12};
use crate::testing::*;

const KEEP_MS: u64 = 1000;
const NODES: [(&str, &str); 4] = [("n1", "a"), ("n2", "b"), ("n3", "c"), ("n4", "d")];

#[derive(Clone, Debug)]
enum Op {
    /// Key, and whether `if_version` names the current version, a wrong one, or none.
    Put {
        key: u8,
        guard: u8,
    },
    /// A put that is marked as an edit.
    Edit {
        key: u8,
        seeded: bool,
    },
    Upload {
        key: u8,
        chunks: Vec<u8>,
        nodes: u8,
    },
    Abort {
        chunks: Vec<u8>,
    },
    Delete {
        key: u8,
    },
    Purge {
        key: u8,
    },
    DropVersion {
        key: u8,
        nth: u8,
    },
    Rename {
        from: u8,
        to: u8,
        free: bool,
        is_edit: bool,
    },
    Copy {
        from: u8,
        to: u8,
    },
    Tick {
        millis: u16,
    },
    Expire,
    Release {
        count: u8,
    },
    PurgeTrash,
    PurgeDone,
    RaiseFloor,
    Health {
        node: u8,
        state: u8,
    },
    Recheck,
    Replace {
        node: u8,
    },
    Doubt {
        chunk: u8,
        node: u8,
    },
    Add {
        chunk: u8,
        node: u8,
    },
    Strike {
        chunk: u8,
        node: u8,
    },
    Trim {
        chunk: u8,
        node: u8,
    },
    /// The bucket wants another number of copies, of what is stored too.
    SetCopies {
        copies: u8,
    },
    ConvertVersions,
    ConvertReferences {
        count: u8,
    },
    /// The current version gets a CID, from feature level 6 on.
    Publish {
        key: u8,
        profile: u8,
    },
    Unpublish {
        nth: u8,
    },
    /// The bucket is deleted with its trash, and made again under its name.
    DropBucket {
        deletes_files: bool,
    },
    /// The last command of a user comes again, with the same request id.
    Retry,
}

fn op() -> impl Strategy<Value = Op> {
    let key = || 0u8..4;
    let chunks = || prop::collection::vec(0u8..6, 1..6);
    prop_oneof![
        3 => (key(), 0u8..4).prop_map(|(key, guard)| Op::Put { key, guard }),
        4 => (key(), chunks(), 1u8..16).prop_map(|(key, chunks, nodes)| Op::Upload { key, chunks, nodes }),
        1 => chunks().prop_map(|chunks| Op::Abort { chunks }),
        2 => key().prop_map(|key| Op::Delete { key }),
        1 => key().prop_map(|key| Op::Purge { key }),
        1 => (key(), 0u8..3).prop_map(|(key, nth)| Op::DropVersion { key, nth }),
        2 => (key(), any::<bool>()).prop_map(|(key, seeded)| Op::Edit { key, seeded }),
        3 => (key(), key(), any::<bool>(), any::<bool>())
            .prop_map(|(from, to, free, is_edit)| Op::Rename { from, to, free, is_edit }),
        2 => (key(), key()).prop_map(|(from, to)| Op::Copy { from, to }),
        2 => (1u16..900).prop_map(|millis| Op::Tick { millis }),
        2 => Just(Op::Expire),
        3 => (1u8..9).prop_map(|count| Op::Release { count }),
        2 => Just(Op::PurgeTrash),
        1 => Just(Op::PurgeDone),
        1 => Just(Op::RaiseFloor),
        2 => (0u8..4, 0u8..4).prop_map(|(node, state)| Op::Health { node, state }),
        2 => Just(Op::Recheck),
        1 => (0u8..4).prop_map(|node| Op::Replace { node }),
        1 => (0u8..6, 0u8..4).prop_map(|(chunk, node)| Op::Doubt { chunk, node }),
        2 => (0u8..6, 0u8..4).prop_map(|(chunk, node)| Op::Add { chunk, node }),
        1 => (0u8..6, 0u8..4).prop_map(|(chunk, node)| Op::Strike { chunk, node }),
        1 => (0u8..6, 0u8..4).prop_map(|(chunk, node)| Op::Trim { chunk, node }),
        1 => (2u8..5).prop_map(|copies| Op::SetCopies { copies }),
        1 => Just(Op::ConvertVersions),
        2 => (1u8..9).prop_map(|count| Op::ConvertReferences { count }),
        2 => (key(), 1u8..4).prop_map(|(key, profile)| Op::Publish { key, profile }),
        1 => (0u8..4).prop_map(|nth| Op::Unpublish { nth }),
        2 => any::<bool>().prop_map(|deletes_files| Op::DropBucket { deletes_files }),
        2 => Just(Op::Retry),
    ]
}

/// What names and histories should be.
#[derive(Default)]
struct Model {
    names: BTreeMap<String, Name>,
    /// Versions of each file, and when they expire.
    files: BTreeMap<Vec<u8>, BTreeMap<u64, Option<u64>>>,
    now_ms: u64,
    /// Which inode each live name would have on a disk, and how many there have been.
    inodes: BTreeMap<String, u64>,
    inode_count: u64,
}

#[derive(Clone)]
struct Name {
    file: Vec<u8>,
    /// None: deleted.
    version: Option<u64>,
}

impl Model {
    fn current(&self, key: &str) -> u64 {
        self.names.get(key).and_then(|name| name.version).unwrap_or(0)
    }

    fn new_inode(&mut self, key: &str) {
        self.inode_count += 1;
        self.inodes.insert(key.into(), self.inode_count);
    }

    fn inode(&self, key: &str) -> Option<u64> {
        (self.current(key) != 0).then(|| self.inodes[key])
    }

    fn retire(&mut self, file: &[u8], version: u64) {
        let expires = self.now_ms + KEEP_MS;
        *self.files.get_mut(file).unwrap().get_mut(&version).unwrap() = Some(expires);
    }

    fn put(&mut self, key: &str, result: &v1::CommandResult) {
        let file = result.file_id.to_vec();
        if let Some(old) = self.names.get(key).cloned() {
            assert_eq!(old.file, file, "a name keeps its file");
            if let Some(version) = old.version {
                self.retire(&old.file, version);
            }
        } else {
            assert!(!self.files.contains_key(&file), "a new name gets a new file");
        }
        self.files.entry(file.clone()).or_default().insert(result.version, None);
        self.names.insert(key.into(), Name { file, version: Some(result.version) });
        self.new_inode(key);
    }

    fn drop_version(&mut self, file: &[u8], version: u64) {
        let versions = self.files.get_mut(file).unwrap();
        versions.remove(&version);
        if versions.is_empty() {
            self.files.remove(file);
            self.names.retain(|_, name| name.file != file);
        }
    }
}

struct Run {
    world: World,
    model: Model,
    ann: PrincipalId,
    bucket: Bytes,
    last: Option<(v1::Command, v1::CommandResult)>,
    incarnations: [u8; 4],
    /// The file that each name stood for last. A writer that began then carries this id, whatever has
    /// happened to the name since. Empty at feature level 1, where such a write could be lost.
    planned: BTreeMap<String, Bytes>,
    level: u32,
    /// The serial and the birth time with which each inode of the model was first seen at feature level 12.
    serials: BTreeMap<u64, (u64, u64)>,
}

fn key(n: u8) -> String {
    format!("k{n}")
}

impl Run {
    fn new(level: u32) -> Self {
        let mut world = World::at_level(level);
        for (name, domain) in NODES {
            world.node(name, domain);
        }
        let ann = world.user("ann");
        let bucket = world.ok(ann, bucket("photos", 3, KEEP_MS)).created_id;
        Self {
            world,
            model: Model::default(),
            ann,
            bucket,
            last: None,
            incarnations: [1; 4],
            planned: BTreeMap::new(),
            level,
            serials: BTreeMap::new(),
        }
    }

    fn planned_file(&self, key: &str) -> Bytes {
        self.planned.get(key).cloned().unwrap_or_else(fresh)
    }

    fn written(&mut self, key: &str, result: &v1::CommandResult) {
        self.model.put(key, result);
        if self.level >= RELEASE_0_2 {
            self.planned.insert(key.into(), result.file_id.clone());
        }
    }

    fn user(&mut self, kind: Kind) -> Result<v1::CommandResult, ErrorCode> {
        let command = v1::Command {
            credential_id: Bytes::new(),
            principal_id: self.ann.to_vec().into(),
            request_id: fresh(),
            seen_position: self.world.position(),
            unix_ms: 5,
            trace_parent: Bytes::new(),
            request_fingerprint: Bytes::new(),
            asked: None,
            lease_id: Default::default(),
            unchanged_since: 0,
            facts: None,
            kind: Some(kind),
        };
        let result = self.world.command(command.clone());
        self.last = Some((command, result.clone()));
        match &result.error {
            None => Ok(result),
            Some(error) => Err(ErrorCode::from_number(error.code).unwrap()),
        }
    }

    fn cluster(&mut self, kind: Kind) {
        self.world.run(CLUSTER, kind);
    }

    /// An operator raises the feature level after an upgrade. Then the leader counts what is stored.
    fn raise(&mut self, level: u32) {
        while self.level < level {
            self.level += 1;
            let admin = self.world.admin;
            self.world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: self.level }));
        }
        while query::usage_to_count(&self.world.kv).unwrap() {
            self.cluster(Kind::CountUsage(v1::CountUsage { count: 4 }));
        }
        while query::names_to_index(&self.world.kv).unwrap().is_some() {
            self.cluster(Kind::IndexNames(v1::IndexNames { count: 2 }));
        }
    }

    fn change(&self, chunk: u8, node: u8) -> v1::LocationChange {
        let mut at = self.world.at(NODES[usize::from(node)].0);
        if let Some(view) = self.world.chunk(self.ann, chunk) {
            // Strikes name the epoch that was probed.
            if let Some(copy) = view.copies.iter().find(|copy| copy.holder.node_id == at.node_id) {
                at.epoch = copy.epoch;
            }
        }
        change(self.world.chunk_key(self.ann, chunk), at)
    }

    fn step(&mut self, op: &Op) {
        match op {
            Op::Put { key: k, guard } => self.put(*k, *guard),
            Op::Edit { key: k, seeded } => self.edit(*k, *seeded),
            Op::Upload { key: k, chunks, nodes } => {
                if let Some(upload) = self.pages(chunks, *nodes, &key(*k)) {
                    let result = self.user(commit(&upload, chunks.len())).unwrap();
                    self.written(&key(*k), &result);
                }
            }
            Op::Abort { chunks } => {
                if let Some(upload) = self.pages(chunks, 15, "aborted") {
                    self.user(abort(&upload)).unwrap();
                }
            }
            Op::Delete { key: k } => self.delete(*k),
            Op::Purge { key: k } => self.purge(*k),
            Op::DropVersion { key: k, nth } => self.drop_version(*k, *nth),
            Op::Rename { from, to, free, is_edit } => self.rename(*from, *to, *free, *is_edit),
            Op::Copy { from, to } => self.copy(*from, *to),
            Op::Tick { millis } => {
                self.world.tick(u64::from(*millis));
                self.model.now_ms += u64::from(*millis);
            }
            Op::Expire => self.expire(),
            Op::Release { count } => {
                self.cluster(Kind::ReleaseReferences(v1::ReleaseReferences { count: u32::from(*count) }));
            }
            Op::PurgeTrash => drop(self.world.purge_trash()),
            Op::PurgeDone => self.purge_done(),
            Op::RaiseFloor => {
                let position = self.world.position().saturating_sub(20 << 16);
                self.cluster(Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position }));
            }
            Op::Health { node, state } => {
                use v1::NodeState::{Down, Draining, Suspect, Up};
                let name = NODES[usize::from(*node)].0;
                self.world.set_state(name, [Up, Suspect, Down, Draining][usize::from(*state)]);
            }
            Op::Recheck => self.world.recheck_all(),
            Op::Replace { node } => {
                let n = usize::from(*node);
                self.incarnations[n] += 1;
                self.cluster(register(NODES[n].0, NODES[n].1, self.incarnations[n]));
            }
            Op::Doubt { chunk, node } => {
                let changes = vec![self.change(*chunk, *node)];
                self.cluster(Kind::DoubtLocations(v1::DoubtLocations { changes }));
            }
            Op::Add { chunk, node } => {
                let stored = self.world.at(NODES[usize::from(*node)].0);
                let changes = vec![change(self.world.chunk_key(self.ann, *chunk), stored)];
                self.cluster(Kind::AddLocations(v1::AddLocations { changes }));
            }
            Op::Strike { chunk, node } => {
                let changes = vec![self.change(*chunk, *node)];
                self.cluster(Kind::StrikeLocations(v1::StrikeLocations { changes }));
            }
            Op::Trim { chunk, node } => self.trim(*chunk, *node),
            Op::SetCopies { copies } => {
                self.user(set_bucket("photos", u32::from(*copies))).unwrap();
            }
            Op::ConvertVersions => self.world.convert_versions(),
            Op::ConvertReferences { count } => {
                let c = v1::ConvertReferences { count: u32::from(*count) };
                self.cluster(Kind::ConvertReferences(c));
            }
            Op::Publish { key: k, profile } => self.publish(*k, *profile),
            Op::Unpublish { nth } => self.unpublish(*nth),
            Op::DropBucket { deletes_files } => self.drop_bucket(*deletes_files),
            Op::Retry => {
                if let Some((command, result)) = self.last.clone() {
                    let again = self.world.command(command);
                    assert!(again.replayed);
                    assert_eq!(v1::CommandResult { replayed: result.replayed, ..again }, result);
                }
            }
        }
    }

    fn put(&mut self, k: u8, guard: u8) {
        let current = self.model.current(&key(k));
        let Kind::PutInline(c) = put_inline(&self.bucket, &key(k), b"x") else { unreachable!() };
        let if_version = [None, Some(current), Some(77), Some(0)][usize::from(guard)];
        let file_id = self.planned_file(&key(k));
        let outcome = self.user(Kind::PutInline(v1::PutInline { if_version, file_id, ..c }));
        if if_version.is_none_or(|version| version == current) {
            self.written(&key(k), &outcome.unwrap());
        } else {
            assert_eq!(outcome.unwrap_err(), ErrorCode::VersionMismatch);
        }
    }

    fn edit(&mut self, k: u8, seeded: bool) {
        let Kind::PutInline(c) = put_inline(&self.bucket, &key(k), b"x") else { unreachable!() };
        let serial = if seeded { self.world.position() } else { 0 };
        let edit = Some(Box::new(v1::EditFacts { serial, ..self.edit_facts(&key(k)) }));
        let kept = self.model.inode(&key(k)).filter(|_| !seeded);
        let result = self.user(Kind::PutInline(v1::PutInline { edit, ..c })).unwrap();
        self.written(&key(k), &result);
        self.model.inodes.extend(kept.map(|inode| (key(k), inode)));
    }

    fn edit_facts(&self, key: &str) -> v1::EditFacts {
        let bucket = BucketId::from_slice(&self.bucket).unwrap();
        let replaced = Some(query::system::opened_version(&self.world.kv, bucket, key).unwrap());
        v1::EditFacts { replaced, ..Default::default() }
    }

    fn delete(&mut self, k: u8) {
        match self.model.names.get(&key(k)).cloned() {
            Some(Name { file, version: Some(version) }) => {
                self.user(delete(&self.bucket, &key(k))).unwrap();
                self.model.retire(&file, version);
                self.model.names.insert(key(k), Name { file, version: None });
            }
            _ => assert_eq!(self.user(delete(&self.bucket, &key(k))).unwrap_err(), ErrorCode::NotFound),
        }
    }

    fn purge(&mut self, k: u8) {
        let outcome = self.user(purge(&self.bucket, &key(k)));
        match self.model.names.remove(&key(k)) {
            Some(name) => {
                outcome.unwrap();
                self.model.files.remove(&name.file);
            }
            None => assert_eq!(outcome.unwrap_err(), ErrorCode::NotFound),
        }
    }

    fn drop_bucket(&mut self, deletes_files: bool) {
        if deletes_files {
            (0..4).for_each(|k| self.delete(k));
        }
        let outcome = self.user(drop_bucket_with_trash("photos"));
        let stays = |name: &Name| name.version.is_some() || self.level < RELEASE_0_12;
        if self.model.names.values().any(stays) {
            assert_eq!(outcome.unwrap_err(), ErrorCode::BucketNotEmpty);
            return;
        }
        outcome.unwrap();
        for name in std::mem::take(&mut self.model.names).into_values() {
            self.model.files.remove(&name.file);
        }
        self.planned.clear();
        self.bucket = self.user(bucket("photos", 3, KEEP_MS)).unwrap().created_id;
    }

    fn drop_version(&mut self, k: u8, nth: u8) {
        let Some(name) = self.model.names.get(&key(k)).cloned() else { return };
        let versions: Vec<u64> = self.model.files[&name.file].keys().copied().collect();
        let version = versions[usize::from(nth) % versions.len()];
        self.user(delete_version(&self.bucket, &key(k), version)).unwrap();
        if name.version == Some(version) {
            let older = versions.iter().copied().filter(|v| *v < version).max();
            if let Some(older) = older {
                self.model.files.get_mut(&name.file).unwrap().insert(older, None);
                self.model.new_inode(&key(k));
            }
            self.model.names.insert(key(k), Name { version: older, ..name.clone() });
        }
        self.model.drop_version(&name.file, version);
    }

    fn rename(&mut self, from: u8, to: u8, free: bool, is_edit: bool) {
        let Kind::RenameFile(c) = rename(&self.bucket, &key(from), &key(to)) else { unreachable!() };
        let if_to_version = free.then_some(0);
        let edit = is_edit.then(|| Box::new(self.edit_facts(&key(to))));
        let inode = self.model.inode(&key(from));
        let outcome = self.user(Kind::RenameFile(v1::RenameFile { if_to_version, edit, ..c }));
        if self.model.current(&key(from)) == 0 {
            assert_eq!(outcome.unwrap_err(), ErrorCode::NotFound);
        } else if free && self.model.current(&key(to)) != 0 {
            assert_eq!(outcome.unwrap_err(), ErrorCode::VersionMismatch);
        } else {
            let result = outcome.unwrap();
            if from != to && self.level >= RELEASE_0_3 && self.model.names.contains_key(&key(to)) {
                // The content becomes a new version there. Older versions stay where they are, as those of a deleted file.
                let Name { file, version } = self.model.names[&key(from)].clone();
                self.written(&key(to), &result);
                self.model.names.insert(key(from), Name { file: file.clone(), version: None });
                self.model.drop_version(&file, version.unwrap());
            } else if from != to {
                let name = self.model.names.remove(&key(from)).unwrap();
                let target = self.model.names.insert(key(to), name);
                if let Some(Name { file, version: Some(version) }) = target {
                    self.model.retire(&file, version);
                }
            }
            self.model.inodes.insert(key(to), inode.unwrap());
        }
    }

    fn copy(&mut self, from: u8, to: u8) {
        let version = self.model.current(&key(from));
        let file = self.model.names.get(&key(from)).map_or(vec![1; 16], |name| name.file.clone());
        let outcome = self.user(copy(&file, version, &self.bucket, &key(to)));
        if version == 0 {
            assert_eq!(outcome.unwrap_err(), ErrorCode::NotFound);
        } else {
            self.written(&key(to), &outcome.unwrap());
        }
    }

    /// All files here are so small that they have one block. It gets the same digest for all.
    fn publish(&mut self, k: u8, profile: u8) {
        let head = self.world.head(&self.bucket, &key(k)).filter(|head| !head.deleted);
        let Some(head) = head.filter(|_| self.level >= RELEASE_0_6) else { return };
        let c = v1::Publish {
            bucket_id: self.bucket.clone(),
            file_id: head.file_id,
            version: head.version,
            key: key(k),
            profile: i32::from(profile),
            root: vec![1; 32].into(),
            size: head.size,
            data_bytes: 32,
            data: vec![1; 32].into(),
            ..Default::default()
        };
        self.user(Kind::Publish(c)).unwrap();
    }

    fn unpublish(&mut self, nth: u8) {
        let published = query::publications_page(&self.world.kv, 0, 9).unwrap();
        let Some((publication, row)) = published.get(usize::from(nth)) else { return };
        let c = v1::Unpublish { publications: vec![*publication], ..Default::default() };
        let outcome = self.user(Kind::Unpublish(c));
        if row.bucket_id == self.bucket {
            assert_eq!(outcome.unwrap().count, 1);
        } else {
            // Its bucket is deleted. It waits for the dropping queue, and gives nothing meanwhile.
            assert_eq!(outcome.unwrap_err(), ErrorCode::NotFound);
            assert!(!query::publication_gives(&self.world.kv, &self.world.viewer(self.ann), row).unwrap());
        }
    }

    fn expire(&mut self) {
        self.world.expire_versions();
        let now = self.model.now_ms;
        let over: Vec<(Vec<u8>, u64)> = self
            .model
            .files
            .iter()
            .flat_map(|(file, versions)| versions.iter().map(move |(v, e)| (file.clone(), *v, *e)))
            .filter(|(_, _, expires)| expires.is_some_and(|ms| ms <= now))
            .map(|(file, version, _)| (file, version))
            .collect();
        for (file, version) in over {
            self.model.drop_version(&file, version);
        }
    }

    fn purge_done(&mut self) {
        let mut done = Vec::new();
        for (name, _) in NODES {
            let number = query::node(&self.world.kv, name).unwrap().unwrap().row.incarnation_number;
            for purge in query::pending_purges(&self.world.kv, number, None, 3).unwrap() {
                let chunk = Some(purge.chunk.into());
                done.push(v1::PurgedAt { chunk, node_id: name.into(), position: purge.position });
            }
        }
        self.cluster(Kind::PurgeDone(v1::PurgeDone { done }));
    }

    fn trim(&mut self, chunk: u8, node: u8) {
        let before = self.world.chunk(self.ann, chunk);
        let change = self.change(chunk, node);
        self.cluster(trim_copy(change));
        let after = self.world.chunk(self.ann, chunk);
        if let (Some(before), Some(after)) = (before, after) {
            assert!(after.present >= before.present.min(after.wanted), "a trim cost a copy");
        }
    }

    /// An upload of these chunks with receipts of the nodes in the mask; None if it was refused, which
    /// it must be unless enough of those nodes count.
    fn pages(&mut self, chunks: &[u8], mask: u8, key: &str) -> Option<Bytes> {
        let Kind::BeginUpload(c) = begin(&self.world, self.ann, &self.bucket, key, 3) else { unreachable!() };
        let begin = v1::BeginUpload { file_id: self.planned_file(key), ..c };
        let upload = self.user(Kind::BeginUpload(begin)).unwrap().created_id;
        let named: Vec<&str> = (0..4).filter(|n| mask & (1 << n) != 0).map(|n| NODES[n].0).collect();
        let stored: Vec<v1::StoredAt> = named.iter().map(|name| self.world.at(name)).collect();
        // All nodes are in domains of their own: two that count for every chunk are enough.
        let good = named
            .iter()
            .filter(|name| {
                let node = query::node(&self.world.kv, name).unwrap().unwrap().row;
                let doubted = chunks.iter().filter_map(|n| self.world.chunk(self.ann, *n)).any(|view| {
                    view.copies.iter().any(|copy| copy.doubted && copy.holder.node_id == node.node_id)
                });
                // These receipts are newer than all copies, so they answer doubts.
                let counts = !doubted || self.level >= RELEASE_0_3;
                matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect) && counts
            })
            .count();
        match self.user(page(&upload, 0, chunks, &stored)) {
            Ok(result) => {
                assert!(result.copies >= 2, "acknowledged below min_ack");
                for n in chunks {
                    let view = self.world.chunk(self.ann, *n).unwrap();
                    assert!(view.present >= 2, "acknowledged below min_ack");
                }
                Some(upload)
            }
            Err(code) => {
                assert_eq!(code, ErrorCode::ChunksMissing);
                assert!(good < 2, "refused though {named:?} count");
                self.user(abort(&upload)).unwrap();
                None
            }
        }
    }

    /// Once the conversions are through, every chunk is wanted as often as the bucket says.
    fn all_is_converted(&mut self) {
        self.world.release_all();
        self.world.convert_all();
        let copies = self.world.bucket("photos").policy.unwrap().target;
        for n in 0..6 {
            let wanted = self.world.chunk(self.ann, n).map_or(0, |view| view.wanted);
            assert!(wanted == 0 || wanted == copies, "chunk {n} is wanted {wanted} times, not {copies}");
        }
    }

    /// An inode has one serial for all its life, and no other inode ever has it. Below level 12 none is stored.
    fn compare_serials(&mut self) {
        for (key, inode) in self.model.names.keys().filter_map(|key| Some((key, self.model.inode(key)?))) {
            let head = self.world.head(&self.bucket, key).unwrap();
            if self.level < RELEASE_0_12 {
                assert_eq!((head.serial, head.born_unix_ms), (0, 0));
                continue;
            }
            let found = (head.serial(), head.born_unix_ms());
            assert_eq!(*self.serials.entry(inode).or_insert(found), found, "{key} is the same file");
        }
        let distinct: BTreeSet<u64> = self.serials.values().map(|(serial, _)| *serial).collect();
        assert_eq!(distinct.len(), self.serials.len(), "two files have one serial");
    }

    fn compare(&self) {
        let kv = &self.world.kv;
        let bucket = BucketId::from_slice(&self.bucket).unwrap();
        let params = query::ListParams { include_deleted: true, ..Default::default() };
        let page = query::system::list(kv, bucket, &params).unwrap();
        let found: Vec<(String, Vec<u8>, Option<u64>)> = page
            .entries
            .iter()
            .map(|entry| match entry {
                query::Listed::File { key, head } => {
                    (key.clone(), head.file_id.to_vec(), (!head.deleted).then_some(head.version))
                }
                query::Listed::CommonPrefix { .. } => unreachable!("no delimiter"),
            })
            .collect();
        let expected: Vec<(String, Vec<u8>, Option<u64>)> = self
            .model
            .names
            .iter()
            .map(|(key, name)| (key.clone(), name.file.clone(), name.version))
            .collect();
        assert_eq!(found, expected);
        // So short a page reads the name index behind its first deleted names.
        let first =
            query::system::list(kv, bucket, &query::ListParams { limit: 1, ..Default::default() }).unwrap();
        let live = page
            .entries
            .iter()
            .find(|entry| matches!(entry, query::Listed::File { head, .. } if !head.deleted));
        assert_eq!(first.entries.first(), live);
        for (file, versions) in &self.model.files {
            let id = FileId::from_slice(file).unwrap();
            let found: BTreeMap<u64, Option<u64>> = query::system::versions_page(kv, id, None, 100)
                .unwrap()
                .into_iter()
                .map(|(version, row)| (version, (row.expires_ms != 0).then_some(row.expires_ms)))
                .collect();
            assert_eq!(found, *versions);
        }
        // Every current file can be read: all its chunks are there, in order, without gaps.
        let viewer = self.world.viewer(self.ann);
        for key in self.model.names.keys() {
            let path = format!("/photos/{key}").parse().unwrap();
            let view = query::find_by_path(kv, &viewer, &path, None, Action::Read).unwrap();
            let Some(row) = view.content().filter(|row| !row.inline) else { continue };
            let window = query::window(kv, &row, 0, 0, 0).unwrap();
            assert_eq!(window.chunks.len(), row.chunks as usize);
            let mut offset = 0;
            for chunk in &window.chunks {
                assert_eq!(chunk.offset, offset);
                offset += chunk.size;
            }
            assert_eq!(offset, row.size);
        }
    }
}

/// Half of the operations come at feature level `from`, and the others at `to`.
fn follow_the_model(from: u32, to: u32, ops: &[Op]) {
    let mut run = Run::new(from);
    for (place, op) in ops.iter().enumerate() {
        if place == ops.len() / 2 {
            run.raise(to);
            run.compare_serials();
        }
        run.step(op);
        run.compare();
        run.compare_serials();
    }
    if from >= RELEASE_0_2 {
        // A file whose name was taken over by a rename is not walked over: it keeps its copies until it expires.
        run.step(&Op::Tick { millis: 2 * KEEP_MS as u16 });
        run.step(&Op::Expire);
        run.all_is_converted();
    }
    // Whatever happened: once all is taken apart and expired, nothing leaks.
    for n in 0..6 {
        run.step(&Op::Purge { key: n });
    }
    run.world.release_all();
    run.world.tick(2 * KEEP_MS);
    run.world.expire_versions();
    run.world.release_all();
    while run.world.purge_trash() > 0 {}
    let counters = run.world.counters();
    assert_eq!((counters.files, counters.versions, counters.manifests), (0, 0, 0));
    assert_eq!((counters.chunks, counters.dropping, counters.deficits), (0, 0, 0));
    assert!(query::publications_page(&run.world.kv, 0, 1).unwrap().is_empty());
}

#[test]
fn a_publication_gives_nothing_while_the_trash_of_its_deleted_bucket_is_purged() {
    let ops = [
        Op::Put { key: 0, guard: 0 },
        Op::Publish { key: 0, profile: 1 },
        Op::DropBucket { deletes_files: true },
        Op::Unpublish { nth: 0 },
    ];
    follow_the_model(LATEST, LATEST, &ops);
}

proptest! {
    // An eighth of the usual number (256, or PROPTEST_CASES), because the whole state is checked after each command.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 8,
        max_shrink_iters: 2000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn random_histories_follow_the_model(ops in prop::collection::vec(op(), 1..60)) {
        follow_the_model(RELEASE_0_2, RELEASE_0_2, &ops);
    }

    /// A bucket that never had versioning is the same at all later levels, also with rows from before an upgrade.
    #[test]
    fn random_histories_go_on_after_an_upgrade(
        from in RELEASE_0_2..=LATEST, ops in prop::collection::vec(op(), 1..60)
    ) {
        follow_the_model(from, LATEST, &ops);
    }

    #[test]
    fn random_histories_follow_the_model_at_the_latest_level(ops in prop::collection::vec(op(), 1..60)) {
        follow_the_model(LATEST, LATEST, &ops);
    }

    /// During an upgrade members of release 0.1 apply the same log.
    #[test]
    fn random_histories_follow_the_model_at_level_1(ops in prop::collection::vec(op(), 1..60)) {
        follow_the_model(FIRST, FIRST, &ops);
    }
}
