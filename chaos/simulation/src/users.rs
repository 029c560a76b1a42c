//! Users put, read and delete files. A put is planned as `metadata-server/service/src/handlers/uploads/plan.rs` does it, and always
//! writes replicas: shards come from conversions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chunk_format::grant::GrantOp;
use dfs_proto::v1::{self, command::Kind};
use dfs_types::{BucketId, DfsError, ErrorCode, NodeId};
use metadata_core::placement::{Candidate, place};
use metadata_core::query;
use metadata_core::rows::pages::{Entry, clear_list};
use model_check::{ADMIN, REALM};
use replica_manager::{GrantFor, NodeAt, NodeTable, ReplicaManager, View};
use tokio::time::Instant;

use crate::catalog::{self, CHUNKS, Piece};
use crate::history::Branch;
use crate::network::Server;
use crate::profile::FLOOR_LAG_MS;
use crate::world::{State, World, unavailable};

pub const BUCKETS: usize = 2;
/// Users leave some files, so that faults have something to lose.
const LEAST_FILES: usize = 3;

#[derive(Clone)]
pub struct File {
    pub bucket: usize,
    pub chunks: Vec<usize>,
}

/// One action of a user, which goes on in the background.
pub fn act(world: &World, number: u64) {
    match world.with(|state| state.random.index(10)) {
        0..5 => world.spawn(put(world.clone(), number)),
        5..8 => world.with(|state| {
            let files: Vec<u64> = state.files.keys().copied().collect();
            if let Some(file) = state.random.pick(&files).filter(|_| files.len() > LEAST_FILES) {
                state.delete_file(file);
            }
        }),
        _ => world.spawn(read(world.clone())),
    }
}

pub async fn tidy_up(world: World) {
    loop {
        world.pause(10_000..=60_000).await;
        world.with(State::delete_forfeit_files);
    }
}

pub async fn put(world: World, number: u64) {
    let file = world.with(|state| {
        let count = 1 + state.random.index(3);
        let chunks: Vec<usize> = (0..count).map(|_| state.random.index(CHUNKS)).collect();
        chunks.iter().for_each(|chunk| state.chunks[*chunk].puts_under_way += 1);
        File { bucket: state.random.index(BUCKETS), chunks }
    });
    let outcome = upload(&world, number, &file).await;
    world.with(|state| {
        file.chunks.iter().for_each(|chunk| state.chunks[*chunk].puts_under_way -= 1);
        match outcome {
            Ok(()) => {
                state.note(file.subjects(), format!("f{number} in b{} is acknowledged", file.bucket));
                state.files.insert(number, file);
            }
            Err(error) => {
                state.note(file.subjects(), format!("the put of f{number} fails: {}", error.message))
            }
        }
    });
}

/// An upload that fails is left to expire.
pub async fn upload(world: &World, number: u64, file: &File) -> Result<(), DfsError> {
    let (id, policy) = (u128::from(number + 1).to_be_bytes(), world.with(|state| state.policy(file.bucket)));
    let upload_id = Bytes::copy_from_slice(&id);
    let administer = |kind| world.with(|state| state.administer(kind));
    administer(Kind::BeginUpload(v1::BeginUpload {
        upload_id: upload_id.clone(),
        bucket_id: bucket_id(file.bucket).to_vec().into(),
        key: format!("f{number}"),
        file_id: upload_id.clone(),
        realm_id: REALM.to_vec().into(),
        realm: v1::RealmKind::Private.into(),
        wrapped_version_key: sealed(66),
        policy: Some(policy),
        ..Default::default()
    }))?;
    let (mut entries, mut locations) = (Vec::new(), Vec::new());
    for &chunk in &file.chunks {
        let piece = catalog::replica(chunk);
        entries.push(Entry::raw(piece.key.chunk, catalog::plain_length(chunk) as u32));
        locations.push(v1::StoredAtList { stored: store(world, id, policy, piece).await?, stripe: None });
    }
    // Some clients are so slow that a purge or the epoch floor overtakes their receipts.
    let is_slow = world.with(|state| state.is_stormy && state.random.percent(15));
    world.pause(if is_slow { 1_000..=FLOOR_LAG_MS + 8_000 } else { 1..=50 }).await;
    administer(Kind::AppendPage(v1::AppendPage {
        upload_id: upload_id.clone(),
        clear: clear_list(&entries).into(),
        sealed: sealed(60),
        locations,
        ..Default::default()
    }))?;
    world.pause(1..=50).await;
    if world.with(|state| state.is_stormy && state.random.percent(5)) {
        return Err(unavailable("the client has crashed"));
    }
    let commit = v1::CommitUpload {
        upload_id,
        chunks: entries.len() as u32,
        size: entries.iter().map(Entry::content_size).sum(),
        sealed_root: sealed(50),
        ..Default::default()
    };
    administer(Kind::CommitUpload(commit)).map(drop)
}

