//! Where a call runs: here if this server leads, and otherwise at the leader, in one hop.
//!
//! While there is no leader, or it changes, the call waits and tries again until its deadline. A mutation carries its
//! caller's request id, so no try runs it a second time. A call that came from another member is never passed on, so
//! there are no loops.
//!
//! All operations go the same way. So this code knows them only as `AnyOperation`, and is compiled once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::limits::{MAX_GRPC_MESSAGE_BYTES, NODE_SUSPECT_MS};
use dfs_types::{Backoff, DfsError, ErrorCode, NodeId};
use futures::future::BoxFuture;
use server_kit::request_id;
use tokio::time::Instant;
use transport::{ChannelPool, Expect, Role};

use super::call::{Call, Who};
use super::methods::Method;
use super::operation::{AnyOperation, Operation, decode_answer};
use super::recorded::Noted;
use super::session::Session;
use super::{Operations, ReadBarrier, auth};
use crate::audit::origin;
use crate::audit::refusals::address_bytes;
use crate::raft::Member;

/// Between tries while there is no leader.
const BACKOFF: Backoff = Backoff::from_millis(20, 250);
/// The least time for one hop, if the call has so much left. When it is over, another leader is looked for.
const LEAST_HOP_TIME: Duration = Duration::from_millis(4_000);
/// How long a node's heartbeat waits for a leader. The node has to try the other members before a leader that only they
/// reach takes it for suspect.
const HEARTBEAT_PATIENCE: Duration = Duration::from_millis(NODE_SUSPECT_MS / 5);

/// What one hop may take when so much of the call's time is left. A patient caller gives a slow leader more time, and there is
/// still some for another try.
fn hop_time(left: Duration) -> Duration {
    LEAST_HOP_TIME.max(left * 2 / 5).min(left)
}

/// Counts down a call's tries.
pub(crate) struct Tries {
    retries: u32,
}

impl Tries {
    pub fn new() -> Self {
        Self { retries: 0 }
    }

    /// Whether to try again after this error. If so, waits a little longer than the last time.
    pub async fn again(&mut self, error: Option<&DfsError>, deadline: Instant) -> bool {
        let next = Instant::now() + BACKOFF.delay(self.retries);
        if error.is_none_or(|error| error.code != ErrorCode::Unavailable) || next >= deadline {
            return false;
        }
        tokio::time::sleep_until(next).await;
        self.retries = self.retries.saturating_add(1);
        true
    }
}

impl Operations {
    /// Runs the request here or at the leader.
    ///
    /// # Errors
    /// The operation's own; `unavailable` if no leader was found before the deadline;
    /// `unknown_outcome` if a mutation was passed on and no answer came back.
    pub async fn call<R: Operation>(&self, call: &Call, request: R) -> Result<R::Response, DfsError> {
        decode_answer::<R>(self.call_encoded(call, &request).await?)
    }

