//! Which signing key is used now, and how long the older ones are kept.

use dfs_proto::v1;
use dfs_types::SigningKeyId;
use dfs_types::limits::{MAX_SIGNING_KEYS, SESSION_MS, SIGNING_KEY_NOTICE_MS};

use crate::kv::KvRead;
use crate::rows::signing_keys::SigningKeys;
use crate::rows::{self, RowError};

pub type SigningKey = (SigningKeyId, v1::SigningKeyRow);

/// All signing keys, from the oldest to the newest.
pub(crate) fn all(kv: &dyn KvRead) -> Result<Vec<SigningKey>, RowError> {
    let mut keys = rows::scan::<SigningKeys>(kv, &(), None, MAX_SIGNING_KEYS)?;
    keys.sort_by_key(|(_, row)| row.position);
    Ok(keys)
}

/// When this key began to be used. A key that is new is announced first, so that no member sees a token of a key that it
/// does not know. The first key of a cluster is used at once.
fn used_from(row: &v1::SigningKeyRow) -> u64 {
    row.created_ms + SIGNING_KEY_NOTICE_MS
}

/// The key that signs at this cluster time: the newest that was announced for long enough, or else the oldest.
pub fn in_use(keys: &[SigningKey], now_ms: u64) -> Option<&SigningKey> {
    keys.iter().rfind(|(_, row)| used_from(row) <= now_ms).or_else(|| keys.first())
}

/// The keys of which no session has a token any more: their successor has been used for longer than a session can live
/// without being renewed.
pub(crate) fn not_needed(keys: &[SigningKey], now_ms: u64) -> impl Iterator<Item = SigningKeyId> {
    let over = move |successor: &v1::SigningKeyRow| used_from(successor) + 2 * SESSION_MS <= now_ms;
    keys.iter().zip(keys.iter().skip(1)).filter(move |(_, (_, next))| over(next)).map(|((id, _), _)| *id)
}

pub(crate) fn has_room(keys: &[SigningKey], now_ms: u64) -> bool {
    keys.len() - not_needed(keys, now_ms).count() < MAX_SIGNING_KEYS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(created: &[u64]) -> Vec<SigningKey> {
        let row = |created_ms| v1::SigningKeyRow { created_ms, ..Default::default() };
        (1..).zip(created).map(|(id, created)| (SigningKeyId([id; 16]), row(*created))).collect()
    }

    #[test]
    fn a_new_key_is_announced_before_it_is_used() {
        let used = |created: &[u64], now| in_use(&keys(created), now).map(|(id, _)| id.0[0]);
        assert_eq!(used(&[], 0), None);
        assert_eq!(used(&[100], 100), Some(1));
        assert_eq!(used(&[100, 90_000], 90_000 + SIGNING_KEY_NOTICE_MS - 1), Some(1));
        assert_eq!(used(&[100, 90_000], 90_000 + SIGNING_KEY_NOTICE_MS), Some(2));
    }

    #[test]
    fn a_key_stays_until_no_session_needs_it() {
        let gone =
            |created: &[u64], now| -> Vec<u8> { not_needed(&keys(created), now).map(|id| id.0[0]).collect() };
        let second = 1000;
        let ended = second + SIGNING_KEY_NOTICE_MS + 2 * SESSION_MS;
        assert!(gone(&[0], u64::MAX / 2).is_empty(), "the only key stays");
        assert!(gone(&[0, second], ended - 1).is_empty());
        assert_eq!(gone(&[0, second], ended), [1]);
        assert_eq!(gone(&[0, second, ended], ended), [1]);
    }
}
