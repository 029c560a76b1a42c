//! Tests that only read the repository. They are in `tests/suite/`, one file for each thing that they hold together:
//!
//! - `layers.rs`: which crate may depend on which, and that the crates that decide are pure;
//! - `advice.rs`: no program matches the text of a message, and every finding, reason and action is documented;
//! - `authorization.rs`: only `authz` reads the scope of a ticket;
//! - `build_jobs.rs`: the scripts start no more compilers than fit into memory;
//! - `first_build.rs`: a fresh clone can run its scripts, and the doctor refuses a machine that cannot build;
//! - `pgo.rs`: a build with PGO trains again when its profile is stale;
//! - `processor.rs`: RocksDB is compiled for the oldest processor that the manual names;
//! - `aws_commands.rs`: commands of the AWS CLI that users copy name their endpoint;
//! - `documents.rs`: what the documents name and link to exists;
//! - `speed_chart.rs`: the README's chart has the published figures;
//! - `limits.rs`: the page of overload limits has the values of the code. Its template is `src/limits.md`;
//! - `image_context.rs`: images are built from every file that the sources include;
//! - `kubernetes.rs`: the manifests say what the types of the Kubernetes API say.
