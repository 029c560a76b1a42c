//! What a limiter hands out. Dropping it releases the resource.

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use crate::fair_limiter::FairPermit;

/// A caller's part of a [`FairLimiter`](crate::FairLimiter) or a [`ConcurrencyLimiter`](crate::ConcurrencyLimiter).
pub struct Permit(pub(crate) Source);

pub(crate) enum Source {
    Fair(FairPermit),
    Plain { _slots: OwnedSemaphorePermit },
}

impl Permit {
    /// Returns when callers who hold less wait for this permit. Nothing is taken away by force: the holder has a moment to
    /// end. Only a fair limiter recalls permits.
    pub async fn recalled(&self) {
        match &self.0 {
            Source::Fair(permit) => permit.recalled().await,
            Source::Plain { .. } => std::future::pending().await,
        }
    }
}

/// The same bytes, with a guard such as a permit that is dropped after the last of them: when they were sent or given up.
pub fn holding(bytes: impl AsRef<[u8]> + Send + 'static, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Guarded { bytes, _guard: guard })
}

struct Guarded<B, G> {
    bytes: B,
    _guard: G,
}

impl<B: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<B, G> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConcurrencyLimiter;

    #[test]
    fn a_permit_lasts_until_the_last_slice_of_its_bytes_is_gone() {
        let limiter = ConcurrencyLimiter::new(1, "busy");
        let mut bytes = holding(*b"abcd", limiter.try_acquire().unwrap());
        let rest = bytes.split_off(2);
        drop(bytes);
        assert_eq!((&rest[..], limiter.available()), (&b"cd"[..], 0));
        drop(rest);
        assert_eq!(limiter.available(), 1);
    }
}
