//! Only a replaced version has shared bytes, and the file's next version has at least as many and knows of it.

use super::{Found, all, hold};
use crate::kv::KvRead;
use crate::rows::versions::Versions;
use crate::rules::allowances::BYTES_PER_CHUNK;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    // Those of a file are together, the newest first.
    let versions = all::<Versions>(kv)?;
    for (at, ((file, version), row)) in
        versions.iter().enumerate().filter(|(_, (_, row))| row.shared_bytes > 0)
    {
        let next = at.checked_sub(1).map(|at| &versions[at]).filter(|((other, _), _)| other == file);
        let is_covered =
            next.is_some_and(|(_, next)| next.shares_with_previous && next.size >= row.shared_bytes);
        let is_replaced = row.expires_ms != 0 || row.past_since.is_some();
        let pays_for_chunks = row.shared_bytes + u64::from(row.chunks) * BYTES_PER_CHUNK <= row.size;
        hold(is_covered && is_replaced && pays_for_chunks, || {
            format!("version {} of {file} cannot share {} bytes", version.0, row.shared_bytes)
        })?;
    }
    Ok(())
}
