//! Chunks and their shards know each other, and every chunk that is not in the form its references want is queued.

use dfs_proto::v1;
use dfs_types::ChunkId;

use super::{Found, all, hold, one, same};
use crate::kv::KvRead;
use crate::rows::chunks::Chunks;
use crate::rows::recodings::Recodings;
use crate::rules::chunks::is_shard;
use crate::rules::stripes::{needs_recoding, shard_references};

pub(super) fn stripes(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let chunks = all::<Chunks>(kv)?;
    let (mut stripes, mut shards, mut recodings) = (0, 0, 0);
    for (key, row) in &chunks {
        let queued = one::<Recodings>(kv, key)?.is_some();
        let should = needs_recoding(row);
        hold(row.recode == should && queued == should, || format!("recoding of chunk {}", key.chunk))?;
        recodings += usize::from(should);
        let Some(shape) = &row.stripe else { continue };
        hold(!is_shard(row), || format!("shard {} has shards", key.chunk))?;
        stripes += 1;
        for id in shape.parse().map_err(|error| error.to_string())?.1 {
            let shard = one::<Chunks>(kv, &key.across_stripe(id))?.unwrap_or_default();
            let follows = ChunkId::from_slice(&shard.shard_of).is_ok_and(|parent| parent == key.chunk)
                && shard.refs == shard_references(row);
            hold(follows, || format!("shard {id} does not follow its chunk {}", key.chunk))?;
            shards += 1;
        }
    }
    same("stripes", counters.stripes, stripes)?;
    same("recodings", counters.recodings, recodings)?;
    hold(all::<Recodings>(kv)?.len() == recodings, || "recodings of no chunk".into())?;
    hold(chunks.iter().filter(|(_, row)| is_shard(row)).count() == shards, || "shards of no chunk".into())
}
