//! ConvertReferences: one bounded step of changing how many copies chunks should have, page by page. In each
//! page the new references are added before the old ones are dropped. So no chunk ever wants fewer copies than
//! both numbers say.
//!
//! The copies themselves follow later: repair makes those that are missing, and the leader deletes those that
//! are too many.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{RealmId, UploadId};

use super::ctx::{Ctx, Fault, OpResult};
use crate::policy::reference_target;
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rows::conversions::ManifestConversions;
use crate::rows::manifests::Manifests;
use crate::rows::pages::{self, Pages};
use crate::rows::uploads::Uploads;
use crate::rows::{self, ChunkKey, Kind, RowError};
use crate::rules::chunks::{add_reference, drop_reference, settle};
use crate::rules::features::RELEASE_0_11;
use crate::rules::forms::{self, Check};
use crate::rules::manifests::{page_target, wanted, written_target};

pub(super) fn check(c: &v1::ConvertReferences) -> Check {
    forms::batch(c.count as usize, "references")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ConvertReferences) -> OpResult {
    ctx.require(Operation::Background)?;
    let most = (c.count as usize).min(MAX_CHUNKS_PER_BACKGROUND_COMMAND);
    let mut looked_at = 0;
    while looked_at < most {
        ctx.work.clear();
        let Some((manifest, row)) = rows::first::<ManifestConversions>(ctx.kv(), &())? else { break };
        ctx.work_off::<ManifestConversions>(&manifest);
        // A manifest that no longer exists counts as one, or the loop would not end.
        looked_at += next_page(ctx, manifest, row.next)?.max(1);
    }
    Ok(v1::CommandResult { count: looked_at as u64, ..Default::default() })
}

/// A manifest, or an open upload that was raised (`rules/default_copies.rs`).
struct PageOwner {
    realm_id: Bytes,
    chunks: u32,
    written: u32,
    wanted: u32,
}

fn page_owner(ctx: &Ctx<'_>, id: UploadId) -> Result<Option<PageOwner>, RowError> {
    if let Some(row) = ctx.get::<Manifests>(&id)? {
        let (written, wanted) = (written_target(&row), wanted(&row));
        return Ok(Some(PageOwner { realm_id: row.realm_id, chunks: row.chunks, written, wanted }));
    }
    if ctx.feature_level()? < RELEASE_0_11 {
        return Ok(None);
    }
    let is_raised = |row: &v1::UploadRow| row.state() == v1::UploadState::Open && row.raised_target != 0;
    Ok(ctx.get::<Uploads>(&id)?.filter(is_raised).map(|row| PageOwner {
        realm_id: row.realm_id,
        chunks: row.chunks,
        written: reference_target(row.policy),
        wanted: row.raised_target,
    }))
}

/// Changes the page that begins at chunk `next`, and returns how many chunks it has.
fn next_page(ctx: &mut Ctx<'_>, id: UploadId, next: u32) -> Result<usize, Fault> {
    let owner = page_owner(ctx, id)?;
    let page = ctx.get::<Pages>(&(id, next))?;
    let (Some(owner), Some(mut page)) = (owner, page) else {
        ctx.delete::<ManifestConversions>(&id);
        return Ok(0);
    };
    let entries =
        pages::entries(&page.clear).ok_or_else(|| RowError::inconsistent(Kind::Page, "clear list"))?;
    let (from, to) = (page_target(&page, owner.written), owner.wanted);
    if from != to {
        let realm = RealmId::from_slice(&owner.realm_id)?;
        for entry in &entries {
            let key = ChunkKey { realm, chunk: entry.chunk };
            let before = ctx.must_get::<Chunks>(&key)?;
            let mut after = before.clone();
            add_reference(&mut after.refs, to);
            if !drop_reference(&mut after.refs, from) {
                return Err(RowError::inconsistent_row::<Chunks>(&key, "a reference is missing").into());
            }
            settle(ctx, key, Some(&before), Some(after))?;
        }
        page.target = if to == owner.written { 0 } else { to };
        ctx.put::<Pages>(&(id, next), &page);
    }
    let next = next + entries.len() as u32;
    if next < owner.chunks {
        ctx.put::<ManifestConversions>(&id, &v1::ManifestConversionRow { next });
    } else {
        ctx.delete::<ManifestConversions>(&id);
    }
    Ok(entries.len())
}