    /// The same for any operation, with an encoded answer. It is boxed, because the compiler would otherwise write all of it
    /// into every caller.
    pub(super) fn call_encoded<'a>(
        &'a self,
        call: &'a Call,
        request: &'a dyn AnyOperation,
    ) -> BoxFuture<'a, Result<Bytes, DfsError>> {
        Box::pin(async move {
            let (method, started) = (request.method(), Instant::now());
            let mut lost = false;
            let answer = self.call_inner(call, request, &mut lost).await;
            let answer = answer.map_err(|error| if lost { after_lost_answer(method, error) } else { error });
            self.count_call(method, request.bytes(), started, &answer);
            finished(method, started, answer)
        })
    }

    /// Runs a user's read on this server, with one try. None: it would have to wait for a permit or for a leader, and nothing
    /// was recorded.
    pub(super) async fn read_at_once(
        &self,
        call: &Call,
        request: &dyn AnyOperation,
    ) -> Option<Result<Bytes, DfsError>> {
        let (method, started) = (request.method(), Instant::now());
        let _place = self.free_place_for(call, request.bytes())?;
        let noted = Noted::new(call, request);
        let answer = self.run(call, request, &noted).await;
        // A follower may lack a master key or a readable block that the leader has.
        let is_for_leader = |code: ErrorCode| match call.barrier {
            Some(ReadBarrier::Follower) => !code.is_not_found() && code != ErrorCode::PermissionDenied,
            Some(ReadBarrier::Leader) | None => code == ErrorCode::Unavailable,
        };
        if answer.as_ref().is_err_and(|error| is_for_leader(error.code)) {
            return None;
        }
        let answer = self.recorded(call, method, &noted, answer).await;
        self.count_call(method, request.bytes(), started, &answer);
        Some(finished(method, started, answer))
    }

    /// Says in `lost` whether an earlier try was passed on and got no answer.
    async fn call_inner(
        &self,
        call: &Call,
        request: &dyn AnyOperation,
        lost: &mut bool,
    ) -> Result<Bytes, DfsError> {
        let mut tries = Tries::new();
        let last_try = match request.method() {
            Method::Heartbeat => call.deadline.min(Instant::now() + HEARTBEAT_PATIENCE),
            _ => call.deadline,
        };
        let mut encoded: Option<Bytes> = None;
        loop {
            self.parts.consensus.ensure_not_hung()?;
            self.parts.consensus.ensure_not_apart()?;
            let answer = if self.leads() {
                self.execute(call, request).await
            } else if let Some(leader) = self.other_leader() {
                let payload = encoded.get_or_insert_with(|| request.encoded()).clone();
                let place = match self.place_to_pass_on(call).await {
                    Ok(place) => place,
                    Err(error) => {
                        // The leader does not hear of it, so this member records it.
                        let noted = Noted::new(call, request);
                        return self.recorded(call, request.method(), &noted, Err(error)).await;
                    }
                };
                let members = if place.is_some() {
                    &self.parts.pipeline.members_for_users
                } else {
                    &self.parts.pipeline.members
                };
                // Boxed, so that calls which run here do not carry the future of a gRPC call.
                match Box::pin(self.hop(call, request.method().as_str(), payload, &leader, members)).await {
                    Hop::Answer(answer) => answer,
                    Hop::Lost(error) => {
                        *lost = true;
                        Err(error)
                    }
                    Hop::NotAMember(error) => return Err(error),
                }
            } else {
                Err(self.no_leader()?)
            };
            if !tries.again(answer.as_ref().err(), last_try).await {
                return answer;
            }
        }
    }

    /// A server whose database is damaged gives itself up, and others can read what it could not. So the caller does not get this
    /// error, but waits for the next leader, or asks another server.
    pub(crate) fn hand_over(&self, error: DfsError) -> DfsError {
        if error.code != ErrorCode::Io || !self.parts.consensus.is_damaged() {
            return error;
        }
        DfsError::new(
            ErrorCode::Unavailable,
            format!(
                "the database of {} is damaged, and another server takes over: {}",
                self.parts.name, error.message
            ),
        )
    }

    /// The error of a call for which no leader was found before its deadline.
    ///
    /// # Errors
    /// A server that belongs to no cluster answers at once, so that the caller can ask another one.
    fn no_leader(&self) -> Result<DfsError, DfsError> {
        if self.parts.consensus.me().address.is_empty() {
            return Err(DfsError::new(ErrorCode::Unavailable, "this server is part of no cluster yet")
                .with_reason("no_cluster_yet"));
        }
        Ok(DfsError::new(ErrorCode::Unavailable, "the metadata service has no leader now"))
    }

    fn other_leader(&self) -> Option<Member> {
        self.parts.consensus.leader().filter(|leader| leader.name != self.parts.name)
    }

    /// Runs the request on this server, which must lead. Gives the encoded answer.
    pub(super) async fn execute(&self, call: &Call, request: &dyn AnyOperation) -> Result<Bytes, DfsError> {
        let method = request.method();
        self.must_be_recorded(method)?;
        let noted = Noted::new(call, request);
        // The place is kept until the call is recorded. A call that gets none is recorded like any other refusal.
        let (_place, answer) = match self.place_for(call, request.bytes()).await {
            Ok(place) => (place, self.run(call, request, &noted).await),
            Err(error) => (None, Err(error)),
        };
        self.recorded(call, method, &noted, answer).await
    }

    async fn run(
        &self,
        call: &Call,
        request: &dyn AnyOperation,
        noted: &Arc<Noted>,
    ) -> Result<Bytes, DfsError> {
        let method = request.method();
        let session =
            Session::admit(self, call, method, noted).and_then(|session| session.for_request(request));
        let session = session.map_err(|error| self.hand_over(error))?;
        match tokio::time::timeout_at(call.deadline, request.run(&session)).await {
            // This is done here, because calls that another member passed on come here too.
            Ok(answer) => answer.map_err(|error| self.hand_over(error)),
            Err(_) => Err(unknown(method, DfsError::new(ErrorCode::Timeout, "the deadline has passed"))),
        }
    }

    async fn hop(
        &self,
        call: &Call,
        method: &str,
        payload: Bytes,
        leader: &Member,
        members: &ChannelPool,
    ) -> Hop {
        let lost = |what: String| Hop::Lost(DfsError::new(ErrorCode::Unavailable, what));
        let Ok(name) = NodeId::new(leader.name.as_str()) else {
            return lost(format!("the leader's name {:?} is not one", leader.name));
        };
        let expect = Expect::server(Role::MetadataServer, name);
        let channel = match members.get(&leader.address, &expect) {
            Ok(channel) => channel,
            Err(error) => return lost(format!("the leader {} cannot be reached: {error}", leader.name)),
        };
        let limit = hop_time(call.time_left());
        let request = v1::ForwardRequest {
            method: method.into(),
            payload,
            principal_id: match &call.who {
                Who::Principal(id, _) => id.to_vec().into(),
                Who::Node(_) => Bytes::new(),
            },
            credential_id: call.credential_to_name(),
            certificate: call.certificate.clone(),
            request_id: call.request_id.to_string(),
            deadline_ms: limit.as_millis() as u64,
            address: call.from.map_or_else(Bytes::new, address_bytes),
            scope: call.scope.as_ref().map(|scope| scope.to_wire()),
            facts: Some(call.facts.clone()),
            by_link: call.by_link,
        };
        let mut client = RaftClient::new(channel)
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES * 2)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES * 2);
        let mut request = tonic::Request::new(request);
        request_id::propagate(request.metadata_mut().as_mut());
        let answer = tokio::select! {
            biased;
            answer = tokio::time::timeout(limit, client.forward(request)) => answer,
            // It may be silent, and then its successor need not wait until the time is over.
            () = self.parts.consensus.replaced(leader) => {
                return lost(format!("{} does not lead any more", leader.name));
            }
        };
        match answer {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                match response.error {
                    Some(error) if response.not_a_member => Hop::NotAMember(error.into()),
                    Some(error) => Hop::Answer(Err(error.into())),
                    None => Hop::Answer(Ok(response.payload)),
                }
            }
            Ok(Err(status)) => {
                lost(format!("the leader {} did not answer: {}", leader.name, status.message()))
            }
            Err(_) => {
                members.discard(&leader.address, &expect);
                lost(format!("the leader {} did not answer in time", leader.name))
            }
        }
    }

    /// Asks the leader what only members may ask: `auth::answer` gives the answers. The id in `call.who` belongs to the
    /// question.
    pub(crate) async fn ask_leader(
        &self,
        call: &Call,
        method: Method,
        payload: Bytes,
    ) -> Result<Bytes, DfsError> {
        let mut tries = Tries::new();
        loop {
            self.parts.consensus.ensure_not_hung()?;
            self.parts.consensus.ensure_not_apart()?;
            let answer = if self.leads() {
                let id = match &call.who {
                    Who::Principal(id, _) => id.0,
                    Who::Node(_) => [0; 16],
                };
                let answer = auth::answer(self, method, &id, &payload, call.deadline).await;
                answer.map_err(|error| self.hand_over(error))
            } else if let Some(leader) = self.other_leader() {
                match self
                    .hop(call, method.as_str(), payload.clone(), &leader, &self.parts.pipeline.members)
                    .await
                {
                    Hop::Answer(answer) => answer,
                    Hop::Lost(error) => Err(error),
                    Hop::NotAMember(error) => return Err(error),
                }
            } else {
                Err(self.no_leader()?)
            };
            if !tries.again(answer.as_ref().err(), call.deadline).await {
                return answer;
            }
        }
    }
}

