//! What this server knows about chunk servers beside the replicated state: in memory only, and used while it leads.
//!
//! - [`registry`]: the handle to it, and what is kept of each node
//! - [`heartbeats`]: what nodes say of themselves, and what follows from silence
//! - [`health`], [`scores`]: which nodes are slow, from the transfers that nodes and gateways observe
//! - [`known_copies`]: whether the copies that the state lists on a node are there
//! - [`verified_times`]: when copies were last verified
//! - [`census`]: how many disks, machines and zones may fail
//! - [`room_on_nodes`]: how much a node may still get
//! - [`reservations`]: room on nodes that was promised to uploads and copies
//! - [`put_again`]: chunks in the trash that a put is storing again
//! - [`read_load`]: which copy a reader is sent to first
//! - [`waiting`]: servers that the cluster does not take in
//! - [`nodes_ahead`]: nodes that show that the metadata went back in time
//! - [`stray_shards`]: shards that inventories found and the state does not list
//! - [`unclaimed`]: what nodes keep while a recovery is open

pub mod census;
pub mod health;
pub mod heartbeats;
pub mod known_copies;
pub mod nodes_ahead;
pub mod put_again;
pub mod read_load;
pub mod registry;
pub mod reservations;
pub mod room_on_nodes;
pub mod scores;
pub mod stray_shards;
#[cfg(test)]
mod tests;
pub mod unclaimed;
pub mod verified_times;
pub mod waiting;
