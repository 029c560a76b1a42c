//! A cluster's state for tests, kept in memory. After every command it checks all invariants, and it applies
//! every entry twice to see that the result is the same.

// It writes files, which nothing in `src` may.
#[path = "../tests/recorder/mod.rs"]
mod recorder;

use std::cell::Cell;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{
    BucketId, ChunkId, CredentialId, DfsError, ErrorCode, FileId, PrincipalId, RealmId, UploadId,
};

use crate::apply::{ENTRY_FORMAT, apply_entry, validate};
use crate::authz::{Actions, Viewer};
use crate::invariants::check_invariants;
use crate::kv::{MemoryKv, WriteSet};
use crate::query;
use crate::recheck::{RecheckLimits, RecheckPlanner, RecheckStep};
use crate::rows::pages::{Entry, clear_list};
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, ChunkKey, Row};
use crate::rules::features;
use crate::rules::usage::Account;

thread_local! {
    static NEXT: Cell<u64> = const { Cell::new(1) };
}

/// A 16-byte id that no other in this test has.
pub fn fresh() -> Bytes {
    let n = NEXT.with(|next| next.replace(next.get() + 1));
    let mut id = vec![0xaa; 8];
    id.extend_from_slice(&n.to_be_bytes());
    id.into()
}

pub struct World {
    pub kv: MemoryKv,
    pub log_index: u64,
    pub admin: PrincipalId,
}

/// The cluster itself as caller.
pub const CLUSTER: PrincipalId = PrincipalId([0; 16]);

impl World {
    /// A cluster at feature level 1: what release 0.1 does.
    pub fn new() -> Self {
        Self::at_level(features::FIRST)
    }

    /// A cluster at feature level 2, as new ones are since release 0.2.
    pub fn at_level_2() -> Self {
        Self::at_level(features::RELEASE_0_2)
    }

    /// A cluster at feature level 3, as new ones are since release 0.3.
    pub fn at_level_3() -> Self {
        Self::at_level(features::RELEASE_0_3)
    }

    /// A cluster at feature level 4, as new ones are since release 0.4.
    pub fn at_level_4() -> Self {
        Self::at_level(features::RELEASE_0_4)
    }

    pub fn at_level(feature_level: u32) -> Self {
        let mut world = Self { kv: MemoryKv::new(), log_index: 0, admin: PrincipalId([0xad; 16]) };
        let bootstrap = v1::Bootstrap {
            cluster_id: vec![0xc1; 16].into(),
            admin_id: world.admin.to_vec().into(),
            admin_name: "admin".into(),
            admin_key_hash: vec![0xad; 32].into(),
            master_key_id: vec![0x3a; 16].into(),
            admin_realm_id: vec![0xad; 16].into(),
            wrapped_admin_realm_secret: vec![1; 66].into(),
            shared_realm_id: vec![0x5a; 16].into(),
            wrapped_shared_realm_secret: vec![1; 66].into(),
            feature_level,
            lifecycle_day_ms: 0,
        };
        world.ok(CLUSTER, Kind::Bootstrap(bootstrap));
        world
    }

    /// Nodes n1, n2 and so on in these domains, the user ann, and her bucket "photos" with so many copies.
    pub fn with_nodes(domains: &[&str], target: u32) -> (Self, PrincipalId, Bytes) {
        Self::new().and_nodes(domains, target)
    }

    /// This world, and in it what [`World::with_nodes`] names.
    pub fn and_nodes(mut self, domains: &[&str], target: u32) -> (Self, PrincipalId, Bytes) {
        for (number, domain) in (1..).zip(domains) {
            self.node(&format!("n{number}"), domain);
        }
        let ann = self.user("ann");
        let id = self.ok(ann, bucket("photos", target, 0)).created_id;
        (self, ann, id)
    }

