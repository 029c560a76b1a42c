//! What consensus needs of the replicated state machine. Tests use a small one of their own.

use dfs_proto::v1;
use dfs_types::DfsError;
use metadata_core::apply::Applied;
use metadata_core::kv::KvRead;
use metadata_core::query::ToErase;

use super::hash_history::StateHash;

/// Pure and deterministic: the same state and entry give the same writes and results.
pub trait Machine: Send + Sync + 'static {
    /// Checks form and bounds of a command before it is proposed.
    fn validate(&self, command: &v1::Command) -> Result<(), DfsError>;

    /// Refuses commands above the feature level of the cluster. `kv` may be a little old.
    fn permit(&self, kv: &dyn KvRead, command: &v1::Command) -> Result<(), DfsError>;

    /// The highest feature level this build knows.
    fn feature_level(&self) -> u32;

    /// How many commands met an inconsistent row, and the position of the last one.
    fn inconsistencies(&self, kv: &dyn KvRead) -> Result<(u64, u64), DfsError>;

    /// The hash of this state, if members compare theirs.
    fn compared_hash(&self, _: &dyn KvRead) -> Result<Option<StateHash>, DfsError> {
        Ok(None)
    }

    /// Of which cluster this state is. None before that cluster is made.
    fn founding(&self, _: &dyn KvRead) -> Result<Option<v1::Founding>, DfsError> {
        Ok(None)
    }

    /// What the members have to erase from their logs and older files.
    fn to_erase(&self, _: &dyn KvRead) -> Result<ToErase, DfsError> {
        Ok(ToErase::default())
    }

    /// The ranges of rows that can have something to erase.
    fn erasable(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }

    /// # Errors
    /// Why this member must stop.
    fn apply(&self, kv: &dyn KvRead, log_index: u64, entry: &v1::Entry) -> Result<Applied, String>;
}

/// The real state machine, from metadata-core.
pub struct MetadataMachine;

impl Machine for MetadataMachine {
    fn feature_level(&self) -> u32 {
        metadata_core::apply::LATEST_FEATURE_LEVEL
    }

    fn inconsistencies(&self, kv: &dyn KvRead) -> Result<(u64, u64), DfsError> {
        let count = metadata_core::query::inconsistency_count(kv)?;
        Ok((count.commands, count.last))
    }

    fn compared_hash(&self, kv: &dyn KvRead) -> Result<Option<StateHash>, DfsError> {
        metadata_core::query::compared_hash(kv)
    }

    fn founding(&self, kv: &dyn KvRead) -> Result<Option<v1::Founding>, DfsError> {
        let Some(cluster) = metadata_core::query::cluster(kv)? else { return Ok(None) };
        let has_buckets = metadata_core::query::counters(kv)?.buckets > 0;
        Ok(Some(v1::Founding { id: cluster.shared_realm_id, has_buckets }))
    }

    fn to_erase(&self, kv: &dyn KvRead) -> Result<ToErase, DfsError> {
        metadata_core::query::to_erase(kv)
    }

    fn erasable(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        metadata_core::query::rows_with_wrapped_keys()
    }

    fn permit(&self, kv: &dyn KvRead, command: &v1::Command) -> Result<(), DfsError> {
        metadata_core::apply::permit(kv, command)
    }

    fn validate(&self, command: &v1::Command) -> Result<(), DfsError> {
        metadata_core::apply::validate(command)
    }

    fn apply(&self, kv: &dyn KvRead, log_index: u64, entry: &v1::Entry) -> Result<Applied, String> {
        metadata_core::apply::apply_entry(kv, log_index, entry).map_err(|error| error.to_string())
    }
}
