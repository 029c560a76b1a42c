//! The health model: what needs an operator, and what to do about it. Metadata servers evaluate it for the RPC, REST,
//! metrics and the console. dfsctl evaluates it for servers of release 0.9. It has no I/O, and the time is an argument.

pub mod backups;
pub mod machines;
pub mod maintenance;
pub mod ok_to_stop;
pub mod text;

mod certificates;
mod cluster;
mod copies;
mod finding;
mod repair;
mod report;
mod servers;
mod single_failures;
mod survival;
mod versions;

pub use certificates::RECOVERY_KIT;
pub use copies::writable_nodes;
pub use finding::{Finding, Severity};
pub use ok_to_stop::ok_to_stop;
pub use repair::RepairActivity;
pub use report::{Audience, HealthFacts, evaluate, report_of};
pub use servers::distrust_remedy;
pub use survival::HostNames;
pub use versions::member_version;