    /// The level rises one by one.
    pub fn raise_to(&mut self, last: u32) {
        for level in features::level(&self.kv).unwrap() + 1..=last {
            self.ok(self.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level }));
        }
    }

    /// Applies one command in an entry of its own.
    pub fn command(&mut self, command: v1::Command) -> v1::CommandResult {
        self.entry(vec![command]).pop().expect("one result a command")
    }

    pub fn entry(&mut self, commands: Vec<v1::Command>) -> Vec<v1::CommandResult> {
        self.log_index += 1;
        let entry = v1::Entry { format: ENTRY_FORMAT, commands };
        recorder::record(self.log_index, &entry);
        let applied = apply_entry(&self.kv, self.log_index, &entry).unwrap();
        let again = apply_entry(&self.kv, self.log_index, &entry).unwrap();
        assert_eq!(applied.writes, again.writes, "apply is deterministic");
        self.kv.apply(applied.writes);
        if let Err(broken) = check_invariants(&self.kv) {
            panic!("after {entry:?}: {broken}");
        }
        applied.results
    }

    pub fn run(&mut self, principal: PrincipalId, kind: Kind) -> v1::CommandResult {
        self.command(v1::Command {
            principal_id: principal.to_vec().into(),
            unix_ms: 1_000 * self.log_index,
            kind: Some(kind),
            ..Default::default()
        })
    }

    pub fn ok(&mut self, principal: PrincipalId, kind: Kind) -> v1::CommandResult {
        let command = v1::Command {
            principal_id: principal.to_vec().into(),
            kind: Some(kind.clone()),
            ..Default::default()
        };
        validate(&command).unwrap();
        let result = self.run(principal, kind);
        assert_eq!(result.error, None);
        result
    }

    pub fn fails(&mut self, principal: PrincipalId, kind: Kind, code: ErrorCode) -> DfsError {
        let error: DfsError = self.run(principal, kind).error.expect("should be refused").into();
        assert_eq!(error.code, code, "{error}");
        error
    }

    /// Puts bytes in the place of a row, or takes the row away: what no command does.
    pub fn plant<R: Row>(&mut self, key: &R::Key, value: Option<&'static [u8]>) {
        let mut writes = WriteSet::default();
        match value {
            Some(value) => writes.put(R::SPACE, rows::key_bytes::<R>(key), value.into()),
            None => writes.delete(R::SPACE, rows::key_bytes::<R>(key)),
        }
        self.kv.apply(writes);
    }

    /// Id of the manifest of a file's version.
    pub fn manifest(&self, file: FileId, version: u64) -> Bytes {
        rows::must_get::<Versions>(&self.kv, &(file, Newest(version))).unwrap().manifest_id
    }

    pub fn principal(&mut self, name: &str, role: v1::Role) -> PrincipalId {
        let id = fresh();
        let hash = blake3::hash(&id).as_bytes().to_vec();
        let c = v1::PutPrincipal {
            principal_id: id.clone(),
            name: name.into(),
            role: role.into(),
            key_hash: hash.into(),
            realm_id: fresh(),
            wrapped_realm_secret: vec![1; 66].into(),
        };
        self.ok(self.admin, Kind::PutPrincipal(c));
        PrincipalId::from_slice(&id).unwrap()
    }

    pub fn user(&mut self, name: &str) -> PrincipalId {
        self.principal(name, v1::Role::User)
    }

    pub fn row(&self, principal: PrincipalId) -> v1::PrincipalRow {
        query::principal(&self.kv, principal).unwrap().unwrap()
    }

    /// The principal as a caller, by its first API key.
    pub fn viewer(&self, principal: PrincipalId) -> Viewer {
        Viewer::load(&self.kv, principal, CredentialId(principal.0)).unwrap()
    }

    pub fn counters(&self) -> v1::CountersRow {
        query::counters(&self.kv).unwrap()
    }

    pub fn bucket(&self, name: &str) -> v1::BucketRow {
        query::bucket_seen(&self.kv, &self.viewer(self.admin), name).unwrap()
    }

    pub fn head(&self, bucket: &[u8], key: &str) -> Option<v1::HeadRow> {
        query::system::head(&self.kv, BucketId::from_slice(bucket).unwrap(), key).unwrap()
    }

    pub fn position(&self) -> u64 {
        query::applied(&self.kv).unwrap().0
    }

    pub fn chunk(&self, principal: PrincipalId, n: u8) -> Option<query::ChunkView> {
        query::chunk(&self.kv, self.chunk_key(principal, n)).unwrap()
    }

    pub fn chunk_key(&self, principal: PrincipalId, n: u8) -> ChunkKey {
        let realm = RealmId::from_slice(&self.row(principal).realm_id).unwrap();
        ChunkKey { realm, chunk: chunk_id(n) }
    }

    pub fn tick(&mut self, millis: u64) {
        self.ok(CLUSTER, Kind::Tick(v1::Tick { millis, ..Default::default() }));
    }

    pub fn release_all(&mut self) {
        for _ in 0..1000 {
            let released = self.ok(CLUSTER, Kind::ReleaseReferences(v1::ReleaseReferences { count: 2 }));
            if released.count == 0 {
                return;
            }
        }
        panic!("the dropping queue does not end");
    }

    pub fn expire_versions(&mut self) {
        let now = query::clock(&self.kv).unwrap().cluster_ms;
        let versions = query::expired_versions(&self.kv, now, &mut None, 256).unwrap();
        if !versions.is_empty() {
            self.ok(CLUSTER, Kind::PurgeVersions(v1::PurgeVersions { versions }));
        }
    }

    /// Drops what quotas have no room for, as the leader does.
    pub fn make_room(&mut self) {
        loop {
            let versions = query::versions_without_room(&self.kv).unwrap();
            if versions.is_empty() {
                return;
            }
            let dropped = self.ok(CLUSTER, Kind::PurgeVersions(v1::PurgeVersions { versions }));
            assert!(dropped.count > 0, "what has no room does not go");
        }
    }

    /// Walks over the files of buckets that were set, as the leader does.
    pub fn convert_versions(&mut self) {
        while let Some((id, row)) = query::next_conversion(&self.kv).unwrap() {
            let bucket = query::system::bucket_by_id(&self.kv, id).unwrap().unwrap();
            let mut walk = query::ConversionWalk::new(&bucket).unwrap();
            let mut done = false;
            while !done {
                let versions = walk.step(&self.kv).unwrap().versions;
                done = walk.ended && versions.is_empty();
                let c = v1::ConvertVersions {
                    bucket_id: id.to_vec().into(),
                    position: row.position,
                    versions,
                    files: 0,
                    files_done: walk.files_done,
                    done,
                };
                self.ok(CLUSTER, Kind::ConvertVersions(c));
            }
        }
    }

    pub fn convert_all(&mut self) {
        self.convert_versions();
        for _ in 0..1000 {
            let step = Kind::ConvertReferences(v1::ConvertReferences { count: 2 });
            if self.ok(CLUSTER, step).count == 0 {
                return;
            }
        }
        panic!("the conversion does not end");
    }

    pub fn purge_trash(&mut self) -> u64 {
        let now = query::clock(&self.kv).unwrap().cluster_ms;
        let chunks = query::trash_due(&self.kv, now, None, 256).unwrap();
        if chunks.is_empty() {
            return 0;
        }
        self.ok(CLUSTER, Kind::PurgeChunks(v1::PurgeChunks { chunks })).count
    }

    /// Registers a node in a domain; its incarnation is `incarnation(name, 1)`.
    pub fn node(&mut self, name: &str, domain: &str) {
        self.ok(CLUSTER, register(name, domain, 1));
    }

    pub fn node_in_zone(&mut self, name: &str, domain: &str, zone: &str) {
        let Kind::RegisterNode(c) = register(name, domain, 1) else { unreachable!() };
        self.ok(CLUSTER, Kind::RegisterNode(v1::RegisterNode { zone: zone.into(), ..c }));
    }

    pub fn set_state(&mut self, name: &str, state: v1::NodeState) {
        let node = query::node(&self.kv, name).unwrap().unwrap().row;
        let resumes = (node.state(), state) == (v1::NodeState::Draining, v1::NodeState::Up);
        let c = v1::SetNodeState { node_id: name.into(), incarnation: node.incarnation, state: state.into() };
        self.ok(if resumes { self.admin } else { CLUSTER }, Kind::SetNodeState(c));
    }

    /// Runs all rechecks to their end as the leader does, two chunks at a time and without the repair delay.
    pub fn recheck_all(&mut self) {
        let mut planner = RecheckPlanner::with_limits(0, RecheckLimits { page: 3, batch: 2, backlog: 4 });
        for second in 0..10_000 {
            match planner.step(&self.kv, second * 1000).unwrap() {
                RecheckStep::Propose(kind) => planner.applied(self.run(CLUSTER, *kind).position),
                RecheckStep::Scanned | RecheckStep::Throttled => {}
                RecheckStep::Idle => return,
            }
        }
        panic!("rechecks do not end");
    }

    /// A place at which a copy is stored, at the present position.
    pub fn at(&self, name: &str) -> v1::StoredAt {
        let node = query::node(&self.kv, name).unwrap().unwrap().row;
        v1::StoredAt { node_id: name.into(), incarnation: node.incarnation, epoch: self.position() }
    }

    /// An upload of these chunks to these nodes, begun and with one page, not committed.
    pub fn upload(
        &mut self,
        owner: PrincipalId,
        bucket: &[u8],
        key: &str,
        chunks: &[u8],
        nodes: &[&str],
    ) -> Bytes {
        self.upload_at(owner, bucket, key, chunks, nodes, 3, false)
    }

    /// The same with so many copies wanted; `own`: not because the bucket says so.
    #[allow(clippy::too_many_arguments, reason = "each says something else, and tests read like a sentence")]
    pub fn upload_at(
        &mut self,
        owner: PrincipalId,
        bucket: &[u8],
        key: &str,
        chunks: &[u8],
        nodes: &[&str],
        target: u32,
        own: bool,
    ) -> Bytes {
        let Kind::BeginUpload(c) = begin(self, owner, bucket, key, target) else { unreachable!() };
        let c = Kind::BeginUpload(v1::BeginUpload { own_policy: own, ..c });
        let id = self.ok(owner, c).created_id;
        let stored: Vec<_> = nodes.iter().map(|name| self.at(name)).collect();
        self.ok(owner, page(&id, 0, chunks, &stored));
        id
    }

    pub fn file(
        &mut self,
        owner: PrincipalId,
        bucket: &[u8],
        key: &str,
        chunks: &[u8],
        nodes: &[&str],
    ) -> v1::CommandResult {
        let id = self.upload(owner, bucket, key, chunks, nodes);
        self.ok(owner, commit(&id, chunks.len()))
    }
}

