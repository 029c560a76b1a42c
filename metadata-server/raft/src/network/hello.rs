//! Hello: the question "who are you, and what do you have?". A member asks it before a cluster is formed, before a
//! member is added, before elections, and once a second (`members/rounds.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::{ClusterId, DfsError, ErrorCode};
use tokio::sync::watch;
use tonic::Request;

use super::peers::Peers;
use crate::api::HELLO_TIMEOUT;
use crate::members::erase::OwnKeys;
use crate::members::left_out::LeftOut;
use crate::members::older_cluster::OlderCluster;
use crate::members::rivals::Rivals;
use crate::members::rollback_guard::{AcknowledgedByOthers, RollbackGuard};
use crate::members::wall_clocks::WallClocks;
use crate::space::Space;

#[derive(Clone)]
pub struct Greeter {
    pub peers: Peers,
    pub name: String,
    pub cluster: ClusterId,
    pub raft_id: u64,
    pub others: Arc<AcknowledgedByOthers>,
    pub rollback_guard: RollbackGuard,
    /// The room on the disk of this server.
    pub space: Arc<Space>,
    pub feature_level: u32,
    pub clocks: WallClocks,
    pub keys: OwnKeys,
    pub left_out: LeftOut,
    /// This server gave up a state that had diverged (`members/rebuild.rs`).
    pub awaits_rebuild: bool,
    /// This server has the data of a member, and the others say that it is none any more.
    pub taken_out: Arc<AtomicBool>,
    /// This server leads, and a majority answers it.
    pub leads: Arc<AtomicBool>,
    pub older_cluster: OlderCluster,
    pub rivals: Rivals,
    /// What is damaged in the databases of this server, once that was seen.
    pub damaged: watch::Receiver<Option<String>>,
}

fn silent(name: &str, address: &str, why: &str) -> DfsError {
    let message = format!("member {name} at {address} does not answer: {why}");
    DfsError::new(ErrorCode::Unavailable, message)
}

impl Greeter {
    /// [Greets](Self::greet) a member, and fails if that takes no part beside this one. This one may give up its data on the
    /// response, so servers that are no members are only asked ([`Self::ask`]).
    pub async fn hello(&self, name: &str, address: &str) -> Result<v1::HelloResponse, DfsError> {
        let greeting = self.greet(name, address).await?;
        match greeting.stands_apart() {
            true => Err(silent(name, address, "it takes no part after a rollback")),
            false => Ok(greeting.hello),
        }
    }

    pub async fn ask_for_writes(&self, name: &str, address: &str, after: u64) -> Option<v1::ForkWrites> {
        let asked = v1::HelloRequest { writes_after: Some(after), ..Default::default() };
        self.send(name, address, asked).await.ok()?.writes
    }

    /// Returns the revocations that the member has stored afterwards.
    pub async fn tell_revocations(
        &self,
        name: &str,
        address: &str,
        list: &v1::HeldRevocations,
    ) -> Option<v1::HeldRevocations> {
        let asked = v1::HelloRequest { revocations: Some(list.clone()), ..Default::default() };
        self.send(name, address, asked).await.ok()?.revocations
    }

    /// Asks the server called `name` at `address`. Its certificate must have that name. Whatever it answers changes
    /// nothing here.
    pub async fn ask(&self, name: &str, address: &str) -> Result<v1::HelloResponse, DfsError> {
        self.send(name, address, v1::HelloRequest::default()).await
    }

    /// The same for a server that is or was a member. It hears whether this one leads the cluster.
    pub async fn call(&self, name: &str, address: &str) -> Result<v1::HelloResponse, DfsError> {
        let asked = v1::HelloRequest {
            leads: self.leads.load(Ordering::Relaxed),
            revocations_digest: self.keys.state.revocations.digest(),
            ..Default::default()
        };
        self.send(name, address, asked).await
    }

    /// Adds to `asked` what this server says of itself.
    async fn send(
        &self,
        name: &str,
        address: &str,
        asked: v1::HelloRequest,
    ) -> Result<v1::HelloResponse, DfsError> {
        let known_span = self.keys.state.lineage.lock().known_span();
        let mut request = Request::new(v1::HelloRequest {
            name: self.name.clone(),
            cluster_id: self.cluster.to_vec().into(),
            raft_id: self.raft_id,
            founding: self.keys.state.founding(),
            known_span,
            is_rival: self.rivals.claims(name),
            damaged: self.damaged.borrow().is_some(),
            ..asked
        });
        request.set_timeout(HELLO_TIMEOUT);
        let mut client = self.peers.client(name, address)?;
        match tokio::time::timeout(HELLO_TIMEOUT, client.hello(request)).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                if answer.name != name || answer.raft_id == 0 {
                    return Err(silent(name, address, &format!("it calls itself {:?}", answer.name)));
                }
                Ok(answer)
            }
            Ok(Err(status)) => Err(silent(name, address, &from_status(&status).message)),
            Err(_) => Err(silent(name, address, "too slow")),
        }
    }
}
