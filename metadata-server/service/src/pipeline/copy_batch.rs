//! `Metadata.CopyBatch`. As in `read_batch.rs`, a batch is only a means of transport: each copy has its own session, request
//! id, command, audit record and error. They run side by side, so their commands share log entries.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, RequestId};
use futures::future::join_all;
use prost::Message as _;
use tokio::sync::Mutex;

use super::recorded::Noted;
use super::session::Session;
use super::{Call, Method, Operations};

type CopyResult = Result<v1::CommandResult, DfsError>;

impl Session {
    pub(crate) async fn copy_batch(
        &self,
        mut batch: v1::CopyBatchRequest,
    ) -> Result<v1::CopyBatchResponse, DfsError> {
        if batch.copies.len() > v1::BatchedCopy::MAX_PER_BATCH {
            let message = format!("a batch has at most {} copies", v1::BatchedCopy::MAX_PER_BATCH);
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        // One search for new readers serves the whole batch. If it finds any, each copy makes its own, and gets its own error.
        let is_unchecked = |copy: &v1::BatchedCopy| !copy.allow_shared && copy.from == copy.to;
        let restored: Vec<_> = (batch.copies.iter().filter(|copy| is_unchecked(copy)))
            .filter_map(|copy| Some((copy.to.clone(), copy.from_version?)))
            .collect();
        if restored.len() > 1 && self.refuse_new_readers(restored).await.is_ok() {
            for copy in &mut batch.copies {
                copy.allow_shared |= is_unchecked(copy);
            }
        }
        let call = self.batch_call.as_deref().expect("invariant: `admit` keeps the call of a batch");
        let of_batch = batch.mutation.unwrap_or_default();
        let id = RequestId::from_slice(&of_batch.request_id)?;
        let batch_permit = Mutex::new(());
        let copies = batch.copies.into_iter().zip(0..).map(|(copy, index)| {
            let mutation =
                v1::Mutation { request_id: id_of_copy(id, index).to_vec().into(), ..of_batch.clone() };
            self.operations.batched_copy(call, copy.into_request(mutation), &batch_permit)
        });
        let results = join_all(copies).await;
        if let Some(error) = error_of_batch(&results) {
            return Err(error);
        }
        let outcomes = results.iter().map(|result| match result {
            Ok(done) => v1::CopyOutcome { version: done.version, error: None },
            Err(error) => v1::CopyOutcome { version: 0, error: Some(error.into()) },
        });
        let position = results.iter().flatten().map(|done| done.position).max().unwrap_or(0);
        Ok(v1::CopyBatchResponse { outcomes: outcomes.collect(), position })
    }
}

impl Operations {
    async fn batched_copy(
        &self,
        call: &Call,
        request: v1::CopyRequest,
        batch_permit: &Mutex<()>,
    ) -> CopyResult {
        // Batches that held one permit and waited for more would deadlock. So copies without one take turns with the batch's.
        let permit = self.free_place_for(call, request.encoded_len());
        let _turn = if permit.is_none() { Some(batch_permit.lock().await) } else { None };
        let noted = Noted::new(call, &request);
        let copying = async {
            let session = Session::admit(self, call, Method::Copy, &noted)?.for_request(&request)?;
            session.propose_copy(request).await
        };
        let result = copying.await.map_err(|error| self.hand_over(error));
        // A copy that was made has its record in its command.
        if let Err(error) = &result {
            self.recorded(call, Method::Copy, &noted, Err(error.clone())).await?;
        }
        result
    }
}

/// The same in each try of a batch. The time with which an id begins stays, so that the results' rows are neighbours.
fn id_of_copy(RequestId(mut id): RequestId, index: u32) -> RequestId {
    const TIME_BYTES: usize = 6;
    blake3::Hasher::new().update(&id).update(&index.to_be_bytes()).finalize_xof().fill(&mut id[TIME_BYTES..]);
    RequestId(id)
}

/// If one copy needs another try, the caller repeats the batch, and the other copies get their first results. The error must
/// not claim that nothing was done then, or the caller might draw a new id.
fn error_of_batch(results: &[CopyResult]) -> Option<DfsError> {
    use ErrorCode::{Overloaded, RequestTooOld, Timeout, Unavailable, UnknownOutcome};
    let mut errors = results.iter().filter_map(|result| result.as_ref().err());
    let first = errors.clone().next()?;
    if results.iter().all(|result| result.as_ref().err() == Some(first)) {
        return Some(first.clone());
    }
    let open = errors.find(|error| {
        matches!(error.code, Overloaded | RequestTooOld | Timeout | Unavailable | UnknownOutcome)
    })?;
    Some(DfsError::new(
        UnknownOutcome,
        format!("{}; other copies of the batch may have been made", open.message),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode::{NotFound, Overloaded, RequestTooOld, UnknownOutcome};

    #[test]
    fn a_batch_that_is_partly_done_never_says_that_it_did_not_run() {
        for (errors, wanted) in [
            ([None, None], None),
            ([None, Some(NotFound)], None),
            ([Some(RequestTooOld); 2], Some(RequestTooOld)),
            ([None, Some(RequestTooOld)], Some(UnknownOutcome)),
            ([Some(Overloaded), None], Some(UnknownOutcome)),
            ([Some(Overloaded), Some(UnknownOutcome)], Some(UnknownOutcome)),
        ] {
            let results =
                errors.map(|code| code.map_or(Ok(Default::default()), |code| Err(DfsError::new(code, ""))));
            assert_eq!(error_of_batch(&results).map(|error| error.code), wanted, "{errors:?}");
        }
    }
}