/// The locations that receipts prove. None are needed if the chunk is stored already.
async fn store(
    world: &World,
    upload: [u8; 16],
    policy: v1::Policy,
    piece: &Piece,
) -> Result<Vec<v1::StoredAt>, DfsError> {
    let (manager, view) = (world.manager()?, world.view());
    let table = Arc::new(NodeTable::load(&manager, &view)?);
    if is_stored(&manager, &table, &view, policy, piece).await? {
        world.with(|state| state.reach(Branch::Dedup));
        return Ok(Vec::new());
    }
    let grant_for = GrantFor::task(upload, REALM, &view)?;
    let mut stored = Vec::new();
    for node in choose(&manager, &table, policy, piece) {
        let grant = manager.put_grant(table.must_get(&node)?, &grant_for, piece.length)?;
        if let Ok(receipt) = send(&Server::named(world, node.as_str()), &grant, piece).await {
            stored.extend(
                manager.check_receipt(&table, &receipt, upload, REALM)?.map(|receipt| receipt.stored),
            );
        }
    }
    if stored.len() < policy.min_ack as usize {
        return Err(DfsError::new(ErrorCode::NotEnoughNodes, format!("too few nodes took {piece}")));
    }
    Ok(stored)
}

async fn is_stored(
    manager: &Arc<ReplicaManager>,
    table: &Arc<NodeTable>,
    view: &View,
    policy: v1::Policy,
    piece: &Piece,
) -> Result<bool, DfsError> {
    let Some(mut chunk) = query::chunk(view, piece.key)?.filter(|chunk| chunk.wanted > 0) else {
        return Ok(false);
    };
    let (recovered_at, min_ack) = (query::recovered_at(view)?, policy.min_ack as usize);
    chunk.retain_pieces(|copy| copy.epoch >= recovered_at);
    if policy.erasure().is_none() {
        chunk.stripe = None;
    }
    let unconfirmed = manager.confirm_copies(table, view, std::slice::from_ref(&chunk), min_ack).await;
    Ok(unconfirmed.present(table, &chunk) >= min_ack)
}

fn choose(manager: &ReplicaManager, table: &NodeTable, policy: v1::Policy, piece: &Piece) -> Vec<NodeId> {
    let candidate = |at: &NodeAt| Candidate {
        node: at.node.clone(),
        domain: at.row.domain.clone(),
        zone: at.row.zone.clone(),
        free: manager.registry.plannable(&at.node, ADMIN, manager.now()),
        capacity: at.row.capacity,
        device: at.row.device,
    };
    let candidates: Vec<_> = table.iter().filter(|at| at.takes_chunks()).map(candidate).collect();
    place(&candidates, policy.target as usize, &BTreeSet::new(), piece.key.chunk.as_bytes())
}

