//! The memory for requests of callers with a credential, while they come in and run.
//!
//! Each user can take half of what the others leave, so a dozen users can take all of it. Administrators have a budget of their
//! own: they need it to disable those users.

use metadata_core::rights::Operation;
use transport::BodyLimits;

use super::{Call, Operations, auth};

/// A cheap handle; clones share the budgets.
#[derive(Clone)]
pub struct RequestMemory {
    users: BodyLimits,
    admins: BodyLimits,
}

impl RequestMemory {
    /// Each budget has so many bytes.
    pub fn new(bytes: usize) -> Self {
        Self { users: BodyLimits::with_room(bytes), admins: BodyLimits::with_room(bytes) }
    }

    /// The budget of this request. An administrator's restricted keys, tickets and share links are in other hands, and count
    /// as users.
    pub fn budget(&self, operations: &Operations, call: &Call) -> &BodyLimits {
        // No ticket is good for that operation, so the calls of gateways need no look-up.
        let administers =
            call.scope.is_none() && auth::require_here(operations, call, Operation::SetPrincipal).is_ok();
        if administers { &self.admins } else { &self.users }
    }
}
