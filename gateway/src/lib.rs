//! The gateway: S3 and files over HTTP, for programs that do not speak the cluster's own protocol. It keeps nothing that
//! another gateway would need, so any number of them run side by side. `OVERVIEW.md` beside this crate explains it.
//!
//! - [`signed`]: who calls, and whether the body is what was signed.
//! - [`virtual_host`]: the bucket in a host name. [`plain_http`]: callers without TLS.
//! - [`content`]: bodies into the cluster and out of it, within the budgets of [`memory`].
//! - [`s3`]: the operations of S3. [`web`]: files over plain HTTP, share links, and published files as IPFS has them.
//! - `minio_admin`: the commands of `mc admin` that set-up scripts use.
//! - [`website`]: buckets as static websites. [`remembered`]: the cache of their configuration, and of CORS rules.
//! - [`console`]: the web console. [`thumbnails`]: small images for it and for share links.
//! - [`cors`]: which web pages may use a bucket in a browser. [`watchers`]: callers who follow a change feed.
//! - [`fault`]: why a request fails. [`etag`]: what both faces write alike.
//! - [`publishing`]: files that buckets publish by themselves. [`bridge`]: the program that speaks with other peers of IPFS.
//! - [`program`], [`server`]: wiring; [`settings`]: what an operator can set; [`telemetry`]: every metric.

pub mod bridge;
pub mod console;
pub mod content;
pub mod cors;
pub mod fault;
pub mod memory;
mod minio_admin;
pub mod plain_http;
pub mod program;
pub mod publishing;
pub mod remembered;
pub mod s3;
pub mod server;
pub mod settings;
pub mod signed;
pub mod telemetry;
pub mod thumbnails;
pub mod virtual_host;
pub mod watchers;
pub mod web;
pub mod website;

use dfs_types::percent;
use s3_protocol::dates;
pub use s3_protocol::etag;
use std::sync::Arc;

use dfs_client::Client;
use dfs_client::v1::{CorsRule, Website};
use http::request::Parts;
use tokio::sync::Semaphore;

/// What every request needs. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    /// Acts for nobody. [`Gateway::client_for`] and [`Client::acting_for`] make the client of a caller. What it reads is
    /// bounded for all callers together.
    pub client: Client,
    /// For content that comes in, of all callers together.
    pub incoming: content::upload_memory::UploadMemory,
    /// The same for anonymous callers, who share it with the visitors of upload links.
    pub anonymous_incoming: content::upload_memory::UploadMemory,
    pub md5: content::md5::workers::Md5Workers,
    /// Places for requests that go to the cluster before anybody has proved whose they are.
    pub unproven: Arc<Semaphore>,
    pub behaviour: Arc<Behaviour>,
    pub cors: remembered::Remembered<Vec<CorsRule>>,
    pub websites: remembered::Remembered<Option<Website>>,
    pub thumbnails: thumbnails::Thumbnails,
    pub watchers: Arc<watchers::Watchers>,
}

impl Gateway {
    /// The client from which that of this request's caller is made.
    pub fn client_for(&self, head: &Parts) -> Client {
        let client = plain_http::client(&self.client, head);
        match head.extensions.get() {
            Some(console::BrowserAddress(address)) => client.for_caller_at(*address),
            None => client,
        }
    }
}

/// What an operator can change about the answers.
#[derive(Clone, Debug)]
pub struct Behaviour {
    /// The region that the gateway reports to S3 clients.
    pub region: String,
    /// Domains for virtual-hosted-style requests, from [`virtual_host::domains`].
    pub hosts: Vec<String>,
    /// The CORS rules on the port for S3 of each bucket that has none.
    pub default_cors: Vec<dfs_client::v1::CorsRule>,
    /// Longer objects that come in one request get no MD5 hash as their ETag, unless the caller sends one. It would take
    /// more time than everything else.
    pub md5_bytes: u64,
}
