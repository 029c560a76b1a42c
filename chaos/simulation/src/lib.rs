//! Runs the real replica manager on the real state machine, with nodes in memory and in virtual time. A seed decides
//! everything. `OVERVIEW.md` has the fault model and the invariants.
//!
//! - `run`: the phases of one seed. `profile`, `random`: what the seed draws
//! - `cases`: scripted histories
//! - `world`: all that exists. `history`: what happened
//! - `log`, `leader`: the stand-in for Raft, and the leaderships
//! - `catalog`, `node`, `network`, `orders`, `heartbeats`: chunks, and the chunk servers
//! - `users`, `faults`, `planned_work`, `operator`: who acts on the cluster. `status`, `admin`: what the operator sees and calls
//! - `invariants`, `convergence`: what must always hold, and what must hold in the end

mod admin;
pub mod cases;
mod catalog;
mod convergence;
mod faults;
mod heartbeats;
mod history;
mod invariants;
mod leader;
mod log;
mod network;
mod node;
mod operator;
mod orders;
mod planned_work;
mod profile;
mod random;
mod run;
mod status;
mod stopping;
mod users;
mod world;

pub use history::{Branch, Coverage, History};
pub use node::Trouble;
pub use run::simulate;
