//! Recognizes retries. A retry gets the first response, and any other request under the same request id is refused.
//!
//! Apply decides that by the fingerprint in the command (`metadata-server/core/src/rules/requests.rs`). The leader checks it before
//! the operation runs too, because some operations respond without a command.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{DfsError, RequestId};
use metadata_core::query;
use zeroize::Zeroizing;

use super::operation::AnyOperation;
use super::session::{Session, cluster_row};
use crate::handlers::users::api_keys::hidden_id;

const FINGERPRINT_BYTES: usize = 16;

impl Session {
    /// The session for this request.
    ///
    /// # Errors
    /// `invalid_argument` if another request has used its request id.
    pub(super) fn for_request(mut self, request: &dyn AnyOperation) -> Result<Self, DfsError> {
        let Some((mutation, arguments)) = request.arguments() else { return Ok(self) };
        let arguments = Zeroizing::new(arguments);
        // The operation refuses an id of another length.
        let Ok(id) = RequestId::from_slice(&mutation.request_id) else { return Ok(self) };
        let view = self.local()?;
        if !query::keeps_fingerprints(cluster_row(&view)?.feature_level) {
            return Ok(self);
        }
        // Arguments can be content, tags or the password of a link. With a key, a copy of the state does not help to guess them.
        let pepper = self.operations.pepper(&view)?;
        let key = Zeroizing::new(blake3::derive_key("dfs request fingerprint v1", pepper.expose()));
        let mut hasher = blake3::Hasher::new_keyed(&key);
        hasher.update(id.as_bytes()).update(request.method().as_str().as_bytes()).update(&[0]);
        let hash = hasher.update(&arguments).finalize();
        self.fingerprint = Bytes::copy_from_slice(&hash.as_bytes()[..FINGERPRINT_BYTES]);
        // Requests that make a key are stored under another id.
        for stored_as in [id, RequestId(hidden_id(id.as_bytes()))] {
            query::first_try(&view, &(self.principal_id()?, stored_as), &self.fingerprint)??;
        }
        Ok(self)
    }

    /// The position at which this request ran, if it was answered before. So a repeated removal does not complain that
    /// there is nothing to remove.
    pub fn answered(&self, mutation: &Option<v1::Mutation>) -> Result<Option<u64>, DfsError> {
        Ok(self.done_row(mutation)?.map(|row| row.position))
    }

    /// The result of this request, if it has succeeded before.
    pub(crate) fn first_result(
        &self,
        mutation: &Option<v1::Mutation>,
    ) -> Result<Option<v1::CommandResult>, DfsError> {
        Ok(self.done_row(mutation)?.and_then(|row| row.result))
    }

    /// What is stored of an earlier try of this request.
    pub(super) fn first_try(&self, id: RequestId) -> Result<Option<v1::RequestRow>, DfsError> {
        query::first_try(&self.local()?, &(self.principal_id()?, id), &self.fingerprint)?
    }

    fn done_row(&self, mutation: &Option<v1::Mutation>) -> Result<Option<v1::RequestRow>, DfsError> {
        let Some(mutation) = mutation else { return Ok(None) };
        let row = self.first_try(RequestId::from_slice(&mutation.request_id)?)?;
        Ok(row.filter(|row| row.result.as_ref().is_some_and(|result| result.error.is_none())))
    }
}
