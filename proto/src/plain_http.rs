//! The header with which a gateway marks each call that it makes for a caller without TLS. It becomes
//! `RequestFacts.plain_http`. It is no part of a ticket, because callers with an API key have none.

/// Only its presence counts, and only from a gateway.
pub const HEADER: &str = "dfs-plain-http";
