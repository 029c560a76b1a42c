//! Wraps every key in the state again, after an operator has begun a rotation of the master key.
//!
//! Each step looks at a bounded number of rows, unwraps the keys that an older generation wrapped, and proposes them
//! wrapped by the new one. The command also says how far the walk is, so the next leader goes on from there. Files are
//! not touched: their keys are wrapped by their bucket's key, which stays the same.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::query::{self, OldKey};
use server_kit::Next;

use super::{Timing, propose};
use crate::keyring::Keyring;
use crate::pipeline::Operations;

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let done = one_step(operations, timing).await;
    let trouble = done.as_ref().err().map(|error| error.message.clone()).unwrap_or_default();
    operations.note_rotation_trouble(trouble);
    done
}

async fn one_step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let view = operations.parts.consensus.local_view()?;
    let under_way = query::master_key(&view)?.filter(|row| row.done_position == 0);
    let Some(row) = under_way else { return Ok(timing.pause()) };
    operations.follow_master_key()?;
    let found = query::old_keys(&view, row.place, &row.after, row.generation, timing.rewrap_rows)?;
    drop(view);
    let keys = wrap_again(&operations.parts.keyring, &found.keys)?;
    let (generation, wrapped, done) = (row.generation, keys.len(), found.done);
    let c = v1::RewrapKeys { generation, keys, place: found.place, after: found.after.into(), done };
    propose(operations, Kind::RewrapKeys(c)).await?;
    if done {
        tracing::info!(
            generation,
            keys = row.rewrapped + wrapped as u64,
            "this master key wraps everything now"
        );
    }
    Ok(Next::Now)
}

/// The secret of the shared realm has this place in the state (`metadata-server/core/src/rules/wrapped_keys.rs`).
const SHARED_REALM: u32 = 1;

/// # Errors
/// If the master key file does not have the keys that are needed.
fn wrap_again(keyring: &Keyring, old: &[OldKey]) -> Result<Vec<v1::RewrappedKey>, DfsError> {
    let mut keys = Vec::with_capacity(old.len());
    for key in old {
        match keyring.rewrap(key) {
            Ok(wrapped) => keys.push(v1::RewrappedKey {
                place: key.place,
                row: key.row.clone().into(),
                was: blake3::hash(&key.record).as_bytes().to_vec().into(),
                wrapped: wrapped.into(),
            }),
            // A damaged record opens with no key at all. So it does not hold up the others. But when the rotation is over,
            // the old key is thrown away, and without the secret of the shared realm the cluster is lost.
            Err(error) if error.code == ErrorCode::Internal && key.place != SHARED_REALM => {
                let row = metadata_core::rows::name(&key.row);
                tracing::error!(row, %error, "a wrapped key is damaged and stays as it is");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chunk_format::keys::Masters;
    use dfs_types::{OsEntropy, RealmId};
    use metadata_core::query::KeyOf;

    use super::*;

    /// Of generation 2 now, after that which `old` has.
    fn keyring(text: &str, old: &Keyring) -> Keyring {
        let keyring = Keyring::new(Masters::parse(text).unwrap(), Arc::new(OsEntropy));
        let new = Masters::parse(text).unwrap().get(2).unwrap().id();
        let ids = [new, old.master().1].map(|id| bytes::Bytes::copy_from_slice(&id));
        keyring.follow(ids.to_vec(), (2, &new)).unwrap();
        keyring
    }

    /// A leader had the old master key under another generation. It took keys for damaged ones and ended the rotation, after
    /// which the old key was thrown away. If a step has one key, it must not do that either.
    #[test]
    fn a_damaged_key_is_passed_over_but_not_one_that_another_master_key_wrapped() {
        let [one, two, three] = [1, 2, 3].map(|key| format!("{key}{key}").repeat(32));
        let old = Keyring::new(Masters::parse(&format!("1:{one}\n")).unwrap(), Arc::new(OsEntropy));
        let key = |number: u8| {
            let realm = RealmId([number; 16]);
            let record = old.wrap_realm_secret(&realm, &old.draw()).into();
            OldKey { place: 3, row: vec![number], of: KeyOf::Realm, id: realm.to_vec().into(), record }
        };
        let mut keys = vec![key(1), key(2), key(3)];
        let right = keyring(&format!("1:{one}\n2:{two}\n"), &old);
        assert_eq!(wrap_again(&right, &keys).unwrap().len(), 3);
        let renumbered = keyring(&format!("1:{three}\n2:{two}\n3:{one}\n"), &old);
        for some in [&keys[..], &keys[..1]] {
            assert_eq!(wrap_again(&renumbered, some).unwrap_err().code, ErrorCode::FailedPrecondition);
        }
        keys[1].id = vec![9; 16].into();
        assert_eq!(wrap_again(&right, &keys).unwrap().len(), 2);
        assert!(wrap_again(&right, &keys[1..2]).unwrap().is_empty());
        keys[1].place = SHARED_REALM;
        assert!(wrap_again(&right, &keys).is_err(), "the secret of the shared realm was passed over");
    }
}
