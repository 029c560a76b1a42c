//! A client for S3 servers outside the cluster: AWS, MinIO, another cluster's gateway.
//!
//! [`S3Options`] says where the server is and opens an [`S3Client`], which sends any [`S3Call`]. The client contacts only the
//! endpoint that the user named, or the proxy of the environment: it has no default, follows no redirect and asks no instance
//! metadata service. It retries, resumes bodies and adapts to throttling by itself, so an error that reaches a caller is final.

mod backoff;
mod call;
mod client;
mod credentials;
mod encoding;
mod error;
mod export;
mod limiter;
mod options;
mod proxy;
mod response;
mod resume;
mod retry;
mod signer;
#[cfg(test)]
mod tests;
mod variables;

pub use call::S3Call;
pub use client::S3Client;
pub use error::S3Error;
pub use export::ExportedCredentials;
pub use options::{S3Options, tls_config};
pub use response::S3Response;
pub use signer::Signer;
