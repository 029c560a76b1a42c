//! Calls to the metadata service. A call goes to one address after the other until its deadline. A change has the same
//! request id in all tries, so the service makes it at most once.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::status::to_status;
use dfs_proto::{Question, members, plain_http, v1};
use dfs_types::{DfsError, ErrorCode, OsEntropy, RequestId, SystemClock};
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tonic::codegen::http::{HeaderName, HeaderValue};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response, Status};
use tracing::{Instrument as _, Span};

use crate::Result;
use crate::awake::{Awake, Deadline};
use crate::credential::{Credential, ask};
use crate::dial::Dials;
use crate::longest::Longest;
use crate::outgoing::{AnyAnswer, Encoded, name_caller, new_call_id, outgoing, set_timeout};
use crate::read_batch::{ReadBatcher, Route};
use crate::retry::{Backoff, DOUBTFUL, LATE, Verdict, attempt_time, due, found_no_member, judge, unserved};
use crate::servers::Servers;
use crate::signed::Signed;
use crate::tries::Tries;
use crate::watch::ChangeHints;

const PLAIN_HTTP: HeaderName = HeaderName::from_static(plain_http::HEADER);

/// What became of one try.
struct Ended {
    place: usize,
    address: String,
    /// No server has answered there.
    is_silent: bool,
    outcome: std::result::Result<Bytes, Verdict>,
}

/// Makes the calls to the metadata service. Each client has one.
pub(crate) struct Rpc {
    pub servers: Arc<Servers>,
    /// Calls are made for a gateway's caller who has come without TLS.
    pub plain_http: bool,
    /// Of a gateway's caller, if calls name it.
    pub caller_address: Option<IpAddr>,
    /// Only of a gateway.
    pub batcher: Option<Arc<ReadBatcher>>,
    /// All clients of a gateway share them.
    pub hints: Arc<ChangeHints>,
    credential: Credential,
    longest: Longest,
    awake: Awake,
}

impl Rpc {
    pub fn new(servers: Arc<Servers>, credential: Credential, longest: Longest, awake: Awake) -> Self {
        Self {
            servers,
            plain_http: false,
            caller_address: None,
            batcher: None,
            hints: Arc::default(),
            credential,
            longest,
            awake,
        }
    }

    /// For another caller, with the same servers.
    pub fn derived(&self, credential: Credential, plain_http: bool, caller_address: Option<IpAddr>) -> Self {
        Self {
            servers: Arc::clone(&self.servers),
            plain_http,
            caller_address,
            batcher: self.batcher.clone(),
            hints: if self.is_of_gateway() { Arc::clone(&self.hints) } else { Arc::default() },
            credential,
            longest: self.longest.clone(),
            awake: self.awake.clone(),
        }
    }

    pub fn is_of_gateway(&self) -> bool {
        self.batcher.is_some()
    }

    /// What calls show now. A session is renewed if it must be.
    pub async fn authorization(&self, dials: &Dials, deadline: &Deadline) -> Result<MetadataValue<Ascii>> {
        self.credential.present(dials, &self.servers, deadline).await
    }

    /// What somebody has signed, if calls show that.
    pub fn signed(&self) -> Option<&Signed> {
        self.credential.signed()
    }

    /// The same without asking any server.
    pub fn authorization_as_it_is(&self) -> Result<MetadataValue<Ascii>> {
        self.credential.as_it_is()
    }

    /// Runs a read: any failed attempt may be repeated.
    pub async fn read<Q: Question>(
        &self,
        dials: &Dials,
        patience: Duration,
        request: Q,
    ) -> Result<Q::Answer> {
        let (request, mut answer) = (Encoded::of(&request), Q::Answer::default());
        self.read_encoded(dials, patience, &request, &mut answer).await?;
        Ok(answer)
    }

    /// Runs a mutation: every attempt carries the same request id in its message. When the time is over and some
    /// attempt may have been run, the answer is `unknown_outcome`.
    pub async fn mutate<Q: Question>(
        &self,
        dials: &Dials,
        patience: Duration,
        build: impl Fn(v1::Mutation) -> Q + Send,
    ) -> Result<Q::Answer> {
        let mut answer = Q::Answer::default();
        let mut build = move |mutation| Encoded::of(&build(mutation));
        self.mutate_encoded(dials, patience, &mut build, &mut answer).await?;
        Ok(answer)
    }

