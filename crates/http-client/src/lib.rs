//! The HTTP/1.1 client of all programs. It follows no redirect, reads no proxy from the environment, and retries no request that
//! was sent.
//!
//! - [`Connection`]: one stream that the caller has dialed, for those who check the address or the identity themselves.
//! - `HttpClient`: a pool that dials by URL. It and `TrustRoots` need the feature `external`.

mod connection;
#[cfg(feature = "external")]
mod connector;
#[cfg(feature = "external")]
mod pool;
#[cfg(feature = "external")]
mod tls;

pub use connection::{Connection, read_body, read_into, send_once};
pub use hyper::body::Incoming;
#[cfg(feature = "external")]
pub use {
    connector::{Proxy, Stream},
    pool::{HttpClient, PoolLimits},
    rustls::ClientConfig,
    tls::{TrustRoots, start_tls},
};

/// For requests of servers to webhooks and identity providers.
pub const USER_AGENT: &str = concat!("distribute/", env!("CARGO_PKG_VERSION"));
