//! Errors as gRPC statuses. Our own clients also find the whole error in the trailer `dfs-error-bin`, as an
//! `ErrorDetail`.

use dfs_types::{DfsError, ErrorCode};
use prost::Message;
use tonic::codegen::http::Response;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::v1;

/// The trailer that carries an encoded [`v1::ErrorDetail`].
pub const ERROR_TRAILER: &str = "dfs-error-bin";

/// The gRPC code for clients that do not read our trailer.
pub fn grpc_code(code: ErrorCode) -> Code {
    use ErrorCode as E;
    match code {
        E::InvalidArgument | E::InvalidName => Code::InvalidArgument,
        E::LimitExceeded | E::NoSpace | E::Overloaded | E::QuotaExceeded => Code::ResourceExhausted,
        E::Unauthenticated => Code::Unauthenticated,
        E::PermissionDenied | E::ReceiptRefused | E::GrantRefused => Code::PermissionDenied,
        E::BucketNotFound
        | E::NotFound
        | E::UploadNotFound
        | E::NodeNotFound
        | E::ChunkNotFound
        | E::PrincipalNotFound => Code::NotFound,
        E::AlreadyExists => Code::AlreadyExists,
        E::VersionMismatch
        | E::BucketNotEmpty
        | E::ChunksMissing
        | E::ManifestMismatch
        | E::RequestTooOld
        | E::NodeConflict
        | E::AccessListsOff
        | E::CursorExpired
        | E::FailedPrecondition => Code::FailedPrecondition,
        E::NotEnoughNodes | E::Unavailable => Code::Unavailable,
        E::Integrity | E::Inconsistent => Code::DataLoss,
        E::Timeout => Code::DeadlineExceeded,
        E::UnknownOutcome => Code::Unknown,
        E::Unimplemented => Code::Unimplemented,
        E::Internal | E::Io => Code::Internal,
    }
}

pub fn to_status(error: &DfsError) -> Status {
    let mut trailers = MetadataMap::new();
    let detail = v1::ErrorDetail::from(error).encode_to_vec();
    trailers.insert_bin(ERROR_TRAILER, MetadataValue::from_bytes(&detail));
    Status::with_metadata(grpc_code(error.code), error.message.clone(), trailers)
}

/// Whether the other end has closed the connection with ENHANCE_YOUR_CALM, as h2 does when a slow server finds many cancelled calls
/// waiting. tonic reports that with the code of an exceeded limit, but it says nothing about this call.
pub fn is_connection_overload(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted && std::error::Error::source(status).is_some()
}

/// The error that a status stands for. If it has our trailer, it is the same error. Else only its gRPC code and
/// message are known.
pub fn from_status(status: &Status) -> DfsError {
    let ours = status
        .metadata()
        .get_bin(ERROR_TRAILER)
        .and_then(|value| value.to_bytes().ok())
        .and_then(|bytes| v1::ErrorDetail::decode(bytes).ok());
    if let Some(detail) = ours {
        return detail.into();
    }
    let code = match status.code() {
        Code::InvalidArgument | Code::OutOfRange => ErrorCode::InvalidArgument,
        Code::NotFound => ErrorCode::NotFound,
        Code::AlreadyExists => ErrorCode::AlreadyExists,
        Code::PermissionDenied => ErrorCode::PermissionDenied,
        Code::Unauthenticated => ErrorCode::Unauthenticated,
        _ if is_connection_overload(status) => ErrorCode::Unavailable,
        Code::ResourceExhausted => ErrorCode::LimitExceeded,
        Code::FailedPrecondition => ErrorCode::FailedPrecondition,
        Code::DeadlineExceeded => ErrorCode::Timeout,
        Code::Unimplemented => ErrorCode::Unimplemented,
        Code::DataLoss => ErrorCode::Integrity,
        Code::Internal => ErrorCode::Internal,
        Code::Ok | Code::Cancelled | Code::Unknown | Code::Aborted | Code::Unavailable => {
            ErrorCode::Unavailable
        }
    };
    let message = match status.message() {
        // gRPC says nothing more about a method that a server does not have.
        "" if code == ErrorCode::Unimplemented => {
            "the server does not know this call: it is of an older release"
        }
        message => message,
    };
    DfsError::new(code, message)
}

/// Why the head of this answer, of gRPC or of REST, refuses its request. None: it was done, or the server has failed.
pub fn refusal_in<B>(response: &Response<B>) -> Option<ErrorCode> {
    let Some(status) = Status::from_header_map(response.headers()) else {
        return match response.status().as_u16() {
            401 => Some(ErrorCode::Unauthenticated),
            403 => Some(ErrorCode::PermissionDenied),
            404 => Some(ErrorCode::NotFound),
            409 | 412 => Some(ErrorCode::FailedPrecondition),
            413 | 414 | 431 => Some(ErrorCode::LimitExceeded),
            429 => Some(ErrorCode::Overloaded),
            other => (400..500).contains(&other).then_some(ErrorCode::InvalidArgument),
        };
    };
    let is_ours = response.headers().contains_key(ERROR_TRAILER);
    let code = match status.code() {
        // That is how tonic refuses a message that is too long, and one that does not decode.
        Code::OutOfRange => ErrorCode::LimitExceeded,
        Code::Internal if !is_ours => ErrorCode::InvalidArgument,
        _ => from_status(&status).code,
    };
    is_refusal(code).then_some(code)
}

/// Whether this error refuses a request. Otherwise the server has failed.
pub fn is_refusal(code: ErrorCode) -> bool {
    code.http_status() < 500 || code == ErrorCode::Unimplemented
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::error::{ChunkNeed, Need};

    #[test]
    fn every_code_survives_the_wire() {
        for code in ErrorCode::ALL {
            let error = DfsError {
                chunks: vec![ChunkNeed { index: 3, need: Need::Touch }],
                delete_marker: "7".to_owned(),
                ..DfsError::new(*code, format!("about {code}"))
            };
            assert_eq!(from_status(&to_status(&error)), error);
        }
    }

    #[test]
    fn refusals_differ_from_failures_of_the_server() {
        let rest = |status: u16| refusal_in(&Response::builder().status(status).body(()).unwrap());
        assert_eq!([200, 304, 500, 503].map(rest), [None; 4]);
        assert_eq!([400, 405, 415].map(rest), [Some(ErrorCode::InvalidArgument); 3]);
        let grpc = |status: Status| refusal_in(&status.into_http::<()>());
        let ours = |code| grpc(to_status(&DfsError::new(code, "why")));
        assert_eq!([ErrorCode::Internal, ErrorCode::Unavailable, ErrorCode::NoSpace].map(ours), [None; 3]);
        assert_eq!(ours(ErrorCode::GrantRefused), Some(ErrorCode::GrantRefused));
        assert_eq!(grpc(Status::ok("")), None);
        assert_eq!(grpc(Status::internal("it does not decode")), Some(ErrorCode::InvalidArgument));
        assert_eq!(grpc(Status::unimplemented("")), Some(ErrorCode::Unimplemented));
    }

    /// During an upgrade, people with a newer `dfsctl` got an error without a message.
    #[test]
    fn a_server_that_lacks_a_method_is_called_old() {
        let error = from_status(&Status::unimplemented(""));
        assert_eq!(error.code, ErrorCode::Unimplemented);
        assert!(error.message.contains("older release"), "{error}");
        assert_eq!(from_status(&Status::unimplemented("why")).message, "why");
    }
}
