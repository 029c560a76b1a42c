//! Policies: how many copies a chunk gets or with which erasure code it is kept, and how many copies must exist before a
//! write succeeds.
//!
//! A reference to a chunk stores its policy as one number, its **target**: `copies + 256 (k - 1)`. For the code k+m,
//! `copies` is m + 1, and for replicas k is 1.

use dfs_proto::v1;
use dfs_types::limits::MAX_TARGET;
use dfs_types::{DfsError, ErasureCode, ErrorCode};

/// The policy of a bucket that names none, with enough disks: three copies, and two of them before a commit succeeds.
pub const DEFAULT: v1::Policy = v1::Policy { target: 3, min_ack: 2, data_shards: 0, parity_shards: 0 };

const COPIES_BITS: u32 = 8;

/// [`DEFAULT`] in a cluster that has had so many disks.
pub(crate) fn default_for(disks: u32) -> v1::Policy {
    let target = disks.clamp(1, DEFAULT.target);
    v1::Policy { target, min_ack: target.min(DEFAULT.min_ack), ..DEFAULT }
}

/// Whether a request says nothing about the policy.
pub fn is_unnamed(requested: Option<&v1::Policy>) -> bool {
    requested.is_none_or(|policy| *policy == v1::Policy::default())
}

/// The requested policy with its gaps filled. Target and code come from `fallback` if it names neither, and min_ack follows the rule of
/// common.proto (1 for 1, 2 for 2, target - 1 above). Errors: `invalid_argument`.
pub fn complete(requested: Option<&v1::Policy>, fallback: &v1::Policy) -> Result<v1::Policy, DfsError> {
    let Some(requested) = requested else { return Ok(*fallback) };
    if *requested == v1::Policy::default() {
        return Ok(*fallback);
    }
    let kept = match (requested.data_shards, requested.parity_shards) {
        (0, 0) if requested.target == 0 => *fallback,
        (0, 0) => *requested,
        (data, parity) => {
            let code = ErasureCode::new(data, parity)?;
            if requested.target != 0 && requested.target != parity + 1 {
                let message = format!("name either a number of copies or the erasure code {code}, not both");
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
            v1::Policy { target: parity + 1, ..*requested }
        }
    };
    let target = kept.target;
    let min_ack = match (requested.min_ack, target) {
        (0, 0..=2) => target,
        (0, _) => target - 1,
        (given, _) => given,
    };
    if target > MAX_TARGET || min_ack > target {
        let message =
            format!("target {target} and min_ack {min_ack}: 1 <= min_ack <= target <= {MAX_TARGET}");
        return Err(DfsError::new(ErrorCode::InvalidArgument, message));
    }
    Ok(v1::Policy { min_ack, ..kept })
}

/// The target of references under this policy.
pub(crate) fn reference_target(policy: Option<v1::Policy>) -> u32 {
    let policy = policy.unwrap_or_default();
    policy.target + (policy.data_shards.saturating_sub(1) << COPIES_BITS)
}

/// The target that satisfies all of these: the most copies, and the fewest data shards. None if there is none.
pub(crate) fn strongest(refs: &[v1::ChunkRefs]) -> Option<u32> {
    let copies = refs.iter().map(|refs| copies_of(refs.target)).max()?;
    let data = refs.iter().map(|refs| refs.target >> COPIES_BITS).min()?;
    Some(copies + (data << COPIES_BITS))
}

pub(crate) fn copies_of(target: u32) -> u32 {
    target % (1 << COPIES_BITS)
}

/// None: replicas.
pub(crate) fn code_of(target: u32) -> Option<ErasureCode> {
    ErasureCode::new((target >> COPIES_BITS) + 1, copies_of(target).checked_sub(1)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_filled() {
        let policy = |target, min_ack| v1::Policy { target, min_ack, ..Default::default() };
        for (asked, got) in [
            (None, Some(DEFAULT)),
            (Some(policy(0, 0)), Some(DEFAULT)),
            (Some(policy(1, 0)), Some(policy(1, 1))),
            (Some(policy(2, 0)), Some(policy(2, 2))),
            (Some(policy(5, 0)), Some(policy(5, 4))),
            (Some(policy(0, 3)), Some(policy(3, 3))),
            (Some(policy(3, 4)), None),
            (Some(policy(17, 1)), None),
        ] {
            assert_eq!(complete(asked.as_ref(), &DEFAULT).ok(), got, "{asked:?}");
        }
    }
}
