//! With whose content a caller's upload may be deduplicated. A writer sees which chunks need not be sent, and so can test a guess at
//! any content of the realm. So a credential that reads less than its user stays out of the realms of the user and the cluster.

use dfs_types::{CredentialId, RealmId};

use super::{AccessRequest, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rows::RowError;
use crate::rules::features::{self, RELEASE_0_13};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DedupScope {
    /// The realm that the bucket names.
    Bucket,
    /// What this credential has written itself.
    Credential(RealmId),
    /// The upload alone.
    Upload,
}

impl DedupScope {
    /// For an upload of the viewer to `target`.
    pub fn of(kv: &dyn KvRead, viewer: &Viewer, target: Target<'_>) -> Result<Self, RowError> {
        if viewer.is_stranger() {
            return Ok(Self::Upload);
        }
        if !is_narrowed(viewer) {
            return Ok(Self::Bucket);
        }
        // Many hold one link, one parent key of sessions or one write-only key, and may not read each other's uploads.
        if viewer.has_link() || has_session_policy(viewer) || features::level(kv)? < RELEASE_0_13 {
            return Ok(Self::Upload);
        }
        let reads = authorize(kv, &viewer.unscoped(), AccessRequest::Target(target, S3Action::GetObject))?;
        Ok(if reads.is_allowed() {
            Self::Credential(of_credential(viewer.credential()))
        } else {
            Self::Upload
        })
    }
}

/// Whether the viewer may learn what the realm of a user, a credential or the cluster holds.
pub fn may_probe(viewer: &Viewer, realm: RealmId) -> bool {
    !viewer.is_stranger()
        && (!is_narrowed(viewer)
            || (!has_session_policy(viewer) && realm == of_credential(viewer.credential())))
}

pub(crate) fn of_credential(credential: CredentialId) -> RealmId {
    let hash = blake3::derive_key("dfs realm of a credential v1", credential.as_bytes());
    RealmId(std::array::from_fn(|at| hash[at]))
}

fn is_narrowed(viewer: &Viewer) -> bool {
    viewer.restriction.is_some() || viewer.has_link() || has_session_policy(viewer)
}

fn has_session_policy(viewer: &Viewer) -> bool {
    viewer.in_session || viewer.session_policy.is_some()
}
