//! How many changes callers without an account can ask for. Some have no credential. Others have a share link with a limit, and
//! each download with that is a change. Each change goes into the log of every member, also if it is refused when it is
//! applied. So all these callers together can make a few changes a second, and some more after a pause.

use std::sync::{Mutex, PoisonError};

use dfs_types::limits::{MAX_CHANGES_OF_STRANGERS, MS_PER_CHANGE_OF_STRANGERS};
use dfs_types::{DfsError, ErrorCode, MonotonicMillis};
use metadata_core::authz::Viewer;

/// Each change uses up some milliseconds, and later changes begin behind them. This is the time up to which all are used.
#[derive(Default)]
pub struct ChangesOfStrangers(Mutex<MonotonicMillis>);

impl ChangesOfStrangers {
    /// Counts one more, if the caller is one of these.
    ///
    /// # Errors
    /// `overloaded` if there were too many lately.
    pub fn take(&self, caller: &Viewer, now: MonotonicMillis) -> Result<(), DfsError> {
        if !caller.is_stranger() && !caller.has_link() {
            return Ok(());
        }
        let mut over = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let next = now.max(*over) + MS_PER_CHANGE_OF_STRANGERS;
        if next > now + MAX_CHANGES_OF_STRANGERS * MS_PER_CHANGE_OF_STRANGERS {
            let message = "too many changes by anonymous callers: retry later, or use a credential";
            return Err(DfsError::new(ErrorCode::Overloaded, message));
        }
        *over = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1;
    use dfs_types::{BucketId, CredentialId, PrincipalId};
    use metadata_core::authz::EVERYONE;
    use metadata_core::kv::{MemoryKv, Space, WriteSet};
    use metadata_core::rows::buckets::Buckets;
    use metadata_core::rows::links::Links;
    use metadata_core::rows::meta::{ClusterMeta, Field};
    use metadata_core::rows::principals::Principals;
    use metadata_core::rows::{self, Row};

    use super::*;

    const ANN: PrincipalId = PrincipalId([0xa1; 16]);
    const LINK: CredentialId = CredentialId([0xa2; 16]);
    const BUCKET: BucketId = BucketId([0xb1; 16]);

    fn put<R: Row>(kv: &mut MemoryKv, key: &R::Key, value: &R::Value) {
        let mut writes = WriteSet::default();
        writes.put(Space::State, rows::key_bytes::<R>(key), rows::encode(value));
        kv.apply(writes);
    }

    /// A state with the user ann, and a link to everything in her bucket.
    fn state() -> MemoryKv {
        let mut kv = MemoryKv::new();
        put::<ClusterMeta>(&mut kv, &Field, &v1::ClusterRow { feature_level: 5, ..Default::default() });
        let ann = v1::PrincipalRow {
            principal_id: ANN.to_vec().into(),
            key_hash: vec![1; 32].into(),
            ..Default::default()
        };
        put::<Principals>(&mut kv, &ANN, &ann);
        put::<Buckets>(&mut kv, &BUCKET, &v1::BucketRow { name: "photos".into(), ..Default::default() });
        let link = v1::LinkRow {
            principal_id: ANN.to_vec().into(),
            bucket_id: BUCKET.to_vec().into(),
            credential_id: ANN.to_vec().into(),
            ..Default::default()
        };
        put::<Links>(&mut kv, &LINK, &link);
        kv
    }

    /// Files that were refused because their bucket was full filled the log all the same. Later, downloads with a share link
    /// that has a limit did so.
    #[test]
    fn strangers_can_save_up_changes_and_no_more() {
        let (kv, changes) = (state(), ChangesOfStrangers::default());
        let caller = |id, credential| Viewer::load(&kv, id, credential).unwrap();
        let (ann, visitor) = (caller(ANN, CredentialId(ANN.0)), caller(ANN, LINK));
        let stranger = caller(EVERYONE, CredentialId(EVERYONE.0));
        let taken = |caller: &Viewer, now: u64| {
            (0..2 * MAX_CHANGES_OF_STRANGERS).take_while(|_| changes.take(caller, now).is_ok()).count() as u64
        };
        let now = 7_000_000;
        assert_eq!(taken(&stranger, now), MAX_CHANGES_OF_STRANGERS);
        assert_eq!(taken(&visitor, now + 3 * MS_PER_CHANGE_OF_STRANGERS), 3);
        assert_eq!(taken(&visitor, 2 * now), MAX_CHANGES_OF_STRANGERS);
        assert_eq!(taken(&ann, 2 * now), 2 * MAX_CHANGES_OF_STRANGERS, "users are not counted");
    }
}
