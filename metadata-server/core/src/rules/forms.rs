//! Checks the form and the bounds of fields, before a command is proposed and again when it is applied.

use dfs_proto::v1;
use dfs_types::limits::{
    MAX_ADDRESS_BYTES, MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_DOMAIN_BYTES, MAX_KEY_BYTES, MAX_LABEL_BYTES,
    MAX_PRINCIPAL_NAME_BYTES, MAX_SEALED_LABEL_BYTES, MAX_SEALED_ROOT_BYTES, MAX_TARGET, MAX_WRAPPED_BYTES,
};
use dfs_types::{BucketName, DfsError, ErrorCode, Key, NodeId};

pub(crate) type Check = Result<(), DfsError>;

pub(crate) fn invalid(message: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

fn too_many(what: &str, found: usize, most: usize) -> DfsError {
    DfsError::new(ErrorCode::LimitExceeded, format!("{what}: {found}, at most {most} are allowed"))
}

pub(crate) fn id(bytes: &[u8], what: &str) -> Check {
    exactly(bytes, 16, what)
}

pub(crate) fn hash(bytes: &[u8], what: &str) -> Check {
    exactly(bytes, 32, what)
}

fn exactly(bytes: &[u8], length: usize, what: &str) -> Check {
    if bytes.len() == length {
        Ok(())
    } else {
        Err(invalid(format!("{what} must be {length} bytes, not {}", bytes.len())))
    }
}

pub(crate) fn at_most(bytes: &[u8], most: usize, what: &str) -> Check {
    if bytes.len() <= most { Ok(()) } else { Err(too_many(what, bytes.len(), most)) }
}

pub(crate) fn wrapped(bytes: &[u8], what: &str) -> Check {
    if bytes.is_empty() {
        return Err(invalid(format!("{what} is missing")));
    }
    at_most(bytes, MAX_WRAPPED_BYTES, what)
}

/// An ETag, or the facts of a part. It may be missing.
pub(crate) fn sealed_label(bytes: &[u8]) -> Check {
    at_most(bytes, MAX_SEALED_LABEL_BYTES, "sealed label")
}

pub(crate) fn root(bytes: &[u8]) -> Check {
    if bytes.is_empty() {
        return Err(invalid("the sealed root is missing"));
    }
    at_most(bytes, MAX_SEALED_ROOT_BYTES, "sealed root")
}

pub(crate) fn key(text: &str) -> Check {
    Key::new(text).map(drop)
}

/// What the keys in a folder begin with. Empty: the whole bucket.
pub(crate) fn folder(key: &str) -> Check {
    let is_folder = key.is_empty() || key.ends_with('/');
    if !is_folder || key.len() > MAX_KEY_BYTES || key.contains('\0') {
        return Err(invalid("a folder is named by a key that ends with a slash"));
    }
    Ok(())
}

pub(crate) fn bucket_name(text: &str) -> Check {
    BucketName::new(text).map(drop)
}

pub(crate) fn node_id(text: &str) -> Check {
    text.parse::<NodeId>().map(drop)
}

/// A `+` also needs feature level 10, which `features::permit_name` checks.
pub(crate) fn principal_name(text: &str) -> Check {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-@+".contains(&b);
    if text.is_empty() || text.len() > MAX_PRINCIPAL_NAME_BYTES || !text.bytes().all(plain) {
        let message = format!("{text:?} is not a principal's name (1-63 of a-z 0-9 . _ - @ +)");
        return Err(DfsError::new(ErrorCode::InvalidName, message));
    }
    Ok(())
}

pub(crate) fn label(text: &str) -> Check {
    if text.len() > MAX_LABEL_BYTES || text.contains(char::is_control) {
        return Err(invalid(format!(
            "a label has at most {MAX_LABEL_BYTES} bytes and no control characters"
        )));
    }
    Ok(())
}

pub(crate) fn address(text: &str) -> Check {
    let port = text.rsplit_once(':').map(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if port != Some(true) || text.len() > MAX_ADDRESS_BYTES || text.contains(char::is_whitespace) {
        return Err(invalid(format!("{text:?} is not an address (host:port)")));
    }
    Ok(())
}

pub(crate) fn domain(text: &str) -> Check {
    if text.is_empty() || text.len() > MAX_DOMAIN_BYTES || text.contains(char::is_control) {
        return Err(invalid(format!("{text:?} is not a domain (1-255 bytes, no control characters)")));
    }
    Ok(())
}

/// A policy that has all its values.
pub(crate) fn complete_policy(policy: Option<&v1::Policy>) -> Check {
    let Some(policy) = policy else { return Err(invalid("the policy is missing")) };
    if policy.target == 0 || policy.target > MAX_TARGET {
        return Err(invalid(format!("target is {}, 1 to {MAX_TARGET} are allowed", policy.target)));
    }
    if policy.min_ack == 0 || policy.min_ack > policy.target {
        return Err(invalid(format!("min_ack is {}, 1 to target are allowed", policy.min_ack)));
    }
    let is_coded = (policy.data_shards, policy.parity_shards) != (0, 0);
    if is_coded && (policy.erasure().is_none() || policy.target != policy.parity_shards + 1) {
        return Err(invalid("the erasure code is unknown, or does not fit the target"));
    }
    Ok(())
}

pub(crate) fn stripe(stripe: &v1::NewStripe) -> Check {
    let (code, _) = stripe.shape.as_ref().ok_or_else(|| invalid("the shard ids are missing"))?.parse()?;
    if stripe.shard_lengths.len() != code.shards() || stripe.stored.len() > code.shards() {
        return Err(invalid("a stripe has one length for each shard, and at most as many locations"));
    }
    for shard in &stripe.stored {
        if shard.index as usize >= code.shards() {
            return Err(invalid(format!("{code} has no shard {}", shard.index)));
        }
        stored(shard.stored.as_ref().ok_or_else(|| invalid("the location is missing"))?)?;
    }
    Ok(())
}

pub(crate) fn batch(length: usize, what: &str) -> Check {
    match length {
        0 => Err(invalid(format!("{what}: none given"))),
        n if n > MAX_CHUNKS_PER_BACKGROUND_COMMAND => {
            Err(too_many(what, n, MAX_CHUNKS_PER_BACKGROUND_COMMAND))
        }
        _ => Ok(()),
    }
}

pub(crate) fn chunk(chunk: Option<&v1::ChunkKey>) -> Check {
    let Some(chunk) = chunk else { return Err(invalid("the chunk is missing")) };
    id(&chunk.realm_id, "realm id")?;
    hash(&chunk.chunk_id, "chunk id")
}

pub(crate) fn stored(stored: &v1::StoredAt) -> Check {
    node_id(&stored.node_id)?;
    id(&stored.incarnation, "incarnation")
}

pub(crate) fn changes(changes: &[v1::LocationChange]) -> Check {
    batch(changes.len(), "changes")?;
    for change in changes {
        chunk(change.chunk.as_ref())?;
        stored(change.stored.as_ref().ok_or_else(|| invalid("the location is missing"))?)?;
    }
    Ok(())
}
