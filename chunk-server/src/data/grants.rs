//! Checks the grants of calls, and counts what was stored with each PUT grant. A restarted node counts from zero again.
//! That does little harm, because grants are valid for a minute.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use admission::DynamicThreshold;
use chunk_format::grant::{Allows, Grant, GrantCall, GrantOp};
use dfs_types::{ChunkId, DfsError, ErrorCode, PrincipalId, RealmId};

use crate::node::Node;

/// PUT grants whose use a chunk server counts at once.
const MAX_COUNTED_GRANTS: usize = 65_536;

/// Between two looks for expired grants while there is no room.
const LOOK_MS: u64 = 1_000;

pub struct Grants {
    node: Arc<Node>,
    counted: Mutex<Counted>,
}

struct Counted {
    used: BTreeMap<GrantHash, Used>,
    /// How many of them each caller has.
    entries: DynamicThreshold<PrincipalId>,
    next_look_ms: u64,
}

/// BLAKE3 of an encoded grant, its MAC included.
type GrantHash = [u8; 32];

/// Chunks are counted and not calls, so that a chunk can be sent again.
struct Used {
    caller: PrincipalId,
    chunks: BTreeSet<ChunkId>,
    bytes: u64,
    expires_ms: u64,
}

impl Grants {
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, counted: Mutex::new(Counted::new()) }
    }

    /// Checks a GET grant for one chunk.
    ///
    /// # Errors
    /// `grant_refused` if it is forged, expired or for anything else; `unavailable` before this node
    /// is registered.
    pub fn admit_get(&self, bytes: &[u8], realm: RealmId, chunk: ChunkId) -> Result<Grant, DfsError> {
        self.verify(bytes, realm, GrantOp::Get { chunk })
    }

    /// Checks a PUT grant, and counts this chunk as stored with it.
    ///
    /// # Errors
    /// As for GET; also `grant_refused` once its chunks or bytes are used up, and `overloaded` if
    /// too many grants are in use at once.
    pub fn admit_put(
        &self,
        bytes: &[u8],
        realm: RealmId,
        chunk: ChunkId,
        sealed_length: u64,
    ) -> Result<Grant, DfsError> {
        let grant = self.verify(bytes, realm, GrantOp::Put { sealed_length })?;
        let Allows::Put { max_chunks, max_bytes, .. } = grant.allows else {
            return Err(refused("it is not a PUT grant"));
        };
        // The metadata service would refuse the receipt, so the bytes need not be sent.
        if grant.epoch < self.node.epoch_floor() {
            return Err(refused("its epoch is below the epoch floor"));
        }
        let now_ms = self.node.cluster_now_ms()?;
        let mut counted = self.counted.lock().expect("no panic while grants are counted");
        let name = *blake3::hash(bytes).as_bytes();
        let used = counted.used_of(name, grant.principal, grant.expires_ms, now_ms)?;
        if used.chunks.contains(&chunk) {
            return Ok(grant);
        }
        if used.chunks.len() as u64 >= u64::from(max_chunks) {
            return Err(refused("all its chunks are used"));
        }
        if used.bytes.saturating_add(sealed_length) > max_bytes {
            return Err(refused("all its bytes are used"));
        }
        used.chunks.insert(chunk);
        used.bytes += sealed_length;
        Ok(grant)
    }

    /// Checks a PUT grant without counting a chunk: for a shard whose id is not known yet.
    pub fn check_put(&self, bytes: &[u8], realm: RealmId, sealed_length: u64) -> Result<Grant, DfsError> {
        self.verify(bytes, realm, GrantOp::Put { sealed_length })
    }

    fn verify(&self, bytes: &[u8], realm: RealmId, op: GrantOp) -> Result<Grant, DfsError> {
        let call = GrantCall {
            cluster: self.node.cluster,
            node: &self.node.id,
            incarnation: self.node.incarnation,
            realm,
            op,
            now_ms: self.node.cluster_now_ms()?,
        };
        Ok(Grant::verify(bytes, &self.node.keys()?.grant, &call)?)
    }
}

impl Counted {
    fn new() -> Self {
        Self { used: BTreeMap::new(), entries: DynamicThreshold::new(MAX_COUNTED_GRANTS), next_look_ms: 0 }
    }

    /// What was done with this grant. A new one needs a place in the table.
    fn used_of(
        &mut self,
        name: GrantHash,
        caller: PrincipalId,
        expires_ms: u64,
        now_ms: u64,
    ) -> Result<&mut Used, DfsError> {
        let mut has_entry = self.used.contains_key(&name) || self.entries.try_take_entry(&caller);
        if !has_entry && now_ms >= self.next_look_ms {
            self.next_look_ms = now_ms + LOOK_MS;
            for (_, expired) in self.used.extract_if(.., |_, used| used.expires_ms <= now_ms) {
                self.entries.release(&expired.caller, 1);
            }
            has_entry = self.entries.try_take_entry(&caller);
        }
        if !has_entry {
            return Err(DfsError::new(ErrorCode::Overloaded, "too many of your grants are in use"));
        }
        let new = || Used { caller, chunks: BTreeSet::new(), bytes: 0, expires_ms };
        Ok(self.used.entry(name).or_insert_with(new))
    }
}

fn refused(why: &str) -> DfsError {
    DfsError::new(ErrorCode::GrantRefused, format!("the grant is refused: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One user could fill the table with grants for chunks of a few bytes. For a minute nobody else could put
    /// anything.
    #[test]
    fn one_caller_does_not_fill_the_table() {
        const EXPIRES: u64 = 60_000;
        let mut counted = Counted::new();
        let mut next = 0u64;
        let mut fill = |counted: &mut Counted, caller: u8, now_ms: u64| {
            (0..MAX_COUNTED_GRANTS)
                .take_while(|_| {
                    next += 1;
                    let name = *blake3::hash(&next.to_be_bytes()).as_bytes();
                    counted.used_of(name, PrincipalId([caller; 16]), EXPIRES + now_ms, now_ms).is_ok()
                })
                .count()
        };
        assert_eq!(fill(&mut counted, 1, 0), MAX_COUNTED_GRANTS / 2);
        assert_eq!(fill(&mut counted, 2, 0), MAX_COUNTED_GRANTS / 4);
        // Expired grants make room.
        assert_eq!(fill(&mut counted, 1, EXPIRES), MAX_COUNTED_GRANTS / 2);
        assert_eq!(MAX_COUNTED_GRANTS - counted.entries.free(), counted.used.len());
    }
}
