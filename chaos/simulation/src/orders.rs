//! What a node does with the leader's orders. It follows `chunk-server/src/control/`, step by step.

use bytes::Bytes;
use chunk_format::grant::GrantOp;
use dfs_proto::v1;
use dfs_types::{ChunkId, ChunkKey, DfsError, ErasureCode, ErrorCode, TaskId};
use futures::future::join_all;
use model_check::ticket_deletes;
use replica_manager::RangeResponse;

use crate::catalog::{self, Piece};
use crate::history::Branch;
use crate::network::Server;
use crate::node::{Condition, Node, StoredCopy};
use crate::world::{State, shown};

/// An order to have a piece.
struct CopyOrder {
    key: ChunkKey,
    task: TaskId,
    epoch: u64,
}

impl Server {
    pub async fn copy(self, request: v1::CopyChunkRequest) -> Result<v1::CopyChunkResponse, DfsError> {
        let order = self.accept(&request)?;
        self.disk_responds().await;
        if !self.holds(&order)? {
            let mut fetched = Err(DfsError::new(ErrorCode::InvalidArgument, "a copy needs a source"));
            for source in &request.sources {
                fetched = self.fetch(source, order.key).await;
                if fetched.is_ok() {
                    break;
                }
            }
            fetched?;
            self.write(order.key, order.epoch, "copies")?;
        }
        self.respond(&order)
    }

    pub async fn rebuild(self, request: v1::CopyChunkRequest) -> Result<v1::CopyChunkResponse, DfsError> {
        let order = self.accept(&request)?;
        self.disk_responds().await;
        if !self.holds(&order)? {
            self.gather(&request.stripe.unwrap_or_default()).await?;
            self.write(order.key, order.epoch, "rebuilds")?;
            self.reach(Branch::Rebuild);
        }
        self.respond(&order)
    }

    /// No two copies rot at the same place, so two damaged ones give the piece.
    pub async fn merge(self, request: v1::CopyChunkRequest) -> Result<v1::CopyChunkResponse, DfsError> {
        let order = self.accept(&request)?;
        self.reach(Branch::Merge);
        self.disk_responds().await;
        if !self.holds(&order)? {
            let mut found = 0;
            for source in &request.sources {
                let read = self.fetch(source, order.key).await;
                found += usize::from(read.err().is_none_or(|error| error.code == ErrorCode::Integrity));
            }
            if found < 2 {
                return Err(DfsError::new(ErrorCode::Integrity, "no copy has all groups right"));
            }
            self.write(order.key, order.epoch, "merges")?;
        }
        self.respond(&order)
    }

    pub async fn split(self, request: v1::SplitRequest) -> Result<v1::SplitResponse, DfsError> {
        let chunk = request.chunk.unwrap_or_default();
        let key = self.accept(&chunk)?.key;
        match (&chunk.stripe, chunk.sources.first()) {
            (Some(stripe), _) => {
                self.gather(stripe).await?;
                self.reach(Branch::StrayShardsDecoded);
            }
            (None, Some(source)) => self.fetch(source, key).await?,
            (None, None) => self.serve(|node| {
                node.verify(key);
                node.read(key)
            })?,
        }
        let code = ErasureCode::new(request.data_shards, request.parity_shards)?;
        let shards = catalog::shards(catalog::piece(key).chunk, code);
        let mut sending = Vec::new();
        for (shard, target) in shards.iter().zip(&request.targets) {
            sending.push(self.send(shard, target));
        }
        let (mut receipts, mut failures) = (Vec::new(), Vec::new());
        let sent = join_all(sending).await;
        for (target, sent) in request.targets.iter().zip(sent) {
            let peer = self.peer(target);
            match sent {
                Ok(receipt) => receipts.push(receipt),
                Err(error) if peer.index == self.index => return Err(error),
                Err(error) => {
                    let node_id = peer.node(|node| node.name.to_string());
                    failures.push(v1::PutFailure {
                        node_id,
                        code: error.code as u32,
                        message: error.message,
                    });
                }
            }
        }
        receipts.retain(|_| failures.is_empty());
        let shard_ids = shards.iter().map(|shard| shard.key.chunk.to_vec().into()).collect();
        Ok(v1::SplitResponse { shard_ids, receipts, failures })
    }

    pub async fn get(self, request: v1::GetRequest) -> Result<RangeResponse, DfsError> {
        let key = ChunkKey::from_slices(&request.realm_id, &request.chunk_id)?;
        self.serve(|node| read(node, &request.grant, key))?;
        let response = catalog::piece(key).range(request.first_group, request.group_count)?;
        self.transfer(None, response.bytes.len() as u64).await?;
        Ok(response)
    }

