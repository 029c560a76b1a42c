//! How a command ends: exit codes of the CLI and errors that say what to do next.

use std::fmt;

use dfs_types::{Advice, DfsError, ErrorCode};

/// The code of the error when standard output was closed. It is not printed, because nobody would read it.
pub const BROKEN_PIPE: &str = "broken_pipe";

/// dfsctl's exit codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Exit {
    Ok = 0,
    /// The command failed, or did only a part.
    Failed = 1,
    Usage = 2,
    NotFound = 3,
    Conflict = 4,
    Denied = 5,
    /// Unavailable or timed out.
    Unavailable = 6,
    Integrity = 7,
    /// Ctrl-C.
    Interrupted = 130,
}

impl Exit {
    pub fn code(self) -> u8 {
        self as u8
    }
}

impl From<ErrorCode> for Exit {
    fn from(code: ErrorCode) -> Self {
        match code.exit_code() {
            0 => Exit::Ok,
            2 => Exit::Usage,
            3 => Exit::NotFound,
            4 => Exit::Conflict,
            5 => Exit::Denied,
            6 => Exit::Unavailable,
            7 => Exit::Integrity,
            _ => Exit::Failed,
        }
    }
}

/// Why a command failed: what happened, and what to do next if we know.
#[derive(Debug)]
pub struct CliError {
    pub exit: Exit,
    /// The stable word of the code, for `--output json`.
    pub code: &'static str,
    pub message: String,
    pub hint: Option<String>,
    /// The reason and the remedy that a server has sent.
    pub advice: Option<Box<Advice>>,
}

impl CliError {
    pub fn usage(message: impl Into<String>) -> Self {
        Self { exit: Exit::Usage, code: "usage", message: message.into(), hint: None, advice: None }
    }

    pub fn failed(message: impl Into<String>) -> Self {
        Self { exit: Exit::Failed, code: "failed", message: message.into(), hint: None, advice: None }
    }

    pub fn interrupted(message: impl Into<String>) -> Self {
        Self {
            exit: Exit::Interrupted,
            code: "interrupted",
            message: message.into(),
            hint: None,
            advice: None,
        }
    }

    /// As [`DfsError::reason`].
    pub fn reason(&self) -> &str {
        let reason = self.advice.as_ref().map(|advice| advice.reason.as_str());
        reason.filter(|reason| !reason.is_empty()).unwrap_or(self.code)
    }

    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Gives the error this hint if it has this code.
    pub fn hinted(error: DfsError, code: ErrorCode, hint: impl FnOnce() -> String) -> Self {
        let of_code = error.code == code;
        let error = Self::from(error);
        if of_code { error.with_hint(hint()) } else { error }
    }

    /// An I/O error of this machine. `doing` says what failed: `reading a.txt`.
    pub fn io(doing: impl fmt::Display, error: std::io::Error) -> Self {
        let (exit, code) = match error.kind() {
            std::io::ErrorKind::NotFound => (Exit::NotFound, "io"),
            std::io::ErrorKind::PermissionDenied => (Exit::Denied, "io"),
            std::io::ErrorKind::BrokenPipe => (Exit::Failed, BROKEN_PIPE),
            _ => (Exit::Failed, "io"),
        };
        Self { exit, code, message: format!("{doing}: {error}"), hint: None, advice: None }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "\n  {hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for CliError {}

impl From<DfsError> for CliError {
    fn from(error: DfsError) -> Self {
        let hint = hint(&error);
        let advice = Some(error.advice()).filter(|advice| *advice != Advice::default()).map(Box::new);
        Self { exit: error.code.into(), code: error.code.as_str(), message: error.message, hint, advice }
    }
}

impl From<transport::TransportError> for CliError {
    fn from(error: transport::TransportError) -> Self {
        DfsError::from(error).into()
    }
}

/// What a person can do about an error, if its message does not say so.
fn hint(error: &DfsError) -> Option<String> {
    // A hint for the code alone could contradict the remedy for this cause.
    if error.has_advice || !error.advice().steps.is_empty() {
        return None;
    }
    let hint = match error.code {
        ErrorCode::BucketNotFound => {
            "create it with `dfsctl bucket create NAME`; `dfsctl bucket ls` lists all buckets"
        }
        ErrorCode::Unauthenticated => {
            "name a good API key as api_key_file in dfsctl.toml, or log in with `dfsctl login`"
        }
        // Object Lock refuses with this code too, and no right helps then.
        ErrorCode::PermissionDenied => "if you lack a right, ask an administrator of the cluster for it",
        ErrorCode::VersionMismatch => "`dfsctl stat` shows what is there now",
        ErrorCode::BucketNotEmpty => {
            "`dfsctl rm -r --purge dfs://BUCKET/` deletes all its files for good, also those that were deleted and are kept"
        }
        ErrorCode::NotEnoughNodes => "`dfsctl node ls` shows which chunk servers are up",
        ErrorCode::NoSpace => "`dfsctl cluster check` says which disks are full, and how to get space",
        ErrorCode::Unavailable | ErrorCode::Timeout => {
            "is the cluster up? `dfsctl cluster status`; for a dev cluster: `dfsctl dev status`, `dfsctl dev up`. \
             If it is only slow, `--timeout 60` waits longer"
        }
        ErrorCode::UnknownOutcome => "look with `dfsctl stat` before doing it again",
        ErrorCode::Overloaded => "try again in a moment",
        _ => return None,
    };
    Some(hint.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_keeps_its_exit_code() {
        for code in ErrorCode::ALL {
            assert_eq!(Exit::from(*code).code(), code.exit_code(), "{code}");
        }
    }

    /// The hint was left out if the message had the words "log in". So it depended on how another crate worded its errors.
    #[test]
    fn advice_takes_the_place_of_the_hint_in_any_words() {
        let refused = DfsError::new(ErrorCode::Unauthenticated, "this key cannot log in");
        assert!(CliError::from(refused).hint.is_some());
        let ended =
            DfsError::new(ErrorCode::Unauthenticated, "it has ended").with_advice("begin another one");
        assert_eq!(
            CliError::from(ended.context("listing")).to_string(),
            "listing: it has ended: begin another one"
        );
    }

    /// An API key that had expired was "not one of this cluster's". If `mv -n` found the new name taken, "somebody changed
    /// it meanwhile". The message before the hint said otherwise.
    #[test]
    fn a_hint_does_not_guess_the_cause() {
        for (code, guess) in
            [(ErrorCode::Unauthenticated, "cluster's"), (ErrorCode::VersionMismatch, "changed")]
        {
            let hint = CliError::from(DfsError::new(code, "why")).hint.unwrap();
            assert!(!hint.contains(guess), "{hint}");
        }
    }
}
