//! Chunk servers and the copies on them: the calls, and this server's side of the replica manager's seam.

pub mod node_control;
pub mod seam;

pub mod chunks;

mod balance;
mod check_copies;
mod maintenance;
mod manage;
mod registration;
mod verify_copies;
