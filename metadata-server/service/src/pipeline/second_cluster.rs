//! Refuses new data in a second cluster under the id of an older one. Metadata servers form one when they start without
//! their disks and nobody of the older cluster reaches them. Whatever is stored there is lost when somebody mounts the
//! disks, or ends the second cluster. So it takes nothing as soon as it can know what it is.

use dfs_types::{DfsError, ErrorCode};
use metadata_core::query;

use super::session::Session;

/// So many chunk servers are named.
const NAMED: usize = 3;

fn refused(why: String) -> DfsError {
    DfsError::new(ErrorCode::FailedPrecondition, why)
}

impl Session {
    /// # Errors
    /// `failed_precondition`, if the leader of an older cluster calls this server, or if more chunk servers ask for a place
    /// that have the chunks of an older cluster than there are in this one. A few others mean nothing: any chunk server can say
    /// that of itself. In a cluster that is in use they mean nothing either, because somebody may reuse the disks of an old one.
    pub(super) fn must_be_the_first_cluster(&self) -> Result<(), DfsError> {
        let parts = self.parts();
        if let Some(leader) = parts.consensus.older_leader() {
            return Err(refused(format!(
                "this is a second cluster under the id of an older one, which metadata server {leader} leads: nothing can be \
                 stored here. Look which of them has your files. If it is the older one, use the address of {leader}, and add \
                 {} there again: stop it, empty its data directory, and start it without --initial-members. If it is this one, \
                 stop {leader}",
                parts.name
            )));
        }
        let older = parts.replicas.waiting.with_older_chunks(self.operations.now());
        if older.is_empty() {
            return Ok(());
        }
        let view = self.local()?;
        let own = query::nodes_in_cluster(&view)?.len();
        let is_in_use = own > 0 && query::counters(&view)?.buckets > 0;
        if is_in_use || older.len() <= own {
            return Ok(());
        }
        let mut names: Vec<&str> = older.iter().take(NAMED).map(|node| node.as_str()).collect();
        if older.len() > NAMED {
            names.push("others");
        }
        Err(refused(format!(
            "this cluster is new, and chunk servers have the files of an older one under the same id ({}): were the metadata \
             servers started without their disks? Then stop them, mount the disks, and start them again. If the disks are lost, \
             restore a backup. If the older cluster is given up, stop these chunk servers or empty their data directories",
            names.join(", ")
        )))
    }
}
