//! The metadata servers, called with the certificate of one of this machine's servers: readiness, restart leases and status.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use dfs_client::{DfsError, ErrorCode, v1};
use dfs_proto::status::from_status;
use dfs_proto::v1::restarts_client::RestartsClient;
use futures::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use transport::{ChannelPool, Dialer, Expect, Role, Tls};

const CALL_LIMIT: Duration = Duration::from_secs(5);
/// With the limit of a call, well within the 20 seconds that a lease lasts.
const RENEWAL: Duration = Duration::from_secs(2);

/// What a member says at `/ready`.
#[derive(Default)]
pub(super) struct MemberProbe {
    pub address: String,
    /// Empty if it does not answer.
    pub name: String,
    pub is_ready: bool,
    /// It answers, and has the service `Restarts`.
    pub has_leases: bool,
}

pub(super) struct MemberCaller {
    /// Sorted, so that all machines ask for the leases in one order, and one of them gets all.
    pub addresses: BTreeSet<String>,
    pool: ChannelPool,
    holder: u64,
    leased: Vec<String>,
}

impl MemberCaller {
    pub fn new(tls: Tls, addresses: BTreeSet<String>) -> Self {
        let holder = RandomState::new().hash_one(std::process::id());
        Self { addresses, pool: ChannelPool::new(Dialer::new(tls)), holder, leased: Vec::new() }
    }

    pub async fn probe(&self) -> Vec<MemberProbe> {
        let probes = self.addresses.iter().map(|address| async move {
            let expect = Expect::any(Role::MetadataServer);
            let response = transport::probe(self.pool.dialer(), address, &expect, "/ready").await.ok();
            let body =
                response.as_ref().and_then(|response| serde_json::from_str::<Value>(&response.body).ok());
            let body = body.unwrap_or_default();
            MemberProbe {
                address: address.clone(),
                name: body["id"].as_str().unwrap_or_default().to_owned(),
                is_ready: response.is_some_and(|response| response.status == Some(200)),
                has_leases: body["version"].as_str().is_some_and(has_leases),
            }
        });
        join_all(probes).await
    }

    /// Takes the lease of each member that has one, or says why not.
    pub async fn acquire(&mut self, probes: &[MemberProbe]) -> Result<(), String> {
        for MemberProbe { address, name, .. } in probes.iter().filter(|probe| probe.has_leases) {
            let held_by = self.set_lease(address, false).await;
            match held_by.map_err(|error| format!("{name}: {}", error.message))?.as_str() {
                "" if self.leased.contains(address) => {}
                "" => self.leased.push(address.clone()),
                other => return Err(format!("the machine of {other} is restarting a server")),
            }
        }
        Ok(())
    }

    /// Keeps the leases, and takes that of a restarted member again.
    pub async fn renew(&self) -> Infallible {
        loop {
            sleep(RENEWAL).await;
            join_all(self.leased.iter().map(|address| self.set_lease(address, false))).await;
        }
    }

    /// A lease whose release is lost expires.
    pub async fn release(&mut self) {
        join_all(self.leased.iter().map(|address| self.set_lease(address, true))).await;
        self.leased.clear();
    }

    pub async fn status(&self, address: &str) -> Result<v1::GetRestartStatusResponse, DfsError> {
        let mut client = RestartsClient::new(self.pool.get(address, &Expect::any(Role::MetadataServer))?);
        let response =
            timeout(2 * CALL_LIMIT, client.get_restart_status(v1::GetRestartStatusRequest {})).await;
        Ok(response.map_err(|_| late(address))?.map_err(|status| from_status(&status))?.into_inner())
    }

    async fn set_lease(&self, address: &str, release: bool) -> Result<String, DfsError> {
        let mut client = RestartsClient::new(self.pool.get(address, &Expect::any(Role::MetadataServer))?);
        let request = v1::SetRestartLeaseRequest { holder: self.holder, release };
        let response = timeout(CALL_LIMIT, client.set_restart_lease(request)).await;
        Ok(response.map_err(|_| late(address))?.map_err(|status| from_status(&status))?.into_inner().held_by)
    }
}

fn late(address: &str) -> DfsError {
    DfsError::new(ErrorCode::Timeout, format!("{address} did not respond in time"))
}

fn has_leases(version: &str) -> bool {
    version.split('.').map_while(|part| part.parse::<u32>().ok()).ge([0, 10])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_came_with_release_0_10() {
        let found = ["0.1.0", "0.8.0", "", "0.10.0", "1.0.0-rc.1", "1.0.0"].map(has_leases);
        assert_eq!(found, [false, false, false, true, true, true]);
    }
}