    pub fn describe_shards(
        &self,
        request: &v1::ProbeRequest,
    ) -> Result<v1::DescribeShardsResponse, DfsError> {
        let described = self.each(&request.incarnation, &request.chunks, |node, key| {
            let piece = catalog::piece(key);
            let is_readable =
                node.disk.get(&key).is_some_and(|copy| copy.condition != Condition::Quarantined);
            Ok(piece.shard.filter(|_| is_readable).map(|(code, index)| v1::ShardDescription {
                shard: Some(key.into()),
                chunk_id: catalog::replica(piece.chunk).key.chunk.to_vec().into(),
                data_shards: code.numbers().0,
                parity_shards: code.numbers().1,
                index: index as u32,
            }))
        })?;
        Ok(v1::DescribeShardsResponse { shards: described.into_iter().flatten().collect() })
    }

    pub fn probe(&self, request: &v1::ProbeRequest) -> Result<v1::ProbeResponse, DfsError> {
        let results = self.each(&request.incarnation, &request.chunks, |node, key| {
            if request.verify {
                node.verify(key);
            }
            let (state, epoch) = match node.disk.get(&key) {
                None => (v1::ProbeState::Absent, 0),
                Some(copy) if copy.condition == Condition::Quarantined => {
                    (v1::ProbeState::Corrupt, copy.epoch)
                }
                Some(copy) => (v1::ProbeState::Present, copy.epoch),
            };
            Ok(v1::ProbeResult { state: state.into(), epoch })
        })?;
        Ok(v1::ProbeResponse { results })
    }

    pub fn touch(&self, request: &v1::TouchRequest) -> Result<v1::TouchResponse, DfsError> {
        let task = TaskId::from_slice(&request.task_id)?;
        let receipts = self.each(&request.incarnation, &request.chunks, |node, key| {
            if node.touch(key, request.epoch)? {
                node.receipt(key, task.0, request.epoch)
            } else {
                Ok(Bytes::new())
            }
        })?;
        Ok(v1::TouchResponse { receipts })
    }

    pub fn inventory(&self, request: &v1::InventoryRequest) -> Result<v1::InventoryResponse, DfsError> {
        let after = request.after.as_ref().map(ChunkKey::try_from).transpose()?;
        let entry = |(key, copy): (&ChunkKey, &StoredCopy)| v1::InventoryEntry {
            realm_id: key.realm.to_vec().into(),
            chunk_id: key.chunk.to_vec().into(),
            sealed_length: catalog::piece(*key).length,
            epoch: copy.epoch,
            quarantined: copy.condition == Condition::Quarantined,
        };
        self.serve(|node| {
            node.check_incarnation(&request.incarnation)?;
            let mut rest = node.disk.iter().filter(|(key, _)| Some(**key) > after);
            let entries = rest.by_ref().take(request.limit as usize).map(entry).collect();
            Ok(v1::InventoryResponse { entries, end: rest.next().is_none() })
        })
    }

    pub fn delete(&self, request: &v1::DeleteChunksRequest) -> Result<v1::DeleteChunksResponse, DfsError> {
        self.serve(|node| node.check_incarnation(&request.incarnation))?;
        self.enter_term(request.term)?;
        self.serve(|node| node.check_writable())?;
        let mut outcomes = Vec::new();
        for ticket in &request.tickets {
            let key = ChunkKey::from_slices(&ticket.realm_id, &ticket.chunk_id)?;
            outcomes
                .push(self.world.with(|state| state.delete_below(self.index, key, ticket.position)) as i32);
        }
        Ok(v1::DeleteChunksResponse { outcomes })
    }

    /// Writes a piece whose bytes have arrived. `verb` tells the history how they did.
    pub fn write(&self, key: ChunkKey, epoch: u64, verb: &str) -> Result<(), DfsError> {
        let (piece, name) = (catalog::piece(key), self.node(|node| node.name.clone()));
        self.serve(|node| node.write(key, epoch))?;
        self.world
            .with(|state| state.note(1 << piece.chunk, format!("{name} {verb} {piece}{}", shown(epoch))));
        Ok(())
    }

    fn reach(&self, branch: Branch) {
        self.world.with(|state| state.reach(branch));
    }

    fn peer(&self, named: &v1::ForwardTo) -> Self {
        Self::named(&self.world, &named.node.as_ref().expect("an order names its nodes").node_id)
    }

