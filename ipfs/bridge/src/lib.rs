//! The bridge to IPFS: exchanges blocks with other peers, in both directions, and announces what the cluster publishes. It is a
//! program of its own, because nothing else should link a peer-to-peer network. `OVERVIEW.md` beside this crate explains it.
//!
//! - [`network`]: connections, and the DHT. [`bitswap`]: blocks.
//! - [`announce`]: tells others what is here. [`pubsub`]: the gossipsub topic for new roots. [`names`]: IPNS and DNSLink.
//! - [`service`]: what gateways ask. [`program`], [`server`]: wiring; [`settings`]: what an operator can set; [`telemetry`]: every metric.
//! - [`identity`], [`addresses`]: small things.

pub mod addresses;
pub mod announce;
pub mod bitswap;
pub mod identity;
pub mod names;
pub mod network;
pub mod program;
pub mod pubsub;
pub mod server;
pub mod service;
pub mod settings;
pub mod telemetry;
