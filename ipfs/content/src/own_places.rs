//! Places for those who wait for blocks of other peers. Somebody can ask for many blocks that nobody has, and each of them
//! keeps its place until the search for it is given up. So each caller always has a few places, and only the others are
//! shared.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// Places that each caller has. Nobody else can take them.
const OWN: usize = 2;
/// Places that all share.
const SHARED: usize = 64;
/// How many of these one caller can have.
const SHARE: usize = 16;

/// The places of one caller.
pub(crate) struct Places {
    own: Semaphore,
    share: Semaphore,
    shared: Arc<Semaphore>,
}

/// It is given back on drop.
pub(crate) struct Place<'a> {
    _places: [Option<SemaphorePermit<'a>>; 2],
}

impl Places {
    /// Those of the first caller.
    pub fn new() -> Self {
        Self::with(Arc::new(Semaphore::new(SHARED)))
    }

    /// Those of another one.
    pub fn of_another(&self) -> Self {
        Self::with(Arc::clone(&self.shared))
    }

    fn with(shared: Arc<Semaphore>) -> Self {
        Self { own: Semaphore::new(OWN), share: Semaphore::new(SHARE), shared }
    }

    /// Waits until there is one.
    pub async fn take(&self) -> Place<'_> {
        let of_all = async { [self.share.acquire().await.ok(), self.shared.acquire().await.ok()] };
        let places = tokio::select! {
            biased;
            own = self.own.acquire() => [own.ok(), None],
            places = of_all => places,
        };
        Place { _places: places }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn take_all(places: &Places) -> Vec<Place<'_>> {
        std::iter::from_fn(|| places.take().now_or_never()).collect()
    }

    /// Two requests for folders of which nobody had a block held up everybody else for half a minute.
    #[test]
    fn a_request_that_waits_for_much_leaves_places_for_others() {
        let first = Places::new();
        let greedy: Vec<_> = (0..SHARED / SHARE).map(|_| first.of_another()).collect();
        let taken: Vec<_> = greedy.iter().map(take_all).collect();
        assert!(taken.iter().all(|taken| taken.len() == OWN + SHARE));
        let late = take_all(&first);
        assert_eq!(late.len(), OWN);
        drop(taken);
        assert_eq!(take_all(&first).len(), SHARE);
    }
}
