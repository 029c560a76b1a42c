//! Each folder grant has its index, its bucket and its subject.

use super::{Found, all, hold, one};
use crate::authz::ALL_USERS;
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::{FolderGrants, FolderGrantsBySubject};
use crate::rows::principals::Principals;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let grants = all::<FolderGrants>(kv)?;
    hold(all::<FolderGrantsBySubject>(kv)?.len() == grants.len(), || "folder grants by subject".into())?;
    for ((bucket, subject, prefix), row) in grants {
        let has_subject =
            subject == ALL_USERS || one::<Principals>(kv, &subject)?.is_some_and(|row| !row.removed);
        let is_whole = has_subject
            && row.actions != 0
            && prefix.0.ends_with('/')
            && one::<Buckets>(kv, &bucket)?.is_some()
            && one::<FolderGrantsBySubject>(kv, &(subject, bucket, prefix.clone()))?.is_some();
        hold(is_whole, || format!("the grant of folder {:?} in {bucket}", prefix.0))?;
    }
    Ok(())
}
