//! The way of every call: authenticate, route to the leader, admit, run the handler, record. gRPC, REST and calls that other
//! members pass on all take it. OVERVIEW.md beside this file follows one request.
//!
//! - [`methods`]: the table of operations and the right each needs. `operation`: their requests.
//! - [`grpc_guard`]: who may call gRPC. [`auth`]: from a credential to a principal. [`call`]: who calls, until when.
//! - [`route`]: runs a call here if this server leads, and otherwise at the leader. `forwarded`: what comes there.
//! - `read_batch`: several reads of a gateway in one call. `read_barrier`: what makes them linearizable on any member.
//! - `copy_batch`: several copies of one caller in one call.
//! - [`session`]: an admitted call on the leader. [`crate::handlers`] adds a method for each operation.
//!   `retries`: tells a retry from another request under the same id.
//!   `revocations`: the commands that are taken during a rollback.
//!   `preview`: runs a handler up to its command, and that as a dry run.
//! - [`recorded`]: records each operation for the audit log.
//! - `user_places`: how much of this server one user can take. `strangers`: how much anonymous callers can change.
//!   [`request_memory`]: the memory budgets of users and of administrators.

pub mod auth;
pub mod call;
pub mod grpc;
pub mod grpc_guard;
pub mod methods;
pub mod recorded;
pub mod request_memory;
pub mod route;
pub mod session;

mod copy_batch;
mod forwarded;
mod operation;
mod preview;
mod read_barrier;
mod read_batch;
mod retries;
mod revocations;
mod second_cluster;
mod strangers;
mod user_places;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use dfs_types::limits::MAX_KEY_QUESTIONS;
use dfs_types::{Clock, ClusterId, DfsError, Entropy, Position, RequestId};
use replica_manager::ReplicaManager;
use replica_manager::node_registry::registry::NodeRegistry;
use tokio::sync::Semaphore;
use transport::ChannelPool;

use crate::audit::Audit;
use crate::handlers::changes::ChangeParts;
use crate::handlers::cluster::AdminParts;
use crate::handlers::enrollment::Envelopes;
use crate::handlers::sharing::SharingParts;
use crate::handlers::users::UserParts;
use crate::keyring::Keyring;
use crate::raft::Consensus;
use crate::workers::LocalWorkers;

pub use call::{Call, Who};
pub use methods::Method;
pub use operation::Operation;
pub use read_barrier::ReadBarrier;
use user_places::UserPlaces;

/// Everything an operation needs. Cheap to clone; one per server.
#[derive(Clone)]
pub struct Operations {
    pub parts: Arc<Parts>,
}

/// What every handler may use, and then what each area keeps for itself. The fields of an area's struct are private to its
/// module, unless another one has a reason to see them.
pub struct Parts {
    pub cluster: ClusterId,
    /// This member's name.
    pub name: String,
    pub consensus: Consensus,
    pub keyring: Keyring,
    /// How long the files of a metadata server may keep a deleted key.
    pub erase_delay_ms: u64,
    pub replicas: Arc<ReplicaManager>,
    /// That of `replicas`.
    pub registry: NodeRegistry,
    pub workers: LocalWorkers,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// This member's audit log.
    pub audit: Audit,

    pub pipeline: PipelineParts,
    pub users: UserParts,
    pub sharing: SharingParts,
    pub admin: AdminParts,
    pub envelopes: Envelopes,
    pub changes: ChangeParts,
}

pub struct PipelineParts {
    /// Channels to other members.
    pub members: ChannelPool,
    /// The same for the calls of users. Raft and heartbeats do not wait behind them.
    pub(crate) members_for_users: ChannelPool,
    /// Permits to ask the leader about keys that this server does not know.
    pub(crate) key_questions: Semaphore,
    permits: UserPlaces,
    anonymous_changes: strangers::ChangesOfStrangers,
    unreported_reads: read_barrier::UnreportedReads,
    /// Commands that this server has proposed for callers.
    pub(crate) user_writes: AtomicU64,
}

impl PipelineParts {
    pub fn new(members: ChannelPool) -> Self {
        Self {
            members_for_users: ChannelPool::new(members.dialer().clone()),
            members,
            key_questions: Semaphore::new(MAX_KEY_QUESTIONS),
            permits: UserPlaces::default(),
            anonymous_changes: Default::default(),
            unreported_reads: Default::default(),
            user_writes: AtomicU64::new(0),
        }
    }
}

impl Operations {
    pub fn new(parts: Parts) -> Self {
        Self { parts: Arc::new(parts) }
    }

    /// Whether this server leads and its state has everything committed before.
    pub fn leads(&self) -> bool {
        self.parts.consensus.leadership().borrow().leading || self.parts.consensus.is_read_only()
    }

    /// Prepares the node registry for this term. The leader's workers and the first call both do so, because either may
    /// be the first to look into it.
    pub(crate) fn begin_leading(&self, term: u64) -> Result<(), DfsError> {
        if self.parts.registry.term() >= term {
            return Ok(());
        }
        self.follow_master_key()?;
        let consensus = &self.parts.consensus;
        consensus.suspect_rollback(self.has_pending_rollback(&consensus.local_view()?)?);
        self.replicas().begin_leading(term)
    }

    pub fn replicas(&self) -> &Arc<ReplicaManager> {
        &self.parts.replicas
    }

    /// For a mutation that begins here, on behalf of a caller without request ids of its own.
    pub fn new_mutation(&self) -> dfs_proto::v1::Mutation {
        dfs_proto::v1::Mutation {
            request_id: RequestId::generate(&*self.parts.clock, &*self.parts.entropy).to_vec().into(),
            seen_position: self.position().0,
            ..Default::default()
        }
    }

    /// The last position applied here. Zero if the state cannot be read. That is safe, because a request that has seen
    /// nothing is never taken for a recent one.
    pub fn position(&self) -> Position {
        self.parts.consensus.local_view().map_or(Position::ZERO, |view| view.position())
    }

    pub(crate) fn draw16(&self) -> [u8; 16] {
        let mut bytes = [0u8; 16];
        self.parts.entropy.fill(&mut bytes);
        bytes
    }

    pub fn now(&self) -> dfs_types::MonotonicMillis {
        self.parts.clock.monotonic_millis()
    }

    /// The time of a change, for people to read. It is the median of the members' wall clocks, because the leader's own
    /// may be wrong by a year. The leader's clock counts only until a majority has said its time.
    pub fn unix_millis(&self) -> u64 {
        self.parts.consensus.median_unix_ms().unwrap_or_else(|| self.parts.clock.unix_millis())
    }
}
