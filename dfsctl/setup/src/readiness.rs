//! Reads the body of a server's `/ready`.

use dfs_proto::older_servers;
use serde_json::Value;

/// The stable word for why this component is not ready. None if it is ready.
pub(crate) fn code<'b>(body: &'b Value, component: &str) -> Option<&'b str> {
    let inferred = || Some(older_servers::readiness_code(body["reasons"][component].as_str()?));
    body["codes"][component].as_str().or_else(inferred)
}
