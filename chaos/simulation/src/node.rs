//! A chunk server in memory: a map of copies with their epochs. Grants and receipts are the real ones.
//!
//! It keeps no tombstones and lets no grant expire, so the leader cannot rely on either.

use std::collections::BTreeMap;

use bytes::Bytes;
use chunk_format::grant::{Grant, GrantCall, GrantOp, NodeKeys};
use chunk_format::receipt::Receipt;
use dfs_proto::v1;
use dfs_types::{ChunkKey, DfsError, ErrorCode, Incarnation, NodeId, Position};
use model_check::CLUSTER;
use tokio::time::Instant;

use crate::catalog;
use crate::world::unavailable;

/// What ails a node for a while.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Trouble {
    /// It has crashed.
    Down,
    CutFromLeader,
    CutFromPeers,
    /// Its link has 1 Mbit/s.
    Slow,
    /// Its large packets vanish. Heartbeats and orders arrive.
    BlackHole,
    Full,
    ReadOnly,
    /// Writes to its disk block, and are carried out afterwards. Reads and heartbeats go on.
    Hung,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Intact,
    /// The node does not know it yet.
    Rotten,
    Quarantined,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct StoredCopy {
    pub epoch: u64,
    pub condition: Condition,
}

pub type Disk = BTreeMap<ChunkKey, StoredCopy>;

pub struct Node {
    pub name: NodeId,
    pub domain: String,
    pub zone: String,
    pub capacity: u64,
    pub incarnation: Incarnation,
    pub is_formatted: bool,
    pub disk: Disk,
    /// To which the disk can be rolled back.
    pub snapshot: Disk,
    /// Each with its end.
    pub troubles: BTreeMap<Trouble, Instant>,
    /// When [`Trouble::Hung`] last began.
    pub hung_since: Instant,
    /// It was destroyed or switched off for good.
    pub is_gone: bool,
    pub starts: u32,
    pub memory: NodeMemory,
}

/// What a restart forgets.
#[derive(Default)]
pub struct NodeMemory {
    /// None before the first registration.
    pub keys: Option<NodeKeys>,
    pub is_registered: bool,
    pub term: u64,
    /// For the next heartbeat. True: damaged. False: missing.
    pub faults: BTreeMap<ChunkKey, bool>,
    pub transfers: Vec<v1::ObservedTransfers>,
}

impl StoredCopy {
    pub fn is_intact(self) -> bool {
        self.condition == Condition::Intact
    }
}

impl Node {
    pub fn address(&self) -> String {
        format!("{}:3001", self.name)
    }

    pub fn has(&self, trouble: Trouble) -> bool {
        self.troubles.get(&trouble).is_some_and(|end| Instant::now() < *end)
    }

    pub fn runs(&self) -> bool {
        !self.is_gone && !self.has(Trouble::Down)
    }

    pub fn restart(&mut self) {
        self.starts += 1;
        self.memory = NodeMemory::default();
    }

    pub fn switch_off(&mut self) {
        self.is_gone = true;
        self.disk.clear();
        self.restart();
    }

    pub fn used(&self) -> u64 {
        self.disk.keys().map(|key| catalog::piece(*key).length).sum()
    }

    pub fn free(&self) -> u64 {
        let is_closed = self.has(Trouble::Full) || self.has(Trouble::ReadOnly);
        if is_closed { 0 } else { self.capacity.saturating_sub(self.used()) }
    }

    /// # Errors
    /// `unavailable` until the node has registered, and it takes no order before that.
    pub fn keys(&self) -> Result<&NodeKeys, DfsError> {
        let keys = self.memory.keys.as_ref().filter(|_| self.runs());
        keys.ok_or_else(|| unavailable(format!("{} does not serve", self.name)))
    }

    pub fn check_incarnation(&self, asked: &[u8]) -> Result<(), DfsError> {
        if Incarnation::from_slice(asked)? == self.incarnation {
            return Ok(());
        }
        Err(DfsError::new(ErrorCode::NodeConflict, format!("{} has another data directory", self.name)))
    }

    pub fn check_writable(&self) -> Result<(), DfsError> {
        if self.has(Trouble::ReadOnly) {
            return Err(DfsError::new(ErrorCode::Io, format!("the disk of {} is read-only", self.name)));
        }
        Ok(())
    }

    pub fn admit(&self, grant: &[u8], key: ChunkKey, op: GrantOp) -> Result<Grant, DfsError> {
        let (node, incarnation) = (&self.name, self.incarnation);
        let call = GrantCall { cluster: CLUSTER, node, incarnation, realm: key.realm, op, now_ms: 0 };
        Ok(Grant::verify(grant, &self.keys()?.grant, &call)?)
    }

    pub fn receipt(&self, key: ChunkKey, scope: [u8; 16], epoch: u64) -> Result<Bytes, DfsError> {
        let receipt = Receipt {
            cluster: CLUSTER,
            realm: key.realm,
            node: self.name.clone(),
            incarnation: self.incarnation,
            scope,
            epoch: Position(epoch),
            chunks: vec![(key.chunk, catalog::piece(key).length)],
        };
        Ok(receipt.encode(&self.keys()?.receipt)?.into())
    }

    /// Raises the epoch without reading the copy. False if it is absent or quarantined.
    pub fn touch(&mut self, key: ChunkKey, epoch: u64) -> Result<bool, DfsError> {
        let writable = self.check_writable();
        let Some(copy) = self.disk.get_mut(&key).filter(|copy| copy.condition != Condition::Quarantined)
        else {
            return Ok(false);
        };
        writable?;
        copy.epoch = copy.epoch.max(epoch);
        Ok(true)
    }

    pub fn write(&mut self, key: ChunkKey, epoch: u64) -> Result<(), DfsError> {
        self.check_writable()?;
        if self.free() < catalog::piece(key).length {
            return Err(DfsError::new(ErrorCode::NoSpace, format!("the disk of {} is full", self.name)));
        }
        let epoch = self.disk.get(&key).map_or(epoch, |old| old.epoch.max(epoch));
        self.disk.insert(key, StoredCopy { epoch, condition: Condition::Intact });
        Ok(())
    }

    /// Reads and hashes a copy, and quarantines it if it is damaged.
    pub fn verify(&mut self, key: ChunkKey) {
        if let Some(copy) = self.disk.get_mut(&key).filter(|copy| !copy.is_intact()) {
            copy.condition = Condition::Quarantined;
            self.memory.faults.insert(key, true);
        }
    }

    pub fn read(&mut self, key: ChunkKey) -> Result<(), DfsError> {
        let (code, problem) = match self.disk.get(&key) {
            Some(copy) if copy.is_intact() => return Ok(()),
            Some(_) => (ErrorCode::Integrity, "damaged"),
            None => (ErrorCode::ChunkNotFound, "missing"),
        };
        self.memory.faults.insert(key, code == ErrorCode::Integrity);
        Err(DfsError::new(code, format!("{} is {problem} on {}", catalog::piece(key), self.name)))
    }
}
