//! The header with which a gateway names the IP address of the browser for which it calls. Login limits, bucket policies and
//! the audit log then see that address.

/// It counts only from a gateway.
pub const HEADER: &str = "dfs-caller-address";
