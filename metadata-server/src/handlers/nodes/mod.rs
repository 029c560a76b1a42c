//! Chunk servers and the copies on them.

pub mod node_control;

pub(crate) mod balance;
pub(crate) mod chunks;
pub(crate) mod grants;

mod check_copies;
mod fault_tolerance;
mod manage;
mod registration;
mod verify_copies;
