//! A client for S3 servers outside the cluster: AWS, MinIO, another cluster's gateway.
//!
//! [`S3Flags`] says where the server is and opens an [`S3Client`], which sends any [`S3Call`]. The client contacts only the
//! endpoint that the user named: it has no default, follows no redirect and asks no instance metadata service.

mod client;
mod error;
mod flags;
mod response;
mod signer;
#[cfg(test)]
mod tests;
mod variables;

pub(crate) use client::{S3Call, S3Client};
pub(crate) use error::S3Error;
pub(crate) use flags::{S3Flags, tls_config};
pub(crate) use response::S3Response;
pub(crate) use signer::Signer;
