//! The health model: what needs an operator, and what to do about it. Metadata servers evaluate it for the RPC, REST,
//! metrics and the console. dfsctl evaluates it for servers of release 0.9. It has no I/O, and the time is an argument.

mod finding;

pub use finding::{Finding, Severity};
