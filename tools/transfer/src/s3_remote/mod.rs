//! A client for S3 servers outside the cluster: AWS, MinIO, another cluster's gateway.
//!
//! [`S3Options`] says where the server is and opens an [`S3Client`], which sends any [`S3Call`]. The client contacts only the
//! endpoint that the user named: it has no default, follows no redirect and asks no instance metadata service.

mod client;
mod error;
mod options;
mod response;
mod signer;
#[cfg(test)]
mod tests;
mod variables;

pub use client::{S3Call, S3Client};
pub use error::S3Error;
pub use options::{S3Options, tls_config};
pub use response::S3Response;
pub use signer::Signer;
