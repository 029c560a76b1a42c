//! How processes of a cluster reach each other: between machines only by TLS 1.3, with one port for each server, and with an identity in
//! every server's certificate that the other side checks. Clients of gateways come through here too. `OVERVIEW.md` beside
//! this crate explains it.
//!
//! - [`identity`]: who a server is, as a SAN URI of its certificate. [`certificate`]: which of its certificates it
//!   showed, and whether that is revoked.
//! - `ca`: makes an authority for one cluster and certificates for its servers. `issuer`: the CA below it, with which
//!   the cluster signs for a `server_key`. `envelope`: a secret for a machine that joins. All need the feature `authority`.
//! - [`tls`]: the loaded certificates of this process, replaceable while it runs. `public`: what a gateway's clients get instead.
//! - [`listen`], [`serve`](mod@serve): accepting connections and serving REST and gRPC on them. `unread`: what becomes of a
//!   body that no handler has read. `expectation`: the same for a client that waits for `100 Continue`.
//!   `upgrade`: connections that go on as a WebSocket.
//! - [`body_limits`]: what all request bodies together may take of memory, and each of time. `answers`: the same for answers
//!   that nobody takes. [`body`]: a look at the frames of a body on its way.
//! - [`buffers`]: a few large buffers for the connections that move much content.
//! - [`dial`], [`pool`], `connection_set`: gRPC channels to a server of a known role and id.
//! - [`local`]: Unix sockets without TLS, between a gateway and the chunk servers of its machine.
//! - `multiplex`: small calls as items of one long-lived stream, at both ends.
//! - [`probe`](mod@probe): is a server alive, is it ready? `proxy`: connections to gateways that may have a proxy before them.
//! - [`silence`]: is a server that is slow still there?
//!
//! Listening and serving need the feature `server`, which the SDK leaves out.
//!
//! Nothing here is written to disk. Only a proxy before gateways is trusted because of the host name in its certificate.

#[cfg(feature = "server")]
mod answers;
#[cfg(feature = "server")]
pub mod body;
#[cfg(feature = "server")]
pub mod body_limits;
pub mod buffers;
#[cfg(feature = "authority")]
pub mod ca;
pub mod certificate;
mod connection_set;
#[cfg(feature = "server")]
mod connections;
pub mod dial;
#[cfg(feature = "authority")]
pub mod envelope;
pub mod error;
#[cfg(feature = "server")]
mod expectation;
#[cfg(feature = "server")]
mod heads;
pub mod identity;
#[cfg(feature = "authority")]
mod issuer;
#[cfg(feature = "server")]
pub mod listen;
pub mod local;
mod multiplex;
pub mod pool;
pub mod probe;
mod proxy;
#[cfg(feature = "server")]
mod public;
#[cfg(feature = "server")]
pub mod serve;
#[cfg(feature = "authority")]
mod server_key;
pub mod silence;
#[cfg(feature = "server")]
mod socket;
#[cfg(feature = "server")]
pub mod stream;
pub mod tls;
#[cfg(feature = "server")]
mod unread;
#[cfg(feature = "server")]
mod upgrade;
mod verify;

#[cfg(feature = "server")]
pub use admission::network_of;
#[cfg(feature = "server")]
pub use body_limits::BodyLimits;
#[cfg(feature = "authority")]
pub use ca::{Authority, Issued};
pub use certificate::Certificate;
pub use connection_set::{CallLoad, PoolLimits};
#[cfg(feature = "server")]
pub use connections::{Caller, RequestUser, admit, admit_user, serve_for};
pub use dial::{Dialer, Expect};
pub use error::TransportError;
pub use identity::{Identity, PeerAddress, PeerIdentity, Role, require_peer};
#[cfg(feature = "authority")]
pub use issuer::{ChainSummary, IssuingCa};
#[cfg(feature = "server")]
pub use listen::{ListenLimits, TlsListener};
pub use multiplex::MultiplexedChannel;
pub use pool::ChannelPool;
pub use probe::probe;
#[cfg(feature = "server")]
pub use public::PublicCertificate;
#[cfg(feature = "server")]
pub use serve::{ServeOptions, serve};
#[cfg(feature = "authority")]
pub use server_key::{PublicKey, ServerKey};
pub use silence::Silence;
#[cfg(feature = "server")]
pub use stream::{PeerInfo, PeerStream};
pub use tls::Tls;
#[cfg(feature = "server")]
pub use upgrade::Upgrade;
