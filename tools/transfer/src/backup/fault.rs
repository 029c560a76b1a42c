//! Tells the fault of one object, which must not stop the others, from that of the server or the credentials, which must.

use std::cell::Cell;

use tool_kit::CliError;

use crate::s3_remote::S3Error;

/// After so many faults without a success between them, the server is suspected.
const MAX_STREAK: u64 = 32;

/// Codes with which a server refuses every request alike.
const GENERAL_CODES: [&str; 10] = [
    "AllAccessDisabled",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "NoSuchBucket",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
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

/// Whether the error reads as if all requests got it. A front end can also give it for one object.
pub(super) fn looks_general(error: &S3Error) -> bool {
    GENERAL_CODES.contains(&error.code.as_str())
        || error.status.is_some_and(|status| status.is_redirection() || matches!(status.as_u16(), 401 | 407))
}

impl From<S3Error> for ObjectFault {
    fn from(error: S3Error) -> Self {
        let kind =
            if error.retryable || error.status.is_none() { FaultKind::Failing } else { FaultKind::Refused };
        Self { kind, error: error.into() }
    }
}

impl From<ObjectFault> for CliError {
    fn from(fault: ObjectFault) -> Self {
        fault.error
    }
}

/// Counts the faults since the last success, over concurrent requests.
#[derive(Default)]
pub(super) struct FaultStreak {
    count: Cell<u64>,
    known: u64,
}

impl FaultStreak {
    /// For a run that meets `known` bad objects again, perhaps with no good one between them.
    pub fn beyond(known: u64) -> Self {
        Self { known, ..Self::default() }
    }

    fn limit(&self) -> u64 {
        self.known.saturating_add(MAX_STREAK)
    }

    pub fn reset(&self) {
        self.count.set(0);
    }

    /// True when the streak is full. Then the next one begins.
    pub fn add(&self) -> bool {
        self.count.set((self.count.get() + 1) % self.limit());
        self.count.get() == 0
    }

    /// Passes the outcome of a request on, but ends the run at a full streak.
    pub fn check<T>(&self, outcome: Result<T, ObjectFault>) -> ObjectResult<T> {
        if outcome.is_ok() {
            self.reset();
        }
        match outcome {
            Err(fault) if self.add() => Err(in_context(
                &format!("the S3 server failed for {} objects in a row", self.limit()),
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

    use super::*;

    fn error(status: u16, code: &str) -> S3Error {
        S3Error {
            request: "GET x".into(),
            status: StatusCode::from_u16(status).ok(),
            code: code.into(),
            message: String::new(),
            retryable: status >= 500,
        }
    }

    #[test]
    fn only_what_concerns_all_objects_looks_general() {
        let kind = |status, code| {
            Some(error(status, code))
                .filter(|error| !looks_general(error))
                .map(|error| ObjectFault::from(error).kind)
        };
        assert_eq!(kind(403, "AccessDenied"), Some(FaultKind::Refused));
        assert_eq!(kind(403, "InvalidObjectState"), Some(FaultKind::Refused));
        assert_eq!(kind(500, "InternalError"), Some(FaultKind::Failing));
        assert_eq!([kind(403, "InvalidAccessKeyId"), kind(404, "NoSuchBucket"), kind(307, "")], [None; 3]);
    }

    #[test]
    fn a_success_ends_a_streak_and_known_faults_lengthen_it() {
        for known in [0, 40] {
            let streak = FaultStreak::beyond(known);
            let goes_on = || streak.check::<()>(Err(error(403, "AccessDenied").into())).is_ok();
            assert!((1..MAX_STREAK + known).all(|_| goes_on()));
            assert!(streak.check(Ok(())).is_ok());
            assert!((1..MAX_STREAK + known).all(|_| goes_on()));
            assert!(!goes_on());
        }
    }
}
