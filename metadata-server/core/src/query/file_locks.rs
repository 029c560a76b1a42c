//! What the leader asks about locks on files before it proposes.

use dfs_proto::v1;
use dfs_proto::v1::FileLockMode;
use dfs_types::{BucketId, DfsError, LeaseId};

use crate::authz::lookup::bucket_for_key;
use crate::authz::{S3Action, Viewer};
use crate::kv::KvRead;
use crate::rows::file_locks::{LeaseKey, Leases};
use crate::rows::{self, Tail};
use crate::rules::file_locks::{self, Contention};
use crate::rules::leases::{self, LeaseClock};

const LEASES_PER_STEP: usize = 1024;

/// The mode in which others hold a file that the viewer may write, if that is in the way of `wanted`. `own` is the lease and the id
/// of the lock that is asked for.
///
/// # Errors
/// With the reason `lease_revoked` if that lease has ended.
pub fn lock_conflict(
    kv: &dyn KvRead,
    viewer: &Viewer,
    (bucket, key): (&str, &str),
    own: Option<(LeaseId, u64)>,
    wanted: FileLockMode,
) -> Result<Option<FileLockMode>, DfsError> {
    let bucket = bucket_for_key(kv, viewer, bucket, key, S3Action::PutObject)?;
    let mut name = (BucketId::from_slice(&bucket.bucket_id)?, Tail(key.to_owned()));
    let own = own.map(|(lease, lock_id)| (viewer.id(), lease, lock_id));
    if let Some(lock) = &own {
        leases::held(kv, &(lock.0, lock.1))?;
        name = file_locks::name_of(kv, lock)?.unwrap_or(name);
    }
    Ok(match file_locks::contention(kv, &name, own, wanted)? {
        Contention::Held(mode) => Some(mode),
        Contention::Lapsed(_) => None,
    })
}

/// One step of a walk over all leases, which moves `after` on. It is None again at the end of the walk.
pub fn lease_to_drop(
    kv: &dyn KvRead,
    after: &mut Option<LeaseKey>,
) -> Result<Option<v1::DropLease>, DfsError> {
    let clock = LeaseClock::read(kv)?;
    let page = rows::scan::<Leases>(kv, &(), after.as_ref(), LEASES_PER_STEP)?;
    for ((user, lease_id), lease) in &page {
        if clock.is_to_drop(lease) {
            let (principal_id, lease_id) = (user.to_vec().into(), lease_id.to_vec().into());
            return Ok(Some(v1::DropLease { principal_id, lease_id }));
        }
        *after = Some((*user, *lease_id));
    }
    if page.len() < LEASES_PER_STEP {
        *after = None;
    }
    Ok(None)
}
