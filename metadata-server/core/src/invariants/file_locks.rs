//! Each lock has its index and its lease, an exclusive one has one holder, and the users' counts are right.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::PrincipalId;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::file_locks::{FileLocks, Leases, LockUsage, LockedKeys};
use crate::rules::file_locks::{key_of, name_of};

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let mut counted = BTreeMap::<PrincipalId, v1::LockUsageRow>::new();
    for ((user, _), _) in all::<Leases>(kv)? {
        counted.entry(user).or_default().leases += 1;
    }
    let mut holders = 0;
    for (name, row) in all::<FileLocks>(kv)? {
        let what = || format!("the lock on {:?}", name.1.0);
        hold(row.holders.len() == 1 || (row.holders.len() > 1 && !row.exclusive), what)?;
        for holder in &row.holders {
            let lock = key_of(holder).map_err(|error| error.to_string())?;
            hold(name_of(kv, &lock).is_ok_and(|indexed| indexed.as_ref() == Some(&name)), what)?;
            hold(one::<Leases>(kv, &(lock.0, lock.1))?.is_some(), what)?;
            counted.entry(lock.0).or_default().locks += 1;
            holders += 1;
        }
    }
    hold(all::<LockedKeys>(kv)?.len() == holders, || "locks by lease".into())?;
    hold(all::<LockUsage>(kv)? == Vec::from_iter(counted), || "the counts of leases and locks".into())
}
