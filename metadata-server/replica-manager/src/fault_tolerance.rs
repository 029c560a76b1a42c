//! How many disks, machines and zones may fail, for the status. Few chunks are looked at on the spot; for more, the
//! leader's last census is corrected by the chunks that were written and the disks that went away since.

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

    pub(crate) fn needs_census(&self, kv: &dyn KvRead) -> Result<bool, DfsError> {
        Ok(query::counters(kv)?.chunks > self.page(query::TOLERANCE_PAGE) as u64)
    }

    /// Never more than holds in this view. None: no file has a chunk, or it is not known.
    pub fn fault_tolerance(&self, kv: &dyn KvRead) -> Result<Option<v1::FaultTolerance>, DfsError> {
        let disks = self.readable_disks(&NodeTable::load(self, kv)?);
        let mut each = Vec::new();
        let age_ms = if self.needs_census(kv)? {
            let Some(census) = self.registry.census() else { return Ok(None) };
            let Some(census) = census.caught_up(self, kv, &disks)? else { return Ok(None) };
            each.extend(census.still_holds(&disks));
            for key in census.weak_chunks() {
                each.extend(query::tolerance_of_chunk(kv, key, &disks)?);
            }
            self.now().saturating_sub(census.began)
        } else {
            // With their shards, they can fill several pages.
            let mut after = None;
            loop {
                let page = query::tolerance_page(kv, &disks, after)?;
                each.extend(page.least);
                after = page.next;
                if after.is_none() {
                    break 0;
                }
            }
        };
        Ok(Tolerance::least(each).map(|Tolerance { nodes, disks, machines, zones }| v1::FaultTolerance {
            nodes: Some(nodes),
            disks,
            machines,
            zones,
            age_ms,
        }))
    }
}
