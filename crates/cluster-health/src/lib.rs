//! The health model: what needs an operator, and what to do about it. Metadata servers evaluate it for the RPC, REST,
//! metrics and the console. dfsctl evaluates it for servers of release 0.9. It has no I/O, and the time is an argument.

pub mod backups;
pub mod machines;
pub mod maintenance;
mod member_progress;
pub mod more_space;
pub mod ok_to_stop;
pub mod rollback;
pub mod storable;
pub mod text;

mod certificates;
mod cluster;
mod copies;
mod finding;
mod history;
mod lost_chunks;
mod metadata_spreading;
mod remedy;
mod repair;
mod report;
mod servers;
mod setup;
mod single_failures;
mod survival;
mod versions;

pub use certificates::RECOVERY_KIT;
pub use copies::writable_nodes;
pub use dfs_types::Step;
pub use finding::{Finding, IntoSteps, Severity};
pub use history::{FindingHistory, Observation};
pub use lost_chunks::unreadable_chunks;
pub use metadata_spreading::METADATA_DISK_VARIABLE;
pub use ok_to_stop::ok_to_stop;
pub use remedy::{Condition, Remedy};
pub use repair::{OUTAGE_REPAIR_DELAYS, RepairActivity, is_outage};
pub use report::{Audience, HealthFacts, evaluate, report_of};
pub use servers::distrust_remedy;
pub use setup::{Setup, Supervisor};
pub use survival::HostNames;
pub use versions::member_version;
