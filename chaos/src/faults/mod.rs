//! Faults below the servers: system calls that fail or lie, disks that lose power, and clocks that jump.

pub mod clock;
pub mod images;
pub mod needs;
pub mod shim;
pub(crate) mod tmpfs;
