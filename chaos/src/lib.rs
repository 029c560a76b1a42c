//! Tests with real processes and injected faults.
//!
//! A scenario starts a cluster of real servers with `dfsctl dev`, uses it as a user would, breaks something, and checks a
//! promise. `chaos list` names all scenarios, `chaos run NAME --seed N` runs one, and `make test-integration` runs them all.
//!
//! The scenarios are in `scenarios/`. What several of them need is beside that folder: [`cluster`] starts and ends servers,
//! [`ledger`] knows which puts were acknowledged and [`calls`] which calls were made, [`load`] writes and reads with several
//! clients at once and [`history`] checks their answers, [`census`] compares metadata and disks, [`faults`] and [`net`] break
//! disks, clocks and connections, and [`storm`] mixes faults. `abuse` has the requests of people who mean harm, and
//! `intruders` those who call while others work. These helpers call no scenario, and scenarios do not call each other.
//!
//! A scenario sends signals only to processes that its own cluster started.

mod abuse;
mod audit_log;
pub mod browser;
pub mod calls;
pub mod census;
pub mod ceph;
pub mod cluster;
mod coded;
pub mod collector;
mod content;
mod curl;
pub mod disks;
pub mod ended;
pub mod faults;
mod greedy;
pub mod history;
pub mod identity_provider;
mod intruders;
mod joining;
mod kept_files;
pub mod ledger;
pub mod liar;
pub mod load;
pub mod machines;
pub mod membership;
pub mod minio;
mod needles;
pub mod net;
mod peers;
mod published;
mod python;
mod readers;
mod revocation;
pub mod s3_server;
pub mod scenario;
pub mod scenarios;
mod scrape;
mod shapes;
mod shell;
mod stopped_state;
mod stored_keys;
pub mod storm;
mod stranger;
mod transcript;
pub mod wait;

pub use cluster::{Cluster, ClusterOptions, Process};
pub use scenario::{Need, Scenario, Tier, Weight};
pub use scenarios::{Context, SCENARIOS, is_full_size, run};
