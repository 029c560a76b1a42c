//! What users can take of this server: requests under way, calls that are passed on to the leader, and threads for long
//! looks at the state. Each user gets a fair share (`admission/src/fair_shares.rs`). Chunk servers, Raft and the
//! leader's own work need no such place, so they go on however much users ask for.

use std::any::Any;
use std::time::Duration;

use admission::{FairLimiter, Permit};
use dfs_types::limits::{BYTES_PER_USER_REQUEST, MAX_USER_REQUESTS, MAX_USER_REQUESTS_PASSED_ON};
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use tokio::time::Instant;

use super::Operations;
use super::call::{Call, LINK_USERS, Who};
use super::session::Session;

/// How long a call waits for a place. The SDK asks another server after three seconds, and does not know any more then
/// whether a change was made. A member that passed the call on gives it up after four, or later.
const PATIENCE: Duration = Duration::from_secs(2);

pub struct UserPlaces {
    requests: FairLimiter,
    passed_on: FairLimiter,
    scans: FairLimiter,
}

impl Default for UserPlaces {
    fn default() -> Self {
        // The other half of the cores is for Raft and for everything short.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            requests: FairLimiter::new(MAX_USER_REQUESTS, "free slot for another concurrent request"),
            passed_on: FairLimiter::new(
                MAX_USER_REQUESTS_PASSED_ON,
                "free slot to forward a request to the leader",
            ),
            scans: FairLimiter::new(
                (cores as u64 / 2).max(2),
                "free slot for another concurrent metadata scan",
            ),
        }
    }
}

impl Operations {
    /// A place for a request of so many bytes on the leader. Chunk servers need none.
    pub(crate) async fn place_for(&self, call: &Call, bytes: usize) -> Result<Option<Permit>, DfsError> {
        take(&self.parts.pipeline.permits.requests, call, amount_of(bytes)).await
    }

    /// The same for a user's request that does not wait.
    pub(super) fn free_place_for(&self, call: &Call, bytes: usize) -> Option<Permit> {
        self.parts.pipeline.permits.requests.try_acquire(call.takes_places_of(), amount_of(bytes)).ok()
    }

    /// A permit for a thread that reads many rows.
    pub(crate) async fn place_to_scan(
        &self,
        user: PrincipalId,
        deadline: Instant,
    ) -> Result<Permit, DfsError> {
        self.parts.pipeline.permits.scans.acquire(user, 1, soon(deadline)).await
    }

    /// A place for a call that is passed on to the leader.
    pub(super) async fn place_to_pass_on(&self, call: &Call) -> Result<Option<Permit>, DfsError> {
        take(&self.parts.pipeline.permits.passed_on, call, 1).await
    }
}

fn amount_of(bytes: usize) -> u64 {
    1 + bytes as u64 / BYTES_PER_USER_REQUEST
}

async fn take(places: &FairLimiter, call: &Call, amount: u64) -> Result<Option<Permit>, DfsError> {
    match call.who {
        Who::Principal(..) => {
            Ok(Some(places.acquire(call.takes_places_of(), amount, soon(call.deadline)).await?))
        }
        Who::Node(_) => Ok(None),
    }
}

fn soon(deadline: Instant) -> Instant {
    deadline.min(Instant::now() + PATIENCE)
}

/// What somebody has found who looked at the state.
type Found = Box<dyn Any + Send>;

impl Session {
    /// Runs something that reads many rows, on a thread for which nobody else waits.
    pub async fn scan<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Session) -> Result<T, DfsError> + Send + 'static,
    ) -> Result<T, DfsError> {
        let look = move |session: &Session| -> Found { Box::new(look(session)) };
        let found = self.scan_any(Box::new(look)).await?;
        *found.downcast::<Result<T, DfsError>>().expect("`look` gives this type")
    }

    /// Each type of task is a lot of code, so there is only one.
    async fn scan_any(&self, look: Box<dyn FnOnce(&Session) -> Found + Send>) -> Result<Found, DfsError> {
        let user = match self.viewer() {
            Ok(viewer) if viewer.has_link() => LINK_USERS,
            Ok(viewer) => viewer.id(),
            Err(_) if self.is_of_cluster() => PrincipalId([0; 16]),
            Err(error) => return Err(error),
        };
        let place = self.operations.place_to_scan(user, self.deadline).await?;
        let session = self.clone();
        let looking = tokio::task::spawn_blocking(move || {
            // The thread is busy until the end, also if the caller does not wait for it.
            let _place = place;
            look(&session)
        });
        let failed = |error| DfsError::new(ErrorCode::Internal, format!("looking at the metadata: {error}"));
        looking.await.map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::{CredentialId, PrincipalId};

    /// A call waited until its deadline. By then its client had asked another server, so a change that was only refused
    /// became `unknown_outcome`.
    #[tokio::test(start_paused = true)]
    async fn a_call_without_a_place_is_refused_while_its_client_waits() {
        let places = FairLimiter::new(1, "place");
        let call = Call::new(Who::Principal(PrincipalId([1; 16]), CredentialId([1; 16])), None);
        let _held = take(&places, &call, 1).await.unwrap();
        let begun = Instant::now();
        let refused = take(&places, &call, 1).await;
        assert_eq!(refused.err().map(|error| error.code), Some(ErrorCode::Overloaded));
        assert_eq!(begun.elapsed().as_secs(), PATIENCE.as_secs());
    }
}
