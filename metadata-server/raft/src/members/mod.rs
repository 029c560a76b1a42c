//! Who the members are, who of them may lead, and how a member finds out that it has lost something.

pub mod agreement;
pub mod avoid_lead;
pub mod catch_up;
pub mod check_quorum;
pub mod damage;
pub mod disk_rooms;
pub mod divergence;
pub mod elections;
pub mod erase;
pub mod evidence;
pub mod forks;
pub mod former;
pub mod hand_off;
pub mod left_out;
pub mod membership;
pub mod older_cluster;
mod progress;
pub mod rebuild;
pub mod rivals;
pub mod rollback_guard;
pub mod rounds;
pub mod stale_tail;
pub mod stuck;
pub mod unknown_members;
pub mod wall_clocks;
