//! How many copies the chunks of a manifest get: as many as the most demanding of its versions wants.
//!
//! Versions that were copied from each other share a manifest, and their buckets may want different numbers of
//! copies. All chunks of a page are referenced with the same number. When the highest number of the versions
//! changes, the manifest is queued, and `ops/convert_references.rs` changes its pages one after another.
//!
//! Every number of copies here is a target of `policy.rs`, so it can name an erasure code too.

use dfs_proto::v1;
use dfs_types::UploadId;

use super::chunks::{add_reference, drop_reference};
use crate::ops::ctx::Ctx;
use crate::policy::{reference_target, strongest};
use crate::rows::RowError;
use crate::rows::conversions::ManifestConversions;
use crate::rows::manifests::Manifests;

/// The number of copies with which the chunks of a page are referenced. `owners` is the number of its manifest,
/// its upload, or its row in the dropping queue.
pub(crate) fn page_target(page: &v1::PageRow, owners: u32) -> u32 {
    if page.target == 0 { owners } else { page.target }
}

/// The number of copies with which a manifest was written.
pub(crate) fn written_target(manifest: &v1::ManifestRow) -> u32 {
    reference_target(manifest.policy)
}

/// Copies that the chunks of a manifest should have.
pub(crate) fn wanted(manifest: &v1::ManifestRow) -> u32 {
    strongest(&manifest.wanted).unwrap_or_else(|| written_target(manifest))
}

/// Another version with this content comes, and wants so many copies. Empty files have no manifest.
pub(crate) fn share(ctx: &mut Ctx<'_>, version: &v1::VersionRow, copies: u32) -> Result<(), RowError> {
    if let Ok(id) = UploadId::from_slice(&version.manifest_id) {
        let mut manifest = ctx.must_get::<Manifests>(&id)?;
        change_versions(ctx, id, &mut manifest, None, Some(copies));
        ctx.put::<Manifests>(&id, &manifest);
    }
    Ok(())
}

/// Notes that the manifest gets a version that wants `joins` copies, or loses one that wanted `leaves`. The
/// caller writes the row.
pub(crate) fn change_versions(
    ctx: &mut Ctx<'_>,
    id: UploadId,
    manifest: &mut v1::ManifestRow,
    leaves: Option<u32>,
    joins: Option<u32>,
) {
    let (written, before) = (written_target(manifest), wanted(manifest));
    let mut all = std::mem::take(&mut manifest.wanted);
    if all.is_empty() && manifest.refs > 0 {
        all.push(v1::ChunkRefs { target: written, count: manifest.refs });
    }
    if let Some(target) = joins {
        add_reference(&mut all, target);
    }
    if let Some(target) = leaves {
        let counted = drop_reference(&mut all, target);
        debug_assert!(counted, "no version of manifest {id} wanted {target} copies");
        if !counted && let Some(other) = all.first().map(|refs| refs.target) {
            // A wrong number of copies is better than a cluster that stops.
            drop_reference(&mut all, other);
        }
    }
    manifest.refs = all.iter().map(|refs| refs.count).sum();
    // Most versions want the number with which their manifest was written. Then the row needs no list.
    if all.iter().any(|refs| refs.target != written) {
        manifest.wanted = all;
    }
    if manifest.refs > 0 && !manifest.inline && wanted(manifest) != before {
        ctx.put::<ManifestConversions>(&id, &v1::ManifestConversionRow { next: 0 });
    }
}