pub const CHUNK_BYTES: u32 = 1000;

pub fn chunk_id(n: u8) -> ChunkId {
    ChunkId([n; 32])
}

pub fn incarnation(name: &str, n: u8) -> Bytes {
    Bytes::copy_from_slice(&blake3::hash(format!("{name} {n}").as_bytes()).as_bytes()[..16])
}

pub fn register(name: &str, domain: &str, n: u8) -> Kind {
    Kind::RegisterNode(v1::RegisterNode {
        node_id: name.into(),
        incarnation: incarnation(name, n),
        address: format!("{name}:3001"),
        domain: domain.into(),
        zone: String::new(),
        capacity: 1 << 40,
        wrapped_secret: vec![2; 66].into(),
        device: 0,
    })
}

pub fn bucket(name: &str, target: u32, keep_ms: u64) -> Kind {
    Kind::PutBucket(v1::PutBucket {
        bucket_id: fresh(),
        name: name.into(),
        policy: Some(
            crate::policy::complete(
                Some(&v1::Policy { target, ..Default::default() }),
                &crate::policy::DEFAULT,
            )
            .unwrap(),
        ),
        keep_ms,
        realm: v1::RealmKind::Private.into(),
        wrapped_kek: vec![3; 66].into(),
        kek_generation: 1,
        ..Default::default()
    })
}

