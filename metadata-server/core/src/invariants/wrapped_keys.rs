//! A finished rotation of the master key has rewrapped every key.

use super::{Found, hold, one};
use crate::kv::KvRead;
use crate::query;
use crate::rows::master_key::MasterKeys;
use crate::rows::meta::Field;

/// After a rotation of the master key nothing is wrapped by an older one.
pub(super) fn check(kv: &dyn KvRead) -> Found {
    let Some(row) = one::<MasterKeys>(kv, &Field)?.filter(|row| row.done_position > 0) else { return Ok(()) };
    let (mut place, mut after) = (0, Vec::new());
    loop {
        let found = query::old_keys(kv, place, &after, row.generation, 1 << 20);
        let found = found.map_err(|error| error.to_string())?;
        hold(found.keys.is_empty(), || format!("wrapped by an old master key: {:?}", found.keys[0]))?;
        if found.done {
            return Ok(());
        }
        (place, after) = (found.place, found.after);
    }
}
