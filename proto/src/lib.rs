//! The messages and services generated from `dfs/v1/*.proto`: what goes over the wire, what the Raft log holds
//! (`command.proto`) and what the state holds (`state.proto`).
//!
//! Without features there are only messages, and their conversion to and from types of [`dfs_types`]. The feature
//! `grpc` adds the clients and servers of the services, and with them tonic and tokio: programs turn it on.

mod arguments;
pub mod attributes;
pub mod backup_job;
pub mod caller_address;
pub mod changes;
mod chunk_key;
#[cfg(feature = "grpc")]
pub mod codec;
mod compression;
mod describe;
mod disk_state;
mod erasure;
mod errors;
#[cfg(feature = "grpc")]
mod frames;
mod gateway_state;
#[cfg(feature = "grpc")]
pub mod get;
#[cfg(feature = "grpc")]
pub mod give;
pub mod history;
mod import;
pub mod join;
pub mod lifecycle;
mod member_state;
pub mod members;
pub mod older_servers;
#[cfg(feature = "grpc")]
mod pieces;
pub mod plain_http;
#[cfg(feature = "grpc")]
pub mod put;
#[cfg(test)]
mod redaction;
mod restore;
mod scrub;
pub mod serials;
#[cfg(feature = "grpc")]
pub mod signed;
#[cfg(feature = "grpc")]
pub mod status;
#[cfg(feature = "grpc")]
pub mod take;
pub mod traffic;
pub mod transfers;
#[cfg(feature = "grpc")]
pub mod unary;

use prost::Message;

#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/dfs.v1.rs"));
    // `Debug` without secrets (`redaction.rs`).
    include!(concat!(env!("OUT_DIR"), "/redacted.rs"));
}

/// The compiled descriptors of every .proto file, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// A request that clients send to a metadata server, with its method and the type of the answer. So one piece of code can make
/// all these calls.
pub trait Question: Message {
    /// As HTTP has it: `/dfs.v1.Metadata/Stat`.
    const PATH: &'static str;
    type Answer: Answer;
}

/// The answer to such a request.
pub trait Answer: Message + Default + 'static {
    /// The commit position that the answer reflects; 0 if it does not say.
    fn position(&self) -> u64;
}

pub use arguments::Arguments;
pub use describe::About;
#[cfg(feature = "grpc")]
pub use frames::NodeChannel;

/// A request, as the audit log describes it. `build.rs` says which of its fields are shown.
pub trait Describe {
    fn describe(&self, about: &mut About);
}

// `metadata_methods!(then)` calls `then!` with a line `Name, function, Request, Answer;` for each method that
// `metadata.proto` declares, so that no other file repeats the list.
include!(concat!(env!("OUT_DIR"), "/operations.rs"));
