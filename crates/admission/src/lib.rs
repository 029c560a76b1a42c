//! Admission control: how a bounded resource is divided among callers, and who waits or is refused when it runs out.
//! `OVERVIEW.md` beside this crate says which mechanism fits where. The values stand beside the code that they protect.

mod allocator;
mod byte_budget;
mod concurrency_limiter;
mod dynamic_threshold;
mod fair_limiter;
mod fair_shares;
mod network;
pub mod pages;
mod permit;
mod rate_limit;
mod resources;
mod wildcard;

pub use allocator::keep_freed_memory;
pub use byte_budget::{ByteBudget, EvenShare};
pub use concurrency_limiter::ConcurrencyLimiter;
pub use dynamic_threshold::DynamicThreshold;
pub use fair_limiter::FairLimiter;
pub use network::network_of;
pub use permit::{Permit, holding};
pub use rate_limit::{RateLimit, Reservation};
pub use resources::Resources;
pub use wildcard::{bindable_address, bindable_ip};
