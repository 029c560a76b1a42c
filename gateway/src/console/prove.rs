//! `ProveFile`: the challenges of `dfsctl prove`, for one stretch of a file in each call.

use dfs_client::{Client, DfsError, ErrorCode, FileRef, ProveOptions, Result};
use dfs_types::limits::GIB;
use serde::Deserialize;
use serde_json::{Value, json};

use super::wire::Version;

/// 128 chunks of the usual size. About 64 KiB is read of each of their copies.
const PROVEN_BYTES_PER_CALL: u64 = GIB / 2;
const FAILURES_PER_NODE: usize = 3;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProveForm {
    path: String,
    version: Option<Version>,
    #[serde(default)]
    offset: u64,
}

pub async fn prove(client: &Client, ProveForm { path, version, offset }: ProveForm) -> Result<Value> {
    let file = match version {
        Some(Version(version)) => FileRef::from(path).at_version(version),
        None if offset == 0 => FileRef::from(path),
        None => {
            let message =
                "an offset needs the version of the first response, because the file may be replaced";
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
    };
    let end = offset.saturating_add(PROVEN_BYTES_PER_CALL);
    let report = client.prove_range(file, offset..end, ProveOptions::default()).await?;
    let nodes = report.nodes.iter().map(|(name, node)| {
        let failures = node.failures.iter().take(FAILURES_PER_NODE).map(|copy| {
            json!({ "index": copy.index, "shard": copy.shard, "outcome": copy.outcome, "reason": copy.reason })
        });
        json!({
            "node": name, "proven": node.proven, "wrong": node.wrong, "absent": node.absent,
            "unanswered": node.unanswered, "moved": node.moved, "failures": failures.collect::<Value>(),
        })
    });
    let next_offset = (end < report.info.size).then_some(end);
    Ok(json!({
        "version": Version(report.info.version),
        "size": report.info.size,
        "ok": report.is_proven(),
        "fewestCopies": report.fewest_copies,
        "nodes": nodes.collect::<Value>(),
        "nextOffset": next_offset,
    }))
}
