//! Tells the fault of one object, which must not stop the others, from that of the server or the credentials, which must.

use std::cell::Cell;

use tool_kit::CliError;

use crate::s3_remote::S3Error;

/// After so many faults without a success between them, the server is suspected.
pub(super) const MAX_STREAK: u32 = 32;

/// Codes with which a server refuses every request alike.
const GENERAL_CODES: [&str; 9] = [
    "AllAccessDisabled",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "NoSuchBucket",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "UserSuspended",
];

/// The outer error ends the run. The inner one is about this object only.
pub(super) type ObjectResult<T> = Result<Result<T, ObjectFault>, CliError>;

#[derive(Debug)]
pub(super) struct ObjectFault {
    pub kind: FaultKind,
    pub error: CliError,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultKind {
    /// It is absent, or has other bytes.
    Damaged,
    /// As by a policy, or because it is archived. It may be whole.
    Refused,
    /// Errors of the server, broken responses or silence. Each of these has cost all retries.
    Failing,
}

impl ObjectFault {
    pub fn classify(error: S3Error, is_server_down: bool) -> Result<Self, CliError> {
        let is_general = (error.retryable && is_server_down)
            || GENERAL_CODES.contains(&error.code.as_str())
            || error
                .status
                .is_some_and(|status| status.is_redirection() || matches!(status.as_u16(), 401 | 407));
        if is_general {
            return Err(error.into());
        }
        let kind =
            if error.retryable || error.status.is_none() { FaultKind::Failing } else { FaultKind::Refused };
        Ok(Self { kind, error: error.into() })
    }
}

impl From<ObjectFault> for CliError {
    fn from(fault: ObjectFault) -> Self {
        fault.error
    }
}

/// Counts the faults since the last success, over concurrent requests.
#[derive(Default)]
pub(super) struct FaultStreak(Cell<u32>);

impl FaultStreak {
    pub fn reset(&self) {
        self.0.set(0);
    }

    /// True for each [`MAX_STREAK`]th fault.
    pub fn add(&self) -> bool {
        self.0.set((self.0.get() + 1) % MAX_STREAK);
        self.0.get() == 0
    }

    /// Passes the outcome of a request on, but ends the run at a full streak.
    pub fn check<T>(&self, outcome: Result<T, ObjectFault>) -> ObjectResult<T> {
        if outcome.is_ok() {
            self.reset();
        }
        match outcome {
            Err(fault) if self.add() => Err(in_context(
                &format!("the S3 server failed for {MAX_STREAK} objects in a row"),
                fault.error,
            )),
            outcome => Ok(outcome),
        }
    }
}

pub(super) fn in_context(context: &str, error: CliError) -> CliError {
    CliError { message: format!("{context}: {}", error.message), ..error }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use tool_kit::Exit;

    use super::*;

    fn classify(status: u16, code: &str, is_server_down: bool) -> Result<ObjectFault, CliError> {
        let error = S3Error {
            request: "GET x".into(),
            status: StatusCode::from_u16(status).ok(),
            code: code.into(),
            message: String::new(),
            retryable: status >= 500,
        };
        ObjectFault::classify(error, is_server_down)
    }

    #[test]
    fn only_what_concerns_all_objects_ends_a_run() {
        let kind = |status, code, down| {
            classify(status, code, down).map(|fault| fault.kind).map_err(|error| error.exit)
        };
        assert_eq!(kind(403, "AccessDenied", false), Ok(FaultKind::Refused));
        assert_eq!(kind(403, "InvalidObjectState", false), Ok(FaultKind::Refused));
        assert_eq!(kind(500, "InternalError", false), Ok(FaultKind::Failing));
        assert_eq!(kind(500, "InternalError", true), Err(Exit::Unavailable));
        assert_eq!(kind(403, "InvalidAccessKeyId", false), Err(Exit::Denied));
        assert_eq!(kind(404, "NoSuchBucket", false), Err(Exit::NotFound));
    }

    #[test]
    fn a_success_ends_a_streak() {
        let streak = FaultStreak::default();
        let goes_on = || streak.check::<()>(Err(classify(403, "AccessDenied", false).unwrap())).is_ok();
        assert!((1..MAX_STREAK).all(|_| goes_on()));
        assert!(streak.check(Ok(())).is_ok());
        assert!((1..MAX_STREAK).all(|_| goes_on()));
        assert!(!goes_on());
    }
}
