//! The status with its findings, built by the product's own code. Raft is one log here, so its members are always healthy.

use cluster_health::{Audience, HealthFacts};
use dfs_proto::v1;
use dfs_types::DfsError;

use crate::leader::UNIX_START_MS;
use crate::world::World;

impl World {
    /// # Errors
    /// `unavailable` during an election.
    pub fn status(&self) -> Result<v1::ClusterStatusResponse, DfsError> {
        let manager = self.manager()?;
        let member = |number: u32| v1::Member {
            name: format!("m{number}"),
            address: format!("m{number}:8080"),
            voter: true,
            leader: number == 1,
            reachable: true,
            ..Default::default()
        };
        let status = v1::ClusterStatusResponse {
            leader: "m1".to_owned(),
            members: (1..=3).map(member).collect(),
            ..manager.chunk_status(&self.view()).expect("rows decode")
        };
        let mut facts = HealthFacts::default();
        manager.add_health_facts(&status, &mut facts);
        let health =
            cluster_health::evaluate(&status, &facts, Audience::Admin, UNIX_START_MS + self.now_ms());
        Ok(v1::ClusterStatusResponse { health: Some(health), ..status })
    }
}