pub fn set_bucket(name: &str, target: u32) -> Kind {
    let policy = v1::Policy { target, ..Default::default() };
    let policy = crate::policy::complete(Some(&policy), &crate::policy::DEFAULT).ok();
    Kind::SetBucket(v1::SetBucket { name: name.into(), policy, ..Default::default() })
}

pub fn drop_bucket(name: &str) -> Kind {
    Kind::DropBucket(v1::DropBucket { name: name.into(), ..Default::default() })
}

pub fn drop_bucket_with_trash(name: &str) -> Kind {
    Kind::DropBucket(v1::DropBucket { name: name.into(), purge_trash: true, unchanged_since: 0 })
}

pub fn put_inline(bucket: &[u8], key: &str, content: &[u8]) -> Kind {
    let size = content.len() as u64;
    let sealed = if content.is_empty() { 0 } else { content.len() + 80 };
    Kind::PutInline(v1::PutInline {
        origin: None,
        edit: None,
        bucket_id: bucket.to_vec().into(),
        key: key.into(),
        file_id: fresh(),
        upload_id: fresh(),
        size,
        sealed: vec![4; sealed].into(),
        sealed_page: if content.is_empty() { Bytes::new() } else { vec![5; 60].into() },
        sealed_root: vec![6; 50].into(),
        wrapped_version_key: vec![7; 66].into(),
        if_version: None,
        policy: Some(crate::policy::DEFAULT),
        sealed_etag: vec![3; 36].into(),
        lock: None,
        sealed_tags: Bytes::new(),
    })
}

