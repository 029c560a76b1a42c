//! For how long a signed request is good.

use dfs_proto::v1::AdmitRefusal;
use dfs_types::limits::{MAX_PRESIGNED_MS, SIGNATURE_LEEWAY_MS};

/// From when to when a signed request is good, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    /// Version 2 does not say it for a URL.
    signed_ms: Option<u64>,
    ends_ms: u64,
    is_url: bool,
}

impl Validity {
    /// A request whose header says when it was signed.
    pub fn of_request(signed_ms: u64) -> Self {
        let ends_ms = signed_ms.saturating_add(SIGNATURE_LEEWAY_MS);
        Self { signed_ms: Some(signed_ms), ends_ms, is_url: false }
    }

    /// A URL that others may use until its end.
    pub fn of_url(signed_ms: Option<u64>, ends_ms: u64) -> Self {
        Self { signed_ms, ends_ms, is_url: true }
    }

    /// Whether the request is good at this time.
    pub fn check(&self, now_ms: u64) -> Result<(), AdmitRefusal> {
        let signed_ms = self.signed_ms.unwrap_or(now_ms);
        // S3 allows a week, and has no refusal of its own for more.
        let lives_too_long = self.is_url && self.ends_ms.saturating_sub(signed_ms) > MAX_PRESIGNED_MS;
        if signed_ms > now_ms.saturating_add(SIGNATURE_LEEWAY_MS) || lives_too_long {
            return Err(AdmitRefusal::WrongTime);
        }
        match (now_ms.max(signed_ms) < self.ends_ms, self.is_url) {
            (true, _) => Ok(()),
            (false, true) => Err(AdmitRefusal::Expired),
            (false, false) => Err(AdmitRefusal::WrongTime),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_good_for_minutes_and_a_url_until_its_end() {
        const NOW: u64 = 1_800_000_000_000;
        let request = |signed: u64| Validity::of_request(signed).check(NOW);
        assert_eq!(request(NOW), Ok(()));
        assert_eq!(request(NOW + SIGNATURE_LEEWAY_MS), Ok(()));
        assert_eq!(request(NOW + SIGNATURE_LEEWAY_MS + 1), Err(AdmitRefusal::WrongTime));
        assert_eq!(request(NOW - SIGNATURE_LEEWAY_MS + 1), Ok(()));
        assert_eq!(request(NOW - SIGNATURE_LEEWAY_MS), Err(AdmitRefusal::WrongTime));

        let url = |signed: Option<u64>, ends: u64| Validity::of_url(signed, ends).check(NOW);
        for signed in [Some(NOW), None] {
            assert_eq!(url(signed, NOW + 1), Ok(()));
            assert_eq!(url(signed, NOW + MAX_PRESIGNED_MS), Ok(()));
            assert_eq!(url(signed, NOW + MAX_PRESIGNED_MS + 1), Err(AdmitRefusal::WrongTime));
            assert_eq!(url(signed, NOW), Err(AdmitRefusal::Expired));
            assert_eq!(url(signed, 0), Err(AdmitRefusal::Expired));
        }
        // The clock of the signer is a little ahead, and the URL lives for no time at all.
        assert_eq!(url(Some(NOW + 500), NOW + 500), Err(AdmitRefusal::Expired));
    }
}
