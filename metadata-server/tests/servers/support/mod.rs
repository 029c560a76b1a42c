//! Metadata servers over TLS with real databases in temporary directories, callers with and without keys, and chunk servers
//! that exist only as certificates and receipts.

mod callers;
mod chunk_servers;
mod clock;
mod cluster;
pub mod fleet;
mod server;
pub mod uploads;

use std::time::Duration;

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::{ClusterId, ErrorCode, NodeId, SystemClock};
use transport::{Authority, Identity, Role, Tls};

pub use callers::{Answer, Bearer, Client};
pub use chunk_servers::registration;
pub use cluster::{TestCluster, held_port};
pub use fleet::Fleet;
pub use server::{TestServer, master_line, state_database};

pub const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
const READY_LIMIT: Duration = Duration::from_secs(60);

fn tls(authority: &Authority, role: Role, id: &str) -> Tls {
    let identity = Identity::new(CLUSTER, role, NodeId::new(id).unwrap());
    let issued = authority.issue(&identity, &[], &SystemClock::new()).unwrap();
    Tls::server(authority.cert_pem().as_bytes(), issued.cert_pem.as_bytes(), issued.key_pem.as_bytes())
        .unwrap()
}

pub fn mutation() -> Option<v1::Mutation> {
    let mut id = [0u8; 16];
    getrandom::fill(&mut id).unwrap();
    Some(v1::Mutation { request_id: id.to_vec().into(), ..Default::default() })
}

/// The error behind a refused call.
pub fn code<T>(answer: Result<T, tonic::Status>) -> ErrorCode {
    from_status(&answer.err().expect("refused")).code
}

/// Looks again and again until `look` gives something.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, mut look: impl FnMut() -> F) -> T {
    let deadline = tokio::time::Instant::now() + READY_LIMIT;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(tokio::time::Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
