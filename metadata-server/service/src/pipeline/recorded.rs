//! Records each operation for the audit log: `Operations::execute` calls this around every one.
//!
//! A change has its record in the command, and apply writes it. What changed nothing, and what was refused, is recorded
//! here, before the answer goes out. That includes calls that never become an operation, because they cannot be read or
//! their user takes too much of this server. Refusals of strangers are counted where they are answered
//! (`crate::audit::origin`).

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use dfs_proto::status::{refusal_in, to_status};
use dfs_proto::v1::begin_deferred::End;
use dfs_proto::v1::command::Kind;
use dfs_proto::{About, v1};
use dfs_types::ids::from_hex;
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use metadata_core::audit::{Rule, Subject};
use metadata_core::authz::EVERYONE;
use metadata_core::query::UploadView;
use metadata_core::rights::{Operation, Right};
use server_kit::middleware::Next;
use server_kit::request_id::RequestIdText;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use transport::BodyLimits;

use super::call::{Call, Who};
use super::methods::Method;
use super::operation::AnyOperation;
use super::session::{Session, path_in};
use super::{Operations, auth};
use crate::audit::origin;
use crate::audit::refusals::{Refusal, SERVER, address_bytes};
use crate::handlers::users::api_keys::hide_request_text;

/// A call that has used up its time may take so much longer, so that its refusal is recorded.
const RECORD_LIMIT: Duration = Duration::from_secs(1);
/// Of a path that nobody has checked.
const MOST_PATH_BYTES: usize = 255;

/// What is known of a call until it is recorded.
pub struct Noted {
    operation: &'static str,
    about: About,
    address: Option<IpAddr>,
    /// None: there is no call.
    request_id: Option<RequestIdText>,
    /// The path, if the request named the file by an id.
    path: OnceLock<String>,
    /// The file that an upload makes if its name is free.
    new_file: OnceLock<Bytes>,
    /// Of the version that this call writes, for its event.
    pub(crate) sealed_headers: OnceLock<Bytes>,
    /// No record is needed: a command has it, or this continues another call.
    is_recorded: AtomicBool,
}

impl Noted {
    pub(super) fn new(call: &Call, request: &dyn AnyOperation) -> Arc<Self> {
        Arc::new(Self::of_method(call, request.method(), request.about()))
    }

    /// For a session that serves no call, of which nothing is recorded.
    pub(super) fn without_call() -> Arc<Self> {
        Arc::new(Self {
            operation: "",
            about: About::default(),
            address: None,
            request_id: None,
            path: OnceLock::new(),
            new_file: OnceLock::new(),
            sealed_headers: OnceLock::new(),
            is_recorded: AtomicBool::new(true),
        })
    }

    fn of_method(call: &Call, method: Method, about: About) -> Self {
        let noted = Self::of(call, method.as_str(), about);
        match method {
            // No disk may have the id from which an API key is computed, or with which one gets the secret of an S3 key.
            Method::CreatePrincipal
            | Method::CreateApiKey
            | Method::CreateS3Key
            | Method::CreateS3KeyWithPolicy
            | Method::InviteUser => {
                Self { request_id: RequestIdText::parse(&hide_request_text(noted.request_id())), ..noted }
            }
            _ => noted,
        }
    }

    fn of(call: &Call, operation: &'static str, about: About) -> Self {
        Self {
            operation,
            about,
            address: call.from,
            request_id: Some(call.request_id.clone()),
            path: OnceLock::new(),
            new_file: OnceLock::new(),
            sealed_headers: OnceLock::new(),
            is_recorded: AtomicBool::new(false),
        }
    }

    /// Of a request whose body was not read.
    fn unread(call: &Call, path: &str) -> Self {
        if let Some(method) = path.strip_prefix("/dfs.v1.Metadata/").and_then(Method::from_name) {
            return Self::of_method(call, method, About::default());
        }
        let path = &path[..path.floor_char_boundary(MOST_PATH_BYTES)];
        Self::of(call, "Call", About { details: format!("request={path:?}"), ..Default::default() })
    }