    /// This and the next one are boxed, because the compiler would otherwise write all of it into every caller.
    pub fn read_encoded<'a>(
        &'a self,
        dials: &'a Dials,
        patience: Duration,
        request: &'a Encoded,
        answer: &'a mut dyn AnyAnswer,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let _timing = self.longest.time();
            let id = new_call_id();
            let deadline = self.awake.deadline(patience);
            let _in_flight = match timeout(patience, self.route(&id, request)).await {
                Ok(Route::Alone(in_flight)) => in_flight,
                Ok(Route::Answered(outcome)) => match self.result_of(*outcome, answer) {
                    Some(result) => return result,
                    None => None,
                },
                Err(_) => None,
            };
            self.attempts(dials, &deadline, &id, request, answer).await.0
        })
    }

    /// Offers a read to the batcher, if followers serve reads.
    async fn route(&self, request_id: &str, request: &Encoded) -> Route {
        let batcher = self.batcher.as_ref().filter(|batcher| batcher.uses_followers());
        // A batch has one address for all its reads.
        let (Some(batcher), None) = (batcher, self.caller_address) else { return Route::Alone(None) };
        let shown = self.authorization_as_it_is();
        let shown = shown.as_ref().ok().and_then(|shown| shown.to_str().ok());
        let Some(shown) = shown.filter(|shown| ReadBatcher::takes(request, shown)) else {
            return Route::Alone(None);
        };
        let read = || v1::BatchedRead {
            method: request.name().to_owned(),
            request: request.message.clone(),
            authorization: shown.to_owned(),
            request_id: request_id.to_owned(),
            plain_http: self.plain_http,
        };
        batcher.route(read).await
    }

    /// What became of a read in a batch. None: it has to be sent again, alone.
    fn result_of(&self, outcome: v1::BatchedOutcome, answer: &mut dyn AnyAnswer) -> Option<Result<()>> {
        if let (Some(signed), Some(admitted)) = (self.signed(), outcome.admitted) {
            signed.keep(admitted);
        }
        match outcome.error.map(|error| judge(&to_status(&error.into()))) {
            None if !outcome.send_alone => {
                self.servers.has_shown(answer.set(outcome.response).ok()?);
                Some(Ok(()))
            }
            Some(Verdict::Final(error)) => Some(Err(error)),
            _ => None,
        }
    }

    pub fn mutate_encoded<'a>(
        &'a self,
        dials: &'a Dials,
        patience: Duration,
        build: &'a mut (dyn FnMut(v1::Mutation) -> Encoded + Send),
        answer: &'a mut dyn AnyAnswer,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.change(dials, patience, build, answer))
    }

    async fn change(
        &self,
        dials: &Dials,
        patience: Duration,
        build: &mut (dyn FnMut(v1::Mutation) -> Encoded + Send),
        answer: &mut dyn AnyAnswer,
    ) -> Result<()> {
        let _timing = self.longest.time();
        let deadline = self.awake.deadline(patience);
        // The cluster refuses a change that says it has seen nothing, unless the cluster is new.
        if self.servers.seen() == 0 {
            self.learn_position(dials, &deadline).await?;
        }
        // This id is written into logs and traces. That of the change must not be there, because an API key is computed
        // from the id of the change that makes it.
        let id = new_call_id();
        let mut redrawn = false;
        loop {
            // Ids are in order of time. The metadata service keeps the result of each request for a while, and that is
            // cheaper if new rows stand next to each other.
            let request_id = RequestId::generate(&SystemClock::default(), &OsEntropy);
            let mutation = v1::Mutation {
                request_id: request_id.to_vec().into(),
                seen_position: self.servers.seen(),
                ..Default::default()
            };
            let request = build(mutation);
            let (outcome, ambiguous) = self.attempts(dials, &deadline, &id, &request, answer).await;
            match outcome {
                // The service has made no change under this id, so a new id is safe. That is tried once.
                Err(error) if error.code == ErrorCode::RequestTooOld && !ambiguous && !redrawn => {
                    redrawn = true;
                    self.learn_position(dials, &deadline).await?;
                }
                Err(error)
                    if ambiguous && (error.is_retryable() || error.code == ErrorCode::RequestTooOld) =>
                {
                    let message = format!("{}; whether the change was made is not known", error.message);
                    return Err(
                        DfsError::new(ErrorCode::UnknownOutcome, message).with_reason(&error.advice().reason)
                    );
                }
                other => return other,
            }
        }
    }

    async fn learn_position(&self, dials: &Dials, deadline: &Deadline) -> Result<()> {
        let id = new_call_id();
        let request = Encoded::of(&v1::ListBucketsRequest { cursor: String::new(), limit: 1 });
        let mut buckets = v1::ListBucketsResponse::default();
        let refusal = match self.attempts(dials, deadline, &id, &request, &mut buckets).await.0 {
            Ok(()) => return Ok(()),
            Err(error) if error.code == ErrorCode::PermissionDenied => error,
            Err(error) => return Err(error),
        };
        // Callers without a credential may not list buckets, but some may write. Only gateways bring them, and a gateway
        // may ask this for itself.
        let request = v1::FindCorsRequest::default();
        let answer = ask(dials, &self.servers, deadline, request).await.map_err(|_| refusal)?;
        self.servers.has_shown(answer.position);
        Ok(())
    }

    /// All tries of a call are one span in a trace. Without traces, a gateway logs them in the span of its caller's request.
    fn attempts<'a>(
        &'a self,
        dials: &'a Dials,
        deadline: &'a Deadline,
        request_id: &'a str,
        request: &'a Encoded,
        answer: &'a mut dyn AnyAnswer,
    ) -> impl Future<Output = (Result<()>, bool)> + 'a {
        let span = match self.is_of_gateway() && !traces::on() {
            true => Span::none(),
            false => {
                tracing::info_span!("call", otel.name = request.name(), otel.kind = "client", request_id)
            }
        };
        self.try_until(dials, deadline, request_id, request, answer).instrument(span)
    }

    /// Tries until an answer is final or the deadline has passed. A try that is late goes on while the next one asks
    /// another server, and the first answer counts: the server may only be slow, or wait for a leader by itself. The flag says
    /// whether some try may have made the change although no answer came.
    async fn try_until(
        &self,
        dials: &Dials,
        deadline: &Deadline,
        request_id: &str,
        request: &Encoded,
        answer: &mut dyn AnyAnswer,
    ) -> (Result<()>, bool) {
        let mut backoff = Backoff::new();
        let mut ambiguous = false;
        let mut attempt = 0;
        let mut authorization = match self.authorization(dials, deadline).await {
            Ok(authorization) => authorization,
            Err(error) => return (Err(error), false),
        };
        let mut replaced = false;
        let slot = pin!(None);
        let mut tries = Tries::new(slot);
        // The places of the addresses that have not answered yet, and the newest of them if it is not late yet.
        let mut asked: Vec<usize> = Vec::new();
        let mut newest = None;
        let mut next = Instant::now();
        let mut last = None;
        loop {
            let remaining = deadline.remaining();
            if remaining.is_zero() {
                return (Err(last.unwrap_or_else(|| unserved(no_answer()))), ambiguous || !asked.is_empty());
            }
            let may_ask = asked.len() < self.servers.count().max(2);
            // One timer for the next try and for the deadline.
            let end = Instant::now() + remaining;
            let wake = if may_ask { next.min(end) } else { end };
            tokio::select! {
                biased;
                ended = tries.next_ended() => {
                    let Ended { place, address, is_silent, outcome } = ended;
                    asked.retain(|other| *other != place);
                    newest = newest.filter(|other| *other != place);
                    let position =
                        outcome.and_then(|found| answer.set(found).map_err(|status| judge(&status)));
                    let error = match position {
                        Ok(position) => {
                            self.servers.has_answered(address, position);
                            return (Ok(()), ambiguous);
                        }
                        // The call was not run. The clock of this machine may be wrong, or the session has ended.
                        Err(Verdict::Final(error)) if error.code == ErrorCode::Unauthenticated && !replaced => {
                            replaced = true;
                            let other =
                                self.credential.instead_of(&authorization, dials, &self.servers, deadline);
                            match other.await {
                                Ok(Some(other)) => authorization = other,
                                Ok(None) => return (Err(error), ambiguous),
                                Err(error) => return (Err(error), ambiguous),
                            }
                            next = Instant::now();
                            continue;
                        }
                        Err(Verdict::Final(error)) => return (Err(error), ambiguous),
                        // Every member would say the same, and the reader must learn of it before it acts on a listing.
                        Err(Verdict::NotRun(error)) if request.name() == "ListChanges" && crate::watch::is_suspended(&error) => {
                            return (Err(error), ambiguous);
                        }
                        Err(Verdict::NotRun(error)) => error,
                        Err(Verdict::Ambiguous(error)) => {
                            ambiguous = true;
                            error
                        }
                    };
                    self.servers.leave(place);
                    if is_silent {
                        self.servers.silence();
                    }
                    tracing::debug!(address, request_id, attempt, code = %error.code, error = %error.message, "call failed");
                    last = Some(unserved(error).context(format!("metadata server {address} (attempt {attempt})")));
                    // Another address may answer at once, so there is a pause only when all of them have failed.
                    let pause = backoff.pause();
                    let all_failed = (attempt as usize).is_multiple_of(self.servers.count()) || attempt > 8;
                    next = Instant::now() + if all_failed { pause } else { Duration::ZERO };
                }
                () = due(wake) => {
                    if !may_ask || next > end {
                        continue;
                    }
                    if let Some(late) = newest {
                        // It may have been run.
                        ambiguous = true;
                        dials.suspect_metadata(&self.servers.address(late));
                        self.servers.leave(late);
                        self.servers.silence();
                    }
                    let place = self.servers.next_place(&asked);
                    let address = self.servers.address(place);
                    let is_doubtful = self.servers.is_doubtful(&address);
                    let time = attempt_time(remaining);
                    let mut message = outgoing(request.message.clone(), request_id);
                    set_timeout(&mut message, time);
                    message.metadata_mut().insert("authorization", authorization.clone());
                    tries.push(self.attempt(dials, place, address, request, message, time));
                    asked.push(place);
                    newest = Some(place);
                    attempt += 1;
                    next = Instant::now() + if is_doubtful { DOUBTFUL } else { LATE };
                }
            }
        }
    }

    async fn attempt(
        &self,
        dials: &Dials,
        place: usize,
        address: String,
        request: &Encoded,
        mut message: Request<Bytes>,
        time: Duration,
    ) -> Ended {
        let (channel, _load) = match dials.least_busy_metadata(&address) {
            Ok(chosen) => chosen,
            Err(error) => {
                return Ended { place, address, is_silent: true, outcome: Err(Verdict::NotRun(error)) };
            }
        };
        if self.plain_http {
            message.metadata_mut().as_mut().insert(PLAIN_HTTP, HeaderValue::from_static("1"));
        }
        name_caller(&mut message, self.caller_address);
        if self.servers.wants_members() {
            message.metadata_mut().insert(members::HEADER, MetadataValue::from_static("wanted"));
        }
        let answer = timeout(time, request.send(channel, message)).await;
        if let (Some(signed), Ok(answer)) = (self.signed(), &answer) {
            signed.learn(answer.as_ref().map_or_else(Status::metadata, Response::metadata));
        }
        let (is_silent, outcome) = match answer {
            Ok(Ok(answer)) => {
                let named = answer.metadata().get(members::HEADER).and_then(|text| text.to_str().ok());
                if let Some(text) = named {
                    self.servers.learn(&members::from_header(text));
                }
                (false, Ok(answer.into_inner()))
            }
            Ok(Err(status)) => (found_no_member(&status), Err(judge(&status))),
            Err(_) => (true, Err(Verdict::Ambiguous(no_answer()))),
        };
        Ended { place, address, is_silent, outcome }
    }
}

fn no_answer() -> DfsError {
    DfsError::new(ErrorCode::Timeout, "no answer in time")
}