pub fn delete(bucket: &[u8], key: &str) -> Kind {
    Kind::DeleteFile(v1::DeleteFile {
        bucket_id: bucket.to_vec().into(),
        key: key.into(),
        ..Default::default()
    })
}

pub fn purge(bucket: &[u8], key: &str) -> Kind {
    let Kind::DeleteFile(c) = delete(bucket, key) else { unreachable!() };
    Kind::DeleteFile(v1::DeleteFile { purge: true, ..c })
}

pub fn delete_version(bucket: &[u8], key: &str, version: u64) -> Kind {
    let Kind::DeleteFile(c) = delete(bucket, key) else { unreachable!() };
    Kind::DeleteFile(v1::DeleteFile { version: Some(version), ..c })
}

pub fn rename(bucket: &[u8], from: &str, to: &str) -> Kind {
    Kind::RenameFile(v1::RenameFile {
        bucket_id: bucket.to_vec().into(),
        from: from.into(),
        to: to.into(),
        ..Default::default()
    })
}

pub fn copy(file_id: &[u8], version: u64, bucket: &[u8], key: &str) -> Kind {
    Kind::CopyFile(v1::CopyFile {
        from_file_id: file_id.to_vec().into(),
        from_version: version,
        bucket_id: bucket.to_vec().into(),
        key: key.into(),
        file_id: fresh(),
        wrapped_version_key: vec![8; 66].into(),
        sealed_root: vec![9; 50].into(),
        if_version: None,
        policy: None,
        ..Default::default()
    })
}

