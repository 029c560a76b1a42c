//! The values that REST and dfsctl write differently. Programs rely on both forms.

use chrono::{DateTime, SecondsFormat, Utc};
use dfs_types::{Actions, PrincipalId};

use crate::Access;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Times have milliseconds, a missing time is null, and Raft ids are decimal.
    Rest,
    /// Times have seconds, a missing time is `-`, and Raft ids are hexadecimal.
    Dfsctl,
}

impl Dialect {
    pub(crate) fn time(self, unix_ms: u64) -> String {
        let seconds = match self {
            Self::Rest => SecondsFormat::Millis,
            Self::Dfsctl if unix_ms == 0 => return "-".to_owned(),
            Self::Dfsctl => SecondsFormat::Secs,
        };
        let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
        time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(seconds, true)
    }

    pub(crate) fn time_if_any(self, unix_ms: u64) -> Option<String> {
        (unix_ms > 0).then(|| self.time(unix_ms))
    }

    pub(crate) fn optional_time(self, unix_ms: u64) -> Option<String> {
        (unix_ms > 0 || self == Self::Dfsctl).then(|| self.time(unix_ms))
    }

    /// For a set of actions that is no level REST has null, and dfsctl a word.
    pub(crate) fn access(self, actions: u32) -> Option<&'static str> {
        let name = Actions::from_bits(actions).map_or("some", Actions::name);
        (self == Self::Dfsctl || Access::of(actions).is_some()).then_some(name)
    }

    pub(crate) fn raft_id(self, id: u64) -> String {
        match self {
            Self::Rest => id.to_string(),
            Self::Dfsctl => format!("{id:016x}"),
        }
    }
}

/// Ids of all kinds are printed as UUIDs. Empty where a message has none.
pub(crate) fn id(bytes: &[u8]) -> String {
    PrincipalId::from_slice(bytes).map_or_else(|_| String::new(), |id| id.to_string())
}

pub(crate) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