enum Hop {
    /// The leader, or a server that was it, answered.
    Answer(Result<Bytes, DfsError>),
    /// No answer: the call may have run or not.
    Lost(DfsError),
    /// The leader takes no calls from this server. The caller can ask another one at once.
    NotAMember(DfsError),
}

/// Counts a call that has its record, if it needs one.
fn finished(method: Method, started: Instant, answer: Result<Bytes, DfsError>) -> Result<Bytes, DfsError> {
    if answer.is_err() {
        origin::refusal_is_recorded();
    }
    crate::telemetry::operation(method.as_str(), answer.as_ref().err(), started);
    answer
}

/// The error of a call that may have run or not. Reads can simply be repeated.
fn unknown(method: Method, error: DfsError) -> DfsError {
    if method.repeats_safely() {
        return error;
    }
    DfsError::new(ErrorCode::UnknownOutcome, format!("{}; it may have been done", error.message))
}

/// The error of a call of which an earlier try was passed on and got no answer. The last try may have changed nothing, and
/// the earlier one did.
fn after_lost_answer(method: Method, error: DfsError) -> DfsError {
    match error.code {
        ErrorCode::Unavailable | ErrorCode::Overloaded | ErrorCode::Timeout | ErrorCode::RequestTooOld => {
            unknown(method, error)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower gave up a leader that needed more than four seconds for an answer, however long the caller wanted to wait. Each
    /// further try began from the start, so the answer never came.
    #[test]
    fn a_leader_has_more_time_if_the_caller_is_patient() {
        let seconds = Duration::from_secs;
        for (left, hop) in [(60, 24), (30, 12), (10, 4), (5, 4), (1, 1)] {
            assert_eq!(hop_time(seconds(left)), seconds(hop), "{left}");
        }
    }

    /// A change was passed on and made, and its answer was lost. The next try found no place, and the caller got the answer that
    /// nothing had been done.
    #[test]
    fn after_a_lost_answer_no_error_says_that_nothing_was_done() {
        let after = |method, code| after_lost_answer(method, DfsError::new(code, "why")).code;
        for code in
            [ErrorCode::Unavailable, ErrorCode::Overloaded, ErrorCode::Timeout, ErrorCode::RequestTooOld]
        {
            assert_eq!(after(Method::CommitUpload, code), ErrorCode::UnknownOutcome);
            assert_eq!(after(Method::Stat, code), code, "a read can be repeated");
        }
        assert_eq!(after(Method::CommitUpload, ErrorCode::VersionMismatch), ErrorCode::VersionMismatch);
    }
}
