//! Places for requests that ask other peers of IPFS. Each may wait for long, and what comes may be made to take memory. So there
//! are few, and the networks of strangers share them.

use admission::{FairLimiter, Permit};
use dfs_client::DfsError;
use http::request::Parts;
use tokio::time::Instant;

use crate::server::requests::PATIENCE;
use crate::telemetry;
use crate::web::strangers::network;

/// How many requests for published files may wait for content of other peers of IPFS.
const MAX_FOREIGN_REQUESTS: u64 = 16;

pub struct Foreign(FairLimiter);

impl Default for Foreign {
    fn default() -> Self {
        Self(FairLimiter::new(MAX_FOREIGN_REQUESTS, "free slot to fetch from IPFS peers at this gateway"))
    }
}

impl Foreign {
    /// # Errors
    /// `overloaded` if there is none for too long.
    pub async fn place(&self, head: &Parts) -> Result<Permit, DfsError> {
        let place = self.0.acquire(network(head), 1, Instant::now() + PATIENCE).await;
        place.inspect_err(|_| telemetry::refused("places"))
    }
}
