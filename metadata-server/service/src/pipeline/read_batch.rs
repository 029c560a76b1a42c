//! `Gateway.ReadBatch`: calls of Stat and OpenRead that a gateway sends together, each for another caller.
//!
//! A batch is only a means of transport. Each read has its own credential, request id, permit, audit record and error. They run
//! side by side in one task, so they share one barrier (`read_barrier.rs`) and usually one write of the audit log. A read that would
//! hold up the others is handed back, and the gateway sends it alone.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::{codec, v1};
use dfs_types::limits::{MAX_BATCH_RESPONSE_BYTES, MAX_BATCHED_READS};
use dfs_types::{DfsError, ErrorCode};
use futures::future::join_all;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use metadata_core::authz::EVERYONE;
use server_kit::request_id::{self, RequestIdText};

use super::grpc_guard::identify;
use super::methods::Method;
use super::operation::AnyOperation;
use super::{Operations, ReadBarrier};
use crate::audit::origin;

impl Operations {
    /// Only for callers with the certificate of a gateway.
    ///
    /// # Errors
    /// `limit_exceeded` for too many reads. Those of the barrier.
    pub(crate) async fn read_batch(
        &self,
        batch: v1::ReadBatchRequest,
        limit: Option<Duration>,
    ) -> Result<v1::ReadBatchResponse, DfsError> {
        if batch.reads.len() > MAX_BATCHED_READS {
            let message = format!("a batch has at most {MAX_BATCHED_READS} reads");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let barrier = self.read_barrier(limit).await?;
        let reads = batch.reads.into_iter().map(|read| {
            let id = RequestIdText::parse(&read.request_id).unwrap_or_else(RequestIdText::generate);
            request_id::scope(id, self.batched_read(read, barrier, limit))
        });
        let mut outcomes = join_all(reads).await;
        hand_back_beyond(MAX_BATCH_RESPONSE_BYTES, &mut outcomes);
        Ok(v1::ReadBatchResponse { outcomes })
    }

    async fn batched_read(
        &self,
        read: v1::BatchedRead,
        barrier: ReadBarrier,
        limit: Option<Duration>,
    ) -> v1::BatchedOutcome {
        let mut outcome = v1::BatchedOutcome::default();
        let running = async {
            let Some(request) = short_read(&read) else { return Ok(None) };
            let shown = HeaderValue::try_from(read.authorization).ok();
            let headers: HeaderMap = shown.into_iter().map(|shown| (AUTHORIZATION, shown)).collect();
            let (call, admitted) = identify(self, &headers, true, limit).await;
            outcome.admitted = admitted;
            let mut call = call?;
            call.facts.plain_http = read.plain_http;
            call.barrier = Some(barrier);
            let response = self.read_at_once(&call, &*request).await.transpose()?;
            // Downloads with a share link are counted by `use_link`.
            let is_download = request.method() == Method::OpenRead && response.is_some();
            if is_download
                && barrier == ReadBarrier::Follower
                && !call.by_link
                && call.principal() != EVERYONE
            {
                self.parts.pipeline.unreported_reads.count(call.principal());
            }
            Ok(response)
        };
        match origin::of_batched(&self.parts.audit, running).await {
            Ok(Some(response)) => outcome.response = response,
            Ok(None) => outcome.send_alone = true,
            Err(error) => outcome.error = Some((&error).into()),
        }
        outcome
    }
}

/// None for anything else, which is served or refused when it comes alone.
fn short_read(read: &v1::BatchedRead) -> Option<Box<dyn AnyOperation>> {
    let message = read.request.clone();
    match Method::from_name(&read.method)? {
        Method::OpenRead => Some(Box::new(codec::decode::<v1::OpenReadRequest>(message).ok()?)),
        Method::Stat => {
            // Counting copies is a scan, which waits for a thread.
            let stat = codec::decode::<v1::StatRequest>(message).ok().filter(|stat| !stat.with_copies)?;
            Some(Box::new(stat))
        }
        _ => None,
    }
}

/// Keeps the responses that fit into `bytes`.
fn hand_back_beyond(mut bytes: usize, outcomes: &mut [v1::BatchedOutcome]) {
    for outcome in outcomes {
        match bytes.checked_sub(outcome.response.len()) {
            Some(left) => bytes = left,
            None => (outcome.response, outcome.send_alone) = (Bytes::new(), true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_that_do_not_fit_are_handed_back() {
        let of = |bytes| v1::BatchedOutcome { response: vec![1; bytes].into(), ..Default::default() };
        let mut outcomes = [6, 5, 4, 0].map(of);
        hand_back_beyond(10, &mut outcomes);
        let kept = outcomes.map(|outcome| (outcome.response.len(), outcome.send_alone));
        assert_eq!(kept, [(6, false), (0, true), (4, false), (0, false)]);
    }
}