    pub fn is_about(&self, path: impl FnOnce() -> String) {
        if self.about.path.is_empty() {
            self.path.get_or_init(path);
        }
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub fn continues(&self) {
        self.is_recorded.store(true, Ordering::Relaxed);
    }

    fn path(&self) -> &str {
        self.path.get().unwrap_or(&self.about.path)
    }

    fn request_id(&self) -> &str {
        self.request_id.as_ref().map_or("", RequestIdText::as_str)
    }

    /// For a record whose request id, if it has one, is `id`.
    fn asked(&self, id: &[u8]) -> v1::Asked {
        let path = self.path().to_owned();
        let text = self.request_id();
        let is_hex_of_id = from_hex::<16>(text).is_some_and(|own| own == id)
            && !text.bytes().any(|byte| byte.is_ascii_uppercase());
        let request_id = if is_hex_of_id { String::new() } else { text.to_owned() };
        v1::Asked {
            operation: self.operation.to_owned(),
            path,
            details: self.about.details.clone(),
            address: self.address.map_or_else(Bytes::new, address_bytes),
            request_id,
        }
    }

    fn record(&self, call: &Call, error: Option<&DfsError>, unix_ms: u64) -> v1::AuditRecord {
        // The three ids share one buffer. Each by itself would take an allocation, and another when it is encoded.
        let mut ids = BytesMut::with_capacity(3 * 16);
        let mut shared = |id: &[u8; 16]| {
            ids.extend_from_slice(id);
            ids.split().freeze()
        };
        // Ids of our clients have 16 bytes, and take less room like this.
        let id = from_hex::<16>(self.request_id()).map_or_else(Bytes::new, |id| shared(&id));
        let mut record = v1::AuditRecord {
            unix_ms,
            asked: Some(self.asked(&id)),
            request_id: id,
            error: error.map_or(0, |error| error.code as u32),
            ..Default::default()
        };
        match &call.who {
            Who::Principal(principal, credential) => {
                record.principal_id = shared(&principal.0);
                // The first API key of a principal is not named.
                if credential.0 != principal.0 {
                    record.credential_id = shared(&credential.0);
                }
            }
            Who::Node(node) => record.node_id = node.to_string(),
        }
        record
    }
}

/// What an operation that was done leaves to record.
fn is_access(method: Method) -> bool {
    match method.right() {
        // Of a deferred upload. Otherwise their commands have the record.
        _ if matches!(method, Method::InitUpload | Method::AbortUpload) => true,
        // Looking at files, at users and their keys, and orders that need no command.
        Some(Right::Read | Right::Administer | Right::Account) => true,
        // The figures of the cluster, and steps of an upload that change nothing.
        Some(Right::Observe | Right::Write | Right::Internal) => false,
        None => method == Method::RegisterNode,
    }
}

impl Operations {
    /// Refuses administrators what could not be recorded. Users go on reading and writing: their changes are recorded with the
    /// changes themselves.
    pub(super) fn must_be_recorded(&self, method: Method) -> Result<(), DfsError> {
        if method.right() == Some(Right::Administer) && self.parts.audit.is_failing() {
            return Err(self.not_recorded());
        }
        Ok(())
    }

    fn not_recorded(&self) -> DfsError {
        let (name, consensus) = (&self.parts.name, &self.parts.consensus);
        if let Err(error) = consensus.ensure_not_read_only() {
            return error;
        }
        // The only one has no successor, and on a read-only disk it would not start again.
        let is_alone = consensus.member_names().len() == 1;
        let or_stop = if is_alone { "" } else { ", or stop the server, and another one takes over" };
        let message = format!(
            "the audit log of metadata server {name} cannot be written, so nothing is done for administrators: \
             give its disk more room, or repair the disk if it has become read-only{or_stop}"
        );
        DfsError::new(ErrorCode::NoSpace, message)
    }

    /// Records the outcome of an operation, and gives back the answer when the record is written.
    pub(super) async fn recorded(
        &self,
        call: &Call,
        method: Method,
        noted: &Noted,
        answer: Result<Bytes, DfsError>,
    ) -> Result<Bytes, DfsError> {
        // Strangers must not be able to push out other records. `use_link` counts what they fetch.
        if call.by_link {
            return answer;
        }
        let error = answer.as_ref().err();
        let done = noted.is_recorded.load(Ordering::Relaxed);
        match error.map(|error| error.code) {
            None if done || !is_access(method) => return answer,
            // Another member will run it, or nobody; and who has no good credential is counted as a stranger.
            Some(ErrorCode::Unavailable | ErrorCode::Unauthenticated) => return answer,
            _ => {}
        }
        if let (Who::Node(node), Some(_)) = (&call.who, error) {
            // A server that is refused asks again each second.
            self.parts.audit.refused(Refusal::new(call.from, SERVER, node.as_str()));
            return answer;
        }
        let written = self.write_record(call, noted, error).await;
        let must = matches!(method.right(), Some(Right::Administer | Right::Account));
        if !written && must && answer.is_ok() {
            return Err(self.not_recorded());
        }
        answer
    }

