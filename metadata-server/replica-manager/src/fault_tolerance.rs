//! How many disks, machines and zones may fail, for the status. Few chunks are looked at on the spot; for more, the
//! leader's last census is corrected by what is known now.

use dfs_proto::v1;
use dfs_types::DfsError;
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::tolerance::{DiskLabels, ReadableDisks, Tolerance};

use crate::{NodeTable, ReplicaManager};

impl ReplicaManager {
    /// Draining nodes are among them, and silent ones are not.
    pub fn readable_disks(&self, table: &NodeTable) -> ReadableDisks {
        let readable = table.iter().filter(|at| at.alive && at.row.state() != v1::NodeState::Removed);
        let disks = readable.map(|at| {
            let (host, device) = self.registry.life(&at.node).map(|life| (life.machine, life.device)).unzip();
            let device = device.filter(|device| !device.is_empty()).unwrap_or_else(|| at.row.node_id.clone());
            let machine = host.filter(|host| !host.is_empty()).unwrap_or_else(|| at.row.domain.clone());
            let labels =
                DiskLabels { device, machine, domain: at.row.domain.clone(), zone: at.row.zone.clone() };
            (at.row.incarnation_number, labels)
        });
        disks.collect()
    }

    pub fn fault_tolerance(&self, kv: &dyn KvRead) -> Result<Option<v1::FaultTolerance>, DfsError> {
        let disks = self.readable_disks(&NodeTable::load(self, kv)?);
        let (least, age_ms) = if query::counters(kv)?.chunks <= query::TOLERANCE_PAGE as u64 {
            (query::tolerance_page(kv, &disks, None)?.least, 0)
        } else {
            let Some(census) = self.registry.census() else { return Ok(None) };
            let Some(counted) = census.still_holds(&disks) else { return Ok(None) };
            let endangered = query::tolerance_of_deficits(kv, &disks)?;
            (
                Tolerance::least(endangered.into_iter().chain([counted])),
                self.now().saturating_sub(census.began),
            )
        };
        Ok(least.map(|Tolerance { nodes, disks, machines, zones }| v1::FaultTolerance {
            nodes: Some(nodes),
            disks,
            machines,
            zones,
            age_ms,
        }))
    }
}
