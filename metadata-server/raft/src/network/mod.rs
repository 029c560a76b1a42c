//! The way between members: calls to the others, the service that takes theirs, and files of a state on their way.

pub mod append;
pub mod client;
pub mod hello;
pub mod lane;
pub mod peers;
pub mod service;
pub mod state_files;