    /// False: it could not be written.
    async fn write_record(&self, call: &Call, noted: &Noted, error: Option<&DfsError>) -> bool {
        if error.is_some() {
            origin::refusal_is_recorded();
        }
        if call.principal() == EVERYONE {
            let code = error.map(|error| error.code);
            self.parts.audit.refused(Refusal::of_stranger(call.from, noted.operation, noted.path(), code));
            return true;
        }
        let record = noted.record(call, error, self.parts.clock.unix_millis());
        // A disk that hangs must not hang the call.
        let until = call.deadline.max(Instant::now() + RECORD_LIMIT);
        timeout_at(until, self.parts.audit.record(record)).await.unwrap_or(false)
    }

    /// Runs a request whose body may take only so much time and memory. No operation sees a call whose body takes more,
    /// so its refusal is recorded here. So is that of a request which cannot be read, or asks for no operation.
    ///
    /// # Errors
    /// Those of [`BodyLimits::run`].
    pub async fn run_bounded<F: Future<Output = Response>>(
        &self,
        bodies: &BodyLimits,
        call: Option<&Call>,
        request: Request,
        next: impl FnOnce(Request) -> F,
    ) -> Result<Response, DfsError> {
        let uri = request.uri().clone();
        let answer = bodies.run_with(request, call.map(Call::takes_places_of), next).await;
        let Some(call) = call.filter(|call| !call.by_link) else { return answer };
        let unrecorded = match &answer {
            Err(error) => Some(error.code),
            Ok(response) => refusal_in(response).filter(|_| !origin::has_record() && !self.has_ended(call)),
        };
        if let Some(code) = unrecorded {
            self.record_unread(call, uri.path(), code).await;
        }
        answer
    }

    /// Boxed, because it is rare and would be a part of the future of every call.
    fn record_unread<'a>(&'a self, call: &'a Call, path: &str, code: ErrorCode) -> BoxFuture<'a, bool> {
        let noted = Noted::unread(call, without_values(path));
        Box::pin(async move { self.write_record(call, &noted, Some(&DfsError::new(code, ""))).await })
    }

    /// Whether the credential has expired or was revoked. Such a caller is a stranger, whose refusals are only counted.
    fn has_ended(&self, call: &Call) -> bool {
        // The credential is checked first, so it does not matter which operation this asks about.
        auth::require_here(self, call, Operation::Metrics)
            .is_err_and(|error| error.code == ErrorCode::Unauthenticated)
    }
}

/// The method of gRPC, or the first part of a path of REST. The rest may be a secret: people put a whole key where its id
/// belongs, or send a share link to the wrong port.
fn without_values(path: &str) -> &str {
    let second_slash = path.match_indices('/').nth(1).filter(|_| !path.starts_with("/dfs.v1."));
    second_slash.map_or(path, |(at, _)| &path[..at])
}

/// What a command does to a file, for the alarms.
pub(super) enum Touch {
    Delete,
    /// The id that the file has if the name was free.
    Write(Bytes),
    Nothing,
}

impl Session {
    /// What apply records with a command of this request.
    pub fn asked(&self, request_id: &[u8]) -> v1::Asked {
        self.noted.asked(request_id)
    }

    /// The upload with which this call goes on.
    pub(crate) fn note_upload(&self, upload: &UploadView) {
        let bucket = upload.bucket.as_ref().map_or("", |bucket| &bucket.name);
        self.noted.is_about(|| path_in(bucket, &upload.key));
        let _ = self.noted.new_file.set(upload.file_id.clone());
    }

    pub(super) fn touch(&self, kind: &Kind) -> Touch {
        match kind {
            Kind::DeleteFile(_) => Touch::Delete,
            Kind::PutInline(put) => Touch::Write(put.file_id.clone()),
            Kind::CopyFile(copy) => Touch::Write(copy.file_id.clone()),
            Kind::CommitUpload(_)
            | Kind::BeginDeferred(v1::BeginDeferred { end: Some(End::Commit(_)), .. }) => {
                self.noted.new_file.get().cloned().map_or(Touch::Nothing, Touch::Write)
            }
            _ => Touch::Nothing,
        }
    }

