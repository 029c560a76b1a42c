//! Admission control: how a bounded resource is divided among callers, and who waits or is refused when it runs out.
//! `OVERVIEW.md` beside this crate says which mechanism fits where. The values stand beside the code that they protect.

mod byte_budget;
mod fair_limiter;
mod fair_shares;

pub use byte_budget::ByteBudget;
pub use fair_limiter::{FairLimiter, Permit};
