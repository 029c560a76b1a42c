//! A cache of SigV4 signing keys. A key follows from a secret and a scope, takes five HMACs, and serves for a day.
//!
//! It caches no decision: the caller looks the secret up for each request, and a key is used only with the secret that it came from.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aws_lc_rs::hmac;
use dfs_proto::v1;
use zeroize::Zeroizing;

use crate::sigv4::{equal, is_signed_by, signing_key};

/// A full cache is emptied. A key takes about 1.5 KiB.
const MOST_KEYS: usize = 1024;
/// The caller chooses the region in a scope. Keys of longer scopes are not cached.
const LONGEST_SCOPE: usize = 128;

/// The latest signing key of each access key.
#[derive(Default)]
pub struct SigV4Keys(Mutex<BTreeMap<String, Arc<DerivedKey>>>);

struct DerivedKey {
    secret: Zeroizing<String>,
    scope: String,
    key: hmac::Key,
}

impl SigV4Keys {
    /// As [`is_signed`](crate::sigv4::is_signed). Only a good signature adds a key, so nobody without a secret can evict one.
    pub fn is_signed(&self, shown: &v1::SignatureV4, secret: &str) -> bool {
        let cached = self.lock().get(&shown.access_key).cloned();
        if let Some(cached) = cached
            && cached.scope == shown.scope
            && equal(cached.secret.as_bytes(), secret.as_bytes())
        {
            return is_signed_by(&cached.key, shown);
        }
        let Some(key) = signing_key(secret, &shown.scope, &shown.time) else { return false };
        let is_signed = is_signed_by(&key, shown);
        if is_signed && shown.scope.len() <= LONGEST_SCOPE {
            let derived =
                DerivedKey { secret: Zeroizing::new(secret.to_owned()), scope: shown.scope.clone(), key };
            let mut keys = self.lock();
            if keys.len() >= MOST_KEYS {
                keys.clear();
            }
            keys.insert(shown.access_key.clone(), Arc::new(derived));
        }
        is_signed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<DerivedKey>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `day` is that of the scope, and `time` may be another one.
    fn signed(secret: &str, day: &str, time: &str) -> v1::SignatureV4 {
        let scope = format!("{day}/us-east-1/s3/aws4_request");
        let key = signing_key(secret, &scope, day).unwrap();
        let nothing = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{nothing}");
        let signature = hmac::sign(&key, text.as_bytes()).as_ref().to_vec().into();
        v1::SignatureV4 {
            access_key: "key".into(),
            time: time.into(),
            scope,
            signature,
            ..Default::default()
        }
    }

    #[test]
    fn a_cached_key_serves_only_its_secret_and_its_day() {
        let keys = SigV4Keys::default();
        let today = signed("old", "20260101", "20260101T000000Z");
        assert!(!keys.is_signed(&today, "new") && keys.lock().is_empty());
        assert!(keys.is_signed(&today, "old") && keys.is_signed(&today, "old"));
        assert_eq!(keys.lock().len(), 1);
        assert!(!keys.is_signed(&today, "new"));
        assert!(!keys.is_signed(&signed("other", "20260101", "20260101T000000Z"), "old"));
        assert!(!keys.is_signed(&signed("old", "20260101", "20260102T000000Z"), "old"));
        assert!(keys.is_signed(&signed("old", "20260102", "20260102T000000Z"), "old"));
    }

    #[test]
    fn the_cache_is_bounded() {
        let (keys, shown) = (SigV4Keys::default(), signed("secret", "20260101", "20260101T000000Z"));
        for number in 0..=MOST_KEYS {
            assert!(
                keys.is_signed(
                    &v1::SignatureV4 { access_key: number.to_string(), ..shown.clone() },
                    "secret"
                )
            );
        }
        assert_eq!(keys.lock().len(), 1);
    }
}