    /// A command was applied, and has its record.
    pub(super) fn changed(&self, touch: Touch, result: &v1::CommandResult) {
        self.noted.continues();
        let rule = match touch {
            _ if result.replayed => return,
            Touch::Delete => Rule::Deletes,
            Touch::Write(new) if new != result.file_id => Rule::Overwrites,
            Touch::Write(_) | Touch::Nothing => return,
        };
        if let Ok(user) = self.principal_id() {
            self.parts().audit.happened(rule, Subject::User(user), 1);
        }
    }
}

/// Middleware for `Recovery`, whose calls are no operations of the table. It checks the right before the body is read, by the
/// state of this server alone. It bounds the request, and records each call when its answer begins.
pub async fn whole_call(
    State((operations, bodies)): State<(Operations, BodyLimits)>,
    request: Request,
    next: Next,
) -> Response {
    // Names of methods, and not what somebody types.
    let (name, operation) = match request.uri().path().rsplit('/').next() {
        Some("Survey") => ("Survey", Operation::Recover),
        Some("Recover") => ("Recover", Operation::Recover),
        Some("Backup") => ("Backup", Operation::Backup),
        Some("Restore") => ("Restore", Operation::Restore),
        _ => return Status::unimplemented("").into_http(),
    };
    let call = match Call::of(request.extensions()) {
        Ok(call) => call,
        Err(error) => return to_status(&error).into_http(),
    };
    let answer = match auth::require_here(&operations, &call, operation) {
        Err(error) => Err(error),
        // A backup that is restored takes as long as its bytes need.
        Ok(()) if operation == Operation::Restore => Ok(next.run(request).await),
        Ok(()) => bodies.run(request, next, Some(call.principal())).await,
    };
    let error = answer.as_ref().map_or_else(|error| Some(error.clone()), error_in);
    let noted = Noted::of(&call, name, About::default());
    // These calls help when a disk is full or a majority is lost, so they are not refused.
    operations.write_record(&call, &noted, error.as_ref()).await;
    answer.unwrap_or_else(|error| to_status(&error).into_http())
}

/// What the audit log says of an answer of gRPC.
fn error_in(response: &Response) -> Option<DfsError> {
    match response.headers().get("grpc-status")?.as_bytes() {
        b"0" => None,
        b"7" => Some(DfsError::new(ErrorCode::PermissionDenied, "")),
        _ => Some(DfsError::new(ErrorCode::FailedPrecondition, "")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::{CredentialId, PrincipalId};

    #[test]
    fn a_request_id_is_kept_as_text_unless_its_bytes_spell_it() {
        let who = Who::Principal(PrincipalId([1; 16]), CredentialId([1; 16]));
        let (lower, upper) = ("ab".repeat(16), "AB".repeat(16));
        for (text, bytes, kept) in [(&lower[..], 16, ""), (&upper[..], 16, &upper[..]), ("r-7", 0, "r-7")] {
            let call =
                Call { request_id: RequestIdText::parse(text).unwrap(), ..Call::new(who.clone(), None) };
            let record = Noted::of(&call, "Stat", About::default()).record(&call, None, 5);
            assert_eq!((record.request_id.len(), &record.asked.unwrap().request_id[..]), (bytes, kept));
        }
    }

    #[test]
    fn a_request_that_was_not_read_is_named_by_its_path() {
        let call = Call::new(Who::Principal(PrincipalId([1; 16]), CredentialId([1; 16])), None);
        let refusal = DfsError::new(ErrorCode::Overloaded, "too many requests are being received");
        let long = format!("/buckets/{}", "%C3%A4".repeat(1000));
        for (path, operation, details) in [
            ("/dfs.v1.Metadata/PutInline", "PutInline", String::new()),
            ("/buckets/PutInline", "Call", "request=\"/buckets/PutInline\"".to_owned()),
            (long.as_str(), "Call", format!("request={:?}", &long[..MOST_PATH_BYTES])),
        ] {
            let record = Noted::unread(&call, path).record(&call, Some(&refusal), 5);
            let asked = record.asked.unwrap();
            assert_eq!((asked.operation.as_str(), asked.details), (operation, details));
            assert_eq!(record.error, ErrorCode::Overloaded as u32);
            assert_eq!(record.principal_id[..], [1; 16]);
        }
    }
}