pub fn begin(world: &World, owner: PrincipalId, bucket: &[u8], key: &str, target: u32) -> Kind {
    Kind::BeginUpload(v1::BeginUpload {
        upload_id: fresh(),
        bucket_id: bucket.to_vec().into(),
        key: key.into(),
        file_id: fresh(),
        realm_id: world.row(owner).realm_id,
        realm: v1::RealmKind::Private.into(),
        wrapped_realm_secret: Bytes::new(),
        wrapped_version_key: vec![7; 66].into(),
        policy: crate::policy::complete(
            Some(&v1::Policy { target, ..Default::default() }),
            &crate::policy::DEFAULT,
        )
        .ok(),
        size: None,
        own_policy: false,
        expected_size: 0,
        ..Default::default()
    })
}

/// A page of chunks of [`CHUNK_BYTES`], each stored at the same places (none: deduplication hits).
pub fn page(upload: &[u8], first_index: u32, chunks: &[u8], stored: &[v1::StoredAt]) -> Kind {
    let entries: Vec<Entry> = chunks.iter().map(|n| Entry::raw(chunk_id(*n), CHUNK_BYTES)).collect();
    Kind::AppendPage(v1::AppendPage {
        upload_id: upload.to_vec().into(),
        first_index,
        clear: clear_list(&entries).into(),
        sealed: vec![5; 28 + 32 * chunks.len()].into(),
        locations: vec![v1::StoredAtList { stored: stored.to_vec(), stripe: None }; chunks.len()],
        ..Default::default()
    })
}

pub fn commit(upload: &[u8], chunks: usize) -> Kind {
    Kind::CommitUpload(v1::CommitUpload {
        upload_id: upload.to_vec().into(),
        chunks: chunks as u32,
        size: chunks as u64 * u64::from(CHUNK_BYTES),
        sealed_root: vec![6; 50].into(),
        if_version: None,
        ..Default::default()
    })
}

pub fn abort(upload: &[u8]) -> Kind {
    Kind::EndUpload(v1::EndUpload { upload_ids: vec![upload.to_vec().into()], ..Default::default() })
}

pub fn change(key: ChunkKey, stored: v1::StoredAt) -> v1::LocationChange {
    v1::LocationChange { chunk: Some(key.into()), stored: Some(stored) }
}

/// A trim that takes every remaining copy as confirmed.
pub fn trim_copy(mut change: v1::LocationChange) -> Kind {
    change.stored.as_mut().unwrap().epoch = 0;
    Kind::TrimLocations(v1::TrimLocations { changes: vec![change] })
}

pub fn upload_id(id: &[u8]) -> UploadId {
    UploadId::from_slice(id).unwrap()
}

pub fn share(bucket: &str, subject: PrincipalId, actions: Actions) -> Kind {
    let subject_id = subject.to_vec().into();
    Kind::SetPermission(v1::SetPermission { bucket: bucket.into(), subject_id, actions: actions.bits() })
}

pub fn put_key(principal: PrincipalId, id: &Bytes, restriction: Option<v1::Restriction>) -> Kind {
    Kind::PutCredential(v1::PutCredential {
        credential_id: id.clone(),
        principal_id: principal.to_vec().into(),
        kind: v1::CredentialKind::ApiKey.into(),
        verifier: vec![9; 32].into(),
        restriction,
        label: "ci".into(),
        lifetime_ms: 0,
        password_id: Bytes::new(),
    })
}

/// Limits of a bucket or a user. What is None stays.
pub fn set_quota(account: Account, bytes: Option<u64>, files: Option<u64>) -> Kind {
    let (bucket_id, principal_id) = match account {
        Account::Bucket(id) => (id.to_vec(), Vec::new()),
        Account::Owner(id) => (Vec::new(), id.to_vec()),
    };
    Kind::SetQuota(v1::SetQuota {
        bucket_id: bucket_id.into(),
        principal_id: principal_id.into(),
        limits: Some(v1::Quota { bytes, files }),
        clear: false,
    })
}

pub fn revoke(id: &[u8]) -> Kind {
    Kind::RevokeCredential(v1::RevokeCredential { credential_id: id.to_vec().into(), ..Default::default() })
}