/// The bytes replace a copy that has rotted unnoticed.
async fn send(server: &Server, grant: &[u8], piece: &Piece) -> Result<Bytes, DfsError> {
    server.transfer(None, piece.length).await?;
    server.disk_responds_in_time().await?;
    let grant =
        server.serve(|node| node.admit(grant, piece.key, GrantOp::Put { sealed_length: piece.length }))?;
    server.write(piece.key, grant.epoch.0, "stores")?;
    server.serve(|node| node.receipt(piece.key, grant.scope, grant.epoch.0))
}

/// Reads one listed copy, and reports it to the leader if that fails.
async fn read(world: World) {
    let chosen = world.with(|state| {
        let number = state.random.index(CHUNKS);
        let chunk = state.chunk(number)?;
        let copies: Vec<_> = chunk.pieces().map(|(key, copy)| (key, copy.holder.node_id.clone())).collect();
        state.random.pick(&copies)
    });
    let (Some((key, node)), Ok(manager)) = (chosen, world.manager()) else { return };
    let server = Server::named(&world, &node);
    if server.serve(|node| node.read(key)).is_err_and(|error| error.code != ErrorCode::Unavailable) {
        let node = server.node(|node| node.name.clone());
        _ = manager.report_replica(key, &node, Instant::now() + Duration::from_secs(10)).await;
    }
}

impl File {
    fn subjects(&self) -> u32 {
        self.chunks.iter().fold(0, |all, chunk| all | (1_u32 << *chunk))
    }
}

impl State {
    pub fn policy(&self, bucket: usize) -> v1::Policy {
        let row = query::system::bucket_by_id(&self.log.rows, bucket_id(bucket)).expect("rows decode");
        row.and_then(|row| row.policy).expect("the buckets stay")
    }

    pub fn create_bucket(&mut self, bucket: usize) {
        let policy = self.random.pick(&self.profile.policies());
        self.announce(format!("b{bucket} is created with {policy:?}"));
        self.must_administer(Kind::PutBucket(v1::PutBucket {
            bucket_id: bucket_id(bucket).to_vec().into(),
            name: bucket_name(bucket),
            policy,
            realm: v1::RealmKind::Private.into(),
            wrapped_kek: sealed(66),
            kek_generation: 1,
            ..Default::default()
        }));
    }

    pub fn set_policy(&mut self, bucket: usize, policy: v1::Policy) {
        self.announce(format!("b{bucket} is set to {policy:?}"));
        let set = v1::SetBucket { name: bucket_name(bucket), policy: Some(policy), ..Default::default() };
        self.must_administer(Kind::SetBucket(set));
    }

    pub fn delete_file(&mut self, number: u64) {
        let Some(file) = self.files.remove(&number) else { return };
        self.note(file.subjects(), format!("f{number} is deleted"));
        self.must_administer(Kind::DeleteFile(v1::DeleteFile {
            bucket_id: bucket_id(file.bucket).to_vec().into(),
            key: format!("f{number}"),
            purge: true,
            ..Default::default()
        }));
    }

    /// A restore brings back files that users had deleted, perhaps without their content. They delete those again that no
    /// disk can give.
    fn delete_forfeit_files(&mut self) {
        let is_lost =
            |chunk: &usize| self.chunks[*chunk].is_forfeit && !self.safety(*chunk).stored_pieces_suffice;
        let lost = self.files.iter().filter(|(_, file)| file.chunks.iter().any(is_lost));
        let numbers: Vec<u64> = lost.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.delete_file(number));
    }

    fn must_administer(&mut self, kind: Kind) {
        if let Err(error) = self.administer(kind) {
            self.fail(None, format!("a user's command is refused: {error}"));
        }
    }
}

fn bucket_id(bucket: usize) -> BucketId {
    BucketId([0xb0 + bucket as u8; 16])
}

fn bucket_name(bucket: usize) -> String {
    format!("bucket-{bucket}")
}

/// Apply never opens these.
fn sealed(length: usize) -> Bytes {
    vec![1; length].into()
}
