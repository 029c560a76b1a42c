//! Rebalancing: how many bytes each node should hold, which chunks go where, and when. Like repair it only plans: apply checks
//! every copy that is listed or trimmed.
//!
//! - `shares`: each node's share. It needs only byte counts, so dry runs and simulators use it too
//! - `moves`: turns shares and pages of chunks into one round of moves
//! - `pass`: where the walk over each node above its share stands
//! - `schedule`: when a run starts and ends
//! - `fill`: how full nodes are, for the choice of a surplus copy

mod fill;
mod moves;
mod pass;
mod schedule;
mod shares;
#[cfg(test)]
mod tests;

pub use fill::FillLevels;
pub use moves::{ChunkMove, ChunkPage, Round, plan_round};
pub use pass::Pass;
pub use schedule::{Phase, Schedule, hold};
pub use shares::{BalancePlan, NodeShare, NodeUsage, START_DEVIATION, STOP_DEVIATION, plan, unique_bytes};

/// After a copy, a node that serves users is left alone for so many times as long as it took.
pub const BACKOFF_FACTOR: u32 = 3;
