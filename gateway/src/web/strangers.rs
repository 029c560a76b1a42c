//! People who show no credential of a user: those with share links, and readers of published files. They have places and memory
//! of their own, so they take none from users. They share the places by the networks from which they come.

use std::net::SocketAddr;

use axum::extract::ConnectInfo;
use dfs_client::Memory;
use dfs_types::PrincipalId;
use dfs_types::limits::STRANGERS_RESERVE_BYTES;
use http::request::Parts;

use crate::content::upload_memory::UploadMemory;
use crate::memory::MemoryPlan;

/// The memory of all strangers together. Clones are the same memory.
#[derive(Clone)]
pub struct SharedMemory {
    /// For content. Reads fill it with what they fetch ahead, and go on without it too.
    pub content: Memory,
    /// For what a request cannot do without.
    pub reserve: Memory,
    pub uploads: UploadMemory,
}

impl SharedMemory {
    pub fn new(plan: &MemoryPlan) -> Self {
        Self {
            content: Memory::new(plan.link_downloads),
            reserve: Memory::new(STRANGERS_RESERVE_BYTES),
            uploads: UploadMemory::new(plan.link_uploads),
        }
    }
}

/// All who come from one network share what one user would have.
pub fn network(head: &Parts) -> PrincipalId {
    let address = head.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip());
    let network = format!("{:?}", address.map(transport::network_of));
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::hash(network.as_bytes()).as_bytes()[..16]);
    PrincipalId(id)
}