    fn enter_term(&self, term: u64) -> Result<(), DfsError> {
        let highest = self.serve(|node| {
            node.memory.term = node.memory.term.max(term);
            Ok(node.memory.term)
        })?;
        if term < highest {
            self.reach(Branch::OldTerm);
            return Err(DfsError::new(ErrorCode::FailedPrecondition, "the order is of an older term"));
        }
        Ok(())
    }

    fn accept(&self, request: &v1::CopyChunkRequest) -> Result<CopyOrder, DfsError> {
        self.enter_term(request.term)?;
        let key = ChunkKey::from_slices(&request.realm_id, &request.chunk_id)?;
        assert_eq!(request.sealed_length, catalog::piece(key).length, "an order has the length of its piece");
        Ok(CopyOrder { key, task: TaskId::from_slice(&request.task_id)?, epoch: request.epoch })
    }

    /// A node keeps the copy that it has, unless it knows that to be damaged.
    fn holds(&self, order: &CopyOrder) -> Result<bool, DfsError> {
        self.serve(|node| node.touch(order.key, order.epoch))
    }

    fn respond(&self, order: &CopyOrder) -> Result<v1::CopyChunkResponse, DfsError> {
        let receipt = self.serve(|node| node.receipt(order.key, order.task.0, order.epoch))?;
        Ok(v1::CopyChunkResponse { receipt })
    }

    fn each<T>(
        &self,
        incarnation: &[u8],
        keys: &[v1::ChunkKey],
        act: impl Fn(&mut Node, ChunkKey) -> Result<T, DfsError>,
    ) -> Result<Vec<T>, DfsError> {
        self.serve(|node| {
            node.check_incarnation(incarnation)?;
            keys.iter().map(|key| act(node, ChunkKey::try_from(key)?)).collect()
        })
    }

    async fn fetch(&self, source: &v1::ForwardTo, key: ChunkKey) -> Result<(), DfsError> {
        let peer = self.peer(source);
        self.transfer(Some(&peer), catalog::piece(key).length).await?;
        peer.serve(|node| read(node, &source.grant, key))
    }

    /// Reads k different shards. For each one that fails, the next is read.
    async fn gather(&self, stripe: &v1::StripeSources) -> Result<(), DfsError> {
        let chunk = ChunkKey::try_from(&stripe.chunk.clone().unwrap_or_default())?;
        let (mut read, mut last) =
            (Vec::new(), DfsError::new(ErrorCode::InvalidArgument, "too few shards are named"));
        for source in &stripe.shards {
            let key = chunk.across_stripe(ChunkId::from_slice(&source.shard_id)?);
            match self.fetch(&source.from.clone().unwrap_or_default(), key).await {
                Ok(()) => read.push(key),
                Err(error) => last = error,
            }
            if catalog::margin(read.iter().copied()).is_some() {
                return Ok(());
            }
        }
        Err(last)
    }

    async fn send(&self, shard: &Piece, target: &v1::ForwardTo) -> Result<Bytes, DfsError> {
        let (peer, op) = (self.peer(target), GrantOp::Put { sealed_length: shard.length });
        self.transfer(Some(&peer), shard.length).await?;
        peer.disk_responds_in_time().await?;
        let grant = peer.serve(|node| node.admit(&target.grant, shard.key, op))?;
        if !peer.serve(|node| node.touch(shard.key, grant.epoch.0))? {
            peer.write(shard.key, grant.epoch.0, "takes")?;
        }
        peer.serve(|node| node.receipt(shard.key, grant.scope, grant.epoch.0))
    }
}

fn read(node: &mut Node, grant: &[u8], key: ChunkKey) -> Result<(), DfsError> {
    node.admit(grant, key, GrantOp::Get { chunk: key.chunk })?;
    node.read(key)
}

impl State {
    fn delete_below(&mut self, index: usize, key: ChunkKey, position: u64) -> v1::DeleteOutcome {
        let (node, piece) = (&mut self.nodes[index], catalog::piece(key));
        let Some(copy) = node.disk.get(&key).copied() else { return v1::DeleteOutcome::Absent };
        if !ticket_deletes(position, copy.epoch) {
            self.reach(Branch::LateTicket);
            return v1::DeleteOutcome::KeptNewer;
        }
        node.disk.remove(&key);
        let text =
            format!("{} deletes {piece}{} for the ticket {}", node.name, shown(copy.epoch), shown(position));
        self.note(1 << piece.chunk, text);
        self.reach(Branch::Deletion);
        self.check_deletion(index, key, copy);
        v1::DeleteOutcome::Deleted
    }
}
