//! The default of new buckets, a rise of its copies, and buckets whose policy asks for more nodes than there are.

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_TARGET};

use crate::kv::KvRead;
use crate::policy::{DEFAULT, default_for};
use crate::rows;
use crate::rows::buckets::Buckets;
use crate::rules::default_copies::are_copies_made;
use crate::rules::features::RELEASE_0_11;

/// What a new bucket gets if it names no policy.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct DefaultRedundancy {
    pub policy: v1::Policy,
    /// Otherwise it follows from the number of disks.
    pub is_chosen: bool,
}

pub fn default_redundancy(cluster: &v1::ClusterRow) -> DefaultRedundancy {
    let has_counted_disks = cluster.feature_level >= RELEASE_0_11;
    let of_disks = if has_counted_disks { default_for(cluster.default_copies) } else { DEFAULT };
    let chosen = cluster.default_redundancy;
    DefaultRedundancy { policy: chosen.unwrap_or(of_disks), is_chosen: chosen.is_some() }
}

/// The number of copies that stored files are getting; 0 without a rise.
pub fn copies_rising_to(cluster: &v1::ClusterRow) -> u32 {
    if cluster.copies_rise.is_some() { cluster.default_copies } else { 0 }
}

/// Whether RaiseCopies would change anything now.
pub fn copies_rise_has_step(kv: &dyn KvRead) -> Result<bool, DfsError> {
    let Some(v1::ClusterRow { copies_rise: Some(rise), default_copies, .. }) = super::cluster(kv)? else {
        return Ok(false);
    };
    Ok(!rise.uploads_done || are_copies_made(kv, default_copies)?)
}

/// Among the buckets for which so many nodes are enough; 0 if there is none. It reads all of them, because any may be the one.
pub fn highest_min_ack(kv: &dyn KvRead, nodes: usize) -> Result<u32, DfsError> {
    let (mut highest, mut after) = (0, None);
    loop {
        let mut page = rows::scan_each::<Buckets>(kv, &(), after.as_ref(), MAX_LIST_ROWS_EXAMINED as usize)?;
        let needs = page.iter().filter_map(|(_, row)| Some(row.as_ref().ok()?.policy?.min_ack));
        highest = needs.filter(|min_ack| *min_ack as usize <= nodes).fold(highest, u32::max);
        if page.len() < MAX_LIST_ROWS_EXAMINED as usize {
            return Ok(highest);
        }
        after = page.pop().map(|(key, _)| key);
    }
}

/// Name and `min_ack` of the buckets for which so many nodes are too few. It examines as many rows as one listing does.
pub fn unwritable_buckets(kv: &dyn KvRead, nodes: usize) -> Result<Vec<(String, u32)>, DfsError> {
    if nodes >= MAX_TARGET as usize {
        return Ok(Vec::new());
    }
    let buckets = rows::scan_each::<Buckets>(kv, &(), None, MAX_LIST_ROWS_EXAMINED as usize)?;
    let needs = buckets
        .into_iter()
        .filter_map(|(_, row)| row.ok())
        .map(|row| (row.name, row.policy.unwrap_or_default().min_ack));
    Ok(needs.filter(|(_, min_ack)| *min_ack as usize > nodes).collect())
}
