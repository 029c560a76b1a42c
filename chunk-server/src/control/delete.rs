//! Deletes chunks. A chunk goes only if its epoch is below the position in the ticket, so a late or repeated order does no
//! harm.

use dfs_proto::v1::{DeleteChunksRequest, DeleteChunksResponse, DeleteOutcome as Wire, DeleteTicket};
use dfs_types::{DfsError, Position};

use super::{ORDER_CONCURRENCY, check_count, each};
use crate::data::DataPlane;
use crate::store::{ChunkKey, ChunkStoreExt, DeleteOutcome};

pub(super) async fn delete(
    data: &DataPlane,
    request: DeleteChunksRequest,
) -> Result<DeleteChunksResponse, DfsError> {
    data.node.check_incarnation(&request.incarnation)?;
    check_count(request.tickets.len())?;
    let tickets = request.tickets.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    data.node.check_history(request.history)?;
    data.node.enter_term(request.term)?;
    let store = data.node.store()?;
    let outcomes = each(tickets, ORDER_CONCURRENCY, |(key, position)| {
        let store = store.clone();
        data.pool.run(move || store.delete_below(&key, position))
    })
    .await?;
    let deleted = outcomes.iter().filter(|outcome| **outcome == DeleteOutcome::Deleted).count();
    tracing::info!(tickets = outcomes.len(), deleted, "deleted chunks");
    Ok(DeleteChunksResponse { outcomes: outcomes.into_iter().map(|outcome| wire(outcome) as i32).collect() })
}

fn read(ticket: &DeleteTicket) -> Result<(ChunkKey, Position), DfsError> {
    Ok((ChunkKey::from_slices(&ticket.realm_id, &ticket.chunk_id)?, Position(ticket.position)))
}

fn wire(outcome: DeleteOutcome) -> Wire {
    match outcome {
        DeleteOutcome::Deleted => Wire::Deleted,
        DeleteOutcome::Absent => Wire::Absent,
        DeleteOutcome::Kept(_) => Wire::KeptNewer,
    }
}
