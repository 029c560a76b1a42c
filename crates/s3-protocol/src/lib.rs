//! The S3 protocol without I/O, for gateways and metadata servers. `OVERVIEW.md` beside this crate explains it.
//!
//! - [`operation`]: the table of operations. [`route`]: which of them a request is. [`scope`]: what its ticket allows.
//! - [`request`]: a request as far as it was signed. [`iam`]: what a session policy must allow for it.
//! - [`canonical`]: the signed text of an HTTP request. [`sigv4`], [`sigv2`]: what that text says, and whether a secret has
//!   signed it. [`validity`]: for how long it is good. [`sigv4_keys`]: a cache of signing keys.
//! - [`post_policy`]: the policies of POST Object. [`bucket_policy`]: the JSON of bucket policies. [`dates`]: times as text.
//! - [`policy_check`]: the parts of a policy that no request matches. [`minio_policy`]: MinIO's policies as ours.
//! - [`etag`], [`stored_headers`], [`encoded_words`]: what is kept of an object beside its content.
//! - [`notification`]: the events that rules ask for. [`event_record`]: their JSON.
//! - [`minio_admin`]: the commands of `mc admin` that are supported.
//! - [`xml`]: documents as trees. [`lifecycle_rules`], [`cors_rules`]: the rules in them. [`rule_file`]: the same in files.

pub mod bucket_policy;
pub mod canonical;
pub mod cors_rules;
pub mod dates;
pub mod encoded_words;
pub mod etag;
pub mod event_record;
mod hex;
pub mod iam;
pub mod lifecycle_rules;
pub mod minio_admin;
pub mod minio_policy;
pub mod notification;
pub mod operation;
pub mod policy_check;
pub mod post_policy;
pub mod request;
pub mod route;
pub mod rule_file;
pub mod scope;
pub mod sigv2;
pub mod sigv4;
pub mod sigv4_keys;
pub mod slashes;
pub mod stored_headers;
pub mod validity;
pub mod xml;

pub use operation::{Operation, Target};
pub use request::S3Request;
